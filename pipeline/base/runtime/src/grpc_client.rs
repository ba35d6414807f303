//! Connects to other stages over gRPC.
//! Owns: probes and windows of the connection.
//! Does not own: connecting (`dialer`), the messages, retries, certificates (`tls`).

mod dialer;

use std::error::Error as _;
use std::fmt::Display;
use std::time::Duration;

use futures::TryFutureExt;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::metadata::errors::InvalidMetadataValue;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::{Channel, Endpoint, Error};
use tonic::{Request, Status};
use tower::service_fn;

use self::dialer::{CONNECT_TIMEOUT, Dialer};
use crate::Tls;
use crate::own_traces::add_current;

/// How often a connection is probed while it waits for an answer, so that one to a lost machine fails soon.
const PROBE_EVERY: Duration = Duration::from_secs(1);
/// How long a process may take to answer a probe.
const PROBE_TIMEOUT: Duration = Duration::from_secs(8);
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
        self.channel_to(format!("http://{address}"))
    }

    /// Not generic, or each caller's crate would compile the client of HTTP/2 again.
    fn channel_to(&self, url: String) -> Result<StageChannel, Error> {
        let endpoint = Endpoint::from_shared(url)?
            .http2_keep_alive_interval(PROBE_EVERY)
            .keep_alive_timeout(PROBE_TIMEOUT)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES);
        let (dialer, tls) = (Dialer::default(), self.tls.clone());
        let channel = if tls.is_on() {
            // Tonic's own TLS would keep the certificates of the first connection.
            let connect = move |address| dialer.clone().secure(address, tls.clone()).map_ok(TokioIo::new);
            endpoint.connect_with_connector_lazy(service_fn(connect))
        } else {
            let connect = move |address| dialer.clone().plain(address).map_ok(TokioIo::new);
            endpoint.connect_with_connector_lazy(service_fn(connect))
        };
        Ok(InterceptedService::new(channel, self.headers.clone()))
    }

    /// Whether something takes connections at `host:port`.
    pub async fn reaches(address: &str) -> bool {
        matches!(timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await, Ok(Ok(_)))
    }

    /// Whether a call failed for lack of a connection, and not by an answer of the other stage.
    #[must_use]
    pub fn is_disconnected(status: &Status) -> bool {
        // Only a status that was made in this process has a cause.
        status.source().is_some()
    }
}
