//! Puts borrowed messages and values together again, as OTLP protobuf.

use super::Group;
use crate::schema::{any_value, key_value, key_value_list, traces_data};
use crate::value::AnyValue;
use crate::wire::{begin_message, end_message, put_bytes, put_fixed64, put_number};

/// A request (`TracesData`) of one `ResourceSpans`.
#[must_use]
pub fn request_of(resource_spans: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    put_bytes(&mut out, traces_data::RESOURCE_SPANS, resource_spans);
    out
}

impl Group<'_> {
    /// The message of the group with other members.
    #[must_use]
    pub fn with_members(self, members: &[impl AsRef<[u8]>]) -> Vec<u8> {
        let mut out = Vec::new();
        put_bytes(&mut out, Self::ORIGIN, self.origin);
        for member in members {
            put_bytes(&mut out, Self::MEMBERS, member.as_ref());
        }
        if !self.schema_url.is_empty() {
            put_bytes(&mut out, Self::SCHEMA_URL, self.schema_url);
        }
        out
    }
}

/// Writes a request (`TracesData`) span by span.
#[derive(Debug, Default)]
pub struct RequestWriter {
    out: Vec<u8>,
    /// Where the messages begin that are not complete yet, the outer one first.
    open: Vec<usize>,
}

impl RequestWriter {
    /// Begins the resource and the scope of the next spans.
    pub fn begin(&mut self, resource: Group<'_>, scope: Group<'_>) {
        self.end();
        for (field, group) in [(traces_data::RESOURCE_SPANS, resource), (Group::MEMBERS, scope)] {
            self.open.push(begin_message(&mut self.out, field));
            put_bytes(&mut self.out, Group::ORIGIN, group.origin);
            put_bytes(&mut self.out, Group::SCHEMA_URL, group.schema_url);
        }
    }

    /// Adds an encoded span.
    ///
    /// # Panics
    /// Before the first [`Self::begin`].
    pub fn add(&mut self, span: &[u8]) {
        assert!(!self.open.is_empty(), "a span has a resource and a scope");
        put_bytes(&mut self.out, Group::MEMBERS, span);
    }

    /// Bytes so far.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.out.len()
    }

    /// The request.
    #[must_use]
    pub fn finish(mut self) -> Vec<u8> {
        self.end();
        self.out
    }

    fn end(&mut self) {
        while let Some(start) = self.open.pop() {
            end_message(&mut self.out, start);
        }
    }
}

/// Appends an entry to a map (`KeyValueList`).
pub fn put_map_entry(map: &mut Vec<u8>, key: &str, value: AnyValue<'_>) {
    put_attribute(map, key_value_list::VALUES, key.as_bytes(), value);
}

/// Appends a `KeyValue` as the field with this number.
#[inline]
pub(crate) fn put_attribute(out: &mut Vec<u8>, field: u32, key: &[u8], value: AnyValue<'_>) {
    let entry = begin_message(out, field);
    put_bytes(out, key_value::KEY, key);
    let start = begin_message(out, key_value::VALUE);
    match value {
        AnyValue::Empty => {}
        AnyValue::String(text) => put_bytes(out, any_value::STRING, text),
        AnyValue::Bool(value) => put_number(out, any_value::BOOL, value.into()),
        AnyValue::Int(value) => put_number(out, any_value::INT, value.cast_unsigned()),
        AnyValue::Double(value) => put_fixed64(out, any_value::DOUBLE, value.to_bits()),
        AnyValue::Array(message) => put_bytes(out, any_value::ARRAY, message),
        AnyValue::KvList(message) => put_bytes(out, any_value::KVLIST, message),
        AnyValue::Bytes(bytes) => put_bytes(out, any_value::BYTES, bytes),
    }
    end_message(out, start);
    end_message(out, entry);
}
