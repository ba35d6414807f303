//! Gives each entry of a map a value, be it empty: clients read values without checking that they exist. Attributes
//! themselves always have one, but maps are stored as they were sent.

use vivace_proto::otlp::common::any_value::Value;
use vivace_proto::otlp::common::{AnyValue, KeyValue};
use vivace_proto::otlp::trace::TracesData;

/// Completes the maps in all attributes of a trace.
pub(super) fn complete(trace: &mut TracesData) {
    for group in &mut trace.resource_spans {
        group.resource.iter_mut().for_each(|resource| entries(&mut resource.attributes));
        for scope in &mut group.scope_spans {
            scope.scope.iter_mut().for_each(|scope| entries(&mut scope.attributes));
            for span in &mut scope.spans {
                entries(&mut span.attributes);
                span.events.iter_mut().for_each(|event| entries(&mut event.attributes));
                span.links.iter_mut().for_each(|link| entries(&mut link.attributes));
            }
        }
    }
}

fn entries(entries: &mut [KeyValue]) {
    for entry in entries {
        nested(entry.value.get_or_insert_default());
    }
}

/// The decoder has limited the depth.
fn nested(value: &mut AnyValue) {
    match &mut value.value {
        Some(Value::ArrayValue(list)) => list.values.iter_mut().for_each(nested),
        Some(Value::KvlistValue(map)) => entries(&mut map.values),
        _ => {}
    }
}
