//! Lookups by trace id: the request, and what they find.
//!
//! ```text
//! gather: encoded fragments ─┬─► by_id: all spans at once ─► mask, filter
//!                            └─► excerpts: one fragment at a time ─► outline, events, matches
//! ```

mod by_id;
pub(crate) mod events;
mod excerpts;
pub(crate) mod filter;
mod gather;
mod kept;
mod map_values;
pub(crate) mod mask;
mod matches;
mod outline;

use std::collections::BTreeMap;
use std::ops::Range;

use vivace_model::{Offset, Partition, TraceId, UnixNanos};
use vivace_proto::otlp::trace::{Span, TracesData};

/// A lookup of one trace.
#[derive(Clone, Debug)]
pub struct TraceRequest {
    /// The id of the trace.
    pub trace_id: TraceId,
    /// Blocks of this time range are read first.
    pub range: Option<Range<UnixNanos>>,
    /// Return only the spans that ran during the range.
    pub crop: bool,
    /// Return the spans as they were stored, without the changes that viewers need.
    pub as_stored: bool,
}

impl TraceRequest {
    /// A lookup in blocks of all times.
    pub const fn new(trace_id: TraceId) -> Self {
        Self { trace_id, range: None, crop: false, as_stored: false }
    }

    /// The range that spans have to be in, if only a part of the trace is requested.
    pub(crate) fn cropped(&self) -> Option<Range<UnixNanos>> {
        self.range.clone().filter(|_| self.crop)
    }
}

/// What a lookup has found of a trace.
#[derive(Debug, Default)]
pub struct Trace<T = TracesData> {
    /// Its spans, its outline or its events.
    pub data: T,
    /// The number of spans in `data`.
    pub spans: usize,
    /// Whether any spans were read, also if `data` has nothing of them.
    pub exists: bool,
    /// For each partition: the answer has all records below this offset.
    pub through: BTreeMap<Partition, Offset>,
    /// Blocks whose index or Bloom filters exclude the trace.
    pub blocks_skipped: u64,
}

impl<T> Trace<T> {
    /// The same lookup with other data.
    fn with_data<U>(self, data: U) -> Trace<U> {
        let Self { spans, exists, through, blocks_skipped, .. } = self;
        Trace { data, spans, exists, through, blocks_skipped }
    }
}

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
