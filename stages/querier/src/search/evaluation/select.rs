//! The first step of a unit: reads its filter columns, and selects the spans that match.

use std::ops::Range;
use std::sync::Arc;

use vivace_block::merge_ranges;
use vivace_model::scan::Projection;
use vivace_traceql_evaluation::{PlanKind, Selected, Spans};

use super::drawn_traces::drawn_traces;
use super::filter_batch::{FilterBatch, runs_of_traces};
use super::{Evaluation, SearchedUnit, UnitTask};
use crate::JobError;
use crate::compute::compute_over;
use crate::job_memory::ScanPermit;
use crate::search::scan_units::PinnedUnit;

/// The spans of a unit that match.
pub(super) struct Selection {
    pub(super) filter: Arc<FilterBatch>,
    pub(super) selected: Vec<Selected>,
    pub(super) pinned: PinnedUnit,
    pub(super) permit: Arc<ScanPermit>,
}

impl Selection {
    /// Whether a selected trace goes on in a page that was not read. Its summary needs all its rows.
    fn has_cut_off_trace(&self) -> bool {
        let mut spansets = self.selected.iter().flat_map(|selected| &selected.spansets);
        spansets.any(|spanset| self.filter.is_cut_off(spanset.trace))
    }
}

impl Evaluation {
    /// Selects the spans that match, in the rows of some pages if these are enough, or else of all. None if there are
    /// no such spans.
    pub(super) async fn select(
        &self,
        mut task: UnitTask,
        pages: Option<Vec<Range<usize>>>,
        pinned: PinnedUnit,
        permit: Arc<ScanPermit>,
    ) -> Result<Option<Selection>, JobError> {
        if task.prune && !self.goes_by_trace(&task) && self.only_surrounds_range(&task.unit, &permit).await? {
            self.record_skipped(task.unit);
            return Ok(None);
        }

        if let Some(one_in) = task.traces_one_in {
            let drawn = drawn_traces(task.unit.runs().await?.ids(), one_in);
            if drawn.is_empty() {
                self.record_skipped(task.unit);
                return Ok(None);
            }
            task = task.of_few(drawn);
        }

        let unit = task.unit.clone();
        let Some(task) = self.with_all_operands(task, &permit).await? else {
            self.record_skipped(unit);
            return Ok(None);
        };

        // A draw reports the size of each trace, and some pages would show only a part of a large one.
        if pages.is_some() && !self.goes_by_trace(&task) && !matches!(self.plan.kind(), PlanKind::Draw) {
            match self.select_in(task.clone(), pages, pinned.clone(), Arc::clone(&permit)).await? {
                Some(cut) if cut.has_cut_off_trace() => self.count(|metrics| cut.filter.uncount(metrics)),
                selection => return Ok(selection),
            }
        }

        self.select_in(task, None, pinned, permit).await
    }

    /// Leaves out the traces that lack a span for an operand of a structural query, so that their nested sets are not
    /// read. None if no trace remains.
    async fn with_all_operands(
        &self,
        mut task: UnitTask,
        permit: &Arc<ScanPermit>,
    ) -> Result<Option<UnitTask>, JobError> {
        let columns = self.plan.operand_columns().filter(|_| task.prune && !task.unit.is_recent());
        let Some(columns) = columns else { return Ok(Some(task)) };

        let runs = task.unit.runs().await?;
        let batch = task.unit.read(&columns, None, permit).await?;
        let bytes = self.bytes_of(&batch);
        let plan = Arc::clone(&self.plan);
        let permits = self.step_permits(permit);

        let narrow = move || {
            let _permits = permits;
            let mut traces = task.traces.take().unwrap_or_else(|| (0..runs.len() as u32).collect());
            plan.retain_with_operands(&Spans::new(&batch, &runs), &mut traces)?;
            Ok((!traces.is_empty()).then(|| task.of_traces(traces, &runs, &plan)))
        };
        compute_over(self.plan.budget(), bytes, narrow).await
    }

    /// Whether selecting needs trace ids and all rows of each trace. A search for single spans needs neither.
    fn goes_by_trace(&self, task: &UnitTask) -> bool {
        task.traces.is_some() || self.plan.needs_full_trace() || task.unit.is_recent()
    }

    /// As [`Self::select`], in exactly these pages, or in all.
    async fn select_in(
        &self,
        task: UnitTask,
        pages: Option<Vec<Range<usize>>>,
        pinned: PinnedUnit,
        permit: Arc<ScanPermit>,
    ) -> Result<Option<Selection>, JobError> {
        let by_trace = self.goes_by_trace(&task);
        let filter = self.read_filter_columns(&task, pages, &pinned, &permit).await?;
        let (mut filter, mut selected) = self.apply_filter(task, filter, &permit).await?;

        if selected.iter().all(|selected| selected.rows.is_empty()) {
            self.record_inspected(SearchedUnit::without_traces(filter.unit));
            return Ok(None);
        }

        self.complete_starts(&mut filter, &selected, &pinned, &permit).await?;

        // A search for single spans reads trace ids only now that some span has matched.
        if !by_trace && self.plan.needs_trace_ids() {
            let runs = filter.read_runs().await?;
            self.count(|metrics| metrics.traces_inspected += runs.len() as u64);
            if matches!(self.plan.kind(), PlanKind::Traces { .. }) {
                for selected in &mut selected {
                    selected.group_by_trace(runs);
                }
            }
        }

        self.prefetch_output(&filter, &selected, &pinned).await?;
        Ok(Some(Selection { filter: Arc::new(filter), selected, pinned, permit }))
    }

    /// Reads the rows of the task's traces if it is sparse, or else those of the pages. The runs of the batch are still
    /// those of the whole unit.
    async fn read_filter_columns(
        &self,
        task: &UnitTask,
        pages: Option<Vec<Range<usize>>>,
        pinned: &PinnedUnit,
        permit: &ScanPermit,
    ) -> Result<FilterBatch, JobError> {
        let unit = &task.unit;
        let by_trace = self.goes_by_trace(task);
        let is_sparse = task.sparse_rows.is_some();
        if !is_sparse {
            self.prefetch_filter(unit, pinned, by_trace, pages.as_deref()).await?;
        }

        let runs = if by_trace { Some(unit.runs().await?) } else { None };
        let rows = match (&runs, &task.traces) {
            (Some(runs), Some(traces)) if is_sparse => {
                Some(merge_ranges(traces.iter().map(|trace| runs.rows_of(*trace as usize))))
            }
            _ => pages,
        };
        if is_sparse {
            self.prefetch_traces(unit, pinned, rows.as_deref()).await?;
        }

        let columns = unit.read(self.filter_columns(unit), rows.as_deref(), permit).await?;
        match &runs {
            Some(runs) => self.count_inspected(runs, task.traces.as_deref()),
            None => self.count(|metrics| metrics.spans_inspected += columns.num_rows() as u64),
        }
        Ok(FilterBatch {
            unit: unit.clone(),
            read: rows,
            columns,
            runs,
            runs_of_unit: None,
            approximate_start: None,
        })
    }

    /// Evaluates the filter on the task's traces, off the async threads unless the batch is small.
    async fn apply_filter(
        &self,
        task: UnitTask,
        mut filter: FilterBatch,
        permit: &Arc<ScanPermit>,
    ) -> Result<(FilterBatch, Vec<Selected>), JobError> {
        let UnitTask { traces, sparse_rows, .. } = task;
        let sparse = sparse_rows.is_some();
        let plan = Arc::clone(&self.plan);
        let permits = self.step_permits(permit);
        let bytes = self.bytes_of(&filter.columns);
        let is_in_range = filter.unit.lies_in(self.plan.range());
        let has_no_filter =
            filter.runs.is_none() && *self.filter_columns(&filter.unit) == Projection::default();

        let select = move || {
            let _permits = permits;
            if sparse && let Some(runs) = &mut filter.runs {
                *runs = Arc::new(runs_of_traces(runs, traces.as_deref().unwrap_or_default()));
            }

            if let Some(extended) = plan.with_derived(&filter.spans())? {
                filter.columns = extended;
            }

            let spans = filter.spans();
            let mut selected = if is_in_range { plan.select_in_range(&spans)? } else { plan.select(&spans)? };
            if !sparse && let Some(traces) = &traces {
                for selected in &mut selected {
                    selected.keep_traces(traces);
                }
            }
            Ok((filter, selected))
        };

        // Listing all rows takes less time than changing threads.
        if has_no_filter { select() } else { compute_over(self.plan.budget(), bytes, select).await }
    }
}
