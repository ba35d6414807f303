//! The rule for span ids that a client and a server share, as in Zipkin and B3.
//!
//! A server span with the id of a client span is its child, and the parent of the spans that name the id. Of other
//! spans with one id, the earliest is that parent. Trees, nested sets and the ids in responses all follow from this.

mod separate;

use std::collections::HashMap;

use vivace_model::conventions::{CLIENT, SERVER};

pub use self::separate::{id_number, separate, separated_id};

const NONE: u32 = u32::MAX;

/// The spans that have one id, by their positions in the order of starts.
#[derive(Clone, Copy, Debug)]
pub struct SameId {
    first: u32,
    first_client: u32,
    first_server: u32,
}

impl SameId {
    /// No span yet.
    pub const EMPTY: Self = Self { first: NONE, first_client: NONE, first_server: NONE };

    /// Adds a span of an OTLP kind.
    #[inline]
    pub fn add(&mut self, position: u32, kind: i32) {
        let if_kind = |expected: u8| if kind == i32::from(expected) { position } else { NONE };
        self.first = self.first.min(position);
        self.first_client = self.first_client.min(if_kind(CLIENT));
        self.first_server = self.first_server.min(if_kind(SERVER));
    }

    /// The parent of the spans that name the id.
    #[inline]
    #[must_use]
    pub const fn parent(self) -> u32 {
        if self.first_client != NONE && self.first_server != NONE { self.first_server } else { self.first }
    }

    /// The client that is the parent of the id's spans of this kind, whichever parent they name.
    #[inline]
    #[must_use]
    pub fn client_above(self, kind: i32) -> Option<u32> {
        (is_server(kind) && self.first_client != NONE).then_some(self.first_client)
    }
}

/// A set of spans that recognises them even after another backend has [separated](separate()) their ids.
#[derive(Debug, Default)]
pub struct KnownSpans {
    /// The start of each span, by its id and whether it is a server.
    pub starts: HashMap<(u64, bool), u64>,
}

impl KnownSpans {
    /// Adds a span with the id that its sender gave it.
    pub fn insert(&mut self, id: u64, kind: i32, start: u64) {
        self.starts.insert((id, is_server(kind)), start);
    }

    /// Compares ids alone, because copies may have shortened values.
    #[must_use]
    pub fn contains(&self, span: &vivace_proto::otlp::trace::Span) -> bool {
        let start_of = |id| self.starts.get(&(id_number(id), is_server(span.kind)));
        let is_separated = start_of(&span.parent_span_id) == Some(&span.start_time_unix_nano);
        (is_server(span.kind) && is_separated) || start_of(&span.span_id).is_some()
    }
}

const fn is_server(kind: i32) -> bool {
    kind == SERVER as i32
}
