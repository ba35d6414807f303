//! Compacts one partition while it is ours: plan, compact or expire, delete old files, wait.
//! Owns: when to check for work, and which blocks a failure is blamed on. Panics are caught here.
//! Does not own: planning (`plan`), running jobs (`job`), sending notifications (`notifier`), `digests`, `rollups`.

use std::collections::{BTreeMap, HashSet};
use std::mem::replace;
use std::sync::Arc;
use std::time::Duration;

use backon::BackoffBuilder;
use tokio::sync::{SemaphorePermit, watch};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};
use vivace_block::BlockError;
use vivace_ledger::{Chain, LedgerError, PartitionState, delete_files};
use vivace_model::{BUSY_SPANS_PER_MINUTE, BlockId, ErrorKind, Partition, TenantId};
use vivace_runtime::{ReadinessCheck, caught};

use crate::clock_guard::ClockDoubt;
use crate::digests::{DigestWork, PlannedState};
use crate::error::{JobError, JobFailure, causes};
use crate::fail_points;
use crate::failed_blocks::{FailedBlocks, FailureAction};
use crate::hold::Reviewed;
use crate::job::JobRunner;
use crate::notifications::{Notifications, end_of_notifications};
use crate::notifier::send_notifications;
use crate::plan::{Job, backlog, batch, plan};
use crate::shared::{RETRY_PAUSES, Shared};

/// Bounds of the files to delete before a batch of jobs. A new owner deletes all retired files once more, and merges
/// should not wait for that.
const DELETED_MIN: usize = 64;
const DELETED_MAX: usize = 4096;

/// Compacts one partition until it is stopped.
#[derive(Debug)]
pub(crate) struct PartitionWork {
    shared: Arc<Shared>,
    partition: Partition,
    chain: Chain,
    stop: CancellationToken,
    /// Blocks whose jobs failed.
    failed_blocks: FailedBlocks,
    /// The chain is damaged or too new: nothing is done until it can be read.
    refused: bool,
    /// The store has ignored the condition of a put: nothing is merged or deleted until it passes the check.
    is_store_unsafe: bool,
    /// Retired blocks whose files are deleted. Known only here; deleting them again is harmless.
    deleted: HashSet<BlockId>,
    /// When the store last refused all deletes. They pause until the next look, so that retention and merges do not
    /// wait for further refusals.
    deletes_refused: Option<Instant>,
    readiness: ReadinessCheck,
    /// Since when compaction has been failing.
    failing: Option<Instant>,
    /// The retentions that the last plan had.
    reviewed: Reviewed,
    /// The number of the newest entry after the last job that changed the ledger.
    newest: watch::Sender<u64>,
    /// Digests follow this. It changes only while the ledger can be read and the clock can be trusted.
    planned: watch::Sender<Option<Arc<PlannedState>>>,
}

impl PartitionWork {
    pub(crate) fn new(
        shared: Arc<Shared>,
        partition: Partition,
        stop: CancellationToken,
        readiness: ReadinessCheck,
    ) -> Self {
        let chain = shared.chain(partition);
        let (failed_blocks, deleted) =
            (FailedBlocks::new(partition, shared.set_aside.clone()), HashSet::new());
        Self {
            shared,
            partition,
            chain,
            stop,
            failed_blocks,
            refused: false,
            is_store_unsafe: false,
            deleted,
            readiness,
            failing: None,
            deletes_refused: None,
            reviewed: Reviewed::default(),
            newest: watch::channel(0).0,
            planned: watch::channel(None).0,
        }
    }

    pub(crate) async fn run(self) {
        let notifications =
            send_notifications(Arc::clone(&self.shared), self.partition, self.newest.subscribe());
        let digests = DigestWork::new(Arc::clone(&self.shared)).run(self.planned.subscribe());
        tokio::select! {
            biased;
            () = Box::pin(self.work_until_stopped()) => {}
            () = notifications => {}
            () = Box::pin(digests) => {}
        }
    }

    async fn work_until_stopped(mut self) {
        let mut known = None;
        let mut pauses = RETRY_PAUSES.build();
        let mut notifications = Notifications::new(self.partition);
        while !self.stop.is_cancelled() {
            let seen = end_of_notifications(&self.shared, self.partition).await;
            let shared = Arc::clone(&self.shared);
            let mut is_announced = false;
            let worked = tokio::select! {
                biased;
                worked = Box::pin(caught(self.work(known.take()))) => worked,
                never = Box::pin(notifications.follow(&shared, seen, &mut is_announced)) => match never {},
            };
            let worked = worked.unwrap_or_else(|panicked| Err(vec![JobFailure::without_blocks(panicked)]));
            let stop = self.stop.clone();
            match worked {
                Ok(state) => {
                    known = Some(state);
                    self.refuse(None);
                    self.report_working();
                    pauses = RETRY_PAUSES.build();
                    if let Some(seen) = seen {
                        self.shared.commits.note(self.partition, seen);
                    }
                    let pause = if is_announced { Duration::ZERO } else { self.shared.config.look_every };
                    tokio::select! {
                        biased;
                        () = stop.cancelled() => {}
                        () = notifications.next(&self.shared, seen) => {}
                        () = self.shared.retention.changed(&self.reviewed) => {}
                        () = sleep(pause) => {}
                    }
                }
                Err(failures) => {
                    failures.iter().for_each(|failure| self.handle_error(failure));
                    stop.run_until_cancelled(sleep(self.shared.retry_pause(&mut pauses))).await;
                }
            }
        }
    }

    /// Runs all jobs that are due.
    async fn work(&mut self, known: Option<PartitionState>) -> Result<PartitionState, Vec<JobFailure>> {
        let read = match &known {
            Some(known) => self.chain.refresh(known).await,
            None => self.chain.load().await,
        };
        let mut state = read.map_err(|error| vec![JobFailure::without_blocks(error)])?;
        loop {
            if !self.shared.clock_agrees(Some(&state)).await {
                return Ok(state);
            }
            self.reviewed = self.shared.retention.update().await;
            self.shared.metrics().set_held_spans(self.partition, self.shared.retention.held_spans());
            let mut jobs = self.plan(&state);
            let now = self.shared.dependencies.clock.now();
            let (blocks, age) = backlog(&jobs, now);
            self.shared.metrics().set_backlog(self.partition, blocks, age);
            let busy = jobs.iter().flat_map(Job::blocks).map(|block| block.id).collect();
            self.planned.send_replace(Some(Arc::new(PlannedState { state: state.clone(), busy })));
            if !self.stop.is_cancelled() {
                self.shared.count_queue.publish(&state, self.shared.dependencies.clock.now());
            }

            // Without this check, each retry would merge in vain.
            if self.is_store_unsafe {
                self.refuse_unsafe_store().await?;
            }

            jobs.retain(|job| job.output_bytes() <= self.shared.dependencies.room.left());
            let mut jobs = batch(jobs);
            // Deleting must keep up with the blocks that merges retire.
            let retiring: usize = jobs.iter().map(|job| job.blocks().len()).sum();
            let more_to_delete =
                self.delete_retired(&state, (2 * retiring).clamp(DELETED_MIN, DELETED_MAX)).await?;
            if self.stop.is_cancelled() {
                return Ok(state);
            }
            if jobs.is_empty() {
                if more_to_delete {
                    continue;
                }
                return Ok(state);
            }
            let permit = tokio::select! {
                biased;
                () = self.stop.cancelled() => return Ok(state),
                permit = self.turn_to_run(&jobs) => permit,
            };
            if !self.shared.clock_agrees(Some(&state)).await {
                return Ok(state);
            }
            jobs.retain(|job| self.shared.dependencies.room.take(job.output_bytes()));
            if jobs.is_empty() {
                return Ok(state);
            }
            // The plan may be outdated after waiting; the append finds out.
            let (runner, before) =
                (JobRunner { shared: &self.shared, chain: &self.chain, stop: &self.stop }, state.sequence());
            let duplicates = self.shared.metrics().duplicates.get();
            let mut failures = Box::pin(runner.run(&mut state, &jobs, permit)).await;
            if state.sequence() != before {
                self.newest.send_replace(state.sequence());
            }
            // Queries scan the whole time of a compaction that dropped spans, until the counts have followed.
            if self.shared.metrics().duplicates.get() > duplicates && !self.stop.is_cancelled() {
                self.shared.count_queue.publish(&state, self.shared.dependencies.clock.now());
                self.shared.count_queue.hurry();
            }
            // The next plan is without blocks that are too new.
            failures.retain(|failure| !self.leave_too_new(failure));
            if !failures.is_empty() {
                return Err(failures);
            }
        }
    }

    async fn turn_to_run(&self, jobs: &[Job]) -> SemaphorePermit<'_> {
        if self.shared.config.digests_enabled {
            let inputs = jobs
                .iter()
                .filter(|job| job.spans_in_all_partitions() >= BUSY_SPANS_PER_MINUTE)
                .flat_map(Job::blocks)
                .cloned()
                .collect();
            self.shared.count_queue.wait_for_inputs(self.partition, inputs).await;
        }
        self.shared.merges.acquire().await.expect("the semaphore is never closed")
    }

    /// Sets a block of a newer version aside; false if the job failed for another reason.
    fn leave_too_new(&mut self, JobFailure { error, blocks }: &JobFailure) -> bool {
        let JobError::Merge { source: source @ BlockError::TooNew { path, .. }, .. } = error else {
            return false;
        };
        let Some(block) = blocks.iter().find(|block| block.path() == *path) else { return false };
        let reason = causes(source);
        warn!(partition = %self.partition, error = reason, "a block is left alone, others are compacted");
        self.failed_blocks.too_new(block.id, &reason);
        true
    }

    fn plan(&mut self, state: &PartitionState) -> Vec<Job> {
        let mut avoid = self.failed_blocks.now(state.live().ids());
        avoid.extend(self.shared.retention.postponed(state));
        let retention = |tenant: &TenantId| self.shared.retention.in_force(tenant);
        plan(state, self.shared.dependencies.clock.now(), &self.shared.config, &retention, &avoid)
    }

    /// Deletes files of blocks whose grace period after retirement is over. Returns whether to continue: more are due,
    /// and the store does delete.
    async fn delete_retired(
        &mut self,
        state: &PartitionState,
        files_max: usize,
    ) -> Result<bool, Vec<JobFailure>> {
        let now = self.shared.dependencies.clock.now();
        let grace = self.shared.config.grace;
        self.deleted.retain(|id| state.retired().contains(*id));
        let mut due = state
            .retired()
            .iter()
            .filter(|retired| now.since(retired.at) > grace && !self.deleted.contains(&retired.block.id));
        let batch: BTreeMap<_, _> =
            due.by_ref().take(files_max).map(|retired| (retired.block.path(), retired.block.id)).collect();
        let more = due.next().is_some();
        drop(due);
        let paused =
            self.deletes_refused.is_some_and(|refused| refused.elapsed() < self.shared.config.look_every);
        if batch.is_empty() || paused || fail_points::DELETING.pass().await.is_err() {
            return Ok(false);
        }

        self.refuse_unsafe_store().await?;
        let gone = delete_files(&self.shared.dependencies.store, batch.keys().cloned().collect()).await;
        if gone.is_empty() {
            self.deletes_refused = Some(Instant::now());
            return Ok(false);
        }
        self.shared.metrics().deleted.inc_by(gone.len() as u64);
        info!(partition = %self.partition, files = gone.len(), "deleted files of replaced and expired blocks");
        self.deleted.extend(gone.iter().filter_map(|path| batch.get(path)));
        Ok(more)
    }

    async fn refuse_unsafe_store(&mut self) -> Result<(), Vec<JobFailure>> {
        self.chain.refuse_unsafe_store().await.map_err(|error| vec![JobFailure::without_blocks(error)])?;
        self.is_store_unsafe = false;
        Ok(())
    }

    /// Reports success.
    fn report_working(&mut self) {
        if let Some(since) = self.failing.take() {
            let after = Duration::from_secs(since.elapsed().as_secs());
            info!(partition = %self.partition, ?after, "compaction recovered");
        }
        if self.stop.is_cancelled() {
            return;
        }
        let (state, detail) = match self.shared.clock_guard.doubt() {
            None => ("working", self.shared.set_aside.describe(self.partition)),
            Some(ClockDoubt::Ahead(problem)) => ("waiting", Some(problem)),
            Some(ClockDoubt::Unchecked(problem)) => ("retrying", Some(problem)),
        };
        self.readiness.partition(self.partition.0, state, detail);
    }

    /// Reports a failure in the detail of `/ready`, and returns whether it is the first in a row.
    fn report_failing(&mut self, causes: &str) -> bool {
        let first = self.failing.is_none();
        let since = *self.failing.get_or_insert_with(Instant::now);
        if !self.stop.is_cancelled() {
            let detail = format!("for {} s: {causes}", since.elapsed().as_secs());
            self.readiness.partition(self.partition.0, "retrying", Some(detail));
        }
        first
    }

    /// Handles a failure. Blocks that fail repeatedly are set aside for a while, so that the rest goes on.
    fn handle_error(&mut self, failed: &JobFailure) {
        let (partition, causes) = (self.partition, causes(&failed.error));
        if matches!(failed.error, JobError::Ledger(LedgerError::ConditionIgnored)) {
            self.report_failing(&causes);
            if !replace(&mut self.is_store_unsafe, true) {
                warn!(%partition, error = causes, "cannot compact safely, retrying");
            }
            return;
        }
        if failed.error.kind() == ErrorKind::Unavailable {
            if self.report_failing(&causes) {
                warn!(%partition, error = causes, "compaction failed, retrying");
            }
            return;
        }
        if let JobError::Ledger(error @ (LedgerError::Corrupt { .. } | LedgerError::TooNew { .. })) =
            &failed.error
            && failed.blocks.is_empty()
        {
            self.refuse(Some(&error.explain()));
            return;
        }
        if matches!(failed.error, JobError::Panicked(_)) {
            self.shared.metrics().panics.inc();
        }
        let damaged = match &failed.error {
            JobError::Merge { source: BlockError::Corrupt { path, .. }, .. } => Some(path),
            JobError::Merge { .. } | JobError::Ledger(_) | JobError::Injected(_) | JobError::Panicked(_) => {
                None
            }
        };
        let blocks =
            failed.blocks.iter().filter(|block| damaged.is_none_or(|damaged| *damaged == block.path()));
        let blocks: Vec<BlockId> = blocks.map(|block| block.id).collect();
        if blocks.is_empty() {
            if self.report_failing(&causes) {
                error!(%partition, error = causes, "compaction failed, retrying");
            }
            return;
        }
        match self.failed_blocks.failed(&blocks, &causes) {
            FailureAction::Retry => {
                warn!(%partition, blocks = blocks.len(), error = causes, "blocks cannot be compacted, retrying once");
            }
            FailureAction::SetAside { fresh: 0 } => {
                warn!(%partition, blocks = blocks.len(), error = causes, "blocks still cannot be compacted, they stay set aside");
            }
            FailureAction::SetAside { fresh } => {
                self.shared.metrics().blocks_set_aside.inc_by(fresh as u64);
                error!(
                    %partition, blocks = ?blocks, error = causes,
                    "blocks cannot be compacted and are set aside; they are retried later, other blocks are not affected"
                );
            }
        }
    }
}

impl PartitionWork {
    /// Reports whether the chain is damaged or too new, once.
    fn refuse(&mut self, reason: Option<&str>) {
        let partition = self.partition;
        match reason {
            Some(error) if !self.refused => error!(
                %partition, error,
                "partition refused, nothing of it is compacted or deleted until its ledger can be read"
            ),
            None if self.refused => info!(%partition, "the ledger of the partition can be read again"),
            Some(_) | None => {}
        }
        self.refused = reason.is_some();
        if self.refused {
            self.shared.count_queue.remove(partition);
        }
        if let Some(reason) = reason.filter(|_| !self.stop.is_cancelled()) {
            self.readiness.partition(partition.0, "refused", Some(reason.to_owned()));
        }
        self.shared.metrics().set_refused(partition, self.refused);
    }
}
