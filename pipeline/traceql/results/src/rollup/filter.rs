//! Filters the tuples of a rollup as if each were a span.
//! Owns: when an unknown value matters: a pipeline names its dimension, and the known values do not rule the tuple out
//! for that pipeline.
//! Tuples that agree in the dimensions of the query form a group. Groups that differ only in labels are tested once.

use std::cell::RefCell;
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::Schema;
use vivace_model::WorkMeter;
use vivace_traceql_evaluation::{
    EvalError, GivenValues, LabelKey, Leaf, Lists, PlanKind, RollupNeeds, ScanPlan, Spans, Values,
};
use vivace_traceql_syntax::ast::Attribute;

use super::TupleValue;
use super::split_keys::has_key;
use super::tuples::{Column, Groups, Tuples};

/// The filters of a search, for rollups whose dimensions are the attributes that it needs.
#[derive(Debug)]
pub(super) struct TupleFilter {
    plan: Arc<ScanPlan>,
    needs: RollupNeeds,
    needs_weights: bool,
}

/// The tuples of a rollup that some pipelines select.
#[derive(Debug)]
pub(super) struct Matches {
    pub(super) groups: Groups,
    /// For each group: whether only a scan can count it, because it may match, or its series is unknown.
    unknown: Vec<bool>,
    /// For each of the pipelines: the groups that it selects.
    pub(super) by_pipeline: Vec<Vec<u32>>,
}

impl TupleFilter {
    pub(super) fn new(plan: &Arc<ScanPlan>, needs: RollupNeeds, needs_weights: bool) -> Self {
        Self { plan: Arc::clone(plan), needs, needs_weights }
    }

    /// False only if a pipeline selects no span that has these values.
    pub(super) fn may_select(&self, pipeline: usize, values: &[(Attribute, LabelKey)]) -> bool {
        self.plan.selectors()[pipeline].may_pass(&|leaf| {
            let known = values.iter().find(|(attribute, _)| attribute.is_same_as(&leaf.attribute));
            self.may_mask_change(leaf) || known.is_none_or(|(_, value)| leaf.passes(value))
        })
    }

    /// The services that a pipeline names, if it selects nothing unless one of them is that of the span.
    pub(super) fn services(&self, pipeline: usize) -> Option<Vec<&str>> {
        let names = RefCell::new(Vec::new());
        let selects_others = self.plan.selectors()[pipeline].may_pass(&|leaf| {
            let name = leaf.required_service();
            names.borrow_mut().extend(name);
            name.is_none()
        });
        (!selects_others).then(|| names.into_inner())
    }

    /// # Errors
    /// [`EvalError`] if the tuples lack a dimension, a filter fails, or the budget is over.
    pub(super) fn apply(&self, tuples: &Tuples, pipelines: &[usize]) -> Result<Matches, EvalError> {
        let dimensions = self.needs.attributes.len();
        if tuples.columns().len() != dimensions + 1 {
            return Err(EvalError::Batch("a rollup lacks a dimension of the query".into()));
        }
        let columns = &tuples.columns()[..dimensions + usize::from(self.needs_weights)];
        let groups = Groups::by(columns.iter().map(Arc::as_ref), tuples.len());

        let meter = self.plan.budget().meter();
        let mut unknown = vec![false; groups.first_tuples.len()];
        for &pipeline in pipelines {
            self.mark_unknown(pipeline, columns, &groups.first_tuples, &mut unknown, &meter)?;
        }

        let tested = Groups::by(self.needs.tested.iter().map(|index| &*columns[*index]), tuples.len());
        let tested_as = |group: u32| tested.of_tuple[groups.first_tuples[group as usize] as usize] as usize;

        let mut by_pipeline = Vec::new();
        for passes in self.test(pipelines, columns, &tested.first_tuples)? {
            let all_groups = 0..groups.first_tuples.len() as u32;
            by_pipeline.push(all_groups.filter(|group| passes[tested_as(*group)]).collect());
        }
        Ok(Matches { groups, unknown, by_pipeline })
    }

    /// Marks the tuples that a pipeline may select, and of which it does not know a value that it needs. In the others
    /// it can take an unknown value as absent.
    fn mark_unknown(
        &self,
        pipeline: usize,
        columns: &[Arc<Column>],
        tuples: &[u32],
        unknown: &mut [bool],
        meter: &WorkMeter,
    ) -> Result<(), EvalError> {
        // Most rollups know all values, so that no tuple has to be checked.
        let mut doubtful = self.needs.by_pipeline[pipeline].clone();
        doubtful.extend(self.needs.attributes.len()..columns.len());
        doubtful.retain(|index| {
            columns[*index].values().iter().any(|value| !self.is_known(*index, value.as_ref()))
        });

        for (&tuple, is_unknown) in tuples.iter().zip(unknown) {
            if doubtful.iter().all(|index| self.is_known(*index, columns[*index].value(tuple))) {
                continue;
            }

            meter.check()?;
            *is_unknown |= self.plan.selectors()[pipeline].may_pass(&|leaf| {
                let index = leaf.attribute.position_in(&self.needs.attributes);
                let value = index.and_then(|index| columns[index].value(tuple)?.plain());
                self.may_mask_change(leaf) || value.is_none_or(|value| leaf.passes(value))
            });
        }
        Ok(())
    }

    /// Whether a test may have another result under the caller's mask than for the counted role.
    fn may_mask_change(&self, leaf: &Leaf) -> bool {
        !self.needs.of_mask.is_empty() && leaf.attribute.needs_trace()
    }

    /// Whether this value of the column at an index tells what a scan would find.
    fn is_known(&self, index: usize, value: Option<&TupleValue>) -> bool {
        let RollupNeeds { of_mask, attributes, .. } = &self.needs;
        if !of_mask.is_empty() && index == attributes.len() - 1 {
            let Some(TupleValue::Plain(LabelKey::Text(split_keys))) = value else { return false };
            return !of_mask.iter().any(|attribute| has_key(split_keys, attribute.answer_key()));
        }

        // A lookup returns a string that was sent empty, but not one that is missing. Rollups have both as empty.
        if let PlanKind::TagValues { attribute, .. } = self.plan.kind()
            && attribute.target.always_text()
            && self.needs.attributes[index].target == attribute.target
            && matches!(value, Some(TupleValue::Plain(LabelKey::Text(text))) if text.is_empty())
        {
            return false;
        }

        value.is_some()
    }

    /// For each of the pipelines: whether each of the tuples passes its filters. An unknown value counts as absent.
    fn test(
        &self,
        pipelines: &[usize],
        columns: &[Arc<Column>],
        tuples: &[u32],
    ) -> Result<Vec<Vec<bool>>, EvalError> {
        let given = TuplesAsRows { named: &self.needs.attributes, columns, tuples };
        let no_batch = RecordBatch::new_empty(Arc::new(Schema::empty()));
        let meter = self.plan.budget().meter();
        let spans = Spans::without_traces(&no_batch).with_given(&given).metered(&meter);

        let mut by_pipeline: Vec<Vec<bool>> = Vec::new();
        let selectors = self.plan.selectors();
        for (position, &pipeline) in pipelines.iter().enumerate() {
            meter.check()?;
            let selector = &selectors[pipeline];
            let repeats = position > 0
                && selectors[pipelines[position - 1] + 1..=pipeline].iter().all(|later| later.repeats);
            if let Some(previous) = by_pipeline.last().filter(|_| repeats) {
                by_pipeline.push(previous.clone());
                continue;
            }

            let mut passes = vec![false; tuples.len()];
            for row in selector.rows(&spans)? {
                passes[row as usize] = true;
            }
            by_pipeline.push(passes);
        }
        Ok(by_pipeline)
    }
}

impl Matches {
    pub(super) fn is_unknown(&self, tuple: u32) -> bool {
        self.unknown[self.groups.of_tuple[tuple as usize] as usize]
    }
}

/// Some tuples, in place of the spans of a batch.
#[derive(Debug)]
struct TuplesAsRows<'a> {
    named: &'a [Attribute],
    /// One for each of `named`.
    columns: &'a [Arc<Column>],
    tuples: &'a [u32],
}

impl GivenValues for TuplesAsRows<'_> {
    fn rows(&self) -> usize {
        self.tuples.len()
    }

    fn values(&self, attribute: &Attribute, lists: Lists) -> Result<Option<Values<'_>>, EvalError> {
        let Some(index) = attribute.position_in(self.named) else { return Ok(None) };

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
