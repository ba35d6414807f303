//! The two jobs of a sample of whole traces: drawing from some row groups, and reading the spans of given traces.
//! Does not own: how many row groups are read, and which traces are in the sample (vivace-query).

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use vivace_block::merge_ranges;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{DrawnTraces, FoundSpans, RowGroupPicks, ScanBlock, SearchJobMetrics};
use vivace_spans::encode_batch;
use vivace_traceql::EvalError;

use super::Search;
use super::evaluation::{Evaluation, Task};
use super::indexed_unit::concurrently;
use super::scan_unit::{Block, ScanUnit};
use crate::JobError;
use crate::compute::compute;

/// About the size of a stream of spans.
const STREAM_BYTES: usize = 1 << 20;

impl Search<'_> {
    /// Draws traces from the picked row groups. Each is searched by itself, also if the query needs full traces.
    pub(crate) async fn draw(
        &self,
        blocks: Vec<ScanBlock>,
        picks: RowGroupPicks,
    ) -> Result<(Found, SearchJobMetrics), JobError> {
        let (blocks, state) = (self.open_all(blocks).await?, self.begin());
        let mut units: Vec<_> = blocks.iter().flat_map(Block::units).collect();
        units.retain(|unit| unit.may_start_in(self.plan.range()));
        units.sort_by_key(ScanUnit::latest_start);
        let evaluation = &state.evaluation;
        let draw = |(unit, weight): (ScanUnit, f64)| async move {
            let task = Task { prune: true, ..Task::all_of(unit) };
            let collector = evaluation.run(self.evaluation(&self.plan).1, vec![task]).await?;
            let found = compute(self.plan.budget(), move || Ok(collector.finish())).await?;
            let Found::Drawn(DrawnTraces { mut traces }) = found else {
                return Err(JobError::Invalid("only a job that draws traces can pick row groups".into()));
            };
            traces.iter_mut().for_each(|trace| trace.weight *= weight);
            Ok(traces)
        };
        let traces = concurrently(evaluation, picked(units, picks), draw).await?.concat();
        evaluation.reserve(size_of_val(traces.as_slice()))?;
        let (_, metrics) = self.results(state, &blocks).await?;
        Ok((Found::Drawn(DrawnTraces { traces }), metrics))
    }

    /// The output columns of the traces of these tasks.
    pub(super) async fn spans(
        &self,
        evaluation: &Arc<Evaluation>,
        tasks: Vec<Task>,
    ) -> Result<Found, JobError> {
        let total = &AtomicUsize::new(0);
        let read = |task| async move {
            let streams = streams(evaluation, task).await?;
            let bytes: usize = streams.iter().map(Bytes::len).sum();
            let bytes = bytes + total.fetch_add(bytes, Ordering::Relaxed);
            self.group_limit().check_traces(bytes)?;
            evaluation.reserve(bytes)?;
            Ok(streams)
        };
        Ok(Found::Spans(FoundSpans { streams: concurrently(evaluation, tasks, read).await?.concat() }))
    }
}

/// The picked units, each with the inverse of its chance.
fn picked(units: Vec<ScanUnit>, RowGroupPicks { first, step }: RowGroupPicks) -> Vec<(ScanUnit, f64)> {
    let all = units.iter().map(ScanUnit::rows).sum::<usize>() as f64;
    let picks_before = |rows: usize| ((rows as f64 / all - first) / step).ceil();
    let mut end = 0;
    let pick = |unit: ScanUnit| {
        let (start, weight) = (end, (step * all / unit.rows() as f64).max(1.0));
        end += unit.rows();
        (picks_before(start) < picks_before(end)).then_some((unit, weight))
    };
    units.into_iter().filter_map(pick).collect()
}

async fn streams(evaluation: &Evaluation, Task { unit, traces, .. }: Task) -> Result<Vec<Bytes>, JobError> {
    let (runs, pinned, plan) = (unit.runs().await?, unit.pin().await?, evaluation.plan());
    let rows = merge_ranges(traces.unwrap_or_default().into_iter().map(|trace| runs.rows_of(trace as usize)));
    let (columns, count) = (plan.output_columns(), rows.iter().map(ExactSizeIterator::len).sum());
    // The traces lie in most pages.
    let bytes = unit.read_bytes(columns, Some(count)).await? + pinned.stored_bytes(columns)?.into();
    let permit = evaluation.permit(bytes).await?;
    let batch = unit.read(columns, Some(&rows), &permit).await?;
    compute(plan.budget(), move || {
        let _permit = permit;
        let streams = encode_batch(&batch, STREAM_BYTES).and_then(Iterator::collect);
        Ok(streams.map_err(|error| EvalError::Batch(error.to_string()))?)
    })
    .await
}
