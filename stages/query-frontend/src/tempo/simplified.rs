//! Simplified JSON, for language models: attributes are objects with plain values, ids are hexadecimal,
//! and kinds and statuses have the names that they have in TraceQL.

use std::collections::BTreeMap;
use std::io::{self, Write};

use serde::Serialize;
use vivace_endpoint::response::json::{Object, double};
use vivace_proto::otlp::common::KeyValue;
use vivace_proto::otlp::trace::Span;
use vivace_proto::tempopb::{PartialStatus, SearchTagValuesV2Response, TraceByIdResponse};
use vivace_summaries::plain::{Attributes, attributes_of, spans_of, status_of};
use vivace_traceql_syntax::ast::{Kind, Status};

/// The values of a tag, by their types.
pub(super) fn tag_values(response: SearchTagValuesV2Response) -> impl Serialize + Send + 'static {
    let mut by_type = BTreeMap::<_, Vec<_>>::new();
    for value in response.tag_values {
        by_type.entry(value.r#type).or_default().push(value.value);
    }
    BTreeMap::from([("tagValues", by_type)])
}

/// A trace. Its times are milliseconds after its first start.
pub(super) fn trace<W: Write>(out: &mut W, response: &TraceByIdResponse) -> io::Result<()> {
    let resources = response.trace.as_ref().map_or(&[][..], |trace| &trace.resource_spans);
    let spans = || resources.iter().flat_map(spans_of);
    let start = spans().map(|span| span.start_time_unix_nano).filter(|start| *start > 0).min().unwrap_or(0);
    Object::write(out, |object| {
        object.string("status", if response.status() == PartialStatus::Partial { "PARTIAL" } else { "" })?;
        object.string("message", &response.message)?;
        object
            .string("traceId", &spans().next().map(|span| hex::encode(&span.trace_id)).unwrap_or_default())?;
        object.u64("startTimeUnixNano", start)?;
        object.full_list("resources", resources, |out, resource| {
            Object::write(out, |object| {
                attributes(object, attributes_of(resource))?;
                object.list("spans", &Vec::from_iter(spans_of(resource)), |out, own| span(out, own, start))
            })
        })
    })
}

fn span<W: Write>(out: &mut W, span: &Span, start: u64) -> io::Result<()> {
    Object::write(out, |object| {
        object.string("spanId", &hex::encode(&span.span_id))?;
        object.string("parentSpanId", &hex::encode(&span.parent_span_id))?;
        object.string("name", &span.name)?;
        object.string("kind", Kind::from_number(span.kind).name())?;
        milliseconds(object, "startMs", start, span.start_time_unix_nano)?;
        milliseconds(object, "durationMs", span.start_time_unix_nano, span.end_time_unix_nano)?;
        let (status, message) = status_of(span);
        object.string("status", if status == Status::Unset { "" } else { status.name() })?;
        object.string("statusMessage", message)?;
        attributes(object, &span.attributes)?;
        object.list("events", &span.events, |out, event| {
            Object::write(out, |object| {
                object.string("name", &event.name)?;
                milliseconds(object, "timeMs", start, event.time_unix_nano)?;
                attributes(object, &event.attributes)
            })
        })?;
        object.list("links", &span.links, |out, link| {
            Object::write(out, |object| {
                object.string("traceId", &hex::encode(&link.trace_id))?;
                object.string("spanId", &hex::encode(&link.span_id))?;
                attributes(object, &link.attributes)
            })
        })
    })
}

/// Leaves the field out if a time is missing.
fn milliseconds<W: Write>(object: &mut Object<'_, W>, name: &str, from: u64, to: u64) -> io::Result<()> {
    if from == 0 || to == 0 {
        return Ok(());
    }
    double(object.field(name)?, (i128::from(to) - i128::from(from)) as f64 / 1e6)
}

fn attributes<W: Write>(object: &mut Object<'_, W>, attributes: &[KeyValue]) -> io::Result<()> {
    if attributes.is_empty() {
        return Ok(());
    }
    Ok(serde_json::to_writer(object.field("attributes")?, &Attributes(attributes))?)
}
