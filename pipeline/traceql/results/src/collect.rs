//! Collects the results of a search job.
//! Owns: what is kept of the matching spans, and the form in which it is sent to the query-frontend.
//! Does not own: matching (vivace-traceql-evaluation), merging the results of several jobs (`merge`).

mod batch;
mod draw_collector;
mod needed_rows;
mod rows_collector;
pub(crate) mod series;
mod span_times;
mod summaries_collector;
mod tags_collector;
mod traces_collector;

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::array::RecordBatch;
use vivace_model::{UnixNanos, WorkBudget};
use vivace_proto::internal::search_job_part::Found;
use vivace_traceql_evaluation::{EvalError, PlanKind, ScanPlan, Selected, Spans};

pub use self::batch::Batch;
use self::draw_collector::DrawCollector;
pub use self::needed_rows::NeededRows;
use self::rows_collector::RowsCollector;
use self::series::SeriesCollector;
pub use self::span_times::SpanTimes;
use self::summaries_collector::SummariesCollector;
use self::tags_collector::TagsCollector;
use self::traces_collector::TracesCollector;
use crate::GroupLimit;
use crate::trace_weights::TraceWeights;

/// Collects the results of one job, batch by batch. Each kind of result has a collector, which adds a [`Batch`].
#[derive(Debug)]
pub struct Collector {
    /// Boxed: it is large, and moves between threads with each batch.
    kind: Box<CollectorKind>,
    groups: GroupLimit,
    budget: WorkBudget,
    limits_joins: bool,
}

#[derive(Debug)]
enum CollectorKind {
    Traces(TracesCollector),
    Series(SeriesCollector),
    Tags(TagsCollector),
    Summaries(SummariesCollector),
    Draw(DrawCollector),
    Rows(RowsCollector),
}

impl Collector {
    /// An empty collector.
    #[must_use]
    pub fn new(plan: &ScanPlan) -> Self {
        Self {
            kind: Box::new(CollectorKind::new(plan)),
            groups: GroupLimit::default(),
            budget: plan.budget().clone(),
            limits_joins: plan.limits_joins(),
        }
    }

    /// Limits the memory of groups.
    #[must_use]
    pub fn with_limit(mut self, groups: GroupLimit) -> Self {
        self.groups = groups;
        self
    }

    /// For series of a sample: each span counts for the weight of its trace, and the variance is noted. Batches need
    /// their traces if the plan [`ScanPlan::needs_trace_ids`]. Call it before any is added.
    #[must_use]
    pub fn with_trace_weights(mut self, weights: Arc<TraceWeights>) -> Self {
        if let Some(series) = self.series() {
            series.weigh_traces(weights);
        }
        self
    }

    /// The rows that it needs of the spans that [`ScanPlan::select`] found. They have to be added before the next call.
    ///
    /// # Errors
    /// [`EvalError`] for a batch of another form, or when the budget is over.
    pub fn needed_rows(
        &mut self,
        mut selected: Vec<Selected>,
        filter_batch: &Spans<'_>,
    ) -> Result<NeededRows, EvalError> {
        let meter = self.budget.meter();
        meter.check()?;
        if let (CollectorKind::Traces(traces), Some(selected)) = (&mut *self.kind, selected.first_mut()) {
            traces.keep_first(selected, filter_batch)?;
        }
        Ok(match &*self.kind {
            // A summary covers all spans of its trace.
            CollectorKind::Traces(_) | CollectorKind::Summaries(_) => {
                NeededRows::of_traces(selected, filter_batch.runs())
            }
            CollectorKind::Series(_) | CollectorKind::Tags(_) | CollectorKind::Draw(_) => {
                NeededRows::of_spans(selected)
            }
            CollectorKind::Rows(rows) => {
                let mut needed = NeededRows::of_spans(selected);
                rows.keep_first(&mut needed, filter_batch)?;
                needed
            }
        })
    }

    /// Adds the spans of a batch.
    ///
    /// # Errors
    /// As [`Self::needed_rows`]; [`EvalError::TooLarge`] if groups exceed their memory limit.
    pub fn add(&mut self, batch: &Batch<'_>) -> Result<(), EvalError> {
        if batch.rows() == 0 {
            return Ok(());
        }
        let meter = self.budget.meter();
        meter.check()?;
        let batch = &batch.metered(&meter).with_limited_joins(self.limits_joins);
        match &mut *self.kind {
            CollectorKind::Traces(traces) => traces.add(batch),
            CollectorKind::Series(series) => series.add(batch),
            CollectorKind::Tags(tags) => tags.add(batch),
            CollectorKind::Summaries(summaries) => summaries.add(batch),
            CollectorKind::Draw(draw) => draw.add(batch),
            CollectorKind::Rows(rows) => rows.add(batch, self.groups),
        }?;
        self.check_bytes()
    }

    /// Selects spans of a batch that has all [`ScanPlan::columns`], and adds them.
    ///
    /// # Errors
    /// As [`ScanPlan::select`] and [`Self::add`].
    pub fn search(&mut self, plan: &ScanPlan, spans: &Spans<'_>) -> Result<(), EvalError> {
        let extended = plan.with_derived(spans)?;
        let spans = &spans.on(extended.as_ref().unwrap_or(spans.batch()));
        let rows = self.needed_rows(plan.select(spans)?, spans)?;
        self.add(&Batch::new(spans, &rows, plan.output_columns(), None)?)
    }

    /// For a search for names of attributes: adds names that are known without reading spans. `names` has one row, with
    /// an attribute of each name.
    ///
    /// # Errors
    /// As [`Self::add`].
    pub fn add_tag_names(&mut self, names: &RecordBatch) -> Result<(), EvalError> {
        if let CollectorKind::Tags(tags) = &mut *self.kind {
            tags.add_names(names)?;
        }
        self.check_bytes()
    }

    /// Gives the last filter batch a new number; returns whether it has exemplars that lack their ids. Later spans
    /// replace most exemplars, so ids are read only at the end of a job.
    pub fn defer_exemplars(&mut self, batch: usize) -> bool {
        self.series().is_some_and(|series| series.defer_exemplars(batch))
    }

    /// The rows of the exemplars that lack their ids, ascending, by the number of their filter batch.
    pub fn exemplar_rows(&mut self) -> BTreeMap<usize, Vec<u32>> {
        self.series().map(SeriesCollector::exemplar_rows).unwrap_or_default()
    }

    /// Completes the exemplars of a batch; `read` has the [`ScanPlan::exemplar_columns`] of their `rows`.
    ///
    /// # Errors
    /// [`EvalError::Batch`] for a batch of another form.
    pub fn add_exemplars(&mut self, batch: usize, rows: &[u32], read: &RecordBatch) -> Result<(), EvalError> {
        self.series().map_or(Ok(()), |series| series.add_exemplars(batch, rows, read))
    }

    fn series(&mut self) -> Option<&mut SeriesCollector> {
        if let CollectorKind::Series(series) = &mut *self.kind { Some(series) } else { None }
    }

    fn check_bytes(&self) -> Result<(), EvalError> {
        match *self.kind {
            CollectorKind::Traces(_) => self.groups.check_traces(self.bytes()),
            _ => self.groups.check(self.bytes()),
        }
    }

    /// Estimated bytes of the results. Summaries do not count: the request limits their number.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match &*self.kind {
            CollectorKind::Series(series) => series.bytes(),
            CollectorKind::Tags(tags) => tags.bytes(),
            CollectorKind::Traces(traces) => traces.bytes(),
            CollectorKind::Summaries(_) => 0,
            CollectorKind::Draw(draw) => draw.bytes(),
            CollectorKind::Rows(rows) => rows.bytes(),
        }
    }

    /// The start of the last of the newest traces, once as many as requested were found. Spans that end before it
    /// cannot add a trace.
    #[must_use]
    pub fn horizon(&self) -> Option<UnixNanos> {
        match &*self.kind {
            CollectorKind::Traces(traces) => traces.horizon(),
            _ => None,
        }
    }

    /// Rank and id of the last trace, once as many as requested were found. Only greater ones can be added.
    #[must_use]
    pub fn last_rank(&self) -> Option<(u64, u128)> {
        match &*self.kind {
            CollectorKind::Traces(traces) => traces.last_rank(),
            _ => None,
        }
    }

    /// The results.
    #[must_use]
    pub fn finish(self) -> Found {
        match *self.kind {
            CollectorKind::Traces(traces) => Found::Traces(traces.finish()),
            CollectorKind::Series(series) => Found::Series(series.finish()),
            CollectorKind::Tags(tags) => Found::Tags(tags.finish()),
            CollectorKind::Summaries(summaries) => Found::Traces(summaries.finish()),
            CollectorKind::Draw(draw) => Found::Drawn(draw.finish()),
            CollectorKind::Rows(rows) => Found::Rows(rows.finish()),
        }
    }
}

impl CollectorKind {
    fn new(plan: &ScanPlan) -> Self {
        match plan.kind() {
            PlanKind::Traces { order, limit, spans_max, attributes } => {
                Self::Traces(TracesCollector::new(*order, *limit, *spans_max, attributes, plan))
            }
            PlanKind::Series {
                pipelines,
                groupings,
                grid,
                exemplars_max,
                rare_exemplars_only,
                series_max,
                sketches,
                packs_sketches,
                ratios,
            } => {
                let series = SeriesCollector::new(pipelines, groupings, *grid, *exemplars_max, *series_max)
                    .with_rare_exemplars_only(*rare_exemplars_only)
                    .packing_sketches(*packs_sketches)
                    .weighted_by(ratios.clone(), plan.sampling_unit());
                Self::Series(
                    series.of(plan.selectors()).for_facets(plan.hints().facets).with_sketches(*sketches),
                )
            }
            PlanKind::TagNames { scope, names_max } => {
                Self::Tags(TagsCollector::names(scope.as_deref(), *names_max))
            }
            PlanKind::TagValues { attribute, values_max } => {
                Self::Tags(TagsCollector::values(attribute, *values_max))
            }
            PlanKind::Summaries { .. } => Self::Summaries(SummariesCollector::default()),
            PlanKind::Draw => Self::Draw(DrawCollector::default()),
            PlanKind::Rows { kind, columns } => {
                Self::Rows(RowsCollector::new(*kind, columns, plan.selectors()))
            }
        }
    }
}
