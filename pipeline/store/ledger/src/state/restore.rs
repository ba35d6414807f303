//! Restores a state from a snapshot: first its blocks, in batches, then all else.
//! Guarantee: the result is valid for the chain, as far as that shows without its entries.

use std::sync::Arc;

use vivace_model::{Offset, OffsetRange};

use super::{Folded, PartitionState, rules};
use crate::{Retired, Violation};

/// The lists of blocks in a state.
#[derive(Clone, Copy, Debug)]
pub(crate) enum List {
    Live,
    Retired,
    Superseded,
}

impl PartitionState {
    /// Adds blocks of a snapshot to a state without entries.
    pub(crate) fn restore_blocks(&mut self, list: List, items: Vec<Retired>) -> Result<(), Violation> {
        let blocks = || items.iter().map(|item| &*item.block);
        // The end of the chain may come later in the snapshot.
        let offsets = OffsetRange::new(Offset::ZERO, Offset(u64::MAX));
        blocks().try_for_each(|block| rules::check_block(block, self.partition(), offsets))?;
        rules::check_fresh(self, blocks())?;
        let state = Arc::make_mut(&mut self.0);
        match list {
            List::Live => state.live.insert(blocks()),
            List::Superseded => state.superseded.insert(blocks()),
            List::Retired => state.retired.insert(items),
        }
        Ok(())
    }

    /// The state with these blocks and the rest of their snapshot.
    pub(crate) fn restore(self, mut rest: Folded, sequence: u64) -> Result<Self, Violation> {
        let Folded { topic, partition, live, retired, superseded, .. } = Arc::unwrap_or_clone(self.0);
        if rest.topic != topic || rest.partition != partition {
            return Err(Violation::OtherPartition { topic: rest.topic, partition: rest.partition });
        }
        if rest.sequence != sequence {
            return Err(Violation::Snapshot { sequence, what: "its number" });
        }
        for block in live.iter().chain(retired.0.iter()).chain(superseded.iter()) {
            rules::check_block(&block, partition, rules::offsets_of(&block, rest.incarnation, rest.end))?;
        }
        // An earlier release has written the snapshot.
        rest.redacted_tenants.unknown |= rest.redacted.is_some() && rest.redacted_tenants.is_empty();
        Ok(Self(Arc::new(Folded { live, retired, superseded, ..rest })))
    }
}
