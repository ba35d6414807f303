//! Writes a trace in Jaeger's own model, as Jaeger 2 makes it of OTLP: fields become tags, events logs, parents and
//! links references, and resources processes.
//! Does not own: ids that client and server share (`vivace_trace::shared_ids`).

use std::borrow::Cow;
use std::collections::HashMap;
use std::io::{self, Write};
use std::net::Ipv4Addr;

use prost::Message;
use vivace_endpoint::response::json::{Object, bytes, double, string};
use vivace_endpoint::response::nested_text::nested_text;
use vivace_model::TraceId;
use vivace_proto::otlp::common::any_value::Value;
use vivace_proto::otlp::common::{AnyValue, InstrumentationScope, KeyValue};
use vivace_proto::otlp::trace::span::{Event, SpanKind};
use vivace_proto::otlp::trace::status::StatusCode;
use vivace_proto::otlp::trace::{ResourceSpans, Span, TracesData};

use super::traces::{NO_SERVICE, WARNINGS};

const SERVICE: &str = "service.name";
const EVENT: &str = "event";
/// The flag of sampled spans, in both models.
const SAMPLED: u32 = 1;
/// JavaScript reads larger integers wrongly, so they are written as strings.
const EXACT_MAX: u64 = (1 << 53) - 1;

/// The value of a tag.
#[derive(PartialEq)]
enum Tag<'a> {
    Text(Cow<'a, str>),
    Bool(bool),
    Int(i64),
    Double(f64),
    Bytes(&'a [u8]),
}

pub(super) fn trace<W: Write>(out: &mut W, id: &TraceId, trace: &TracesData) -> io::Result<()> {
    let (mut numbers, mut processes, mut spans) = (HashMap::new(), Vec::new(), Vec::new());
    for group in &trace.resource_spans {
        let resource = group.resource.as_ref().map(Message::encode_to_vec).unwrap_or_default();
        let number = *numbers.entry(resource).or_insert_with(|| {
            processes.push(group);
            processes.len()
        });
        for scope in &group.scope_spans {
            spans.extend(scope.spans.iter().map(|span| (span, scope.scope.as_ref(), number)));
        }
    }
    Object::write(out, |object| {
        object.string("traceID", &trace_id(id.as_bytes()))?;
        object.full_list("spans", &spans, |out, (it, scope, number)| span(out, it, *scope, *number))?;
        Object::write(object.field("processes")?, |object| {
            for (index, group) in processes.iter().enumerate() {
                process(object.field(&format!("p{}", index + 1))?, group)?;
            }
            Ok(())
        })?;
        warnings(object, spans.iter().map(|(span, ..)| *span))
    })
}

/// Ids of 64 bits have 16 digits.
pub(super) fn trace_id(id: &[u8]) -> String {
    hex::encode(id.strip_prefix(&[0; 8]).unwrap_or(id))
}

fn process<W: Write>(out: &mut W, group: &ResourceSpans) -> io::Result<()> {
    let attributes = group.resource.iter().flat_map(|resource| &resource.attributes);
    let (names, others): (Vec<_>, Vec<_>) = attributes.map(tag).partition(|(key, _)| *key == SERVICE);
    let name = match names.into_iter().next() {
        Some((_, Tag::Text(name))) if !name.is_empty() => name,
        Some((_, Tag::Int(name))) => name.to_string().into(),
        _ => NO_SERVICE.into(),
    };
    Object::write(out, |object| {
        object.string("serviceName", &name)?;
        tags(object, "tags", &others)
    })
}

fn span<W: Write>(
    out: &mut W,
    span: &Span,
    scope: Option<&InstrumentationScope>,
    process: usize,
) -> io::Result<()> {
    let (start, end) = (span.start_time_unix_nano, span.end_time_unix_nano);
    Object::write(out, |object| {
        object.string("traceID", &trace_id(&span.trace_id))?;
        object.string("spanID", &hex::encode(&span.span_id))?;
        object.u32("flags", span.flags & SAMPLED)?;
        string(object.field("operationName")?, &span.name)?;
        object.full_list("references", &references(span), |out, (kind, trace, span)| {
            let (trace, span) = (trace_id(trace), hex::encode(span));
            write!(out, r#"{{"refType":"{kind}","traceID":"{trace}","spanID":"{span}"}}"#)
        })?;
        write!(object.field("startTime")?, "{}", start / 1000)?;
        write!(object.field("duration")?, "{}", end.saturating_sub(start) / 1000)?;
        tags(object, "tags", &span_tags(span, scope))?;
        object.full_list("logs", &span.events, log)?;
        write!(object.field("processID")?, "\"p{process}\"")?;
        warnings(object, [span].into_iter())
    })
}

/// Kind, trace and span of each. The parent is the first; a link to it only says of which kind it is.
fn references(span: &Span) -> Vec<(&'static str, &[u8], &[u8])> {
    let exists = |id: &[u8]| id.iter().any(|byte| *byte != 0);
    let has_parent = exists(&span.parent_span_id);
    let mut references = Vec::new();
    references.extend(has_parent.then_some(("CHILD_OF", &*span.trace_id, &*span.parent_span_id)));
    for link in span.links.iter().filter(|link| exists(&link.trace_id) && !link.span_id.is_empty()) {
        let is_child = link.attributes.iter().any(|it| tag(it) == ("opentracing.ref_type", text("child_of")));
        let reference = (if is_child { "CHILD_OF" } else { "FOLLOWS_FROM" }, &*link.trace_id, &*link.span_id);
        if has_parent && link.trace_id == span.trace_id && link.span_id == span.parent_span_id {
            references[0] = reference;
        } else {
            references.push(reference);
        }
    }
    references
}

fn span_tags<'a>(span: &'a Span, scope: Option<&'a InstrumentationScope>) -> Vec<(&'a str, Tag<'a>)> {
    let kind = match span.kind() {
        SpanKind::Unspecified => "",
        SpanKind::Internal => "internal",
        SpanKind::Server => "server",
        SpanKind::Client => "client",
        SpanKind::Producer => "producer",
        SpanKind::Consumer => "consumer",
    };
    let (code, message) =
        span.status.as_ref().map_or((StatusCode::Unset, ""), |it| (it.code(), &*it.message));
    let code_name = match code {
        StatusCode::Unset => "",
        StatusCode::Ok => "OK",
        StatusCode::Error => "ERROR",
    };
    let fields = [
        ("otel.scope.name", scope.map_or("", |scope| &scope.name)),
        ("otel.scope.version", scope.map_or("", |scope| &scope.version)),
        ("span.kind", kind),
        ("otel.status_code", code_name),
        ("otel.status_description", message),
        ("w3c.tracestate", &span.trace_state),
    ];
    let fields =
        fields.into_iter().filter(|(_, value)| !value.is_empty()).map(|(key, value)| (key, text(value)));
    let mut tags: Vec<_> = span.attributes.iter().filter(|it| warnings_of(it).is_none()).map(tag).collect();
    for field in fields.chain((code == StatusCode::Error).then_some(("error", Tag::Bool(true)))) {
        // Jaeger UI warns of a tag that is there twice.
        if !tags.contains(&field) {
            tags.push(field);
        }
    }
    tags
}

fn log<W: Write>(out: &mut W, event: &Event) -> io::Result<()> {
    let is_named = !event.name.is_empty() && event.attributes.iter().all(|attribute| attribute.key != EVENT);
    let name = is_named.then(|| (EVENT, text(&event.name)));
    let fields: Vec<_> = name.into_iter().chain(event.attributes.iter().map(tag)).collect();
    Object::write(out, |object| {
        write!(object.field("timestamp")?, "{}", event.time_unix_nano / 1000)?;
        tags(object, "fields", &fields)
    })
}

fn tag(attribute: &KeyValue) -> (&str, Tag<'_>) {
    let key = attribute.key.as_str();
    let Some(any @ AnyValue { value: Some(value) }) = &attribute.value else { return (key, text("")) };
    let value = match value {
        Value::StringValue(value) => text(value),
        Value::BoolValue(value) => Tag::Bool(*value),
        // Some clients of Jaeger send addresses as numbers.
        Value::IntValue(value) if matches!(key, "ip" | "peer.ipv4") => {
            Tag::Text(Ipv4Addr::from(*value as u32).to_string().into())
        }
        Value::IntValue(value) => Tag::Int(*value),
        Value::DoubleValue(value) => Tag::Double(*value),
        Value::BytesValue(value) => Tag::Bytes(value),
        Value::ArrayValue(_) | Value::KvlistValue(_) => Tag::Text(nested_text(any).into()),
        Value::StringValueStrindex(_) => text(""),
    };
    (key, value)
}

const fn text(value: &str) -> Tag<'_> {
    Tag::Text(Cow::Borrowed(value))
}

fn tags<W: Write>(object: &mut Object<'_, W>, name: &str, tags: &[(&str, Tag<'_>)]) -> io::Result<()> {
    object.full_list(name, tags, |out, (key, value)| {
        Object::write(out, |object| {
            string(object.field("key")?, key)?;
            let out = object.field("value")?;
            let (kind, written) = match value {
                Tag::Text(value) => ("string", string(out, value)),
                Tag::Bool(value) => ("bool", write!(out, "{value}")),
                Tag::Int(value) if value.unsigned_abs() > EXACT_MAX => ("int64", write!(out, "\"{value}\"")),
                Tag::Int(value) => ("int64", write!(out, "{value}")),
                Tag::Double(value) => ("float64", double(out, *value)),
                Tag::Bytes(value) => ("binary", bytes(out, value)),
            };
            written.and_then(|()| object.string("type", kind))
        })
    })
}

fn warnings_of(attribute: &KeyValue) -> Option<&[AnyValue]> {
    match attribute.value.as_ref()?.value.as_ref()? {
        Value::ArrayValue(list) if attribute.key == WARNINGS => Some(&list.values),
        _ => None,
    }
}

/// The warnings of these spans; `null` if there are none.
fn warnings<'a, W: Write>(
    object: &mut Object<'_, W>,
    spans: impl Iterator<Item = &'a Span>,
) -> io::Result<()> {
    let values = spans.flat_map(|span| &span.attributes).filter_map(warnings_of).flatten();
    let texts = values.filter_map(|warning| match &warning.value {
        Some(Value::StringValue(text)) => Some(text),
        _ => None,
    });
    let texts: Vec<_> = texts.collect();
    Ok(serde_json::to_writer(object.field("warnings")?, &(!texts.is_empty()).then_some(texts))?)
}
