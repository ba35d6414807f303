//! Configuration of librdkafka's clients, and the meaning of their errors.
//! Owns: every librdkafka setting, by name. Does not own: the clients.

use std::error::Error;
use std::sync::Arc;
use std::time::Duration;

use rdkafka::client::OAuthToken;
use rdkafka::config::{ClientConfig, RDKafkaLogLevel};
use rdkafka::consumer::{Consumer, ConsumerContext};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::message::{BorrowedMessage, Message};
use rdkafka::{ClientContext, Offset as RdOffset, TopicPartitionList};
use tracing::{debug, error, info, warn};
use vivace_model::{ByteSize, Offset, Partition, UnixNanos};
use vivace_runtime::LogThrottle;

use super::brokers::{Brokers, STATISTICS_MILLIS};
use super::tokens::Tokens;
use crate::{Compression, KafkaConfig, LogError};

/// Interval of a member's heartbeats. The default of 3 s would dominate the time of a rebalance, and one small request
/// a second is cheap.
const HEARTBEAT_MILLIS_MAX: u128 = 1000;

/// Configuration of all clients.
fn common(config: &KafkaConfig) -> ClientConfig {
    let mut client = ClientConfig::new();
    client
        .set("bootstrap.servers", config.brokers.trim())
        .set("client.id", &config.client_id)
        .set("security.protocol", config.security_protocol.name())
        .set("socket.keepalive.enable", "true")
        // Brokers would replace a deleted topic by one with their defaults: one partition, one replica.
        .set("allow.auto.create.topics", "false")
        // Azure drops connections that are idle for four minutes.
        .set("topic.metadata.refresh.interval.ms", "60000")
        .set("metadata.max.age.ms", "180000")
        // A restarted broker is back within seconds; the default of 10 s would add to that.
        .set("reconnect.backoff.max.ms", "1000")
        .set_log_level(RDKafkaLogLevel::Info);
    if config.uses_tokens() {
        client.set("sasl.mechanism", config.sasl_mechanism.as_str());
    } else if config.security_protocol.is_sasl() {
        client
            .set("sasl.mechanism", config.sasl_mechanism.as_str())
            .set("sasl.username", &config.sasl_username)
            .set("sasl.password", config.sasl_password.reveal());
    }
    // The OpenSSL in a released binary does not know where this system keeps its CA certificates. librdkafka can look
    // for them, but would then ignore these variables.
    if ["SSL_CERT_FILE", "SSL_CERT_DIR"].iter().all(|name| std::env::var_os(name).is_none()) {
        client.set("ssl.ca.location", "probe");
    }
    let files = [
        ("ssl.ca.location", &config.ssl_ca_location),
        ("ssl.certificate.location", &config.ssl_certificate_location),
        ("ssl.key.location", &config.ssl_key_location),
    ];
    for (name, path) in files {
        if let Some(path) = path {
            client.set(name, path.to_string_lossy());
        }
    }
    client
}

pub(super) fn admin(config: &KafkaConfig) -> ClientConfig {
    common(config)
}

/// Configuration of all consumers.
fn consumer(config: &KafkaConfig, group: &str) -> ClientConfig {
    let mut client = common(config);
    client
        .set("group.id", group)
        // librdkafka will change its default, and the newer protocol refuses our timeouts and our assignor.
        .set("group.protocol", "classic")
        .set("check.crcs", "true")
        .set("enable.auto.commit", "false")
        .set("enable.auto.offset.store", "false");
    client
}

/// Longest time from an append to its result.
pub(super) fn delivery_time(config: &KafkaConfig) -> Duration {
    config.linger + config.delivery_timeout
}

pub(super) fn producer(config: &KafkaConfig, writes: bool, compression: Compression) -> ClientConfig {
    // We limit bytes ourselves before librdkafka does; an append that is dropped releases its bytes early. A record
    // that is larger than our limit passes alone, and librdkafka must not refuse it for ever.
    let queue =
        config.queue_bytes_max.as_u64() + config.queue_bytes_max.max(config.largest_record()).as_u64();
    let mut client = common(config);
    client
        .set("statistics.interval.ms", STATISTICS_MILLIS)
        // An idempotent client asks for an id at once, and breaks if it has no right to write.
        .set("enable.idempotence", writes.to_string())
        .set("acks", "all")
        .set("compression.type", compression.name())
        .set("linger.ms", config.linger.as_millis().to_string())
        .set("message.max.bytes", config.largest_record().as_u64().to_string())
        // A larger record is a batch of its own, so small ones are never refused because of it.
        .set("batch.size", config.usual_record().min(KafkaConfig::USUAL_RECORD).as_u64().to_string())
        .set("message.timeout.ms", delivery_time(config).as_millis().to_string())
        .set("queue.buffering.max.kbytes", (queue / 1024).max(1).to_string())
        .set("queue.buffering.max.messages", "1000000");
    if compression == Compression::Zstd {
        client.set("compression.level", config.zstd_level().to_string());
    }
    client
}

/// A producer beside the first. Nobody asks it about topics, so it must look for new partitions itself, and find them
/// before distributors begin to write there.
pub(super) fn further_producer(config: &KafkaConfig, compression: Compression) -> ClientConfig {
    let mut client = producer(config, true, compression);
    client.set("topic.metadata.refresh.interval.ms", "3000");
    client
}

/// Size of a reader's queue in fetches.
const READER_FETCHES_MAX: u64 = 2;

/// Assumed compression ratio of records: the limit of a fetch is for compressed data, but records are queued
/// uncompressed. It is high, as spans that repeat a long attribute compress that well and better.
pub(super) const COMPRESSED_ONE_IN: u64 = 16;

/// Memory of a reader: its queue, and one more fetch, since librdkafka checks the queue before it fetches.
pub(super) fn reader_bytes(config: &KafkaConfig) -> usize {
    ByteSize(config.fetch_bytes_max.as_u64() * (READER_FETCHES_MAX + 1)).as_usize()
}

/// With a rack, the leader may send the reader to a follower in it.
pub(super) fn reader(config: &KafkaConfig, is_replicated: bool, rack: Option<&str>) -> ClientConfig {
    // Brokers return the first batch of a fetch, however large it is.
    let (fetch, message) = (config.fetch_bytes_max.as_u64(), config.usual_record().as_u64());
    // librdkafka requires a group for manual assignment. It is never joined.
    let mut client = consumer(config, &format!("{}-reader", config.client_id));
    client
        .set("auto.offset.reset", "error")
        // The last offsets of a partition may have no records. Only this event tells that a reader has passed them.
        .set("enable.partition.eof", "true")
        .set("message.max.bytes", message.to_string())
        .set("fetch.message.max.bytes", (fetch / COMPRESSED_ONE_IN).to_string())
        .set("fetch.max.bytes", fetch.max(message).to_string())
        .set("queued.max.messages.kbytes", (fetch * READER_FETCHES_MAX / 1024).max(1).to_string())
        // Brokers answer as soon as there are records (fetch.min.bytes is 1), so a long wait delays none. It only
        // limits empty responses.
        .set("fetch.wait.max.ms", config.fetch_wait_max.as_millis().to_string())
        // The queue is small; with the default of 1 s a lagging reader would mostly wait.
        .set("fetch.queue.backoff.ms", "5");
    if is_replicated {
        // A leader that is cut off does not say so, and its fetch would end only after a minute.
        client.set("topic.metadata.refresh.interval.ms", "3000");
    }
    if let Some(rack) = rack {
        client.set("client.rack", rack);
    }
    client
}

/// Whether a consumer gets the records of aborted transactions.
#[derive(Clone, Copy, Debug)]
pub(super) enum Isolation {
    Committed,
    Uncommitted,
}

/// A reader that fetches one batch at a time, and only when its queue is empty.
pub(super) fn single_fetch(config: &KafkaConfig, isolation: Isolation) -> ClientConfig {
    let level = match isolation {
        Isolation::Committed => "read_committed",
        Isolation::Uncommitted => "read_uncommitted",
    };
    let mut client = reader(config, false, None);
    client
        .set("isolation.level", level)
        .set("enable.partition.eof", "false")
        .set("fetch.message.max.bytes", "1")
        .set("queued.min.messages", "1")
        .set("fetch.queue.backoff.ms", "20")
        // Only the statistics tell that the leader has answered without a batch.
        .set("statistics.interval.ms", "100")
        .set("fetch.wait.max.ms", "100")
        .set("fetch.error.backoff.ms", "100");
    client
}

/// A client that reads what a group committed, without joining it.
pub(super) fn committed(config: &KafkaConfig, group: &str) -> ClientConfig {
    consumer(config, group)
}

pub(super) fn member(config: &KafkaConfig, group: &str) -> ClientConfig {
    let session = config.session_timeout.as_millis();
    let mut client = consumer(config, group);
    client
        .set("statistics.interval.ms", STATISTICS_MILLIS)
        .set("partition.assignment.strategy", "cooperative-sticky")
        // A new partition has no owner until the leader of the group hears of it.
        .set("topic.metadata.refresh.interval.ms", "3000")
        .set("session.timeout.ms", session.to_string())
        // Members learn of a rebalance by a heartbeat: until then a moving partition has no owner.
        .set("heartbeat.interval.ms", (session / 10).clamp(100, HEARTBEAT_MILLIS_MAX).to_string())
        .set("max.poll.interval.ms", session.max(300_000).to_string())
        .set("auto.offset.reset", "latest")
        // A member fetches nothing; this is a safety limit.
        .set("queued.max.messages.kbytes", "64")
        .set("fetch.message.max.bytes", "1024");
    if let Some(instance) = &config.group_instance_id {
        client.set("group.instance.id", instance);
    }
    client
}

/// Forwards librdkafka's log to tracing, keeps its statistics about brokers, and gives it tokens.
#[derive(Clone, Debug)]
pub(super) struct LogContext {
    pub(super) brokers: Arc<Brokers>,
    tokens: Option<Tokens>,
}

impl LogContext {
    pub(super) fn new(tokens: Option<Tokens>) -> Self {
        Self { brokers: Arc::default(), tokens }
    }
}

impl ClientContext for LogContext {
    const ENABLE_REFRESH_OAUTH_TOKEN: bool = true;

    fn generate_oauth_token(&self, _config: Option<&str>) -> Result<OAuthToken, Box<dyn Error>> {
        Ok(self.tokens.as_ref().ok_or("the log was opened without a source of tokens")?.current()?)
    }

    fn stats_raw(&self, statistics: &[u8]) {
        self.brokers.note(statistics);
    }

    /// librdkafka reports broken connections both in its log and by `error`.
    fn log(&self, level: RDKafkaLogLevel, facility: &str, text: &str) {
        match level {
            _ if ["FAIL", "ERROR"].contains(&facility) => debug!(target: "librdkafka", facility, "{text}"),
            RDKafkaLogLevel::Emerg
            | RDKafkaLogLevel::Alert
            | RDKafkaLogLevel::Critical
            | RDKafkaLogLevel::Error => error!(target: "librdkafka", facility, "{text}"),
            RDKafkaLogLevel::Warning => warn!(target: "librdkafka", facility, "{text}"),
            RDKafkaLogLevel::Notice | RDKafkaLogLevel::Info => {
                info!(target: "librdkafka", facility, "{text}")
            }
            RDKafkaLogLevel::Debug => debug!(target: "librdkafka", facility, "{text}"),
        }
    }

    fn error(&self, error: KafkaError, reason: &str) {
        let code = error.rdkafka_error_code();
        if code == Some(RDKafkaErrorCode::PartitionEOF) {
            return;
        }
        let connection = code.is_some_and(|code| {
            use RDKafkaErrorCode::{AllBrokersDown, BrokerTransportFailure, OperationTimedOut, Resolve};
            matches!(code, AllBrokersDown | BrokerTransportFailure | OperationTimedOut | Resolve)
        });
        // Readers need no rights for their group. Requests that do need them fail with this error.
        let is_expected = code == Some(RDKafkaErrorCode::GroupAuthorizationFailed)
            // A reader was closed while it still connected to the coordinator of that group.
            || (reason.starts_with("GroupCoordinator") && reason.contains("handshake failed: Local:"));
        let refused = code == Some(RDKafkaErrorCode::Authentication);
        if is_expected
            || (connection && !REPEATED_ERRORS.is_due("connection"))
            || (refused && !REPEATED_ERRORS.is_due("authentication"))
        {
            debug!(target: "librdkafka", %error, reason, "client error");
        } else {
            warn!(target: "librdkafka", %error, reason, "client error");
        }
    }
}

/// Every client of the process reports broken connections and refused credentials again and again.
static REPEATED_ERRORS: LogThrottle = LogThrottle::every_minute();

impl ConsumerContext for LogContext {}

/// A failed action and librdkafka's error.
#[derive(Debug)]
pub(super) struct Failure {
    pub(super) action: String,
    pub(super) error: KafkaError,
}

impl Failure {
    /// Whether the partition is about to get a leader, so that a retry will succeed.
    pub(super) fn is_between_leaders(&self) -> bool {
        let code = self.error.rdkafka_error_code();
        code.is_some_and(|code| {
            matches!(
                code,
                RDKafkaErrorCode::NotLeaderForPartition
                    | RDKafkaErrorCode::LeaderNotAvailable
                    | RDKafkaErrorCode::OffsetNotAvailable
                    | RDKafkaErrorCode::ReplicaNotAvailable
                    | RDKafkaErrorCode::FencedLeaderEpoch
                    | RDKafkaErrorCode::UnknownLeaderEpoch
                    | RDKafkaErrorCode::KafkaStorageError
            )
        })
    }

    /// Whether the client believes that there is no such partition.
    pub(super) fn is_of_no_partition(&self) -> bool {
        self.error.rdkafka_error_code() == Some(RDKafkaErrorCode::UnknownPartition)
    }

    /// Converts it to an error of one partition.
    pub(super) fn of_partition(self, topic: &str, partition: Partition) -> LogError {
        match self.is_of_no_partition() {
            true => LogError::PartitionMissing { topic: topic.to_owned(), partition },
            false => self.into(),
        }
    }
}

impl From<Failure> for LogError {
    fn from(Failure { action, error }: Failure) -> Self {
        Self::Unavailable { action, source: error.into() }
    }
}

pub(super) fn unavailable(action: impl Into<String>, error: KafkaError) -> LogError {
    Failure { action: action.into(), error }.into()
}

/// Whether the error of a fetch says that a batch cannot be read. The client finds a wrong checksum, broken
/// compression, or an unknown version or codec. The broker finds a header that it cannot parse.
pub(super) fn is_damage(error: &KafkaError) -> bool {
    use RDKafkaErrorCode::{BadCompression, BadMessage, InvalidMessage, InvalidRecord, NotImplemented};
    matches!(
        error.rdkafka_error_code(),
        Some(BadMessage | BadCompression | NotImplemented | InvalidMessage | InvalidRecord)
    )
}

pub(super) fn offset_of(message: &BorrowedMessage<'_>) -> Offset {
    Offset(u64::try_from(message.offset()).unwrap_or_default())
}

pub(super) fn timestamp_of(message: &BorrowedMessage<'_>) -> UnixNanos {
    UnixNanos::from_millis(
        u64::try_from(message.timestamp().to_millis().unwrap_or_default()).unwrap_or_default(),
    )
}

/// The offset after the last record or marker that the consumer of one partition has passed; zero before the first.
pub(super) fn position<C: ConsumerContext>(consumer: &impl Consumer<C>) -> Result<Offset, KafkaError> {
    let position = consumer.position()?.elements().first().and_then(|only| only.offset().to_raw());
    Ok(Offset(position.and_then(|raw| u64::try_from(raw).ok()).unwrap_or_default()))
}

/// The partition as librdkafka's number; impossible ones stay invalid.
pub(super) fn partition_id(partition: Partition) -> i32 {
    i32::try_from(partition.0).unwrap_or(i32::MAX)
}

/// A list of one partition at an offset.
pub(super) fn at(
    topic: &str,
    partition: Partition,
    offset: Offset,
) -> Result<TopicPartitionList, KafkaError> {
    let mut list = TopicPartitionList::with_capacity(1);
    let offset = RdOffset::Offset(i64::try_from(offset.0).unwrap_or(i64::MAX));
    list.add_partition_offset(topic, partition_id(partition), offset)?;
    Ok(list)
}

/// Drops a client on another thread, because that blocks until its threads have ended.
pub(super) fn drop_aside<T: Send + 'static>(client: T) {
    match tokio::runtime::Handle::try_current() {
        Ok(runtime) => drop(runtime.spawn_blocking(move || drop(client))),
        Err(_) => drop(client),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zstd_works_harder_between_zones_unless_its_level_is_set() {
        for (rack, compression_level, expected) in [("", None, "3"), ("a", None, "6"), ("a", Some(1), "1")] {
            let config = KafkaConfig { rack: rack.into(), compression_level, ..KafkaConfig::default() };
            assert_eq!(producer(&config, true, Compression::Zstd).get("compression.level"), Some(expected));
        }
    }

    #[test]
    fn every_consumer_checks_checksums_and_names_its_group_protocol() {
        let config = KafkaConfig::default();
        let single = single_fetch(&config, Isolation::Committed);
        for client in [reader(&config, true, None), single, member(&config, "g"), committed(&config, "g")] {
            assert_eq!(
                (client.get("check.crcs"), client.get("group.protocol")),
                (Some("true"), Some("classic"))
            );
        }
    }

    #[test]
    fn a_small_queue_has_room_for_the_largest_record() {
        let config = KafkaConfig { queue_bytes_max: ByteSize::mib(4), ..KafkaConfig::default() };
        let kib: u64 = producer(&config, true, Compression::None)
            .get("queue.buffering.max.kbytes")
            .unwrap()
            .parse()
            .unwrap();
        assert!(kib * 1024 >= config.largest_record().as_u64());
    }
}
