//! How jobs name blocks, their indexes of trace ids, and recent data.

use std::sync::Arc;

use vivace_digest::{Cover, Covered, SectionKind};
use vivace_ledger::BlockMeta;
use vivace_model::nanos;
use vivace_model::reach::ReachRule;
use vivace_proto::internal::{
    BlockRef, OutOfRangeBlock, OutOfRangeBlocks, RecentSource, ScanBlock, TraceIdIndex,
};

use crate::view::PlannedPartition;

pub(crate) fn block_ref(block: &BlockMeta) -> BlockRef {
    BlockRef { path: block.path().to_string(), bytes: block.bytes, rows: block.rows }
}

/// All row groups of the blocks.
pub(super) fn whole_blocks(blocks: &[Arc<BlockMeta>]) -> Vec<ScanBlock> {
    blocks.iter().map(|block| ScanBlock { block: Some(block_ref(block)), row_groups: Vec::new() }).collect()
}

/// The recent data of a partition: all records after its blocks that the log still has.
pub(crate) fn recent_source(partition: &PlannedPartition) -> RecentSource {
    let state = &partition.state;
    RecentSource {
        partition: state.partition().0,
        from_offset: partition.after_loss.unwrap_or(state.end()).0,
        // An owner answers only from the boundaries of its segments.
        log_only: partition.log_only || partition.after_loss.is_some(),
        incarnation: Some(state.incarnation()),
    }
}

/// Blocks that a job opens only for some traces.
pub(super) fn out_of_range_blocks(
    partition: &PlannedPartition,
    blocks: &[Arc<BlockMeta>],
    rule: &ReachRule,
) -> OutOfRangeBlocks {
    let Cover { covered, rest } = partition.cover(SectionKind::TraceIds, blocks.to_vec());
    let (blocks, indexes) = with_indexes(&covered, &rest, |block| OutOfRangeBlock {
        block: Some(block_ref(block)),
        start_min: block.start_min.0,
        end_max: block.end_max.0,
    });

    OutOfRangeBlocks {
        blocks,
        indexes,
        long: nanos(rule.long),
        slack_without_root: nanos(rule.slack_without_root),
        arriving_since: rule.arriving_since.0,
        row_groups_max: None,
    }
}

/// A message for each of the blocks, and the indexes of trace ids that refer to this list.
pub(super) fn with_indexes<M>(
    covered: &[Covered],
    rest: &[Arc<BlockMeta>],
    message: impl Fn(&BlockMeta) -> M,
) -> (Vec<M>, Vec<TraceIdIndex>) {
    let mut list: Vec<M> = rest.iter().map(|block| message(block)).collect();
    let mut indexes = Vec::new();

    for Covered { section, blocks, .. } in covered {
        indexes.push(TraceIdIndex {
            section: Some(section.clone()),
            blocks: (list.len() as u32..).take(blocks.len()).collect(),
            positions: blocks.iter().map(|(position, _)| *position).collect(),
        });
        list.extend(blocks.iter().map(|(_, block)| message(block)));
    }

    (list, indexes)
}
