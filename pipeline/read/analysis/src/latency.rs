//! The requests, errors and quantiles of a group of spans, as answers have them.
//! Guarantee: a quantile is that of `quantile_over_time()`, but never beyond the shortest or the longest span.

use schemars::JsonSchema;
use serde::Serialize;
use vivace_query::{Groups, Measures, QueryError, Stats};
use vivace_traceql::ast::Pipeline;
use vivace_traceql::quantile;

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

impl Latency {
    /// The stats need [`Measures::latency`](vivace_query::Measures::latency).
    pub(crate) fn of(stats: &Stats) -> Self {
        Self {
            requests: stats.count,
            errors: stats.errors,
            p50: bounded_quantile(stats, 0.5),
            p95: bounded_quantile(stats, 0.95),
        }
    }
}

/// Measures some spans of a scope.
pub(crate) async fn latency_of(scope: &Scope, spans: Pipeline) -> Result<Latency, QueryError> {
    let mut aggregate = scope.aggregate();
    let all = aggregate.group(spans, &[], Measures::latency());
    scope.read(aggregate, move |groups: &Groups| Latency::of(&groups.total(all))).await
}

/// A duration with so many significant digits, for a condition that people read.
pub(crate) fn rounded_down(nanos: u64, digits: u32) -> u64 {
    let all_digits = nanos.checked_ilog10().map_or(0, |log| log + 1);
    let step = 10_u64.pow(all_digits.saturating_sub(digits));
    nanos / step * step
}

/// A sketch rounds durations, so its quantile may lie beyond the shortest or the longest span.
fn bounded_quantile(stats: &Stats, share: f64) -> u64 {
    let sketch = stats.sketch().map(|(duration, count)| (duration as f64, count));
    let estimate = quantile(share, sketch).round() as u64;
    estimate.min(stats.max() as u64).max(stats.min() as u64)
}
