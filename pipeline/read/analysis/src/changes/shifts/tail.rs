//! The slowest requests of a series. A pause of a process delays too few of them to move the mean.

use vivace_query::Stats;
use vivace_traceql::quantile;

use crate::changes::series::Series;

const QUANTILE: f64 = 0.99;
/// So many stored spans have a 99th percentile.
const SPANS_MIN: f64 = 300.0;
/// So many parts of a series tell its usual percentile.
const PARTS_MAX: usize = 16;
/// A request is slow from this factor on the usual 99th percentile.
const SLOW_FACTOR: f64 = 1.5;

/// The 99th percentile of the spans of some steps, in nanoseconds.
pub(super) fn p99<'a>(steps: impl Iterator<Item = &'a Stats>) -> f64 {
    // Sorting once is much quicker than adding one sketch after the other.
    let mut counts: Vec<_> = steps.flat_map(Stats::sketch).collect();
    counts.sort_unstable_by_key(|(nanos, _)| *nanos);
    quantile(QUANTILE, counts.iter().map(|(nanos, count)| (*nanos as f64, *count)))
}

/// Whether that percentile is above some nanoseconds. It is quicker to tell than what it is.
pub(super) fn p99_exceeds<'a>(steps: impl Iterator<Item = &'a Stats>, nanos: f64) -> bool {
    let counts = steps.map(|stats| count_above(stats, nanos as u64));
    let (slow, all) = counts.fold((0, 0), |(slow, all), (more_slow, more)| (slow + more_slow, all + more));
    slow as f64 > (1.0 - QUANTILE) * all as f64
}

/// The nanoseconds from which on a request is slow; none if there are too few. Some parts of the series each have a
/// percentile. Their lower quartile is the usual one, since an incident may fill most of the time.
pub(super) fn threshold(series: &Series) -> Option<u64> {
    let steps: Vec<_> = series.steps.values().filter(|stats| stats.sketch().next().is_some()).collect();

    let mut parts = Vec::new();
    let mut first = 0;
    let mut count = 0;
    for (position, stats) in steps.iter().enumerate() {
        count += stats.count;
        if series.stored(count) >= SPANS_MIN {
            parts.push(&steps[first..=position]);
            first = position + 1;
            count = 0;
        }
    }

    let chosen = parts.iter().step_by(parts.len().div_ceil(PARTS_MAX).max(1));
    let mut percentiles: Vec<_> = chosen.map(|part| p99(part.iter().copied())).collect();
    percentiles.sort_by(f64::total_cmp);
    let usual = percentiles.get(percentiles.len() / 4)?;
    Some((usual * SLOW_FACTOR) as u64)
}

/// The spans of a sketch that took longer, and all its spans.
pub(super) fn count_above(stats: &Stats, threshold: u64) -> (u64, u64) {
    if stats.max.is_some_and(|max| max <= threshold as f64) {
        return (0, stats.count);
    }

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
