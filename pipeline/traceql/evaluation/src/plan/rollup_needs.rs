//! Decides what a rollup must have to answer a metrics query, or a lookup of values.

use std::collections::BTreeSet;

use vivace_proto::internal::SeriesKind;
use vivace_trace::roles::keys;
use vivace_traceql_syntax::ast::{
    Attribute, BinaryOp, FieldExpr, Intrinsic, MetricsFunction, Pipeline, Reach, SpansetExpr, SpansetOp,
    Stage, Target, Visit,
};

use super::references::{Metrics, References};
use super::{EXEMPLAR_PER_SERIES, full_trace};
use crate::eval;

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
    /// Whether it adds up self times, which depend on other spans.
    pub self_times: bool,
    /// The attributes of a mask that may change its roles. If it has any, the last of `attributes` is the split keys.
    pub of_mask: Vec<Attribute>,
}

impl RollupNeeds {
    /// The dimension that names the resource attributes in which the spans of one instance and trace differ.
    #[must_use]
    pub fn split_keys() -> Attribute {
        Attribute::resource("vivace.split_keys")
    }

    /// Counted roles hold under a mask only where it splits no instance, so each pipeline needs the split keys.
    pub(super) fn add_mask(&mut self, mask: &FieldExpr) {
        // These attributes define an instance, so they split none.
        self.of_mask = mask.attributes().cloned().collect();
        self.of_mask.retain(|attribute| !keys::DEPLOYMENT.contains(&attribute.answer_key()));
        if self.of_mask.is_empty() {
            return;
        }

        for indexes in &mut self.by_pipeline {
            indexes.push(self.attributes.len());
        }
        self.attributes.push(Self::split_keys());
    }

    /// Which other spans decide what a span adds to the answer.
    #[must_use]
    pub fn reach(&self) -> Reach {
        if self.self_times {
            return Reach::Trace;
        }
        self.attributes.iter().map(reach_of).max().unwrap_or(Reach::Span)
    }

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
                let is_sum =
                    matches!(function, MetricsFunction::SumOverTime(_) | MetricsFunction::AvgOverTime(_));
                if is_sum && measured.is_same_as(&Intrinsic::SelfTime.into()) {
                    needs.self_times = true;
                } else if !measured.is_same_as(&Intrinsic::Duration.into()) {
                    return None;
                }
                needs.durations = true;
            }
            needs.add(spans, by)?;
        }
        Some(needs)
    }

    /// For a lookup of the values that an attribute has in some spans.
    pub(super) fn of_values(spans: &Pipeline, attribute: &Attribute) -> Option<Self> {
        let mut needs = Self::default();
        needs.add(spans, std::slice::from_ref(attribute))?;
        Some(needs)
    }

    /// None if it needs more of `nestedSetParent` than its sign, or selects spans together.
    fn add(&mut self, spans: &Pipeline, labels: &[Attribute]) -> Option<()> {
        if labels.iter().any(is_nested_set_parent) || !filters_tuples(spans) {
            return None;
        }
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

        // No query may read the split keys, which tell of hidden spans.
        Self::split_keys().position_in(&self.attributes).is_none().then_some(())
    }
}

fn reach_of(attribute: &Attribute) -> Reach {
    match attribute.target {
        _ if !attribute.is_own() => Reach::Trace,
        Target::Intrinsic(intrinsic) => intrinsic.role_reach().unwrap_or(Reach::Span),
        _ => Reach::Span,
    }
}

fn is_nested_set_parent(attribute: &Attribute) -> bool {
    attribute.target == Target::Intrinsic(Intrinsic::NestedSetParent)
}

/// Whether a pipeline only has filters that can be applied to tuples.
fn filters_tuples(spans: &Pipeline) -> bool {
    spans.stages.iter().all(|stage| match stage {
        Stage::Spansets(spansets) => are_filters(spansets),
        Stage::Select(_) => true,
        Stage::ScalarFilter { .. } | Stage::By(_) | Stage::Coalesce => false,
    })
}

fn are_filters(spansets: &SpansetExpr) -> bool {
    match spansets {
        SpansetExpr::Filter(condition) => needs_only_sign(condition),
        SpansetExpr::Binary { op: SpansetOp::Or, left, right } => are_filters(left) && are_filters(right),
        SpansetExpr::Binary { .. } => false,
        SpansetExpr::Pipeline(inner) => filters_tuples(inner),
    }
}

/// Whether a condition uses `nestedSetParent` at most to tell roots from other spans.
fn needs_only_sign(condition: &FieldExpr) -> bool {
    match condition {
        FieldExpr::Binary { op: BinaryOp::And | BinaryOp::Or, left, right } => {
            needs_only_sign(left) && needs_only_sign(right)
        }
        FieldExpr::Not(inner) => needs_only_sign(inner),
        comparison => {
            !comparison.attributes().any(is_nested_set_parent)
                || eval::filter(comparison).is_ok_and(|node| !full_trace::node_needs(&node))
        }
    }
}
