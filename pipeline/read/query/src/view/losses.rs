//! When a partition has lost records, as the entries of its ledger tell.
//! Does not own: which answers a loss concerns (`missing_spans`).
//!
//! The state of a partition only counts the entries that may tell of a loss, which are called marks here. When that
//! count grows, the chain is read backwards until all new marks are found. So a healthy ledger costs no request.

use std::collections::BTreeMap;

use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use tracing::warn;
use vivace_ledger::{Chain, Entry, EntryBody, LedgerError, PartitionState, Rejected};
use vivace_model::scan::TimeRange;
use vivace_model::{Offset, OffsetRange, Partition, UnixNanos};

/// Maximum number of entries that are read backwards: about a month of a busy partition.
const ENTRIES_MAX: usize = 50_000;
/// Entries of a partition that are requested at once. New losses are found only after the old ones.
const READS_AT_ONCE: usize = 8;
/// Maximum number of losses that are kept for a partition. Beyond it, the two oldest become one.
const LOSSES_MAX: usize = 256;

/// The known losses of each partition, by the number of their entry.
#[derive(Debug, Default)]
pub(crate) struct Losses(Mutex<BTreeMap<Partition, BTreeMap<u64, Loss>>>);

/// Records that may have been acknowledged, and are in no block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Loss {
    /// When they arrived. It starts at 0 if the ledger knows no earlier record.
    pub(crate) arrival: TimeRange,
    /// Whether they are only quarantined, so that a replay can still store them.
    pub(crate) is_quarantine: bool,
}

impl Losses {
    pub(crate) fn all(&self) -> Vec<(Partition, Loss)> {
        let mut all = Vec::new();
        for (partition, losses) in &*self.0.lock() {
            all.extend(losses.values().map(|loss| (*partition, loss.clone())));
        }
        all
    }

    fn with<T>(&self, partition: Partition, access: impl FnOnce(&mut BTreeMap<u64, Loss>) -> T) -> T {
        access(self.0.lock().entry(partition).or_default())
    }

    fn insert(&self, partition: Partition, sequence: u64, loss: Loss) {
        self.with(partition, |losses| {
            losses.insert(sequence, loss);

            if losses.len() > LOSSES_MAX
                && let Some((_, oldest)) = losses.pop_first()
                && let Some(next) = losses.values_mut().next()
            {
                next.arrival.start = next.arrival.start.min(oldest.arrival.start);
                next.is_quarantine &= oldest.is_quarantine;
            }
        });
    }
}

/// Keeps the losses of one partition up to date.
pub(super) struct LossReader<'a> {
    losses: &'a Losses,
    chain: Chain,
    /// The last entry at the previous update.
    sequence: u64,
    /// The marks that need not be read again.
    settled_marks: u64,
}

impl<'a> LossReader<'a> {
    pub(super) const fn new(losses: &'a Losses, chain: Chain) -> Self {
        Self { losses, chain, sequence: 0, settled_marks: 0 }
    }

    /// Finds the losses up to this state. It may be repeated after an error.
    pub(super) async fn update(&mut self, state: &PartitionState) -> Result<(), LedgerError> {
        let marks = marks_until(state);
        let is_other_chain = state.sequence() < self.sequence || marks < self.settled_marks;
        if is_other_chain {
            self.losses.with(state.partition(), BTreeMap::clear);
            self.settled_marks = 0;
        }

        if marks > self.settled_marks && state.sequence() != self.sequence {
            self.settled_marks =
                if may_have_losses(state) { self.read_backwards(state).await? } else { marks };
        }
        self.sequence = state.sequence();
        Ok(())
    }

    /// Publishes each loss as soon as its time is known. Returns the marks that are settled then.
    async fn read_backwards(&self, state: &PartitionState) -> Result<u64, LedgerError> {
        let partition = state.partition();
        let oldest_span = state.live().iter().map(|block| block.start_min.min(block.created)).min();
        let has_quarantine =
            self.losses.with(partition, |losses| losses.values().any(|loss| loss.is_quarantine));

        let mut marks = marks_until(state);
        let mut settled_marks = marks;
        let mut later = LaterEntries::default();
        // These losses wait for the time of the record before them.
        let mut undated: Vec<(u64, Loss)> = Vec::new();

        let sequences = (1..=state.sequence()).rev().take(ENTRIES_MAX);
        let mut entries =
            stream::iter(sequences).map(|sequence| self.entry(sequence)).buffered(READS_AT_ONCE).boxed();

        while let Some(Some(entry)) = entries.try_next().await? {
            let sequence = entry.sequence;
            marks = marks.saturating_sub(marks_of(&entry.body));

            let last_record = last_record_of(&entry.body);
            for (_, loss) in &mut undated {
                loss.arrival.start = last_record.unwrap_or(entry.written).min(loss.arrival.end);
            }
            if last_record.is_some() {
                self.publish(&mut undated);
                later.next_record = last_record;
            }

            if let Some(loss) = later.loss_of(&entry) {
                undated.push((sequence, loss));
                if later.next_record.is_none() {
                    // The next ingested record may give it an earlier end.
                    settled_marks = marks;
                }
            } else {
                self.losses.with(partition, |losses| losses.remove(&sequence));
            }
            later.note_replay(&entry.body);

            let may_end_quarantine = has_quarantine && !later.replays.is_empty();
            let has_all_marks = marks == 0 || (marks <= self.settled_marks && !may_end_quarantine);
            let is_expired = oldest_span.is_some_and(|oldest| entry.written < oldest);
            if undated.is_empty() && (has_all_marks || is_expired) {
                break;
            }
        }

        self.publish(&mut undated);
        Ok(settled_marks)
    }

    /// None where the readable history ends. Copies of a chain and the disk limit leave out old entries.
    async fn entry(&self, sequence: u64) -> Result<Option<Entry>, LedgerError> {
        match self.chain.entry(sequence).await {
            Err(error @ LedgerError::Corrupt { .. }) => {
                warn!(%error, "answers cannot name records that were lost before this ledger entry");
                Ok(None)
            }
            read => read,
        }
    }

    fn publish(&self, losses: &mut Vec<(u64, Loss)>) {
        for (sequence, loss) in losses.drain(..) {
            self.losses.insert(self.chain.partition(), sequence, loss);
        }
    }
}

/// What the entries that were read so far mean for an earlier one.
#[derive(Default)]
struct LaterEntries {
    /// The earliest known timestamp of an ingested record.
    next_record: Option<UnixNanos>,
    /// The offsets of each replay, and those of them that it has quarantined again.
    replays: Vec<(OffsetRange, Vec<Offset>)>,
}

impl LaterEntries {
    fn loss_of(&self, entry: &Entry) -> Option<Loss> {
        let is_quarantine = match &entry.body {
            EntryBody::Lost { .. } => false,
            // A move loses nothing, and the operator of a restore has chosen its point in time.
            EntryBody::Recreated { reason, .. }
                if reason != EntryBody::MOVED && reason != EntryBody::RESTORED =>
            {
                false
            }
            EntryBody::Ingested { rejected, .. } if rejected.iter().any(Rejected::is_damaged) => false,
            EntryBody::Ingested { rejected, .. }
                if !quarantined(rejected).all(|offset| self.have_stored(offset)) =>
            {
                true
            }
            _ => return None,
        };

        let end = self.next_record.map_or(entry.written, |next| next.min(entry.written));
        Some(Loss { arrival: UnixNanos(0)..end, is_quarantine })
    }

    fn have_stored(&self, offset: Offset) -> bool {
        self.replays.iter().any(|(offsets, failed)| offsets.contains(offset) && !failed.contains(&offset))
    }

    fn note_replay(&mut self, body: &EntryBody) {
        match body {
            EntryBody::Replayed { offsets, rejected, .. } => {
                self.replays.push((*offsets, quarantined(rejected).collect()));
            }
            // Earlier offsets are those of another topic.
            EntryBody::Recreated { .. } => self.replays.clear(),
            _ => {}
        }
    }
}

fn quarantined(rejected: &[Rejected]) -> impl Iterator<Item = Offset> {
    rejected.iter().filter(|record| record.is_quarantined()).map(|record| record.offset)
}

/// False if all marks are replays, or changes of the topic from before the oldest block.
fn may_have_losses(state: &PartitionState) -> bool {
    let totals = state.totals();
    totals.lost_ranges > 0
        || totals.rejected_records > 0
        || state.live().iter().any(|block| block.incarnation != state.incarnation())
}

fn marks_until(state: &PartitionState) -> u64 {
    let totals = state.totals();
    totals.lost_ranges + totals.rejected_records + u64::from(state.generation())
}

fn marks_of(body: &EntryBody) -> u64 {
    match body {
        EntryBody::Ingested { rejected, .. } => rejected.len() as u64,
        EntryBody::Lost { .. } | EntryBody::Replayed { .. } | EntryBody::Recreated { .. } => 1,
        _ => 0,
    }
}

/// A damaged record has no timestamp that could be trusted.
fn last_record_of(body: &EntryBody) -> Option<UnixNanos> {
    let EntryBody::Ingested { offsets, rejected, last: Some(last), .. } = body else { return None };
    let is_damaged =
        rejected.iter().any(|record| record.is_damaged() && record.offset.0 + 1 == offsets.end.0);
    (!is_damaged).then_some(last.timestamp)
}
