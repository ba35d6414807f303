//! Jobs for the spans of one trace, in blocks or in recent data.
//! Owns: the byte limit of a job. Does not own: reading the spans (vivace-block, `recent`).

use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use vivace_block::{BlockReader, TraceRows};
use vivace_memory::Governor;
use vivace_model::{TenantId, TraceId, WorkBudget};
use vivace_proto::internal::trace_job::Source;
use vivace_proto::internal::{BlockRef, BlocksSource, JobCosts, TraceJob};
use vivace_spans::{Excerpt, Footprint};

use super::trace_answer::TraceAnswer;
use crate::compute::compute_over;
use crate::job_memory::reserve_read;
use crate::panics::catch_panics;
use crate::recent::{RecentAnswer, RecentSources, RecentStart, RecentTraceQuery};
use crate::search::{TraceIndexes, path_of};
use crate::{Config, JobError, costs};

/// Approximate bytes of a row that is encoded as OTLP.
const ROW_BYTES: usize = 256;
/// Memory reserved for a lookup in a block before the size of the trace is known: a page of each column.
const TRACE_BYTES: usize = 2 << 20;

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
        let bytes: [u8; 16] = job
            .trace_id
            .as_slice()
            .try_into()
            .map_err(|_| JobError::Invalid(format!("trace id of {} bytes", job.trace_id.len())))?;
        let trace_id = TraceId::from_bytes(bytes);
        let own_max = self.config.job_bytes_max.as_usize();
        let bytes_max = match usize::try_from(job.bytes_max) {
            Ok(0) | Err(_) => own_max,
            Ok(requested) => requested.min(own_max),
        };
        let (memory, excerpt) = (&self.memory, Excerpt::of_message(job.excerpt));
        let mut answer = match source {
            Source::Blocks(source) => {
                let empty = TraceAnswer::new(excerpt, bytes_max, memory);
                self.find_in_blocks(budget, source, &trace_id, empty).await?
            }
            Source::Recent(source) => {
                let (memory, budget) = (Arc::clone(memory), budget.clone());
                let query = RecentTraceQuery { tenant, trace_id, excerpt, bytes_max, memory, budget };
                let RecentAnswer { mut answer, through, .. } =
                    recent.find(&query, RecentStart::from(source)).await?;
                answer.through = through;
                answer
            }
        };
        match answer.short.take() {
            Some(short) => Err(short.into()),
            None => Ok(answer),
        }
    }

    /// The spans of a trace in these blocks. A missing block fails the job: the View that names it is too old.
    async fn find_in_blocks(
        &self,
        budget: &WorkBudget,
        BlocksSource { mut blocks, indexes }: BlocksSource,
        trace_id: &TraceId,
        mut answer: TraceAnswer,
    ) -> Result<TraceAnswer, JobError> {
        let indexes = TraceIndexes::new(&self.blocks, &self.memory, indexes, |number| blocks.get(number));
        let indexed = &indexes.row_groups(&blocks, &[*trace_id.as_bytes()]).await?;
        indexes.count(&mut answer.metrics.bytes_read, &mut answer.metrics.costs);
        let skipped = blocks.extract_if(.., |it| indexed.get(&it.path).is_some_and(Vec::is_empty)).count();
        answer.metrics.blocks_inspected += skipped as u64;
        answer.metrics.blocks_skipped += skipped as u64;
        let excerpt = answer.excerpt();
        let read = |block: BlockRef| async move {
            let mut reserved = reserve_read(&self.memory, TRACE_BYTES).await?;
            let (path, row_groups) = (path_of(&block)?, indexed.get(&block.path).cloned());
            let rows = async {
                let rows = self.blocks.excerpt(&path, block.bytes, trace_id, excerpt, row_groups).await;
                rows.map_err(|error| JobError::of_block(&block.path, error))
            };
            let rows = catch_panics(|| block.path.clone(), Box::pin(rows)).await?;
            let mut footprint = Footprint::default();
            reserved.force_resize(rows.batches.iter().map(|batch| footprint.add(batch)).sum());
            Ok::<_, JobError>((block.path, rows, reserved))
        };
        let mut all = stream::iter(blocks).map(read).buffer_unordered(self.config.blocks_concurrent_max);
        while let Some((path, rows, _reserved)) = all.try_next().await? {
            answer.metrics.blocks_inspected += 1;
            answer.metrics.blocks_skipped += u64::from(rows.skipped);
            answer.metrics.bytes_read += rows.stats.bytes;
            JobCosts::add(&mut answer.metrics.costs, costs::of_block(rows.stats));
            answer = catch_panics(|| path.clone(), encode(budget, path.clone(), rows, answer)).await?;
            if answer.metrics.truncated || answer.short.is_some() {
                break;
            }
        }
        Ok(answer)
    }
}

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
            if !answer.push_rows(&batch).map_err(|error| JobError::of_block(&path, error))? {
                break;
            }
        }
        Ok(answer)
    };
    compute_over(budget, count * ROW_BYTES, work).await
}
