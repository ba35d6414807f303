//! One run of a seed: faults, recovery, and the final checks.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use vivace_log::Log;
use vivace_model::Offset;

use crate::audit::{audit, audit_as_operators};
use crate::chaos::Chaos;
use crate::compactors::Compactors;
use crate::counts::watch_counts;
use crate::damage::damage_digests;
use crate::ignored_conditions::ignore_conditions;
use crate::node::Node;
use crate::operator::Operator;
use crate::orphans::{self, sleep_well};
use crate::panics::Panics;
use crate::plan::Plan;
use crate::reader::{QueryPath, QueryTally, read};
use crate::sabotage::Sabotage;
use crate::searcher::{Mood, SearchKind};
use crate::viewers;
use crate::world::World;
use crate::writer::{write, write_once};

/// After the faults everything must be stored and queryable within this time.
const CALM_MAX: Duration = Duration::from_secs(120);
/// At the start the query path must be ready within that time.
const START_MAX: Duration = Duration::from_secs(60);

/// Statistics of a run.
#[derive(Clone, Default)]
pub(crate) struct Outcome {
    pub(crate) journal: String,
    acknowledged: u64,
    stored_rows: u64,
    entries: u64,
    blocks: u64,
    rejected: u64,
    /// Offsets that were declared lost.
    lost: u64,
    /// Number of replays.
    replays: u64,
    /// Number of blocks with redactions.
    redactions: u64,
    conflicts: u64,
    /// Merges in the ledger, and those that were dropped because another compactor was faster.
    merges: u64,
    merges_lost: u64,
    /// Rows of slices that merges copied.
    copied: u64,
    /// Requests that ingesters answered; queriers found other results in the log.
    recent: u64,
    retries: u64,
    /// Panics that ingesters have caught.
    panics: u64,
    /// Reads of digests by queriers.
    digest_reads: u64,
    /// Their reads of count files.
    count_reads: u64,
    /// Spans of count files that were compared with blocks.
    compared: usize,
    /// Digests and catalogs that were deleted or damaged.
    damaged: u64,
    /// Files that were replaced in spite of a condition, such as those of the writers' checks.
    ignored_conditions: usize,
    /// Answers that rollups gave without the tail.
    pub(crate) older_answers: u64,
    /// Searches in the calm.
    searched: u64,
    answered: u64,
    failed: u64,
}

impl std::fmt::Debug for Outcome {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { acknowledged, stored_rows, entries, blocks, rejected, .. } = self;
        let Self { merges, merges_lost, copied, lost, replays, redactions, digest_reads, damaged, .. } = self;
        let Self {
            conflicts,
            retries,
            panics,
            recent,
            searched,
            answered,
            failed,
            count_reads,
            compared,
            ..
        } = self;
        write!(
            f,
            "{acknowledged} spans acknowledged, {stored_rows} rows in {blocks} blocks of {entries} entries, {rejected} \
             records rejected, {lost} lost, {conflicts} conflicts, {retries} retries, {panics} panics, {merges} merges, {merges_lost} lost, {copied} rows copied, {replays} replays, {redactions} redactions, {answered} questions answered ({recent} by \
             ingesters), {failed} failed, {searched} searches in the calm, {digest_reads} reads of digests, {damaged} damaged, \
             {count_reads} reads of counts, {compared} counted spans compared"
        )
    }
}

impl Outcome {
    pub(crate) fn add(&mut self, other: &Self) {
        self.acknowledged += other.acknowledged;
        self.stored_rows += other.stored_rows;
        self.entries += other.entries;
        self.blocks += other.blocks;
        self.rejected += other.rejected;
        self.lost += other.lost;
        self.replays += other.replays;
        self.redactions += other.redactions;
        self.conflicts += other.conflicts;
        self.merges += other.merges;
        self.merges_lost += other.merges_lost;
        self.copied += other.copied;
        self.recent += other.recent;
        self.retries += other.retries;
        self.panics += other.panics;
        self.digest_reads += other.digest_reads;
        self.count_reads += other.count_reads;
        self.compared += other.compared;
        self.damaged += other.damaged;
        self.ignored_conditions += other.ignored_conditions;
        self.older_answers += other.older_answers;
        self.searched += other.searched;
        self.answered += other.answered;
        self.failed += other.failed;
    }

    /// A simulation without activity would find nothing.
    pub(crate) fn assert_interesting(&self) {
        assert!(self.conflicts > 0, "no two ingesters ever worked on one partition: {self:?}");
        assert!(self.merges > 0, "nothing was ever merged: {self:?}");
        assert!(self.merges_lost > 0, "no two compactors ever did the same: {self:?}");
        assert!(self.copied > 0, "no merge ever copied a slice: {self:?}");
        assert!(self.digest_reads > 0, "no query ever read a digest: {self:?}");
        assert!(self.count_reads > 0, "no query ever read counts: {self:?}");
        assert!(self.compared > 0, "no counts were ever compared with blocks: {self:?}");
        assert!(self.damaged > 0, "no digest was ever damaged: {self:?}");
        assert!(self.ignored_conditions > 0, "the store never ignored a condition: {self:?}");
        assert!(self.retries > 0, "log and store never failed: {self:?}");
        assert!(self.panics > 0, "nothing ever panicked: {self:?}");
        assert!(self.recent > self.answered / 2, "ingesters hardly ever answered: {self:?}");
        assert!(self.redactions > 0, "no trace was ever removed: {self:?}");
        assert!(self.replays > 0, "no block was ever rebuilt: {self:?}");
        assert!(self.lost > 0, "nothing was ever lost: {self:?}");
        assert!(self.rejected > 0, "nothing was ever rejected: {self:?}");
        assert!(self.answered > self.failed, "most questions had no answer: {self:?}");
        assert!(self.blocks > self.entries / 2, "hardly anything was stored: {self:?}");
    }
}

/// Runs a seed on a runtime of its own, in paused time.
///
/// # Panics
/// If the invariant is broken, with what happened last.
pub(crate) fn run(seed: u64, sabotage: Option<Sabotage>) -> Outcome {
    run_plan(Plan::of(seed, sabotage))
}

pub(crate) fn run_plan(plan: Plan) -> Outcome {
    in_paused_time(async { simulate(&World::new(plan).await).await })
}

pub(crate) fn in_paused_time<T>(work: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .expect("a runtime can be made");
    runtime.block_on(work)
}

async fn simulate(world: &Arc<World>) -> Outcome {
    let plan = &world.plan;
    let panics = Panics::new(plan);
    let mut nodes: Vec<_> = (0..plan.nodes).map(|index| Node::new(world, index)).collect();
    // One for each reader: their Views differ in age.
    let paths: Vec<_> =
        (0..plan.readers).map(|_| QueryPath::start(world, world.shared_store(), &nodes)).collect();
    let ready =
        async || paths.iter().try_for_each(|path| path.readiness.state()).map_err(|error| error.to_string());
    until(world, START_MAX, "the query path", ready).await;
    world.store.set_faults(plan.store);
    world.handle.set_faults(plan.log);
    for node in &mut nodes {
        node.start(plan.notify_delay_max);
    }
    let end = Instant::now() + plan.storm;
    let mut writers = JoinSet::new();
    for index in 0..plan.writers {
        writers.spawn(write(Arc::clone(world), index, end));
    }
    let mut readers = JoinSet::new();
    for (index, path) in paths.iter().enumerate() {
        readers.spawn(read(Arc::clone(path), index, end));
    }
    let mut viewers = JoinSet::new();
    for path in paths.iter().filter(|_| plan.has_viewers()) {
        viewers.spawn(viewers::view(Arc::clone(path), end));
    }
    let mut compacting = JoinSet::new();
    compacting.spawn(Compactors::new(world).run(end));
    let (mut chaos, mut operator) = (Chaos::new(world), Operator::new(world));
    let (.., damaged, compared, ignored_conditions) = tokio::join!(
        biased;
        chaos.run(&mut nodes, end),
        Box::pin(operator.run(end)),
        damage_digests(world, end),
        watch_counts(world, end),
        ignore_conditions(world, end),
    );
    while let Some(ended) = writers.join_next().await {
        ended.expect("writers end well");
    }
    let mut tally = QueryTally::default();
    while let Some(ended) = readers.join_next().await {
        let one = ended.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
        tally.answered += one.answered;
        tally.failed += one.failed;
    }
    let viewed: u64 = viewers.join_all().await.into_iter().sum();
    panics.end();
    chaos.end(&mut nodes).await;
    let compactors = compacting.join_next().await.expect("it was spawned");
    let compactors = compactors.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()));
    let mut outcome = reckon(world, &mut nodes, compactors, operator, &paths).await;
    outcome.merges_lost = world.jobs("lost");
    outcome.older_answers += viewed;
    outcome.damaged = damaged;
    outcome.ignored_conditions = ignored_conditions;
    outcome.digest_reads = paths.iter().map(|path| path.store.digest_reads()).sum();
    outcome.count_reads = paths.iter().map(|path| path.store.count_reads()).sum();
    outcome.compared = compared + watch_counts(world, Instant::now()).await;
    outcome.copied = world.copied_rows();
    outcome.conflicts = world.counted("conflicts");
    outcome.retries = world.counted("retries");
    outcome.panics = world.counted("panics");
    outcome.recent = world.counted("recent_requests") - world.counted("recent_refused");
    outcome.answered += tally.answered;
    outcome.failed += tally.failed;
    outcome.journal = world.journal.text();
    outcome
}

/// After the faults: everything is stored, every process is ready, and every result is exact.
async fn reckon(
    world: &World,
    nodes: &mut [Node],
    mut compactors: Compactors,
    mut operator: Operator,
    paths: &[Arc<QueryPath>],
) -> Outcome {
    let mut outcome = Outcome::default();
    stored(world, nodes).await;
    if world.plan.has_viewers() {
        outcome.older_answers = viewers::check_calm(world, paths).await;
    }
    if world.plan.night() {
        sleep_well(world).await;
        write_once(world).await;
        stored(world, nodes).await;
    }
    operator.finish().await;
    world.look().await;
    for trace in &world.model.traces {
        for path in paths {
            let answer = until(world, CALM_MAX, "an answer", async || path.ask_and_check(trace).await).await;
            let (least, most) = world.model.left_in(trace, Offset(u64::MAX));
            let spans: BTreeSet<u64> = answer.spans.iter().copied().collect();
            if !least.is_subset(&spans) || !spans.is_subset(&most) {
                world.fail(format_args!("{trace:?}: spans {spans:?}, must be {least:?}, may be {most:?}"));
            }
            outcome.answered += 1;
        }
        outcome.acknowledged += world.model.acked(trace).len() as u64;
    }
    outcome.searched = search_all(world, paths).await;
    until(world, CALM_MAX, "the end of orphans", async || orphans::check(world).await).await;
    compactors.stop_all().await;
    for partition in world.partitions() {
        let stored = audit(world, partition).await;
        outcome.merges += stored.merges;
        outcome.entries += stored.entries;
        outcome.blocks += stored.blocks;
        outcome.stored_rows += stored.rows;
        outcome.rejected += stored.rejected;
        outcome.lost += stored.lost;
        outcome.replays += stored.replays;
        outcome.redactions += stored.redactions;
    }
    audit_as_operators(world).await;
    for node in nodes {
        node.stop().await;
    }
    outcome
}

/// Waits until everything is in the ledger and everyone is ready.
pub(crate) async fn stored(world: &World, nodes: &mut [Node]) {
    until(world, CALM_MAX, "the end of the log in the ledger", async || {
        nodes.iter_mut().for_each(Node::check);
        for partition in world.partitions() {
            let watermarks = world.log.watermarks(&world.topics.spans, partition).await;
            let log_end = watermarks.map_err(|error| error.to_string())?.end;
            let end = world.true_chain(partition).load().await.map_err(|error| error.to_string())?.end();
            if end != log_end {
                return Err(format!("partition {partition}: ledger {end}, log {log_end}"));
            }
        }
        nodes.iter().try_for_each(Node::readiness).map_err(|error| error.to_string())
    })
    .await;
}

/// Runs every kind of search without faults; returns the number of answers.
async fn search_all(world: &World, paths: &[Arc<QueryPath>]) -> u64 {
    let tenants: BTreeSet<_> = world.model.traces.iter().map(|trace| &trace.tenant).collect();
    let mut answered = 0;
    for tenant in tenants {
        for (path, kind) in paths.iter().flat_map(|path| SearchKind::ALL.map(|kind| (path, kind))) {
            until(world, CALM_MAX, "an answer", async || {
                path.search_and_check(tenant, kind, Mood::Calm).await
            })
            .await;
            answered += 1;
        }
    }
    answered
}

/// Waits for a condition.
pub(crate) async fn until<T>(
    world: &World,
    patience: Duration,
    what: &str,
    mut look: impl AsyncFnMut() -> Result<T, String>,
) -> T {
    let deadline = Instant::now() + patience;
    loop {
        match look().await {
            Ok(found) => return found,
            Err(problem) if Instant::now() > deadline => {
                world.fail(format_args!("waited in vain for {what}: {problem}"));
            }
            Err(_) => sleep(Duration::from_millis(100)).await,
        }
    }
}
