//! Reads records from the topic again and builds blocks.

use std::pin::pin;
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use tracing::warn;
use vivace_block_builder::{BlockBuilder, BuildError, FrozenSet, Poison, RangeReader, Segment, decode};
use vivace_ledger::{BlockMeta, EntryBody, Fingerprint, PartitionState, Rejected};
use vivace_log::LogError;
use vivace_model::{ErrorKind, Offset, OffsetRange, Partition, UnixNanos};
use vivace_spans::DuplicateFilter;

use super::{ReplayError, Replayer};

/// A set is built at 1/`OPEN_SHARE` of the memory. The rest is for the sealed set and its files.
const OPEN_SHARE: usize = 4;
/// Entries read concurrently.
const ENTRIES_AT_ONCE: usize = 16;
/// The fingerprints of earlier sets, which detect duplicates, take 1/`FINGERPRINTS_SHARE` of the memory.
const FINGERPRINTS_SHARE: usize = 16;
/// Most rejected records that the entry names.
const NAMED_MAX: usize = 1000;

/// The blocks built so far, of consecutive offsets.
#[derive(Debug, Default)]
pub(super) struct Built {
    pub(super) offsets: Option<OffsetRange>,
    pub(super) blocks: Vec<BlockMeta>,
    pub(super) rejected: Vec<Rejected>,
    /// All rejected records, also those that are not named.
    pub(super) rejected_records: u64,
    pub(super) last: Option<Fingerprint>,
    /// An entry that names the blocks was proposed and not refused.
    pub(super) proposed: bool,
}

impl Built {
    fn reject(&mut self, named: Vec<Rejected>) {
        self.rejected_records += named.len() as u64;
        let room = NAMED_MAX.saturating_sub(self.rejected.len());
        self.rejected.extend(named.into_iter().take(room));
    }
}

impl Replayer {
    /// Builds the missing offsets before and after the existing blocks.
    pub(super) async fn extend(
        &self,
        built: &mut Built,
        state: &PartitionState,
        offsets: OffsetRange,
    ) -> Result<(), ReplayError> {
        let lacking = match built.offsets {
            None => vec![offsets],
            Some(done) => vec![
                OffsetRange { start: offsets.start, end: done.start },
                OffsetRange { start: done.end, end: offsets.end },
            ],
        };
        for range in lacking.into_iter().filter(|range| !range.is_empty()) {
            let last = self.rebuild(built, state, range).await?;
            if range.end == offsets.end {
                built.last = last;
            }
        }
        built.offsets = Some(offsets);
        Ok(())
    }
}

impl Replayer {
    /// Builds one range. If a record makes that fail, records that the chain names as quarantined are quarantined
    /// again. A record that was stored once is never skipped.
    async fn rebuild(
        &self,
        built: &mut Built,
        state: &PartitionState,
        offsets: OffsetRange,
    ) -> Result<Option<Fingerprint>, ReplayError> {
        let before = built.blocks.len();
        let (named, rejected_records) = (built.rejected.len(), built.rejected_records);
        let rebuild = Rebuild::start(self, state, offsets, Poison::new()).await?;
        let failed = match rebuild.run(built).await {
            Err(error @ ReplayError::Build(_, ErrorKind::Corrupt)) => error,
            ended => return ended,
        };
        let poison = self.quarantined(state, offsets).await?;
        if poison.is_empty() {
            return Err(failed);
        }
        warn!(partition = %state.partition(), records = poison.len(), "quarantining the same records again");
        let of_no_use = built.blocks.split_off(before);
        self.delete(&of_no_use).await;
        built.rejected.truncate(named);
        built.rejected_records = rejected_records;
        Rebuild::start(self, state, offsets, poison).await?.run(built).await
    }

    /// The quarantined records of a range, according to the chain.
    async fn quarantined(&self, state: &PartitionState, offsets: OffsetRange) -> Result<Poison, ReplayError> {
        let chain = self.builder.chain(state.partition());
        let reads = stream::iter(1..=state.sequence()).map(|sequence| chain.entry(sequence));
        let mut reads = pin!(reads.buffered(ENTRIES_AT_ONCE));
        let mut poison = Poison::new();
        while let Some(entry) = reads.try_next().await? {
            let rejected = match entry.map(|entry| entry.body) {
                // Earlier offsets belong to another topic.
                Some(EntryBody::Recreated { .. }) => {
                    poison.clear();
                    continue;
                }
                Some(EntryBody::Ingested { rejected, .. } | EntryBody::Replayed { rejected, .. }) => rejected,
                _ => continue,
            };
            let quarantined = rejected
                .into_iter()
                .filter(|rejected| rejected.is_quarantined() && offsets.contains(rejected.offset));
            poison.extend(quarantined.map(|rejected| (rejected.offset, rejected.reason)));
        }
        Ok(poison)
    }
}

/// The build of one range.
struct Rebuild<'a> {
    replayer: &'a Replayer,
    /// The chain that the blocks are for.
    state: &'a PartitionState,
    offsets: OffsetRange,
    reader: RangeReader,
    poison: Arc<Poison>,
    segment: Arc<Segment>,
    seen: DuplicateFilter,
}

impl<'a> Rebuild<'a> {
    async fn start(
        replayer: &'a Replayer,
        state: &'a PartitionState,
        offsets: OffsetRange,
        poison: Poison,
    ) -> Result<Self, ReplayError> {
        let builder = &replayer.builder;
        let reader = RangeReader::open(builder.log(), &builder.topics.spans, state.partition(), offsets);
        let reader = reader.await.map_err(unread)?;
        let seen = DuplicateFilter::new(u64::from_le_bytes(builder.random().bytes()));
        let segment = Segment::new(offsets.start);
        Ok(Self { replayer, state, offsets, reader, poison: Arc::new(poison), segment, seen })
    }

    async fn run(mut self, built: &mut Built) -> Result<Option<Fingerprint>, ReplayError> {
        let end = self.offsets.end;
        let limits = &self.replayer.limits;
        let (rows_max, bytes_max) = (limits.rows_max, limits.memory_bytes_max.as_usize() / OPEN_SHARE);
        let mut last = None;
        while let Some(records) = self.reader.next(limits.fetch_bytes_max.as_usize()).await.map_err(unread)? {
            let (builder, segment) = (Arc::clone(&self.replayer.builder), Arc::clone(&self.segment));
            let (mut seen, poison) = (self.seen, Arc::clone(&self.poison));
            let work = move || {
                decode(&builder, &segment, records, &mut seen, &poison)?;
                Ok::<_, BuildError>(seen)
            };
            self.seen = vivace_compute::run(work).await?;
            last = self.segment.content.read().last;
            let full = self.segment.content.read().rows() >= rows_max;
            if full || self.segment.memory_bytes() >= bytes_max {
                self.store(built).await?;
            }
        }
        self.store(built).await?;
        // The offset before the end may have no record, and so no fingerprint.
        Ok(last.and_then(|(offset, last)| (offset.next() == end).then_some(last)))
    }

    /// Builds blocks of the open segment and opens the next one.
    async fn store(&mut self, built: &mut Built) -> Result<(), ReplayError> {
        let offsets = self.segment.offsets();
        if offsets.is_empty() {
            return Ok(());
        }
        let segment = std::mem::replace(&mut self.segment, Segment::new(offsets.end));
        let frozen = FrozenSet::new(segment);
        let stored = frozen.store(&self.replayer.builder, self.state, || {}).await?;
        built.blocks.extend(stored.blocks);
        built.reject(stored.rejected);
        self.seen.close(offsets, self.replayer.builder.dependencies.clock.now());
        self.seen.shrink_to(self.replayer.limits.memory_bytes_max.as_usize() / FINGERPRINTS_SHARE);
        Ok(())
    }
}

const fn unread(source: LogError) -> ReplayError {
    ReplayError::Log { action: "read the topic", source }
}

/// Finds the first record with that timestamp or a later one by binary search: timestamps of the log ascend.
pub(super) async fn offset_at(
    builder: &BlockBuilder,
    partition: Partition,
    time: UnixNanos,
    log: OffsetRange,
) -> Result<Offset, ReplayError> {
    let failed = |source| ReplayError::Log { action: "look for a time in the topic", source };
    let (mut low, mut high) = (log.start.0, log.end.0);
    while low < high {
        let middle = low + (high - low) / 2;
        let rest = OffsetRange::new(Offset(middle), Offset(high));
        let reader = RangeReader::open(builder.log(), &builder.topics.spans, partition, rest).await;
        match reader.map_err(failed)?.first().await.map_err(failed)? {
            Some(record) if record.timestamp < time => low = record.offset.0 + 1,
            _ => high = middle,
        }
    }
    Ok(Offset(low))
}
