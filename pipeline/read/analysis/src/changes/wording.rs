//! Puts changes into words. Clients add the times, in their own time zone.
//! Guarantee: no other file of `changes` writes a sentence, and each sentence is made once, from typed values.

use std::collections::BTreeSet;

use vivace_api::changes::{ChangeKind, Trend};
use vivace_api::explain::PartKind;
use vivace_model::counted;
use vivace_model::quantity::{duration, estimated_duration, percent, significant};
use vivace_traceql::ast::Pipeline;

use super::incident::Incident;
use super::phrase::{Phrase, phrase};
use super::question::question;
use super::shifts::Shift;
use super::survey::Symptom;
use crate::timeline::millis;

/// A sentence names so many services, and counts the others.
const NAMES_MAX: usize = 3;
/// From this factor on, a slowdown is written as a factor, not in percent.
const TIMES_SLOWER_MIN: f64 = 2.0;
/// While there are any requests, their loss must not be rounded to 100 %.
const LOSS_SHARE_MAX: f64 = 0.99;

impl Shift {
    /// The shift in a few words, for a row of these requests.
    pub(crate) fn trend(&self, requests: &Pipeline) -> Trend {
        Trend {
            kind: self.kind,
            figure: figure(self),
            since_ms: millis(self.time.start),
            explain: question(requests, &self.window, &self.baseline),
        }
    }
}

/// `orders GET /orders is 5.2 times slower`.
pub(super) fn summary(source: &Symptom) -> Phrase {
    let subject = Phrase::of(PartKind::Subject, subject(source).text());
    phrase![subject, " ", verb(&source.shift), " ", Phrase::of(PartKind::Figure, figure(&source.shift))]
}

/// `orders runs version 1.5.0`.
pub(super) fn summary_of_deploy(service: &str, version: &str) -> Phrase {
    phrase![Phrase::of(PartKind::Subject, service), " runs version ", Phrase::of(PartKind::Figure, version)]
}

/// Whole sentences about the version, the level before, and what else has changed.
pub(super) fn detail(incident: &Incident<'_>) -> Phrase {
    let source = &incident.source.shift;
    let version = incident.version.map(|version| format!("It began with version {version}. "));
    let mut detail = phrase![version, level_before(source)];
    for sentence in consequences(incident) {
        detail = phrase![detail, " ", sentence];
    }
    detail
}

/// A sentence for each kind of consequence that an incident has.
fn consequences(incident: &Incident<'_>) -> Vec<Phrase> {
    let mut sentences = Vec::new();
    for shift in &incident.side_effects {
        sentences.push(phrase!["It ", predicate(shift), ", too."]);
    }
    if !incident.other_operations.is_empty() {
        let operations = counted(incident.other_operations.len(), "other operation");
        sentences.push(phrase![operations, " changed with it."]);
    }

    if let Some(errors) = incident.errors_elsewhere {
        sentences.push(phrase![subject(errors), " ", predicate(&errors.shift), " with it."]);
    }
    if let Some(services) = list(&incident.affected_services) {
        let affects = if incident.source.shift.is_over { "affected" } else { "affects" };
        sentences.push(phrase!["This ", affects, " ", services, "."]);
    }
    if let Some(services) = list(&incident.silent_services) {
        sentences.push(phrase![services, " fell silent with it."]);
    }
    if let Some(services) = list(&incident.healthy_callers) {
        sentences.push(phrase!["It was called by ", services, "."]);
    }
    sentences
}

/// `orders GET /orders`.
fn subject(symptom: &Symptom) -> Phrase {
    let operation = symptom.operation.as_ref().map(|name| phrase![" ", Phrase::operation(&name.text)]);
    phrase![symptom.service.text.as_str(), operation]
}

/// `is 5.2 times slower`.
fn predicate(shift: &Shift) -> String {
    format!("{} {}", verb(shift), figure(shift))
}

const fn verb(shift: &Shift) -> &'static str {
    let (present, past) = match shift.kind {
        ChangeKind::Errors => ("has", "had"),
        ChangeKind::Slower | ChangeKind::Queue => ("is", "was"),
        ChangeKind::Silent => ("has sent", "sent"),
        _ => ("gets", "got"),
    };
    if shift.is_over { past } else { present }
}

/// How much has changed: `5.2 times slower`.
pub(super) fn figure(shift: &Shift) -> String {
    let Shift { before, after, .. } = *shift;
    let factor = after / before.max(f64::EPSILON);
    match shift.kind {
        ChangeKind::Errors => format!("{} errors", percent(after)),
        // Spans that took no time before have no factor.
        ChangeKind::Slower if before < 1.0 => format!("{} slower", duration(after as u64)),
        ChangeKind::Slower if factor < TIMES_SLOWER_MIN => format!("{} slower", percent(factor - 1.0)),
        ChangeKind::Slower => format!("{} times slower", number(factor)),
        // Waits come from a sample.
        ChangeKind::Queue => format!("{} behind its queue", estimated_duration(after as u64)),
        ChangeKind::MoreTraffic => format!("{} times the requests", number(factor)),
        ChangeKind::LessTraffic if after == 0.0 => "no requests".into(),
        ChangeKind::LessTraffic => format!("{} fewer requests", percent((1.0 - factor).min(LOSS_SHARE_MAX))),
        _ => "no spans".into(),
    }
}

/// A sentence with the level before a shift.
fn level_before(shift: &Shift) -> String {
    let Shift { before, after, .. } = *shift;
    match shift.kind {
        ChangeKind::Errors if before == 0.0 => "None failed before.".into(),
        ChangeKind::Errors => format!("{} failed before.", percent(before)),
        ChangeKind::Slower => {
            format!("The mean rose from {} to {}.", duration(before as u64), duration(after as u64))
        }
        ChangeKind::Queue => format!("Messages waited about {} before.", estimated_duration(before as u64)),
        ChangeKind::Silent => format!("It sent {} a second before.", number(before)),
        _ => format!("The rate went from {} to {} a second.", number(before), number(after)),
    }
}

/// `a, b and c`, or `a, b, c and 2 more`; none without names.
fn list(names: &BTreeSet<&str>) -> Option<String> {
    let names: Vec<&str> = names.iter().copied().collect();
    let (last, others) = names.split_last()?;
    Some(if others.is_empty() {
        (*last).to_owned()
    } else if others.len() <= NAMES_MAX {
        format!("{} and {last}", others.join(", "))
    } else {
        format!("{} and {} more", names[..NAMES_MAX].join(", "), names.len() - NAMES_MAX)
    })
}

/// With two significant digits, or as a whole number.
pub(crate) fn number(value: f64) -> String {
    significant(value, 2)
}
