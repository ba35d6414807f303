//! Fetches the records of one partition, and decides when to freeze the open segment.
//! Owns: when to fetch, when to freeze and why, and how long listed spans stay in memory.
//! Does not own: what happens to a frozen segment (`store`).
//! Guarantee: memory is bounded, by backpressure. Nothing is fetched while the memory budget is used up, or while full
//! segments wait to be stored.

use std::sync::Arc;
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBackoff};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::yield_now;
use tokio::time::{Instant, sleep_until};
use tokio_util::sync::CancellationToken;
use tracing::debug;
use vivace_block_builder::{
    BufferMemory, BuildError, Content, FrozenSet, Poison, RecentBuffer, Segment, decode, try_decode,
};
use vivace_disk::SealRequests;
use vivace_ledger::PartitionState;
use vivace_log::{LogError, Reader, Record};
use vivace_model::{BUSY_SPANS_PER_MINUTE, ErrorKind, Partition, backoff, since_sealing};

use crate::duplicates::Duplicates;
use crate::fail_points;
use crate::memory_budget::{Level, PartitionMemory, Pressure};
use crate::metrics::SealCause;
use crate::quarantine::SetLimit;
use crate::shared::Shared;
use crate::store::WaitingSet;

/// The open segment is sealed at 1/`OPEN_SHARE` of the partition's share of the memory. The rest is for sets that wait
/// to be stored, and for listed ones.
const OPEN_SHARE: usize = 3;
/// The same while memory is short. Smaller segments would mean a set of blocks for each batch.
const OPEN_SHARE_SHORT: usize = 12;
/// Most tenants in a set of blocks: keeps the ledger entry small.
const TENANTS_MAX: usize = 1000;
/// Up to this much is decoded on the async thread, mostly in half a millisecond. Changing threads twice for each
/// few records would take a large part of their time.
const IN_PLACE_BYTES_MAX: usize = 256 << 10;
const MINUTE: Duration = Duration::from_mins(1);

/// Why fetching ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FetchEnd {
    /// The partition was drained; all ingested records are being stored.
    Drained,
    /// The topic does not continue where the ingested records end. These are stored now, as the topic may have lost
    /// them.
    Gap,
}

/// Fetches one partition.
#[derive(Debug)]
pub(crate) struct Fetcher {
    shared: Arc<Shared>,
    partition: Partition,
    buffer: Arc<RecentBuffer>,
    reader: Box<dyn Reader>,
    duplicates: Duplicates,
    /// Quarantined records.
    poison: Arc<Poison>,
    /// Set while the search for a poison record is running.
    limit: Option<SetLimit>,
    /// Fetched records that did not fit into the open segment.
    ahead: Vec<Record>,
    /// Whether a record of the open segment is damaged. Answers warn of the loss only once the ledger has it.
    has_damaged_record: bool,
    memory: PartitionMemory,
    /// A segment that was opened before the newest request is sealed, to make room on the disk.
    seal_requests: SealRequests,
    /// The same for an operator's command.
    flush_requests: SealRequests,
    /// One permit per set that is being stored.
    slots: Arc<Semaphore>,
    sets: mpsc::Sender<WaitingSet>,
    drain: CancellationToken,
    pauses: ExponentialBackoff,
    retry_at: Option<Instant>,
}

/// The next step of the loop.
enum Step {
    Drain,
    Seal(SealCause, OwnedSemaphorePermit),
    Ingest(Result<Vec<Record>, LogError>),
    /// Something changed: decide again.
    Look,
}

impl Fetcher {
    pub(crate) fn new(
        shared: Arc<Shared>,
        partition: Partition,
        buffer: Arc<RecentBuffer>,
        reader: Box<dyn Reader>,
        poison: Arc<Poison>,
        limit: Option<SetLimit>,
        drain: CancellationToken,
    ) -> (Self, mpsc::Receiver<WaitingSet>) {
        let sealing_max = shared.config.sealing_max;
        let (sets, receiver) = mpsc::channel(sealing_max);
        let fetcher = Self {
            duplicates: Duplicates::new(Arc::clone(&shared)),
            poison,
            limit,
            ahead: Vec::new(),
            has_damaged_record: false,
            memory: shared.budget.add_partition(),
            seal_requests: shared.dependencies.room.seal_requests(),
            flush_requests: shared.flush_requests.subscribe(),
            slots: Arc::new(Semaphore::new(sealing_max)),
            pauses: backoff::UNTIL_SUCCESS.build(),
            retry_at: None,
            shared,
            partition,
            buffer,
            reader,
            sets,
            drain,
        };
        (fetcher, receiver)
    }

    /// Fetches the records that follow this state of the ledger.
    pub(crate) async fn run(mut self, state: PartitionState) -> Result<FetchEnd, BuildError> {
        let recall = Box::pin(self.duplicates.recall(&state, &mut self.memory));
        self.drain.run_until_cancelled(recall).await.transpose()?;
        drop(state);

        loop {
            self.pass_holes().await;
            let level = self.make_room();
            match self.next_step(level).await {
                Step::Drain => {
                    self.seal_open(SealCause::Shutdown).await;
                    return Ok(FetchEnd::Drained);
                }
                Step::Seal(cause, slot) => self.seal(cause, slot).await,
                Step::Ingest(Ok(records)) => self.ingest(records).await?,
                Step::Ingest(Err(
                    LogError::OffsetOutOfRange { .. }
                    | LogError::Truncated { .. }
                    | LogError::TopicMissing(_)
                    | LogError::PartitionMissing { .. },
                )) => {
                    self.seal_open(SealCause::Gap).await;
                    return Ok(FetchEnd::Gap);
                }
                Step::Ingest(Err(error)) if error.kind() == ErrorKind::Unavailable => {
                    self.shared.record_retry(self.partition, "cannot read the topic", &error);
                    let pause = backoff::next_jittered(&mut self.pauses, self.shared.random());
                    self.retry_at = Some(Instant::now() + pause);
                }
                Step::Ingest(Err(source)) => {
                    return Err(BuildError::Log { action: "read the topic", source });
                }
                Step::Look => {}
            }
        }
    }

    /// Moves the open segment over offsets that have no records.
    async fn pass_holes(&mut self) {
        let (open, position) = (self.buffer.open(), self.reader.position());
        if self.ahead.is_empty() && open.content.read().through() < position {
            // This blocks while queries read the segment.
            vivace_compute::run(move || open.pass(position)).await;
        }
    }

    async fn next_step(&mut self, level: Level) -> Step {
        let cause = self.seal_cause(level.pressure);
        // A segment that is due by age may grow while it waits for a slot; a full one may not.
        let fetching = !level.is_full && cause.is_none_or(|cause| cause == SealCause::Age);
        let deadline = self.deadline(cause);
        let slots = Arc::clone(&self.slots);
        let bytes_max = self.shared.config.fetch_bytes_max.as_usize();
        tokio::select! {
            biased; // stop first, then what frees memory, then data; each branch is safe to drop
            () = self.drain.cancelled() => Step::Drain,
            Ok(slot) = slots.acquire_owned(), if cause.is_some() => {
                cause.map_or(Step::Look, |cause| Step::Seal(cause, slot))
            }
            () = sleep_until(deadline.unwrap_or_else(Instant::now)), if deadline.is_some() => Step::Look,
            () = self.memory.changed() => Step::Look,
            () = self.seal_requests.changed() => Step::Look,
            () = self.flush_requests.changed() => Step::Look,
            () = self.buffer.stored() => Step::Look,
            records = next_records(self.reader.as_mut(), &mut self.ahead, self.retry_at, bytes_max), if fetching => {
                Step::Ingest(records)
            }
        }
    }

    /// The next deadline: the age limit of the open segment, the time to seal busy tenants, or an eviction.
    fn deadline(&self, cause: Option<SealCause>) -> Option<Instant> {
        let age_max = self.shared.config.block_age_max;
        let opened = self.buffer.open().content.read().opened.filter(|_| cause.is_none());
        let age = opened.map(|opened| (opened + age_max).min(Instant::now() + MINUTE - self.since_sealing()));
        let retention = self.buffer.evict_at(self.shared.config.recent_retention);
        age.into_iter().chain(retention).min()
    }

    /// Why the open segment is due to be sealed, if it is.
    fn seal_cause(&self, pressure: Pressure) -> Option<SealCause> {
        let open = self.buffer.open();
        let content = open.content.read();
        let opened = content.opened?;
        let (share, bytes) = (self.memory.share(), open.memory_bytes());
        let memory_max = match pressure {
            Pressure::None => share / OPEN_SHARE,
            Pressure::Soft => share / OPEN_SHARE_SHORT,
            Pressure::Hard => 0,
        };
        if self.room(&content) == 0 || self.limit.is_some_and(|limit| limit.is_reached(content.end)) {
            Some(SealCause::Search)
        } else if self.has_damaged_record {
            Some(SealCause::Gap)
        } else if content.rows() >= self.shared.config.rows_max {
            Some(SealCause::Rows)
        } else if bytes >= memory_max.min(self.shared.budget.set_bytes_max()) {
            Some(SealCause::Memory)
        } else if content.tenant_count() >= TENANTS_MAX {
            Some(SealCause::Tenants)
        } else if self.seal_requests.newest().is_some_and(|requested| opened < requested) {
            Some(SealCause::Disk)
        } else if self.flush_requests.newest().is_some_and(|requested| opened < requested) {
            Some(SealCause::Command)
        } else if opened.elapsed() >= self.shared.config.block_age_max
            || self.has_ended_minute(&content, opened)
        {
            Some(SealCause::Age)
        } else {
            None
        }
    }

    /// Whether the open segment has a busy tenant, and was opened before these were last due to be sealed.
    fn has_ended_minute(&self, content: &Content, opened: Instant) -> bool {
        let minutes = opened.elapsed().div_duration_f64(MINUTE);
        self.shared.config.seals_by_minute()
            && opened.elapsed() > self.since_sealing()
            && content.largest_tenant_spans() as f64 >= BUSY_SPANS_PER_MINUTE as f64 * minutes
    }

    fn since_sealing(&self) -> Duration {
        since_sealing(self.shared.dependencies.clock.now())
    }

    /// How many more records the open segment may take.
    fn room(&self, content: &Content) -> usize {
        let limit = self.limit.map_or(usize::MAX, |limit| limit.records_max);
        limit.saturating_sub(content.records)
    }

    async fn ingest(&mut self, mut records: Vec<Record>) -> Result<(), BuildError> {
        fail_points::FETCHED.pass().await?;
        self.pauses = backoff::UNTIL_SUCCESS.build();
        if self.retry_at.take().is_some() {
            self.shared.status.serving(self.partition);
        }
        self.memory.add_fetched(records.iter().map(|record| record.value.len()).sum());
        let segment = self.buffer.open();
        self.limit = self.limit.and_then(|limit| limit.at(segment.offsets().start));
        let mut room = self.room(&segment.content.read());
        if let Some(limit) = self.limit {
            // Stop at the end of the search. If all records are later, its last ones were deleted from the log.
            let candidates = records.partition_point(|record| !limit.is_reached(record.offset));
            room = room.min(if candidates == 0 { room } else { candidates });
        }
        if room < records.len() {
            self.ahead = records.split_off(room);
        }
        if let Some(first) = records.first() {
            self.duplicates.expire(first.timestamp);
        }
        self.has_damaged_record |= records.iter().any(Record::is_damaged);
        self.decode(segment, records).await?;
        self.buffer.decoded();
        Ok(fail_points::DECODED.pass().await?)
    }

    /// Decodes few records in place, unless a query reads the segment.
    async fn decode(&mut self, segment: Arc<Segment>, records: Vec<Record>) -> Result<(), BuildError> {
        let is_small = records.iter().map(|record| record.value.len()).sum::<usize>() <= IN_PLACE_BYTES_MAX;
        if is_small
            && try_decode(&self.shared.builder, &segment, &records, self.duplicates.filter(), &self.poison)?
        {
            // The next records may be there already.
            yield_now().await;
            return Ok(());
        }
        let (builder, poison) = (Arc::clone(&self.shared.builder), Arc::clone(&self.poison));
        self.duplicates
            .on_compute_thread(move |seen| decode(&builder, &segment, records, seen, &poison))
            .await
    }

    async fn seal(&mut self, cause: SealCause, slot: OwnedSemaphorePermit) {
        let segment = self.buffer.freeze();
        self.has_damaged_record = false;
        self.limit = self.limit.map(SetLimit::next);
        let fingerprints = self.duplicates.close(segment.offsets()).await;
        self.shared.metrics().sealed(cause);
        let bytes = segment.memory_bytes();
        debug!(partition = %self.partition, offsets = %segment.offsets(), bytes, "sealing blocks: {}", cause.reason());
        let frozen = FrozenSet::new(segment).with_fingerprints(fingerprints);
        // The channel has as many places as there are permits. It is closed only if this future is about to be dropped.
        let _sent = self.sets.try_send(WaitingSet { frozen, slot });
    }

    /// Seals the open segment as soon as there is a slot.
    async fn seal_open(&mut self, cause: SealCause) {
        if self.buffer.open().offsets().is_empty() {
            return;
        }
        if let Ok(slot) = Arc::clone(&self.slots).acquire_owned().await {
            self.seal(cause, slot).await;
        }
    }

    /// Evicts listed segments after their retention, or earlier if the budget is full. It reports the memory in use.
    fn make_room(&mut self) -> Level {
        while self.buffer.evict(self.shared.config.recent_retention) {}

        loop {
            let memory = self.report();
            let level = self.memory.level();
            if !(level.is_full && self.buffer.evict(Duration::ZERO)) {
                self.shared.metrics().set_memory(self.partition, memory.total - memory.listed, memory.listed);
                return level;
            }
        }
    }

    fn report(&mut self) -> BufferMemory {
        let memory = self.buffer.memory_bytes();
        let seen = self.duplicates.fit(&mut self.memory);
        self.memory.set(memory.total + seen, memory.listed);
        memory
    }
}

/// The next records: those in `ahead`, else from the log, not before `not_before`. Cancel-safe.
async fn next_records(
    reader: &mut dyn Reader,
    ahead: &mut Vec<Record>,
    not_before: Option<Instant>,
    bytes_max: usize,
) -> Result<Vec<Record>, LogError> {
    if !ahead.is_empty() {
        return Ok(std::mem::take(ahead));
    }
    if let Some(moment) = not_before {
        sleep_until(moment).await;
    }
    reader.next(bytes_max).await
}
