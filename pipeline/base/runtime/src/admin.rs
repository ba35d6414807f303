//! The admin endpoints for probes, Prometheus and operators, the same for every stage.

use std::sync::Arc;

use axum::extract::State;
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, get};
use axum::{Extension, Router};
use parking_lot::Mutex;
use prometheus_client::encoding::text;
use prometheus_client::metrics::info::Info;
use prometheus_client::registry::Registry;

use crate::process_metrics::ProcessCollector;
use crate::{BuildInfo, Readiness};

/// Where all metrics of the process are registered.
pub type SharedRegistry = Arc<Mutex<Registry>>;

const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
const JSON: &str = "application/json";
const PLAIN_TEXT: &str = "text/plain; charset=utf-8";

/// What the pages show.
#[derive(Clone, Debug)]
pub struct AdminState {
    /// For `/metrics`.
    pub registry: SharedRegistry,
    /// For `/ready`.
    pub readiness: Readiness,
    /// For `/status/version`.
    pub build: BuildInfo,
    /// The body of `/status/config`.
    pub settings: Arc<str>,
}

/// Marks a request that was admitted without authentication: the response may only say that the process is there, and
/// whether it is ready.
#[derive(Clone, Copy, Debug)]
pub struct Anonymous;

/// A registry with the metrics of the process and `vivace_build_info` in it.
#[must_use]
pub fn new_registry(build: &BuildInfo) -> SharedRegistry {
    let mut registry = Registry::default();
    registry.register_collector(Box::new(ProcessCollector));
    registry.register("vivace_build", "Which build this is", Info::new(build.labels().to_vec()));
    Arc::new(Mutex::new(registry))
}

/// `/status/config`, and all that [`health_router`] has: for an admin port.
pub fn admin_router(state: AdminState) -> Router {
    let config = Router::new().route(
        "/status/config",
        get(|State(state): State<AdminState>| async move { state.settings.to_string() }),
    );
    config.with_state(state.clone()).merge(health_router(state))
}

/// `/live`, `/ready`, `/metrics` and `/status/version`; merge it into a stage's own routes.
///
/// `/live` succeeds whenever the process can answer requests: a process that waits for its bucket must not be killed.
pub fn health_router(state: AdminState) -> Router {
    Router::new()
        .route("/live", get("alive\n"))
        .route("/ready", get(ready))
        .route(
            "/status/version",
            get(|State(state): State<AdminState>| async move { state.build.to_string() }),
        )
        .route("/metrics", metrics_page(Arc::clone(&state.registry)))
        .with_state(state)
}

/// A page with the metrics of a registry.
pub fn metrics_page<S: Clone + Send + Sync + 'static>(registry: SharedRegistry) -> MethodRouter<S> {
    get(metrics).with_state(registry)
}

/// Whether the request is a probe of health: `/live`, or `/ready` without details. Anybody may send it.
#[must_use]
pub fn is_health_probe(request: &Parts) -> bool {
    match request.uri.path() {
        "/live" => true,
        "/ready" => !wants_details(&request.uri, &request.headers),
        _ => false,
    }
}

fn wants_details(uri: &Uri, headers: &HeaderMap) -> bool {
    let accepts = |value: &header::HeaderValue| value.as_bytes().starts_with(JSON.as_bytes());
    let asked = |name: &str| name == "detail" || name.starts_with("detail=");
    uri.query().unwrap_or_default().split('&').any(asked)
        || headers.get_all(header::ACCEPT).iter().any(accepts)
}

/// Plain text for probes; the state of each check with `?detail`, or if the client accepts JSON. Reasons name
/// addresses, so not everybody gets them.
async fn ready(
    State(state): State<AdminState>,
    anonymous: Option<Extension<Anonymous>>,
    uri: Uri,
    headers: HeaderMap,
) -> Response {
    if wants_details(&uri, &headers) {
        let report = state.readiness.report();
        let status = if report.ready { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
        return (status, axum::Json(report)).into_response();
    }
    let (status, text) = match state.readiness.state() {
        Ok(()) => (StatusCode::OK, "ready\n".to_owned()),
        Err(_) if anonymous.is_some() => {
            (StatusCode::SERVICE_UNAVAILABLE, "not ready; /ready?detail tells operators why\n".to_owned())
        }
        Err(problems) => (StatusCode::SERVICE_UNAVAILABLE, format!("not ready\n{problems}\n")),
    };
    (status, text).into_response()
}

async fn metrics(State(registry): State<SharedRegistry>) -> impl IntoResponse {
    // Reads files and writes thousands of lines.
    let page = tokio::task::spawn_blocking(move || {
        let mut page = String::new();
        text::encode(&mut page, &registry.lock()).map(|()| page)
    });
    match page.await {
        Ok(Ok(page)) => (StatusCode::OK, [(header::CONTENT_TYPE, OPEN_METRICS)], page),
        Ok(Err(_)) | Err(_) => {
            let problem = "failed to encode the metrics\n".to_owned();
            (StatusCode::INTERNAL_SERVER_ERROR, [(header::CONTENT_TYPE, PLAIN_TEXT)], problem)
        }
    }
}
