//! Tempo's HTTP API.
//! Owns: the routes.
//! Does not own: single routes (`*_handlers`).

use std::sync::Arc;

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use vivace_access::Routes;

use crate::api::Api;
use crate::serving::{Route, serve};

mod accept;
mod diff_handler;
mod encoded_response;
mod file_handler;
mod logfmt;
mod outline_handlers;
mod plan_handler;
mod search_handlers;
mod trace_handlers;

/// Tempo's routes, and our own.
fn table() -> Vec<Route> {
    let plans = vec![("/api/plan/{*route}", get(plan_handler::plan))];
    let own = [outline_handlers::routes(), file_handler::routes(), crate::analysis::routes(), plans];
    tempo_routes().into_iter().chain(own.into_iter().flatten()).collect()
}

fn tempo_routes() -> [Route; 14] {
    [
        ("/api/echo", get("echo")),
        ("/api/status/buildinfo", get(build_info)),
        ("/api/status/services", get(services)),
        // Tempo's path, by which Kiali sees that tracing is up.
        ("/status/services", get(services)),
        ("/api/traces/{id}", get(trace_handlers::v1)),
        ("/api/v2/traces/{id}", get(trace_handlers::v2)),
        ("/api/v2/traces/diff", diff_handler::route()),
        ("/api/search", get(search_handlers::traces)),
        ("/api/search/tags", get(search_handlers::tag_names_v1)),
        ("/api/v2/search/tags", get(search_handlers::tag_names_v2)),
        ("/api/search/tag/{*tag}", get(search_handlers::tag_values_v1)),
        ("/api/v2/search/tag/{*tag}", get(search_handlers::tag_values_v2)),
        ("/api/metrics/query_range", get(search_handlers::range)),
        ("/api/metrics/query", get(search_handlers::instant)),
    ]
}

/// The paths of all routes, without the prefix.
pub(crate) fn paths() -> Vec<&'static str> {
    table().into_iter().map(|(path, _)| path).collect()
}

/// All routes, below the configured prefix. All but the diff and the trace file accept GET only (405).
pub(crate) fn routes(api: &Arc<Api>) -> Routes {
    // The configured URL of a data source may end with a slash.
    let prefix = &api.config.http_api_prefix;
    serve(api, &[prefix.clone(), format!("{prefix}/")], table())
}

/// Clients enable features by `version`, so our own version is a field of its own.
async fn build_info(State(api): State<Arc<Api>>) -> impl IntoResponse {
    let mut build = serde_json::json!(api.build);
    build["vivaceVersion"] = api.build.version.into();
    build["version"] = api.config.tempo_version.as_str().into();
    axum::Json(build)
}

async fn services(State(api): State<Arc<Api>>) -> String {
    (api.services)()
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
