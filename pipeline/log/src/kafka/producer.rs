//! Appends to Kafka: idempotent, acknowledged by all replicas in sync.
//! Owns: the limit of bytes in flight, which client writes a partition, and replacing a client that failed permanently.
//! Does not own: batching and retries within the delivery timeout (librdkafka's).

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use futures::future::try_join_all;
use parking_lot::Mutex;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::{Header, OwnedHeaders};
use rdkafka::producer::future_producer::{DeliveryFuture, OwnedDeliveryResult};
use rdkafka::producer::{FutureProducer, FutureRecord, Producer as _, PurgeConfig};
use tokio::time::timeout;
use tracing::warn;
use vivace_model::{Offset, Partition};

use super::brokers::Brokers;
use super::client::{self, LogContext, drop_aside, partition_id, unavailable};
use super::tokens::Tokens;
use crate::{KafkaConfig, LogError, NewRecord};

type Client = FutureProducer<LogContext>;

/// Each client has a thread and a connection for each broker.
const CLIENTS_MAX: u32 = 32;
/// The limit of an idempotent client for each broker.
const REQUESTS_IN_FLIGHT: usize = 5;

pub(super) struct Producer {
    config: KafkaConfig,
    tokens: Option<Tokens>,
    /// Whether the producer appends records. If not, its client only fetches metadata.
    writes: bool,
    /// By index, created at their first use. librdkafka sends a request for each partition, and five at a time to a
    /// broker: with one client, an append to many partitions would wait for many writes in a row.
    clients: Mutex<BTreeMap<u32, Current>>,
    bytes_in_flight: AtomicUsize,
}

/// The current client, and its brokers.
#[derive(Clone)]
struct Current {
    client: Client,
    brokers: Arc<Brokers>,
}

/// Bytes in flight, until this is dropped.
struct Reserved<'a> {
    count: &'a AtomicUsize,
    bytes: usize,
}

impl Drop for Reserved<'_> {
    fn drop(&mut self) {
        self.count.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

impl Producer {
    pub(super) fn new(config: &KafkaConfig, tokens: Option<Tokens>, writes: bool) -> Result<Self, LogError> {
        let (config, clients) = (config.clone(), Mutex::default());
        let producer = Self { config, tokens, writes, clients, bytes_in_flight: AtomicUsize::new(0) };
        producer.working(0)?;
        Ok(producer)
    }

    /// The first client, for requests that any client can make.
    pub(super) fn current(&self) -> Client {
        self.working(0).expect("the first client exists from the start").client
    }

    /// The brokers of each client.
    #[cfg(test)]
    pub(super) fn brokers(&self) -> Vec<Arc<Brokers>> {
        self.clients.lock().values().map(|current| Arc::clone(&current.brokers)).collect()
    }

    /// A partition always has the same client, which keeps its records in order.
    fn client_of(&self, record: &NewRecord) -> u32 {
        record.partition.0 / self.config.partitions_per_producer % CLIENTS_MAX
    }

    fn working(&self, index: u32) -> Result<Current, LogError> {
        let current = match self.clients.lock().entry(index) {
            Entry::Occupied(entry) => entry.get().clone(),
            Entry::Vacant(entry) => entry.insert(self.create(index)?).clone(),
        };
        if !current.brokers.are_lost() {
            return Ok(current);
        }
        self.replace(index, &current, "it has lost its brokers");
        // Fail the pending appends now, so that their senders can retry elsewhere sooner.
        current.client.purge(PurgeConfig::default().queue().inflight());
        drop_aside(current);
        Ok(self.clients.lock()[&index].clone())
    }

    pub(super) async fn append(&self, topic: &str, records: Vec<NewRecord>) -> Result<Vec<Offset>, LogError> {
        let _reserved = self.reserve(&records)?;
        let mut used = BTreeMap::new();
        // librdkafka looks at its own timeout only once a second.
        let sent =
            timeout(client::delivery_time(&self.config), self.send_all(topic, &records, &mut used)).await;
        let result = sent.unwrap_or_else(|_| {
            let mut action = format!("failed to append to {topic} within VIVACE_KAFKA_DELIVERY_TIMEOUT");
            if records.len() > REQUESTS_IN_FLIGHT * used.len() {
                action += " (if brokers are up but slow, lower VIVACE_KAFKA_PARTITIONS_PER_PRODUCER)";
            }
            Err(unavailable(action, KafkaError::MessageProduction(RDKafkaErrorCode::MessageTimedOut)))
        });
        if result.is_err() {
            // An idempotent producer whose sequence is broken (for example because the brokers lost it) refuses
            // everything from then on.
            for (index, current) in &used {
                if let Some((code, reason)) = current.client.client().fatal_error() {
                    self.replace(*index, current, &format!("{code}: {reason}"));
                }
            }
            drop_aside(used);
        }
        result
    }

    async fn send_all(
        &self,
        topic: &str,
        records: &[NewRecord],
        used: &mut BTreeMap<u32, Current>,
    ) -> Result<Vec<Offset>, LogError> {
        // Enqueue all before waiting for the first, so that they are sent together.
        let mut deliveries = Vec::with_capacity(records.len());
        for record in records {
            let index = self.client_of(record);
            let current = match used.entry(index) {
                Entry::Occupied(entry) => entry.into_mut(),
                Entry::Vacant(entry) => entry.insert(self.working(index)?),
            };
            deliveries.push(delivered(send(&current.client, topic, record)?, topic, record));
        }
        try_join_all(deliveries).await
    }

    fn reserve(&self, records: &[NewRecord]) -> Result<Reserved<'_>, LogError> {
        let bytes_max = self.config.largest_record().as_usize();
        if let Some(record) = records.iter().find(|record| record.value.len() > bytes_max) {
            return Err(LogError::TooLarge { bytes: record.value.len() });
        }
        let bytes = records.iter().map(size).sum();
        let limit = self.config.queue_bytes_max.as_usize();
        let add =
            |in_flight: usize| in_flight.checked_add(bytes).filter(|sum| *sum <= limit || in_flight == 0);
        match self.bytes_in_flight.fetch_update(Ordering::Relaxed, Ordering::Relaxed, add) {
            Ok(_) => Ok(Reserved { count: &self.bytes_in_flight, bytes }),
            Err(_) => Err(LogError::Full),
        }
    }

    fn replace(&self, index: u32, broken: &Current, reason: &str) {
        let mut clients = self.clients.lock();
        if !Arc::ptr_eq(&clients[&index].brokers, &broken.brokers) {
            return; // Someone else was faster.
        }
        warn!(reason, "replacing a broken producer");
        match self.create(index) {
            Ok(new) => drop_aside(clients.insert(index, new)),
            Err(error) => warn!(error = &error as &dyn std::error::Error, "failed to replace the producer"),
        }
    }

    fn create(&self, index: u32) -> Result<Current, LogError> {
        let context = LogContext::new(self.tokens.clone());
        let brokers = Arc::clone(&context.brokers);
        let config = match index {
            0 => client::producer(&self.config, self.writes),
            _ => client::further_producer(&self.config),
        };
        let client = config.create_with_context(context);
        let client = client.map_err(|error| unavailable("failed to set up a Kafka producer", error))?;
        Ok(Current { client, brokers })
    }
}

/// Approximate size of a record in librdkafka's queue.
fn size(record: &NewRecord) -> usize {
    let headers: usize = record.headers.iter().map(|(name, value)| name.len() + value.len()).sum();
    record.value.len() + record.key.as_ref().map_or(0, Bytes::len) + headers
}

fn send(client: &Client, topic: &str, record: &NewRecord) -> Result<DeliveryFuture, LogError> {
    let mut headers = OwnedHeaders::new_with_capacity(record.headers.len());
    for (key, value) in &record.headers {
        headers = headers.insert(Header { key, value: Some(&value[..]) });
    }
    let mut message = FutureRecord::<[u8], [u8]>::to(topic).partition(partition_id(record.partition));
    if !record.headers.is_empty() {
        message = message.headers(headers);
    }
    if let Some(key) = &record.key {
        message = message.key(key);
    }
    // Compaction removes a key whose newest value is null, not one with an empty value.
    if !(record.value.is_empty() && record.key.is_some()) {
        message = message.payload(&record.value);
    }
    client.send_result(message).map_err(|(error, _)| failed(error, topic, record))
}

async fn delivered(delivery: DeliveryFuture, topic: &str, record: &NewRecord) -> Result<Offset, LogError> {
    let result: OwnedDeliveryResult = match delivery.await {
        Ok(result) => result,
        Err(_) => return Err(unavailable("the producer was closed", KafkaError::Canceled)),
    };
    let delivery = result.map_err(|(error, _)| failed(error, topic, record))?;
    // Brokers acknowledge an old duplicate without its offset: stored at an unknown offset.
    Ok(Offset(u64::try_from(delivery.offset).map_err(|_| {
        let code = RDKafkaErrorCode::DuplicateSequenceNumber;
        unavailable(
            format!("no offset was given for a record of {topic}"),
            KafkaError::MessageProduction(code),
        )
    })?))
}

fn failed(error: KafkaError, topic: &str, record: &NewRecord) -> LogError {
    let Partition(partition) = record.partition;
    match error.rdkafka_error_code() {
        Some(RDKafkaErrorCode::QueueFull) => LogError::Full,
        Some(RDKafkaErrorCode::MessageSizeTooLarge) => LogError::TooLarge { bytes: record.value.len() },
        Some(RDKafkaErrorCode::UnknownPartition) => {
            LogError::PartitionMissing { topic: topic.to_owned(), partition: record.partition }
        }
        Some(RDKafkaErrorCode::UnknownTopic | RDKafkaErrorCode::UnknownTopicOrPartition) => {
            LogError::TopicMissing(topic.to_owned())
        }
        _ => unavailable(format!("failed to append to {topic}/{partition}"), error),
    }
}
