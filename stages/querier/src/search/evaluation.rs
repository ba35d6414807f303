//! Evaluates a search on scan units in two steps: select spans by the filter columns, then read the output columns of
//! the selected spans.
//! Owns: concurrency, and the order in which results are collected.
//! Does not own: which units are searched, and what is collected of them (vivace-traceql).
//! Guarantee: results are collected in the order of the units, so that the same job always gives the same answer.

use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;

use arrow::array::RecordBatch;
use futures::stream::BoxStream;
use futures::{TryStreamExt, try_join};
use parking_lot::Mutex;
use tokio::sync::mpsc;
use vivace_compute::{ANY_SIZE, Turns};
use vivace_model::UnixNanos;
use vivace_model::scan::{Projection, TraceRuns};
use vivace_proto::internal::SearchJobMetrics;
use vivace_proto::internal::search_job_part::Found;
use vivace_traceql::{Collected, Collector, NeedsOutput, PlanKind, ScanPlan, Selected, Spans};

use super::row_numbers::{keep_traces, rows_in_unit, runs_of_traces, traces_of_rows};
use super::scan_unit::{ScanUnit, merge_ranges, take_rows};
use crate::JobError;
use crate::compute::{bytes_of, compute_over};
use crate::job_memory::{JobMemory, ScanPermit};
use crate::panics::catch_panics;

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
    /// Skip the unit if none of its spans can match the filter condition.
    pub(super) prune: bool,
}

/// A unit that was searched, and which of its traces were returned.
#[derive(Clone, Debug)]
pub(super) struct SearchedUnit {
    pub(super) unit: ScanUnit,
    /// By their numbers in the unit, ascending.
    pub(super) returned: Vec<u32>,
}

/// The evaluation of one search.
pub(super) struct Evaluation {
    plan: Arc<ScanPlan>,
    state: Mutex<State>,
    /// For the units that all jobs together read at the same time.
    turns: Turns,
    /// Units that this job reads at the same time.
    concurrent: usize,
    /// The filter columns include all output columns.
    filter_covers_output: bool,
    memory: Arc<JobMemory>,
}

#[derive(Debug, Default)]
struct State {
    metrics: SearchJobMetrics,
    /// Spans that start earlier cannot change the result any more.
    horizon: Option<UnixNanos>,
    searched: Vec<SearchedUnit>,
    /// Some spans were skipped because they are too old.
    too_old: bool,
}

/// The spans of a unit that match.
struct Selection {
    unit: ScanUnit,
    /// Rows that were read; none: all.
    rows: Option<Vec<Range<usize>>>,
    /// Traces that were read, by their numbers in the unit; none: all.
    traces: Option<Vec<u32>>,
    selected: Vec<Selected>,
    columns: FilterColumns,
    prune: bool,
    permit: Arc<ScanPermit>,
}

/// The filter columns of some rows. Cheap to clone.
#[derive(Clone)]
struct FilterColumns {
    batch: RecordBatch,
    runs: Arc<TraceRuns>,
}

/// How far the collector is with the selected spans of a unit.
enum Progress {
    /// Their output columns have to be read.
    NeedsOutput(NeedsOutput),
    /// The batch with the filter columns had the output columns, too.
    Collected(Collected),
}

/// The memory of the job, and the permit of the unit.
type StepPermits = (Arc<JobMemory>, Arc<ScanPermit>);

impl Task {
    pub(super) const fn all_of(unit: ScanUnit) -> Self {
        Self { unit, traces: None, sparse: false, prune: false }
    }
}

impl Evaluation {
    pub(super) fn new(
        plan: &Arc<ScanPlan>,
        turns: &Turns,
        concurrent: usize,
        memory: &Arc<JobMemory>,
    ) -> Arc<Self> {
        Arc::new(Self {
            plan: Arc::clone(plan),
            state: Mutex::default(),
            turns: turns.clone(),
            concurrent,
            filter_covers_output: covers(plan.filter_columns_within(), plan.output_columns()),
            memory: Arc::clone(memory),
        })
    }

    pub(super) const fn plan(&self) -> &Arc<ScanPlan> {
        &self.plan
    }

    /// Waits for the permit to read about `bytes` of a unit.
    pub(super) async fn permit(&self, bytes: usize) -> Result<Arc<ScanPermit>, JobError> {
        Ok(Arc::new(self.memory.scan_permit(&self.turns, bytes).await?))
    }

    /// Waits for the permit to read the filter and output columns of a unit.
    async fn permit_of(&self, task: &Task) -> Result<Arc<ScanPermit>, JobError> {
        if task.unit.is_recent() {
            return Ok(Arc::new(self.memory.without_read()));
        }
        let rows = task.sparse.then(|| task.unit.rows() / SPARSE_ONE_IN);
        let bytes = |projection| task.unit.read_bytes(projection, rows);
        let output_bytes = if self.filter_covers_output { 0 } else { bytes(self.plan.output_columns()) };
        self.permit(bytes(self.filter_columns(&task.unit)).saturating_add(output_bytes)).await
    }

    fn filter_columns(&self, unit: &ScanUnit) -> &Projection {
        let within = unit.lies_in(&(self.plan.range().start..UnixNanos(u64::MAX)));
        if within { self.plan.filter_columns_within() } else { self.plan.filter_columns() }
    }

    /// Reserves memory for what is kept of each trace, until the job ends.
    pub(super) fn reserve(&self, bytes: usize) -> Result<(), JobError> {
        self.memory.grouped(bytes)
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

    /// Searches all units in order. Reads of blocks are counted by `Block::count`.
    pub(super) async fn run(
        self: &Arc<Self>,
        mut collector: Collector,
        mut tasks: BoxStream<'static, Result<Task, JobError>>,
    ) -> Result<Collector, JobError> {
        // Most often the newest unit has enough traces already, and no other has to be read.
        if matches!(self.plan.kind(), PlanKind::Traces { .. })
            && let Some(task) = tasks.try_next().await?
        {
            let permit = self.permit_of(&task).await?;
            if let Some(selection) = Arc::clone(self).select_caught(task, permit).await? {
                collector = self.collect_caught(collector, selection).await?;
            }
        }
        let (sender, mut receiver) = mpsc::channel(1);
        let select = async {
            // Permits are acquired in the order of the units: a unit with a permit never waits for one without.
            let permits = Arc::clone(self);
            let admitted = tasks.and_then(move |task| {
                let permits = Arc::clone(&permits);
                async move {
                    let permit = permits.permit_of(&task).await?;
                    Ok((task, permit))
                }
            });
            let work = Arc::clone(self);
            let steps = admitted.map_ok(move |(task, permit)| Arc::clone(&work).select_caught(task, permit));
            let sender = sender;
            let mut steps = pin!(steps.try_buffered(self.concurrent));
            while let Some(step) = steps.try_next().await? {
                if sender.send(step).await.is_err() {
                    break;
                }
            }
            Ok(())
        };
        let collect = async {
            while let Some(step) = receiver.recv().await {
                if let Some(selection) = step {
                    collector = self.collect_caught(collector, selection).await?;
                }
            }
            Ok(collector)
        };
        try_join!(select, collect).map(|((), collector)| collector)
    }

    /// The result, the metrics, and the units that were searched, in order.
    pub(super) async fn finish(
        self: Arc<Self>,
        collector: Collector,
    ) -> Result<(Found, SearchJobMetrics, Vec<SearchedUnit>), JobError> {
        let this = Arc::into_inner(self).expect("all steps have ended");
        let State { metrics, searched, too_old, .. } = this.state.into_inner();
        let (budget, bytes) = (this.plan.budget(), collector.bytes());
        let mut found = compute_over(budget, bytes, move || Ok(collector.finish())).await?;
        if let Found::Traces(traces) = &mut found {
            traces.more |= too_old;
        }
        Ok((found, metrics, searched))
    }

    /// Whether only the newest traces are needed and all spans of the unit are too old.
    pub(super) fn too_old(&self, unit: &ScanUnit) -> bool {
        let mut state = self.state.lock();
        let too_old = state.horizon.is_some_and(|horizon| unit.starts_before(horizon));
        state.too_old |= too_old;
        too_old
    }

    async fn is_pruned(&self, task: &Task) -> Result<bool, JobError> {
        if !task.prune {
            return Ok(false);
        }
        if self.too_old(&task.unit) {
            return Ok(true);
        }
        let range = self.plan.range();
        let starts =
            if self.plan.kind().goes_by_start() { range.clone() } else { task.unit.starts_for(range) };
        Ok(!task.unit.may_match(self.plan.condition(), Some(&starts)).await?)
    }

    /// Selects the spans that match. None if there are none.
    async fn select_caught(
        self: Arc<Self>,
        task: Task,
        permit: Arc<ScanPermit>,
    ) -> Result<Option<Selection>, JobError> {
        let unit = task.unit.clone();
        catch_panics(|| unit.name(), self.select(task, permit)).await
    }

    async fn select(
        self: Arc<Self>,
        task: Task,
        permit: Arc<ScanPermit>,
    ) -> Result<Option<Selection>, JobError> {
        if self.is_pruned(&task).await? {
            self.record_searched(task.unit, Vec::new(), false);
            return Ok(None);
        }
        let Task { unit, traces, sparse, prune } = task;
        let all = unit.runs().await?;
        let read = traces.as_ref().filter(|_| sparse);
        let rows = read.map(|traces| merge_ranges(traces.iter().map(|trace| all.rows_of(*trace as usize))));
        let batch = unit.columns(self.filter_columns(&unit), rows.as_deref()).await?;
        self.count_inspected(&all, traces.as_deref());
        // The memory of recent data is reserved already.
        if !unit.is_recent() {
            permit.has_read(&batch);
        }
        let plan = Arc::clone(&self.plan);
        let (permits, bytes) = (self.step_permits(&permit), self.bytes_of(&batch));
        let select = move || {
            let _permits = permits;
            let runs = if sparse { runs_of_traces(&all, traces.as_deref()) } else { Arc::clone(&all) };
            let columns = FilterColumns { batch, runs };
            if matches!(plan.kind(), PlanKind::Summaries { .. }) {
                return Ok((columns, Vec::new(), traces, true));
            }
            let mut selected = plan.select(&columns.spans())?;
            if let Some(traces) = traces.as_deref().filter(|_| !sparse) {
                selected.iter_mut().for_each(|selected| keep_traces(selected, traces));
            }
            let found = selected.iter().any(|selected| !selected.rows.is_empty());
            Ok((columns, selected, traces, found))
        };
        let (columns, selected, traces, found) = compute_over(self.plan.budget(), bytes, select).await?;
        if !found {
            self.record_searched(unit, Vec::new(), true);
            return Ok(None);
        }
        let traces = traces.filter(|_| sparse);
        Ok(Some(Selection { unit, rows, traces, selected, columns, prune, permit }))
    }

    /// Collects the selected spans of a unit.
    async fn collect_caught(
        &self,
        collector: Collector,
        selection: Selection,
    ) -> Result<Collector, JobError> {
        let unit = selection.unit.clone();
        // Boxed once for a unit: its state is large.
        catch_panics(|| unit.name(), Box::pin(self.collect(collector, selection))).await
    }

    async fn collect(&self, collector: Collector, selection: Selection) -> Result<Collector, JobError> {
        let Selection { unit, rows, traces, selected, columns, prune, permit } = selection;
        // Checked again, because the first check depends on timing.
        if prune && self.too_old(&unit) {
            self.record_searched(unit, Vec::new(), true);
            return Ok(collector);
        }
        let has_output = self.filter_covers_output || unit.is_recent();
        let (plan, filter, permits) = (Arc::clone(&self.plan), columns.clone(), self.step_permits(&permit));
        let bytes = self.bytes_of(&filter.batch);
        let begin = move || {
            let (memory, _permit) = &permits;
            let batch = collector.filtered(selected, &filter.spans())?;
            let returned = match plan.kind() {
                PlanKind::Traces { .. } => traces_of_rows(batch.rows(), &filter.runs, traces.as_deref()),
                _ => Vec::new(),
            };
            if !has_output && !batch.rows().is_empty() {
                return Ok((returned, Progress::NeedsOutput(batch)));
            }
            let collected = filter.add_output(batch)?;
            memory.grouped(collected.bytes())?;
            Ok((returned, Progress::Collected(collected)))
        };
        let (returned, progress) = compute_over(self.plan.budget(), bytes, begin).await?;
        let collected = match progress {
            Progress::Collected(collected) => collected,
            Progress::NeedsOutput(batch) => {
                self.read_output(batch, &unit, rows.as_deref(), columns, &permit).await?
            }
        };
        let collector = match collected {
            Collected::Done(collector) => collector,
            Collected::NeedsExemplars(batch) => {
                let unit_rows = rows_in_unit(batch.rows(), rows.as_deref());
                let exemplars = unit.columns(self.plan.exemplar_columns(), Some(&unit_rows)).await?;
                batch.add_exemplars(&Spans::without_traces(&exemplars))?
            }
        };
        self.record_searched(unit, returned, true);
        self.state.lock().horizon = collector.horizon();
        Ok(collector)
    }

    /// Reads the output columns that the collector needs, and adds them; `read` are the rows that were read before.
    async fn read_output(
        &self,
        batch: NeedsOutput,
        unit: &ScanUnit,
        read: Option<&[Range<usize>]>,
        columns: FilterColumns,
        permit: &Arc<ScanPermit>,
    ) -> Result<Collected, JobError> {
        let all_rows = batch.rows().len() == unit.rows();
        if all_rows && matches!(self.plan.kind(), PlanKind::TagNames { .. }) {
            // The metadata of the unit may have the names.
            if let Some(names) = unit.attribute_names(self.plan.output_columns()).await? {
                return Ok(batch.add_tag_names(&Spans::without_traces(&names))?);
            }
        }
        let unit_rows = rows_in_unit(batch.rows(), read);
        let output = unit.columns(self.plan.output_columns(), Some(&unit_rows)).await?;
        permit.has_read(&output);
        let (permits, bytes) = (self.step_permits(permit), self.bytes_of(&output));
        let add = move || {
            let (memory, _permit) = &permits;
            let collected = batch.add_output(&columns.spans(), &Spans::without_traces(&output))?;
            memory.grouped(collected.bytes())?;
            Ok(collected)
        };
        compute_over(self.plan.budget(), bytes, add).await
    }

    /// Evaluates full traces that were assembled from several units.
    pub(super) async fn run_assembled(
        &self,
        collector: Collector,
        batch: RecordBatch,
        runs: TraceRuns,
        permit: Arc<ScanPermit>,
    ) -> Result<Collector, JobError> {
        permit.has_read(&batch);
        let columns = FilterColumns { batch, runs: Arc::new(runs) };
        self.count_inspected(&columns.runs, None);
        let (plan, permits) = (Arc::clone(&self.plan), self.step_permits(&permit));
        let bytes = self.bytes_of(&columns.batch);
        let work = move || {
            let (memory, _permit) = &permits;
            let selected = plan.select(&columns.spans())?;
            if selected.iter().all(|selected| selected.rows.is_empty()) {
                return Ok(collector);
            }
            let collected = columns.add_output(collector.filtered(selected, &columns.spans())?)?;
            memory.grouped(collected.bytes())?;
            match collected {
                Collected::Done(collector) => Ok(collector),
                Collected::NeedsExemplars(batch) => {
                    let exemplars = take_rows(&columns.batch, batch.rows().to_vec())?;
                    Ok(batch.add_exemplars(&Spans::without_traces(&exemplars))?)
                }
            }
        };
        compute_over(self.plan.budget(), bytes, work).await
    }

    /// About how many bytes evaluating the query on a batch goes through.
    fn bytes_of(&self, batch: &RecordBatch) -> usize {
        // Some regular expressions take long for a single text.
        if self.plan.may_have_patterns() { ANY_SIZE } else { bytes_of(batch) }
    }

    /// Moved into work off the async threads, which continues after the job was cancelled.
    fn step_permits(&self, permit: &Arc<ScanPermit>) -> StepPermits {
        (Arc::clone(&self.memory), Arc::clone(permit))
    }

    fn record_searched(&self, unit: ScanUnit, returned: Vec<u32>, inspected: bool) {
        let mut state = self.state.lock();
        if !unit.is_recent() {
            state.metrics.row_groups_inspected += u64::from(inspected);
            state.metrics.row_groups_skipped += u64::from(!inspected);
        }
        // Only these results are completed with summaries.
        if matches!(self.plan.kind(), PlanKind::Traces { .. }) && !self.plan.needs_full_trace() {
            state.searched.push(SearchedUnit { unit, returned });
        }
    }
}

impl FilterColumns {
    fn spans(&self) -> Spans<'_> {
        Spans::new(&self.batch, &self.runs)
    }

    /// Adds the output columns, which this batch has, too.
    fn add_output(&self, batch: NeedsOutput) -> Result<Collected, JobError> {
        let output = if batch.rows().len() == self.batch.num_rows() {
            self.batch.clone()
        } else {
            take_rows(&self.batch, batch.rows().to_vec())?
        };
        Ok(batch.add_output(&self.spans(), &Spans::without_traces(&output))?)
    }
}

/// Whether the first projection has all columns of the second.
fn covers(first: &Projection, second: &Projection) -> bool {
    second.fixed.is_subset(&first.fixed)
        && second.scopes.is_subset(&first.scopes)
        && second.attributes.iter().all(|(scope, key)| first.includes(*scope, key))
}
