//! Follows partitions in the log, for a querier that no owner answers.
//! Owns: which partitions are followed and for how long, and reads beside them.
//! Does not own: when the log has to be read (the querier), the answers (`recent`).
//! Memory: all followed partitions have one limit. Each query reads what exceeds it itself, fetch by fetch, and drops
//! it again; few queries do so at the same time. An index of their traces remains.

mod feed;
mod followed_partition;
mod trace_index;
mod unshared_read;

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use tokio::time::Instant;
use vivace_compute::FairSemaphore;
use vivace_memory::{Governor, Part};
use vivace_model::{Offset, OffsetRange, Partition};
use vivace_spans::{ClosedBlock, DuplicateFilter};

pub use self::feed::FollowedTopic;
use self::feed::{FETCH_BYTES, Feed};
use self::followed_partition::{FollowedPartition, MemoryLimit};
use self::trace_index::TraceIndex;
use self::unshared_read::UnsharedRead;
use super::error::{RecentError, RecentStream};
use super::segment_range::SegmentRange;

/// A partition that no query used for this long is not followed any more.
const IDLE_MAX: Duration = Duration::from_secs(10);
/// A search asks for summaries only when it has read all partitions, so an index is kept for longer.
const INDEX_AGE_MAX: Duration = Duration::from_mins(2);
const EXPIRE_EVERY: Duration = Duration::from_secs(1);
/// Queries that read for themselves at the same time.
const UNSHARED_MAX: usize = 2;
/// Memory of one such read: fetched and decoded records.
const UNSHARED_BYTES: usize = 4 * FETCH_BYTES;
/// Timeout for reserving the memory of an unshared read.
const UNSHARED_WAIT_MAX: Duration = Duration::from_secs(5);

/// A partition and the incarnation of its topic.
type Key = (Partition, Option<u32>);

/// Reads the ends of partitions from the log, once for all queries of a process.
#[derive(Debug)]
pub struct Follower {
    topic: Arc<FollowedTopic>,
    partitions: Mutex<HashMap<Key, Arc<FollowedPartition>>>,
    indexes: Mutex<HashMap<Key, Arc<TraceIndex>>>,
    limit: Arc<MemoryLimit>,
    unshared_reads: FairSemaphore,
}

impl Follower {
    /// Keeps up to `bytes_max` of all partitions together.
    #[must_use]
    pub fn new(topic: FollowedTopic, bytes_max: usize, memory: Arc<Governor>) -> Self {
        Self {
            topic: Arc::new(topic),
            partitions: Mutex::default(),
            indexes: Mutex::default(),
            limit: Arc::new(MemoryLimit::new(bytes_max, memory)),
            unshared_reads: FairSemaphore::new(UNSHARED_MAX, usize::MAX),
        }
    }

    pub(super) fn governor(&self) -> &Arc<Governor> {
        &self.limit.governor
    }

    /// Stops following a partition, because its owner answers. Queries keep what they use until they are done.
    pub fn forget(&self, partition: Partition) {
        self.partitions
            .lock()
            .retain(|(own, _), followed| *own != partition || followed.is_needed_beside_owner());
        self.indexes.lock().retain(|(indexed, _), _| *indexed != partition);
    }

    /// Stops following a partition from below the start of the log. Those records may be lost, and a span that was left
    /// out as their duplicate would be missing.
    pub fn forget_below(&self, partition: Partition, start: Offset) {
        self.partitions.lock().retain(|(own, _), followed| *own != partition || followed.start() >= start);
        self.indexes.lock().retain(|(own, _), index| *own != partition || index.seen_from >= start);
    }

    /// Forgets idle partitions, forever.
    pub async fn expire(&self) {
        loop {
            tokio::time::sleep(EXPIRE_EVERY).await;
            self.partitions.lock().retain(|_, followed| followed.idle() <= IDLE_MAX);
            self.indexes.lock().retain(|_, index| index.updated.elapsed() <= INDEX_AGE_MAX);
        }
    }

    /// The records at `offsets`, which the log must have reached: in order, each once, and without copies of the spans
    /// from `seen_from` on. If the query needs only some `traces`, records without them may be left out.
    pub(super) async fn read(
        self: &Arc<Self>,
        key: Key,
        mut seen_from: Offset,
        offsets: OffsetRange,
        traces: Option<Arc<[[u8; 16]]>>,
        lacks_bucket: &AtomicBool,
    ) -> Result<RecentStream<SegmentRange>, RecentError> {
        if offsets.is_empty() {
            return Ok(stream::empty().boxed());
        }
        let mut has_started_over = false;
        let (followed, shared) = loop {
            let followed = self.follow(key, seen_from);
            if seen_from < offsets.start {
                followed.keep_beside_owner();
            }

            match followed.read(seen_from, offsets).await {
                Ok(shared) if shared.lacks_originals && !has_started_over => {
                    self.partitions.lock().retain(|_, other| !Arc::ptr_eq(other, &followed));
                    self.indexes.lock().remove(&key);
                    has_started_over = true;
                }
                // The log does not go on where the segments end, so they can never grow again. Only queries for the
                // removed records fail; one that begins later follows the partition from there.
                Err(error @ RecentError::Truncated { offset, .. }) => {
                    self.partitions.lock().retain(|_, other| !Arc::ptr_eq(other, &followed));
                    if offset >= offsets.start {
                        return Err(error);
                    }
                    seen_from = offsets.start;
                }
                shared => break (followed, shared?),
            }
        };
        lacks_bucket.fetch_or(shared.is_without_bucket, Ordering::Relaxed);

        // Before the shared records: the View of this query is older than that of the first. After them: no memory.
        let before = OffsetRange::new(offsets.start, shared.offsets.start);
        let before = self.read_unshared(key, before, None, shared.last_blocks, traces.clone());
        let seen = shared.seen.map(|seen| (OffsetRange::new(followed.start(), shared.position), seen));
        let after = OffsetRange::new(shared.offsets.end, offsets.end);
        let after = self.read_unshared(key, after, seen, Arc::default(), traces);
        let ranges = before.chain(stream::iter(shared.ranges).map(Ok)).chain(after);
        // The memory of the shared segments stays reserved while the stream has their partition.
        Ok(ranges.inspect(move |_| followed.touch()).boxed())
    }

    /// The followed partition; a new one that begins at `from` if there is none or it is outdated.
    fn follow(&self, key: Key, from: Offset) -> Arc<FollowedPartition> {
        let mut partitions = self.partitions.lock();
        if let Some(followed) = partitions.get(&key).filter(|followed| !followed.is_outdated(from)) {
            followed.touch();
            return Arc::clone(followed);
        }
        let followed = Arc::new(FollowedPartition::new(&self.topic, key.0, from, &self.limit));
        partitions.insert(key, Arc::clone(&followed));
        followed
    }

    /// Reads records for one query alone. `seen` are the spans of some earlier records. The spans of
    /// those `blocks` that come before the records are left out, too.
    fn read_unshared(
        self: &Arc<Self>,
        key: Key,
        offsets: OffsetRange,
        seen: Option<(OffsetRange, Arc<DuplicateFilter>)>,
        blocks: Arc<[ClosedBlock]>,
        traces: Option<Arc<[[u8; 16]]>>,
    ) -> RecentStream<SegmentRange> {
        if offsets.is_empty() {
            return stream::empty().boxed();
        }
        let follower = Arc::clone(self);
        let begin = async move {
            let Self { topic, limit, unshared_reads, .. } = &*follower;
            let permit = unshared_reads.acquire(UNSHARED_BYTES as u64).await.expect("any number may wait");
            let memory = limit.governor.reserve_waiting(Part::Tail, UNSHARED_BYTES, UNSHARED_WAIT_MAX).await;
            let (seen_offsets, seen) = seen.unzip();
            let seen_offsets = seen_offsets.unwrap_or(OffsetRange::new(offsets.start, offsets.start));
            let mut read = UnsharedRead {
                _permits: (permit, memory.map_err(RecentError::FollowerMemory)?),
                feed: Feed::new(topic, key.0, seen_offsets.end, seen.as_ref()),
                offsets,
                skipped: Vec::new(),
                index: Some(TraceIndex::new(seen_offsets.start, &limit.governor)),
            };
            read.feed.remember(blocks.iter().filter(|block| block.offsets.end <= offsets.start).cloned());
            let index = follower.indexes.lock().get(&key).cloned();
            if let Some((index, traces)) = index.zip(traces) {
                read.use_index(index, traces).await?;
            }
            Ok::<_, RecentError>(stream::try_unfold(
                (read, follower),
                move |(mut read, follower)| async move {
                    if read.advance() {
                        return read.fetch().await.map(|(range, read)| Some((range, (read, follower))));
                    }
                    if let Some(mut index) = read.index.filter(TraceIndex::is_useful) {
                        index.updated = Instant::now();
                        follower.indexes.lock().insert(key, Arc::new(index));
                    }
                    Ok(None)
                },
            ))
        };
        stream::once(begin).try_flatten().boxed()
    }
}
