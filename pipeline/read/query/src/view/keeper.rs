//! Keeps the View up to date.
//! Owns: when the ledger is read:
//! - at start
//! - at every notification
//! - when a querier finds the View too old
//! - regularly: rarely while notifications are read, often while they are not
//!
//! Does not own: reading it (vivace-ledger).

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use backon::{BackoffBuilder, ExponentialBuilder, Retryable};
use futures::future::{join, join_all, try_join_all};
use futures::stream::{FuturesUnordered, StreamExt};
use object_store::ObjectStore;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{debug, error, info, warn};
use vivace_ledger::{LedgerError, PartitionState, View, ViewKeeper};
use vivace_log::{LogError, Notification, Record, SharedLog};
use vivace_model::{ErrorKind, Limits, Partition, Sharding, TenantId, backoff};
use vivace_runtime::{ReadinessCheck, Watched};

use super::unrecorded_losses::UnrecordedLosses;
use crate::{Metrics, QueryError};

/// Pauses after failures in a row.
const RETRY_PAUSES: ExponentialBuilder = backoff::exponential(Duration::from_secs(1), Duration::from_secs(5));
/// How often the ledger is read while notifications cannot be read.
const FALLBACK_REFRESH: Duration = Duration::from_secs(10);
/// Bytes of one fetch of notifications.
const FETCH_BYTES: usize = 64 << 10;

/// The newest View.
#[derive(Debug)]
pub(crate) struct Views {
    keeper: ViewKeeper,
    limits: Watched<Limits>,
    /// Whether the ledger was read once.
    loaded: watch::Sender<bool>,
    /// The number of partitions of the topic.
    partitions: watch::Receiver<u32>,
    /// The numbers that it had while this process ran. Recent data may be sharded by any of them.
    partition_counts: Mutex<BTreeSet<u32>>,
    /// Partitions with a chain that cannot be read, and the error.
    refused: watch::Sender<BTreeMap<Partition, LedgerError>>,
    pub(crate) unrecorded_losses: UnrecordedLosses,
    metrics: Metrics,
}

impl Views {
    pub(crate) fn new(
        keeper: ViewKeeper,
        partitions: watch::Receiver<u32>,
        limits: Watched<Limits>,
        unrecorded_losses: UnrecordedLosses,
        metrics: Metrics,
    ) -> Self {
        Self {
            keeper,
            limits,
            loaded: watch::Sender::new(false),
            partitions,
            partition_counts: Mutex::default(),
            refused: watch::Sender::default(),
            unrecorded_losses,
            metrics,
        }
    }

    /// The refused partitions, with their changes.
    pub(crate) fn refusals(&self) -> watch::Receiver<BTreeMap<Partition, LedgerError>> {
        self.refused.subscribe()
    }

    /// Why no partition can be queried, if that is so.
    pub(crate) fn all_refused(&self) -> Option<String> {
        let refused = self.refused.borrow();
        let first_error = refused.values().next()?;

        let partition_count = *self.partitions.borrow() as usize;
        if refused.len() < partition_count {
            return None;
        }

        Some(format!("all partitions are refused: {}", ledger_problem(first_error)))
    }

    /// Adds the partitions that the topic has gained, and returns how many it has.
    fn add_new_partitions(&self) -> u32 {
        let count = *self.partitions.borrow();
        self.keeper.grow(count);
        self.partition_counts.lock().insert(count);
        count
    }

    /// Why a partition cannot be queried: its chain is damaged, too new or too large, so its blocks are unknown.
    pub(crate) fn refused(&self, partition: Partition) -> Option<LedgerError> {
        self.refused.borrow().get(&partition).cloned()
    }

    /// Name of the spans topic.
    pub(crate) fn topic(&self) -> &str {
        self.keeper.topic()
    }

    /// The store that has the ledger and the blocks.
    pub(crate) fn store(&self) -> &dyn ObjectStore {
        self.keeper.store().as_ref()
    }

    /// The newest View.
    pub(crate) fn current(&self) -> Result<View, QueryError> {
        self.add_new_partitions();

        if !*self.loaded.borrow() {
            return Err(QueryError::Starting);
        }
        Ok(self.keeper.current())
    }

    /// Refreshes a partition to its newest ledger entry.
    pub(crate) async fn refresh(&self, partition: Partition) -> Result<PartitionState, QueryError> {
        self.keeper.refresh(partition).await.map_err(|source| QueryError::Ledger { partition, source })
    }

    /// Finds out whether the log has deleted the records after the blocks of this state.
    pub(crate) async fn check_for_loss(&self, state: &PartitionState) -> Result<(), QueryError> {
        self.check_partition_for_loss(state).await?;
        if self.unrecorded_losses.after(state).is_none() {
            return Ok(());
        }

        // Retention passes many partitions at once, and a search would begin again for each of them.
        let view = self.keeper.current();
        let mut checks = Vec::new();
        for other in view.partitions() {
            if self.refused(other.partition()).is_none() {
                checks.push(self.check_partition_for_loss(other));
            }
        }
        try_join_all(checks).await?;
        Ok(())
    }

    async fn check_partition_for_loss(&self, state: &PartitionState) -> Result<(), QueryError> {
        let checked = self.unrecorded_losses.check(&self.keeper, state).await;
        checked.map_err(|source| QueryError::Ledger { partition: state.partition(), source })
    }

    /// Waits until the ledger was read once.
    pub(crate) async fn loaded(&self) {
        let mut loaded = self.loaded.subscribe();
        // The wait cannot fail, because the sender lives as long as `self`.
        drop(loaded.wait_for(|loaded| *loaded).await);
    }

    /// All current and earlier shardings of a tenant: from the recent versions of its limits, and from all blocks of
    /// the View.
    pub(crate) fn shardings(&self, view: &View, tenant: &TenantId) -> BTreeSet<Sharding> {
        let mut shardings: BTreeSet<_> =
            view.partitions().iter().flat_map(|state| state.shardings(tenant)).collect();

        // New partitions apply before a new shard size does, and this process may have started with both.
        let count_in_view = view.partitions().len() as u32;
        let grown: Vec<_> =
            shardings.iter().map(|stored| Sharding::new(count_in_view, stored.shard_size)).collect();
        shardings.extend(grown);

        let counts = self.partition_counts.lock();
        for limits in self.limits.recent_versions() {
            for &count in counts.range(..=count_in_view) {
                shardings.extend(limits.of(tenant).shardings(count));
            }
        }

        shardings
    }

    /// Refreshes the View until shutdown. `topic` has the notifications.
    pub(crate) async fn follow(
        &self,
        log: &SharedLog,
        topic: &str,
        poll_interval: Duration,
        ready: &ReadinessCheck,
        shutdown: &CancellationToken,
    ) {
        let follower = Follower { views: self, log, topic, poll_interval, ready };
        shutdown.run_until_cancelled(join(follower.load(), follower.follow_all())).await;
    }
}

/// Reads the ledger for [`Views`].
struct Follower<'a> {
    views: &'a Views,
    log: &'a SharedLog,
    /// The topic of the notifications.
    topic: &'a str,
    poll_interval: Duration,
    ready: &'a ReadinessCheck,
}

impl Follower<'_> {
    /// Reads the ledger of all partitions for the first time.
    async fn load(&self) {
        let partitions = (0..self.views.add_new_partitions()).map(Partition);
        join_all(partitions.map(|partition| self.catch_up(partition))).await;

        self.views.loaded.send_replace(true);
    }

    /// Follows each partition, also those that the topic gains.
    async fn follow_all(&self) {
        let mut partition_count = self.views.partitions.clone();
        let mut followed = FuturesUnordered::new();

        loop {
            let first_new = followed.len() as u32;
            for number in first_new..self.views.add_new_partitions() {
                followed.push(self.follow_partition(Partition(number)));
            }

            tokio::select! {
                biased;
                Ok(()) = partition_count.changed() => {}
                _ = followed.next() => return,
            }
        }
    }

    async fn follow_partition(&self, partition: Partition) {
        // This says whether its notifications are read, and all earlier entries are known.
        let subscribed = AtomicBool::new(false);
        join(self.poll(partition, &subscribed), self.follow_notifications(partition, &subscribed)).await;
    }

    /// Refreshes a partition regularly, in case a notification was lost.
    async fn poll(&self, partition: Partition, subscribed: &AtomicBool) {
        self.views.loaded().await;

        // The first polls are staggered, so that partitions are not read all at once.
        let first_delay = self.poll_interval * (partition.0 + 1) / self.views.add_new_partitions();
        let mut next_poll = Instant::now() + first_delay;

        loop {
            tokio::time::sleep_until(next_poll.min(Instant::now() + FALLBACK_REFRESH)).await;

            let follows_notifications =
                subscribed.load(Ordering::Relaxed) && self.views.refused(partition).is_none();
            if Instant::now() >= next_poll || !follows_notifications {
                self.catch_up(partition).await;
                next_poll = Instant::now() + self.poll_interval;
            }
        }
    }

    /// Refreshes a partition, with retries until that succeeds or the partition is refused.
    async fn catch_up(&self, partition: Partition) {
        let mut is_logged = false;
        let refreshed = (|| self.views.keeper.refresh(partition))
            .retry(RETRY_PAUSES)
            .when(|error| error.kind() != ErrorKind::Corrupt && !matches!(error, LedgerError::Memory(_)))
            .notify(|error, _| {
                if !std::mem::replace(&mut is_logged, true) {
                    let cause = std::error::Error::source(error).map(ToString::to_string);
                    warn!(%partition, %error, cause, "failed to refresh the View; trying again");
                }
            });

        match refreshed.await {
            Ok(_) => self.accept(partition),
            Err(error) => self.refuse(partition, error),
        }
    }

    /// Records that the chain of a partition is damaged, too new or too large. Other partitions are not affected.
    fn refuse(&self, partition: Partition, error: LedgerError) {
        self.views.refused.send_modify(|refused| {
            if !refused.contains_key(&partition) {
                let problem = ledger_problem(&error);
                error!(%partition, problem, "partition refused");
                self.ready.partition(partition.0, "refused", Some(problem));
            }
            refused.insert(partition, error);
        });

        self.count_refused();
    }

    /// Records that the chain of a partition can be read.
    fn accept(&self, partition: Partition) {
        self.views.refused.send_modify(|refused| {
            if refused.remove(&partition).is_some() {
                info!(%partition, "the ledger of the partition can be read again");
                self.ready.partition_gone(partition.0);
            }
        });

        self.count_refused();
    }

    fn count_refused(&self) {
        let refused = self.views.refused.borrow();
        self.views.metrics.partitions_refused.set(i64::try_from(refused.len()).unwrap_or(i64::MAX));
    }

    async fn follow_notifications(&self, partition: Partition, subscribed: &AtomicBool) {
        let mut pauses = RETRY_PAUSES.build();

        loop {
            let Err(error) = self.read_notifications(partition, subscribed).await;

            let was_subscribed = subscribed.swap(false, Ordering::Relaxed);
            if was_subscribed {
                pauses = RETRY_PAUSES.build();
            }

            debug!(%partition, %error, "failed to read notifications; trying again");
            tokio::time::sleep(pauses.next().unwrap_or_default()).await;
        }
    }

    async fn read_notifications(
        &self,
        partition: Partition,
        subscribed: &AtomicBool,
    ) -> Result<Infallible, LogError> {
        let end = self.log.watermarks(self.topic, partition).await?.end;
        let mut reader = self.log.read(self.topic, partition, end).await?;

        // This reads the entries whose notifications came before `end`.
        self.catch_up(partition).await;
        subscribed.store(true, Ordering::Relaxed);

        loop {
            let records = reader.next(FETCH_BYTES).await?;
            let newest = records.iter().filter_map(|record| notified_sequence(record, partition)).max();

            if let Some(sequence) = newest {
                self.advance_to(partition, sequence).await;
            }
        }
    }

    /// Reads the entries up to the one that a notification names.
    async fn advance_to(&self, partition: Partition, sequence: u64) {
        let keeper = &self.views.keeper;
        let known_sequence = keeper.current().partition(partition).map_or(0, PartitionState::sequence);

        // A sequence number that is known already may be that of another chain.
        let continues_chain = sequence > known_sequence && self.views.refused(partition).is_none();
        if continues_chain && keeper.follow(partition, sequence).await.is_ok() {
            return;
        }

        // If following has failed, this reports the error and retries.
        self.catch_up(partition).await;
    }
}

/// Why a partition cannot be queried, what that means for queries, and what to do.
fn ledger_problem(error: &LedgerError) -> String {
    let problem = error.explain();
    match error {
        LedgerError::TooNew { .. } | LedgerError::Memory(_) => {
            format!("queries fail that need the partition: {problem}")
        }
        _ => problem,
    }
}

/// The sequence number of the ledger entry that a record announces.
fn notified_sequence(record: &Record, partition: Partition) -> Option<u64> {
    match serde_json::from_slice::<Notification>(&record.value) {
        Ok(notification) if notification.partition == partition => Some(notification.sequence),
        Ok(_) | Err(_) => {
            warn!(%partition, offset = %record.offset, "record of the ledger topic is no notification");
            None
        }
    }
}
