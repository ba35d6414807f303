//! Decides what a rollup must have to answer a metrics query, or a lookup of values.

use std::collections::BTreeSet;

use vivace_proto::internal::SeriesKind;

use super::references::{Metrics, References};
use crate::EXEMPLAR_PER_SERIES;
use crate::ast::{Attribute, Intrinsic, MetricsFunction, Pipeline};

/// What a query reads of each span.
#[derive(Clone, Debug, Default)]
pub struct RollupNeeds {
    /// The attributes of its filters and labels, each once.
    pub attributes: Vec<Attribute>,
    /// For each pipeline: the indexes in `attributes` of those that it names.
    pub by_pipeline: Vec<Vec<usize>>,
    /// The indexes of those that a filter tests. The others are only labels.
    pub tested: BTreeSet<usize>,
    /// Whether it measures durations, or only counts.
    pub durations: bool,
}

impl RollupNeeds {
    /// None if no rollup can answer the query. Rollups have weights from trace states only, and few exemplars.
    pub(super) fn of(kind: &SeriesKind, pipelines: &[Metrics<'_>]) -> Option<Self> {
        let has_ratios = kind.extrapolation.as_ref().is_some_and(|weights| !weights.ratio_keys.is_empty());
        if has_ratios || kind.exemplars_max == EXEMPLAR_PER_SERIES {
            return None;
        }

        let mut needs = Self::default();
        for (spans, function, by) in pipelines {
            if matches!(function, MetricsFunction::Compare { .. }) {
                return None;
            }
            if let Some(measured) = function.attribute() {
                measured.position_in(&[Intrinsic::Duration.into()])?;
                needs.durations = true;
            }
            needs.add(spans, by);
        }
        Some(needs)
    }

    /// For a lookup of the values that an attribute has in some spans.
    pub(super) fn of_values(spans: &Pipeline, attribute: &Attribute) -> Self {
        let mut needs = Self::default();
        needs.add(spans, std::slice::from_ref(attribute));
        needs
    }

    fn add(&mut self, spans: &Pipeline, labels: &[Attribute]) {
        let tested = References::of(spans).in_conditions;

        let mut indexes = Vec::new();
        for attribute in tested.iter().chain(labels) {
            let index = attribute.position_in(&self.attributes).unwrap_or_else(|| {
                self.attributes.push(attribute.clone());
                self.attributes.len() - 1
            });
            indexes.push(index);
        }

        self.tested.extend(&indexes[..tested.len()]);
        self.by_pipeline.push(indexes);
    }
}

impl Attribute {
    /// Its position among attributes, in whatever spelling.
    #[must_use]
    pub fn position_in(&self, attributes: &[Self]) -> Option<usize> {
        attributes.iter().position(|other| other.is_same_as(self))
    }

    /// Whether they differ at most in their spelling.
    pub(crate) fn is_same_as(&self, other: &Self) -> bool {
        self.parent == other.parent && self.target == other.target
    }
}
