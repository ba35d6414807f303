//! Divides the limit among blocks, other files and headroom. Pure functions of a measurement.
//!
//! The headroom is a third of the limit, at most 4 GiB. Half of it is for the log, and a quarter for merges and
//! replaced blocks. Spans and merges are refused before the last quarter, so that the log can still be stored.

use std::sync::Arc;

use vivace_ledger::BlockMeta;
use vivace_model::{ByteSize, UnixNanos};

use crate::usage::Usage;

const HEADROOM_MAX: u64 = 4 << 30;
/// Blocks keep one part in this many of the limit, whatever else fills the volume or the folder.
const PROTECTED_ONE_IN: u64 = 4;

fn headroom(limit: u64) -> u64 {
    (limit / 3).min(HEADROOM_MAX)
}

/// The largest values of other settings that work within a limit.
#[derive(Clone, Copy, Debug)]
pub struct Sizes {
    /// A segment of the log, and what is kept of a topic without consumers.
    pub segment: ByteSize,
    /// A merged block. Blocks are deleted whole.
    pub block: ByteSize,
    /// A cache in the data folder.
    pub cache: ByteSize,
    /// Spans that are appended to the log until ingesters are asked to store them.
    pub(crate) unstored: u64,
}

impl Sizes {
    /// The sizes for a limit in bytes.
    #[must_use]
    pub fn within(limit: u64) -> Self {
        let [segment, block, cache] = [limit / 128, limit / 64, limit / 10].map(ByteSize);
        Self { segment, block, cache, unstored: headroom(limit) / 8 }
    }
}

/// What the folder may hold now, in bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Budget {
    /// The limit, or less if other files fill the volume.
    pub(crate) capacity: u64,
    pub(crate) headroom: u64,
    /// For live blocks.
    pub(crate) blocks: u64,
    protected: u64,
}

impl Budget {
    /// Without a limit, the budget is that of the volume. `digest_ratio` is the bytes of digests per byte of blocks.
    pub(crate) fn new(limit: Option<u64>, usage: &Usage, digest_ratio: f64) -> Self {
        let possible = (usage.total + usage.volume.available).saturating_sub(usage.volume.reserve());
        let (capacity, headroom) =
            (limit.unwrap_or(possible).min(possible), headroom(limit.unwrap_or(possible)));
        let others = usage.total - usage.live - usage.retired - usage.digests - usage.log.min(headroom / 2);
        let traces = capacity.saturating_sub(headroom + others);
        let protected = limit.unwrap_or(0) / PROTECTED_ONE_IN;
        let blocks = ((traces as f64 / (1.0 + digest_ratio)) as u64).max(protected);
        Self { capacity, headroom, blocks, protected }
    }

    /// What spans and merges may add to `used`.
    pub(crate) const fn room(&self, used: u64) -> u64 {
        self.capacity.saturating_sub(used + self.headroom / 4)
    }

    /// Whether replaced files cannot stay for their grace period.
    pub(crate) const fn is_tight(&self, used: u64) -> bool {
        self.room(used) < self.headroom / 2
    }

    /// The oldest blocks, without which the others fit. `live` has each block with the size of its file.
    pub(crate) fn excess(&self, mut live: Vec<(Arc<BlockMeta>, u64)>) -> Vec<Arc<BlockMeta>> {
        let mut left: u64 = live.iter().map(|(_, bytes)| bytes).sum();
        if left <= self.blocks {
            return Vec::new();
        }
        // A little more goes, so that not every new block costs a ledger entry.
        let target = self.blocks.saturating_sub(self.headroom / 32).max(self.protected);
        live.sort_unstable_by_key(|(block, _)| (end_of(block), block.id));
        let oldest = live.into_iter().take_while(|(_, bytes)| {
            left -= bytes;
            left + bytes > target
        });
        oldest.map(|(block, _)| block).collect()
    }
}

/// The end of a block's newest span; at most the block's creation, in case a sender's clock is ahead.
pub(crate) fn end_of(block: &BlockMeta) -> UnixNanos {
    block.end_max.min(block.created)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::usage::Volume;

    #[test]
    fn blocks_get_what_other_files_leave_but_at_least_a_quarter() {
        let usage = Usage {
            volume: Volume { size: 2000, available: 1200 },
            total: 800,
            live: 800,
            ..Usage::default()
        };
        let budget = |usage: Usage, ratio| {
            let budget = Budget::new(Some(1200), &usage, ratio);
            (budget.blocks, budget.room(usage.total))
        };
        assert_eq!(budget(usage, 0.0), (800, 300));
        assert_eq!(budget(Usage { total: 1000, digests: 200, ..usage }, 0.25), (640, 100));
        assert_eq!(budget(Usage { total: 1100, retired: 300, ..usage }, 0.0), (800, 0));
        assert_eq!(budget(Usage { total: 1000, log: 200, ..usage }, 0.0), (800, 100));
        assert_eq!(budget(Usage { total: 1050, log: 250, ..usage }, 0.0), (750, 50));
        assert_eq!(budget(Usage { total: 900, ledger: 100, ..usage }, 0.0), (700, 200));
        let beside_others = |available| Usage { volume: Volume { size: 2000, available }, ..usage };
        assert_eq!(budget(beside_others(300), 0.0), (600, 100));
        assert_eq!(budget(Usage { total: 300, live: 300, ..beside_others(0) }, 0.0), (300, 0));
    }
}
