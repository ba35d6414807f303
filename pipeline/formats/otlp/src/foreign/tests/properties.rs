//! Random spans, written by encoders of others, come out as they went in. `PROPTEST_CASES` sets their number.

use proptest::collection::vec;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::encode::*;
use super::{spans, with};
use crate::foreign::Foreign;

pub(super) const JAEGER: [Foreign; 6] = [
    Foreign::JaegerGrpc,
    Foreign::JaegerSpanProtobuf,
    Foreign::JaegerSpanJson,
    Foreign::JaegerThrift,
    Foreign::JaegerAgentCompact,
    Foreign::JaegerAgentBinary,
];
const ZIPKIN_V2: [Foreign; 2] = [Foreign::ZipkinV2Json, Foreign::ZipkinV2Protobuf];
const ZIPKIN_V1: [Foreign; 4] =
    [Foreign::ZipkinV1Json, Foreign::ZipkinV1Thrift, Foreign::JaegerAgentCompact, Foreign::JaegerAgentBinary];

/// No rule knows these keys. Some are equal.
const KEY: &str = "k[ab\"é]{0,2}";

/// With characters that JSON escapes, and sometimes too long for a length of one byte.
fn text() -> impl Strategy<Value = String> {
    let letters = vec(prop::sample::select(&['x', 'y', '"', '\\', '\n', '\0', 'é', '🎻'][..]), 1..8);
    let times = prop_oneof![9 => Just(1), 1 => Just(40)];
    (letters, times).prop_map(|(letters, times)| String::from_iter(letters).repeat(times))
}

fn span_id() -> impl Strategy<Value = Vec<u8>> {
    (1..u64::MAX, 0..64_u32).prop_map(|(id, shift)| (id >> shift).max(1).to_be_bytes().to_vec())
}

fn trace_id() -> impl Strategy<Value = Vec<u8>> {
    vec(span_id(), 1..=2).prop_map(|halves| halves.concat())
}

fn micros() -> impl Strategy<Value = i64> {
    1..4_000_000_000_000_000_i64
}

fn tags() -> impl Strategy<Value = Vec<Tag>> {
    let value = prop_oneof![
        text().prop_map(Value::from),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        (-1e30..1e30).prop_map(Value::from),
        vec(any::<u8>(), 0..5).prop_map(Value::from),
    ];
    vec((KEY, value).prop_map(|(key, value)| Tag::new(&key, &value)), 0..6)
}

prop_compose! {
    fn jaeger_span()(
        (trace_id, span_id, name, flags) in (trace_id(), span_id(), text(), 0..4_u32),
        (start, duration, tags) in (micros(), 0..1_i64 << 40, tags()),
        references in vec((prop::option::of(trace_id()), span_id(), any::<bool>()), 0..3),
        logs in vec((micros(), tags()), 0..3),
    ) -> JaegerSpan {
        let references = references.into_iter().map(|(other, span_id, follows)| {
            Reference { trace_id: other.unwrap_or_else(|| trace_id.clone()), span_id, follows }
        }).collect();
        let logs = logs.into_iter().map(|(time, fields)| Log { time: Time::of_micros(time), fields }).collect();
        let (start, duration) = (Time::of_micros(start), Time::of_micros(duration));
        JaegerSpan { trace_id, span_id, name, references, flags, start, duration, tags, logs, process: None }
    }
}

pub(super) fn batch() -> impl Strategy<Value = Batch> {
    (vec(jaeger_span(), 1..4), text(), tags())
        .prop_map(|(spans, service, tags)| Batch { spans, process: Some(Process { service, tags }) })
}

fn endpoint() -> impl Strategy<Value = Option<Endpoint>> {
    ("[ab]", vec(1..=255_u8, 4), 1..65536)
        .prop_map(|(service, ipv4, port)| Some(Endpoint { service, ipv4, ipv6: Vec::new(), port }))
}

prop_compose! {
    fn zipkin_span()(
        (trace_id, id, parent_id, name) in (trace_id(), span_id(), prop::option::of(span_id()), text()),
        (kind, timestamp, duration, shared) in (1..5_u32, micros(), 1..1_u64 << 40, any::<bool>()),
        (local, remote) in (endpoint(), endpoint()),
        annotations in vec((micros(), text()), 0..3),
        tags in vec((KEY, text()), 0..20),
    ) -> ZipkinSpan {
        let annotations = annotations.into_iter().map(|(time, value)| Annotation { timestamp: time as u64, value });
        ZipkinSpan {
            parent_id: parent_id.filter(|parent| *parent != id).unwrap_or_default(),
            timestamp: timestamp as u64,
            annotations: annotations.collect(),
            tags: tags.into_iter().map(|(key, value)| Entry { key, value }).collect(),
            trace_id, id, kind, name, duration, local, remote, shared,
        }
    }
}

pub(super) fn zipkin_spans() -> impl Strategy<Value = ZipkinSpans> {
    vec(zipkin_span(), 0..5).prop_map(|spans| ZipkinSpans { spans })
}

fn id(id: &[u8]) -> String {
    hex::encode(id).trim_start_matches('0').into()
}

fn attributes(tags: &[Tag]) -> Value {
    let values =
        |tag: &Tag| [json!(tag.text), json!(tag.flag), json!(tag.int), json!(tag.double), json!(tag.bytes)];
    tags.iter().map(|tag| (tag.key.clone(), values(tag)[tag.of as usize].clone())).collect()
}

fn expected_of_jaeger(span: &JaegerSpan, process: &Process) -> Value {
    let nanos = |time: &Option<Time>| 1000 * Time::micros(time.as_ref());
    let first = |follows| {
        span.references
            .iter()
            .find(|other| id(&other.trace_id) == id(&span.trace_id) && other.follows == follows)
    };
    let parent = first(false).or(first(true)).map(|parent| id(&parent.span_id)).unwrap_or_default();
    let links =
        span.references.iter().filter(|other| other.follows || id(&other.span_id) != parent).map(|other| {
            let relation = if other.follows { "follows_from" } else { "child_of" };
            json!([id(&other.trace_id), id(&other.span_id), "", {"opentracing.ref_type": relation}, 0])
        });
    let events = span.logs.iter().map(|log| json!([nanos(&log.time), "", attributes(&log.fields), 0]));
    json!({
        "trace": id(&span.trace_id), "id": id(&span.span_id), "parent": parent, "name": span.name,
        "kind": "unspecified", "times": [nanos(&span.start), nanos(&span.start) + nanos(&span.duration)],
        "status": ["unset", ""], "state": "", "flags": span.flags % 2, "attributes": attributes(&span.tags),
        "events": events.collect::<Value>(), "links": links.collect::<Value>(), "scope": ["", ""],
        "resource": with(attributes(&process.tags), &json!({"service.name": process.service})),
    })
}

fn expected_of_zipkin(span: &ZipkinSpan, is_v2: bool) -> Value {
    let (local, remote) = (span.local.as_ref().unwrap(), span.remote.as_ref().unwrap());
    let mut attributes: Value = span.tags.iter().map(|tag| (tag.key.clone(), tag.value.clone())).collect();
    let mut resource = json!({"service.name": local.service});
    if is_v2 {
        let network = json!({
            "network.local.address": local.ipv4_text(), "net.host.port": local.port,
            "network.peer.address": remote.ipv4_text(), "net.peer.port": remote.port,
            "service.peer.name": remote.service,
        });
        attributes = with(attributes, &network);
    } else {
        resource = with(resource, &json!({"ipv4": local.ipv4_text(), "port": local.port.to_string()}));
    }
    let events = span.annotations.iter().map(|one| json!([1000 * one.timestamp, one.value, {}, 0]));
    json!({
        "trace": id(&span.trace_id), "id": id(&span.id), "parent": id(&span.parent_id), "name": span.name,
        "kind": span.kind_name().to_lowercase(),
        "times": [1000 * span.timestamp, 1000 * (span.timestamp + span.duration)],
        "status": ["unset", ""], "state": "", "flags": 0, "attributes": attributes,
        "events": events.collect::<Value>(), "links": [], "scope": ["", ""], "resource": resource,
    })
}

proptest! {
    #[test]
    fn jaeger_comes_out_as_it_went_in(batch in batch()) {
        let process = batch.process.as_ref().unwrap();
        let expected: Vec<_> = batch.spans.iter().map(|span| expected_of_jaeger(span, process)).collect();
        for format in JAEGER {
            let translated: Vec<_> = batch.bodies(format).iter().flat_map(|body| spans(format, body)).collect();
            prop_assert_eq!(&translated, &expected, "{:?}", format);
        }
    }

    #[test]
    fn zipkin_comes_out_as_it_went_in_by_resource(list in zipkin_spans()) {
        for (formats, is_v2) in [(&ZIPKIN_V2[..], true), (&ZIPKIN_V1, false)] {
            let mut expected: Vec<_> = list.spans.iter().map(|span| expected_of_zipkin(span, is_v2)).collect();
            let resources: Vec<_> = expected.iter().map(|span| span["resource"].clone()).collect();
            expected.sort_by_key(|span| resources.iter().position(|resource| *resource == span["resource"]));
            for format in formats {
                prop_assert_eq!(&spans(*format, &list.body(*format)), &expected, "{:?}", format);
            }
        }
    }
}
