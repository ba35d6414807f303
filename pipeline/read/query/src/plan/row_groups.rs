//! The row groups that indexes have left of blocks.
//! Guarantee: the blocks of a digest that a querier's answer does not name are scanned whole.

use std::collections::HashMap;

use vivace_digest::Covered;
use vivace_ledger::BlockMeta;
use vivace_model::BlockId;
use vivace_proto::internal::{RemainingRowGroups, ScanBlock};

use super::references::block_ref;
use super::scope::ROW_GROUP_ROWS;

/// A condition is rare if at most this many row groups of a partition may meet it, and one for two blocks.
const RARE_ROW_GROUPS_MAX: usize = 256;

/// The row groups in which a row may meet the condition. A block that is not named may have such rows anywhere.
#[derive(Debug, Default)]
pub(super) struct RowGroups(HashMap<BlockId, Vec<u32>>);

impl RowGroups {
    /// Reads the answer to a lookup in the digests `covered`.
    pub(super) fn new(covered: &[Covered], answer: Vec<RemainingRowGroups>) -> Self {
        let mut by_block = HashMap::new();

        for RemainingRowGroups { digest, blocks: positions, row_groups } in answer {
            let Some(digest) = covered.get(digest as usize) else { continue };

            let mut by_position = HashMap::<u32, Vec<u32>>::new();
            for (position, row_group) in positions.into_iter().zip(row_groups) {
                by_position.entry(position).or_default().push(row_group);
            }

            for (position, block) in &digest.blocks {
                by_block.insert(block.id, by_position.remove(position).unwrap_or_default());
            }
        }

        Self(by_block)
    }

    /// Whether an index has answered for the block.
    pub(super) fn names(&self, block: &BlockMeta) -> bool {
        self.0.contains_key(&block.id)
    }

    pub(super) fn rules_out(&self, block: &BlockMeta) -> bool {
        self.0.get(&block.id).is_some_and(Vec::is_empty)
    }

    pub(super) fn are_few(&self) -> bool {
        let row_groups: usize = self.0.values().map(Vec::len).sum();
        row_groups <= RARE_ROW_GROUPS_MAX.min(self.0.len().div_ceil(2))
    }

    /// What remains of a block, as jobs name it.
    pub(super) fn scan_block(&self, block: &BlockMeta) -> Option<ScanBlock> {
        if self.rules_out(block) {
            return None;
        }

        let row_groups = self.0.get(&block.id).cloned().unwrap_or_default();
        Some(ScanBlock { block: Some(block_ref(block)), row_groups })
    }

    /// About the share of a block that remains.
    pub(super) fn share_of(&self, block: &BlockMeta) -> f64 {
        let Some(remaining) = self.0.get(&block.id) else { return 1.0 };

        let row_groups = block.rows.div_ceil(ROW_GROUP_ROWS).max(1);
        (remaining.len() as f64 / row_groups as f64).min(1.0)
    }
}
