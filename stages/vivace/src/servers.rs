//! The ports of the process: opening and serving them, and what they have in common.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::{Context, Result};
use axum::Router;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use tonic::service::RoutesBuilder;
use vivace_access::{Access, Port};
use vivace_runtime::{ConnectionMetrics, RefusalLog, Server, ServerOptions, WebPages, traced};

/// What all ports of the process have in common, those of its stages included.
#[derive(Clone, Debug)]
pub(crate) struct Ports {
    pub(crate) metrics: ConnectionMetrics,
    /// The certificates, and the limit of connections that follows from the descriptors of the process.
    pub(crate) options: ServerOptions,
    pub(crate) access: Access,
    /// The web pages that may use the query API.
    pub(crate) pages: Option<WebPages>,
}

impl Ports {
    /// The options of one port, with its guard.
    pub(crate) fn guarded(&self, port: Port) -> ServerOptions {
        let pages = self.pages.clone().filter(|_| port == Port::Http);
        ServerOptions { guard: self.access.guard(port), pages, ..self.options.clone() }
    }
}

/// Opens a port.
pub(crate) async fn listen(address: SocketAddr, variable: &str) -> Result<TcpListener> {
    TcpListener::bind(address).await.with_context(|| format!("failed to listen on {address} ({variable})"))
}

/// The routes of the gRPC port: these services, and the health service.
pub(crate) async fn grpc_router(mut services: RoutesBuilder) -> Router {
    let (reporter, health) = tonic_health::server::health_reporter();
    reporter.set_service_status("", tonic_health::ServingStatus::Serving).await;
    services.add_service(health);
    traced(services.routes().into_axum_router())
}

/// Tells those who send spans to a port for queries where to send them. `otlp` has the ports for gRPC and HTTP, if the
/// distributor is in this process.
pub(crate) fn with_advice_for_senders(router: Router, otlp: Option<[u16; 2]>) -> Router {
    let advice: Arc<str> = match otlp {
        Some([grpc, http]) => format!(
            "this port is for queries: OTLP is taken over gRPC on port {grpc}, over HTTP on port {http}"
        )
        .into(),
        None => "this port takes no spans: send OTLP to a distributor".into(),
    };
    router.layer(from_fn_with_state(advice, advise_sender))
}

async fn advise_sender(State(advice): State<Arc<str>>, request: Request, next: Next) -> Response {
    // Log the advice, too: few senders show the response.
    static REFUSED: RefusalLog = RefusalLog::of_lost_data("spans were sent to the wrong port");
    let response = match request.uri().path() {
        "/v1/traces" => (StatusCode::NOT_FOUND, format!("{advice}\n")).into_response(),
        "/opentelemetry.proto.collector.trace.v1.TraceService/Export" => {
            tonic::Status::unimplemented(&*advice).into_http()
        }
        _ => return next.run(request).await,
    };
    REFUSED.note(StatusCode::NOT_FOUND.as_u16(), &advice);
    response
}

/// Serves until shutdown; running calls are finished.
pub(crate) async fn serve(server: Server, shutdown: CancellationToken) -> Result<(), Infallible> {
    server.run(shutdown).await;
    Ok(())
}
