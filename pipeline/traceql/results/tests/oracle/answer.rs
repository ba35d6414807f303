//! Expected results of searches for traces.

use vivace_proto::internal::label_value::Value as Wire;
use vivace_proto::internal::{
    FoundRoot, FoundSpan, FoundSpanset, FoundTrace, Label, LabelValue, ServiceStats, TraceSummary,
};
use vivace_traceql_syntax::ast::{Attribute, Kind, Pipeline, Status, Target};

use crate::lookup::service;
use crate::matching_values::{Filters, filters, shown};
use crate::spansets::{SeveralSpansets, pipeline};
use crate::trace::{QueryValue, Span, Trace};

/// A request for traces.
#[derive(Clone, Debug)]
pub(crate) struct TracesRequest<'a> {
    pub(crate) pipeline: &'a Pipeline,
    /// Returned with each span.
    pub(crate) attributes: &'a [Attribute],
    /// Whether spans outside the range are selected, too.
    pub(crate) whole_spansets: bool,
    pub(crate) start: u64,
    pub(crate) end: u64,
    pub(crate) limit: usize,
    pub(crate) spans_max: usize,
}

/// All matching traces, newest first, up to the limit.
pub(crate) fn traces(
    traces: &[Trace],
    request: &TracesRequest<'_>,
) -> Result<Vec<FoundTrace>, SeveralSpansets> {
    let mut found = Vec::new();
    for trace in traces {
        let all = 0..trace.spans.len();
        let in_time = |span: usize| trace.spans[span].ran_during(request.start, request.end);
        let input: Vec<usize> = all.filter(|span| request.whole_spansets || in_time(*span)).collect();
        let sets = pipeline(trace, &input, request.pipeline)?;
        if !sets.iter().any(|set| set.spans.iter().any(|span| in_time(*span))) {
            continue;
        }
        let spansets = sets.iter().map(|set| FoundSpanset {
            matched: set.spans.len() as u32,
            spans: found_spans(trace, &set.spans, request),
            attributes: set.attributes.iter().map(|(name, value)| label(name, value.as_ref())).collect(),
        });
        found.push(FoundTrace {
            trace_id: trace.id.to_vec(),
            spansets: spansets.collect(),
            summary: Some(summary(trace)),
        });
    }
    let start = |trace: &FoundTrace| trace.summary.as_ref().unwrap().start;
    found.sort_by(|a, b| (start(b), &b.trace_id).cmp(&(start(a), &a.trace_id)));
    found.truncate(request.limit);
    Ok(found)
}

fn found_spans(trace: &Trace, spans: &[usize], request: &TracesRequest<'_>) -> Vec<FoundSpan> {
    let left = |span: usize| trace.nested_sets()[span].0 as i32;
    let mut spans = spans.to_vec();
    spans.sort_by_key(|span| (trace.spans[*span].start, left(*span)));
    spans.truncate(request.spans_max);
    let filters = filters(request.pipeline);
    let found = spans.into_iter().map(|number| {
        let span = &trace.spans[number];
        FoundSpan {
            span_id: span.id.to_vec(),
            name: span.name.clone(),
            start: span.start,
            duration: span.duration,
            attributes: labels(trace, number, request.attributes, &filters),
            nested_set_left: left(number),
        }
    });
    found.collect()
}

fn labels(trace: &Trace, span: usize, attributes: &[Attribute], filters: &Filters<'_>) -> Vec<Label> {
    let mut labels: Vec<Label> = Vec::new();
    for attribute in attributes {
        let name = match &attribute.target {
            Target::Scoped(_, key) | Target::Event(key) | Target::Link(key) | Target::Unscoped(key)
                if attribute.is_own() =>
            {
                key
            }
            _ => &attribute.written,
        };
        let Some(value) = shown(trace, span, attribute, filters) else { continue };
        let label = label(name, Some(&value));
        if !labels.contains(&label) {
            labels.push(label);
        }
    }
    labels
}

/// These spans have no status codes of HTTP or gRPC.
fn has_failed(span: &Span) -> bool {
    let has_exception = span.events.iter().any(|event| event.name == "exception");
    span.status == Status::Error
        || (span.status == Status::Unset && span.kind == Kind::Server && has_exception)
}

pub(crate) fn summary(trace: &Trace) -> TraceSummary {
    let mut services: Vec<ServiceStats> = Vec::new();
    for span in &trace.spans {
        let service = service_name(span);
        let errors = u32::from(has_failed(span));
        match services.iter_mut().find(|stats| stats.service == service) {
            Some(stats) => {
                stats.spans += 1;
                stats.errors += errors;
            }
            None => services.push(ServiceStats { service, spans: 1, errors }),
        }
    }
    services.sort_by(|a, b| a.service.cmp(&b.service));

    let root = trace.root().map(found_root);
    let servers = trace.spans.iter().filter(|span| span.kind == Kind::Server && span.parent_id.is_some());
    let server =
        servers.min_by_key(|span| (std::cmp::Reverse(span.duration), span.start, span.id)).map(found_root);
    TraceSummary { start: trace.start(), end: trace.end(), root, server, services, timed: None }
}

fn found_root(span: &Span) -> FoundRoot {
    FoundRoot {
        service: service_name(span),
        name: span.name.clone(),
        start: span.start,
        span_id: span.id.to_vec(),
        duration: Some(span.duration),
        failed: Some(has_failed(span)),
        parent_id: span.parent_id.map(Vec::from).unwrap_or_default(),
    }
}

fn service_name(span: &Span) -> String {
    match service(span) {
        Some(QueryValue::Text(name)) => name,
        _ => String::new(),
    }
}

pub(crate) fn label(name: &str, value: Option<&QueryValue>) -> Label {
    Label { name: name.to_owned(), value: value.map(|value| LabelValue { value: Some(wire(value)) }) }
}

pub(crate) fn wire(value: &QueryValue) -> Wire {
    match value {
        QueryValue::Text(text) | QueryValue::List(text, _) => Wire::Text(text.clone()),
        QueryValue::Int(value) => Wire::Int(*value),
        QueryValue::Float(value) => Wire::Float(*value),
        QueryValue::Bool(value) => Wire::Bool(*value),
        QueryValue::Duration(nanos) => Wire::Duration(*nanos),
        QueryValue::Status(status) => Wire::Status(*status as u32),
        QueryValue::Kind(kind) => Wire::Kind(*kind as u32),
    }
}
