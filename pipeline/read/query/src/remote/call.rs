//! The requests of one query to Tempo.
//! Owns: their headers, the size and memory of their responses, their metrics, and what failures are called.

use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use reqwest::{Client, RequestBuilder, StatusCode, Url, header};
use serde::de::DeserializeOwned;
use tokio::time::Instant;
use vivace_api::{PROTOBUF, REMOTE_HEADER};
use vivace_memory::{MemoryExhausted, Permit};
use vivace_model::duration_text::read_duration;
use vivace_model::{ByteSize, TenantId, causes};
use vivace_runtime::without_echoes;

use super::responses::KeptResponses;
use super::version::Version;
use crate::Metrics;
use crate::compute::compute_over;
use crate::metrics::{RemoteKindLabels, RemoteLabels};
use crate::remote_error::{Cause, RemoteError, clipped};

/// Memory for each byte of a response: the byte itself, what is decoded from it, and what is made of that.
const MEMORY_FACTOR: usize = 5;
/// Requests of one query at the same time.
const REQUESTS_AT_ONCE: usize = 4;
/// A warning of this length gets no further reasons, as it is also sent as a header.
const REASONS_BYTES_MAX: usize = 500;
/// Parts into which a query is divided for Tempo's limits of time ranges.
pub(super) const PARTS_MAX: usize = 64;

/// Parameters of a request.
pub(super) type Parameters = [(&'static str, String)];

/// What a request asks for.
#[derive(Clone, Copy)]
pub(super) enum RequestKind {
    Status,
    Trace,
    Search,
    Tags,
    Metrics,
}

impl RequestKind {
    /// The label in metrics.
    const fn name(self) -> &'static str {
        match self {
            Self::Status => "status",
            Self::Trace => "trace",
            Self::Search => "search",
            Self::Tags => "tags",
            Self::Metrics => "metrics",
        }
    }

    /// All versions answer in JSON, except for traces.
    const fn media_type(self) -> &'static str {
        match self {
            Self::Trace => PROTOBUF,
            Self::Status | Self::Search | Self::Tags | Self::Metrics => "application/json",
        }
    }
}

/// An HTTP client for Tempo.
#[derive(Clone, Debug)]
pub(super) struct TempoClient {
    pub(super) http: Client,
    /// The credential that it sends, which an error page may quote.
    pub(super) authorization: Option<header::HeaderValue>,
}

/// Sends the requests of one query. Clones share the limit of bytes.
#[derive(Clone)]
pub(super) struct Call {
    pub(super) version: Version,
    client: TempoClient,
    url: Url,
    /// The value of the tenant header. If it is empty, no header is sent.
    tenants: String,
    bytes_max: ByteSize,
    received: Arc<Mutex<Received>>,
    /// Only if the responses will not change.
    kept: Option<KeptResponses>,
    metrics: Metrics,
}

/// What the responses so far have in common.
struct Received {
    memory: Permit,
    /// Why they are incomplete.
    partial: Option<RemoteError>,
}

impl Call {
    pub(super) fn new(
        client: TempoClient,
        url: Url,
        tenants: String,
        memory: Permit,
        bytes_max: ByteSize,
        metrics: Metrics,
    ) -> Self {
        let received = Arc::new(Mutex::new(Received { memory, partial: None }));
        Self { version: Version::Vivace, client, url, tenants, bytes_max, received, kept: None, metrics }
    }

    pub(super) fn with_version(self, version: Version) -> Self {
        Self { version, ..self }
    }

    pub(super) fn keeping(self, kept: Option<KeptResponses>) -> Self {
        Self { kept, ..self }
    }

    pub(super) fn without_tenants(&self) -> Self {
        Self { tenants: String::new(), ..self.clone() }
    }

    /// Records that a response is used although it is incomplete.
    pub(super) fn mark_partial(&self, reason: impl Into<String>) {
        let reason = reason.into();
        let mut received = self.received.lock();

        let Some(earlier) = &mut received.partial else {
            received.partial = Some(RemoteError::new(Cause::Partial, reason));
            return;
        };

        let has_space = earlier.reason.len() <= REASONS_BYTES_MAX;
        if has_space && !earlier.reason.contains(&reason) {
            earlier.reason = format!("{}; {reason}", earlier.reason);
        }
    }

    /// Returns why the responses are incomplete, and their memory.
    pub(super) fn finish(self) -> (Option<RemoteError>, Permit) {
        let Received { memory, partial } = &mut *self.received.lock();
        (partial.take(), memory.split(memory.bytes()))
    }

    /// Sends a request whose response is JSON. `convert` runs off the async threads.
    pub(super) async fn get_json<M: DeserializeOwned, T: Send + 'static>(
        &self,
        kind: RequestKind,
        path: &[&str],
        parameters: &Parameters,
        convert: impl FnOnce(M) -> Result<T, RemoteError> + Send + 'static,
    ) -> Result<T, RemoteError> {
        let request = format!("{:?} {path:?} {parameters:?}", self.tenants);
        let known = match &self.kept {
            Some(kept) => kept.get(&request).await,
            None => None,
        };

        let is_new = known.is_none();
        let body = match known {
            Some(body) => self.reserve(body.len()).map(|()| body)?,
            None => match self.get(kind, path, parameters).await? {
                (StatusCode::OK, body) => Arc::from(body),
                (status, body) => return Err(refusal(status, &body)),
            },
        };

        let json = Arc::clone(&body);
        let read = move || convert(serde_json::from_slice(&json).map_err(RemoteError::unreadable)?);
        let converted = decode(body.len(), read).await?;

        // A part that is missing now may come at the next try.
        let is_complete = self.received.lock().partial.is_none();
        if let Some(kept) = self.kept.as_ref().filter(|_| is_new && is_complete) {
            kept.insert(&request, body).await;
        }
        Ok(converted)
    }

    /// Sends a request, and returns its response whatever the status is. `path` has the segments below `/api`.
    pub(super) async fn get(
        &self,
        kind: RequestKind,
        path: &[&str],
        parameters: &Parameters,
    ) -> Result<(StatusCode, Vec<u8>), RemoteError> {
        let request = self.request(kind, path, parameters);
        let mut guard =
            RequestGuard { metrics: &self.metrics, kind: kind.name(), began: Instant::now(), status_code: 0 };

        let mut response = request.send().await.map_err(unreached)?;
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(unreached)? {
            self.reserve(chunk.len())?;
            body.extend_from_slice(&chunk);
        }

        guard.status_code = response.status().as_u16();
        if !response.status().is_success() {
            // Warnings quote it to everyone who may query.
            let text = String::from_utf8_lossy(&body);
            body = without_echoes(&text, self.url.as_str(), &self.client.authorization).into_bytes();
        }
        Ok((response.status(), body))
    }

    fn request(&self, kind: RequestKind, path: &[&str], parameters: &Parameters) -> RequestBuilder {
        let mut url = self.url.clone();
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.pop_if_empty().push("api").extend(path);
        }
        if !parameters.is_empty() {
            url.query_pairs_mut().extend_pairs(parameters);
        }

        let mut request = self.client.http.get(url).header(header::ACCEPT, kind.media_type());
        // If the address leads back to Vivace, the request ends there.
        request = request.header(REMOTE_HEADER, "off");
        if !self.tenants.is_empty() {
            request = request.header(TenantId::HEADER, &self.tenants);
        }
        request
    }

    /// Reserves memory for further bytes of a response.
    fn reserve(&self, bytes: usize) -> Result<(), RemoteError> {
        let memory = &mut self.received.lock().memory;

        let received_bytes = memory.bytes() / MEMORY_FACTOR;
        if received_bytes + bytes > self.bytes_max.as_usize() {
            let reason = format!("the answer of Tempo is larger than the limit of {}", self.bytes_max);
            return Err(RemoteError::new(Cause::Failed, reason));
        }

        memory.grow(bytes * MEMORY_FACTOR).map_err(out_of_memory)
    }

    /// Makes sure that the reserved memory is enough for the responses and for `decoded_bytes` of their messages.
    pub(super) fn reserve_decoded(&self, decoded_bytes: usize) -> Result<(), RemoteError> {
        let memory = &mut self.received.lock().memory;

        let received_bytes = memory.bytes() / MEMORY_FACTOR;
        let needed = memory.bytes().max(received_bytes + decoded_bytes);
        memory.resize(needed).map_err(out_of_memory)
    }
}

/// Runs requests, a few at a time, and returns their results in order.
pub(super) async fn run_all<T>(
    requests: Vec<impl Future<Output = Result<T, RemoteError>>>,
) -> Result<Vec<T>, RemoteError> {
    stream::iter(requests).buffered(REQUESTS_AT_ONCE).try_collect().await
}

/// Runs work that goes through a response of this size, off the async threads.
pub(super) async fn decode<T: Send + 'static>(
    bytes: usize,
    work: impl FnOnce() -> Result<T, RemoteError> + Send + 'static,
) -> Result<T, RemoteError> {
    compute_over(bytes, move || Ok(work())).await.map_err(RemoteError::unreadable)?
}

/// The error for a response whose status is not 200.
pub(super) fn refusal(status: StatusCode, body: &[u8]) -> RemoteError {
    let text = clipped(&String::from_utf8_lossy(body));
    let mut reason = format!("Tempo has answered {status}");

    // A proxy answers with a page of HTML.
    if !text.is_empty() && !text.starts_with('<') {
        reason = format!("{reason}: {text}");
    }

    let setting = setting_at_fault(status, &text);
    if let Some(setting) = setting {
        reason = format!("{reason} (VIVACE_QUERY_FRONTEND_HISTORY_{setting})");
    }

    let query_is_at_fault = status == StatusCode::BAD_REQUEST && setting.is_none();
    let cause = if query_is_at_fault { Cause::Unsupported } else { Cause::Failed };

    let range_max =
        text.split_once("maximum allowed duration of ").and_then(|(_, limit)| read_duration(limit).ok());
    RemoteError { cause, reason, range_max }
}

/// The setting that an operator should check after this response, without the prefix of its name.
fn setting_at_fault(status: StatusCode, text: &str) -> Option<&'static str> {
    match status {
        StatusCode::BAD_REQUEST if text.contains("metrics query time range exceeds") => {
            Some("METRICS_RANGE_MAX")
        }
        StatusCode::BAD_REQUEST if text.contains("range specified by start and end") => {
            Some("SEARCH_RANGE_MAX")
        }
        StatusCode::UNAUTHORIZED if text.contains("org id") => Some("TENANTS"),
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Some("SECRET_FILE"),
        StatusCode::NOT_FOUND => Some("URL"),
        _ if status.is_redirection() => Some("URL"),
        _ => None,
    }
}

fn unreached(error: reqwest::Error) -> RemoteError {
    let problem = clipped(&causes(&error.without_url()));
    RemoteError::new(Cause::Unanswered, format!("Tempo cannot be reached: {problem}"))
}

fn out_of_memory(error: MemoryExhausted) -> RemoteError {
    RemoteError::new(Cause::Failed, format!("the answer of Tempo has no room: {error}"))
}

/// Counts a request when it ends, also if it is given up.
struct RequestGuard<'a> {
    metrics: &'a Metrics,
    kind: &'static str,
    began: Instant,
    /// It stays 0 until the response is complete.
    status_code: u16,
}

impl Drop for RequestGuard<'_> {
    fn drop(&mut self) {
        let Self { metrics, kind, began, status_code } = *self;
        metrics.history_requests.get_or_create(&RemoteLabels { kind, status_code }).inc();

        let seconds = began.elapsed().as_secs_f64();
        metrics.history_seconds.get_or_create(&RemoteKindLabels { kind }).observe(seconds);
    }
}
