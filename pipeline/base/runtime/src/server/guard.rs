//! The hook with which a listener authorises a request before routing.
//! Owns: the question. Does not own: the answer, which `vivace-access` gives.

use std::fmt::Debug;
use std::sync::Arc;

use async_trait::async_trait;
use axum::http::request::Parts;
use axum::response::Response;

/// Decides whether a request may pass, before any route sees it.
#[async_trait]
pub trait Guard: Send + Sync + Debug {
    /// May change the request: set the tenant header to the tenants that the caller may use, add extensions. An error
    /// is the response, in the form of the request (HTTP or gRPC).
    async fn admit(&self, request: &mut Parts) -> Result<(), Response>;
}

/// The client's certificate, which the listener has verified: an extension of each request on a connection with TLS
/// whose client showed one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientCertificate {
    /// The leaf certificate, in DER.
    pub der: Arc<[u8]>,
    /// The subject as text, such as `CN=collector,O=Shop`.
    pub subject: Arc<str>,
    /// The subject's alternative names as text: DNS names, URIs, email and IP addresses.
    pub names: Arc<[String]>,
}
