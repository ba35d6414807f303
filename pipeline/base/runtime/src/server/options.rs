//! Options of a listener, and how many connections the limit on open files leaves all of them.

use std::sync::Arc;
use std::time::Duration;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tracing::{debug, warn};

use super::activity::Timeouts;
use super::cors::WebPages;
use super::guard::Guard;
use super::hosts::AllowedHosts;
use super::observer::RefusalObserver;
use super::pool::ConnectionPool;
use crate::Tls;

/// The default of HTTP/2; enough for small requests.
const HTTP2_WINDOW: u32 = (64 << 10) - 1;
/// The crate `h2` counts a small frame that waits to be read as 256 bytes, and closes the connection once such frames
/// take half of its window. This leaves room for two of them.
const WINDOW_PER_STREAM: u32 = 1 << 10;
/// Fewest file descriptors reserved for files, Kafka and the store.
const RESERVED_MIN: u64 = 256;
/// One in this many descriptors is reserved for them, if that is more.
const RESERVED_PART: u64 = 4;
/// `OPEN_MAX` of macOS. Its hard limit on open files is unlimited, but it may refuse a soft limit above this.
const OPEN_MAX: u64 = 10_240;

/// Options for the connections of a listener.
#[derive(Clone, Debug)]
pub struct ServerOptions {
    /// Connections open at once.
    pub connections_max: usize,
    /// Connections open at once from one address (of IPv6: from one /64 network, as one customer has).
    pub connections_per_address_max: usize,
    /// Timeouts of clients.
    pub timeouts: Timeouts,
    /// Age at which the client is asked to use a new connection, ±10 %; `None`: never.
    pub age_max: Option<Duration>,
    /// Time for running requests to finish at shutdown.
    pub grace: Duration,
    /// Interval of keepalive pings on idle HTTP/2 connections.
    pub keepalive_interval: Duration,
    /// Timeout of a keepalive ping.
    pub keepalive_timeout: Duration,
    /// Requests at the same time on one HTTP/2 connection.
    pub streams_max: u32,
    /// Memory for bodies that were read from an HTTP/2 connection and not processed yet.
    pub http2_window: u32,
    /// Largest HTTP/2 frame that the first clients of the port may send; none: 16 KiB, as for all others.
    pub http2_frame_max: Option<u32>,
    /// The connections of all ports of the process.
    pub pool: Arc<ConnectionPool>,
    /// Whether all routes reserve memory for the bodies that they read.
    pub routes_reserve_bodies: bool,
    /// How connections are encrypted.
    pub tls: Tls,
    /// The hosts that requests may name; none: any.
    pub hosts: Option<AllowedHosts>,
    /// Admits requests; none: all are admitted.
    pub guard: Option<Arc<dyn Guard>>,
    /// Web pages whose scripts may use the port; none: no page may.
    pub pages: Option<WebPages>,
    /// Learns of the refusals that no route sees.
    pub observer: Option<Arc<dyn RefusalObserver>>,
}

impl ServerOptions {
    /// Connections to one listener, unless something else is set.
    pub const CONNECTIONS_MAX: usize = 4096;
    /// Connections of one address to one listener, unless something else is set: half, so that one client alone never
    /// has all of them.
    pub const CONNECTIONS_PER_ADDRESS_MAX: usize = Self::CONNECTIONS_MAX / 2;

    /// The same for clients that begin all their streams at once, as the jobs of a query do.
    #[must_use]
    pub fn for_bursts(self) -> Self {
        Self {
            http2_window: self.http2_window.max(self.streams_max.saturating_mul(WINDOW_PER_STREAM)),
            ..self
        }
    }
}

impl Default for ServerOptions {
    fn default() -> Self {
        Self {
            connections_max: Self::CONNECTIONS_MAX,
            connections_per_address_max: Self::CONNECTIONS_PER_ADDRESS_MAX,
            timeouts: Timeouts::default(),
            age_max: None,
            grace: Duration::from_secs(20),
            keepalive_interval: Duration::from_secs(30),
            keepalive_timeout: Duration::from_secs(30),
            streams_max: 200,
            http2_window: HTTP2_WINDOW,
            http2_frame_max: None,
            pool: Arc::default(),
            routes_reserve_bodies: false,
            tls: Tls::default(),
            hosts: None,
            guard: None,
            pages: None,
            observer: None,
        }
    }
}

/// Raises the limit on open files to the maximum that the system allows. Returns how many of them the connections of
/// all ports may have.
#[must_use]
pub fn connection_files_max() -> usize {
    let before = getrlimit(Resource::Nofile);
    let raised = raise(before);
    if raised != before
        && let Err(error) = setrlimit(Resource::Nofile, raised)
    {
        warn!(%error, limit = before.current, "the limit on open files cannot be raised");
    }
    let limit = getrlimit(Resource::Nofile).current;
    let connections = share(limit);
    debug!(?limit, connections, "open files");
    connections
}

/// The highest soft limit that the system is sure to accept. It is never lower than the current one.
fn raise(limit: Rlimit) -> Rlimit {
    let current = limit.maximum.or(limit.current.map(|current| current.max(OPEN_MAX)));
    Rlimit { current, maximum: limit.maximum }
}

fn share(limit: Option<u64>) -> usize {
    let Some(limit) = limit else { return usize::MAX };
    let reserved = RESERVED_MIN.max(limit / RESERVED_PART);
    // Under a tiny limit, connections still get a part.
    usize::try_from(limit.saturating_sub(reserved).max(limit / RESERVED_PART)).unwrap_or(usize::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_soft_limit_rises_to_the_hard_limit_or_to_what_macos_accepts() {
        let raised = |current, maximum| raise(Rlimit { current, maximum }).current;

        assert_eq!(raised(Some(1024), Some(524_288)), Some(524_288));
        assert_eq!(raised(Some(256), None), Some(OPEN_MAX));
        assert_eq!(raised(Some(65_536), None), Some(65_536));
        assert_eq!(raised(None, None), None);
    }

    #[test]
    fn all_connections_together_leave_room_for_files() {
        assert_eq!(share(Some(1024)), 768);
        assert_eq!(share(Some(65_536)), 49_152);
        assert_eq!(share(Some(100)), 25, "hopeless, but not closed");
        assert_eq!(share(None), usize::MAX);
    }
}
