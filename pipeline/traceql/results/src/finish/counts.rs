//! The merged counts of a query as they are, for callers that make something other than series of them.
//! Does not own: math between pipelines, second stages and the limit of series: none of them is applied.

use std::collections::BTreeMap;
use std::sync::Arc;

use vivace_traceql_evaluation::LabelKey;
use vivace_traceql_syntax::ast::{Attribute, Literal};

use super::SeriesMerger;
use super::group_table::GroupTable;
use super::merged_pipeline::Partial;
use crate::collect::series::compare::{META_ERROR, META_TYPE, TOTAL_TYPES};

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

impl SeriesMerger {
    /// Whether a job dropped series.
    #[must_use]
    pub const fn is_truncated(&self) -> bool {
        self.truncated
    }

    /// The groups of each grouping of an aggregate.
    #[must_use]
    pub fn into_tables(self) -> Vec<GroupTable> {
        self.pipelines.into_iter().filter_map(|merged| Some(merged.table?.finish(merged.unit))).collect()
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
            let mut spans = 0.0;
            let mut variance = 0.0;
            for item in merged.items_by_series().flatten() {
                spans += item.spans;
                variance += item.moments.count_variance;
            }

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
