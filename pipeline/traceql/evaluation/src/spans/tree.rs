//! Properties of a span that need its trace: parent, root, children, trace id, trace duration.

use vivace_model::schema;
use vivace_model::span_time::timed_range;
use vivace_traceql_syntax::ast::Relative;

use super::{ColumnVector, Spans, Value, Values};
use crate::EvalError;

/// Finds the rows of a trace by nested set left. Reuses its memory between traces.
#[derive(Debug, Default)]
pub(crate) struct ByLeft {
    table: Vec<u32>,
    /// Used if lefts are unexpectedly large: our own numbering never is.
    sorted: Vec<(i32, u32)>,
}

const NONE: u32 = u32::MAX;

impl ByLeft {
    /// Indexes the next trace: the lefts of rows `start..`.
    pub(crate) fn set(&mut self, lefts: &[i32], start: usize) {
        let largest = lefts.iter().copied().max().unwrap_or(0).max(0) as usize;
        self.table.clear();
        self.sorted.clear();
        let rows = lefts.iter().copied().zip(start as u32..);
        if largest > 4 * lefts.len() + 64 {
            self.sorted.extend(rows);
            self.sorted.sort_unstable();
            return;
        }
        self.table.resize(largest + 1, NONE);
        for (left, row) in rows.filter(|(left, _)| *left > 0) {
            self.table[left as usize] = row;
        }
    }

    /// The rows by their left, so parents come first.
    pub(crate) fn rows(&self) -> impl Iterator<Item = u32> {
        self.table.iter().copied().filter(|row| *row != NONE).chain(self.sorted.iter().map(|(_, row)| *row))
    }

    /// The row of that left.
    pub(crate) fn get(&self, left: i32) -> Option<u32> {
        if left <= 0 {
            return None;
        }
        if self.sorted.is_empty() {
            return self.table.get(left as usize).copied().filter(|row| *row != NONE);
        }
        let at = self.sorted.binary_search_by_key(&left, |(left, _)| *left).ok()?;
        Some(self.sorted[at].1)
    }
}

impl<'a> Spans<'a> {
    /// The row of each span's parent, if it is in the batch; always none without traces.
    ///
    /// # Errors
    /// [`EvalError::Batch`] if a column has another type than the schema says.
    pub fn parent_rows(&self) -> Result<Vec<Option<u32>>, EvalError> {
        let mut found = vec![None; self.rows()];
        let (Some(runs), Some(lefts), Some(parents)) =
            (self.runs, self.smalls(schema::NESTED_SET_LEFT)?, self.smalls(schema::NESTED_SET_PARENT)?)
        else {
            return Ok(found);
        };
        let (lefts, parents) = (lefts.values(), parents.values());
        let mut by_left = ByLeft::default();
        for trace in 0..runs.len() {
            let rows = runs.rows_of(trace);
            by_left.set(&lefts[rows.clone()], rows.start);
            for row in rows {
                found[row] = by_left.get(parents[row]);
            }
        }

        self.forget_distant(&mut found)?;
        Ok(found)
    }

    /// The row of each span's relative, if it is in the batch.
    pub fn relative_rows(&self, relative: Relative) -> Result<Vec<Option<u32>>, EvalError> {
        match relative {
            Relative::Own => Ok((0..self.rows() as u32).map(Some).collect()),
            Relative::Parent => self.parent_rows(),
            Relative::Root => self.root_rows(),
        }
    }

    fn root_rows(&self) -> Result<Vec<Option<u32>>, EvalError> {
        let mut found = vec![None; self.rows()];
        let Some((runs, parents)) = self.runs.zip(self.smalls(schema::NESTED_SET_PARENT)?) else {
            return Ok(found);
        };

        for trace in 0..runs.len() {
            // The rows of a trace are sorted by their starts.
            let root = runs.rows_of(trace).find(|row| parents.value(*row) < 0);
            found[runs.rows_of(trace)].fill(root.map(|row| row as u32));
        }
        Ok(found)
    }

    /// `span:childCount`.
    pub(super) fn child_counts(&self) -> Result<Values<'a>, EvalError> {
        if self.runs.is_none() || self.smalls(schema::NESTED_SET_LEFT)?.is_none() {
            return Ok(Values::none());
        }
        let mut counts = vec![0_i64; self.rows()];
        for parent in self.close_parent_rows()?.into_iter().flatten() {
            counts[parent as usize] += 1;
        }
        Ok(Values::sparse((0..).zip(counts.into_iter().map(Value::Int)).collect()))
    }

    /// `traceDuration`: from the first start to the last end.
    pub(super) fn trace_durations(&self) -> Result<Values<'a>, EvalError> {
        let (Some(runs), Some(starts), Some(durations)) =
            (self.runs, self.starts()?, self.ints(schema::DURATION_NANOS)?)
        else {
            return Ok(Values::none());
        };
        let (starts, durations) = (starts.values(), durations.values());
        let mut values = Vec::with_capacity(self.rows());
        for trace in 0..runs.len() {
            let rows = runs.rows_of(trace);
            // Old blocks have negative durations of spans that end before they start.
            let (start, end) =
                timed_range(rows.clone().map(|row| (starts[row] as u64, durations[row].max(0) as u64)));
            values.extend(rows.map(|row| (row as u32, Value::Duration(end.saturating_sub(start) as i64))));
        }
        Ok(Values::sparse(values))
    }

    /// `trace:id`.
    pub(super) fn trace_ids(&self) -> Result<Values<'a>, EvalError> {
        if let Some(ids) = self.ids(schema::TRACE_ID)? {
            return Ok(Values::one(ColumnVector::Id(ids)));
        }
        let Some(runs) = self.runs else {
            return Ok(Values::none());
        };
        let mut values = Vec::with_capacity(self.rows());
        for (trace, id) in runs.ids().iter().enumerate() {
            values.extend(runs.rows_of(trace).map(|row| (row as u32, Value::Id(id.as_slice()))));
        }
        Ok(Values::sparse(values))
    }

    /// `span:parentID`. An id of zeros means no parent.
    pub(super) fn parent_ids(&self) -> Result<Values<'a>, EvalError> {
        let Some(ids) = self.ids(schema::PARENT_SPAN_ID)? else {
            return Ok(Values::none());
        };
        let vector = ColumnVector::Id(ids);
        let zero = Value::Id(&[0; 8]);
        if (0..self.rows()).all(|row| vector.first(row) != Some(zero)) {
            return Ok(Values::one(vector));
        }
        let found = (0..self.rows()).filter_map(|row| Some((row as u32, vector.first(row)?)));
        Ok(Values::sparse(found.filter(|(_, id)| *id != zero).collect()))
    }
}
