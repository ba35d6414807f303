//! An OTLP client over gRPC that retries as OTLP specifies, and records acknowledged spans.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_client::TraceServiceClient;
use tokio::time::{Instant, sleep};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

use crate::acknowledged::{Acknowledged, span_keys};

/// Time without an acknowledgement after which the test fails.
const RETRY_LIMIT: Duration = Duration::from_secs(90);

/// Longest wait for one answer.
const ANSWER_LIMIT: Duration = Duration::from_secs(15);

/// Pause before the first retry; doubles up to [`PAUSE_MAX`].
const PAUSE_MIN: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// An OTLP client over gRPC. As OTLP specifies, it retries while the error is retryable. It records what was
/// acknowledged.
#[derive(Clone, Debug)]
pub struct Sender {
    client: TraceServiceClient<Channel>,
    noted: Arc<Acknowledged>,
}

impl Sender {
    /// A sender to `http://host:port`; it connects with its first request.
    ///
    /// # Errors
    /// If that is not a URL.
    pub fn new(address: &str, noted: &Arc<Acknowledged>) -> anyhow::Result<Self> {
        let endpoint = Endpoint::from_shared(address.to_owned())?.timeout(ANSWER_LIMIT);
        let client = TraceServiceClient::new(endpoint.connect_lazy());
        Ok(Self { client, noted: Arc::clone(noted) })
    }

    /// Sends until acknowledged; returns the number of attempts.
    ///
    /// # Errors
    /// When an answer says that a retry is of no use, or too much time has passed.
    pub async fn send(&mut self, request: ExportTraceServiceRequest) -> anyhow::Result<u32> {
        let spans = span_keys(&request);
        self.noted.sending(&spans);
        let deadline = Instant::now() + RETRY_LIMIT;
        let mut pause = PAUSE_MIN;
        for attempt in 1.. {
            match self.client.export(request.clone()).await {
                Ok(answer) => {
                    let partial = answer.into_inner().partial_success.unwrap_or_default();
                    ensure!(partial.rejected_spans == 0, "spans rejected: {}", partial.error_message);
                    self.noted.acknowledged(&spans);
                    return Ok(attempt);
                }
                Err(status) if !is_retryable(&status) => bail!("refused for good: {status}"),
                Err(status) if Instant::now() > deadline => {
                    return Err(status).with_context(|| format!("not acknowledged in {attempt} tries"));
                }
                Err(status) => {
                    if !is_unsent(&status) {
                        self.noted.refused(&format!("{:?}", code(&status)));
                    }
                    self.noted.resending(&spans);
                    sleep(pause).await;
                    pause = (pause * 2).min(PAUSE_MAX);
                }
            }
        }
        bail!("tried too often")
    }
}

/// The code that other clients give. Here a closed connection, such as one that became too old, shows as UNKNOWN or
/// INTERNAL with a cause beneath.
fn code(status: &Status) -> Code {
    match (status.code(), std::error::Error::source(status)) {
        (Code::Unknown | Code::Internal, Some(_)) => Code::Unavailable,
        (code, _) => code,
    }
}

/// Whether the connection was closed, such as for its age, before the request went out. Other clients connect again
/// without a word.
fn is_unsent(status: &Status) -> bool {
    status.code() == Code::Cancelled && status.message().contains("operation was canceled")
}

/// The codes that OTLP's specification names.
fn is_retryable(status: &Status) -> bool {
    matches!(
        code(status),
        Code::Cancelled
            | Code::DeadlineExceeded
            | Code::Aborted
            | Code::OutOfRange
            | Code::Unavailable
            | Code::DataLoss
            | Code::ResourceExhausted
    )
}
