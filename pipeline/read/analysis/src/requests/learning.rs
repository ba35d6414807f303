//! Samples the traces of the services that are not known yet, and keeps their exceptions for some minutes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use futures::future::try_join_all;
use vivace_model::UnixNanos;
use vivace_model::time_units::{DAY, HOUR, MINUTE};
use vivace_query::{Coverage, Groups, QueryError, Sample, compute};
use vivace_traceql::LabelKey;
use vivace_traceql::ast::{Attribute, Field, FieldExpr, Pipeline};

use super::Requests;
use super::exceptions::{Exception, Known, Observed, observe};
use crate::Scope;

/// Services are learned from this last part of a range, and again after this time.
const LEARNED_TIME_MAX: u64 = DAY;
const KEPT: u64 = 10 * MINUTE;
/// The first traces of a service show few of its operations, so it is learned again whenever its spans have grown by
/// this factor, up to this number.
const GROWTH_FACTOR: u64 = 4;
const AMPLE_SPANS: u64 = 4096;

/// A sample has so many spans, of so many services.
const SAMPLE_SPANS_MAX: usize = 8000;
const SAMPLE_SERVICES_MAX: usize = 500;
/// A service with fewer traces in a sample is asked for again, in up to so many rounds.
const TRACES_MIN: usize = 10;
const ROUNDS_MAX: usize = 3;
/// All services together have at most so many exceptions, which keeps the condition within the limits of a query.
const EXCEPTIONS_MAX: usize = 400;

/// What is known of each service.
type Learned = BTreeMap<String, Known>;

/// Learns what the requests of all services are, or of one.
pub(crate) async fn learn(scope: &Scope, only: Option<&str>) -> Result<Requests, QueryError> {
    let apart = learned_part(scope);
    let learned = learn_from(&apart, only).await;
    scope.note_costs_of(&apart);
    learned
}

/// The services whose requests are miscounted earlier in the range, as before a release that changed their outer span.
pub(crate) async fn miscounted(
    scope: &Scope,
    requests: &Requests,
    only: Option<&str>,
) -> Result<Vec<String>, QueryError> {
    let apart = learned_part(scope);
    let earlier = scope.range.start.0.div_ceil(HOUR).saturating_mul(HOUR)..apart.range.start.0;
    if earlier.is_empty() {
        return Ok(Vec::new());
    }

    // Busy services fill a sample of all requests, so those with exceptions get another.
    let all = FieldExpr::all(
        only.map(|name| Attribute::service().equals(name)).into_iter().chain([FieldExpr::is_request()]),
    );
    let selections = [all].into_iter().chain(requests.exceptional_spans(false));
    let checks: Vec<_> =
        selections.map(|spans| miscounted_during(&apart, requests, spans, earlier.clone())).collect();
    let found = try_join_all(checks).await;
    scope.note_costs_of(&apart);

    let mut services = BTreeSet::from_iter(found?.concat());
    services.retain(|service| {
        only.is_none_or(|name| name == service) && !requests.counted_twice.contains(service)
    });
    Ok(services.into_iter().collect())
}

/// The end of the range, from which exceptions are learned.
fn learned_part(scope: &Scope) -> Scope {
    let Range { start, end } = scope.range;
    let now = scope.engine.now();
    let end = if start < now { end.min(now) } else { end };
    // Rollups have whole hours.
    let earliest = end.0.saturating_sub(LEARNED_TIME_MAX).next_multiple_of(HOUR);
    scope.apart(UnixNanos(start.0.max(earliest))..end).sampling(Coverage::Rough)
}

async fn miscounted_during(
    scope: &Scope,
    requests: &Requests,
    spans: FieldExpr,
    earlier: Range<u64>,
) -> Result<Vec<String>, QueryError> {
    let question = format!("miscounted {} {earlier:?} {spans} {requests:?}", scope.engine.now().0 / KEPT);
    let find = |part: Scope| async move {
        let sample = part.sample(spans, earlier, SAMPLE_SPANS_MAX).await?;
        let requests = requests.clone();
        compute(move || {
            let mut observed = observed_in(&sample);
            observed.retain(|service, observed| observed.is_miscounted_by(requests.exceptions_of(service)));
            Ok(observed.into_keys().map(str::to_owned).collect())
        })
        .await
    };
    scope.remembering(&question, find).await
}

async fn learn_from(scope: &Scope, only: Option<&str>) -> Result<Requests, QueryError> {
    let now = scope.engine.now();
    let end = scope.range.end;

    let mut all = Learned::new();
    let mut unknown = BTreeMap::new();
    for (service, spans) in spans_by_service(scope, only).await? {
        let size = spans.clamp(1, AMPLE_SPANS).ilog(GROWTH_FACTOR);
        let name = format!("requests {} {} {size} {service}", now.0 / KEPT, end.0 / HOUR);

        match scope.recall(&name).await? {
            Some(known) => drop(all.insert(service, known)),
            None => drop(unknown.insert(service, name)),
        }
    }

    let mut learned = sample_services(scope, unknown.keys().cloned().collect()).await?;
    for (service, name) in unknown {
        let found = learned.remove(&service).unwrap_or_default();
        scope.remember(&name, &found).await?;
        all.insert(service, found);
    }

    let counted_twice =
        all.iter().filter(|(_, known)| known.counts_twice).map(|(service, _)| service.clone());
    let counted_twice = counted_twice.collect();
    let exceptions = all.into_iter().map(|(service, known)| (service, known.exceptions)).collect();
    Ok(Requests { exceptions: most_frequent(exceptions), counted_twice })
}

/// A time that is over gets new services only with new blocks.
async fn spans_by_service(scope: &Scope, only: Option<&str>) -> Result<BTreeMap<String, u64>, QueryError> {
    let time = scope.range.start.0..scope.range.end.0;
    if time.end.saturating_add(KEPT) > scope.engine.now().0 {
        return count_spans(scope, only).await;
    }

    let name = format!("services {time:?} {} {only:?}", scope.stored_spans(&time).count);
    if let Some(known) = scope.recall(&name).await? {
        return Ok(known);
    }
    let counts = count_spans(scope, only).await?;
    scope.remember(&name, &counts).await?;
    Ok(counts)
}

/// Services whose name is no string have no exceptions.
async fn count_spans(scope: &Scope, only: Option<&str>) -> Result<BTreeMap<String, u64>, QueryError> {
    let service = Attribute::service();
    let mut aggregate = scope.aggregate();
    let spans = Pipeline::filter(only.map(|name| service.equals(name)));
    let by_service = aggregate.count(spans, std::slice::from_ref(&service));

    let read = move |groups: &Groups| {
        let counts = groups.of(by_service).filter_map(|group| match group.label(&service) {
            LabelKey::Text(name) => Some((name.to_string(), group.total().count)),
            _ => None,
        });
        counts.collect()
    };
    scope.read(aggregate, read).await
}

/// Busy services fill a sample, so the others get further ones.
async fn sample_services(scope: &Scope, mut services: Vec<String>) -> Result<Learned, QueryError> {
    let mut learned = Learned::new();
    for _ in 0..ROUNDS_MAX {
        if services.is_empty() {
            break;
        }

        let asked: Vec<_> = services.drain(..services.len().min(SAMPLE_SERVICES_MAX)).collect();
        let spans = FieldExpr::any(asked.iter().map(|name| Attribute::service().equals(name.as_str())));
        let sample = scope.sample(spans, scope.range.start.0..scope.range.end.0, SAMPLE_SPANS_MAX).await?;

        let (found, too_rare) = compute(move || Ok(exceptions_in(&sample, asked))).await?;
        learned.extend(found);
        services.extend(too_rare);
    }
    Ok(learned)
}

fn observed_in(sample: &Sample) -> BTreeMap<&str, Observed<'_>> {
    let mut observed = BTreeMap::new();
    for trace in &sample.traces {
        observe(&trace.spans, &trace.hidden, &mut observed);
    }
    observed
}

/// The exceptions of some services, and the services of which the sample has too few traces.
fn exceptions_in(sample: &Sample, services: Vec<String>) -> (Learned, Vec<String>) {
    let observed = observed_in(sample);

    let mut learned = Learned::new();
    let mut too_rare = Vec::new();
    for service in services {
        let observed = observed.get(service.as_str());
        if let Some(observed) = observed {
            learned.insert(service.clone(), observed.known());
        }
        if !sample.complete && observed.is_none_or(|observed| observed.traces < TRACES_MIN) {
            too_rare.push(service);
        }
    }
    (learned, too_rare)
}

/// Leaves out the services without exceptions, and shares the limit among the others.
pub(super) fn most_frequent(
    mut exceptions: BTreeMap<String, Vec<Exception>>,
) -> BTreeMap<String, Vec<Exception>> {
    exceptions.retain(|_, of_service| !of_service.is_empty());

    let total = |each: usize| exceptions.values().map(|of_service| of_service.len().min(each)).sum::<usize>();
    let longest = exceptions.values().map(Vec::len).max().unwrap_or(0);
    let each = (1..=longest).rev().find(|each| total(*each) <= EXCEPTIONS_MAX).unwrap_or(1);

    exceptions.values_mut().for_each(|of_service| of_service.truncate(each));
    exceptions.into_iter().take(EXCEPTIONS_MAX).collect()
}
