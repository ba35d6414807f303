//! Plans which partitions to query for one trace, and the jobs for each of them.
//! Pure: everything comes from a View, so that blocks and recent data belong to the same state of the ledger.

use std::collections::BTreeSet;
use std::sync::Arc;

use vivace_api::plan::AccessPath;
use vivace_digest::{Covered, SectionKind};
use vivace_ledger::{BlockMeta, PartitionState};
use vivace_model::{Partition, Sharding, TenantId};
use vivace_proto::internal::BlocksSource;
use vivace_proto::internal::trace_job::Source;
use vivace_spans::Excerpt;

use super::references::{block_ref, recent_source, with_indexes};
use crate::TraceRequest;
use crate::plan_report::{Amount, Usage};
use crate::view::PlannedPartition;

/// Digests of one job. If a querier cannot use them, it reads the filters of all their blocks.
const JOB_DIGESTS_MAX: usize = 4;

/// A query about one trace of one tenant.
#[derive(Clone, Debug)]
pub(crate) struct TraceQuery {
    pub(crate) tenant: TenantId,
    pub(crate) request: TraceRequest,
    /// What queriers are asked for.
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

    /// The blocks to look in. With `pruning`, those that cannot contain the trace id are left out.
    pub(crate) fn blocks(
        &self,
        state: &PartitionState,
        pruning: bool,
    ) -> impl Iterator<Item = Arc<BlockMeta>> {
        let blocks = state.blocks(&self.tenant, self.request.cropped());
        blocks.filter(move |block| !pruning || block.may_contain(&self.request.trace_id))
    }

    /// The jobs for one partition. The first is for recent data.
    pub(crate) fn jobs(
        &self,
        planned: &PlannedPartition,
        pruning: bool,
        job_blocks_max: usize,
    ) -> Vec<Source> {
        // Of a trace that is too large, the spans of the first blocks are returned.
        let (in_range, outside) = self
            .blocks(&planned.state, pruning)
            .filter(|block| planned.reads(block))
            .partition(|block| self.request.range.as_ref().is_none_or(|range| block.overlaps(range)));
        let in_range = planned.cover(SectionKind::TraceIds, in_range);
        let outside = planned.cover(SectionKind::TraceIds, outside);
        let unindexed = [in_range.rest, outside.rest].concat();

        let job = |covered: &[Covered], rest: &[Arc<BlockMeta>]| {
            let (blocks, indexes) = with_indexes(covered, rest, block_ref);
            Source::Blocks(BlocksSource { blocks, indexes })
        };

        let mut jobs = vec![Source::Recent(recent_source(planned))];
        jobs.extend(in_range.covered.chunks(JOB_DIGESTS_MAX).map(|covered| job(covered, &[])));
        jobs.extend(unindexed.chunks(job_blocks_max).map(|blocks| job(&[], blocks)));
        jobs.extend(outside.covered.chunks(JOB_DIGESTS_MAX).map(|covered| job(covered, &[])));
        jobs
    }
}

/// What the jobs of a lookup read.
pub(crate) fn usage_of(jobs: &[Source]) -> Usage {
    let mut usage = Usage::default();
    for job in jobs {
        let (path, blocks) = match job {
            Source::Recent(_) => (AccessPath::Recent, 0),
            Source::Blocks(source) if source.indexes.is_empty() => {
                (AccessPath::BloomFilters, source.blocks.len())
            }
            Source::Blocks(_) => (AccessPath::TraceIdIndex, 0),
        };
        usage.add(path, Amount { jobs: 1, blocks: blocks as u64, ..Amount::default() });
    }
    usage
}
