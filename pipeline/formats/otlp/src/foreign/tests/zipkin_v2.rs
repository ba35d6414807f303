//! The rules for Zipkin's API v2, by examples.

use prost::Message as _;
use serde_json::{Value, json};

use super::encode::*;
use super::{assert_has, reason_of_second, refusal, spans, split_up, translate, with};
use crate::foreign::Foreign::{ZipkinV2Json, ZipkinV2Protobuf};

fn span(more: &Value) -> Value {
    with(json!({"traceId": "a", "id": "b", "timestamp": 5, "duration": 2}), more)
}

fn translated(sent: &[Value]) -> Vec<Value> {
    spans(ZipkinV2Json, json!(sent).to_string().as_bytes())
}

#[track_caller]
fn assert_becomes(more: &Value, expected: &Value) {
    assert_has(&translated(&[span(more)])[0], expected);
}

/// As the collector's exporter writes it.
pub(super) fn of_collector() -> Value {
    span(&json!({
        "parentId": "c", "name": "get", "kind": "SERVER", "shared": true,
        "localEndpoint": {"serviceName": "shop", "ipv4": "10.0.0.1", "port": 80},
        "remoteEndpoint": {"serviceName": "web", "ipv4": "10.0.0.2", "ipv6": "2001:DB8:0::1", "port": 50000},
        "annotations": [{"timestamp": 6, "value": r#"retry|{"n":2.0,"why":"a|b","ok":true,"p":0.5,"l":[1]}|3"#}],
        "tags": {
            "http.status_code": "500", "otel.status_code": "STATUS_CODE_ERROR", "otel.status_description": "why",
            "otel.scope.name": "net", "otel.library.name": "old", "otel.library.version": "1",
            "k8s.pod.name": "shop-1", "faas.id": "f", "w3c.tracestate": "a=b", "net.host.port": "1",
            "otlp.link.0": r#"0000000000000000000000000000000d|000000000000000e|c=d|{"k":"v"}|1"#,
            "otlp.link.1": "d|f||null|0",
        },
    }))
}

#[test]
fn a_span_of_the_collector_is_translated() {
    let expected = json!({
        "trace": "a", "id": "b", "parent": "c", "name": "get", "kind": "server", "times": [5000, 7000],
        "status": ["error", "why"], "state": "a=b", "scope": ["net", "1"], "flags": 0,
        "resource": {"service.name": "shop", "k8s.pod.name": "shop-1", "cloud.resource_id": "f"},
        "attributes": {
            "http.response.status_code": "500", "network.local.address": "10.0.0.1", "net.host.port": 80,
            "service.peer.name": "web", "network.peer.address": "2001:db8::1", "net.peer.port": 50000,
        },
        "events": [[6000, "retry", {"n": 2, "why": "a|b", "ok": true, "p": 0.5, "l": "[1]"}, 3]],
        "links": [["d", "e", "c=d", {"k": "v"}, 1], ["d", "f", "", {}, 0]],
    });
    assert_eq!(translated(&[of_collector()]), [expected]);
}

#[test]
fn any_tag_error_is_an_error_and_status_codes_have_several_spellings() {
    let code = "otel.status_code";
    for (tags, status, left) in [
        (json!({"error": "true"}), "error", json!({})),
        (json!({"error": "timeout", code: "OK"}), "error", json!({"error": "timeout"})),
        (json!({"error": ""}), "error", json!({"error": ""})),
        (json!({code: "OK"}), "ok", json!({})),
        (json!({code: "Error"}), "error", json!({})),
        (json!({code: "fine"}), "unset", json!({code: "fine"})),
        (json!({"http.status_code": "500"}), "unset", json!({"http.response.status_code": "500"})),
    ] {
        let message = left["error"].as_str().unwrap_or_default();
        assert_becomes(&json!({"tags": tags}), &json!({"status": [status, message], "attributes": left}));
    }
}

#[test]
fn the_tag_of_the_kind_counts_only_without_a_kind() {
    let tags = json!({"span.kind": "internal"});
    assert_becomes(&json!({"tags": tags}), &json!({"kind": "internal", "attributes": {}}));
    assert_becomes(&json!({"tags": tags, "kind": "client"}), &json!({"kind": "client", "attributes": tags}));
}

#[test]
fn each_span_has_its_own_resource() {
    let of =
        |service: &str, tags: Value| span(&json!({"localEndpoint": {"serviceName": service}, "tags": tags}));
    let sent = [
        of("shop", json!({"host.name": "a"})),
        of("shop", json!({"host.name": "b"})),
        of("", json!({"host.name": "c"})),
        of("OTLPResourceNoServiceName", json!({})),
        of("java", json!({"otlp.service.name.source": "process.executable.name"})),
        of("shop", json!({"service.name": "tag"})),
    ];
    let expected = json!([
        {"service.name": "shop", "host.name": "a"}, {"service.name": "shop", "host.name": "b"}, {"host.name": "c"},
        {}, {"process.executable.name": "java"}, {"service.name": "tag"},
    ]);
    assert_eq!(translated(&sent).iter().map(|span| span["resource"].clone()).collect::<Value>(), expected);
}

#[test]
fn a_shared_span_keeps_its_id_and_no_span_is_its_own_parent() {
    let sent = [json!({"kind": "CLIENT"}), json!({"kind": "SERVER", "shared": true, "parentId": "b"})];
    let [client, server] = &translated(&sent.map(|more| span(&more)))[..] else { panic!() };
    assert_has(client, &json!({"id": "b", "parent": "", "kind": "client"}));
    assert_has(server, &json!({"id": "b", "parent": "", "kind": "server"}));
}

#[test]
fn a_span_without_a_start_is_marked_and_begins_with_its_first_annotation() {
    let marked = json!({"otel.zipkin.absentField.startTime": true});
    assert_becomes(&json!({"timestamp": null}), &json!({"times": [0, 2000], "attributes": marked}));
    let annotations = json!([{"timestamp": 9, "value": "b"}, {"timestamp": 8, "value": "a"}]);
    let expected = json!({"times": [8000, 10_000], "attributes": marked});
    assert_becomes(&json!({"timestamp": 0, "annotations": annotations}), &expected);
}

#[test]
fn text_that_only_looks_packed_stays_whole() {
    for text in ["a|b", "a|b|c", "a|{}|-1", "a|{\"k\":1}|1 more", "a|{\"k\":1,\"l\":x}|0", "d|x||{}|0", "|"] {
        let tags = json!({"otlp.link.0": text});
        let sent = json!({"annotations": [{"timestamp": 6, "value": text}], "tags": tags});
        assert_becomes(&sent, &json!({"events": [[6000, text, {}, 0]], "links": [], "attributes": tags}));
    }
}

#[test]
fn json_is_read_as_senders_mean_it() {
    let body = br#"[null, {"traceID": "AB", "id": "1", "parentId": "", "timestamp": "5", "duration": 2.7, "debug": true,
        "localEndpoint": {"ipv4": "localhost", "port": "80"}, "remoteEndpoint": {"ipv6": "::ffff:1.2.3.4"},
        "tags": {"n": 1.50, "b": true, "o": {"a": [1]}, "null": null, "twice": "1", "twice": "\ud83c"}},
        {"traceId": "1", "id": "2", "tags": [], "binaryAnnotations": []}]"#;
    let attributes = json!({
        "n": "1.50", "b": "true", "o": "{\"a\": [1]}", "null": "", "twice": "\u{fffd}",
        "network.local.address": "localhost", "net.host.port": 80, "network.peer.address": "1.2.3.4",
    });
    let expected = json!({"trace": "ab", "parent": "", "times": [5000, 7000], "attributes": attributes});
    assert_has(&spans(ZipkinV2Json, body)[0], &expected);
    let converted = translate(ZipkinV2Json, body).unwrap();
    assert_eq!((converted.nulls, converted.half_characters), (1, 1));
}

#[test]
fn an_unreadable_span_costs_no_other() {
    for (wrong, reason) in [
        (span(&json!({"id": "xyz"})), "id cannot be \"xyz\", in the span at byte "),
        (span(&json!({"parentId": "1".repeat(17)})), "parentId cannot be \"11111111111111111\""),
        (span(&json!({"traceId": "1".repeat(33)})), "traceId cannot be \"1111"),
        (span(&json!({"timestamp": "noon"})), "timestamp cannot be \"noon\""),
        (span(&json!({"timestamp": 1e18})), "the start is after the year 2262"),
        (span(&json!({"tags": ["a"]})), "tags cannot be a list"),
        (span(&json!({"annotations": {}})), "there is no '[' at byte "),
        (span(&json!({"binaryAnnotations": [{}]})), "binaryAnnotations are of v1: send to /api/v1/spans"),
        (json!(7), "there is no '{' at byte "),
    ] {
        let body = json!([span(&json!({"name": "before"})), wrong, span(&json!({"name": "after"}))]);
        let given = reason_of_second(ZipkinV2Json, body.to_string().as_bytes());
        assert!(given.starts_with(reason), "{given}");
    }
    let span = |name: &str, id| ZipkinSpan { trace_id: vec![1], id, name: name.into(), ..Default::default() };
    let spans = vec![span("before", vec![1]), span("", vec![1; 9]), span("after", vec![2])];
    let reason = reason_of_second(ZipkinV2Protobuf, &ZipkinSpans { spans }.encode_to_vec());
    assert_eq!(reason, "id has 9 bytes, more than 8, in the span at byte 18");
}

#[test]
fn reasons_follow_their_spans_into_groups() {
    let of = |service: &str| span(&json!({"localEndpoint": {"serviceName": service}}));
    let body = json!([of("a"), of("b"), 1, of("a"), 2, 3, 4, {"id": "1"}]).to_string();
    let converted = translate(ZipkinV2Json, body.as_bytes()).unwrap();
    let places: Vec<_> = converted.unreadable.iter().map(|unreadable| unreadable.spans.clone()).collect();
    assert_eq!(places, [Some(6..7), Some(2..3), Some(3..4)]);
    let rejected = split_up(&converted).rejected.named;
    let rejected: Vec<_> = rejected.iter().map(|span| (span.index, span.error.reason().name())).collect();
    assert_eq!(rejected[..4], [2, 3, 4, 6].map(|index| (index, "malformed")));
    assert_eq!(rejected[4..], [(7, "invalid_trace_id")]);
}

#[test]
fn only_a_list_is_a_request() {
    for empty in ["[]", " null "] {
        assert_eq!(translate(ZipkinV2Json, empty.as_bytes()).unwrap().protobuf, b"");
    }
    let deep = "[".repeat(100_000);
    for (body, reason) in [
        ("", "there is no '[' at byte 0"),
        ("{}", "there is no '[' at byte 0"),
        ("[{\"id\":", "the text ends too early at byte 7"),
        ("[] []", "there is more than the request at byte 3"),
        (&deep, "the text ends too early at byte 100000"),
    ] {
        assert_eq!(refusal(ZipkinV2Json, body.as_bytes()), format!("malformed zipkin_v2_json: {reason}"));
    }
}
