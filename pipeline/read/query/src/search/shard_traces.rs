//! What a search for traces knows of one shard: its first traces, and the summaries that it was asked for.
//! Owns: noting where a limit has cut its results.

use std::collections::{BTreeSet, HashMap};

use vivace_model::reach::Reach;
use vivace_proto::internal::{FoundTrace, FoundTraces, TraceSummary};
use vivace_traceql_evaluation::TraceOrder;
use vivace_traceql_results::TracesMerger;

use super::candidate::{SortKey, TraceKey, id_of};

/// A shard keeps this many traces beyond the limit, as some of the newest may turn out to start earlier.
const SPARE_TRACES: usize = 256;

/// The results of one shard.
pub(super) struct ShardTraces {
    order: TraceOrder,
    /// The number of traces that each of its jobs returns.
    pub(super) job_limit: u32,
    merger: TracesMerger,
    summaries: HashMap<TraceKey, KnownSummary>,
    requested_summaries: BTreeSet<(TraceKey, Reach)>,
    /// A limit has cut the results here: the shard may have more traces, but none that comes before this.
    pub(super) cut_at: Option<SortKey>,
}

/// The merged summaries of the fragments that a shard has of a trace.
struct KnownSummary {
    /// How far fragments were looked for.
    reach: Reach,
    /// Empty if there are no fragments.
    summary: TraceSummary,
}

impl ShardTraces {
    pub(super) fn new(order: TraceOrder, job_limit: u32, spans_max: usize) -> Self {
        let traces_max = (job_limit as usize).saturating_add(SPARE_TRACES);

        Self {
            order,
            job_limit,
            merger: TracesMerger::new(order, traces_max, spans_max),
            summaries: HashMap::new(),
            requested_summaries: BTreeSet::new(),
            cut_at: None,
        }
    }

    /// Its first traces, in order.
    pub(super) fn traces(&self) -> impl Iterator<Item = &FoundTrace> {
        self.merger.best()
    }

    /// The memory of its traces.
    pub(super) fn bytes(&self) -> usize {
        self.merger.bytes()
    }

    /// Adds the traces that a job has found.
    pub(super) fn add_traces(&mut self, found: FoundTraces, are_full_traces: bool) {
        if found.more {
            let last = found.traces.last().map(|last| SortKey::of(self.order, last));
            self.cut_at = self.cut_at.max(last);
        }

        if are_full_traces { self.merger.add_full(found) } else { self.merger.add(found) }
    }

    /// A full merger drops traces, but none that comes before the last one that it has.
    pub(super) fn note_dropped_traces(&mut self) {
        if self.merger.horizon().is_some() {
            let last = self.traces().last().map(|last| SortKey::of(self.order, last));
            self.cut_at = self.cut_at.max(last);
        }
    }

    /// Notes that a summary is requested. False if it was before.
    pub(super) fn note_request(&mut self, id: TraceKey, reach: Reach) -> bool {
        self.requested_summaries.insert((id, reach))
    }

    /// Adds the answer to a request for the summaries of `ids`.
    pub(super) fn add_summaries(&mut self, ids: &[TraceKey], reach: Reach, found: Vec<FoundTrace>) {
        let mut found: HashMap<_, _> =
            found.into_iter().map(|trace| (id_of(&trace), trace.summary)).collect();

        for id in ids {
            if !self.has_summary(id, reach) {
                // A trace without a fragment here gets an empty summary, so that it does not count as missing.
                let summary = found.remove(id).flatten().unwrap_or_default();
                self.summaries.insert(*id, KnownSummary { reach, summary });
            }
        }
    }

    /// Whether the fragments of a trace were looked for at least this far.
    pub(super) fn has_summary(&self, id: &TraceKey, reach: Reach) -> bool {
        self.summaries.get(id).is_some_and(|known| known.reach >= reach)
    }

    /// The summary that the shard has returned for a trace. It is empty if the trace has no fragment here.
    pub(super) fn returned_summary(&self, id: &TraceKey) -> Option<&TraceSummary> {
        self.summaries.get(id).map(|known| &known.summary)
    }

    /// The summary of all fragments of a trace; none if it was not requested, or if there are no fragments.
    pub(super) fn summary(&self, id: &TraceKey) -> Option<&TraceSummary> {
        self.returned_summary(id).filter(|summary| summary.end > 0)
    }
}
