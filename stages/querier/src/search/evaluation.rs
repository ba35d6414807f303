//! Evaluates a search on scan units in the steps that vivace-traceql names: selects spans by the filter columns, reads
//! the output columns of those that the collector needs, and adds them.
//! Owns: the steps of one unit. `schedule` runs those of many at the same time, and `prefetch` saves round trips.
//! Does not own: which units are searched, and what is collected of them (vivace-traceql).
//! Guarantee: results are collected in the order of the units, so that the same job always gives the same answer.

mod exemplars;
mod prefetch;
mod schedule;

use std::ops::Range;
use std::sync::Arc;

use arrow::array::RecordBatch;
use parking_lot::Mutex;
use vivace_block::merge_ranges;
use vivace_compute::ANY_SIZE;
use vivace_model::UnixNanos;
use vivace_model::scan::{Projection, TraceRuns};
use vivace_model::schema::TRACE_ID;
use vivace_proto::internal::SearchJobMetrics;
use vivace_proto::internal::search_job_part::Found;
use vivace_traceql::{Batch, Collector, EvalError, NeededRows, PlanKind, ScanPlan, Selected, Spans};

use super::filter_batch::{FilterBatch, runs_of_traces};
use super::scan_unit::{PinnedUnit, ScanUnit};
use crate::compute::{bytes_of, compute_over};
use crate::id_budget::IdMemory;
use crate::job_memory::{JobMemory, ReadBytes, ScanPermit};
use crate::read_budget::ReadBudget;
use crate::{Config, JobError};

/// If more than one in N rows of a unit are needed, all of them are read.
pub(super) const SPARSE_ONE_IN: usize = 3;

/// A unit to search.
#[derive(Clone, Debug)]
pub(super) struct Task {
    pub(super) unit: ScanUnit,
    /// Only these traces, by their numbers in the unit, ascending; none: all.
    pub(super) traces: Option<Vec<u32>>,
    /// Read only the rows of these traces. If false, read all rows and filter by trace afterwards: cheaper unless there
    /// are few traces.
    pub(super) sparse: bool,
    /// Skip the unit, or its pages, if none of their spans can match the filter condition.
    pub(super) prune: bool,
    /// Only these rows of a row group, in a search for single spans; none: all.
    pub(super) rows: Option<Range<usize>>,
}

/// A unit that was searched, and which of its traces were returned.
#[derive(Clone, Debug)]
pub(super) struct SearchedUnit {
    pub(super) unit: ScanUnit,
    /// The numbers of the returned traces in the unit, ascending.
    pub(super) returned: Vec<u32>,
}

/// The evaluation of one search.
pub(super) struct Evaluation {
    plan: Arc<ScanPlan>,
    state: Mutex<State>,
    /// Limits the units that all jobs together read at the same time.
    reads: ReadBudget,
    /// Units that this job reads at the same time.
    pub(super) concurrent: usize,
    /// Rows of fragmented traces that are assembled at once, unless one trace has more.
    pub(super) rows_max: usize,
    /// The columns that are read for the selected spans of a row group; none if the filter columns include all.
    output_columns: Option<Projection>,
    memory: Arc<JobMemory>,
    pub(super) ids: Arc<IdMemory>,
}

#[derive(Debug, Default)]
struct State {
    metrics: SearchJobMetrics,
    /// Spans that start earlier cannot change the result any more.
    horizon: Option<UnixNanos>,
    searched: Vec<SearchedUnit>,
    /// Some spans were skipped because they are too old.
    too_old: bool,
    exemplar_batches: Vec<exemplars::ExemplarBatch>,
}

/// The spans of a unit that match.
struct Selection {
    filter: Arc<FilterBatch>,
    selected: Vec<Selected>,
    pinned: PinnedUnit,
    permit: Arc<ScanPermit>,
}

impl State {
    fn is_before_horizon(&self, start: UnixNanos) -> bool {
        self.horizon.is_some_and(|horizon| start < horizon)
    }
}

impl Selection {
    /// Whether a selected trace goes on in a page that was not read. Its summary needs all its rows.
    fn has_cut_off_trace(&self) -> bool {
        let mut spansets = self.selected.iter().flat_map(|selected| &selected.spansets);
        spansets.any(|spanset| self.filter.is_cut_off(spanset.trace))
    }
}

impl Task {
    pub(super) const fn all_of(unit: ScanUnit) -> Self {
        Self { unit, traces: None, sparse: false, prune: false, rows: None }
    }
}

impl Evaluation {
    pub(super) fn new(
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
            memory: Arc::clone(memory),
            ids: Arc::clone(ids),
        })
    }

    pub(super) const fn plan(&self) -> &Arc<ScanPlan> {
        &self.plan
    }

    /// Waits for the permit to read about `bytes` of a unit.
    pub(super) async fn permit(&self, bytes: impl Into<ReadBytes>) -> Result<Arc<ScanPermit>, JobError> {
        Ok(Arc::new(self.memory.scan_permit(&self.reads, bytes).await?))
    }

    fn filter_columns(&self, unit: &ScanUnit) -> &Projection {
        let within = unit.lies_in(&(self.plan.range().start..UnixNanos(u64::MAX)));
        if within { self.plan.filter_columns_within() } else { self.plan.filter_columns() }
    }

    /// Reserves memory for what is kept of each trace, until the job ends.
    pub(super) fn reserve(&self, bytes: usize) -> Result<(), JobError> {
        self.memory.reserve_groups(bytes)
    }

    /// Updates the metrics.
    pub(super) fn count(&self, change: impl FnOnce(&mut SearchJobMetrics)) {
        change(&mut self.state.lock().metrics);
    }

    /// Counts these traces, or all, and their spans. Summaries do not count: their traces were inspected before.
    fn count_inspected(&self, runs: &TraceRuns, traces: Option<&[u32]>) {
        if matches!(self.plan.kind(), PlanKind::Summaries { .. }) {
            return;
        }
        let spans =
            |traces: &[u32]| traces.iter().map(|trace| runs.rows_of(*trace as usize).len()).sum::<usize>();
        self.count(|metrics| {
            metrics.spans_inspected += traces.map_or_else(|| runs.rows(), spans) as u64;
            metrics.traces_inspected += traces.map_or(runs.len(), <[u32]>::len) as u64;
        });
    }

    /// The result, the metrics, and the units that were searched, in order.
    pub(super) async fn finish(
        self: Arc<Self>,
        collector: Collector,
    ) -> Result<(Found, SearchJobMetrics, Vec<SearchedUnit>), JobError> {
        let collector = Box::pin(self.complete_exemplars(collector)).await?;
        let this = Arc::into_inner(self).expect("all steps have ended");
        let State { metrics, searched, too_old, .. } = this.state.into_inner();
        let (budget, bytes) = (this.plan.budget(), collector.bytes());
        let mut found = compute_over(budget, bytes, move || Ok(collector.finish())).await?;
        if let Found::Traces(traces) = &mut found {
            traces.more |= too_old;
        }
        Ok((found, metrics, searched))
    }

    /// Whether only the newest traces are needed, and one with this start cannot be among them. If so, the answer says
    /// that there may be more.
    pub(super) fn too_old(&self, start: UnixNanos) -> bool {
        let mut state = self.state.lock();
        let too_old = state.is_before_horizon(start);
        state.too_old |= too_old;
        too_old
    }

    /// Selects the spans that match, in the rows of some pages or of all. None if there are none.
    async fn select(
        &self,
        task: Task,
        pages: Option<Vec<Range<usize>>>,
        pinned: PinnedUnit,
        permit: Arc<ScanPermit>,
    ) -> Result<Option<Selection>, JobError> {
        if pages.is_some() && !self.goes_by_trace(&task) {
            match self.select_in(task.clone(), pages, pinned.clone(), Arc::clone(&permit)).await? {
                Some(cut) if cut.has_cut_off_trace() => self.count(|metrics| cut.filter.uncount(metrics)),
                selection => return Ok(selection),
            }
        }
        self.select_in(task, None, pinned, permit).await
    }

    /// Whether selecting needs trace ids and all rows of each trace. A search for single spans needs neither.
    fn goes_by_trace(&self, task: &Task) -> bool {
        task.traces.is_some() || self.plan.needs_full_trace() || task.unit.is_recent()
    }

    /// As [`Self::select`], in the rows of some pages or of all.
    async fn select_in(
        &self,
        task: Task,
        pages: Option<Vec<Range<usize>>>,
        pinned: PinnedUnit,
        permit: Arc<ScanPermit>,
    ) -> Result<Option<Selection>, JobError> {
        let by_trace = self.goes_by_trace(&task);
        let Task { unit, traces, sparse, .. } = task;
        if !sparse {
            self.prefetch_filter(&unit, &pinned, by_trace, pages.as_deref()).await?;
        }
        let all = if by_trace { Some(unit.runs().await?) } else { None };
        let only = all.as_ref().zip(traces.as_ref()).filter(|_| sparse);
        let read = only
            .map(|(all, traces)| merge_ranges(traces.iter().map(|trace| all.rows_of(*trace as usize))))
            .or(pages);
        if sparse {
            self.prefetch_traces(&unit, &pinned, read.as_deref()).await?;
        }
        let columns = unit.read(self.filter_columns(&unit), read.as_deref(), &permit).await?;
        match &all {
            Some(all) => self.count_inspected(all, traces.as_deref()),
            None => self.count(|metrics| metrics.spans_inspected += columns.num_rows() as u64),
        }
        let (plan, permits) = (Arc::clone(&self.plan), self.step_permits(&permit));
        let bytes = self.bytes_of(&columns);
        let select = move || {
            let _permits = permits;
            let of_read =
                |all: Arc<TraceRuns>| runs_of_traces(&all, traces.as_deref().unwrap_or_default()).into();
            let runs = if sparse { all.map(of_read) } else { all };
            let filter = FilterBatch { unit, read, columns, runs, runs_of_unit: None };
            let mut selected = plan.select(&filter.spans())?;
            if let Some(traces) = traces.filter(|_| !sparse) {
                selected.iter_mut().for_each(|selected| selected.keep_traces(&traces));
            }
            Ok((filter, selected))
        };
        let (mut filter, mut selected) = compute_over(self.plan.budget(), bytes, select).await?;
        if selected.iter().all(|selected| selected.rows.is_empty()) {
            self.record_searched(filter.unit, Vec::new(), true);
            return Ok(None);
        }
        if !by_trace && self.plan.output_columns().fixed.contains(TRACE_ID) {
            let runs = filter.read_runs().await?;
            self.count(|metrics| metrics.traces_inspected += runs.len() as u64);
            if matches!(self.plan.kind(), PlanKind::Traces { .. }) {
                selected.iter_mut().for_each(|selected| selected.group_by_trace(runs));
            }
        }
        self.prefetch_output(&filter, &selected, &pinned).await?;
        Ok(Some(Selection { filter: Arc::new(filter), selected, pinned, permit }))
    }

    /// Collects the selected spans of a unit.
    async fn collect(&self, collector: Collector, selection: Selection) -> Result<Collector, JobError> {
        let Selection { filter, selected, pinned: _pinned, permit } = selection;
        let to_read = self.output_columns.as_ref().filter(|_| !filter.unit.is_recent());
        let (has_output, batch) = (to_read.is_none(), Arc::clone(&filter));
        let choose_rows = move |plan: &ScanPlan, collector: &mut Collector| {
            let rows = collector.needed_rows(selected, &batch.spans())?;
            if has_output {
                collector.add(&Batch::new(&batch.spans(), &rows, plan.output_columns(), None)?)?;
            }
            Ok(rows)
        };
        let (mut collector, rows) = self.step(collector, &filter.columns, &permit, choose_rows).await?;
        let returned = if self.completes_summaries() { rows.trace_numbers() } else { Vec::new() };
        let returned = returned.into_iter().map(|trace| filter.trace_in_unit(trace)).collect();
        if let Some(columns) = to_read.filter(|_| !rows.numbers().is_empty()) {
            collector = self.read_and_add(collector, &filter, rows, columns, &permit).await?;
        }
        self.defer_exemplars(&mut collector, &filter);
        self.record_searched(filter.unit.clone(), returned, true);
        Ok(collector)
    }

    /// Reads output columns of the rows, and adds them.
    async fn read_and_add(
        &self,
        mut collector: Collector,
        filter: &Arc<FilterBatch>,
        rows: NeededRows,
        columns: &Projection,
        permit: &Arc<ScanPermit>,
    ) -> Result<Collector, JobError> {
        // The metadata of the unit may have the names of all its attributes.
        if matches!(self.plan.kind(), PlanKind::TagNames { .. })
            && rows.numbers().len() == filter.unit.rows()
            && let Some(names) = filter.unit.attribute_names(columns).await?
        {
            collector.add_tag_names(&names)?;
            return Ok(collector);
        }
        let output = filter.read(columns, rows.numbers()).await?;
        permit.track(&output);
        let (filter, read) = (Arc::clone(filter), output.clone());
        let add = move |plan: &ScanPlan, collector: &mut Collector| {
            collector.add(&Batch::new(&filter.spans(), &rows, plan.output_columns(), Some(&read))?)
        };
        Ok(self.step(collector, &output, permit, add).await?.0)
    }

    /// Evaluates full traces that were assembled from several units.
    pub(super) async fn run_assembled(
        &self,
        collector: Collector,
        batch: RecordBatch,
        runs: TraceRuns,
        permit: Arc<ScanPermit>,
    ) -> Result<Collector, JobError> {
        permit.track(&batch);
        self.count_inspected(&runs, None);
        let columns = batch.clone();
        let search = move |plan: &ScanPlan, collector: &mut Collector| {
            collector.search(plan, &Spans::new(&columns, &runs))
        };
        Ok(self.step(collector, &batch, &permit, search).await?.0)
    }

    /// Runs work of the collector on a batch, off the async threads unless it is small, and reserves memory for what
    /// was collected.
    async fn step<T: Send + 'static>(
        &self,
        mut collector: Collector,
        batch: &RecordBatch,
        permit: &Arc<ScanPermit>,
        work: impl FnOnce(&ScanPlan, &mut Collector) -> Result<T, EvalError> + Send + 'static,
    ) -> Result<(Collector, T), JobError> {
        let (plan, permits) = (Arc::clone(&self.plan), self.step_permits(permit));
        let step = move || {
            let (memory, _permit) = &permits;
            let result = work(&plan, &mut collector)?;
            memory.reserve_groups(collector.bytes())?;
            Ok((collector, result))
        };
        let (collector, result) = compute_over(self.plan.budget(), self.bytes_of(batch), step).await?;
        self.state.lock().horizon = collector.horizon();
        Ok((collector, result))
    }

    /// Approximate bytes that the query processes in a batch.
    fn bytes_of(&self, batch: &RecordBatch) -> usize {
        // Some regular expressions take long for a single text.
        if self.plan.may_have_patterns() { ANY_SIZE } else { bytes_of(batch) }
    }

    /// The permits that a compute step keeps, because it continues after the job was cancelled.
    fn step_permits(&self, permit: &Arc<ScanPermit>) -> (Arc<JobMemory>, Arc<ScanPermit>) {
        (Arc::clone(&self.memory), Arc::clone(permit))
    }

    fn record_searched(&self, unit: ScanUnit, returned: Vec<u32>, inspected: bool) {
        let mut state = self.state.lock();
        if !unit.is_recent() {
            state.metrics.row_groups_inspected += u64::from(inspected);
            state.metrics.row_groups_skipped += u64::from(!inspected);
        }
        if self.completes_summaries() {
            state.searched.push(SearchedUnit { unit, returned });
        }
    }

    /// Whether found traces may have fragments that did not match, which their summaries have to cover.
    fn completes_summaries(&self) -> bool {
        matches!(self.plan.kind(), PlanKind::Traces { .. }) && !self.plan.needs_full_trace()
    }
}
