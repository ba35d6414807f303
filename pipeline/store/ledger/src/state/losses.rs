//! When a partition has lost records, as far as its entries have evidence of it.
//! Snapshots of earlier releases lack these times, and answers then do not warn of the losses before them.

use serde::{Deserialize, Serialize};
use vivace_model::scan::TimeRange;
use vivace_model::{Offset, OffsetRange, UnixNanos};

use crate::{Entry, EntryBody, Fingerprint, Rejected};

/// Maximum number of losses of a partition. Beyond it, the two closest of one kind become one.
const LOSSES_MAX: usize = 256;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Losses {
    /// The oldest first.
    pub(super) known: Vec<Loss>,
    /// The timestamp of the last ingested record, while the fingerprint in the state does not tell it.
    last_record: Option<UnixNanos>,
}

/// Records that may have been acknowledged, and are in no block.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Loss {
    /// When they arrived. It starts at 0 if the ledger knows no earlier record.
    pub arrival: TimeRange,
    /// Whether the next ingested record may give it an earlier end.
    is_open: bool,
    quarantine: Option<Quarantine>,
    /// When its entry was written; 0 in a snapshot of release 0.6.
    #[serde(default)]
    written: UnixNanos,
}

/// The records that a replay must store to end a loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Quarantine {
    incarnation: u32,
    first: Offset,
    last: Offset,
}

impl Loss {
    /// Whether the records are only quarantined.
    #[must_use]
    pub const fn is_quarantine(&self) -> bool {
        self.quarantine.is_some()
    }

    /// When the ledger recorded it, which may be days after the records arrived.
    #[must_use]
    pub fn noticed(&self) -> UnixNanos {
        self.written.max(self.arrival.end)
    }

    fn absorb(&mut self, older: &Self) {
        self.arrival.start = self.arrival.start.min(older.arrival.start);
        self.arrival.end = self.arrival.end.max(older.arrival.end);
        self.quarantine =
            older.quarantine.zip(self.quarantine).map(|(old, new)| Quarantine { last: new.last, ..old });
    }
}

impl Losses {
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Folds an entry. `last` and `incarnation` are those of the state before it.
    pub(super) fn add(&mut self, entry: &Entry, last: Option<Fingerprint>, incarnation: u32) {
        let previous = self.last_record.or_else(|| last.map(|last| last.timestamp));
        let arrival = previous.unwrap_or_default().min(entry.written)..entry.written;
        let loss = Loss { arrival, is_open: true, quarantine: None, written: entry.written };

        match &entry.body {
            EntryBody::Lost { .. } | EntryBody::Recreated { truncation: Some(_), .. } => self.push(loss),
            EntryBody::Ingested { rejected, .. } => {
                if rejected.iter().any(Rejected::is_damaged) {
                    self.push(loss);
                } else if let Some(quarantine) = Quarantine::of(rejected, incarnation) {
                    self.push(Loss { quarantine: Some(quarantine), ..loss });
                }
            }
            // Another topic or data folder is no evidence of a loss: the old one may have been drained.
            EntryBody::Recreated { truncation: None, .. } => {}
            EntryBody::Replayed { offsets, rejected, .. } => {
                let has_ended = |quarantine: Quarantine| {
                    quarantine.incarnation == incarnation && quarantine.is_stored_by(*offsets, rejected)
                };
                self.known.retain(|known| !known.quarantine.is_some_and(has_ended));
                return;
            }
            EntryBody::Compacted { .. }
            | EntryBody::Expired { .. }
            | EntryBody::Discarded { .. }
            | EntryBody::Redacted { .. } => return,
        }

        match last_record_of(&entry.body) {
            Some(timestamp) => self.close(timestamp),
            None => self.last_record = previous,
        }
    }

    fn push(&mut self, loss: Loss) {
        self.known.push(loss);
        if self.known.len() > LOSSES_MAX
            && let Some((older, newer)) = self.closest_pair()
        {
            let older = self.known.remove(older);
            self.known[newer - 1].absorb(&older);
        }
    }

    /// The positions of the two losses of one kind that have the least healthy time between them.
    fn closest_pair(&self) -> Option<(usize, usize)> {
        let pairs = self.known.iter().enumerate().filter_map(|(position, loss)| {
            let is_alike = |other: &Loss| other.is_quarantine() == loss.is_quarantine();
            Some((self.known[..position].iter().rposition(is_alike)?, position))
        });
        pairs.min_by_key(|&(older, newer)| {
            self.known[newer].arrival.start.0.saturating_sub(self.known[older].arrival.end.0)
        })
    }

    /// Ends the open losses at a record that came after them.
    fn close(&mut self, timestamp: UnixNanos) {
        self.last_record = None;
        for loss in self.known.iter_mut().filter(|loss| loss.is_open) {
            loss.arrival = loss.arrival.start.min(timestamp)..loss.arrival.end.min(timestamp);
            loss.is_open = false;
        }
    }
}

impl Quarantine {
    fn of(rejected: &[Rejected], incarnation: u32) -> Option<Self> {
        Some(Self { incarnation, first: quarantined(rejected).min()?, last: quarantined(rejected).max()? })
    }

    fn is_stored_by(self, replayed: OffsetRange, rejected: &[Rejected]) -> bool {
        let has_failed = quarantined(rejected).any(|offset| (self.first..=self.last).contains(&offset));
        replayed.contains(self.first) && replayed.contains(self.last) && !has_failed
    }
}

fn quarantined(rejected: &[Rejected]) -> impl Iterator<Item = Offset> {
    rejected.iter().filter(|record| record.is_quarantined()).map(|record| record.offset)
}

/// A damaged record has no timestamp that could be trusted.
fn last_record_of(body: &EntryBody) -> Option<UnixNanos> {
    let EntryBody::Ingested { offsets, rejected, last: Some(last), .. } = body else { return None };
    let is_damaged =
        rejected.iter().any(|record| record.is_damaged() && record.offset.0 + 1 == offsets.end.0);
    (!is_damaged).then_some(last.timestamp)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::{WRITTEN, decode, lost, state_of};

    /// Ingests one record, which arrived at this second.
    fn record(offset: u64, second: u64) -> EntryBody {
        let offsets = OffsetRange::new(Offset(offset), Offset(offset + 1));
        let last = Some(Fingerprint { timestamp: UnixNanos::from_secs(second), crc: 0 });
        EntryBody::Ingested { offsets, blocks: vec![], rejected: vec![], last }
    }

    #[test]
    fn a_snapshot_keeps_the_losses_and_is_readable_without_them() {
        let state = state_of(&[record(0, 10), lost(1..5)]);
        assert_eq!(state.losses()[0].arrival, UnixNanos::from_secs(10)..WRITTEN);

        let read = |snapshot: &Value| {
            decode(json!({"version": 1, "state": snapshot}).to_string().as_bytes(), 100).unwrap()
        };
        let mut snapshot = json!(state.folded());
        assert_eq!(read(&snapshot).losses(), state.losses());

        snapshot.as_object_mut().unwrap().remove("losses");
        assert!(read(&snapshot).losses().is_empty());
    }

    #[test]
    fn a_loss_is_noticed_when_its_entry_is_written() {
        let state = state_of(&[lost(0..5), record(5, 10)]);
        assert_eq!(state.losses()[0].noticed(), WRITTEN);

        let mut earlier_release = json!(state.losses()[0]);
        earlier_release.as_object_mut().unwrap().remove("written").unwrap();
        let loss: Loss = serde_json::from_value(earlier_release).unwrap();
        assert_eq!(loss.noticed(), UnixNanos::from_secs(10));
    }

    #[test]
    fn a_healthy_snapshot_has_no_field_for_losses() {
        assert_eq!(json!(state_of(&[record(0, 10), record(1, 20)]).folded()).get("losses"), None);
    }

    #[test]
    fn losses_in_a_row_are_dated_by_the_records_around_them() {
        let state = state_of(&[record(0, 10), lost(1..2), lost(2..3), record(3, 20), record(4, 5)]);

        assert_eq!(state.losses().len(), 2);
        for loss in state.losses() {
            assert_eq!(loss.arrival, UnixNanos::from_secs(10)..UnixNanos::from_secs(20));
        }
    }

    #[test]
    fn the_oldest_losses_are_merged_but_not_forgotten() {
        let rounds = 0..=LOSSES_MAX as u64;
        let bodies: Vec<_> = rounds
            .flat_map(|round| [record(2 * round, 10 + round), lost(2 * round + 1..2 * round + 2)])
            .collect();
        let state = state_of(&bodies);

        assert_eq!(state.losses().len(), LOSSES_MAX);
        assert_eq!(state.losses()[0].arrival, UnixNanos::from_secs(10)..UnixNanos::from_secs(12));
    }

    #[test]
    fn a_merge_keeps_quarantines_and_distant_losses_apart() {
        let at = |second: u64, quarantine: Option<Quarantine>| Loss {
            arrival: UnixNanos::from_secs(second)..UnixNanos::from_secs(second + 1),
            is_open: false,
            quarantine,
            written: WRITTEN,
        };
        let quarantine = Quarantine { incarnation: 0, first: Offset(1), last: Offset(1) };
        let early = [at(10, None), at(11, Some(quarantine))];

        let mut losses = Losses { known: early.to_vec(), last_record: None };
        for round in 0..LOSSES_MAX as u64 {
            losses.push(at(10_000 + 2 * round, None));
        }

        assert_eq!(losses.known.len(), LOSSES_MAX);
        assert_eq!(losses.known[..2], early);
        assert_eq!(losses.known[2].arrival, UnixNanos::from_secs(10_000)..UnixNanos::from_secs(10_005));
    }
}
