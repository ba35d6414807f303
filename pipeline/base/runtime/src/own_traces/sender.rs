//! Sends own spans by OTLP over gRPC.
//! Owns: batches, and trying again. Does not own: connecting (the caller), the queue.
//! Guarantee: a span is sent or counted as lost; a receiver that is down delays a shutdown by [`LAST_WAIT`] at most.

use std::fmt;
use std::time::Duration;

use axum::http::HeaderMap;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_client::TraceServiceClient;
use opentelemetry_proto::transform::common::tonic::ResourceAttributesWithSchema;
use opentelemetry_proto::transform::trace::tonic::group_spans_by_resource_and_scope;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::trace::SpanData;
use prometheus_client::metrics::counter::Counter;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tonic::Request;
use tonic::metadata::MetadataMap;
use tonic::transport::Channel;
use tracing::debug;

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
/// Failures in a row after which a batch is lost. Meanwhile others wait.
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

/// Parts of the client library's messages about responses that are not gRPC; it has no error types for them.
const NOT_GRPC: [&str; 3] = ["FRAME_SIZE_ERROR", "invalid compression flag", "grpc-status header missing"];
/// Statuses there that a proxy sends while the receiver is down or busy.
const UNAVAILABLE: [&str; 4] = [" 429", " 502", " 503", " 504"];

/// Why spans were not sent.
#[derive(Debug, thiserror::Error)]
#[error("{receiver} did not take spans{advice}")]
struct NotSent {
    receiver: String,
    advice: &'static str,
    source: BoxError,
}

impl NotSent {
    fn new(receiver: String, source: BoxError) -> Self {
        let text = source.to_string();
        let has = |parts: &[&str]| parts.iter().any(|part| text.contains(part));
        // A port for OTLP over HTTP answers, too.
        let advice = if has(&NOT_GRPC) && !has(&UNAVAILABLE) {
            "; it must be a port for OTLP over gRPC, usually 4317"
        } else {
            ""
        };
        Self { receiver, advice, source }
    }
}

/// The end of the queue where spans leave it.
#[derive(Debug)]
pub(super) struct Sender {
    pub(super) spans: mpsc::Receiver<SpanData>,
    /// Spans that were not acknowledged yet.
    batch: Vec<SpanData>,
    resource: ResourceAttributesWithSchema,
    headers: MetadataMap,
    /// The receiver's name in errors.
    receiver: String,
    connect: ConnectReceiver,
    client: Option<TraceServiceClient<Channel>>,
    lost: Counter,
}

impl Sender {
    pub(super) fn new(
        spans: mpsc::Receiver<SpanData>,
        resource: &Resource,
        headers: HeaderMap,
        receiver: String,
        connect: ConnectReceiver,
        lost: Counter,
    ) -> Self {
        let (resource, headers) = (resource.into(), MetadataMap::from_headers(headers));
        Self { spans, batch: Vec::new(), resource, headers, receiver, connect, client: None, lost }
    }

    /// Sends spans until `stop`, then those that are left, as far as the receiver takes them at once.
    pub(super) async fn run(mut self, receiver: Dependency, stop: CancellationToken) {
        stop.run_until_cancelled(self.send_all(&receiver)).await;
        self.spans.close();
        let last = async { while self.collect().await && self.send().await.is_ok() {} };
        drop(timeout(LAST_WAIT, last).await);
        self.lost.inc_by(self.spans.len() as u64);
        self.lose_batch();
    }

    async fn send_all(&mut self, receiver: &Dependency) {
        let mut failures = 0;
        while self.collect().await {
            let Err(error) = self.send().await else {
                failures = 0;
                receiver.answered();
                continue;
            };
            receiver.failed(&NotSent::new(self.receiver.clone(), error));
            failures += 1;
            if failures == FAILURES_MAX {
                failures = 0;
                self.lose_batch();
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Waits for a span, and then for others that come soon. False if none will come any more.
    async fn collect(&mut self) -> bool {
        let Self { spans, batch, .. } = self;
        if batch.is_empty() && spans.recv_many(batch, BATCH_SPANS_MAX).await == 0 {
            return false;
        }
        let others = async {
            loop {
                let room = BATCH_SPANS_MAX - batch.len();
                if spans.recv_many(batch, room).await == 0 {
                    return;
                }
            }
        };
        // After the timeout, the batch is sent as it is.
        drop(timeout(BATCH_WAIT, others).await);
        true
    }

    /// Sends the batch, which stays if that fails.
    async fn send(&mut self) -> Result<(), BoxError> {
        let mut client = match self.client.take() {
            Some(client) => client,
            None => TraceServiceClient::new((self.connect.0)()?),
        };
        let resource_spans = group_spans_by_resource_and_scope(self.batch.clone(), &self.resource);
        let mut request = Request::new(ExportTraceServiceRequest { resource_spans });
        *request.metadata_mut() = self.headers.clone();
        // If Vivace is the receiver, a traced request would cause the next one.
        add_untraced(request.metadata_mut());
        let response = timeout(REQUEST_WAIT, client.export(request)).await??.into_inner();
        if let Some(partial) = response.partial_success
            && let Ok(rejected @ 1..) = u64::try_from(partial.rejected_spans)
        {
            debug!(rejected, reason = partial.error_message, "spans of self-traces were rejected");
            self.lost.inc_by(rejected);
        }
        self.batch.clear();
        self.client = Some(client);
        Ok(())
    }

    fn lose_batch(&mut self) {
        self.lost.inc_by(self.batch.len() as u64);
        self.batch.clear();
    }
}

#[cfg(test)]
mod tests {
    use axum::Router;
    use axum::http::StatusCode;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;
    use tonic::transport::Endpoint;

    use super::*;

    const ADVICE: &str = "SETTING did not take spans; it must be a port for OTLP over gRPC, usually 4317";

    async fn listen() -> (TcpListener, String) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        (listener, address)
    }

    async fn failure(address: String) -> String {
        let channel = Endpoint::from_shared(address).unwrap().connect_lazy();
        let sent = TraceServiceClient::new(channel).export(ExportTraceServiceRequest::default()).await;
        NotSent::new("SETTING".into(), sent.unwrap_err().into()).to_string()
    }

    #[tokio::test]
    async fn a_port_that_does_not_speak_grpc_is_called_wrong() {
        for (status, body, expected) in [
            (StatusCode::NOT_FOUND, "not found", ADVICE),
            (StatusCode::NOT_FOUND, "", ADVICE),
            (StatusCode::BAD_GATEWAY, "the collector restarts", "SETTING did not take spans"),
            (StatusCode::SERVICE_UNAVAILABLE, "", "SETTING did not take spans"),
        ] {
            let (listener, address) = listen().await;
            let server = Router::new().fallback(async move || (status, body));
            tokio::select! {
                served = async { axum::serve(listener, server).await } => panic!("no server: {served:?}"),
                said = failure(address) => assert_eq!(said, expected, "{status} {body}"),
            }
        }
        let (listener, address) = listen().await;
        let http1 = async {
            let (mut connection, _) = listener.accept().await.unwrap();
            assert!(connection.read(&mut [0; 4096]).await.unwrap() > 0);
            connection.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n").await.unwrap();
            // Closing it now could lose the answer.
            std::future::pending::<()>().await;
        };
        tokio::select! {
            () = http1 => unreachable!("it serves until the test ends"),
            said = failure(address) => assert_eq!(said, ADVICE),
        }
    }

    #[tokio::test]
    async fn a_receiver_that_is_down_has_the_right_port() {
        let not_listening = tokio::net::TcpSocket::new_v4().unwrap();
        not_listening.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let address = format!("http://{}", not_listening.local_addr().unwrap());
        assert_eq!(failure(address).await, "SETTING did not take spans");
    }
}
