//! The engine: its parts, and the task that keeps them up to date. Its entry points are in `search`, `trace` and
//! `aggregate`.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use futures::future::BoxFuture;
use tokio::sync::{Mutex, watch};
use tokio_util::sync::CancellationToken;
use vivace_compute::FairSemaphore;
use vivace_ledger::{PartitionState, ViewKeeper};
use vivace_log::SharedLog;
use vivace_memory::{CountedCache, Governor};
use vivace_model::{Clock, Limits, TenantId, UnixNanos};
use vivace_proto::internal::QuerierService;
use vivace_runtime::{GrpcClient, ReadinessCheck, Watched};
use vivace_saved::SavedStore;

use crate::cache::ResultCache;
use crate::memory_budget::MemoryBudget;
use crate::queriers::{Dispatcher, Queriers};
use crate::remote::RemoteSource;
use crate::view::damage::Damage;
use crate::view::{Catalogs, RollupCatalogs, UnrecordedLosses, Views};
use crate::{Caller, Config, Metrics};

const MEMO_BYTES_MAX: u64 = 32 << 20;
/// The number of locks into which the names of memos are hashed.
const MEMO_TURNS: usize = 256;

/// Runs queries.
#[derive(Debug)]
pub struct Engine {
    pub(crate) config: Config,
    pub(crate) limits: Watched<Limits>,
    pub(crate) views: Arc<Views>,
    pub(crate) catalogs: Catalogs,
    pub(crate) counts: RollupCatalogs,
    pub(crate) saved: SavedStore,
    pub(crate) dispatcher: Dispatcher,
    pub(crate) damage: Damage,
    /// Up to which time the disk limit has deleted spans of each tenant.
    pub(crate) deletions: parking_lot::Mutex<BTreeMap<TenantId, UnixNanos>>,
    pub(crate) cache: ResultCache,
    pub(crate) memos: CountedCache<String, Arc<str>>,
    pub(crate) memo_turns: Vec<Mutex<()>>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) memory: Arc<Governor>,
    pub(crate) remote: Option<RemoteSource>,
    /// A running query has one of these permits.
    pub(crate) running: FairSemaphore,
    multitenancy: bool,
    log: SharedLog,
    ledger_topic: String,
}

/// What an engine needs from the process in which it runs.
pub struct Dependencies {
    /// Keeps the View of the spans topic. May be shared with other stages of the process.
    pub views: ViewKeeper,
    /// The number of partitions of the spans topic, which may grow.
    pub partitions: watch::Receiver<u32>,
    /// The log that has the notifications about new ledger entries.
    pub log: SharedLog,
    /// Topic of the notifications; it has as many partitions as the spans topic.
    pub ledger_topic: String,
    /// The querier of this process; used if the settings name no others.
    pub querier: Option<QuerierService>,
    /// Connects to queriers in other processes.
    pub client: GrpcClient,
    /// The limits of tenants: of queries, and for shuffle sharding.
    pub limits: Watched<Limits>,
    /// Resolves time ranges that are relative to now.
    pub clock: Arc<dyn Clock>,
    /// Whether requests must name a tenant.
    pub multitenancy_enabled: bool,
    /// Where memory is reserved.
    pub memory: Arc<Governor>,
    /// The counters of queries, jobs and caches.
    pub metrics: Metrics,
}

impl Engine {
    /// An engine that refuses queries until [`Self::run`] has read the ledger.
    pub fn new(config: Config, dependencies: Dependencies) -> Self {
        let Dependencies { views, partitions, limits, memory, metrics, .. } = dependencies;

        let queriers = match dependencies.querier {
            Some(local) if config.queriers.is_empty() => Queriers::fixed(vec![local]),
            _ => Queriers::remote(config.queriers.clone(), dependencies.client),
        };
        let budget = MemoryBudget::new(config.bytes_in_flight_max.as_usize(), Arc::clone(&memory));

        let catalogs = Catalogs::new(&config, views.store(), &memory, &metrics);
        let counts = RollupCatalogs::new(views.store(), &memory, &metrics);
        let saved = SavedStore::new(Arc::clone(views.store()), &memory);
        let losses = UnrecordedLosses::new(Arc::clone(&dependencies.log), Arc::clone(&dependencies.clock));
        let views = Arc::new(Views::new(views, partitions, limits.clone(), losses, metrics.clone()));

        let running_max = config.queries_running_max.min(config.queries_max);
        let queued_max = config.queries_max - running_max;

        Self {
            dispatcher: Dispatcher::new(queriers, budget, metrics.clone(), config.jobs_in_flight_max),
            damage: Damage::new(config.damaged_blocks, metrics.clone()),
            remote: RemoteSource::new(&config, dependencies.multitenancy_enabled, &views, &memory, &metrics),
            cache: ResultCache::new(&config, &memory, metrics),
            memos: CountedCache::new(&memory, MEMO_BYTES_MAX, |key, memo| key.len() + memo.len()),
            memo_turns: (0..MEMO_TURNS).map(|_| Mutex::new(())).collect(),
            deletions: parking_lot::Mutex::default(),
            running: FairSemaphore::new(running_max, queued_max),
            multitenancy: dependencies.multitenancy_enabled,
            clock: dependencies.clock,
            log: dependencies.log,
            ledger_topic: dependencies.ledger_topic,
            config,
            limits,
            views,
            catalogs,
            counts,
            saved,
            memory,
        }
    }

    /// The settings, without the limits of tenants.
    pub const fn config(&self) -> &Config {
        &self.config
    }

    /// Where answers reserve their memory.
    pub const fn memory(&self) -> &Arc<Governor> {
        &self.memory
    }

    /// Whether multi-tenancy is enabled.
    pub const fn has_tenants(&self) -> bool {
        self.multitenancy
    }

    /// The time by the engine's clock.
    pub fn now(&self) -> UnixNanos {
        self.clock.now()
    }

    /// Whether the remote source is asked, too, for a time range of this caller that begins at `start`.
    pub fn asks_remote(&self, caller: &Caller, start: UnixNanos) -> bool {
        self.remote.as_ref().is_some_and(|remote| remote.covers(caller, start))
    }

    /// The name of the spans topic.
    pub fn topic(&self) -> &str {
        self.views.topic()
    }

    /// The states of the partitions that queries work with. Those whose ledger cannot be used are left out. There are
    /// none until the ledger was read once.
    #[must_use]
    pub fn partitions(&self) -> Vec<PartitionState> {
        let Ok(view) = self.views.current() else { return Vec::new() };

        let usable = view.partitions().iter().filter(|state| self.views.refused(state.partition()).is_none());
        usable.cloned().collect()
    }

    /// The same, but none if any is left out.
    #[must_use]
    pub fn all_partitions(&self) -> Option<Vec<PartitionState>> {
        let usable = self.partitions();
        (usable.len() == self.views.current().ok()?.partitions().len()).then_some(usable)
    }

    /// The addresses of the queriers in other processes, whether they answer or not.
    pub fn remote_queriers(&self) -> Vec<SocketAddr> {
        self.dispatcher.queriers.remote_addresses()
    }

    /// Reports damaged and missing blocks to a check until they are repaired. It never returns.
    pub async fn watch_damaged_blocks(&self, report: ReadinessCheck) {
        self.damage.blocks.watch(&self.views, report).await;
    }

    /// Asks the store for the files of the oldest and the newest block, and reports them if they are missing.
    pub async fn spot_check_blocks(&self) {
        self.damage.blocks.spot_check(&self.views, &self.partitions()).await;
    }

    /// Refreshes the View and the list of queriers until shutdown. Ready when the ledger was read and a querier is
    /// known.
    ///
    /// # Errors
    /// None: failures are retried.
    pub fn run(
        self: Arc<Self>,
        ready: ReadinessCheck,
        shutdown: CancellationToken,
    ) -> BoxFuture<'static, Result<(), Infallible>> {
        Box::pin(async move {
            let queriers = &self.dispatcher.queriers;
            let views = &self.views;

            tokio::join!(
                views.follow(&self.log, &self.ledger_topic, self.config.view_refresh, &ready, &shutdown),
                queriers.follow(&shutdown),
                shutdown.run_until_cancelled(self.update_readiness(&ready)),
            );
            Ok(())
        })
    }

    /// Updates the readiness when the number of queriers or the refused partitions change.
    async fn update_readiness(&self, ready: &ReadinessCheck) {
        let views = &self.views;
        views.loaded().await;

        let mut refusals = views.refusals();
        let mut known_queriers = self.dispatcher.queriers.known();

        loop {
            let count = *known_queriers.borrow_and_update();
            self.dispatcher.metrics.queriers.set(i64::try_from(count).unwrap_or(i64::MAX));

            match views.all_refused() {
                Some(problem) => ready.not_ready(problem),
                None if count == 0 => ready.not_ready("no querier found"),
                None => ready.ready(),
            }

            tokio::select! {
                biased;
                Ok(()) = known_queriers.changed() => {}
                Ok(()) = refusals.changed() => {}
                else => return,
            }
        }
    }
}

impl fmt::Debug for Dependencies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Dependencies").field("views", &self.views).finish_non_exhaustive()
    }
}
