//! The rules for Zipkin's API v1, by examples.

use serde_json::{Value, json};

use super::encode::{Endpoint, T};
use super::{assert_has, reason_of_second, spans, with};
use crate::foreign::Foreign::{ZipkinV1Json, ZipkinV1Thrift};

fn span(more: &Value) -> Value {
    with(json!({"traceId": "a", "id": "b", "parentId": "c", "name": "get"}), more)
}

fn translated(more: &Value) -> Vec<Value> {
    spans(ZipkinV1Json, json!([span(more)]).to_string().as_bytes())
}

fn note(timestamp: u64, value: &str, endpoint: &Value) -> Value {
    json!({"timestamp": timestamp, "value": value, "endpoint": endpoint})
}

fn tag(key: &str, value: impl Into<Value>, endpoint: &Value) -> Value {
    json!({"key": key, "value": value.into(), "endpoint": endpoint})
}

fn service(name: &str) -> Value {
    json!({"serviceName": name})
}

pub(super) fn of_both_sides() -> Value {
    let (web, shop) = (service("web"), json!({"serviceName": "shop", "ipv4": "10.0.0.1", "port": 80}));
    span(&json!({
        "timestamp": 10, "duration": 9,
        "annotations": [
            note(12, "sr", &shop), note(11, "cs", &web), note(13, "cached", &service("shop")),
            note(15, "ss", &shop), note(16, "wr", &web), note(18, "cr", &web),
        ],
        "binaryAnnotations": [
            tag("http.path", "/a", &web), tag("http.path", "/b", &shop), tag("error", "timeout", &shop),
            tag("sa", true, &shop), tag("ca", true, &web), tag("nobody's", "x", &Value::Null),
        ],
    }))
}

#[test]
fn a_span_of_both_sides_becomes_two() {
    let [client, server] = &translated(&of_both_sides())[..] else { panic!() };
    let expected = json!({
        "id": "b", "parent": "c", "name": "get", "kind": "client", "times": [10_000, 19_000],
        "resource": {"service.name": "web"}, "events": [[16_000, "wr", {}, 0]], "status": ["unset", ""],
        "attributes": {
            "http.path": "/a", "nobody's": "x", "sa": true, "service.peer.name": "shop",
            "network.peer.address": "10.0.0.1", "net.peer.port": 80,
        },
    });
    assert_has(client, &expected);
    let expected = json!({
        "id": "b", "parent": "c", "name": "get", "kind": "server", "times": [12_000, 15_000],
        "resource": {"service.name": "shop", "ipv4": "10.0.0.1", "port": "80"},
        "events": [[13_000, "cached", {}, 0]], "status": ["error", "timeout"],
        "attributes": {"http.path": "/b", "error": "timeout", "ca": true, "service.peer.name": "web"},
    });
    assert_has(server, &expected);
}

#[test]
fn two_sides_of_one_service_are_told_apart_by_their_addresses() {
    let [first, second] = [1, 2].map(|port| json!({"serviceName": "shop", "port": port}));
    let spans = translated(&json!({
        "annotations": [note(1, "ms", &first), note(2, "mr", &second)],
        "binaryAnnotations": [tag("a", "", &first), tag("b", "", &second), tag("c", "", &service("shop"))],
    }));
    assert_has(&spans[0], &json!({"kind": "producer", "attributes": {"a": "", "c": ""}}));
    assert_has(&spans[1], &json!({"kind": "consumer", "attributes": {"b": ""}}));
}

#[test]
fn annotations_give_the_kind_and_the_times_that_are_missing() {
    let shop = service("shop");
    let annotations =
        json!([note(3, "ss", &shop), note(1, "sr", &shop), note(2, "ms", &shop), note(9, "", &shop)]);
    for (more, times) in [
        (json!({}), [1000, 3000]),
        (json!({"timestamp": 2}), [2000, 3000]),
        (json!({"timestamp": 2, "duration": 5}), [2000, 7000]),
    ] {
        let [span] = &translated(&with(more, &json!({"annotations": annotations})))[..] else { panic!() };
        assert_has(span, &json!({"kind": "server", "times": times, "events": [[2000, "ms", {}, 0]]}));
    }
    let expected =
        json!({"times": [6_999_999, 6_999_999], "attributes": {"otel.zipkin.absentField.startTime": true}});
    assert_has(&translated(&json!({}))[0], &expected);
}

#[test]
fn a_local_span_takes_its_service_from_other_annotations() {
    let none = Value::Null;
    for (tags, annotations, name) in [
        (json!([tag("lc", "cache", &service("shop")), tag("sa", true, &service("db"))]), json!([]), "shop"),
        (json!([tag("lc", "cache", &none)]), json!([]), "cache"),
        (json!([]), json!([note(1, "flushed", &service("shop"))]), "shop"),
        (json!([]), json!([note(1, "cs", &none)]), "unknown-service"),
    ] {
        let span = &translated(&json!({"binaryAnnotations": tags, "annotations": annotations}))[0];
        assert_has(span, &json!({"resource": {"service.name": name}}));
    }
    let span = &translated(&json!({"timestamp": 1, "binaryAnnotations": [tag("lc", "cache", &none)]}))[0];
    assert_has(span, &json!({"kind": "unspecified", "attributes": {"component": "cache"}}));
}

#[test]
fn the_status_is_that_of_census_then_of_otel_then_of_error_then_of_http() {
    let (census, otel, http) = ("census.status_code", "otel.status_code", "http.response.status_code");
    for (tags, status, left) in [
        (json!({census: "0", otel: "2", "error": "true"}), ["ok", ""], json!({})),
        (json!({census: "5", "census.status_description": "why"}), ["error", "why"], json!({})),
        (json!({otel: "1", "error": true}), ["ok", ""], json!({})),
        (json!({otel: "ERROR", "otel.status_description": "why"}), ["error", "why"], json!({})),
        (json!({otel: "7"}), ["unset", ""], json!({otel: "7"})),
        (
            json!({"error": "", "opencensus.status_description": "why", http: 200}),
            ["error", "why"],
            json!({http: 200}),
        ),
        (json!({"http.status_code": "404"}), ["error", ""], json!({http: "404"})),
        (json!({http: "399"}), ["unset", ""], json!({http: "399"})),
    ] {
        let tags = tags.as_object().unwrap().iter().map(|(key, value)| tag(key, value.clone(), &Value::Null));
        let span = &translated(&json!({"timestamp": 1, "binaryAnnotations": tags.collect::<Value>()}))[0];
        assert_has(span, &json!({"status": status, "attributes": left}));
    }
}

#[test]
fn values_of_thrift_keep_their_types() {
    let values: [(&str, i32, &[u8]); 9] = [
        ("bool", 0, &[1]),
        ("bytes", 1, &[1, 2]),
        ("i16", 2, &(-2_i16).to_be_bytes()),
        ("http.status_code", 3, &500_i32.to_be_bytes()),
        ("i64", 4, &i64::MIN.to_be_bytes()),
        ("double", 5, &0.5_f64.to_be_bytes()),
        ("text", 6, b"text"),
        ("short", 4, &[1]),
        ("unknown", 7, &[2]),
    ];
    let tags = values.map(|(key, of, bytes)| {
        T::Struct(vec![(1, T::text(key)), (2, T::Bytes(bytes.into())), (3, T::I32(of))])
    });
    let host = Endpoint { service: "shop".into(), ipv6: vec![1; 16], ..Endpoint::default() }.thrift();
    let annotation = T::Struct(vec![(1, T::I64(1)), (2, T::text("sr")), (3, host)]);
    let span = T::Struct(vec![(6, T::List(vec![annotation])), (8, T::List(tags.into()))]);
    let expected = json!({
        "status": ["error", ""], "resource": {"service.name": "shop", "ipv6": "101:101:101:101:101:101:101:101"},
        "attributes": {
            "bool": true, "bytes": "AQI=", "i16": -2, "http.status_code": 500, "i64": i64::MIN, "double": 0.5,
            "text": "text", "short": [1], "unknown": [2],
        },
    });
    assert_has(&spans(ZipkinV1Thrift, &T::List(vec![span]).binary())[0], &expected);
}

#[test]
fn a_span_of_v2_is_rejected_with_advice() {
    let sent =
        [json!({"name": "before"}), json!({"localEndpoint": service("shop")}), json!({"name": "after"})];
    let reason = reason_of_second(ZipkinV1Json, json!(sent.map(|more| span(&more))).to_string().as_bytes());
    assert!(reason.starts_with("localEndpoint is of v2: send to /api/v2/spans"), "{reason}");
}
