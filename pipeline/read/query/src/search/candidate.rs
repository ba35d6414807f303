//! A trace that may be in the answer of a search.
//! Owns: its position among the others, which changes as further fragments become known.

use vivace_model::UnixNanos;
use vivace_model::reach::{Extent, Reach};
use vivace_proto::internal::{FoundTrace, TraceSummary};
use vivace_traceql_evaluation::TraceOrder;

use super::searched_since::FoundTime;

/// The bytes of a trace id.
pub(super) type TraceKey = [u8; 16];

/// A trace that may be in the answer.
#[derive(Clone, Debug)]
pub(super) struct Candidate {
    /// The shards that have matching spans.
    pub(super) shards: Vec<usize>,
    pub(super) sort_key: SortKey,
    /// The first start and the last end of the known spans. They give the rank.
    start: u64,
    end: u64,
    /// When the known spans ran, and whether the root is among them.
    pub(super) extent: Extent,
    /// How far its other spans have to be looked for, judging by the known ones.
    pub(super) reach: Reach,
    /// Whether the summaries of all its fragments are known.
    pub(super) has_all_summaries: bool,
}

/// Orders traces by rank, then by id. The greatest comes first in the answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SortKey {
    /// The start of the trace, or its duration in a search for the slowest.
    pub(super) rank: u64,
    pub(super) id: TraceKey,
}

impl Candidate {
    pub(super) fn new(order: TraceOrder, shard: usize, trace: &FoundTrace) -> Self {
        let summary = trace.summary.as_ref();
        let (start, end) = summary.map_or((0, 0), |summary| order.times_of(summary));
        let no_extent = Extent::new(UnixNanos(0), UnixNanos(0), false);

        Self {
            shards: vec![shard],
            sort_key: SortKey::of(order, trace),
            start,
            end,
            extent: summary.map_or(no_extent, extent_of),
            reach: Reach::Near,
            has_all_summaries: false,
        }
    }

    pub(super) const fn id(&self) -> TraceKey {
        self.sort_key.id
    }

    pub(super) const fn time(&self) -> FoundTime {
        FoundTime { start: self.start, end: self.end, is_whole: self.has_all_summaries }
    }

    /// Whether it ranks above every trace that unfinished jobs may find. `unread_rank` is none without such jobs.
    pub(super) fn outranks(&self, unread_rank: Option<u64>) -> bool {
        unread_rank.is_none_or(|unread_rank| self.sort_key.rank > unread_rank)
    }

    /// Merges the same trace of another shard.
    pub(super) fn merge(&mut self, order: TraceOrder, other: Self) {
        self.shards.extend(other.shards);
        self.widen(order, other.start, other.end, other.extent);
    }

    /// Adds the times of further fragments.
    pub(super) fn add_summary(&mut self, order: TraceOrder, summary: &TraceSummary) {
        let (start, end) = order.times_of(summary);
        self.widen(order, start, end, extent_of(summary));
    }

    fn widen(&mut self, order: TraceOrder, start: u64, end: u64, extent: Extent) {
        self.start = self.start.min(start);
        self.end = self.end.max(end);
        self.sort_key.rank = order.rank(self.start, self.end);
        self.extent = self.extent.merged(extent);
    }
}

impl SortKey {
    pub(super) fn of(order: TraceOrder, trace: &FoundTrace) -> Self {
        Self { rank: order.rank_of(trace), id: id_of(trace) }
    }
}

pub(super) fn id_of(trace: &FoundTrace) -> TraceKey {
    trace.trace_id[..].try_into().unwrap_or_default()
}

fn extent_of(summary: &TraceSummary) -> Extent {
    Extent::new(UnixNanos(summary.start), UnixNanos(summary.end), summary.root.is_some())
}
