//! The requests, errors and quantiles of a group of spans, as answers have them.
//! Guarantee: a quantile is that of `quantile_over_time()`, but never beyond the shortest or the longest span.

use serde::Serialize;
use vivace_query::Stats;
use vivace_traceql::quantile;

/// The requests, errors and durations of a group. All numbers are 0 if it has no spans.
#[derive(Debug, Serialize)]
pub struct Latency {
    /// The number of spans.
    pub requests: u64,
    /// The number of failed spans.
    pub errors: u64,
    /// The median duration, in nanoseconds.
    pub p50: u64,
    /// The 95th percentile.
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

/// A sketch rounds durations, so its quantile may lie beyond the shortest or the longest span.
fn bounded_quantile(stats: &Stats, share: f64) -> u64 {
    let sketch = stats.sketch().map(|(duration, count)| (duration as f64, count));
    let estimate = quantile(share, sketch).round() as u64;
    estimate.min(stats.max() as u64).max(stats.min() as u64)
}
