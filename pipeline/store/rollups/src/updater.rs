//! Brings the rollups of a tenant up to date: `delete -> reconcile and add -> store days -> check -> recount and
//! merge`.
//! Owns: the order of these steps, and listing their files. Does not own: when a tenant has its turn (the compactor).
//! Guarantee: a file that was counted from blocks is kept only if the ledger shows no redaction of its spans after the
//! upload. So a later redaction finds the file.

mod advance;
mod check;
mod days;
mod jobs;
mod ledgers;
mod recount;
mod starts;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use object_store::ObjectStore;
use tracing::warn;
use vivace_block::{BlockError, BlockReader};
use vivace_digest::{DigestError, DigestId};
use vivace_disk::Room;
use vivace_ledger::{BlockMeta, LedgerMemory, PartitionState};
use vivace_memory::{Governor, Part, Permit};
use vivace_model::{BlockId, ByteSize, Clock, Partition, Random, TenantId, UnixNanos, causes};

use self::jobs::Recounts;
use self::ledgers::Ledgers;
use crate::catalog::{Change, RollupCatalog};
use crate::file::FileMeta;
use crate::folder::{DayCache, RollupFolder, StoredCatalog};
use crate::sources::{Position, Sources, positions_of};
use crate::windows::Windows;

/// Bounds of the memory of a job, which is half of what merges of blocks may take.
const MEMORY_BYTES_MIN: usize = 32 << 20;
const MEMORY_BYTES_MAX: usize = 1 << 30;
/// A job with small inputs takes at most this multiple of their size.
const MEMORY_PER_INPUT_BYTE: u64 = 64;
/// A job counts at most one span for this much of its memory.
const MEMORY_PER_SPAN: usize = 64;
/// What a span is expected to take in a new file.
const FILE_BYTES_PER_SPAN: u64 = 8;

/// What counting gets from its process.
#[derive(Debug)]
pub struct Dependencies {
    /// The store of blocks, ledger and counts.
    pub store: Arc<dyn ObjectStore>,
    /// Reads from that store.
    pub reader: BlockReader,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// Random numbers.
    pub random: Random,
    /// The memory of the process.
    pub memory: Arc<Governor>,
    /// The resource attributes to count by, beside the built-in ones.
    pub attributes: Vec<String>,
}

/// When an [`Updater`] does what. By default, nothing waits.
#[derive(Clone, Debug, Default)]
pub struct Policy {
    /// Write no rollup file, and only remove the counts of spans that are gone.
    pub only_deletes: bool,
    /// After this time without new spans, a partition's last spans are counted, and a lagging window is recounted.
    pub quiet_after: Duration,
    /// After this time without new counts, the files of a day are merged whatever their sizes are.
    pub settle_after: Duration,
    /// From this number of spans, an add counts those whose roles may change into provisional files.
    pub provisional_spans_min: Option<u64>,
    /// This long after its end, a day keeps only coarse rollups if the fine ones are large beside its blocks.
    pub fine_for: Option<Duration>,
    /// How long retired files stay.
    pub grace: Duration,
    /// The room in the data folder.
    pub room: Room,
    /// Whether an update leaves recounts and merges to [`Updater::run_jobs`], so that they hold up no add.
    pub defers_jobs: bool,
    /// Another limit for the head of a catalog, so that tests have day files.
    pub head_bytes_max: Option<usize>,
}

/// Does the work on counts that belongs to some partitions. Any number of updaters may run at once.
#[derive(Debug)]
pub struct Updater<'a> {
    dependencies: &'a Dependencies,
    policy: Policy,
    owned: BTreeSet<Partition>,
    assigned: Vec<PartitionState>,
    ledgers: Ledgers,
    day_cache: DayCache,
    activity: Activity,
}

/// What an updater has done, for metrics.
#[derive(Debug, Default)]
pub struct Activity {
    /// The files that it has listed.
    pub written: Vec<FileMeta>,
    /// The number of files that it has deleted.
    pub deleted: u64,
    /// The spans of adds.
    pub added_spans: u64,
    /// The spans of recounts.
    pub recounted_spans: u64,
    /// The failures that it has worked around.
    pub failures: Vec<DigestError>,
}

/// What an update leaves for the next one of the tenant. Losing it costs only work.
#[derive(Debug, Default)]
pub struct Progress {
    /// Whether more work is due now.
    pub has_more: bool,
    /// Whether work becomes due soon, even if no block changes.
    pub is_waiting: bool,
    /// Whether the last update has deferred a job that is due.
    pub has_jobs: bool,
    ends: BTreeMap<Partition, Position>,
    /// What has failed is left out until the next verification.
    failed_blocks: BTreeSet<BlockId>,
    next_listing: UnixNanos,
    next_verification: UnixNanos,
    shared: Arc<SharedProgress>,
}

/// What the updates of a tenant share with its deferred jobs.
#[derive(Debug, Default)]
struct SharedProgress {
    recounts: parking_lot::Mutex<Recounts>,
    /// A folder has no compare-and-swap, so one would overwrite the commit of the other.
    commit_turn: tokio::sync::Mutex<()>,
}

impl Progress {
    /// The progress for the deferred jobs of the same tenant.
    #[must_use]
    pub fn for_jobs(&self) -> Self {
        Self { shared: Arc::clone(&self.shared), ..Self::default() }
    }

    fn recounts(&self) -> parking_lot::MutexGuard<'_, Recounts> {
        self.shared.recounts.lock()
    }

    /// Whether the last update has left this block among the sources.
    #[must_use]
    pub fn has_counted(&self, block: &BlockMeta) -> bool {
        self.ends.get(&block.partition).is_some_and(|end| positions_of(block).end <= *end)
    }
}

/// Says whether retention is about to remove spans of a block. Its windows are not recounted.
pub type IsExpiring<'a> = &'a (dyn Fn(&BlockMeta) -> bool + Sync);

impl<'a> Updater<'a> {
    /// An updater that has no partitions yet.
    #[must_use]
    pub fn new(dependencies: &'a Dependencies, topic: &str, policy: Policy, memory: LedgerMemory) -> Self {
        let ledgers = Ledgers::new(dependencies, topic, memory);
        Self {
            dependencies,
            policy,
            owned: BTreeSet::new(),
            assigned: Vec::new(),
            ledgers,
            day_cache: DayCache::new(&dependencies.memory),
            activity: Activity::default(),
        }
    }

    fn of_states(dependencies: &'a Dependencies, states: &[PartitionState], policy: Policy) -> Self {
        let topic = states.first().map_or("", PartitionState::topic);
        let mut updater = Self::new(dependencies, topic, policy, LedgerMemory::default());
        updater.assign(states);
        updater
    }

    /// Gives it exactly these partitions.
    pub fn assign(&mut self, states: &[PartitionState]) {
        self.owned = states.iter().map(PartitionState::partition).collect();

        // It may have read further since it was given the same state.
        for state in states.iter().filter(|state| {
            !self.assigned.iter().any(|known| known.partition() == state.partition() && known.is_same(state))
        }) {
            self.ledgers.insert(state.clone());
        }
        self.assigned = states.to_vec();
    }

    /// What it has done since the previous call.
    pub fn take_activity(&mut self) -> Activity {
        std::mem::take(&mut self.activity)
    }

    /// Does a bounded part of the work that is due. Cancel-safe: unlisted files are found as orphans.
    ///
    /// # Errors
    /// If the store fails, or a ledger cannot be read.
    pub fn update<'b>(
        &'b mut self,
        tenant: &'b TenantId,
        progress: &'b mut Progress,
        is_expiring: IsExpiring<'b>,
    ) -> BoxFuture<'b, Result<(), DigestError>> {
        Box::pin(async move {
            let result = self.begin(tenant, progress).run(is_expiring).await;
            unless_replaced(result, progress)
        })
    }

    /// Does a bounded part of the recounts and merges that another updater has deferred. Cancel-safe.
    ///
    /// # Errors
    /// As [`Self::update`].
    pub fn run_jobs<'b>(
        &'b mut self,
        tenant: &'b TenantId,
        progress: &'b mut Progress,
        is_expiring: IsExpiring<'b>,
    ) -> BoxFuture<'b, Result<(), DigestError>> {
        Box::pin(async move {
            let mut update = self.begin(tenant, progress);
            update.folder.read(&mut update.stored).await?;

            let result = update.run_jobs(is_expiring).boxed().await;
            unless_replaced(result, progress)
        })
    }

    fn begin<'b>(&'b mut self, tenant: &'b TenantId, progress: &'b mut Progress) -> Update<'b> {
        progress.has_more = false;
        progress.is_waiting = false;
        progress.has_jobs = false;
        Update {
            folder: RollupFolder::new(&self.dependencies.store, self.ledgers.topic(), tenant)
                .with_cache(&self.day_cache),
            dependencies: self.dependencies,
            policy: &self.policy,
            owned: &self.owned,
            ledgers: &mut self.ledgers,
            activity: &mut self.activity,
            tenant,
            progress,
            stored: StoredCatalog::default(),
            deleted: BTreeSet::new(),
        }
    }
}

/// A block that is missing was replaced meanwhile, and the next update has the state without it.
fn unless_replaced(result: Result<(), DigestError>, progress: &mut Progress) -> Result<(), DigestError> {
    if matches!(result, Err(DigestError::Block(BlockError::Missing { .. }))) {
        progress.has_more = true;
        return Ok(());
    }
    result
}

/// Counts all spans of a tenant that start before the current quarter minute, and recounts and merges until nothing is
/// due. It is for tests and benchmarks, and takes the states of all partitions.
///
/// # Errors
/// As [`Updater::update`].
pub async fn count_all(
    dependencies: &Dependencies,
    tenant: &TenantId,
    states: &[PartitionState],
    policy: Policy,
) -> Result<RollupCatalog, DigestError> {
    let mut updater = Updater::of_states(dependencies, states, policy);
    let mut progress = Progress { has_more: true, ..Progress::default() };
    while progress.has_more {
        updater.update(tenant, &mut progress, &|_| false).await?;
    }
    RollupFolder::new(&dependencies.store, updater.ledgers.topic(), tenant).catalog().await
}

/// Adds new blocks as a busy compactor does, and neither recounts nor merges. It is for tests.
///
/// # Errors
/// As [`Updater::update`].
pub async fn add_once(
    dependencies: &Dependencies,
    tenant: &TenantId,
    states: &[PartitionState],
) -> Result<RollupCatalog, DigestError> {
    let policy = Policy { quiet_after: Duration::MAX, ..Policy::default() };
    let mut updater = Updater::of_states(dependencies, states, policy);
    let mut progress = Progress::default();

    let mut update = updater.begin(tenant, &mut progress);
    update.open().boxed().await?;
    update.advance().boxed().await?;
    Ok(Arc::unwrap_or_clone(update.stored.catalog))
}

/// One update of one tenant.
#[derive(Debug)]
struct Update<'a> {
    dependencies: &'a Dependencies,
    policy: &'a Policy,
    owned: &'a BTreeSet<Partition>,
    ledgers: &'a mut Ledgers,
    activity: &'a mut Activity,
    tenant: &'a TenantId,
    progress: &'a mut Progress,
    folder: RollupFolder,
    stored: StoredCatalog,
    /// Retired files that are deleted. The next commit takes them out of the catalog.
    deleted: BTreeSet<DigestId>,
}

impl Update<'_> {
    async fn run(mut self, is_expiring: IsExpiring<'_>) -> Result<(), DigestError> {
        self.open().boxed().await?;

        // Counting goes on in a bucket that refuses to delete, and deleting in one that is full.
        let deleted = self.delete_retired().await;
        self.advance().boxed().await?;
        self.store_days().boxed().await?;
        let checked = self.check().boxed().await;
        if self.policy.defers_jobs && !self.policy.only_deletes {
            self.progress.has_jobs = self.next_job(is_expiring).boxed().await?.is_some();
        } else {
            self.run_jobs(is_expiring).boxed().await?;
        }
        deleted.and(checked)?;

        self.delete_retired().await?;
        if !self.deleted.is_empty() || self.stored.damage.is_some() {
            self.commit(Change::Retire(Vec::new())).await?;
        }
        self.progress.is_waiting |= !self.stored.catalog.retired.is_empty();
        Ok(())
    }

    /// Reads the catalog, and discards what does not fit the ledger or the settings.
    async fn open(&mut self) -> Result<(), DigestError> {
        self.folder.read(&mut self.stored).await?;
        if let Some(damage) = self.stored.damage.clone() {
            self.report(damage);
        }

        let catalog = self.catalog();
        for partition in self.owned {
            let sources = catalog.sources_of(*partition);
            if sources.is_ahead_of(&self.ledgers.at_least(*partition, sources.sequence).await?) {
                warn!(tenant = %self.tenant, %partition, "the counts are of another ledger, and are made again");
                return self.commit(Change::Reset).await;
            }
        }

        // One compactor decides, or two with different settings would discard each other's work.
        let decides = self.owns_first_partition();
        if decides && !self.policy.only_deletes && catalog.attributes != self.dependencies.attributes {
            self.commit(Change::Configure(self.dependencies.attributes.clone())).await?;
        }
        Ok(())
    }

    fn owns_first_partition(&self) -> bool {
        self.stored.catalog.partitions.keys().next().is_some_and(|first| self.owned.contains(first))
    }

    /// Applies a change to the stored catalog. Its files are deleted if it no longer applies.
    async fn commit(&mut self, change: Change) -> Result<(), DigestError> {
        let now = self.now();
        let outputs = change.outputs();
        let change = Arc::new(change);
        let deleted = std::mem::take(&mut self.deleted);

        let turn = self.progress.shared.commit_turn.lock().await;
        let edited = self.folder.edit(&mut self.stored, move |catalog| {
            catalog.retired.retain(|retired| !deleted.contains(&retired.id));
            catalog.apply(&change, now);
        });
        edited.boxed().await?;
        drop(turn);

        for (id, meta) in outputs {
            if self.stored.catalog.names(id) {
                self.activity.written.push(meta);
            } else {
                self.folder.delete(id).await?;
            }
        }
        Ok(())
    }

    /// Commits files that were counted from these windows of these sources, if it is certain that they have no redacted
    /// span. Other removals do not matter: they make windows stale, as they would a moment later.
    async fn commit_counted(
        &mut self,
        change: Change,
        partitions: &BTreeMap<Partition, Arc<Sources>>,
        windows: &Windows,
    ) -> Result<(), DigestError> {
        let is_redacted = self.ledgers.has_redacted(self.tenant, partitions, windows).boxed().await;
        if matches!(is_redacted, Ok(false)) {
            return self.commit(change).await;
        }

        for (id, _) in change.outputs() {
            self.folder.delete(id).await?;
        }
        self.progress.has_more = true;
        is_redacted.map(drop)
    }

    /// Reports a failure that a retry would not mend, so that the caller can work around it. Returns any other.
    async fn tolerate(&mut self, error: DigestError) -> Result<(), DigestError> {
        let is_temporary = match &error {
            DigestError::Store { .. } | DigestError::Block(BlockError::Read { .. }) => true,
            DigestError::Block(BlockError::Missing { path }) => !self.ledgers.is_live(path).await?,
            _ => false,
        };
        if is_temporary {
            return Err(error);
        }
        self.report(error);
        Ok(())
    }

    fn report(&mut self, error: DigestError) {
        warn!(tenant = %self.tenant, error = causes(&error), "some counts are missing, queries read blocks instead");
        self.activity.failures.push(error);
    }

    fn catalog(&self) -> Arc<RollupCatalog> {
        Arc::clone(&self.stored.catalog)
    }

    fn now(&self) -> UnixNanos {
        self.dependencies.clock.now()
    }

    fn new_id(&self) -> DigestId {
        DigestId::new(self.now(), self.dependencies.random.bytes())
    }

    /// The memory that the budgets of tables follow from.
    fn memory_bytes(&self) -> usize {
        (self.dependencies.memory.most_patiently(Part::Decode) / 2).clamp(MEMORY_BYTES_MIN, MEMORY_BYTES_MAX)
    }

    fn spans_max(&self) -> u64 {
        (self.memory_bytes() / MEMORY_PER_SPAN) as u64
    }

    async fn reserve(&self, input_bytes: u64) -> Permit {
        let bytes = ByteSize(input_bytes.saturating_mul(MEMORY_PER_INPUT_BYTE)).as_usize();
        let bytes = bytes.clamp(MEMORY_BYTES_MIN, self.memory_bytes());
        self.dependencies.memory.reserve_patiently(Part::Decode, bytes, "counting").await
    }
}
