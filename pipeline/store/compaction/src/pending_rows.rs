//! Rows of the next row group, which still refer to their inputs.
//! Owns: building their columns, and dropping traces that are not kept.
//! Does not own: which rows, and when the row group is full.

use std::error::Error;
use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Int32Array, RecordBatch};
use vivace_block::BlockError;
use vivace_model::schema::{
    NESTED_SET_LEFT, NESTED_SET_PARENT, NESTED_SET_RIGHT, ROOT_SERVICE_NAME, ROOT_SPAN_NAME,
};
use vivace_parquet::Column;
use vivace_spans::slices::Size;
use vivace_spans::trace_runs;

use super::column_gatherer::{ColumnGatherer, NO_ROW, batch_of};
use super::input_rows::{InputRow, InputRows, RowBytes};
use super::merge_window::MergeWindow;
use super::output_schema::OutputSchema;
use crate::KeepTraces;

/// Rows in output order.
#[derive(Debug, Default)]
pub(super) struct PendingRows {
    inputs: Vec<Arc<InputRows>>,
    /// For each input of the window its number here, once it has one.
    numbers: Vec<Option<u32>>,
    rows: Vec<InputRow>,
    nested: [Vec<i32>; 3],
    /// The row of each trace's root span, see [`MergeWindow::roots`].
    roots: Vec<u32>,
    /// Approximate decoded bytes of all rows.
    bytes: usize,
}

impl PendingRows {
    pub(super) const fn size(&self) -> Size {
        Size { rows: self.rows.len(), bytes: self.bytes }
    }

    /// Adds a trace of the window, or a part of a large one.
    pub(super) fn add(&mut self, window: &MergeWindow, rows: Range<usize>) {
        let Self { inputs, numbers, .. } = self;
        numbers.resize(window.inputs.len(), None);
        let here = |&(input, row): &InputRow| {
            let number = &mut numbers[input as usize];
            let number = *number.get_or_insert_with(|| {
                inputs.push(Arc::clone(&window.inputs[input as usize]));
                inputs.len() as u32 - 1
            });
            (number, row)
        };
        let first = self.rows.len();
        self.rows.extend(window.rows[rows.clone()].iter().map(here));
        self.bytes += window.size(rows.clone()).bytes;
        // The root span may be in another part.
        let here = |root: &u32| rows.contains(&(*root as usize));
        let root =
            |root: &u32| if here(root) { (*root as usize - rows.start + first) as u32 } else { NO_ROW };
        self.roots.extend(window.roots[rows.clone()].iter().map(root));
        for (own, values) in self.nested.iter_mut().zip(&window.nested) {
            own.extend_from_slice(&values[rows.clone()]);
        }
    }

    /// The output columns with these numbers. CPU-bound.
    pub(super) fn columns<'a>(
        &'a self,
        target: &'a OutputSchema,
        order: Vec<usize>,
    ) -> Result<impl Iterator<Item = Result<Column, BlockError>> + 'a, BlockError> {
        let mut gather = ColumnGatherer::new(&self.inputs, &self.rows, target)?;
        let column = move |number: usize| -> Result<Column, BlockError> {
            let name = target.schema.field(number).name().as_str();
            let nested = [NESTED_SET_LEFT, NESTED_SET_RIGHT, NESTED_SET_PARENT];
            if let Some(nested) = nested.iter().position(|nested| *nested == name) {
                return Ok(Column::Array(Arc::new(Int32Array::from(self.nested[nested].clone()))));
            }
            let of_root = [ROOT_SERVICE_NAME, ROOT_SPAN_NAME].contains(&name);
            gather.column(number, of_root.then_some(&self.roots[..]))
        };
        Ok(order.into_iter().map(column))
    }

    /// All rows as a batch.
    pub(super) fn batch(&self, target: &OutputSchema) -> Result<RecordBatch, BlockError> {
        batch_of(self.columns(target, (0..target.schema.fields().len()).collect())?, target)
    }

    /// Drops the traces that the filter does not keep, and returns the number of their rows. `batch` has all rows.
    pub(super) fn drop_traces(
        &mut self,
        filter: &dyn KeepTraces,
        batch: &RecordBatch,
    ) -> Result<u64, BlockError> {
        let runs = trace_runs(batch)?;
        let kept = filter.keep(batch, &runs).map_err(|source| BlockError::Keep { source: source.into() })?;
        if kept.len() != runs.len() {
            let source: Box<dyn Error + Send + Sync> = "it decided about another number of traces".into();
            return Err(BlockError::Keep { source: source.into() });
        }
        let mut keep = vec![true; batch.num_rows()];
        for (trace, _) in kept.iter().enumerate().filter(|(_, kept)| !**kept) {
            runs.rows_of(trace).for_each(|row| keep[row] = false);
        }
        self.retain(&keep);
        Ok((keep.len() - self.rows.len()) as u64)
    }

    /// Keeps only the rows for which `keep` is true.
    fn retain(&mut self, keep: &[bool]) {
        fn retain<T: Copy>(values: &mut Vec<T>, keep: &[bool]) {
            let mut keep = keep.iter();
            values.retain(|_| keep.next().copied().unwrap_or(true));
        }
        let mut kept = 0;
        let mut place = |keep: &bool| {
            let place = kept;
            kept += u32::from(*keep);
            place
        };
        let places: Vec<u32> = keep.iter().map(&mut place).collect();
        retain(&mut self.rows, keep);
        retain(&mut self.roots, keep);
        let root = |root: &mut u32| *root = places.get(*root as usize).copied().unwrap_or(NO_ROW);
        self.roots.iter_mut().for_each(root);
        self.nested.iter_mut().for_each(|values| retain(values, keep));
        self.bytes = self.bytes / keep.len().max(1) * self.rows.len();
    }

    /// A copy of the rows, so that their inputs, which may be much larger, can be dropped.
    pub(super) fn in_memory(&self, target: &OutputSchema) -> Result<InputRows, BlockError> {
        let decoded = self.bytes / self.rows.len().max(1);
        let message = self.inputs.iter().map(|input| input.row_bytes().message).max().unwrap_or(0);
        InputRows::memory(self.batch(target)?, RowBytes { decoded, message })
    }
}
