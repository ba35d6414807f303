//! Sends own spans in batches, through the OTLP exporter of OpenTelemetry, which also retries.
//! Owns: batches, and counting what is lost. Does not own: connecting (the caller), the queue.
//! The SDK's batch processor would add an unsupervised thread, and does not tell how many spans it drops.
//! Guarantee: a receiver that is down delays a shutdown by [`LAST_WAIT`] at most.

use std::time::Duration;
use std::{fmt, mem};

use axum::http::HeaderMap;
use opentelemetry_otlp::{Compression, SpanExporter, WithExportConfig, WithTonicConfig};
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
/// Pause after a batch that was not full.
const BATCH_WAIT: Duration = Duration::from_secs(5);
/// Longest wait for an acknowledgement, retries included.
const REQUEST_WAIT: Duration = Duration::from_secs(10);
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
    pub(super) resource: Resource,
    pub(super) headers: HeaderMap,
    /// The receiver's name in errors.
    pub(super) receiver: String,
    pub(super) connect: ConnectReceiver,
    pub(super) lost: Counter,
}

impl Sender {
    /// Sends spans until `stop`, then those that are left, as far as the receiver takes them at once.
    pub(super) async fn run(mut self, receiver: Dependency, stop: CancellationToken) {
        stop.run_until_cancelled(self.send_all(&receiver, BATCH_WAIT)).await;
        self.spans.close();
        drop(timeout(LAST_WAIT, self.send_all(&receiver, Duration::ZERO)).await);
    }

    async fn send_all(&mut self, receiver: &Dependency, pause: Duration) {
        let mut exporter = None;
        let mut batch = Vec::new();

        while let count @ 1.. = self.spans.recv_many(&mut batch, BATCH_SPANS_MAX).await {
            match self.send(exporter.take(), mem::take(&mut batch)).await {
                Ok(working) => {
                    exporter = Some(working);
                    receiver.answered();
                }
                Err(source) => {
                    self.lost.inc_by(count as u64);
                    receiver.failed(&NotSent { receiver: self.receiver.clone(), source });
                }
            }
            if count < BATCH_SPANS_MAX {
                sleep(pause).await;
            }
        }
    }

    /// Returns the exporter that has sent the batch.
    async fn send(
        &self,
        exporter: Option<SpanExporter>,
        batch: Vec<SpanData>,
    ) -> Result<SpanExporter, BoxError> {
        let exporter = exporter.map_or_else(|| self.exporter(), Ok)?;
        timeout(REQUEST_WAIT, exporter.export(batch)).await??;
        Ok(exporter)
    }

    /// It takes nothing from the variables `OTEL_EXPORTER_OTLP_*`, which `vivace config` would not show.
    fn exporter(&self) -> Result<SpanExporter, BoxError> {
        let headers = MetadataMap::from_headers(self.headers.clone());
        let mut exporter = SpanExporter::builder()
            .with_tonic()
            .with_channel((self.connect.0)()?)
            .with_timeout(REQUEST_WAIT)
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
