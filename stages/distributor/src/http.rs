//! Spans over HTTP: a `POST` to a path of [`PATHS`], in one of its formats.
//! Owns: methods, HTTP statuses and headers. Does not own: the bodies of requests and responses (`format`).

use std::sync::Arc;
use std::time::Duration;

use ::http::{HeaderMap, HeaderValue, Method, StatusCode, Version, header};
use axum::Router;
use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use tokio::time::timeout;

use crate::body::{self, Framing};
use crate::encoding::Encoding;
use crate::error::RequestError;
use crate::format::{Format, OTLP, PATHS};
use crate::intake::{Head, Intake};
use crate::metrics::Outcome;
use crate::rpc::ExportTraceServiceResponse;

/// How long to keep reading after a refusal, so that the sender gets the response instead of a connection reset.
const DISCARD_TIME_MAX: Duration = Duration::from_secs(5);
/// How many bytes to read then.
const DISCARD_BYTES_MAX: usize = 256 << 20;

/// The paths of the HTTP port.
pub(crate) fn router(intake: Arc<Intake>) -> Router {
    let mut router = Router::new();
    for &(path, formats) in PATHS {
        router = router.route(path, any(move |intake, request| export(intake, formats, request)));
    }
    router.fallback(elsewhere).with_state(intake)
}

async fn export(State(intake): State<Arc<Intake>>, formats: &[Format], request: Request) -> Response {
    let (head, mut body) = request.into_parts();
    let response = answer(&intake, formats, &head.method, &head.headers, &mut body).await;
    if !response.status().is_success() {
        discard(head.version, &mut body).await;
    }
    response
}

async fn elsewhere(State(intake): State<Arc<Intake>>, request: Request) -> Response {
    let (head, mut body) = request.into_parts();
    let error = intake.misdirected(&head.method, head.uri.path());
    discard(head.version, &mut body).await;
    match Format::of(&head.headers, OTLP) {
        Some(format) => failure(&intake, &error, format),
        None => (error.status(), format!("{error}\n")).into_response(),
    }
}

/// Drains the body before a refusal. HTTP/2 can reset the stream after the response; HTTP/1 needs the whole body to be
/// read.
async fn discard(version: Version, body: &mut Body) {
    if version < Version::HTTP_2 {
        // The response is the same whether the rest arrives or not.
        drop(timeout(DISCARD_TIME_MAX, body::discard(body, DISCARD_BYTES_MAX)).await);
    }
}

async fn answer(
    intake: &Intake,
    formats: &[Format],
    method: &Method,
    headers: &HeaderMap,
    body: &mut Body,
) -> Response {
    if method != Method::POST {
        let allow = [(header::ALLOW, HeaderValue::from_static("POST"))];
        return (StatusCode::METHOD_NOT_ALLOWED, allow, "405 method not allowed, supported: [POST]\n")
            .into_response();
    }
    let Some(format) = Format::of(headers, formats) else {
        let supported: Vec<_> = formats.iter().map(|format| format.content_type()).collect();
        let text = format!("415 unsupported media type, supported: [{}]\n", supported.join(", "));
        return (StatusCode::UNSUPPORTED_MEDIA_TYPE, text).into_response();
    };
    let count = intake.metrics.request(format.protocol());
    match handle(intake, format, headers, body).await {
        Ok(response) => {
            count.finish(if response.rejects_spans() { Outcome::Partial } else { Outcome::Accepted });
            format.accepted(&response)
        }
        Err(error) => {
            count.finish(error.outcome());
            failure(intake, &error, format)
        }
    }
}

async fn handle(
    intake: &Intake,
    format: Format,
    headers: &HeaderMap,
    body: &mut Body,
) -> Result<ExportTraceServiceResponse, RequestError> {
    let tenant = intake.tenant(headers)?;
    let encoding = Encoding::of_header(headers.get(header::CONTENT_ENCODING))?;
    let length = headers.get(header::CONTENT_LENGTH).and_then(|value| value.to_str().ok());
    let framing = Framing::Http { content_length: length.and_then(|length| length.parse().ok()) };
    intake.ingest(Head { format, encoding, framing }, tenant, body).await
}

fn failure(intake: &Intake, error: &RequestError, format: Format) -> Response {
    let refusal = intake.refusal(error);
    let mut response = (error.status(), format.refused(&refusal)).into_response();
    if let Some(delay) = refusal.retry_delay {
        // In whole seconds; at least one, or senders would retry immediately.
        let seconds = delay.as_secs_f64().ceil().max(1.0) as u64;
        response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from(seconds));
    }
    if matches!(error, RequestError::Encoding(_)) {
        let accepted = HeaderValue::from_static(Encoding::ACCEPTED);
        response.headers_mut().insert(header::ACCEPT_ENCODING, accepted);
    }
    response
}
