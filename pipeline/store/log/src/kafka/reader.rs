//! Reads one partition of Kafka at exact offsets.
//! Owns: a consumer of its own with small queues and without a group, its position, and replacing it when it breaks.
//! Does not own: where to start. Records are taken from librdkafka's queue in batches: one wait, then everything that
//! is queued.
//! Guarantee: it never goes on in a log that was cut below its position. librdkafka notices a cut by the leader epoch
//! of the last fetched record, and forgets that epoch with each assignment. So each assignment begins at the last
//! record before the position, which is compared with what was read before.
//!
//! With a rack it reads from a follower, whose end may be anywhere below the leader's and so proves nothing. If the
//! follower does not deliver what the leader has, the reader goes to the leader for a while.
//!
//! It trusts the client only while offsets follow each other. After a damaged batch, a jump or a silence, it has its
//! position examined (`damage`), and returns a placeholder for each record that is lost.

use std::fmt;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use rdkafka::consumer::{Consumer, StreamConsumer};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::{BorrowedMessage, Headers, Message};
use tokio::time::{Duration, Instant, timeout_at};
use tracing::{debug, warn};
use vivace_model::{Offset, OffsetRange, Partition, UnixNanos};

use super::Shared;
use super::client::{self, Failure, LogContext, at, drop_aside, is_damage, unavailable};
use super::damage::{self, BATCH_OFFSETS_MAX, Finding, Loss};
use crate::{LogError, Reader, Record};

/// A reader without records for this time checks whether there are any, and again after a quarter of it. The time
/// doubles with each replacement, in case that the network is just slow.
const SILENCE: Duration = Duration::from_secs(20);
const SILENCE_MAX: Duration = Duration::from_mins(2);
/// The same for a follower, which goes silent when it loses its leader.
const FOLLOWER_SILENCE: Duration = Duration::from_secs(8);
/// When an assignment first reaches the end, the check comes after this time: the client does not say where the end is.
const END_CHECK: Duration = Duration::from_secs(1);
/// The client passes markers of transactions without a word, and reports the end only after a fetch has waited in vain.
/// So a reader without records asks it for its position after this time, and again whenever the time has doubled.
const POSITION_CHECK: Duration = Duration::from_millis(100);
/// The same until it has met a marker. Each check wakes two threads, and only other programs write transactions.
const RARE_POSITION_CHECK: Duration = Duration::from_secs(2);

/// A reader that has left its follower returns after this time.
const LEADER_TIME: Duration = Duration::from_mins(5);
/// Maximum number of placeholders that one call returns.
const PLACEHOLDERS_MAX: usize = 1024;

pub(super) struct KafkaReader {
    shared: Arc<Shared>,
    /// Present until it is dropped.
    consumer: Option<StreamConsumer<LogContext>>,
    topic: String,
    partition: Partition,
    next: Offset,
    /// The last record below `next`.
    last: Option<RecordIdentity>,
    /// The reader reached the end without a record, so the offset before `next` is a transaction marker or a hole.
    pub(super) after_hole: bool,
    /// `last` has yet to come again.
    comparing: bool,
    /// Without `last`: the assignment began one offset before `next`, and no record has come yet.
    awaits_previous: bool,
    /// The log has lost a record that this reader returned.
    truncated: bool,
    /// The client has reached the end of the partition since its assignment.
    reached_end: bool,
    /// An end that the partition had before the assignment.
    known_end: Offset,
    /// Fetching stopped at an offset that is out of range: check again before waiting for records.
    stopped: bool,
    /// An error that came after records that were returned first.
    pending: Option<KafkaError>,
    pub(super) silence: Duration,
    /// The partition has offsets without a record, such as markers of transactions.
    has_holes: bool,
    /// The examination of the offset after the loss, or else of `next`. It outlasts a call that is dropped.
    examination: Option<BoxFuture<'static, Result<Finding, LogError>>>,
    loss: Loss,
    /// When to check whether the log has records that do not arrive.
    look_at: Instant,
    /// The last check found records from this offset on.
    missing: Option<Offset>,
    pub(super) source: Source,
}

/// The replica that a reader fetches from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    Leader,
    /// The one in its rack, if the leader names any.
    Rack,
    /// The leader in place of that, until this time.
    LeaderUntil(Instant),
}

impl Source {
    const fn silence(self) -> Duration {
        if matches!(self, Self::Rack) { FOLLOWER_SILENCE } else { SILENCE }
    }

    /// The leader in place of this source.
    fn leader(self) -> Self {
        match self {
            Self::Leader => Self::Leader,
            Self::Rack | Self::LeaderUntil(_) => Self::LeaderUntil(Instant::now() + LEADER_TIME),
        }
    }
}

/// What identifies a record.
#[derive(Clone, Copy, PartialEq, Eq)]
struct RecordIdentity {
    offset: Offset,
    timestamp: UnixNanos,
    crc: u32,
}

impl RecordIdentity {
    fn of(record: &Record) -> Self {
        Self { offset: record.offset, timestamp: record.timestamp, crc: crc32c::crc32c(&record.value) }
    }
}

impl fmt::Debug for KafkaReader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { topic, partition, next, .. } = self;
        write!(f, "KafkaReader({topic}/{partition} at {next})")
    }
}

/// How to handle an error of the client.
enum ErrorClass {
    /// All that the partition has was fetched.
    End,
    /// The offset is out of range, or the log was cut.
    OutOfRange,
    /// A batch cannot be read.
    Damage,
    /// The error is reported to the caller.
    Failed,
    /// The error is transient, and librdkafka retries.
    Transient,
}

fn classify(error: &KafkaError) -> ErrorClass {
    match error.rdkafka_error_code() {
        _ if matches!(error, KafkaError::PartitionEOF(_)) => ErrorClass::End,
        _ if is_damage(error) => ErrorClass::Damage,
        Some(RDKafkaErrorCode::AutoOffsetReset | RDKafkaErrorCode::OffsetOutOfRange) => {
            ErrorClass::OutOfRange
        }
        Some(
            RDKafkaErrorCode::AllBrokersDown
            | RDKafkaErrorCode::UnknownPartition
            | RDKafkaErrorCode::UnknownTopic
            | RDKafkaErrorCode::UnknownTopicOrPartition
            | RDKafkaErrorCode::TopicAuthorizationFailed
            | RDKafkaErrorCode::Authentication
            | RDKafkaErrorCode::MessageSizeTooLarge,
        ) => ErrorClass::Failed,
        _ if matches!(error, KafkaError::MessageConsumptionFatal(_)) => ErrorClass::Failed,
        _ => ErrorClass::Transient,
    }
}

impl KafkaReader {
    pub(super) fn open(
        shared: Arc<Shared>,
        topic: &str,
        partition: Partition,
        from: Offset,
        source: Source,
    ) -> Result<Self, LogError> {
        let consumer = Some(create(&shared, topic, source)?);
        let mut reader = Self {
            shared,
            consumer,
            topic: topic.to_owned(),
            partition,
            next: from,
            last: None,
            after_hole: false,
            comparing: false,
            awaits_previous: false,
            truncated: false,
            reached_end: false,
            known_end: Offset::ZERO,
            stopped: false,
            pending: None,
            silence: source.silence(),
            has_holes: false,
            examination: None,
            loss: Loss::default(),
            look_at: Instant::now() + source.silence(),
            missing: None,
            source,
        };
        reader.assign(Offset::ZERO)?;
        Ok(reader)
    }

    fn consumer(&self) -> &StreamConsumer<LogContext> {
        self.consumer.as_ref().expect("it is there until the reader is dropped")
    }

    /// Fetches from the last record on, unless that is below the `start` of the partition.
    fn assign(&mut self, start: Offset) -> Result<(), LogError> {
        self.last = self.last.filter(|last| last.offset >= start);
        (self.comparing, self.reached_end) = (self.last.is_some(), false);
        let before = Offset(self.next.0.saturating_sub(1)).max(start).min(self.next);
        let from = self.last.map_or(before, |last| last.offset);
        self.awaits_previous = self.last.is_none() && from < self.next;

        let assigned = at(&self.topic, self.partition, from).and_then(|list| self.consumer().assign(&list));
        assigned
            .map_err(|error| unavailable(format!("failed to read {}/{}", self.topic, self.partition), error))
    }

    /// Continues with another consumer at the same position. If the leader was silent, it may lack the batch.
    fn replace(&mut self, start: Offset) -> Result<(), LogError> {
        warn!(topic = self.topic, partition = %self.partition, offset = %self.next, "replacing a reader that does not return existing records");
        self.silence = (self.silence * 2).min(SILENCE_MAX);
        if self.source == Source::Rack {
            return self.read_from(self.source.leader(), start);
        }
        self.examine(self.next);
        Ok(())
    }

    /// Stops the client, whose position can no longer be trusted, and has an offset examined.
    fn examine(&mut self, offset: Offset) {
        let previous = self.last.map_or(Offset(offset.0.saturating_sub(1)), |last| last.offset);
        let shared = Arc::clone(&self.shared);
        self.examination =
            Some(damage::examine(shared, self.topic.clone(), self.partition, previous, offset).boxed());
        self.pending = None;
        if let Err(error) = self.consumer().unassign() {
            debug!(topic = self.topic, partition = %self.partition, %error, "the client fetches until it is replaced");
        }
    }

    /// Acts on the result of an examination.
    fn resume(&mut self, finding: Result<Finding, LogError>) -> Result<(), LogError> {
        self.examination = None;
        self.missing = None;
        self.look_at = Instant::now() + self.silence;

        match finding {
            Ok(Finding::Lost { end, timestamp, reason }) => {
                let offsets = OffsetRange::new(self.next, end);
                self.loss = Loss::report(&self.topic, self.partition, offsets, timestamp, &reason);
                self.last = None;
                self.after_hole = false;
                self.examine(end);
                Ok(())
            }
            Ok(Finding::NoLoss { readable, is_hole }) => {
                self.has_holes |= is_hole;
                self.known_end = readable.end;
                // Otherwise the damage may be in the follower's copy.
                let source = if is_hole { self.source } else { self.source.leader() };
                self.read_from(source, readable.start)
            }
            Err(error) => {
                self.read_from(self.source, Offset::ZERO)?;
                Err(error)
            }
        }
    }

    /// Moves over lost records.
    fn placeholders(&mut self, count_max: usize) -> Vec<Record> {
        let offsets = (self.next.0..self.loss.end.0).take(count_max).map(Offset);
        let records: Vec<_> = offsets.map(|offset| Record::damaged(offset, self.loss.timestamp)).collect();
        self.next = Offset(self.next.0 + records.len() as u64);
        records
    }

    fn read_from(&mut self, source: Source, start: Offset) -> Result<(), LogError> {
        let new = create(&self.shared, &self.topic, source)?;
        drop_aside(self.consumer.replace(new));
        self.source = source;
        self.assign(start)
    }

    /// Called when no record has arrived for a while. The client may have lost its brokers, see [`super::brokers`].
    /// Statistics would tell, but pile up in a client that is not polled. So the brokers are asked for watermarks; if
    /// records are still missing at the next check, the client is broken.
    pub(super) async fn look(&mut self) -> Result<(), LogError> {
        let OffsetRange { start, end } = match self.shared.watermarks(&self.topic, self.partition).await {
            Ok(watermarks) => watermarks,
            Err(error) => {
                debug!(topic = self.topic, partition = %self.partition, %error, "brokers do not answer");
                OffsetRange::new(Offset::ZERO, self.next)
            }
        };
        // The client takes another offset for the end: the log is shorter, or its last offsets were compacted away.
        self.stopped |= end < self.next || (end > self.next && self.reached_end);
        let missing = (end > self.next).then_some(self.next);
        self.look_at = Instant::now() + if missing.is_some() { self.silence / 4 } else { self.silence };
        let still = missing.is_some() && missing == self.missing;
        self.missing = missing.filter(|_| !still);
        if still { self.replace(start) } else { Ok(()) }
    }

    /// Checks whether the offset is in range (again), and continues if it is.
    async fn go_on(&mut self) -> Result<(), LogError> {
        let watermarks = self.shared.watermarks(&self.topic, self.partition).await?;
        if !watermarks.contains(self.next) && self.next != watermarks.end {
            let (topic, partition, offset) = (self.topic.clone(), self.partition, self.next);
            return Err(LogError::OffsetOutOfRange { topic, partition, offset, watermarks });
        }
        self.assign(watermarks.start)?;
        (self.stopped, self.known_end) = (false, watermarks.end);
        Ok(())
    }

    /// Moves over the offsets without records at the end of the partition.
    fn reach_end(&mut self) -> Result<(), LogError> {
        if self.source == Source::Rack {
            return self.pass_markers();
        }
        if self.comparing {
            self.truncated = true;
            return Ok(());
        }
        if !std::mem::replace(&mut self.reached_end, true) {
            self.look_at = self.look_at.min(Instant::now() + END_CHECK);
        }
        self.after_hole = self.last.is_none();
        self.next = self.next.max(self.known_end);
        self.pass_markers()
    }

    /// Moves to the position of the client.
    fn pass_markers(&mut self) -> Result<(), LogError> {
        if self.comparing {
            return Ok(());
        }
        let position = client::position(self.consumer());
        let position =
            position.map_err(|error| unavailable("failed to ask a reader for its position", error))?;
        if position > self.next {
            (self.next, self.has_holes) = (position, true);
        }
        Ok(())
    }

    /// Moves over fetched records, and returns those that are new.
    fn advance(&mut self, records: Vec<Record>) -> Vec<Record> {
        let mut new: Vec<Record> = Vec::with_capacity(records.len());
        let mut has_jumped = false;

        for record in records {
            if std::mem::take(&mut self.comparing) {
                self.truncated = self.last != Some(RecordIdentity::of(&record));
            } else if record.offset < self.next {
                // A record where there was none proves a cut. An offset that repeats is damaged, and a jump will
                // follow.
                match new.last().map(|last| last.offset).or(self.last.map(|last| last.offset)) {
                    Some(last) => self.truncated = record.offset > last,
                    None if self.after_hole => self.truncated = true,
                    None => self.last = Some(RecordIdentity::of(&record)),
                }
            } else if self.follows(&record) {
                self.next = record.offset.next();
                new.push(record);
            } else {
                has_jumped = true;
            }

            self.awaits_previous = false;
            if self.truncated || has_jumped {
                break;
            }
        }

        self.last = new.last().map(RecordIdentity::of).or(self.last);
        if has_jumped {
            self.examine(self.next);
        }
        new
    }

    /// Whether the record can be the next one. No checksum covers its offset.
    fn follows(&self, record: &Record) -> bool {
        // Compaction leaves holes, too, but only between records with keys.
        let may_jump = self.has_holes || record.key.is_some();
        let jump_end = Offset(self.next.max(self.known_end).0 + BATCH_OFFSETS_MAX);
        let has_jumped = self.awaits_previous || record.offset > self.next;
        !has_jumped || (may_jump && record.offset < jump_end)
    }

    async fn handle(&mut self, error: KafkaError) -> Result<(), LogError> {
        match classify(&error) {
            ErrorClass::End => self.reach_end()?,
            ErrorClass::OutOfRange => self.stopped = true,
            ErrorClass::Damage => {
                self.pass_markers()?;
                self.examine(self.next);
            }
            ErrorClass::Failed => {
                // Brokers may come back with less, and not all have leader epochs.
                self.stopped |= error.rdkafka_error_code() == Some(RDKafkaErrorCode::AllBrokersDown);
                let action = format!("failed to read {}/{}", self.topic, self.partition);
                let failure = Failure { action, error };
                if failure.is_of_no_partition() {
                    // Returned again by the next call, in case that this one is dropped while it waits.
                    self.pending = Some(failure.error.clone());
                    let watermarks = self.shared.watermarks(&self.topic, self.partition).await;
                    (self.pending, self.stopped) = (None, true);
                    // Fails if the brokers confirm it; otherwise the next call will find the records.
                    watermarks?;
                }
                return Err(failure.into());
            }
            ErrorClass::Transient => {
                debug!(topic = self.topic, partition = %self.partition, %error, "passing")
            }
        }
        Ok(())
    }

    /// Waits for the first record or error, then takes everything that is queued. There is no await after the first, so
    /// this is cancel-safe.
    async fn take(&mut self, bytes_max: usize) -> (Vec<Record>, Option<KafkaError>) {
        let mut messages = self.consumer().stream();
        let mut records = Vec::new();
        let mut bytes = 0;
        let mut message = messages.next().await;
        loop {
            match message {
                Some(Ok(message)) => {
                    let record = record(&message);
                    bytes += record.value.len().max(1);
                    records.push(record);
                }
                Some(Err(error)) => return (records, Some(error)),
                None => return (records, None),
            }
            if bytes >= bytes_max {
                return (records, None);
            }
            message = messages.next().now_or_never().flatten();
        }
    }
}

#[async_trait]
impl Reader for KafkaReader {
    async fn next(&mut self, bytes_max: usize) -> Result<Vec<Record>, LogError> {
        let from = self.next;
        let mut records = Vec::new();
        let began = Instant::now();
        if matches!(self.source, Source::LeaderUntil(until) if until <= began) && self.pending.is_none() {
            self.read_from(Source::Rack, Offset::ZERO)?;
        }

        while self.next == from {
            let position_check = if self.has_holes { POSITION_CHECK } else { RARE_POSITION_CHECK };
            let deadline = self.look_at.min(Instant::now() + began.elapsed().max(position_check));
            if self.truncated {
                return Err(LogError::Truncated {
                    topic: self.topic.clone(),
                    partition: self.partition,
                    offset: from,
                });
            } else if self.next < self.loss.end {
                records = self.placeholders(bytes_max.clamp(1, PLACEHOLDERS_MAX));
            } else if let Some(examination) = &mut self.examination {
                let finding = examination.await;
                self.resume(finding)?;
            } else if let Some(error) = self.pending.take() {
                self.handle(error).await?;
            } else if self.stopped {
                self.go_on().await?;
            } else if let Ok((fetched, error)) = timeout_at(deadline, self.take(bytes_max)).await {
                // Errors do not put the check off: a client that has lost its brokers reports nothing else.
                if !fetched.is_empty() {
                    self.look_at = Instant::now() + self.silence;
                }
                self.pending = error;
                records = self.advance(fetched);
            } else if deadline < self.look_at {
                self.pass_markers()?;
            } else {
                self.look().await?;
            }
        }
        self.silence = self.source.silence();
        Ok(records)
    }

    fn position(&self) -> Offset {
        self.next
    }
}

fn create(shared: &Shared, topic: &str, source: Source) -> Result<StreamConsumer<LogContext>, LogError> {
    let rack = shared.config.broker_rack().filter(|_| source == Source::Rack);
    let config = client::reader(&shared.reader_config(), !shared.quorums.is_unreplicated(topic), rack);
    let consumer = config.create_with_context(shared.context());
    consumer.map_err(|error| unavailable("failed to set up a Kafka consumer", error))
}

impl Drop for KafkaReader {
    fn drop(&mut self) {
        drop_aside(self.consumer.take());
    }
}

fn record(message: &BorrowedMessage<'_>) -> Record {
    let header = |header: rdkafka::message::Header<'_, &[u8]>| {
        (header.key.to_owned(), Bytes::copy_from_slice(header.value.unwrap_or_default()))
    };
    Record {
        offset: client::offset_of(message),
        timestamp: client::timestamp_of(message),
        key: message.key().map(Bytes::copy_from_slice),
        headers: message.headers().map(|headers| headers.iter().map(header).collect()).unwrap_or_default(),
        value: message.payload().map(Bytes::copy_from_slice).unwrap_or_default(),
    }
}
