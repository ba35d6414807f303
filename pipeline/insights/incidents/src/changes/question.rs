//! The spans of a change, and the parameters with which `/api/explain` explains it.

use std::ops::Range;

use vivace_api::changes::{ChangeKind, Culprit, ExplainParameters};
use vivace_detector::{Evidence, HOUR, Incident, Minute, Part, SeriesKey, Service, Signal, Symptom};
use vivace_model::time_units::SECOND;
use vivace_summaries::is_in_environment;
use vivace_summaries::roles::is_request;
use vivace_traceql_syntax::ast::{Attribute, Field, FieldExpr, Intrinsic, Pipeline};

use super::counting::nanos_of;
use super::messages::is_delivery;

/// The longest time that is explained, in minutes. Over a longer one, other changes would get the blame.
const WINDOW_MAX: Minute = HOUR;
/// The same for a series with too few requests in that time.
const SPARSE_WINDOW_MAX: Minute = 6 * HOUR;
/// The shortest baseline, in minutes.
pub(crate) const BASELINE_MIN: Minute = 10;
/// The number of requests that are enough for an explanation. A longer time may have other incidents.
const AMPLE_REQUESTS: f64 = 100.0;
/// The number of a stopped job's periods that window and baseline may cover. Fewer runs would show no schedule.
const JOB_PERIODS: f64 = 5.0;
/// The most operations of one service that a question names.
const OPERATIONS_MAX: usize = 6;

pub(super) const fn kind_of(signal: Signal) -> ChangeKind {
    match signal {
        Signal::Errors => ChangeKind::Errors,
        Signal::Silent => ChangeKind::Silent,
        Signal::Refusals => ChangeKind::Refusals,
        Signal::Stopped => ChangeKind::Stopped,
        Signal::Slower | Signal::Tail => ChangeKind::Slower,
        Signal::Queue => ChangeKind::Queue,
        Signal::LessTraffic => ChangeKind::LessTraffic,
        Signal::MoreTraffic => ChangeKind::MoreTraffic,
    }
}

pub(super) fn operation_of(key: &SeriesKey) -> Option<&str> {
    match &key.part {
        Part::Operation(name) => Some(name),
        _ => None,
    }
}

/// The spans of an incident's environment that meet all conditions.
pub(super) fn in_environment(
    incident: &Incident,
    conditions: impl IntoIterator<Item = FieldExpr>,
) -> FieldExpr {
    FieldExpr::all(conditions.into_iter().chain(incident.environment.as_deref().map(is_in_environment)))
}

/// The spans of a series' operation or queue, or else of its service.
pub(super) fn spans_of(key: &SeriesKey) -> FieldExpr {
    let part = match &key.part {
        Part::Operation(name) => Some(Intrinsic::Operation.equals(name.as_str())),
        Part::Queue(name, _) if name.is_empty() => Some(is_delivery()),
        Part::Queue(name, _) => Some(FieldExpr::all([Intrinsic::Queue.equals(name.as_str()), is_request()])),
        _ => None,
    };
    FieldExpr::all(conditions_of(&key.service).chain(part))
}

fn conditions_of(service: &Service) -> impl Iterator<Item = FieldExpr> {
    let namespace =
        service.namespace.as_deref().map(|name| Attribute::resource("service.namespace").equals(name));
    [Attribute::service().equals(service.name.as_str())].into_iter().chain(namespace)
}

/// Asks how requests differ between two times, to explain a kind of change.
pub(crate) fn question(
    about: ChangeKind,
    requests: &Pipeline,
    window: &Range<u64>,
    baseline: &Range<u64>,
) -> ExplainParameters {
    let seconds = |nanos: u64| nanos.div_ceil(SECOND).to_string();
    ExplainParameters::from([
        ("q".to_owned(), requests.to_string()),
        ("about".to_owned(), serde_json::json!(about).as_str().unwrap_or_default().to_owned()),
        ("start".to_owned(), seconds(window.start)),
        ("end".to_owned(), seconds(window.end)),
        ("baselineStart".to_owned(), seconds(baseline.start)),
        ("baselineEnd".to_owned(), seconds(baseline.end)),
    ])
}

/// Compares the time of a symptom with the time before `onset`.
pub(super) fn about_symptom(symptom: &Symptom, onset: Minute, requests: &Pipeline) -> ExplainParameters {
    let Symptom { signal, since, until, expected, harmed, .. } = *symptom;
    let job_minutes = if signal == Signal::Stopped { (JOB_PERIODS / expected) as Minute } else { 0 };

    let ample_minutes = (f64::from(until.saturating_sub(since)) * AMPLE_REQUESTS / harmed) as Minute;
    let needed_minutes = ample_minutes.min(SPARSE_WINDOW_MAX).max(job_minutes);

    // A fault begins within a minute, so the minutes on both sides of its start are mixed. They date a silence, though.
    let start = match signal {
        Signal::Silent | Signal::Stopped => since.saturating_sub(1),
        _ if since + 2 < until => since + 1,
        _ => since,
    };
    // Missing requests are explained by their first minutes, and all else by the last ones of the reported level.
    let window = if signal.is_absence() {
        start..until.min(since.saturating_add(BASELINE_MIN.max(needed_minutes)))
    } else {
        let level = start.max(symptom.observed_during.start)..until.min(symptom.observed_during.end);
        // A short fault has too few minutes to leave one out, and a small slowdown too few durations.
        let is_small = kind_of(signal) == ChangeKind::Slower && harmed < AMPLE_REQUESTS;
        let level = if level.len() > 1 && !is_small { level } else { start..until };
        level.start.max(level.end.saturating_sub(WINDOW_MAX.max(needed_minutes)))..level.end
    };

    let baseline_end = onset.saturating_sub(1).min(window.start);
    let baseline_minutes = (window.len() as Minute).min(ample_minutes).max(BASELINE_MIN).max(job_minutes);

    let baseline = nanos_of(baseline_end.saturating_sub(baseline_minutes))..nanos_of(baseline_end);
    question(kind_of(signal), requests, &(nanos_of(window.start)..nanos_of(window.end)), &baseline)
}

/// The question about one symptom of an incident. It passes the culprits on, so that the answer names the same.
pub(super) fn about_incident(
    incident: &Incident,
    symptom: &Symptom,
    culprits: &[Culprit],
) -> ExplainParameters {
    let spans = if culprits.is_empty() { is_request() } else { requests_to_explain(incident, symptom) };
    let requests = Pipeline::filter([in_environment(incident, [spans])]);

    let mut explained = symptom.clone();
    let mut onset = incident.since;
    let has_level = !symptom.signal.is_absence() && !symptom.observed_during.is_empty();
    let end = if has_level { symptom.observed_during.end } else { symptom.until };
    if let Some(worsening) = incident.worsening.as_ref().filter(|worsening| worsening.since <= end) {
        if !has_level {
            explained.since = symptom.since.max(worsening.since.saturating_sub(1));
        }

        // A late worsening has a cause of its own. It was found some minutes after it began.
        if worsening.since > incident.since + WINDOW_MAX {
            onset = worsening.since - BASELINE_MIN;
        }
    }

    // A dead service is explained by the failed calls to it, which its last healthy minute would dilute.
    if symptom.signal == Signal::Silent && incident.cause.evidence == Evidence::FailedCalls {
        explained.since = (explained.since + 1).min(symptom.until);
    }
    let mut parameters = about_symptom(&explained, onset, &requests);
    parameters.insert("culprits".to_owned(), serde_json::json!(culprits).to_string());

    // Whatever was deployed between the baseline and the window differs, but came too late to be the cause.
    if let Some(service) = incident.service()
        && incident.version.is_none()
        && symptom.until > onset + WINDOW_MAX
    {
        parameters.insert("unrelatedRelease".to_owned(), service.name.clone());
    }
    parameters
}

/// The requests with the symptom. Retries, unanswered or missing calls and slow links show only in their callers.
fn requests_to_explain(incident: &Incident, symptom: &Symptom) -> FieldExpr {
    let service = &symptom.key.service;
    let shows_in_own_spans = match symptom.signal {
        Signal::Slower | Signal::Tail => {
            let of_dependency =
                incident.cause.culprits.first().is_some_and(|culprit| culprit.dependency().is_some());
            of_dependency || incident.cause.evidence == Evidence::Own
        }
        Signal::Stopped | Signal::Refusals | Signal::Queue => true,
        _ => matches!(symptom.key.part, Part::Queue(..)),
    };
    let needs_callers = !shows_in_own_spans && incident.service() == Some(service);

    let mut alternatives = Vec::new();
    for caller in incident.callers.iter().filter(|caller| needs_callers && *caller != service) {
        alternatives.extend(changed_requests(caller, incident.symptoms()));
    }

    if operation_of(&symptom.key).is_some() {
        // What operations have in common shows only if they are explained together. Each job has its own schedule.
        let siblings = incident.symptoms().filter(|other| {
            kind_of(other.signal) == kind_of(symptom.signal) && other.signal != Signal::Stopped
        });
        alternatives.extend(changed_requests(service, [symptom].into_iter().chain(siblings)));
    } else if alternatives.is_empty() {
        alternatives.push(spans_of(&symptom.key));
    } else {
        alternatives.push(all_requests(service));
    }
    FieldExpr::any(alternatives)
}

/// The operations of a service that have one of these symptoms, or else all its requests.
fn changed_requests<'a>(service: &Service, symptoms: impl Iterator<Item = &'a Symptom>) -> Vec<FieldExpr> {
    let mut operations = Vec::new();
    for Symptom { key, .. } in symptoms {
        if key.service == *service && operation_of(key).is_some() && !operations.contains(&key) {
            operations.push(key);
        }
    }

    if operations.is_empty() {
        return vec![all_requests(service)];
    }
    operations.into_iter().take(OPERATIONS_MAX).map(spans_of).collect()
}

fn all_requests(service: &Service) -> FieldExpr {
    FieldExpr::all(conditions_of(service).chain([is_request()]))
}
