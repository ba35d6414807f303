//! Folds the rest of a chain whose first entries are gone.
//! Guarantee: each live block of the result is live in the whole chain, so no span is counted twice.

use std::sync::Arc;

use vivace_model::{Offset, OffsetRange};

use super::PartitionState;
use crate::{Entry, EntryBody};

impl PartitionState {
    /// Folds an entry without the rules, which need the earlier entries. Their effect is inferred from the blocks.
    pub(crate) fn fold_remaining(&mut self, entry: &Entry) {
        let state = Arc::make_mut(&mut self.0);
        state.add(entry);
        for block in entry.body.added() {
            if (block.incarnation, block.offsets.end) > (state.incarnation, state.end) {
                state.last = state.last.filter(|_| state.end == block.offsets.end);
                (state.incarnation, state.end) = (block.incarnation, block.offsets.end);
                state.generation = state.generation.max(block.incarnation);
            }
        }
        if matches!(entry.body, EntryBody::Redacted { .. }) {
            // The inputs of the redaction may be unknown.
            state.redacted = Some(OffsetRange::new(Offset::ZERO, state.end));
        }
    }
}
