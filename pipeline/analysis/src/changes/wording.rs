//! Puts shifts into words, and into questions for `/api/explain`. Clients add the times, in their own time zone.

use std::collections::BTreeSet;
use std::ops::Range;

use vivace_api::changes::{ChangeKind, ExplainParameters, Trend};
use vivace_model::counted;
use vivace_trace::outline::duration;
use vivace_traceql::ast::Pipeline;

use super::shifts::Shift;
use super::survey::Symptom;
use crate::timeline::{SECOND, millis};

/// A sentence names so many services.
const NAMES_MAX: usize = 3;

impl Shift {
    /// How much has changed.
    pub(super) fn figure(&self) -> String {
        let factor = self.after / self.before.max(f64::EPSILON);
        match self.kind {
            ChangeKind::Errors => format!("{} errors", percent(self.after)),
            ChangeKind::Slower if self.before < 1.0 => format!("{} slower", duration(self.after as u64)),
            ChangeKind::Slower if factor < 2.0 => format!("{} slower", percent(factor - 1.0)),
            ChangeKind::Slower => format!("{} times slower", number(factor)),
            ChangeKind::Queue => format!("{} behind its queue", duration(self.after as u64)),
            ChangeKind::MoreTraffic => format!("{} times the requests", number(factor)),
            ChangeKind::LessTraffic if self.after == 0.0 => "no requests".into(),
            ChangeKind::LessTraffic => format!("{} fewer requests", percent((1.0 - factor).min(0.99))),
            _ => "no spans".into(),
        }
    }

    /// Such as "is 5.2 times slower".
    pub(super) fn predicate(&self) -> String {
        let (present, past) = match self.kind {
            ChangeKind::Errors => ("has", "had"),
            ChangeKind::Slower | ChangeKind::Queue => ("is", "was"),
            ChangeKind::Silent => ("has sent", "sent"),
            _ => ("gets", "got"),
        };
        format!("{} {}", if self.is_over { past } else { present }, self.figure())
    }

    /// A sentence with the level before it.
    pub(super) fn comparison(&self) -> String {
        let Self { before, after, .. } = *self;
        match self.kind {
            ChangeKind::Errors if before == 0.0 => "None failed before.".into(),
            ChangeKind::Errors => format!("{} failed before.", percent(before)),
            ChangeKind::Slower => {
                format!("The mean rose from {} to {}.", duration(before as u64), duration(after as u64))
            }
            ChangeKind::Queue => {
                format!("Messages waited about {} before.", duration(before as u64))
            }
            ChangeKind::Silent => format!("It sent {} a second before.", number(before)),
            _ => format!("The rate went from {} to {} a second.", number(before), number(after)),
        }
    }

    pub(crate) fn trend(&self, requests: &Pipeline) -> Trend {
        let explain = question(requests, &self.window, &self.baseline);
        Trend { kind: self.kind, figure: self.figure(), since_ms: millis(self.time.start), explain }
    }
}

impl Symptom {
    /// Such as "orders GET /orders".
    pub(super) fn subject(&self) -> String {
        self.operation.iter().fold(self.service.text.clone(), |service, it| format!("{service} {}", it.text))
    }
}

/// Asks how requests differ between two times. Only a single filter can select requests.
pub(super) fn question(requests: &Pipeline, window: &Range<u64>, baseline: &Range<u64>) -> ExplainParameters {
    let times = [
        ("start", window.start),
        ("end", window.end),
        ("baselineStart", baseline.start),
        ("baselineEnd", baseline.end),
    ];
    let times = times.map(|(name, nanos)| (name.to_owned(), nanos.div_ceil(SECOND).to_string()));
    times.into_iter().chain(requests.as_filter().map(|_| ("q".into(), requests.to_string()))).collect()
}

/// Sentences about what else a source has changed.
pub(super) fn consequences(source: &Symptom, effects: &[&Symptom]) -> Vec<String> {
    let (own, others): (Vec<&Symptom>, Vec<_>) = effects.iter().partition(|it| it.service == source.service);
    let (same, siblings): (Vec<&Symptom>, Vec<_>) =
        own.into_iter().partition(|it| it.operation.is_none() || it.operation == source.operation);
    let same = same.iter().filter(|it| it.shift.kind != source.shift.kind);
    let mut sentences: Vec<_> = same.map(|it| format!("It {}, too.", it.shift.predicate())).collect();
    let siblings: BTreeSet<_> = siblings.iter().map(|it| &it.operation).collect();
    if !siblings.is_empty() {
        sentences.push(format!("{} changed with it.", counted(siblings.len(), "other operation")));
    }
    let (silent, affected): (Vec<&Symptom>, Vec<_>) =
        others.into_iter().partition(|it| it.shift.kind == ChangeKind::Silent);
    let failing = affected.iter().find(|it| it.shift.kind == ChangeKind::Errors);
    if let Some(it) = failing.filter(|_| source.shift.kind != ChangeKind::Errors) {
        sentences.push(format!("{} {} with it.", it.subject(), it.shift.predicate()));
    }
    let verb = if source.shift.is_over { "affected" } else { "affects" };
    sentences
        .extend(list(affected.iter().map(|it| &*it.service.text)).map(|it| format!("This {verb} {it}.")));
    sentences.extend(
        list(silent.iter().map(|it| &*it.service.text)).map(|it| format!("{it} fell silent with it.")),
    );
    sentences
}

/// "a, b and c"; none without names.
pub(super) fn list<'a>(names: impl Iterator<Item = &'a str>) -> Option<String> {
    let names = Vec::from_iter(names.collect::<BTreeSet<_>>());
    Some(match names.split_last()? {
        (only, []) => (*only).to_owned(),
        (last, others) if others.len() <= NAMES_MAX => format!("{} and {last}", others.join(", ")),
        _ => format!("{} and {} more", names[..NAMES_MAX].join(", "), names.len() - NAMES_MAX),
    })
}

pub(crate) fn percent(share: f64) -> String {
    format!("{} %", number(100.0 * share))
}

/// With two significant digits, or as a whole number.
pub(crate) fn number(value: f64) -> String {
    let scale = 10_f64.powf((1.0 - value.log10().floor()).clamp(0.0, 6.0));
    ((value * scale).round() / scale).to_string()
}
