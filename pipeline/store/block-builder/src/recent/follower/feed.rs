//! Fetches the records of a partition and decodes them into segments, for queries.
//! Guarantee: no record is skipped or decoded twice, whatever fails or is cancelled.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;
use std::time::Duration;

use object_store::ObjectStore;
use prometheus_client::metrics::counter::Counter;
use tokio::time::timeout;
use vivace_ledger::Fingerprint;
use vivace_log::{LogError, Reader, Record, SharedLog};
use vivace_model::{Clock, Offset, Partition};
use vivace_spans::{ClosedBlock, DuplicateFilter};

use crate::decode::{decode_for_queries, fingerprint};
use crate::recent::error::RecentError;
use crate::segment::Segment;

/// Bytes of one fetch.
pub(super) const FETCH_BYTES: usize = 1 << 20;
/// Attempts of one fetch, with pauses.
const FETCH_ATTEMPTS_MAX: usize = 5;
const FETCH_PAUSE: Duration = Duration::from_millis(50);
/// The requested records exist, so a log that returns none for this long is broken.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(10);

/// The topic of spans, and where its earlier records are stored.
#[derive(Debug)]
pub struct FollowedTopic {
    /// The log.
    pub log: SharedLog,
    /// The name of the topic.
    pub name: String,
    /// Counts the bytes of fetched records.
    pub read_bytes: Counter,
    /// The store of ledger and blocks, whose last ones tell which spans are duplicates.
    pub store: Arc<dyn ObjectStore>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
}

/// A position in a partition, and the spans before it.
#[derive(Debug)]
pub(super) struct Feed {
    topic: Arc<FollowedTopic>,
    partition: Partition,
    position: Offset,
    /// At `position`, if there is one.
    reader: Option<Box<dyn Reader>>,
    seen: DuplicateFilter,
}

/// Records, and the reader that is past them. If they are dropped, the feed opens a new reader where it is.
pub(super) struct Fetched {
    records: Vec<Record>,
    reader: Box<dyn Reader>,
}

impl Fetched {
    pub(super) fn first(&self) -> Option<(Offset, Fingerprint)> {
        self.records.first().map(|record| (record.offset, fingerprint(record)))
    }

    pub(super) fn last(&self) -> Option<(Offset, Fingerprint)> {
        self.records.last().map(|record| (record.offset, fingerprint(record)))
    }
}

impl Feed {
    /// Begins at `position`, and leaves out the spans in `seen`.
    pub(super) fn new(
        topic: &Arc<FollowedTopic>,
        partition: Partition,
        position: Offset,
        seen: Option<&Arc<DuplicateFilter>>,
    ) -> Self {
        // Random, so that nobody can craft spans that collide.
        let seen =
            seen.map_or_else(|| DuplicateFilter::new(RandomState::new().hash_one(0)), DuplicateFilter::above);
        Self { topic: Arc::clone(topic), partition, position, reader: None, seen }
    }

    /// The first offset that is not decoded.
    pub(super) const fn position(&self) -> Offset {
        self.position
    }

    /// Leaves out the spans of these blocks, too.
    pub(super) fn remember(&mut self, blocks: impl Iterator<Item = ClosedBlock>) {
        blocks.for_each(|block| self.seen.remember(block));
    }

    /// Goes on at another offset.
    pub(super) fn seek(&mut self, position: Offset) {
        (self.position, self.reader) = (position, None);
    }

    pub(super) fn memory_bytes(&self) -> usize {
        self.seen.memory_bytes()
    }

    /// The next records, which the log must have. Cancel-safe.
    pub(super) async fn fetch(&mut self) -> Result<Fetched, RecentError> {
        let (topic, partition, offset) = (&self.topic, self.partition, self.position);
        let failed = |error| match error {
            LogError::OffsetOutOfRange { offset, .. } | LogError::Truncated { offset, .. } => {
                RecentError::Truncated { partition, offset }
            }
            source => RecentError::Log { partition, source },
        };
        let mut reader = match self.reader.take() {
            Some(reader) => reader,
            None => topic.log.read(&topic.name, partition, offset).await.map_err(failed)?,
        };
        let records = timeout(SILENCE_MAX, next_records(reader.as_mut())).await;
        let records = records.map_err(|_| RecentError::LogSilent { partition, offset })?.map_err(failed)?;
        topic.read_bytes.inc_by(records.iter().map(|record| record.value.len() as u64).sum());
        Ok(Fetched { records, reader })
    }

    /// Adds records to a segment that ends at the position, and moves past them. Returns whether it has left out
    /// copies. CPU-bound.
    pub(super) fn decode(&mut self, fetched: Fetched, segment: &Segment) -> bool {
        self.position = self.reader.insert(fetched.reader).position();
        decode_for_queries(segment, &fetched.records, self.position, &mut self.seen)
    }

    /// Closes the reader, and takes out the spans that were seen. Nothing may be fetched afterwards.
    pub(super) fn close(&mut self) -> DuplicateFilter {
        self.reader = None;
        std::mem::replace(&mut self.seen, DuplicateFilter::new(0))
    }
}

/// The next records, with retries while the log is unavailable.
async fn next_records(reader: &mut dyn Reader) -> Result<Vec<Record>, LogError> {
    for _ in 1..FETCH_ATTEMPTS_MAX {
        match reader.next(FETCH_BYTES).await {
            Err(LogError::Unavailable { .. }) => tokio::time::sleep(FETCH_PAUSE).await,
            result => return result,
        }
    }
    reader.next(FETCH_BYTES).await
}
