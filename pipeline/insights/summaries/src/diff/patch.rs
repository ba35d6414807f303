//! The spans that were added, removed and modified.
//! Owns: what counts as a change.

use std::borrow::Cow;
use std::collections::BTreeMap;

use prost::Message;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Serialize, Serializer};
use vivace_model::time_units::MILLISECOND;
use vivace_proto::otlp::common::{AnyValue, KeyValue};
use vivace_proto::otlp::trace::Span;
use vivace_traceql_syntax::ast::Kind;

use super::pairs::Node;
use crate::plain::{Plain, status_of};

/// No two runs take the same time. A duration has changed if it differs by more than both of these.
const NOISE_NANOS: u64 = 1_000_000;
const NOISE_PERCENT: u64 = 20;

/// All changes from the base trace to the other one. Parents come before their children.
#[derive(Debug, Default, Serialize, JsonSchema)]
#[schemars(rename = "TracePatch")]
pub struct Patch<'a> {
    /// The spans that are in both traces, and differ.
    pub(super) modified: Vec<Entry<'a>>,
    /// The spans that only the compared trace has.
    pub(super) added: Vec<Entry<'a>>,
    /// The spans that only the base trace has.
    pub(super) removed: Vec<Entry<'a>>,
    /// The number of spans that are the same in both.
    pub(super) unchanged: usize,
}

/// A span that was added, removed or modified. It is described as in the compared trace, if that has it.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "SpanDiff")]
pub(super) struct Entry<'a> {
    /// Its service.
    pub(super) service: &'a str,
    /// Its name.
    name: &'a str,
    /// Its kind, as in TraceQL.
    kind: &'static str,
    /// Its status, as in TraceQL.
    status: &'static str,
    /// Its duration.
    duration_ms: Milliseconds,
    /// Its id in the base trace, in hex.
    #[serde(skip_serializing_if = "Option::is_none")]
    base_span_id: Option<String>,
    /// Its id in the compared trace, in hex.
    #[serde(skip_serializing_if = "Option::is_none")]
    compare_span_id: Option<String>,
    /// What differs in a modified span.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    changes: Vec<Change<'a>>,
}

/// A field that differs between two spans.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "FieldChange")]
pub(super) struct Change<'a> {
    /// `name`, `kind`, `status`, `statusMessage`, `durationMs`, `events`, or an attribute with its scope.
    field: String,
    /// Its value in the base trace; null if it has none.
    #[schemars(with = "serde_json::Value")]
    base: FieldValue<'a>,
    /// Its value in the compared trace; null if it has none.
    #[schemars(with = "serde_json::Value")]
    compare: FieldValue<'a>,
}

#[derive(Debug, Serialize)]
#[serde(untagged)]
enum FieldValue<'a> {
    Text(&'a str),
    Names(Vec<&'a str>),
    Duration(Milliseconds),
    Attribute(Plain<'a>),
}

/// Nanoseconds that are written as milliseconds.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Milliseconds(pub(super) u64);

impl Serialize for Milliseconds {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        out.serialize_f64(self.0 as f64 / MILLISECOND as f64)
    }
}

impl JsonSchema for Milliseconds {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Milliseconds".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        f64::json_schema(generator)
    }
}

impl Milliseconds {
    /// Whether a duration differs from this one by more than noise.
    pub(super) fn has_drifted_to(self, other: Self) -> bool {
        let noise = NOISE_NANOS.max(self.0 / 100 * NOISE_PERCENT);
        self.0.abs_diff(other.0) > noise
    }
}

impl<'a> Entry<'a> {
    pub(super) fn added(compare: &Node<'a>) -> Self {
        Self { compare_span_id: Some(span_id(compare)), ..Self::of(compare) }
    }

    pub(super) fn removed(base: &Node<'a>) -> Self {
        Self { base_span_id: Some(span_id(base)), ..Self::of(base) }
    }

    pub(super) fn modified(base: &Node<'a>, compare: &Node<'a>, changes: Vec<Change<'a>>) -> Self {
        Self {
            base_span_id: Some(span_id(base)),
            compare_span_id: Some(span_id(compare)),
            changes,
            ..Self::of(compare)
        }
    }

    fn of(node: &Node<'a>) -> Self {
        let span = node.data.span;
        Self {
            service: node.data.service,
            name: &span.name,
            kind: kind_name(span),
            status: status_name(span),
            duration_ms: Milliseconds(node.duration()),
            base_span_id: None,
            compare_span_id: None,
            changes: Vec::new(),
        }
    }
}

impl<'a> Change<'a> {
    fn new(field: impl Into<String>, base: FieldValue<'a>, compare: FieldValue<'a>) -> Self {
        Self { field: field.into(), base, compare }
    }

    /// Its memory.
    pub(super) fn bytes(&self) -> usize {
        size_of::<Self>() + self.field.capacity() + self.base.heap_bytes() + self.compare.heap_bytes()
    }
}

impl FieldValue<'_> {
    fn heap_bytes(&self) -> usize {
        match self {
            Self::Names(names) => size_of_val(names.as_slice()),
            Self::Text(_) | Self::Duration(_) | Self::Attribute(_) => 0,
        }
    }
}

/// The changes from one span to another, apart from those of their resources.
pub(super) fn span_changes<'a>(base_node: &Node<'a>, compare_node: &Node<'a>) -> Vec<Change<'a>> {
    let base = base_node.data.span;
    let compare = compare_node.data.span;
    let mut changes = Vec::new();

    let mut compare_text = |field: &str, base: &'a str, compare: &'a str| {
        if base != compare {
            changes.push(Change::new(field, FieldValue::Text(base), FieldValue::Text(compare)));
        }
    };
    compare_text("name", &base.name, &compare.name);
    compare_text("kind", kind_name(base), kind_name(compare));
    compare_text("status", status_name(base), status_name(compare));
    compare_text("statusMessage", status_message(base), status_message(compare));

    let base_duration = Milliseconds(base_node.duration());
    let compare_duration = Milliseconds(compare_node.duration());
    if base_duration.has_drifted_to(compare_duration) {
        changes.push(Change::new(
            "durationMs",
            FieldValue::Duration(base_duration),
            FieldValue::Duration(compare_duration),
        ));
    }

    let base_events = event_names(base);
    let compare_events = event_names(compare);
    if base_events != compare_events {
        changes.push(Change::new(
            "events",
            FieldValue::Names(base_events),
            FieldValue::Names(compare_events),
        ));
    }

    changes.extend(attribute_changes("span", &base.attributes, &compare.attributes));
    changes
}

/// The changes from one list of attributes to another, in the order of their keys.
pub(super) fn attribute_changes<'a>(
    scope: &str,
    base: &'a [KeyValue],
    compare: &'a [KeyValue],
) -> Vec<Change<'a>> {
    // If a key repeats, its first value counts, so that is written last.
    let mut by_key = BTreeMap::<&String, AttributeValues<'a>>::new();
    for attribute in base.iter().rev() {
        by_key.entry(&attribute.key).or_default().base = attribute.value.as_ref();
    }
    for attribute in compare.iter().rev() {
        by_key.entry(&attribute.key).or_default().compare = attribute.value.as_ref();
    }
    by_key.retain(|_, values| values.differ());

    let changes = by_key.into_iter().map(|(key, values)| {
        let base = FieldValue::Attribute(Plain(values.base));
        let compare = FieldValue::Attribute(Plain(values.compare));
        Change::new(format!("{scope}.{key}"), base, compare)
    });
    changes.collect()
}

/// The values of one key in both lists of attributes.
#[derive(Default)]
struct AttributeValues<'a> {
    base: Option<&'a AnyValue>,
    compare: Option<&'a AnyValue>,
}

impl AttributeValues<'_> {
    fn differ(&self) -> bool {
        // NaN is equal to itself only in its bytes.
        self.base != self.compare
            && self.base.map(Message::encode_to_vec) != self.compare.map(Message::encode_to_vec)
    }
}

fn span_id(node: &Node<'_>) -> String {
    hex::encode(&node.data.span.span_id)
}

fn kind_name(span: &Span) -> &'static str {
    Kind::from_number(span.kind).name()
}

fn status_name(span: &Span) -> &'static str {
    let (status, _) = status_of(span);
    status.name()
}

fn status_message(span: &Span) -> &str {
    let (_, message) = status_of(span);
    message
}

fn event_names(span: &Span) -> Vec<&str> {
    span.events.iter().map(|event| event.name.as_str()).collect()
}
