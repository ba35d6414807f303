//! The buffer of one followed partition, shared by all queries: read once, and extended as they need more.
//! Owns: when a segment is frozen, and the memory of the buffer. Does not own: when it is dropped, reads beyond its
//! limit (`follower`).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::warn;
use vivace_compute::{ANY_SIZE, TenantContext, WorkEnd, run_for_query};
use vivace_ledger::{Chain, PartitionState};
use vivace_memory::{Governor, Part, Permit};
use vivace_model::{Offset, OffsetRange, Partition, causes};
use vivace_spans::{ClosedBlock, DuplicateFilter};

use super::feed::{FETCH_BYTES, Feed, Fetched, FollowedTopic, SILENCE_MAX};
use crate::originals::{RecentBlocks, are_whole};
use crate::recent::buffer::RecentBuffer;
use crate::recent::error::RecentError;
use crate::recent::segment_range::SegmentRange;

/// Memory of a segment after which the next one begins. A query processes one segment at a time.
const SEGMENT_BYTES: usize = 4 << 20;
/// Memory for fetched records and the columns decoded from them: reserved before the fetch.
const FETCH_MEMORY_BYTES: usize = 2 * FETCH_BYTES;
/// Recent data needs the bucket only for resent spans, so it waits no longer for it, and tries again at this interval.
const BUCKET_WAIT_MAX: Duration = Duration::from_secs(3);
const BUCKET_RETRY_EVERY: Duration = Duration::from_millis(100);
/// After that, it does without the bucket for this long. Then the partition is read again.
const WITHOUT_BUCKET_MAX: Duration = Duration::from_secs(15);

/// The memory of all followed partitions together.
#[derive(Debug)]
pub(super) struct MemoryLimit {
    used: AtomicUsize,
    bytes_max: usize,
    pub(super) governor: Arc<Governor>,
}

/// A partition from an offset on.
#[derive(Debug)]
pub(super) struct FollowedPartition {
    topic: Arc<FollowedTopic>,
    partition: Partition,
    start: Offset,
    /// The query that has the lock reads the log; all others wait.
    state: Arc<tokio::sync::Mutex<State>>,
    used: Mutex<Instant>,
    /// An owner that lags, or lacks the bucket, answers only some queries. Each other would read all records again.
    is_needed_beside_owner: AtomicBool,
}

/// What the buffer has of the offsets that a query needs.
pub(super) struct SharedRecords {
    /// The offsets of the records, within those of the query.
    pub(super) offsets: OffsetRange,
    pub(super) ranges: Vec<SegmentRange>,
    /// Where the buffer ends. That may be before the offsets of the query.
    pub(super) position: Offset,
    /// If the buffer is full: all of its spans.
    pub(super) seen: Option<Arc<DuplicateFilter>>,
    /// The last blocks before the buffer.
    pub(super) last_blocks: Arc<[ClosedBlock]>,
    /// Whether it may have left out a copy whose original the query does not get, as that was redacted or has expired.
    pub(super) lacks_originals: bool,
    /// Whether the bucket has not answered, so that it may have copies, or lack those whose originals are gone.
    pub(super) is_without_bucket: bool,
}

#[derive(Debug)]
struct State {
    feed: Feed,
    buffer: Arc<RecentBuffer>,
    /// Set when the buffer does not grow any more: all of its spans.
    full: Option<Arc<DuplicateFilter>>,
    /// The last blocks before the buffer, once they are read. Their spans are left out as duplicates.
    last_blocks: Option<Arc<[ClosedBlock]>>,
    /// Once it has left out a copy: the ledger as it was after the last one.
    ledger: Option<PartitionState>,
    /// Whether it has left out copies since that was read.
    has_new_copies: bool,
    /// When it stopped asking the bucket, if that has not answered.
    without_bucket_since: Option<Instant>,
    /// Counted in `limit`, too.
    memory: Permit,
    limit: Arc<MemoryLimit>,
}

/// What the bucket is asked for.
#[derive(Clone, Copy)]
enum BucketRead {
    LastBlocks,
    Ledger,
}

/// Why the bucket has not answered. It is only logged.
type BucketError = Box<dyn std::error::Error + Send + Sync>;

impl MemoryLimit {
    pub(super) const fn new(bytes_max: usize, governor: Arc<Governor>) -> Self {
        Self { used: AtomicUsize::new(0), bytes_max, governor }
    }
}

impl FollowedPartition {
    pub(super) fn new(
        topic: &Arc<FollowedTopic>,
        partition: Partition,
        start: Offset,
        limit: &Arc<MemoryLimit>,
    ) -> Self {
        let state = State::new(Feed::new(topic, partition, start, None), limit);
        let state = Arc::new(tokio::sync::Mutex::new(state));
        Self {
            topic: Arc::clone(topic),
            partition,
            start,
            state,
            used: Mutex::new(Instant::now()),
            is_needed_beside_owner: AtomicBool::new(false),
        }
    }

    pub(super) fn keep_beside_owner(&self) {
        self.is_needed_beside_owner.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_needed_beside_owner(&self) -> bool {
        self.is_needed_beside_owner.load(Ordering::Relaxed)
    }

    pub(super) const fn start(&self) -> Offset {
        self.start
    }

    /// For how long no query has used it.
    pub(super) fn idle(&self) -> Duration {
        self.used.lock().elapsed()
    }

    pub(super) fn touch(&self) {
        *self.used.lock() = Instant::now();
    }

    /// Whether the buffer is full and a query from `from` on cannot use its first segment, or the bucket may be back.
    pub(super) fn is_outdated(&self, from: Offset) -> bool {
        // A partition that is locked is in use.
        let Ok(state) = self.state.try_lock() else { return false };
        let is_used_up =
            state.full.is_some() && state.buffer.segments()[0].offsets().end <= from.max(self.start);
        is_used_up || state.without_bucket_since.is_some_and(|since| since.elapsed() > WITHOUT_BUCKET_MAX)
    }

    /// Reads the log until the buffer reaches the end of `requested` or is full. The query has the records
    /// before `seen_from` from blocks. Cancel-safe.
    pub(super) async fn read(
        &self,
        seen_from: Offset,
        requested: OffsetRange,
    ) -> Result<SharedRecords, RecentError> {
        let (partition, start) = (self.partition, self.start);
        let state = timeout(SILENCE_MAX, Arc::clone(&self.state).lock_owned()).await;
        let mut state = state.map_err(|_| RecentError::LogSilent { partition, offset: start })?;
        if state.buffer.open().content.read().changing {
            // Decoding has panicked.
            *state = State::new(Feed::new(&self.topic, partition, start, None), &state.limit);
        }
        if state.last_blocks.is_none() {
            Box::pin(self.ask_bucket(&mut state, BucketRead::LastBlocks)).await;
        }
        let last_blocks = state.last_blocks.clone().unwrap_or_default();

        while state.feed.position() < requested.end && state.full.is_none() {
            let Ok(memory) = state.limit.governor.reserve(Part::Tail, FETCH_MEMORY_BYTES) else {
                state.mark_full();
                break;
            };
            let fetched = state.feed.fetch().await?;
            // The lock moves with the work: nobody sees the buffer with only some of the records.
            let append = move || {
                state.append(fetched, memory);
                state
            };
            // Shared by all queries, so not charged to one of them. A context of its own, because others would wait
            // behind the work of the tenant that came first.
            state = TenantContext::new("")
                .run(run_for_query(ANY_SIZE, append))
                .await
                .map_err(|_| WorkEnd::Cancelled)?;
        }

        // Beyond a full buffer, the query may find further copies.
        if state.has_new_copies || state.feed.position() < requested.end {
            Box::pin(self.ask_bucket(&mut state, BucketRead::Ledger)).await;
        }
        let in_blocks = OffsetRange::new(start, seen_from.max(start));
        let lacks_originals =
            state.ledger.as_ref().is_some_and(|ledger| !are_whole(&last_blocks, in_blocks, ledger));

        self.touch();
        // Select the segments now, under the lock: the next query may add records, which locks the open segment.
        let segments = state.buffer.segments().into_iter();
        let needed = segments.filter(|segment| !clamp(segment.offsets(), requested).is_empty());
        let offsets = clamp(OffsetRange::new(start, state.feed.position()), requested);
        let ranges = needed.map(|segment| SegmentRange::new(segment, offsets)).collect();
        Ok(SharedRecords {
            offsets,
            ranges,
            position: state.feed.position(),
            seen: state.full.clone(),
            last_blocks,
            lacks_originals,
            is_without_bucket: state.without_bucket_since.is_some(),
        })
    }

    /// Puts what it reads into the state, or notes there that the bucket does not answer. Cancel-safe.
    async fn ask_bucket(&self, state: &mut State, read: BucketRead) {
        let deadline = Instant::now() + BUCKET_WAIT_MAX;

        while state.without_bucket_since.is_none() {
            let attempt = async {
                match read {
                    BucketRead::LastBlocks => self.read_last_blocks(state).await,
                    BucketRead::Ledger => self.refresh_ledger(state).await,
                }
            };
            let error = match timeout_at(deadline, attempt).await {
                Ok(Ok(())) => return,
                Ok(Err(error)) => error,
                Err(elapsed) => elapsed.into(),
            };

            if Instant::now() + BUCKET_RETRY_EVERY < deadline {
                sleep(BUCKET_RETRY_EVERY).await;
            } else {
                warn!(partition = %self.partition, error = causes(&*error), "the bucket does not answer, so resent spans may count twice");
                state.without_bucket_since = Some(Instant::now());
                self.keep_beside_owner();
            }
        }
    }

    async fn refresh_ledger(&self, state: &mut State) -> Result<(), BucketError> {
        state.ledger = Some(self.read_ledger(state.ledger.as_ref()).await?);
        state.has_new_copies = false;
        Ok(())
    }

    async fn read_ledger(&self, known: Option<&PartitionState>) -> Result<PartitionState, BucketError> {
        let FollowedTopic { name, store, clock, .. } = &*self.topic;
        let chain = Chain::new(Arc::clone(store), name, self.partition, Arc::clone(clock));

        Ok(match known {
            Some(known) => chain.refresh(known).await?,
            None => chain.load().await?,
        })
    }

    /// Reads which spans the last blocks have, as their next owner will. Cancel-safe.
    async fn read_last_blocks(&self, state: &mut State) -> Result<(), BucketError> {
        let FollowedTopic { store, clock, .. } = &*self.topic;
        let partition = self.partition;

        let ledger = self.read_ledger(None).await?;
        let mut blocks = RecentBlocks::before(self.start, &ledger, clock.now());
        let spans = blocks.keep_while(|bytes| state.reserve_for_last_blocks(bytes));
        if spans > 0 {
            warn!(%partition, spans, "the fingerprints of the last blocks do not fit into memory, so resent spans may count twice until an ingester has the partition");
        }

        let blocks = blocks.read(store.as_ref()).await?;
        state.feed.remember(blocks.iter().cloned());
        state.last_blocks = Some(blocks.into());
        Ok(())
    }
}

/// The part of `offsets` within `bounds`; if there is none, an empty range at the nearest bound.
fn clamp(offsets: OffsetRange, bounds: OffsetRange) -> OffsetRange {
    let clamp = |offset: Offset| offset.clamp(bounds.start, bounds.end);
    OffsetRange::new(clamp(offsets.start), clamp(offsets.end))
}

impl State {
    fn new(feed: Feed, limit: &Arc<MemoryLimit>) -> Self {
        // The follower tells incarnations apart, not the buffer.
        let buffer = RecentBuffer::new(feed.position(), 0);
        let memory = limit.governor.empty(Part::Tail);
        Self {
            feed,
            buffer,
            full: None,
            last_blocks: None,
            ledger: None,
            has_new_copies: false,
            without_bucket_since: None,
            memory,
            limit: Arc::clone(limit),
        }
    }

    /// Raises its memory to `bytes`; false if that would leave too little for records.
    fn reserve_for_last_blocks(&mut self, bytes: usize) -> bool {
        let Some(more) = bytes.checked_sub(self.memory.bytes()) else { return true };

        let has_room = self.limit.used.load(Ordering::Relaxed) + more <= self.limit.bytes_max / 4 * 3;
        let is_reserved = has_room && self.memory.resize(bytes).is_ok();
        if is_reserved {
            self.limit.used.fetch_add(more, Ordering::Relaxed);
        }
        is_reserved
    }

    fn mark_full(&mut self) {
        self.full = Some(Arc::new(self.feed.close()));
    }

    /// Adds records; `reserved` is the memory for them until they are counted. CPU-bound.
    fn append(&mut self, fetched: Fetched, reserved: Permit) {
        if self.buffer.open().memory_bytes() >= SEGMENT_BYTES {
            self.buffer.freeze();
        }
        self.has_new_copies |= self.feed.decode(fetched, &self.buffer.open());
        drop(reserved);
        let before = self.memory.bytes();
        let bytes = before.max(self.buffer.memory_bytes().total + self.feed.memory_bytes());
        let all = self.limit.used.fetch_add(bytes - before, Ordering::Relaxed) + (bytes - before);
        // The records are in memory already, so they count even if they exceed the reservation.
        let is_short = self.memory.resize(bytes).is_err();
        self.memory.force_resize(bytes);
        if is_short || all > self.limit.bytes_max {
            self.mark_full();
        }
    }
}

impl Drop for State {
    fn drop(&mut self) {
        self.limit.used.fetch_sub(self.memory.bytes(), Ordering::Relaxed);
    }
}
