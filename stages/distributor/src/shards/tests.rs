//! Several distributors on a log in memory, in paused time.

use std::sync::Arc;
use std::time::Duration;

use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span, TracesData};
use prost::Message;
use tokio::sync::watch;
use tokio::task::JoinSet;
use vivace_doubles::log::{Faults, MemoryLog};
use vivace_log::{Log, NewRecord, TopicsConfig};
use vivace_model::{Clock, ManualClock, Partition, UnixNanos};
use vivace_runtime::LogThrottle;

use super::Agreement;
use super::placement::time_of;
use super::schedule::LEASE;
use super::timeline::SPAN_AGE_MAX;
use crate::metrics::Metrics;

const PARTITIONS: u32 = 32;
const SECOND: Duration = Duration::from_secs(1);
/// The `shard_size` of all partitions.
const ALL: u32 = 0;

struct Cluster {
    log: Arc<MemoryLog>,
    clock: Arc<ManualClock>,
    topics: TopicsConfig,
    /// Each runs until it is dropped.
    distributors: Vec<(Arc<Agreement>, JoinSet<()>)>,
}

impl Cluster {
    async fn new(distributors: usize) -> Self {
        let clock = Arc::new(ManualClock::new(UnixNanos::from_secs(1_800_000_000)));
        let log = MemoryLog::with_clock(1, Arc::<ManualClock>::clone(&clock));
        let topics = TopicsConfig { partitions: PARTITIONS, ..TopicsConfig::default() };
        for spec in topics.specs() {
            log.ensure_topic(&spec).await.unwrap();
        }
        let mut cluster = Self { log, clock, topics, distributors: Vec::new() };
        for _ in 0..distributors {
            cluster.start().await;
        }
        cluster
    }

    async fn start(&mut self) {
        let agreement = Arc::new(Agreement {
            shards: Arc::default(),
            log: Arc::<MemoryLog>::clone(&self.log),
            spans_topic: self.topics.spans.clone(),
            usage_topic: self.topics.usage.clone(),
            partitions: watch::channel(PARTITIONS).1,
            clock: Arc::<ManualClock>::clone(&self.clock),
            metrics: Metrics::default(),
            warnings: LogThrottle::every_hour(),
        });
        agreement.join().await;
        let (mut task, running) = (JoinSet::new(), Arc::clone(&agreement));
        task.spawn(async move { running.run_during(std::future::pending()).await });
        self.distributors.push((agreement, task));
    }

    /// Appends records that nobody has counted.
    async fn write(&self, records: usize) {
        let record =
            NewRecord { partition: Partition(3), key: None, headers: Vec::new(), value: "spans".into() };
        self.log.append(&self.topics.spans, vec![record; records]).await.unwrap();
    }

    /// The tenant `shop` sends this many bytes per second to each distributor. They must agree all the time.
    async fn send(&self, bytes: u64, seconds: u32) -> u32 {
        for _ in 0..seconds {
            for (agreement, _) in &self.distributors {
                self.write(1).await;
                agreement.metrics.records_appended.inc();
                agreement.shards.count(&"shop".parse().unwrap(), bytes);
            }
            self.clock.advance(SECOND);
            tokio::time::sleep(SECOND).await;
            self.size("shop", self.clock.now());
        }
        self.size("shop", self.clock.now())
    }

    /// The `shard_size` that all distributors give a request whose span ends at this time.
    fn size(&self, tenant: &str, end: UnixNanos) -> u32 {
        let spans = vec![Span { end_time_unix_nano: end.0, ..Span::default() }];
        let scope_spans = vec![ScopeSpans::default(), ScopeSpans { spans, ..ScopeSpans::default() }];
        let resource_spans = vec![ResourceSpans { scope_spans, ..ResourceSpans::default() }];
        let (request, tenant) = (TracesData { resource_spans }.encode_to_vec(), tenant.parse().unwrap());
        let sharding = |agreement: &Agreement| {
            let time = time_of(&request, self.clock.now());
            vivace_model::Sharding::new(PARTITIONS, agreement.shards.size(&tenant, time))
        };
        let sizes: Vec<_> =
            self.distributors.iter().map(|(agreement, _)| sharding(agreement).shard_size).collect();
        assert!(sizes.iter().all(|size| *size == sizes[0]), "distributors disagree: {sizes:?}");
        sizes[0]
    }
}

#[tokio::test(start_paused = true)]
async fn a_shard_follows_the_rate_at_all_distributors_together() {
    let cluster = Cluster::new(3).await;
    assert_eq!(cluster.send(600_000, 120).await, 1);
    assert_eq!(cluster.send(1_500_000, 15).await, 16);
    assert_eq!(cluster.send(100_000_000, 12).await, ALL);
    assert_eq!(cluster.size("other", cluster.clock.now()), 1);
    assert_eq!(cluster.send(1000, 300).await, ALL);
    cluster.clock.advance(LEASE);
    assert_eq!(cluster.send(1000, 1).await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_retry_after_a_change_goes_where_the_request_went() {
    let cluster = Cluster::new(2).await;
    let first_sent = cluster.clock.now();
    assert_eq!(cluster.send(10_000_000, 15).await, 16);
    cluster.clock.advance(vivace_model::RESEND_WINDOW);
    assert_eq!(cluster.size("shop", first_sent), 1);
    assert_eq!(
        cluster.size("shop", first_sent.before(SPAN_AGE_MAX)),
        16,
        "old spans must not overload a partition"
    );
}

#[tokio::test(start_paused = true)]
async fn crashes_and_restarts_change_no_shard() {
    let mut cluster = Cluster::new(2).await;
    cluster.send(10_000_000, 15).await;
    for _ in 0..3 {
        cluster.write(100).await;
        cluster.distributors.remove(0);
        cluster.start().await;
        assert_eq!(cluster.send(1000, 20).await, 16);
    }
    cluster.distributors.clear();
    cluster.start().await;
    assert_eq!(["shop", "other"].map(|tenant| cluster.size(tenant, cluster.clock.now())), [16, 1]);
}

#[tokio::test(start_paused = true)]
async fn on_a_used_topic_shards_wait_until_the_unreported_writer_is_gone() {
    let mut cluster = Cluster::new(0).await;
    cluster.write(1).await;
    cluster.start().await;
    for _ in 0..4 {
        for _ in 0..60 {
            cluster.write(1).await;
            assert_eq!(cluster.send(1000, 1).await, ALL);
        }
        cluster.clock.advance(LEASE / 2);
    }
    assert_eq!(cluster.send(1000, 30).await, ALL);
    cluster.clock.advance(LEASE);
    assert_eq!(cluster.send(1000, 1).await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_writer_that_does_not_report_suspends_the_shards() {
    let cluster = Cluster::new(2).await;
    assert_eq!(cluster.send(1000, 30).await, 1);
    for _ in 0..40 {
        cluster.write(16).await;
        cluster.send(1000, 1).await;
    }
    assert_eq!(cluster.send(1000, 1).await, ALL);
    assert_eq!(cluster.distributors[0].0.metrics.shards_suspended.get(), 1);
}

#[tokio::test(start_paused = true)]
async fn only_a_long_outage_of_the_usage_topic_suspends_shards() {
    let cluster = Cluster::new(2).await;
    for (outage, size) in [(40, 1), (120, ALL)] {
        assert_eq!(cluster.send(1000, 30).await, 1);
        cluster.log.handle().set_faults(Faults { read_failed: 1.0, ..Faults::default() });
        assert_eq!(cluster.send(1000, outage).await, size);
        cluster.log.handle().set_faults(Faults::default());
    }
}
