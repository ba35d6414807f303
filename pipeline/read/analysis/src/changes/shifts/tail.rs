//! The slowest requests of a series. A pause of a process delays too few of them to move the mean.

use vivace_query::Stats;
use vivace_traceql::quantile;

use crate::changes::series::Series;

const QUANTILE: f64 = 0.99;
/// So many stored spans have a 99th percentile.
const SPANS_MIN: f64 = 300.0;
/// A request is slow from this factor on the usual 99th percentile.
const SLOW_FACTOR: f64 = 1.5;

/// The 99th percentile of some spans, in nanoseconds.
pub(super) fn p99(spans: &Stats) -> f64 {
    quantile(QUANTILE, spans.sketch().map(|(nanos, count)| (nanos as f64, count)))
}

/// The nanoseconds from which on a request is slow; none if there are too few. The series is divided into parts that
/// each have a percentile. Their lower quartile is the usual one, since an incident may fill most of the time.
pub(super) fn threshold(series: &Series) -> Option<u64> {
    let mut percentiles = Vec::new();
    let mut part = Stats::default();
    for stats in series.steps.values().filter(|stats| stats.sketch().next().is_some()) {
        part.add(stats);
        if series.stored(part.count) >= SPANS_MIN {
            percentiles.push(p99(&std::mem::take(&mut part)));
        }
    }

    percentiles.sort_by(f64::total_cmp);
    let usual = percentiles.get(percentiles.len() / 4)?;
    Some((usual * SLOW_FACTOR) as u64)
}

/// The spans of a sketch that took longer, and all its spans.
pub(super) fn count_above(stats: &Stats, threshold: u64) -> (u64, u64) {
    let mut slow = 0;
    let mut all = 0;
    for (nanos, count) in stats.sketch() {
        all += count;
        if nanos > threshold {
            slow += count;
        }
    }
    (slow, all)
}
