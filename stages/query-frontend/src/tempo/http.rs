//! The router of the HTTP API: Tempo's routes, and Vivace's own, which `insights` collects.
//! Owns: the routes.
//! Does not own: single routes (`*_handlers`).

use std::sync::Arc;

use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use schemars::JsonSchema;
use serde::Serialize;
use vivace_access::Routes;
use vivace_endpoint::api::Api;
use vivace_endpoint::openapi::{Content, Operation};
use vivace_endpoint::serving::endpoint::Endpoint;
use vivace_endpoint::serving::serve;
use vivace_query::is_own_history_request;

use crate::{insights, page_settings};

mod accept;
mod diff_handler;
mod encoded_response;
mod file_handler;
mod logfmt;
mod outline_handlers;
mod plan_handler;
mod search_handlers;
mod trace_handlers;

const STATUS: Operation =
    Operation { has_tenant: false, response: Some(Content::TEXT), headers: &[], ..Operation::GET };
const ECHO: Operation =
    Operation { path: "/api/echo", summary: "The word `echo`, to test a connection", ..STATUS };
const SERVICES: Operation =
    Operation { path: "/api/status/services", summary: "The stages of the process, one a line", ..STATUS };
const BUILD_INFO: Operation = Operation {
    path: "/api/status/buildinfo",
    summary: "The version and the build",
    response: Some(Content::json::<BuildInfo>()),
    ..STATUS
};

/// Which build of Vivace answers.
#[derive(Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
struct BuildInfo {
    /// The branch that it was built from.
    branch: &'static str,
    /// The date of the build, or of its commit.
    build_date: &'static str,
    /// Who built it.
    build_user: &'static str,
    /// The version of the Rust compiler, under the name that Tempo's clients know.
    go_version: &'static str,
    /// Its commit.
    revision: &'static str,
    /// A version of Tempo, by which clients enable features.
    version: String,
    /// The version of Vivace.
    vivace_version: &'static str,
}

/// Tempo's routes, and our own.
fn table() -> Vec<Endpoint> {
    let mut table = vec![
        Endpoint::new(ECHO, get("echo")),
        Endpoint::new(BUILD_INFO, get(build_info)),
        Endpoint::new(SERVICES, get(services)),
        // Tempo's path, by which Kiali sees that tracing is up.
        Endpoint::new(Operation { path: "/status/services", ..SERVICES }, get(services)),
        diff_handler::endpoint(),
        file_handler::endpoint(),
        page_settings::endpoint(),
    ];
    table.extend(trace_handlers::endpoints());
    table.extend(outline_handlers::endpoints());
    table.extend(search_handlers::endpoints());
    table.extend(insights::endpoints());
    table.push(plan_handler::endpoint(&table));
    table
}

/// The paths of all routes that only read, without the prefix.
pub(crate) fn paths() -> Vec<&'static str> {
    table().into_iter().map(|endpoint| endpoint.path).collect()
}

/// The routes of Tempo's API and of the analyses, for the OpenAPI document.
#[must_use]
pub fn operations() -> Vec<Operation> {
    table()
        .into_iter()
        .chain(insights::writing_endpoints())
        .flat_map(|endpoint| endpoint.operations)
        .collect()
}

/// All routes, below the configured prefix. All but writes, the diff and the trace file only accept GET, or its
/// parameters as a form (405).
pub(crate) fn routes(api: &Arc<Api>) -> Routes {
    let routes = table().into_iter().map(|endpoint| (endpoint.path, endpoint.handler)).collect();

    // The configured URL of a data source may end with a slash.
    let prefix = &api.config.http_api_prefix;
    let prefixes = [prefix.clone(), format!("{prefix}/")];
    serve(api, &prefixes, routes).merge(insights::writing_routes(api, &prefixes))
}

async fn build_info(State(api): State<Arc<Api>>, headers: HeaderMap) -> Result<Json<BuildInfo>, StatusCode> {
    // Queries ask for the version before they ask for history, so no other route needs this check.
    if is_own_history_request(&api.config, &headers) {
        return Err(StatusCode::LOOP_DETECTED);
    }

    Ok(Json(BuildInfo {
        branch: api.build.branch,
        build_date: api.build.build_date,
        build_user: api.build.build_user,
        go_version: api.build.compiler,
        revision: api.build.revision,
        version: api.config.tempo_version.clone(),
        vivace_version: api.build.version,
    }))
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
