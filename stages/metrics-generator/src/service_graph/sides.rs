//! What the service graph reads of a span.
//! Owns: which attributes name a peer or a database, and which links name a message.
//! Does not own: finding the other side of a request (`requests`), the labels of edges.

use std::borrow::Cow;
use std::sync::Arc;

use hashbrown::HashSet;
use serde::{Deserialize, Serialize};
use vivace_model::{ServiceGraphSettings, TraceId, UnixNanos};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::labels::Labels;
use crate::spans::{AttributeValue, STATUS_ERROR, SpanView, kind};
use crate::weight::Weight;

/// A span that is one side of a request, or a link of a consumer to the producer of a message.
/// Snapshots have these.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Side {
    /// The bytes of the trace id.
    pub(super) trace: [u8; 16],
    /// 0 for a link.
    pub(super) span_id: u64,
    /// 0 for a root. For a link, the [`Self::link_key`] of the producer.
    pub(super) parent_id: u64,
    pub(super) service: Arc<str>,
    /// What the span calls the other side.
    pub(super) peer: Option<Arc<str>>,
    /// Attributes that become labels, by their keys.
    pub(super) dimensions: Labels,
    pub(super) start: UnixNanos,
    pub(super) end: UnixNanos,
    pub(super) is_messaging: bool,
    pub(super) has_failed: bool,
    pub(super) weight: Weight,
    /// When the span was received.
    pub(super) appended: UnixNanos,
    /// Whether it is a client whose server is known.
    pub(super) is_paired: bool,
}

impl Side {
    pub(super) const fn trace_id(&self) -> TraceId {
        TraceId::from_bytes(self.trace)
    }

    /// How long the request took for this side.
    pub(super) const fn nanos(&self) -> u64 {
        self.end.0.saturating_sub(self.start.0)
    }

    pub(super) const fn is_link(&self) -> bool {
        self.span_id == 0
    }

    /// The key by which links of any trace name this span.
    pub(super) fn link_key(&self) -> u64 {
        link_key(&self.trace, self.span_id)
    }

    /// The link of this consumer to one of its [`linked_producers`].
    pub(super) fn link_to(&self, producer: u64) -> Self {
        // With a parent, the span may count as the other side of that one already, and its links may be no messages.
        let peer = self.peer.clone().filter(|_| self.parent_id == 0);
        Self { span_id: 0, parent_id: producer, peer, ..self.clone() }
    }
}

/// The [`Side::link_key`] of each span that a consumer links to, once, and without its parent.
pub(super) fn linked_producers(span: &SpanView<'_>) -> Vec<u64> {
    if span.kind != kind::CONSUMER {
        return Vec::new();
    }
    let parent = link_key(span.trace_id.as_bytes(), number(span.parent_span_id));
    let keys = span.links().map(|(trace, span)| link_key(trace.as_bytes(), number(span.as_bytes())));
    let mut keys: Vec<u64> = keys.filter(|key| *key != parent).collect();
    keys.sort_unstable();
    keys.dedup();
    keys
}

/// Never 0, which is the parent of a root.
fn link_key(trace: &[u8; 16], span_id: u64) -> u64 {
    xxh3_64_with_seed(trace, span_id).max(1)
}

/// Reads the sides of requests.
#[derive(Debug, Default)]
pub(super) struct SideReader {
    /// Attributes that name a peer, best first.
    peers: Vec<String>,
    /// Attributes by which a client span is a call of a database, best first.
    databases: Vec<String>,
    /// Attributes that become labels.
    dimensions: Vec<String>,
    /// Names of services, so that spans share their memory.
    names: HashSet<Arc<str>>,
}

impl SideReader {
    pub(super) fn new(settings: &ServiceGraphSettings) -> Self {
        Self {
            peers: settings.peer_attributes.clone(),
            databases: settings.database_name_attributes.clone(),
            dimensions: settings.dimensions.clone(),
            names: HashSet::new(),
        }
    }

    /// Reads a span.
    pub(super) fn read(&mut self, span: &SpanView<'_>, appended: UnixNanos, weight: Weight) -> Side {
        let mut dimensions = Labels::default();
        for key in &self.dimensions {
            if let Some(value) = span.dimension(key) {
                dimensions.add(key, &value.to_label());
            }
        }
        // Messages come from a broker, not from a user.
        let broker = || if span.kind == kind::CONSUMER { first(span, &["messaging.system"]) } else { None };
        let peer = first(span, &self.peers).or_else(broker).map(|name| self.shared(&name));
        Side {
            trace: *span.trace_id.as_bytes(),
            span_id: number(span.span_id),
            parent_id: number(span.parent_span_id),
            service: self.shared(span.resource.service_name),
            peer,
            dimensions,
            start: UnixNanos(span.start),
            end: UnixNanos(span.end),
            is_messaging: matches!(span.kind, kind::PRODUCER | kind::CONSUMER),
            has_failed: span.status_code == STATUS_ERROR,
            weight,
            appended,
            is_paired: false,
        }
    }

    /// The database that a client span calls, by the name of its server or else its own. None if it calls none.
    pub(super) fn database<'a>(&self, span: &SpanView<'a>) -> Option<Cow<'a, str>> {
        let database = first(span, &self.databases)?;
        let server = first(span, &["service.peer.name", "peer.service", "server.address"]);
        Some(server.or_else(|| peer_address(span)).unwrap_or(database))
    }

    /// Gives back the memory of names that no span has any more.
    pub(super) fn forget_names(&mut self) {
        self.names.retain(|name| Arc::strong_count(name) > 1);
    }

    fn shared(&mut self, name: &str) -> Arc<str> {
        Arc::clone(self.names.get_or_insert_with(name, |name| Arc::from(name)))
    }
}

/// The first of these attributes that the span has.
fn first<'a>(span: &SpanView<'a>, keys: &[impl AsRef<str>]) -> Option<Cow<'a, str>> {
    let values = keys.iter().filter_map(|key| span.attribute(key.as_ref()));
    values.map(AttributeValue::to_label).find(|value| !value.is_empty())
}

/// The address at the other end of the connection, with its port if that is known.
fn peer_address<'a>(span: &SpanView<'a>) -> Option<Cow<'a, str>> {
    let address = first(span, &["network.peer.address"])?;
    match first(span, &["network.peer.port"]) {
        Some(port) => Some(Cow::Owned(format!("{address}:{port}"))),
        None => Some(address),
    }
}

/// A span id as a number; 0 if there is none or it is invalid.
fn number(id: &[u8]) -> u64 {
    id.try_into().map_or(0, u64::from_be_bytes)
}
