//! The parts of OTLP spans without their wrappers, as analyses and simplified JSON show them.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::{Serialize, Serializer};
use vivace_model::UnixNanos;
use vivace_proto::otlp::common::any_value::Value;
use vivace_proto::otlp::common::{AnyValue, KeyValue};
use vivace_proto::otlp::trace::{ResourceSpans, Span};
use vivace_traceql_syntax::ast::Status;

/// The value of an attribute, without its type.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Plain<'a>(pub(crate) Option<&'a AnyValue>);

/// Attributes that serialize as a map of plain values.
#[derive(Debug)]
pub struct Attributes<'a>(pub &'a [KeyValue]);

impl Serialize for Plain<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        match self.0.and_then(|any| any.value.as_ref()) {
            None | Some(Value::StringValueStrindex(_)) => out.serialize_none(),
            Some(Value::StringValue(text)) => text.serialize(out),
            Some(Value::BoolValue(value)) => value.serialize(out),
            Some(Value::IntValue(value)) => value.serialize(out),
            Some(Value::DoubleValue(value)) if value.is_finite() => value.serialize(out),
            // JSON has no number for NaN or infinity.
            Some(Value::DoubleValue(value)) => out.collect_str(value),
            Some(Value::BytesValue(bytes)) => BASE64_STANDARD.encode(bytes).serialize(out),
            Some(Value::ArrayValue(list)) => out.collect_seq(list.values.iter().map(Some).map(Plain)),
            Some(Value::KvlistValue(map)) => Attributes(&map.values).serialize(out),
        }
    }
}

impl Serialize for Attributes<'_> {
    fn serialize<S: Serializer>(&self, out: S) -> Result<S::Ok, S::Error> {
        out.collect_map(self.0.iter().map(|attribute| (&attribute.key, Plain(attribute.value.as_ref()))))
    }
}

/// The spans of all scopes of a resource.
pub fn spans_of(resource: &ResourceSpans) -> impl Iterator<Item = &Span> {
    resource.scope_spans.iter().flat_map(|scope| &scope.spans)
}

/// The attributes of a resource.
pub fn attributes_of(resource: &ResourceSpans) -> &[KeyValue] {
    resource.resource.as_ref().map_or(&[], |resource| &resource.attributes)
}

/// The value of an attribute, if it is a string.
pub fn text<'a>(attributes: &'a [KeyValue], key: &str) -> Option<&'a str> {
    let attribute = attributes.iter().find(|attribute| attribute.key == key)?;
    match attribute.value.as_ref()?.value.as_ref()? {
        Value::StringValue(text) => Some(text),
        _ => None,
    }
}

/// The status of a span, and its message.
pub fn status_of(span: &Span) -> (Status, &str) {
    match &span.status {
        Some(status) => (Status::from_number(status.code), &status.message),
        None => (Status::Unset, ""),
    }
}

/// A time in UTC, to the microsecond.
pub fn rfc_3339(at: UnixNanos) -> String {
    let timestamp = jiff::Timestamp::from_nanosecond(at.0.into()).expect("64 bits end in the year 2554");
    format!("{timestamp:.6}")
}
