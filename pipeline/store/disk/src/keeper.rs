//! The control loop of the disk limit: measures the data folder in rounds, and acts on the result.
//! Owns: the order and pace of the steps, and how often the log repeats a message.
//! Does not own: the limit in force (`limit_guard`), what goes (`survey`), the ledger entries (`blocks`, `history`).
//! Guarantee: while a ledger cannot be read, no block is chosen, and the limit holds by refusing spans.

mod blocks;
mod history;
#[cfg(test)]
mod tests;

use std::io;
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use object_store::ObjectStore;
use tokio::sync::watch;
use tokio::time::sleep;
use tracing::{info, warn};
use vivace_api::status::{Deletions, DiskReport};
use vivace_ledger::{Chain, LedgerError, LedgerMemory, PartitionState, delete_files};
use vivace_log::{SharedLog, TopicsConfig};
use vivace_model::{Clock, Limits, Partition, Random, causes};
use vivace_runtime::{LogThrottle, ReadinessCheck, Watched, caught};

use self::blocks::Blocks;
use self::history::{TrimError, trim};
use crate::deletions;
use crate::eviction::end_of;
use crate::forecast::seconds_of_days;
use crate::limit::DiskLimit;
use crate::limit_guard::LimitGuard;
use crate::meter::Meter;
use crate::metrics::Metrics;
use crate::report::{DiskState, Situation, held};
use crate::room::{Grant, Room};
use crate::survey::{Plan, Survey};

/// Pauses between rounds: while room is short, otherwise, and without a limit. Many new spans end a pause early.
const PAUSE_TIGHT: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_secs(10);
const PAUSE_UNLIMITED: Duration = Duration::from_secs(60);
/// A volume with less free space may not take a ledger entry.
const FULL_BELOW: u64 = 1 << 20;
/// Without a limit, only retention can make room. It does not wait on a volume with less free space.
const NEEDED_BELOW: u64 = 256 << 20;
/// The ledger is trimmed when it takes more than one part in this many of the limit.
const LEDGER_ONE_IN: u64 = 20;

/// What the keeper gets from its process. Tests can replace all of it.
#[derive(Debug)]
pub struct Dependencies {
    /// Measures the data folder and its volume.
    pub meter: Box<dyn Meter>,
    /// The data folder itself, for the keeper's record and an operator's confirmation.
    pub folder: Arc<dyn ObjectStore>,
    /// The store in the data folder; none if blocks are elsewhere.
    pub store: Option<Arc<dyn ObjectStore>>,
    /// The embedded log.
    pub log: SharedLog,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// Random numbers, for ledger entries.
    pub random: Arc<Random>,
    /// The limits of tenants, for their retention.
    pub tenants: Watched<Limits>,
    /// The states of the ledger in this process.
    pub ledger_memory: LedgerMemory,
    /// Where writers take their room.
    pub room: Room,
    /// Where each measurement is published.
    pub reports: watch::Sender<Option<DiskState>>,
    /// Where problems are shown.
    pub readiness: ReadinessCheck,
    /// The metrics.
    pub metrics: Metrics,
}

/// Watches one data folder.
#[derive(Debug)]
pub struct DiskKeeper {
    dependencies: Dependencies,
    guard: LimitGuard,
    blocks: Option<Blocks>,
    /// Those of the last round.
    states: Vec<PartitionState>,
    digest_ratio: f64,
    deletions: Deletions,
    /// The most that Vivace could have taken of the volume since its start: its own files, and the free space.
    largest_share_bytes: u64,
    /// By the kind of message.
    log_lines: LogThrottle,
}

/// What an operator should know, and its kind.
type Problem = (&'static str, String);

#[derive(Debug, thiserror::Error)]
enum RoundError {
    #[error("failed to measure the data folder")]
    Measure(#[from] io::Error),
    #[error("failed to read the record of the disk limit")]
    Record(#[from] object_store::Error),
    #[error("the oldest traces cannot be deleted")]
    Ledger(#[from] LedgerError),
    #[error("old ledger entries cannot be deleted")]
    Trim(#[from] TrimError),
}

impl DiskKeeper {
    /// A keeper. Nothing is read yet.
    #[must_use]
    pub fn new(limit: Option<DiskLimit>, topics: &TopicsConfig, dependencies: Dependencies) -> Self {
        let Dependencies { folder, store, log, clock, random, ledger_memory, .. } = &dependencies;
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
                random: Arc::clone(random),
                expiring: Vec::new(),
            }
        });

        Self {
            guard: LimitGuard::new(limit, Arc::clone(folder)),
            dependencies,
            blocks,
            states: Vec::new(),
            digest_ratio: f64::INFINITY,
            deletions: Deletions::default(),
            largest_share_bytes: 0,
            log_lines: LogThrottle::every_hour(),
        }
    }

    /// Waits until the next round is due. Cancel-safe.
    pub async fn pause(&self) {
        let room = &self.dependencies.room;
        let pause = if room.is_tight() {
            PAUSE_TIGHT
        } else if self.guard.has_limit() || room.is_needed() {
            PAUSE
        } else {
            PAUSE_UNLIMITED
        };

        let mut seal_requests = room.seal_requests();
        tokio::select! {
            biased;
            () = sleep(pause) => {}
            () = seal_requests.changed() => {}
        }
    }

    /// Measures, makes room and reports, once. The next round retries what has failed.
    pub async fn round(&mut self) {
        let problem = match Box::pin(caught(self.try_round())).await {
            Ok(Ok(problem)) => problem,
            Ok(Err(error)) => Some(("error", causes(&error))),
            Err(panicked) => Some(("error", panicked.to_string())),
        };

        if let Err(error) = self.guard.save().await
            && self.log_lines.is_due("record")
        {
            warn!(error = causes(&error), "cannot write the record of the disk limit, retrying");
        }

        let Some((kind, problem)) = problem else { return self.dependencies.readiness.ready() };
        if self.log_lines.is_due(kind) {
            warn!("{problem}");
        }
        self.dependencies.readiness.not_ready(problem);
    }

    async fn try_round(&mut self) -> Result<Option<Problem>, RoundError> {
        let taken = self.dependencies.room.taken();
        let (survey, ledger_read) = self.survey().await?;
        let limit = self.guard.in_force(&survey, ledger_read.is_ok()).await?;
        let mut plan = survey.plan(limit).await;
        self.digest_ratio = plan.digest_ratio;

        let largest_volume_bytes = self.guard.record.largest_volume_bytes;
        let situation = Situation { limit, usage: plan.usage, budget: plan.budget, largest_volume_bytes };
        let (refusal, room_made) = match limit {
            Some(limit) => {
                let store_checked = self.check_deletes(&mut plan).await;
                let refusal = self.grant(limit, taken, &plan, &situation).await;
                match ledger_read.and(store_checked) {
                    Ok(()) => (refusal, self.make_room(limit, &mut plan).await),
                    Err(error) => (refusal, Err(error.into())),
                }
            }
            // The stages report a ledger that cannot be read. Only a limit makes it a problem of the disk.
            None => (self.watch_volume(&situation), Ok(())),
        };

        let report = situation.report(plan.forecast, self.deletions.clone(), refusal.is_some());
        self.publish(report);
        room_made?;
        Ok(refusal.or_else(|| self.guard.record.hold.map(|hold| ("hold", held(&hold)))))
    }

    /// Measures, and reads the ledger. If that fails, the survey has no blocks.
    async fn survey(&mut self) -> io::Result<(Arc<Survey>, Result<(), LedgerError>)> {
        let measurement = self.dependencies.meter.measure().await?;

        // The ledger is read after the files, so that it knows as many of them as possible.
        let previous_states = take(&mut self.states);
        let mut ledger_read = Ok(());
        if let Some(blocks) = &mut self.blocks {
            ledger_read = blocks.refresh().await.map(|states| self.states = states);
        }

        let survey = Survey {
            measurement,
            states: self.states.clone(),
            previous_states,
            previous_digest_ratio: self.digest_ratio,
            tenants: self.dependencies.tenants.current(),
            now: self.dependencies.clock.now(),
        };
        Ok((Arc::new(survey), ledger_read))
    }

    /// Takes the retired files out of the plan if the store is unsafe.
    async fn check_deletes(&self, plan: &mut Plan) -> Result<(), LedgerError> {
        match &self.blocks {
            Some(blocks) if !plan.delete.is_empty() => {
                blocks.refuse_unsafe_store().await.inspect_err(|_| plan.delete.clear())
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Deletes retired files, and gives writers the room that is left. Returns why spans are refused, if they are.
    async fn grant(&self, limit: u64, taken: u64, plan: &Plan, situation: &Situation) -> Option<Problem> {
        let Dependencies { store, room, metrics, .. } = &self.dependencies;
        let mut used = plan.usage.total;
        if let Some(store) = store {
            let gone = delete_files(store, plan.delete.keys().cloned().collect()).await;
            used -= gone.iter().filter_map(|path| plan.delete.get(path)).sum::<u64>();
        }

        let is_volume_short = plan.budget.is_volume_short();
        let is_refusing = room.grant(Grant {
            limit,
            taken_max: taken + plan.budget.room(used),
            is_tight: plan.budget.is_tight(used),
            is_volume_short,
            lifetime: plan.lifetime,
            block_room: store.is_some().then_some(plan.block_room),
        });
        metrics.refusing.set(is_refusing.into());
        metrics.volume_full.set((is_refusing && is_volume_short).into());
        if !is_refusing {
            return None;
        }

        room.request_seal();
        Some(match is_volume_short {
            true => ("volume", situation.volume_full()),
            false => ("limit", situation.limit_reached(limit)),
        })
    }

    /// Without a limit, the log refuses spans when its writes fail. Returns a problem if they do.
    fn watch_volume(&mut self, situation: &Situation) -> Option<Problem> {
        let Dependencies { store, room, metrics, .. } = &self.dependencies;
        let volume = situation.usage.volume;

        // What others have taken since the start is no reason to end a hold.
        let own_bytes = situation.usage.total;
        self.largest_share_bytes = self.largest_share_bytes.max(own_bytes + volume.available);
        let free_without_others = self.largest_share_bytes - own_bytes;
        room.set_needed(store.is_some() && free_without_others < NEEDED_BELOW.min(volume.reserve()));

        let is_full = volume.available < FULL_BELOW;
        metrics.volume_full.set(is_full.into());
        is_full.then(|| ("volume", situation.volume_full()))
    }

    /// Trims the ledger, or expires the blocks of the plan.
    async fn make_room(&mut self, limit: u64, plan: &mut Plan) -> Result<(), RoundError> {
        let is_ledger_large = plan.usage.ledger > limit / LEDGER_ONE_IN;
        let trimmed = if is_ledger_large { self.trim_ledger().await } else { Ok(false) };

        // After a trim, the next round may find that fewer blocks have to go.
        if let Some(blocks) = &mut self.blocks
            && !matches!(trimmed, Ok(true))
        {
            let is_full = plan.usage.volume.available < FULL_BELOW;
            let mut expired = Vec::new();
            let result = blocks.expire(take(&mut plan.expire), is_full, &mut expired).await;

            self.dependencies
                .metrics
                .deleted_spans
                .inc_by(expired.iter().map(|stored| stored.block.rows).sum());
            deletions::add(&mut self.deletions, &expired, self.dependencies.clock.now());
            for stored in &expired {
                let until = self.guard.record.deleted_until.entry(stored.block.tenant.clone()).or_default();
                *until = end_of(&stored.block).max(*until);
            }
            result?;
        }
        trimmed?;
        Ok(())
    }

    /// Returns whether any entries were deleted.
    async fn trim_ledger(&mut self) -> Result<bool, TrimError> {
        let Some(Blocks { store, chains, .. }) = &self.blocks else { return Ok(false) };
        let mut trimmed = false;
        for (chain, known) in chains {
            if let Some(known) = known
                && trim(&**store, chain, known.topic()).await?
            {
                self.dependencies.meter.forget_ledger();
                trimmed = true;
            }
        }
        Ok(trimmed)
    }

    fn publish(&self, report: DiskReport) {
        if let Some(estimate) = report.estimate.as_ref().filter(|_| self.log_lines.is_due("estimate")) {
            info!(used_bytes = report.used_bytes, limit_bytes = report.limit_bytes, "{estimate}");
        }
        if let Some(warning) = report.warning.as_ref().filter(|_| self.log_lines.is_due("warning")) {
            warn!("{warning}");
        }
        let Dependencies { metrics, reports, .. } = &self.dependencies;
        metrics.used_bytes.set(report.used_bytes.cast_signed());
        metrics.limit_bytes.set(report.limit_bytes.unwrap_or(0).cast_signed());
        metrics.available_bytes.set(report.available_bytes.cast_signed());
        metrics.fits_seconds.set(seconds_of_days(report.estimated_days.unwrap_or(0.0)) as i64);
        metrics.held_spans.set(self.guard.record.hold.map_or(0, |hold| hold.spans).cast_signed());
        reports
            .send_replace(Some(DiskState { report, deleted_until: self.guard.record.deleted_until.clone() }));
    }
}
