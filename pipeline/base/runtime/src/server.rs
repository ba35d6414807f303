//! Serves HTTP/1 and HTTP/2 on one listener: the accept loop of every port of the process.
//! Owns: accepting and refusing connections, their tasks, and closing them at shutdown.
//! Does not own: what is answered (a router), who gets room (`pool`), one connection's life (`connection`).
//! Guarantee: silent clients never block others. If there is no room, the connection that has been silent for longest
//! is closed; if none is silent, health requests are still served on reserved connections. After a stop, no connection
//! is accepted, and running requests are finished within the grace period.

mod activity;
mod admission;
mod body;
mod buffers;
mod connection;
mod cors;
mod guard;
mod handshake;
mod hosts;
mod listener;
mod metrics;
mod observer;
mod options;
mod pool;
mod small_reads;
mod socket;
mod turn;
mod unread;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::http::{StatusCode, header};
use futures::future::BoxFuture;
use prometheus_client::metrics::counter::Counter;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::{debug, warn};

pub use self::activity::{Pause, Timeouts};
pub use self::cors::{WebPages, is_origin, is_origin_pattern};
pub use self::guard::{ClientCertificate, Guard};
pub use self::hosts::AllowedHosts;
pub use self::listener::{Listener, bind_udp};
pub use self::metrics::ConnectionMetrics;
pub use self::observer::{ConnectionRefusal, RefusalObserver, RequestRefusal};
pub use self::options::{ServerOptions, connection_files_max};
pub use self::pool::{BufferMemory, ConnectionPool};

use self::buffers::Buffers;
use self::connection::{Connection, Settings};
use self::metrics::Refusal;
use self::pool::{Client, NoRoom, PortLimits};

/// Connections that are accepted only for `reserve` while the listener is full.
const RESERVED_MAX: usize = 32;
/// How long such a connection lives.
const RESERVED_AGE: Duration = Duration::from_secs(10);
/// Pause while there is no room for a connection, or no file descriptor.
const ACCEPT_PAUSE: Duration = Duration::from_millis(20);

/// One listener with what it serves.
#[derive(Debug)]
pub struct Server {
    name: &'static str,
    listener: Listener,
    metrics: ConnectionMetrics,
    evictions: Counter,
    usual: Service,
    /// For the reserved connections beyond the limit.
    reserved: Option<Service>,
}

/// What a kind of connection serves, and its limits.
#[derive(Debug)]
struct Service {
    options: ServerOptions,
    settings: Arc<Settings>,
}

impl Service {
    fn new(name: &'static str, router: Router, options: ServerOptions, metrics: &ConnectionMetrics) -> Self {
        Self { settings: Arc::new(Settings::new(name, router, &options, metrics.clone())), options }
    }
}

impl Server {
    /// A server of `router`; metrics and log lines call it `name`.
    #[must_use]
    pub fn new(
        name: &'static str,
        listener: impl Into<Listener>,
        router: Router,
        mut options: ServerOptions,
        metrics: ConnectionMetrics,
    ) -> Self {
        let listener = listener.into();
        debug!(server = name, address = listener.local_addr().ok().map(display), "port is open");
        log_routes(name, &router);
        let is_public = listener.local_addr().is_ok_and(|address| !address.ip().to_canonical().is_loopback());
        options.hosts.take_if(|hosts| hosts.loopback_only && is_public);
        let usual = Service::new(name, router, options, &metrics);
        Self { name, listener, evictions: metrics.evictions(name), metrics, usual, reserved: None }
    }

    /// Reserves room for what `router` serves: while the listener is full and no connection is idle, a few more are
    /// accepted for a short time. Other requests on them get 503.
    #[must_use]
    pub fn reserve(mut self, router: Router) -> Self {
        let full = || async {
            (StatusCode::SERVICE_UNAVAILABLE, [(header::CONNECTION, "close")], "too many connections\n")
        };
        let options = ServerOptions {
            connections_max: RESERVED_MAX,
            connections_per_address_max: usize::MAX,
            age_max: Some(RESERVED_AGE),
            timeouts: Timeouts::all(RESERVED_AGE),
            pool: Arc::new(ConnectionPool::uncounted(2 * RESERVED_MAX)),
            ..self.usual.options.clone()
        };
        self.reserved = Some(Service::new(self.name, router.fallback(full), options, &self.metrics));
        self
    }

    /// Serves until `stop`, then until all connections are closed or the grace is over.
    pub fn run(self, stop: CancellationToken) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut tasks = JoinSet::new();
            stop.run_until_cancelled(self.accept_all(&mut tasks, &stop)).await;

            let Self { name, listener, usual, .. } = self;
            drop(listener); // new clients are refused and go elsewhere
            let all_ended = async { while join_next(&mut tasks).await.is_some() {} };
            if timeout(usual.options.grace, all_ended).await.is_err() {
                warn!(server = name, connections = tasks.len(), "connections are still busy after the grace");
                tasks.shutdown().await;
            }
        })
    }

    async fn accept_all(&self, tasks: &mut JoinSet<()>, stop: &CancellationToken) {
        let mut failing = false;
        for turn in 0.. {
            let accepted = tokio::select! {
                biased;
                Some(()) = join_next(tasks) => continue,
                accepted = self.listener.accept(turn) => accepted,
            };

            match &accepted {
                Err(error) if !failing => warn!(server = self.name, %error, "connections cannot be accepted"),
                Err(_) | Ok(_) => {}
            }
            failing = accepted.is_err();
            let Ok((stream, peer)) = accepted else {
                self.metrics.refused(self.name, Refusal::Accept);
                // Mostly file descriptors ran out. Closing an idle connection frees one.
                self.usual.options.pool.evict_one();
                sleep(ACCEPT_PAUSE).await;
                continue;
            };

            if let Some(connection) = self.admit(peer, stop).await {
                tasks.spawn(connection.serve(stream));
            }
        }
    }

    /// Waits until there is room for a connection of this client. None if the client is refused.
    async fn admit(&self, peer: SocketAddr, stop: &CancellationToken) -> Option<Connection> {
        let admit_to = |Service { options, settings }: &Service| {
            let limits = PortLimits {
                connections_max: options.connections_max,
                per_client_max: options.connections_per_address_max,
            };
            let bytes = Buffers::new(options.tls.is_on()).bytes();
            let place =
                options.pool.admit(Client::new(self.name, peer.ip()), bytes, limits, &self.evictions)?;
            Ok(Connection { settings: Arc::clone(settings), place: Arc::new(place), stop: stop.clone() })
        };

        loop {
            let no_room: NoRoom = match admit_to(&self.usual) {
                Ok(connection) => return Some(connection),
                Err(no_room) => no_room,
            };
            if no_room != NoRoom::Closing
                && let Some(Ok(connection)) = self.reserved.as_ref().map(admit_to)
            {
                return Some(connection);
            }
            if no_room == NoRoom::Address {
                self.metrics.refused(self.name, Refusal::Address);
                self.usual.settings.report(Some(peer), ConnectionRefusal::TooMany);
                return None;
            }
            sleep(ACCEPT_PAUSE).await;
        }
    }
}

/// Waits until a connection has ended; none if there is no connection. Cancel-safe.
async fn join_next(tasks: &mut JoinSet<()>) -> Option<()> {
    if let Err(error) = tasks.join_next().await? {
        warn!(%error, "a connection's task panicked");
    }
    Some(())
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
