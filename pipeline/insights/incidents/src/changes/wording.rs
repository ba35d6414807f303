//! Puts incidents into words. Clients add the environment, and the times in their own time zone.
//! Guarantee: no other file of `changes` writes a sentence, and each sentence is made once, from typed values.

use std::collections::BTreeSet;

use vivace_api::changes::{self as api, CulpritKind};
use vivace_api::sentence::PartKind;
use vivace_detector::{
    Callee, Culprit, Ending, Evidence, Flow, Incident, Minute, OVERDUE_NANOS, Part, SeriesKey, Service,
    Signal, Symptom, WAIT_NANOS_MIN,
};
use vivace_model::counted;
use vivace_model::quantity::{duration, estimated_count, estimated_duration, percent, significant};
use vivace_model::time_units::MINUTE;
use vivace_summaries::timeline::millis;
use vivace_trace::roles::CLOSE_SLACK;

use super::counting::nanos_of;
use super::question::{kind_of, operation_of};
use crate::phrase::{Phrase, listed, phrase};

/// The least factor of a slowdown that is written as a factor, not in percent.
const TIMES_SLOWER_MIN: f64 = 2.0;
/// The least factor by which a mean shows a slowdown. The detector goes by the logarithms of durations, so it also
/// finds one that a few long requests hide.
const MEAN_FACTOR_MIN: f64 = 1.1;
/// The largest share of lost requests that is written. While some still come, it must not round to 100 %.
const LOSS_SHARE_MAX: f64 = 0.99;
/// The least usual share of requests that is written as a number. An expectation is never quite zero.
const USUAL_SHARE_MIN: f64 = 0.001;

/// What an incident without a culprit and its explanation both say.
pub const ALL_SPANS_MISSING: &str =
    "All services lost their spans at once, so check the collectors and the way to Vivace";

/// `cart`, or `shop/cart` if it has namesakes.
pub(super) fn name_of(service: &Service) -> String {
    match &service.namespace {
        Some(namespace) => format!("{namespace}/{}", service.name),
        None => service.name.clone(),
    }
}

fn name_of_callee(callee: &Callee) -> String {
    match callee {
        Callee::Service(service) => name_of(service),
        Callee::Dependency { name, .. } => name_of_dependency(name),
    }
}

fn name_of_dependency(name: &str) -> String {
    if name.is_empty() { "an unnamed host" } else { name }.to_owned()
}

/// A culprit with its name. `instance` is the only pod or host of its service that has the trouble.
pub fn culprit(culprit: &Culprit, instance: Option<&str>) -> api::Culprit {
    let (kind, name) = match (culprit, instance) {
        (Culprit::Service(service), None) => (CulpritKind::Service, name_of(service)),
        (Culprit::Service(service), Some(instance)) => {
            (CulpritKind::Instance, format!("{} (instance {instance})", name_of(service)))
        }
        (Culprit::Dependency { name, .. }, _) => (CulpritKind::Dependency, name_of_dependency(name)),
        (Culprit::Link { caller, callee }, _) => {
            (CulpritKind::Link, format!("the link from {} to {}", name_of(caller), name_of_callee(callee)))
        }
    };
    let service = match culprit {
        Culprit::Service(service) | Culprit::Link { callee: Callee::Service(service), .. } => Some(service),
        _ => None,
    };

    api::Culprit {
        kind,
        name,
        service: service.map(|service| service.name.clone()),
        namespace: service.and_then(|service| service.namespace.clone()),
        instance: instance.filter(|_| kind == CulpritKind::Instance).map(str::to_owned),
        dependency: culprit.dependency().map(|(name, _)| name.to_owned()).filter(|name| !name.is_empty()),
        caller: (kind == CulpritKind::Link).then(|| culprit.service().name.clone()),
    }
}

/// What users feel, and the culprit: `web GET /cart is 5.2 times slower, because of orders`.
pub(super) fn summary(incident: &Incident) -> Phrase {
    let felt = incident.felt();
    let Some(first) = incident.cause.culprits.first() else {
        let figure = Phrase::of(PartKind::Figure, leading_figure(incident));
        return phrase!["Vivace ", tense(incident, "has received ", "received "), figure];
    };

    let is_own = matches!(first, Culprit::Service(service) if *service == felt.key.service);
    let is_named = is_own || matches!(&felt.key.part, Part::Link(callee) if is_end_of_link(first, callee));
    // A bug before a call makes it vanish, too.
    let is_unsure = incident.cause.evidence == Evidence::VanishedCalls;
    let conjunction = if is_unsure { ", perhaps because of " } else { ", because of " };
    let culprit = Phrase::of(PartKind::Subject, culprit(first, None).name);
    phrase![statement(incident, felt), (!is_named).then(|| phrase![conjunction, culprit])]
}

/// `orders GET /orders is 5.2 times slower`.
fn statement(incident: &Incident, symptom: &Symptom) -> Phrase {
    let subject = Phrase::of(PartKind::Subject, subject(&symptom.key).text());
    let figure = Phrase::of(PartKind::Figure, figure_in(incident, symptom));

    if let Part::Link(callee) = &symptom.key.part {
        let callee = Phrase::of(PartKind::Subject, name_of_callee(callee));
        if incident.loses_work {
            let loss = Phrase::of(PartKind::Figure, tense(incident, "loses work", "lost work"));
            return phrase![
                subject,
                " ",
                loss,
                ": its calls to ",
                callee,
                tense(incident, " fail", " failed")
            ];
        }
        return phrase![subject, " ", verb(incident, symptom), " ", figure, " to ", callee];
    }

    if *symptom == incident.lead && fell_silent_later(incident) {
        let figure = Phrase::of(PartKind::Figure, "unhealthy and then silent");
        return phrase![subject, tense(incident, " has been ", " was "), figure];
    }
    phrase![subject, " ", verb(incident, symptom), " ", figure]
}

fn is_end_of_link(culprit: &Culprit, callee: &Callee) -> bool {
    match (culprit, callee) {
        (Culprit::Link { callee: own, .. }, _) => own == callee,
        (Culprit::Service(own), Callee::Service(service)) => own == service,
        (Culprit::Dependency { name: own, .. }, Callee::Dependency { name, .. }) => own == name,
        _ => false,
    }
}

/// Whether the silent service had another symptom first. A headline stands beside the start of the whole incident.
fn fell_silent_later(incident: &Incident) -> bool {
    let lead = &incident.lead;
    let had_trouble = incident.others.iter().any(|other| {
        other.key.service == lead.key.service && !other.signal.is_absence() && other.since < lead.since
    });
    lead.signal == Signal::Silent && incident.since < lead.since && had_trouble
}

/// `orders runs version 1.5.0`.
pub(super) fn summary_of_deploy(service: &str, version: &str, is_rollback: bool) -> Phrase {
    let verb = if is_rollback { " is back at version " } else { " runs version " };
    phrase![Phrase::of(PartKind::Subject, service), verb, Phrase::of(PartKind::Figure, version)]
}

/// `About 1,200 requests failed.` It names their service if the summary is about another, and is empty without harm.
pub(super) fn impact(incident: &Incident) -> String {
    let impact = &incident.impact;
    let what_happened = match impact.signal {
        _ if is_of_redeliveries(incident.felt()) => return redeliveries(incident),
        _ if impact.requests.round() < 2.0 => return String::new(),
        Signal::Errors => "failed",
        Signal::Refusals => "were refused",
        Signal::Slower | Signal::Tail => "were affected",
        Signal::Silent | Signal::Stopped | Signal::LessTraffic => "are missing",
        Signal::Queue | Signal::MoreTraffic => return String::new(),
    };
    let noun = match impact.signal {
        _ if incident.felt().key.part == Part::Steps => "steps",
        Signal::Stopped => "runs",
        _ if impact.are_calls => "calls",
        _ => "requests",
    };

    // Other services may lose requests of their own to the same dependency.
    let is_shared = matches!(incident.cause.culprits.first(), Some(Culprit::Dependency { .. }))
        && !incident.affected().is_empty();
    let is_of_subject = incident.service().is_some() && !is_shared;
    let whose = if is_of_subject { String::new() } else { format!(" of {}", name_of(&impact.service)) };
    format!("About {} {noun}{whose} {what_happened}.", estimated_count(impact.requests))
}

fn redeliveries(incident: &Incident) -> String {
    let times = estimated_count(incident.felt().harmed);
    if incident.impact.requests.round() < 1.0 {
        return format!("About {times} repeated deliveries failed.");
    }
    if incident.impact.requests.round() < 2.0 {
        return format!("One message was delivered about {times} times.");
    }
    format!("About {} messages were delivered {times} times.", estimated_count(incident.impact.requests))
}

/// Whole sentences: where to look, the version, the usual level, and what else has changed.
pub(super) fn detail(incident: &Incident) -> Phrase {
    let Some((first, others)) = incident.cause.culprits.split_first() else {
        return phrase![ALL_SPANS_MISSING, "."];
    };

    let lead = &incident.lead;
    let mut sentences = Vec::new();
    if lead != incident.felt() {
        sentences.push(format!("{}.", statement(incident, lead).text()));
    }
    sentences.extend(evidence(incident, first));
    for other in others {
        sentences.push(format!("The cause may also be {}.", culprit(other, None).name));
    }
    if let Some(instance) = &incident.instance {
        sentences.push(format!("The instance {instance} stands out from the others."));
    }
    if let Some(version) = &incident.version {
        sentences.push(match first {
            Culprit::Service(_) => format!("It began with version {version}."),
            _ => format!("Version {version} arrived at the same time."),
        });
    }
    sentences.push(usual_level(lead));
    sentences.extend(effects_in_same_service(incident));
    sentences.extend(effects_elsewhere(incident));
    if incident.is_withheld {
        sentences.push(
            "It was not sent, because it may be due to an upgrade of Vivace, or to an import.".to_owned(),
        );
    }

    let worsening = incident
        .worsening
        .as_ref()
        .map(|worsening| phrase![" It became worse at ", clock(worsening.since), "."]);
    let norm = (incident.ending == Some(Ending::Norm))
        .then_some(" It has not recovered, and now counts as the norm.");
    phrase![sentences.join(" "), worsening, norm]
}

/// What points to the first culprit; none if the summary has said it.
fn evidence(incident: &Incident, first: &Culprit) -> Option<String> {
    let name = culprit(first, None).name;
    let (calls, others) = match first {
        Culprit::Link { caller, callee } => (
            format!("from {} to {}", name_of(caller), name_of_callee(callee)),
            ", but not those of other callers",
        ),
        _ => (format!("to {name}"), ""),
    };

    Some(match incident.cause.evidence {
        Evidence::Own | Evidence::NoSpans => return None,
        Evidence::AllLinks => {
            format!("Most links of {name} are slow or fail, so check its CPU and its network.")
        }
        Evidence::SlowCalls(nanos) => {
            format!("Calls {calls} take about {} more{others}.", estimated_duration(nanos))
        }
        Evidence::FailedCalls if is_of_calls(&incident.lead) && others.is_empty() => return None,
        Evidence::FailedCalls => format!("Calls {calls} fail{others}."),
        Evidence::VanishedCalls if incident.lead.signal != Signal::Errors || is_of_calls(&incident.lead) => {
            format!("Calls {calls} have stopped.")
        }
        Evidence::VanishedCalls => {
            format!("Calls {calls} have stopped, and the requests that made them fail.")
        }
        Evidence::Unconsumed => "Its messages are still sent.".to_owned(),
        Evidence::Unmissed if incident.lead.signal == Signal::Silent => {
            "No caller fails, so check its exporter, unless it was retired.".to_owned()
        }
        Evidence::Unmissed => "No caller fails.".to_owned(),
    })
}

fn effects_in_same_service(incident: &Incident) -> Vec<String> {
    let lead = &incident.lead;
    // Series tell only that no failure was reported, which is no sign of success.
    if incident.is_survived() {
        return vec!["Its requests show no rise in errors.".to_owned()];
    }
    if lead.key.part.is_within_requests() && incident.loses_work {
        return vec!["Its requests show no rise in errors, but less of their work is done.".to_owned()];
    }
    if is_of_redeliveries(lead)
        && incident.symptoms().all(|other| is_of_redeliveries(other) || is_of_calls(other))
    {
        return vec!["Its other messages show no rise in errors.".to_owned()];
    }
    if lead.signal == Signal::Silent {
        return Vec::new();
    }

    let mut sentences = Vec::new();
    let mut kinds = BTreeSet::from([kind_of(lead.signal)]);
    let mut operations = BTreeSet::new();
    for other in incident.others.iter().filter(|other| other.key.service == lead.key.service) {
        if other.key == lead.key || matches!(other.key.part, Part::Requests | Part::Queue(..)) {
            let subject = if other.key == lead.key { "It" } else { "The service" };
            if kinds.insert(kind_of(other.signal)) {
                sentences.push(format!("{subject} {} {}, too.", verb(incident, other), figure(other)));
            }
        } else if operation_of(&lead.key).is_some() {
            operations.extend(operation_of(&other.key));
        }
    }

    if !operations.is_empty() {
        sentences.push(format!("{} changed with it.", counted(operations.len(), "other operation")));
    }
    sentences
}

fn effects_elsewhere(incident: &Incident) -> Vec<String> {
    let mut affected = Vec::new();
    let mut silent = Vec::new();
    for service in incident.affected() {
        let mut symptoms = incident.symptoms().filter(|symptom| symptom.key.service == *service);
        if symptoms.any(|symptom| symptom.signal == Signal::Silent) {
            silent.push(name_of(service));
        } else if ![&incident.lead, incident.felt()].iter().any(|told| told.key.service == *service) {
            affected.push(name_of(service));
        }
    }

    let mut sentences = Vec::new();
    if !affected.is_empty() {
        sentences.push(format!("This {} {}.", tense(incident, "affects", "affected"), listed(&affected)));
    }
    if !silent.is_empty() {
        sentences.push(format!("{} fell silent with it.", listed(&silent)));
    }
    sentences
}

/// `2026-03-01 14:05 UTC`.
fn clock(minute: Minute) -> Phrase {
    let time =
        jiff::Timestamp::from_nanosecond(nanos_of(minute).into()).expect("64 bits end in the year 2554");
    Phrase::time(time.strftime("%Y-%m-%d %H:%M UTC").to_string(), millis(nanos_of(minute)))
}

/// `orders GET /orders`.
fn subject(key: &SeriesKey) -> Phrase {
    phrase![name_of(&key.service), operation_of(key).map(|name| phrase![" ", Phrase::operation(name)])]
}

pub(super) const fn is_of_calls(symptom: &Symptom) -> bool {
    symptom.key.part.is_within_requests()
}

const fn is_of_redeliveries(symptom: &Symptom) -> bool {
    matches!(symptom.key.part, Part::Queue(_, Flow::Repeated))
}

fn tense(incident: &Incident, present: &'static str, past: &'static str) -> &'static str {
    if incident.ending == Some(Ending::Recovered) { past } else { present }
}

fn verb(incident: &Incident, symptom: &Symptom) -> &'static str {
    let (present, past) = match symptom.signal {
        _ if is_of_calls(symptom) && incident.loses_work => ("loses work to", "lost work to"),
        _ if is_of_calls(symptom) => ("has", "had"),
        _ if is_of_redeliveries(symptom) => ("gets", "got"),
        Signal::Errors | Signal::Stopped => ("has", "had"),
        Signal::Slower | Signal::Tail | Signal::Queue => ("is", "was"),
        Signal::Silent => ("has sent", "sent"),
        Signal::Refusals => ("refuses", "refused"),
        Signal::LessTraffic | Signal::MoreTraffic => ("gets", "got"),
    };
    if symptom.ending == Some(Ending::Recovered) { past } else { tense(incident, present, past) }
}

/// The figure of an incident's leading symptom.
pub(super) fn leading_figure(incident: &Incident) -> String {
    figure_in(incident, &incident.lead)
}

fn figure_in(incident: &Incident, lead: &Symptom) -> String {
    let figure = match (lead.signal, &incident.refusal_code) {
        (Signal::Refusals, Some(code)) => format!("{} with {code}", percent(lead.observed)),
        _ => figure(lead),
    };

    // The gravest level may have had only a part of the time. It lacks the mixed minutes at its ends.
    let is_peak = lead.ending == Some(Ending::Recovered)
        && !lead.observed_during.is_empty()
        && 2 * (lead.observed_during.len() + 2) < (lead.since..lead.until).len();
    match figure.find(|letter: char| letter.is_ascii_digit()).filter(|_| is_peak) {
        Some(number) => format!("{}up to {}", &figure[..number], &figure[number..]),
        None => figure,
    }
}

/// How much has changed: `5.2 times slower`.
pub(super) fn figure(symptom: &Symptom) -> String {
    let Symptom { expected, observed, .. } = *symptom;
    let factor = observed / expected.max(f64::EPSILON);
    match symptom.signal {
        _ if symptom.key.part == Part::Steps => "caught errors".into(),
        _ if is_of_calls(symptom) => "failing calls".into(),
        _ if is_of_redeliveries(symptom) => "the same messages again and again".into(),
        Signal::Errors => format!("{} errors", percent(observed)),
        Signal::Refusals => format!("{} of its requests", percent(observed)),
        Signal::Stopped => "stopped running".into(),
        Signal::Silent => "no spans".into(),
        Signal::Tail => format!("slower in {} of its requests", percent(observed)),
        // Spans that took no time before have no factor.
        Signal::Slower if expected <= 1.0 => format!("{} slower", duration(observed as u64)),
        Signal::Slower if factor < MEAN_FACTOR_MIN => "slower in typical requests".into(),
        Signal::Slower if factor < TIMES_SLOWER_MIN => format!("{} slower", percent(factor - 1.0)),
        Signal::Slower => format!("{} times slower", number(factor)),
        Signal::Queue if is_overdue(symptom) => "over 2 min behind its queue".into(),
        Signal::Queue => format!("{} behind its queue", estimated_duration(observed as u64)),
        Signal::MoreTraffic => format!("{} times the requests", number(factor)),
        Signal::LessTraffic if observed == 0.0 => "no requests".into(),
        Signal::LessTraffic => format!("{} fewer requests", percent((1.0 - factor).min(LOSS_SHARE_MAX))),
    }
}

/// Whether its waits are only known to be longer than spans can show.
fn is_overdue(symptom: &Symptom) -> bool {
    (CLOSE_SLACK.as_nanos() as f64..=OVERDUE_NANOS as f64 * 1.001).contains(&symptom.observed)
}

/// The expected level is called the usual one. An explanation has another base: the minutes before.
fn usual_level(symptom: &Symptom) -> String {
    let Symptom { expected, observed, .. } = *symptom;
    let usual_share = if expected < USUAL_SHARE_MIN { "near 0 %".to_owned() } else { percent(expected) };
    let calls = match &symptom.key.part {
        Part::Link(callee) => format!(" of the calls to {}", name_of_callee(callee)),
        _ => String::new(),
    };
    let queue = match &symptom.key.part {
        Part::Queue(name, _) if !name.is_empty() => format!(" from {name}"),
        _ => String::new(),
    };

    match symptom.signal {
        _ if is_of_redeliveries(symptom) => {
            format!("{} of the deliveries{queue} are repeats; usual is {usual_share}.", percent(observed))
        }
        _ if symptom.key.part == Part::Steps => {
            format!("A step fails in {} of its requests; usual is {usual_share}.", percent(observed))
        }
        Signal::Queue if expected < (2 * WAIT_NANOS_MIN) as f64 => {
            format!("Messages{queue} usually wait a second or less.")
        }
        Signal::Errors if is_of_calls(symptom) => {
            format!("{}{calls} fail; usual is {usual_share}.", percent(observed))
        }
        Signal::Errors => format!("The usual error rate is {usual_share}."),
        Signal::Refusals => format!("The usual share of refusals is {usual_share}."),
        Signal::Slower if observed < MEAN_FACTOR_MIN * expected => format!(
            "A few long requests hide that in the mean, which is {} against the usual {}.",
            duration(observed as u64),
            duration(expected as u64)
        ),
        Signal::Slower => format!(
            "The mean rose from the usual {} to {}.",
            duration(expected as u64),
            duration(observed as u64)
        ),
        Signal::Tail => {
            format!(
                "The slow ones take over {}; their usual share is {usual_share}.",
                estimated_duration(symptom.slow_nanos)
            )
        }
        Signal::Queue => {
            format!("Messages{queue} usually wait about {}.", estimated_duration(expected as u64))
        }
        Signal::Stopped => {
            format!("It usually runs about every {}.", estimated_duration((MINUTE as f64 / expected) as u64))
        }
        Signal::Silent => format!("It usually gets {} requests a minute.", number(expected)),
        Signal::LessTraffic | Signal::MoreTraffic => {
            format!("Requests went from the usual {} to {} a minute.", number(expected), number(observed))
        }
    }
}

/// With two significant digits, or as a whole number.
pub fn number(value: f64) -> String {
    significant(value, 2)
}
