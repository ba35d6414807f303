//! The rules for Jaeger, by examples.

use opentelemetry_proto::tonic::trace::v1::TracesData;
use prost::Message as _;
use serde_json::{Value, json};

use super::encode::*;
use super::properties::JAEGER;
use super::{assert_has, reason_of_second, refusal, spans, translate};
use crate::foreign::Foreign::{JaegerGrpc, JaegerSpanJson, JaegerSpanProtobuf, JaegerThrift};

pub(super) fn span(name: &str) -> JaegerSpan {
    let (start, duration) = (Time::of_micros(5), Time::of_micros(2));
    JaegerSpan {
        trace_id: vec![1; 8],
        span_id: vec![2; 8],
        name: name.into(),
        start,
        duration,
        ..Default::default()
    }
}

fn process(service: &str, tags: &Value) -> Option<Process> {
    Some(Process { service: service.into(), tags: Tag::all(tags) })
}

/// As one of Jaeger's own clients writes it.
pub(super) fn of_client() -> Batch {
    let span = JaegerSpan {
        flags: 3,
        tags: Tag::all(
            &json!({"span.kind": "client", "error": true, "http.status_code": 503, "sampler.param": 0.5}),
        ),
        logs: vec![Log {
            time: Time::of_micros(6),
            fields: Tag::all(&json!({"event": "retry", "attempt": 2})),
        }],
        references: vec![Reference { trace_id: vec![1; 8], span_id: vec![3; 8], follows: false }],
        ..span("get")
    };
    Batch {
        spans: vec![span],
        process: process("shop", &json!({"hostname": "a", "jaeger.version": "Go-2.30"})),
    }
}

#[track_caller]
fn assert_in_all_formats(batch: &Batch, expected: &Value) {
    for format in JAEGER {
        assert_has(&spans(format, &batch.bodies(format)[0])[0], expected);
    }
}

fn with_tags(tags: &Value) -> Batch {
    Batch { spans: vec![JaegerSpan { tags: Tag::all(tags), ..span("get") }], process: None }
}

#[test]
fn a_span_of_a_client_is_translated() {
    let expected = json!({
        "trace": "101010101010101", "id": "202020202020202", "parent": "303030303030303", "name": "get",
        "kind": "client", "times": [5000, 7000], "flags": 1, "status": ["error", ""], "links": [],
        "attributes": {"http.response.status_code": 503, "sampler.param": 0.5},
        "events": [[6000, "retry", {"attempt": 2}, 0]],
        "resource": {"service.name": "shop", "host.name": "a", "opencensus.exporterversion": "Jaeger-Go-2.30"},
    });
    assert_in_all_formats(&of_client(), &expected);
}

#[test]
fn the_status_is_that_of_error_then_of_the_status_code_then_of_http() {
    let (code, description) = ("otel.status_code", "otel.status_description");
    let (http, message) = ("http.response.status_code", "http.status_message");
    for (tags, status, left) in [
        (json!({"error": true, code: "OK", description: "why"}), ["error", "why"], json!({})),
        (json!({"error": true, message: "Gone"}), ["error", "Gone"], json!({message: "Gone"})),
        (json!({"error": false}), ["unset", ""], json!({"error": false})),
        (json!({"error": "true"}), ["unset", ""], json!({"error": "true"})),
        (json!({code: "ok", http: 500}), ["ok", ""], json!({http: 500})),
        (json!({code: "ERROR", description: "why"}), ["error", "why"], json!({})),
        (json!({code: "fine", description: "why"}), ["unset", ""], json!({code: "fine", description: "why"})),
        (json!({http: "500", message: "Oops"}), ["error", "Oops"], json!({http: "500", message: "Oops"})),
        (json!({http: 302, message: "Found"}), ["unset", ""], json!({http: 302, message: "Found"})),
        (json!({http: 404, "span.kind": "server"}), ["unset", ""], json!({http: 404})),
        (json!({http: 404, "span.kind": "client"}), ["error", ""], json!({http: 404})),
        (json!({http: 404, "span.kind": "other"}), ["error", ""], json!({http: 404, "span.kind": "other"})),
    ] {
        assert_in_all_formats(&with_tags(&tags), &json!({"status": status, "attributes": left}));
    }
}

#[test]
fn only_protobuf_has_scopes_and_trace_states() {
    let tags = json!({"otel.scope.name": "net", "otel.scope.version": "1", "w3c.tracestate": "a=b"});
    for (at, format) in JAEGER.into_iter().enumerate() {
        let expected = match at {
            0..3 => json!({"scope": ["net", "1"], "state": "a=b", "attributes": {}}),
            _ => json!({"scope": ["", ""], "state": "", "attributes": tags}),
        };
        assert_has(&spans(format, &with_tags(&tags).bodies(format)[0])[0], &expected);
    }
}

#[test]
fn tags_of_a_process_are_not_overwritten() {
    let all = json!({
        "service.name": "tag", "hostname": "a", "host.name": "b", "jaeger.version": "1",
        "opencensus.exporterversion": "2",
    });
    for (service, tags) in [("shop", all), ("OTLPResourceNoServiceName", json!({"ip": 1})), ("", json!({}))] {
        let batch = Batch { spans: vec![span("get")], process: process(service, &tags) };
        assert_in_all_formats(&batch, &json!({"resource": tags}));
    }
}

#[test]
fn the_parent_of_thrift_wins_over_references() {
    let batch = T::Struct(vec![(2, T::List(vec![of_client().spans[0].thrift(-1)]))]);
    let links = json!([["101010101010101", "303030303030303", "", {"opentracing.ref_type": "child_of"}, 0]]);
    assert_has(
        &spans(JaegerThrift, &batch.binary())[0],
        &json!({"parent": "ffffffffffffffff", "links": links}),
    );
}

#[test]
fn spans_are_grouped_by_their_own_process_and_scope() {
    let span = |(name, service, scope): (&str, &str, &str)| JaegerSpan {
        process: process(service, &json!({})).filter(|_| !service.is_empty()),
        tags: Tag::all(&json!({"otel.scope.name": scope})),
        ..span(name)
    };
    let sent = [("1", "own", "x"), ("2", "", "x"), ("3", "own", "y"), ("4", "", "x"), ("5", "own", "x")];
    let batch = Batch { spans: sent.map(span).into(), process: process("batch", &json!({})) };
    let body = batch.bodies(JaegerGrpc).remove(0);
    let shown = |span: &Value| json!([span["name"], span["resource"]["service.name"], span["scope"][0]]);
    assert_eq!(
        spans(JaegerGrpc, &body).iter().map(shown).collect::<Value>(),
        json!([
            ["2", "batch", "x"],
            ["4", "batch", "x"],
            ["1", "own", "x"],
            ["5", "own", "x"],
            ["3", "own", "y"]
        ])
    );
    let resources =
        TracesData::decode(&translate(JaegerGrpc, &body).unwrap().protobuf[..]).unwrap().resource_spans;
    assert_eq!(resources.iter().map(|resource| resource.scope_spans.len()).collect::<Vec<_>>(), [1, 2]);
}

#[test]
fn an_unreadable_span_costs_no_other() {
    let around = |wrong| Batch { spans: vec![span("before"), wrong, span("after")], process: None };
    let long_id = around(JaegerSpan { span_id: vec![1; 9], ..span("") }).bodies(JaegerGrpc);
    assert_eq!(
        reason_of_second(JaegerGrpc, &long_id[0]),
        "span_id has 9 bytes, more than 8, in the span at byte 44"
    );

    let in_nanos = around(JaegerSpan { start: Time::of_micros(1_700_000_000_000_000_000), ..span("") });
    for format in [JaegerGrpc].iter().chain(&JAEGER[3..]) {
        assert!(
            reason_of_second(*format, &in_nanos.bodies(*format)[0])
                .starts_with("the start is after the year")
        );
    }

    let numbers_as_tags = T::Struct(vec![(10, T::List(vec![T::I32(1)]))]);
    let list = T::List(vec![span("before").thrift(0), numbers_as_tags, span("after").thrift(0)]);
    let reason = reason_of_second(JaegerThrift, &T::Struct(vec![(2, list)]).binary());
    assert!(reason.starts_with("there is no list of structs at byte"), "{reason}");
}

#[test]
fn json_may_have_the_names_of_the_proto_file_and_enums_as_numbers() {
    let body = json!({
        "trace_id": "AAAAAAAAAAAAAAAAAAAAqw==", "span_id": "AAAAAAAAAM0=", "operation_name": "get",
        "start_time": "1970-01-01T01:00:01.000000001+01:00", "duration": "2s", "warnings": ["skipped"],
        "tags": [{"key": "n", "v_type": 2, "v_int64": 7}, {"key": "empty"}],
    });
    let expected = json!({
        "trace": "ab", "id": "cd", "name": "get", "times": [1_000_000_001_u64, 3_000_000_001_u64],
        "attributes": {"n": 7, "empty": ""},
    });
    assert_has(&spans(JaegerSpanJson, body.to_string().as_bytes())[0], &expected);
}

#[test]
fn a_record_that_is_no_span_is_refused() {
    assert_eq!(
        refusal(JaegerSpanJson, br#"{"startTime": 17}"#),
        "malformed jaeger_span_json: startTime cannot be \"17\""
    );
    assert_eq!(
        refusal(JaegerSpanProtobuf, b"\x0a\x10abc"),
        "malformed jaeger_span_protobuf: protobuf message ends inside a field"
    );
}
