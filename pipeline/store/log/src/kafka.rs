//! The log on Kafka, through librdkafka.
//! Owns: the clients and their configuration; the mapping of librdkafka's errors.
//! Does not own: retries across calls (callers do), which offset to start from.
//! Broker restarts heal by themselves: librdkafka reconnects, and a client that broke for good is replaced.

mod batches;
mod brokers;
mod client;
mod codec;
mod damage;
mod delivery;
mod identity;
mod member;
mod producer;
mod quorum;
mod reader;
mod replicas;
mod single_fetch;
#[cfg(test)]
mod tests;
mod tokens;
mod topic_settings;
mod topics;

use std::collections::HashMap;
use std::fmt;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Once, OnceLock};

use async_trait::async_trait;
use parking_lot::Mutex;
use rdkafka::client::Client;
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaError;
use rdkafka::producer::Producer as _;
use rdkafka::{Offset as RdOffset, TopicPartitionList};
use tokio::time::{Duration, Instant, sleep};
use tracing::warn;
use vivace_model::{ByteSize, Offset, OffsetRange, Partition, UnixNanos};

use self::client::{Failure, LogContext, partition_id};
use self::member::KafkaMembership;
use self::producer::Producer;
use self::quorum::{Quorums, Round};
use self::reader::{KafkaReader, Source};
pub use self::tokens::{Token, TokenSource, Tokens};
use crate::{
    KafkaConfig, Log, LogError, Membership, Metrics, NewRecord, Reader, RecordLimit, Retention, TopicSpec,
    TopicStatus, Weakness,
};

/// Interval of polls for something that changes soon: a new topic, a partition that changes its leader.
const ASK_AGAIN: Duration = Duration::from_millis(100);
/// Time in which an idle client handles its events, which would pile up otherwise.
const POLL: Duration = Duration::from_millis(1);
/// Fetches are not reduced below this size.
const FETCH_MIN: ByteSize = ByteSize::kib(256);

/// The log on Kafka.
pub struct KafkaLog {
    shared: Arc<Shared>,
}

/// The state that the log shares with its readers.
struct Shared {
    config: KafkaConfig,
    tokens: Option<Tokens>,
    producer: Arc<Producer>,
    quorums: Quorums,
    rack_warning: Once,
    /// Idle clients that read the commits of a group without joining it, by group. A client that fails is replaced.
    group_clients: Mutex<HashMap<String, BaseConsumer<LogContext>>>,
    /// `min.insync.replicas` of the topics whose settings were read.
    in_sync_min: Mutex<HashMap<String, usize>>,
    /// The size limit of a record, by topic.
    record_limits: Mutex<HashMap<String, RecordLimit>>,
    /// When the cluster first had too few brokers for a new topic.
    lacks_brokers_since: OnceLock<Instant>,
    /// For how many readers the size of fetches is meant, and the most partitions that a topic was seen to have.
    readers: u32,
    partitions: AtomicU32,
}

impl fmt::Debug for KafkaLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KafkaLog").field("config", &self.shared.config).finish_non_exhaustive()
    }
}

impl KafkaLog {
    /// Creates the clients without contacting brokers: a broker that is down does not prevent the start.
    ///
    /// # Errors
    /// When librdkafka refuses a setting.
    pub fn connect(config: KafkaConfig) -> Result<Arc<Self>, LogError> {
        Self::for_readers(config, u32::MAX, None, Metrics::default())
    }

    /// Does the same with tokens, if the settings need any, and with memory for so many readers. If a topic has more
    /// partitions, new readers fetch less.
    ///
    /// # Errors
    /// When librdkafka refuses a setting.
    pub fn for_readers(
        config: KafkaConfig,
        readers: u32,
        tokens: Option<Tokens>,
        metrics: Metrics,
    ) -> Result<Arc<Self>, LogError> {
        Ok(Self::with(Producer::new(&config, tokens.clone(), true, metrics)?, config, readers, tokens))
    }

    /// Does the same for topics that are only read. It needs no right to write, and must not be appended to.
    ///
    /// # Errors
    /// When librdkafka refuses a setting.
    pub fn read_only(
        config: KafkaConfig,
        readers: u32,
        tokens: Option<Tokens>,
    ) -> Result<Arc<Self>, LogError> {
        Ok(Self::with(
            Producer::new(&config, tokens.clone(), false, Metrics::default())?,
            config,
            readers,
            tokens,
        ))
    }

    fn with(producer: Producer, config: KafkaConfig, readers: u32, tokens: Option<Tokens>) -> Arc<Self> {
        let shared = Shared {
            config,
            tokens,
            producer: Arc::new(producer),
            quorums: Quorums::default(),
            rack_warning: Once::new(),
            group_clients: Mutex::default(),
            in_sync_min: Mutex::default(),
            record_limits: Mutex::default(),
            lacks_brokers_since: OnceLock::new(),
            readers,
            partitions: AtomicU32::new(readers.max(1)),
        };
        Arc::new(Self { shared: Arc::new(shared) })
    }

    /// How long a topic keeps records; [`Duration::MAX`] if it deletes none.
    ///
    /// # Errors
    /// [`LogError::Unavailable`] if brokers do not answer, or do not allow the question.
    pub async fn retention(&self, topic: &str) -> Result<Retention, LogError> {
        Ok(topic_settings::retention(&topics::settings(&self.shared, topic).await?))
    }
}

impl Shared {
    fn context(&self) -> LogContext {
        LogContext::new(self.tokens.clone())
    }

    /// Gives the current token to a client that is not polled, and so does not ask for it in time. It may block.
    fn give_token(&self, client: &Client<LogContext>) -> Result<(), KafkaError> {
        let Some(tokens) = &self.tokens else { return Ok(()) };
        let token = tokens.current().map_err(KafkaError::ClientCreation)?;
        vivace_kafka_ffi::set_token(client, token)
            .map_err(|error| KafkaError::ClientCreation(error.to_string()))
    }

    fn note_partitions(&self, partitions: u32) {
        self.partitions.fetch_max(partitions, Ordering::Relaxed);
    }

    /// The settings of a new reader.
    fn reader_config(&self) -> KafkaConfig {
        let (set, partitions) = (self.config.fetch_bytes_max, self.partitions.load(Ordering::Relaxed));
        let share = ByteSize(set.0.saturating_mul(self.readers.into()) / u64::from(partitions));
        KafkaConfig { fetch_bytes_max: share.max(FETCH_MIN).min(set), ..self.config.clone() }
    }

    /// Runs a blocking request to a broker off the async threads.
    async fn ask<T: Send + 'static>(
        self: &Arc<Self>,
        action: impl Into<String>,
        request: impl FnOnce(&Self) -> Result<T, KafkaError> + Send + 'static,
    ) -> Result<T, Failure> {
        let (shared, action) = (Arc::clone(self), action.into());
        let answer = tokio::task::spawn_blocking(move || request(&shared)).await;
        match answer {
            Ok(result) => result.map_err(|error| Failure { action, error }),
            Err(_) => Err(Failure { action, error: KafkaError::Canceled }),
        }
    }

    /// The answers of the topic's replicas since that time; none if it is not replicated.
    async fn round(self: &Arc<Self>, topic: &str, since: Instant) -> Result<Option<Arc<Round>>, LogError> {
        if !self.quorums.knows(topic) {
            topics::note_replicas(self, topic).await?;
        }
        self.known_round(topic, since).await
    }

    /// The same, but none while the replicas of the topic are unknown.
    async fn known_round(
        self: &Arc<Self>,
        topic: &str,
        since: Instant,
    ) -> Result<Option<Arc<Round>>, LogError> {
        self.quorums.round(Arc::clone(&self.producer), topic, since).await
    }

    /// Retries until the partition has a leader that its replicas confirm, within the request timeout.
    async fn watermarks(
        self: &Arc<Self>,
        topic: &str,
        partition: Partition,
    ) -> Result<OffsetRange, LogError> {
        let deadline = Instant::now() + self.config.request_timeout;
        loop {
            let round = self.round(topic, Instant::now()).await?;
            if let Some(round) = round.as_ref().filter(|round| !round.confirms(partition)) {
                if Instant::now() >= deadline {
                    return Err(round.failure(topic));
                }
                sleep(ASK_AGAIN).await;
                continue;
            }

            match self.ask_watermarks(topic, partition, round).await {
                Ok((low, high)) => {
                    self.note_partitions(partition.0.saturating_add(1));
                    let offset = |number: i64| Offset(u64::try_from(number).unwrap_or_default());
                    return Ok(OffsetRange::new(offset(low), offset(high.max(low))));
                }
                Err(failure) if failure.is_between_leaders() && Instant::now() < deadline => {
                    sleep(ASK_AGAIN).await;
                }
                // A starting broker may report too few partitions for a moment, and librdkafka caches that for minutes.
                Err(failure)
                    if failure.is_of_no_partition()
                        && Instant::now() < deadline
                        && topics::has_partition(self, topic, partition).await? =>
                {
                    sleep(ASK_AGAIN).await;
                }
                Err(failure) => return Err(failure.of_partition(topic, partition)),
            }
        }
    }

    async fn ask_watermarks(
        self: &Arc<Self>,
        topic: &str,
        partition: Partition,
        round: Option<Arc<Round>>,
    ) -> Result<(i64, i64), Failure> {
        let (name, id) = (topic.to_owned(), partition_id(partition));
        let action = format!("failed to get the watermarks of {topic}/{partition}");
        self.ask(action, move |shared| {
            let producer = match round {
                // A client that has replaced it may not know the leader.
                Some(round) => round.client.upgrade().ok_or(KafkaError::Canceled)?,
                None => shared.producer.current(),
            };
            producer.client().fetch_watermarks(&name, id, shared.config.request_timeout)
        })
        .await
    }
}

#[async_trait]
impl Log for KafkaLog {
    async fn ensure_topic(&self, spec: &TopicSpec) -> Result<(), LogError> {
        topics::ensure(&self.shared, spec).await
    }

    async fn grow_topic(&self, topic: &str, partitions: u32) -> Result<(), LogError> {
        topics::grow(&self.shared, topic, partitions).await
    }

    async fn describe(&self, topic: &str) -> Result<TopicStatus, LogError> {
        topics::status(&self.shared, topic).await
    }

    async fn topic_id(&self, topic: &str) -> Result<String, LogError> {
        identity::topic_id(&self.shared, topic).await
    }

    async fn offsets_at(
        &self,
        topic: &str,
        partition: Partition,
        time: UnixNanos,
    ) -> Result<Option<OffsetRange>, LogError> {
        identity::offsets_at(&self.shared, topic, partition, time).await
    }

    async fn weaknesses(&self, spec: &TopicSpec) -> Result<Vec<Weakness>, LogError> {
        topics::weaknesses(&self.shared, spec).await
    }

    async fn append(&self, topic: &str, records: Vec<NewRecord>) -> Result<Vec<Offset>, LogError> {
        self.append_within(topic, records, Duration::ZERO).await
    }

    async fn append_within(
        &self,
        topic: &str,
        records: Vec<NewRecord>,
        hold: Duration,
    ) -> Result<Vec<Offset>, LogError> {
        self.shared.producer.append(topic, records, hold).await
    }

    async fn watermarks(&self, topic: &str, partition: Partition) -> Result<OffsetRange, LogError> {
        self.shared.watermarks(topic, partition).await
    }

    async fn read(
        &self,
        topic: &str,
        partition: Partition,
        from: Offset,
    ) -> Result<Box<dyn Reader>, LogError> {
        Ok(Box::new(KafkaReader::open(Arc::clone(&self.shared), topic, partition, from, Source::Leader)?))
    }

    async fn read_nearby(
        &self,
        topic: &str,
        partition: Partition,
        from: Offset,
    ) -> Result<Box<dyn Reader>, LogError> {
        let Shared { config, quorums, rack_warning, .. } = &*self.shared;
        if let Some(problem) = quorums.rack_problem(config.broker_rack()) {
            rack_warning.call_once(|| warn!("spans are read across zones, because {problem}"));
        }

        let has_rack = config.broker_rack().is_some() && !quorums.is_unreplicated(topic);
        let source = if has_rack { Source::Rack } else { Source::Leader };
        Ok(Box::new(KafkaReader::open(Arc::clone(&self.shared), topic, partition, from, source)?))
    }

    fn record_limit(&self, topic: &str) -> Option<RecordLimit> {
        let of_topic = self.shared.record_limits.lock().get(topic).copied();
        let set = self.shared.config.message_bytes_max;
        let set = set.map(|bytes| RecordLimit::of_setting(bytes, "VIVACE_KAFKA_MESSAGE_BYTES_MAX"));
        set.into_iter().chain(of_topic).min_by_key(|limit| limit.bytes())
    }

    fn reader_bytes(&self) -> usize {
        client::reader_bytes(&self.shared.reader_config())
    }

    fn copies_appended(&self) -> bool {
        true
    }

    async fn join(&self, topic: &str, group: &str) -> Result<Box<dyn Membership>, LogError> {
        Ok(Box::new(KafkaMembership::join(&self.shared.config, self.shared.tokens.clone(), topic, group)?))
    }

    async fn committed(
        &self,
        topic: &str,
        group: &str,
        partition: Partition,
    ) -> Result<Option<Offset>, LogError> {
        let action = format!("failed to read what group {group} committed of {topic}/{partition}");
        let (topic, group) = (topic.to_owned(), group.to_owned());
        let read = self.shared.ask(action, move |shared| {
            let idle = shared.group_clients.lock().remove(&group);
            let create = || client::committed(&shared.config, &group).create_with_context(shared.context());
            let consumer = idle.map_or_else(create, Ok)?;
            shared.give_token(consumer.client())?;
            let mut list = TopicPartitionList::with_capacity(1);
            list.add_partition(&topic, partition_id(partition));
            let list = consumer.committed_offsets(list, shared.config.request_timeout)?;
            while consumer.poll(POLL).is_some() {}
            let replaced = shared.group_clients.lock().insert(group, consumer);
            drop(replaced);
            let elements = list.elements();
            let Some(element) = elements.first() else { return Ok(None) };
            element.error()?;
            // Another kind of offset means that the group never committed one.
            let RdOffset::Offset(offset) = element.offset() else { return Ok(None) };
            Ok(u64::try_from(offset).ok().map(Offset))
        });
        Ok(read.await?)
    }
}
