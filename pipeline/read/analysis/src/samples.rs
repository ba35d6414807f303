//! The shape of a sampled trace, with the waits of all its messages.

use vivace_query::{Sample, SampledTrace};
use vivace_trace::outline::{Outline, OutlineBuilder, WaitRows};

/// The outline of a trace. Its sources are the visible spans, then the hidden ones.
pub(crate) fn outline(sample: &Sample, trace: &SampledTrace) -> Outline {
    let mut builder = OutlineBuilder::default();
    builder.add_spans(&trace.spans.resource_spans, false);
    builder.add_spans(&trace.hidden.resource_spans, true);
    builder.sent = sample.sent.get(&trace.id).cloned().unwrap_or_default();

    Outline::new(builder, usize::MAX, WaitRows::All)
}
