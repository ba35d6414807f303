//! Tempo's HTTP API.
//! Owns: the routes, and what they have in common: tenants, limits, metrics, compression, errors, and which web
//! pages may use them.
//! Does not own: single routes (`*_handlers`).

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get};
use parking_lot::Mutex;
use tokio::time::Instant;
use tower_http::CompressionLevel;
use tower_http::compression::predicate::NotForContentType;
use tower_http::compression::{CompressionLayer, DefaultPredicate, Predicate};
use vivace_access::{Need, Routes};
use vivace_runtime::WebPages;

use crate::api::tempo::Tempo;
use crate::metrics::{Metrics, RequestLabels, RouteLabels};
use crate::query::flow_of;
use crate::{Config, QueryError};

mod accept;
mod costs;
mod encoded_body;
mod logfmt;
mod outline_handlers;
mod params;
mod search_handlers;
mod streamed_body;
mod summary_handlers;
mod tenants;
mod trace_handlers;

pub(crate) use encoded_body::check_size;
pub(crate) use tenants::Tenancy;

const PLAIN_TEXT: &str = "text/plain; charset=utf-8";
/// `Retry-After` of a query that was refused because of load: most queries are done by then.
const RETRY_AFTER_SECONDS: u16 = 5;
/// Status in the metrics if the client disconnects before it has its answer.
const CLIENT_GONE: u16 = 499;

/// A path and what answers it.
type Route = (&'static str, MethodRouter<Arc<Tempo>>);

/// Tempo's routes, and our own.
fn table() -> Vec<Route> {
    let own = [outline_handlers::routes(), summary_handlers::routes()];
    tempo_routes().into_iter().chain(own.into_iter().flatten()).collect()
}

fn tempo_routes() -> [Route; 13] {
    [
        ("/api/echo", get("echo")),
        ("/api/status/buildinfo", get(build_info)),
        ("/api/status/services", get(services)),
        // Tempo's path, by which Kiali sees that tracing is up.
        ("/status/services", get(services)),
        ("/api/traces/{id}", get(trace_handlers::v1)),
        ("/api/v2/traces/{id}", get(trace_handlers::v2)),
        ("/api/search", get(search_handlers::traces)),
        ("/api/search/tags", get(search_handlers::tag_names_v1)),
        ("/api/v2/search/tags", get(search_handlers::tag_names_v2)),
        ("/api/search/tag/{*tag}", get(search_handlers::tag_values_v1)),
        ("/api/v2/search/tag/{*tag}", get(search_handlers::tag_values_v2)),
        ("/api/metrics/query_range", get(search_handlers::range)),
        ("/api/metrics/query", get(search_handlers::instant)),
    ]
}

/// For the test that no route returns what its caller may not see.
#[cfg(test)]
pub(crate) fn paths() -> Vec<&'static str> {
    table().into_iter().map(|(path, _)| path).collect()
}

/// The web pages that may use the API. The server of its port must apply it, as it also refuses requests.
#[must_use]
pub fn web_pages(config: &Config) -> Option<WebPages> {
    let paths = table().into_iter().map(|(route, _)| {
        let start = route.split('{').next().unwrap_or(route);
        format!("{}{start}", config.http_api_prefix)
    });
    WebPages::new(&config.cors_origins, paths)
}

/// All routes, below the configured prefix. They accept GET only (405).
pub(crate) fn routes(api: &Arc<Tempo>) -> Routes {
    let mut routes = Routes::default();
    for (route, handler) in table() {
        let counter = RouteCounter { metrics: api.metrics.clone(), route };
        let handler =
            handler.layer(middleware::from_fn_with_state(counter, count)).with_state(Arc::clone(api));
        // The configured URL of a data source may end with a slash.
        for slash in ["", "/"] {
            let path = format!("{}{slash}{route}", api.config.http_api_prefix);
            routes = routes.route(&path, Need::READ, handler.clone());
        }
    }
    // To halve a large outline takes longer than to send it, and would keep an async thread busy.
    let worth_it = DefaultPredicate::new().and(NotForContentType::const_new(outline_handlers::CONTENT_TYPE));
    let compression = CompressionLayer::new().gzip(true).quality(CompressionLevel::Fastest);
    let in_flow = middleware::from_fn_with_state(Arc::clone(api), run_in_flow);
    routes.layered(|router| router.layer(in_flow).layer(compression.compress_when(worth_it)))
}

/// Clients enable features by `version`, so our own version is a field of its own.
async fn build_info(State(api): State<Arc<Tempo>>) -> impl IntoResponse {
    let mut build = serde_json::json!(api.build);
    build["vivaceVersion"] = api.build.version.into();
    build["version"] = api.config.tempo_version.as_str().into();
    axum::Json(build)
}

async fn services(State(api): State<Arc<Tempo>>) -> String {
    (api.services)()
}

impl IntoResponse for QueryError {
    fn into_response(self) -> Response {
        let (status, text) = self.refusal();
        let mut response = (status, [(header::CONTENT_TYPE, PLAIN_TEXT)], text).into_response();
        if status == StatusCode::TOO_MANY_REQUESTS {
            response.headers_mut().insert(header::RETRY_AFTER, RETRY_AFTER_SECONDS.into());
        }
        response
    }
}

/// Counts the requests of a route.
#[derive(Clone)]
pub(crate) struct RouteCounter {
    pub(crate) metrics: Metrics,
    pub(crate) route: &'static str,
}

/// A request that has not been counted yet.
pub(crate) struct Counted {
    counter: RouteCounter,
    started: Instant,
    status_code: u16,
}

impl Counted {
    pub(crate) fn new(counter: RouteCounter) -> Self {
        Self { counter, started: Instant::now(), status_code: CLIENT_GONE }
    }

    pub(crate) const fn route(&self) -> &'static str {
        self.counter.route
    }

    /// Counts the request with this status.
    pub(crate) fn end(mut self, status: StatusCode) {
        self.status_code = status.as_u16();
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        let RouteCounter { metrics, route } = &self.counter;
        metrics.requests.get_or_create(&RequestLabels { route, status_code: self.status_code }).inc();
        let seconds = self.started.elapsed().as_secs_f64();
        metrics.seconds.get_or_create(&RouteLabels { route }).observe(seconds);
    }
}

/// A request that is counted when its response begins, unless its handler takes it to count it at the end.
#[derive(Clone)]
struct Uncounted(Arc<Mutex<Option<Counted>>>);

impl Uncounted {
    /// What counts the request with a status, if nothing else has taken that over.
    fn take(&self) -> impl FnOnce(StatusCode) + use<> {
        let counted = self.0.lock().take();
        move |status| counted.into_iter().for_each(|counted| counted.end(status))
    }
}

async fn count(State(counter): State<RouteCounter>, mut request: Request, next: Next) -> Response {
    let uncounted = Uncounted(Arc::new(Mutex::new(Some(Counted::new(counter)))));
    request.extensions_mut().insert(uncounted.clone());
    let response = next.run(request).await;
    uncounted.take()(response.status());
    response
}

/// Runs a request as one flow: what comes after the query, such as encoding its answer, counts for its tenant, too.
async fn run_in_flow(State(api): State<Arc<Tempo>>, request: Request, next: Next) -> Response {
    // The handler refuses wrong tenants.
    let tenants = api.tenancy.tenants(request.headers()).unwrap_or_default();
    flow_of(&tenants).run(next.run(request)).await
}

/// The values of a repeated header as one list.
fn joined(headers: &HeaderMap, name: &header::HeaderName) -> String {
    let values: Vec<_> = headers.get_all(name).iter().filter_map(|value| value.to_str().ok()).collect();
    values.join(",")
}

/// 404 without a body, like Tempo.
fn not_found() -> Response {
    StatusCode::NOT_FOUND.into_response()
}
