//! The requests, errors and quantiles of a group of spans, as answers have them.
//! Owns: that health checks and lasting connections count as requests, but not for latency.
//! Guarantee: a quantile is that of `quantile_over_time()`, but never beyond the shortest or the longest span.

use schemars::JsonSchema;
use serde::Serialize;
use vivace_query::{Aggregate, Group, GroupingId, Groups, Measures, QueryError, Stats};
use vivace_traceql_syntax::ast::{Attribute, Pipeline};

use crate::roles::{is_timed, latency_flags};
use crate::scope::Scope;

/// The requests, errors and durations of a group. All numbers are 0 if it has no spans.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Latency {
    /// The number of spans.
    pub requests: u64,
    /// The number of failed spans.
    pub errors: u64,
    /// The median duration, in nanoseconds.
    pub p50: u64,
    /// The 95th percentile, in nanoseconds.
    pub p95: u64,
}

/// Adds up groups of spans for their [`Latency`].
#[derive(Clone, Debug, Default)]
pub struct LatencyTally {
    timed: Stats,
    /// Health checks and lasting connections. Their durations count only if there are no other spans.
    untimed: Stats,
}

impl Latency {
    /// The stats need [`Measures::latency`](vivace_query::Measures::latency).
    pub fn of(stats: &Stats) -> Self {
        Self::with_sketched_spans(stats).0
    }

    /// The same, and the number of spans that its quantiles rest on.
    pub fn with_sketched_spans(stats: &Stats) -> (Self, u64) {
        let (spans, quantiles) = stats.quantiles(&[0.5, 0.95]);
        // A sketch rounds durations, so its quantile may lie beyond the shortest or the longest span.
        let [p50, p95] = [quantiles[0], quantiles[1]]
            .map(|estimate| (estimate as u64).min(stats.max() as u64).max(stats.min() as u64));

        (Self { requests: stats.count, errors: stats.errors, p50, p95 }, spans)
    }
}

impl LatencyTally {
    /// Adds a grouping whose groups can be tallied. Several of them may have the same values in `by`.
    pub(crate) fn grouping(aggregate: &mut Aggregate, spans: Pipeline, by: &[Attribute]) -> GroupingId {
        aggregate.group(spans, &[by, &latency_flags()].concat(), Measures::latency())
    }

    /// Adds all intervals of a group.
    pub fn add(&mut self, group: Group<'_>) {
        let total = if is_timed(group) { &mut self.timed } else { &mut self.untimed };
        for (_, stats) in group.intervals {
            total.add(stats);
        }
    }

    /// Adds the spans of another.
    pub fn merge(&mut self, other: &Self) {
        self.timed.add(&other.timed);
        self.untimed.add(&other.untimed);
    }

    /// Whether its latency leaves out a span of at least this duration.
    pub fn leaves_out(&self, nanos: u64) -> bool {
        self.timed.count > 0 && self.untimed.max() as u64 >= nanos
    }

    /// The number of spans.
    pub const fn count(&self) -> u64 {
        self.timed.count.saturating_add(self.untimed.count)
    }

    /// The number of failed spans.
    pub const fn errors(&self) -> u64 {
        self.timed.errors.saturating_add(self.untimed.errors)
    }

    /// The counts and quantiles.
    pub fn latency(&self) -> Latency {
        let durations = if self.timed.count > 0 { &self.timed } else { &self.untimed };
        Latency { requests: self.count(), errors: self.errors(), ..Latency::of(durations) }
    }
}

/// Measures some spans of a scope.
pub async fn latency_of(scope: &Scope, spans: Pipeline) -> Result<Latency, QueryError> {
    Ok(tally_of(scope, spans).await?.latency())
}

/// The same, before the quantiles are taken.
pub async fn tally_of(scope: &Scope, spans: Pipeline) -> Result<LatencyTally, QueryError> {
    let mut aggregate = scope.aggregate();
    let all = LatencyTally::grouping(&mut aggregate, spans, &[]);

    let read = move |groups: &Groups| {
        let mut tally = LatencyTally::default();
        groups.of(all).for_each(|group| tally.add(group));
        tally
    };
    scope.read(aggregate, read).await
}

/// A duration with so many significant digits, for a condition that people read.
pub fn rounded_down(nanos: u64, digits: u32) -> u64 {
    let all_digits = nanos.checked_ilog10().map_or(0, |log| log + 1);
    let step = 10_u64.pow(all_digits.saturating_sub(digits));
    nanos / step * step
}
