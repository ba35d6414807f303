//! Jobs for the spans of one trace, in blocks or in recent data.
//! Owns: the byte limit of a job. Does not own: reading the spans (vivace-block, `recent`).

use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use vivace_block::{BlockReader, TraceRows};
use vivace_memory::{Governor, Permit};
use vivace_model::{TenantId, TraceId, WorkBudget};
use vivace_proto::internal::trace_job::Source;
use vivace_proto::internal::{BlockRef, BlocksSource, JobCosts, JobMetrics, TraceJob};
use vivace_spans::{Excerpt, Footprint};

use crate::compute::compute_over;
use crate::job_memory::reserve_read;
use crate::panics::catch_panics;
use crate::recent::{RecentAnswer, RecentSources, RecentStart, RecentTraceQuery};
use crate::search::{IndexedRowGroups, TraceIndexes, path_of};
use crate::trace_answer::TraceAnswer;
use crate::{Config, JobError, costs};

/// Approximate bytes of a row that is encoded as OTLP.
const ROW_BYTES: usize = 256;
/// Memory reserved for a lookup in a block before the size of the trace is known: a page of each column.
const TRACE_BYTES: usize = 2 << 20;
/// Row groups of a block that a lookup reads before it encodes them. Only a huge trace is in more.
const ROW_GROUPS_AT_ONCE: usize = 2;

/// Runs the trace jobs of a querier.
#[derive(Debug)]
pub(crate) struct TraceJobRunner {
    blocks: Arc<BlockReader>,
    config: Config,
    memory: Arc<Governor>,
}

impl TraceJobRunner {
    pub(crate) const fn new(blocks: Arc<BlockReader>, config: Config, memory: Arc<Governor>) -> Self {
        Self { blocks, config, memory }
    }

    pub(crate) async fn run(
        &self,
        recent: &RecentSources,
        job: TraceJob,
        source: Source,
        budget: &WorkBudget,
    ) -> Result<TraceAnswer, JobError> {
        let tenant: TenantId = job.tenant.parse().map_err(|error| JobError::Invalid(format!("{error}")))?;
        let trace_id = parse_trace_id(&job.trace_id)?;
        let excerpt = Excerpt::of_message(job.excerpt);

        let configured_max = self.config.job_bytes_max.as_usize();
        let bytes_max = match usize::try_from(job.bytes_max) {
            Ok(0) | Err(_) => configured_max,
            Ok(requested) => requested.min(configured_max),
        };

        let mut answer = match source {
            Source::Blocks(source) => {
                let empty = TraceAnswer::new(excerpt, bytes_max, &self.memory);
                self.find_in_blocks(budget, source, &trace_id, empty).await?
            }
            Source::Recent(source) => {
                let memory = Arc::clone(&self.memory);
                let query =
                    RecentTraceQuery { tenant, trace_id, excerpt, bytes_max, memory, budget: budget.clone() };

                let RecentAnswer { mut answer, through, caveats, .. } =
                    recent.find(&query, RecentStart::from(source)).await?;
                answer.through = through;
                answer.metrics.lacks_log_end = caveats.lacks_log_end;
                answer.metrics.lacks_bucket = caveats.lacks_bucket;
                answer.metrics.is_other_topic = caveats.is_other_topic;
                answer
            }
        };

        match answer.memory_error.take() {
            Some(error) => Err(error.into()),
            None => Ok(answer),
        }
    }

    /// The spans of a trace in these blocks. A missing block fails the job: the View that names it is too old.
    async fn find_in_blocks(
        &self,
        budget: &WorkBudget,
        source: BlocksSource,
        trace_id: &TraceId,
        mut answer: TraceAnswer,
    ) -> Result<TraceAnswer, JobError> {
        let (blocks, indexed) = self.ask_indexes(source, trace_id, &mut answer.metrics).await?;

        let excerpt = answer.excerpt();
        let read_first = |block: BlockRef| {
            let row_groups = indexed.get(&block.path).cloned();
            self.read(block, trace_id, excerpt, row_groups, TRACE_BYTES)
        };

        let mut unfinished = Vec::new();
        let mut reads =
            stream::iter(blocks).map(read_first).buffer_unordered(self.config.blocks_concurrent_max);
        while let Some(mut read) = reads.try_next().await? {
            answer.metrics.blocks_inspected += 1;
            if read.rows.skipped {
                answer.metrics.blocks_skipped += 1;
            }

            unfinished.push(read.take_unread());
            answer = read.add_to(answer, budget).await?;
            if answer.has_ended() {
                return Ok(answer);
            }
        }

        for UnreadRowGroups { block, row_groups, bytes } in unfinished {
            for row_groups in row_groups.chunks(ROW_GROUPS_AT_ONCE) {
                let read =
                    self.read(block.clone(), trace_id, excerpt, Some(row_groups.to_vec()), bytes).await?;
                answer = read.add_to(answer, budget).await?;
                if answer.has_ended() {
                    return Ok(answer);
                }
            }
        }
        Ok(answer)
    }

    /// The blocks that no index rules out, and the row groups of the trace in those that an index has.
    async fn ask_indexes(
        &self,
        source: BlocksSource,
        trace_id: &TraceId,
        metrics: &mut JobMetrics,
    ) -> Result<(Vec<BlockRef>, IndexedRowGroups), JobError> {
        let BlocksSource { mut blocks, indexes } = source;
        let indexes = TraceIndexes::new(&self.blocks, &self.memory, indexes, |number| blocks.get(number));
        let indexed = indexes.row_groups(&blocks, &[*trace_id.as_bytes()]).await?;
        indexes.count(&mut metrics.bytes_read, &mut metrics.costs);

        let all = blocks.len();
        blocks.retain(|block| !indexed.get(&block.path).is_some_and(Vec::is_empty));

        let skipped = (all - blocks.len()) as u64;
        metrics.blocks_inspected += skipped;
        metrics.blocks_skipped += skipped;
        Ok((blocks, indexed))
    }

    /// Reads the rows of a trace in the first of a block's row groups that may have it. They take about `bytes`.
    async fn read(
        &self,
        block: BlockRef,
        trace_id: &TraceId,
        excerpt: Excerpt,
        row_groups: Option<Vec<usize>>,
        bytes: usize,
    ) -> Result<BlockRows, JobError> {
        let mut memory = reserve_read(&self.memory, bytes).await?;
        let path = path_of(&block)?;

        let rows = async {
            let rows = self.blocks.first_of_excerpt(
                &path,
                block.bytes,
                trace_id,
                excerpt,
                row_groups,
                ROW_GROUPS_AT_ONCE,
            );
            rows.await.map_err(|error| JobError::of_block(&block.path, error))
        };
        let rows = catch_panics(|| block.path.clone(), Box::pin(rows)).await?;

        let mut footprint = Footprint::default();
        memory.force_resize(rows.batches.iter().map(|batch| footprint.add(batch)).sum());
        Ok(BlockRows { block, rows, memory })
    }
}

/// Rows of a trace that were read from a block.
struct BlockRows {
    block: BlockRef,
    rows: TraceRows,
    memory: Permit,
}

/// The further row groups of a block that may have rows of a trace.
struct UnreadRowGroups {
    block: BlockRef,
    row_groups: Vec<usize>,
    /// About the memory of one read: further row groups of a trace are about as large as its first ones.
    bytes: usize,
}

impl BlockRows {
    fn take_unread(&mut self) -> UnreadRowGroups {
        let row_groups = std::mem::take(&mut self.rows.unread);
        UnreadRowGroups { block: self.block.clone(), row_groups, bytes: self.memory.bytes() }
    }

    async fn add_to(self, mut answer: TraceAnswer, budget: &WorkBudget) -> Result<TraceAnswer, JobError> {
        let Self { block, rows, memory: _memory } = self;
        answer.metrics.bytes_read += rows.stats.bytes;
        JobCosts::add(&mut answer.metrics.costs, costs::of_block(rows.stats));
        catch_panics(|| block.path.clone(), encode(budget, block.path.clone(), rows, answer)).await
    }
}

fn parse_trace_id(bytes: &[u8]) -> Result<TraceId, JobError> {
    let id = bytes.try_into().map_err(|_| JobError::Invalid(format!("trace id of {} bytes", bytes.len())))?;
    Ok(TraceId::from_bytes(id))
}

/// Adds the rows to the answer, until that is full.
async fn encode(
    budget: &WorkBudget,
    path: String,
    rows: TraceRows,
    mut answer: TraceAnswer,
) -> Result<TraceAnswer, JobError> {
    let count: usize = rows.batches.iter().map(|batch| batch.num_rows()).sum();
    if count == 0 {
        return Ok(answer);
    }

    let work = move || {
        for batch in rows.batches {
            let fits = answer.push_rows(&batch).map_err(|error| JobError::of_block(&path, error))?;
            if !fits {
                break;
            }
        }
        Ok(answer)
    };
    compute_over(budget, count * ROW_BYTES, work).await
}
