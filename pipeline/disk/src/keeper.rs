//! Measures the data folder in rounds, and acts on the result.
//! Owns: the order and pace of the steps, and how often the log repeats a message.
//! Does not own: what goes (`survey`), the ledger entries (`blocks`, `history`).
//! Guarantee: while a ledger cannot be read, no block is chosen, and the limit holds by refusing spans.

mod blocks;
mod history;
mod survey;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::io;
use std::mem::take;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use object_store::ObjectStore;
use tokio::sync::watch;
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::{Instant, sleep};
use tracing::{info, warn};
use vivace_ledger::{Chain, LedgerError, LedgerMemory, delete_files};
use vivace_log::{SharedLog, TopicsConfig};
use vivace_model::{Clock, Limits, Partition, causes};
use vivace_runtime::{ReadinessCheck, Watched};

use self::blocks::Blocks;
use self::history::{TrimError, trim};
use self::survey::{Plan, Survey};
use crate::forecast::DAY_SECONDS;
use crate::limit::DiskLimit;
use crate::metrics::Metrics;
use crate::report::{DiskReport, refusal};
use crate::room::{Grant, Room};
use crate::usage::Meter;

/// Pauses between rounds: while room is short, otherwise, and without a limit. Many new spans end a pause early.
const PAUSE_TIGHT: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_secs(10);
const PAUSE_UNLIMITED: Duration = Duration::from_secs(60);
/// The log repeats a kind of message after this time.
const REPEAT_AFTER: Duration = Duration::from_secs(60 * 60);
/// A volume with less free space may not take a ledger entry.
const FULL_BELOW: u64 = 1 << 20;
/// The ledger is trimmed when it takes more than one part in this many of the limit.
const LEDGER_ONE_IN: u64 = 20;

/// What the keeper gets from its process.
#[derive(Debug)]
pub struct Dependencies {
    /// The store in the data folder; none if blocks are elsewhere.
    pub store: Option<Arc<dyn ObjectStore>>,
    /// The embedded log.
    pub log: SharedLog,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// The limits of tenants, for their retention.
    pub tenants: Watched<Limits>,
    /// The states of the ledger in this process.
    pub ledger_memory: LedgerMemory,
    /// Where writers take their room.
    pub room: Room,
    /// Where each measurement is published.
    pub reports: watch::Sender<Option<DiskReport>>,
    /// Where problems are shown.
    pub readiness: ReadinessCheck,
    /// The metrics.
    pub metrics: Metrics,
}

/// Watches one data folder.
#[derive(Debug)]
pub struct DiskKeeper {
    limit: Option<DiskLimit>,
    dependencies: Dependencies,
    meter: Meter,
    blocks: Option<Blocks>,
    digest_ratio: f64,
    /// When each kind of message was last logged.
    logged: HashMap<&'static str, Instant>,
}

#[derive(Debug, thiserror::Error)]
enum RoundError {
    #[error("failed to measure the data folder")]
    Measure(#[from] io::Error),
    #[error("failed to measure the data folder")]
    Panicked(#[from] JoinError),
    #[error("the oldest traces cannot be deleted")]
    Ledger(#[from] LedgerError),
    #[error("old ledger entries cannot be deleted")]
    Trim(#[from] TrimError),
}

impl DiskKeeper {
    /// A keeper. Nothing is read yet.
    #[must_use]
    pub fn new(
        folder: PathBuf,
        limit: Option<DiskLimit>,
        topics: &TopicsConfig,
        dependencies: Dependencies,
    ) -> Self {
        let Dependencies { store, log, clock, ledger_memory, metrics, .. } = &dependencies;
        let blocks = store.as_ref().map(|store| {
            let chain = |number| {
                Chain::new(Arc::clone(store), &topics.spans, Partition(number), Arc::clone(clock))
                    .with_memory(ledger_memory.clone())
            };
            Blocks {
                store: Arc::clone(store),
                chains: (0..topics.partitions).map(|number| (chain(number), None)).collect(),
                log: Arc::clone(log),
                ledger_topic: topics.ledger.clone(),
                metrics: metrics.clone(),
                expiring: Vec::new(),
            }
        });
        let (meter, logged) = (Meter::new(folder), HashMap::new());
        Self { limit, dependencies, meter, blocks, digest_ratio: f64::INFINITY, logged }
    }

    /// Waits until the next round is due. Cancel-safe.
    pub async fn pause(&self) {
        let room = &self.dependencies.room;
        let pause = match self.limit {
            Some(_) if room.is_tight() => PAUSE_TIGHT,
            Some(_) => PAUSE,
            None => PAUSE_UNLIMITED,
        };
        let mut seal_requests = room.seal_requests();
        tokio::select! {
            () = sleep(pause) => {}
            Ok(()) = seal_requests.changed() => {}
        }
    }

    /// Measures, makes room and reports, once. The next round retries what has failed.
    pub async fn round(&mut self) {
        let problem = Box::pin(self.try_round()).await.unwrap_or_else(|error| Some(causes(&error)));
        let Some(problem) = problem else { return self.dependencies.readiness.ready() };
        if self.is_due("problem") {
            warn!("{problem}");
        }
        self.dependencies.readiness.not_ready(problem);
    }

    /// Returns why spans are refused, if they are.
    async fn try_round(&mut self) -> Result<Option<String>, RoundError> {
        let (taken, mut meter) = (self.dependencies.room.taken(), self.meter.clone());
        let ((usage, files), meter) =
            spawn_blocking(|| meter.measure().map(|found| (found, meter))).await??;
        self.meter = meter;
        // The ledger is read after the files, so that it knows as many of them as possible.
        let states = match &mut self.blocks {
            Some(blocks) => blocks.refresh().await,
            None => Ok(Vec::new()),
        };
        let limit = self.limit.map(|limit| limit.bytes(usage.volume));
        let survey = Survey {
            usage,
            files,
            states: states.as_ref().cloned().unwrap_or_default(),
            limit,
            previous_digest_ratio: self.digest_ratio,
            now: self.dependencies.clock.now(),
        };
        let tenants = self.dependencies.tenants.current();
        let mut plan = spawn_blocking(move || survey.plan(&tenants)).await?;
        self.digest_ratio = plan.digest_ratio;
        self.publish(DiskReport::new(limit, &plan.usage, &plan.budget, plan.forecast));
        // The stages report a ledger that cannot be read. Only a limit makes it a problem of the disk.
        let Some(limit) = limit else { return Ok(None) };
        let is_refusing = self.grant(limit, taken, &plan).await;
        states?;
        let trimmed = if usage.ledger > limit / LEDGER_ONE_IN { self.trim_ledger().await } else { Ok(false) };
        // After a trim, the next round may find that fewer blocks have to go.
        if let Some(blocks) = &mut self.blocks
            && !matches!(trimmed, Ok(true))
        {
            blocks.expire(take(&mut plan.expire), usage.volume.available < FULL_BELOW).await?;
        }
        trimmed?;
        Ok(is_refusing.then(|| refusal(limit, &plan.usage, &plan.budget)))
    }

    /// Returns whether any entries were deleted.
    async fn trim_ledger(&mut self) -> Result<bool, TrimError> {
        let Some(Blocks { store, chains, .. }) = &self.blocks else { return Ok(false) };
        let mut trimmed = false;
        for (chain, known) in chains {
            if let Some(known) = known
                && trim(&**store, chain, known.topic()).await?
            {
                self.meter.forget_ledger();
                trimmed = true;
            }
        }
        Ok(trimmed)
    }

    /// Deletes retired files, and gives writers the room that there is then. Returns whether spans are refused.
    async fn grant(&self, limit: u64, taken: u64, plan: &Plan) -> bool {
        let Dependencies { store, room, metrics, .. } = &self.dependencies;
        let mut used = plan.usage.total;
        if let Some(store) = store {
            let gone = delete_files(store, plan.delete.keys().cloned().collect()).await;
            used -= gone.iter().filter_map(|path| plan.delete.get(path)).sum::<u64>();
        }
        let (taken_max, is_tight) = (taken + plan.budget.room(used), plan.budget.is_tight(used));
        let is_refusing = room.grant(Grant { limit, taken_max, is_tight, lifetime: plan.lifetime });
        metrics.refusing.set(is_refusing.into());
        if is_refusing {
            room.request_seal();
        }
        is_refusing
    }

    fn publish(&mut self, report: DiskReport) {
        if let Some(estimate) = report.estimate.as_ref().filter(|_| self.is_due("estimate")) {
            info!(used_bytes = report.used_bytes, limit_bytes = report.limit_bytes, "{estimate}");
        }
        if let Some(warning) = report.warning.as_ref().filter(|_| self.is_due("warning")) {
            warn!("{warning}");
        }
        let Dependencies { metrics, reports, .. } = &self.dependencies;
        metrics.used_bytes.set(report.used_bytes.cast_signed());
        metrics.limit_bytes.set(report.limit_bytes.unwrap_or(0).cast_signed());
        metrics.available_bytes.set(report.available_bytes.cast_signed());
        metrics.fits_seconds.set((report.estimated_days.unwrap_or(0.0) * DAY_SECONDS as f64) as i64);
        reports.send_replace(Some(report));
    }

    fn is_due(&mut self, kind: &'static str) -> bool {
        let is_due = self.logged.get(kind).is_none_or(|last| last.elapsed() >= REPEAT_AFTER);
        if is_due {
            self.logged.insert(kind, Instant::now());
        }
        is_due
    }
}
