//! Reads the inputs of a compaction front to back, some rows at a time.
//! Owns: how many rows are in memory, and up to which trace id all inputs are read. Does not own: merging the rows.
//! Guarantee: rows come in complete traces, lowest ids first. Only a trace with too many rows comes in parts.

use std::collections::VecDeque;
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use vivace_block::{BlockError, BlockScan, LoadedGroup};
use vivace_model::schema::TRACE_ID;

use crate::CompactionLimits;
use crate::input_rows::{InputRange, InputRows};
use crate::output_schema::OutputSchema;
use crate::retry::retry;

/// Inputs that are read concurrently.
const READS_AT_ONCE: usize = 4;

/// All inputs of a compaction.
#[derive(Debug)]
pub(super) struct Inputs {
    list: Vec<Input>,
    /// Rows read from an input at a time.
    rows: usize,
    trace_rows_max: usize,
}

#[derive(Debug)]
struct Input {
    scan: BlockScan,
    target: Arc<OutputSchema>,
    /// The current row group.
    loaded: Option<Arc<LoadedGroup>>,
    /// Position of the next read.
    group: usize,
    row: usize,
    slices: VecDeque<LoadedRange>,
}

/// Rows read from an input. Rows before `at` were returned already.
#[derive(Debug)]
struct LoadedRange {
    input_rows: Arc<InputRows>,
    at: usize,
}

impl Inputs {
    pub(super) fn new(scans: Vec<BlockScan>, limits: &CompactionLimits, target: &Arc<OutputSchema>) -> Self {
        let rows = (limits.input_rows_max / scans.len().max(1)).max(1);
        let input = |scan| Input {
            scan,
            target: Arc::clone(target),
            loaded: None,
            group: 0,
            row: 0,
            slices: VecDeque::new(),
        };
        let list = scans.into_iter().map(input).collect();
        Self { list, rows, trace_rows_max: limits.trace_rows_max.max(1) }
    }

    /// The rows of the next traces from all inputs; none at the end.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<InputRange>>, BlockError> {
        let few = self.rows / 4;
        self.load(|input| input.loaded() <= few).await?;
        loop {
            let bound = self.list.iter().filter(|input| !input.finished()).filter_map(Input::last).min();
            let ranges = self.take(|trace| bound.is_none_or(|bound| *trace < bound));
            if !ranges.is_empty() {
                return Ok(Some(ranges));
            }
            let Some(bound) = bound else {
                return Ok(None);
            };
            // All loaded rows belong to one trace, which may have more.
            if self.list.iter().map(Input::loaded).sum::<usize>() >= self.trace_rows_max {
                let part = self.take(|trace| *trace <= bound);
                if !part.is_empty() {
                    return Ok(Some(part));
                }
            }
            self.load(|input| input.last() == Some(bound)).await?;
        }
    }

    fn take(&mut self, select: impl Fn(&[u8; 16]) -> bool) -> Vec<InputRange> {
        let mut ranges = Vec::new();
        for input in &mut self.list {
            while let Some(slice) = input.slices.front_mut() {
                let traces = &slice.input_rows.traces()[slice.at..];
                let end = slice.at + traces.partition_point(&select);
                if end > slice.at {
                    let rows = slice.at..end;
                    ranges.push((Arc::clone(&slice.input_rows), vec![rows]));
                    slice.at = end;
                }
                if slice.at < slice.input_rows.rows() {
                    break;
                }
                input.slices.pop_front();
            }
        }
        ranges
    }

    /// Reads more rows of the selected inputs, unless they are at their end.
    async fn load(&mut self, select: impl Fn(&Input) -> bool) -> Result<(), BlockError> {
        let inputs = self.list.iter_mut().filter(|input| !input.finished() && select(input));
        let rows = self.rows;
        let reads = inputs.map(|input| input.load(rows));
        stream::iter(reads.collect::<Vec<_>>()).buffer_unordered(READS_AT_ONCE).try_collect().await
    }
}

impl Input {
    /// Whether the input is at its end. Some rows may not have been returned yet.
    fn finished(&self) -> bool {
        self.group >= self.scan.row_groups()
    }

    fn loaded(&self) -> usize {
        self.slices.iter().map(|slice| slice.input_rows.rows() - slice.at).sum()
    }

    /// The last trace id that was read.
    fn last(&self) -> Option<[u8; 16]> {
        self.slices.back().and_then(|slice| slice.input_rows.traces().last()).copied()
    }

    /// Reads more rows, if there are any.
    async fn load(&mut self, rows: usize) -> Result<(), BlockError> {
        while !self.finished() {
            let total = self.scan.rows(self.group);
            let left = total - self.row;
            // Avoids a tiny last read.
            let count = if left <= rows + rows / 2 { left } else { rows };
            let range = self.row..self.row + count;
            let loaded = match &self.loaded {
                Some(loaded) => Arc::clone(loaded),
                None if count == 0 => {
                    self.group += 1;
                    continue;
                }
                None => Arc::clone(self.loaded.insert(Arc::new(retry(|| self.scan.load(self.group)).await?))),
            };
            self.row += count;
            if self.row == total {
                (self.group, self.row, self.loaded) = (self.group + 1, 0, None);
            }
            let target = Arc::clone(&self.target);
            let input_rows = vivace_compute::run(move || InputRows::stored(loaded, range, &target)).await?;
            if self.last().zip(input_rows.traces().first()).is_some_and(|(last, first)| last > *first) {
                let reason = format!("rows of {} are not sorted by it", self.scan.path());
                return Err(BlockError::value(TRACE_ID, reason));
            }
            self.slices.push_back(LoadedRange { input_rows: Arc::new(input_rows), at: 0 });
            return Ok(());
        }
        Ok(())
    }
}
