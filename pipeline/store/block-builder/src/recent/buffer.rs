//! The recent data of a partition in memory: consecutive segments without gap or overlap.
//! Owns: the segments, from the oldest retained one to the open one, and the consistent snapshot that readers get.
//! Does not own: when a segment is frozen, stored or evicted.
//! Guarantee: an answer from a boundary `E` on covers exactly the records `[E, through)`. A record is in one segment,
//! its spans and its offset become visible together, and freezing, sealing and listing move no span.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::RwLock;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout_at};
use vivace_ledger::{Fingerprint, PartitionState};
use vivace_model::{Offset, Partition, TenantId};

use crate::originals::are_stored;
use crate::segment::Segment;

/// How long after a copy was dropped answers wait for the check of its original. Then queriers read the log.
const CHECK_WAIT_MAX: Duration = Duration::from_secs(1);

/// Why a request for recent data is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum NotBuffered {
    #[error("offset {requested} is older than the recent data, which begins at {oldest}")]
    TooOld { requested: Offset, oldest: Offset },
    #[error("offset {requested} is no segment boundary of the recent data, which ends at {consumed}")]
    NoBoundary { requested: Offset, consumed: Offset },
    #[error("the recent data is of incarnation {held} of the topic, not of {requested}")]
    OtherIncarnation { requested: u32, held: u32 },
    #[error(
        "the recent data may lack resent spans, as the ledger has not shown that their originals are stored"
    )]
    OriginalsGone,
}

/// What the ledger last said about the originals of dropped copies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OriginalsCheck {
    /// It has those of the copies up to this time.
    Stored(Option<Instant>),
    Gone,
}

/// A segment in a buffer.
#[derive(Debug)]
struct Buffered {
    segment: Arc<Segment>,
    /// When the ledger listed it.
    listed: OnceLock<Instant>,
}

impl Buffered {
    /// An empty segment.
    fn new(start: Offset) -> Self {
        Self { segment: Segment::new(start), listed: OnceLock::new() }
    }
}

/// The recent data of one partition.
#[derive(Debug)]
pub struct RecentBuffer {
    /// Oldest first; each starts where the one before ends; the last is open. Never empty.
    segments: RwLock<VecDeque<Buffered>>,
    /// The incarnation of the topic that the offsets belong to.
    incarnation: u32,
    /// A reader was refused: it may know a newer chain than ours.
    maybe_stale: Notify,
    /// A segment was sealed or listed.
    stored: Notify,
    /// Spans were dropped as copies of those in earlier blocks.
    new_originals: Notify,
    originals_check: watch::Sender<OriginalsCheck>,
}

impl RecentBuffer {
    /// An empty buffer that begins at `start`.
    pub fn new(start: Offset, incarnation: u32) -> Arc<Self> {
        Arc::new(Self {
            incarnation,
            segments: RwLock::new([Buffered::new(start)].into()),
            maybe_stale: Notify::new(),
            stored: Notify::new(),
            new_originals: Notify::new(),
            originals_check: watch::Sender::new(OriginalsCheck::Stored(None)),
        })
    }

    /// The segments with exactly the records from `offset` on. The last one may still grow: its `end`, read together
    /// with its rows, says how far the answer goes.
    pub(super) fn snapshot(
        &self,
        offset: Offset,
        incarnation: Option<u32>,
    ) -> Result<Vec<Arc<Segment>>, NotBuffered> {
        let found = match incarnation {
            Some(requested) if requested != self.incarnation => {
                Err(NotBuffered::OtherIncarnation { requested, held: self.incarnation })
            }
            Some(_) | None => self.segments_from(offset),
        };
        found.inspect_err(|_| self.maybe_stale.notify_one())
    }

    fn segments_from(&self, offset: Offset) -> Result<Vec<Arc<Segment>>, NotBuffered> {
        let segments = self.segments.read();
        let oldest = segments.front().map_or(offset, |oldest| oldest.segment.start());
        if offset < oldest {
            return Err(NotBuffered::TooOld { requested: offset, oldest });
        }
        match segments.iter().position(|buffered| buffered.segment.start() == offset) {
            Some(index) => Ok(segments.range(index..).map(|later| Arc::clone(&later.segment)).collect()),
            None => {
                let consumed = segments.back().map_or(oldest, |newest| newest.segment.offsets().end);
                Err(NotBuffered::NoBoundary { requested: offset, consumed })
            }
        }
    }

    /// All segments, oldest first.
    pub(super) fn segments(&self) -> Vec<Arc<Segment>> {
        self.segments.read().iter().map(|buffered| Arc::clone(&buffered.segment)).collect()
    }

    /// Waits until a reader is refused. Cancel-safe.
    pub async fn suspected_stale(&self) {
        self.maybe_stale.notified().await;
    }

    /// Notes that records were added to the open segment.
    pub fn decoded(&self) {
        let last_copy = self.open().last_copy();
        if matches!(*self.originals_check.borrow(), OriginalsCheck::Stored(checked) if checked < last_copy) {
            self.new_originals.notify_one();
        }
    }

    /// Waits until spans were dropped as copies of those in earlier blocks. Cancel-safe.
    pub async fn new_originals(&self) {
        self.new_originals.notified().await;
    }

    /// When a span was last dropped as the copy of one in an earlier block.
    #[must_use]
    pub fn last_copy(&self) -> Option<Instant> {
        self.segments.read().iter().filter_map(|buffered| buffered.segment.last_copy()).max()
    }

    /// Whether the ledger has the originals of the spans that unlisted segments have dropped as duplicates. The state
    /// must have been read after `last_copy`. Answers that wait for this check go on, or fail.
    #[must_use]
    pub fn check_originals(&self, state: &PartitionState, last_copy: Option<Instant>) -> bool {
        let mut unlisted = self.segments().into_iter().filter(|segment| segment.start() >= state.end());
        let has_all = unlisted.all(|segment| are_stored(&segment.content.read().originals, state));

        let check = if has_all { OriginalsCheck::Stored(last_copy) } else { OriginalsCheck::Gone };
        self.originals_check.send_replace(check);
        has_all
    }

    /// Waits until the originals of a tenant's copies were checked: a redaction may have removed one just before.
    pub(super) async fn originals_checked(&self, tenant: &TenantId) -> Result<(), NotBuffered> {
        let of_tenant = |buffered: &Buffered| buffered.segment.last_copies.lock().get(tenant).copied();
        let Some(last_copy) = self.segments.read().iter().filter_map(of_tenant).max() else { return Ok(()) };

        let mut checks = self.originals_check.subscribe();
        let is_done = |check: &OriginalsCheck| match check {
            OriginalsCheck::Stored(checked) => *checked >= Some(last_copy),
            OriginalsCheck::Gone => true,
        };
        match timeout_at(last_copy + CHECK_WAIT_MAX, checks.wait_for(is_done)).await {
            Ok(Ok(check)) if *check != OriginalsCheck::Gone => Ok(()),
            _ => Err(NotBuffered::OriginalsGone),
        }
    }

    /// The open segment.
    pub fn open(&self) -> Arc<Segment> {
        Arc::clone(&self.segments.read().back().expect("there is always an open segment").segment)
    }

    /// The newest record, unless the ledger has it.
    pub fn last_unlisted(&self) -> Option<(Offset, Fingerprint)> {
        let segments = self.segments.read();
        segments
            .iter()
            .rev()
            .take_while(|buffered| buffered.listed.get().is_none())
            .find_map(|buffered| buffered.segment.content.read().last)
    }

    /// Freezes the open segment and opens the next one. Only the task that adds records may call this.
    ///
    /// # Panics
    /// If the open segment holds no offset: two segments would start at one boundary.
    pub fn freeze(&self) -> Arc<Segment> {
        let mut segments = self.segments.write();
        let frozen = Arc::clone(&segments.back().expect("there is always an open segment").segment);
        let offsets = frozen.offsets();
        assert!(!offsets.is_empty(), "froze an empty segment at {}", offsets.start);
        segments.push_back(Buffered::new(offsets.end));
        frozen
    }

    /// Notes that the ledger names the segment. From now on it stays only for readers with an older View.
    ///
    /// # Panics
    /// If it was noted before.
    pub fn listed(&self, segment: &Segment) {
        let segments = self.segments.read();
        let buffered = segments.iter().find(|buffered| buffered.segment.start() == segment.start());
        let noted = buffered.is_some_and(|buffered| buffered.listed.set(Instant::now()).is_ok());
        assert!(noted, "segment {} was listed twice", segment.offsets());
        self.stored.notify_one();
    }

    /// Notes that the memory of a segment has changed.
    pub fn sealed(&self) {
        self.stored.notify_one();
    }

    /// Waits until a segment was sealed or listed. Cancel-safe. Supports a single waiter.
    pub async fn stored(&self) {
        self.stored.notified().await;
    }

    /// Evicts the oldest segment if it was listed at least `retention` ago. Returns whether it did.
    pub fn evict(&self, retention: Duration) -> bool {
        let mut segments = self.segments.write();
        let oldest = segments.front().and_then(|oldest| oldest.listed.get());
        let due = oldest.is_some_and(|listed| listed.elapsed() >= retention);
        if due {
            segments.pop_front();
        }
        due
    }

    /// When [`evict`](Self::evict) has work to do; `None` while no segment is listed.
    pub fn evict_at(&self, retention: Duration) -> Option<Instant> {
        self.segments.read().front()?.listed.get().map(|listed| *listed + retention)
    }

    /// Memory of all segments, and of the listed ones among them.
    pub fn memory_bytes(&self) -> BufferMemory {
        let mut memory = BufferMemory::default();
        for buffered in self.segments.read().iter() {
            let bytes = buffered.segment.memory_bytes();
            memory.total += bytes;
            if buffered.listed.get().is_some() {
                memory.listed += bytes;
            }
        }
        memory
    }
}

/// Memory of the recent data of a partition, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BufferMemory {
    /// Bytes of all segments.
    pub total: usize,
    /// The part that can be evicted now.
    pub listed: usize,
}

/// The recent data of all partitions that an ingester serves.
#[derive(Clone, Debug, Default)]
pub struct RecentBuffers(Arc<RwLock<BTreeMap<Partition, Arc<RecentBuffer>>>>);

impl RecentBuffers {
    /// The recent data of a partition, while it is served.
    #[must_use]
    pub fn get(&self, partition: Partition) -> Option<Arc<RecentBuffer>> {
        self.0.read().get(&partition).map(Arc::clone)
    }

    /// Serves the partition until the guard is dropped.
    pub fn serve(&self, partition: Partition, buffer: &Arc<RecentBuffer>) -> Serving {
        self.0.write().insert(partition, Arc::clone(buffer));
        Serving { buffers: self.clone(), partition, buffer: Arc::clone(buffer), keep_serving: false }
    }

    /// Stops serving the partition.
    pub fn remove(&self, partition: Partition) {
        self.0.write().remove(&partition);
    }
}

/// Serves a partition while it exists.
#[derive(Debug)]
pub struct Serving {
    buffers: RecentBuffers,
    partition: Partition,
    buffer: Arc<RecentBuffer>,
    keep_serving: bool,
}

impl Serving {
    /// Keeps serving until [`RecentBuffers::remove`] although ingest has ended. Readers get later records from the log.
    pub fn keep(mut self) {
        self.keep_serving = true;
    }
}

impl Drop for Serving {
    fn drop(&mut self) {
        if self.keep_serving {
            return;
        }
        let mut buffers = self.buffers.0.write();
        // The partition may have been lost and regained: then another buffer is in its place.
        if buffers.get(&self.partition).is_some_and(|current| Arc::ptr_eq(current, &self.buffer)) {
            buffers.remove(&self.partition);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn consume(buffer: &RecentBuffer, end: u64) {
        buffer.open().content.write().end = Offset(end);
    }

    fn starts(segments: &[Arc<Segment>]) -> Vec<u64> {
        segments.iter().map(|segment| segment.start().0).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_tenant_with_copies_fails_if_nobody_checks_their_originals() {
        let buffer = RecentBuffer::new(Offset(0), 0);
        let retrying: TenantId = "retrying".parse().unwrap();
        assert_eq!(buffer.originals_checked(&retrying).await, Ok(()));

        buffer.open().last_copies.lock().insert(retrying.clone(), Instant::now());
        assert_eq!(buffer.originals_checked(&TenantId::default()).await, Ok(()));
        assert_eq!(buffer.originals_checked(&retrying).await, Err(NotBuffered::OriginalsGone));
    }

    #[tokio::test(start_paused = true)]
    async fn only_boundaries_are_answered_from() {
        let buffer = RecentBuffer::new(Offset(5), 0);
        consume(&buffer, 8);
        buffer.freeze();
        consume(&buffer, 10);
        assert_eq!(starts(&buffer.snapshot(Offset(5), None).unwrap()), [5, 8]);
        assert_eq!(starts(&buffer.snapshot(Offset(8), None).unwrap()), [8]);
        assert_eq!(
            buffer.snapshot(Offset(4), None).unwrap_err(),
            NotBuffered::TooOld { requested: Offset(4), oldest: Offset(5) }
        );
        assert!(
            futures::poll!(Box::pin(buffer.suspected_stale())).is_ready(),
            "the View may be that of a new, shorter chain"
        );
        assert_eq!(
            buffer.snapshot(Offset(5), Some(1)).unwrap_err(),
            NotBuffered::OtherIncarnation { requested: 1, held: 0 }
        );
        for requested in [6, 9, 10, 11] {
            let refused = NotBuffered::NoBoundary { requested: Offset(requested), consumed: Offset(10) };
            assert_eq!(buffer.snapshot(Offset(requested), None).unwrap_err(), refused);
        }
        assert!(futures::poll!(Box::pin(buffer.suspected_stale())).is_ready());
    }

    #[tokio::test(start_paused = true)]
    async fn listed_segments_stay_for_the_retention_and_go_in_order() {
        let retention = Duration::from_secs(30);
        let buffer = RecentBuffer::new(Offset(0), 0);
        consume(&buffer, 3);
        let first = buffer.freeze();
        consume(&buffer, 6);
        let second = buffer.freeze();
        assert_eq!((buffer.evict_at(retention), buffer.evict(Duration::ZERO)), (None, false));
        buffer.listed(&first);
        tokio::time::sleep(Duration::from_secs(20)).await;
        buffer.listed(&second);
        assert!(!buffer.evict(retention));
        tokio::time::sleep_until(buffer.evict_at(retention).unwrap()).await;
        assert!(buffer.evict(retention));
        assert!(buffer.snapshot(Offset(0), None).is_err());
        assert!(!buffer.evict(retention), "the second was listed later");
        assert!(buffer.evict(Duration::ZERO));
        assert!(!buffer.evict(Duration::ZERO), "the open segment stays");
        assert_eq!(starts(&buffer.snapshot(Offset(6), None).unwrap()), [6]);
    }

    #[test]
    fn what_is_kept_is_served_until_it_is_removed() {
        let (buffers, partition, buffer) =
            (RecentBuffers::default(), Partition(1), RecentBuffer::new(Offset(7), 0));
        buffers.serve(partition, &buffer).keep();
        assert!(Arc::ptr_eq(&buffers.get(partition).unwrap(), &buffer));
        buffers.remove(partition);
        assert!(buffers.get(partition).is_none());
    }

    #[test]
    fn serving_ends_with_its_guard_but_not_a_later_one() {
        let buffers = RecentBuffers::default();
        let partition = Partition(1);
        let old = buffers.serve(partition, &RecentBuffer::new(Offset(0), 0));
        let new_buffer = RecentBuffer::new(Offset(9), 0);
        let new = buffers.serve(partition, &new_buffer);
        drop(old);
        assert!(Arc::ptr_eq(&buffers.get(partition).unwrap(), &new_buffer));
        drop(new);
        assert!(buffers.get(partition).is_none());
    }
}
