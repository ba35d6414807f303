//! Reads the spans of given traces, and encodes them as Arrow streams.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use vivace_block::merge_ranges;
use vivace_proto::internal::FoundSpans;
use vivace_proto::internal::search_job_part::Found;
use vivace_spans::encode_batch;
use vivace_traceql_evaluation::EvalError;

use crate::JobError;
use crate::compute::compute;
use crate::search::Search;
use crate::search::evaluation::{Evaluation, UnitTask, concurrently};

/// About the size of a stream of spans.
const STREAM_BYTES: usize = 1 << 20;

impl Search<'_> {
    /// The output columns of the traces of these tasks.
    pub(in crate::search) async fn read_spans(
        &self,
        evaluation: &Arc<Evaluation>,
        tasks: Vec<UnitTask>,
    ) -> Result<Found, JobError> {
        let answer_bytes = &AtomicUsize::new(0);
        let read = |task| async move {
            let streams = encoded_spans(evaluation, task).await?;

            let bytes: usize = streams.iter().map(Bytes::len).sum();
            let bytes_so_far = answer_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes;
            self.group_limit().check_traces(bytes_so_far)?;
            evaluation.reserve(bytes_so_far)?;
            Ok(streams)
        };

        let streams = concurrently(evaluation, tasks, read).await?.concat();
        Ok(Found::Spans(FoundSpans { streams }))
    }
}

async fn encoded_spans(evaluation: &Evaluation, task: UnitTask) -> Result<Vec<Bytes>, JobError> {
    let UnitTask { unit, traces, .. } = task;
    let runs = unit.runs().await?;
    let pinned = unit.pin().await?;

    let traces = traces.unwrap_or_default();
    let rows = merge_ranges(traces.into_iter().map(|trace| runs.rows_of(trace as usize)));
    let row_count = rows.iter().map(ExactSizeIterator::len).sum();

    // The traces lie in most pages.
    let columns = evaluation.plan().output_columns();
    let bytes = unit.read_bytes(columns, Some(row_count)).await? + pinned.stored_bytes(columns)?.into();
    let permit = evaluation.permit(bytes).await?;
    let batch = unit.read(columns, Some(&rows), &permit).await?;

    compute(evaluation.plan().budget(), move || {
        let _permit = permit;
        let streams = encode_batch(&batch, STREAM_BYTES).and_then(Iterator::collect);
        Ok(streams.map_err(|error| EvalError::Batch(error.to_string()))?)
    })
    .await
}
