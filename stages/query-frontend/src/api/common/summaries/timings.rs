//! Counts, errors and quantiles of groups of spans.
//! Guarantee: a quantile is that of `quantile_over_time()`, but never beyond the shortest or the longest span.

use std::collections::BTreeMap;
use std::iter::Sum;

use serde::{Deserialize, Serialize};
use vivace_traceql::ast::{Literal, Status};
use vivace_traceql::{SeriesMerger, Tally, quantile};

use super::scanner::{Scan, VisibleSelection};

/// The pipelines that time some spans.
#[derive(Clone, Copy)]
pub(crate) struct Timer {
    sketch: usize,
    shortest: usize,
    longest: usize,
}

/// What is known of the durations of a group, in nanoseconds.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Timings {
    spans: u64,
    errors: u64,
    /// Spans by their rounded duration.
    sketch: BTreeMap<u64, u64>,
    shortest: Option<u64>,
    longest: u64,
}

/// The numbers of a group in answers; all 0 if it has no spans.
#[derive(Serialize)]
pub(crate) struct Numbers {
    pub(crate) requests: u64,
    pub(crate) errors: u64,
    pub(crate) p50: u64,
    pub(crate) p95: u64,
}

impl Timer {
    /// Times the spans by these attributes.
    pub(crate) fn new(scan: &mut Scan, spans: &VisibleSelection, by: &[&str]) -> Self {
        let group =
            |by: &[&str]| if by.is_empty() { String::new() } else { format!(" by({})", by.join(", ")) };
        let (with_status, by) = (group(&[by, &["status"]].concat()), group(by));
        Self {
            sketch: scan.add(spans, &format!("quantile_over_time(duration, 0.5){by}")),
            shortest: scan.add(spans, &format!("min_over_time(duration){with_status}")),
            longest: scan.add(spans, &format!("max_over_time(duration){by}")),
        }
    }

    /// The timings of each group. `group_of` gets the values of the attributes; it returns none to leave spans out.
    pub(crate) fn groups<K: Ord>(
        self,
        merger: &SeriesMerger,
        group_of: impl FnMut(&[Literal]) -> Option<K>,
    ) -> BTreeMap<K, Timings> {
        let groups = self.by_interval(merger, group_of).into_iter();
        groups.map(|(group, intervals)| (group, intervals.values().sum())).collect()
    }

    /// The same for each interval that has spans.
    pub(crate) fn by_interval<K: Ord>(
        self,
        merger: &SeriesMerger,
        mut group_of: impl FnMut(&[Literal]) -> Option<K>,
    ) -> BTreeMap<K, BTreeMap<u32, Timings>> {
        let mut groups: BTreeMap<K, BTreeMap<u32, Timings>> = BTreeMap::new();
        for pipeline in [self.sketch, self.shortest, self.longest] {
            for Tally { mut labels, steps, .. } in merger.tallies(pipeline) {
                let failed =
                    pipeline == self.shortest && labels.pop() == Some(Literal::Status(Status::Error));
                let Some(group) = group_of(&labels) else { continue };
                let intervals = groups.entry(group).or_default();
                for (interval, spans, value) in steps {
                    let (timings, duration) =
                        (intervals.entry(interval).or_default(), value.map(|it| it as u64));
                    if pipeline == self.sketch {
                        *timings.sketch.entry(duration.unwrap_or_default()).or_default() += spans;
                    } else if pipeline == self.shortest {
                        let errors = if failed { spans } else { 0 };
                        timings.add(&Timings { spans, errors, shortest: duration, ..Timings::default() });
                    } else {
                        timings.longest = timings.longest.max(duration.unwrap_or_default());
                    }
                }
            }
        }
        groups
    }
}

impl Timings {
    pub(crate) const fn spans(&self) -> u64 {
        self.spans
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.spans += other.spans;
        self.errors += other.errors;
        other.sketch.iter().for_each(|(duration, spans)| *self.sketch.entry(*duration).or_default() += spans);
        self.shortest = self.shortest.into_iter().chain(other.shortest).min();
        self.longest = self.longest.max(other.longest);
    }

    pub(crate) fn numbers(&self) -> Numbers {
        let sketch = self.sketch.iter().map(|(duration, count)| (*duration as f64, *count));
        let shortest = self.shortest.unwrap_or_default();
        let of = |q: f64| (quantile(q, sketch.clone()).round() as u64).min(self.longest).max(shortest);
        Numbers { requests: self.spans, errors: self.errors, p50: of(0.5), p95: of(0.95) }
    }
}

impl<'a> Sum<&'a Self> for Timings {
    fn sum<I: Iterator<Item = &'a Self>>(parts: I) -> Self {
        let mut sum = Self::default();
        parts.for_each(|part| sum.add(part));
        sum
    }
}
