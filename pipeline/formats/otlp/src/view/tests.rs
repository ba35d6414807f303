use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::common::v1::{self as common, InstrumentationScope};
use opentelemetry_proto::tonic::resource::v1::Resource as SentResource;
use opentelemetry_proto::tonic::trace::v1::{self as sent, ResourceSpans, ScopeSpans, TracesData};
use prost::Message;

use super::*;
use crate::value::{AnyValue, KeyValue, entries};
use crate::wire::put_bytes;

fn attribute(key: &str, value: Option<Value>) -> common::KeyValue {
    common::KeyValue { key: key.into(), value: Some(common::AnyValue { value }), key_strindex: 0 }
}

fn attributes(key: &str) -> Vec<common::KeyValue> {
    vec![attribute(key, None)]
}

/// Collects the keys of attributes.
fn keys(keys: &mut Vec<u8>) -> impl FnMut(&[u8]) -> Result<(), WireError> {
    |attribute| KeyValue::read(attribute, Parts::Refuse).map(|attribute| keys.extend(attribute.key))
}

fn read_span(message: &[u8]) -> Result<Span<'_>, WireError> {
    Span::read(message, skip, skip, skip)
}

fn nest(field: u32, message: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    put_bytes(&mut out, field, message);
    out
}

fn full_span() -> sent::Span {
    sent::Span {
        trace_id: b"trace".into(),
        span_id: b"span".into(),
        trace_state: "state".into(),
        parent_span_id: b"parent".into(),
        flags: 1,
        name: "name".into(),
        kind: -2,
        start_time_unix_nano: 3,
        end_time_unix_nano: 4,
        attributes: [attributes("a"), attributes("b")].concat(),
        dropped_attributes_count: 5,
        events: vec![sent::span::Event {
            time_unix_nano: 9,
            name: "event".into(),
            attributes: attributes("e"),
            dropped_attributes_count: 10,
        }],
        dropped_events_count: 6,
        links: vec![sent::span::Link {
            trace_id: b"t".into(),
            span_id: b"s".into(),
            trace_state: "ts".into(),
            attributes: attributes("l"),
            dropped_attributes_count: 11,
            flags: 12,
        }],
        dropped_links_count: 7,
        status: Some(sent::Status { message: "message".into(), code: 8 }),
    }
}

/// Two resources, each with a scope of two spans.
fn request() -> TracesData {
    let resource_spans = ["r", "q"].map(|key| ResourceSpans {
        resource: Some(SentResource {
            attributes: attributes(key),
            dropped_attributes_count: 1,
            entity_refs: Vec::new(),
        }),
        scope_spans: vec![ScopeSpans {
            scope: Some(InstrumentationScope {
                name: "lib".into(),
                version: "1.0".into(),
                attributes: attributes("s"),
                dropped_attributes_count: 2,
            }),
            spans: vec![full_span(), sent::Span { name: "x".repeat(200), ..sent::Span::default() }],
            schema_url: "of scope".into(),
        }],
        schema_url: "of resource".into(),
    });
    TracesData { resource_spans: resource_spans.into() }
}

/// The resource and the scope of each `ScopeSpans`.
fn groups(request: &[u8]) -> Vec<(Group<'_>, Group<'_>)> {
    let read = |message| Group::read(message, Parts::Refuse).unwrap();
    let resources = resource_spans(request).map(|message| read(message.unwrap()));
    resources.flat_map(|resource| resource.members().map(move |scope| (resource, read(scope)))).collect()
}

#[test]
fn a_span_has_every_field_that_was_sent() {
    let message = full_span().encode_to_vec();
    let [mut of_span, mut of_event, mut of_link] = [Vec::new(), Vec::new(), Vec::new()];
    let (mut events, mut read_links) = (Vec::new(), Vec::new());
    let span = Span::read(
        &message,
        keys(&mut of_span),
        |event| Event::read(event, keys(&mut of_event)).map(|event| events.push(event)),
        |link| Link::read(link, keys(&mut of_link)).map(|link| read_links.push(link)),
    );
    let expected = Span {
        trace_id: b"trace",
        span_id: b"span",
        parent_span_id: b"parent",
        trace_state: b"state",
        name: b"name",
        status_message: b"message",
        start: 3,
        end: 4,
        kind: -2,
        status_code: 8,
        flags: 1,
        dropped_attributes: 5,
        dropped_events: 6,
        dropped_links: 7,
    };
    assert_eq!(span, Ok(expected));
    assert_eq!([of_span, of_event, of_link], [&b"ab"[..], b"e", b"l"]);
    assert_eq!(events, [Event { time: 9, name: b"event", dropped_attributes: 10 }]);
    let link = Link { trace_id: b"t", span_id: b"s", trace_state: b"ts", flags: 12, dropped_attributes: 11 };
    assert_eq!(read_links, [link]);
    assert_eq!(links(&message).collect::<Vec<_>>(), [Ok(link)]);
}

#[test]
fn resources_and_scopes_have_every_field_that_was_sent() {
    let request = request().encode_to_vec();
    let mut found = Vec::new();
    for (resource, scope) in groups(&request) {
        assert_eq!([resource.schema_url, scope.schema_url], [&b"of resource"[..], b"of scope"]);
        assert_eq!(Resource::read(resource.origin, keys(&mut found)), Ok(Resource { dropped_attributes: 1 }));
        let expected = Scope { name: b"lib", version: b"1.0", dropped_attributes: 2 };
        assert_eq!(Scope::read(scope.origin, keys(&mut found)), Ok(expected));
        assert_eq!(scope.members().count(), 2);
    }
    assert_eq!(found, b"rsqs");
}

#[test]
fn the_last_value_counts_and_unknown_fields_are_skipped() {
    let status =
        |code, message: &str| nest(15, &sent::Status { code, message: message.into() }.encode_to_vec());
    let message = [status(2, "a"), nest(5, b"first"), nest(99, b"new"), status(0, "b"), nest(5, b"last")];
    let expected = Span { name: b"last", status_code: 2, status_message: b"b", ..Span::default() };
    assert_eq!(read_span(&message.concat()), Ok(expected));
}

#[test]
fn the_first_error_ends_the_reading() {
    assert_eq!(read_span(&nest(6, b"kind")), Err(WireError::Mismatch { field: 6 }));
    let message = [nest(9, b"\x0a"), nest(6, b"kind")].concat();
    assert_eq!(Span::read(&message, keys(&mut Vec::new()), skip, skip), Err(WireError::Truncated));
    let group = [&nest(2, b"")[..], b"\x10\x01", &nest(2, b""), b"\x12\x7f"].concat();
    assert_eq!(Group::read(&group, Parts::Last), Err(WireError::Mismatch { field: 2 }));
    assert_eq!(Group::count_members(&group), 2);
}

#[test]
fn the_caller_decides_about_messages_in_parts() {
    let origin = |second: &[u8], parts| {
        let message = [nest(1, b"a"), nest(2, b""), nest(1, second)].concat();
        Group::read(&message, parts).map(|group| group.origin.to_vec())
    };
    assert_eq!(origin(b"b", Parts::Refuse), Err(WireError::Parts { field: 1 }));
    assert_eq!(origin(b"", Parts::Refuse).unwrap(), b"a");
    assert_eq!(origin(b"b", Parts::Last).unwrap(), b"b");
    let attribute = [nest(2, b"\x18\x01"), nest(2, b"\x18\x02")].concat();
    assert_eq!(KeyValue::read(&attribute, Parts::Refuse), Err(WireError::Parts { field: 2 }));
    assert_eq!(KeyValue::read(&attribute, Parts::Last).unwrap().value(), Ok(AnyValue::Int(2)));
}

#[test]
fn unknown_kinds_and_codes_have_the_first_name() {
    assert_eq!([kind_name(5), status_name(2)], ["SPAN_KIND_CONSUMER", "STATUS_CODE_ERROR"]);
    for unknown in [-1, 6] {
        assert_eq!(
            [kind_name(unknown), status_name(unknown)],
            ["SPAN_KIND_UNSPECIFIED", "STATUS_CODE_UNSET"]
        );
    }
}

#[test]
fn what_was_read_is_written_again() {
    let sent = request().encode_to_vec();
    let (mut writer, mut joined) = (RequestWriter::default(), Vec::new());
    for (resource, scope) in groups(&sent) {
        let spans: Vec<_> = scope.members().collect();
        joined.extend(request_of(&resource.with_members(&[scope.with_members(&spans)])));
        writer.begin(resource, scope);
        for span in spans {
            writer.add(span);
        }
    }
    assert_eq!(joined, sent);
    assert_eq!(TracesData::decode(&*writer.finish()).unwrap(), request());
}

#[test]
fn entries_of_all_types_are_written_as_they_were_sent() {
    let values = [
        Value::StringValue("x".repeat(20_000)),
        Value::BoolValue(false),
        Value::IntValue(-1),
        Value::DoubleValue(0.5),
        Value::ArrayValue(common::ArrayValue { values: vec![common::AnyValue::default()] }),
        Value::KvlistValue(common::KeyValueList { values: attributes("inner") }),
        Value::BytesValue(vec![0, 0xff]),
    ];
    let values = values.into_iter().map(Some).chain([None]).map(|value| attribute("k", value)).collect();
    let sent = common::KeyValueList { values }.encode_to_vec();
    let mut written = Vec::new();
    for entry in entries(&sent) {
        put_map_entry(&mut written, "k", entry.unwrap().1);
    }
    assert_eq!(written, sent);
}
