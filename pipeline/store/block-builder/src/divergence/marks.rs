//! What a chain remembers of single offsets, from its end backwards.

use vivace_ledger::{Chain, EntryBody, Fingerprint, LedgerError, PartitionState};
use vivace_model::{Offset, OffsetRange};

/// Entries that are read at most: those of several days.
const ENTRIES_MAX: u64 = 4096;

/// One offset and its record, or offsets without records.
#[derive(Clone, Copy, Debug)]
pub(super) struct Mark {
    pub(super) offsets: OffsetRange,
    pub(super) record: Option<Fingerprint>,
}

impl Mark {
    fn before(end: Offset, record: Option<Fingerprint>) -> Option<Self> {
        Some(Self { offsets: OffsetRange::new(Offset(end.0.checked_sub(1)?), end), record: Some(record?) })
    }
}

/// The marks of a chain, newest first. The first usually costs no request.
pub(super) struct Marks {
    chain: Chain,
    newest: Option<Mark>,
    unread: std::ops::RangeInclusive<u64>,
    /// Further marks lie between these. Above are those that were returned, or that an earlier cut made void.
    floor: Offset,
    ceiling: Offset,
}

impl Marks {
    /// The marks from `floor` on.
    pub(super) fn new(chain: Chain, state: &PartitionState, floor: Offset) -> Self {
        let unread = state.sequence().saturating_sub(ENTRIES_MAX) + 1..=state.sequence();
        Self { chain, newest: Mark::before(state.end(), state.last()), unread, floor, ceiling: state.end() }
    }

    /// After the last mark: the first offset that both the topic and the chain have.
    pub(super) const fn floor(&self) -> Offset {
        self.floor
    }

    pub(super) async fn next(&mut self) -> Result<Option<Mark>, LedgerError> {
        let mut mark = self.newest.take();
        while self.floor < self.ceiling {
            if let Some(mark) = mark.filter(|mark| mark.offsets.end <= self.ceiling) {
                self.ceiling = mark.offsets.start;
                return Ok((mark.offsets.end > self.floor).then_some(mark));
            }
            let Some(sequence) = self.unread.next_back() else { break };
            let Some(entry) = self.chain.entry(sequence).await? else { break };
            mark = self.mark_of(entry.body);
        }
        Ok(None)
    }

    fn mark_of(&mut self, body: EntryBody) -> Option<Mark> {
        match body {
            EntryBody::Ingested { offsets, blocks, rejected, last: None } => {
                (blocks.is_empty() && rejected.is_empty()).then_some(Mark { offsets, record: None })
            }
            EntryBody::Ingested { offsets, last, .. } => Mark::before(offsets.end, last),
            // Other replays repeat what earlier entries say, out of order.
            EntryBody::Replayed { offsets, inputs, last, .. } if inputs.is_empty() => {
                Mark::before(offsets.end, last)
            }
            EntryBody::Recreated { end, truncation: Some(truncation), .. } => {
                self.ceiling = self.ceiling.min(end);
                Mark::before(end, truncation.last)
            }
            EntryBody::Recreated { end, .. } | EntryBody::Lost { offsets: OffsetRange { end, .. } } => {
                self.floor = self.floor.max(end);
                self.ceiling = self.floor;
                None
            }
            EntryBody::Replayed { .. }
            | EntryBody::Compacted { .. }
            | EntryBody::Expired { .. }
            | EntryBody::Discarded { .. }
            | EntryBody::Redacted { .. } => None,
        }
    }
}
