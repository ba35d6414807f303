//! Takes part in a consumer group: runs one worker for each partition that is assigned to this process.
//! `join -> partitions gained -> work -> commit -> partitions lost -> ... -> finish -> commit -> leave`.
//! Owns: the workers, their panics, commits, joining again, and the order of shutting down.
//! Does not own: what a worker does, and where it starts ([`GroupWork`]).
//! Guarantee: a worker is asked to stop as soon as its partition is lost, and nothing is committed for that partition
//! any more. A panic ends one worker, which is started again. No worker outlives [`GroupWorkers::run`].

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use backon::BackoffBuilder;
use parking_lot::Mutex;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use tokio::sync::Notify;
use tokio::task::{Id, JoinError, JoinSet};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{debug, error, info, warn};
use vivace_model::{ErrorKind, Offset, Partition, Random, backoff, causes};

use crate::{Assignment, LogError, Membership, SharedLog};

/// First wait between two attempts to join.
const JOIN_WAIT_MIN: Duration = Duration::from_millis(100);
/// Longest wait between two attempts to join.
const JOIN_WAIT_MAX: Duration = Duration::from_secs(10);
/// How long one commit may take.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long leaving the group may take.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(3);
/// Delay before a worker that panicked is started again. It doubles with each panic in a row.
const RESTART_PAUSE: Duration = Duration::from_secs(5);
const RESTART_PAUSE_MAX: Duration = Duration::from_secs(60);
/// A worker or membership that has lasted so long has recovered: its next failure is a first one.
const RECOVERED_AFTER: Duration = Duration::from_secs(60);
/// How long workers may finish before they are asked whether they are stuck, and the interval of asking again.
const STUCK_AFTER: Duration = Duration::from_secs(5);
const ASK_STUCK_EVERY: Duration = Duration::from_secs(1);

/// What a stage does as a member of a consumer group.
#[async_trait]
pub trait GroupWork: Send + Sync + fmt::Debug {
    /// Works on a partition until `stop`. It is dropped if it does not end in time.
    async fn work(self: Arc<Self>, partition: Partition, stop: StopSignal);

    /// The offsets that workers have processed.
    fn commits(&self) -> &Commits;

    /// Notes whether this process is a member of the group.
    fn joined(&self, joined: bool);

    /// Forgets a partition: it is not ours any more, or its worker panicked and is started again.
    fn lost(&self, partition: Partition);

    /// Notes that the worker of a partition has panicked, and waits for the next call of [`Self::work`].
    fn restarting(&self, _partition: Partition, _problem: String) {}

    /// Commits an offset.
    ///
    /// # Errors
    /// Those of [`Membership::commit`]. They are logged; a later commit makes up for this one.
    async fn commit(
        &self,
        membership: &dyn Membership,
        partition: Partition,
        offset: Offset,
    ) -> Result<(), LogError> {
        membership.commit(partition, offset).await
    }

    /// Whether it is useless to wait until the remaining workers finish.
    fn is_stuck(&self, _workers: usize) -> bool {
        false
    }

    /// Called at shutdown, after the work and while these partitions are still ours.
    async fn leaving(&self, _partitions: &[Partition]) {}
}

/// Tells a worker to stop.
#[derive(Clone, Debug, Default)]
pub struct StopSignal {
    /// Finish what is begun and end: the process stops, or the partition is lost.
    pub finish: CancellationToken,
    /// The partition is lost: another member works on it already.
    pub lost: CancellationToken,
}

/// How to take part in a group.
#[derive(Debug)]
pub struct GroupOptions {
    /// The topic whose partitions are shared out.
    pub topic: String,
    /// Name of the group.
    pub group: String,
    /// Longest wait at shutdown until all workers have finished.
    pub drain_max: Duration,
    /// For the jitter of retries.
    pub random: Arc<Random>,
    /// Set to the number of assigned partitions.
    pub partitions: Gauge,
    /// Counts workers that panicked.
    pub panics: Counter,
}

/// The workers of this process in a consumer group.
#[derive(Debug)]
pub struct GroupWorkers {
    log: SharedLog,
    options: GroupOptions,
    work: Arc<dyn GroupWork>,
    tasks: JoinSet<()>,
    workers: BTreeMap<Partition, Worker>,
}

#[derive(Debug)]
struct Worker {
    id: Id,
    stop: StopSignal,
    /// The delay before its work began, and the end of that delay.
    pause: Duration,
    began: Instant,
}

impl GroupWorkers {
    /// Nothing is done before [`Self::run`].
    #[must_use]
    pub fn new(log: SharedLog, options: GroupOptions, work: Arc<dyn GroupWork>) -> Self {
        Self { log, options, work, tasks: JoinSet::new(), workers: BTreeMap::new() }
    }

    /// Takes part in the group until `shutdown`; then lets the workers finish, and leaves.
    ///
    /// # Errors
    /// When the group does not let us in, or another member took our place.
    pub async fn run(mut self, shutdown: CancellationToken) -> Result<(), LogError> {
        let mut pauses = None;
        loop {
            let began = Instant::now();
            let error = match self.take_part(&shutdown).await {
                Err(error) if error.kind() == ErrorKind::Unavailable => error,
                ended => return ended,
            };
            if began.elapsed() >= RECOVERED_AFTER {
                pauses = None;
            }
            let pauses = pauses.get_or_insert_with(|| {
                warn!(
                    group = self.options.group,
                    error = causes(&error),
                    "cannot join the consumer group, retrying"
                );
                backoff::exponential(JOIN_WAIT_MIN, JOIN_WAIT_MAX).build()
            });
            tokio::select! {
                biased;
                () = shutdown.cancelled() => return Ok(()),
                () = sleep(backoff::next_jittered(pauses, &self.options.random)) => {}
            }
        }
    }

    /// Joins once, and stays until `shutdown` or until the membership is lost.
    async fn take_part(&mut self, shutdown: &CancellationToken) -> Result<(), LogError> {
        let membership = tokio::select! {
            biased;
            () = shutdown.cancelled() => return Ok(()),
            joined = self.log.join(&self.options.topic, &self.options.group) => joined?,
        };
        debug!(group = self.options.group, "joined the consumer group");
        self.work.joined(true);
        let ended = self.follow(membership, shutdown).await;
        self.work.joined(false);
        self.lose_all();
        ended
    }

    /// Works on what is assigned until `shutdown`, or until the membership is lost.
    async fn follow(
        &mut self,
        mut membership: Box<dyn Membership>,
        shutdown: &CancellationToken,
    ) -> Result<(), LogError> {
        loop {
            tokio::select! {
                biased; // stop first, then losses and gains; each branch is safe to drop
                () = shutdown.cancelled() => break,
                assignment = membership.next() => self.assign(assignment?),
                Some(ended) = self.tasks.join_next() => self.ended(&ended),
                () = self.work.commits().pending() => self.commit(&*membership).await,
            }
        }
        self.drain(membership).await;
        Ok(())
    }

    fn assign(&mut self, assignment: Assignment) {
        let group = &self.options.group;
        match assignment {
            Assignment::Gained(partitions) => {
                info!(group, ?partitions, "partitions gained");
                for partition in partitions {
                    self.start(partition, Duration::ZERO);
                }
            }
            Assignment::Lost(partitions) => {
                info!(group, ?partitions, "partitions lost");
                for partition in partitions {
                    self.lose(partition);
                }
            }
        }
    }

    fn start(&mut self, partition: Partition, pause: Duration) {
        self.lose(partition);
        let stop = StopSignal::default();
        let (finish, work) = (stop.finish.clone(), Arc::clone(&self.work).work(partition, stop.clone()));
        let task = self.tasks.spawn(async move {
            // Without a pause no timer is created.
            if pause.is_zero() || timeout(pause, finish.cancelled()).await.is_err() {
                work.await;
            }
        });
        self.workers.insert(partition, Worker { id: task.id(), stop, pause, began: Instant::now() + pause });
        self.count();
    }

    /// Stops the worker. What it has begun to write may still succeed.
    fn lose(&mut self, partition: Partition) {
        let Some(worker) = self.workers.remove(&partition) else { return };
        worker.stop.lost.cancel();
        worker.stop.finish.cancel();
        self.work.commits().forget(partition);
        self.work.lost(partition);
        self.count();
    }

    fn lose_all(&mut self) {
        while let Some((&partition, _)) = self.workers.first_key_value() {
            self.lose(partition);
        }
    }

    fn count(&self) {
        self.options.partitions.set(i64::try_from(self.workers.len()).unwrap_or(i64::MAX));
    }

    /// Workers catch panics of their work. If one panics nevertheless, it is started again.
    fn ended(&mut self, ended: &Result<(), JoinError>) {
        // Only a runtime that shuts down cancels a worker, and it would cancel a restarted one, too.
        let Some(error) = ended.as_ref().err().filter(|error| error.is_panic()) else { return };
        self.options.panics.inc();
        let found = self.workers.iter().find(|(_, worker)| worker.id == error.id());
        let Some((&partition, worker)) = found else {
            error!(group = self.options.group, %error, "the worker of a lost partition panicked");
            return;
        };
        let pause = if worker.pause.is_zero() || worker.began.elapsed() >= RECOVERED_AFTER {
            error!(group = self.options.group, %partition, %error, "the worker of a partition panicked, starting it again");
            RESTART_PAUSE
        } else {
            (worker.pause * 2).min(RESTART_PAUSE_MAX)
        };
        let finishing = worker.stop.finish.is_cancelled();
        self.lose(partition);
        if !finishing {
            self.work.restarting(partition, error.to_string());
            self.start(partition, pause);
        }
    }

    async fn commit(&self, membership: &dyn Membership) {
        for (partition, offset) in self.work.commits().take() {
            // A worker that was asked to stop may still record an offset.
            if !self.workers.contains_key(&partition) {
                continue;
            }
            match timeout(COMMIT_TIMEOUT, self.work.commit(membership, partition, offset)).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => {
                    warn!(group = self.options.group, %partition, %offset, error = causes(&error), "offset not committed");
                }
                Err(_) => {
                    warn!(group = self.options.group, %partition, %offset, "offset not committed in time");
                }
            }
        }
    }

    /// Lets the workers finish while the partitions are still ours, commits what they did, and leaves the group.
    async fn drain(&mut self, mut membership: Box<dyn Membership>) {
        let group = self.options.group.clone();
        info!(group, partitions = self.workers.len(), "finishing the work on partitions before shutdown");
        for worker in self.workers.values() {
            worker.stop.finish.cancel();
        }
        if let Err(error) = self.finish(&mut *membership).await {
            warn!(group, error = causes(&error), "lost the membership in the consumer group");
            self.lose_all();
        }
        self.commit(&*membership).await;
        let ours: Vec<_> = self.workers.keys().copied().collect();
        self.work.leaving(&ours).await;
        self.lose_all();
        if timeout(LEAVE_TIMEOUT, membership.leave()).await.is_err() {
            warn!(group, "did not leave the consumer group in time");
        }
        self.tasks.shutdown().await;
    }

    /// Waits until all workers have ended, time is up, or they are stuck.
    async fn finish(&mut self, membership: &mut dyn Membership) -> Result<(), LogError> {
        let deadline = Instant::now() + self.options.drain_max;
        let mut ask_stuck = Instant::now() + STUCK_AFTER;
        loop {
            tokio::select! {
                biased;
                () = self.work.commits().pending() => self.commit(membership).await,
                ended = self.tasks.join_next() => match ended {
                    Some(ended) => self.ended(&ended),
                    None => return Ok(()),
                },
                assignment = membership.next() => match assignment? {
                    Assignment::Lost(partitions) => partitions.into_iter().for_each(|partition| self.lose(partition)),
                    // The next member that gets these partitions works on them.
                    Assignment::Gained(_) => {}
                },
                () = sleep_until(deadline) => {
                    warn!(
                        group = self.options.group, after = ?self.options.drain_max,
                        "workers did not finish in time, what remains is left to other members"
                    );
                    return Ok(());
                }
                () = sleep_until(ask_stuck) => {
                    if self.work.is_stuck(self.tasks.len()) {
                        return Ok(());
                    }
                    ask_stuck += ASK_STUCK_EVERY;
                }
            }
        }
    }
}

/// Offsets to commit. Workers note them, the driver of the group takes them.
#[derive(Debug, Default)]
pub struct Commits {
    waiting: Mutex<BTreeMap<Partition, Offset>>,
    news: Notify,
}

impl Commits {
    /// Notes that everything below `offset` was processed.
    pub fn note(&self, partition: Partition, offset: Offset) {
        self.waiting.lock().insert(partition, offset);
        self.news.notify_one();
    }

    /// Waits until there is an offset to commit. Cancel-safe.
    async fn pending(&self) {
        self.news.notified().await;
    }

    fn take(&self) -> BTreeMap<Partition, Offset> {
        std::mem::take(&mut self.waiting.lock())
    }

    fn forget(&self, partition: Partition) {
        self.waiting.lock().remove(&partition);
    }
}
