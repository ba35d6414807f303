//! The message log: durable, partitioned, ordered records.
//! Owns: the traits by which stages use a log, and two implementations: Kafka and the embedded local log.
//! Also the driver by which a stage takes part in a consumer group.
//! Does not own: the content of records but notifications, where to start (the ledger knows), when to commit.
//! Guarantee: an append is acknowledged only when the records are durable; a reader sees each record of its
//! partition once and in order.
//!
//! Several consumer groups may read a topic; each has its own commits. Kafka deletes records by age, whether they were
//! read or not. The embedded log deletes a segment once every group has committed past it. A group without members for
//! longer than the topic's retention is abandoned: no records are kept for it any more. Without groups, a fixed size is
//! kept. A segment is closed by size or age, so that a quiet topic loses its records, too.

mod config;
pub mod coordinator;
mod error;
mod group_workers;
pub mod kafka;
pub mod local;
mod metrics;
mod notification;
mod record_limit;
mod security;

use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use vivace_model::{Offset, OffsetRange, Partition, TenantId, UnixNanos};

pub use config::{Compression, KafkaConfig, LocalConfig, LogConfig, TopicsConfig, topic_name_valid};
pub use error::LogError;
pub use group_workers::{Commits, GroupOptions, GroupWork, GroupWorkers, StopSignal};
pub use kafka::{KafkaLog, Token, TokenSource, Tokens};
pub use local::LocalLog;
pub use metrics::Metrics;
pub use notification::Notification;
pub use record_limit::RecordLimit;
pub use security::{SaslMechanism, SecurityProtocol};

/// One record to append.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewRecord {
    /// The partition, chosen by the producer.
    pub partition: Partition,
    /// Key, for compacted topics; elsewhere absent.
    pub key: Option<Bytes>,
    /// Headers in order; names are ASCII.
    pub headers: Vec<(String, Bytes)>,
    /// The payload.
    pub value: Bytes,
}

/// One record as read back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// Its offset in the partition.
    pub offset: Offset,
    /// The log's timestamp.
    pub timestamp: UnixNanos,
    /// Key, if it has one.
    pub key: Option<Bytes>,
    /// Headers in order.
    pub headers: Vec<(String, Bytes)>,
    /// The payload; empty for a tombstone.
    pub value: Bytes,
}

/// The header that marks the placeholder of a damaged record.
const DAMAGED_HEADER: &str = "vivace-damaged";

impl Record {
    /// The placeholder that a log returns for a damaged record. It has no value and no valid tenant, so a reader
    /// that does not count losses skips it.
    #[must_use]
    pub fn damaged(offset: Offset, timestamp: UnixNanos) -> Self {
        let headers = [DAMAGED_HEADER, TenantId::HEADER].map(|name| (name.to_owned(), Bytes::new()));
        Self { offset, timestamp, key: None, headers: headers.into(), value: Bytes::new() }
    }

    /// Whether it is the placeholder of a damaged record.
    #[must_use]
    pub fn is_damaged(&self) -> bool {
        self.value.is_empty() && self.header(DAMAGED_HEADER).is_some()
    }

    /// The first header with that name, ignoring case.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&[u8]> {
        self.headers.iter().find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value.as_ref())
    }
}

/// Specification of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicSpec {
    /// Name of the topic.
    pub name: String,
    /// Number of partitions.
    pub partitions: u32,
    /// Replicas of each partition (Kafka only). None: three, or one for each broker if there are fewer.
    pub replication: Option<u16>,
    /// How long records stay.
    pub retention: Retention,
}

/// Retention of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Retention {
    /// By age. The embedded log instead keeps records that some group has not committed, and gives up a group that has
    /// had no member for this time.
    Time(Duration),
    /// The newest record of each key; the embedded log keeps all of the newest segments.
    Compacted,
}

/// The state of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicStatus {
    /// Number of partitions.
    pub partitions: u32,
    /// How many of them take no records: they have no leader, or too few replicas in sync.
    pub unwritable: u32,
}

/// A setting in which a topic is less safe than it should be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Weakness {
    /// Kafka's name of the setting, or `replicas` or `partitions`.
    pub setting: &'static str,
    /// The value that the topic has.
    pub found: String,
    /// The value that it should have.
    pub expected: String,
    /// The risk that the difference causes.
    pub risk: &'static str,
}

impl Weakness {
    /// The `setting` of a topic with too few replicas.
    pub const REPLICAS: &str = "replicas";
}

impl fmt::Display for Weakness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { setting, found, expected, risk } = self;
        write!(f, "{setting}={found} instead of {expected} ({risk})")
    }
}

/// Change of a member's partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Assignment {
    /// These partitions are assigned to us.
    Gained(Vec<Partition>),
    /// These partitions are revoked: work on them must be cancelled.
    Lost(Vec<Partition>),
}

/// A message log. Every topic must have been passed to [`Log::ensure_topic`].
#[async_trait]
pub trait Log: Send + Sync + fmt::Debug {
    /// Creates the topic if it is missing and creation is allowed, and compares it with `spec` otherwise.
    ///
    /// # Errors
    /// [`LogError::TopicMissing`], [`LogError::TopicDiffers`] when partition counts differ, or the log is unreachable.
    async fn ensure_topic(&self, spec: &TopicSpec) -> Result<(), LogError>;

    /// Raises the number of partitions of a topic. Does nothing if there are enough. The embedded log allows it only
    /// before this process uses the topic.
    ///
    /// # Errors
    /// [`LogError::TopicMissing`], [`LogError::TopicDiffers`] if it has more, as partitions cannot be removed; or the
    /// log is unreachable.
    async fn grow_topic(&self, topic: &str, partitions: u32) -> Result<(), LogError>;

    /// The state of a topic now. It is cheap enough to be asked every second, and gives up after a few seconds.
    ///
    /// # Errors
    /// [`LogError::TopicMissing`], [`LogError::CutOff`], or the log is unreachable or has stopped.
    async fn describe(&self, topic: &str) -> Result<TopicStatus, LogError> {
        let mut partitions = 0;
        loop {
            match self.watermarks(topic, Partition(partitions)).await {
                Ok(_) => partitions += 1,
                Err(LogError::PartitionMissing { .. }) => {
                    return Ok(TopicStatus { partitions, unwritable: 0 });
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Tells the topic from one of the same name in another log. Kafka has an id for each topic; if a service has none,
    /// this names the cluster. It is empty for the embedded log, whose data folder has an identity.
    ///
    /// # Errors
    /// When the topic does not exist or the log is unreachable.
    async fn topic_id(&self, _topic: &str) -> Result<String, LogError> {
        Ok(String::new())
    }

    /// The offsets of the records with this timestamp, if the log finds them without reading records. It may miss them
    /// where timestamps go back.
    ///
    /// # Errors
    /// Those of [`Log::watermarks`].
    async fn offsets_at(
        &self,
        _topic: &str,
        _partition: Partition,
        _time: UnixNanos,
    ) -> Result<Option<OffsetRange>, LogError> {
        Ok(None)
    }

    /// The settings in which a topic is less safe than one that is created from `spec`.
    ///
    /// # Errors
    /// When the log is unreachable, or does not show its settings.
    async fn weaknesses(&self, _spec: &TopicSpec) -> Result<Vec<Weakness>, LogError> {
        Ok(Vec::new())
    }

    /// Appends records to a topic and returns their offsets, in the order given, once all are durable. Records of one
    /// partition keep their order. On an error some of them may be in the log.
    ///
    /// # Errors
    /// [`LogError::Full`] if too much is in flight already, [`LogError::TooLarge`] for a record over the log's limit,
    /// [`LogError::PartitionMissing`], [`LogError::Storage`] or [`LogError::Unavailable`] otherwise.
    async fn append(&self, topic: &str, records: Vec<NewRecord>) -> Result<Vec<Offset>, LogError>;

    /// Does the same, but the log may hold the records back for up to `hold`, to write them together with later ones.
    ///
    /// # Errors
    /// Those of [`Log::append`].
    async fn append_within(
        &self,
        topic: &str,
        records: Vec<NewRecord>,
        _hold: Duration,
    ) -> Result<Vec<Offset>, LogError> {
        self.append(topic, records).await
    }

    /// The watermarks of a partition: its first offset, and the offset of the next record. That is above all records
    /// that were acknowledged before the call, also where a network partition has left a deposed leader.
    ///
    /// # Errors
    /// When the topic or partition does not exist or the log is unreachable.
    async fn watermarks(&self, topic: &str, partition: Partition) -> Result<OffsetRange, LogError>;

    /// Opens a reader at an offset. It joins no group and commits nothing.
    ///
    /// # Errors
    /// When the log is unreachable. An offset outside of the watermarks is reported by the first read.
    async fn read(
        &self,
        topic: &str,
        partition: Partition,
        from: Offset,
    ) -> Result<Box<dyn Reader>, LogError>;

    /// The same for a steady stream of spans. It may read from a replica in this zone, which gets records later.
    ///
    /// # Errors
    /// Those of [`Log::read`].
    async fn read_nearby(
        &self,
        topic: &str,
        partition: Partition,
        from: Offset,
    ) -> Result<Box<dyn Reader>, LogError> {
        self.read(topic, partition, from).await
    }

    /// Closes the open segment of a topic, so that its records can be deleted without later ones. Returns the offset at
    /// which each partition begins in the next segment; none on Kafka, whose brokers own the segments.
    ///
    /// # Errors
    /// Those of [`Log::append`].
    async fn close_segment(&self, _topic: &str) -> Result<Vec<Offset>, LogError> {
        Ok(Vec::new())
    }

    /// Deletes the closed segments that end before these offsets, one for each partition, unless a consumer group has
    /// not committed them. On Kafka, it deletes nothing.
    ///
    /// # Errors
    /// [`LogError::TopicMissing`], [`LogError::Storage`].
    async fn delete_before(&self, _topic: &str, _ends: &[Offset]) -> Result<(), LogError> {
        Ok(())
    }

    /// The largest record that the topic is known to take; none if nothing is known. Of Kafka it is what
    /// [`Log::weaknesses`] has seen last.
    fn record_limit(&self, _topic: &str) -> Option<RecordLimit> {
        None
    }

    /// Memory that a reader may use for prefetched records. The caller reserves it.
    fn reader_bytes(&self) -> usize {
        0
    }

    /// Whether the log copies each record until it is durable. The caller reserves that memory.
    fn copies_appended(&self) -> bool {
        false
    }

    /// Joins a consumer group on one topic.
    ///
    /// # Errors
    /// When the log is unreachable.
    async fn join(&self, topic: &str, group: &str) -> Result<Box<dyn Membership>, LogError>;

    /// Returns the offset that a group last committed for a partition, and `None` if it never did. A group that stores
    /// no offsets elsewhere goes on from there. A commit may show a moment late, and the last ones before a crash may
    /// be missing: their records are then processed again.
    ///
    /// # Errors
    /// When the log is unreachable. The embedded log also refuses a topic or partition that does not exist.
    async fn committed(
        &self,
        topic: &str,
        group: &str,
        partition: Partition,
    ) -> Result<Option<Offset>, LogError>;
}

/// Reads one partition in order.
#[async_trait]
pub trait Reader: Send + fmt::Debug {
    /// Waits until the position moves, and returns the records that are available, up to about `bytes_max`. The result
    /// is empty if the position moved only over offsets without a record: markers and aborted records of transactions,
    /// or what compaction removed. A record that cannot be read is returned as [`Record::damaged`]. Cancel-safe.
    ///
    /// # Errors
    /// [`LogError::OffsetOutOfRange`] when the next offset is no longer, or not yet, in the partition;
    /// [`LogError::Truncated`] when the log has lost records that this reader returned;
    /// [`LogError::Unavailable`] when the log does not answer (the reader may be used again).
    async fn next(&mut self, bytes_max: usize) -> Result<Vec<Record>, LogError>;

    /// The offset from which the reader goes on. It has returned every record between its start and this offset.
    fn position(&self) -> Offset;
}

/// Membership of a consumer group: reports the assigned partitions. Dropping it leaves the group.
#[async_trait]
pub trait Membership: Send + Sync + fmt::Debug {
    /// Waits for the next change. Cancel-safe.
    ///
    /// # Errors
    /// When the membership is lost permanently, for example fenced by a member of the same static name.
    async fn next(&mut self) -> Result<Assignment, LogError>;

    /// Commits that everything below `offset` was processed. [`Log::committed`] returns it, lag monitors use it, and
    /// the embedded log deletes by it.
    ///
    /// # Errors
    /// When the log is unreachable or the partition is no longer ours; both may be ignored by the caller.
    async fn commit(&self, partition: Partition, offset: Offset) -> Result<(), LogError>;

    /// Leaves the group at once, so that others take over without waiting for a session to time out.
    async fn leave(self: Box<Self>);
}

/// A log that several parts of a process share.
pub type SharedLog = Arc<dyn Log>;

impl LogConfig {
    /// Opens the log that the settings choose; the embedded one lies in `dir`. Topics are ensured by the caller.
    ///
    /// # Errors
    /// When the log cannot be opened or what it holds is damaged.
    pub fn open(&self, dir: &Path, metrics: &Metrics, tokens: Option<Tokens>) -> Result<SharedLog, LogError> {
        if self.is_kafka() {
            Ok(KafkaLog::for_readers(self.kafka.clone(), self.topics.partitions, tokens, metrics.clone())?)
        } else {
            let log = LocalLog::open(dir, self.local.clone(), metrics.clone())?;
            log.expire_by_age(&self.topics.rejected);
            Ok(log)
        }
    }
}
