//! Connects to other stages over gRPC.
//! Owns: timeouts, probes and windows of the connection. Does not own: the messages, retries, certificates (`tls`).

use std::fmt::Display;
use std::io;
use std::time::Duration;

use axum::http::Uri;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio_rustls::client::TlsStream;
use tonic::metadata::errors::InvalidMetadataValue;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint, Error};
use tonic::{Request, Status};
use tower::service_fn;

use crate::Tls;
use crate::own_traces::add_current;

/// Timeout of a new connection; within a cluster it takes a millisecond.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// How often a connection is probed, so that one to a lost machine fails soon.
const KEEP_ALIVE: Duration = Duration::from_secs(5);
/// HTTP/2 windows of one answer and of one connection: two messages, so that a large trace does not wait for a round
/// trip every 64 KiB.
const STREAM_WINDOW_BYTES: u32 = 2 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 8 << 20;

/// A connection to another stage.
pub type StageChannel = InterceptedService<Channel, StageHeaders>;

/// Adds to each request the secret that the stages of an installation share, if there is one, and the trace that it
/// belongs to.
#[derive(Clone, Debug, Default)]
pub struct StageHeaders(Option<MetadataValue<Ascii>>);

impl Interceptor for StageHeaders {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        if let Some(secret) = &self.0 {
            request.metadata_mut().insert("authorization", secret.clone());
        }
        add_current(request.metadata_mut());
        Ok(request)
    }
}

/// Connects to other stages; by default in plain text. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct GrpcClient {
    tls: Tls,
    headers: StageHeaders,
}

impl GrpcClient {
    /// A client that connects as the ports of the stages expect it: all stages have TLS, or none.
    #[must_use]
    pub const fn new(tls: Tls) -> Self {
        Self { tls, headers: StageHeaders(None) }
    }

    /// Sends this secret with each request, unless it is empty.
    ///
    /// # Errors
    /// If it has characters that a header cannot have.
    pub fn with_token(mut self, secret: &str) -> Result<Self, InvalidMetadataValue> {
        if !secret.is_empty() {
            let mut value: MetadataValue<Ascii> = format!("Bearer {secret}").parse()?;
            value.set_sensitive(true);
            self.headers = StageHeaders(Some(value));
        }
        Ok(self)
    }

    /// A connection to `host:port`. It is made at the first request, and again after it was lost.
    ///
    /// # Errors
    /// If the address is not valid.
    pub fn channel(&self, address: impl Display) -> Result<StageChannel, Error> {
        let endpoint = Endpoint::from_shared(format!("http://{address}"))?
            .connect_timeout(CONNECT_TIMEOUT)
            .http2_keep_alive_interval(KEEP_ALIVE)
            .keep_alive_timeout(KEEP_ALIVE)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
        let channel = if self.tls.is_on() {
            // Tonic's own TLS would keep the certificates of the first connection.
            let tls = self.tls.clone();
            endpoint.connect_with_connector_lazy(service_fn(move |address| connect(tls.clone(), address)))
        } else {
            endpoint.connect_lazy()
        };
        Ok(InterceptedService::new(channel, self.headers.clone()))
    }
}

async fn connect(tls: Tls, address: Uri) -> io::Result<TokioIo<TlsStream<TcpStream>>> {
    let address = address.authority().map(ToString::to_string).unwrap_or_default();
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    tls.connect(stream).await.map(TokioIo::new)
}
