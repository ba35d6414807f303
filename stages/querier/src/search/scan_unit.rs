//! The units that a search reads: row groups of blocks, and batches of recent data.
//! Owns: one interface for both. Does not own: which units and columns are read.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use arrow::array::{RecordBatch, UInt32Array};
use arrow::compute::take_record_batch;
use object_store::path::Path;
use vivace_block::{BlockError, BlockReader, BlockScan, trace_extents};
use vivace_model::reach::Extent;
use vivace_model::scan::{Condition, Projection, TimeRange, TraceRuns};
use vivace_model::{TraceId, UnixNanos, WorkBudget};
use vivace_proto::internal::{BlockRef, JobCosts, ScanBlock, SearchJobMetrics};
use vivace_traceql::EvalError;

use super::tag_names;
use crate::compute::compute_over;
use crate::panics::catch_panics;
use crate::{JobError, costs};

/// An open block.
#[derive(Debug)]
pub(crate) struct Block {
    file: BlockRef,
    scan: BlockScan,
    /// The row groups that the job covers.
    groups: Vec<usize>,
    /// Whether any of them was read.
    inspected: AtomicBool,
}

/// Spans that are read at once, sorted by trace and start.
#[derive(Clone, Debug)]
pub(crate) enum ScanUnit {
    /// A row group.
    RowGroup(Arc<Block>, usize),
    /// Recent data.
    Recent(RecordBatch, Arc<TraceRuns>),
}

impl ScanUnit {
    /// The name in error messages.
    pub(super) fn name(&self) -> String {
        match self {
            Self::RowGroup(block, group) => format!("row group {group} of block {}", block.file.path),
            Self::Recent(..) => "recent data".into(),
        }
    }
}

impl Block {
    pub(super) async fn open(reader: Arc<BlockReader>, requested: ScanBlock) -> Result<Arc<Self>, JobError> {
        let path = requested.block.as_ref().map_or_else(String::new, |block| block.path.clone());
        catch_panics(|| path.clone(), Box::pin(Self::open_checked(reader, requested))).await
    }

    async fn open_checked(reader: Arc<BlockReader>, requested: ScanBlock) -> Result<Arc<Self>, JobError> {
        let block = requested.block.ok_or_else(|| JobError::Invalid("a block is not named".into()))?;
        let scan = reader.open(&path_of(&block)?, block.bytes).await;
        let scan = scan.map_err(|error| JobError::of_block(&block.path, error))?;
        let all = scan.row_groups();
        let mut groups: Vec<usize> = requested.row_groups.into_iter().map(|group| group as usize).collect();
        if groups.is_empty() {
            groups = (0..all).collect();
        }
        if let Some(group) = groups.iter().find(|group| **group >= all) {
            return Err(JobError::Invalid(format!("block {} has no row group {group}", block.path)));
        }
        groups.sort_unstable();
        groups.dedup();
        Ok(Arc::new(Self { file: block, scan, groups, inspected: AtomicBool::new(false) }))
    }

    pub(super) const fn file(&self) -> &BlockRef {
        &self.file
    }

    pub(super) fn units(self: &Arc<Self>) -> impl Iterator<Item = ScanUnit> + use<> {
        let block = Arc::clone(self);
        let groups = block.groups.clone();
        groups.into_iter().map(move |group| ScanUnit::RowGroup(Arc::clone(&block), group))
    }

    /// The row groups of the job that may contain the trace.
    pub(super) async fn may_contain(&self, id: &[u8; 16]) -> Result<Vec<usize>, JobError> {
        let found = self.scan.may_contain(&TraceId::from_bytes(*id)).await;
        let mut groups = found.map_err(|error| self.failed(error))?;
        groups.retain(|group| self.groups.contains(group));
        Ok(groups)
    }

    /// Adds the block and its reads to the metrics.
    pub(super) fn count(&self, metrics: &mut SearchJobMetrics) {
        metrics.blocks_inspected += 1;
        metrics.blocks_skipped += u64::from(!self.inspected.load(Ordering::Relaxed));
        metrics.bytes_read += self.scan.bytes_read();
        JobCosts::add(&mut metrics.costs, costs::of_block(self.scan.costs(), self.scan.cpu()));
    }

    fn failed(&self, error: BlockError) -> JobError {
        JobError::of_block(&self.file.path, error)
    }
}

impl ScanUnit {
    pub(super) fn rows(&self) -> usize {
        match self {
            Self::RowGroup(block, group) => block.scan.rows(*group),
            Self::Recent(batch, _) => batch.num_rows(),
        }
    }

    /// Whether a row may meet the condition and start in the time range. False only if that is certain.
    pub(super) async fn may_match(
        &self,
        condition: &Condition,
        range: Option<&TimeRange>,
    ) -> Result<bool, JobError> {
        match self {
            Self::RowGroup(block, group) => {
                let known = block.scan.may_match(*group, condition, range).await;
                known.map_err(|error| block.failed(error))
            }
            Self::Recent(..) => Ok(true),
        }
    }

    /// When those of its spans may have started that ran during the range.
    pub(super) fn starts_for(&self, range: &TimeRange) -> TimeRange {
        let longest = match self {
            Self::RowGroup(block, group) => block.scan.longest(*group),
            Self::Recent(..) => None,
        };
        range.start.before(longest.unwrap_or(Duration::MAX))..range.end
    }

    /// Whether a span may have run during the range. False only if that is certain.
    pub(super) async fn may_run_during(&self, range: &TimeRange) -> Result<bool, JobError> {
        self.may_match(&Condition::Always, Some(&self.starts_for(range))).await
    }

    /// Whether all spans are known to start in the time range.
    pub(super) fn lies_in(&self, range: &TimeRange) -> bool {
        let Self::RowGroup(block, group) = self else { return false };
        let bounds: Option<(UnixNanos, UnixNanos)> = block.scan.start_bounds(*group);
        bounds.is_some_and(|(first, last)| range.contains(&first) && range.contains(&last))
    }

    /// Whether all spans are known to start before `time`.
    pub(super) fn starts_before(&self, time: UnixNanos) -> bool {
        let Self::RowGroup(block, group) = self else { return false };
        block.scan.start_bounds(*group).is_some_and(|(_, last)| last < time)
    }

    /// No span starts before the first of these times or ends after the second; Unix nanoseconds. None if unknown.
    pub(super) fn time_bounds(&self) -> Option<(u64, u64)> {
        let Self::RowGroup(block, group) = self else { return None };
        let (first, last) = block.scan.start_bounds(*group)?;
        Some((first.0, last.after(block.scan.longest(*group)?).0))
    }

    pub(super) const fn is_recent(&self) -> bool {
        matches!(self, Self::Recent(..))
    }

    pub(super) async fn runs(&self) -> Result<Arc<TraceRuns>, JobError> {
        match self {
            Self::RowGroup(block, group) => {
                block.scan.runs(*group).await.map_err(|error| block.failed(error))
            }
            Self::Recent(_, runs) => Ok(Arc::clone(runs)),
        }
    }

    /// When its traces ran, by their numbers in `runs`.
    pub(super) async fn extents(
        &self,
        runs: &Arc<TraceRuns>,
        budget: &WorkBudget,
    ) -> Result<Arc<[Extent]>, JobError> {
        match self {
            Self::RowGroup(block, group) => {
                block.scan.extents(*group, runs).await.map_err(|error| block.failed(error))
            }
            Self::Recent(batch, _) => {
                let (batch, runs) = (batch.clone(), Arc::clone(runs));
                let extents = move || {
                    let extents = trace_extents(&batch, &runs);
                    Ok(extents.map_err(|error| EvalError::Batch(error.to_string()))?.into())
                };
                compute_over(budget, self.rows(), extents).await
            }
        }
    }

    /// The names of the projection's attributes, as one row that has them all; none if only the rows of the unit tell.
    pub(super) async fn attribute_names(
        &self,
        projection: &Projection,
    ) -> Result<Option<RecordBatch>, JobError> {
        let Self::RowGroup(block, group) = self else { return Ok(None) };
        let names = block.scan.attribute_names(*group, projection).await;
        let Some(names) = names.map_err(|error| block.failed(error))? else { return Ok(None) };
        block.inspected.store(true, Ordering::Relaxed);
        let row = tag_names::row(names);
        Ok(Some(row.map_err(|error| EvalError::Batch(error.to_string()))?))
    }

    /// Approximate memory for reading these columns, of `rows` rows or of all. 0 for recent data: it is in memory.
    pub(super) fn read_bytes(&self, projection: &Projection, rows: Option<usize>) -> usize {
        let Self::RowGroup(block, group) = self else { return 0 };
        let (bytes, all) = (block.scan.columns_bytes(*group, projection), self.rows().max(1));
        rows.map_or(bytes, |rows| (bytes as u128 * rows as u128 / all as u128) as usize)
    }

    /// Columns of all rows, or of those in ranges that ascend and do not overlap.
    pub(super) async fn columns(
        &self,
        projection: &Projection,
        rows: Option<&[Range<usize>]>,
    ) -> Result<RecordBatch, JobError> {
        match (self, rows) {
            (Self::RowGroup(block, group), rows) => {
                block.inspected.store(true, Ordering::Relaxed);
                let read = block.scan.columns(*group, projection, rows).await;
                read.map_err(|error| block.failed(error))
            }
            (Self::Recent(batch, _), None) => Ok(batch.clone()),
            (Self::Recent(batch, _), Some([one])) => Ok(batch.slice(one.start, one.len())),
            (Self::Recent(batch, _), Some(rows)) => {
                let rows = rows.iter().flat_map(|range| range.start as u32..range.end as u32);
                let taken = take_record_batch(batch, &UInt32Array::from_iter_values(rows));
                taken.map_err(|error| EvalError::Batch(error.to_string()).into())
            }
        }
    }
}

/// Where the file of a block is.
pub(super) fn path_of(block: &BlockRef) -> Result<Path, JobError> {
    Path::parse(&block.path)
        .map_err(|error| JobError::Invalid(format!("block path {:?}: {error}", block.path)))
}

/// Merges adjacent ranges; they must ascend.
pub(super) fn merge_ranges(parts: impl IntoIterator<Item = Range<usize>>) -> Vec<Range<usize>> {
    let mut ranges: Vec<Range<usize>> = Vec::new();
    for part in parts.into_iter().filter(|part| !part.is_empty()) {
        match ranges.last_mut() {
            Some(last) if last.end == part.start => last.end = part.end,
            _ => ranges.push(part),
        }
    }
    ranges
}
