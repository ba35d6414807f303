//! The traces that the tests ask about: of a shop, its database, and a worker; some with errors.

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::{InstrumentationScope, KeyValue};
use opentelemetry_proto::tonic::resource::v1::Resource;
use opentelemetry_proto::tonic::trace::v1::span::{Event, SpanKind};
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, ScopeSpans, Span, Status};
use vivace_testkit::attribute;

pub(crate) const TRACES: u64 = 30;
pub(crate) const SPANS_PER_TRACE: u64 = 4;
const SECOND: u64 = 1_000_000_000;
const MILLISECOND: u64 = 1_000_000;

/// All traces; the newest, number 1, began some seconds before `now`, in Unix nanoseconds.
pub(crate) fn requests(now: u64) -> Vec<ExportTraceServiceRequest> {
    (1..=TRACES).map(|number| trace(number, start(now, number))).collect()
}

pub(crate) const fn start(now: u64, number: u64) -> u64 {
    now - 5 * SECOND - number * 10 * SECOND
}

/// Traces with a failing span.
pub(crate) const fn fails(number: u64) -> bool {
    number.is_multiple_of(3)
}

pub(crate) fn trace_id(number: u64) -> Vec<u8> {
    let mut id = vec![0xab; 16];
    id[8..].copy_from_slice(&number.to_be_bytes());
    id
}

fn trace(number: u64, start: u64) -> ExportTraceServiceRequest {
    let span = |index: u64, name: &str, kind: SpanKind, attributes: Vec<KeyValue>| Span {
        trace_id: trace_id(number),
        span_id: (number << 8 | index).to_be_bytes().to_vec(),
        parent_span_id: if index == 1 { vec![] } else { (number << 8 | (index - 1)).to_be_bytes().to_vec() },
        name: name.into(),
        kind: kind.into(),
        start_time_unix_nano: start + index * MILLISECOND,
        end_time_unix_nano: start + (200 - index) * MILLISECOND,
        attributes,
        status: Some(Status::default()),
        ..Span::default()
    };
    let code = if fails(number) { 500 } else { 200 };
    let root = span(
        1,
        "GET /cart",
        SpanKind::Server,
        vec![
            attribute("http.status_code", code),
            attribute("http.route", "/cart"),
            attribute("odd key/1", "odd"),
        ],
    );
    let call = span(2, "SELECT", SpanKind::Client, vec![attribute("db.system.name", "postgresql")]);
    let mut query =
        span(3, "query", SpanKind::Server, vec![attribute("foo", "bar"), attribute("footag", 1234)]);
    if fails(number) {
        query.status = Some(Status { code: 2, message: "no such table".into() });
        query.events = vec![Event {
            time_unix_nano: query.start_time_unix_nano + 1,
            name: "exception".into(),
            attributes: vec![
                attribute("exception.message", "m"),
                attribute("exception.type", "t"),
                attribute("exception.stacktrace", "at line 1"),
            ],
            ..Event::default()
        }];
    }
    let work = span(4, "work", SpanKind::Consumer, vec![]);
    ExportTraceServiceRequest {
        resource_spans: vec![
            of("shop", vec![root, call]),
            of("database", vec![query]),
            of("worker", vec![work]),
        ],
    }
}

fn of(service: &str, spans: Vec<Span>) -> ResourceSpans {
    let attributes = vec![attribute("service.name", service), attribute("cluster", "test")];
    let scope = InstrumentationScope { name: "tests".into(), version: "1".into(), ..Default::default() };
    ResourceSpans {
        resource: Some(Resource { attributes, ..Resource::default() }),
        scope_spans: vec![ScopeSpans { scope: Some(scope), spans, ..ScopeSpans::default() }],
        ..ResourceSpans::default()
    }
}
