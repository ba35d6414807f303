//! What the tests of the formats share: translated spans as JSON values, which are short to write down.

mod encode;
mod fuzz;
mod jaeger;
mod properties;
mod thrift;
mod zipkin_v1;
mod zipkin_v2;

use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value as Any;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span, TracesData};
use prost::Message as _;
use serde_json::{Value, json};
use vivace_model::TenantShard;

use super::{Foreign, TranslateError};
use crate::json::Converted;
use crate::{RecordLimits, SplitRequest, split};

const ARRIVAL: vivace_model::UnixNanos = vivace_model::UnixNanos(7_000_123);

fn translate(format: Foreign, body: &[u8]) -> Result<Converted, TranslateError> {
    format.to_otlp(body, ARRIVAL, &mut |_| true)
}

/// Why the whole body is refused.
fn refusal(format: Foreign, body: &[u8]) -> String {
    translate(format, body).unwrap_err().to_string()
}

fn split_up(converted: &Converted) -> SplitRequest {
    let limits = RecordLimits { record_bytes_max: 1 << 30, output_bytes_max: 1 << 30 };
    split(converted.protobuf.clone().into(), TenantShard::all(1), limits).unwrap()
}

/// The spans of a body that has no unreadable ones.
fn spans(format: Foreign, body: &[u8]) -> Vec<Value> {
    let converted = translate(format, body).unwrap();
    assert_eq!(converted.unreadable, []);
    spans_of(&converted.protobuf)
}

fn spans_of(protobuf: &[u8]) -> Vec<Value> {
    let mut spans = Vec::new();
    for resource in &TracesData::decode(protobuf).unwrap().resource_spans {
        for scope in &resource.scope_spans {
            spans.extend(scope.spans.iter().map(|span| shown(resource, scope, span)));
        }
    }
    spans
}

/// Why the second of three spans cannot be read. The others are named `before` and `after`.
fn reason_of_second(format: Foreign, body: &[u8]) -> String {
    let converted = translate(format, body).unwrap();
    let [unreadable] = &converted.unreadable[..] else { panic!("{converted:?}") };
    let split = split_up(&converted);
    let [rejected] = split.rejected.named[..] else { panic!("{split:?}") };
    assert_eq!((rejected.index, &unreadable.spans), (1, &Some(1..2)));
    let kept = spans_of(&split.records[0].value);
    assert_eq!(kept.iter().map(|span| &span["name"]).collect::<Vec<_>>(), ["before", "after"]);
    unreadable.error.to_string()
}

/// Ids are without leading zeros.
fn shown(resource: &ResourceSpans, scope: &ScopeSpans, span: &Span) -> Value {
    let id = |id: &[u8], bytes: usize| {
        assert!(id.is_empty() || id.len() == bytes, "{id:?}");
        hex::encode(id).trim_start_matches('0').to_owned()
    };
    let events = span.events.iter().map(|event| {
        json!([
            event.time_unix_nano,
            event.name,
            attributes(&event.attributes),
            event.dropped_attributes_count
        ])
    });
    let links = span.links.iter().map(|link| {
        let (trace, span) = (id(&link.trace_id, 16), id(&link.span_id, 8));
        json!([trace, span, link.trace_state, attributes(&link.attributes), link.dropped_attributes_count])
    });
    let (status, scope) = (span.status.clone().unwrap_or_default(), scope.scope.clone().unwrap_or_default());
    json!({
        "trace": id(&span.trace_id, 16), "id": id(&span.span_id, 8), "parent": id(&span.parent_span_id, 8),
        "name": span.name, "kind": span.kind().as_str_name()["SPAN_KIND_".len()..].to_lowercase(),
        "times": [span.start_time_unix_nano, span.end_time_unix_nano],
        "status": [status.code().as_str_name()["STATUS_CODE_".len()..].to_lowercase(), status.message],
        "state": span.trace_state, "flags": span.flags, "attributes": attributes(&span.attributes),
        "events": events.collect::<Vec<_>>(), "links": links.collect::<Vec<_>>(),
        "resource": attributes(&resource.resource.as_ref().unwrap().attributes),
        "scope": [scope.name, scope.version],
    })
}

/// Bytes are a list of numbers.
fn attributes(attributes: &[KeyValue]) -> Value {
    let value = |attribute: &KeyValue| match attribute.value.clone().unwrap().value.unwrap() {
        Any::StringValue(text) => json!(text),
        Any::BoolValue(value) => json!(value),
        Any::IntValue(value) => json!(value),
        Any::DoubleValue(value) => json!(value),
        Any::BytesValue(bytes) => json!(bytes),
        other => panic!("no format has {other:?}"),
    };
    let map: Value = attributes.iter().map(|attribute| (attribute.key.clone(), value(attribute))).collect();
    assert_eq!(map.as_object().unwrap().len(), attributes.len(), "a key is there twice: {attributes:?}");
    map
}

/// Compares the members that `expected` has.
#[track_caller]
fn assert_has(span: &Value, expected: &Value) {
    for (name, value) in expected.as_object().unwrap() {
        assert_eq!(&span[name], value, "{name} of {span}");
    }
}

/// `base` with the members of `more`.
fn with(mut base: Value, more: &Value) -> Value {
    base.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    base
}
