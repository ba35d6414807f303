//! Filters the tuples of a rollup as if each were a span.
//! Owns: when an unknown value matters: a pipeline names its dimension, and the known values do not rule the tuple out
//! for that pipeline.
//! Tuples that agree in the dimensions of the query form a group. Groups that differ only in labels are tested once.

use std::collections::BTreeSet;
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::Schema;
use vivace_model::WorkMeter;

use super::TupleValue;
use super::tuples::{Column, Groups, Tuples};
use crate::ast::Attribute;
use crate::eval::Node;
use crate::select::{RangeFilter, Selector, SelectorStage, Spansets};
use crate::spans::GivenValues;
use crate::{EvalError, LabelKey, Lists, PlanKind, ScanPlan, Spans, Values};

/// The filters of a search, for rollups with certain dimensions.
#[derive(Debug)]
pub(super) struct TupleFilter {
    plan: Arc<ScanPlan>,
    /// The attributes that the query names, with their positions in a tuple.
    named: Vec<(Attribute, usize)>,
    /// For each pipeline: the indexes in `named` of its own attributes.
    named_by_pipeline: Vec<Vec<usize>>,
    /// The indexes in `named` of the attributes that a filter tests.
    tested: BTreeSet<usize>,
    needs_weights: bool,
}

/// Whether the spans of a tuple match. Of several tuples, the greatest decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    NoMatch,
    Match,
    /// They may match, or their series is unknown. Only a scan can count them.
    Unknown,
}

/// The tuples of a rollup that a search selects.
#[derive(Debug)]
pub(super) struct Matches {
    pub(super) groups: Groups,
    /// One for each group.
    verdicts: Vec<Verdict>,
    /// For each pipeline: the groups that it selects.
    pub(super) by_pipeline: Vec<Vec<u32>>,
}

impl TupleFilter {
    /// None if the search names an attribute that is no dimension.
    pub(super) fn new(plan: &Arc<ScanPlan>, dimensions: &[Attribute], needs_weights: bool) -> Option<Self> {
        let needs = plan.rollup_needs()?;

        let mut named = Vec::new();
        for attribute in &needs.attributes {
            named.push((attribute.clone(), attribute.position_in(dimensions)?));
        }
        Some(Self {
            plan: Arc::clone(plan),
            named,
            named_by_pipeline: needs.by_pipeline.clone(),
            tested: needs.tested.clone(),
            needs_weights,
        })
    }

    /// The positions of the dimensions that the query names.
    pub(super) fn positions(&self) -> impl Iterator<Item = usize> {
        self.named.iter().map(|(_, position)| *position)
    }

    /// # Errors
    /// [`EvalError`] if the tuples lack a dimension, a filter fails, or the budget is over.
    pub(super) fn apply(&self, tuples: &Tuples) -> Result<Matches, EvalError> {
        let columns = self.columns_of(tuples)?;
        let groups = Groups::by(columns.iter().copied(), tuples.len());
        let mut verdicts = vec![Verdict::NoMatch; groups.first_tuples.len()];

        let meter = self.plan.budget().meter();
        let has_unknown = self.has_unknown(&columns);
        let mut known_groups = Vec::new();
        for (group, &tuple) in (0_u32..).zip(&groups.first_tuples) {
            if has_unknown && self.depends_on_unknown(&columns, tuple, &meter)? {
                verdicts[group as usize] = Verdict::Unknown;
            } else {
                known_groups.push(group);
            }
        }

        let tested = Groups::by(self.tested.iter().map(|index| columns[*index]), tuples.len());
        let tested_as = |group: u32| tested.of_tuple[groups.first_tuples[group as usize] as usize] as usize;

        let mut by_pipeline = Vec::new();
        for passes in self.test(&columns, &tested.first_tuples)? {
            let selected: Vec<u32> =
                known_groups.iter().copied().filter(|group| passes[tested_as(*group)]).collect();
            for &group in &selected {
                verdicts[group as usize] = Verdict::Match;
            }
            by_pipeline.push(selected);
        }

        Ok(Matches { groups, verdicts, by_pipeline })
    }

    /// The columns of the named attributes, and then that of the weights if they are needed.
    fn columns_of<'a>(&self, tuples: &'a Tuples) -> Result<Vec<&'a Column>, EvalError> {
        let lacks_dimension = || EvalError::Batch("a rollup lacks a dimension of the query".into());
        let (weights, dimensions) = tuples.columns().split_last().ok_or_else(lacks_dimension)?;

        let mut columns: Vec<&Column> = Vec::new();
        for position in self.positions() {
            columns.push(dimensions.get(position).ok_or_else(lacks_dimension)?);
        }
        if self.needs_weights {
            columns.push(weights);
        }
        Ok(columns)
    }

    /// Most rollups know all values, so that no tuple has to be checked.
    fn has_unknown(&self, columns: &[&Column]) -> bool {
        let (named, weights) = columns.split_at(self.named.len());
        let is_known = |(index, column): (usize, &&Column)| {
            column.values().iter().all(|value| self.is_known(index, value.as_ref()))
        };

        !named.iter().enumerate().all(is_known)
            || weights.iter().any(|column| column.values().contains(&None))
    }

    /// Whether a pipeline may select the tuple, and does not know a value that it needs. If not, each pipeline can
    /// take an unknown value as absent.
    fn depends_on_unknown(
        &self,
        columns: &[&Column],
        tuple: u32,
        meter: &WorkMeter,
    ) -> Result<bool, EvalError> {
        let weights = &columns[self.named.len()..];
        let has_weight = weights.iter().all(|column| column.value(tuple).is_some());

        for (selector, own) in self.plan.selectors().iter().zip(&self.named_by_pipeline) {
            if has_weight && own.iter().all(|index| self.is_known(*index, columns[*index].value(tuple))) {
                continue;
            }

            meter.check()?;
            if (PartlyKnown { named: &self.named, columns, tuple }).may_pass(selector) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether this value of the attribute at an index of `named` tells what a scan would find.
    fn is_known(&self, index: usize, value: Option<&TupleValue>) -> bool {
        // A lookup returns a string that was sent empty, but not one that is missing. Rollups have both as empty.
        if let PlanKind::TagValues { attribute, .. } = self.plan.kind()
            && attribute.target.always_text()
            && self.named[index].0.target == attribute.target
            && matches!(value, Some(TupleValue::Plain(LabelKey::Text(text))) if text.is_empty())
        {
            return false;
        }

        value.is_some()
    }

    /// For each pipeline: whether each of the tuples passes its filters. An unknown value counts as absent.
    fn test(&self, columns: &[&Column], tuples: &[u32]) -> Result<Vec<Vec<bool>>, EvalError> {
        let given = TuplesAsRows { named: &self.named, columns, tuples };
        let no_batch = RecordBatch::new_empty(Arc::new(Schema::empty()));
        let meter = self.plan.budget().meter();
        let spans = Spans::without_traces(&no_batch).with_given(&given).metered(&meter);

        let mut by_pipeline: Vec<Vec<bool>> = Vec::new();
        for selector in self.plan.selectors().iter() {
            meter.check()?;
            if let Some(previous) = by_pipeline.last().filter(|_| selector.repeats) {
                by_pipeline.push(previous.clone());
                continue;
            }

            let mut passes = vec![false; tuples.len()];
            for row in selector.run(&spans, RangeFilter::All, false)?.rows {
                passes[row as usize] = true;
            }
            by_pipeline.push(passes);
        }
        Ok(by_pipeline)
    }
}

impl Matches {
    pub(super) fn verdict(&self, tuple: u32) -> Verdict {
        self.verdicts[self.groups.of_tuple[tuple as usize] as usize]
    }
}

/// Some tuples, in place of the spans of a batch.
#[derive(Debug)]
struct TuplesAsRows<'a> {
    named: &'a [(Attribute, usize)],
    /// One for each of `named`.
    columns: &'a [&'a Column],
    tuples: &'a [u32],
}

impl GivenValues for TuplesAsRows<'_> {
    fn rows(&self) -> usize {
        self.tuples.len()
    }

    fn values(&self, attribute: &Attribute, lists: Lists) -> Result<Option<Values<'_>>, EvalError> {
        let Some(index) = index_of(attribute, self.named) else { return Ok(None) };

        // A filter often names the keys of several conventions, of which the spans have only one.
        if self.columns[index].values() == [Some(TupleValue::NIL)] {
            return Ok(Some(Values::sparse(Vec::new())));
        }

        let mut items = Vec::with_capacity(self.tuples.len());
        for (row, tuple) in (0..).zip(self.tuples) {
            if let Some(known) = self.columns[index].value(*tuple) {
                known.each(lists, &mut |value| items.push((row, value)))?;
            }
        }
        Ok(Some(Values::sparse(items)))
    }
}

fn index_of(attribute: &Attribute, named: &[(Attribute, usize)]) -> Option<usize> {
    named.iter().position(|(other, _)| other.is_same_as(attribute))
}

/// A tuple with an unknown value. Its methods return false only if no value in that place could pass.
struct PartlyKnown<'a> {
    named: &'a [(Attribute, usize)],
    /// One for each of `named`.
    columns: &'a [&'a Column],
    tuple: u32,
}

impl PartlyKnown<'_> {
    fn may_pass(&self, selector: &Selector) -> bool {
        selector.stages().iter().all(|stage| match stage {
            SelectorStage::Spansets(spansets) => self.may_be_among(spansets),
            _ => true,
        })
    }

    fn may_be_among(&self, spansets: &Spansets) -> bool {
        match spansets {
            Spansets::Filter(node) => self.may_meet(node),
            Spansets::Or(left, right) => self.may_be_among(left) || self.may_be_among(right),
            Spansets::Pipeline(selector) => self.may_pass(selector),
            Spansets::And(..) | Spansets::Structural { .. } => true,
        }
    }

    /// Compiled conditions have no negations, so it is safe to take each doubtful one as met.
    fn may_meet(&self, node: &Node) -> bool {
        match node {
            Node::Constant(is_met) => *is_met,
            Node::Leaf(leaf) => {
                self.value(&leaf.attribute).is_none_or(|value| leaf.test.passes(value.value().as_slice()))
            }
            Node::All(nodes) => nodes.iter().all(|node| self.may_meet(node)),
            Node::Any(nodes) => nodes.iter().any(|node| self.may_meet(node)),
            Node::Computed(..) | Node::Pair { .. } | Node::Record(..) => true,
        }
    }

    /// None for a list, too.
    fn value(&self, attribute: &Attribute) -> Option<&LabelKey> {
        self.columns[index_of(attribute, self.named)?].value(self.tuple)?.plain()
    }
}
