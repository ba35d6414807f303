use proptest::prelude::*;
use prost::Message;
use vivace_proto::otlp::trace::{ResourceSpans, Span, Status, TracesData};
use vivace_testkit::{array_value, attribute};

use super::*;
use crate::testing::{record, span};

fn names(record: &[u8]) -> (Vec<String>, Unreadable) {
    let mut names = Vec::new();
    let unreadable = read_record(record, &mut |span| names.push(span.name.to_owned()));
    (names, unreadable)
}

#[test]
fn a_span_has_what_was_sent() {
    let attributes = vec![
        attribute("http.route", "/pay"),
        attribute("retries", -2),
        attribute("ratio", 0.5),
        attribute("cached", true),
        attribute("list", array_value(["a"])),
        attribute("region", "span"),
    ];
    let status = Some(Status { code: STATUS_ERROR, message: "no".to_owned() });
    let sent = Span {
        attributes,
        status,
        parent_span_id: vec![9; 8],
        trace_state: "ot=th:8".to_owned(),
        ..span(1, "GET", 250)
    };
    let size = sent.encoded_len();
    let resource = [("service.name", "shop"), ("service.namespace", "eu"), ("region", "resource")];
    let mut count = 0;
    let unreadable = read_record(&record(&resource, vec![sent]), &mut |span| {
        count += 1;
        assert_eq!(span.trace_id, TraceId::from_bytes([1; 16]));
        assert_eq!((span.span_id, span.parent_span_id), ([1; 8].as_slice(), [9; 8].as_slice()));
        assert_eq!((span.name, span.kind_name(), span.trace_state), ("GET", "SPAN_KIND_SERVER", "ot=th:8"));
        assert_eq!((span.status_name(), span.status_message), ("STATUS_CODE_ERROR", "no"));
        assert_eq!((span.duration_nanos(), span.message.len()), (250_000_000, size));
        assert_eq!(span.attribute("http.route"), Some(AttributeValue::Text("/pay")));
        assert_eq!(span.attribute("retries"), Some(AttributeValue::Int(-2)));
        assert_eq!(span.attribute("ratio"), Some(AttributeValue::Double(0.5)));
        assert_eq!(span.attribute("cached"), Some(AttributeValue::Bool(true)));
        assert_eq!(span.dimension("list").unwrap().to_label(), r#"["a"]"#);
        assert_eq!(span.attribute("service.name"), None, "of the resource");
        assert_eq!(span.dimension("region"), Some(AttributeValue::Text("resource")));
        assert_eq!(span.dimension("http.route"), Some(AttributeValue::Text("/pay")));
        let resource = span.resource;
        let identity = [resource.service_name, resource.service_namespace, resource.service_instance];
        assert_eq!(identity, ["shop", "eu", ""]);
        assert_eq!(resource.attributes().count(), 3);
    });
    assert_eq!((count, unreadable), (1, Unreadable::default()));
}

#[test]
fn invalid_spans_are_counted_and_the_others_read() {
    let short = Span { trace_id: vec![1; 3], ..span(1, "short", 1) };
    let zero = Span { span_id: vec![0; 8], ..span(1, "zero", 1) };
    let mut bytes =
        record(&[], vec![span(1, "first", 1), short, zero, span(2, "~~~~", 1), span(3, "last", 1)]);
    let name = bytes.windows(4).position(|text| text == b"~~~~").unwrap();
    bytes[name] = 0xff;
    let (read, unreadable) = names(&bytes);
    assert_eq!(read, ["first", "last"]);
    assert_eq!(unreadable, Unreadable { spans: 3, groups: 0 });

    bytes.truncate(bytes.len() - 1);
    assert_eq!(names(&bytes), (vec![], Unreadable { spans: 0, groups: 1 }));
}

#[test]
fn a_resource_may_come_after_its_spans() {
    let sent =
        TracesData::decode(record(&[("service.name", "shop")], vec![span(1, "a", 1)]).as_slice()).unwrap();
    let group = sent.resource_spans.into_iter().next().unwrap();
    let spans = ResourceSpans { resource: None, ..group.clone() }.encode_to_vec();
    let resource = ResourceSpans { scope_spans: Vec::new(), ..group }.encode_to_vec();
    let length = spans.len() + resource.len();
    assert!(length < 128, "its length takes one byte");
    let bytes = [[0x0a, length as u8].as_slice(), &spans, &resource].concat();
    let mut services = Vec::new();
    read_record(&bytes, &mut |span| services.push(span.resource.service_name.to_owned()));
    assert_eq!(services, ["shop"]);
}

#[test]
fn of_a_resource_in_parts_the_last_counts() {
    // Each is one `ResourceSpans`, after its tag and a length of one byte.
    let parts =
        [record(&[("service.name", "a")], vec![span(1, "a", 1)]), record(&[("service.name", "b")], vec![])];
    let group = parts.map(|part| part[2..].to_vec()).concat();
    let mut services = Vec::new();
    read_record(&view::request_of(&group), &mut |span| services.push(span.resource.service_name.to_owned()));
    assert_eq!(services, ["b"]);
}

#[test]
fn the_context_tells_resources_apart() {
    let context = |resource: &[(&str, &str)]| {
        let mut context = 0;
        read_record(&record(resource, vec![span(1, "a", 1)]), &mut |span| context = span.context);
        context
    };
    assert_eq!(context(&[("a", "b")]), context(&[("a", "b")]));
    assert_ne!(context(&[("a", "b")]), context(&[("a", "c")]));
}

proptest! {
    #[test]
    fn a_damaged_record_is_read_without_panic(changes: Vec<(prop::sample::Index, u8)>) {
        let attributes = vec![attribute("a", "b"), attribute("c", 1)];
        let mut bytes = record(&[("service.name", "shop")], vec![Span { attributes, ..span(1, "a", 1) }; 3]);
        for (place, byte) in changes {
            let place = place.index(bytes.len());
            bytes[place] = byte;
        }
        let mut spans = 0;
        let unreadable = read_record(&bytes, &mut |span| {
            spans += 1;
            let _ = (span.duration_nanos(), span.dimension("a"), span.resource.attributes().count());
        });
        prop_assert!(spans + unreadable.spans <= bytes.len() as u64);
    }
}
