//! On librdkafka's mock cluster, which speaks enough of the protocol to show that our calls are right. The contract is
//! checked on the mock (tests/logs/mock_kafka.rs) and on a real broker (tests/kafka.rs).

mod zones;

use std::time::Duration;

use futures::StreamExt;
use parking_lot::Mutex;
use rdkafka::ClientContext;
use rdkafka::consumer::{BaseConsumer, Consumer, ConsumerContext, StreamConsumer};
use rdkafka::mocking::MockCluster;
use rdkafka::producer::DefaultProducerContext;
use rdkafka::types::{RDKafkaApiKey, RDKafkaRespErr};
use vivace_model::ByteSize;

use super::*;
use crate::{Assignment, Compression, Retention};

type Cluster = MockCluster<'static, DefaultProducerContext>;

fn cluster(topics: &[(&str, i32)]) -> Cluster {
    let cluster = MockCluster::new(1).unwrap();
    for (name, partitions) in topics {
        cluster.create_topic(name, *partitions, 1).unwrap();
    }
    cluster
}

fn config(cluster: &Cluster) -> KafkaConfig {
    KafkaConfig {
        brokers: cluster.bootstrap_servers(),
        message_bytes_max: Some(ByteSize::mib(2)),
        session_timeout: Duration::from_secs(6),
        request_timeout: Duration::from_secs(5),
        delivery_timeout: Duration::from_secs(30),
        // Unlike a broker, it lets a fetch wait to the end even when records come.
        fetch_wait_max: Duration::from_millis(500),
        ..KafkaConfig::default()
    }
}

/// What a client's statistics said last.
#[derive(Default)]
struct Requests(Mutex<serde_json::Value>);

impl ClientContext for Requests {
    fn stats_raw(&self, statistics: &[u8]) {
        *self.0.lock() = serde_json::from_slice(statistics).unwrap();
    }
}

impl ConsumerContext for Requests {}

impl Requests {
    /// Since its start, by the client's own clock.
    fn age(&self) -> Duration {
        Duration::from_micros(self.0.lock()["age"].as_u64().unwrap_or_default())
    }

    /// Requests of these kinds that were sent.
    fn sent(&self, kinds: &[&str]) -> u64 {
        let statistics = self.0.lock();
        let brokers = statistics["brokers"].as_object().into_iter().flat_map(|brokers| brokers.values());
        brokers.flat_map(|broker| kinds.iter().filter_map(|kind| broker["req"][kind].as_u64())).sum()
    }
}

/// A reader's client on an empty partition; ends when `enough` says so.
async fn idle(config: &KafkaConfig, enough: impl Fn(&Requests) -> bool) -> StreamConsumer<Requests> {
    let mut client = client::reader(config, false, None);
    client.set("statistics.interval.ms", "100").set("enable.partition.eof", "false");
    let consumer: StreamConsumer<Requests> = client.create_with_context(Requests::default()).unwrap();
    consumer.assign(&client::at("t", Partition(0), Offset(0)).unwrap()).unwrap();
    {
        let mut messages = consumer.stream();
        while !enough(consumer.context()) {
            // Also what keeps its statistics coming.
            let nothing = tokio::time::timeout(Duration::from_millis(20), messages.next()).await;
            assert!(nothing.is_err(), "{nothing:?}");
        }
    }
    consumer
}

#[tokio::test(flavor = "multi_thread")]
async fn an_idle_reader_sends_a_fetch_each_ten_seconds() {
    let cluster = cluster(&[("t", 1)]);
    let fetches = |requests: &Requests| requests.sent(&["Fetch"]);
    // By librdkafka's own half second.
    let half_second = config(&cluster);
    drop(idle(&half_second, |requests| fetches(requests) >= 5).await);
    let config = KafkaConfig { fetch_wait_max: KafkaConfig::default().fetch_wait_max, ..half_second };
    let begun = |requests: &Requests| fetches(requests) > 0;
    let consumer = idle(&config, |requests| begun(requests) && requests.age() > Duration::from_secs(4)).await;
    let requests = consumer.context();
    let most = 1 + requests.age().as_secs() / 10;
    assert!(fetches(requests) <= most, "{} fetches in {:?}", fetches(requests), requests.age());
}

#[test]
fn members_hear_of_a_rebalance_within_a_second() {
    let interval = |session: u64| {
        let config = KafkaConfig { session_timeout: Duration::from_secs(session), ..KafkaConfig::default() };
        client::member(&config, "g").get("heartbeat.interval.ms").unwrap().parse::<u64>().unwrap()
    };
    assert_eq!([45, 6, 2].map(interval), [1000, 600, 200]);
}

fn spec(name: &str, partitions: u32) -> TopicSpec {
    let retention = Retention::Time(Duration::from_secs(60));
    TopicSpec { name: name.into(), partitions, replication: Some(1), retention }
}

#[tokio::test(flavor = "multi_thread")]
async fn topics_are_compared() {
    let cluster = cluster(&[("t", 3)]);
    let log = KafkaLog::connect(KafkaConfig { topics_create: false, ..config(&cluster) }).unwrap();
    log.ensure_topic(&spec("t", 3)).await.unwrap();
    for partitions in [2, 4] {
        let result = log.ensure_topic(&spec("t", partitions)).await;
        assert!(matches!(result, Err(LogError::TopicDiffers { actual: 3, .. })), "{result:?}");
    }
    let result = log.ensure_topic(&spec("other", 1)).await;
    assert!(matches!(result, Err(LogError::TopicMissing(_))), "{result:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broker_that_was_away_is_found_again() {
    let cluster = cluster(&[("t", 1)]);
    let log = KafkaLog::connect(config(&cluster)).unwrap();
    let record = NewRecord { partition: Partition(0), key: None, headers: Vec::new(), value: "value".into() };
    log.append("t", vec![record.clone()]).await.unwrap();
    let mut reader = log.read("t", Partition(0), Offset(0)).await.unwrap();
    assert_eq!(reader.next(1).await.unwrap()[0].offset, Offset(0));
    cluster.broker_down(1).unwrap();
    let append = log.append("t", vec![record]);
    let up = async {
        sleep(Duration::from_secs(1)).await;
        cluster.broker_up(1).unwrap();
    };
    let (appended, ()) = tokio::join!(append, up);
    assert_eq!(appended.unwrap(), [Offset(1)]);
    // It may say that the log did not answer, and then goes on.
    let records = loop {
        match reader.next(1).await {
            Ok(records) => break records,
            Err(error) => assert!(matches!(error, LogError::Unavailable { .. }), "{error:?}"),
        }
    };
    assert_eq!(records[0].offset, Offset(1));
}

/// The mock has no markers of transactions. To the reader, an offset beyond the end is a hole like any other.
#[tokio::test(flavor = "multi_thread")]
async fn a_record_where_there_was_a_hole_is_a_cut() {
    let cluster = cluster(&[("t", 1)]);
    let log = KafkaLog::connect(config(&cluster)).unwrap();
    let record = || NewRecord { partition: Partition(0), key: None, headers: Vec::new(), value: "v".into() };
    log.append("t", vec![record()]).await.unwrap();
    let mut reader =
        KafkaReader::open(Arc::clone(&log.shared), "t", Partition(0), Offset(2), Source::Leader).unwrap();
    while !reader.after_hole {
        let read = tokio::time::timeout(Duration::from_millis(20), reader.next(1)).await;
        assert!(!matches!(read, Ok(Ok(_))), "{read:?}");
    }
    log.append("t", vec![record(), record()]).await.unwrap();
    let read = reader.next(1).await;
    assert!(matches!(read, Err(LogError::Truncated { .. })), "{read:?}");
}

/// librdkafka may forget all brokers and never ask for any again. Nothing is lost by that but time.
#[tokio::test(flavor = "multi_thread")]
async fn clients_without_brokers_are_replaced() {
    let cluster = cluster(&[("t", 1)]);
    let log = KafkaLog::connect(config(&cluster)).unwrap();
    let record = || NewRecord { partition: Partition(0), key: None, headers: Vec::new(), value: "v".into() };
    let brokers = log.shared.producer.brokers().remove(0);
    log.append("t", vec![record()]).await.unwrap();
    brokers.lose();
    assert_eq!(log.append("t", vec![record()]).await.unwrap(), [Offset(1)]);
    assert!(!Arc::ptr_eq(&brokers, &log.shared.producer.brokers()[0]), "by another client");

    // It is behind, and nothing comes between two looks.
    let mut reader =
        KafkaReader::open(Arc::clone(&log.shared), "t", Partition(0), Offset(0), Source::Leader).unwrap();
    let silence = reader.silence;
    reader.look().await.unwrap();
    assert_eq!(reader.silence, silence);
    reader.look().await.unwrap();
    assert_eq!(reader.silence, silence * 2, "another client reads");
    let mut offsets = Vec::new();
    while offsets.len() < 2 {
        offsets.extend(reader.next(1).await.unwrap().iter().map(|record| record.offset.0));
    }
    assert_eq!(offsets, [0, 1]);
    for _ in 0..2 {
        reader.look().await.unwrap();
    }
    assert_eq!(reader.silence, silence, "it has all that there is");

    let mut member = KafkaMembership::join(&log.shared.config, None, "t", "g").unwrap();
    let mine = || vec![Partition(0)];
    assert_eq!(member.next().await.unwrap(), Assignment::Gained(mine()));
    member.lose_brokers();
    assert_eq!(member.next().await.unwrap(), Assignment::Lost(mine()));
    assert_eq!(member.next().await.unwrap(), Assignment::Gained(mine()));
    member.commit(Partition(0), Offset(2)).await.unwrap();
    Box::new(member).leave().await;
}

#[tokio::test]
async fn limits_are_kept_before_anything_is_sent() {
    // Nothing listens there; the first append waits until it is given up.
    let log = KafkaLog::connect(KafkaConfig {
        brokers: "127.0.0.1:1".into(),
        message_bytes_max: Some(ByteSize(1000)),
        queue_bytes_max: ByteSize(1500),
        delivery_timeout: Duration::from_secs(1),
        ..KafkaConfig::default()
    })
    .unwrap();
    let record = |bytes| NewRecord {
        partition: Partition(0),
        key: None,
        headers: Vec::new(),
        value: vec![0; bytes].into(),
    };
    let result = log.append("t", vec![record(1001)]).await;
    assert!(matches!(result, Err(LogError::TooLarge { bytes: 1001 })));
    let (first, second) =
        tokio::join!(log.append("t", vec![record(800)]), log.append("t", vec![record(800)]));
    assert!(matches!(first, Err(LogError::Unavailable { .. })), "{first:?}");
    assert!(matches!(second, Err(LogError::Full)), "{second:?}");
}

#[test]
fn passwords_are_not_shown() {
    let password = String::from("hunter2").into();
    let log = KafkaLog::connect(KafkaConfig { sasl_password: password, ..KafkaConfig::default() }).unwrap();
    assert!(!format!("{log:?}").contains("hunter2"));
}

#[test]
fn losses_are_reported_before_gains_even_of_the_same_partition() {
    let mut state = member::State::default();
    let [zero, one] = [Partition(0), Partition(1)];
    state.now.extend([(zero, 1), (one, 1)]);
    assert_eq!(state.poll().unwrap(), Some(Assignment::Gained(vec![zero, one])));
    // Lost and regained before anyone asked.
    state.now.insert(one, 2);
    assert_eq!(state.poll().unwrap(), Some(Assignment::Lost(vec![one])));
    assert_eq!(state.poll().unwrap(), Some(Assignment::Gained(vec![one])));
    assert_eq!(state.poll().unwrap(), None);
    state.now.clear();
    state.fenced = Some("taken over".into());
    assert_eq!(state.poll().unwrap(), Some(Assignment::Lost(vec![zero, one])));
    assert!(matches!(state.poll(), Err(LogError::Fenced(_))));
}

fn compressible() -> Vec<NewRecord> {
    vec![NewRecord { partition: Partition(0), key: None, headers: Vec::new(), value: vec![7; 1000].into() }]
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_compression_gives_way_to_the_next_unless_it_is_set() {
    let codec = RDKafkaRespErr::RD_KAFKA_RESP_ERR_UNSUPPORTED_COMPRESSION_TYPE;
    let format = RDKafkaRespErr::RD_KAFKA_RESP_ERR_UNSUPPORTED_FOR_MESSAGE_FORMAT;
    let unknown = RDKafkaRespErr::RD_KAFKA_RESP_ERR_UNKNOWN;
    for (compression, errors, succeeds, expected) in [
        (None, &[][..], true, Compression::Zstd),
        (None, &[codec], true, Compression::Lz4),
        (None, &[format, format], true, Compression::None),
        (None, &[format, format, format], false, Compression::None),
        (None, &[unknown, unknown], false, Compression::Lz4),
        (Some(Compression::Zstd), &[codec], false, Compression::Zstd),
    ] {
        let cluster = cluster(&[("t", 1)]);
        if !errors.is_empty() {
            cluster.request_errors(RDKafkaApiKey::Produce, errors);
        }
        let log = KafkaLog::connect(KafkaConfig { compression, ..config(&cluster) }).unwrap();
        let offsets = log.append("t", compressible()).await.ok();
        assert_eq!(offsets, succeeds.then(|| vec![Offset(0)]), "{errors:?}");
        assert_eq!(log.shared.producer.compressions(), [expected], "{errors:?}");
    }
}

/// Keeps how often librdkafka has had to decompress a batch again, with a larger buffer.
#[derive(Default)]
struct Regrowths(Mutex<Option<u64>>);

impl ClientContext for Regrowths {
    fn stats(&self, statistics: rdkafka::Statistics) {
        *self.0.lock() = Some(statistics.brokers.values().map(|broker| broker.zbuf_grow).sum());
    }
}

impl ConsumerContext for Regrowths {}

#[tokio::test(flavor = "multi_thread")]
async fn a_zstd_batch_says_its_size() {
    let cluster = cluster(&[("t", 1)]);
    let log = KafkaLog::connect(config(&cluster)).unwrap();
    let record = NewRecord { value: vec![7; 30_000].into(), ..compressible().remove(0) };
    log.append("t", vec![record]).await.unwrap();
    assert_eq!(log.shared.producer.compressions(), [Compression::Zstd]);

    let consumer: BaseConsumer<Regrowths> = rdkafka::ClientConfig::new()
        .set("bootstrap.servers", cluster.bootstrap_servers())
        .set("group.id", "readers")
        .set("statistics.interval.ms", "100")
        .create_with_context(Regrowths::default())
        .unwrap();
    let mut partitions = TopicPartitionList::new();
    partitions.add_partition_offset("t", 0, rdkafka::Offset::Beginning).unwrap();
    consumer.assign(&partitions).unwrap();
    consumer.poll(Duration::from_secs(60)).unwrap().unwrap();

    // The first report after the record may have been made before it.
    let next_report = || loop {
        assert!(consumer.poll(Duration::from_millis(50)).is_none());
        if let Some(regrowths) = consumer.context().0.lock().take() {
            return regrowths;
        }
    };
    next_report();
    assert_eq!(next_report(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn large_repetitive_records_get_a_weaker_compression() {
    let cluster = cluster(&[("t", 1)]);
    let log = KafkaLog::connect(config(&cluster)).unwrap();
    let append = async |value: Vec<u8>| {
        log.append("t", vec![NewRecord { value: value.into(), ..compressible().remove(0) }]).await.unwrap();
        log.shared.producer.compressions()
    };
    assert_eq!(append((0..50_000_u32).flat_map(u32::to_le_bytes).collect()).await, [Compression::Zstd]);
    assert_eq!(append(vec![0; 200_000]).await, [Compression::Zstd, Compression::Lz4]);
    let refusal = RDKafkaRespErr::RD_KAFKA_RESP_ERR_UNSUPPORTED_COMPRESSION_TYPE;
    cluster.request_errors(RDKafkaApiKey::Produce, &[refusal]);
    assert_eq!(append(vec![0; 200_000]).await[0], Compression::None);
}

#[tokio::test(flavor = "multi_thread")]
async fn brokers_from_before_zstd_take_records() {
    let cluster = cluster(&[("t", 1)]);
    cluster.apiversion(RDKafkaApiKey::Produce, Some(0), Some(6)).unwrap();
    let log = KafkaLog::connect(config(&cluster)).unwrap();
    assert_eq!(log.append("t", compressible()).await.unwrap(), [Offset(0)]);
}

#[tokio::test(flavor = "multi_thread")]
async fn readers_of_more_partitions_share_the_same_memory() {
    let cluster = cluster(&[("t", 8)]);
    let log = KafkaLog::for_readers(config(&cluster), 2, None, Metrics::default()).unwrap();
    let planned = 2 * log.reader_bytes();
    assert_eq!(log.describe("t").await.unwrap(), TopicStatus { partitions: 8, unwritable: 0 });
    assert_eq!(8 * log.reader_bytes(), planned);
}

#[tokio::test(flavor = "multi_thread")]
async fn many_partitions_are_written_by_several_clients_that_fail_alone() {
    let cluster = cluster(&[("t", 64)]);
    let log = KafkaLog::connect(config(&cluster)).unwrap();
    let append = async |partitions: &[u32]| {
        let record = |at: &u32| NewRecord {
            partition: Partition(*at),
            key: None,
            headers: Vec::new(),
            value: "v".into(),
        };
        log.append("t", partitions.iter().map(record).collect()).await.unwrap()
    };
    append(&[0, 15]).await;
    assert_eq!(log.shared.producer.brokers().len(), 1);
    assert_eq!(append(&[63, 0, 16, 63, 0]).await, [0, 1, 0, 1, 2].map(Offset));
    let before = log.shared.producer.brokers();
    before[1].lose();
    assert_eq!(append(&[0, 16, 63]).await, [3, 1, 2].map(Offset));
    let after = log.shared.producer.brokers();
    let kept: Vec<_> = before.iter().zip(&after).map(|(old, new)| Arc::ptr_eq(old, new)).collect();
    assert_eq!(kept, [true, false, true]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_held_append_leaves_with_the_first_that_is_due_or_when_it_is_cancelled() {
    let cluster = cluster(&[("t", 1)]);
    let metrics = Metrics::default();
    let log = KafkaLog::for_readers(config(&cluster), 1, None, metrics.clone()).unwrap();
    let held = || log.append_within("t", compressible(), Duration::from_hours(1));

    let soon = || log.append_within("t", compressible(), Duration::from_millis(20));
    let (first, second, hasty) = tokio::join!(held(), held(), soon());
    assert_eq!([first, second, hasty].map(Result::unwrap), [0, 1, 2].map(|offset| [Offset(offset)]));
    assert_eq!(metrics.appended_batches("t"), 1);

    assert!(futures::FutureExt::now_or_never(held()).is_none());
    let mut reader = log.read("t", Partition(0), Offset(3)).await.unwrap();
    assert_eq!(reader.next(1).await.unwrap()[0].offset, Offset(3));

    // An append without a hold overtakes, and leaves the batch open.
    let flush_then_close = async { [log.append("t", compressible()).await, soon().await] };
    let (patient, [flush, last]) = tokio::join!(held(), flush_then_close);
    assert_eq!([flush, patient, last].map(Result::unwrap), [4, 5, 6].map(|offset| [Offset(offset)]));
}
