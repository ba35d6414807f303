//! Normalises a trace to the subset of OTLP that Jaeger UI accepts from version 3 of the API. The UI validates a trace
//! as a whole, so a single field outside that subset would hide all spans.
//! Does not own: the ids of the spans themselves, which are checked at ingest.

use vivace_model::{SpanId, TraceId};
use vivace_proto::otlp::common::any_value::Value;
use vivace_proto::otlp::common::{AnyValue, KeyValue};
use vivace_proto::otlp::trace::{Span, TracesData};

use super::traces::add_warning;

/// Latest time in Unix nanoseconds, in the year 2255. The UI refuses microseconds that JavaScript cannot count exactly.
const TIME_MAX: u64 = ((1 << 53) - 1) * 1000;

pub(super) fn normalise(trace: &mut TracesData) {
    for group in &mut trace.resource_spans {
        if let Some(resource) = &mut group.resource {
            fill_attributes(&mut resource.attributes);
        }

        for scope_spans in &mut group.scope_spans {
            if let Some(scope) = &mut scope_spans.scope {
                fill_attributes(&mut scope.attributes);
            }
            scope_spans.spans.iter_mut().for_each(normalise_span);
        }
    }
}

fn normalise_span(span: &mut Span) {
    if SpanId::new(&span.parent_span_id).is_err() {
        span.parent_span_id.clear();
    }
    drop_links_without_target(span);
    clamp_times(span);

    // The UI accepts unknown values of enums, but no negative ones.
    span.kind = span.kind.max(0);
    if let Some(status) = &mut span.status {
        status.code = status.code.max(0);
    }

    fill_attributes(&mut span.attributes);
    for event in &mut span.events {
        fill_attributes(&mut event.attributes);
    }
    for link in &mut span.links {
        fill_attributes(&mut link.attributes);
    }
}

/// The UI shows the number of dropped links as a warning.
fn drop_links_without_target(span: &mut Span) {
    let links = span.links.len();
    span.links.retain(|link| TraceId::new(&link.trace_id).is_ok() && SpanId::new(&link.span_id).is_ok());

    let dropped = u32::try_from(links - span.links.len()).unwrap_or(u32::MAX);
    span.dropped_links_count = span.dropped_links_count.saturating_add(dropped);
}

fn clamp_times(span: &mut Span) {
    let of_events = span.events.iter_mut().map(|event| &mut event.time_unix_nano);
    let times = of_events.chain([&mut span.start_time_unix_nano, &mut span.end_time_unix_nano]);

    let mut latest = 0;
    for time in times {
        latest = latest.max(*time);
        *time = TIME_MAX.min(*time);
    }

    if latest > TIME_MAX {
        add_warning(
            span,
            format!("times up to {latest} ns are shown as the latest time that Jaeger UI accepts"),
        );
    }
}

fn fill_attributes(attributes: &mut [KeyValue]) {
    for attribute in attributes {
        fill_value(attribute.value.get_or_insert_default());
    }
}

/// An absent value becomes an empty string, as in Jaeger's own model. Ingest limits the depth of the recursion.
fn fill_value(any: &mut AnyValue) {
    match &mut any.value {
        Some(Value::ArrayValue(array)) => array.values.iter_mut().for_each(fill_value),
        Some(Value::KvlistValue(map)) => fill_attributes(&mut map.values),
        // Only profiles have a table of strings.
        None | Some(Value::StringValueStrindex(_)) => any.value = Some(Value::StringValue(String::new())),
        Some(_) => {}
    }
}
