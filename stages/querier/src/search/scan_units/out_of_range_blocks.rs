//! Blocks outside the time range of a search, which a job reads only for some traces.
//! Owns: opening those that may have a trace. Does not own: for which traces.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use vivace_block::BlockReader;
use vivace_memory::Governor;
use vivace_model::UnixNanos;
use vivace_model::reach::ReachRule;
use vivace_model::scan::TimeRange;
use vivace_proto::internal::{self, BlockRef, OutOfRangeBlock, ScanBlock, SearchJobMetrics};

use super::trace_filters::{TraceFilters, TraceIds};
use super::trace_index::{IndexedRowGroups, TraceIndexes};
use super::unit::{Block, ScanUnit};
use crate::JobError;

/// The out-of-range blocks of a job.
#[derive(Debug)]
pub(crate) struct OutOfRangeBlocks {
    pub(crate) rule: ReachRule,
    blocks: Vec<OutOfRangeBlock>,
    reader: Arc<BlockReader>,
    memory: Arc<Governor>,
    /// Blocks that are probed concurrently.
    concurrent: usize,
    indexes: TraceIndexes,
    filters: TraceFilters,
    opened: Mutex<Vec<Arc<Block>>>,
    skipped_traces: AtomicBool,
}

impl OutOfRangeBlocks {
    pub(crate) fn new(
        out_of_range: internal::OutOfRangeBlocks,
        reader: &Arc<BlockReader>,
        memory: &Arc<Governor>,
        concurrent: usize,
    ) -> Self {
        let rule = ReachRule {
            long: Duration::from_nanos(out_of_range.long),
            slack_without_root: Duration::from_nanos(out_of_range.slack_without_root),
            arriving_since: UnixNanos(out_of_range.arriving_since),
        };
        let block = |number: usize| out_of_range.blocks.get(number)?.block.as_ref();
        let row_groups_max = out_of_range.row_groups_max.map_or(usize::MAX, |most| most as usize);
        let indexes = TraceIndexes::new(reader, memory, out_of_range.indexes, block)
            .with_row_groups_max(row_groups_max);

        Self {
            rule,
            blocks: out_of_range.blocks,
            reader: Arc::clone(reader),
            memory: Arc::clone(memory),
            concurrent,
            indexes,
            filters: TraceFilters::new(Arc::clone(reader), Arc::clone(memory)),
            opened: Mutex::default(),
            skipped_traces: false.into(),
        }
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.blocks.is_empty()
    }

    /// The row groups that may contain any of the traces, of blocks with spans in the range; none: of all blocks.
    pub(crate) async fn units(
        &self,
        ids: &TraceIds,
        range: Option<TimeRange>,
    ) -> Result<Vec<ScanUnit>, JobError> {
        let mut blocks: Vec<BlockRef> = self.within(range).collect();
        let mut indexed = self.indexes.row_groups(&blocks, ids).await?;

        // Smaller indexes still name the row groups of an endless trace, so the lookup is repeated without it.
        let followed = self.followed(ids);
        if followed.is_empty() {
            return Ok(Vec::new());
        }
        if followed.len() < ids.len() {
            indexed = self.indexes.row_groups(&blocks, &followed).await?;
        }

        // Blocks that need no read must not count towards those that are read concurrently.
        blocks.retain(|block| !indexed.get(&block.path).is_some_and(Vec::is_empty));

        let opened = stream::iter(blocks).map(|block| self.open(block, &followed, &indexed));
        let opened: Vec<Option<Arc<Block>>> = opened.buffered(self.concurrent).boxed().try_collect().await?;
        Ok(opened.iter().flatten().flat_map(Block::units).collect())
    }

    /// Those of the traces that [`Self::units`] has not given up, because they are in too many row groups.
    pub(crate) fn followed(&self, ids: &TraceIds) -> TraceIds {
        self.indexes.retained(ids)
    }

    /// The blocks with spans in the range; none: all.
    pub(crate) fn within(&self, range: Option<TimeRange>) -> impl Iterator<Item = BlockRef> {
        let in_range = move |block: &&OutOfRangeBlock| {
            range.as_ref().is_none_or(|range| block.start_min < range.end.0 && block.end_max >= range.start.0)
        };
        self.blocks.iter().filter(in_range).map(|out_of_range| out_of_range.block.clone().unwrap_or_default())
    }

    /// Whether an index of trace ids answers for the block.
    pub(crate) fn has_index(&self, block: &BlockRef) -> bool {
        self.indexes.covers(block)
    }

    /// Notes that some traces were not looked for, so that the answer is marked as partial.
    pub(crate) fn skip_traces(&self) {
        self.skipped_traces.store(true, Ordering::Relaxed);
    }

    /// Adds what was read to the metrics.
    pub(crate) fn count(&self, metrics: &mut SearchJobMetrics) {
        metrics.far_traces_skipped |= self.skipped_traces.load(Ordering::Relaxed);
        metrics.has_unjoined_trace |= self.indexes.has_left_out();
        self.indexes.count(&mut metrics.bytes_read, &mut metrics.costs);
        self.filters.count(metrics);
        for block in &*self.opened.lock() {
            block.count(metrics);
        }
    }

    /// None if the block has none of the traces.
    async fn open(
        &self,
        block: BlockRef,
        ids: &TraceIds,
        indexed: &IndexedRowGroups,
    ) -> Result<Option<Arc<Block>>, JobError> {
        let row_groups = match indexed.get(&block.path) {
            Some(known) => known.clone(),
            None => self.filters.probe(&block, ids).await?,
        };
        let row_groups: Vec<u32> = row_groups.into_iter().map(|group| group as u32).collect();
        if row_groups.is_empty() {
            return Ok(None);
        }

        let requested = ScanBlock { block: Some(block), row_groups };
        let block = Block::open(Arc::clone(&self.reader), Arc::clone(&self.memory), requested).await?;
        self.opened.lock().push(Arc::clone(&block));
        Ok(Some(block))
    }
}
