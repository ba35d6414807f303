//! Blocks that a job reads only for some traces.
//! Owns: asking their filters, and opening those that may have a trace. Does not own: for which traces.

use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use vivace_block::{BlockReader, Probed};
use vivace_model::UnixNanos;
use vivace_model::reach::ReachRule;
use vivace_model::scan::TimeRange;
use vivace_proto::internal::{self, BlockRef, FarBlock, JobCosts, ScanBlock, SearchJobMetrics};

use super::scan_unit::{Block, ScanUnit, path_of};
use crate::panics::catch_panics;
use crate::{JobError, costs};

/// Trace ids, ascending.
pub(super) type TraceIds = Arc<[[u8; 16]]>;

/// The far blocks of a job.
#[derive(Debug)]
pub(crate) struct FarBlocks {
    pub(super) rule: ReachRule,
    blocks: Vec<FarBlock>,
    reader: Arc<BlockReader>,
    /// Blocks that are asked at the same time.
    concurrent: usize,
    reads: Mutex<Reads>,
}

/// What was read of far blocks.
#[derive(Debug, Default)]
struct Reads {
    filter_bytes: u64,
    filter_costs: Option<JobCosts>,
    opened: Vec<Arc<Block>>,
}

impl FarBlocks {
    pub(crate) fn new(far: internal::FarBlocks, reader: &Arc<BlockReader>, concurrent: usize) -> Self {
        let rule = ReachRule {
            long: Duration::from_nanos(far.long),
            slack_without_root: Duration::from_nanos(far.slack_without_root),
            arriving_since: UnixNanos(far.arriving_since),
        };
        Self { rule, blocks: far.blocks, reader: Arc::clone(reader), concurrent, reads: Mutex::default() }
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }

    /// The row groups that may contain any of the traces, of blocks with spans in the range; none: of all blocks.
    pub(super) async fn units(
        &self,
        ids: &TraceIds,
        range: Option<TimeRange>,
    ) -> Result<Vec<ScanUnit>, JobError> {
        let blocks: Vec<BlockRef> = self.within(range).collect();
        let opened = stream::iter(blocks).map(|block| self.open(block, ids));
        let opened: Vec<Option<Arc<Block>>> = opened.buffered(self.concurrent).boxed().try_collect().await?;
        Ok(opened.iter().flatten().flat_map(Block::units).collect())
    }

    /// The blocks with spans in the range; none: all.
    pub(super) fn within(&self, range: Option<TimeRange>) -> impl Iterator<Item = BlockRef> {
        let in_range = move |block: &&FarBlock| {
            range.as_ref().is_none_or(|range| block.start_min < range.end.0 && block.end_max >= range.start.0)
        };
        self.blocks.iter().filter(in_range).map(|far| far.block.clone().unwrap_or_default())
    }

    /// Those of the units that may contain any of the traces. The units of a block are neighbours.
    pub(super) async fn among(&self, units: &[ScanUnit], ids: &TraceIds) -> Result<Vec<ScanUnit>, JobError> {
        let mut kept = Vec::new();
        let mut last: Option<(&Arc<Block>, Vec<usize>)> = None;
        for unit in units {
            let ScanUnit::RowGroup(block, group) = unit else { continue };
            if last.as_ref().is_none_or(|(last, _)| !Arc::ptr_eq(last, block)) {
                last = Some((block, self.probe(block.file(), ids).await?));
            }
            if last.as_ref().is_some_and(|(_, groups)| groups.contains(group)) {
                kept.push(unit.clone());
            }
        }
        Ok(kept)
    }

    /// Adds what was read to the metrics.
    pub(super) fn count(&self, metrics: &mut SearchJobMetrics) {
        let reads = self.reads.lock();
        metrics.bytes_read += reads.filter_bytes;
        JobCosts::add(&mut metrics.costs, reads.filter_costs);
        reads.opened.iter().for_each(|block| block.count(metrics));
    }

    /// None if the block has none of the traces.
    async fn open(&self, block: BlockRef, ids: &TraceIds) -> Result<Option<Arc<Block>>, JobError> {
        let row_groups: Vec<u32> = self.probe(&block, ids).await?.iter().map(|group| *group as u32).collect();
        if row_groups.is_empty() {
            return Ok(None);
        }
        let block =
            Block::open(Arc::clone(&self.reader), ScanBlock { block: Some(block), row_groups }).await?;
        self.reads.lock().opened.push(Arc::clone(&block));
        Ok(Some(block))
    }

    async fn probe(&self, block: &BlockRef, ids: &TraceIds) -> Result<Vec<usize>, JobError> {
        let probe = async {
            let probed = self.reader.probe(&path_of(block)?, block.bytes, ids).await;
            probed.map_err(|error| JobError::of_block(&block.path, error))
        };
        let Probed { row_groups, bytes_read, costs, cpu } =
            catch_panics(|| block.path.clone(), Box::pin(probe)).await?;
        let mut reads = self.reads.lock();
        reads.filter_bytes += bytes_read;
        JobCosts::add(&mut reads.filter_costs, costs::of_block(costs, cpu));
        Ok(row_groups)
    }
}
