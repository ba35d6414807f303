//! The two kinds of jobs, and how their answers are read.

use bytes::Bytes;
use futures::TryStreamExt;
use prost::Message;
use tonic::Status;
use vivace_compute::TenantContext;
use vivace_job::{FollowUp, FullTraceScan, Job, JobOutcome, Task, TraceSeeds};
use vivace_model::time_units::DAY;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::trace_job::Source;
use vivace_proto::internal::{
    BlockRef, JobCosts, JobMetrics, QuerierService, RecentSharding, SUBJOB_ROW_GROUPS, SearchJobMetrics,
    TraceJob,
};
use vivace_runtime::request_in_context;
use xxhash_rust::xxh3::xxh3_64;

use crate::QueryError;
use crate::memory_budget::{MemoryBudget, MemoryPermit};
use crate::metrics::JobKind;

/// Decoded results take this many times the memory of their encoded bytes.
const DECODED_FACTOR: usize = 2;
/// A packed sketch takes about this much more, however short it is.
const SKETCH_BYTES: usize = 40;
/// The group, the interval and the count of a table's row. Encoded, they may take a byte each.
const ROW_BYTES: usize = 16;

/// A job that can be sent to a querier: a lookup of a trace, or a job of a search.
pub(crate) trait Dispatchable: Sync {
    const KIND: JobKind;
    type Answer: Send;

    fn tenant(&self) -> &str;

    /// A hash of what it reads, which the querier of an earlier job may have in its caches.
    fn affinity(&self) -> Option<u64>;

    /// The bytes that it may read, by the sizes of its blocks.
    fn bytes_estimated(&self) -> u64;

    /// The bytes that were read for an answer.
    fn bytes_read(answer: &Self::Answer) -> u64;

    /// Runs the job on one querier, once. The querier works in `context`.
    fn attempt(
        &self,
        querier: &QuerierService,
        context: TenantContext,
        budget: &MemoryBudget,
    ) -> impl Future<Output = Result<Self::Answer, AttemptError>> + Send;
}

/// Why one attempt failed.
pub(crate) enum AttemptError {
    /// This process cannot accept the answer.
    Refused(QueryError),
    /// The querier failed.
    Failed(Status),
}

impl From<Status> for AttemptError {
    fn from(status: Status) -> Self {
        Self::Failed(status)
    }
}

fn hash_of(block: &BlockRef) -> u64 {
    xxh3_64(block.path.as_bytes())
}

/// The memory of the sketches and rows in a result, beyond [`DECODED_FACTOR`].
fn unpacked_bytes(found: &Found) -> usize {
    let Found::Series(found) = found else { return 0 };
    let of_series = found.series.iter().map(|series| series.sketches.len() * SKETCH_BYTES);
    let of_tables = found.tables.iter().map(|table| {
        size_of_val(table.keys.as_slice())
            + table.groups.len() * ROW_BYTES
            + table.sketches.len() * SKETCH_BYTES
    });
    of_series.chain(of_tables).sum()
}

/// The error for a stream that has ended before its last part.
fn cut_off() -> AttemptError {
    AttemptError::Failed(Status::unavailable("answer was cut off"))
}

/// The answer of a trace job.
#[derive(Debug)]
pub(crate) struct TraceJobAnswer {
    /// Encoded `TracesData`.
    pub(crate) parts: Vec<Bytes>,
    /// For recent data: the answer has all records below this offset.
    pub(crate) through_offset: u64,
    pub(crate) metrics: JobMetrics,
    pub(crate) permit: MemoryPermit,
}

impl Dispatchable for TraceJob {
    const KIND: JobKind = JobKind::Trace;
    type Answer = TraceJobAnswer;

    fn tenant(&self) -> &str {
        &self.tenant
    }

    fn affinity(&self) -> Option<u64> {
        match self.source.as_ref()? {
            // The largest block has the largest filters, and stays in its job while new blocks come.
            Source::Blocks(source) => source.blocks.iter().max_by_key(|block| block.bytes).map(hash_of),
            Source::Recent(recent) => Some(recent.partition.into()),
        }
    }

    fn bytes_estimated(&self) -> u64 {
        // A lookup reads little of a block.
        0
    }

    fn bytes_read(answer: &TraceJobAnswer) -> u64 {
        answer.metrics.bytes_read
    }

    async fn attempt(
        &self,
        querier: &QuerierService,
        context: TenantContext,
        budget: &MemoryBudget,
    ) -> Result<TraceJobAnswer, AttemptError> {
        let call = async { querier.trace(request_in_context(self.clone())).await };
        let mut stream = context.run(call).await?.into_inner();
        let mut parts = Vec::new();
        let mut permit = MemoryPermit::default();

        while let Some(part) = stream.try_next().await? {
            if !part.traces_data.is_empty() {
                budget.reserve(&mut permit, part.traces_data.len(), 1).map_err(AttemptError::Refused)?;
                parts.push(part.traces_data);
            }

            // Only the last part has metrics.
            if let Some(metrics) = part.metrics {
                return Ok(TraceJobAnswer { parts, through_offset: part.through_offset, metrics, permit });
            }
        }

        Err(cut_off())
    }
}

/// The answer of a search job.
#[derive(Debug, Default)]
pub(crate) struct SearchJobAnswer {
    pub(crate) outcome: JobOutcome,
    pub(crate) metrics: SearchJobMetrics,
    /// Memory of the parts.
    pub(crate) permit: MemoryPermit,
}

impl SearchJobAnswer {
    /// An empty answer, with memory for results that take `bytes` while they are encoded.
    pub(crate) fn reserved(budget: &MemoryBudget, bytes: usize) -> Result<Self, QueryError> {
        let mut answer = Self::default();
        budget.reserve(&mut answer.permit, bytes, DECODED_FACTOR)?;
        Ok(answer)
    }

    /// Fills a [reserved](Self::reserved) answer.
    pub(crate) fn with_outcome(
        mut self,
        outcome: JobOutcome,
        budget: &MemoryBudget,
    ) -> Result<Self, QueryError> {
        budget.reserve_memory(&mut self.permit, outcome.results.iter().map(unpacked_bytes).sum())?;
        Ok(Self { outcome, ..self })
    }

    /// The number of traces among its results.
    pub(crate) fn traces(&self) -> usize {
        let traces_in = |part: &Found| match part {
            Found::Traces(found) => found.traces.len(),
            _ => 0,
        };
        self.outcome.results.iter().map(traces_in).sum()
    }

    /// Adds the answer for other blocks, or for another time.
    pub(crate) fn merge(&mut self, other: Self) {
        let Self { outcome, metrics, permit } = other;
        self.outcome.results.extend(outcome.results);
        self.permit.merge(permit);

        // Jobs of digests are not divided, so only subjobs can meet.
        match (&mut self.outcome.follow_up, outcome.follow_up) {
            (Some(FollowUp::Split(subjobs)), Some(FollowUp::Split(more))) => subjobs.extend(more),
            (follow_up @ None, other) => *follow_up = other,
            (Some(_), _) => {}
        }

        self.metrics.blocks_inspected += metrics.blocks_inspected;
        self.metrics.blocks_skipped += metrics.blocks_skipped;
        self.metrics.row_groups_inspected += metrics.row_groups_inspected;
        self.metrics.row_groups_skipped += metrics.row_groups_skipped;
        self.metrics.bytes_read += metrics.bytes_read;
        self.metrics.spans_inspected += metrics.spans_inspected;
        self.metrics.traces_inspected += metrics.traces_inspected;
        self.metrics.far_traces_skipped |= metrics.far_traces_skipped;
        self.metrics.has_unjoined_trace |= metrics.has_unjoined_trace;
        self.metrics.lacks_log_end |= metrics.lacks_log_end;
        self.metrics.lacks_bucket |= metrics.lacks_bucket;
        self.metrics.is_other_topic |= metrics.is_other_topic;
        self.metrics.assembled_start_min =
            self.metrics.assembled_start_min.into_iter().chain(metrics.assembled_start_min).min();
        self.metrics.recent_sharding =
            RecentSharding::of_both(self.metrics.recent_sharding, metrics.recent_sharding);
        self.metrics.processors = self.metrics.processors.max(metrics.processors);
        JobCosts::add(&mut self.metrics.costs, metrics.costs);
    }
}

impl Dispatchable for Job {
    const KIND: JobKind = JobKind::Search;
    type Answer = SearchJobAnswer;

    fn tenant(&self) -> &str {
        &self.search.tenant
    }

    fn affinity(&self) -> Option<u64> {
        // A partition stays with its querier while new blocks come.
        let partition = self.task.recent().map(|recent| u64::from(recent.partition));

        match &self.task {
            // Older windows go to other queriers.
            Task::FullTraces(FullTraceScan { seeds: TraceSeeds::Window(window), .. }) => {
                Some(partition? ^ !window.last)
            }
            _ if partition.is_some() => partition,
            // A day stays with its querier while its files are merged.
            Task::Rollups(counts) => {
                Some(xxh3_64(self.search.tenant.as_bytes()) ^ (counts.times.first()?.start / DAY))
            }
            Task::Samples(scan) => {
                scan.samples.sections.first().map(|section| xxh3_64(section.path.as_bytes()))
            }
            Task::Lookup(digests) => {
                // The folder stays the same while digests are joined.
                let (folder, _) = digests.first()?.names.as_ref()?.path.rsplit_once('/')?;
                Some(xxh3_64(folder.as_bytes()))
            }
            task => {
                let first = task.blocks().first()?;
                let row_group = first.row_groups.first().copied().unwrap_or(0) as usize;

                // The parts of a large block go to different queriers.
                let part_of_block = (row_group / SUBJOB_ROW_GROUPS) as u64;
                Some(hash_of(first.block.as_ref()?) ^ part_of_block)
            }
        }
    }

    fn bytes_estimated(&self) -> u64 {
        self.task.blocks().iter().filter_map(|scanned| scanned.block.as_ref()).map(|block| block.bytes).sum()
    }

    fn bytes_read(answer: &SearchJobAnswer) -> u64 {
        answer.metrics.bytes_read
    }

    async fn attempt(
        &self,
        querier: &QuerierService,
        context: TenantContext,
        budget: &MemoryBudget,
    ) -> Result<SearchJobAnswer, AttemptError> {
        let call = async { querier.search(request_in_context(self.clone().into_message())).await };
        let mut stream = context.run(call).await?.into_inner();
        let mut parts = Vec::new();
        let mut permit = MemoryPermit::default();

        while let Some(part) = stream.try_next().await? {
            budget.reserve(&mut permit, part.encoded_len(), DECODED_FACTOR).map_err(AttemptError::Refused)?;
            let unpacked_bytes = part.found.as_ref().map_or(0, unpacked_bytes);
            budget.reserve_memory(&mut permit, unpacked_bytes).map_err(AttemptError::Refused)?;
            parts.extend(part.found);

            // Only the last part has metrics.
            if let Some(metrics) = part.metrics {
                let outcome = JobOutcome::of_parts(parts);
                return Ok(SearchJobAnswer { outcome, metrics, permit });
            }
        }

        Err(cut_off())
    }
}
