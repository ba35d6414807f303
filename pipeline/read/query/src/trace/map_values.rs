//! Gives each entry of a map a value, if only an empty one: clients read values without checking that they exist.
//! Attributes themselves always have one, but maps are stored as they were sent.

use vivace_proto::otlp::common::any_value::Value;
use vivace_proto::otlp::common::{AnyValue, KeyValue};
use vivace_proto::otlp::trace::{Span, TracesData};

/// Completes the maps in all attributes of a trace.
pub(super) fn complete(trace: &mut TracesData) {
    for resource_spans in &mut trace.resource_spans {
        if let Some(resource) = &mut resource_spans.resource {
            complete_entries(&mut resource.attributes);
        }

        for scope_spans in &mut resource_spans.scope_spans {
            if let Some(scope) = &mut scope_spans.scope {
                complete_entries(&mut scope.attributes);
            }
            for span in &mut scope_spans.spans {
                complete_span(span);
            }
        }
    }
}

fn complete_span(span: &mut Span) {
    complete_entries(&mut span.attributes);

    for event in &mut span.events {
        complete_entries(&mut event.attributes);
    }
    for link in &mut span.links {
        complete_entries(&mut link.attributes);
    }
}

fn complete_entries(entries: &mut [KeyValue]) {
    for entry in entries {
        complete_value(entry.value.get_or_insert_default());
    }
}

/// The decoder has limited the depth of values, so the recursion is bounded.
fn complete_value(value: &mut AnyValue) {
    match &mut value.value {
        Some(Value::ArrayValue(list)) => list.values.iter_mut().for_each(complete_value),
        Some(Value::KvlistValue(map)) => complete_entries(&mut map.values),
        _ => {}
    }
}
