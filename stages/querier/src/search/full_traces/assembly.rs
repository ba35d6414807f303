//! Evaluates the query on the candidates of a search for full traces.
//! Owns: which traces lie in one unit, and assembling the others.
//! Does not own: which traces may match (`candidates`), the meaning of a query (vivace-traceql-evaluation), how
//! fragments are assembled (vivace-spans).
//! Guarantee: a full trace has its spans in all units of the candidates, each once, whatever their times are.
//! Memory:
//! - the ids and times of the traces in the units of the candidates (`id_budget`)
//! - the rows of a few units at a time
//! - the fragments of as many traces as `rows_max` allows

use std::ops::Range;
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::TimestampNanosecondType;
use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use vivace_block::merge_ranges;
use vivace_model::UnixNanos;
use vivace_model::scan::{Projection, TimeRange, TraceRuns};
use vivace_model::schema::START_TIME;
use vivace_spans::{ASSEMBLE_COLUMNS, assemble, numbers};
use vivace_traceql_evaluation::{EvalError, ScanPlan};
use vivace_traceql_results::Collector;

use super::candidates::Candidates;
use crate::JobError;
use crate::compute::compute;
use crate::job_memory::{ReadBytes, ScanPermit};
use crate::search::evaluation::{Evaluation, UnitTask, concurrently};
use crate::search::scan_units::ScanUnit;

/// What evaluating candidates ends with.
pub(super) struct EvaluatedCandidates {
    pub(super) collector: Collector,
    /// The number of row groups that had any candidate.
    pub(super) row_groups: u64,
}

/// The traces that may match, and which of them have to be assembled.
struct AssemblyPlan {
    candidates: Candidates,
    /// By candidate: whether it has to be assembled, because it is in several units.
    fragmented: Vec<bool>,
    /// By candidate: its rows in all units.
    rows: Vec<usize>,
    /// The number of row groups with any candidate.
    row_groups: u64,
    /// Ranges of candidates whose fragmented traces are assembled at once.
    chunks: Vec<Range<usize>>,
}

/// A unit, and its rows that belong to fragmented traces.
#[derive(Clone)]
struct FragmentRows {
    unit: ScanUnit,
    rows: Vec<Range<usize>>,
}

/// Evaluates the query on the candidates: first on those that lie in one unit, then on the fragmented ones.
pub(super) fn evaluate(
    evaluation: &Arc<Evaluation>,
    collector: Collector,
    candidates: Candidates,
) -> BoxFuture<'_, Result<EvaluatedCandidates, JobError>> {
    Box::pin(async move {
        if candidates.ids.is_empty() {
            return Ok(EvaluatedCandidates { collector, row_groups: 0 });
        }

        let scan_plan = Arc::clone(evaluation.plan());
        let make_plan = move || {
            let plan = AssemblyPlan::new(candidates);
            let tasks = plan.tasks(&scan_plan);
            Ok((plan, tasks))
        };
        let (plan, tasks) = compute(evaluation.plan().budget(), make_plan).await?;

        // A row group with a task is counted when that runs. The others have only fragments.
        let row_groups = plan.row_groups;
        let with_task = tasks.iter().filter(|task| !task.unit.is_recent()).count() as u64;
        evaluation.count(|metrics| metrics.row_groups_inspected += row_groups - with_task);

        let collector = evaluation.run(collector, tasks).await?;
        let collector = evaluate_fragmented(evaluation, collector, plan).await?;
        Ok(EvaluatedCandidates { collector, row_groups })
    })
}

/// Assembles and evaluates the fragmented traces, a chunk at a time.
async fn evaluate_fragmented(
    evaluation: &Evaluation,
    mut collector: Collector,
    mut plan: AssemblyPlan,
) -> Result<Collector, JobError> {
    // The traces that were evaluated so far may have made some units too old.
    let units = &plan.candidates.units;
    let is_old: Vec<bool> =
        units.iter().map(|indexed| evaluation.too_old(indexed.unit.latest_start())).collect();

    let rows_max = evaluation.rows_max;
    let cut = move || {
        plan.drop_old(&is_old);
        plan.cut_chunks(rows_max);
        Ok(plan)
    };
    let plan = compute(evaluation.plan().budget(), cut).await?;

    let mut columns = evaluation.plan().columns();
    columns.fixed.extend(ASSEMBLE_COLUMNS);

    for chunk in &plan.chunks {
        let fragments = plan.fragments(chunk.clone());
        let bytes = read_bytes(evaluation, &fragments, &columns).await?;

        // For the fragments and for the assembled traces.
        let permit = evaluation.permit(bytes + bytes).await?;
        let (batch, runs) = assemble_fragments(evaluation, fragments, &columns, &permit).await?;
        let start = start_min(&batch, &runs, evaluation.plan().range());
        evaluation.count(|metrics| {
            metrics.assembled_start_min = metrics.assembled_start_min.into_iter().chain(start).min();
        });
        collector = evaluation.run_assembled(collector, batch, runs, permit).await?;
    }
    Ok(collector)
}

/// The earliest start in the traces that have a span which starts in the range.
fn start_min(batch: &RecordBatch, runs: &TraceRuns, range: &TimeRange) -> Option<u64> {
    let starts = numbers::<TimestampNanosecondType>(batch, START_TIME).ok()?;
    let traces =
        (0..runs.len()).map(|trace| starts[runs.rows_of(trace)].iter().map(|start| start.cast_unsigned()));

    traces.filter(|starts| starts.clone().any(|start| range.contains(&UnixNanos(start)))).flatten().min()
}

impl AssemblyPlan {
    fn new(candidates: Candidates) -> Self {
        let mut fragmented = vec![false; candidates.ids.len()];
        let mut rows = vec![0_usize; candidates.ids.len()];
        let mut row_groups = 0;

        for indexed in &candidates.units {
            let mut has_candidate = false;
            for member in indexed.members(&candidates.ids) {
                has_candidate = true;
                // It has rows already if an earlier unit has a fragment of it.
                fragmented[member.position] = rows[member.position] > 0;
                rows[member.position] += indexed.runs.rows_of(member.trace).len();
            }

            if has_candidate && !indexed.unit.is_recent() {
                row_groups += 1;
            }
        }
        Self { candidates, fragmented, rows, row_groups, chunks: Vec::new() }
    }

    /// The tasks for traces that lie in one unit.
    fn tasks(&self, plan: &ScanPlan) -> Vec<UnitTask> {
        let mut tasks = Vec::new();

        for indexed in &self.candidates.units {
            let members = indexed.members(&self.candidates.ids);
            let whole = members.filter(|member| !self.fragmented[member.position]);
            let traces: Vec<u32> = whole.map(|member| member.trace as u32).collect();
            if traces.is_empty() {
                continue;
            }

            // These traces lie entirely in the unit, so they can be pruned with it.
            let task = UnitTask { prune: true, ..UnitTask::all_of(indexed.unit.clone()) };
            tasks.push(task.of_traces(traces, &indexed.runs, plan));
        }
        tasks
    }

    /// Skips fragmented traces with a span in a unit that is too old: they start no later than that span.
    fn drop_old(&mut self, is_old: &[bool]) {
        let Candidates { ids, units } = &self.candidates;

        for (indexed, _) in units.iter().zip(is_old).filter(|(_, is_old)| **is_old) {
            for member in indexed.members(ids) {
                self.fragmented[member.position] = false;
            }
        }
    }

    /// Each chunk gets fragmented traces with at most `rows_max` rows, or a single larger one.
    fn cut_chunks(&mut self, rows_max: usize) {
        let mut chunk_rows = 0;

        for (position, &rows) in self.rows.iter().enumerate() {
            if !self.fragmented[position] {
                continue;
            }

            match self.chunks.last_mut() {
                Some(chunk) if chunk_rows + rows <= rows_max => {
                    chunk.end = position + 1;
                    chunk_rows += rows;
                }
                _ => {
                    self.chunks.push(position..position + 1);
                    chunk_rows = rows;
                }
            }
        }
    }

    /// The rows of the fragmented candidates in a chunk.
    fn fragments(&self, chunk: Range<usize>) -> Vec<FragmentRows> {
        let ids = &self.candidates.ids[chunk.clone()];
        let is_fragmented = &self.fragmented[chunk];

        let mut fragments = Vec::new();
        for indexed in &self.candidates.units {
            let members = indexed.members(ids).filter(|member| is_fragmented[member.position]);
            let rows = merge_ranges(members.map(|member| indexed.runs.rows_of(member.trace)));
            if !rows.is_empty() {
                fragments.push(FragmentRows { unit: indexed.unit.clone(), rows });
            }
        }
        fragments
    }
}

/// About the memory for reading these columns of the fragments.
async fn read_bytes(
    evaluation: &Evaluation,
    fragments: &[FragmentRows],
    columns: &Projection,
) -> Result<ReadBytes, JobError> {
    let of_unit = |fragments: FragmentRows| async move {
        let rows = fragments.rows.iter().map(ExactSizeIterator::len).sum();
        fragments.unit.read_bytes(columns, Some(rows)).await
    };

    let by_unit = concurrently(evaluation, fragments.to_vec(), of_unit).await?;
    Ok(by_unit.into_iter().fold(ReadBytes::default(), |sum, bytes| sum + bytes))
}

/// Reads the fragments of traces and assembles them.
async fn assemble_fragments(
    evaluation: &Evaluation,
    fragments: Vec<FragmentRows>,
    columns: &Projection,
    permit: &Arc<ScanPermit>,
) -> Result<(RecordBatch, TraceRuns), JobError> {
    let columns = Arc::new(columns.clone());
    let read_permit = Arc::clone(permit);
    let read = move |fragments| read_fragments(fragments, Arc::clone(&columns), Arc::clone(&read_permit));
    let reads = stream::iter(fragments).map(read).buffered(evaluation.concurrent).boxed();
    let batches: Vec<_> = reads.try_collect().await?;

    let permit = Arc::clone(permit);
    compute(evaluation.plan().budget(), move || {
        let _permit = permit;
        let batches: Vec<_> = batches.iter().map(|(batch, rows)| (batch, rows.as_slice())).collect();
        Ok(assemble(&batches).map_err(|error| EvalError::Batch(error.to_string()))?)
    })
    .await
}

/// A batch, and the rows of it to assemble.
async fn read_fragments(
    fragments: FragmentRows,
    columns: Arc<Projection>,
    permit: Arc<ScanPermit>,
) -> Result<(RecordBatch, Vec<Range<usize>>), JobError> {
    let FragmentRows { unit, rows } = fragments;

    match unit {
        ScanUnit::Recent(batch, _) => Ok((batch, rows)),
        ScanUnit::RowGroup(..) => {
            // Otherwise the dictionaries of lists would take requests of their own.
            let pinned = unit.pin().await?;
            let with_trace_ids = false;
            pinned.prefetch(&[&*columns], with_trace_ids, Some(&rows)).await?;

            let batch = unit.read(&columns, Some(&rows), &permit).await?;
            let all = 0..batch.num_rows();
            Ok((batch, vec![all]))
        }
    }
}
