//! Lookups by trace id: what they find.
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

use vivace_model::{Offset, Partition};
use vivace_proto::otlp::trace::TracesData;

use crate::TraceRequest;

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
