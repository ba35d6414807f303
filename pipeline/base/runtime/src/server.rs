//! Serves HTTP/1 and HTTP/2 on one listener: the accept loop of every port of the process.
//! Owns: accepting, refusing and evicting connections, and closing them at shutdown.
//! Does not own: what is answered (a router), one connection's life (`connection`), what it waits for (`activity`).
//! Guarantee: silent clients never block others. If the listener is full, the connection that has been idle for longest
//! is closed; if none is idle, health requests are still served on reserved connections. After a stop, no connection is
//! accepted, and running requests are finished within the grace period.

mod activity;
mod admission;
mod body;
mod buffers;
mod connection;
mod connections;
mod cors;
mod guard;
mod handshake;
mod hosts;
mod metrics;
mod observer;
mod options;
mod unread;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::{StatusCode, header};
use futures::future::BoxFuture;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};

pub use self::activity::Pause;
pub use self::buffers::{BufferMemory, Reservation};
pub use self::cors::{WebPages, is_origin, is_origin_pattern};
pub use self::guard::{Anonymous, ClientCertificate, Guard};
pub use self::hosts::AllowedHosts;
pub use self::metrics::ConnectionMetrics;
pub use self::observer::{ConnectionRefusal, RefusalObserver, RequestRefusal};
pub use self::options::{ServerOptions, Timeouts, connections_per_listener};

use self::buffers::{CONNECTION_BYTES, Uncounted};
use self::connection::Settings;
use self::connections::{Connections, Room, network};
use self::metrics::Refusal;

/// Connections that are accepted only for `reserve` while the listener is full.
const RESERVED_MAX: usize = 32;
/// How long such a connection lives.
const RESERVED_AGE: Duration = Duration::from_secs(10);
/// Pause while file descriptors or memory have run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// One listener with what it serves.
#[derive(Debug)]
pub struct Server {
    name: &'static str,
    listener: TcpListener,
    options: ServerOptions,
    metrics: ConnectionMetrics,
    settings: Arc<Settings>,
    /// Settings of the reserved connections beyond the limit.
    reserved: Option<Arc<Settings>>,
}

/// A connection that has been accepted and is not served yet.
#[derive(Debug)]
struct Accepted {
    stream: TcpStream,
    peer: SocketAddr,
}

impl Server {
    /// A server of `router`; metrics and log lines call it `name`.
    #[must_use]
    pub fn new(
        name: &'static str,
        listener: TcpListener,
        router: Router,
        mut options: ServerOptions,
        metrics: ConnectionMetrics,
    ) -> Self {
        debug!(server = name, address = listener.local_addr().ok().map(display), "port is open");
        log_routes(name, &router);
        let is_public = listener.local_addr().is_ok_and(|address| !address.ip().to_canonical().is_loopback());
        options.hosts.take_if(|hosts| hosts.loopback_only && is_public);
        let settings = Arc::new(Settings::new(name, router, &options, metrics.clone()));
        Self { name, listener, options, metrics, settings, reserved: None }
    }

    /// Reserves room for what `router` serves: while the listener is full and no connection is idle, a few more are
    /// accepted for a short time. Other requests on them get 503.
    #[must_use]
    pub fn reserve(mut self, router: Router) -> Self {
        let full = || async {
            (StatusCode::SERVICE_UNAVAILABLE, [(header::CONNECTION, "close")], "too many connections\n")
        };
        let options = ServerOptions {
            age_max: Some(RESERVED_AGE),
            timeouts: Timeouts::all(RESERVED_AGE),
            memory: Arc::new(Uncounted),
            ..self.options.clone()
        };
        let router = router.fallback(full);
        self.reserved = Some(Arc::new(Settings::new(self.name, router, &options, self.metrics.clone())));
        self
    }

    /// Serves until `stop`, then until all connections are closed or the grace is over.
    pub fn run(self, stop: CancellationToken) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut connections = Connections::default();
            let mut accepted: Option<Accepted> = None;
            let mut failing = false;
            let became_idle = connections.became_idle();
            loop {
                if let Some(next) = accepted.take() {
                    accepted = self.admit(next, &mut connections, &stop);
                }
                tokio::select! {
                    biased;
                    () = stop.cancelled() => break,
                    () = connections.ended() => {}
                    () = became_idle.notified(), if accepted.is_some() => {}
                    // Other listeners may have released memory.
                    () = sleep(ACCEPT_PAUSE), if accepted.is_some() => {}
                    result = self.listener.accept(), if accepted.is_none() => match result {
                        Ok((stream, peer)) => {
                            accepted = Some(Accepted { stream, peer });
                            failing = false;
                        }
                        Err(error) => {
                            if !failing {
                                warn!(server = self.name, %error, "connections cannot be accepted");
                            }
                            failing = true;
                            self.accept_failed(&mut connections).await;
                        }
                    },
                }
            }
            let Self { name, listener, options, .. } = self;
            drop(listener); // new clients are refused and go elsewhere
            drop(accepted);
            if timeout(options.grace, connections.all_ended()).await.is_err() {
                warn!(
                    server = name,
                    connections = connections.len(),
                    "connections are still busy after the grace"
                );
                connections.abort().await;
            }
        })
    }

    /// Serves or refuses the connection, or returns it while the listener is full.
    fn admit(
        &self,
        accepted: Accepted,
        connections: &mut Connections,
        stop: &CancellationToken,
    ) -> Option<Accepted> {
        let network = network(accepted.peer.ip());
        let crowded = connections.of_network(network) >= self.options.connections_per_address_max;
        let refused = crowded && !self.evict(connections, |entry| entry.network() == network);
        let full = !refused
            && connections.open() >= self.options.connections_max
            && !self.evict(connections, |entry| !entry.is_reserved());
        if !refused && !full {
            if let Some(memory) = self.options.memory.reserve(CONNECTION_BYTES) {
                connections.spawn(&self.settings, accepted.stream, network, Room::Usual(memory), stop);
                return None;
            }
            // The memory of an evicted connection is free once its task has ended.
            if self.evict(connections, |entry| !entry.is_reserved()) {
                return Some(accepted);
            }
        }
        if let Some(settings) = &self.reserved
            && (connections.reserved() < RESERVED_MAX || self.evict(connections, |entry| entry.is_reserved()))
        {
            connections.spawn(settings, accepted.stream, network, Room::Reserved, stop);
            return None;
        }
        if refused {
            self.metrics.refused(self.name, Refusal::Address);
            self.settings.report(Some(accepted.peer), ConnectionRefusal::TooMany);
            return None;
        }
        Some(accepted)
    }

    /// Closes the connection that has been idle for longest, if one is.
    fn evict(&self, connections: &mut Connections, which: impl Fn(&connections::Entry) -> bool) -> bool {
        let evicted = connections.evict_oldest_idle(which);
        if evicted {
            self.metrics.evicted(self.name);
        }
        evicted
    }

    async fn accept_failed(&self, connections: &mut Connections) {
        self.metrics.refused(self.name, Refusal::Accept);
        // Mostly file descriptors ran out. Closing an idle connection frees one.
        self.evict(connections, |_| true);
        sleep(ACCEPT_PAUSE).await;
    }
}

/// Logs the routes of a port at the level `debug`, for operators and for the test that checks access to every route.
/// [`Server`] logs its initial routes by itself.
pub fn log_routes(server: &str, router: &Router) {
    debug!(server, routes = route_paths(router), "port has routes");
}

/// The paths of all routes as they were declared, separated by spaces. Only the debug output of Axum has them.
#[must_use]
pub fn route_paths(router: &Router) -> String {
    let text = format!("{router:?}");
    // The rest of the text describes the fallback for all other paths.
    let routes = text.split("fallback_router: ").next().unwrap_or_default();
    let path = |route: &str| {
        let path = route.trim_start_matches(|c: char| c.is_ascii_digit()).strip_prefix("): \"")?;
        Some(path.split('"').next().unwrap_or_default().to_owned())
    };
    let mut paths: Vec<_> = routes.split("RouteId(").filter_map(path).collect();
    paths.sort();
    paths.join(" ")
}

#[cfg(test)]
mod tests;
