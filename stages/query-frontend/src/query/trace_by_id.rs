//! Finds one trace: queries each partition that may have it, and assembles the fragments.
//! Owns: the limits of one trace.
//! Does not own: planning a partition again when its View was too old (`replan`), HTTP, the format of the answer.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::{BoxFuture, try_join_all};
use prost::Message;
use tokio::sync::Semaphore;
use vivace_block::{Combined, Excerpt, TraceCombiner};
use vivace_ledger::{PartitionState, View};
use vivace_model::scan::ran_during;
use vivace_model::{Offset, Partition, Sharding, UnixNanos};
use vivace_proto::internal::trace_job::Source;
use vivace_proto::internal::{JobMetrics, TraceJob};
use vivace_proto::otlp::trace::{Span, TracesData};

use super::trace_job_planner::TraceQuery;
use super::with_history::{Added, earlier_spans};
use super::{Totals, span_ids};
use crate::compute::compute_over;
use crate::history::History;
use crate::memory_budget::MemoryPermit;
use crate::queriers::{Dispatcher, JobFailure, TraceJobAnswer};
use crate::view::damage::{self, Damage, Damaged};
use crate::view::{PlannedPartition, Views};
use crate::{Config, QueryError};

/// Decoded spans take this many times the memory of their encoded bytes.
pub(super) const DECODED_FACTOR: usize = 3;

/// The result of a lookup by trace id.
#[derive(Debug, Default)]
pub(crate) struct TraceByIdResult {
    /// Its spans; none if there is no such trace.
    pub(crate) trace: TracesData,
    pub(crate) spans: usize,
    /// Whether any spans were read, also if the excerpt has nothing of them.
    pub(crate) exists: bool,
    /// Why spans are missing, if some are.
    pub(crate) truncated: Option<String>,
    /// Blocks that could not be read: spans in them are missing.
    pub(crate) damaged: Vec<Arc<Damaged>>,
    /// For each partition: the answer has all records below this offset.
    pub(crate) through: BTreeMap<Partition, Offset>,
    pub(crate) totals: Totals,
    /// Blocks without the trace, by their filters.
    pub(crate) blocks_skipped: u64,
    pub(crate) permit: MemoryPermit,
}

impl TraceByIdResult {
    /// Why the answer is partial, if it is.
    pub(crate) fn message(&self) -> Option<String> {
        let reasons: Vec<_> = self.truncated.iter().cloned().chain(damage::message(&self.damaged)).collect();
        (!reasons.is_empty()).then(|| reasons.join("; "))
    }

    fn count(&mut self, metrics: &JobMetrics) {
        let JobMetrics { blocks_inspected: blocks, blocks_skipped, bytes_read, costs, .. } = *metrics;
        self.totals.add(&Totals { blocks, bytes_inspected: bytes_read, costs, ..Totals::default() });
        self.blocks_skipped += blocks_skipped;
    }
}

/// Finds traces.
#[derive(Debug)]
pub(crate) struct TraceFinder {
    pub(crate) config: Config,
    pub(crate) views: Arc<Views>,
    pub(crate) dispatcher: Arc<Dispatcher>,
    pub(crate) damage: Arc<Damage>,
    pub(crate) history: Option<Arc<History>>,
}

impl TraceFinder {
    /// Runs the queries, one for each tenant, and assembles the results.
    pub(crate) fn find(
        &self,
        queries: Vec<TraceQuery>,
    ) -> BoxFuture<'_, Result<TraceByIdResult, QueryError>> {
        Box::pin(async move {
            let range = queries.first().and_then(TraceQuery::cropped);
            let excerpt = queries.first().map_or(Excerpt::Full, |query| query.excerpt);
            let (mut found, parts) = self.gather(queries).await?;
            let spans_max = self.config.trace_spans_max;
            let bytes: usize = parts.iter().map(Bytes::len).sum();
            self.dispatcher.budget.reserve_memory(&mut found.permit, bytes.saturating_mul(DECODED_FACTOR))?;
            let work = move || assemble(parts, range.as_ref(), excerpt, spans_max);
            let combined = compute_over(bytes, work).await?;
            if combined.truncated {
                found.truncated.get_or_insert_with(|| too_many_spans(spans_max));
            }
            found.spans = combined.spans;
            found.trace = combined.traces_data;
            Ok(found)
        })
    }

    /// Runs the queries, one for each tenant. Returns a result without spans, and the encoded fragments.
    pub(super) fn gather(
        &self,
        queries: Vec<TraceQuery>,
    ) -> BoxFuture<'_, Result<(TraceByIdResult, Vec<Bytes>), QueryError>> {
        Box::pin(async move {
            let view = self.views.current()?;
            if queries.iter().all(|query| *query.trace_id.as_bytes() == [0; 16]) {
                // In OTLP this id means "none": no span has it.
                return Ok(Default::default());
            }
            let jobs = Semaphore::new(self.config.query_jobs_max);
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
            let (mut found, mut parts) = self.within_limit(answers);
            if found.truncated.is_none() {
                let Added { found: part, gap, memory: _memory } =
                    earlier_spans(self.history.as_deref(), &queries, &parts).await;
                if let Some(part) = part {
                    self.dispatcher.budget.reserve(&mut found.permit, part.len(), 1)?;
                    found.exists = true;
                    parts.push(part);
                }
                found.damaged.extend(gap);
            }
            Ok((found, parts))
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
        let mut planned = PlannedPartition::new(state);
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
            let _turn = jobs.acquire().await.map_err(|_| JobFailure::Query(QueryError::Stopped))?;
            let job = TraceJob {
                tenant: query.tenant.as_str().to_owned(),
                trace_id: query.trace_id.as_bytes().to_vec(),
                bytes_max: trace_bytes_max.0,
                source: Some(source),
                excerpt: query.excerpt.to_message(),
            };
            self.dispatcher.run(&job).await
        };
        try_join_all(sources.into_iter().map(run)).await
    }

    fn within_limit(&self, answers: Vec<PartitionAnswer>) -> (TraceByIdResult, Vec<Bytes>) {
        let mut found = TraceByIdResult::default();
        let mut parts = Vec::new();
        let mut cut = false;
        for PartitionAnswer { partition, answers, damaged } in answers {
            found.damaged.extend(damaged);
            // The first answer is for recent data, which begins where the blocks end.
            if let Some(recent) = answers.first() {
                let through = Offset(recent.through_offset);
                let known = found.through.entry(partition).or_insert(through);
                *known = through.min(*known);
            }
            for answer in answers {
                cut |= answer.metrics.truncated;
                found.exists |= answer.metrics.spans > 0 || !answer.parts.is_empty();
                found.count(&answer.metrics);
                found.permit.merge(answer.permit);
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
            found.truncated =
                Some(format!("trace is larger than the limit of {limit}; some of its spans are missing"));
        }
        (found, parts)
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
    damaged: Vec<Arc<Damaged>>,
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
        span_ids::separate(&mut combined.traces_data);
    }
    super::map_values::complete(&mut combined.traces_data);
    Ok(combined)
}

fn retain(fragment: &mut TracesData, keep: impl Fn(&Span) -> bool) {
    fragment.resource_spans.retain_mut(|resource_spans| {
        resource_spans.scope_spans.retain_mut(|scope_spans| {
            scope_spans.spans.retain(&keep);
            !scope_spans.spans.is_empty()
        });
        !resource_spans.scope_spans.is_empty()
    });
}
