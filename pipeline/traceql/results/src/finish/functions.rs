//! Evaluates metrics functions on partial series.

use std::collections::BTreeMap;
use std::f64::consts::SQRT_2;
use std::sync::Arc;

use vivace_model::IndirectSort;
use vivace_proto::internal::Exemplar;
use vivace_traceql_evaluation::{EvalError, LabelKey};
use vivace_traceql_syntax::ast::MetricsFunction;

use super::estimator::{Estimator, Item, Resolution};
use super::margin::Margin;
use super::merged_pipeline::{MergedPipeline, Partial};
use super::{Labels, Line, compare, split_bucket};
use crate::collect::series::measure::Measure;
use crate::collect::series::{BUCKET, buckets};
use crate::limits::SeriesMemory;

/// Label with the name of the function, for series without other labels.
pub(super) const NAME: &str = "__name__";
/// Label of the quantile.
const QUANTILE: &str = "p";
/// By this factor, a value of a sketch differs from those that were rounded to it, at most.
const SKETCH_ROUNDING: f64 = 1.0 + 1.0 / 64.0;

/// Finds the margin of each interval of a series.
type Estimate = fn(Estimator, &[Item]) -> Vec<Margin>;

/// The series of a metrics pipeline: all of them, or the first `series_max` by labels and one more.
pub(super) fn lines(
    merged: &MergedPipeline,
    series_max: usize,
    memory: &SeriesMemory,
) -> Result<Vec<Line>, EvalError> {
    let divisor = Measure::of(&merged.function).divisor();
    let value = |_: f64, value: Option<f64>| value.map_or(f64::NAN, |value| value / divisor);
    let each = |samples: &dyn Fn(&Partial) -> Vec<f64>| each(merged, series_max, memory, samples);
    match &merged.function {
        MetricsFunction::Rate => each(&|partial| rates(merged, partial)),
        MetricsFunction::CountOverTime => each(&|partial| merged.counts(partial)),
        MetricsFunction::MinOverTime(_)
        | MetricsFunction::MaxOverTime(_)
        | MetricsFunction::SumOverTime(_) => each(&|partial| merged.samples(partial, f64::NAN, value)),
        MetricsFunction::AvgOverTime(_) => {
            each(&|partial| merged.samples(partial, f64::NAN, |count, sum| value(count, sum) / count))
        }
        MetricsFunction::QuantileOverTime(_, quantiles) if merged.sketched => {
            memory.reserve(merged.partials.len().saturating_mul(quantiles.len()), merged.grid.intervals)?;
            Ok(sketch_lines(merged, quantiles, divisor))
        }
        MetricsFunction::QuantileOverTime(_, quantiles) => quantile_lines(merged, quantiles, divisor, memory),
        MetricsFunction::HistogramOverTime(_) => {
            memory.reserve(merged.partials.len(), merged.grid.intervals)?;
            Ok(histogram_lines(merged, divisor))
        }
        MetricsFunction::Compare { top_n, .. } => compare::lines(merged, *top_n, memory),
    }
}

fn rates(merged: &MergedPipeline, partial: &Partial) -> Vec<f64> {
    let counts = merged.counts(partial).into_iter().enumerate();
    counts.map(|(interval, count)| count / merged.seconds(interval)).collect()
}

/// Makes one series of each partial series.
fn each(
    merged: &MergedPipeline,
    series_max: usize,
    memory: &SeriesMemory,
    samples: &dyn Fn(&Partial) -> Vec<f64>,
) -> Result<Vec<Line>, EvalError> {
    let mut partials: Vec<_> = merged.partials.iter().zip(exemplars(merged)).collect();
    let most = series_max.saturating_add(1);
    if partials.len() > most {
        partials.indirect_sort_by(|(a, _), (b, _)| a.labels.cmp(&b.labels));
        partials.truncate(most);
    }
    memory.reserve(partials.len(), merged.grid.intervals)?;
    let lines = partials.into_iter().map(|(partial, exemplars)| {
        let mut labels = partial.labels.clone();
        if merged.single {
            labels.push((NAME.into(), LabelKey::text(merged.function.name())));
        }
        Line { labels, samples: samples(partial), margins: margins(merged, partial), exemplars }
    });
    Ok(lines.collect())
}

/// The margins of a function that has one sample for each step of a partial series.
fn margins(merged: &MergedPipeline, partial: &Partial) -> Vec<Margin> {
    let divisor = Measure::of(&merged.function).divisor();
    let (estimate, divisor): (Estimate, f64) = match merged.function {
        MetricsFunction::Rate => return margins_of_rates(merged, partial),
        MetricsFunction::SumOverTime(_) => (Estimator::sums, divisor),
        MetricsFunction::AvgOverTime(_) => (Estimator::means, divisor),
        MetricsFunction::MinOverTime(_) => (Estimator::minima, divisor),
        MetricsFunction::MaxOverTime(_) => (Estimator::maxima, divisor),
        MetricsFunction::CountOverTime
        | MetricsFunction::HistogramOverTime(_)
        | MetricsFunction::QuantileOverTime(..)
        | MetricsFunction::Compare { .. } => (Estimator::counts, 1.0),
    };
    divided(merged.margins(&[partial], estimate), divisor)
}

fn divided(margins: Vec<Margin>, divisor: f64) -> Vec<Margin> {
    margins.into_iter().map(|margin| margin.divided_by(divisor)).collect()
}

fn margins_of_rates(merged: &MergedPipeline, partial: &Partial) -> Vec<Margin> {
    let of_counts = merged.margins(&[partial], Estimator::counts).into_iter().enumerate();
    of_counts.map(|(interval, margin)| margin.divided_by(merged.seconds(interval))).collect()
}

/// Exemplars of each partial series, in the unit of the results.
fn exemplars(merged: &MergedPipeline) -> Vec<Vec<(u32, Exemplar)>> {
    let divisor = Measure::of(&merged.function).divisor();
    let mut exemplars = merged.exemplars();
    exemplars.iter_mut().flatten().for_each(|(_, exemplar)| exemplar.value /= divisor);
    exemplars
}

fn histogram_lines(merged: &MergedPipeline, divisor: f64) -> Vec<Line> {
    let bucket: Arc<str> = BUCKET.into();
    let lines = merged.partials.iter().zip(exemplars(merged)).map(|(partial, exemplars)| {
        let (mut labels, edge) = split_bucket(&partial.labels);
        labels.push((Arc::clone(&bucket), LabelKey::float(edge / divisor)));
        Line { labels, samples: merged.counts(partial), margins: margins(merged, partial), exemplars }
    });
    lines.collect()
}

fn sketch_lines(merged: &MergedPipeline, quantiles: &[f64], divisor: f64) -> Vec<Line> {
    let name: Arc<str> = QUANTILE.into();
    let rounding = if merged.approximate { SQRT_2 * SKETCH_ROUNDING } else { SKETCH_ROUNDING };

    let mut lines = Vec::with_capacity(merged.partials.len() * quantiles.len());
    for (partial, exemplars) in merged.partials.iter().zip(exemplars(merged)) {
        let Some(sketches) = &partial.sketches else { continue };
        let start = lines.len();
        lines.extend(quantiles.iter().map(|quantile| {
            let mut labels = partial.labels.clone();
            labels.push((Arc::clone(&name), LabelKey::float(*quantile)));
            let samples =
                sketches.quantiles(*quantile, &merged.grid).into_iter().map(|value| value / divisor);
            let margins = merged.margins(&[partial], |estimator, items| {
                estimator.quantiles(items, *quantile, Resolution::Rounded(rounding))
            });
            Line {
                labels,
                samples: samples.collect(),
                margins: divided(margins, divisor),
                exemplars: Vec::new(),
            }
        }));
        for (interval, exemplar) in exemplars {
            place(&mut lines[start..], interval, exemplar);
        }
    }
    lines
}

/// Buckets of one series, by upper edge, and exemplars of all of them.
#[derive(Default)]
struct Buckets<'a> {
    edges: Vec<(f64, &'a Partial)>,
    exemplars: Vec<(u32, Exemplar)>,
}

impl Buckets<'_> {
    /// The margins of a quantile; none if the counts are exact.
    fn margins(&self, merged: &MergedPipeline, quantile: f64) -> Vec<Margin> {
        let Some(estimator) = merged.estimator else { return Vec::new() };

        let mut items = Vec::new();
        for (edge, partial) in &self.edges {
            items.extend(merged.items(partial).into_iter().map(|item| Item { value: *edge, ..item }));
        }

        // The sort is stable, so the values of an interval still ascend.
        items.sort_by_key(|item| item.interval);
        estimator.quantiles(&items, quantile, Resolution::Buckets)
    }
}

/// The quantiles that Tempo gives, from buckets between powers of two.
fn quantile_lines(
    merged: &MergedPipeline,
    quantiles: &[f64],
    divisor: f64,
    memory: &SeriesMemory,
) -> Result<Vec<Line>, EvalError> {
    let mut series: BTreeMap<Labels, Buckets<'_>> = BTreeMap::new();
    for (partial, exemplars) in merged.partials.iter().zip(exemplars(merged)) {
        let (labels, edge) = split_bucket(&partial.labels);
        let buckets = series.entry(labels).or_default();
        buckets.edges.push((edge, partial));
        buckets.exemplars.extend(exemplars);
    }
    memory.reserve(series.len().saturating_mul(quantiles.len()), merged.grid.intervals)?;
    let name: Arc<str> = QUANTILE.into();
    let mut lines = Vec::with_capacity(series.len() * quantiles.len());
    for (labels, mut series) in series {
        series.edges.indirect_sort_by(|a, b| a.0.total_cmp(&b.0));
        let start = lines.len();
        for quantile in quantiles {
            let mut labels = labels.clone();
            labels.push((Arc::clone(&name), LabelKey::float(*quantile)));
            let margins = divided(series.margins(merged, *quantile), divisor);
            lines.push(Line { labels, samples: Vec::new(), margins, exemplars: Vec::new() });
        }
        let own = &mut lines[start..];
        let mut steps: Vec<_> =
            series.edges.iter().map(|(edge, partial)| (*edge, partial.steps.iter().peekable())).collect();
        let mut counts = Vec::with_capacity(steps.len());
        for interval in 0..merged.grid.intervals {
            counts.clear();
            counts.extend(steps.iter_mut().map(|(edge, steps)| {
                let step = steps.next_if(|(own, ..)| *own == interval);
                (*edge, step.map_or(0.0, |(_, count, _)| merged.spans(count)))
            }));
            for (line, quantile) in own.iter_mut().zip(quantiles) {
                let sample = buckets::quantile(*quantile, &counts) / divisor;
                line.samples.push(sample);

                // Tempo rounds the rank to whole spans, which may take it beyond a narrow margin.
                if let Some(margin) = line.margins.get_mut(interval as usize) {
                    margin.low = margin.low.min(sample);
                    margin.high = margin.high.max(sample);
                }
            }
        }
        for (interval, exemplar) in series.exemplars {
            place(own, interval, exemplar);
        }
    }
    Ok(lines)
}

/// Adds an exemplar to the nearest quantile.
fn place(quantiles: &mut [Line], interval: u32, exemplar: Exemplar) {
    let distance = |line: &Line| (line.samples[interval as usize] - exemplar.value).abs();
    if let Some(nearest) = quantiles.iter_mut().min_by(|a, b| distance(a).total_cmp(&distance(b))) {
        nearest.exemplars.push((interval, exemplar));
    }
}
