//! Sends own spans in batches, through the OTLP exporter of OpenTelemetry.
//! Owns: batches, retries, and counting what is lost. Does not own: connecting (the caller), the queue.
//! The SDK's batch processor would add an unsupervised thread, and does not tell how many spans it drops. The
//! exporter's own retries report no failed attempt, and read no renewed certificate.
//! Guarantee: a receiver that is down delays a shutdown by [`LAST_WAIT`] at most.

use std::fmt;
use std::time::Duration;

use axum::http::HeaderMap;
use opentelemetry_otlp::{Compression, RetryPolicy, SpanExporter, WithExportConfig, WithTonicConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::{SpanData, SpanExporter as _};
use prometheus_client::metrics::counter::Counter;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tonic::Request;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;

use super::context::add_untraced;
use crate::{BoxError, Dependency};

/// Spans in one request.
const BATCH_SPANS_MAX: usize = 512;
/// How long a span waits for its batch to fill.
const BATCH_WAIT: Duration = Duration::from_secs(5);
/// Longest wait for an acknowledgement.
const REQUEST_WAIT: Duration = Duration::from_secs(10);
/// Pause after a failure.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// Failures in a row after which a batch is lost. Meanwhile, other spans wait in the queue.
const FAILURES_MAX: u32 = 10;
/// Time for the last spans at shutdown.
const LAST_WAIT: Duration = Duration::from_secs(2);

/// Connects to the receiver of self-traces. Called again after each failure, because files of certificates change.
pub struct ConnectReceiver(Box<dyn Fn() -> Result<Channel, BoxError> + Send + Sync>);

impl ConnectReceiver {
    /// Connects by this function.
    pub fn new(connect: impl Fn() -> Result<Channel, BoxError> + Send + Sync + 'static) -> Self {
        Self(Box::new(connect))
    }
}

impl fmt::Debug for ConnectReceiver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ConnectReceiver")
    }
}

/// Why spans were not sent.
#[derive(Debug, thiserror::Error)]
#[error("{receiver} did not take spans by OTLP over gRPC, whose usual port is 4317")]
struct NotSent {
    receiver: String,
    source: BoxError,
}

/// The end of the queue where spans leave it.
#[derive(Debug)]
pub(super) struct Sender {
    pub(super) spans: mpsc::Receiver<SpanData>,
    /// Spans that were not acknowledged yet.
    batch: Vec<SpanData>,
    resource: Resource,
    headers: HeaderMap,
    /// The receiver's name in errors.
    receiver: String,
    connect: ConnectReceiver,
    /// The exporter of the last request, if that has succeeded.
    exporter: Option<SpanExporter>,
    lost: Counter,
}

impl Sender {
    pub(super) const fn new(
        spans: mpsc::Receiver<SpanData>,
        resource: Resource,
        headers: HeaderMap,
        receiver: String,
        connect: ConnectReceiver,
        lost: Counter,
    ) -> Self {
        Self { spans, batch: Vec::new(), resource, headers, receiver, connect, exporter: None, lost }
    }

    /// Sends spans until `stop`, then those that are left, as far as the receiver takes them at once.
    pub(super) async fn run(mut self, receiver: Dependency, stop: CancellationToken) {
        stop.run_until_cancelled(self.send_all(&receiver)).await;
        self.spans.close();
        let last = async { while self.collect().await && self.send().await.is_ok() {} };
        drop(timeout(LAST_WAIT, last).await);
    }

    async fn send_all(&mut self, receiver: &Dependency) {
        while self.collect().await {
            for _ in 0..FAILURES_MAX {
                let Err(source) = self.send().await else {
                    receiver.answered();
                    break;
                };
                receiver.failed(&NotSent { receiver: self.receiver.clone(), source });
                sleep(RETRY_PAUSE).await;
            }

            self.lost.inc_by(self.batch.len() as u64);
            self.batch.clear();
        }
    }

    /// Waits for a span, and then for others that come soon. False if none will come any more.
    async fn collect(&mut self) -> bool {
        if self.batch.is_empty() && !self.receive().await {
            return false;
        }
        let fill = async { while self.receive().await {} };
        drop(timeout(BATCH_WAIT, fill).await);
        true
    }

    /// Moves spans from the queue into the batch. False if the batch is full, or no span will come any more.
    async fn receive(&mut self) -> bool {
        let room = BATCH_SPANS_MAX - self.batch.len();
        self.spans.recv_many(&mut self.batch, room).await > 0
    }

    /// Sends the batch, which stays if that fails.
    async fn send(&mut self) -> Result<(), BoxError> {
        let exporter = self.exporter.take().map_or_else(|| self.new_exporter(), Ok)?;
        timeout(REQUEST_WAIT, exporter.export(self.batch.clone())).await??;
        self.batch.clear();
        self.exporter = Some(exporter);
        Ok(())
    }

    /// It takes nothing from the variables `OTEL_EXPORTER_OTLP_*`, which `vivace config` would not show.
    fn new_exporter(&self) -> Result<SpanExporter, BoxError> {
        let headers = MetadataMap::from_headers(self.headers.clone());
        let mut exporter = SpanExporter::builder()
            .with_tonic()
            .with_channel((self.connect.0)()?)
            .with_timeout(REQUEST_WAIT)
            .with_retry_policy(RetryPolicy::disabled())
            .with_compression(Compression::Gzip)
            .with_interceptor(move |mut request: Request<()>| {
                *request.metadata_mut() = headers.clone();
                // If Vivace is the receiver, a traced request would cause the next one.
                add_untraced(request.metadata_mut());
                Ok(request)
            })
            .build()?;
        exporter.set_resource(&self.resource);
        Ok(exporter)
    }
}
