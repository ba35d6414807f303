//! Final aggregation of a metrics query: makes its series from the partial series of its jobs.
//! Owns: adding up partial series, metrics functions, margins, second stages, math, order, and the limit of series.
//! Does not own: what jobs count (`collect::series`), the formats of responses.
//! Guarantee: the result does not depend on how spans were split into jobs, as long as no job dropped a series.

mod compare;
mod counts;
mod estimator;
mod functions;
mod group_table;
mod margin;
mod math;
mod merged_pipeline;
mod omissions;
mod rare_spans;
mod sketches;
mod stages;
mod steps;
mod totals;
mod unseen;

#[cfg(test)]
mod tests;

use std::sync::Arc;

use vivace_model::{IndirectSort, Weight};
use vivace_proto::internal::{Exemplar, FoundSeries, FoundTable, GroupingShape, PartialSeries, Weighting};
use vivace_traceql_evaluation::{EvalError, Grid, LabelKey};
use vivace_traceql_syntax::ast::{BinaryOp, Literal, MetricsExpr, MetricsFunction, TreeNode, Visit};

use self::merged_pipeline::MergedPipeline;
use crate::collect::series::BUCKET;
use crate::limits::SeriesMemory;
use crate::{GroupLimit, LocalDays};

pub use self::counts::ValueCounts;
pub use self::group_table::GroupTable;
pub use self::margin::{Accuracy, Margin, Support};
pub use self::omissions::{Extent, LargeTraces, Omissions, OrdinaryTraces, Sums, service_bit};

/// Maximum number of series of `compare()`: it has a few dozen for each attribute, and needs all of them.
const COMPARE_SERIES_MAX: usize = 20_000;

/// Failed or slow spans may be missing without notice up to this share of them.
const VANISHING_SHARE_MAX: f64 = 0.01;

/// How series are finished.
#[derive(Clone, Copy, Debug, Default)]
pub struct FinishOptions {
    /// Series at most; 0: no limit.
    pub series_max: usize,
    /// Exemplars of a metrics pipeline at most.
    pub exemplars_max: usize,
    /// Memory limit while series are added up and finished.
    pub groups: GroupLimit,
    /// Whether quantiles are those of sketches, not those that Tempo gives.
    pub sketches: bool,
    /// Whether jobs were asked to count sampled spans for what they stand for.
    pub extrapolate: bool,
}

/// The sampling that a query with extrapolation has found.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Sampling {
    /// Some spans stood for others, so the result is an estimate.
    pub sampled: bool,
    /// A job has counted each span once, as it knows no weights.
    pub unweighted: bool,
}

impl Sampling {
    /// Notes how a series was counted, and turns its counts into millionths of spans.
    fn add(&mut self, series: &mut PartialSeries) {
        self.sampled |= series.weighting() == Weighting::Sampled;
        if series.weighting() == Weighting::Stored {
            crate::packed_sketch::unpack(series);
            self.unweighted |= !series.counts.is_empty();
            series
                .counts
                .iter_mut()
                .for_each(|count| *count = count.saturating_mul(Weight::ONE.millionths()));
        }
    }
}

/// The series of a query.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Finished {
    /// The series, sorted by their labels.
    pub series: Vec<Series>,
    /// Whether series were dropped, here or by a job.
    pub truncated: bool,
    /// See [`SeriesMerger::is_approximate`].
    pub approximate: bool,
    /// See [`SeriesMerger::sampling`].
    pub sampling: Sampling,
    /// None unless the series are [estimates](SeriesMerger::estimate).
    pub accuracy: Option<Accuracy>,
    /// Whether the series are means, quantiles or quotients. Unlike counts, these do not even out over their points.
    pub has_ratios: bool,
}

impl Finished {
    /// Removes the estimates that rest on too few traces, and the series that have no others.
    pub fn drop_doubtful(&mut self) {
        for series in &mut self.series {
            let points = series.samples.iter_mut().zip(&series.margins);
            for (sample, _) in points.filter(|(_, margin)| margin.support != Support::Enough) {
                *sample = f64::NAN;
            }
        }
        self.series.retain(|series| series.samples.iter().any(|sample| !sample.is_nan()));
    }
}

/// One series.
#[derive(Clone, Debug, PartialEq)]
pub struct Series {
    /// Names and values.
    pub labels: Vec<(Arc<str>, Literal)>,
    /// One for each interval of the grid, at [`Grid::timestamp`]; NaN if there is none.
    pub samples: Vec<f64>,
    /// One for each sample of an estimate; empty if the series is exact.
    pub margins: Vec<Margin>,
    /// Exemplars, by time.
    pub exemplars: Vec<Exemplar>,
}

impl Series {
    /// The typical margin of its samples, as a share of their values: see [`Accuracy::margin`].
    #[must_use]
    pub fn typical_margin(&self) -> Option<f64> {
        Accuracy::of(self.samples.iter().copied().zip(self.margins.iter().copied()), true).margin
    }
}

/// The labels of a series. Series are matched and sorted by them.
type Labels = Vec<(Arc<str>, LabelKey)>;

/// Labels without that of the bucket, and the bucket's upper edge.
fn split_bucket(labels: &Labels) -> (Labels, f64) {
    let (buckets, others): (Labels, Labels) = labels
        .iter()
        .cloned()
        .partition(|(name, value)| &**name == BUCKET && matches!(value, LabelKey::Float(_)));
    let edge = buckets.first().map(|(_, value)| value.literal());
    (others, if let Some(Literal::Float(edge)) = edge { edge } else { f64::NAN })
}

/// A series while it is evaluated.
#[derive(Clone, Debug)]
struct Line {
    labels: Labels,
    samples: Vec<f64>,
    /// Empty if the samples are exact.
    margins: Vec<Margin>,
    /// Exemplars with their intervals.
    exemplars: Vec<(u32, Exemplar)>,
}

impl Line {
    /// Whether any interval has a sample.
    fn is_empty(&self) -> bool {
        self.samples.iter().all(|sample| sample.is_nan())
    }

    /// Removes the estimates that rest on no span. As 0, they would claim that there is none.
    fn drop_unsupported(&mut self) {
        for (sample, margin) in self.samples.iter_mut().zip(&self.margins) {
            if margin.support == Support::None {
                *sample = f64::NAN;
            }
        }
    }
}

/// Adds up the results of jobs. [`Self::finish`] can be called at any time.
#[derive(Debug)]
pub struct SeriesMerger {
    body: MetricsExpr,
    series_max: usize,
    groups: GroupLimit,
    /// In an aggregate: one for each grouping.
    pipelines: Vec<MergedPipeline>,
    /// In an aggregate: one for each pipeline of the query.
    measures: Vec<PipelineMeasure>,
    truncated: bool,
    lacks_rare_errors: bool,
    error_tables: Vec<Arc<[u8]>>,
    /// None unless it extrapolates.
    sampling: Option<Sampling>,
}

/// What a pipeline of an aggregate measures.
#[derive(Debug)]
struct PipelineMeasure {
    grouping: usize,
    function: MetricsFunction,
    /// Whether it is the first of its grouping.
    gives_count: bool,
}

impl SeriesMerger {
    /// An empty merger.
    #[must_use]
    pub fn new(body: &MetricsExpr, grid: Grid, options: FinishOptions) -> Self {
        let functions: Vec<_> = body.metrics_pipelines().collect();
        let is_compare = body.is_comparison();
        let series_max = match options.series_max {
            0 => usize::MAX,
            most if is_compare => most.max(COMPARE_SERIES_MAX),
            most => most,
        };
        let pipelines = functions.into_iter().map(|(spans, function, by)| {
            MergedPipeline::new(spans, function.clone(), by.is_empty(), grid, &options)
        });
        let (pipelines, groups) = (pipelines.collect(), options.groups);
        let sampling = options.extrapolate.then(Sampling::default);
        Self {
            body: body.clone(),
            series_max,
            groups,
            pipelines,
            measures: Vec::new(),
            truncated: false,
            lacks_rare_errors: false,
            error_tables: Vec::new(),
            sampling,
        }
    }

    /// Gives the intervals of its grid their true edges, if they have others.
    #[must_use]
    pub fn with_days(mut self, days: Option<&LocalDays>) -> Self {
        for merged in &mut self.pipelines {
            merged.days = days.cloned();
        }
        self
    }

    /// Makes it add up the tables of an aggregate, if there are any groupings.
    #[must_use]
    pub fn with_groupings(mut self, shapes: &[GroupingShape]) -> Self {
        if shapes.is_empty() {
            return self;
        }

        let mut pipelines = std::mem::take(&mut self.pipelines).into_iter();
        for (grouping, shape) in shapes.iter().enumerate() {
            let mut own: Vec<_> = pipelines.by_ref().take(shape.pipelines as usize).collect();
            for (position, merged) in own.iter().enumerate() {
                self.measures.push(PipelineMeasure {
                    grouping,
                    function: merged.function.clone(),
                    gives_count: position == 0,
                });
            }
            self.pipelines.push(own.remove(0).into_grouping(*shape, &own));
        }
        self
    }

    /// Adds the results of a job.
    ///
    /// # Errors
    /// [`EvalError::Batch`] if they do not belong to this query, [`EvalError::TooLarge`] if series exceed their memory
    /// limit. Some of them may have been added.
    pub fn add(&mut self, found: FoundSeries) -> Result<(), EvalError> {
        self.truncated |= found.truncated;
        self.lacks_rare_errors |= found.lacks_rare_errors;
        self.error_tables.extend(found.error_table.map(Arc::from));
        for series in found.series {
            self.add_series(series)?;
            self.check_limit()?;
        }
        for table in found.tables {
            self.add_table(table)?;
            self.check_limit()?;
        }
        Ok(())
    }

    /// The limit counts only the measures that a grouping uses. The governor counts its whole rows.
    fn check_limit(&self) -> Result<(), EvalError> {
        let tables = self.pipelines.iter().filter_map(|merged| merged.table.as_ref());
        self.groups.check(self.bytes() - tables.map(GroupTable::unused_bytes).sum::<usize>())
    }

    fn add_series(&mut self, mut series: PartialSeries) -> Result<(), EvalError> {
        if let Some(sampling) = &mut self.sampling {
            sampling.add(&mut series);
        }
        if self.measures.is_empty() {
            return self.pipelines.get_mut(series.pipeline as usize).ok_or_else(of_no_pipeline)?.add(series);
        }
        if series.intervals.is_empty() {
            return Ok(());
        }

        let PipelineMeasure { grouping, function, gives_count } =
            self.measures.get(series.pipeline as usize).ok_or_else(of_no_pipeline)?;
        let merged = &mut self.pipelines[*grouping];
        merged.approximate |= matches!(function, MetricsFunction::QuantileOverTime(..));
        merged.table.as_mut().ok_or_else(of_no_pipeline)?.add_series(function, series, *gives_count)
    }

    fn add_table(&mut self, table: FoundTable) -> Result<(), EvalError> {
        if let Some(sampling) = &mut self.sampling {
            sampling.sampled |= table.weighting() == Weighting::Sampled;
        }

        let merged = self.pipelines.get_mut(table.grouping as usize).ok_or_else(of_no_pipeline)?;
        merged.approximate |= table.is_coarse;
        merged.table.as_mut().ok_or_else(of_no_pipeline)?.add_table(table)
    }

    /// Makes the series estimates, with margins: some jobs have read a sample in which most traces have this weight.
    pub fn estimate(&mut self, one_in: u64, omissions: &Omissions) {
        if one_in <= 1 {
            return;
        }

        for merged in &mut self.pipelines {
            merged.estimate(one_in, omissions);
        }
    }

    /// About how many spans a stored one of its sample stands for; none if senders have dropped few.
    #[must_use]
    pub fn sender_weight(&self) -> Option<u64> {
        let items = self.pipelines.iter().flat_map(MergedPipeline::items_by_series).flatten();
        let weight = estimator::sender_weight(items).round() as u64;
        (weight > 1).then_some(weight)
    }

    /// The encoded tables that jobs of counted errors have returned in place of series.
    #[must_use]
    pub fn error_tables(&self) -> &[Arc<[u8]>] {
        &self.error_tables
    }

    /// Whether a sample had the errors of a service only without the rest of their traces.
    #[must_use]
    pub const fn lacks_rare_errors(&self) -> bool {
        self.lacks_rare_errors
    }

    /// Whether it counts failed or slow spans, and a good part of these may be in large traces that the sample lacks.
    #[must_use]
    pub fn lacks_rare_spans(&self, one_in: u64, omissions: &Omissions) -> bool {
        self.pipelines.iter().any(|merged| {
            let Some(filter) = merged.filter.as_ref().filter(|filter| rare_spans::requires_rare(filter))
            else {
                return false;
            };

            let counted: f64 = merged.items_by_series().flatten().map(|item| item.spans).sum();
            omissions.vanishing_spans(one_in, Some(filter)) > VANISHING_SHARE_MAX * counted
        })
    }

    /// The accuracy of the counts of each series and interval; none if they are exact.
    #[must_use]
    pub fn count_accuracy(&self) -> Option<Accuracy> {
        let points = self.pipelines.iter().flat_map(|merged| {
            merged.items_by_series().flat_map(move |items| {
                let mut counts = vec![0.0; merged.grid.intervals as usize];
                for item in &items {
                    counts[item.interval as usize] += item.spans;
                }
                let margins = merged.estimator.map(|estimator| estimator.counts(&items));
                counts.into_iter().zip(margins.unwrap_or_default())
            })
        });
        self.accuracy_of(points)
    }

    fn accuracy_of(&self, points: impl Iterator<Item = (f64, Margin)>) -> Option<Accuracy> {
        if !self.is_estimate() {
            return None;
        }

        let mut items = self.pipelines.iter().flat_map(MergedPipeline::items_by_series).flatten();
        let has_matches = items.any(|item| item.spans > 0.0);
        Some(Accuracy::of(points, has_matches))
    }

    fn is_estimate(&self) -> bool {
        self.pipelines.iter().any(|merged| merged.estimator.is_some())
    }

    fn series_memory(&self) -> SeriesMemory {
        // The accuracy needs another number of each point.
        let margin_bytes = if self.is_estimate() { size_of::<Margin>() + size_of::<f64>() } else { 0 };
        SeriesMemory::new(self.groups, self.bytes(), size_of::<f64>() + margin_bytes)
    }

    /// Estimated bytes of memory.
    #[must_use]
    pub fn bytes(&self) -> usize {
        let tables = self.error_tables.iter().map(|table| table.len());
        self.pipelines.iter().map(MergedPipeline::bytes).chain(tables).sum()
    }

    /// Estimated bytes of memory that [`Self::finish`] needs in addition.
    #[must_use]
    pub fn finished_bytes(&self) -> usize {
        let most = match &self.body {
            MetricsExpr::Pipeline { .. } => self.series_max.saturating_add(1),
            _ => usize::MAX,
        };
        let memory = self.series_memory();
        let of_pipeline =
            |merged: &MergedPipeline| memory.bytes_of(merged.partials.len().min(most), merged.grid.intervals);
        self.pipelines.iter().map(of_pipeline).fold(0, usize::saturating_add).min(self.groups.bytes_max)
    }

    /// Whether quantiles are only within a factor of 1.5, because a job counted by powers of two.
    #[must_use]
    pub fn is_approximate(&self) -> bool {
        self.pipelines.iter().any(|merged| merged.approximate)
    }

    /// What the jobs have met; nothing unless the query extrapolates.
    #[must_use]
    pub fn sampling(&self) -> Sampling {
        self.sampling.unwrap_or_default()
    }

    /// Whether any pipeline has sketches.
    #[must_use]
    pub fn has_sketches(&self) -> bool {
        self.pipelines.iter().any(|merged| merged.sketched)
    }

    /// The series so far.
    ///
    /// # Errors
    /// [`EvalError::Query`] for operands that can't be calculated with, [`EvalError::TooLarge`] as [`Self::add`].
    pub fn finish(&self) -> Result<Finished, EvalError> {
        let memory = self.series_memory();
        let mut evaluation = math::Evaluation { pipelines: self.pipelines.iter(), memory: &memory };
        let outcome = match &self.body {
            // A single pipeline has to write out only the series that are returned.
            MetricsExpr::Pipeline { .. } => evaluation.pipeline(self.series_max)?,
            body => evaluation.evaluate(body)?,
        };
        let math::MathValue::Lines(mut lines) = outcome else {
            return Err(EvalError::Query("the query has numbers only, no spans".into()));
        };

        lines.iter_mut().for_each(Line::drop_unsupported);
        lines.retain(|line| !line.is_empty());
        lines.indirect_sort_by(|a, b| a.labels.cmp(&b.labels));
        let truncated = self.truncated || lines.len() > self.series_max;
        lines.truncate(self.series_max);

        let points =
            lines.iter().flat_map(|line| line.samples.iter().copied().zip(line.margins.iter().copied()));
        Ok(Finished {
            accuracy: self.accuracy_of(points),
            has_ratios: has_ratios(&self.body),
            series: lines.into_iter().map(Line::finish).collect(),
            truncated,
            approximate: self.is_approximate(),
            sampling: self.sampling(),
        })
    }
}

impl Line {
    fn finish(self) -> Series {
        let Self { labels, samples, margins, exemplars } = self;
        let exemplars = exemplars.into_iter().filter_map(|(interval, mut exemplar)| {
            let sample = samples.get(interval as usize).copied().filter(|sample| !sample.is_nan())?;
            // Counts have no value for a single span.
            if exemplar.value.is_nan() {
                exemplar.value = sample;
            }
            Some(exemplar)
        });
        let mut exemplars: Vec<_> = exemplars.collect();
        // Ties in time are broken, so that the order does not depend on that of the jobs.
        exemplars.indirect_sort_by(|a, b| order_of(a).cmp(&order_of(b)));
        let labels = labels.into_iter().map(|(name, value)| (name, value.literal())).collect();
        Series { labels, samples, margins, exemplars }
    }
}

fn of_no_pipeline() -> EvalError {
    EvalError::Batch("results of no pipeline".into())
}

fn order_of(exemplar: &Exemplar) -> (u64, &[u8], &[u8]) {
    (exemplar.time, &exemplar.trace_id, &exemplar.span_id)
}

/// Makes the series of a query from the results of all its jobs.
///
/// # Errors
/// As [`SeriesMerger::add`] and [`SeriesMerger::finish`].
pub fn finish(
    body: &MetricsExpr,
    found: impl IntoIterator<Item = FoundSeries>,
    grid: Grid,
    options: FinishOptions,
) -> Result<Finished, EvalError> {
    let mut merger = SeriesMerger::new(body, grid, options);
    found.into_iter().try_for_each(|found| merger.add(found))?;
    merger.finish()
}

/// The values of an instant query: the only sample of each series.
pub fn instant(finished: &Finished) -> impl Iterator<Item = (&[(Arc<str>, Literal)], f64)> {
    let values =
        finished.series.iter().filter_map(|series| Some((&*series.labels, *series.samples.first()?)));
    values.filter(|(_, value)| !value.is_nan())
}

fn has_ratios(body: &MetricsExpr) -> bool {
    body.nodes().any(|node| match node {
        TreeNode::Function(MetricsFunction::AvgOverTime(_) | MetricsFunction::QuantileOverTime(..)) => true,
        TreeNode::Metrics(MetricsExpr::Binary { op: BinaryOp::Divide, right, .. }) => {
            !matches!(**right, MetricsExpr::Number(_))
        }
        _ => false,
    })
}
