//! Plans which partitions to query for one trace, and the jobs for each of them.
//! Pure: everything comes from a View, so that blocks and recent data belong to the same state of the ledger.

use std::collections::BTreeSet;

use vivace_ledger::BlockMeta;
use vivace_model::{Partition, Sharding, TenantId};
use vivace_proto::internal::trace_job::Source;
use vivace_proto::internal::{BlockRef, BlocksSource, RecentSource};
use vivace_spans::Excerpt;

use crate::TraceRequest;
use crate::view::PlannedPartition;

/// A query about one trace of one tenant.
#[derive(Clone, Debug)]
pub(crate) struct TraceQuery {
    pub(crate) tenant: TenantId,
    pub(crate) request: TraceRequest,
    /// What queriers are asked for. Older ones send more.
    pub(crate) excerpt: Excerpt,
}

impl TraceQuery {
    /// The partitions that the trace hashes to, one for each sharding of the tenant. Blocks with an unknown sharding
    /// may have it in any partition.
    pub(crate) fn partitions(&self, shardings: &BTreeSet<Sharding>) -> BTreeSet<Partition> {
        shardings
            .iter()
            .filter_map(|sharding| sharding.partition_of(&self.tenant, &self.request.trace_id))
            .collect()
    }

    /// The jobs for one partition. With `pruning`, blocks that cannot contain the trace id are left out.
    pub(crate) fn jobs(
        &self,
        planned: &PlannedPartition,
        pruning: bool,
        job_blocks_max: usize,
    ) -> Vec<Source> {
        let state = &planned.state;
        let mut blocks: Vec<_> = state
            .blocks(&self.tenant, self.request.cropped())
            .filter(|block| !pruning || block.may_contain(&self.request.trace_id))
            .filter(|block| planned.reads(block))
            .collect();
        // Of a trace that is too large, the spans of the first blocks are returned.
        blocks.sort_by_key(|block| self.request.range.as_ref().is_some_and(|range| !block.overlaps(range)));
        let blocks: Vec<_> = blocks.iter().map(|block| block_ref(block)).collect();
        let recent = Source::Recent(recent_source(planned));
        let blocks = blocks
            .chunks(job_blocks_max)
            .map(|chunk| Source::Blocks(BlocksSource { blocks: chunk.to_vec() }));
        [recent].into_iter().chain(blocks).collect()
    }
}

/// The recent data of a partition: all records after its blocks.
pub(crate) fn recent_source(PlannedPartition { state, log_only, .. }: &PlannedPartition) -> RecentSource {
    RecentSource {
        partition: state.partition().0,
        from_offset: state.end().0,
        log_only: *log_only,
        incarnation: Some(state.incarnation()),
    }
}

pub(crate) fn block_ref(block: &BlockMeta) -> BlockRef {
    BlockRef { path: block.path().to_string(), bytes: block.bytes, rows: block.rows }
}
