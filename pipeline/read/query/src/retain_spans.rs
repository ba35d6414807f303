//! Filters the spans of a fragment of a trace in place.

use vivace_proto::otlp::trace::{Span, TracesData};

/// Removes the spans that `keep` rejects, and the scopes and resources that have none left.
pub(crate) fn retain(fragment: &mut TracesData, mut keep: impl FnMut(&mut Span) -> bool) {
    fragment.resource_spans.retain_mut(|resource_spans| {
        resource_spans.scope_spans.retain_mut(|scope_spans| {
            scope_spans.spans.retain_mut(&mut keep);
            !scope_spans.spans.is_empty()
        });
        !resource_spans.scope_spans.is_empty()
    });
}
