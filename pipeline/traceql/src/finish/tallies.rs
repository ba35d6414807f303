//! The merged counts of a query as they are, for callers that make something other than series of them.
//! Does not own: math between pipelines, second stages and the limit of series: none of them is applied.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::merged_pipeline::Partial;
use super::{SeriesMerger, split_bucket};
use crate::ast::Literal;
use crate::collect::labels::LabelKey;
use crate::collect::series::compare::META_ERROR;

/// The spans of one pipeline that have the same labels and, in a histogram, the same bucket.
#[derive(Clone, Debug, PartialEq)]
pub struct Tally {
    /// The values of `by()`, in its order.
    pub labels: Vec<Literal>,
    /// Upper edge of the bucket; NaN if the function has none. Times are nanoseconds.
    pub bucket: f64,
    /// Intervals that have spans, ascending: each with its count, and its minimum, maximum or sum if there is one.
    /// For quantiles, an interval comes once for each rounded value, ascending.
    pub steps: Vec<(u32, u64, Option<f64>)>,
}

/// The values of an attribute that `compare()` has counted, in baseline and selection together.
#[derive(Clone, Debug, PartialEq)]
pub struct ValueCounts {
    /// As in queries.
    pub attribute: Arc<str>,
    /// Spans that have it.
    pub spans: u64,
    /// Values and their spans. If these add up to fewer than `spans`, values are missing and counts may be too low.
    pub values: Vec<(Literal, u64)>,
}

impl Tally {
    /// Spans of all intervals.
    #[must_use]
    pub fn spans(&self) -> u64 {
        self.steps.iter().map(|(_, count, _)| count).sum()
    }

    /// Rounds extrapolated counts to whole spans. Each step takes over the remainder of the one before, so that many
    /// small steps still add up to the total.
    fn of(partial: &Partial, unit: u64) -> Self {
        let (labels, bucket) = split_bucket(&partial.labels);
        let labels = labels.iter().map(|(_, value)| value.literal()).collect();
        let cells = partial.sketches.iter().flat_map(|sketches| sketches.iter());
        let mut remainder = unit / 2;
        let steps = partial.steps.iter().chain(cells).map(|(interval, count, value)| {
            let count = count.saturating_add(remainder);
            remainder = count % unit;
            (interval, count / unit, value)
        });
        Self { labels, bucket, steps: steps.collect() }
    }
}

impl SeriesMerger {
    /// Whether a job dropped series.
    #[must_use]
    pub const fn is_truncated(&self) -> bool {
        self.truncated
    }

    /// The tallies of a pipeline, by its place in the query. Their order depends on that of the jobs.
    pub fn tallies(&self, pipeline: usize) -> impl Iterator<Item = Tally> {
        self.partials(pipeline).map(move |partial| Tally::of(partial, self.pipelines[pipeline].unit))
    }

    /// All spans that a pipeline has counted.
    #[must_use]
    pub fn spans(&self, pipeline: usize) -> u64 {
        self.tallies(pipeline).map(|tally| tally.spans()).sum()
    }

    /// The attributes of a query with `compare()`, by name, with all their values.
    #[must_use]
    pub fn value_counts(&self) -> Vec<ValueCounts> {
        let mut attributes: BTreeMap<&Arc<str>, (u64, BTreeMap<&LabelKey, u64>)> = BTreeMap::new();
        for partial in self.partials(0) {
            let mut labels = partial.labels.iter().rev().filter(|(name, _)| &**name != META_ERROR);
            let Some((name, value)) = labels.next() else { continue };
            let (spans, values) = attributes.entry(name).or_default();
            *if *value == LabelKey::Nil { spans } else { values.entry(value).or_default() } +=
                partial.total() / self.pipelines[0].unit;
        }
        let counts = attributes.into_iter().map(|(name, (spans, values))| {
            let values = values.into_iter().map(|(value, count)| (value.literal(), count)).collect();
            ValueCounts { attribute: Arc::clone(name), spans, values }
        });
        counts.collect()
    }

    fn partials(&self, pipeline: usize) -> impl Iterator<Item = &Partial> {
        self.pipelines.get(pipeline).into_iter().flat_map(|merged| &merged.partials)
    }
}
