//! The second step of a unit: reads the output columns of the spans that the collector needs, and adds them.

use std::sync::Arc;

use arrow::array::RecordBatch;
use vivace_model::scan::{Projection, TraceRuns};
use vivace_traceql_evaluation::{EvalError, PlanKind, ScanPlan, Spans};
use vivace_traceql_results::{Collector, NeededRows};

use super::filter_batch::FilterBatch;
use super::select::Selection;
use super::{Evaluation, SearchedUnit};
use crate::JobError;
use crate::compute::compute_over;
use crate::job_memory::ScanPermit;

impl Evaluation {
    /// Collects the selected spans of a unit.
    pub(super) async fn collect(
        &self,
        mut collector: Collector,
        selection: Selection,
    ) -> Result<Collector, JobError> {
        let Selection { filter, selected, pinned: _pinned, permit } = selection;

        let columns_to_read = self.output_columns(&filter.unit, filter.approximate_start.is_some());
        let has_output_columns = columns_to_read.is_none();

        // One selection of single spans is needed as it is, which is not worth changing threads.
        let is_quick = !has_output_columns && selected.len() == 1 && filter.runs.is_none();

        let batch = Arc::clone(&filter);
        let choose_rows = move |plan: &ScanPlan, collector: &mut Collector| {
            let rows = collector.needed_rows(selected, &batch.spans())?;
            if has_output_columns {
                collector.add(&batch.to_collect(plan, &rows, None)?)?;
            }
            Ok(rows)
        };
        let rows;
        if is_quick {
            rows = choose_rows(&self.plan, &mut collector)?;
        } else {
            (collector, rows) = self.step(collector, &filter.columns, &permit, choose_rows).await?;
        }

        let mut returned = Vec::new();
        if self.completes_summaries() {
            returned = rows.trace_numbers().into_iter().map(|trace| filter.trace_in_unit(trace)).collect();
        }

        if let Some(columns) = columns_to_read
            && !rows.numbers().is_empty()
        {
            collector = self.read_and_add(collector, &filter, rows, columns, &permit).await?;
        }

        self.defer_exemplars(&mut collector, &filter);
        self.record_inspected(SearchedUnit { unit: filter.unit.clone(), returned });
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

        let filter = Arc::clone(filter);
        let output_columns = output.clone();
        let add = move |plan: &ScanPlan, collector: &mut Collector| {
            collector.add(&filter.to_collect(plan, &rows, Some(&output_columns))?)
        };
        let (collector, ()) = self.step(collector, &output, permit, add).await?;
        Ok(collector)
    }

    /// Evaluates full traces that were assembled from several units.
    pub(crate) async fn run_assembled(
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
        let (collector, _) = self.step(collector, &batch, &permit, search).await?;
        Ok(collector)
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
        let plan = Arc::clone(&self.plan);
        let permits = self.step_permits(permit);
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
}
