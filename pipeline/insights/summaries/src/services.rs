//! The RED metrics of each service: the rate, errors and durations of its requests. Also the names of its operations.
//! Does not own: what a request of a service is ([`vivace_trace::roles`]).

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use schemars::JsonSchema;
use serde::Serialize;
use vivace_model::IndirectSort;
use vivace_model::time_units::MINUTE;
use vivace_query::{Group, Groups, QueryError};
use vivace_rollups::Table;
use vivace_traceql_evaluation::Grid;
use vivace_traceql_syntax::ast::{Attribute, Intrinsic, Kind, Literal, Pipeline};

use crate::latency::LatencyTally;
use crate::name::{Name, UniqueNames};
use crate::roles::is_request;
pub use crate::roles::requests_of;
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
    query: String,
}

/// The name and kind of some spans.
pub type Operation = (String, Kind);

/// How the time range is divided for the series of requests.
#[derive(Clone, Copy, Debug)]
pub enum Parts {
    /// Into at most this many parts that meet at the periods of counts, so that only the ends of the range are scanned.
    Counted(u32),
    /// Into this many equal parts. Long parts meet at whole minutes, so that counts answer for their borders.
    Equal(u32),
    /// At the multiples of this many nanoseconds, so that the results of blocks stay cached while the range moves.
    Step(u64),
}

/// A time range has at most so many parts.
pub const POINTS_MAX: u32 = 500;
/// Meeting at whole minutes may change the length of a part by one in so many. That suffices for a day in 30 parts.
const ALIGNMENT_ERROR_ONE_IN: u64 = 40;
/// A range with fewer periods of counts is scanned, and so has all its parts.
const PERIODS_MIN: u64 = 15;

/// The intervals that are counted, and the points that they give.
struct Division {
    grid: Grid,
    points: usize,
    /// The first point also has this many intervals before its own. The last has all later ones.
    leading: usize,
}

impl Parts {
    fn divide(self, start: u64, end: u64) -> Result<Division, QueryError> {
        let points = match self {
            Self::Counted(points) | Self::Equal(points) => points,
            Self::Step(step) => {
                let first = start / step;
                let grid = checked_grid(first * step, step, end.div_ceil(step).saturating_sub(first))?;
                return Ok(Division { grid, points: grid.intervals as usize, leading: 0 });
            }
        };
        if let Some(grid) = Self::aligned_to_minutes(points, start, end) {
            return Ok(Division { grid, points: points as usize, leading: 0 });
        }

        let length = end.saturating_sub(start);
        let period = Table::Services.shortest_period();
        if matches!(self, Self::Counted(_)) && length >= PERIODS_MIN * period {
            let step = length.div_ceil(points.into()).next_multiple_of(period);
            let points = (length + step / 2) / step;
            let nearest_start = (start + period / 2) / period * period;
            if let Some(start) = nearest_start.checked_sub(step) {
                let grid = checked_grid(start, step, points + 2)?;
                return Ok(Division { grid, points: points as usize, leading: 1 });
            }
        }

        let grid = checked_grid(start, length.div_ceil(points.into()), points.into())?;
        Ok(Division { grid, points: points as usize, leading: 0 })
    }

    /// Equal parts that meet at whole minutes, if that changes the length of none by more than a fortieth. One more
    /// interval has the rest of the last part.
    fn aligned_to_minutes(points: u32, start: u64, end: u64) -> Option<Grid> {
        if !(2..=POINTS_MAX).contains(&points) {
            return None;
        }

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
    let division = parts.divide(scope.range.start.0, scope.range.end.0)?;

    let mut aggregate = scope.aggregate();
    aggregate.grid = Some(division.grid);
    let by_service = [Attribute::service()];
    // A service without requests is listed, too.
    let all_spans = aggregate.count(Pipeline::filter([]), &by_service);
    let requests = LatencyTally::grouping(&mut aggregate, Pipeline::filter([is_request()]), &by_service);

    let list_scope = scope.clone();
    let read = move |groups: &Groups| {
        let mut found: BTreeMap<Name, Vec<Group<'_>>> =
            groups.of(all_spans).map(|group| (service_of(group), Vec::new())).collect();
        for group in groups.of(requests) {
            found.entry(service_of(group)).or_default().push(group);
        }

        let mut names = UniqueNames::default();
        let mut services = Vec::new();
        for (service, requests) in found {
            let spans = Pipeline::filter([service.is_in(&Attribute::service()), is_request()]);
            let name = names.give(&service.text, "service");
            services.push(Service::new(name, &list_scope.narrow(spans), &requests, &division));
        }

        services.indirect_sort_by_key(|service| Reverse(service.latency.requests));
        services
    };
    Ok(Services { seconds: scope.seconds(), services: scope.read(aggregate, read).await? })
}

impl Service {
    fn new(name: String, spans: &Pipeline, requests: &[Group<'_>], division: &Division) -> Self {
        let mut tally = LatencyTally::default();
        let mut series = vec![0; division.points];
        for group in requests {
            tally.add(*group);
            for (interval, stats) in group.intervals {
                let point = (*interval as usize).saturating_sub(division.leading);
                series[point.min(division.points - 1)] += stats.count;
            }
        }
        Self { name, latency: tally.latency(), series, query: spans.to_string() }
    }
}

/// These spans by `span:operation` and kind, the most frequent first.
pub async fn operations(scope: Scope, spans: Pipeline) -> Result<Vec<(Operation, Latency)>, QueryError> {
    let mut aggregate = scope.aggregate();
    let by = [Intrinsic::Operation.into(), Intrinsic::Kind.into()];
    let by_operation = LatencyTally::grouping(&mut aggregate, spans, &by);

    let read = move |groups: &Groups| {
        let mut tallies = BTreeMap::<Operation, LatencyTally>::new();
        for group in groups.of(by_operation) {
            tallies.entry(operation_of(group, Intrinsic::Operation)).or_default().add(group);
        }

        let mut rows: Vec<_> =
            tallies.into_iter().map(|(operation, tally)| (operation, tally.latency())).collect();
        rows.indirect_sort_by_key(|((name, kind), latency)| {
            (Reverse(latency.requests), name.clone(), kind.name())
        });
        rows
    };
    scope.read(aggregate, read).await
}

/// The names and kinds of these spans. This is a lookup, so the limit of metrics queries does not apply to its range.
pub async fn operation_names(scope: Scope, spans: Pipeline) -> Result<BTreeSet<Operation>, QueryError> {
    // The limit does not count the lookback, so all but the last nanosecond of the range becomes lookback.
    let mut aggregate = scope.aggregate();
    aggregate.range.start = scope.range.end.before(Duration::from_nanos(1));
    aggregate.lookback = aggregate.range.start.since(scope.range.start);

    let by_name = aggregate.count(spans, &[Intrinsic::Name.into(), Intrinsic::Kind.into()]);
    let read =
        move |groups: &Groups| groups.of(by_name).map(|group| operation_of(group, Intrinsic::Name)).collect();
    scope.read(aggregate, read).await
}

/// The operation of spans that were grouped by this field and by their kind.
fn operation_of(group: Group<'_>, field: Intrinsic) -> Operation {
    let name = group.value(&field.into()).plain().into_owned();
    let kind = match group.value(&Intrinsic::Kind.into()) {
        Literal::Kind(kind) => kind,
        _ => Kind::Unspecified,
    };
    (name, kind)
}

/// The service of spans that were grouped by it.
pub fn service_of(group: Group<'_>) -> Name {
    Name::of(group.label(&Attribute::service()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_of_a_day_meet_at_whole_minutes_and_those_of_an_hour_are_equal() {
        let start = 1000 * MINUTE + 17;
        let grid = |minutes: u64| Parts::Equal(30).divide(start, start + minutes * MINUTE).unwrap().grid;

        assert_eq!(grid(1440), Grid { start: 1000 * MINUTE, step: 48 * MINUTE, intervals: 31 });
        assert_eq!(grid(60), Grid { start, step: 2 * MINUTE, intervals: 30 });
    }

    #[test]
    fn default_parts_meet_at_the_periods_of_counts_and_cover_the_range() {
        let period = Table::Services.shortest_period();
        for start in [1000 * MINUTE + 17, 1000 * MINUTE - 17] {
            for (minutes, expected) in [(5, 20), (15, 30), (40, 27), (60, 30), (1440, 30)] {
                let end = start + minutes * MINUTE;
                let Division { grid, points, .. } = Parts::Counted(30).divide(start, end).unwrap();

                assert_eq!((points, grid.start % period, grid.step % period), (expected, 0, 0));
                assert!(grid.start <= start && end <= grid.end(), "{minutes} minutes: {grid:?}");
            }
        }
    }
}
