//! Merges the results of several jobs.
//! Owns: when two results are the same trace, span or tag, how they are combined, and what is dropped beyond a limit.
//! Guarantee: the result does not depend on the order of jobs.
//! Does not own: series (`finish`).

mod summary;
mod tags;
mod top_rows;
mod top_traces;

pub use summary::{merge_summary, stand_in_for_root};
pub use tags::TagsMerger;
pub(crate) use tags::{TAG_SCOPES, TagSets};
pub(crate) use top_rows::{Rank, rank_of};
pub use top_rows::{SpanRow, TopRows};
pub(crate) use top_traces::TopTraces;

use vivace_proto::internal::{FoundTrace, FoundTraces};
use vivace_traceql_evaluation::TraceOrder;

/// Spare traces beyond the limit; at least this many. A later fragment may show that a trace started earlier than its
/// first fragment did. Then a spare trace may take its place.
const SPARE_TRACES_MIN: usize = 256;

/// The newest or slowest traces of several jobs.
#[derive(Debug)]
pub struct TracesMerger {
    limit: usize,
    traces: TopTraces,
}

impl TracesMerger {
    /// An empty merger for at most `limit` traces with `spans_max` spans in each spanset.
    #[must_use]
    pub fn new(order: TraceOrder, limit: usize, spans_max: usize) -> Self {
        let kept = limit.saturating_add(limit.max(SPARE_TRACES_MIN));
        Self { limit, traces: TopTraces::new(order, kept, spans_max) }
    }

    /// Adds the results of a job.
    pub fn add(&mut self, found: FoundTraces) {
        for trace in found.traces {
            self.traces.insert(trace);
        }
    }

    /// Adds the results of a job that returns full traces. Several jobs may find the same trace, and one of them may
    /// have missed its distant spans. So the version with most spans stays.
    pub fn add_full(&mut self, found: FoundTraces) {
        for trace in found.traces {
            if self.traces.get(&trace.trace_id).is_some_and(|known| span_count(known) >= span_count(&trace)) {
                continue;
            }
            self.traces.remove(&trace.trace_id);
            self.traces.insert(trace);
        }
    }

    /// Estimated bytes of memory.
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.traces.bytes()
    }

    /// The rank of the last trace, once there are as many as requested. No trace of a lower rank is added.
    #[must_use]
    pub fn horizon(&self) -> Option<u64> {
        self.traces.key_of(self.limit).map(|(rank, _)| rank)
    }

    /// The traces so far, in order.
    pub fn best(&self) -> impl Iterator<Item = &FoundTrace> {
        self.traces.sorted().take(self.limit)
    }

    /// The traces, in order.
    #[must_use]
    pub fn finish(self) -> Vec<FoundTrace> {
        self.traces.into_sorted(self.limit)
    }
}

fn span_count(trace: &FoundTrace) -> u64 {
    let services = trace.summary.iter().flat_map(|summary| &summary.services);
    services.map(|service| u64::from(service.spans)).sum()
}

#[cfg(test)]
mod tests;
