//! Ingests one partition of an external topic: `read -> check each record -> append them together -> commit`.
//! Owns: where to start, and which faults are waited out. Does not own: checks and limits (`intake`).
//! Guarantee: an offset is committed only when each record before it is durable in our log, or can never be stored
//! and is counted.

use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use parking_lot::Mutex;
use tokio::task::yield_now;
use tokio::time::sleep;
use tracing::warn;
use vivace_log::{LogError, Reader, Record, StopSignal};
use vivace_memory::{MemoryExhausted, Part};
use vivace_model::{ErrorKind, Offset, Partition, TenantError, TenantId, backoff, causes};

use super::TopicConsumer;
use crate::error::RequestError;
use crate::intake::{Checked, Message};
use crate::metrics::IngestOutcome;

/// Bytes to read at once. Their records share one append, which takes milliseconds however small it is.
const READ_BYTES_MAX: usize = 256 << 10;
/// Most records of one append.
const APPEND_RECORDS_MAX: usize = 2048;
/// Number of bytes that are checked before the task yields to others.
const YIELD_AFTER_BYTES: usize = 64 << 10;
/// Interval of commits. After a crash, the records of this time are read again.
const COMMIT_EVERY: Duration = Duration::from_secs(1);
/// Interval of measuring the lag.
const LAG_EVERY: Duration = Duration::from_secs(5);
/// Pauses while there is no room in memory or in the log, or the log fails.
const PAUSES: ExponentialBuilder = backoff::exponential(Duration::from_millis(20), Duration::from_secs(5));

/// Why reading has ended.
#[derive(Debug, thiserror::Error)]
enum Interruption {
    #[error("asked to stop")]
    Stopped,
    #[error(transparent)]
    Log(#[from] LogError),
    #[error(transparent)]
    Memory(#[from] MemoryExhausted),
    #[error(
        "too many partitions for this process: add distributors, or raise VIVACE_DISTRIBUTOR_INFLIGHT_BYTES_MAX"
    )]
    TooManyReaders,
}

#[derive(Debug)]
pub(super) struct PartitionReader<'a> {
    consumer: &'a TopicConsumer,
    partition: Partition,
    stop: &'a StopSignal,
    /// Everything below it is done. None until the group's commit is known.
    done: Mutex<Option<Offset>>,
    /// The next reader begins at the oldest record.
    starts_over: AtomicBool,
}

impl<'a> PartitionReader<'a> {
    pub(super) fn new(consumer: &'a TopicConsumer, partition: Partition, stop: &'a StopSignal) -> Self {
        Self { consumer, partition, stop, done: Mutex::default(), starts_over: AtomicBool::new(false) }
    }

    pub(super) async fn run(self) {
        tokio::select! {
            biased;
            () = self.stop.lost.cancelled() => {}
            () = Box::pin(self.read_until_stopped()) => self.commit(),
            never = self.keep_committing() => match never {},
            never = self.keep_measuring() => match never {},
        }
    }

    async fn read_until_stopped(&self) {
        let mut pauses = backoff::UNTIL_SUCCESS.build();
        loop {
            let before = self.done();
            let Err(interruption) = self.read().await;
            if self.done() != before {
                pauses = backoff::UNTIL_SUCCESS.build();
            }
            match interruption {
                Interruption::Stopped => return,
                Interruption::Log(error @ LogError::Truncated { .. }) => self.start_over(&error),
                fault => self.failed(&fault),
            }
            if self
                .unless_stopped(sleep(backoff::next_jittered(&mut pauses, &self.consumer.random)))
                .await
                .is_err()
            {
                return;
            }
        }
    }

    async fn read(&self) -> Result<Infallible, Interruption> {
        let TopicConsumer { log, intake, readers_kib, .. } = self.consumer;
        let bytes = log.reader_bytes() + READ_BYTES_MAX;
        let share = readers_kib.try_acquire_many(u32::try_from(bytes / 1024).unwrap_or(u32::MAX));
        let _share = share.map_err(|_| Interruption::TooManyReaders)?;
        let _memory = intake.memory.reserve(Part::InFlight, bytes)?;
        let mut reader = self.unless_stopped(self.open()).await??;
        loop {
            self.show("reading", None);
            let records = self.unless_stopped(reader.next(READ_BYTES_MAX)).await??;
            for records in records.chunks(APPEND_RECORDS_MAX) {
                self.ingest(records).await?;
            }
            // The last offsets may have no records.
            self.advance(reader.position());
        }
    }

    /// Opens the partition where the group has stopped, or at its oldest record.
    async fn open(&self) -> Result<Box<dyn Reader>, LogError> {
        let TopicConsumer { log, topic, intake, .. } = self.consumer;
        let (topic, partition) = (&topic.name, self.partition);
        let done = match self.done() {
            Some(done) => Some(done),
            None => log.committed(topic, &intake.config.topics_group, partition).await?,
        };
        let watermarks = log.watermarks(topic, partition).await?;
        let mut from = done.unwrap_or(watermarks.start);
        if from > watermarks.end {
            self.start_over(&LogError::OffsetOutOfRange {
                topic: topic.clone(),
                partition,
                offset: from,
                watermarks,
            });
        }
        if self.starts_over.swap(false, Ordering::Relaxed) {
            from = watermarks.start;
        } else if from < watermarks.start {
            let records = watermarks.start.0 - from.0;
            intake.metrics.topic_records_ended(topic, "deleted", records);
            warn!(topic, %partition, records, "records were deleted before they were read: raise the retention");
            from = watermarks.start;
        }
        self.advance(from);
        log.read(topic, partition, from).await
    }

    /// The partition has lost its end, and nobody knows where its new records begin. Duplicates are the lesser evil.
    fn start_over(&self, error: &LogError) {
        warn!(error = causes(error), "a partition has lost its end: reading it again from its oldest record");
        self.starts_over.store(true, Ordering::Relaxed);
    }

    /// Ingests records, and waits as long as that takes.
    async fn ingest(&self, records: &[Record]) -> Result<(), Interruption> {
        let (mut checked, mut bytes) = (Vec::new(), 0);
        for record in records {
            if record.is_damaged() {
                // The log has named it.
                self.consumer.intake.metrics.topic_records_ended(&self.consumer.topic.name, "damaged", 1);
                continue;
            }

            let mut pauses = PAUSES.build();
            loop {
                match self.check(record).await {
                    Ok(record) => checked.push(record),
                    Err(error) if error.kind() == ErrorKind::Unavailable => {
                        // Store the earlier records first: they hold memory, and should not wait with this one.
                        self.store(&mut checked, record.offset).await?;
                        self.wait(&error, &mut pauses).await?;
                        continue;
                    }
                    Err(error) => self.skip(record, &error),
                }
                break;
            }
            bytes += record.value.len();
            if bytes >= YIELD_AFTER_BYTES {
                bytes = 0;
                yield_now().await;
            }
        }
        let Some(last) = records.last() else { return Ok(()) };
        self.store(&mut checked, last.offset.next()).await
    }

    async fn check(&self, record: &Record) -> Result<Checked, RequestError> {
        let (bytes, format) = (record.value.clone(), self.consumer.topic.format);
        let message = Message { bytes, format, tenant: self.tenant_of(record)?, can_wait: true };
        self.consumer.intake.check(message).await
    }

    fn tenant_of(&self, record: &Record) -> Result<Option<TenantId>, TenantError> {
        let intake = &self.consumer.intake;
        if !intake.multitenancy_enabled {
            return Ok(None);
        }
        let headers = record.headers.iter().filter(|(name, _)| name.eq_ignore_ascii_case(TenantId::HEADER));
        match TenantId::of_request(headers.map(|(_, value)| value)) {
            Err(TenantError::Missing) => intake.config.topics_tenant.clone().ok_or(TenantError::Missing),
            named => named,
        }
        .map(Some)
    }

    /// Makes the records durable. They are all that is to be stored below `end`.
    async fn store(&self, checked: &mut Vec<Checked>, end: Offset) -> Result<(), Interruption> {
        let TopicConsumer { intake, topic, .. } = self.consumer;
        let mut pauses = PAUSES.build();
        let mut together = checked.len();
        while !checked.is_empty() {
            match intake.append(&checked[..together]).await {
                Ok(()) => {
                    for record in checked.drain(..together) {
                        let outcome = IngestOutcome::of(&intake.acknowledge(record));
                        intake.metrics.topic_records_ended(&topic.name, outcome.name(), 1);
                    }
                }
                // This lasts until an operator acts. Each try would append the other records again.
                Err(RequestError::LogRefused(_)) if together > 1 => together = 1,
                Err(error) => self.wait(&error, &mut pauses).await?,
            }
        }
        self.advance(end);
        Ok(())
    }

    async fn wait(&self, error: &RequestError, pauses: &mut ExponentialBackoff) -> Result<(), Interruption> {
        self.show("waiting", Some(causes(error)));
        let pause =
            error.retry_delay().unwrap_or_else(|| backoff::next_jittered(pauses, &self.consumer.random));
        self.unless_stopped(sleep(pause)).await
    }

    fn skip(&self, record: &Record, error: &RequestError) {
        let TopicConsumer { intake, topic, .. } = self.consumer;
        intake.metrics.topic_records_ended(&topic.name, error.outcome().name(), 1);
        let advice = match error.outcome() {
            IngestOutcome::Tenant => {
                "give it a valid header X-Scope-OrgID, or none and set VIVACE_DISTRIBUTOR_TOPICS_TENANT"
            }
            _ => "check the encoding of its topic in VIVACE_DISTRIBUTOR_TOPICS",
        };
        if intake.warnings.is_due(advice) {
            warn!(
                topic = topic.name, partition = %self.partition, offset = %record.offset, error = error.to_string(),
                "a record is skipped: {advice}. The metric vivace_distributor_topic_records_total counts them; this \
                 is logged once an hour"
            );
        }
    }

    fn failed(&self, fault: &Interruption) {
        let (topic, problem) = (&self.consumer.topic.name, causes(fault));
        if self.consumer.intake.warnings.is_due("reading topics") {
            warn!(
                topic, partition = %self.partition, problem,
                "a partition cannot be read, retrying. /ready?detail shows all; this is logged once an hour"
            );
        }
        self.show("failing", Some(problem));
    }

    async fn keep_committing(&self) -> Infallible {
        let mut committed = None;
        loop {
            sleep(COMMIT_EVERY).await;
            if std::mem::replace(&mut committed, self.done()) != committed {
                self.commit();
            }
        }
    }

    fn commit(&self) {
        if let Some(done) = self.done() {
            self.consumer.commits.note(self.partition, done);
        }
    }

    /// Apart from reading, so that the lag also grows while that waits.
    async fn keep_measuring(&self) -> Infallible {
        let TopicConsumer { log, topic, intake, .. } = self.consumer;
        loop {
            sleep(LAG_EVERY).await;
            // Without brokers the lag is unknown, which `describe` reports.
            let Ok(watermarks) = log.watermarks(&topic.name, self.partition).await else { continue };
            let done = self.done().unwrap_or_default().max(watermarks.start);
            intake.metrics.set_topic_lag(
                &topic.name,
                self.partition,
                Some(watermarks.end.0.saturating_sub(done.0)),
            );
        }
    }

    async fn unless_stopped<T>(&self, work: impl Future<Output = T>) -> Result<T, Interruption> {
        self.stop.finish.run_until_cancelled(work).await.ok_or(Interruption::Stopped)
    }

    fn done(&self) -> Option<Offset> {
        *self.done.lock()
    }

    fn advance(&self, done: Offset) {
        *self.done.lock() = Some(done);
    }

    fn show(&self, state: &'static str, detail: Option<String>) {
        self.consumer.check.partition(self.partition.0, state, detail);
    }
}
