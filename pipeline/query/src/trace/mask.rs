//! Hides the spans of a trace that a caller may not see.
//! Guarantee: of hidden spans, only ids, times and the name of the service remain, and no number depends on the rest.
//! They have a resource, a scope and a status like all other spans: clients read these without a check.

use vivace_model::{TraceId, WorkBudget};
use vivace_proto::otlp::common::{AnyValue, InstrumentationScope, KeyValue, any_value};
use vivace_proto::otlp::resource::Resource;
use vivace_proto::otlp::trace::{ResourceSpans, ScopeSpans, Span, Status, TracesData};
use vivace_traceql::VisibleSpans;

use super::filter::{Hierarchy, TraceFilter};
use crate::QueryError;

/// The attribute that remains of a resource.
const SERVICE: &str = "service.name";

/// The trace with hidden spans stripped. Takes some microseconds per span.
pub(super) fn mask(
    trace: TracesData,
    id: &TraceId,
    visible: &VisibleSpans,
    budget: &WorkBudget,
) -> Result<TracesData, QueryError> {
    let (mut seen, hidden) = filter_of(visible, budget)?.split(trace, id)?;
    seen.resource_spans.extend(hidden.resource_spans.into_iter().map(stripped));
    Ok(seen)
}

/// The filter that visible spans match.
pub(super) fn filter_of(visible: &VisibleSpans, budget: &WorkBudget) -> Result<TraceFilter, QueryError> {
    TraceFilter::new(&visible.to_query(), Hierarchy::default(), budget)
}

/// What remains of hidden spans.
pub(crate) fn stripped(spans: ResourceSpans) -> ResourceSpans {
    let attributes = spans.resource.into_iter().flat_map(|resource| resource.attributes);
    let mut attributes: Vec<_> = attributes.filter(|attribute| attribute.key == SERVICE).collect();
    if attributes.is_empty() {
        // Grafana drops the spans of a resource without attributes, and their children would have no parents.
        let value = AnyValue { value: Some(any_value::Value::StringValue(String::new())) };
        attributes.push(KeyValue { key: SERVICE.to_owned(), value: Some(value), ..KeyValue::default() });
    }
    let spans = spans.scope_spans.into_iter().flat_map(|scope| scope.spans).map(|span| Span {
        trace_id: span.trace_id,
        span_id: span.span_id,
        parent_span_id: span.parent_span_id,
        start_time_unix_nano: span.start_time_unix_nano,
        end_time_unix_nano: span.end_time_unix_nano,
        status: Some(Status::default()),
        ..Span::default()
    });
    let scope = Some(InstrumentationScope::default());
    ResourceSpans {
        resource: Some(Resource { attributes, ..Resource::default() }),
        scope_spans: vec![ScopeSpans { scope, spans: spans.collect(), ..ScopeSpans::default() }],
        ..ResourceSpans::default()
    }
}
