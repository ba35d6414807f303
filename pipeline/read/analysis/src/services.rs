//! The services with their requests, and their operations.
//! Does not own: what a request of a service is (`requests`).

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use schemars::JsonSchema;
use serde::Serialize;
use vivace_model::IndirectSort;
use vivace_model::time_units::MINUTE;
use vivace_query::{Aggregate, Group, GroupingId, Groups, Measures, QueryError, Stats};
use vivace_traceql::Grid;
use vivace_traceql::ast::{Attribute, Field, FieldExpr, Intrinsic, Kind, Literal, Pipeline};

use crate::name::{Name, UniqueNames};
use crate::requests::Requests;
use crate::{Latency, Scope};

/// The services of a time range.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Services {
    /// The length of the time range.
    seconds: f64,
    /// Those with most requests come first.
    pub services: Vec<Service>,
}

/// A service that has spans.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "ServiceRequests")]
pub struct Service {
    /// No other service of the answer has this name.
    pub name: String,
    /// Its requests.
    #[serde(flatten)]
    pub latency: Latency,
    /// Its requests in each interval of `points` or `step`.
    series: Vec<u64>,
    /// TraceQL that finds its requests.
    pub(crate) query: String,
    /// The value of `service.name`, with its type.
    #[serde(skip)]
    pub(crate) value: Name,
}

/// The name and kind of some spans.
pub type Operation = (String, Kind);

/// The groupings that find services and measure their requests.
pub(crate) struct ServiceGroupings {
    /// All spans, so that a service without requests is found, too.
    all_spans: GroupingId,
    requests: GroupingId,
    known_requests: Arc<Requests>,
    /// The length of each service's series.
    points: usize,
    environment: Option<FieldExpr>,
}

/// How the time range is divided for the series of requests.
#[derive(Clone, Copy, Debug)]
pub enum Parts {
    /// Into this many equal parts. Long parts meet at whole minutes, so that rollups answer for their borders.
    Equal(u32),
    /// At the multiples of this many nanoseconds, so that the results of blocks stay cached while the range moves.
    Step(u64),
}

/// A time range has at most so many parts.
pub const POINTS_MAX: u32 = 500;
/// Meeting at whole minutes may change the length of a part by one in so many. That suffices for a day in 30 parts.
const ALIGNMENT_ERROR_ONE_IN: u64 = 40;

impl Parts {
    fn grid(self, start: u64, end: u64) -> Result<Grid, QueryError> {
        if let Some(grid) = self.aligned_to_minutes(start, end) {
            return Ok(grid);
        }

        match self {
            Self::Equal(points) => {
                let intervals = u64::from(points);
                let step = end.saturating_sub(start).div_ceil(intervals);
                checked_grid(start, step, intervals)
            }
            Self::Step(step) => {
                let first = start / step;
                let intervals = end.div_ceil(step).saturating_sub(first);
                checked_grid(first * step, step, intervals)
            }
        }
    }

    /// Equal parts that meet at whole minutes, if that changes the length of none by more than a fortieth. One more
    /// interval has the rest of the last part.
    fn aligned_to_minutes(self, start: u64, end: u64) -> Option<Grid> {
        let Self::Equal(points @ 2..=POINTS_MAX) = self else { return None };
        let length = end.saturating_sub(start);
        let parts = u64::from(points);
        let step = (length / parts + MINUTE / 2) / MINUTE * MINUTE;

        // The last part takes up the rounding of all steps, and up to a minute by which the start moves.
        let largest_error = length.abs_diff(step.saturating_mul(parts)) + MINUTE;
        if largest_error > step / ALIGNMENT_ERROR_ONE_IN {
            return None;
        }
        Some(Grid { start: start / MINUTE * MINUTE, step, intervals: points + 1 })
    }
}

fn checked_grid(start: u64, step: u64, intervals: u64) -> Result<Grid, QueryError> {
    if intervals > u64::from(POINTS_MAX) {
        let message = format!("step is too small: a series would have more than {POINTS_MAX} points");
        return Err(QueryError::Invalid(message));
    }
    Ok(Grid { start, step, intervals: intervals as u32 })
}

/// The services, each with its requests in the parts of the range.
pub async fn services(scope: Scope, parts: Parts) -> Result<Services, QueryError> {
    let mut aggregate = scope.aggregate();
    aggregate.grid = Some(parts.grid(scope.range.start.0, scope.range.end.0)?);
    let scope = scope.knowing_requests(None).await;

    let mut groupings = ServiceGroupings::new(&scope, &mut aggregate);
    if let Parts::Equal(points) = parts {
        // A grid that is aligned to minutes has one more interval than the series has points.
        groupings.points = points as usize;
    }

    let read = move |groups: &Groups| groupings.services(groups, &mut UniqueNames::default());
    let services = scope.read(aggregate, read).await?;
    Ok(Services { seconds: scope.seconds(), services })
}

/// The operations of these spans, the most frequent first.
pub async fn operations(scope: Scope, spans: Pipeline) -> Result<Vec<(Operation, Latency)>, QueryError> {
    let mut aggregate = scope.aggregate();
    let by_operation = aggregate.group(spans, &operation_attributes(), Measures::latency());

    let read = move |groups: &Groups| {
        let mut rows = Vec::new();
        for group in groups.of(by_operation) {
            rows.push((operation_of(group), Latency::of(&group.total())));
        }

        rows.indirect_sort_by_key(|((name, kind), latency)| {
            (Reverse(latency.requests), name.clone(), kind.name())
        });
        rows
    };
    scope.read(aggregate, read).await
}

/// The same without numbers. This is a lookup of names, so the limit of metrics queries does not apply to its range.
pub async fn operation_names(scope: Scope, spans: Pipeline) -> Result<BTreeSet<Operation>, QueryError> {
    // The limit does not count the lookback, so all but the last nanosecond of the range becomes lookback.
    let mut aggregate = scope.aggregate();
    aggregate.range.start = scope.range.end.before(Duration::from_nanos(1));
    aggregate.lookback = aggregate.range.start.since(scope.range.start);

    let by_operation = aggregate.count(spans, &operation_attributes());
    scope.read(aggregate, move |groups| groups.of(by_operation).map(operation_of).collect()).await
}

fn operation_attributes() -> [Attribute; 2] {
    [Intrinsic::Name.into(), Intrinsic::Kind.into()]
}

/// The operation of spans that were grouped by [`operation_attributes`].
fn operation_of(group: Group<'_>) -> Operation {
    let name = group.value(&Intrinsic::Name.into()).plain().into_owned();
    let kind = match group.value(&Intrinsic::Kind.into()) {
        Literal::Kind(kind) => kind,
        _ => Kind::Unspecified,
    };
    (name, kind)
}

/// The service of spans that were grouped by it.
pub(crate) fn service_of(group: Group<'_>) -> Name {
    Name::of(group.label(&Attribute::service()))
}

/// The requests of a service without exceptions.
fn usual_requests_of(service: &str) -> Pipeline {
    Pipeline::filter([Attribute::service().equals(service), FieldExpr::is_request()])
}

/// The spans that a summary is about.
#[derive(Clone, Debug)]
pub enum Subject {
    /// The requests of this service, which digests count.
    Requests(String),
    /// Those that a query finds.
    Spans(Pipeline),
}

impl Subject {
    /// The subject of a query that a client sent. Answers link to the requests of a service with a query, and
    /// digests must count them when that query comes back.
    #[must_use]
    pub fn of(spans: Pipeline) -> Self {
        if let Some(FieldExpr::Binary { left: first_condition, .. }) = spans.as_filter()
            && let FieldExpr::Binary { right: value, .. } = &**first_condition
            && let FieldExpr::Literal(Literal::Text(service)) = &**value
            && spans == usual_requests_of(service)
        {
            return Self::Requests(service.to_string());
        }
        Self::Spans(spans)
    }

    /// The query that finds them.
    pub(crate) async fn spans(&self, scope: &Scope) -> Pipeline {
        match self {
            Self::Requests(service) => {
                scope.clone().knowing_requests(Some(service)).await.requests_of(service)
            }
            Self::Spans(spans) => spans.clone(),
        }
    }
}

impl ServiceGroupings {
    /// Adds the groupings to an aggregate.
    pub(crate) fn new(scope: &Scope, aggregate: &mut Aggregate) -> Self {
        let by_service = [Attribute::service()];
        let requests = Pipeline::filter([scope.requests.condition()]);
        Self {
            all_spans: aggregate.count(Pipeline::filter([]), &by_service),
            requests: aggregate.group(requests, &by_service, Measures::latency()),
            known_requests: Arc::clone(&scope.requests),
            points: aggregate.grid.map_or(1, |grid| grid.intervals as usize),
            environment: aggregate.within.clone(),
        }
    }

    /// The services, those with most requests first.
    pub(crate) fn services(&self, groups: &Groups, names: &mut UniqueNames) -> Vec<Service> {
        let mut requests_by_service = BTreeMap::<Name, &[(u32, Stats)]>::new();
        for group in groups.of(self.all_spans) {
            requests_by_service.insert(service_of(group), &[]);
        }
        for group in groups.of(self.requests) {
            requests_by_service.insert(service_of(group), group.intervals);
        }

        let mut services: Vec<_> = requests_by_service
            .into_iter()
            .map(|(value, requests)| self.service(value, requests, names))
            .collect();
        services.indirect_sort_by_key(|service| Reverse(service.latency.requests));
        services
    }

    /// A service that has these requests in the intervals of the grid.
    pub(crate) fn service(&self, value: Name, requests: &[(u32, Stats)], names: &mut UniqueNames) -> Service {
        let mut series = vec![0; self.points];
        for (interval, stats) in requests {
            let point = (*interval as usize).min(self.points - 1);
            series[point] += stats.count;
        }
        let total: Stats = requests.iter().map(|(_, stats)| stats).sum();

        let mut conditions =
            vec![value.is_in(&Attribute::service()), self.known_requests.condition_within(&value.text)];
        conditions.extend(self.environment.clone());

        Service {
            name: names.give(&value.text, "service"),
            latency: Latency::of(&total),
            series,
            query: Pipeline::filter(conditions).to_string(),
            value,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_of_a_day_meet_at_whole_minutes_and_those_of_an_hour_are_equal() {
        let start = 1000 * MINUTE + 17;
        let grid = |minutes: u64| Parts::Equal(30).grid(start, start + minutes * MINUTE).unwrap();

        assert_eq!(grid(1440), Grid { start: 1000 * MINUTE, step: 48 * MINUTE, intervals: 31 });
        assert_eq!(grid(60), Grid { start, step: 2 * MINUTE, intervals: 30 });
    }

    #[test]
    fn only_the_query_for_the_requests_of_a_service_stands_for_them() {
        assert!(
            matches!(Subject::of(usual_requests_of("cart")), Subject::Requests(service) if service == "cart")
        );

        let in_one_zone = usual_requests_of("cart").and(Attribute::resource("zone").equals("a"));
        assert!(matches!(Subject::of(in_one_zone), Subject::Spans(_)));
        let all_spans = Pipeline::filter([Attribute::service().equals("cart")]);
        assert!(matches!(Subject::of(all_spans), Subject::Spans(_)));
    }
}
