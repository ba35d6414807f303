//! The driver by which a stage takes part in a consumer group.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use vivace_doubles::log::{MemoryHandle, MemoryLog};
use vivace_log::{
    Assignment, Commits, GroupOptions, GroupWork, GroupWorkers, Log, LogError, Retention, SharedLog,
    StopSignal, TopicSpec,
};
use vivace_model::{Offset, Partition, Random};

const TOPIC: &str = "t";
const GROUP: &str = "g";
const DRAIN_MAX: Duration = Duration::from_secs(20);
/// The driver's first pause before it restarts a worker that has panicked.
const RESTART_PAUSE: Duration = Duration::from_secs(5);
/// How long the driver waits at shutdown for workers that are stuck.
const STUCK_AFTER: Duration = Duration::from_secs(5);

/// A stage that notes what happens to it.
#[derive(Debug, Default)]
struct Stage {
    commits: Commits,
    joined: AtomicBool,
    /// Workers that run now, by partition.
    running: Mutex<BTreeMap<Partition, usize>>,
    /// Partitions whose next worker panics.
    panicking: Mutex<BTreeSet<Partition>>,
    /// Workers do not finish at shutdown.
    stubborn: AtomicBool,
    stuck: AtomicBool,
    left: Mutex<Vec<Partition>>,
}

/// Counts a worker until it is dropped.
struct Running(Arc<Stage>, Partition);

impl Running {
    fn new(stage: &Arc<Stage>, partition: Partition) -> Self {
        *stage.running.lock().entry(partition).or_default() += 1;
        Self(Arc::clone(stage), partition)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let mut running = self.0.running.lock();
        let workers = running.get_mut(&self.1).expect("it was counted");
        *workers -= 1;
        if *workers == 0 {
            running.remove(&self.1);
        }
    }
}

#[async_trait]
impl GroupWork for Stage {
    async fn work(self: Arc<Self>, partition: Partition, stop: StopSignal) {
        let _running = Running::new(&self, partition);
        assert!(!self.panicking.lock().remove(&partition), "the test wants a panic");
        stop.finish.cancelled().await;
        if stop.lost.is_cancelled() {
            return;
        }
        if self.stubborn.load(Ordering::Relaxed) {
            stop.lost.cancelled().await;
        }
        self.commits.note(partition, Offset(7));
    }

    fn commits(&self) -> &Commits {
        &self.commits
    }

    fn joined(&self, joined: bool) {
        self.joined.store(joined, Ordering::Relaxed);
    }

    fn lost(&self, _: Partition) {}

    fn is_stuck(&self, workers: usize) -> bool {
        assert_eq!(workers, 2);
        self.stuck.load(Ordering::Relaxed)
    }

    async fn leaving(&self, partitions: &[Partition]) {
        self.left.lock().extend(partitions);
    }
}

/// A group that runs on a topic of two partitions.
struct Fixture {
    log: Arc<MemoryLog>,
    stage: Arc<Stage>,
    partitions: Gauge,
    panics: Counter,
    shutdown: CancellationToken,
    running: JoinSet<Result<(), LogError>>,
}

impl Fixture {
    async fn start() -> Self {
        let log = MemoryLog::new(1);
        let retention = Retention::Time(Duration::from_secs(1));
        let spec = TopicSpec { name: TOPIC.into(), partitions: 2, replication: Some(1), retention };
        log.ensure_topic(&spec).await.unwrap();
        let (stage, shutdown) = (Arc::<Stage>::default(), CancellationToken::new());
        let (partitions, panics) = (Gauge::default(), Counter::default());
        let options = GroupOptions {
            topic: TOPIC.into(),
            group: GROUP.into(),
            drain_max: DRAIN_MAX,
            random: Arc::new(Random::seeded(1)),
            partitions: partitions.clone(),
            panics: panics.clone(),
        };
        let (shared, work): (SharedLog, Arc<dyn GroupWork>) =
            (Arc::<MemoryLog>::clone(&log), Arc::<Stage>::clone(&stage));
        let mut running = JoinSet::new();
        running.spawn(GroupWorkers::new(shared, options, work).run(shutdown.clone()));
        let fixture = Self { log, stage, partitions, panics, shutdown, running };
        fixture.until_running(&[0, 1]).await;
        fixture
    }

    fn handle(&self) -> MemoryHandle {
        self.log.handle()
    }

    async fn until_running(&self, partitions: &[u32]) {
        let expected: Vec<_> = partitions.iter().copied().map(Partition).collect();
        let reached = async {
            while self.stage.running.lock().keys().copied().collect::<Vec<_>>() != expected {
                sleep(Duration::from_millis(10)).await;
            }
        };
        timeout(Duration::from_secs(60), reached).await.expect("workers follow the assignment");
        assert_eq!(self.partitions.get(), i64::try_from(expected.len()).unwrap());
    }

    async fn until_panicked(&self) {
        while self.panics.get() == 0 {
            sleep(Duration::from_millis(10)).await;
        }
    }

    fn committed(&self) -> [Option<Offset>; 2] {
        [0, 1].map(|partition| self.handle().committed(TOPIC, GROUP, Partition(partition)))
    }

    /// Stops the group, and returns how long that took.
    async fn stop(&mut self) -> Duration {
        let started = Instant::now();
        self.shutdown.cancel();
        self.running.join_next().await.unwrap().unwrap().unwrap();
        assert!(self.stage.running.lock().is_empty() && !self.stage.joined.load(Ordering::Relaxed));
        assert_eq!(self.partitions.get(), 0);
        started.elapsed()
    }
}

#[tokio::test(start_paused = true)]
async fn workers_follow_the_assignment() {
    let mut fixture = Fixture::start().await;
    assert!(fixture.stage.joined.load(Ordering::Relaxed));
    let mut other = fixture.log.join(TOPIC, GROUP).await.unwrap();
    assert_eq!(other.next().await.unwrap(), Assignment::Gained(vec![Partition(1)]));
    fixture.until_running(&[0]).await;
    fixture.stage.commits.note(Partition(1), Offset(3));
    sleep(Duration::from_secs(1)).await;
    assert_eq!(fixture.committed(), [None, None], "nothing of a lost partition is committed");
    other.leave().await;
    fixture.until_running(&[0, 1]).await;
    fixture.stage.commits.note(Partition(1), Offset(4));
    sleep(Duration::from_secs(1)).await;
    assert_eq!(fixture.committed(), [None, Some(Offset(4))]);
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn what_workers_finish_at_shutdown_is_committed() {
    let mut fixture = Fixture::start().await;
    assert!(fixture.stop().await < Duration::from_secs(1));
    assert_eq!(fixture.committed(), [Some(Offset(7)), Some(Offset(7))]);
    assert_eq!(*fixture.stage.left.lock(), [Partition(0), Partition(1)]);
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_does_not_wait_forever() {
    for stuck in [false, true] {
        let mut fixture = Fixture::start().await;
        fixture.stage.stubborn.store(true, Ordering::Relaxed);
        fixture.stage.stuck.store(stuck, Ordering::Relaxed);
        let expected = if stuck { STUCK_AFTER } else { DRAIN_MAX };
        let took = fixture.stop().await;
        assert!(took >= expected && took < expected + Duration::from_secs(1), "{took:?}");
        assert_eq!(fixture.committed(), [None, None]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_panics_is_started_again() {
    let mut fixture = Fixture::start().await;
    fixture.stage.panicking.lock().insert(Partition(1));
    fixture.handle().rebalance(TOPIC, GROUP);
    fixture.until_panicked().await;
    assert_eq!(fixture.stage.running.lock().keys().copied().collect::<Vec<_>>(), [Partition(0)]);
    let panicked = Instant::now();
    fixture.until_running(&[0, 1]).await;
    assert!(panicked.elapsed() >= RESTART_PAUSE / 2);
    assert_eq!(fixture.panics.get(), 1);
    fixture.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_member_whose_place_is_taken_ends() {
    let mut fixture = Fixture::start().await;
    assert!(fixture.handle().fence_member(TOPIC, GROUP, 0));
    let ended = fixture.running.join_next().await.unwrap().unwrap();
    assert!(matches!(ended, Err(LogError::Fenced(_))), "{ended:?}");
    assert_eq!(fixture.partitions.get(), 0);
    sleep(Duration::from_millis(1)).await;
    assert!(fixture.stage.running.lock().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_worker_that_keeps_panicking_is_started_less_and_less_often() {
    let fixture = Fixture::start().await;
    fixture.handle().rebalance(TOPIC, GROUP);
    for _ in 0..200 {
        fixture.stage.panicking.lock().insert(Partition(1));
        sleep(Duration::from_secs(1)).await;
    }
    assert_eq!(fixture.panics.get(), 7, "after 0, 5, 15, 35, 75, 135 and 195 s");
}
