//! The selected rows in two batches: one with the filter columns of all rows, one with the output columns of the rows
//! that need them.

use std::borrow::Cow;

use arrow::array::FixedSizeBinaryArray;
use vivace_model::schema;

use crate::ast::{Attribute, FieldExpr, Intrinsic, Target};
use crate::select::Selector;
use crate::spans::RecordKind;
use crate::{ColumnVector, EvalError, Lists, Selected, Spans, Value};

/// One of the two batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    Filter,
    Output,
}

/// The positions of the rows in each of the two batches, ascending.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SelectedRows<'r> {
    pub(crate) filter_rows: &'r [u32],
    pub(crate) output_rows: &'r [u32],
}

impl<'r> SelectedRows<'r> {
    #[cfg(test)]
    pub(crate) const fn same(rows: &'r [u32]) -> Self {
        Self { filter_rows: rows, output_rows: rows }
    }

    pub(crate) const fn len(&self) -> usize {
        self.filter_rows.len()
    }

    pub(crate) const fn of(&self, side: Side) -> &'r [u32] {
        match side {
            Side::Filter => self.filter_rows,
            Side::Output => self.output_rows,
        }
    }

    /// At most `len` rows from `start` on.
    pub(crate) fn part(&self, start: usize, len: usize) -> Self {
        let range = start..(start + len).min(self.len());
        Self { filter_rows: &self.filter_rows[range.clone()], output_rows: &self.output_rows[range] }
    }
}

/// A property of the rows. The value of a row is that of the first vector that has one.
#[derive(Debug, Default)]
pub(crate) struct Property<'a> {
    pub(crate) vectors: Vec<(Side, ColumnVector<'a>)>,
    /// The value of rows that have none in any vector.
    pub(crate) default_value: Option<Value<'a>>,
}

impl<'a> Property<'a> {
    #[cfg(test)]
    pub(crate) fn of(vectors: Vec<ColumnVector<'a>>) -> Self {
        Self {
            vectors: vectors.into_iter().map(|vector| (Side::Filter, vector)).collect(),
            default_value: None,
        }
    }
}

/// The two batches.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Batches<'a> {
    pub(crate) filter: Spans<'a>,
    pub(crate) output: Spans<'a>,
}

impl<'a> Batches<'a> {
    /// The same batches, with one value where a row has several: one that met the conditions of the selector.
    pub(crate) const fn matching(self, selector: &'a Selector) -> Self {
        Self { filter: self.filter.matching(selector), output: self.output.matching(selector) }
    }

    /// Reads a property from the batch that has it.
    pub(crate) fn property(&self, attribute: &Attribute, lists: Lists) -> Result<Property<'a>, EvalError> {
        let sides =
            if attribute.needs_trace() { [Side::Filter, Side::Output] } else { [Side::Output, Side::Filter] };
        let (mut vectors, mut default_value): (Vec<(Side, ColumnVector<'a>)>, _) = (Vec::new(), None);
        for side in sides {
            // A column has all values of an attribute. A list may be there for another attribute.
            let found = vectors.iter().any(|(_, vector)| !matches!(vector, ColumnVector::Sparse(_)));
            if found || (side == Side::Output && needs_runs(attribute)) {
                break;
            }
            let spans = if side == Side::Filter { &self.filter } else { &self.output };
            let values = spans.with_lists(lists).values(attribute)?;
            vectors.extend(values.vectors.into_iter().map(|vector| (side, vector)));
            default_value = default_value.or(values.default_value);
            // Lists of events and links have all attributes.
            let has_all_attributes = |kind: RecordKind| {
                kind.has(attribute) && spans.batch().column_by_name(kind.column()).is_some()
            };
            if RecordKind::ALL.into_iter().any(has_all_attributes) {
                break;
            }
        }
        Ok(Property { vectors, default_value })
    }

    /// Start times of the spans.
    pub(crate) fn starts(&self) -> Result<(Side, &'a [i64]), EvalError> {
        if let Some(starts) = self.output.starts()? {
            return Ok((Side::Output, starts.values()));
        }
        let starts = self.filter.starts()?;
        let starts = starts.ok_or_else(|| EvalError::Batch("there is no column start_time".into()))?;
        Ok((Side::Filter, starts.values()))
    }

    /// Trace id and span id of a row; no span id if it was not read.
    pub(crate) fn ids(
        &self,
        rows: SelectedRows<'_>,
        at: usize,
    ) -> Result<(Vec<u8>, Option<Vec<u8>>), EvalError> {
        let span_id = self.id(schema::SPAN_ID, rows, at)?;
        if let Some(trace_id) = self.id(schema::TRACE_ID, rows, at)? {
            return Ok((trace_id, span_id));
        }
        let runs = self.filter.runs();
        Ok((runs.ids()[runs.trace_of(rows.filter_rows[at] as usize)].to_vec(), span_id))
    }

    fn id(&self, name: &str, rows: SelectedRows<'_>, at: usize) -> Result<Option<Vec<u8>>, EvalError> {
        let value = |ids: &FixedSizeBinaryArray, row: u32| ids.value(row as usize).to_vec();
        if let Some(ids) = self.output.ids(name)? {
            return Ok(Some(value(ids, rows.output_rows[at])));
        }
        Ok(self.filter.ids(name)?.map(|ids| value(ids, rows.filter_rows[at])))
    }
}

/// Whether a property is computed from the trace, so that only the filter batch has it.
fn needs_runs(attribute: &Attribute) -> bool {
    attribute.parent
        || matches!(attribute.target, Target::Intrinsic(Intrinsic::ChildCount | Intrinsic::TraceDuration))
}

/// Whether an expression needs the trace.
pub(crate) fn expr_needs_trace(expr: &FieldExpr) -> bool {
    match expr {
        FieldExpr::Literal(_) => false,
        FieldExpr::Attribute(attribute) => attribute.needs_trace(),
        FieldExpr::Not(inner) | FieldExpr::Negate(inner) => expr_needs_trace(inner),
        FieldExpr::Binary { left, right, .. } => expr_needs_trace(left) || expr_needs_trace(right),
    }
}

/// The rows of a selection, ascending, without duplicates.
pub(crate) fn distinct(selected: &Selected) -> Cow<'_, [u32]> {
    if selected.rows.is_sorted_by(|before, after| before < after) {
        return Cow::Borrowed(&selected.rows);
    }
    let mut rows = selected.rows.clone();
    rows.sort_unstable();
    rows.dedup();
    Cow::Owned(rows)
}

/// The rows of all selections, ascending, without duplicates.
pub(crate) fn union(selected: &[Selected]) -> Vec<u32> {
    if let [selected] = selected {
        return distinct(selected).into_owned();
    }
    // Pipelines often select the same rows, and many: marking them is cheaper than sorting them.
    let mut marked: Vec<bool> = Vec::new();
    let mut previous: &[u32] = &[];
    for rows in selected.iter().map(|selected| selected.rows.as_slice()) {
        if std::mem::replace(&mut previous, rows) == rows {
            continue;
        }
        let end = rows.iter().max().map_or(0, |last| *last as usize + 1);
        marked.resize(marked.len().max(end), false);
        rows.iter().for_each(|row| marked[*row as usize] = true);
    }
    (0..).zip(marked).filter_map(|(row, marked)| marked.then_some(row)).collect()
}

/// The positions of `some` in `all`; both are ascending, and `all` contains `some`.
pub(crate) fn places(some: &[u32], all: &[u32]) -> Result<Vec<u32>, EvalError> {
    let lacking = || EvalError::Batch("a selected row was not read".into());
    if some.len() == all.len() {
        return if some == all { Ok((0..all.len() as u32).collect()) } else { Err(lacking()) };
    }
    let mut places = Vec::with_capacity(some.len());
    let mut at = 0;
    for row in some {
        while all.get(at).is_some_and(|other| other < row) {
            at += 1;
        }
        if all.get(at) != Some(row) {
            return Err(lacking());
        }
        places.push(at as u32);
    }
    Ok(places)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_found_among_those_read() {
        assert_eq!(places(&[2, 9], &[1, 2, 5, 9]).unwrap(), [1, 3]);
        assert_eq!(places(&[1, 2], &[1, 2]).unwrap(), [0, 1]);
        assert!(places(&[3], &[1, 2, 5]).is_err());
        assert!(places(&[3, 4], &[1, 2]).is_err());
        let selected = |rows: &[u32]| Selected { rows: rows.to_vec(), spansets: Vec::new() };
        assert_eq!(*distinct(&selected(&[4, 7, 2, 4])), [2, 4, 7]);
        assert_eq!(union(&[selected(&[1, 5]), selected(&[0, 5])]), [0, 1, 5]);
    }
}
