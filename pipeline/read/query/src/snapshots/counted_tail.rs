//! Makes a snapshot: queriers count the tails of all partitions, each job into one file.
//! Guarantee: count files, blocks and recent data are those of one View, so each span is in a snapshot once.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, try_join_all};
use vivace_counts::{CountFile, Coverage, Input, Merge, Tail, Times, Window};
use vivace_digest::DigestError;
use vivace_job::{Job, Task};
use vivace_memory::{MemoryExhausted, Part};
use vivace_model::{TenantId, UnixNanos};
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{
    CountedTail, FoundCounts, PartitionTail, RecentSharding, Search, SeriesKind, TailJob,
};
use xxhash_rust::xxh3::xxh3_128;

use crate::plan::references::{block_ref, recent_source};
use crate::queriers::{JobFailure, SearchJobAnswer, WithoutMemory};
use crate::view::{PlannedPartition, Snapshot, TenantCounts};
use crate::{Engine, QueryError};

/// Each job returns nearly all series, so more jobs would only add to the merge. Two halve the first caller's wait.
const JOBS_PER_QUERIER: usize = 2;
/// Reading this many files costs the queries of a snapshot less than merging them would. More are merged into one.
const FILES_MAX: usize = 2;
/// How far before the watermark the parents of the tail's spans are looked for.
const CONTEXT: Duration = Duration::from_secs(30);
/// The memory of a merge, unless that is more than one in [`MERGE_ONE_IN`] of the memory for groups.
const MERGE_BYTES_MAX: usize = 128 << 20;
const MERGE_ONE_IN: usize = 4;
/// The search of a job. Queriers that cannot count a tail refuse it, because they do not know roles.
const QUERY: &str = "{ } | count_over_time() by (span:request)";

/// Why there is no snapshot.
#[derive(Debug, thiserror::Error)]
pub(super) enum TailError {
    #[error(transparent)]
    Query(#[from] QueryError),
    #[error("the View or one of its blocks cannot be used: {0}")]
    View(String),
    #[error("a querier may lack some recent data")]
    Incomplete,
    #[error("failed to merge the counts of the queriers")]
    Merge(#[from] DigestError),
    #[error(transparent)]
    Memory(#[from] MemoryExhausted),
    #[error("it took too long; add queriers")]
    Timeout,
}

impl From<JobFailure> for TailError {
    fn from(failure: JobFailure) -> Self {
        match failure {
            JobFailure::Query(error) => Self::Query(error),
            JobFailure::Stale(message) => Self::View(message),
            JobFailure::Block(block) => Self::View(block.message),
        }
    }
}

impl Engine {
    /// The snapshot of the spans that started before `as_of`.
    pub(super) fn count_tail<'a>(
        &'a self,
        tenant: &'a TenantId,
        as_of: UnixNanos,
    ) -> BoxFuture<'a, Result<Snapshot, TailError>> {
        Box::pin(async move {
            match self.count_in_current_view(tenant, as_of).await {
                // An ingester may have stored a block meanwhile.
                Err(TailError::View(_)) => {
                    let view = self.views.current()?;
                    let refreshes: Vec<_> =
                        view.partitions().iter().map(|state| self.views.refresh(state.partition())).collect();
                    try_join_all(refreshes).await?;
                    self.count_in_current_view(tenant, as_of).await
                }
                counted => counted,
            }
        })
    }

    async fn count_in_current_view(
        &self,
        tenant: &TenantId,
        as_of: UnixNanos,
    ) -> Result<Snapshot, TailError> {
        let (view, mut counts) = self.counts.read(&self.views, std::slice::from_ref(tenant)).await?;
        let mut counts = counts.pop().ok_or_else(|| TailError::View("the counts are ahead of it".into()))?;
        if view.partitions().iter().any(|state| self.views.refused(state.partition()).is_some()) {
            return Err(TailError::View("the ledger of a partition is refused".into()));
        }

        let planned = view.partitions().iter().map(|state| PlannedPartition::new(state.clone(), &self.views));
        let jobs_max = JOBS_PER_QUERIER * self.dispatcher.queriers.reachable().max(1);
        let jobs = jobs(&Vec::from_iter(planned), &counts, as_of, jobs_max);
        let running: Vec<_> = jobs.iter().map(|job| self.dispatcher.run(job, WithoutMemory::Waits)).collect();
        let answers = try_join_all(running).await?;
        let parts = answers.iter().map(counts_of).collect::<Result<Vec<_>, _>>()?;

        let mut files: Vec<_> = parts.iter().map(|part| part.file.clone()).collect();
        if files.len() > FILES_MAX {
            files = vec![self.merge_tails(files, counts.catalog.attributes()).await?];
        }

        let memory = self.memory.reserve(Part::Groups, files.iter().map(Bytes::len).sum())?;
        add_tail(&mut counts, &parts, files);
        counts.recent_sharding =
            answers.iter().map(|answer| answer.metrics.recent_sharding).fold(None, RecentSharding::of_both);
        Ok(Snapshot::new(counts, as_of, &view, memory))
    }

    async fn merge_tails(&self, files: Vec<Bytes>, attributes: &[String]) -> Result<Bytes, TailError> {
        let bytes = MERGE_BYTES_MAX.min(self.memory.most(Part::Groups) / MERGE_ONE_IN);
        let _memory = self.memory.reserve(Part::Groups, bytes)?;

        let mut inputs = Vec::new();
        for file in files {
            inputs.push(Input { file: CountFile::in_memory(file), times: Times::all() });
        }
        Ok(Merge::new(inputs, attributes, bytes).into_bytes().await?)
    }
}

/// Divides the partitions among jobs.
fn jobs(
    partitions: &[PlannedPartition],
    counts: &TenantCounts,
    as_of: UnixNanos,
    jobs_max: usize,
) -> Vec<Job> {
    let kind = Some(Kind::Series(SeriesKind { step: as_of.0, intervals: 1, ..SeriesKind::default() }));
    let search = Search {
        tenant: counts.tenant.as_str().to_owned(),
        query: QUERY.into(),
        start: 0,
        end: as_of.0,
        kind,
    };

    let mut tails = Vec::new();
    for partition in partitions {
        let tail = &counts.coverage.tails[&partition.state.partition()];
        tails.push(partition_tail(partition, &counts.tenant, tail));
    }

    let mut jobs = Vec::new();
    for partitions in tails.chunks(tails.len().div_ceil(jobs_max).max(1)) {
        let job =
            TailJob { partitions: partitions.to_vec(), attributes: counts.catalog.attributes().to_vec() };
        jobs.push(Job { search: search.clone(), task: Task::Tail(job) });
    }
    jobs
}

fn partition_tail(partition: &PlannedPartition, tenant: &TenantId, tail: &Tail) -> PartitionTail {
    let context_start = tail.watermark.before(CONTEXT);
    let in_tail: BTreeSet<_> = tail.counted.iter().chain(&tail.uncounted).map(|block| block.id).collect();
    let near = partition.state.blocks(tenant, Some(context_start..UnixNanos(u64::MAX)));

    PartitionTail {
        watermark: tail.watermark.0,
        context_start: context_start.0,
        context: near.filter(|block| !in_tail.contains(&block.id)).map(|block| block_ref(&block)).collect(),
        counted: tail.counted.iter().map(|block| block_ref(block)).collect(),
        uncounted: tail.uncounted.iter().map(|block| block_ref(block)).collect(),
        recent: Some(recent_source(partition)),
    }
}

/// A snapshot is complete or absent. A scan says by itself what it lacks.
fn counts_of(answer: &SearchJobAnswer) -> Result<&FoundCounts, TailError> {
    let SearchJobAnswer { outcome, metrics, .. } = answer;
    if metrics.lacks_log_end || metrics.lacks_bucket || metrics.is_other_topic {
        return Err(TailError::Incomplete);
    }

    match outcome.results.as_slice() {
        [Found::Counts(counts)] => Ok(counts),
        _ => Err(QueryError::unexpected_answer().into()),
    }
}

/// The `files` add up to the parts.
fn add_tail(counts: &mut TenantCounts, parts: &[&FoundCounts], files: Vec<Bytes>) {
    let tails: Vec<_> = files
        .into_iter()
        .map(|file| CountedTail { id: xxh3_128(&file).to_be_bytes().to_vec(), file })
        .collect();
    let days = parts.iter().flat_map(|part| &part.days);
    counts.tail = Some(Arc::new(days.map(|day| (*day, tails.clone())).collect()));

    let lagging = parts.iter().flat_map(|part| &part.lagging_windows).copied().map(Window).collect();
    let coverage: &mut Coverage = Arc::make_mut(&mut counts.coverage);
    coverage.lagging = coverage.lagging.union(&lagging);
}
