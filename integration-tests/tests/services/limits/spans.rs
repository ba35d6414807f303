//! Requests that need far more memory than their size suggests.

use std::ops::Range;

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::trace::v1::Span;
use opentelemetry_proto::tonic::trace::v1::span::Event;
use vivace_integration_tests::SHOP_SECONDS;
use vivace_testkit::{attribute, of_resource};

/// Resource attribute with a large text, which all spans of the resource share.
pub(crate) const FAT: &str = "fat";
/// Span attribute with a different value in each span.
pub(crate) const MANY: &str = "many.values";

/// The id of a trace whose spans have very many events.
pub(crate) const EVENTFUL_TRACE: u128 = 0xe7e7;

const SECOND: u64 = 1_000_000_000;
/// The time range of these spans. It is within that of the sample shop, so that queries for the shop's spans find them,
/// too.
pub(crate) const OWN_SECONDS: Range<u64> = SHOP_SECONDS.start + 1_000..SHOP_SECONDS.start + 1_600;
const SPANS_PER_TRACE: usize = 10;

/// One trace whose resource is nearly as large as a record of the log may be.
pub(crate) fn fat_request() -> ExportTraceServiceRequest {
    let id: [u8; 16] = rand::random();
    let spans = (0..2_600).map(|index| span(id, index, 0, Vec::new())).collect();
    request(vec![attribute(FAT, "R".repeat(890_000))], spans)
}

/// A request with an 18 KB resource, as some agents send.
pub(crate) fn fat_service(count: usize) -> ExportTraceServiceRequest {
    request(vec![attribute(FAT, "S".repeat(18_000))], spans(count, |_| (0, Vec::new())))
}

/// Spans with `count` distinct values, numbered from `first` on.
pub(crate) fn many_values(first: usize, count: usize) -> ExportTraceServiceRequest {
    let each = |index| {
        let number = first + index;
        (
            number as u64 % (OWN_SECONDS.end - OWN_SECONDS.start),
            vec![attribute(MANY, format!("value-{number}"))],
        )
    };
    request(Vec::new(), spans(count, each))
}

/// Traces of one span, which are spread over the time range by their numbers from `first` on, of `total`.
pub(crate) fn small_traces(first: usize, count: usize, total: usize) -> ExportTraceServiceRequest {
    let second = |number: usize| number as u64 * (OWN_SECONDS.end - OWN_SECONDS.start) / total as u64;
    let spans = (first..first + count).map(|number| span(rand::random(), 0, second(number), Vec::new()));
    request(Vec::new(), spans.collect())
}

/// A span of [`EVENTFUL_TRACE`]. Its events take 1 MB, and 32 MB once they are decoded.
pub(crate) fn many_events(index: usize) -> ExportTraceServiceRequest {
    let events = vec![Event::default(); 500_000];
    request(Vec::new(), vec![Span { events, ..span(EVENTFUL_TRACE.to_be_bytes(), index, 0, Vec::new()) }])
}

/// Spans in traces of ten. `each` returns the second in which a span starts, and its attributes.
fn spans(count: usize, each: impl Fn(usize) -> (u64, Vec<KeyValue>)) -> Vec<Span> {
    let mut id: [u8; 16] = rand::random();
    let spans = (0..count).map(|index| {
        if index.is_multiple_of(SPANS_PER_TRACE) {
            id = rand::random();
        }
        let (second, attributes) = each(index);
        span(id, index, second, attributes)
    });
    spans.collect()
}

fn span(trace: [u8; 16], index: usize, second: u64, attributes: Vec<KeyValue>) -> Span {
    let start = (OWN_SECONDS.start + second) * SECOND;
    Span {
        trace_id: trace.to_vec(),
        span_id: (index as u64 + 1).to_be_bytes().to_vec(),
        name: "op".into(),
        start_time_unix_nano: start,
        end_time_unix_nano: start + 1_000,
        attributes,
        ..Span::default()
    }
}

fn request(mut attributes: Vec<KeyValue>, spans: Vec<Span>) -> ExportTraceServiceRequest {
    attributes.push(attribute("service.name", "heavyweight"));
    ExportTraceServiceRequest { resource_spans: vec![of_resource(attributes, spans)] }
}
