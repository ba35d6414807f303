//! Finds the spans of each request: that of its client and that of its server.
//! Owns: which spans belong together, and how long one waits for the other.
//! Does not own: what is read of a span (`sides`), what is counted of a request.
//!
//! Spans are only collected at first, and paired at the end of the tick, since nobody sees their edges before. So it
//! does not matter which side comes first, and a client span can have any number of servers. Nor does it matter in
//! which partition of the slot a side is, so links between traces are paired in the same way.

use std::time::Duration;

use hashbrown::HashMap;
use serde::{Deserialize, Serialize};
use vivace_model::{UnixNanos, named_enum};

use super::sides::Side;

/// The client of requests whose server span is the root of its trace, unless an attribute names another.
const USER: &str = "user";

/// A request from one service to another.
#[derive(Debug)]
pub(super) struct Edge<'a> {
    pub(super) client: Node<'a>,
    pub(super) server: Node<'a>,
    pub(super) connection: Connection,
}

/// A service, or what stands for one that sends no spans.
#[derive(Clone, Copy, Debug)]
pub(super) struct Node<'a> {
    pub(super) name: &'a str,
    /// Tells how long the request took for this node. It is the span of the other node if this one has none.
    pub(super) span: &'a Side,
    pub(super) has_span: bool,
}

named_enum! {
    /// How two services are connected.
    pub(super) enum Connection {
        /// One calls the other.
        Direct = "",
        /// One sends messages to the other.
        Messaging = "messaging_system",
        /// The server is a database.
        Database = "database",
        /// One of them sends no spans.
        VirtualNode = "virtual_node",
    }
}

impl<'a> Edge<'a> {
    fn between(client: &'a Side, server: &'a Side) -> Self {
        let is_messaging = client.is_messaging || server.is_messaging;
        Self {
            client: Node::of(client),
            server: Node::of(server),
            connection: if is_messaging { Connection::Messaging } else { Connection::Direct },
        }
    }

    /// A request to a server without spans.
    pub(super) fn to(server: &'a str, client: &'a Side, connection: Connection) -> Self {
        Self { client: Node::of(client), server: Node::named(server, client), connection }
    }

    /// A request from a client without spans.
    fn from(client: &'a str, server: &'a Side) -> Self {
        let connection = Connection::VirtualNode;
        Self { client: Node::named(client, server), server: Node::of(server), connection }
    }
}

impl<'a> Node<'a> {
    /// The first of these attributes, which becomes a label; empty if there is none.
    pub(super) fn dimension(&self, keys: &[String]) -> &'a str {
        if !self.has_span {
            return "";
        }
        let dimensions = &self.span.dimensions;
        let found = keys.iter().find_map(|key| dimensions.iter().find(|(name, _)| name == key));
        found.map_or("", |(_, value)| value)
    }

    fn of(span: &'a Side) -> Self {
        Self { name: &span.service, span, has_span: true }
    }

    /// A node without spans, as the other side sees it.
    const fn named(name: &'a str, other: &'a Side) -> Self {
        Self { name, span: other, has_span: false }
    }
}

/// Spans whose other side may still come, in the order in which they came.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Requests {
    /// Client spans stay for the whole wait, since another server span may follow.
    clients: Vec<Side>,
    servers: Vec<Side>,
    /// Spans since the process started whose other side neither came nor has a name, so that there is no edge.
    #[serde(skip)]
    pub(super) unpaired: u64,
    /// Spans since the process started that did not wait for the whole time, because there were too many.
    #[serde(skip)]
    pub(super) hurried: u64,
}

impl Requests {
    /// Adds the span of a client.
    pub(super) fn add_client(&mut self, span: Side) {
        self.clients.push(span);
    }

    /// Adds the span of a server, or a link.
    pub(super) fn add_server(&mut self, span: Side) {
        self.servers.push(span);
    }

    /// Number of spans that wait.
    pub(super) const fn len(&self) -> usize {
        self.clients.len() + self.servers.len()
    }

    /// Visits the edges of spans whose other side is there, and of those that have waited for that long without it.
    /// Spans that were appended within `wait` of each other always meet.
    pub(super) fn flush_due(&mut self, now: UnixNanos, wait: Duration, visit: &mut dyn FnMut(&Edge<'_>)) {
        self.pair(visit);
        self.expire(&|side| now.since(side.appended) < wait, visit);
    }

    /// As `flush_due`, but leaves at most that many spans: if there are more, they wait for a shorter time.
    pub(super) fn make_room(
        &mut self,
        now: UnixNanos,
        mut wait: Duration,
        len_max: usize,
        visit: &mut dyn FnMut(&Edge<'_>),
    ) {
        let has_links = self.servers.iter().any(Side::is_link);
        self.pair(visit);
        // The other side of a link is often in a partition that this tick has yet to read. So messages stay, unless
        // they take more than half of the room.
        let messages = self.clients.iter().chain(&self.servers).filter(|side| side.is_messaging);
        let keeps_messages = has_links && messages.count() <= len_max / 2;
        let stays =
            |side: &Side, wait| (keeps_messages && side.is_messaging) || now.since(side.appended) < wait;
        self.expire(&|side| stays(side, wait), visit);
        let before = self.len();
        while self.len() > len_max {
            wait /= 2;
            self.expire(&|side| stays(side, wait), visit);
        }
        self.hurried += (before - self.len()) as u64;
    }

    /// Finds the client of each server. It has the span that is the server's parent, or, with tracers that give both
    /// sides one id, the span of the same id. If that one comes in a later tick than the server, the client that is the
    /// server's parent counts instead. The client of a link is the producer that it names.
    fn pair(&mut self, visit: &mut dyn FnMut(&Edge<'_>)) {
        let Self { clients, servers, .. } = self;
        if servers.is_empty() {
            return;
        }
        let mut places = HashMap::with_capacity(clients.len());
        let mut producers = HashMap::new();
        for (place, client) in clients.iter().enumerate().filter(|(_, client)| client.span_id != 0) {
            places.entry((client.trace, client.span_id)).or_insert(place);
            if client.is_messaging {
                producers.entry(client.link_key()).or_insert(place);
            }
        }
        servers.retain(|server| {
            let of = |id| places.get(&(server.trace, id));
            let found = if server.is_link() {
                producers.get(&server.parent_id)
            } else {
                of(server.span_id).or_else(|| of(server.parent_id))
            };
            let Some(&place) = found else {
                return true;
            };
            clients[place].is_paired = true;
            visit(&Edge::between(&clients[place], server));
            false
        });
    }

    /// Drops spans that do not stay. The other side of a request may be known by name.
    fn expire(&mut self, stays: &dyn Fn(&Side) -> bool, visit: &mut dyn FnMut(&Edge<'_>)) {
        let Self { clients, servers, unpaired, .. } = self;
        clients.retain(|client| {
            if stays(client) {
                return true;
            }
            if !client.is_paired {
                match &client.peer {
                    Some(peer) => visit(&Edge::to(peer, client, Connection::VirtualNode)),
                    None => *unpaired += 1,
                }
            }
            false
        });
        servers.retain(|server| {
            if stays(server) {
                return true;
            }
            match server.peer.as_deref() {
                peer if server.parent_id == 0 => visit(&Edge::from(peer.unwrap_or(USER), server)),
                Some(broker) if server.is_link() => visit(&Edge::from(broker, server)),
                // The span of its client is missing, and that one's service is not known.
                _ => *unpaired += 1,
            }
            false
        });
    }
}
