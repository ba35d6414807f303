//! The request of a lookup by trace id.

use std::ops::Range;

use vivace_model::{TraceId, UnixNanos};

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
