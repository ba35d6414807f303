//! Writes OTLP's spans as JSON.

use std::io::{self, Write};

use vivace_proto::otlp::common::any_value::Value;
use vivace_proto::otlp::common::{AnyValue, EntityRef, InstrumentationScope, KeyValue};
use vivace_proto::otlp::resource::Resource;
use vivace_proto::otlp::trace::span::{Event, Link, SpanKind};
use vivace_proto::otlp::trace::status::StatusCode;
use vivace_proto::otlp::trace::{ResourceSpans, ScopeSpans, Span, Status};

use super::json::{Object, bytes, double, string};

/// How ids and enums are written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// As in protobuf's mapping: base64 and names.
    Protobuf,
    /// As OTLP specifies: hexadecimal digits and numbers.
    Otlp,
}

impl Dialect {
    fn id<W: Write>(self, object: &mut Object<'_, W>, name: &str, id: &[u8]) -> io::Result<()> {
        match self {
            Self::Protobuf => object.bytes(name, id),
            Self::Otlp => object.string(name, &hex::encode(id)),
        }
    }

    fn name(self, name: Option<&str>) -> Option<&str> {
        name.filter(|_| self == Self::Protobuf)
    }
}

/// Writes a resource with its scopes and spans.
pub fn resource_spans<W: Write>(out: &mut W, value: &ResourceSpans, dialect: Dialect) -> io::Result<()> {
    Object::write(out, |object| {
        // Clients read fields of resource, scope and status without checking that these exist.
        let empty = Resource::default();
        resource(object.field("resource")?, value.resource.as_ref().unwrap_or(&empty))?;
        object.list("scopeSpans", &value.scope_spans, |out, it| scope_spans(out, it, dialect))?;
        object.string("schemaUrl", &value.schema_url)
    })
}

fn resource<W: Write>(out: &mut W, value: &Resource) -> io::Result<()> {
    Object::write(out, |object| {
        object.list("attributes", &value.attributes, key_value)?;
        object.u32("droppedAttributesCount", value.dropped_attributes_count)?;
        object.list("entityRefs", &value.entity_refs, entity_ref)
    })
}

fn entity_ref<W: Write>(out: &mut W, value: &EntityRef) -> io::Result<()> {
    Object::write(out, |object| {
        object.string("schemaUrl", &value.schema_url)?;
        object.string("type", &value.r#type)?;
        object.list("idKeys", &value.id_keys, |out, key| string(out, key))?;
        object.list("descriptionKeys", &value.description_keys, |out, key| string(out, key))
    })
}

fn scope_spans<W: Write>(out: &mut W, value: &ScopeSpans, dialect: Dialect) -> io::Result<()> {
    Object::write(out, |object| {
        let empty = InstrumentationScope::default();
        scope(object.field("scope")?, value.scope.as_ref().unwrap_or(&empty))?;
        object.list("spans", &value.spans, |out, it| span(out, it, dialect))?;
        object.string("schemaUrl", &value.schema_url)
    })
}

fn scope<W: Write>(out: &mut W, value: &InstrumentationScope) -> io::Result<()> {
    Object::write(out, |object| {
        object.string("name", &value.name)?;
        object.string("version", &value.version)?;
        object.list("attributes", &value.attributes, key_value)?;
        object.u32("droppedAttributesCount", value.dropped_attributes_count)
    })
}

/// Writes a span.
pub fn span<W: Write>(out: &mut W, value: &Span, dialect: Dialect) -> io::Result<()> {
    Object::write(out, |object| {
        dialect.id(object, "traceId", &value.trace_id)?;
        dialect.id(object, "spanId", &value.span_id)?;
        object.string("traceState", &value.trace_state)?;
        dialect.id(object, "parentSpanId", &value.parent_span_id)?;
        object.u32("flags", value.flags)?;
        object.string("name", &value.name)?;
        let kind = SpanKind::try_from(value.kind).ok();
        object.choice("kind", value.kind, dialect.name(kind.as_ref().map(SpanKind::as_str_name)))?;
        object.u64("startTimeUnixNano", value.start_time_unix_nano)?;
        object.u64("endTimeUnixNano", value.end_time_unix_nano)?;
        object.list("attributes", &value.attributes, key_value)?;
        object.u32("droppedAttributesCount", value.dropped_attributes_count)?;
        object.list("events", &value.events, event)?;
        object.u32("droppedEventsCount", value.dropped_events_count)?;
        object.list("links", &value.links, |out, it| link(out, it, dialect))?;
        object.u32("droppedLinksCount", value.dropped_links_count)?;
        let empty = Status::default();
        status(object.field("status")?, value.status.as_ref().unwrap_or(&empty), dialect)
    })
}

fn event<W: Write>(out: &mut W, value: &Event) -> io::Result<()> {
    Object::write(out, |object| {
        object.u64("timeUnixNano", value.time_unix_nano)?;
        object.string("name", &value.name)?;
        object.list("attributes", &value.attributes, key_value)?;
        object.u32("droppedAttributesCount", value.dropped_attributes_count)
    })
}

fn link<W: Write>(out: &mut W, value: &Link, dialect: Dialect) -> io::Result<()> {
    Object::write(out, |object| {
        dialect.id(object, "traceId", &value.trace_id)?;
        dialect.id(object, "spanId", &value.span_id)?;
        object.string("traceState", &value.trace_state)?;
        object.list("attributes", &value.attributes, key_value)?;
        object.u32("droppedAttributesCount", value.dropped_attributes_count)?;
        object.u32("flags", value.flags)
    })
}

fn status<W: Write>(out: &mut W, value: &Status, dialect: Dialect) -> io::Result<()> {
    Object::write(out, |object| {
        object.string("message", &value.message)?;
        let code = StatusCode::try_from(value.code).ok();
        object.choice("code", value.code, dialect.name(code.as_ref().map(StatusCode::as_str_name)))
    })
}

fn key_value<W: Write>(out: &mut W, value: &KeyValue) -> io::Result<()> {
    Object::write(out, |object| {
        // Jaeger UI requires the key, even if it is empty.
        string(object.field("key")?, &value.key)?;
        match &value.value {
            Some(value) => any_value(object.field("value")?, value),
            None => Ok(()),
        }
    })
}

/// Values are a oneof, so they are written even if they are empty. An `AnyValue` without one is `{}`.
fn any_value<W: Write>(out: &mut W, value: &AnyValue) -> io::Result<()> {
    Object::write(out, |object| match &value.value {
        None => Ok(()),
        Some(Value::StringValue(value)) => string(object.field("stringValue")?, value),
        Some(Value::BoolValue(value)) => write!(object.field("boolValue")?, "{value}"),
        Some(Value::IntValue(value)) => write!(object.field("intValue")?, "\"{value}\""),
        Some(Value::DoubleValue(value)) => double(object.field("doubleValue")?, *value),
        Some(Value::BytesValue(value)) => bytes(object.field("bytesValue")?, value),
        Some(Value::StringValueStrindex(value)) => write!(object.field("stringValueStrindex")?, "{value}"),
        Some(Value::ArrayValue(array)) => Object::write(object.field("arrayValue")?, |object| {
            object.list("values", &array.values, any_value)
        }),
        Some(Value::KvlistValue(list)) => Object::write(object.field("kvlistValue")?, |object| {
            object.list("values", &list.values, key_value)
        }),
    })
}
