//! Gathers the fragments of one trace: from the partitions that may have it, its kept copy, and the remote source.
//! Owns: which partitions are queried, and the limit of a trace's bytes.
//! Does not own: their jobs (`plan::trace_lookup`), planning a partition again when its View was too old (`replan`).

use std::collections::BTreeSet;

use bytes::Bytes;
use futures::future::try_join_all;
use tokio::sync::Semaphore;
use vivace_ledger::{PartitionState, View};
use vivace_model::{Offset, Partition, Sharding};
use vivace_proto::internal::TraceJob;
use vivace_proto::internal::trace_job::Source;
use vivace_spans::Excerpt;

use super::{Trace, TraceRequest};
use crate::plan::trace_lookup::{TraceQuery, usage_of};
use crate::plan_report::DryRun;
use crate::queriers::{JobFailure, TraceJobAnswer, WithoutMemory};
use crate::query_result::Reply;
use crate::view::PlannedPartition;
use crate::{Caller, DamagedFile, Engine, QueryError, QueryResult, QueryTotals};

/// In OTLP this id means "none", so no span has it.
const NO_TRACE_ID: [u8; 16] = [0; 16];

/// The fragments of a trace as queriers have encoded them.
pub(super) type EncodedTrace = Trace<Vec<Bytes>>;

/// The lookup of one tenant in one partition.
struct PartitionLookup<'a> {
    query: &'a TraceQuery,
    state: PartitionState,
}

/// The lookups of all tenants in all partitions.
#[derive(Default)]
struct Lookups<'a> {
    /// In the partitions that the trace id hashes to.
    expected: Vec<PartitionLookup<'a>>,
    others: Vec<PartitionLookup<'a>>,
}

/// The answers of one partition, from one state of its ledger.
#[derive(Debug)]
struct PartitionAnswer {
    partition: Partition,
    /// The first is for recent data.
    jobs: Vec<TraceJobAnswer>,
    /// Blocks that were left out.
    damaged: Vec<DamagedFile>,
}

impl Engine {
    /// The encoded fragments of a trace in all tenants of the caller. They are not masked yet.
    pub(super) fn gather<'a>(
        &'a self,
        caller: &'a Caller,
        request: &'a TraceRequest,
        excerpt: Excerpt,
    ) -> Reply<'a, EncodedTrace> {
        Box::pin(async move {
            let view = self.views.current()?;
            if *request.trace_id.as_bytes() == NO_TRACE_ID {
                return Ok(QueryResult::default());
            }

            let query_of = |tenant| TraceQuery { tenant, request: request.clone(), excerpt };
            let queries: Vec<_> = caller.tenants.iter().cloned().map(query_of).collect();
            let lookups = self.lookups(&queries, &view);

            if let Some(dry_run) = &caller.dry_run {
                self.plan_lookups(lookups.expected, dry_run).await;
                return Ok(QueryResult::default());
            }

            let permits = Semaphore::new(self.jobs_max());
            let mut answers = self.run_lookups(lookups.expected, &permits).await?;

            // Another distributor may have used a sharding that is not known here yet. So if the trace is not found,
            // all other partitions are queried, too.
            if !answers.iter().any(PartitionAnswer::has_spans) {
                answers.extend(self.run_lookups(lookups.others, &permits).await?);
            }

            let mut found = self.merge_within_limit(answers);
            if found.warnings.truncated.is_none() {
                self.add_kept_fragments(caller, request.trace_id, &mut found).await?;
                self.add_remote_fragment(caller, request, excerpt, &mut found).await?;
            }

            if caller.is_masked() {
                found.totals = found.totals.without_contents();
            }
            Ok(found)
        })
    }

    fn lookups<'a>(&self, queries: &'a [TraceQuery], view: &View) -> Lookups<'a> {
        let mut lookups = Lookups::default();

        for query in queries {
            let expected = self.expected_partitions(query, view);

            for state in view.partitions() {
                let lookup = PartitionLookup { query, state: state.clone() };
                if expected.contains(&state.partition()) {
                    lookups.expected.push(lookup);
                } else {
                    lookups.others.push(lookup);
                }
            }
        }

        lookups
    }

    /// The partitions that the trace id hashes to; all if that is not known.
    fn expected_partitions(&self, query: &TraceQuery, view: &View) -> BTreeSet<Partition> {
        // Only blocks tell of the shardings from before this process started, which recent data may still have.
        let has_blocks = |state: &PartitionState| state.blocks(&query.tenant, None).next().is_some();

        if self.config.partition_pruning && view.partitions().iter().any(has_blocks) {
            let shardings = self.views.shardings(view, &query.tenant);
            if !shardings.contains(&Sharding::UNKNOWN) {
                return query.partitions(&shardings);
            }
        }

        view.partitions().iter().map(PartitionState::partition).collect()
    }

    /// Records what the lookups would read.
    async fn plan_lookups(&self, lookups: Vec<PartitionLookup<'_>>, dry_run: &DryRun) {
        for PartitionLookup { query, state } in lookups {
            let planned = self.with_catalog(query, state).await;
            dry_run.note_lookup(&usage_of(&self.lookup_sources(query, &planned)));
        }
    }

    /// `permits` limits the jobs of the whole query.
    async fn run_lookups(
        &self,
        lookups: Vec<PartitionLookup<'_>>,
        permits: &Semaphore,
    ) -> Result<Vec<PartitionAnswer>, QueryError> {
        let mut runs = Vec::with_capacity(lookups.len());
        for PartitionLookup { query, state } in lookups {
            runs.push(self.query_partition(query, state, permits));
        }
        try_join_all(runs).await
    }

    /// Runs the jobs of one partition, with one state of its ledger.
    async fn query_partition(
        &self,
        query: &TraceQuery,
        state: PartitionState,
        permits: &Semaphore,
    ) -> Result<PartitionAnswer, QueryError> {
        let partition = state.partition();
        if let Some(error) = self.views.refused(partition) {
            let damaged = vec![self.damage.exclude_partition(partition, error)?];
            return Ok(PartitionAnswer { partition, jobs: Vec::new(), damaged });
        }

        let metrics = &self.dispatcher.metrics;
        let mut planned = self.with_catalog(query, state).await;

        loop {
            planned = match self.run_trace_jobs(query, &planned, permits).await {
                Ok(jobs) => return Ok(PartitionAnswer { partition, jobs, damaged: planned.damaged }),
                Err(JobFailure::Query(error)) => return Err(error),
                Err(JobFailure::Stale(message)) => planned.replan(&self.views, metrics, message).await?,
                Err(JobFailure::Block(block)) => {
                    planned.without_block(&self.views, metrics, &self.damage, block).await?
                }
            };
        }
    }

    /// Most partitions have no block that may have the trace, and need no catalog.
    async fn with_catalog(&self, query: &TraceQuery, state: PartitionState) -> PlannedPartition {
        let oldest = query.blocks(&state, self.config.partition_pruning).map(|block| block.start_min).min();
        let planned = PlannedPartition::new(state, &self.views);
        let Some(oldest) = oldest else { return planned };

        let lookback = Some(self.now().since(oldest));
        self.catalogs.with_digests(planned, std::slice::from_ref(&query.tenant), lookback).await
    }

    /// What each job of a lookup reads.
    fn lookup_sources(&self, query: &TraceQuery, planned: &PlannedPartition) -> Vec<Source> {
        query.jobs(planned, self.config.partition_pruning, self.config.job_blocks_max)
    }

    async fn run_trace_jobs(
        &self,
        query: &TraceQuery,
        planned: &PlannedPartition,
        permits: &Semaphore,
    ) -> Result<Vec<TraceJobAnswer>, JobFailure> {
        let run = |source: Source| async move {
            let _permit = permits.acquire().await.map_err(|_| JobFailure::Query(QueryError::Stopped))?;

            let job = TraceJob {
                tenant: query.tenant.as_str().to_owned(),
                trace_id: query.request.trace_id.as_bytes().to_vec(),
                bytes_max: self.config.trace_bytes_max.0,
                source: Some(source),
                excerpt: query.excerpt.to_message(),
            };
            self.dispatcher.run(&job, WithoutMemory::Waits).await
        };

        try_join_all(self.lookup_sources(query, planned).into_iter().map(run)).await
    }

    /// Merges the answers of all partitions, and drops the fragments beyond the limit of bytes.
    fn merge_within_limit(&self, answers: Vec<PartitionAnswer>) -> QueryResult<EncodedTrace> {
        let mut jobs = answers.iter().flat_map(|answer| &answer.jobs);
        let querier_has_truncated = jobs.any(|job| job.metrics.truncated);

        let mut found = QueryResult::default();
        for answer in answers {
            answer.add_to(&mut found);
        }

        let limit = self.config.trace_bytes_max;
        let parts = &mut found.value.data;
        let fitting = parts_within(parts, limit.as_usize());

        if querier_has_truncated || fitting < parts.len() {
            parts.truncate(fitting);
            found.warnings.truncated =
                Some(format!("trace is larger than the limit of {limit}; some of its spans are missing"));
        }
        found
    }

    async fn add_remote_fragment(
        &self,
        caller: &Caller,
        request: &TraceRequest,
        excerpt: Excerpt,
        found: &mut QueryResult<EncodedTrace>,
    ) -> Result<(), QueryError> {
        let remote = self.remote_spans(caller, request, excerpt, &found.value.data).await;

        if let Some(part) = remote.value {
            self.dispatcher.budget.reserve(&mut found.memory, part.len(), 1)?;
            found.value.exists = true;
            found.value.data.push(part);
        }

        found.warnings.merge(remote.warnings);
        Ok(())
    }
}

impl PartitionAnswer {
    fn has_spans(&self) -> bool {
        self.jobs.iter().any(|job| job.metrics.spans > 0)
    }

    fn add_to(self, found: &mut QueryResult<EncodedTrace>) {
        let trace = &mut found.value;
        found.warnings.damaged.extend(self.damaged);

        // The first job is for recent data, which begins where the blocks end. Of several tenants, the lowest offset
        // holds for all.
        if let Some(recent) = self.jobs.first() {
            let through = Offset(recent.through_offset);
            let lowest = trace.through.entry(self.partition).or_insert(through);
            *lowest = through.min(*lowest);
        }

        for TraceJobAnswer { parts, metrics, permit, .. } in self.jobs {
            trace.exists |= metrics.spans > 0 || !parts.is_empty();
            trace.blocks_skipped += metrics.blocks_skipped;
            trace.data.extend(parts);

            found.warnings.without_log |= metrics.lacks_log_end;
            found.warnings.without_bucket |= metrics.lacks_bucket;
            found.warnings.other_topic |= metrics.is_other_topic;
            found.memory.merge(permit);
            found.totals.add(&QueryTotals {
                blocks: metrics.blocks_inspected,
                bytes_inspected: metrics.bytes_read,
                costs: metrics.costs,
                ..QueryTotals::default()
            });
        }
    }
}

/// How many of the first parts have at most `bytes_max` together.
fn parts_within(parts: &[Bytes], bytes_max: usize) -> usize {
    let mut bytes = 0;
    for (position, part) in parts.iter().enumerate() {
        bytes += part.len();
        if bytes > bytes_max {
            return position;
        }
    }
    parts.len()
}
