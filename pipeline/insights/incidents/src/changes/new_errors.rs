//! Lists the kinds of error that a service did not have before.
//!
//! ```text
//! errors of the range ─► those that are no chance ─► not in the last hours ─► not in the week ─► first traces
//! ```
//!
//! Each step runs only for what the one before has left, so a healthy system seldom reads the week.
//! Does not own: which messages are the same (vivace-rollups), and whether errors do harm (vivace-detector).
//! Guarantee: a kind is called new only if all errors of the earlier time were told apart.

pub(super) mod history;
mod kind;
mod sentences;

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Range;

use serde::{Deserialize, Serialize};
use vivace_api::changes::{Change, ChangeKind, NewError};
use vivace_detector::{Incident, Service, Signal, Symptom};
use vivace_input::{ENVIRONMENT_KEYS, ResourceScope};
use vivace_model::time_units::{DAY, HOUR, MINUTE, WEEK};
use vivace_model::{IndirectSort, UnixNanos};
use vivace_query::{Groups, Measures, QueryError, compute};
use vivace_summaries::Scope;
use vivace_summaries::environments::environment_of;
use vivace_summaries::errors::of_service;
use vivace_summaries::timeline::{Axis, millis};
use vivace_traceql_syntax::ast::Attribute;

use self::kind::{ErrorKind, identity_of};
use super::counting::{label, nanos_of};
use super::error_counts::{Counted, count, total};
use super::ignored_kinds::ignored_kinds;
use super::versions::Versions;

/// Maximum number of kinds that are changes of their own. More would hide the incidents.
const LISTED_MAX: usize = 5;
/// Maximum number of kinds whose first trace is looked up. Each takes a short scan, once.
const LOOKUPS_MAX: usize = 10;
/// Up to this many environments are judged apart. Each reads the counts of errors once more.
const ENVIRONMENTS_MAX: usize = 4;
/// How far the start of a span may be from the time that a scan has returned as a float, in nanoseconds.
const START_TOLERANCE: u64 = 1000;

/// The first span of a kind.
#[derive(Default, Serialize, Deserialize)]
struct FirstSpan {
    trace_id: Option<String>,
    span_id: Option<String>,
    version: Option<String>,
    environment: Option<String>,
}

/// Adds the new kinds of error to the changes: to the incident that they account for, or else before the deploys.
/// `environments` are those of the scope's requests.
pub(super) async fn add(
    scope: &Scope,
    only: Option<&str>,
    environments: &BTreeSet<Option<String>>,
    versions: &Versions,
    incidents: &[Incident],
    changes: &mut Vec<Change>,
) {
    // Only stored spans are evidence, whatever they stand for.
    let scope = scope.clone().extrapolating(false);
    let are_apart = (2..=ENVIRONMENTS_MAX).contains(&environments.len());

    let mut listed = Vec::new();
    for name in environments.iter().flatten().filter(|_| are_apart) {
        let part = scope.clone().within(ResourceScope::clone(&scope.resources).with_environment(name));
        listed.extend(Box::pin(unattached(&part, only, versions, incidents, changes, |_| true)).await);
    }
    // No scope has only the spans without an environment.
    if !are_apart || environments.contains(&None) {
        let is_left = |first: &FirstSpan| !are_apart || first.environment.is_none();
        listed.extend(Box::pin(unattached(&scope, only, versions, incidents, changes, is_left)).await);
    }

    listed.indirect_sort_by_key(|change| Reverse(change.new_error.as_ref().map(|error| error.count)));
    if listed.len() > LISTED_MAX {
        note_unlisted(&scope);
    }
    listed.truncate(LISTED_MAX);

    let deploys = changes.iter().position(|change| change.kind == ChangeKind::Version);
    let position = deploys.unwrap_or(changes.len());
    changes.splice(position..position, listed);
}

/// Adds the new kinds of a scope to their incidents, and returns a change for each of the others.
async fn unattached(
    scope: &Scope,
    only: Option<&str>,
    versions: &Versions,
    incidents: &[Incident],
    changes: &mut [Change],
    is_wanted: impl Fn(&FirstSpan) -> bool,
) -> Vec<Change> {
    let found = Box::pin(new_kinds(scope, only, versions));
    let mut kinds = scope.optional("new kinds of error may be missing", found).await.unwrap_or_default();

    // A restart causes errors for a moment, which is news only if it does harm.
    let is_covered = |kind: &ErrorKind| incidents.iter().any(|incident| covers(incident, kind));
    kinds.retain(|kind| kind.time.end - kind.time.start >= MINUTE || is_covered(kind));
    kinds.indirect_sort_by_key(|kind| Reverse(kind.count));
    if !kinds.split_off(kinds.len().min(LOOKUPS_MAX)).iter().all(is_covered) {
        note_unlisted(scope);
    }

    let mut listed = Vec::new();
    let mut attached = BTreeSet::new();
    let firsts = Box::pin(first_spans(scope, &kinds)).await;
    for (kind, first) in kinds.iter().zip(firsts).filter(|(_, first)| is_wanted(first)) {
        let incident = incidents.iter().find(|incident| {
            let is_near = first.trace_id.is_none() || first.environment == incident.environment;
            is_near && covers(incident, kind) && accounts_for(incident, kind)
        });
        let error = describe(scope, kind, first);

        // Each service of an incident has its own words for the fault. A second kind of one service is another fault.
        let incident = incident.filter(|incident| attached.insert((&incident.id, &kind.service)));
        match incident.and_then(|incident| change_of(incident, changes)) {
            Some(change) if change.new_error.is_none() => add_to_incident(change, kind, error),
            Some(_) => {}
            None => listed.push(own_change(scope, kind, error)),
        }
    }
    listed
}

fn note_unlisted(scope: &Scope) {
    scope.note_omission("not all new kinds of error are listed", "the others are less frequent".into());
}

/// The kinds that first occurred in the range, as far back as the versions reach. An ignored kind is not new.
async fn new_kinds(
    scope: &Scope,
    only: Option<&str>,
    versions: &Versions,
) -> Result<Vec<ErrorKind>, QueryError> {
    if versions.compared_since.is_none() {
        return Ok(Vec::new());
    }

    // Errors are counted by the minute.
    let axis = Axis::new(&scope.range, MINUTE);
    let Counted { errors, mut is_exact, .. } = Box::pin(count(scope, of_service(only), axis)).await?;
    let mut kinds = compute(move || Ok(ErrorKind::all_of(errors.table(), axis))).await?;
    kinds.retain_mut(|kind| kind.time.start >= scope.range.start.0 && kind.stands_out_in(versions));
    if !kinds.is_empty() {
        let ignored = ignored_kinds(scope).await?;
        kinds.retain(|kind| !ignored.contains_key(&kind.id));
    }

    for time in earlier_times(axis.time(0), versions.data.end) {
        if kinds.is_empty() {
            break;
        }

        let earlier = total(scope, of_service(only), &time).await?;
        is_exact &= earlier.is_exact;

        let identities =
            move || Ok(BTreeSet::from_iter(earlier.errors.table().groups().iter().map(identity_of)));
        let known = compute(identities).await?;
        kinds.retain(|kind| kind.identities.is_disjoint(&known));
    }

    if !is_exact && !kinds.is_empty() {
        return Err(QueryError::TooLarge("not all earlier errors could be told apart".into()));
    }
    Ok(kinds)
}

/// The last hours before `start`, and then the rest of the week before `end`. Whole hours and days are cached.
fn earlier_times(start: u64, end: u64) -> impl Iterator<Item = Range<u64>> {
    let last_hours = start.saturating_sub(2 * HOUR) / HOUR * HOUR;
    let week = end.saturating_sub(WEEK) / DAY * DAY;
    [last_hours..start, week..last_hours].into_iter().filter(|time| !time.is_empty())
}

/// The first span of each kind. Counts have its time, but their example is the latest.
async fn first_spans(scope: &Scope, kinds: &[ErrorKind]) -> Vec<FirstSpan> {
    let mut spans = Vec::new();
    let look_up_all = async {
        let repairs = scope.engine.repairs_fingerprint(&scope.caller)?;
        for kind in kinds {
            let question = format!("{repairs} the first of {} at {}", kind.spans, kind.time.start);
            spans.push(scope.remembering(&question, |part| first_span(part, kind)).await?);
        }
        Ok(())
    };
    scope.optional("the first traces of some new errors are not known", look_up_all).await;

    spans.resize_with(kinds.len(), FirstSpan::default);
    spans
}

async fn first_span(scope: Scope, kind: &ErrorKind) -> Result<FirstSpan, QueryError> {
    let start = kind.time.start;
    let moment = UnixNanos(start.saturating_sub(START_TOLERANCE))..UnixNanos(start + START_TOLERANCE);
    let version = Attribute::resource("service.version");
    let environment = ENVIRONMENT_KEYS.map(Attribute::resource);
    let by: Vec<_> = environment.iter().chain([&version]).cloned().collect();

    let mut aggregate = scope.during(moment).aggregate();
    let spans = aggregate.group(kind.spans.clone(), &by, Measures { exemplar: true, ..Measures::COUNT });

    let read = move |groups: &Groups| {
        let Some(group) = groups.of(spans).next() else { return FirstSpan::default() };
        let example = group.intervals.iter().find_map(|(_, stats)| stats.exemplar());
        FirstSpan {
            trace_id: example.map(|(trace_id, _)| trace_id.to_string()),
            span_id: example.map(|(_, span_id)| span_id.to_string()),
            version: label(group, &version),
            environment: environment_of(group, &environment),
        }
    };
    scope.read(aggregate, read).await
}

/// The symptoms of an incident that are errors of the kind's service, or else errors for which that is blamed.
fn error_symptoms<'a>(incident: &'a Incident, kind: &ErrorKind) -> Vec<&'a Symptom> {
    let is_own = |service: &Service| {
        service.name == kind.service.name.text && service.namespace == kind.service.namespace_text()
    };
    let errors = incident.symptoms().filter(|symptom| symptom.signal == Signal::Errors);
    let (own, others): (Vec<_>, Vec<_>) = errors.partition(|symptom| is_own(&symptom.key.service));

    if own.is_empty() && incident.service().is_some_and(is_own) { others } else { own }
}

/// Whether an incident has such symptoms, at a time when the kind occurred.
fn covers(incident: &Incident, kind: &ErrorKind) -> bool {
    // An open incident may not have been judged up to the present.
    let end = incident.ending.map_or(u64::MAX, |_| nanos_of(incident.until));
    let overlaps = kind.time.start < end && nanos_of(incident.since) < kind.time.end;
    overlaps && !error_symptoms(incident, kind).is_empty()
}

/// Whether a kind is most of the failures that these symptoms had while it occurred.
fn accounts_for(incident: &Incident, kind: &ErrorKind) -> bool {
    let length = (kind.time.end - kind.time.start).max(MINUTE);
    error_symptoms(incident, kind).into_iter().all(|symptom| {
        let share = length as f64 / nanos_of(symptom.until.saturating_sub(symptom.since)).max(length) as f64;
        2.0 * kind.count as f64 >= share * symptom.harmed
    })
}

fn change_of<'a>(incident: &Incident, changes: &'a mut [Change]) -> Option<&'a mut Change> {
    changes.iter_mut().find(|change| change.id.as_ref() == Some(&incident.id))
}

fn describe(scope: &Scope, kind: &ErrorKind, first: FirstSpan) -> NewError {
    NewError {
        message: kind.message.clone(),
        count: kind.count,
        first_ms: millis(kind.time.start),
        trace_id: first.trace_id,
        span_id: first.span_id,
        version: first.version,
        query: scope.narrow(kind.spans.clone()).to_string(),
    }
}

fn add_to_incident(change: &mut Change, kind: &ErrorKind, error: NewError) {
    let addition = sentences::addition_to(change, kind, &error);
    change.detail.push_str(&addition.text());
    change.detail_parts.extend(addition.into_parts());
    change.new_error = Some(error);
}

/// It has no explanation: that compares samples, which would mostly lack an error that is too rare for an incident.
fn own_change(scope: &Scope, kind: &ErrorKind, error: NewError) -> Change {
    let summary = sentences::summary(kind);
    let detail = sentences::detail(kind, &error);

    let shown = Axis::new(&scope.range, 0);
    Change {
        kind: ChangeKind::NewError,
        environment: scope.resources.environment().map(str::to_owned),
        service: kind.service.name.text.clone(),
        namespace: kind.service.namespace_text(),
        operation: kind.only_operation().map(str::to_owned),
        summary: summary.text(),
        summary_parts: summary.into_parts(),
        figure: sentences::FIGURE.to_owned(),
        detail: detail.text(),
        detail_parts: detail.into_parts(),
        since_ms: error.first_ms,
        curve: shown.shown().map(|step| kind.count_at(shown.time(step))).collect(),
        query: error.query.clone(),
        new_error: Some(error),
        ..Change::default()
    }
}
