//! Fetches the one batch that the leader has for an offset, with a client of its own, and says what state it is in.
//! A reader cannot tell that: after a damaged batch, librdkafka parses the rest of the response from a wrong position.
//! Does not own: what follows from the state (`damage`).

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rdkafka::client::OAuthToken;
use rdkafka::consumer::base_consumer::PartitionQueue;
use rdkafka::consumer::{BaseConsumer, Consumer, ConsumerContext};
use rdkafka::error::{KafkaError, KafkaResult, RDKafkaErrorCode};
use rdkafka::message::Message;
use rdkafka::{ClientContext, Statistics};
use tokio::time::{Instant, sleep};
use vivace_model::{Offset, Partition, UnixNanos};

use super::Shared;
use super::client::{self, Isolation, LogContext, drop_aside, is_damage, partition_id, unavailable};
use crate::LogError;

/// Interval of polls. A marker shows only in the position, which must be read before a second batch comes.
const POLL_EVERY: Duration = Duration::from_millis(10);
/// Number of fetches that follow the first answer before a batch counts as missing. A client sends one only when it
/// has handled the previous answer.
const FURTHER_FETCHES: i64 = 2;

/// What the leader has for an offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum BatchState {
    /// An intact record with this timestamp.
    Record(UnixNanos),
    /// No record, for a good reason: the marker of a transaction, an aborted record, or compaction.
    Hole,
    /// The batch cannot be read. The description is the same for all offsets of the batch.
    Damaged(String),
    /// The leader answers without a batch, although the offset is below its end.
    Missing,
}

/// What a fetch has brought first.
enum FirstEvent {
    State(BatchState),
    /// A record at another offset, and whether it has a key.
    LaterRecord(Offset, bool),
}

/// The state of an offset below the `end` of the partition.
pub(super) async fn fetch(
    shared: &Shared,
    topic: &str,
    partition: Partition,
    offset: Offset,
    end: Offset,
) -> Result<BatchState, LogError> {
    let first_event = |isolation| async move {
        let fetch = SingleFetch::start(shared, topic, partition, offset, isolation)?;
        fetch.first_event(Instant::now() + shared.config.request_timeout).await
    };
    let failed = |error| unavailable(format!("failed to fetch {topic}/{partition} at {offset} again"), error);

    let later = match first_event(Isolation::Committed).await.map_err(failed)? {
        FirstEvent::State(state) => return Ok(state),
        // Only topics with keys can be compacted.
        FirstEvent::LaterRecord(later, true) if later < end => return Ok(BatchState::Hole),
        FirstEvent::LaterRecord(later, _) => later,
    };
    Ok(match first_event(Isolation::Uncommitted).await.map_err(failed)? {
        FirstEvent::State(BatchState::Record(_)) => BatchState::Hole,
        FirstEvent::State(state) => state,
        FirstEvent::LaterRecord(..) => {
            BatchState::Damaged(format!("the broker returns offset {later} in its place"))
        }
    })
}

struct SingleFetch {
    /// Present until it is dropped. The partition has a queue of its own, so that the error of a connection is never
    /// taken for that of a batch.
    client: Option<(PartitionQueue<FetchContext>, Arc<BaseConsumer<FetchContext>>)>,
    offset: Offset,
}

impl SingleFetch {
    fn start(
        shared: &Shared,
        topic: &str,
        partition: Partition,
        offset: Offset,
        isolation: Isolation,
    ) -> KafkaResult<Self> {
        let context = FetchContext { log: shared.context(), offset, observed: Mutex::default() };
        let consumer: Arc<BaseConsumer<_>> =
            Arc::new(client::single_fetch(&shared.config, isolation).create_with_context(context)?);
        let queue = consumer.split_partition_queue(topic, partition_id(partition));
        let queue = queue.ok_or(KafkaError::MessageConsumption(RDKafkaErrorCode::UnknownPartition))?;

        let fetch = Self { client: Some((queue, Arc::clone(&consumer))), offset };
        consumer.assign(&client::at(topic, partition, offset)?)?;
        Ok(fetch)
    }

    async fn first_event(&self, deadline: Instant) -> KafkaResult<FirstEvent> {
        while Instant::now() < deadline {
            sleep(POLL_EVERY).await;
            if let Some(event) = self.poll()? {
                return Ok(event);
            }
        }
        Err(KafkaError::MessageConsumption(RDKafkaErrorCode::OperationTimedOut))
    }

    fn poll(&self) -> KafkaResult<Option<FirstEvent>> {
        let (queue, consumer) = self.client.as_ref().expect("it is there until the fetch is dropped");
        // This serves statistics and tokens. The client itself retries after the errors of its connections.
        drop(consumer.poll(Duration::from_millis(1)));

        let state = match queue.poll(Duration::ZERO) {
            Some(Ok(message)) if client::offset_of(&message) == self.offset => {
                BatchState::Record(client::timestamp_of(&message))
            }
            Some(Ok(message)) => {
                return Ok(Some(FirstEvent::LaterRecord(
                    client::offset_of(&message),
                    message.key().is_some(),
                )));
            }
            Some(Err(error)) if is_damage(&error) => BatchState::Damaged(consumer.context().describe(&error)),
            // A broker answers so if it fails to parse a header, but also for other reasons.
            Some(Err(KafkaError::MessageConsumption(RDKafkaErrorCode::Unknown))) => BatchState::Missing,
            Some(Err(error)) => return Err(error),
            None if client::position(&**consumer)? > self.offset => BatchState::Hole,
            None if consumer.context().observed.lock().is_missing => BatchState::Missing,
            None => return Ok(None),
        };
        Ok(Some(FirstEvent::State(state)))
    }
}

impl Drop for SingleFetch {
    fn drop(&mut self) {
        drop_aside(self.client.take());
    }
}

/// Keeps what librdkafka tells only to its callbacks.
struct FetchContext {
    log: LogContext,
    offset: Offset,
    observed: Mutex<Observed>,
}

#[derive(Default)]
struct Observed {
    /// The text of the last error.
    reason: String,
    /// The number of fetches when the leader had first answered without an error.
    fetches_at_answer: Option<i64>,
    is_missing: bool,
}

impl FetchContext {
    /// The client's own errors name the batch. Those of a broker name the requested offset, which is left out.
    fn describe(&self, error: &KafkaError) -> String {
        match error.rdkafka_error_code() {
            Some(code @ (RDKafkaErrorCode::InvalidMessage | RDKafkaErrorCode::InvalidRecord)) => {
                code.to_string()
            }
            _ => self.observed.lock().reason.clone(),
        }
    }
}

impl ClientContext for FetchContext {
    const ENABLE_REFRESH_OAUTH_TOKEN: bool = true;

    fn generate_oauth_token(&self, config: Option<&str>) -> Result<OAuthToken, Box<dyn Error>> {
        self.log.generate_oauth_token(config)
    }

    fn error(&self, _error: KafkaError, reason: &str) {
        reason.clone_into(&mut self.observed.lock().reason);
    }

    fn stats(&self, statistics: Statistics) {
        let offset = self.offset.0.cast_signed();
        let mut partitions = statistics.topics.values().flat_map(|topic| topic.partitions.values());
        // An answer with an error has no stable offset, and aborted records move the next offset. A new leader may
        // hold records back until it knows the end of their transaction.
        let is_stuck =
            partitions.any(|partition| partition.ls_offset > offset && partition.next_offset <= offset);
        let fetches: i64 = statistics.brokers.values().filter_map(|broker| broker.req.get("Fetch")).sum();

        let mut observed = self.observed.lock();
        observed.fetches_at_answer = is_stuck.then(|| observed.fetches_at_answer.unwrap_or(fetches));
        observed.is_missing =
            observed.fetches_at_answer.is_some_and(|first| fetches >= first + FURTHER_FETCHES);
    }
}

impl ConsumerContext for FetchContext {}
