//! Keeps the View up to date.
//! Owns: when the ledger is read:
//! - at start
//! - at every notification
//! - when a querier finds the View too old
//! - regularly: rarely while notifications are read, often while they are not
//!
//! Does not own: reading it (vivace-ledger).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::{join, join_all};
use futures::stream::{FuturesUnordered, StreamExt};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tracing::{debug, error, info, warn};
use vivace_ledger::{LedgerError, PartitionState, View, ViewKeeper};
use vivace_log::{LogError, Notification, Record, SharedLog};
use vivace_model::{Backoff, ErrorKind, Limits, Partition, Sharding, TenantId};
use vivace_runtime::{ReadinessCheck, Watched};

use super::damage::ledger_problem;
use crate::{Metrics, QueryError};

/// Pauses after failures in a row.
const RETRY_PAUSES: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(5));
/// How often the ledger is read while notifications cannot be read.
const FALLBACK_REFRESH: Duration = Duration::from_secs(10);
/// Bytes of one fetch of notifications.
const FETCH_BYTES: usize = 64 << 10;

/// The newest View.
#[derive(Debug)]
pub(crate) struct Views {
    keeper: ViewKeeper,
    limits: Watched<Limits>,
    loaded: watch::Sender<bool>,
    /// The number of partitions of the topic.
    partitions: watch::Receiver<u32>,
    /// The numbers that it had while this process ran. Recent data may be sharded by any of them.
    partition_counts: Mutex<BTreeSet<u32>>,
    /// Partitions with a chain that cannot be read, and the error.
    refused: watch::Sender<BTreeMap<Partition, LedgerError>>,
    metrics: Metrics,
}

impl Views {
    pub(crate) fn new(
        keeper: ViewKeeper,
        partitions: watch::Receiver<u32>,
        limits: Watched<Limits>,
        metrics: Metrics,
    ) -> Self {
        let (loaded, refused, partition_counts) = Default::default();
        Self { keeper, limits, loaded, partitions, partition_counts, refused, metrics }
    }

    /// Follows the refused partitions.
    pub(crate) fn refusals(&self) -> watch::Receiver<BTreeMap<Partition, LedgerError>> {
        self.refused.subscribe()
    }

    /// Why no partition can be queried, if that is so.
    pub(crate) fn all_refused(&self) -> Option<String> {
        let refused = self.refused.borrow();
        let first =
            refused.values().next().filter(|_| refused.len() >= *self.partitions.borrow() as usize)?;
        Some(format!("all partitions are refused: {}", ledger_problem(first)))
    }

    /// Adds the partitions that the topic has gained, and returns how many it has.
    fn grow(&self) -> u32 {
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

    /// The newest View.
    pub(crate) fn current(&self) -> Result<View, QueryError> {
        self.grow();
        if *self.loaded.borrow() { Ok(self.keeper.current()) } else { Err(QueryError::Starting) }
    }

    /// Refreshes a partition to its newest ledger entry.
    pub(crate) async fn refresh(&self, partition: Partition) -> Result<PartitionState, QueryError> {
        self.keeper.refresh(partition).await.map_err(|source| QueryError::Ledger { partition, source })
    }

    /// Waits until the ledger was read once.
    pub(crate) async fn loaded(&self) {
        let mut loaded = self.loaded.subscribe();
        // The sender lives as long as self.
        drop(loaded.wait_for(|loaded| *loaded).await);
    }

    /// All current and earlier shardings of a tenant: from the recent versions of its limits, and from all blocks of
    /// the View.
    pub(crate) fn shardings(&self, view: &View, tenant: &TenantId) -> BTreeSet<Sharding> {
        let mut all: BTreeSet<_> =
            view.partitions().iter().flat_map(|state| state.shardings(tenant)).collect();
        let counts = self.partition_counts.lock();
        for limits in self.limits.recent_versions() {
            let counts = counts.range(..=view.partitions().len() as u32);
            all.extend(counts.flat_map(|count| limits.of(tenant).shardings(*count)));
        }
        all
    }

    /// Refreshes the View until shutdown.
    pub(crate) async fn follow(
        &self,
        log: &SharedLog,
        topic: &str,
        every: Duration,
        ready: &ReadinessCheck,
        shutdown: &CancellationToken,
    ) {
        let follow = |partition| async move {
            // Whether its notifications are read and all earlier entries are known.
            let subscribed = AtomicBool::new(false);
            join(
                self.poll(partition, every, &subscribed, ready),
                self.follow_notifications(log, topic, partition, &subscribed, ready),
            )
            .await;
        };
        let load = async {
            join_all((0..self.grow()).map(|number| self.catch_up(Partition(number), ready))).await;
            self.loaded.send_replace(true);
        };
        let follow_all = async {
            let (mut counts, mut followed) = (self.partitions.clone(), FuturesUnordered::new());
            loop {
                followed.extend((0..self.grow()).skip(followed.len()).map(Partition).map(follow));
                tokio::select! {
                    biased;
                    Ok(()) = counts.changed() => {}
                    _ = followed.next() => return,
                }
            }
        };
        shutdown.run_until_cancelled(join(load, follow_all)).await;
    }

    /// Refreshes a partition regularly, in case a notification was lost.
    async fn poll(
        &self,
        partition: Partition,
        every: Duration,
        subscribed: &AtomicBool,
        ready: &ReadinessCheck,
    ) {
        self.loaded().await;
        // Staggered, so that partitions are not read all at once.
        let mut due = Instant::now() + every * (partition.0 + 1) / self.grow();
        loop {
            tokio::time::sleep_until(due.min(Instant::now() + FALLBACK_REFRESH)).await;
            let subscribed = subscribed.load(Ordering::Relaxed) && self.refused(partition).is_none();
            if Instant::now() >= due || !subscribed {
                self.catch_up(partition, ready).await;
                due = Instant::now() + every;
            }
        }
    }

    /// Refreshes a partition, with retries until that succeeds or the partition is refused.
    async fn catch_up(&self, partition: Partition, ready: &ReadinessCheck) {
        for (attempt, pause) in RETRY_PAUSES.enumerate() {
            let error = match self.keeper.refresh(partition).await {
                Ok(_) => return self.refuse(partition, None, ready),
                Err(error)
                    if error.kind() == ErrorKind::Corrupt || matches!(error, LedgerError::Memory(_)) =>
                {
                    return self.refuse(partition, Some(error), ready);
                }
                Err(error) => error,
            };
            if attempt == 0 {
                let cause = std::error::Error::source(&error).map(ToString::to_string);
                warn!(%partition, %error, cause, "failed to refresh the View; trying again");
            }
            tokio::time::sleep(pause).await;
        }
    }

    /// Records whether the chain of a partition is damaged, too new or too large. Other partitions are not affected.
    fn refuse(&self, partition: Partition, damage: Option<LedgerError>, ready: &ReadinessCheck) {
        self.refused.send_modify(|refused| match damage {
            Some(error) => {
                if !refused.contains_key(&partition) {
                    let problem = ledger_problem(&error);
                    error!(%partition, problem, "partition refused");
                    ready.partition(partition.0, "refused", Some(problem));
                }
                refused.insert(partition, error);
            }
            None => {
                if refused.remove(&partition).is_some() {
                    info!(%partition, "the ledger of the partition can be read again");
                    ready.partition_gone(partition.0);
                }
            }
        });
        self.metrics.partitions_refused.set(i64::try_from(self.refused.borrow().len()).unwrap_or(i64::MAX));
    }

    async fn follow_notifications(
        &self,
        log: &SharedLog,
        topic: &str,
        partition: Partition,
        subscribed: &AtomicBool,
        ready: &ReadinessCheck,
    ) {
        let mut pauses = RETRY_PAUSES;
        loop {
            let Err(error) = self.read_notifications(log, topic, partition, subscribed, ready).await;
            if subscribed.swap(false, Ordering::Relaxed) {
                pauses = RETRY_PAUSES;
            }
            debug!(%partition, %error, "failed to read notifications; trying again");
            tokio::time::sleep(pauses.next().unwrap_or_default()).await;
        }
    }

    async fn read_notifications(
        &self,
        log: &SharedLog,
        topic: &str,
        partition: Partition,
        subscribed: &AtomicBool,
        ready: &ReadinessCheck,
    ) -> Result<std::convert::Infallible, LogError> {
        let end = log.watermarks(topic, partition).await?.end;
        let mut reader = log.read(topic, partition, end).await?;
        // Entries whose notifications came before `end`.
        self.catch_up(partition, ready).await;
        subscribed.store(true, Ordering::Relaxed);
        loop {
            let records = reader.next(FETCH_BYTES).await?;
            let Some(newest) = records.iter().filter_map(|record| sequence(record, partition)).max() else {
                continue;
            };
            let known = self.keeper.current().partition(partition).map_or(0, PartitionState::sequence);
            // A known number may be that of another chain. What goes wrong here is reported and retried there.
            if newest <= known
                || self.refused(partition).is_some()
                || self.keeper.follow(partition, newest).await.is_err()
            {
                self.catch_up(partition, ready).await;
            }
        }
    }
}

fn sequence(record: &Record, partition: Partition) -> Option<u64> {
    match serde_json::from_slice::<Notification>(&record.value) {
        Ok(notification) if notification.partition == partition => Some(notification.sequence),
        Ok(_) | Err(_) => {
            warn!(%partition, offset = %record.offset, "record of the ledger topic is no notification");
            None
        }
    }
}
