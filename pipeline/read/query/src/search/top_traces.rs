//! The first traces of all shards of a search.
//! Owns: which traces are final, which summaries they still need, and which shard has returned too few.
//!
//! A trace may be in several partitions and tenants (`locations`); it is one result nevertheless.

use std::cmp::Reverse;
use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap, HashSet};

use vivace_model::UnixNanos;
use vivace_model::reach::{Extent, Reach, ReachRule};
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{FoundRoot, FoundTrace, FoundTraces};
use vivace_traceql_evaluation::TraceOrder;
use vivace_traceql_results::{TracesMerger, merge_summary};

use super::candidate::{Candidate, SortKey, TraceKey, id_of};
use super::locations::TraceLocations;
use super::searched_since::FoundTime;
use super::shard_traces::ShardTraces;
use crate::QueryError;
use crate::jobs::runner::{JobRunner, Purpose};
use crate::request::TracesQuery;

/// The limit of a shard with too few traces grows by this factor when it is searched again.
const LIMIT_GROWTH: u32 = 4;
/// How often the limit grows, from at least `RESTARTS_LIMIT_MIN` traces. Beyond that, jobs leave out traces for other
/// reasons than the limit.
const RESTARTS_MAX: u32 = 4;
const RESTARTS_LIMIT_MIN: usize = 1024;

/// The first traces of all shards.
pub(super) struct TopTraces {
    order: TraceOrder,
    full_traces: bool,
    masked: bool,
    limit: usize,
    spans_max: usize,
    rule: ReachRule,
    locations: TraceLocations,
    shards: Vec<ShardTraces>,
    /// The first candidates of all shards, in order, `limit` at most.
    candidates: Vec<Candidate>,
    /// Whether results were added since `candidates` was updated.
    stale: bool,
    /// The traces that a progress report has had as final.
    reported: HashSet<TraceKey>,
}

impl TopTraces {
    /// `job_limit` is the number of traces that each job returns at first.
    pub(super) fn new(
        query: &TracesQuery,
        runner: &JobRunner<'_>,
        locations: TraceLocations,
        job_limit: u32,
    ) -> Self {
        let spans_max = query.spans_max as usize;
        let shards = (0..runner.shards()).map(|_| ShardTraces::new(query.order, job_limit, spans_max));

        Self {
            order: query.order,
            full_traces: query.search.full_traces,
            masked: query.search.caller.is_masked(),
            limit: query.limit as usize,
            spans_max,
            rule: runner.rule(),
            locations,
            shards: shards.collect(),
            candidates: Vec::new(),
            stale: false,
            reported: HashSet::new(),
        }
    }

    /// The memory of the found traces.
    pub(super) fn bytes(&self) -> usize {
        self.shards.iter().map(ShardTraces::bytes).sum()
    }

    pub(super) fn job_limit(&self, shard: usize) -> u32 {
        self.shards[shard].job_limit
    }

    pub(super) const fn is_stale(&self) -> bool {
        self.stale
    }

    /// The last of `limit` candidates: traces after it are not in the answer. None while there are fewer.
    pub(super) fn floor(&self) -> Option<SortKey> {
        if self.candidates.len() != self.limit {
            return None;
        }
        self.candidates.last().map(|last| last.sort_key)
    }

    pub(super) fn has_all_summaries(&self) -> bool {
        self.candidates.iter().all(|candidate| candidate.has_all_summaries)
    }

    /// Adds the results of a job. They count from the next [`Self::update`] on.
    pub(super) fn add(
        &mut self,
        shard: usize,
        purpose: &Purpose,
        results: Vec<Found>,
    ) -> Result<(), QueryError> {
        self.stale = true;
        let shard = &mut self.shards[shard];

        let mut summaries = Vec::new();
        for result in results {
            let Found::Traces(found) = result else {
                return Err(QueryError::unexpected_answer());
            };
            match purpose {
                Purpose::Find => shard.add_traces(found, self.full_traces),
                Purpose::Summaries(..) => summaries.extend(found.traces),
            }
        }

        if let Purpose::Summaries(ids, reach) = purpose {
            shard.add_summaries(ids, *reach, summaries);
        }
        Ok(())
    }

    /// Forgets the results of a shard that is searched again.
    pub(super) fn reset_shard(&mut self, shard: usize, job_limit: u32) {
        self.shards[shard] = ShardTraces::new(self.order, job_limit, self.spans_max);
        self.update();
    }

    /// Recomputes the first candidates.
    pub(super) fn update(&mut self) {
        for shard in &mut self.shards {
            shard.note_dropped_traces();
        }

        // The vector is reused, as this may run after every job.
        let mut candidates = std::mem::take(&mut self.candidates);
        candidates.clear();
        self.collect_candidates(&mut candidates);
        for candidate in &mut candidates {
            self.apply_summaries(candidate);
        }

        candidates.sort_by_key(|candidate| Reverse(candidate.sort_key));
        candidates.truncate(self.limit);
        self.candidates = candidates;
        self.stale = false;
    }

    /// Adds one candidate for each trace, however many shards have it.
    fn collect_candidates(&self, candidates: &mut Vec<Candidate>) {
        let mut positions: HashMap<TraceKey, usize> = HashMap::new();

        for (number, shard) in self.shards.iter().enumerate() {
            for trace in shard.traces() {
                let candidate = Candidate::new(self.order, number, trace);
                match positions.entry(candidate.id()) {
                    Entry::Vacant(position) => {
                        position.insert(candidates.len());
                        candidates.push(candidate);
                    }
                    Entry::Occupied(position) => candidates[*position.get()].merge(self.order, candidate),
                }
            }
        }
    }

    /// Adds the times of fragments that did not match, and decides how far others have to be looked for.
    fn apply_summaries(&self, candidate: &mut Candidate) {
        let id = candidate.id();
        for shard in self.locations.shards_of(&id, &candidate.shards) {
            if let Some(summary) = self.shards[shard].summary(&id) {
                candidate.add_summary(self.order, summary);
            }
        }

        // Most roots that a fragment lacks are nearby, so the reach grows only once the nearby fragments are known.
        if self.shards_without_summary(candidate).is_empty() {
            candidate.reach = self.rule.of(candidate.extent);
            candidate.has_all_summaries =
                candidate.reach == Reach::Near || self.shards_without_summary(candidate).is_empty();
        }
    }

    /// The shards whose summary of the trace is missing, or does not reach far enough.
    fn shards_without_summary(&self, candidate: &Candidate) -> Vec<usize> {
        let id = candidate.id();
        let lacks_summary = |shard: &usize| {
            let has_returned_full_trace = self.full_traces && candidate.shards.contains(shard);
            !has_returned_full_trace && !self.shards[*shard].has_summary(&id, candidate.reach)
        };

        self.locations.shards_of(&id, &candidate.shards).into_iter().filter(lacks_summary).collect()
    }

    /// Requests the missing summaries of the candidates that rank above `unread_rank`; without it, of all.
    pub(super) fn request_summaries(&mut self, runner: &mut JobRunner<'_>, unread_rank: Option<u64>) {
        // The requests are sorted, so that simulations repeat.
        let mut requests: BTreeMap<(usize, Reach), Vec<(TraceKey, Extent)>> = BTreeMap::new();

        for candidate in &self.candidates {
            if candidate.has_all_summaries || !candidate.outranks(unread_rank) {
                continue;
            }

            for shard in self.shards_without_summary(candidate) {
                // A shard cannot be queried while its state is refreshed; a later call requests it.
                let is_planned = runner.planner(shard).is_some();
                if is_planned && self.shards[shard].note_request(candidate.id(), candidate.reach) {
                    let traces = requests.entry((shard, candidate.reach)).or_default();
                    traces.push((candidate.id(), candidate.extent));
                }
            }
        }

        for ((shard, reach), traces) in requests {
            if let Some(planner) = runner.planner(shard) {
                let work = planner.summaries(&traces, reach);
                runner.add_summaries(shard, work);
            }
        }
    }

    /// A shard whose results were cut above the floor, and the limit with which to search it again.
    pub(super) fn truncated_shard(&self) -> Option<(usize, u32)> {
        let floor = self.floor();
        let base_limit = u32::try_from(self.limit.max(RESTARTS_LIMIT_MIN)).unwrap_or(u32::MAX);
        let job_limit_max = base_limit.saturating_mul(LIMIT_GROWTH.pow(RESTARTS_MAX));

        for (number, shard) in self.shards.iter().enumerate() {
            let Some(cut_at) = shard.cut_at else { continue };

            let is_cut_above_floor = floor.is_none_or(|floor| cut_at > floor);
            if is_cut_above_floor && shard.job_limit < job_limit_max {
                return Some((number, shard.job_limit.saturating_mul(LIMIT_GROWTH)));
            }
        }
        None
    }

    /// The traces that became final since the last call. `unread_rank` is the greatest that jobs may still find.
    pub(super) fn take_final(&mut self, unread_rank: Option<u64>) -> Vec<FoundTrace> {
        let highest_cut = self.shards.iter().filter_map(|shard| shard.cut_at).max();

        // A candidate that is not final may still move down, but that does not change those after it.
        let mut newly_final = Vec::new();
        for candidate in &self.candidates {
            let is_above_cuts = highest_cut.is_none_or(|cut| candidate.sort_key >= cut);
            let is_final = candidate.has_all_summaries && is_above_cuts && candidate.outranks(unread_rank);
            if is_final && self.reported.insert(candidate.id()) {
                newly_final.push(candidate.clone());
            }
        }

        self.traces_of(&newly_final)
    }

    /// When the candidates ran.
    pub(super) fn times(&self) -> Vec<FoundTime> {
        self.candidates.iter().map(Candidate::time).collect()
    }

    /// Drops the candidates that ended before a time.
    pub(super) fn keep_since(&mut self, since: UnixNanos) {
        self.candidates.retain(|candidate| candidate.time().end >= since.0);
    }

    /// The traces of all candidates, final or not.
    pub(super) fn all_traces(&self) -> Vec<FoundTrace> {
        self.traces_of(&self.candidates)
    }

    fn traces_of(&self, candidates: &[Candidate]) -> Vec<FoundTrace> {
        let positions: HashMap<TraceKey, usize> =
            candidates.iter().enumerate().map(|(position, candidate)| (candidate.id(), position)).collect();

        let mut fragments: Vec<Vec<FoundTrace>> = vec![Vec::new(); candidates.len()];
        for shard in &self.shards {
            for trace in shard.traces() {
                let id = id_of(trace);
                let Some(&position) = positions.get(&id) else { continue };

                // A requested summary also covers the shard's fragments that did not match.
                let summary = shard.summary(&id).or(trace.summary.as_ref()).cloned();
                fragments[position].push(FoundTrace { summary, ..trace.clone() });
            }
        }

        let with_fragments = candidates.iter().zip(fragments);
        with_fragments.map(|(candidate, fragments)| self.trace_of(candidate, fragments)).collect()
    }

    /// Merges the fragments that match, and adds the summaries of the shards in which nothing matches.
    fn trace_of(&self, candidate: &Candidate, fragments: Vec<FoundTrace>) -> FoundTrace {
        let id = candidate.id();
        let mut trace = self.merge_fragments(fragments);

        for shard in self.locations.shards_of(&id, &candidate.shards) {
            if !candidate.shards.contains(&shard)
                && let Some(summary) = self.shards[shard].returned_summary(&id)
            {
                merge_summary(trace.summary.get_or_insert_default(), summary.clone());
            }
        }

        if self.masked {
            mask_summary(&mut trace);
        }
        trace
    }

    fn merge_fragments(&self, mut fragments: Vec<FoundTrace>) -> FoundTrace {
        if fragments.len() == 1 {
            return fragments.pop().unwrap_or_default();
        }

        let mut merger = TracesMerger::new(self.order, 1, self.spans_max);
        merger.add(FoundTraces { traces: fragments, more: false });
        merger.finish().pop().unwrap_or_default()
    }
}

/// Removes what the summary reveals of hidden spans, beside their times and services:
/// - the numbers of errors;
/// - the name and the status of the root, and all of the longest server, unless they are among the returned spans.
fn mask_summary(trace: &mut FoundTrace) {
    let Some(summary) = &mut trace.summary else { return };

    for service in &mut summary.services {
        service.errors = 0;
    }

    let is_returned = |found: &FoundRoot| {
        let mut returned_spans = trace.spansets.iter().flat_map(|spanset| &spanset.spans);
        returned_spans.any(|span| span.span_id == found.span_id && span.name == found.name)
    };
    if let Some(root) = summary.root.as_mut().filter(|root| !is_returned(root)) {
        root.name.clear();
        root.failed = None;
    }
    summary.server.take_if(|server| !is_returned(server));
}
