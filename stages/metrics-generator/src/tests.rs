//! Whole metrics-generators on the in-memory log, a store that fails and a strict receiver, in paused time. Whatever
//! happens to them: the receiver has what was sent, and at each tick the spans that were there before it.

mod breaks;
mod losses;
mod messages;
mod old_names;
mod redaction;
mod tenants;
mod versions;

use std::collections::BTreeMap;
use std::time::Duration;

use prost::Message;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use vivace_doubles::log::MemoryLog;
use vivace_doubles::store::{Faults, FaultyStore};
use vivace_log::{Log, NewRecord};
use vivace_memory::{Governor, Part, Shares};
use vivace_model::{
    Clock, GeneratorSettings, HistogramKind, Limits, Offset, Overrides, Partition, Processor, Random,
    SpanNameSanitization, TenantLimits, UnixNanos,
};
use vivace_proto::otlp::trace::{Span, TracesData};
use vivace_runtime::{Readiness, Watched};
use vivace_sample::{Options, Shop};

use super::*;
use crate::remote_write::fake_receiver::{FakeReceiver, Labels, Stored, StoredValue};
use crate::testing::{record, span};

const START: UnixNanos = UnixNanos::from_secs(1_780_000_000);
const PARTITIONS: u32 = 4;
const CALLS: &str = "traces_spanmetrics_calls_total";

#[derive(Debug)]
struct PausedClock(Instant);

impl Clock for PausedClock {
    fn now(&self) -> UnixNanos {
        UnixNanos(START.0 + u64::try_from(self.0.elapsed().as_nanos()).unwrap())
    }
}

struct World {
    clock: Arc<PausedClock>,
    log: Arc<MemoryLog>,
    store: FaultyStore,
    receiver: Arc<FakeReceiver>,
    topics: TopicsConfig,
    config: Config,
    /// Whether requests name their tenant.
    multi_tenancy: bool,
    limits: Limits,
    memory: Arc<Governor>,
    metrics: Metrics,
    readiness: Readiness,
    /// When each span was sent, by its name.
    sent: BTreeMap<&'static str, Vec<UnixNanos>>,
    next_id: u64,
    lives: u64,
}

/// A process. Dropping it is a kill.
struct Process {
    tasks: JoinSet<Result<(), GeneratorError>>,
    shutdown: CancellationToken,
}

impl Process {
    async fn stop(mut self) {
        self.shutdown.cancel();
        while let Some(ended) = self.tasks.join_next().await {
            ended.unwrap().unwrap();
        }
    }
}

impl World {
    async fn new(seed: u64) -> Self {
        let clock = Arc::new(PausedClock(Instant::now()));
        let log = MemoryLog::with_clock(seed, Arc::<PausedClock>::clone(&clock));
        let topics = TopicsConfig { partitions: PARTITIONS, ..TopicsConfig::default() };
        for spec in topics.specs() {
            log.ensure_topic(&spec).await.unwrap();
        }
        let config = Config {
            remote_write_url: vec!["http://receiver".into()],
            start_age: Duration::from_secs(600),
            ..Config::default()
        };
        Self {
            clock,
            log,
            store: FaultyStore::new(seed, Faults::NONE),
            receiver: FakeReceiver::new(Protocol::V2),
            topics,
            config,
            multi_tenancy: false,
            limits: Limits::default(),
            memory: Governor::unlimited(),
            metrics: Metrics::default(),
            readiness: Readiness::default(),
            sent: BTreeMap::new(),
            next_id: 0,
            lives: seed << 32,
        }
    }

    /// Changes what is counted, for processes that start from now on.
    fn set(&mut self, settings: GeneratorSettings) {
        let settings = TenantLimits { metrics_generator: Arc::new(settings), ..TenantLimits::default() };
        self.limits = Limits::new(&settings, Overrides::default());
    }

    fn generator(&mut self) -> MetricsGenerator {
        self.lives += 1;
        let dependencies = Dependencies {
            log: Arc::<MemoryLog>::clone(&self.log),
            store: Arc::new(self.store.clone()),
            store_folder: None,
            clock: Arc::<PausedClock>::clone(&self.clock),
            random: Arc::new(Random::seeded(self.lives)),
            limits: Watched::fixed(self.limits.clone()),
            memory: Arc::clone(&self.memory),
            metrics: self.metrics.clone(),
            readiness: self.readiness.check("metrics-generator"),
        };
        let target = self.config.targets(self.multi_tenancy).remove(0);
        let name = target.name.clone();
        let receiver = Arc::<FakeReceiver>::clone(&self.receiver);
        let remote_write = RemoteWrite::with_receiver(target, receiver, &self.metrics.remote_write);
        let receivers = vec![NamedReceiver { name, remote_write }];
        MetricsGenerator::with_receivers(self.config.clone(), self.topics.clone(), receivers, dependencies)
    }

    fn start(&mut self) -> Process {
        let (generator, shutdown) = (self.generator(), CancellationToken::new());
        let mut tasks = JoinSet::new();
        tasks.spawn(generator.run(shutdown.clone()));
        Process { tasks, shutdown }
    }

    async fn append(&self, partition: u64, value: Vec<u8>) {
        let partition = Partition(u32::try_from(partition).unwrap() % self.topics.partitions);
        let record = NewRecord { partition, key: None, headers: vec![], value: value.into() };
        self.log.append(&self.topics.spans, vec![record]).await.unwrap();
    }

    /// Sends a call: the span of a client and that of the server. Now and then a span is sent twice.
    async fn send(&mut self) {
        self.next_id += 1;
        let id = self.next_id;
        let name = ["get", "put", "list"][usize::try_from(id % 3).unwrap()];
        let ids = |span_id: u64, parent: &[u8], kind| Span {
            trace_id: [id.to_be_bytes(), id.to_be_bytes()].concat(),
            span_id: span_id.to_be_bytes().to_vec(),
            parent_span_id: parent.to_vec(),
            kind,
            ..span(1, name, id % 700)
        };
        let client = ids(2 * id, &[], 3);
        let server = ids(2 * id + 1, &client.span_id, 2);
        self.sent.entry(name).or_default().push(self.clock.now());
        if id.is_multiple_of(5) {
            self.log.handle().duplicate_next_append();
        }
        self.append(id, record(&[("service.name", "web")], vec![client])).await;
        self.append(id, record(&[("service.name", "shop")], vec![server])).await;
    }

    /// Sends for some time.
    async fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.send().await;
            sleep(Duration::from_secs(1)).await;
        }
    }

    /// Waits until everything is counted.
    async fn catch_up(&mut self) {
        sleep(Duration::from_secs(120)).await;
    }

    /// Compares the increase of all series with what was sent.
    fn assert_exact(&self, context: &str) {
        let count = |name: &str, labels: &[(&str, &str)]| self.receiver.increase(name, labels);
        for (name, sent) in &self.sent {
            let expected = sent.len() as f64;
            for service in ["web", "shop"] {
                let labels = [("span_name", *name), ("service", service)];
                assert_eq!(count(CALLS, &labels), expected, "{context}: {labels:?}");
                let latency = count("traces_spanmetrics_latency_count", &labels);
                assert_eq!(latency, expected, "{context}: latency of {labels:?}");
            }
        }
        let calls: usize = self.sent.values().map(Vec::len).sum();
        let edges = count("traces_service_graph_request_total", &[("client", "web"), ("server", "shop")]);
        assert_eq!(edges, calls as f64, "{context}: edges");
    }

    /// Compares each sample with what was sent before its time. For one slot, whose series never end.
    fn assert_on_time(&self, context: &str) {
        for (name, sent) in &self.sent {
            let mut found = self.receiver.series(CALLS, &[("span_name", name), ("service", "shop")]);
            assert_eq!(found.len(), 1, "{context}");
            let samples = found.remove(0).1;
            let ticks: Vec<_> = samples.iter().filter(|sample| sample.at % 15_000 == 0).collect();
            assert!(
                ticks.windows(2).all(|pair| pair[1].at == pair[0].at + 15_000),
                "{context}: a tick is missing"
            );
            for sample in ticks {
                let at = UnixNanos(u64::try_from(sample.at).unwrap() * 1_000_000);
                let before = sent.iter().filter(|&&time| time < at).count() as f64;
                assert_eq!(sample.value, StoredValue::Number(before), "{context}: {name} at {}", sample.at);
            }
        }
        let refused = self.metrics.remote_write.of("receiver").refused_samples.get();
        assert_eq!(refused, 0, "{context}: samples were refused");
    }
}

#[tokio::test(start_paused = true)]
async fn a_span_that_is_resent_within_ten_minutes_counts_once_despite_a_restart() {
    let mut world = World::new(43).await;
    let request = record(&[("service.name", "shop")], vec![span(1, "get", 10)]);
    let process = world.start();
    world.append(0, request.clone()).await;
    sleep(Duration::from_secs(599)).await;
    drop(process);

    let _process = world.start();
    world.append(0, request).await;
    world.catch_up().await;
    assert_eq!(world.receiver.increase(CALLS, &[]), 1.0);
}

#[tokio::test(start_paused = true)]
async fn all_spans_count_once_and_in_time() {
    let mut world = World::new(1).await;
    world.pass(100).await;
    let process = world.start();
    world.pass(400).await;
    world.catch_up().await;
    world.assert_exact("undisturbed");
    world.assert_on_time("undisturbed");
    process.stop().await;
}

#[tokio::test(start_paused = true)]
async fn kills_and_faults_of_the_store_change_nothing() {
    for seed in 0..8 {
        let mut world = World::new(seed).await;
        world.store.set_faults(Faults::ROUGH);
        for life in 0..12 {
            let process = world.start();
            world.pass(3 + (seed * 17 + life * 29) % 70).await;
            if life % 4 == 0 {
                process.stop().await;
            } else {
                drop(process);
            }
            world.pass(life % 3 * 10).await;
        }
        world.store.heal().await;
        let _process = world.start();
        world.catch_up().await;
        world.assert_exact(&format!("seed {seed}"));
        world.assert_on_time(&format!("seed {seed}"));
    }
}

#[tokio::test(start_paused = true)]
async fn two_processes_that_both_run_the_slot_change_nothing() {
    for seed in 0..4 {
        let mut world = World::new(seed).await;
        let mut zombies = JoinSet::new();
        for _ in 0..2 {
            let shared = world.generator().shared;
            zombies.spawn(async move { shared.run_slot(0, 0).await });
        }
        world.store.set_faults(Faults { slow: 0.5, slow_max: Duration::from_secs(3), ..Faults::NONE });
        world.pass(600).await;
        world.store.heal().await;
        zombies.shutdown().await;
        let _process = world.start();
        world.catch_up().await;
        world.assert_exact(&format!("seed {seed}"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_receiver_that_is_down_gets_everything_later() {
    let mut world = World::new(3).await;
    let process = world.start();
    world.pass(100).await;
    world.receiver.set_down(true);
    world.pass(300).await;
    // Also if the process is killed meanwhile.
    drop(process);
    let _process = world.start();
    world.pass(2 * 60 * 60).await;
    world.receiver.set_down(false);
    world.catch_up().await;
    world.assert_exact("after the outage");
    world.assert_on_time("after the outage");
}

#[tokio::test(start_paused = true)]
async fn a_receiver_that_stays_down_does_not_fill_the_log() {
    let mut world = World::new(10).await;
    world.topics.retention = Duration::from_secs(60 * 60);
    let _process = world.start();
    world.pass(60).await;
    world.receiver.set_down(true);
    let committed = |world: &World| {
        world.log.handle().committed(&world.topics.spans, &world.config.group, Partition(0)).unwrap()
    };
    world.pass(50 * 60).await;
    assert!(committed(&world) < Offset(60), "the spans may still be wanted");
    world.pass(100 * 60).await;
    assert!(committed(&world) > Offset(1000));
}

#[tokio::test(start_paused = true)]
async fn missed_ticks_are_made_up_for() {
    let mut world = World::new(4).await;
    let process = world.start();
    world.pass(50).await;
    process.stop().await;
    world.pass(900).await;
    let _process = world.start();
    world.catch_up().await;
    world.assert_exact("after the lag");
    world.assert_on_time("after the lag");
}

#[tokio::test(start_paused = true)]
async fn slots_move_between_processes_and_change_in_number() {
    let mut world = World::new(5).await;
    for slots in [2, 1, 2, 4, 1, 3] {
        world.config.slots = slots;
        let mut one = world.start();
        let other = world.start();
        world.pass(70).await;
        drop(one);
        world.pass(40).await;
        one = world.start();
        world.pass(70).await;
        one.stop().await;
        world.pass(20).await;
        other.stop().await;
    }
    let _process = world.start();
    world.catch_up().await;
    world.assert_exact("in the end");
    let slot = |number| world.receiver.series(CALLS, &[("__metrics_gen_instance", number)]).len();
    assert_eq!(["slot-0", "slot-2", "slot-3"].map(|number| slot(number) > 0), [true; 3]);
}

#[tokio::test(start_paused = true)]
async fn changed_settings_hold_from_a_tick_on_and_again_after_a_kill() {
    let mut world = World::new(6).await;
    let process = world.start();
    world.pass(100).await;
    drop(process);
    // Dimensions would begin new series; this does not concern the counters.
    world.set(GeneratorSettings { max_active_entities: 500, ..GeneratorSettings::default() });
    for _ in 0..3 {
        let _process = world.start();
        world.pass(100).await;
    }
    let _process = world.start();
    world.catch_up().await;
    world.assert_exact("other limits");
    world.assert_on_time("other limits");
}

#[tokio::test(start_paused = true)]
async fn what_a_restart_reads_stays_in_the_log() {
    let mut world = World::new(7).await;
    let process = world.start();
    world.pass(1500).await;
    for partition in (0..PARTITIONS).map(Partition) {
        let (topic, handle) = (&world.topics.spans, world.log.handle());
        let committed = handle.committed(topic, &world.config.group, partition).unwrap();
        assert!(committed.0 > 0, "the embedded log can delete something");
        handle.truncate(topic, partition, committed);
    }
    drop(process);
    let _process = world.start();
    world.catch_up().await;
    assert_eq!(world.metrics.lost_records.get(), 0);
    world.assert_exact("after the start of the log was deleted");
}

#[tokio::test(start_paused = true)]
async fn records_that_cannot_be_read_are_left_out() {
    let mut world = World::new(8).await;
    let _process = world.start();
    let empty = TracesData::default().encode_to_vec();
    for value in [&b"nonsense"[..], &empty] {
        let headers = vec![("x-scope-orgid".to_owned(), b"no/tenant".as_slice().into())];
        for headers in [headers, vec![]] {
            let value = value.to_vec().into();
            let record = NewRecord { partition: Partition(0), key: None, headers, value };
            world.log.append(&world.topics.spans, vec![record]).await.unwrap();
        }
    }
    world.pass(30).await;
    world.catch_up().await;
    world.assert_exact("with nonsense between them");
}

#[tokio::test(start_paused = true)]
async fn short_of_memory_new_series_are_counted_together() {
    let mut world = World::new(21).await;
    let process = world.start();
    world.pass(100).await;
    let used = world.memory.used(Part::Series);
    assert!(used > 0);
    drop(process);
    // What there is goes on, also after a kill.
    world.memory = Governor::new(Shares::exact(used, &[(Part::Series, used / 2, used / 2)]));
    let process = world.start();
    world.pass(100).await;
    let value = record(&[("service.name", "new")], vec![span(1, "get", 10)]);
    world.append(0, value).await;
    world.pass(60).await;
    drop(process);
    let _process = world.start();
    world.catch_up().await;
    world.assert_exact("short of memory");
    assert_eq!(world.receiver.increase(CALLS, &[("service", "new")]), 0.0);
    assert_eq!(world.receiver.increase(CALLS, &[("metric_overflow", "true")]), 1.0);
}

/// All series that the traces of the shop lead to. Limits are low enough to be reached.
async fn series_of_the_shop(with_kills: bool) -> Vec<(Labels, Vec<Stored>)> {
    let mut world = World::new(9).await;
    let mut settings = GeneratorSettings {
        processors: [Processor::SpanMetrics, Processor::ServiceGraphs, Processor::HostInfo].into(),
        max_active_entities: 60,
        max_cardinality_per_label: 12,
        generate_native_histograms: HistogramKind::Both,
        span_name_sanitization: SpanNameSanitization::Enabled,
        ..GeneratorSettings::default()
    };
    settings.processor.span_metrics.enable_target_info = true;
    settings.processor.service_graphs.enable_messaging_system_latency_histogram = true;
    world.set(settings);
    let mut shop = Shop::new(Options { start: START.0, ..Options::default() });
    let mut process = world.start();
    for second in 1..=700 {
        world.append(second, shop.next_trace().encode_to_vec()).await;
        sleep(Duration::from_secs(1)).await;
        if with_kills && second % 67 == 0 {
            drop(process);
            process = world.start();
        }
    }
    world.catch_up().await;
    drop(process);
    let names = [
        "traces_spanmetrics_calls_total",
        "traces_spanmetrics_size_total",
        "traces_spanmetrics_latency",
        "traces_service_graph_request_total",
        "traces_service_graph_request_failed_total",
        "traces_service_graph_request_server_seconds",
        "traces_service_graph_request_client_seconds",
        "traces_service_graph_request_messaging_system_seconds",
        "traces_target_info",
        "traces_host_info",
    ];
    let suffixes = ["", "_bucket", "_sum", "_count"];
    let names = names.iter().flat_map(|name| suffixes.map(|suffix| format!("{name}{suffix}")));
    names.flat_map(|name| world.receiver.series(&name, &[])).collect()
}

#[tokio::test(start_paused = true)]
async fn a_process_that_is_killed_writes_the_same_bits() {
    let (calm, killed) = (series_of_the_shop(false).await, series_of_the_shop(true).await);
    assert!(calm.len() > 100, "{} series", calm.len());
    assert_eq!(calm.len(), killed.len());
    for (calm, killed) in calm.iter().zip(&killed) {
        assert_eq!(calm, killed);
    }
}
