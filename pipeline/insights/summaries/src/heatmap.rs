//! Counts spans by their start and duration. It reads sketches, so a span within 2 % of a bound may be in the next row.

use vivace_api::changes::Heatmap;
use vivace_query::{Groups, Measures, QueryError, Stats};
use vivace_traceql_syntax::ast::Pipeline;

use crate::Scope;
use crate::timeline::Axis;

/// A heatmap has about so many rows at most, unless its durations double more often.
const ROWS_MAX: f64 = 40.0;
/// With more rows for each doubling, the values of a sketch would show as stripes.
const ROWS_PER_DOUBLING_MAX: f64 = 4.0;
/// Shorter spans count in the lowest row.
const NANOS_MIN: u64 = 1024;

/// The heatmap of these spans.
pub async fn heatmap(scope: Scope, spans: Pipeline) -> Result<Heatmap, QueryError> {
    let axis = Axis::new(&scope.range, 0);
    let query = scope.narrow(spans.clone()).to_string();

    let mut aggregate = scope.aggregate();
    aggregate.grid = Some(axis.grid());
    let all = aggregate.group(spans, &[], Measures { sketch: true, ..Measures::COUNT });

    let read = move |groups: &Groups| {
        let bounds = row_bounds(&groups.total(all));
        let rows = bounds.len().saturating_sub(1);

        let mut counts = vec![vec![0; rows]; axis.len()];
        for (step, stats) in groups.of(all).flat_map(|group| group.intervals) {
            for (nanos, count) in stats.sketch() {
                let bounds_reached = bounds.partition_point(|bound| *bound <= nanos);
                let row = bounds_reached.clamp(1, rows) - 1;
                counts[*step as usize][row] += count;
            }
        }
        Heatmap { timeline: axis.timeline(), bounds, counts, query }
    };
    scope.read(aggregate, read).await
}

/// The durations at which rows begin and end, on a logarithmic scale. Without spans, there are none.
fn row_bounds(total: &Stats) -> Vec<u64> {
    let durations = || total.sketch().map(|(nanos, _)| nanos.max(NANOS_MIN));
    let Some(shortest) = durations().min() else { return Vec::new() };
    let longest = durations().max().unwrap_or(shortest);

    let low = (shortest as f64).log2();
    let high = (longest as f64).log2();
    let doublings = high - low + 1.0;
    let rows_per_doubling = (ROWS_MAX / doublings).floor().clamp(1.0, ROWS_PER_DOUBLING_MAX);

    let first = (low * rows_per_doubling) as u32;
    let last = (high * rows_per_doubling) as u32 + 1;
    (first..=last).map(|row| (f64::from(row) / rows_per_doubling).exp2() as u64).collect()
}
