//! Metrics of the log.
//! Owns: the metrics, and the decorator that updates them. Does not own: exposing them.

use std::sync::Arc;

use async_trait::async_trait;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use tokio::time::Instant;
use vivace_model::{Offset, OffsetRange, Partition, histogram, metrics};

use crate::{
    Log, LogError, Membership, NewRecord, Reader, Record, SharedLog, TopicSpec, TopicStatus, Weakness,
};

/// Topics are few and named by settings.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct TopicLabel {
    topic: String,
}

metrics! {
    /// Metrics of the log.
    pub struct Metrics: "vivace_log_" {
        /// Records that the log acknowledged.
        appended_records: Family<TopicLabel, Counter>,
        /// Bytes of their values.
        appended_bytes: Family<TopicLabel, Counter>,
        /// Appends that the log refused or did not answer.
        append_errors: Family<TopicLabel, Counter>,
        /// Time from append to acknowledgement.
        append_seconds: Family<TopicLabel, Histogram> =
            Family::new_with_constructor(|| histogram(0.000_5, 16)),
        /// Records read.
        read_records: Family<TopicLabel, Counter>,
        /// Bytes of their values.
        read_bytes: Family<TopicLabel, Counter>,
        /// Reads that failed.
        read_errors: Family<TopicLabel, Counter>,
        /// Consumer groups for which the embedded log no longer keeps records, as they had no member.
        abandoned_groups: Family<TopicLabel, Counter>,
    }
}

impl Metrics {
    pub(crate) fn group_abandoned(&self, topic: &str) {
        self.abandoned_groups.get_or_create(&TopicLabel { topic: topic.to_owned() }).inc();
    }

    #[cfg(test)]
    pub(crate) fn abandoned_groups(&self, topic: &str) -> u64 {
        self.abandoned_groups.get_or_create(&TopicLabel { topic: topic.to_owned() }).get()
    }
}

/// A decorator that updates the metrics.
#[derive(Debug)]
pub struct Measured {
    inner: SharedLog,
    metrics: Metrics,
}

impl Measured {
    /// Wraps `inner`.
    #[must_use]
    pub fn new(inner: SharedLog, metrics: Metrics) -> Arc<Self> {
        Arc::new(Self { inner, metrics })
    }
}

#[async_trait]
impl Log for Measured {
    async fn ensure_topic(&self, spec: &TopicSpec) -> Result<(), LogError> {
        self.inner.ensure_topic(spec).await
    }

    async fn grow_topic(&self, topic: &str, partitions: u32) -> Result<(), LogError> {
        self.inner.grow_topic(topic, partitions).await
    }

    async fn describe(&self, topic: &str) -> Result<TopicStatus, LogError> {
        self.inner.describe(topic).await
    }

    async fn weaknesses(&self, spec: &TopicSpec) -> Result<Vec<Weakness>, LogError> {
        self.inner.weaknesses(spec).await
    }

    async fn append(&self, topic: &str, records: Vec<NewRecord>) -> Result<Vec<Offset>, LogError> {
        let (count, bytes) =
            (records.len() as u64, records.iter().map(|record| record.value.len() as u64).sum());
        let started = Instant::now();
        let result = self.inner.append(topic, records).await;
        let label = TopicLabel { topic: topic.to_owned() };
        match &result {
            Ok(_) => {
                self.metrics.append_seconds.get_or_create(&label).observe(started.elapsed().as_secs_f64());
                self.metrics.appended_records.get_or_create(&label).inc_by(count);
                self.metrics.appended_bytes.get_or_create(&label).inc_by(bytes);
            }
            Err(_) => {
                self.metrics.append_errors.get_or_create(&label).inc();
            }
        }
        result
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
        let inner = self.inner.read(topic, partition, from).await?;
        let label = TopicLabel { topic: topic.to_owned() };
        Ok(Box::new(MeasuredReader {
            inner,
            records: self.metrics.read_records.get_or_create_owned(&label),
            bytes: self.metrics.read_bytes.get_or_create_owned(&label),
            errors: self.metrics.read_errors.get_or_create_owned(&label),
        }))
    }

    fn reader_bytes(&self) -> usize {
        self.inner.reader_bytes()
    }

    fn copies_appended(&self) -> bool {
        self.inner.copies_appended()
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
}

#[derive(Debug)]
struct MeasuredReader {
    inner: Box<dyn Reader>,
    records: Counter,
    bytes: Counter,
    errors: Counter,
}

#[async_trait]
impl Reader for MeasuredReader {
    fn position(&self) -> Offset {
        self.inner.position()
    }

    async fn next(&mut self, bytes_max: usize) -> Result<Vec<Record>, LogError> {
        let result = self.inner.next(bytes_max).await;
        match &result {
            Ok(records) => {
                self.records.inc_by(records.len() as u64);
                self.bytes.inc_by(records.iter().map(|record| record.value.len() as u64).sum());
            }
            Err(_) => {
                self.errors.inc();
            }
        }
        result
    }
}
