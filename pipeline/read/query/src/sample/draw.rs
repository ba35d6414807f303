//! Finds the traces from which a sample is taken: in all row groups of a range if they are few, or else in some.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use vivace_model::{Partition, UnixNanos};
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{DrawKind, DrawnTrace};
use vivace_traceql_syntax::ast::{Body, Pipeline, Query};

use super::{Coverage, partitions};
use crate::jobs::runner::{JobRunner, RunnerEvent};
use crate::plan::SearchQuery;
use crate::plan::scope::{Portion, ROW_GROUP_ROWS};
use crate::query_result::Reply;
use crate::search::NO_TRACE_LIMIT;
use crate::{Caller, Engine, MemoryPermit, ParsedQuery, QueryError, QueryResult, compute};

/// A small sample is drawn from this many row groups nevertheless, so that it covers the range.
const ROW_GROUPS_MIN: f64 = 12.0;
const FEW_ROW_GROUPS_MIN: f64 = 3.0;

/// The traces that a sample stands for.
#[derive(Clone)]
pub(super) struct Population {
    pub(super) caller: Caller,
    pub(super) spans: Pipeline,
    pub(super) range: Range<UnixNanos>,
    pub(super) coverage: Coverage,
}

/// Weighted traces without their spans.
#[derive(Default)]
pub(super) struct Drawn {
    /// Each trace is here once.
    pub(super) traces: Vec<DrawnTrace>,
    /// Where each was found.
    pub(super) partitions: BTreeMap<[u8; 16], Partition>,
    /// Below 1 if only some row groups were read.
    pub(super) time_share: f64,
}

/// The results of one job.
struct JobResults {
    shard: usize,
    found: Vec<Found>,
    permit: MemoryPermit,
}

impl Population {
    pub(super) fn new(
        caller: Caller,
        query: &ParsedQuery,
        range: Range<UnixNanos>,
    ) -> Result<Self, QueryError> {
        match &query.ast().body {
            Body::Spans(spans) => Ok(Self { caller, spans: spans.clone(), range, coverage: Coverage::Even }),
            Body::Metrics(_) => Err(QueryError::Invalid("traces cannot be chosen by a metrics query".into())),
        }
    }

    /// The search that draws them, with the caller's mask.
    pub(super) async fn search(&self) -> Result<SearchQuery, QueryError> {
        let Self { caller, spans, range, .. } = self.clone();

        compute(move || {
            let query = Query { body: Body::Spans(spans), hints: Vec::new() };
            let restricted = caller.restrict(query.into())?;
            SearchQuery::new(&caller, &restricted, Some(range), Kind::Draw(DrawKind {}))
        })
        .await
    }
}

impl Drawn {
    pub(super) const fn skips_row_groups(&self) -> bool {
        self.time_share < 1.0
    }

    /// Adds traces, and joins the fragments of each.
    pub(super) fn add(&mut self, found: impl IntoIterator<Item = (Partition, DrawnTrace)>) {
        for (partition, trace) in found {
            self.partitions.insert(trace.id(), partition);
            self.traces.push(trace);
        }

        // Of the fragments of a trace, the one with the longest matching span comes first, and takes in the others.
        self.traces.sort_unstable_by_key(|trace| {
            (trace.id_high, trace.id_low, Reverse(trace.duration), trace.start, trace.operation)
        });
        self.traces.dedup_by(|fragment, longest| {
            let is_same_trace = fragment.id() == longest.id();
            if is_same_trace {
                join_fragment(longest, fragment);
            }
            is_same_trace
        });
    }
}

fn join_fragment(trace: &mut DrawnTrace, fragment: &DrawnTrace) {
    trace.weight = trace.weight.min(fragment.weight);
    trace.failed |= fragment.failed;
    trace.spans = trace.spans.saturating_add(fragment.spans);
    trace.matches = trace.matches.saturating_add(fragment.matches);
}

/// None if an attempt was given up, or its results are too large.
pub(super) fn unless_refused<T>(result: Result<T, QueryError>) -> Result<Option<T>, QueryError> {
    match result {
        Err(QueryError::GivenUp | QueryError::TooLarge(_)) => Ok(None),
        result => result.map(Some),
    }
}

impl Engine {
    /// Draws from about this many spans of blocks, and from the recent data of their partitions.
    pub(super) fn draw<'a>(&'a self, population: &'a Population, spans_max: f64) -> Reply<'a, Drawn> {
        Box::pin(async move {
            // All row groups are tried first, even in a long range: an index may leave few of them.
            let portion = Portion::Attempt { spans_max, needs_counts: false, tier: None };
            let search = SearchQuery { portion, ..population.search().await? };
            if let Some(results) = unless_refused(self.all_results(&search).await)? {
                return compute(move || drawn_traces(results, &BTreeMap::new(), 1.0)).await;
            }

            let spans = self.spans_in_blocks(&search).await?;
            let spans_in_range = spans.values().sum::<f64>().max(1.0);
            let row_groups_min =
                if population.coverage == Coverage::Even { ROW_GROUPS_MIN } else { FEW_ROW_GROUPS_MIN };
            let row_groups = (spans_max / ROW_GROUP_ROWS as f64).max(row_groups_min);

            // Tenants have different shards, so with several, no partition stands for another.
            let has_one_tenant = population.caller.tenants().len() == 1;
            let spans_min = if has_one_tenant { row_groups * ROW_GROUP_ROWS as f64 } else { f64::INFINITY };
            let weights = partitions::choose(&spans, spans_min);

            let stride = spans_in_range / row_groups;
            let strides = weights.iter().map(|(partition, weight)| (*partition, stride / weight)).collect();
            let search = search.for_sample(Portion::RowGroupPer(Arc::new(strides)));
            let results = self.all_results(&search).await?;

            // The share stays below 1, which would claim that all row groups were read.
            let time_share = (spans_max / spans_in_range).min(1.0_f64.next_down());
            compute(move || drawn_traces(results, &weights, time_share)).await
        })
    }

    /// The results of all jobs of a search, in the order of their shards.
    pub(super) fn all_results<'a>(&'a self, search: &'a SearchQuery) -> Reply<'a, Vec<(Partition, Found)>> {
        Box::pin(async move {
            let mut runner = JobRunner::new(self, search, NO_TRACE_LIMIT).await?;

            let mut jobs = Vec::new();
            while let Some(event) = runner.next(|_| true).await? {
                match event {
                    RunnerEvent::JobDone { shard, found, permit, .. } => {
                        jobs.push(JobResults { shard, found, permit })
                    }
                    RunnerEvent::ShardReset { shard } => jobs.retain(|job| job.shard != shard),
                }
            }
            jobs.sort_by_key(|job| job.shard);

            let mut answer = runner.answer(Vec::new());
            for job in jobs {
                let partition = runner.partition_of(job.shard);
                answer.value.extend(job.found.into_iter().map(|found| (partition, found)));
                answer.memory.merge(job.permit);
            }
            Ok(answer)
        })
    }
}

/// Joins the results of the jobs of a draw. A partition without a weight stands for itself.
fn drawn_traces(
    results: QueryResult<Vec<(Partition, Found)>>,
    weights: &BTreeMap<Partition, f64>,
    time_share: f64,
) -> Result<QueryResult<Drawn>, QueryError> {
    let mut answer = QueryResult::new(Drawn { time_share, ..Drawn::default() });

    let mut fragments = Vec::new();
    for (partition, result) in answer.absorb(results) {
        let Found::Drawn(found) = result else { return Err(QueryError::unexpected_answer()) };
        let weight = weights.get(&partition).copied().unwrap_or(1.0);
        for trace in found.traces {
            fragments.push((partition, DrawnTrace { weight: trace.weight * weight, ..trace }));
        }
    }

    answer.value.add(fragments);
    Ok(answer)
}
