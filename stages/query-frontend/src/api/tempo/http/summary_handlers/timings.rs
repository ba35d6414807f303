//! Counts, errors and quantiles of groups of spans.
//! Guarantee: a quantile is that of `quantile_over_time()`, but never beyond the shortest or the longest span.

use std::collections::BTreeMap;

use serde::Serialize;
use vivace_traceql::ast::{Literal, Status};
use vivace_traceql::{SeriesMerger, Tally, quantile};

use super::scanner::{Scan, VisibleSelection};

/// The pipelines that time some spans.
#[derive(Clone, Copy)]
pub(super) struct Timer {
    histogram: usize,
    shortest: usize,
    longest: usize,
}

/// What is known of the durations of a group, in nanoseconds.
#[derive(Default)]
pub(super) struct Timings {
    /// Spans by interval.
    intervals: BTreeMap<u32, u64>,
    errors: u64,
    /// Spans by the upper edge of their bucket.
    buckets: BTreeMap<u64, u64>,
    shortest: Option<u64>,
    longest: u64,
}

/// The numbers of a group in answers; all 0 if it has no spans.
#[derive(Serialize)]
pub(super) struct Numbers {
    pub(super) requests: u64,
    pub(super) errors: u64,
    pub(super) p50: u64,
    pub(super) p95: u64,
}

impl Timer {
    /// Times the spans by these attributes.
    pub(super) fn new(scan: &mut Scan, spans: &VisibleSelection, by: &[&str]) -> Self {
        let group =
            |by: &[&str]| if by.is_empty() { String::new() } else { format!(" by({})", by.join(", ")) };
        let (with_status, by) = (group(&[by, &["status"]].concat()), group(by));
        Self {
            histogram: scan.add(spans, &format!("histogram_over_time(duration){by}")),
            shortest: scan.add(spans, &format!("min_over_time(duration){with_status}")),
            longest: scan.add(spans, &format!("max_over_time(duration){by}")),
        }
    }

    /// The timings of each group. `group_of` gets the values of the attributes; it returns none to leave spans out.
    pub(super) fn groups<K: Ord>(
        self,
        merger: &SeriesMerger,
        mut group_of: impl FnMut(&[Literal]) -> Option<K>,
    ) -> BTreeMap<K, Timings> {
        let mut groups: BTreeMap<K, Timings> = BTreeMap::new();
        for tally in merger.tallies(self.shortest) {
            let Some((status, labels)) = tally.labels.split_last() else { continue };
            let Some(group) = group_of(labels) else { continue };
            let timings = groups.entry(group).or_default();
            timings.errors += if *status == Literal::Status(Status::Error) { tally.spans() } else { 0 };
            timings.shortest = durations(&tally).chain(timings.shortest).min();
            for (interval, count, _) in tally.steps {
                *timings.intervals.entry(interval).or_default() += count;
            }
        }
        for tally in merger.tallies(self.longest) {
            if let Some(timings) = group_of(&tally.labels).and_then(|group| groups.get_mut(&group)) {
                timings.longest = durations(&tally).fold(timings.longest, u64::max);
            }
        }
        for tally in merger.tallies(self.histogram) {
            if let Some(timings) = group_of(&tally.labels).and_then(|group| groups.get_mut(&group)) {
                *timings.buckets.entry(tally.bucket as u64).or_default() += tally.spans();
            }
        }
        groups
    }
}

fn durations(tally: &Tally) -> impl Iterator<Item = u64> {
    tally.steps.iter().filter_map(|(_, _, value)| value.map(|nanoseconds| nanoseconds as u64))
}

impl Timings {
    pub(super) fn spans(&self) -> u64 {
        self.intervals.values().sum()
    }

    pub(super) fn numbers(&self) -> Numbers {
        let buckets: Vec<_> = self.buckets.iter().map(|(edge, count)| (*edge as f64, *count)).collect();
        let shortest = self.shortest.unwrap_or_default();
        let of = |q: f64| (quantile(q, &buckets).round() as u64).min(self.longest).max(shortest);
        Numbers { requests: self.spans(), errors: self.errors, p50: of(0.5), p95: of(0.95) }
    }

    /// Spans of each interval.
    pub(super) fn series(&self, intervals: u32) -> Vec<u64> {
        (0..intervals).map(|interval| self.intervals.get(&interval).copied().unwrap_or_default()).collect()
    }
}
