//! The sums of a series' intervals, and the partial series or rows of a table that they become.

use std::collections::BTreeMap;

use vivace_proto::internal::PartialSeries;
use vivace_traceql_evaluation::LabelKey;
use vivace_traceql_syntax::ast::{Attribute, MetricsFunction};

use super::bins::{self, Bins};
use super::sketch_sum::SketchSum;
use crate::collect::series::interval_table::Fold;
use crate::collect::series::measure::Measure;
use crate::collect::series::{BUCKET, buckets, label};
use crate::table::Stats;

/// A byte of an encoded sketch takes about this many in a partial series.
const SKETCH_GROWTH: usize = 12;
/// The buckets of a step take no more than a sketch of this size.
const BUCKETS_BYTES_MAX: usize = 64;

/// What is kept of each interval beside the count.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Output {
    Folded(Fold),
    /// A packed sketch for each step.
    Sketches,
    /// Sketches, too. They become a series for each bucket.
    Buckets,
    /// The measures of the grouping with this number.
    Table(usize, Measures),
}

/// What the rows of a table have beside their counts.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Measures {
    pub(super) sum: bool,
    pub(super) min: bool,
    pub(super) max: bool,
    pub(super) sketch: bool,
    /// Whether that sketch has one value for each power of two.
    pub(super) is_coarse: bool,
}

/// An interval of a series.
#[derive(Debug)]
pub(super) struct Step {
    pub(super) interval: u32,
    pub(super) count: u64,
    pub(super) sum: f64,
    pub(super) min: i64,
    pub(super) max: i64,
    /// Boxed, because most queries need none.
    pub(super) sketch: Option<Box<SketchSum>>,
}

/// A series of a metrics query, before it gets its steps.
#[derive(Debug)]
pub(super) struct SeriesSums {
    pub(super) series: PartialSeries,
    pub(super) steps: Vec<Step>,
}

impl Measures {
    pub(super) fn of(pipelines: &[(MetricsFunction, Vec<Attribute>)], has_sketches: bool) -> Self {
        let mut measures = Self::default();
        for (function, _) in pipelines {
            let Measure { fold, bucketed, .. } = Measure::of(function);
            measures.sum |= fold == Fold::Sum;
            measures.min |= fold == Fold::Min;
            measures.max |= fold == Fold::Max;
            measures.sketch |= bucketed;
        }
        Self { is_coarse: measures.sketch && !has_sketches, ..measures }
    }
}

impl Output {
    pub(super) fn of(function: &MetricsFunction, has_sketches: bool) -> Self {
        let is_sketched = has_sketches && matches!(function, MetricsFunction::QuantileOverTime(..));
        match Measure::of(function) {
            _ if is_sketched => Self::Sketches,
            Measure { bucketed: true, .. } => Self::Buckets,
            Measure { fold, .. } => Self::Folded(fold),
        }
    }

    /// The memory of the durations of a step, and of what they become in a partial series.
    pub(super) fn bytes_of(self, step: &Step) -> usize {
        let Some(sketch) = &step.sketch else { return 0 };
        let grown_bytes = match self {
            Self::Folded(_) | Self::Sketches | Self::Table(..) => 0,
            Self::Buckets => sketch.bytes().min(BUCKETS_BYTES_MAX),
        };
        size_of::<SketchSum>() + sketch.bytes() + grown_bytes * SKETCH_GROWTH
    }
}

impl Step {
    pub(super) fn new(interval: u32) -> Self {
        Self { interval, count: 0, sum: 0.0, min: i64::MAX, max: i64::MIN, sketch: None }
    }

    const fn value(&self, fold: Fold) -> Option<f64> {
        match fold {
            Fold::Count => None,
            Fold::Sum => Some(self.sum),
            Fold::Min => Some(self.min as f64),
            Fold::Max => Some(self.max as f64),
        }
    }

    fn add_sketch_to(&self, bins: &mut Bins) {
        if let Some(sketch) = &self.sketch {
            sketch.add_to(bins);
        }
    }

    pub(super) fn into_stats(self, measures: Measures, bins: &mut Bins) -> Stats {
        let mut stats = Stats {
            count: self.count,
            sum: if measures.sum { self.sum } else { 0.0 },
            min: self.value(Fold::Min).filter(|_| measures.min),
            max: self.value(Fold::Max).filter(|_| measures.max),
            ..Stats::default()
        };
        if measures.sketch {
            self.add_sketch_to(bins);
            stats.sketch = if measures.is_coarse { bins.take_coarse() } else { bins.take_packed() };
        }
        stats
    }
}

impl SeriesSums {
    pub(super) fn into_folded(mut self, fold: Fold) -> PartialSeries {
        for step in self.steps {
            push(&mut self.series, step.interval, step.value(fold), step.count);
        }
        self.series
    }

    pub(super) fn into_sketches(mut self, bins: &mut Bins) -> PartialSeries {
        for step in self.steps {
            step.add_sketch_to(bins);
            let sketch = bins.take_packed().into_bytes();
            if !sketch.is_empty() {
                self.series.intervals.push(step.interval);
                self.series.sketches.push(sketch);
            }
        }

        self.series
    }

    /// A series for each bucket between powers of two.
    pub(super) fn into_buckets(self, bins: &mut Bins) -> Vec<PartialSeries> {
        let empty_bucket = |bucket: &u32| {
            let mut series = self.series.clone();
            series.labels.push(label(BUCKET, &LabelKey::float(buckets::upper_edge(*bucket))));
            series.exemplars.retain(|exemplar| buckets::code(exemplar.value) == Some(*bucket));
            series
        };

        let mut by_bucket = BTreeMap::new();
        for step in &self.steps {
            step.add_sketch_to(bins);
            for (bin, count) in bins.take() {
                let series = by_bucket.entry(bins::bucket(bin)).or_insert_with_key(empty_bucket);
                push(series, step.interval, None, count);
            }
        }
        by_bucket.into_values().collect()
    }
}

/// Appends a count, or adds it to the last one if that has the same interval and value.
fn push(series: &mut PartialSeries, interval: u32, value: Option<f64>, count: u64) {
    let repeats_last = series.intervals.last() == Some(&interval) && series.values.last().copied() == value;
    match series.counts.last_mut() {
        Some(last) if repeats_last => *last = last.saturating_add(count),
        _ => {
            series.intervals.push(interval);
            series.counts.push(count);
            series.values.extend(value);
        }
    }
}
