//! A log that counts appends and reads, refuses spans beyond the disk limit, and reports whether it takes spans.
//! Owns: their metrics, and which appends mean that the log is down. Does not own: the consequences (`Dependency`), and
//! whether the log answers at all, which [`crate::topics`] asks every second.

use std::error::Error;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use tokio::time::Instant;
use vivace_disk::Room;
use vivace_log::{
    Log, LogError, Membership, NewRecord, Reader, Record, SharedLog, TopicSpec, TopicStatus, Weakness,
};
use vivace_model::{Offset, OffsetRange, Partition, TopicLabel, UnixNanos, histogram, metrics};
use vivace_runtime::Dependency;

/// An append has failed if its caller gives up after this time.
const PATIENCE_MIN: Duration = Duration::from_secs(1);
/// Failures count for this time if nobody appends any more.
const FAILURE_AGE_MAX: Duration = Duration::from_secs(60);
/// What a record takes on the disk besides its value, approximately.
const FRAME_BYTES: u64 = 128;

/// The monitored log of the process.
#[derive(Debug)]
pub(crate) struct MonitoredLog {
    inner: SharedLog,
    spans_topic: String,
    room: Room,
    appends: Dependency,
    failed_at: Mutex<Option<Instant>>,
    metrics: TrafficMetrics,
}

metrics! {
    /// What this process appends and reads.
    pub(crate) struct TrafficMetrics: "vivace_log_" {
        /// Records that the log acknowledged.
        appended_records: Family<TopicLabel, Counter>,
        /// Bytes of the values of appended records.
        appended_bytes: Family<TopicLabel, Counter>,
        /// Appends that the log refused or did not answer.
        append_errors: Family<TopicLabel, Counter>,
        /// Time from append to acknowledgement.
        append_seconds: Family<TopicLabel, Histogram> =
            Family::new_with_constructor(|| histogram(0.000_5, 16)),
        /// Records read.
        read_records: Family<TopicLabel, Counter>,
        /// Bytes of the values of records read.
        read_bytes: Family<TopicLabel, Counter>,
        /// Reads that failed.
        read_errors: Family<TopicLabel, Counter>,
    }
}

impl MonitoredLog {
    pub(crate) fn new(
        inner: SharedLog,
        spans_topic: &str,
        room: Room,
        answers: &Dependency,
        metrics: TrafficMetrics,
    ) -> Arc<Self> {
        let (spans_topic, appends) = (spans_topic.to_owned(), answers.kind("append"));
        Arc::new(Self { inner, spans_topic, room, appends, failed_at: Mutex::default(), metrics })
    }

    /// Keeps an idle distributor from reporting an outage that is long over.
    pub(crate) fn forget_old_failures(&self) {
        if self.failed_at.lock().take_if(|at| at.elapsed() >= FAILURE_AGE_MAX).is_some() {
            self.appends.answered();
        }
    }

    fn failed(&self, error: &(dyn Error + 'static)) {
        *self.failed_at.lock() = Some(Instant::now());
        self.appends.failed(error);
    }

    fn counted(&self, topic: &str, inner: Box<dyn Reader>) -> Box<dyn Reader> {
        let label = TopicLabel { topic: topic.to_owned() };
        Box::new(CountingReader {
            inner,
            records: self.metrics.read_records.get_or_create_owned(&label),
            bytes: self.metrics.read_bytes.get_or_create_owned(&label),
            errors: self.metrics.read_errors.get_or_create_owned(&label),
        })
    }
}

/// An append of spans, which its caller may drop.
struct Append<'a> {
    log: &'a MonitoredLog,
    /// None once it has a result.
    waits_since: Option<Instant>,
}

impl Append<'_> {
    fn end(mut self, error: Option<&LogError>) {
        self.waits_since = None;
        match error {
            None => self.log.appends.answered(),
            // These limits are checked before anything is sent.
            Some(LogError::Full | LogError::TooLarge { .. }) => {}
            Some(error) => self.log.failed(error),
        }
    }
}

impl Drop for Append<'_> {
    fn drop(&mut self) {
        if self.waits_since.is_some_and(|since| since.elapsed() >= PATIENCE_MIN) {
            self.log.failed(&io::Error::other("senders give up before their spans are acknowledged"));
        }
    }
}

#[tonic::async_trait]
#[warn(clippy::missing_trait_methods, reason = "a default would hide what the inner log says")]
impl Log for MonitoredLog {
    async fn append(&self, topic: &str, records: Vec<NewRecord>) -> Result<Vec<Offset>, LogError> {
        self.append_within(topic, records, Duration::ZERO).await
    }

    async fn append_within(
        &self,
        topic: &str,
        records: Vec<NewRecord>,
        hold: Duration,
    ) -> Result<Vec<Offset>, LogError> {
        let (count, bytes): (u64, u64) =
            (records.len() as u64, records.iter().map(|record| record.value.len() as u64).sum());
        let started = Instant::now();
        let of_spans = (topic == self.spans_topic).then(|| Append { log: self, waits_since: Some(started) });
        let result = if of_spans.is_none() || self.room.take_for_spans(bytes + count * FRAME_BYTES) {
            self.inner.append_within(topic, records, hold).await
        } else {
            let action = self.room.shortage().to_owned();
            Err(LogError::Storage { action, source: io::ErrorKind::StorageFull.into() })
        };
        let label = TopicLabel { topic: topic.to_owned() };
        if result.is_ok() {
            self.metrics.append_seconds.get_or_create(&label).observe(started.elapsed().as_secs_f64());
            self.metrics.appended_records.get_or_create(&label).inc_by(count);
            self.metrics.appended_bytes.get_or_create(&label).inc_by(bytes);
        } else {
            self.metrics.append_errors.get_or_create(&label).inc();
        }
        if let Some(append) = of_spans {
            append.end(result.as_ref().err());
        }
        result
    }

    async fn ensure_topic(&self, spec: &TopicSpec) -> Result<(), LogError> {
        self.inner.ensure_topic(spec).await
    }

    async fn grow_topic(&self, topic: &str, partitions: u32) -> Result<(), LogError> {
        self.inner.grow_topic(topic, partitions).await
    }

    async fn describe(&self, topic: &str) -> Result<TopicStatus, LogError> {
        self.inner.describe(topic).await
    }

    async fn topic_id(&self, topic: &str) -> Result<String, LogError> {
        self.inner.topic_id(topic).await
    }

    async fn offsets_at(
        &self,
        topic: &str,
        partition: Partition,
        time: UnixNanos,
    ) -> Result<Option<OffsetRange>, LogError> {
        self.inner.offsets_at(topic, partition, time).await
    }

    async fn weaknesses(&self, spec: &TopicSpec) -> Result<Vec<Weakness>, LogError> {
        self.inner.weaknesses(spec).await
    }

    async fn close_segment(&self, topic: &str) -> Result<Vec<Offset>, LogError> {
        self.inner.close_segment(topic).await
    }

    async fn delete_before(&self, topic: &str, ends: &[Offset]) -> Result<(), LogError> {
        self.inner.delete_before(topic, ends).await
    }

    fn record_limit(&self, topic: &str) -> Option<vivace_log::RecordLimit> {
        self.inner.record_limit(topic)
    }

    async fn watermarks(&self, topic: &str, partition: Partition) -> Result<OffsetRange, LogError> {
        self.inner.watermarks(topic, partition).await
    }

    async fn read(
        &self,
        topic: &str,
        partition: Partition,
        from: Offset,
    ) -> Result<Box<dyn Reader>, LogError> {
        Ok(self.counted(topic, self.inner.read(topic, partition, from).await?))
    }

    async fn read_nearby(
        &self,
        topic: &str,
        partition: Partition,
        from: Offset,
    ) -> Result<Box<dyn Reader>, LogError> {
        Ok(self.counted(topic, self.inner.read_nearby(topic, partition, from).await?))
    }

    async fn join(&self, topic: &str, group: &str) -> Result<Box<dyn Membership>, LogError> {
        self.inner.join(topic, group).await
    }

    async fn committed(
        &self,
        topic: &str,
        group: &str,
        partition: Partition,
    ) -> Result<Option<Offset>, LogError> {
        self.inner.committed(topic, group, partition).await
    }

    fn reader_bytes(&self) -> usize {
        self.inner.reader_bytes()
    }

    fn copies_appended(&self) -> bool {
        self.inner.copies_appended()
    }
}

#[derive(Debug)]
struct CountingReader {
    inner: Box<dyn Reader>,
    records: Counter,
    bytes: Counter,
    errors: Counter,
}

#[tonic::async_trait]
impl Reader for CountingReader {
    fn position(&self) -> Offset {
        self.inner.position()
    }

    async fn next(&mut self, bytes_max: usize) -> Result<Vec<Record>, LogError> {
        let result = self.inner.next(bytes_max).await;
        if let Ok(records) = &result {
            self.records.inc_by(records.len() as u64);
            self.bytes.inc_by(records.iter().map(|record| record.value.len() as u64).sum());
        } else {
            self.errors.inc();
        }
        result
    }
}
