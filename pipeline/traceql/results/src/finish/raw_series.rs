//! The merged counts of a query as they are, for callers that make something other than series of them.
//! Does not own: math between pipelines, second stages and the limit of series: none of them is applied.

use std::collections::BTreeMap;
use std::sync::Arc;

use vivace_proto::internal::Exemplar;
use vivace_traceql_evaluation::LabelKey;
use vivace_traceql_syntax::ast::{Attribute, Literal};

use super::SeriesMerger;
use super::merged_pipeline::Partial;
use crate::collect::series::compare::{META_ERROR, META_TYPE, TOTAL_TYPES};

/// The spans of one pipeline that have the same labels.
#[derive(Clone, Debug, PartialEq)]
pub struct RawSeries {
    /// The values of `by()`, in its order.
    pub labels: Vec<LabelKey>,
    /// One of the spans, if the query asked for exemplars.
    pub exemplar: Option<Exemplar>,
    /// Intervals that have spans, ascending: each with its count, and its minimum, maximum or sum if there is one.
    /// For quantiles, an interval comes once for each rounded value, ascending.
    pub steps: Vec<(u32, u64, Option<f64>)>,
    /// The variance of the count of all steps; 0 unless it comes from a sample.
    pub variance: f64,
}

/// The values of an attribute that `compare()` has counted, in baseline and selection together.
#[derive(Clone, Debug, PartialEq)]
pub struct ValueCounts {
    /// The attribute.
    pub attribute: Attribute,
    /// Spans that have it.
    pub spans: u64,
    /// Values and their spans. If these add up to fewer than `spans`, values are missing and counts may be too low.
    pub values: Vec<(Literal, u64)>,
}

impl RawSeries {
    /// Rounds extrapolated counts to whole spans. Each step takes over the remainder of the one before, so that many
    /// small steps still add up to the total.
    fn of(partial: &Partial, unit: u64, exemplar: Option<Exemplar>) -> Self {
        let labels = partial.labels.iter().map(|(_, value)| value.clone()).collect();
        let cells = partial.sketches.iter().flat_map(|sketches| sketches.iter());
        let mut remainder = unit / 2;
        let steps = partial.steps.iter().chain(cells).map(|(interval, count, value)| {
            let count = count.saturating_add(remainder);
            remainder = count % unit;
            (interval, count / unit, value)
        });
        Self { labels, exemplar, steps: steps.collect(), variance: partial.variance() }
    }
}

impl SeriesMerger {
    /// Whether a job dropped series.
    #[must_use]
    pub const fn is_truncated(&self) -> bool {
        self.truncated
    }

    /// The series of each pipeline, in the order of the query.
    pub fn raw_series(&self) -> impl Iterator<Item = impl Iterator<Item = RawSeries>> {
        self.pipelines.iter().map(move |merged| {
            merged.partials.iter().zip(merged.exemplars()).map(move |(partial, exemplars)| {
                RawSeries::of(partial, merged.unit, exemplars.into_iter().next().map(|(_, it)| it))
            })
        })
    }

    /// The spans that the pipeline with the fewest has counted, in a query without `compare()`.
    #[must_use]
    pub fn counted_spans(&self) -> u64 {
        let spans = self.pipelines.iter().map(|merged| {
            let counts = merged.partials.iter().map(|partial| partial.total() / merged.unit);
            counts.fold(0, u64::saturating_add)
        });
        spans.min().unwrap_or(0)
    }

    /// About how many spans the sample has for the pipeline with the most. Rare traces have less than the usual weight,
    /// which the variance shows.
    #[must_use]
    pub fn sampled_spans_max(&self, one_in: u64) -> u64 {
        let spans = self.pipelines.iter().map(|merged| {
            let spans: f64 = merged.partials.iter().map(|partial| merged.spans(partial.total())).sum();
            let variance: f64 = merged.partials.iter().map(Partial::variance).sum();

            let weight = (1.0 + variance / spans.max(1.0)).min(one_in as f64);
            (spans / weight) as u64
        });
        spans.max().unwrap_or(0)
    }

    /// The spans in the baseline and in the selection of a query with `compare()`.
    #[must_use]
    pub fn compared_spans(&self) -> [u64; 2] {
        let Some(merged) = self.pipelines.first() else { return [0; 2] };
        TOTAL_TYPES.map(LabelKey::text).map(|side| {
            // Every span has a name.
            let is_total = |it: &&Partial| {
                it.labels.iter().any(|(name, value)| &**name == META_TYPE && *value == side)
                    && it.labels.iter().any(|(name, _)| &**name == "name")
            };
            merged.partials.iter().filter(is_total).map(|it| it.total() / merged.unit).sum()
        })
    }

    /// The spans' own attributes in a query with `compare()`, by name, with all their values.
    #[must_use]
    pub fn value_counts(&self) -> Vec<ValueCounts> {
        let mut attributes: BTreeMap<&Arc<str>, (u64, BTreeMap<&LabelKey, u64>)> = BTreeMap::new();
        for partial in self.pipelines.iter().take(1).flat_map(|merged| &merged.partials) {
            let mut labels = partial.labels.iter().rev().filter(|(name, _)| &**name != META_ERROR);
            let Some((name, value)) = labels.next() else { continue };
            let (spans, values) = attributes.entry(name).or_default();
            *if *value == LabelKey::Nil { spans } else { values.entry(value).or_default() } +=
                partial.total() / self.pipelines[0].unit;
        }
        let counts = attributes.into_iter().filter_map(|(name, (spans, values))| {
            // Tempo also returns values of the trace, which may be incomplete or hidden by a mask.
            let attribute = Attribute::parse(name).ok().filter(|it| !it.needs_trace())?;
            let values = values.into_iter().map(|(value, count)| (value.literal(), count)).collect();
            Some(ValueCounts { attribute, spans, values })
        });
        counts.collect()
    }
}
