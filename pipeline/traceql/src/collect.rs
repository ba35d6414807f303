//! Collects the results of a search job.
//! Owns: what is kept of the matching spans, and the form in which it is sent to the query-frontend.
//! Does not own: matching (`select`), merging the results of several jobs (`merge`).

pub(crate) mod labels;
mod output_rows;
mod phases;
pub(crate) mod series;
mod span_times;
mod summaries_collector;
mod tags_collector;
mod traces_collector;

use vivace_model::{UnixNanos, WorkBudget};
use vivace_proto::internal::search_job_part::Found;

pub use self::phases::{Collected, NeedsExemplars, NeedsOutput};
use self::series::SeriesCollector;
pub use self::span_times::SpanTimes;
use self::summaries_collector::SummariesCollector;
use self::tags_collector::TagsCollector;
use self::traces_collector::TracesCollector;
use crate::{GroupLimit, PlanKind, ScanPlan};

/// Collects the results of one job, batch by batch. [`Self::filtered`] begins a batch; the collector comes back when
/// the batch is complete:
///
/// ```text
/// Collector ── filtered ──► NeedsOutput ── add_output ──► Collected::Done ──────────────────────► Collector
///                                                    └──► Collected::NeedsExemplars ── add_exemplars ──┘
/// ```
#[derive(Debug)]
pub struct Collector {
    /// Boxed: it is large, and moves from phase to phase.
    kind: Box<CollectorKind>,
    groups: GroupLimit,
    budget: WorkBudget,
}

#[derive(Debug)]
enum CollectorKind {
    Traces(TracesCollector),
    Series(SeriesCollector),
    Tags(TagsCollector),
    Summaries(SummariesCollector),
}

impl Collector {
    /// An empty collector.
    #[must_use]
    pub fn new(plan: &ScanPlan) -> Self {
        Self {
            kind: Box::new(CollectorKind::new(plan)),
            groups: GroupLimit::default(),
            budget: plan.budget().clone(),
        }
    }

    /// Limits the memory of groups.
    #[must_use]
    pub fn with_limit(mut self, groups: GroupLimit) -> Self {
        self.groups = groups;
        self
    }

    /// Estimated bytes of the results. Summaries do not count: the request limits their number.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match &*self.kind {
            CollectorKind::Series(series) => series.bytes(),
            CollectorKind::Tags(tags) => tags.bytes(),
            CollectorKind::Traces(traces) => traces.bytes(),
            CollectorKind::Summaries(_) => 0,
        }
    }

    /// The start of the last of the newest traces, once as many as requested were found. Spans that end before it
    /// cannot add a trace.
    #[must_use]
    pub fn horizon(&self) -> Option<UnixNanos> {
        match &*self.kind {
            CollectorKind::Traces(traces) => traces.horizon(),
            CollectorKind::Series(_) | CollectorKind::Tags(_) | CollectorKind::Summaries(_) => None,
        }
    }

    /// Rank and id of the last trace, once as many as requested were found. Only greater ones can be added.
    #[must_use]
    pub fn last_rank(&self) -> Option<(u64, u128)> {
        match &*self.kind {
            CollectorKind::Traces(traces) => traces.last_rank(),
            CollectorKind::Series(_) | CollectorKind::Tags(_) | CollectorKind::Summaries(_) => None,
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
        }
    }
}

impl CollectorKind {
    fn new(plan: &ScanPlan) -> Self {
        match plan.kind() {
            PlanKind::Traces { order, limit, spans_max, attributes } => {
                Self::Traces(TracesCollector::new(*order, *limit, *spans_max, attributes, plan.selectors()))
            }
            PlanKind::Series { pipelines, grid, exemplars_max, series_max } => {
                let series = SeriesCollector::new(pipelines, *grid, *exemplars_max, *series_max);
                Self::Series(series.of(plan.selectors()).for_facets(plan.hints().facets))
            }
            PlanKind::TagNames { scope, names_max } => {
                Self::Tags(TagsCollector::names(scope.as_deref(), *names_max))
            }
            PlanKind::TagValues { attribute, values_max } => {
                Self::Tags(TagsCollector::values(attribute, *values_max))
            }
            PlanKind::Summaries { ids } => Self::Summaries(SummariesCollector::new(ids)),
        }
    }
}
