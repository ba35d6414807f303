mod limits;
mod random;

use bytes::Bytes;
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::{Span, TracesData};
use prost::Message;
use vivace_model::{TraceId, partition_of};
use vivace_testkit::{array_value, attribute, export_request};

use self::random::assert_same_spans;
use super::*;
use crate::wire::put_bytes_header;
use crate::{NESTING_MAX, RejectReason, RejectedSpan, Repaired, SpanError};

const NO_LIMITS: RecordLimits = RecordLimits { record_bytes_max: usize::MAX, output_bytes_max: usize::MAX };

fn one_span() -> Span {
    Span { trace_id: vec![7; 16], span_id: vec![8; 8], name: "one".into(), ..Span::default() }
}

fn split_spans(spans: Vec<Span>, limits: RecordLimits) -> Result<SplitRequest, SplitError> {
    split(Bytes::from(export_request(spans).encode_to_vec()), TenantShard::all(4), limits)
}

#[test]
fn empty_requests_make_no_records() {
    let no_spans = export_request(Vec::new()).encode_to_vec();
    for bytes in [Vec::new(), no_spans] {
        let split = split(Bytes::from(bytes), TenantShard::all(4), NO_LIMITS).unwrap();
        assert_eq!((split.records.len(), split.rejected.count()), (0, 0));
    }
}

#[test]
fn a_request_that_is_one_record_is_not_copied() {
    let request = Bytes::from(export_request(vec![one_span(), one_span()]).encode_to_vec());
    let split = split(request.clone(), TenantShard::all(4), NO_LIMITS).unwrap();
    assert_eq!(split.records.len(), 1);
    assert_eq!(split.records[0].value.as_ptr(), request.as_ptr());
    assert_eq!(split.records[0].spans, 2);
}

/// All spans of the records.
fn recorded(split: &SplitRequest) -> Vec<Span> {
    let records = split.records.iter().map(|record| TracesData::decode(record.value.clone()).unwrap());
    let scopes = records.flat_map(|record| record.resource_spans).flat_map(|resource| resource.scope_spans);
    scopes.flat_map(|scope| scope.spans).collect()
}

/// Splits a request with the given span between two valid ones, and returns the error of the one in the middle.
fn rejection_of(span: &[u8]) -> String {
    let [before, after] = [1, 2].map(|id| Span { trace_id: vec![id; 16], ..one_span() });
    let spans =
        [&before.encode_to_vec()[..], span, &after.encode_to_vec()].map(|span| nest(2, span)).concat();
    let split = split(nest(1, &nest(2, &spans)).into(), TenantShard::all(1), NO_LIMITS).unwrap();
    assert_eq!(recorded(&split), [before, after]);
    assert_eq!(split.rejected.count(), 1);
    split.rejected.named[0].to_string()
}

#[test]
fn an_invalid_id_rejects_only_its_span() {
    let message = |change: fn(&mut Span)| {
        let mut bad = one_span();
        change(&mut bad);
        rejection_of(&bad.encode_to_vec())
    };
    assert_eq!(message(|span| span.trace_id.clear()), "span 1: trace id must be 16 bytes, got 0");
    assert_eq!(message(|span| span.trace_id.fill(0)), "span 1: trace id must not be all zero");
    assert_eq!(message(|span| span.span_id.truncate(7)), "span 1: span id must be 8 bytes, got 7");
    assert_eq!(message(|span| span.span_id.fill(0)), "span 1: span id must not be all zero");
    let parent = message(|span| span.parent_span_id = vec![1; 16]);
    assert_eq!(parent, "span 1: parent span id must be 8 bytes, got 16");
}

#[test]
fn a_root_may_have_a_parent_id_of_zeros() {
    let span = Span { parent_span_id: vec![0; 8], ..one_span() };
    assert_eq!(split_spans(vec![span], NO_LIMITS).unwrap().records.len(), 1);
}

#[test]
fn the_last_of_repeated_ids_counts() {
    let mut message = Vec::new();
    put_bytes_header(&mut message, 1, 3);
    message.extend([1; 3]);
    message.extend(one_span().encode_to_vec());
    let request = nest(1, &nest(2, &nest(2, &message)));
    let split = split(Bytes::from(request), TenantShard::all(64), NO_LIMITS).unwrap();
    assert_eq!(split.records[0].partition, partition_of(&[7; 16], 64));
}

#[test]
fn headers_are_copied_from_any_position() {
    let resource = |key: &str| {
        let attribute = KeyValue { key: key.into(), ..KeyValue::default() };
        nest(1, &Resource { attributes: vec![attribute], ..Resource::default() }.encode_to_vec())
    };
    let spans = |id: u8| nest(2, &nest(2, &Span { trace_id: vec![id; 16], ..one_span() }.encode_to_vec()));
    let unknown = [0x98, 0x06, 0x01]; // field 99, a varint
    let message =
        [&resource("a"), &spans(1)[..], &resource("b"), &unknown, &spans(2), &nest(3, b"url")].concat();
    let request = Bytes::from(nest(1, &message));
    let split = split(request.clone(), TenantShard::all(64), NO_LIMITS).unwrap();
    assert_eq!(split.records.len(), 2, "two partitions");
    let decoded = TracesData::decode(request).unwrap();
    assert_eq!(
        decoded.resource_spans[0].resource.as_ref().unwrap().attributes.len(),
        2,
        "a decoder merges them"
    );
    assert_same_spans(&decoded, &split, 64);
    for record in split.records {
        assert!(record.value.windows(3).any(|bytes| bytes == unknown), "fields of a newer OTLP pass through");
    }
}

#[test]
fn a_span_too_large_for_a_record_is_rejected() {
    let large = Span { trace_id: vec![5; 16], name: "x".repeat(500), ..one_span() };
    let size = export_request(vec![large.clone()]).encoded_len();
    let limits = RecordLimits { record_bytes_max: size - 1, output_bytes_max: usize::MAX };
    let split = split_spans(vec![one_span(), large.clone(), one_span()], limits).unwrap();
    let trace_id = Some(TraceId::from_bytes([5; 16]));
    let error = SpanError::TooLarge { bytes: size, max: size - 1 };
    assert_eq!(split.rejected.named, [RejectedSpan { index: 1, trace_id, error }]);
    assert_eq!(split.rejected.count(), 1);
    assert_eq!(split.rejected.counts[&RejectReason::SpanTooLarge].spans, 1);
    assert_eq!(split.records.iter().map(|record| record.spans).sum::<usize>(), 2);

    let limits = RecordLimits { record_bytes_max: size, ..limits };
    let split = split_spans(vec![one_span(), large, one_span()], limits).unwrap();
    assert_eq!(split.rejected.count(), 0, "exactly the limit fits");
}

#[test]
fn a_large_resource_cannot_blow_up_the_output() {
    let mut request =
        export_request((1..=100).map(|id| Span { trace_id: vec![id; 16], ..one_span() }).collect());
    let attributes = vec![attribute("big", "x".repeat(10_000))];
    request.resource_spans[0].resource = Some(Resource { attributes, ..Resource::default() });
    let request = Bytes::from(request.encode_to_vec());
    let limits = RecordLimits { record_bytes_max: 10_200, output_bytes_max: 50_000 };
    assert_eq!(split(request, TenantShard::all(4), limits), Err(SplitError::OutputTooLarge { max: 50_000 }));
}

#[test]
fn a_malformed_span_rejects_only_itself() {
    let span_field = |field: &[u8]| rejection_of(&[&one_span().encode_to_vec(), field].concat());
    for (field, message) in [
        (&[0x28, 1][..], "malformed OTLP Span: protobuf field 5 has the wrong wire type"), // name as a number
        (&[0x4a, 2, 0x0a, 9], "malformed OTLP KeyValue: protobuf message ends inside a field"),
        (&[0x5a, 2, 0x10, 1], "malformed OTLP Span.Event: protobuf field 2 has the wrong wire type"),
        (&[0x6a, 1, 0xff], "malformed OTLP Span.Link: protobuf message ends inside a field"),
        (&[0x0b], "malformed OTLP Span: protobuf wire type 3 is not supported"),
        (&[0x3a], "malformed OTLP Span: protobuf message ends inside a field"),
    ] {
        assert_eq!(span_field(field), format!("span 1: {message}"));
    }
    let unknown = [&one_span().encode_to_vec()[..], &[0x98, 0x06, 0x01]].concat();
    let split = split(nest(1, &nest(2, &nest(2, &unknown))).into(), TenantShard::all(1), NO_LIMITS).unwrap();
    assert_eq!((split.records.len(), split.rejected.count()), (1, 0), "unknown fields are kept");
}

#[test]
fn a_malformed_resource_or_scope_rejects_its_spans() {
    let good = Span { trace_id: vec![9; 16], ..one_span() };
    let other = export_request(vec![good.clone()]).encode_to_vec();
    let (spans, malformed) = (nest(2, &one_span().encode_to_vec()).repeat(3), nest(1, &[0]));
    let resource = nest(1, &[nest(2, &spans), malformed.clone()].concat());
    let scope = nest(1, &nest(2, &[malformed.clone(), spans].concat()));
    // Without spans it rejects none, but it must not be in a record either.
    let empty = nest(1, &malformed);
    for (request, message, count) in
        [(resource, "Resource", 3), (scope, "InstrumentationScope", 3), (empty, "Resource", 0)]
    {
        let split = split([request, other.clone()].concat().into(), TenantShard::all(1), NO_LIMITS).unwrap();
        assert_eq!(recorded(&split), std::slice::from_ref(&good));
        assert_eq!(split.rejected.count(), count);
        for (index, span) in split.rejected.named.iter().enumerate() {
            let reason =
                format!("span {index}: malformed OTLP {message}: protobuf field number is out of range");
            assert_eq!(span.to_string(), reason);
        }
    }
}

#[test]
fn a_malformed_request_is_refused() {
    let good = export_request(vec![one_span()]).encode_to_vec();
    for (request, message) in [
        (good[..good.len() - 1].to_vec(), "TracesData"),
        (nest(1, &[0x12, 9]), "ResourceSpans"),
        (nest(1, &nest(2, &[0x12, 9])), "ScopeSpans"),
        (nest(1, &nest(2, &[0x10, 9])), "ScopeSpans"),
    ] {
        let refused = split(request.into(), TenantShard::all(1), NO_LIMITS).unwrap_err();
        assert!(refused.to_string().starts_with(&format!("malformed OTLP {message}: ")), "{refused}");
    }
}

#[test]
fn strings_that_are_not_utf8_are_repaired_and_their_spans_kept() {
    // "café" in Latin-1, and a truncated character.
    for (bad, repaired) in [
        (&b"caf\xe9"[..], "caf\u{fffd}"),
        (b"\xf0\x9f\x98", "\u{fffd}"),
        (&[0xff; 200], &"\u{fffd}".repeat(200)),
    ] {
        let attribute = |text: &[u8]| [nest(1, text), nest(2, &nest(5, &nest(1, &nest(1, text))))].concat();
        let span = |text: &[u8]| {
            let event = nest(11, &[nest(2, text), nest(3, &attribute(text))].concat());
            let strings =
                [nest(3, text), nest(5, text), nest(9, &attribute(text)), event, nest(15, &nest(2, text))];
            [one_span().encode_to_vec(), strings.concat()].concat()
        };
        let request = |text: &[u8]| {
            let scope = nest(1, &[nest(1, text), nest(3, &attribute(text))].concat());
            let spans =
                nest(2, &[scope, nest(2, &span(text)), nest(2, &span(b"good")), nest(3, text)].concat());
            nest(1, &[nest(1, &nest(1, &attribute(text))), spans, nest(3, text)].concat())
        };
        let split = split(request(bad).into(), TenantShard::all(4), NO_LIMITS).unwrap();
        assert_eq!(split.rejected.count(), 0);
        assert_eq!(split.records.len(), 1);
        assert_eq!(split.records[0].value, request(repaired.as_bytes()));
        TracesData::decode(split.records[0].value.clone()).expect("a decoder takes it");
        assert_eq!(repair(&request(bad), 0).strings, 15);
        assert_eq!(repair(&request(b"good"), 0), Repaired { request: request(b"good"), strings: 0, cut: 0 });
    }
}

#[test]
fn nesting_is_limited_to_what_decoders_follow() {
    // Each level of arrays is two messages: AnyValue and ArrayValue.
    let nested = |levels: u32| {
        let value = (0..levels).fold(Value::BoolValue(true), |inner, _| array_value([inner]));
        Span { attributes: vec![attribute("deep", value)], ..one_span() }
    };
    let fits = (NESTING_MAX - 2) / 2;
    let split = split_spans(vec![nested(fits)], NO_LIMITS).unwrap();
    TracesData::decode(split.records[0].value.clone()).expect("decoders follow what is accepted");
    let reason = rejection_of(&nested(fits + 1).encode_to_vec());
    assert_eq!(reason, "span 1: attribute values are nested deeper than 64 messages");
}

/// The field of a message.
fn nest(field: u32, message: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    put_bytes_header(&mut out, field, message.len());
    out.extend_from_slice(message);
    out
}
