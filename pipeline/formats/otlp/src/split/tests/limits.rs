//! Limits of single spans and traces, and what is counted of a request.

use std::collections::HashMap;

use opentelemetry_proto::tonic::trace::v1::span::Event;
use proptest::prelude::*;
use vivace_model::LongAttributes;
use vivace_testkit::{attribute, export_request};

use super::random::{limits, request};
use super::*;
use crate::{Dimension, SpanLimits, Usage, repair_and_cut};

/// Plans a request as the distributor does.
fn plan(request: &impl Message, limits: SpanLimits) -> SplitPlan {
    let request = Bytes::from(request.encode_to_vec());
    let plan = |request| SplitPlan::new(request, TenantShard::all(4), NO_LIMITS, limits, None);
    match plan(request.clone()) {
        Err(SplitError::Text { growth }) => {
            let cut_at = match limits.long_attributes {
                LongAttributes::Cut => limits.attribute_bytes_max,
                LongAttributes::Refuse => usize::MAX,
            };
            plan(repair_and_cut(&request, growth, cut_at).request.into()).unwrap()
        }
        planned => planned.unwrap(),
    }
}

#[test]
fn long_attributes_are_cut_wherever_they_are() {
    let (long, ascii) = ("é".repeat(200), "x".repeat(110));
    let request = |long: &str, ascii: &str| {
        let attributes = vec![attribute("a", long), attribute(long, "b"), attribute("c", ascii)];
        let events = vec![Event { attributes: attributes.clone(), ..Event::default() }];
        let name = "é".repeat(200);
        let mut request =
            export_request(vec![Span { name, attributes: attributes.clone(), events, ..one_span() }]);
        request.resource_spans[0].resource = Some(Resource { attributes, ..Resource::default() });
        request
    };
    let limits = SpanLimits { attribute_bytes_max: 100, ..SpanLimits::default() };
    let split = plan(&request(&long, &ascii), limits).into_records();
    let expected = request(&format!("{}…", "é".repeat(48)), &format!("{}…", "x".repeat(97)));
    assert_eq!(split.records[0].value, expected.encode_to_vec());
    assert_eq!(split.rejected.count(), 0);
}

#[test]
fn long_attributes_can_be_refused_with_their_spans() {
    let refuse = LongAttributes::Refuse;
    let limits = SpanLimits { attribute_bytes_max: 100, long_attributes: refuse, ..SpanLimits::default() };
    let with = |length| Span { attributes: vec![attribute("a", "x".repeat(length))], ..one_span() };
    let split = plan(&export_request(vec![with(100), with(101), with(500)]), limits).into_records();
    assert_eq!(recorded(&split), [with(100)]);
    assert_eq!(split.rejected.counts[&RejectReason::AttributeTooLong].spans, 2);
    assert_eq!(
        split.rejected.named[0].to_string(),
        "span 1: the key or value of an attribute has 101 bytes, more than 100"
    );
}

#[test]
fn a_span_may_be_as_large_as_its_limit() {
    let (small, large) = (one_span(), Span { name: "larger".into(), ..one_span() });
    let span_bytes_max = small.encoded_len();
    let limits = SpanLimits { span_bytes_max, ..SpanLimits::default() };
    let split = plan(&export_request(vec![small.clone(), large.clone()]), limits).into_records();
    assert_eq!(recorded(&split), [small]);
    let error = SpanError::SpanTooLarge { bytes: large.encoded_len(), max: span_bytes_max };
    assert_eq!(split.rejected.named, [RejectedSpan { index: 1, trace_id: None, error }]);
}

#[test]
fn a_large_span_gets_a_record_of_its_own_but_a_large_resource_does_not() {
    let with = |length| Span { attributes: vec![attribute("a", "x".repeat(length))], ..one_span() };
    let split = |request: &ExportTraceServiceRequest| {
        let records = RecordLimits { record_bytes_max: 1000, ..NO_LIMITS };
        let limits = SpanLimits { own_record_bytes_max: 5000, ..SpanLimits::default() };
        let plan = SplitPlan::new(request.encode_to_vec().into(), TenantShard::all(1), records, limits, None);
        plan.unwrap().into_records()
    };
    let mixed = split(&export_request([1, 2, 4000, 3, 5000, 4].map(with).into()));
    assert_eq!(recorded(&mixed), [1, 2, 4000, 3, 4].map(with));
    assert_eq!(mixed.records.iter().map(|record| record.spans).collect::<Vec<_>>(), [2, 1, 2]);
    assert!(matches!(
        mixed.rejected.named[..],
        [RejectedSpan { error: SpanError::TooLarge { max: 5000, .. }, .. }]
    ));
    let mut request = export_request(vec![one_span()]);
    request.resource_spans[0].resource.get_or_insert_default().attributes = with(2000).attributes;
    assert_eq!(split(&request).rejected.count(), 1);
}

#[test]
fn a_trace_that_may_not_grow_loses_only_its_own_spans() {
    let spans: Vec<_> = [1, 2, 1, 3].map(|id| Span { trace_id: vec![id; 16], ..one_span() }).into();
    let full = TraceId::from_bytes([1; 16]);
    let mut grow = |trace_id: TraceId, bytes: usize| {
        assert_eq!(bytes, 2 + one_span().encoded_len());
        if trace_id == full { Err(SpanError::TraceTooLarge { max: 7 }) } else { Ok(()) }
    };
    let request = export_request(spans.clone()).encode_to_vec().into();
    let shard = TenantShard::all(1);
    let plan = SplitPlan::new(request, shard, NO_LIMITS, SpanLimits::default(), Some(&mut grow)).unwrap();
    let split = plan.into_records();
    assert_eq!(recorded(&split), [spans[1].clone(), spans[3].clone()]);
    assert_eq!(split.rejected.counts[&RejectReason::TraceTooLarge].spans, 2);
    let reason = format!("span 0 of trace {full}: its trace has more than 7 bytes");
    assert_eq!(split.rejected.named[0].to_string(), reason);
}

#[test]
fn a_request_has_a_limited_number_of_combinations() {
    let teams = ["a", "b", "c", "a", "d", "b"];
    let spans = teams.map(|team| Span { attributes: vec![attribute("team", team)], ..one_span() });
    let plan = plan(&export_request(spans.into()), SpanLimits::default());
    let usage = plan.accepted_by(&["span.team".parse().unwrap()], 2);
    let spans = |values: &[Option<String>]| usage[values].spans;
    assert_eq!([spans(&[Some("a".into())]), spans(&[Some("b".into())]), spans(&[])], [2, 2, 2]);
    assert_eq!(usage.values().map(|usage| usage.bytes).sum::<u64>(), plan.accepted().bytes);
}

/// The value of the first attribute with an empty key, which random requests have often.
fn unnamed(attributes: &[KeyValue]) -> Option<String> {
    let attribute = attributes.iter().find(|attribute| attribute.key.is_empty())?;
    match attribute.value.as_ref()?.value.as_ref()? {
        Value::StringValue(text) => Some(text.clone()),
        Value::BoolValue(value) => Some(value.to_string()),
        Value::IntValue(value) => Some(value.to_string()),
        Value::DoubleValue(value) => Some(value.to_string()),
        _ => {
            let message = attribute.value.as_ref()?.encode_to_vec();
            let text = crate::value::AnyValue::parse(&message).unwrap().text().unwrap()?;
            Some(text[..text.floor_char_boundary(256)].to_owned())
        }
    }
}

/// The spans of a request by the values of three dimensions: of the resource, of the span, of either.
fn counted(request: &TracesData, rejected: &[usize]) -> HashMap<Vec<Option<String>>, u64> {
    let mut counts = HashMap::new();
    let mut index = 0;
    for resource in &request.resource_spans {
        let of_resource = resource.resource.as_ref().and_then(|resource| unnamed(&resource.attributes));
        for span in resource.scope_spans.iter().flat_map(|scope| &scope.spans) {
            let of_span = unnamed(&span.attributes);
            let either = of_span.clone().or_else(|| of_resource.clone());
            if !rejected.contains(&index) {
                *counts.entry(vec![of_resource.clone(), of_span, either]).or_default() += 1;
            }
            index += 1;
        }
    }
    counts
}

proptest! {
    #[test]
    fn whatever_was_cut_can_be_split(request in request(), attribute_bytes_max in 0_usize..12) {
        let spans: usize = request.resource_spans.iter()
            .flat_map(|resource| &resource.scope_spans).map(|scope| scope.spans.len()).sum();
        let limits = SpanLimits { attribute_bytes_max, ..SpanLimits::default() };
        prop_assert_eq!(plan(&request, limits).accepted().spans, spans as u64);
    }

    #[test]
    fn usage_by_attributes_adds_up(request in request(), partitions in 1_u32..9, limits in limits()) {
        let bytes = Bytes::from(request.encode_to_vec());
        let shard = TenantShard::all(partitions);
        let plan = SplitPlan::new(bytes.clone(), shard, limits, SpanLimits::default(), None).unwrap();
        let dimensions = ["resource.", "span.", ""].map(|name| name.parse::<Dimension>().unwrap());
        let usage = plan.accepted_by(&dimensions, usize::MAX);
        let (accepted, rejected) = (plan.accepted(), plan.rejected().total());
        prop_assert_eq!(accepted.bytes + rejected.bytes, bytes.len() as u64);

        let named: Vec<_> = plan.rejected().named.iter().map(|span| span.index).collect();
        let spans: HashMap<_, _> = usage.iter().map(|(values, usage)| (values.clone(), usage.spans)).collect();
        prop_assert_eq!(spans, counted(&request, &named));
        if accepted.spans > 0 {
            let mut total = Usage::default();
            usage.values().for_each(|usage| total += *usage);
            prop_assert_eq!(total, accepted);
        }
        let split = plan.into_records();
        let recorded: usize = split.records.iter().map(|record| record.spans).sum();
        prop_assert_eq!(recorded as u64, accepted.spans);
    }
}
