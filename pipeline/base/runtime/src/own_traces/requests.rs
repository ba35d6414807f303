//! A span for each request that reaches a port, named as OpenTelemetry's conventions for HTTP and gRPC say.

use std::time::Duration;

use axum::Router;
use axum::extract::{MatchedPath, Request};
use axum::http::{HeaderMap, HeaderName, header};
use axum::response::Response;
use tonic::{Code, Status};
use tower_http::trace::TraceLayer;
use tracing::field::Empty;
use tracing::{Level, Span, info_span, span_enabled};
use tracing_opentelemetry::OpenTelemetrySpanExt;

use super::{context, shortened};
use crate::is_grpc;

/// Names the tenants of a request.
const TENANT: HeaderName = HeaderName::from_static("x-scope-orgid");
/// gRPC's health service, which probes ask all the time, and whose streams never end.
const HEALTH: &str = "/grpc.health.";

/// Traces the requests to these routes. A span includes the streaming of its response.
pub fn traced(router: Router) -> Router {
    if !span_enabled!(Level::INFO) {
        return router;
    }
    // The classes for gRPC: those for HTTP would ignore trailers.
    let layer = TraceLayer::new_for_grpc()
        .make_span_with(span_of)
        .on_request(())
        .on_response(record_response)
        .on_body_chunk(())
        .on_eos(record_trailers)
        .on_failure(());
    router.layer(layer)
}

fn span_of(request: &Request) -> Span {
    let (path, headers) = (shortened(request.uri().path()), request.headers());
    let text = |name: &HeaderName| headers.get(name).and_then(|value| value.to_str().ok()).map(shortened);
    let tenant = text(&TENANT);
    let span = if path.starts_with(HEALTH) {
        Span::none()
    } else if is_grpc(headers) {
        let method = path.trim_start_matches('/');
        info_span!(
            "rpc",
            otel.name = method,
            otel.kind = "server",
            otel.status_description = Empty,
            rpc.system.name = "grpc",
            rpc.method = method,
            rpc.response.status_code = Empty,
            user_agent.original = text(&header::USER_AGENT),
            tenant,
        )
    } else {
        let method = request.method().as_str();
        let route = request.extensions().get::<MatchedPath>().map(MatchedPath::as_str);
        let name = format!("{method} {}", route.unwrap_or_default());
        info_span!(
            "http",
            otel.name = name.trim_end(),
            otel.kind = "server",
            otel.status_code = Empty,
            http.request.method = method,
            http.route = route,
            http.response.status_code = Empty,
            url.path = path,
            url.query = request.uri().query().map(shortened),
            user_agent.original = text(&header::USER_AGENT),
            tenant,
        )
    };
    // An error means that nothing is recorded.
    drop(span.set_parent(context::of_caller(headers)));
    span
}

/// A span has the fields of its protocol only; others are ignored.
fn record_response(response: &Response, _latency: Duration, span: &Span) {
    let status = response.status();
    span.record("http.response.status_code", i64::from(status.as_u16()));
    if status.is_server_error() {
        span.record("otel.status_code", "error");
    }
    record_grpc_status(response.headers(), span);
}

fn record_trailers(trailers: Option<&HeaderMap>, _duration: Duration, span: &Span) {
    if let Some(trailers) = trailers {
        record_grpc_status(trailers, span);
    }
}

fn record_grpc_status(headers: &HeaderMap, span: &Span) {
    let Some(status) = Status::from_header_map(headers) else { return };
    span.record("rpc.response.status_code", name_of(status.code()).as_str());
    let is_server_error = matches!(
        status.code(),
        Code::Unknown
            | Code::DeadlineExceeded
            | Code::Unimplemented
            | Code::Internal
            | Code::Unavailable
            | Code::DataLoss
    );
    if is_server_error {
        span.record("otel.status_description", shortened(status.message()));
    }
}

/// `DEADLINE_EXCEEDED`.
fn name_of(code: Code) -> String {
    let mut name = String::new();
    for letter in format!("{code:?}").chars() {
        if letter.is_ascii_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_uppercase());
    }
    name
}
