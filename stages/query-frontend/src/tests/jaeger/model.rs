//! What becomes of OTLP in Jaeger's model, and in OTLP's JSON.

use serde_json::json;
use vivace_proto::otlp::trace::span::Link;
use vivace_testkit::{attribute, map_value, without_resource};

use super::*;

fn tag(key: &str, kind: &str, value: impl Into<Json>) -> Json {
    json!({"key": key, "type": kind, "value": value.into()})
}

/// The spans of a trace by their start, each with its tags in the order of their keys.
async fn spans_of(jaeger: &Jaeger, id: &str) -> (Vec<Json>, Json) {
    let mut trace = jaeger.get(&format!("traces/{id}")).await["data"][0].take();
    let mut spans = trace["spans"].as_array().unwrap().clone();
    spans.sort_by_key(|span| span["startTime"].as_u64());
    for span in &mut spans {
        span["tags"].as_array_mut().unwrap().sort_by_key(|tag| tag["key"].as_str().unwrap().to_owned());
    }
    (spans, trace["processes"].take())
}

#[tokio::test]
async fn fields_become_tags_logs_references_and_processes() {
    let link = |trace: u128, span: u64, attributes| Link {
        trace_id: trace.to_be_bytes().into(),
        span_id: span.to_be_bytes().into(),
        attributes,
        ..Link::default()
    };
    let map = map_value(vec![attribute("a", "b")]);
    let named = |name: &str, attributes| Event {
        time_unix_nano: ORDER_START,
        name: name.into(),
        attributes,
        ..Event::default()
    };
    let full = Span {
        flags: 0x101,
        trace_state: "a=b".into(),
        attributes: vec![
            attribute("big", -(1 << 53)),
            attribute("bytes", Value::BytesValue(vec![0xfb, 0xff])),
            attribute("error", true),
            attribute("map", map),
            attribute("nan", f64::NAN),
            attribute("peer.ipv4", -1_062_731_775),
        ],
        events: vec![named("retry", vec![]), named("other", vec![attribute("event", "own")])],
        links: vec![
            link(CART, 1, vec![]),
            link(ORDER, 9, vec![attribute("opentracing.ref_type", "child_of")]),
        ],
        status: Some(Status { code: 2, message: "bad".into() }),
        ..span(CART, (2, 1), "work", SpanKind::Consumer, ORDER_START + 1999)
    };
    let bare = without_resource(vec![span(CART, (1, 0), "", SpanKind::Unspecified, ORDER_START)]);
    let jaeger = Jaeger::empty(Config::default()).await;
    jaeger.send(CART, vec![of_service("a", vec![full]), bare]).await;
    let (spans, processes) = spans_of(&jaeger, "AAAAAAAAAMI%3D").await;
    let process = |span: &Json| processes[span["processID"].as_str().unwrap()].clone();
    let micros = ORDER_START / 1000;
    let expected = json!({
        "traceID": CART_HEX, "spanID": "0000000000000002", "flags": 1, "operationName": "work",
        "startTime": micros + 1, "duration": 100_000, "processID": spans[1]["processID"], "warnings": null,
        "references": [
            {"refType": "FOLLOWS_FROM", "traceID": CART_HEX, "spanID": "0000000000000001"},
            {"refType": "CHILD_OF", "traceID": ORDER_HEX, "spanID": "0000000000000009"},
        ],
        "tags": [
            tag("big", "int64", "-9007199254740992"), tag("bytes", "binary", "+/8="), tag("error", "bool", true),
            tag("map", "string", r#"{"a":"b"}"#), tag("nan", "float64", "NaN"),
            tag("otel.scope.name", "string", "a.lib"), tag("otel.scope.version", "string", "1.2"),
            tag("otel.status_code", "string", "ERROR"), tag("otel.status_description", "string", "bad"),
            tag("peer.ipv4", "string", "192.168.0.1"), tag("span.kind", "string", "consumer"),
            tag("w3c.tracestate", "string", "a=b"),
        ],
        "logs": [
            {"timestamp": micros, "fields": [tag("event", "string", "retry")]},
            {"timestamp": micros, "fields": [tag("event", "string", "own")]},
        ],
    });
    assert_eq!(spans[1], expected);
    assert_eq!(process(&spans[1]), json!({"serviceName": "a", "tags": [tag("host.name", "string", "a-1")]}));
    let expected = json!({
        "traceID": CART_HEX, "spanID": "0000000000000001", "operationName": "", "startTime": micros, "duration": 100_000,
        "processID": spans[0]["processID"], "warnings": null, "references": [], "tags": [], "logs": [],
    });
    assert_eq!(spans[0], expected);
    assert_eq!(process(&spans[0]), json!({"serviceName": "missing-service-name", "tags": []}));
}

#[tokio::test]
async fn a_server_that_shares_its_id_is_the_child_of_its_client() {
    let jaeger = Jaeger::empty(Config::default()).await;
    let half = |service, kind, start| of_service(service, vec![span(CART, (1, 0), "get", kind, start)]);
    jaeger
        .store(
            CART,
            vec![half("a", SpanKind::Client, ORDER_START), half("b", SpanKind::Server, ORDER_START + MS)],
        )
        .await;
    jaeger
        .send(
            CART,
            vec![of_service("b", vec![span(CART, (2, 1), "work", SpanKind::Internal, ORDER_START + 2 * MS)])],
        )
        .await;
    let (spans, processes) = spans_of(&jaeger, "c2").await;
    assert_ne!(spans[0]["spanID"], spans[1]["spanID"]);
    for pair in spans.windows(2) {
        assert_eq!(pair[1]["references"][0]["spanID"], pair[0]["spanID"]);
    }
    assert_eq!(processes.as_object().unwrap().len(), 2, "{processes}");
    assert_eq!(
        jaeger.get("dependencies").await["data"],
        json!([{"parent": "a", "child": "b", "callCount": 1}])
    );
}

#[tokio::test]
async fn version_3_has_the_json_of_otlp() {
    let jaeger = Jaeger::new(Config::default()).await;
    let answer = jaeger.get(&format!("v3/traces/{}", ORDER_HEX.to_uppercase())).await;
    let groups = answer["result"]["resourceSpans"].as_array().unwrap();
    let span = groups
        .iter()
        .map(|group| &group["scopeSpans"][0]["spans"][0])
        .find(|span| span["spanId"] == "0000000000000003")
        .unwrap();
    let fields = ["traceId", "parentSpanId", "kind", "status", "startTimeUnixNano"].map(|name| &span[name]);
    let start = (ORDER_START + 2 * MS).to_string();
    assert_eq!(
        json!(fields),
        json!([ORDER_HEX, "0000000000000002", 2, {"code": 2, "message": "card declined"}, start])
    );
}

#[tokio::test]
async fn a_trace_without_its_root_is_summarized_as_such() {
    let jaeger = Jaeger::empty(Config::default()).await;
    jaeger.send(ORDER, order().split_off(1)).await;
    let summary = jaeger.get("v3/trace-summaries").await["summaries"][0].take();
    let fields = ["rootServiceName", "rootOperationName", "orphanSpanCount"].map(|name| &summary[name]);
    assert_eq!(json!(fields), json!(["pay/eu 1", "<trace-without-root-span>", 1]));
}
