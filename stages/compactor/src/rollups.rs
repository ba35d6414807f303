//! Keeps the rollups of all tenants up to date, for all partitions of this compactor together.
//! Owns: when a tenant has its turn. Does not own: what is done then (`vivace_rollups`).
//! Guarantee: no failure here stops compaction or retention. An add waits for a recount only if memory is short.

mod jobs;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join, try_join};
use tokio::time::{Instant, timeout_at};
use tracing::{info, warn};
use vivace_digest::{DigestError, DigestFolder};
use vivace_ledger::{BlockMeta, PartitionState};
use vivace_model::{BUSY_SPANS_PER_MINUTE, Partition, Random, TenantId, UnixNanos, causes};
use vivace_rollups::{Dependencies, Policy, Progress, RollupFolder, Updater};
use vivace_runtime::caught;

use self::jobs::JobQueue;
use crate::Config;
use crate::retention::{Retention, end_of};
use crate::shared::Shared;

/// Bounds of the interval of adds.
const ROUND_MIN: Duration = Duration::from_millis(100);
const ROUND_MAX: Duration = Duration::from_secs(30);
/// An early round waits until nothing has hurried it for this time, so that it counts the blocks of all partitions.
const HURRY_DELAY: Duration = Duration::from_secs(1);
/// It waits at most so many times.
const HURRY_DELAYS_MAX: usize = 5;
/// A day keeps its fine rollups for this time after its end. Late spans hardly change it afterwards.
const FINE_FOR: Duration = Duration::from_hours(24);
/// Interval of looking for the folders of tenants that have no blocks, and for obsolete folders.
const LIST_EVERY: Duration = Duration::from_hours(6);
/// Blocks of several partitions expire one after the other. So windows are not recounted during the last eighth of
/// their retention, or for this time if that is shorter.
const EXPIRING_FOR_MAX: Duration = Duration::from_hours(3);
const EXPIRING_ONE_IN: u32 = 8;

/// The intervals, which follow from those of merges.
#[derive(Clone, Copy, Debug)]
struct Timers {
    round: Duration,
    /// By default, twice the greatest age of an ingester's block.
    quiet: Duration,
    /// The interval of updates while a job or the deletion of a retired file waits for its time.
    waiting: Duration,
    /// How long a few new spans wait.
    patience: Duration,
    /// Other compactors and commands change a catalog, too.
    poll: Duration,
}

impl Timers {
    fn of(config: &Config) -> Self {
        let poll = config.look_every.saturating_mul(10);
        let quiet = config.look_every.saturating_mul(2).min(config.settle_after);
        Self {
            round: config.look_every.min(config.settle_after).clamp(ROUND_MIN, ROUND_MAX),
            quiet,
            waiting: quiet.min(config.grace),
            patience: poll.min(config.settle_after),
            poll,
        }
    }
}

/// Shows whether the blocks of a tenant have changed, and how much, without reading its catalog.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Fingerprint {
    ids: u64,
    /// Grows by the spans of each new or merged block, and shrinks when spans are removed.
    written_spans: u64,
}

impl Fingerprint {
    fn of(block: &Arc<BlockMeta>) -> Self {
        let mut hasher = DefaultHasher::new();
        block.id.hash(&mut hasher);
        Self { ids: hasher.finish(), written_spans: block.rows.saturating_mul(u64::from(block.level) + 1) }
    }

    const fn plus(self, other: Self) -> Self {
        Self {
            ids: self.ids ^ other.ids,
            written_spans: self.written_spans.saturating_add(other.written_spans),
        }
    }
}

/// When the rollups of a tenant need attention.
#[derive(Debug, Default)]
struct Turn {
    blocks: Fingerprint,
    blocks_at_update: Fingerprint,
    updated: UnixNanos,
    /// The pause after the last update, if that has failed.
    pause: Option<Duration>,
    progress: Progress,
    /// Whether its recounts and merges are queued or running.
    has_jobs: bool,
    /// They have failed, and wait until then.
    jobs_paused_until: Option<UnixNanos>,
}

impl Turn {
    fn is_due(&self, timers: &Timers, is_urgent: bool, now: UnixNanos) -> bool {
        let growth = self.blocks.written_spans.checked_sub(self.blocks_at_update.written_spans);

        let interval = if let Some(pause) = self.pause {
            pause
        } else if is_urgent
            || self.progress.has_more
            || growth.is_none_or(|spans| spans >= BUSY_SPANS_PER_MINUTE)
        {
            Duration::ZERO
        } else if self.blocks != self.blocks_at_update {
            timers.patience
        } else if self.progress.is_waiting {
            timers.waiting
        } else {
            timers.poll
        };
        now.since(self.updated) >= interval
    }

    const fn has_more(&self) -> bool {
        self.pause.is_none() && self.progress.has_more
    }

    /// Whether the tenant has neither blocks nor files that wait for their deletion.
    fn is_over(&self) -> bool {
        let has_work =
            self.pause.is_some() || self.has_jobs || self.progress.has_more || self.progress.is_waiting;
        self.blocks == Fingerprint::default() && self.blocks == self.blocks_at_update && !has_work
    }
}

/// Counts until it is dropped. Cancel-safe.
pub(crate) async fn run(shared: &Shared) -> Infallible {
    let Shared { config, dependencies, .. } = shared;
    let timers = Timers::of(config);
    let counting = Dependencies {
        store: Arc::clone(&dependencies.store),
        reader: shared.reader.clone(),
        clock: Arc::clone(&dependencies.clock),
        random: Random::seeded(u64::from_le_bytes(shared.random().bytes())),
        memory: Arc::clone(&dependencies.memory),
        attributes: config.counted_keys(),
    };
    let policy = Policy {
        only_deletes: !config.digests_enabled,
        quiet_after: timers.quiet,
        settle_after: config.settle_after,
        grace: config.grace,
        room: dependencies.room.clone(),
        provisional_spans_min: Some(BUSY_SPANS_PER_MINUTE),
        fine_for: Some(FINE_FOR),
        defers_jobs: true,
        head_bytes_max: None,
    };
    let updater =
        || Updater::new(&counting, &shared.topics.spans, policy.clone(), dependencies.ledger_memory.clone());

    let jobs = JobQueue::default();
    let work = RollupWork {
        updater: updater(),
        shared,
        timers,
        jobs: &jobs,
        partitions: BTreeMap::new(),
        tenants: BTreeMap::new(),
        next_listing: UnixNanos(0),
        is_failing: false,
    };
    let (never, _) = join(Box::pin(run_rounds(work)), Box::pin(jobs.run(shared, updater()))).await;
    never
}

async fn run_rounds(mut work: RollupWork<'_>) -> Infallible {
    let RollupWork { shared, timers, .. } = work;

    let mut next_round = Instant::now();
    loop {
        let is_hurried = shared.count_queue.take_hurry();
        for _ in (0..HURRY_DELAYS_MAX).filter(|_| is_hurried) {
            tokio::time::sleep(HURRY_DELAY.min(timers.round)).await;
            if !shared.count_queue.take_hurry() {
                break;
            }
        }

        let is_new_round = is_hurried || Instant::now() >= next_round;
        if is_new_round {
            next_round = Instant::now() + timers.round;
        }
        work.take_turns(is_new_round).await;

        if work.tenants.values().any(Turn::has_more) {
            // A store in memory never yields.
            tokio::time::sleep(Duration::from_millis(1)).await;
        } else {
            timeout_at(next_round, shared.count_queue.woken()).await.unwrap_or_default();
        }
    }
}

/// The work on counts. It keeps no catalog in memory.
#[derive(Debug)]
struct RollupWork<'a> {
    shared: &'a Shared,
    timers: Timers,
    updater: Updater<'a>,
    jobs: &'a JobQueue,
    partitions: BTreeMap<Partition, (PartitionState, Vec<(TenantId, Fingerprint)>)>,
    tenants: BTreeMap<TenantId, Turn>,
    next_listing: UnixNanos,
    /// Whether a failure was logged, and has not ended since.
    is_failing: bool,
}

impl RollupWork<'_> {
    async fn take_turns(&mut self, is_new_round: bool) {
        let Shared { count_queue: queue, dependencies, .. } = self.shared;
        self.observe(queue.states());
        self.end_jobs();

        let Some((state, _)) = self.partitions.values().next() else { return self.forget_tenants() };
        if !self.shared.clock_agrees(Some(state)).await {
            return self.forget_tenants();
        }
        self.list_tenants().await;
        self.release_merges();

        let now = dependencies.clock.now();
        let mut due = Vec::new();
        for (tenant, turn) in &self.tenants {
            // Each add writes most series, so waiting merges share the next one instead of causing one each.
            if !is_new_round && !turn.has_more() && now.since(turn.updated) < self.timers.round {
                continue;
            }

            let must_delete = turn.progress.is_waiting && dependencies.room.is_tight();
            if turn.is_due(&self.timers, must_delete || queue.has_merge_of(tenant), now) {
                due.push(tenant.clone());
            }
        }

        for tenant in &due {
            self.report_backlog(Some(tenant));
            self.update(tenant).await;
            self.release_merges();
        }
        self.tenants.retain(|_, turn| !turn.is_over());
        self.report_backlog(None);

        if self.is_failing
            && now < self.next_listing
            && self.tenants.values().all(|turn| turn.pause.is_none() && turn.jobs_paused_until.is_none())
        {
            self.is_failing = false;
            info!("counts can be updated again");
        }
    }

    fn forget_tenants(&mut self) {
        self.tenants.clear();
        self.next_listing = UnixNanos(0);
        self.release_merges();
        self.report_backlog(None);
    }

    /// Gives each tenant the fingerprint of its blocks in these states.
    fn observe(&mut self, states: Vec<PartitionState>) {
        let mut previous = std::mem::take(&mut self.partitions);
        for state in states {
            let tenants = match previous.remove(&state.partition()) {
                Some((known, tenants)) if known.is_same(&state) => tenants,
                _ => state.live().by_tenant().map(|blocks| fingerprint(&blocks)).collect(),
            };
            self.partitions.insert(state.partition(), (state, tenants));
        }

        for turn in self.tenants.values_mut() {
            turn.blocks = Fingerprint::default();
        }
        for (tenant, blocks) in self.partitions.values().flat_map(|(_, tenants)| tenants) {
            let turn = self.tenants.entry(tenant.clone()).or_default();
            turn.blocks = turn.blocks.plus(*blocks);
        }
    }

    /// Gives a turn to each tenant that has files, also if its blocks are gone, and deletes obsolete folders.
    async fn list_tenants(&mut self) {
        let now = self.shared.dependencies.clock.now();
        if now < self.next_listing {
            return;
        }

        let store = &self.shared.dependencies.store;
        let topic = &self.shared.topics.spans;
        let deletion = DigestFolder::delete_obsolete(&**store, topic, RollupFolder::NAME);
        match try_join(RollupFolder::tenants(store, topic), deletion).await {
            Ok((tenants, ())) => {
                for tenant in tenants {
                    self.tenants.entry(tenant).or_default();
                }
                self.next_listing = now.after(LIST_EVERY);
            }
            Err(error) => self.report(&error),
        }
    }

    async fn update(&mut self, tenant: &TenantId) {
        let shared = self.shared;
        let Some(turn) = self.tenants.get_mut(tenant) else { return };
        let now = shared.dependencies.clock.now();
        let expires_soon = expiring(shared, tenant);

        // The tenants before this one may have taken minutes.
        self.updater.assign(&shared.count_queue.states());
        let result = caught(self.updater.update(tenant, &mut turn.progress, &expires_soon)).await;
        let result = result.unwrap_or_else(|panicked| Err(DigestError::build(panicked)));
        shared.metrics().counted(&self.updater.take_activity());

        let longer_pause =
            turn.pause.map_or(self.timers.round, |pause| pause.saturating_mul(2).min(self.timers.poll));
        turn.pause = result.is_err().then_some(longer_pause);
        turn.blocks_at_update = turn.blocks;
        turn.updated = now;

        if !turn.progress.has_jobs && !turn.has_jobs {
            turn.jobs_paused_until = None;
        } else if !turn.has_jobs && turn.jobs_paused_until <= Some(now) {
            self.jobs.add(tenant, &turn.progress);
            turn.has_jobs = true;
        }
        turn.progress.is_waiting |= turn.progress.has_jobs;

        if let Err(error) = result {
            self.report(&error);
        }
    }

    /// Takes the results of the jobs that have ended. A later update deletes the files that they have retired.
    fn end_jobs(&mut self) {
        let now = self.shared.dependencies.clock.now();
        for (tenant, result) in self.jobs.take_ended() {
            if let Some(turn) = self.tenants.get_mut(&tenant) {
                turn.has_jobs = false;
                turn.jobs_paused_until = result.is_err().then(|| now.after(self.timers.quiet));
                turn.progress.is_waiting = true;
            }
            if let Err(error) = result {
                self.report(&error);
            }
        }
    }

    fn release_merges(&self) {
        self.shared.count_queue.release(|block| {
            self.tenants
                .get(&block.tenant)
                .is_none_or(|turn| turn.pause.is_some() || turn.progress.has_counted(block))
        });
    }

    /// A tenant whose few new spans wait is not in the backlog, like blocks that are too few for a merge.
    fn report_backlog(&self, running: Option<&TenantId>) {
        let now = self.shared.dependencies.clock.now();
        let waiting = self.tenants.iter().filter(|(tenant, turn)| {
            let has_changed = turn.blocks != turn.blocks_at_update;
            turn.has_more()
                || turn.has_jobs
                || (has_changed && (running == Some(*tenant) || turn.is_due(&self.timers, false, now)))
        });
        self.shared.count_queue.set_tenant_backlog(waiting.count());
    }

    fn report(&mut self, error: &DigestError) {
        self.shared.metrics().digest_failed(error);
        if !std::mem::replace(&mut self.is_failing, true) {
            warn!(error = causes(error), "failed to update counts, retrying; merges are not affected");
        }
    }
}

/// Takes the blocks of one tenant, at least one.
fn fingerprint(blocks: &[Arc<BlockMeta>]) -> (TenantId, Fingerprint) {
    (
        blocks[0].tenant.clone(),
        blocks.iter().map(Fingerprint::of).fold(Fingerprint::default(), Fingerprint::plus),
    )
}

/// Says which blocks of a tenant are about to expire.
fn expiring(shared: &Shared, tenant: &TenantId) -> impl Fn(&BlockMeta) -> bool + use<> {
    let now = shared.dependencies.clock.now();
    let retention = shared.retention.in_force(tenant);
    let lifetime = shared.dependencies.room.lifetime();
    move |block| is_expiring(block, &retention, lifetime, now)
}

/// `lifetime` is the age at which the disk limit deletes a block.
fn is_expiring(block: &BlockMeta, retention: &Retention, lifetime: Option<Duration>, now: UnixNanos) -> bool {
    let Some(shortest) = retention.keep.into_iter().chain(lifetime).min() else { return false };
    let soon = now.after(EXPIRING_FOR_MAX.min(shortest / EXPIRING_ONE_IN));

    // The limit's estimate knows nothing of spans that were old when they arrived.
    let is_evicted = lifetime.is_some_and(|lifetime| soon.since(end_of(block).max(block.created)) > lifetime);
    is_evicted || retention.is_over(block, soon) || retention.is_due(block, soon)
}
