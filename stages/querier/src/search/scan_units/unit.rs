//! The units that a search reads: row groups of blocks, and batches of recent data.
//! Owns: one interface for both. Does not own: which units and columns are read.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use arrow::array::{RecordBatch, UInt32Array};
use arrow::compute::take_record_batch;
use futures::{StreamExt, TryStreamExt, stream};
use vivace_block::{BlockError, BlockReader, BlockScan, PinnedGroup};
use vivace_memory::Governor;
use vivace_model::reach::Extent;
use vivace_model::scan::{Condition, Projection, TimeRange, TraceRuns};
use vivace_model::{IndirectSort, UnixNanos, WorkBudget};
use vivace_proto::internal::{BlockRef, JobCosts, ScanBlock, SearchJobMetrics};
use vivace_spans::trace_extents;
use vivace_traceql_evaluation::EvalError;

use super::tag_names;
use super::trace_filters::{TraceFilters, TraceIds, path_of};
use crate::compute::compute_over;
use crate::job_memory::{ReadBytes, ScanPermit};
use crate::panics::catch_panics;
use crate::{JobError, costs};

/// An open block.
#[derive(Debug)]
pub(crate) struct Block {
    file: BlockRef,
    scan: BlockScan,
    filters: TraceFilters,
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

/// Keeps the metadata of a row group in memory, and the bytes that were read ahead. Recent data needs neither.
#[derive(Clone, Debug)]
pub(crate) struct PinnedUnit(Option<(Arc<Block>, PinnedGroup)>);

impl PinnedUnit {
    /// The bytes of the columns' pages, compressed and decompressed.
    pub(crate) fn stored_bytes(&self, projection: &Projection) -> Result<usize, JobError> {
        let Some((block, group)) = &self.0 else { return Ok(0) };
        group.stored_bytes(projection).map_err(|error| block.failed(error))
    }

    /// A lower bound of the traces that this many rows of the unit belong to.
    pub(crate) fn traces_min(&self, rows: usize) -> Result<usize, JobError> {
        let Some((block, group)) = &self.0 else { return Ok(0) };
        let trace_rows_max = group.trace_rows_max().map_err(|error| block.failed(error))?;
        Ok(rows.checked_div(trace_rows_max).unwrap_or(0))
    }

    /// Reads the bytes of several projections together, for some rows or all, and if asked for all trace ids.
    pub(crate) async fn prefetch(
        &self,
        projections: &[&Projection],
        with_trace_ids: bool,
        rows: Option<&[Range<usize>]>,
    ) -> Result<(), JobError> {
        let Some((block, group)) = &self.0 else { return Ok(()) };
        group.prefetch(projections, with_trace_ids, rows).await.map_err(|error| block.failed(error))
    }
}

impl Block {
    pub(crate) async fn open(
        reader: Arc<BlockReader>,
        memory: Arc<Governor>,
        requested: ScanBlock,
    ) -> Result<Arc<Self>, JobError> {
        let path = requested.block.as_ref().map_or_else(String::new, |block| block.path.clone());
        catch_panics(|| path.clone(), Box::pin(Self::open_checked(reader, memory, requested))).await
    }

    async fn open_checked(
        reader: Arc<BlockReader>,
        memory: Arc<Governor>,
        requested: ScanBlock,
    ) -> Result<Arc<Self>, JobError> {
        let block = requested.block.ok_or_else(|| JobError::Invalid("a block is not named".into()))?;
        let scan = reader.open(&path_of(&block)?, block.bytes).await;
        let scan = scan.map_err(|error| JobError::of_block(&block.path, error))?;

        let group_count = scan.row_groups();
        let mut groups: Vec<usize> = requested.row_groups.into_iter().map(|group| group as usize).collect();
        if groups.is_empty() {
            groups = (0..group_count).collect();
        }
        if let Some(group) = groups.iter().find(|group| **group >= group_count) {
            return Err(JobError::Invalid(format!("block {} has no row group {group}", block.path)));
        }

        groups.sort_unstable();
        groups.dedup();

        let filters = TraceFilters::new(reader, memory);
        Ok(Arc::new(Self { file: block, scan, filters, groups, inspected: AtomicBool::new(false) }))
    }

    pub(crate) fn units(self: &Arc<Self>) -> impl Iterator<Item = ScanUnit> + use<> {
        let block = Arc::clone(self);
        let groups = block.groups.clone();
        groups.into_iter().map(move |group| ScanUnit::RowGroup(Arc::clone(&block), group))
    }

    /// Identifies the block among the open ones.
    fn key(self: &Arc<Self>) -> usize {
        Arc::as_ptr(self).addr()
    }

    /// Adds the block and its reads to the metrics.
    pub(crate) fn count(&self, metrics: &mut SearchJobMetrics) {
        metrics.blocks_inspected += 1;
        if !self.inspected.load(Ordering::Relaxed) {
            metrics.blocks_skipped += 1;
        }

        metrics.bytes_read += self.scan.stats().bytes;
        self.filters.count(metrics);
        JobCosts::add(&mut metrics.costs, costs::of_block(self.scan.stats()));
    }

    fn failed(&self, error: BlockError) -> JobError {
        JobError::of_block(&self.file.path, error)
    }
}

impl ScanUnit {
    /// The name in error messages.
    pub(crate) fn name(&self) -> String {
        match self {
            Self::RowGroup(block, group) => format!("row group {group} of block {}", block.file.path),
            Self::Recent(..) => "recent data".into(),
        }
    }

    pub(crate) async fn pin(&self) -> Result<PinnedUnit, JobError> {
        let Self::RowGroup(block, group) = self else { return Ok(PinnedUnit(None)) };
        let pinned = block.scan.pin(*group).await.map_err(|error| block.failed(error))?;
        Ok(PinnedUnit(Some((Arc::clone(block), pinned))))
    }

    pub(crate) fn rows(&self) -> usize {
        match self {
            Self::RowGroup(block, group) => block.scan.rows(*group),
            Self::Recent(batch, _) => batch.num_rows(),
        }
    }

    /// Identifies the unit's block; none for recent data.
    pub(crate) fn block_key(&self) -> Option<usize> {
        let Self::RowGroup(block, _) = self else { return None };
        Some(block.key())
    }

    /// Its file, and its number there; none for recent data.
    pub(crate) fn row_group(&self) -> Option<(&BlockRef, usize)> {
        let Self::RowGroup(block, group) = self else { return None };
        Some((&block.file, *group))
    }

    /// Whether its metadata show that the root of each trace is in its block.
    pub(crate) async fn has_all_roots(&self) -> Result<bool, JobError> {
        let Self::RowGroup(block, group) = self else { return Ok(false) };
        block.scan.has_all_roots(*group).await.map_err(|error| block.failed(error))
    }

    /// Whether a row may meet the condition. False only if that is certain.
    pub(crate) async fn may_match(&self, condition: &Condition) -> Result<bool, JobError> {
        let Self::RowGroup(block, group) = self else { return Ok(true) };
        block.scan.may_match(*group, condition).await.map_err(|error| block.failed(error))
    }

    /// Ascending ranges that include all rows that meet the condition; none if any row may.
    pub(crate) async fn candidate_rows(
        &self,
        condition: &Condition,
    ) -> Result<Option<Vec<Range<usize>>>, JobError> {
        let Self::RowGroup(block, group) = self else { return Ok(None) };
        block.scan.candidate_rows(*group, condition).await.map_err(|error| block.failed(error))
    }

    /// The earliest and the latest start of its spans; none if unknown.
    pub(crate) fn start_bounds(&self) -> Option<(UnixNanos, UnixNanos)> {
        let Self::RowGroup(block, group) = self else { return None };
        block.scan.start_bounds(*group)
    }

    /// An upper bound of the starts of the unit's spans.
    pub(crate) fn latest_start(&self) -> UnixNanos {
        self.start_bounds().map_or(UnixNanos(u64::MAX), |(_, last)| last)
    }

    /// Whether a span may have started in the range. False only if that is certain.
    pub(crate) fn may_start_in(&self, range: &TimeRange) -> bool {
        self.start_bounds().is_none_or(|(first, last)| range.start <= last && first < range.end)
    }

    /// Whether a span may have run during the range. False only if that is certain.
    pub(crate) fn may_run_during(&self, range: &TimeRange) -> bool {
        let Self::RowGroup(block, group) = self else { return true };
        let longest_span = block.scan.longest(*group).unwrap_or(Duration::MAX);
        self.may_start_in(&(range.start.before(longest_span)..range.end))
    }

    /// Whether all spans are known to start in the time range.
    pub(crate) fn lies_in(&self, range: &TimeRange) -> bool {
        self.start_bounds().is_some_and(|(first, last)| range.contains(&first) && range.contains(&last))
    }

    /// Bounds of the first start and the last end of the unit's spans, in Unix nanoseconds. None if unknown.
    pub(crate) fn time_bounds(&self) -> Option<(u64, u64)> {
        let Self::RowGroup(block, group) = self else { return None };
        let (first, last) = block.scan.start_bounds(*group)?;
        let longest_span = block.scan.longest(*group)?;
        Some((first.0, last.after(longest_span).0))
    }

    /// Whether it is a row group of a block that is divided by time, and not by trace id.
    pub(crate) fn is_slice_of_time(&self) -> bool {
        matches!(self, Self::RowGroup(block, _) if block.scan.has_time_slices())
    }

    pub(crate) const fn is_recent(&self) -> bool {
        matches!(self, Self::Recent(..))
    }

    pub(crate) async fn runs(&self) -> Result<Arc<TraceRuns>, JobError> {
        match self {
            Self::RowGroup(block, group) => {
                block.scan.runs(*group).await.map_err(|error| block.failed(error))
            }
            Self::Recent(_, runs) => Ok(Arc::clone(runs)),
        }
    }

    /// When its traces ran, by their numbers in `runs`.
    pub(crate) async fn extents(
        &self,
        runs: &Arc<TraceRuns>,
        budget: &WorkBudget,
    ) -> Result<Arc<[Extent]>, JobError> {
        match self {
            Self::RowGroup(block, group) => {
                block.scan.extents(*group, runs).await.map_err(|error| block.failed(error))
            }
            Self::Recent(batch, _) => {
                let batch = batch.clone();
                let runs = Arc::clone(runs);
                let extents = move || {
                    let extents = trace_extents(&batch, &runs);
                    Ok(extents.map_err(|error| EvalError::Batch(error.to_string()))?.into())
                };
                compute_over(budget, self.rows(), extents).await
            }
        }
    }

    /// The names of the projection's attributes, as one row that has them all; none if its rows have to be read.
    pub(crate) async fn attribute_names(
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
    pub(crate) async fn read_bytes(
        &self,
        projection: &Projection,
        rows: Option<usize>,
    ) -> Result<ReadBytes, JobError> {
        let Self::RowGroup(block, group) = self else { return Ok(ReadBytes::default()) };

        let failed = |error| block.failed(error);
        let estimated = block.scan.columns_bytes(*group, projection).await.map_err(failed)?;
        let certain = block.scan.item_bytes(*group, projection).await.map_err(failed)?;

        let Some(rows) = rows else { return Ok(ReadBytes { estimated, certain }) };
        let all_rows = self.rows().max(1) as u128;
        let of_rows = |bytes: usize| (bytes as u128 * rows as u128 / all_rows) as usize;
        Ok(ReadBytes { estimated: of_rows(estimated), certain: of_rows(certain) })
    }

    /// As [`Self::columns`], and charges their memory to the permit. That of recent data is reserved already.
    pub(crate) async fn read(
        &self,
        projection: &Projection,
        rows: Option<&[Range<usize>]>,
        permit: &ScanPermit,
    ) -> Result<RecordBatch, JobError> {
        let batch = self.columns(projection, rows).await?;
        if !self.is_recent() {
            permit.track(&batch);
        }
        Ok(batch)
    }

    /// Columns of all rows, or of those in ranges that ascend and do not overlap.
    pub(crate) async fn columns(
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

/// Sorts units by their latest start before `end`; recent data stays in front. Among units that reach `end`, the
/// shortest come first: they have most of the newest traces.
pub(crate) fn sort_newest_first(units: &mut [ScanUnit], end: UnixNanos) {
    // Recent data has no bounds, and `None` comes first.
    units.indirect_sort_by_key(|unit| {
        let (first, last) = unit.start_bounds()?;
        Some(Reverse((last.min(end), first)))
    });
}

/// For each unit: whether it may contain any of the traces, by its filter. `concurrent` blocks are asked at the same
/// time, each once.
pub(crate) async fn may_contain(
    units: &[ScanUnit],
    ids: &TraceIds,
    concurrent: usize,
) -> Result<Vec<bool>, JobError> {
    let blocks = if ids.is_empty() { Vec::new() } else { distinct_blocks(units) };

    let ids = Arc::clone(ids);
    let probes = stream::iter(blocks).map(move |block| probe(block, Arc::clone(&ids)));
    let groups_by_block: HashMap<_, _> = probes.buffered(concurrent).boxed().try_collect().await?;

    let may_contain = |unit: &ScanUnit| match unit {
        ScanUnit::RowGroup(block, group) => {
            groups_by_block.get(&block.key()).is_some_and(|groups| groups.contains(group))
        }
        ScanUnit::Recent(..) => true,
    };
    Ok(units.iter().map(may_contain).collect())
}

fn distinct_blocks(units: &[ScanUnit]) -> Vec<Arc<Block>> {
    let mut blocks = Vec::new();
    let mut seen = HashSet::new();
    for unit in units {
        if let ScanUnit::RowGroup(block, _) = unit
            && seen.insert(block.key())
        {
            blocks.push(Arc::clone(block));
        }
    }
    blocks
}

/// The key of a block, and those of its row groups that may contain any of the traces.
async fn probe(block: Arc<Block>, ids: TraceIds) -> Result<(usize, BTreeSet<usize>), JobError> {
    let groups = block.filters.probe(&block.file, &ids).await?;
    Ok((block.key(), BTreeSet::from_iter(groups)))
}
