//! Hides the spans of a trace that a caller may not see.
//! Guarantee: of hidden spans, only ids, times and the name of the service remain, and no number depends on the rest.
//! They have a resource, a scope and a status like all other spans: clients read these without a check.

use vivace_model::{TraceId, WorkBudget};
use vivace_proto::otlp::common::{AnyValue, InstrumentationScope, KeyValue, any_value};
use vivace_proto::otlp::resource::Resource;
use vivace_proto::otlp::trace::{ResourceSpans, ScopeSpans, Span, Status, TracesData};
use vivace_traceql_evaluation::VisibleSpans;

use super::filter::{Hierarchy, TraceFilter};
use crate::QueryError;

/// The attribute that remains of a resource.
const SERVICE_KEY: &str = "service.name";

/// The trace with hidden spans stripped. Takes some microseconds per span.
pub(super) fn mask(
    trace: TracesData,
    id: &TraceId,
    visible: &VisibleSpans,
    budget: &WorkBudget,
) -> Result<TracesData, QueryError> {
    let (mut masked, hidden) = filter_of(visible, budget)?.split(trace, id)?;
    masked.resource_spans.extend(hidden.resource_spans.into_iter().map(stripped));
    Ok(masked)
}

/// The filter that visible spans match.
pub(super) fn filter_of(visible: &VisibleSpans, budget: &WorkBudget) -> Result<TraceFilter, QueryError> {
    TraceFilter::new(&visible.to_query(), Hierarchy::default(), budget)
}

/// What remains of hidden spans.
pub(crate) fn stripped(hidden: ResourceSpans) -> ResourceSpans {
    let spans = hidden.scope_spans.into_iter().flat_map(|scope| scope.spans).map(stripped_span).collect();
    let scope_spans =
        ScopeSpans { scope: Some(InstrumentationScope::default()), spans, ..ScopeSpans::default() };

    ResourceSpans {
        resource: Some(stripped_resource(hidden.resource.unwrap_or_default())),
        scope_spans: vec![scope_spans],
        ..ResourceSpans::default()
    }
}

fn stripped_resource(resource: Resource) -> Resource {
    let mut attributes = Vec::new();
    for attribute in resource.attributes {
        if attribute.key == SERVICE_KEY {
            attributes.push(attribute);
        }
    }

    // Grafana drops the spans of a resource without attributes, and their children would have no parents.
    if attributes.is_empty() {
        let value = AnyValue { value: Some(any_value::Value::StringValue(String::new())) };
        attributes.push(KeyValue { key: SERVICE_KEY.to_owned(), value: Some(value), ..KeyValue::default() });
    }

    Resource { attributes, ..Resource::default() }
}

fn stripped_span(span: Span) -> Span {
    Span {
        trace_id: span.trace_id,
        span_id: span.span_id,
        parent_span_id: span.parent_span_id,
        start_time_unix_nano: span.start_time_unix_nano,
        end_time_unix_nano: span.end_time_unix_nano,
        status: Some(Status::default()),
        ..Span::default()
    }
}
