//! The requests of one query to Tempo.
//! Owns: their headers, the size and memory of their answers, their metrics, and what failures are called.

use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use reqwest::{Client, StatusCode, Url, header};
use serde::de::DeserializeOwned;
use tokio::time::Instant;
use vivace_api::{PROTOBUF, REMOTE_HEADER};
use vivace_input::read_duration;
use vivace_memory::{MemoryExhausted, Permit};
use vivace_model::{ByteSize, TenantId, causes};

use super::error::{Cause, RemoteError, clipped};
use crate::Metrics;
use crate::compute::compute_over;
use crate::metrics::{RemoteKindLabels, RemoteLabels};

/// Memory for each byte of an answer: itself, what is decoded from it, and what is made of that.
const MEMORY_FACTOR: usize = 5;
/// Requests of one query at the same time.
const REQUESTS_AT_ONCE: usize = 4;
/// A note of this length gets no further reasons, as it is also a header.
const REASONS_BYTES_MAX: usize = 500;
/// Parts into which a query is divided for Tempo's limits of time ranges.
pub(super) const PARTS_MAX: usize = 64;

/// What answers at the address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Version {
    Tempo(u32, u32),
    Vivace,
}

impl Version {
    /// Whether it is Tempo itself, which has limits and faults that Vivace has not.
    pub(super) const fn is_tempo(self) -> bool {
        matches!(self, Self::Tempo(..))
    }

    /// What is no number is a weekly build or one of the main branch.
    pub(super) fn of_tempo(text: &str) -> Self {
        let mut numbers = text.trim_start_matches('v').split('.').map(str::parse);
        match (numbers.next(), numbers.next()) {
            (Some(Ok(major)), Some(Ok(minor))) => Self::Tempo(major, minor),
            _ => Self::Tempo(u32::MAX, 0),
        }
    }
}

/// Parameters of a request.
pub(super) type Parameters = [(&'static str, String)];

/// Sends requests. Clones share the limit of bytes.
#[derive(Clone)]
pub(super) struct Call {
    pub(super) version: Version,
    client: Client,
    url: Url,
    /// Empty: no header.
    tenants: String,
    bytes_max: ByteSize,
    received: Arc<Mutex<Received>>,
    metrics: Metrics,
}

struct Received {
    memory: Permit,
    error: Option<RemoteError>,
}

impl Call {
    pub(super) fn new(
        client: Client,
        url: Url,
        tenants: String,
        memory: Permit,
        bytes_max: ByteSize,
        metrics: Metrics,
    ) -> Self {
        let received = Arc::new(Mutex::new(Received { memory, error: None }));
        Self { version: Version::Vivace, client, url, tenants, bytes_max, received, metrics }
    }

    pub(super) fn of_version(self, version: Version) -> Self {
        Self { version, ..self }
    }

    pub(super) fn without_tenants(&self) -> Self {
        Self { tenants: String::new(), ..self.clone() }
    }

    /// Notes that an answer is used although it is not all.
    pub(super) fn partial(&self, reason: String) {
        match &mut self.received.lock().error {
            Some(error) if error.reason.contains(&reason) || error.reason.len() > REASONS_BYTES_MAX => {}
            Some(error) => error.reason = format!("{}; {reason}", error.reason),
            none => *none = Some(RemoteError::new(Cause::Partial, reason)),
        }
    }

    /// What the answers lack, and their memory.
    pub(super) fn finish(self) -> (Option<RemoteError>, Permit) {
        let Received { memory, error } = &mut *self.received.lock();
        (error.take(), memory.split(memory.bytes()))
    }

    /// An answer in JSON, which all versions have for all but traces. `read` runs off the async threads.
    pub(super) async fn json<M: DeserializeOwned, T: Send + 'static>(
        &self,
        kind: &'static str,
        path: &[&str],
        parameters: &Parameters,
        read: impl FnOnce(M) -> Result<T, RemoteError> + Send + 'static,
    ) -> Result<T, RemoteError> {
        let (status, body) = self.get(kind, path, parameters).await?;
        if status != StatusCode::OK {
            return Err(refusal(status, &body));
        }
        decode(body.len(), move || read(serde_json::from_slice(&body).map_err(RemoteError::unreadable)?))
            .await
    }

    /// Any answer to a path below `/api`, which is given by its segments.
    pub(super) async fn get(
        &self,
        kind: &'static str,
        path: &[&str],
        parameters: &Parameters,
    ) -> Result<(StatusCode, Vec<u8>), RemoteError> {
        let mut url = self.url.clone();
        if let Ok(mut segments) = url.path_segments_mut() {
            segments.pop_if_empty().push("api").extend(path);
        }
        if !parameters.is_empty() {
            url.query_pairs_mut().extend_pairs(parameters);
        }
        let accept = if kind == "trace" { PROTOBUF } else { "application/json" };
        // If the address leads back to Vivace, the request ends there.
        let mut request = self.client.get(url).header(header::ACCEPT, accept).header(REMOTE_HEADER, "off");
        if !self.tenants.is_empty() {
            request = request.header(TenantId::HEADER, &self.tenants);
        }
        let mut counted =
            RequestGuard { metrics: &self.metrics, kind, began: Instant::now(), status_code: 0 };
        let mut response = request.send().await.map_err(unreached)?;
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.map_err(unreached)? {
            self.reserve(chunk.len())?;
            body.extend_from_slice(&chunk);
        }
        counted.status_code = response.status().as_u16();
        Ok((response.status(), body))
    }

    fn reserve(&self, bytes: usize) -> Result<(), RemoteError> {
        let memory = &mut self.received.lock().memory;
        if memory.bytes() / MEMORY_FACTOR + bytes > self.bytes_max.as_usize() {
            let reason = format!("the answer of Tempo is larger than the limit of {}", self.bytes_max);
            return Err(RemoteError::new(Cause::Failed, reason));
        }
        memory.grow(bytes * MEMORY_FACTOR).map_err(no_room)
    }

    /// Makes sure that the memory of the answers is enough for these decoded messages.
    pub(super) fn reserve_decoded(&self, bytes: usize) -> Result<(), RemoteError> {
        let memory = &mut self.received.lock().memory;
        let encoded = memory.bytes() / MEMORY_FACTOR;
        memory.resize(memory.bytes().max(encoded + bytes)).map_err(no_room)
    }
}

fn no_room(error: MemoryExhausted) -> RemoteError {
    RemoteError::new(Cause::Failed, format!("the answer of Tempo has no room: {error}"))
}

/// The answers of requests, a few at a time.
pub(super) async fn all<T>(
    requests: Vec<impl Future<Output = Result<T, RemoteError>>>,
) -> Result<Vec<T>, RemoteError> {
    stream::iter(requests).buffered(REQUESTS_AT_ONCE).try_collect().await
}

/// Goes through an answer of this size, off the async threads.
pub(super) async fn decode<T: Send + 'static>(
    bytes: usize,
    work: impl FnOnce() -> Result<T, RemoteError> + Send + 'static,
) -> Result<T, RemoteError> {
    compute_over(bytes, move || Ok(work())).await.map_err(RemoteError::unreadable)?
}

/// An answer that is not 200, with what helps.
pub(super) fn refusal(status: StatusCode, body: &[u8]) -> RemoteError {
    let text = clipped(&String::from_utf8_lossy(body));
    let (cause, advice) = match status.as_u16() {
        400 if text.contains("metrics query time range exceeds") => (Cause::Failed, "METRICS_RANGE_MAX"),
        400 if text.contains("range specified by start and end") => (Cause::Failed, "SEARCH_RANGE_MAX"),
        400 => (Cause::Unsupported, ""),
        401 if text.contains("org id") => (Cause::Failed, "TENANTS"),
        401 | 403 => (Cause::Failed, "SECRET_FILE"),
        300..400 | 404 => (Cause::Failed, "URL"),
        _ => (Cause::Failed, ""),
    };
    let range_max =
        text.split_once("maximum allowed duration of ").and_then(|(_, limit)| read_duration(limit));
    // A proxy answers with a page.
    let text = if text.is_empty() || text.starts_with('<') { String::new() } else { format!(": {text}") };
    let advice =
        if advice.is_empty() { String::new() } else { format!(" (VIVACE_QUERY_FRONTEND_HISTORY_{advice})") };
    RemoteError { range_max, ..RemoteError::new(cause, format!("Tempo has answered {status}{text}{advice}")) }
}

fn unreached(error: reqwest::Error) -> RemoteError {
    RemoteError::new(
        Cause::Unanswered,
        format!("Tempo cannot be reached: {}", clipped(&causes(&error.without_url()))),
    )
}

/// Counts a request when it ends, also if it is given up.
struct RequestGuard<'a> {
    metrics: &'a Metrics,
    kind: &'static str,
    began: Instant,
    status_code: u16,
}

impl Drop for RequestGuard<'_> {
    fn drop(&mut self) {
        let Self { metrics, kind, began, status_code } = *self;
        metrics.history_requests.get_or_create(&RemoteLabels { kind, status_code }).inc();
        metrics
            .history_seconds
            .get_or_create(&RemoteKindLabels { kind })
            .observe(began.elapsed().as_secs_f64());
    }
}
