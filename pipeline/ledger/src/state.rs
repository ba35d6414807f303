//! The state of a partition: its entries folded into live blocks and an end offset.
//! Owns: the effect of each kind of entry. Does not own: whether an entry may follow (`rules`).

mod redacted_tenants;
pub(crate) mod rules;
mod salvage;

use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use vivace_model::{Offset, OffsetRange, Partition, TenantId, UnixNanos};

use self::redacted_tenants::RedactedTenants;
use crate::{BlockMeta, Entry, EntryBody, Fingerprint, Violation};

/// How long a retired block stays in the state, by the times of entries, so that all readers fold alike. The grace
/// period of its file must be shorter, or compactors would not know about the file.
pub const RETIRED_KEEP: Duration = Duration::from_secs(60 * 60);

/// The state of the chain of one partition after one of its entries. Only folding creates it, so every state is one
/// that the chain had. Cheap to clone.
#[derive(Clone, Debug, PartialEq)]
pub struct PartitionState(Arc<Folded>);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Folded {
    topic: String,
    partition: Partition,
    sequence: u64,
    /// The `writer` of the last entry. A reader of a snapshot takes it from that entry.
    #[serde(skip)]
    head: Option<String>,
    end: Offset,
    totals: Totals,
    /// Sorted by [`BlockMeta::newest_first`].
    live: Vec<Arc<BlockMeta>>,
    /// In the order in which they were retired.
    retired: Vec<Retired>,
    #[serde(default)]
    generation: u32,
    #[serde(default)]
    incarnation: u32,
    #[serde(default)]
    last: Option<Fingerprint>,
    /// Smallest range that contains all redacted blocks of this incarnation.
    #[serde(default)]
    redacted: Option<OffsetRange>,
    #[serde(default, skip_serializing_if = "RedactedTenants::is_empty")]
    redacted_tenants: RedactedTenants,
    /// Superseded blocks of earlier generations, in the order in which they were replaced.
    #[serde(default, rename = "kept")]
    superseded: Vec<Arc<BlockMeta>>,
}

/// A block that was replaced or expired. Its file is still readable for the grace period.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retired {
    /// The block.
    pub block: Arc<BlockMeta>,
    /// When the entry that retired it was written.
    pub at: UnixNanos,
}

/// Totals since the beginning of the chain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Totals {
    /// `lost` entries.
    pub lost_ranges: u64,
    /// Offsets that they name.
    pub lost_offsets: u64,
    /// Rejections named by `ingested` entries.
    pub rejected_records: u64,
    /// Spans that these name.
    pub rejected_spans: u64,
}

impl PartitionState {
    /// The state of a chain without entries.
    #[must_use]
    pub fn empty(topic: &str, partition: Partition) -> Self {
        Self(Arc::new(Folded {
            topic: topic.to_owned(),
            partition,
            sequence: 0,
            head: None,
            end: Offset::ZERO,
            totals: Totals::default(),
            live: Vec::new(),
            retired: Vec::new(),
            generation: 0,
            incarnation: 0,
            last: None,
            redacted: None,
            redacted_tenants: RedactedTenants::default(),
            superseded: Vec::new(),
        }))
    }

    /// The spans topic.
    #[must_use]
    pub fn topic(&self) -> &str {
        &self.0.topic
    }

    /// The partition.
    #[must_use]
    pub fn partition(&self) -> Partition {
        self.0.partition
    }

    /// Number of the last entry folded; 0 for an empty chain.
    #[must_use]
    pub fn sequence(&self) -> u64 {
        self.0.sequence
    }

    /// Identifies the last entry, and with it the chain: a bucket that was emptied gets the same numbers again. `None`
    /// for an empty chain, and for a snapshot without its entry.
    #[must_use]
    pub fn head(&self) -> Option<&str> {
        self.0.head.as_deref()
    }

    /// Whether both are the state after the same entry.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        (self.sequence(), self.head()) == (other.sequence(), other.head())
    }

    pub(crate) fn set_head(&mut self, head: Option<String>) {
        Arc::make_mut(&mut self.0).head = head;
    }

    /// The end of the chain: blocks have the records below it, recent data those from it on.
    #[must_use]
    pub fn end(&self) -> Offset {
        self.0.end
    }

    /// The blocks with all spans below the end, newest first.
    #[must_use]
    pub fn live(&self) -> &[Arc<BlockMeta>] {
        &self.0.live
    }

    /// Blocks replaced or expired in the last hour or so, longest retired first.
    #[must_use]
    pub fn retired(&self) -> &[Retired] {
        &self.0.retired
    }

    /// Number of replays and of recreations of the topic.
    #[must_use]
    pub fn generation(&self) -> u32 {
        self.0.generation
    }

    /// The incarnation of the topic that the end belongs to: 0 for the first, else the generation that began when the
    /// topic was recreated. Offsets of different incarnations cannot be compared.
    #[must_use]
    pub fn incarnation(&self) -> u32 {
        self.0.incarnation
    }

    /// Fingerprint of the record before the end, if known.
    #[must_use]
    pub fn last(&self) -> Option<Fingerprint> {
        self.0.last
    }

    /// Smallest range that contains all offsets with redactions; the topic may still have these traces.
    #[must_use]
    pub fn redacted(&self) -> Option<OffsetRange> {
        self.0.redacted
    }

    /// Whether traces of this tenant may have been redacted, in any incarnation.
    #[must_use]
    pub fn may_have_redacted(&self, tenant: &TenantId) -> bool {
        self.0.redacted_tenants.may_contain(tenant)
    }

    /// Blocks that a replay replaced. Queries do not use them; their files stay until an operator discards them.
    #[must_use]
    pub fn superseded(&self) -> &[Arc<BlockMeta>] {
        &self.0.superseded
    }

    /// Lost and rejected records from the beginning of the chain.
    #[must_use]
    pub fn totals(&self) -> Totals {
        self.0.totals
    }

    /// The live blocks of a tenant that can hold spans of `[range.start, range.end)`, newest first; of any time if no
    /// range is given.
    pub fn blocks<'a>(
        &'a self,
        tenant: &'a TenantId,
        range: Option<Range<UnixNanos>>,
    ) -> impl Iterator<Item = &'a Arc<BlockMeta>> + 'a {
        let range = range.unwrap_or(UnixNanos(0)..UnixNanos(u64::MAX));
        // The list is sorted by `end_max`, so that all blocks after the first too old one are too old.
        let young = self.live().partition_point(|block| block.end_max >= range.start);
        self.live()[..young].iter().filter(move |block| block.overlaps(&range) && block.tenant == *tenant)
    }

    /// The state after one more entry.
    ///
    /// # Errors
    /// The rule that the entry breaks.
    pub fn apply(&self, entry: &Entry) -> Result<Self, Violation> {
        let mut next = self.clone();
        next.fold(entry)?;
        Ok(next)
    }

    /// [`Self::apply`] in place; copies the lists only if someone else holds the same state. Unchanged on error.
    pub(crate) fn fold(&mut self, entry: &Entry) -> Result<(), Violation> {
        rules::check(self, entry)?;
        Arc::make_mut(&mut self.0).add(entry);
        Ok(())
    }

    pub(crate) fn folded(&self) -> &Folded {
        &self.0
    }

    /// Restores a state from a snapshot, if it is valid for the chain.
    pub(crate) fn restore(
        mut folded: Folded,
        topic: &str,
        partition: Partition,
        sequence: u64,
    ) -> Result<Self, Violation> {
        if folded.topic != topic || folded.partition != partition {
            return Err(Violation::OtherPartition { topic: folded.topic, partition: folded.partition });
        }
        if folded.sequence != sequence {
            return Err(Violation::Snapshot { sequence, what: "its number" });
        }
        let mut ids = HashSet::with_capacity(folded.live.len());
        let retired = folded.retired.iter().map(|retired| &retired.block);
        for block in folded.live.iter().chain(retired).chain(&folded.superseded) {
            let offsets = rules::offsets_of(block, folded.incarnation, folded.end);
            rules::check_block(block, partition, offsets)?;
            if !ids.insert(block.id) {
                return Err(Violation::RepeatedBlock { id: block.id });
            }
        }
        // An earlier release has written the snapshot.
        folded.redacted_tenants.unknown |= folded.redacted.is_some() && folded.redacted_tenants.is_empty();
        folded.live.sort_unstable_by(|a, b| a.newest_first(b));
        Ok(Self(Arc::new(folded)))
    }
}

impl Folded {
    fn add(&mut self, entry: &Entry) {
        self.sequence = entry.sequence;
        self.head = Some(entry.writer.clone());
        self.note_redacted(&entry.body);
        self.retire(entry);
        for block in entry.body.added() {
            self.insert(Arc::new(block.clone()));
        }
        self.advance(&entry.body);
        self.totals.add(&entry.body);
    }

    fn insert(&mut self, block: Arc<BlockMeta>) {
        let place = self.live.partition_point(|live| live.newest_first(&block).is_lt());
        self.live.insert(place, block);
    }

    /// Must run before the inputs are removed.
    fn note_redacted(&mut self, body: &EntryBody) {
        let EntryBody::Redacted { inputs, .. } = body else { return };
        let blocks: Vec<_> = self.live.iter().filter(|block| inputs.contains(&block.id)).collect();
        self.redacted_tenants.known.extend(blocks.iter().map(|block| block.tenant.clone()));
        // A salvage may lack the entries that listed the inputs.
        self.redacted_tenants.unknown |= blocks.len() < inputs.len();
        for block in blocks.into_iter().filter(|block| block.incarnation == self.incarnation) {
            let range = self.redacted.get_or_insert(block.offsets);
            range.start = range.start.min(block.offsets.start);
            range.end = range.end.max(block.offsets.end);
        }
    }

    fn retire(&mut self, entry: &Entry) {
        self.retired.retain(|retired| entry.written.since(retired.at) <= RETIRED_KEEP);
        let removed: HashSet<_> = entry.body.removed().iter().collect();
        if removed.is_empty() {
            return;
        }
        let replayed = matches!(entry.body, EntryBody::Replayed { .. });
        let (retired, superseded) = (&mut self.retired, &mut self.superseded);
        self.live.retain(|block| {
            let stays = !removed.contains(&block.id);
            match (stays, replayed) {
                (true, _) => {}
                (false, true) => superseded.push(Arc::clone(block)),
                (false, false) => retired.push(Retired { block: Arc::clone(block), at: entry.written }),
            }
            stays
        });
    }

    /// Moves the end, with the generation and incarnation.
    fn advance(&mut self, body: &EntryBody) {
        match body {
            EntryBody::Ingested { offsets, last, .. } => {
                self.end = offsets.end;
                self.last = *last;
            }
            EntryBody::Lost { offsets } => {
                self.end = offsets.end;
                self.last = None;
            }
            EntryBody::Replayed { generation, offsets, last, .. } => {
                self.generation = *generation;
                if offsets.end > self.end {
                    self.end = offsets.end;
                    self.last = *last;
                }
            }
            EntryBody::Recreated { generation, end, .. } => {
                self.generation = *generation;
                self.incarnation = *generation;
                self.end = *end;
                self.last = None;
                self.redacted = None;
            }
            EntryBody::Discarded { blocks } => {
                let discarded: HashSet<_> = blocks.iter().collect();
                self.superseded.retain(|block| !discarded.contains(&block.id));
            }
            EntryBody::Compacted { .. } | EntryBody::Expired { .. } | EntryBody::Redacted { .. } => {}
        }
    }
}

impl Totals {
    pub(crate) fn add(&mut self, body: &EntryBody) {
        match body {
            EntryBody::Ingested { rejected, .. } => {
                let spans = rejected.iter().map(|rejected| rejected.spans).fold(0, u64::saturating_add);
                self.rejected_records += rejected.len() as u64;
                self.rejected_spans = self.rejected_spans.saturating_add(spans);
            }
            EntryBody::Lost { offsets } => {
                self.lost_ranges += 1;
                self.lost_offsets += offsets.len();
            }
            // Rejected records of a replay were counted when they were first ingested.
            EntryBody::Compacted { .. }
            | EntryBody::Expired { .. }
            | EntryBody::Replayed { .. }
            | EntryBody::Recreated { .. }
            | EntryBody::Discarded { .. }
            | EntryBody::Redacted { .. } => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Rejected;
    use crate::testing::{WRITTEN, block, compacted, entry, expired, ids, ingested, lost, state_of};

    #[test]
    fn entries_fold_into_the_state() {
        let rejected = vec![Rejected { offset: Offset(12), reason: "truncated".into(), spans: 3 }];
        let offsets = OffsetRange::new(Offset(10), Offset(20));
        let state = state_of(&[
            ingested(vec![block(1, 0..10)], 0..10),
            EntryBody::Ingested { offsets, blocks: vec![block(2, 10..20)], rejected, last: None },
            lost(20..50),
            ingested(vec![block(3, 50..60)], 50..60),
            compacted(&[1, 2], vec![block(4, 0..20)]),
            expired(&[3]),
        ]);
        assert_eq!(state.sequence(), 6);
        assert_eq!(state.end(), Offset(60));
        assert_eq!(ids(state.live()), [4]);
        let retired: Vec<_> = state.retired().iter().map(|retired| Arc::clone(&retired.block)).collect();
        assert_eq!(ids(&retired), [2, 1, 3]);
        let expected = Totals { lost_ranges: 1, lost_offsets: 30, rejected_records: 1, rejected_spans: 3 };
        assert_eq!(state.totals(), expected);
    }

    #[test]
    fn a_broken_rule_is_corrupt_and_changes_nothing() {
        let state = state_of(&[ingested(vec![block(1, 0..10)], 0..10)]);
        let before = state.clone();
        let error = state.apply(&entry(2, ingested(vec![], 5..15))).unwrap_err();
        assert!(matches!(error, Violation::Overlap { .. }), "{error}");
        let mut same = state.clone();
        same.fold(&entry(2, ingested(vec![], 5..15))).unwrap_err();
        assert_eq!(same, before);
    }

    #[test]
    fn applying_leaves_the_old_state_as_it_was() {
        let old = state_of(&[ingested(vec![block(1, 0..10)], 0..10)]);
        let new = old.apply(&entry(2, expired(&[1]))).unwrap();
        assert_eq!((old.live().len(), new.live().len()), (1, 0));
        assert_eq!(old.sequence(), 1);
    }

    #[test]
    fn blocks_are_shared_between_states() {
        let old = state_of(&[ingested(vec![block(1, 0..10)], 0..10)]);
        let new = old.apply(&entry(2, lost(10..11))).unwrap();
        assert!(Arc::ptr_eq(&old.live()[0], &new.live()[0]));
    }

    #[test]
    fn retired_blocks_leave_by_the_clock_of_the_entries() {
        let state = state_of(&[ingested(vec![block(1, 0..10)], 0..10), expired(&[1])]);
        let at = |sequence, after: Duration| Entry {
            written: UnixNanos(WRITTEN.0 + u64::try_from(after.as_nanos()).unwrap()),
            ..entry(sequence, lost(sequence + 7..sequence + 8))
        };
        let kept = state.apply(&at(3, RETIRED_KEEP)).unwrap();
        assert_eq!(kept.retired().len(), 1);
        let dropped = kept.apply(&at(4, RETIRED_KEEP + Duration::from_nanos(1))).unwrap();
        assert_eq!(dropped.retired(), []);
        // A clock that lags behind must not drop anything.
        let early = Entry { written: UnixNanos(0), ..entry(3, lost(10..11)) };
        assert_eq!(state.apply(&early).unwrap().retired().len(), 1);
    }

    #[test]
    fn blocks_are_pruned_by_tenant_and_time_and_come_newest_first() {
        let timed = |number: u64, start, end, tenant: &str| BlockMeta {
            start_min: UnixNanos(start),
            end_max: UnixNanos(end),
            tenant: tenant.parse().unwrap(),
            ..block(number, 0..10)
        };
        let blocks = vec![
            timed(1, 0, 100, "a"),
            timed(2, 50, 300, "a"),
            timed(3, 0, 200, "a"),
            timed(4, 0, 300, "a"),
            timed(5, 0, 400, "b"),
        ];
        let state = state_of(&[ingested(blocks, 0..10)]);
        let tenant = "a".parse().unwrap();
        let found = |range: Option<Range<u64>>| {
            let range = range.map(|range| UnixNanos(range.start)..UnixNanos(range.end));
            ids(&state.blocks(&tenant, range).cloned().collect::<Vec<_>>())
        };
        assert_eq!(found(None), [4, 2, 3, 1]);
        assert_eq!(found(Some(150..1000)), [4, 2, 3]);
        assert_eq!(found(Some(0..50)), [4, 3, 1]);
        assert_eq!(found(Some(301..1000)), Vec::<u64>::new());
    }

    #[test]
    fn order_does_not_depend_on_how_blocks_came() {
        let state = |numbers: &[u64]| {
            let blocks = numbers.iter().map(|&number| block(number, 0..10)).collect();
            state_of(&[ingested(blocks, 0..10)])
        };
        assert_eq!(state(&[3, 1, 2]), state(&[1, 2, 3]));
    }
}
