//! Keeps the first traces of an order up to a limit, and merges fragments of the same trace.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use hashbrown::HashMap;
use prost::Message;
use vivace_proto::internal::{FoundSpan, FoundSpanset, FoundTrace};
use vivace_traceql_evaluation::TraceOrder;

use super::merge_summary;

/// At most `capacity` traces, ordered by (rank, trace id), with at most `spans_max` spans in each spanset.
#[derive(Debug)]
pub(crate) struct TopTraces {
    ranking: TraceOrder,
    capacity: usize,
    spans_max: usize,
    traces: HashMap<Vec<u8>, FoundTrace, ahash::RandomState>,
    order: BTreeSet<(u64, Vec<u8>)>,
    /// Memory of the traces.
    bytes: usize,
}

/// Bytes for the entries of a trace in the map and in the order.
const TRACE_OVERHEAD: usize = 256;

impl TopTraces {
    pub(crate) fn new(ranking: TraceOrder, capacity: usize, spans_max: usize) -> Self {
        Self { ranking, capacity, spans_max, traces: HashMap::default(), order: BTreeSet::new(), bytes: 0 }
    }

    /// Estimated bytes of memory.
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn contains(&self, trace_id: &[u8]) -> bool {
        self.traces.contains_key(trace_id)
    }

    pub(crate) fn get(&self, trace_id: &[u8]) -> Option<&FoundTrace> {
        self.traces.get(trace_id)
    }

    pub(crate) fn remove(&mut self, trace_id: &[u8]) {
        let Some(trace) = self.traces.remove(trace_id) else { return };
        self.bytes -= bytes_of(&trace);
        self.order.remove(&(self.ranking.rank_of(&trace), trace.trace_id));
    }

    /// The start of a trace by its fragments so far.
    pub(crate) fn start_of(&self, trace_id: &[u8]) -> Option<u64> {
        Some(self.traces.get(trace_id)?.summary.as_ref()?.start)
    }

    /// (rank, trace id), from the top.
    pub(crate) fn keys(&self) -> impl Iterator<Item = (u64, &[u8])> {
        self.order.iter().rev().map(|(rank, id)| (*rank, id.as_slice()))
    }

    /// Rank and id of the n-th from the top, counted from 1.
    pub(crate) fn key_of(&self, nth: usize) -> Option<(u64, &[u8])> {
        self.keys().nth(nth.checked_sub(1)?)
    }

    pub(crate) fn sorted(&self) -> impl Iterator<Item = &FoundTrace> {
        self.order.iter().rev().map(|(_, id)| &self.traces[id])
    }

    pub(crate) fn into_sorted(mut self, limit: usize) -> Vec<FoundTrace> {
        let top = self.order.iter().rev().take(limit);
        top.filter_map(|(_, id)| self.traces.remove(id)).collect()
    }

    /// Adds a trace, or merges a fragment of a known one. Returns whether a trace was dropped.
    pub(crate) fn insert(&mut self, trace: FoundTrace) -> bool {
        if let Some(known) = self.traces.get_mut(&trace.trace_id) {
            self.order.remove(&(self.ranking.rank_of(known), trace.trace_id.clone()));
            self.bytes -= bytes_of(known);
            merge_trace(known, trace, self.spans_max);
            self.bytes += bytes_of(known);
            self.order.insert((self.ranking.rank_of(known), known.trace_id.clone()));
            return false;
        }
        self.bytes += bytes_of(&trace);
        self.order.insert((self.ranking.rank_of(&trace), trace.trace_id.clone()));
        self.traces.insert(trace.trace_id.clone(), trace);
        if self.order.len() <= self.capacity {
            return false;
        }
        if let Some((_, id)) = self.order.pop_first()
            && let Some(left_out) = self.traces.remove(&id)
        {
            self.bytes -= bytes_of(&left_out);
        }
        true
    }
}

/// A decoded message takes about twice its encoded size.
fn bytes_of(trace: &FoundTrace) -> usize {
    TRACE_OVERHEAD + 2 * trace.encoded_len()
}

fn merge_trace(known: &mut FoundTrace, fragment: FoundTrace, spans_max: usize) {
    match (&mut known.summary, fragment.summary) {
        (Some(known), Some(more)) => merge_summary(known, more),
        (known, more) => *known = known.take().or(more),
    }
    for spanset in fragment.spansets {
        match known.spansets.iter_mut().find(|known| known.attributes == spanset.attributes) {
            Some(known) => merge_spanset(known, spanset, spans_max),
            None => known.spansets.push(spanset),
        }
    }
}

fn merge_spanset(known: &mut FoundSpanset, more: FoundSpanset, spans_max: usize) {
    known.matched = known.matched.saturating_add(more.matched);
    // Each span is in the results of one job only, so spans that look the same are different ones.
    known.spans.extend(more.spans);
    // The order is total, so the same spans stay, whichever came first.
    known.spans.sort_by(|a, b| output_order(a).cmp(&output_order(b)).then_with(|| rest(a, b)));
    known.spans.truncate(spans_max);
}

/// By start; ancestors come before descendants that start at the same time.
fn output_order(span: &FoundSpan) -> (u64, i32, &[u8], &str) {
    (span.start, span.nested_set_left, &span.span_id, &span.name)
}

fn rest(a: &FoundSpan, b: &FoundSpan) -> Ordering {
    a.duration.cmp(&b.duration).then_with(|| a.encode_to_vec().cmp(&b.encode_to_vec()))
}
