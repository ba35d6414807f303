//! The ports of the process: opening and serving them, and what they have in common.

use std::convert::Infallible;
use std::net::SocketAddr;

use anyhow::{Context, Result};
use axum::Router;
use axum::body::Body;
use axum::http::Uri;
use tokio_util::sync::CancellationToken;
use tonic::service::RoutesBuilder;
use vivace_access::{Access, Port};
use vivace_distributor::SenderRefusals;
use vivace_proto::version::refusal;
use vivace_runtime::{ConnectionMetrics, Listener, Server, ServerOptions, WebPages, traced};

/// What all ports of the process have in common, those of its stages included.
#[derive(Clone, Debug)]
pub(crate) struct Ports {
    pub(crate) metrics: ConnectionMetrics,
    /// The certificates, and the pool of connections.
    pub(crate) options: ServerOptions,
    pub(crate) access: Access,
    /// The web pages that may use the query API.
    pub(crate) pages: Option<WebPages>,
    /// The senders that any port has refused.
    pub(crate) refusals: SenderRefusals,
}

impl Ports {
    /// The options of one port, with its guard.
    pub(crate) fn guarded(&self, port: Port) -> ServerOptions {
        let pages = self.pages.clone().filter(|_| port == Port::Http);
        ServerOptions { guard: self.access.guard(port), pages, ..self.options.clone() }
    }
}

/// Opens a port.
pub(crate) fn listen(address: SocketAddr, variable: &str) -> Result<Listener> {
    Listener::bind(address).with_context(|| format!("failed to listen on {address} ({variable})"))
}

/// The routes of the gRPC port: these services, and the health service. Stages of other versions are refused.
pub(crate) async fn grpc_router(mut services: RoutesBuilder) -> Router {
    let (reporter, health) = tonic_health::server::health_reporter();
    reporter.set_service_status("", tonic_health::ServingStatus::Serving).await;
    services.add_service(health);

    let router = services.routes().into_axum_router();
    traced(router.fallback(async |uri: Uri| refusal(uri.path()).into_http::<Body>()))
}

/// Serves until shutdown; running calls are finished.
pub(crate) async fn serve(server: Server, shutdown: CancellationToken) -> Result<(), Infallible> {
    server.run(shutdown).await;
    Ok(())
}
