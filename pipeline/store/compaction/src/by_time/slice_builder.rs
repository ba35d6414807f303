//! Writes windows of traces as slices of time.
//! Owns: carrying over rows that are too few for a row group. Does not own: which traces a window has (`plan`), which
//! of them share a slice (`slices`).

use std::collections::VecDeque;
use std::ops::Range;

use vivace_block::BlockError;
use vivace_spans::slices::Slicer;

use crate::block_files::{BlockFiles, Written};
use crate::input_rows::InputRange;
use crate::merge_window::MergeWindow;
use crate::outputs::RowCounts;
use crate::pending_rows::PendingRows;

/// Builds row groups from windows. All methods are CPU-bound.
#[derive(Debug)]
pub(super) struct SliceBuilder {
    pub(super) files: BlockFiles,
    pub(super) counts: RowCounts,
    slicer: Slicer,
    window: MergeWindow,
    /// The next slices of the window.
    slices: VecDeque<Slice>,
    /// Complete traces that join the next window.
    carried_over: Vec<InputRange>,
}

/// The traces of a future row group.
#[derive(Debug)]
struct Slice {
    /// The rows of its traces in the window.
    traces: Vec<Range<usize>>,
    /// Whether the slice joins the next window if it is small. A part of a trace never does: readers expect it alone.
    carry_over: bool,
}

impl SliceBuilder {
    pub(super) fn new(files: BlockFiles) -> Self {
        let (counts, window, slices, carried_over) = Default::default();
        Self { slicer: files.merge.slicer(), files, counts, window, slices, carried_over }
    }

    /// Sets the next traces. All earlier ones must have been used.
    pub(super) fn feed(&mut self, mut ranges: Vec<InputRange>, carry_over: bool) -> Result<(), BlockError> {
        ranges.append(&mut self.carried_over);
        let window = MergeWindow::new(ranges, &self.files.target, &self.files.merge.elsewhere)?;
        let traces: Vec<_> = window.traces.iter().map(|rows| window.sliced(rows.clone())).collect();
        for slice in self.slicer.slices(&traces) {
            let rows = |trace: &usize| window.traces[*trace].clone();
            let parts: Vec<_> = if slice.len() == 1 {
                window.parts(rows(&slice[0]), self.slicer).collect()
            } else {
                Vec::new()
            };
            if parts.len() > 1 {
                self.slices
                    .extend(parts.into_iter().map(|part| Slice { traces: vec![part], carry_over: false }));
            } else {
                self.slices.push_back(Slice { traces: slice.iter().map(rows).collect(), carry_over });
            }
        }
        self.counts.duplicates += window.duplicates;
        self.window = window;
        Ok(())
    }

    /// Writes the next slice of the window; none at its end.
    pub(super) fn advance(&mut self) -> Result<Option<Written>, BlockError> {
        while let Some(Slice { traces, carry_over }) = self.slices.pop_front() {
            let mut pending = PendingRows::default();
            traces.into_iter().for_each(|rows| pending.add(&self.window, rows));
            let mut all_kept = None;
            if let Some(filter) = &self.files.merge.keep {
                let batch = pending.batch(&self.files.target)?;
                let dropped = pending.drop_traces(&**filter, &batch)?;
                self.counts.dropped += dropped;
                all_kept = (dropped == 0).then_some(batch);
            }
            if pending.size().rows == 0 {
                continue;
            }

            if carry_over && self.slicer.is_small(pending.size()) {
                // That size is by the averages of their row groups. Much wider rows would pile up here.
                let rows = pending.in_memory(&self.files.target)?;
                if rows.memory_bytes() <= self.slicer.bytes_max() {
                    self.carried_over.push(rows.all());
                    continue;
                }
            }
            return match all_kept {
                Some(batch) => self.files.write_batch(&batch).map(Some),
                None => self.files.write(&pending).map(Some),
            };
        }
        // Release the inputs before the next window is loaded.
        self.window = MergeWindow::default();
        Ok(None)
    }
}
