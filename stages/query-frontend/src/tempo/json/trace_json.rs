//! JSON of lookups by trace id.

use std::io::{self, Write};

use vivace_endpoint::response::json::Object;
use vivace_endpoint::response::otlp_json;
use vivace_endpoint::response::otlp_json::Dialect;
use vivace_proto::otlp::trace::ResourceSpans;
use vivace_proto::tempopb::{PartialStatus, TraceByIdResponse};

/// `/api/traces/{id}`: a trace whose list is called `batches`.
pub(crate) fn trace_v1<W: Write>(out: &mut W, batches: &[ResourceSpans]) -> io::Result<()> {
    Object::write(out, |object| object.list("batches", batches, resource_spans))
}

/// `/api/v2/traces/{id}`: trace and metrics are written even if they are empty.
pub(crate) fn trace_by_id_response<W: Write>(out: &mut W, response: &TraceByIdResponse) -> io::Result<()> {
    Object::write(out, |object| {
        let trace = response.trace.as_ref().map(|trace| trace.resource_spans.as_slice()).unwrap_or_default();
        Object::write(object.field("trace")?, |object| object.list("resourceSpans", trace, resource_spans))?;
        let inspected = response.metrics.map_or(0, |metrics| metrics.inspected_bytes);
        Object::write(object.field("metrics")?, |object| object.u64("inspectedBytes", inspected))?;
        partial(object, response.status, &response.message)
    })
}

/// Whether an answer is complete, and why not.
fn partial<W: Write>(object: &mut Object<'_, W>, status: i32, message: &str) -> io::Result<()> {
    let status_name = PartialStatus::try_from(status).ok().map(|status| match status {
        PartialStatus::Complete => "COMPLETE",
        PartialStatus::Partial => "PARTIAL",
    });
    object.choice("status", status, status_name)?;
    object.string("message", message)
}

fn resource_spans<W: Write>(out: &mut W, value: &ResourceSpans) -> io::Result<()> {
    otlp_json::resource_spans(out, value, Dialect::Protobuf)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};
    use vivace_proto::otlp::common::any_value::Value;
    use vivace_proto::otlp::common::{AnyValue, ArrayValue, EntityRef, InstrumentationScope, KeyValue};
    use vivace_proto::otlp::resource::Resource;
    use vivace_proto::otlp::trace::span::{Event, Link, SpanKind};
    use vivace_proto::otlp::trace::status::StatusCode;
    use vivace_proto::otlp::trace::{ScopeSpans, Span, Status};
    use vivace_proto::tempopb::{Trace, TraceByIdMetrics};
    use vivace_testkit::{any_value, attribute, map_value, without_resource};

    use super::*;

    fn v1(batches: &[ResourceSpans]) -> Json {
        let mut out = Vec::new();
        trace_v1(&mut out, batches).unwrap();
        serde_json::from_slice(&out).unwrap()
    }

    fn values() -> Vec<KeyValue> {
        vec![
            attribute("string", "a\"\u{1}ü<"),
            attribute("empty", String::new()),
            attribute("bool", false),
            attribute("int", -9_007_199_254_740_993),
            attribute("zero", 0),
            attribute("double", 1.5),
            attribute("nan", f64::NAN),
            attribute("inf", f64::INFINITY),
            attribute("-inf", f64::NEG_INFINITY),
            attribute("bytes", Value::BytesValue(vec![0xfb, 0xff])),
            attribute(
                "array",
                Value::ArrayValue(ArrayValue {
                    values: vec![any_value(true), AnyValue { value: None }, any_value(1)],
                }),
            ),
            attribute("empty array", Value::ArrayValue(ArrayValue::default())),
            attribute("map", map_value(vec![attribute("k", 0.0)])),
            KeyValue { key: "none".into(), ..KeyValue::default() },
            KeyValue { value: Some(AnyValue { value: None }), ..KeyValue::default() },
        ]
    }

    fn values_json() -> Json {
        json!([
            {"key": "string", "value": {"stringValue": "a\"\u{1}ü<"}},
            {"key": "empty", "value": {"stringValue": ""}},
            {"key": "bool", "value": {"boolValue": false}},
            {"key": "int", "value": {"intValue": "-9007199254740993"}},
            {"key": "zero", "value": {"intValue": "0"}},
            {"key": "double", "value": {"doubleValue": 1.5}},
            {"key": "nan", "value": {"doubleValue": "NaN"}},
            {"key": "inf", "value": {"doubleValue": "Infinity"}},
            {"key": "-inf", "value": {"doubleValue": "-Infinity"}},
            {"key": "bytes", "value": {"bytesValue": "+/8="}},
            {"key": "array", "value": {"arrayValue": {"values": [{"boolValue": true}, {}, {"intValue": "1"}]}}},
            {"key": "empty array", "value": {"arrayValue": {}}},
            {"key": "map", "value": {"kvlistValue": {"values": [{"key": "k", "value": {"doubleValue": 0.0}}]}}},
            {"key": "none"},
            {"key": "", "value": {}},
        ])
    }

    fn one() -> Vec<KeyValue> {
        vec![attribute("k", 1)]
    }

    fn one_json() -> Json {
        json!([{"key": "k", "value": {"intValue": "1"}}])
    }

    /// A span with something in every field.
    fn full_span() -> Span {
        let event =
            Event { time_unix_nano: 3, name: "e".into(), attributes: one(), dropped_attributes_count: 4 };
        let link = Link {
            trace_id: vec![1; 16],
            span_id: vec![2; 8],
            trace_state: "l=1".into(),
            attributes: one(),
            dropped_attributes_count: 5,
            flags: 6,
        };
        Span {
            trace_id: (0..16).collect(),
            span_id: vec![0xff; 8],
            trace_state: "a=b".into(),
            parent_span_id: vec![1; 8],
            flags: 257,
            name: "n".into(),
            kind: SpanKind::Server.into(),
            start_time_unix_nano: u64::MAX,
            end_time_unix_nano: 2,
            attributes: values(),
            dropped_attributes_count: 7,
            events: vec![event],
            dropped_events_count: 8,
            links: vec![link],
            dropped_links_count: 9,
            status: Some(Status { message: "bad".into(), code: StatusCode::Error.into() }),
        }
    }

    fn full_span_json() -> Json {
        json!({
            "traceId": "AAECAwQFBgcICQoLDA0ODw==",
            "spanId": "//////////8=",
            "traceState": "a=b",
            "parentSpanId": "AQEBAQEBAQE=",
            "flags": 257,
            "name": "n",
            "kind": "SPAN_KIND_SERVER",
            "startTimeUnixNano": "18446744073709551615",
            "endTimeUnixNano": "2",
            "attributes": values_json(),
            "droppedAttributesCount": 7,
            "events": [{
                "timeUnixNano": "3", "name": "e", "attributes": one_json(), "droppedAttributesCount": 4,
            }],
            "droppedEventsCount": 8,
            "links": [{
                "traceId": "AQEBAQEBAQEBAQEBAQEBAQ==",
                "spanId": "AgICAgICAgI=",
                "traceState": "l=1",
                "attributes": one_json(),
                "droppedAttributesCount": 5,
                "flags": 6,
            }],
            "droppedLinksCount": 9,
            "status": {"message": "bad", "code": "STATUS_CODE_ERROR"},
        })
    }

    #[test]
    fn every_field_is_written_in_the_dialect() {
        let scope = InstrumentationScope {
            name: "lib".into(),
            version: "1".into(),
            attributes: one(),
            dropped_attributes_count: 2,
        };
        let entity = EntityRef {
            schema_url: "e".into(),
            r#type: "t".into(),
            id_keys: vec!["i".into()],
            description_keys: vec!["d".into()],
        };
        let resource = Resource { attributes: one(), dropped_attributes_count: 1, entity_refs: vec![entity] };
        let batch = ResourceSpans {
            resource: Some(resource),
            scope_spans: vec![ScopeSpans {
                scope: Some(scope),
                spans: vec![full_span()],
                schema_url: "s".into(),
            }],
            schema_url: "r".into(),
        };
        let expected = json!({"batches": [{
            "resource": {
                "attributes": one_json(),
                "droppedAttributesCount": 1,
                "entityRefs": [{"schemaUrl": "e", "type": "t", "idKeys": ["i"], "descriptionKeys": ["d"]}],
            },
            "scopeSpans": [{
                "scope": {"name": "lib", "version": "1", "attributes": one_json(), "droppedAttributesCount": 2},
                "spans": [full_span_json()],
                "schemaUrl": "s",
            }],
            "schemaUrl": "r",
        }]});
        assert_eq!(v1(&[batch]), expected);
    }

    #[test]
    fn empty_fields_are_left_out_but_three_messages_are_always_there() {
        let batch = without_resource(vec![Span::default()]);
        let expected = json!({"batches": [
            {"resource": {}, "scopeSpans": [{"scope": {}, "spans": [{"status": {}}]}]}
        ]});
        assert_eq!(v1(&[batch]), expected);
    }

    #[test]
    fn enums_without_a_name_are_numbers() {
        let mut out = Vec::new();
        let value =
            Span { kind: 99, status: Some(Status { code: -1, ..Status::default() }), ..Span::default() };
        otlp_json::span(&mut out, &value, Dialect::Protobuf).unwrap();
        assert_eq!(String::from_utf8(out).unwrap(), r#"{"kind":99,"status":{"code":-1}}"#);
    }

    #[test]
    fn the_second_version_has_trace_and_metrics_even_when_empty() {
        let written = |response: &TraceByIdResponse| {
            let mut out = Vec::new();
            trace_by_id_response(&mut out, response).unwrap();
            String::from_utf8(out).unwrap()
        };
        assert_eq!(written(&TraceByIdResponse::default()), r#"{"trace":{},"metrics":{}}"#);
        let full = TraceByIdResponse {
            trace: Some(Trace { resource_spans: vec![ResourceSpans::default()] }),
            metrics: Some(TraceByIdMetrics { inspected_bytes: 12 }),
            status: PartialStatus::Partial.into(),
            message: "too \"large\"".into(),
        };
        assert_eq!(
            written(&full),
            r#"{"trace":{"resourceSpans":[{"resource":{}}]},"metrics":{"inspectedBytes":"12"},"status":"PARTIAL","message":"too \"large\""}"#
        );
    }
}
