//! External topics, on the in-memory log with paused time.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use opentelemetry_proto::tonic::trace::v1::{Span, TracesData};
use prometheus_client::registry::Registry;
use prost::Message;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;
use vivace_distributor::{Config, Distributor, DistributorError, Metrics};
use vivace_doubles::log::{Faults, MemoryLog};
use vivace_log::{Log, NewRecord, Retention, TopicSpec};
use vivace_model::{
    ByteSize, IngestionLimits, Limits, ManualClock, Offset, Overrides, Partition, Random, TenantLimits,
    partition_of,
};
use vivace_runtime::{Readiness, Watched};

use crate::payloads::{self, jaeger_span_protobuf, name};
use crate::support::{NOW, PARTITIONS, request, span};

const GROUP: &str = "vivace-distributor";
const FIRST: Partition = Partition(0);

/// The external log, and ours.
struct Logs {
    theirs: Arc<MemoryLog>,
    ours: Arc<MemoryLog>,
}

struct Running {
    registry: Registry,
    readiness: Readiness,
    shutdown: CancellationToken,
    task: JoinSet<Result<(), DistributorError>>,
}

fn spec(name: &str, partitions: u32) -> TopicSpec {
    TopicSpec {
        name: name.into(),
        partitions,
        replication: Some(1),
        retention: Retention::Time(Duration::MAX),
    }
}

fn record(partition: u32, value: Vec<u8>) -> NewRecord {
    NewRecord { partition: Partition(partition), key: None, headers: Vec::new(), value: value.into() }
}

fn otlp(ids: RangeInclusive<u32>) -> Vec<u8> {
    request(ids.map(|id| Span { name: name(id), ..span(id) }).collect()).encode_to_vec()
}

fn names(ids: impl IntoIterator<Item = u32>) -> Vec<String> {
    ids.into_iter().map(name).collect::<BTreeSet<_>>().into_iter().collect()
}

fn reading(topics: &str) -> Config {
    let any_port = SocketAddr::from(([127, 0, 0, 1], 0));
    let topics = topics.split(',').map(Into::into).collect();
    Config { topics, grpc_listen: any_port, http_listen: any_port, ..Config::default() }
}

/// Lets so many seconds of the paused clock pass.
async fn pass(seconds: u64) {
    sleep(Duration::from_secs(seconds)).await;
}

impl Logs {
    async fn new(seed: u64) -> Self {
        let logs = Self { theirs: MemoryLog::new(seed), ours: MemoryLog::new(seed) };
        logs.ours.ensure_topic(&spec("spans", PARTITIONS)).await.unwrap();
        logs
    }

    /// With the topic `in`.
    async fn with_topic(seed: u64, partitions: u32) -> Self {
        let logs = Self::new(seed).await;
        logs.theirs.ensure_topic(&spec("in", partitions)).await.unwrap();
        logs
    }

    async fn fill(&self, records: impl IntoIterator<Item = NewRecord>) {
        self.theirs.append("in", records.into_iter().collect()).await.unwrap();
    }

    async fn start(&self, config: Config) -> Running {
        self.start_as(config, false, IngestionLimits::default()).await
    }

    async fn start_as(&self, config: Config, multitenancy: bool, ingestion: IngestionLimits) -> Running {
        let (mut registry, readiness) = (Registry::default(), Readiness::default());
        let limits =
            Limits::new(&TenantLimits { ingestion, ..TenantLimits::default() }, Overrides::default());
        let (ours, theirs) = (Arc::clone(&self.ours), Arc::clone(&self.theirs));
        let distributor =
            Distributor::new(config, ours, "spans".into(), PARTITIONS, Metrics::new(&mut registry))
                .clock(Arc::new(ManualClock::new(NOW)))
                .multitenancy(multitenancy)
                .limits(Watched::fixed(limits))
                .external_log(theirs, readiness.clone(), Random::seeded(1));
        let (shutdown, mut task) = (CancellationToken::new(), JoinSet::new());
        task.spawn(distributor.bind().await.unwrap().run(shutdown.clone()));
        Running { registry, readiness, shutdown, task }
    }

    /// The sorted names of the spans in our log, after their tenant if they have one. Each must be in its partition.
    fn stored(&self) -> Vec<String> {
        let mut names = Vec::new();
        for partition in (0..PARTITIONS).map(Partition) {
            for record in self.ours.handle().records("spans", partition) {
                let tenant = record.header("x-scope-orgid").map(|id| format!("{} ", id.escape_ascii()));
                let resources = TracesData::decode(record.value).unwrap().resource_spans.into_iter();
                for span in resources.flat_map(|resource| resource.scope_spans).flat_map(|scope| scope.spans)
                {
                    assert_eq!(
                        partition_of(&span.trace_id.as_slice().try_into().unwrap(), PARTITIONS),
                        partition
                    );
                    names.push(tenant.clone().unwrap_or_default() + &span.name);
                }
            }
        }
        names.sort();
        names
    }

    fn committed(&self) -> u64 {
        self.theirs.handle().committed("in", GROUP, FIRST).unwrap_or_default().0
    }
}

impl Running {
    fn metric(&self, name: &str) -> Option<i64> {
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &self.registry).unwrap();
        text.lines().find_map(|line| line.strip_prefix(&format!("vivace_distributor_{name} "))?.parse().ok())
    }

    fn records(&self, outcome: &str) -> Option<i64> {
        self.metric(&format!(r#"topic_records_total{{topic="in",outcome="{outcome}"}}"#))
    }

    fn lag(&self) -> Option<i64> {
        self.metric(r#"topic_lag_records{topic="in",partition="0"}"#)
    }

    fn report(&self) -> String {
        serde_json::to_string(&self.readiness.report()).unwrap()
    }

    async fn stop(mut self) {
        self.shutdown.cancel();
        self.task.join_next().await.unwrap().unwrap().unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn each_encoding_is_read_from_the_oldest_record_on() {
    let json = r#"{"resourceSpans":[{"scopeSpans":[{"spans":[
        {"traceId":"00000000000000000000000000000002","spanId":"0000000000000002","name":"span-2"}]}]}]}"#;
    let encodings = [
        ("otlp_proto", otlp(1..=1)),
        ("otlp_json", json.into()),
        ("jaeger_proto", jaeger_span_protobuf(3)),
        ("jaeger_json", payloads::jaeger_span_json(4)),
        ("zipkin_proto", payloads::zipkin_protobuf(5)),
        ("zipkin_json", payloads::zipkin_json(6)),
        ("zipkin_thrift", payloads::zipkin_thrift(7)),
    ];
    let (logs, mut topics) = (Logs::new(1).await, Vec::new());
    for (encoding, value) in encodings {
        logs.theirs.ensure_topic(&spec(encoding, 1)).await.unwrap();
        logs.theirs.append(encoding, vec![record(0, value)]).await.unwrap();
        topics.push(format!("{encoding}={encoding}"));
    }
    let running = logs.start(reading(&topics.join(","))).await;
    pass(1).await;
    assert_eq!(logs.stored(), names(1..=7));
    assert_eq!(running.metric(r#"acknowledged_spans_total{tenant="single-tenant"}"#), Some(7));
}

#[tokio::test(start_paused = true)]
async fn a_missing_topic_is_waited_for_and_new_partitions_are_noticed() {
    let logs = Logs::new(1).await;
    let running = logs.start(reading("in")).await;
    pass(10).await;
    assert!(logs.theirs.describe("in").await.is_err(), "it is not created");
    assert!(running.readiness.state().is_ok() && running.report().contains("does not exist"));
    assert_eq!(running.metric(r#"topic_up{topic="in"}"#), Some(0));
    logs.theirs.ensure_topic(&spec("in", 1)).await.unwrap();
    logs.fill([record(0, otlp(1..=20))]).await;
    pass(10).await;
    logs.theirs.grow_topic("in", 2).await.unwrap();
    logs.fill([record(1, otlp(21..=30))]).await;
    pass(10).await;
    assert_eq!(logs.stored(), names(1..=30));
    assert_eq!(running.metric(r#"topic_up{topic="in"}"#), Some(1));
    assert_eq!(running.metric(r#"topic_partitions{topic="in"}"#), Some(2));
}

#[tokio::test(start_paused = true)]
async fn a_record_counts_as_accepted_only_if_its_spans_are_stored() {
    let old = r#"{"batches":[{"instrumentationLibrarySpans":[{"spans":[
        {"traceId":"AAAAAAAAAAAAAAAAAAAAAg==","spanId":"AAAAAAAAAAI=","name":"span-2"}]}]}]}"#;
    let logs = Logs::with_topic(1, 1).await;
    logs.fill([record(0, old.into()), record(0, old.replace("batches", "other").into())]).await;
    let running = logs.start(reading("in=otlp_json")).await;
    pass(1).await;
    assert_eq!((running.records("accepted"), running.records("invalid")), (Some(1), Some(1)));
    assert_eq!(logs.stored(), names([2]));
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_record_costs_no_other_and_a_restart_repeats_nothing() {
    let logs = Logs::with_topic(1, 1).await;
    let mut cut = otlp(9..=9);
    cut.truncate(20);
    logs.fill([record(0, otlp(1..=1)), record(0, cut), record(0, otlp(2..=2))]).await;
    logs.theirs.handle().skip_offsets("in", FIRST, 2);
    let running = logs.start(reading("in")).await;
    sleep(Duration::from_millis(100)).await;
    assert_eq!((running.records("accepted"), running.records("invalid")), (Some(2), Some(1)));
    running.stop().await;
    assert_eq!(logs.committed(), 5);
    logs.fill([record(0, otlp(3..=3))]).await;
    let _running = logs.start(reading("in")).await;
    pass(2).await;
    assert_eq!((logs.stored(), logs.committed()), (names(1..=3), 6));
}

#[tokio::test(start_paused = true)]
async fn nothing_is_committed_while_our_log_fails_and_the_lag_shows_it() {
    let logs = Logs::with_topic(1, 1).await;
    logs.ours.handle().set_faults(Faults { append_refused: 1.0, ..Faults::default() });
    logs.fill((1..=3).map(|id| record(0, otlp(id..=id)))).await;
    let running = logs.start(reading("in")).await;
    pass(60).await;
    assert_eq!((logs.committed(), running.lag()), (0, Some(3)));
    assert!(running.report().contains("did not acknowledge"), "{}", running.report());
    running.stop().await;
    assert_eq!(logs.committed(), 0);
    let running = logs.start(reading("in")).await;
    pass(10).await;
    logs.ours.handle().set_faults(Faults::default());
    pass(20).await;
    assert_eq!((logs.stored(), logs.committed(), running.lag()), (names(1..=3), 3, Some(0)));
}

#[tokio::test(start_paused = true)]
async fn a_record_that_our_log_refuses_waits_alone() {
    let logs = Logs::with_topic(1, 1).await;
    // Repaired, each byte takes three: more than our log takes.
    let mut large = request(vec![Span { name: "x".repeat(6 << 20), ..span(2) }]).encode_to_vec();
    large[1 << 10..(6 << 20) - (1 << 10)].fill(0xff);
    logs.fill([record(0, otlp(1..=1)), record(0, large)]).await;
    let running = logs.start(Config { record_bytes_max: Some(ByteSize::mib(32)), ..reading("in") }).await;
    pass(60).await;
    assert_eq!(logs.stored(), names([1]));
    assert!(running.report().contains("does not take"), "{}", running.report());
    running.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_rate_slows_reading_down_and_loses_nothing() {
    let logs = Logs::with_topic(1, 1).await;
    // The first one is more than a burst.
    logs.fill([1..=50, 51..=55, 56..=60, 61..=65].map(|ids| record(0, otlp(ids)))).await;
    let ingestion = IngestionLimits { spans_rate: 1, spans_burst: 10, ..IngestionLimits::default() };
    let running = logs.start_as(reading("in"), false, ingestion).await;
    pass(40).await;
    assert_eq!((logs.stored().len(), logs.committed()), (50, 1));
    pass(20).await;
    assert_eq!(logs.stored(), names(1..=65));
    assert_eq!(
        running.metric(r#"discarded_spans_total{tenant="single-tenant",reason="rate_limited"}"#),
        None
    );
}

#[tokio::test(start_paused = true)]
async fn the_tenant_is_that_of_the_header_or_of_the_setting() {
    for (tenant, expected) in [(Some("b"), &["a span-1", "b span-2"][..]), (None, &["a span-1"])] {
        let logs = Logs::with_topic(1, 1).await;
        let of = |tenant: &'static str, id| NewRecord {
            headers: vec![("X-Scope-OrgID".into(), tenant.into())],
            ..record(0, otlp(id..=id))
        };
        logs.fill([of("a", 1), record(0, otlp(2..=2)), of("../a", 3)]).await;
        let config = Config { topics_tenant: tenant.map(|id| id.parse().unwrap()), ..reading("in") };
        let running = logs.start_as(config, true, IngestionLimits::default()).await;
        pass(2).await;
        assert_eq!(logs.stored(), expected);
        assert_eq!(running.records("tenant"), Some(3 - expected.len() as i64));
    }
}

#[tokio::test(start_paused = true)]
async fn small_records_share_appends_and_wait_for_memory() {
    let logs = Logs::with_topic(1, 1).await;
    logs.fill((1..=10_000).map(|id| record(0, jaeger_span_protobuf(id)))).await;
    logs.ours.handle().set_faults(Faults { append_delay_max: Duration::from_secs(1), ..Faults::default() });
    let config = Config { inflight_bytes_max: ByteSize::kib(512), ..reading("in=jaeger_proto") };
    let running = logs.start(config).await;
    // An append for each record would take hours.
    pass(120).await;
    assert_eq!(logs.stored(), names(1..=10_000));
    assert_eq!(running.metric("inflight_bytes"), Some(0));
}

#[tokio::test(start_paused = true)]
async fn deleted_records_are_counted_and_a_lost_end_hides_no_new_record() {
    let logs = Logs::with_topic(1, 1).await;
    logs.fill([record(0, otlp(1..=1))]).await;
    let running = logs.start(reading("in")).await;
    pass(2).await;
    running.stop().await;
    logs.fill((2..=5).map(|id| record(0, otlp(id..=id)))).await;
    logs.theirs.handle().truncate("in", FIRST, Offset(3));
    let running = logs.start(reading("in")).await;
    pass(2).await;
    assert_eq!((logs.stored(), running.records("deleted")), (names([1, 4, 5]), Some(2)));
    logs.theirs.handle().lose_end("in", FIRST, Offset(3));
    logs.fill((6..=8).map(|id| record(0, otlp(id..=id)))).await;
    pass(2).await;
    assert_eq!((logs.stored(), running.records("deleted")), (names([1, 4, 5, 6, 7, 8]), Some(2)));
}

#[tokio::test(start_paused = true)]
async fn faults_rebalances_and_crashes_lose_no_span() {
    for seed in 0..10 {
        let logs = Logs::with_topic(seed, 3).await;
        let delay = Duration::from_millis(300);
        let appends = Faults { append_refused: 0.2, append_unanswered: 0.2, ..Faults::default() };
        logs.ours.handle().set_faults(Faults { append_delay_max: delay, ..appends });
        let reads = Faults { read_failed: 0.2, watermarks_failed: 0.1, ..Faults::default() };
        logs.theirs.handle().set_faults(Faults { read_delay_max: delay, ..reads });
        let mut running = vec![logs.start(reading("in")).await, logs.start(reading("in")).await];
        for id in 1..=200 {
            logs.fill([record(id % 3, otlp(id..=id))]).await;
            sleep(delay / 2).await;
            match id % 40 {
                10 => logs.theirs.handle().rebalance("in", GROUP),
                20 => drop(running.remove(0)),
                30 => running.push(logs.start(reading("in")).await),
                39 => _ = logs.theirs.handle().fence_member("in", GROUP, 0),
                _ => {}
            }
        }
        pass(300).await;
        let mut stored = logs.stored();
        stored.dedup();
        assert_eq!((stored, logs.committed()), (names(1..=200), 66), "seed {seed}");
    }
}
