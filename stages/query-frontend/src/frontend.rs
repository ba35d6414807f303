//! The query-frontend: wires its parts and runs them.

use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use axum::middleware;
use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use vivace_access::Routes;
use vivace_ledger::{PartitionState, ViewKeeper};
use vivace_log::SharedLog;
use vivace_memory::Governor;
use vivace_model::{Clock, Limits};
use vivace_proto::internal::QuerierService;
use vivace_proto::tempopb::streaming_querier_server::StreamingQuerierServer;
use vivace_runtime::{BuildInfo, GrpcClient, ReadinessCheck, Watched};

use crate::api::common::{Api, Tenancy};
use crate::api::{jaeger, mcp, tempo};
use crate::history::{self, History};
use crate::memory_budget::MemoryBudget;
use crate::queriers::{Dispatcher, Queriers};
use crate::query::{QueryRunner, ResultCache, Searcher, TraceFinder};
use crate::view::Views;
use crate::view::damage::Damage;
use crate::{Config, JaegerApi, Metrics, StreamingApi};

/// The dependencies of a query-frontend.
pub struct Dependencies {
    /// Keeps the View of the spans topic. May be shared with other stages of the process.
    pub views: ViewKeeper,
    /// The number of partitions of the spans topic, which may grow.
    pub partitions: watch::Receiver<u32>,
    /// For the hints about new ledger entries.
    pub log: SharedLog,
    /// Topic of the hints; it has as many partitions as the spans topic.
    pub ledger_topic: String,
    /// The querier of this process; used if the settings name no others.
    pub querier: Option<QuerierService>,
    /// Connects to queriers in other processes.
    pub client: GrpcClient,
    /// The limits of tenants: of queries, and for shuffle sharding.
    pub limits: Watched<Limits>,
    /// For time ranges relative to now.
    pub clock: Arc<dyn Clock>,
    /// Whether requests must name a tenant.
    pub multitenancy_enabled: bool,
    /// For `/api/status/buildinfo`.
    pub build: BuildInfo,
    /// For `/api/status/services`: the page as text, one line for each running service.
    pub services: Arc<dyn Fn() -> String + Send + Sync>,
    /// What [`Config::llm_file`] says.
    pub llm_mapping: crate::LlmMapping,
    /// Where memory is reserved.
    pub memory: Arc<Governor>,
    /// What is counted.
    pub metrics: Metrics,
}

/// Answers queries. Cheap to clone; all clones are one query-frontend.
#[derive(Clone)]
pub struct QueryFrontend(Arc<Inner>);

struct Inner {
    api: Arc<Api>,
    queries: Arc<QueryRunner>,
    log: SharedLog,
    ledger_topic: String,
    view_refresh: Duration,
    metrics: Metrics,
}

impl QueryFrontend {
    /// A query-frontend that refuses queries until [`QueryFrontend::run`] has read the ledger.
    #[must_use]
    pub fn new(config: Config, dependencies: Dependencies) -> Self {
        let queriers = match dependencies.querier {
            Some(local) if config.queriers.is_empty() => Queriers::fixed(vec![local]),
            _ => Queriers::remote(config.queriers.clone(), dependencies.client),
        };
        let budget =
            MemoryBudget::new(config.bytes_in_flight_max.as_usize(), Arc::clone(&dependencies.memory));
        let dispatcher = Arc::new(Dispatcher::new(
            queriers,
            budget,
            dependencies.metrics.clone(),
            config.jobs_in_flight_max,
        ));
        let views = Arc::new(Views::new(
            dependencies.views,
            dependencies.partitions,
            dependencies.limits.clone(),
            dependencies.metrics.clone(),
        ));
        let damage = Arc::new(Damage::new(config.damaged_blocks, dependencies.metrics.clone()));
        let (multitenancy, memory) = (dependencies.multitenancy_enabled, &dependencies.memory);
        let history =
            History::new(&config, multitenancy, &views, memory, &dependencies.metrics).map(Arc::new);
        let searcher = Searcher {
            history: history.clone(),
            config: config.clone(),
            limits: dependencies.limits,
            views: Arc::clone(&views),
            dispatcher: Arc::clone(&dispatcher),
            damage: Arc::clone(&damage),
            cache: ResultCache::new(&config, &dependencies.memory, dependencies.metrics.clone()),
            clock: dependencies.clock,
            memory: Arc::clone(&dependencies.memory),
        };
        let finder = TraceFinder { config: config.clone(), views, dispatcher, damage, history };
        let metrics = dependencies.metrics;
        let queries = Arc::new(QueryRunner::new(&config, finder, searcher, metrics.clone()));
        Self(Arc::new(Inner {
            view_refresh: config.view_refresh,
            api: Arc::new(Api {
                tenancy: Tenancy {
                    enabled: dependencies.multitenancy_enabled,
                    several: config.multi_tenant_queries_enabled,
                },
                queries: Arc::clone(&queries),
                build: dependencies.build,
                services: dependencies.services,
                metrics: metrics.clone(),
                memory: dependencies.memory,
                llm_mapping: Arc::new(dependencies.llm_mapping),
                config,
            }),
            queries,
            log: dependencies.log,
            ledger_topic: dependencies.ledger_topic,
            metrics,
        }))
    }

    /// The routes of the API, and of its streams over gRPC.
    pub fn routes(&self) -> Routes {
        let api = &self.0.api;
        let routes = tempo::routes(api).merge(jaeger::routes(api)).merge(mcp::routes(api));
        match api.queries.searcher.history {
            Some(_) => routes.layered(|router| router.layer(middleware::from_fn(history::unless_off))),
            None => routes,
        }
    }

    /// The streams of the API as a gRPC service.
    #[must_use]
    pub fn streaming_server(&self) -> StreamingQuerierServer<StreamingApi> {
        tempo::streaming_server(&self.0.api)
    }

    /// Jaeger's query API as a gRPC service.
    #[must_use]
    pub fn jaeger_server(&self) -> JaegerApi {
        JaegerApi::new(&self.0.api)
    }

    /// The states of the partitions that queries work with. Those whose ledger cannot be used are left out, and all
    /// until it was read once.
    #[must_use]
    pub fn partitions(&self) -> Vec<PartitionState> {
        let views = &self.0.queries.finder.views;
        let Ok(view) = views.current() else { return Vec::new() };
        view.partitions().iter().filter(|state| views.refused(state.partition()).is_none()).cloned().collect()
    }

    #[cfg(test)]
    pub(crate) fn streaming_api(&self) -> StreamingApi {
        StreamingApi::new(Arc::clone(&self.0.api))
    }

    /// Refreshes the View and the list of queriers until shutdown. Ready when the ledger was read and a querier is
    /// known.
    ///
    /// # Errors
    /// None: failures are retried.
    pub fn run(
        self,
        ready: ReadinessCheck,
        shutdown: CancellationToken,
    ) -> BoxFuture<'static, Result<(), Infallible>> {
        Box::pin(async move {
            let inner = &self.0;
            let queriers = &inner.queries.finder.dispatcher.queriers;
            let views = &inner.queries.finder.views;
            tokio::join!(
                views.follow(&inner.log, &inner.ledger_topic, inner.view_refresh, &ready, &shutdown),
                queriers.follow(&shutdown),
                async {
                    tokio::select! {
                        biased;
                        () = shutdown.cancelled() => {}
                        () = inner.announce(&ready) => {}
                    }
                },
            );
            Ok(())
        })
    }
}

impl Inner {
    /// Updates the readiness when the number of queriers or the refused partitions change.
    async fn announce(&self, ready: &ReadinessCheck) {
        let views = &self.queries.finder.views;
        views.loaded().await;
        let mut refusals = views.refusals();
        let mut known = self.queries.finder.dispatcher.queriers.known();
        loop {
            let count = *known.borrow_and_update();
            self.metrics.queriers.set(i64::try_from(count).unwrap_or(i64::MAX));
            match views.all_refused() {
                Some(problem) => ready.not_ready(problem),
                None if count == 0 => ready.not_ready("no querier found"),
                None => ready.ready(),
            }
            tokio::select! {
                biased;
                Ok(()) = known.changed() => {}
                Ok(()) = refusals.changed() => {}
                else => return,
            }
        }
    }
}

impl fmt::Debug for QueryFrontend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("QueryFrontend").field("finder", &self.0.queries.finder).finish_non_exhaustive()
    }
}

impl fmt::Debug for Dependencies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Dependencies")
            .field("views", &self.views)
            .field("log", &self.log)
            .finish_non_exhaustive()
    }
}
