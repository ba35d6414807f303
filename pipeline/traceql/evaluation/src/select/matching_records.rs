//! Finds the event and the link of each span that met the conditions of a query: results return properties of these
//! alone, and group by them.
//! Owns: finding them, and leaving out the others.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, ListArray, RecordBatch, RecordBatchOptions, UInt32Array};
use arrow::buffer::OffsetBuffer;
use arrow::compute::take;
use arrow::datatypes::DataType;
use arrow::error::ArrowError;
use vivace_traceql_syntax::ast::{Attribute, Target};

use super::{Scalar, Selector, SelectorStage, Spansets};
use crate::eval::{Leaf, LeafTest, Mask, Node, Operand};
use crate::spans::RecordKind;
use crate::{EvalError, Spans};

/// The expressions on single spans in a pipeline.
enum Part<'s> {
    Filter(&'s Node),
    /// The value of a group or an aggregate.
    Measured(&'s Operand),
}

impl Selector {
    /// The batch for groups and aggregates, with only the events and links of [`Self::matching_records`]; none if
    /// groups and aggregates do not refer to them.
    pub(super) fn measured(&self, spans: &Spans<'_>) -> Result<Option<RecordBatch>, EvalError> {
        let parts = self.parts();
        let measures =
            |part: &Part<'_>, kind| matches!(part, Part::Measured(operand) if operand.refers_to(kind));
        let is_needed = |kind| parts.iter().any(|part| measures(part, kind));
        if !RecordKind::ALL.into_iter().any(is_needed) {
            return Ok(None);
        }
        let rows: Vec<u32> = (0..spans.rows() as u32).collect();
        self.records_that_match(is_needed, spans, &rows, spans.batch())
    }

    /// Returns `batch` with only the first event and link of each span that met a condition; with all of them if none
    /// did. None if nothing changes. Its rows are the rows `rows` of `filter_batch`. Only the kinds of records that
    /// the attributes belong to are filtered.
    ///
    /// # Errors
    /// [`EvalError`] for a batch of another form, or when the budget is over.
    pub fn matching_records<'a>(
        &self,
        attributes: impl Iterator<Item = &'a Attribute> + Clone,
        filter_batch: &Spans<'_>,
        rows: &[u32],
        batch: &RecordBatch,
    ) -> Result<Option<RecordBatch>, EvalError> {
        let is_read = |kind: RecordKind| attributes.clone().any(|attribute| kind.has(attribute));
        self.records_that_match(is_read, filter_batch, rows, batch)
    }

    fn records_that_match(
        &self,
        is_needed: impl Fn(RecordKind) -> bool,
        filter_batch: &Spans<'_>,
        rows: &[u32],
        batch: &RecordBatch,
    ) -> Result<Option<RecordBatch>, EvalError> {
        let mut matching = None;
        for kind in RecordKind::ALL.into_iter().filter(|kind| is_needed(*kind)) {
            let filters: Vec<&Node> =
                self.filters().filter(|it| it.refers_to(kind) || it.has_unscoped()).collect();
            let batch = matching.as_ref().unwrap_or(batch);
            let lists = |batch: &RecordBatch| {
                let list: Option<ListArray> = batch.column_by_name(kind.column())?.as_list_opt().cloned();
                list.filter(|list| !filters.is_empty() && list.null_count() < list.len())
            };
            let (Some(known), Some(list)) = (lists(filter_batch.batch()), lists(batch)) else { continue };
            let mut met = vec![false; known.values().len()];
            let alone = self.filters().count() == 1;
            let conditions: Vec<&Node> = match filters.first() {
                // Matching spans meet all of them.
                Some(Node::All(nodes)) if alone => nodes.iter().collect(),
                _ => filters.clone(),
            };
            let unscoped = conditions.iter().any(|one| one.has_unscoped());
            for unscoped in [false, true].into_iter().take(1 + usize::from(unscoped)) {
                let within = without_met(&known, rows, &met);
                conditions
                    .iter()
                    .try_for_each(|one| mark(one, filter_batch, &within, kind, unscoped, &mut met))?;
            }
            if met.contains(&true) {
                let list = only_met(&list, &known, rows, &met).and_then(|list| replaced(batch, kind, list));
                matching = Some(list.map_err(|error| EvalError::Batch(error.to_string()))?);
            }
        }
        Ok(matching)
    }

    pub(super) fn filters(&self) -> impl Iterator<Item = &Node> {
        self.parts().into_iter().filter_map(|part| match part {
            Part::Filter(node) => Some(node),
            Part::Measured(_) => None,
        })
    }

    /// In the order in which they are written.
    fn parts(&self) -> Vec<Part<'_>> {
        let mut parts = Vec::new();
        self.add_parts(&mut parts);
        parts
    }

    fn add_parts<'s>(&'s self, parts: &mut Vec<Part<'s>>) {
        for step in &self.stages {
            match step {
                SelectorStage::Spansets(spansets) => spansets.add_parts(parts),
                SelectorStage::Scalars { left, right, .. } => {
                    left.add_parts(parts);
                    right.add_parts(parts);
                }
                SelectorStage::By(_, operand) => parts.push(Part::Measured(operand)),
                SelectorStage::Coalesce => {}
            }
        }
    }
}

impl Spansets {
    fn add_parts<'s>(&'s self, parts: &mut Vec<Part<'s>>) {
        match self {
            Self::Filter(node) => parts.push(Part::Filter(node)),
            Self::And(left, right) | Self::Or(left, right) | Self::Structural { left, right, .. } => {
                left.add_parts(parts);
                right.add_parts(parts);
            }
            Self::Pipeline(inner) => inner.add_parts(parts),
        }
    }
}

impl Scalar {
    fn add_parts<'s>(&'s self, parts: &mut Vec<Part<'s>>) {
        match self {
            Self::Constant(_) => {}
            Self::Aggregate { field, .. } => parts.extend(field.iter().map(Part::Measured)),
            Self::Binary(_, left, right) => {
                left.add_parts(parts);
                right.add_parts(parts);
            }
            Self::Pipeline(selector, inner) => {
                selector.add_parts(parts);
                inner.add_parts(parts);
            }
        }
    }
}

/// The rows that have no marked element.
fn without_met(known: &ListArray, rows: &[u32], met: &[bool]) -> Mask {
    let mut without = Mask::none(known.len());
    let offsets = known.value_offsets();
    for row in rows.iter().map(|row| *row as usize) {
        if !met[offsets[row] as usize..offsets[row + 1] as usize].contains(&true) {
            without.set(row);
        }
    }
    without
}

/// Marks the elements that meet a condition on records of the kind, in the rows `within`. If `unscoped`, also those
/// that meet a condition on an unscoped attribute: it may be one of a record.
fn mark(
    node: &Node,
    spans: &Spans<'_>,
    within: &Mask,
    kind: RecordKind,
    unscoped: bool,
    met: &mut [bool],
) -> Result<(), EvalError> {
    let (of, condition) = match node {
        Node::All(nodes) => {
            let mut rows = node.matches(spans, Some(within))?;
            rows.and(within);
            return nodes.iter().try_for_each(|node| mark(node, spans, &rows, kind, unscoped, met));
        }
        Node::Any(nodes) => {
            return nodes.iter().try_for_each(|node| mark(node, spans, within, kind, unscoped, met));
        }
        Node::Record(of, inner) => (*of, &**inner),
        Node::Leaf(leaf) if kind.has(&leaf.attribute) && !matches!(leaf.test, LeafTest::Missing) => {
            (kind, node)
        }
        Node::Leaf(leaf) if unscoped && !matches!(leaf.test, LeafTest::Missing) => {
            let Some(own) = of_record(leaf, kind) else { return Ok(()) };
            let mut rows = node.matches(spans, Some(within))?;
            rows.and(within);
            return mark(&own, spans, &rows, kind, false, met);
        }
        Node::Constant(_) | Node::Leaf(_) | Node::Computed(..) | Node::Pair { .. } => return Ok(()),
    };
    let records = spans.records(of, within.rows())?;
    let view = records.spans();
    let found = condition.matches(&view, None)?;
    if of != kind {
        return mark(condition, &view, &found, kind, unscoped, met);
    }
    found.rows().for_each(|record| met[records.numbers()[record as usize] as usize] = true);
    Ok(())
}

/// The same test of the attribute of a record; none if the attribute has a scope.
fn of_record(leaf: &Leaf, kind: RecordKind) -> Option<Node> {
    let Target::Unscoped(key) = &leaf.attribute.target else { return None };
    let target = match kind {
        RecordKind::Event => Target::Event(Arc::clone(key)),
        RecordKind::Link => Target::Link(Arc::clone(key)),
    };
    let own = Leaf { attribute: Attribute::new(target), test: leaf.test.clone() };
    leaf.attribute.is_own().then_some(Node::Leaf(own))
}

/// The first element of each row that met a condition, or all elements of a row if none did. `known` has the same lists
/// for all rows.
fn only_met(
    list: &ListArray,
    known: &ListArray,
    rows: &[u32],
    met: &[bool],
) -> Result<ListArray, ArrowError> {
    let (own, there) = (list.value_offsets(), known.value_offsets());
    let (mut kept, mut lengths) = (Vec::new(), Vec::with_capacity(list.len()));
    for (at, row) in rows.iter().enumerate() {
        let own = own[at] as u32..own[at + 1] as u32;
        let met = &met[there[*row as usize] as usize..there[*row as usize + 1] as usize];
        let before = kept.len();
        match met.iter().position(|met| *met) {
            Some(first) => kept.push(own.start + first as u32),
            None => kept.extend(own),
        }
        lengths.push(kept.len() - before);
    }
    let DataType::List(field) = list.data_type() else {
        return Err(ArrowError::SchemaError("a list of another type".into()));
    };
    let values = take(list.values(), &UInt32Array::from(kept), None)?;
    ListArray::try_new(Arc::clone(field), OffsetBuffer::from_lengths(lengths), values, list.nulls().cloned())
}

fn replaced(batch: &RecordBatch, kind: RecordKind, list: ListArray) -> Result<RecordBatch, ArrowError> {
    let place = batch.schema_ref().index_of(kind.column())?;
    let mut columns: Vec<ArrayRef> = batch.columns().to_vec();
    columns[place] = Arc::new(list);
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    RecordBatch::try_new_with_options(batch.schema(), columns, &options)
}
