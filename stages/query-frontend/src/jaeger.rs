//! Jaeger's query API: the JSON that its UI, Grafana and Kiali read, and version 3 over HTTP and gRPC.
//! Owns: its paths, parameters and messages, and what its searches mean in TraceQL.
//! Does not own: running queries (vivace-query).
//!
//! `http` and `grpc` read a request, and ask `services`, `traces` or `monitor` with its `context`.

mod context;
mod failure;
mod filter;
mod grpc;
mod http;
mod inputs;
mod messages;
mod monitor;
mod services;
mod strict_otlp;
mod trace_json;
mod traces;
mod ui;

use std::sync::Arc;

use axum::body::Body;
use axum::routing::{any, any_service};
use tonic::Status;
use tonic::server::NamedService;
use vivace_access::{Need, Routes};
use vivace_endpoint::api::Api;
use vivace_endpoint::serving::serve;

#[cfg(test)]
pub(crate) use self::grpc::CALLS;
pub use self::grpc::JaegerApi;
#[cfg(test)]
pub(crate) use self::http::paths;
#[cfg(test)]
pub(crate) use self::messages::*;

/// What all paths of the API over HTTP begin with, below the configured prefix.
pub(crate) const PATH: &str = "/jaeger/api/";
/// Kiali calls version 2 unless it is told otherwise.
const VERSION_2: &str = "Vivace has jaeger.api_v3.QueryService, not version 2; in Kiali, set use_grpc: false";

/// The routes of the API, of the UI if there is one, and of the calls over gRPC.
pub(crate) fn routes(api: &Arc<Api>) -> Routes {
    let table = http::table().into_iter().chain(ui::table(&api.config)).collect();
    let version_2 = || async { Status::unimplemented(VERSION_2).into_http::<Body>() };
    serve(api, std::slice::from_ref(&api.config.http_api_prefix), table)
        .route(
            &format!("/{}/{{*call}}", JaegerApi::NAME),
            Need::READ,
            any_service(JaegerApi(Arc::clone(api))),
        )
        .route("/jaeger.api_v2.QueryService/{*call}", Need::READ, any(version_2))
}
