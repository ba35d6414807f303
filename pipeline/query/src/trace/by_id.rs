//! Finds one trace: queries each partition that may have it, and assembles the fragments.
//! Owns: the limits of one trace.
//! Does not own: planning a partition again when its View was too old (`replan`), the format of the answer.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use futures::future::{BoxFuture, try_join_all};
use prost::Message;
use tokio::sync::Semaphore;
use vivace_ledger::{PartitionState, View};
use vivace_model::scan::ran_during;
use vivace_model::{Offset, Partition, Sharding, SpanId, UnixNanos, WorkBudget};
use vivace_otlp::decoded;
use vivace_proto::internal::trace_job::Source;
use vivace_proto::internal::{JobMetrics, TraceJob};
use vivace_proto::otlp::trace::TracesData;
use vivace_spans::{Combined, Excerpt, TraceCombiner};

use super::filter::{Hierarchy, TraceFilter, columns_bytes};
use super::mask::mask;
use super::{Trace, TraceRequest, retain};
use crate::answer::Reply;
use crate::jobs::trace_planner::TraceQuery;
use crate::memory_budget::MemoryBudget;
use crate::queriers::{JobFailure, TraceJobAnswer};
use crate::view::PlannedPartition;
use crate::{
    Answer, Caller, Config, DamagedFile, Engine, ParsedQuery, QueryError, Totals, compute, compute_over,
};

impl Engine {
    /// All spans of a trace; none if there is no such trace.
    pub fn trace<'a>(&'a self, caller: &'a Caller, request: &'a TraceRequest) -> Reply<'a, Trace> {
        self.assembled(caller, request, Excerpt::Full)
    }

    /// All spans of two traces, as one query. Both are fetched before either is decoded, because a querier in this
    /// process needs memory that the first would take.
    pub fn trace_pair<'a>(
        &'a self,
        caller: &'a Caller,
        requests: &'a [TraceRequest; 2],
    ) -> BoxFuture<'a, Result<[Answer<Trace>; 2], QueryError>> {
        let [first, second] = requests;
        self.as_one_query(caller, &first.trace_id.to_string(), move |caller| async move {
            let budget = &self.dispatcher.budget;
            let of_first = self.gather(&caller, first, Excerpt::Full).await?;
            let of_second = self.gather(&caller, second, Excerpt::Full).await?;

            let first = self.decode(&caller, first, Excerpt::Full, of_first).await;
            let first = first.map_err(|error| budget.error_beside(error, &of_second.memory))?;
            let second = self.decode(&caller, second, Excerpt::Full, of_second).await;
            let second = second.map_err(|error| budget.error_beside(error, &first.memory))?;
            Ok([first, second])
        })
    }

    /// The spans of a trace that have this id.
    pub fn span<'a>(&'a self, caller: &'a Caller, request: &'a TraceRequest, id: SpanId) -> Reply<'a, Trace> {
        self.assembled(caller, request, Excerpt::Span(id))
    }

    /// The spans of a trace that match a single filter, with some of their relatives.
    pub fn filtered_trace<'a>(
        &'a self,
        caller: &'a Caller,
        request: &'a TraceRequest,
        filter: ParsedQuery,
        hierarchy: Hierarchy,
    ) -> Reply<'a, Trace> {
        self.as_one_query(caller, &request.trace_id.to_string(), move |caller| async move {
            let (budget, id) = (WorkBudget::new(self.config.query_timeout), request.trace_id);
            let (_waits, of_filter) = (budget.cancel_on_drop(), budget.clone());
            let filter = compute(move || TraceFilter::new(filter.ast(), hierarchy, &of_filter)).await?;
            let mut found = self.trace(&caller, request).await?;
            let memory = self.dispatcher.budget.clone();

            let apply = move || {
                let (_meter, before) = (budget.meter(), found.value.spans);
                found.value.spans = rewrite(&mut found, &memory, |trace| filter.apply(trace, &id))?;
                if let left_out @ 1.. = before.saturating_sub(found.value.spans) {
                    let message = format!("{left_out} spans that the filter does not match are left out");
                    found.warnings.truncated.get_or_insert(message);
                }
                Ok(found)
            };
            compute(apply).await
        })
    }

    fn assembled<'a>(
        &'a self,
        caller: &'a Caller,
        request: &'a TraceRequest,
        excerpt: Excerpt,
    ) -> Reply<'a, Trace> {
        self.as_one_query(caller, &request.trace_id.to_string(), move |caller| async move {
            let found = self.gather(&caller, request, excerpt).await?;
            self.decode(&caller, request, excerpt, found).await
        })
    }

    /// Makes the trace that the caller may see of its fragments.
    async fn decode(
        &self,
        caller: &Caller,
        request: &TraceRequest,
        excerpt: Excerpt,
        mut found: Answer<Trace<Vec<Bytes>>>,
    ) -> Result<Answer<Trace>, QueryError> {
        let parts = std::mem::take(&mut found.value.data);
        let (range, spans_max) = (request.cropped(), self.config.trace_spans_max);
        let bytes: usize = parts.iter().map(Bytes::len).sum();
        let of_parts = decoded_bytes(&parts).await?;
        let growth = decoding_growth(&parts, &of_parts);
        self.dispatcher.budget.reserve_memory(&mut found.memory, growth)?;

        let work = move || assemble(parts, range.as_ref(), excerpt, spans_max);
        let Combined { traces_data: data, spans, truncated, .. } = compute_over(bytes, work).await?;
        if truncated {
            found.warnings.truncated.get_or_insert_with(|| too_many_spans(spans_max));
        }
        found.memory.shrink_to(of_parts.iter().sum());
        let mut found = found.map(|trace| Trace { spans, ..trace.with(data) });

        let Some(visible) = caller.mask.clone() else { return Ok(found) };
        let budget = WorkBudget::new(self.config.query_timeout);
        let _waits = budget.cancel_on_drop();
        let memory = self.dispatcher.budget.clone();
        let id = request.trace_id;

        compute(move || {
            rewrite(&mut found, &memory, |trace| Ok((mask(trace, &id, &visible, &budget)?, ())))?;
            Ok(found)
        })
        .await
    }

    /// The encoded fragments of a trace in all tenants of the caller. They are not masked yet.
    pub(super) fn gather<'a>(
        &'a self,
        caller: &'a Caller,
        request: &'a TraceRequest,
        excerpt: Excerpt,
    ) -> Reply<'a, Trace<Vec<Bytes>>> {
        Box::pin(async move {
            let view = self.views.current()?;
            if *request.trace_id.as_bytes() == [0; 16] {
                // In OTLP this id means "none": no span has it.
                return Ok(Answer::default());
            }
            let query = |tenant| TraceQuery { tenant, request: request.clone(), excerpt };
            let queries: Vec<_> = caller.tenants.iter().cloned().map(query).collect();
            let jobs = Semaphore::new(self.jobs_max());
            let (likely, others): (Vec<_>, Vec<_>) = queries
                .iter()
                .flat_map(|query| {
                    let expected = self.expected(query, &view);
                    let states = view.partitions().iter();
                    states.map(move |state| (expected.contains(&state.partition()), query, state.clone()))
                })
                .partition(|(expected, ..)| *expected);
            let run = |partitions: Vec<(bool, _, PartitionState)>| {
                let partitions = partitions.into_iter();
                try_join_all(partitions.map(|(_, query, state)| self.query_partition(query, state, &jobs)))
            };
            let mut answers = run(likely).await?;
            // Another distributor may have used a sharding that is not known here yet. So if the trace is not found,
            // all other partitions are queried, too.
            if answers.iter().flat_map(|answer| &answer.answers).all(|answer| answer.metrics.spans == 0) {
                answers.extend(run(others).await?);
            }
            let mut found = self.within_limit(answers);
            if found.warnings.truncated.is_none() {
                let remote = self.remote_spans(caller, request, excerpt, &found.value.data).await;
                if let Some(part) = remote.value {
                    self.dispatcher.budget.reserve(&mut found.memory, part.len(), 1)?;
                    found.value.exists = true;
                    found.value.data.push(part);
                }
                found.warnings.merge(remote.warnings);
            }
            if caller.is_masked() {
                found.totals = found.totals.without_contents();
            }
            Ok(found)
        })
    }

    /// The partitions that the trace hashes to.
    fn expected(&self, query: &TraceQuery, view: &View) -> BTreeSet<Partition> {
        let all = || view.partitions().iter().map(PartitionState::partition).collect();
        if !self.config.partition_pruning {
            return all();
        }
        let shardings = self.views.shardings(view, &query.tenant);
        if shardings.contains(&Sharding::UNKNOWN) { all() } else { query.partitions(&shardings) }
    }

    /// Runs the jobs of one partition, with one state of its ledger.
    async fn query_partition(
        &self,
        query: &TraceQuery,
        state: PartitionState,
        jobs: &Semaphore,
    ) -> Result<PartitionAnswer, QueryError> {
        let partition = state.partition();
        if let Some(error) = self.views.refused(partition) {
            let damaged = vec![self.damage.exclude_partition(partition, error)?];
            return Ok(PartitionAnswer { partition, answers: Vec::new(), damaged });
        }
        // Most partitions have no block that may have the trace, and need no catalog.
        let blocks = query.blocks(&state, self.config.partition_pruning);
        let lookback = blocks.map(|block| block.start_min).min().map(|oldest| self.now().since(oldest));
        let mut planned = match lookback {
            Some(_) => self.catalogs.planned(state, std::slice::from_ref(&query.tenant), lookback).await,
            None => PlannedPartition::new(state),
        };
        loop {
            let (views, metrics) = (&self.views, &self.dispatcher.metrics);
            planned = match self.run_jobs(query, &planned, jobs).await {
                Ok(answers) => return Ok(PartitionAnswer { partition, answers, damaged: planned.damaged }),
                Err(JobFailure::Query(error)) => return Err(error),
                Err(JobFailure::Stale(message)) => planned.replan(views, metrics, message).await?,
                Err(JobFailure::Block(block)) => {
                    planned.without_block(views, metrics, &self.damage, block).await?
                }
            };
        }
    }

    async fn run_jobs(
        &self,
        query: &TraceQuery,
        planned: &PlannedPartition,
        jobs: &Semaphore,
    ) -> Result<Vec<TraceJobAnswer>, JobFailure> {
        let Config { partition_pruning, job_blocks_max, trace_bytes_max, .. } = self.config;
        let sources = query.jobs(planned, partition_pruning, job_blocks_max);
        let run = |source: Source| async move {
            let _permit = jobs.acquire().await.map_err(|_| JobFailure::Query(QueryError::Stopped))?;
            let job = TraceJob {
                tenant: query.tenant.as_str().to_owned(),
                trace_id: query.request.trace_id.as_bytes().to_vec(),
                bytes_max: trace_bytes_max.0,
                source: Some(source),
                excerpt: query.excerpt.to_message(),
            };
            self.dispatcher.run(&job).await
        };
        try_join_all(sources.into_iter().map(run)).await
    }

    fn within_limit(&self, answers: Vec<PartitionAnswer>) -> Answer<Trace<Vec<Bytes>>> {
        let mut found = Answer::<Trace<Vec<Bytes>>>::default();
        let parts = &mut found.value.data;
        let mut cut = false;
        for PartitionAnswer { partition, answers, damaged } in answers {
            found.warnings.damaged.extend(damaged);
            // The first answer is for recent data, which begins where the blocks end.
            if let Some(recent) = answers.first() {
                let through = Offset(recent.through_offset);
                let known = found.value.through.entry(partition).or_insert(through);
                *known = through.min(*known);
            }
            for answer in answers {
                cut |= answer.metrics.truncated;
                found.value.exists |= answer.metrics.spans > 0 || !answer.parts.is_empty();
                let JobMetrics { blocks_inspected: blocks, bytes_read, costs, .. } = answer.metrics;
                found.totals.add(&Totals { blocks, bytes_inspected: bytes_read, costs, ..Totals::default() });
                found.value.blocks_skipped += answer.metrics.blocks_skipped;
                found.memory.merge(answer.permit);
                parts.extend(answer.parts);
            }
        }
        let limit = self.config.trace_bytes_max;
        let mut bytes = 0;
        let beyond = parts.iter().position(|part| {
            bytes += part.len();
            bytes > limit.as_usize()
        });
        if cut || beyond.is_some() {
            parts.truncate(beyond.unwrap_or(parts.len()));
            found.warnings.truncated =
                Some(format!("trace is larger than the limit of {limit}; some of its spans are missing"));
        }
        found
    }
}

pub(super) fn too_many_spans(spans_max: usize) -> String {
    format!("trace has more spans than the limit of {spans_max}; some of them are missing")
}

/// The answers of one partition, from one state of its ledger.
#[derive(Debug)]
struct PartitionAnswer {
    partition: Partition,
    /// The first is for recent data.
    answers: Vec<TraceJobAnswer>,
    /// Blocks that were left out.
    damaged: Vec<DamagedFile>,
}

/// The memory that each part of a querier's answer takes once it is decoded.
pub(super) async fn decoded_bytes(parts: &[Bytes]) -> Result<Vec<usize>, QueryError> {
    let parts = parts.to_vec();
    let bytes = parts.iter().map(Bytes::len).sum();
    compute_over(bytes, move || Ok(parts.iter().map(|part| decoded::of_traces(part)).collect())).await
}

/// The most memory that decoding takes beyond the encoded parts, each of which is freed once it is decoded.
fn decoding_growth(parts: &[Bytes], decoded: &[usize]) -> usize {
    let mut allocated = 0_usize;
    let mut freed = 0;
    let mut growth = 0;

    for (part, decoded) in parts.iter().zip(decoded) {
        allocated += decoded;
        growth = growth.max(allocated.saturating_sub(freed));
        freed += part.len();
    }
    growth
}

/// Replaces the spans by what a filter or mask makes of them, and reserves its columns meanwhile.
fn rewrite<T>(
    found: &mut Answer<Trace>,
    memory: &MemoryBudget,
    filter: impl FnOnce(TracesData) -> Result<(TracesData, T), QueryError>,
) -> Result<T, QueryError> {
    let decoded = found.memory.bytes();
    memory.reserve_memory(&mut found.memory, columns_bytes(found.value.data.encoded_len(), decoded))?;

    let (trace, outcome) = filter(std::mem::take(&mut found.value.data))?;
    found.value.data = trace;
    found.memory.shrink_to(decoded);
    Ok(outcome)
}

/// Decodes a part of a querier's answer.
pub(super) fn decoded<M: Message + Default>(part: Bytes) -> Result<M, QueryError> {
    M::decode(part).map_err(|error| unreadable(&error))
}

pub(super) fn unreadable(reason: &dyn std::fmt::Display) -> QueryError {
    QueryError::Job(tonic::Status::data_loss(format!(
        "querier sent a fragment that cannot be read: {reason}"
    )))
}

/// Decodes and assembles the fragments, with the spans in the time range and in the excerpt.
fn assemble(
    parts: Vec<Bytes>,
    range: Option<&Range<UnixNanos>>,
    excerpt: Excerpt,
    spans_max: usize,
) -> Result<Combined, QueryError> {
    let mut combiner = TraceCombiner::new(spans_max);
    for part in parts {
        let mut fragment = decoded(part)?;
        // Blocks and recent data also have spans outside the time range.
        if let Some(range) = range {
            retain(&mut fragment, |span| {
                ran_during(range, UnixNanos(span.start_time_unix_nano), UnixNanos(span.end_time_unix_nano))
            });
        }
        if let Excerpt::Span(id) = excerpt {
            retain(&mut fragment, |span| span.span_id == id.as_bytes());
        }
        combiner.push(fragment);
    }
    let mut combined = combiner.finish();
    // Spans that were asked for by their id keep it.
    if excerpt == Excerpt::Full {
        vivace_trace::shared_ids::separate(&mut combined.traces_data);
    }
    super::map_values::complete(&mut combined.traces_data);
    Ok(combined)
}
