//! Distributors that learn of another shard size at different times, on a log in memory and in paused time.

use std::sync::Arc;

use tokio::task::JoinSet;
use vivace_doubles::log::MemoryLog;
use vivace_log::{Log, TopicsConfig};
use vivace_model::{Limits, ManualClock, Overrides, TenantId, TenantLimits};
use vivace_runtime::Watched;

use super::*;
use crate::{Config, Metrics};

const SECOND: Duration = Duration::from_secs(1);
const BEGIN: u64 = 1_800_000_000;

struct Cluster {
    log: Arc<MemoryLog>,
    clock: Arc<ManualClock>,
}

/// A distributor, which runs until it is dropped.
struct Pod {
    intake: Arc<Intake>,
    _task: JoinSet<Infallible>,
}

fn limits(shard_size: u32) -> Limits {
    let settings = TenantLimits { shard_size, automatic_shard: false, ..TenantLimits::default() };
    Limits::new(&settings, Overrides::default())
}

impl Cluster {
    async fn new() -> Self {
        let clock = Arc::new(ManualClock::new(UnixNanos::from_secs(BEGIN)));
        let log = MemoryLog::with_clock(1, Arc::<ManualClock>::clone(&clock));
        for spec in TopicsConfig::default().specs() {
            log.ensure_topic(&spec).await.unwrap();
        }
        Self { log, clock }
    }

    /// Starts one that has had spans, so that it repeats its history.
    async fn start(&self, shard_size: u32) -> Pod {
        let topics = TopicsConfig::default();
        let log = Arc::<MemoryLog>::clone(&self.log);
        let mut intake = Intake::new(Config::default(), log, topics.spans, 8, Metrics::default());
        intake.clock = Arc::<ManualClock>::clone(&self.clock);
        intake.limits = Watched::fixed(limits(shard_size));
        intake.metrics.records_appended.inc();
        let topic = LayoutTopic { name: topics.usage, is_shared: true };
        inherit_layouts(&intake, &topic).await;
        intake.layout_history(intake.clock.now());

        let intake = Arc::new(intake);
        let running = Arc::clone(&intake);
        let mut task = JoinSet::new();
        task.spawn(async move { follow_layouts(&running, Some(&topic)).await });
        Pod { intake, _task: task }
    }

    async fn wait(&self, seconds: u32) {
        for _ in 0..seconds {
            self.clock.advance(SECOND);
            sleep(SECOND).await;
        }
    }
}

impl Pod {
    fn reload(&self, shard_size: u32) {
        self.intake.limits.update(|_| limits(shard_size));
        self.intake.layout_history(self.intake.clock.now());
    }

    /// Each shard size that it gives spans, with the second from which on it does.
    fn sizes(&self) -> Vec<(u64, u32)> {
        let history = self.intake.layout_history(self.intake.clock.now());
        let size_at = |second| history.shard_size(&TenantId::default(), UnixNanos::from_secs(BEGIN + second));

        let mut sizes: Vec<_> = (0..1000).map(|second| (second, size_at(second).unwrap())).collect();
        sizes.dedup_by_key(|(_, size)| *size);
        sizes
    }
}

#[tokio::test(start_paused = true)]
async fn all_distributors_change_a_shard_at_the_time_that_the_first_has_chosen() {
    let cluster = Cluster::new().await;
    let first = cluster.start(2).await;
    let second = cluster.start(2).await;
    cluster.wait(10).await;

    first.reload(4);
    cluster.wait(30).await;
    let started = cluster.start(4).await;
    cluster.wait(30).await;
    second.reload(4);
    cluster.wait(5).await;

    for pod in [first, second, started] {
        assert_eq!(pod.sizes(), [(0, 2), (130, 4)]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_rollout_waits_for_the_old_pods_and_keeps_its_time_whichever_pod_restarts() {
    let cluster = Cluster::new().await;
    let _old = cluster.start(2).await;
    cluster.wait(10).await;

    for (shard_size, expected) in [(4, &[(0, 2), (130, 4)][..]), (2, &[(0, 2)]), (4, &[(0, 2), (130, 4)])] {
        let pod = cluster.start(shard_size).await;
        cluster.wait(12).await;
        assert_eq!(pod.sizes(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn an_aborted_rollout_changes_nothing_for_later_pods() {
    let cluster = Cluster::new().await;
    let _old = cluster.start(2).await;
    cluster.wait(10).await;
    let canary = cluster.start(4).await;
    cluster.wait(2).await;
    drop(canary);
    cluster.wait(188).await;

    assert_eq!(cluster.start(2).await.sizes(), [(0, 2)]);
    assert_eq!(cluster.start(4).await.sizes(), [(0, 2), (320, 4)]);
}

#[tokio::test(start_paused = true)]
async fn a_distributor_that_starts_alone_uses_its_settings_at_once() {
    let cluster = Cluster::new().await;
    let old = cluster.start(2).await;
    cluster.wait(10).await;
    drop(old);
    cluster.wait(50).await;

    assert_eq!(cluster.start(4).await.sizes(), [(0, 2), (60, 4)]);
}

#[tokio::test(start_paused = true)]
async fn an_edit_that_is_replaced_in_time_never_applies() {
    for (last_size, expected) in [(8, &[(0, 2), (130, 8)][..]), (2, &[(0, 2)])] {
        let cluster = Cluster::new().await;
        let quick = cluster.start(2).await;
        let slow = cluster.start(2).await;
        for (pod, shard_size) in [(&quick, 4), (&quick, last_size), (&slow, last_size)] {
            pod.reload(shard_size);
            cluster.wait(10).await;
        }

        assert_eq!([quick.sizes(), slow.sizes()], [expected, expected]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_distributor_that_learns_too_late_moves_none_of_its_own_requests() {
    let cluster = Cluster::new().await;
    let first = cluster.start(2).await;
    let late = cluster.start(2).await;
    first.reload(4);
    cluster.wait(200).await;

    late.reload(4);
    cluster.wait(5).await;
    assert_eq!(late.sizes(), [(0, 2), (320, 4)]);
}
