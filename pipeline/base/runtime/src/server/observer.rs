//! Reports the refusals that no route sees to the owner of a port.
//! Does not own: their responses, metrics and log lines.

use std::fmt::Debug;
use std::net::IpAddr;

use axum::http::request::Parts;
use axum::response::Response;

/// Learns what a listener refuses.
pub trait RefusalObserver: Send + Sync + Debug {
    /// The listener closes a connection of this client.
    fn connection_refused(&self, client: Option<IpAddr>, refusal: ConnectionRefusal<'_>);

    /// The listener answers this request itself.
    fn request_refused(&self, request: &Parts, refusal: RequestRefusal<'_>);
}

/// Why a connection ends before its first request.
#[derive(Clone, Copy, Debug)]
pub enum ConnectionRefusal<'a> {
    /// The client speaks TLS, and the port does not.
    UnexpectedTls,
    /// The port speaks TLS, and the client does not.
    MissingTls,
    /// Both speak TLS, and the handshake failed with this message.
    Handshake(&'a str),
    /// The client's address has too many connections.
    TooMany,
}

/// Why a request reaches no route.
#[derive(Clone, Copy, Debug)]
pub enum RequestRefusal<'a> {
    /// It names this host, which is not allowed.
    Host(&'a str),
    /// It is the CORS preflight of an origin that is not allowed.
    Origin,
    /// The port requires a client certificate.
    MissingCertificate,
    /// The guard gave this response.
    Guard(&'a Response),
    /// No memory is left for its buffers.
    Memory,
}
