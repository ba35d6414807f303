//! Any stored trace must pass the validation of Jaeger UI 2.23, whose rules for version 3 of the API are restated here.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;
use serde_json::json;
use vivace_proto::otlp::common::{AnyValue, ArrayValue, KeyValue, KeyValueList};
use vivace_proto::otlp::trace::span::Link;

use super::*;

/// The largest integer that JavaScript counts exactly.
const SAFE_INTEGER_MAX: u64 = (1 << 53) - 1;

fn id(bytes: usize) -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![Just(Vec::new()), Just(vec![0; bytes]), vec(any::<u8>(), bytes)]
}

/// Time ranges are half-open, so no lookup reads a block whose spans all start at `u64::MAX`.
fn time() -> impl Strategy<Value = u64> {
    prop_oneof![Just(0), Just(ORDER_START), Just(u64::MAX - 1), 0..u64::MAX]
}

fn enum_number() -> impl Strategy<Value = i32> {
    prop_oneof![-1..7, any::<i32>()]
}

fn pairs(value: impl Strategy<Value = AnyValue>) -> impl Strategy<Value = Vec<KeyValue>> {
    let pair =
        ("[ab]?", option::of(value)).prop_map(|(key, value)| KeyValue { key, value, ..KeyValue::default() });
    vec(pair, 0..3)
}

fn attributes() -> BoxedStrategy<Vec<KeyValue>> {
    let scalar = prop_oneof![
        "a?".prop_map(Value::StringValue),
        any::<bool>().prop_map(Value::BoolValue),
        any::<i64>().prop_map(Value::IntValue),
        prop::sample::select(vec![0.0, 1.5, f64::NAN, f64::INFINITY, f64::NEG_INFINITY])
            .prop_map(Value::DoubleValue),
        vec(any::<u8>(), 0..3).prop_map(Value::BytesValue),
        Just(Value::StringValueStrindex(1)),
    ];

    let value = option::of(scalar).prop_map(|value| AnyValue { value }).prop_recursive(3, 8, 3, |inner| {
        let array = vec(inner.clone(), 0..3).prop_map(|values| Value::ArrayValue(ArrayValue { values }));
        let map = pairs(inner).prop_map(|values| Value::KvlistValue(KeyValueList { values }));
        prop_oneof![array, map].prop_map(|value| AnyValue { value: Some(value) })
    });
    pairs(value).boxed()
}

prop_compose! {
    fn event()(time_unix_nano in time(), name in "a?", attributes in attributes()) -> Event {
        Event { time_unix_nano, name, attributes, ..Event::default() }
    }
}

prop_compose! {
    fn link()(trace_id in id(16), span_id in id(8), attributes in attributes()) -> Link {
        Link { trace_id, span_id, attributes, ..Link::default() }
    }
}

prop_compose! {
    fn odd_span()(
        (number, parent_span_id, name) in (1..u64::MAX, id(8), "a?"),
        (start_time_unix_nano, end_time_unix_nano) in (time(), time()),
        (kind, code) in (enum_number(), option::of(enum_number())),
        attributes in attributes(),
        events in vec(event(), 0..3),
        links in vec(link(), 0..3),
    ) -> Span {
        Span {
            trace_id: ORDER.to_be_bytes().into(),
            span_id: number.to_be_bytes().into(),
            status: code.map(|code| Status { code, ..Status::default() }),
            parent_span_id, name, kind, start_time_unix_nano, end_time_unix_nano, attributes, events, links,
            ..Span::default()
        }
    }
}

prop_compose! {
    fn group()(of_resource in option::of(attributes()), of_scope in option::of(attributes()), span in odd_span())
    -> ResourceSpans {
        let scope = of_scope.map(|attributes| InstrumentationScope { attributes, ..Default::default() });
        ResourceSpans {
            resource: of_resource.map(|attributes| Resource { attributes, ..Resource::default() }),
            scope_spans: vec![ScopeSpans { scope, spans: vec![span], ..ScopeSpans::default() }],
            ..ResourceSpans::default()
        }
    }
}

/// An absent list is empty.
fn items<'a>(message: &'a Json, field: &str) -> &'a [Json] {
    message.get(field).map_or(&[], |list| list.as_array().unwrap())
}

fn assert_id(id: &Json, bytes: usize) {
    let decoded = hex::decode(id.as_str().unwrap_or_default()).unwrap();
    assert!(decoded.len() == bytes && decoded != vec![0; bytes], "the id {id}");
}

fn assert_time(message: &Json, field: &str) {
    let nanos: u64 = message.get(field).map_or(0, |time| time.as_str().unwrap().parse().unwrap());
    assert!(nanos / 1000 <= SAFE_INTEGER_MAX, "{field} of {message}");
}

fn assert_pairs(message: &Json, field: &str) {
    for pair in items(message, field) {
        assert!(pair["key"].is_string(), "{pair}");
        assert_value(&pair["value"]);
    }
}

fn assert_value(any: &Json) {
    let fields = Vec::from_iter(any.as_object().into_iter().flatten());
    let [(kind, value)] = fields[..] else { panic!("{any} has not exactly one kind of value") };

    match kind.as_str() {
        "stringValue" => assert!(value.is_string(), "{any}"),
        "boolValue" => assert!(value.is_boolean(), "{any}"),
        "intValue" => assert!(value.as_str().unwrap().parse::<i64>().is_ok(), "{any}"),
        "doubleValue" => {
            assert!(
                value.is_number() || ["NaN", "Infinity", "-Infinity"].iter().any(|name| value == name),
                "{any}"
            );
        }
        "bytesValue" => assert!(STANDARD.decode(value.as_str().unwrap()).is_ok(), "{any}"),
        "arrayValue" => items(value, "values").iter().for_each(assert_value),
        "kvlistValue" => assert_pairs(value, "values"),
        _ => panic!("{any} has an unknown kind of value"),
    }
}

fn assert_span(span: &Json) {
    for message in items(span, "links").iter().chain([span]) {
        assert_id(&message["traceId"], 16);
        assert_id(&message["spanId"], 8);
        assert_pairs(message, "attributes");
    }
    if let Some(parent) = span.get("parentSpanId") {
        assert_id(parent, 8);
    }

    assert!(span.get("kind").into_iter().chain(span["status"].get("code")).all(Json::is_u64), "{span}");
    assert_time(span, "startTimeUnixNano");
    assert_time(span, "endTimeUnixNano");

    for event in items(span, "events") {
        assert_time(event, "timeUnixNano");
        assert_pairs(event, "attributes");
    }
}

/// Checks the trace of the order, and returns its spans.
async fn valid_spans(jaeger: &Jaeger) -> Vec<Json> {
    let answer = jaeger.get(&format!("v3/traces/{ORDER_HEX}")).await;
    let mut spans = Vec::new();

    for group in items(&answer["result"], "resourceSpans") {
        assert_pairs(&group["resource"], "attributes");
        for scope_spans in items(group, "scopeSpans") {
            assert_pairs(&scope_spans["scope"], "attributes");
            spans.extend_from_slice(items(scope_spans, "spans"));
        }
    }

    spans.iter().for_each(assert_span);
    spans
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn jaeger_ui_accepts_any_trace(in_block in vec(group(), 1..4), in_log in vec(group(), 1..4)) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build().unwrap();
        runtime.block_on(async {
            let sent = in_block.len() + in_log.len();
            let jaeger = Jaeger::empty(Config::default()).await;
            jaeger.store(ORDER, in_block).await;
            jaeger.send(ORDER, in_log).await;

            assert_eq!(valid_spans(&jaeger).await.len(), sent);
        });
    }
}

#[tokio::test]
async fn a_span_says_what_was_dropped_or_moved() {
    let link = Link { trace_id: vec![1; 16], span_id: vec![2; 8], ..Link::default() };
    let odd = Span {
        parent_span_id: vec![0; 8],
        end_time_unix_nano: u64::MAX,
        attributes: vec![KeyValue { key: "user.id".into(), ..KeyValue::default() }],
        links: vec![Link::default(), link],
        dropped_links_count: 2,
        ..span(ORDER, (1, 0), "work", SpanKind::Server, ORDER_START)
    };
    let jaeger = Jaeger::empty(Config::default()).await;
    jaeger.send(ORDER, vec![of_service("shop", vec![odd])]).await;

    let span = valid_spans(&jaeger).await.remove(0);
    assert_eq!(span["startTimeUnixNano"], ORDER_START.to_string());
    assert_eq!(span["links"], json!([{"traceId": "01".repeat(16), "spanId": "02".repeat(8)}]));
    assert_eq!(span["droppedLinksCount"], 3);
    assert_eq!(span["attributes"][0], json!({"key": "user.id", "value": {"stringValue": ""}}));
    assert_eq!(span["attributes"][1]["key"], "@jaeger@warnings");
}
