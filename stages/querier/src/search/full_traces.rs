//! Searches that need full traces, over all scan units of a partition.
//! Owns: which traces lie in one unit, and assembling the others.
//! Does not own: which traces may match (`candidates`), the meaning of a query (vivace-traceql), how fragments are
//! assembled (vivace-spans).
//! Guarantee: a full trace has its spans in all units of the candidates, each once, whatever their times are.
//! Memory:
//! - the ids and times of the traces in the units of the candidates (`id_budget`)
//! - the rows of a few units at a time
//! - the fragments of as many traces as `rows_max` allows

use std::ops::Range;
use std::sync::Arc;

use arrow::array::RecordBatch;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use vivace_block::merge_ranges;
use vivace_model::scan::{Projection, TraceRuns};
use vivace_spans::{ASSEMBLE_COLUMNS, assemble};
use vivace_traceql::{Collector, EvalError};

use super::candidates::Candidates;
use super::evaluation::{Evaluation, SPARSE_ONE_IN, Task};
use super::indexed_unit::concurrently;
use super::scan_unit::ScanUnit;
use crate::JobError;
use crate::compute::compute;
use crate::job_memory::{ReadBytes, ScanPermit};

/// A unit and the rows to read of it.
type Read = (ScanUnit, Vec<Range<usize>>);

/// The traces that may match, and which of them have to be assembled.
struct AssemblyPlan {
    candidates: Candidates,
    /// By candidate: whether it has to be assembled, because it is in several units.
    fragmented: Vec<bool>,
    /// By candidate: its rows in all units.
    rows: Vec<usize>,
    /// Ranges of fragmented candidates that are assembled at once.
    windows: Vec<Range<usize>>,
}

/// Evaluates the query on the candidates. Adds the number of row groups that have any to `row_groups`.
pub(super) fn evaluate<'a>(
    evaluation: &'a Arc<Evaluation>,
    collector: Collector,
    candidates: Candidates,
    row_groups: &'a mut u64,
) -> BoxFuture<'a, Result<Collector, JobError>> {
    Box::pin(async move {
        if candidates.ids.is_empty() {
            return Ok(collector);
        }
        let (budget, rows_max) = (evaluation.plan().budget(), evaluation.rows_max);
        let (mut plan, tasks, used) = compute(budget, move || {
            let plan = AssemblyPlan::new(candidates);
            let (tasks, used) = plan.tasks();
            Ok((plan, tasks, used))
        })
        .await?;
        evaluation.count(|metrics| {
            metrics.row_groups_inspected +=
                used - tasks.iter().filter(|task| !task.unit.is_recent()).count() as u64;
        });
        let mut collector = evaluation.run(collector, tasks).await?;
        let old: Vec<bool> = plan
            .candidates
            .units
            .iter()
            .map(|indexed| evaluation.too_old(indexed.unit.latest_start()))
            .collect();
        let plan = compute(budget, move || {
            plan.drop_old(&old);
            plan.cut_windows(rows_max);
            Ok(Arc::new(plan))
        })
        .await?;
        let mut columns = evaluation.plan().columns();
        columns.fixed.extend(ASSEMBLE_COLUMNS);
        for window in &plan.windows {
            let reads = plan.reads(window.clone());
            let projection = &columns;
            let bytes = |(unit, ranges): Read| async move {
                let rows = ranges.iter().map(ExactSizeIterator::len).sum();
                unit.read_bytes(projection, Some(rows)).await
            };
            let bytes = concurrently(evaluation, reads.clone(), bytes).await?;
            let bytes = bytes.into_iter().fold(ReadBytes::default(), |sum, unit| sum + unit);
            // For the fragments and for the assembled traces.
            let permit = evaluation.permit(bytes + bytes).await?;
            let (batch, runs) = assemble_fragments(evaluation, reads, &columns, &permit).await?;
            collector = evaluation.run_assembled(collector, batch, runs, permit).await?;
        }
        *row_groups += used;
        Ok(collector)
    })
}

impl AssemblyPlan {
    fn new(candidates: Candidates) -> Self {
        let count = candidates.ids.len();
        let (mut fragmented, mut rows) = (vec![false; count], vec![0_usize; count]);
        for indexed in &candidates.units {
            for member in indexed.members(&candidates.ids) {
                fragmented[member.place] = rows[member.place] > 0;
                rows[member.place] += indexed.runs.rows_of(member.trace).len();
            }
        }
        Self { candidates, fragmented, rows, windows: Vec::new() }
    }

    /// Skips fragmented traces with a span in one of the `old` units: they start no later than that span.
    fn drop_old(&mut self, old: &[bool]) {
        let Candidates { ids, units } = &self.candidates;
        for (indexed, _) in units.iter().zip(old).filter(|(_, old)| **old) {
            indexed.members(ids).for_each(|member| self.fragmented[member.place] = false);
        }
    }

    fn cut_windows(&mut self, rows_max: usize) {
        let (mut window, mut rows) = (0..0, 0);
        for at in (0..self.fragmented.len()).filter(|at| self.fragmented[*at]) {
            if rows > 0 && rows + self.rows[at] > rows_max {
                self.windows.push(std::mem::replace(&mut window, at..at));
                rows = 0;
            }
            if rows == 0 {
                window.start = at;
            }
            window.end = at + 1;
            rows += self.rows[at];
        }
        if rows > 0 {
            self.windows.push(window);
        }
    }

    /// The tasks for traces that lie in one unit, and the number of row groups with any candidate.
    fn tasks(&self) -> (Vec<Task>, u64) {
        let (mut tasks, mut used) = (Vec::new(), 0);
        for indexed in &self.candidates.units {
            let (mut traces, mut rows, mut any) = (Vec::new(), 0, false);
            for member in indexed.members(&self.candidates.ids) {
                any = true;
                if !self.fragmented[member.place] {
                    traces.push(member.trace as u32);
                    rows += self.rows[member.place];
                }
            }
            used += u64::from(any && !indexed.unit.is_recent());
            if traces.is_empty() {
                continue;
            }
            let sparse = rows * SPARSE_ONE_IN < indexed.unit.rows();
            let traces = (traces.len() < indexed.runs.len()).then_some(traces);
            // These traces lie entirely in the unit, so they can be pruned with it.
            tasks.push(Task { traces, sparse, prune: true, ..Task::all_of(indexed.unit.clone()) });
        }
        (tasks, used)
    }

    /// The rows of the fragmented candidates in a window.
    fn reads(&self, window: Range<usize>) -> Vec<Read> {
        let mut reads = Vec::new();
        for indexed in &self.candidates.units {
            let members = indexed.members(&self.candidates.ids[window.clone()]);
            let members = members.filter(|member| self.fragmented[window.start + member.place]);
            let rows = merge_ranges(members.map(|member| indexed.runs.rows_of(member.trace)));
            if !rows.is_empty() {
                reads.push((indexed.unit.clone(), rows));
            }
        }
        reads
    }
}

/// Reads the fragments of traces and assembles them.
async fn assemble_fragments(
    evaluation: &Evaluation,
    reads: Vec<Read>,
    columns: &Projection,
    permit: &Arc<ScanPermit>,
) -> Result<(RecordBatch, TraceRuns), JobError> {
    let (columns, reserved) = (Arc::new(columns.clone()), Arc::clone(permit));
    let read = move |(unit, rows)| rows_to_assemble(unit, rows, Arc::clone(&columns), Arc::clone(&reserved));
    let reads = stream::iter(reads).map(read).buffered(evaluation.concurrent).boxed();
    let units: Vec<_> = reads.try_collect().await?;
    let permit = Arc::clone(permit);
    compute(evaluation.plan().budget(), move || {
        let _permit = permit;
        let units: Vec<_> = units.iter().map(|(batch, rows)| (batch, rows.as_slice())).collect();
        Ok(assemble(&units).map_err(|error| EvalError::Batch(error.to_string()))?)
    })
    .await
}

/// A batch, and the rows of it to assemble.
async fn rows_to_assemble(
    unit: ScanUnit,
    rows: Vec<Range<usize>>,
    columns: Arc<Projection>,
    permit: Arc<ScanPermit>,
) -> Result<(RecordBatch, Vec<Range<usize>>), JobError> {
    match unit {
        ScanUnit::Recent(batch, _) => Ok((batch, rows)),
        ScanUnit::RowGroup(..) => {
            let batch = unit.read(&columns, Some(&rows), &permit).await?;
            let all = 0..batch.num_rows();
            Ok((batch, vec![all]))
        }
    }
}
