//! Evaluates a search on scan units in the steps that vivace-traceql-results names: `select` finds the matching spans
//! by the filter columns, and `collect` reads the output columns of those that the collector needs, and adds them.
//! Owns: the steps of one unit. `schedule` runs those of many at the same time, and `prefetch` saves round trips.
//! Does not own: which units are searched, and what is collected of them (vivace-traceql-results).
//! Guarantee: results are collected in the order of the units, so that the same job always gives the same answer.

mod collect;
mod concurrency;
mod drawn_traces;
mod exemplars;
mod filter_batch;
mod prefetch;
mod read_ahead;
mod schedule;
mod select;
mod starts;

use std::ops::Range;
use std::sync::Arc;

use arrow::array::RecordBatch;
use parking_lot::Mutex;
use vivace_compute::ANY_SIZE;
use vivace_model::UnixNanos;
use vivace_model::scan::{Projection, TraceRuns};
use vivace_proto::internal::SearchJobMetrics;
use vivace_proto::internal::search_job_part::Found;
use vivace_traceql_evaluation::{PlanKind, ScanPlan};
use vivace_traceql_results::Collector;

pub(crate) use self::concurrency::{at_once, concurrently};
pub(crate) use self::drawn_traces::{drawn_traces, equal_part};
use self::exemplars::ExemplarBatch;
use super::scan_units::ScanUnit;
use crate::compute::{bytes_of, compute_over};
use crate::id_budget::IdMemory;
use crate::job_memory::{JobMemory, ReadBytes, ScanPermit};
use crate::read_budget::ReadBudget;
use crate::{Config, JobError};

/// If more than one in N rows of a unit are needed, all of them are read.
const SPARSE_ONE_IN: usize = 3;

/// The evaluation of one search.
pub(crate) struct Evaluation {
    plan: Arc<ScanPlan>,
    state: Mutex<State>,
    /// Limits the units that all jobs together read at the same time.
    reads: ReadBudget,
    /// Units that this job reads at the same time.
    pub(crate) concurrent: usize,
    /// Rows of fragmented traces that are assembled at once, unless one trace has more.
    pub(crate) rows_max: usize,
    /// The columns that are read for the selected spans of a row group; none if the filter columns include all.
    output_columns: Option<Projection>,
    /// The same if the collector needs no starts.
    output_columns_without_starts: Option<Projection>,
    memory: Arc<JobMemory>,
    pub(crate) ids: Arc<IdMemory>,
}

#[derive(Debug, Default)]
struct State {
    metrics: SearchJobMetrics,
    /// Spans that start earlier cannot change the result any more.
    horizon: Option<UnixNanos>,
    searched: Vec<SearchedUnit>,
    /// Some spans were skipped because they are too old.
    has_skipped_old: bool,
    exemplar_batches: Vec<ExemplarBatch>,
}

/// A unit to search.
#[derive(Clone, Debug)]
pub(crate) struct UnitTask {
    pub(crate) unit: ScanUnit,
    /// Only these traces, by their numbers in the unit, ascending; none: all.
    pub(crate) traces: Option<Vec<u32>>,
    /// About how many rows these traces have, if only those are read. None: all rows are read, and filtered by trace
    /// afterwards, which is cheaper unless there are few traces.
    pub(crate) sparse_rows: Option<usize>,
    /// Skip the unit, or its pages, if none of their spans can match the filter condition.
    pub(crate) prune: bool,
    /// Only these rows of a row group, in a search for single spans; none: all.
    pub(crate) rows: Option<Range<usize>>,
    /// Samples one trace in `n`. The traces are drawn once the unit is known to be needed, as that reads its ids.
    pub(crate) traces_one_in: Option<u32>,
}

/// A unit that was searched, and which of its traces were returned.
#[derive(Clone, Debug)]
pub(crate) struct SearchedUnit {
    pub(crate) unit: ScanUnit,
    /// The numbers of the returned traces in the unit, ascending.
    pub(crate) returned: Vec<u32>,
}

/// What an evaluation ends with.
pub(crate) struct Evaluated {
    pub(crate) found: Found,
    pub(crate) metrics: SearchJobMetrics,
    /// In order. They are recorded only if summaries have to be completed.
    pub(crate) searched: Vec<SearchedUnit>,
}

impl Evaluation {
    pub(crate) fn new(
        plan: &Arc<ScanPlan>,
        reads: &ReadBudget,
        config: &Config,
        memory: &Arc<JobMemory>,
        ids: &Arc<IdMemory>,
    ) -> Arc<Self> {
        Arc::new(Self {
            plan: Arc::clone(plan),
            state: Mutex::default(),
            reads: reads.clone(),
            concurrent: reads.job_width(),
            rows_max: config.search_rows_max,
            output_columns: plan.output_columns_to_read(),
            output_columns_without_starts: plan.output_columns_without_starts(),
            memory: Arc::clone(memory),
            ids: Arc::clone(ids),
        })
    }

    pub(crate) const fn plan(&self) -> &Arc<ScanPlan> {
        &self.plan
    }

    /// Waits for the permit to read about `bytes` of a unit.
    pub(crate) async fn permit(&self, bytes: impl Into<ReadBytes>) -> Result<Arc<ScanPermit>, JobError> {
        Ok(Arc::new(self.memory.scan_permit(&self.reads, bytes).await?))
    }

    /// Reserves memory for what is kept of each trace, until the job ends.
    pub(crate) fn reserve(&self, bytes: usize) -> Result<(), JobError> {
        self.memory.reserve_groups(bytes)
    }

    /// Updates the metrics.
    pub(crate) fn count(&self, change: impl FnOnce(&mut SearchJobMetrics)) {
        change(&mut self.state.lock().metrics);
    }

    /// Whether only the newest traces are needed, and one with this start cannot be among them. If so, the answer says
    /// that there may be more.
    pub(crate) fn too_old(&self, start: UnixNanos) -> bool {
        let mut state = self.state.lock();
        let too_old = state.is_before_horizon(start);
        state.has_skipped_old |= too_old;
        too_old
    }

    /// Ends the evaluation. No other clone of it may be left.
    pub(crate) async fn finish(self: Arc<Self>, collector: Collector) -> Result<Evaluated, JobError> {
        let collector = Box::pin(self.complete_exemplars(collector)).await?;
        let evaluation = Arc::into_inner(self).expect("all steps have ended");
        let State { metrics, searched, has_skipped_old, .. } = evaluation.state.into_inner();

        let bytes = collector.bytes();
        let mut found = compute_over(evaluation.plan.budget(), bytes, move || Ok(collector.finish())).await?;
        if let Found::Traces(traces) = &mut found {
            traces.more |= has_skipped_old;
        }
        Ok(Evaluated { found, metrics, searched })
    }

    /// A unit in which no span starts before the time range needs fewer columns to tell which spans are in it.
    fn filter_columns(&self, unit: &ScanUnit) -> &Projection {
        if let Some(columns) = self.filter_columns_without_starts(unit) {
            return columns;
        }

        let since_start = self.plan.range().start..UnixNanos(u64::MAX);
        if unit.lies_in(&since_start) {
            self.plan.filter_columns_within()
        } else {
            self.plan.filter_columns()
        }
    }

    /// The columns that are read for the selected spans of a unit; none if the filter batch has all.
    fn output_columns(&self, unit: &ScanUnit, without_starts: bool) -> Option<&Projection> {
        if unit.is_recent() {
            None
        } else if without_starts {
            self.output_columns_without_starts.as_ref()
        } else {
            self.output_columns.as_ref()
        }
    }

    /// Counts these traces, or all, and their spans. Summaries do not count: their traces were inspected before.
    fn count_inspected(&self, runs: &TraceRuns, traces: Option<&[u32]>) {
        if matches!(self.plan.kind(), PlanKind::Summaries { .. }) {
            return;
        }

        let trace_count = traces.map_or(runs.len(), <[u32]>::len);
        let span_count = match traces {
            Some(traces) => traces.iter().map(|trace| runs.rows_of(*trace as usize).len()).sum(),
            None => runs.rows(),
        };
        self.count(|metrics| {
            metrics.spans_inspected += span_count as u64;
            metrics.traces_inspected += trace_count as u64;
        });
    }

    /// Approximate bytes that the query processes in a batch.
    fn bytes_of(&self, batch: &RecordBatch) -> usize {
        // Some regular expressions take long for a single string.
        if self.plan.may_have_patterns() { ANY_SIZE } else { bytes_of(batch) }
    }

    /// The permits that a compute step keeps, because it continues after the job was cancelled.
    fn step_permits(&self, permit: &Arc<ScanPermit>) -> (Arc<JobMemory>, Arc<ScanPermit>) {
        (Arc::clone(&self.memory), Arc::clone(permit))
    }

    /// Notes that rows of a unit were read.
    fn record_inspected(&self, searched: SearchedUnit) {
        if !searched.unit.is_recent() {
            self.count(|metrics| metrics.row_groups_inspected += 1);
        }
        self.remember(searched);
    }

    /// Notes that a unit was ruled out without reading its rows.
    fn record_skipped(&self, unit: ScanUnit) {
        if !unit.is_recent() {
            self.count(|metrics| metrics.row_groups_skipped += 1);
        }
        self.remember(SearchedUnit::without_traces(unit));
    }

    fn remember(&self, searched: SearchedUnit) {
        if self.completes_summaries() {
            self.state.lock().searched.push(searched);
        }
    }

    /// Whether found traces may have fragments that did not match, which their summaries have to cover.
    fn completes_summaries(&self) -> bool {
        matches!(self.plan.kind(), PlanKind::Traces { .. }) && !self.plan.needs_full_trace()
    }
}

impl State {
    fn is_before_horizon(&self, start: UnixNanos) -> bool {
        self.horizon.is_some_and(|horizon| start < horizon)
    }
}

impl UnitTask {
    pub(crate) const fn all_of(unit: ScanUnit) -> Self {
        Self { unit, traces: None, sparse_rows: None, prune: false, rows: None, traces_one_in: None }
    }

    /// The same for a few traces of the unit.
    pub(crate) fn of_few(self, traces: Vec<u32>) -> Self {
        Self { traces: Some(traces), sparse_rows: Some(self.unit.rows() / SPARSE_ONE_IN), ..self }
    }

    /// The same for any number of its traces, which `runs` describe.
    pub(crate) fn of_traces(self, traces: Vec<u32>, runs: &TraceRuns, plan: &ScanPlan) -> Self {
        let rows: usize = traces.iter().map(|trace| runs.rows_of(*trace as usize).len()).sum();
        let left_out = self.unit.rows().saturating_sub(rows);

        // A role costs more than picking a row, so there it pays to leave out even a third.
        let is_sparse = rows * SPARSE_ONE_IN < self.unit.rows()
            || (plan.has_derived() && left_out * SPARSE_ONE_IN > self.unit.rows());
        let traces = (traces.len() < runs.len()).then_some(traces);
        Self { traces, sparse_rows: is_sparse.then_some(rows), ..self }
    }
}

impl SearchedUnit {
    /// A unit of which no trace was returned.
    pub(crate) const fn without_traces(unit: ScanUnit) -> Self {
        Self { unit, returned: Vec::new() }
    }
}
