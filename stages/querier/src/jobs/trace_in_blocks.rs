//! Finds a trace in blocks.

use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use vivace_block::{BlockReader, TraceRows};
use vivace_memory::Governor;
use vivace_model::{TraceId, WorkBudget};
use vivace_proto::internal::{BlockRef, JobCosts};
use vivace_spans::Footprint;

use super::trace_answer::TraceAnswer;
use crate::compute::compute_over;
use crate::job_memory::reserve_read;
use crate::panics::catch_panics;
use crate::{JobError, costs};

/// Bytes that encoding a row as OTLP goes through, about.
const ROW_BYTES: usize = 256;

/// Memory reserved for a lookup in a block before the size of the trace is known: a page of each column.
const TRACE_BYTES: usize = 2 << 20;

/// The spans of a trace in these blocks. A missing block fails the job: the View that names it is too old.
pub(super) async fn find(
    reader: &BlockReader,
    budget: &WorkBudget,
    blocks: Vec<BlockRef>,
    trace_id: &TraceId,
    concurrent_max: usize,
    memory: &Arc<Governor>,
    mut answer: TraceAnswer,
) -> Result<TraceAnswer, JobError> {
    let excerpt = answer.excerpt();
    let read = |block: BlockRef| async move {
        let mut reserved = reserve_read(memory, TRACE_BYTES).await?;
        let path = Path::parse(&block.path)
            .map_err(|error| JobError::Invalid(format!("block path {:?}: {error}", block.path)))?;
        let rows = async {
            let rows = reader.excerpt(&path, block.bytes, trace_id, excerpt).await;
            rows.map_err(|error| JobError::of_block(&block.path, error))
        };
        let rows = catch_panics(|| block.path.clone(), Box::pin(rows)).await?;
        let mut footprint = Footprint::default();
        reserved.settle(rows.batches.iter().map(|batch| footprint.add(batch)).sum());
        Ok::<_, JobError>((block.path, rows, reserved))
    };
    let mut all = stream::iter(blocks).map(read).buffer_unordered(concurrent_max);
    while let Some((path, rows, _reserved)) = all.try_next().await? {
        answer.metrics.blocks_inspected += 1;
        answer.metrics.blocks_skipped += u64::from(rows.skipped);
        answer.metrics.bytes_read += rows.bytes_read;
        JobCosts::add(&mut answer.metrics.costs, costs::of_block(rows.costs, rows.cpu));
        answer = catch_panics(|| path.clone(), encode(budget, path.clone(), rows, answer)).await?;
        if answer.metrics.truncated || answer.short.is_some() {
            break;
        }
    }
    Ok(answer)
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
