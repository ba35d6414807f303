//! Compaction in the by-id layout, a k-way merge into files whose row groups are ranges of trace ids. The inputs have
//! that layout, too, and are read side by side.
//! Owns: where row groups end. Does not own: reading (`inputs`), files.
//! Guarantee: a trace is in one row group and one file, unless it is larger than a row group.
//!
//! Memory, at most:
//! - one encoded row group of each input, or two at the boundary between them;
//! - ids and times of about `input_rows_max` rows, and of the rows of the current output row group.

mod inputs;

use vivace_block::{BlockError, BlockScan};

use self::inputs::Inputs;
use super::block_files::{BlockFiles, Written};
use super::input_rows::InputRange;
use super::merge_window::MergeWindow;
use super::outputs::{Outputs, RowCounts, compute};
use super::pending_rows::PendingRows;

/// Builds row groups from windows.
#[derive(Debug)]
struct RowGroupBuilder {
    files: BlockFiles,
    window: MergeWindow,
    /// Index of the window's next trace.
    next: usize,
    pending: PendingRows,
    /// Number of pending rows that the filter has already decided to keep.
    checked_rows: usize,
    counts: RowCounts,
}

/// Writes all rows of the inputs, and leaves the last file open.
pub(super) async fn merge(
    scans: Vec<BlockScan>,
    files: BlockFiles,
    outputs: &mut Outputs<'_>,
) -> Result<(BlockFiles, RowCounts), BlockError> {
    let mut inputs = Inputs::new(scans, &files.merge.limits, &files.target);
    let (window, pending, counts) = Default::default();
    let mut builder = RowGroupBuilder { files, window, next: 0, pending, checked_rows: 0, counts };
    loop {
        let ranges = inputs.next().await?;
        let is_last = ranges.is_none();
        (builder, ()) = compute(builder, |builder| builder.feed(ranges.unwrap_or_default())).await?;
        builder = outputs.write_all(builder, move |builder| builder.advance(is_last)).await?;
        if is_last {
            return Ok((builder.files, builder.counts));
        }
    }
}

impl RowGroupBuilder {
    /// Sets the next traces. All earlier ones must have been used.
    fn feed(&mut self, ranges: Vec<InputRange>) -> Result<(), BlockError> {
        let mut window = MergeWindow::new(ranges, &self.files.target, &self.files.merge.elsewhere)?;
        let slicer = self.files.merge.slicer();
        window.traces = window.traces.iter().flat_map(|rows| window.parts(rows.clone(), slicer)).collect();
        self.counts.duplicates += window.duplicates;
        self.pending.begin_window();
        (self.window, self.next) = (window, 0);
        Ok(())
    }

    /// Builds a row group if there are enough rows, or if these are the last. CPU-bound: some hundred milliseconds.
    fn advance(&mut self, is_last: bool) -> Result<Option<Written>, BlockError> {
        while self.fill() || (is_last && self.pending.size().rows > 0) {
            let (mut pending, checked) =
                (std::mem::take(&mut self.pending), std::mem::take(&mut self.checked_rows));
            let Some(filter) = &self.files.merge.keep else { return self.files.write(&pending).map(Some) };
            let batch = pending.batch(&self.files.target)?;
            let dropped = pending.drop_traces(&**filter, &batch, checked)?;
            if dropped == 0 {
                return self.files.write_batch(&batch).map(Some);
            }
            self.counts.dropped += dropped;
            // Avoids writing a small row group, and keeping whole inputs in memory for a few rows.
            self.pending = pending.copied_out(&self.files.target)?;
            self.checked_rows = self.pending.size().rows;
        }
        Ok(None)
    }

    /// Moves traces from the window to the pending rows. Returns whether the row group is full.
    fn fill(&mut self) -> bool {
        let slicer = self.files.merge.slicer();
        while let Some(rows) = self.window.traces.get(self.next) {
            if !slicer.has_room(self.pending.size(), self.window.size(rows.clone())) {
                return true;
            }
            self.pending.add(&self.window, rows.clone());
            self.next += 1;
        }
        // Release the inputs before the next window is loaded.
        (self.window, self.next) = (MergeWindow::default(), 0);
        false
    }
}
