//! The query-frontend: the routes and gRPC services of all APIs, over one engine.

use std::fmt;
use std::sync::Arc;

use axum::extract::State;
use axum::http::{Extensions, header};
use axum::routing::get;
use object_store::ObjectStore;
use reqwest::Url;
use vivace_access::Routes;
use vivace_endpoint::api::Api;
use vivace_endpoint::error::ApiError;
use vivace_endpoint::openapi;
use vivace_endpoint::openapi::Operation;
use vivace_endpoint::serving::serve;
use vivace_endpoint::tenancy::Tenancy;
use vivace_explain::explain_change;
use vivace_incidents::IncidentStores;
use vivace_incidents::watcher::{IncidentMetrics, IncidentsConfig, SendError, Watcher, damage_report};
use vivace_proto::tempopb::streaming_querier_server::StreamingQuerierServer;
use vivace_query::{Config, Engine, compute};
use vivace_runtime::{BuildInfo, Readiness, ReadinessCheck, WebPages};

use crate::{JaegerApi, Metrics, StreamingApi, jaeger, mcp, tempo};

/// The dependencies of a query-frontend.
pub struct Dependencies {
    /// Runs the queries.
    pub engine: Engine,
    /// The bucket, for incidents and the answers to them.
    pub store: Arc<dyn ObjectStore>,
    /// The settings of incidents, which must be valid.
    pub incidents: IncidentsConfig,
    /// For `/api/status/buildinfo`.
    pub build: BuildInfo,
    /// For `/api/status/services`: the page as text, one line for each running service.
    pub services: Arc<dyn Fn() -> String + Send + Sync>,
    /// What [`Config::llm_file`] says.
    pub llm_mapping: crate::LlmMapping,
    /// What is counted.
    pub metrics: Metrics,
}

/// Answers queries. Cheap to clone; all clones are one query-frontend.
#[derive(Clone, Debug)]
pub struct QueryFrontend(Arc<Api>);

impl QueryFrontend {
    /// A query-frontend that refuses queries until [`Engine::run`] has read the ledger.
    ///
    /// # Panics
    /// If the settings of incidents are invalid.
    #[must_use]
    pub fn new(dependencies: Dependencies) -> Self {
        let Dependencies { engine, store, incidents, build, services, llm_mapping, metrics } = dependencies;
        let (config, memory) = (engine.config().clone(), Arc::clone(engine.memory()));
        let tenancy = Tenancy { enabled: engine.has_tenants(), several: config.multi_tenant_queries_enabled };
        let page = incidents.page_url.trim().parse().ok();

        let mut extensions = Extensions::new();
        extensions.insert(Arc::new(llm_mapping));
        IncidentStores::new(incidents, store, Arc::clone(&memory)).add_to(&mut extensions);

        Self(Arc::new(Api {
            config,
            engine: Arc::new(engine),
            tenancy,
            build,
            services,
            page,
            metrics,
            memory,
            extensions: Arc::new(extensions),
        }))
    }

    /// The routes of the API, and of its streams over gRPC.
    pub fn routes(&self) -> Routes {
        tempo::routes(&self.0).merge(jaeger::routes(&self.0)).merge(mcp::routes(&self.0))
    }

    /// The route of the OpenAPI document of these operations.
    pub fn document_route(&self, operations: Vec<Operation>) -> Routes {
        let operations: Arc<[Operation]> = operations.into();
        let show = |State(api): State<Arc<Api>>| async move {
            let document = compute(move || Ok(openapi::document(&operations, &api.config.http_api_prefix)));
            Ok::<_, ApiError>(([(header::CONTENT_TYPE, "application/json")], document.await?))
        };

        let prefixes = std::slice::from_ref(&self.0.config.http_api_prefix);
        serve(&self.0, prefixes, vec![(openapi::PATH, get(show))])
    }

    /// The streams of the API as a gRPC service.
    #[must_use]
    pub fn streaming_server(&self) -> StreamingQuerierServer<StreamingApi> {
        tempo::streaming_server(&self.0)
    }

    /// Jaeger's query API as a gRPC service.
    #[must_use]
    pub fn jaeger_server(&self) -> JaegerApi {
        JaegerApi(Arc::clone(&self.0))
    }

    /// The engine that answers its queries.
    pub fn engine(&self) -> Arc<Engine> {
        Arc::clone(&self.0.engine)
    }

    /// The watch of this query-frontend for incidents. `page` is the URL of the web UI, for links.
    ///
    /// # Errors
    /// If the settings are invalid.
    pub fn watcher(
        &self,
        config: IncidentsConfig,
        page: Url,
        metrics: IncidentMetrics,
        readiness: &Readiness,
    ) -> Result<Watcher, SendError> {
        Watcher::new(Arc::clone(&self.0), explain_change, config, page, metrics, readiness)
    }

    /// Shows the damaged files of answers, records and saved items that it has met. It runs until it is dropped.
    pub async fn report_damage(&self, check: ReadinessCheck) {
        Box::pin(damage_report::report(&self.0, check)).await;
    }

    /// Another query-frontend on the same engine, with its own copies of the incidents in `store`.
    #[must_use]
    pub fn replica(&self, store: Arc<dyn ObjectStore>) -> Self {
        let api = &self.0;
        let config = IncidentStores::of(api).config.clone();

        let mut extensions = Extensions::clone(&api.extensions);
        IncidentStores::new(config, store, Arc::clone(&api.memory)).add_to(&mut extensions);
        Self(Arc::new(Api { extensions: Arc::new(extensions), ..Api::clone(api) }))
    }

    /// The handlers of [`Self::streaming_server`], for calls within the process.
    #[must_use]
    pub fn streaming_api(&self) -> StreamingApi {
        StreamingApi(Arc::clone(&self.0))
    }
}

/// The web pages that may use the APIs. The server of their port must apply it, as it also refuses requests.
#[must_use]
pub fn web_pages(config: &Config) -> Option<WebPages> {
    let paths = tempo::paths().into_iter().chain([jaeger::PATH, mcp::PATH, openapi::PATH]).map(|route| {
        let start = route.split('{').next().unwrap_or(route);
        format!("{}{start}", config.http_api_prefix)
    });
    WebPages::new(&config.cors_origins, paths)
}

impl fmt::Debug for Dependencies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Dependencies").field("engine", &self.engine).finish_non_exhaustive()
    }
}
