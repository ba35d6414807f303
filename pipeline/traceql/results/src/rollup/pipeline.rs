//! Adds up the cells that one metrics pipeline selects, into the partial series that a scan would return.

use std::collections::BTreeMap;
use std::ops::Range;

use ahash::RandomState;
use hashbrown::HashMap;
use vivace_model::Weight;
use vivace_proto::internal::{Exemplar, PartialSeries};
use vivace_traceql_evaluation::{EvalError, LabelKey, Lists, PlanKind};
use vivace_traceql_syntax::ast::{Attribute, Intrinsic, MetricsFunction, Target};

use super::bins::{self, Bins};
use super::sketch_sum::SketchSum;
use super::tuples::{Groups, Tuples};
use super::{Cuts, Detail, Rollup, TupleExemplar, TupleValue};
use crate::collect::series::exemplars::Exemplars;
use crate::collect::series::interval_table::Fold;
use crate::collect::series::measure::Measure;
use crate::collect::series::{BUCKET, buckets, label, series_limit};

/// A byte of an encoded sketch takes about this many in a partial series.
const SKETCH_GROWTH: usize = 12;
/// The buckets of a step take no more than a sketch of this size.
const BUCKETS_BYTES_MAX: usize = 64;

/// The series of one pipeline.
#[derive(Debug)]
pub(super) struct PipelineSums {
    /// The labels, with their positions in a tuple.
    by: Vec<(Attribute, usize)>,
    /// A series has a list as one label. A lookup of values finds each of its elements.
    lists: Lists,
    output: Output,
    /// Whether its sums are of self times, and not of durations.
    sums_self_times: bool,
    /// Whether a span counts for its weight, in millionths.
    extrapolates: bool,
    has_sampled_spans: bool,
    /// The index in `series` for the values of the labels.
    numbers: HashMap<Vec<LabelKey>, u32, RandomState>,
    series: Vec<SeriesSums>,
    series_max: usize,
    exemplars: Exemplars,
    bins: Bins,
    bytes: usize,
}

/// What is kept of each interval beside the count.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Output {
    Folded(Fold),
    /// A packed sketch for each step.
    Sketches,
    /// Sketches, too. They become a series for each bucket.
    Buckets,
}

#[derive(Debug)]
struct SeriesSums {
    /// So far it has only its labels.
    series: PartialSeries,
    /// By interval, ascending.
    steps: Vec<Step>,
}

/// An interval of a series.
#[derive(Debug)]
struct Step {
    interval: u32,
    count: u64,
    value: f64,
    sketch: SketchSum,
}

/// The interval of each period that counts.
#[derive(Debug)]
pub(super) struct Intervals {
    first_period: u32,
    by_period: Vec<Option<u32>>,
}

impl Intervals {
    /// `periods` has a part of each, ascending.
    pub(super) fn new(rollup: &Rollup, periods: &[Range<u64>], cuts: &Cuts) -> Self {
        let first_period = periods.first().map_or(0, |time| rollup.period_at(time.start));

        let mut by_period = Vec::new();
        for time in periods {
            by_period.resize((rollup.period_at(time.start) - first_period) as usize, None);
            by_period.push(cuts.interval(time));
        }
        Self { first_period, by_period }
    }

    #[inline]
    pub(super) fn of(&self, period: u32) -> Option<u32> {
        *self.by_period.get(period.wrapping_sub(self.first_period) as usize)?
    }
}

impl PipelineSums {
    /// One for each pipeline of a search. None if it is of another kind, or if a label is no dimension.
    pub(super) fn of_search(kind: &PlanKind, dimensions: &[Attribute]) -> Option<Vec<Self>> {
        match kind {
            PlanKind::Series { pipelines, grid, exemplars_max, series_max, sketches, ratios, .. } => {
                let of_pipeline = |(function, by): &(MetricsFunction, Vec<Attribute>)| {
                    let measured = function.attribute().map(|attribute| &attribute.target);
                    Some(Self {
                        output: Output::of(function, *sketches),
                        sums_self_times: measured == Some(&Target::Intrinsic(Intrinsic::SelfTime)),
                        extrapolates: ratios.is_some(),
                        series_max: series_limit(*series_max),
                        exemplars: Exemplars::new(grid.intervals, *exemplars_max),
                        ..Self::counting_by(by, dimensions)?
                    })
                };
                pipelines.iter().map(of_pipeline).collect()
            }
            PlanKind::TagValues { attribute, .. } => {
                let by_value = Self::counting_by(std::slice::from_ref(attribute), dimensions)?;
                Some(vec![Self { lists: Lists::Elements, ..by_value }])
            }
            _ => None,
        }
    }

    /// Only counts, and only memory limits its series.
    fn counting_by(labels: &[Attribute], dimensions: &[Attribute]) -> Option<Self> {
        let with_position = |label: &Attribute| Some((label.clone(), label.position_in(dimensions)?));
        Some(Self {
            by: labels.iter().map(with_position).collect::<Option<_>>()?,
            lists: Lists::Whole,
            output: Output::Folded(Fold::Count),
            sums_self_times: false,
            extrapolates: false,
            has_sampled_spans: false,
            numbers: HashMap::default(),
            series: Vec::new(),
            series_max: usize::MAX,
            exemplars: Exemplars::new(1, 0),
            bins: Bins::new(),
            bytes: 0,
        })
    }

    pub(super) const fn detail(&self) -> Detail {
        match self.output {
            Output::Folded(Fold::Count) => Detail::Counts,
            Output::Folded(_) => Detail::Durations,
            Output::Sketches | Output::Buckets => Detail::Sketches,
        }
    }

    /// Adds the tuples of the `selected` groups.
    pub(super) fn add(
        &mut self,
        rollup: &Rollup,
        groups: &Groups,
        selected: &[u32],
        intervals: &Intervals,
    ) -> Result<(), EvalError> {
        if self.output != Output::Folded(Fold::Count) && rollup.durations.len() != rollup.cells.len() {
            return Err(EvalError::Batch("a rollup lacks its durations".into()));
        }

        if selected.is_empty() {
            return Ok(());
        }

        // Tuples with the same labels look up their series once. They do so only when a cell counts, because empty
        // series would count against the limit.
        let tuples = &rollup.tuples;
        let labels =
            Groups::by(self.by.iter().map(|(_, position)| &*tuples.columns()[*position]), tuples.len());
        let mut series_by_labels: Vec<Option<u32>> = vec![None; labels.first_tuples.len()];

        let mut is_selected = vec![false; groups.first_tuples.len()];
        for &group in selected {
            is_selected[group as usize] = true;
        }
        let labels_if_selected = |tuple: u32| {
            is_selected[groups.of_tuple[tuple as usize] as usize]
                .then(|| labels.of_tuple[tuple as usize] as usize)
        };

        let mut label_values = Vec::new();
        // The cells of a tuple follow each other, and often count in the same step.
        let mut step = 0;
        for (index, cell) in rollup.cells.iter().enumerate() {
            let Some((interval, labels)) = intervals.of(cell.period).zip(labels_if_selected(cell.tuple))
            else {
                continue;
            };

            let series = match series_by_labels[labels] {
                Some(series) => series,
                None => self.series_of(tuples, cell.tuple, &mut label_values)?,
            };
            series_by_labels[labels] = Some(series);

            step = self.step_of(series, interval, step);
            self.add_to_step(series, step, rollup, index);
        }

        if self.exemplars.is_off() {
            return Ok(());
        }
        for exemplar in &rollup.exemplars {
            if let Some(series) =
                labels_if_selected(exemplar.tuple).and_then(|labels| series_by_labels[labels])
                && let Some(interval) = intervals.of(rollup.period_at(exemplar.start))
            {
                self.offer_exemplar(series, interval, exemplar);
            }
        }
        Ok(())
    }

    /// The number of the series in which a tuple counts. `values` is a buffer.
    fn series_of(
        &mut self,
        tuples: &Tuples,
        tuple: u32,
        values: &mut Vec<LabelKey>,
    ) -> Result<u32, EvalError> {
        values.clear();
        for (_, position) in &self.by {
            let value = tuples.columns()[*position].value(tuple).unwrap_or(&TupleValue::NIL);
            value.add_labels(self.lists, values)?;
        }
        if let Some(number) = self.numbers.get(values.as_slice()) {
            return Ok(*number);
        }

        if self.series.len() >= self.series_max {
            return Err(EvalError::TooLarge(format!("a job has more than {} series", self.series_max)));
        }

        let labels: Vec<_> = self
            .by
            .iter()
            .zip(&*values)
            .map(|((attribute, _), value)| label(&attribute.written, value))
            .collect();
        let text_bytes: usize = values.iter().map(LabelKey::bytes).sum();
        self.bytes += 2 * (size_of::<PartialSeries>() + size_of_val(labels.as_slice()) + text_bytes);

        let number = self.series.len() as u32;
        self.numbers.insert(values.clone(), number);
        self.series.push(SeriesSums {
            series: PartialSeries { labels, ..PartialSeries::default() },
            steps: Vec::new(),
        });
        Ok(number)
    }

    /// The position of an interval among the steps of a series. It may be the `likely` one, or the next.
    fn step_of(&mut self, series: u32, interval: u32, likely: usize) -> usize {
        let steps = &mut self.series[series as usize].steps;
        for position in [likely, likely + 1] {
            if steps.get(position).is_some_and(|step| step.interval == interval) {
                return position;
            }
        }

        steps.binary_search_by_key(&interval, |step| step.interval).unwrap_or_else(|position| {
            self.bytes += size_of::<Step>();
            steps.insert(position, Step::new(interval, self.output));
            position
        })
    }

    /// Adds the cell with this index to a step of a series.
    fn add_to_step(&mut self, series: u32, step: usize, rollup: &Rollup, index: usize) {
        let step = &mut self.series[series as usize].steps[step];
        let cell = &rollup.cells[index];
        let weight = if self.extrapolates { weight_of(&rollup.tuples, cell.tuple) } else { None };
        self.has_sampled_spans |= weight.is_some_and(|weight| weight != Weight::ONE);

        let count_per_span = weight.map_or(1, Weight::millionths);
        step.count = step.count.saturating_add(cell.count.saturating_mul(count_per_span));

        let durations = || &rollup.durations[index];
        match self.output {
            Output::Folded(Fold::Count) => {}
            Output::Folded(Fold::Sum) => {
                let sum = if self.sums_self_times { durations().self_sum } else { durations().sum };
                step.value += sum * weight.map_or(1.0, Weight::as_f64);
            }
            Output::Folded(Fold::Min) => step.value = step.value.min(durations().min as f64),
            Output::Folded(Fold::Max) => step.value = step.value.max(durations().max as f64),
            Output::Sketches | Output::Buckets => {
                self.bytes -= self.output.bytes_of(&step.sketch);
                step.sketch.add_cell(rollup, index, count_per_span, &mut self.bins);
                self.bytes += self.output.bytes_of(&step.sketch);
            }
        }
    }

    fn offer_exemplar(&mut self, series: u32, interval: u32, span: &TupleExemplar) {
        if !self.exemplars.may_accept(interval, span.start) {
            return;
        }

        let value = match self.output {
            Output::Folded(Fold::Count) => f64::NAN,
            // An exemplar has no self time. Without a value it is drawn on its series.
            Output::Folded(_) if self.sums_self_times => f64::NAN,
            Output::Folded(_) => span.duration as f64,
            Output::Sketches | Output::Buckets => buckets::TIME_MIN.max(span.duration as f64),
        };
        let exemplar = Exemplar {
            trace_id: span.trace_id.to_vec(),
            span_id: span.span_id.to_vec(),
            time: span.start,
            value,
        };
        self.exemplars.offer(series, interval, exemplar);
    }

    /// Estimated bytes of its partial series.
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether it has counted a span that stands for several.
    pub(super) const fn has_sampled_spans(&self) -> bool {
        self.has_sampled_spans
    }

    /// The values that the labels of its series have, in any order.
    pub(super) fn into_label_values(self) -> impl Iterator<Item = LabelKey> {
        self.numbers.into_keys().flatten()
    }

    pub(super) fn finish(mut self, pipeline: u32) -> Vec<PartialSeries> {
        for kept in self.exemplars.iter() {
            self.series[kept.slot as usize].series.exemplars.push(kept.exemplar.clone());
        }

        let mut finished = Vec::new();
        for mut sums in self.series {
            sums.series.pipeline = pipeline;
            match self.output {
                Output::Folded(fold) => finished.push(sums.into_folded(fold)),
                Output::Sketches => finished.push(sums.into_sketches(&mut self.bins)),
                Output::Buckets => finished.extend(sums.into_buckets(&mut self.bins)),
            }
        }

        // Negative durations are in no sketch.
        finished.retain(|series| !series.intervals.is_empty());
        finished
    }
}

impl Output {
    fn of(function: &MetricsFunction, has_sketches: bool) -> Self {
        let is_sketched = has_sketches && matches!(function, MetricsFunction::QuantileOverTime(..));
        match Measure::of(function) {
            _ if is_sketched => Self::Sketches,
            Measure { bucketed: true, .. } => Self::Buckets,
            Measure { fold, .. } => Self::Folded(fold),
        }
    }

    /// The memory of the durations of a step, and of what they become in a partial series.
    fn bytes_of(self, sketch: &SketchSum) -> usize {
        let grown_bytes = match self {
            Self::Folded(_) | Self::Sketches => 0,
            Self::Buckets => sketch.bytes().min(BUCKETS_BYTES_MAX),
        };
        sketch.bytes() + grown_bytes * SKETCH_GROWTH
    }
}

impl Step {
    fn new(interval: u32, output: Output) -> Self {
        let value = if let Output::Folded(fold) = output { fold.start() } else { 0.0 };
        Self { interval, count: 0, value, sketch: SketchSum::default() }
    }
}

impl SeriesSums {
    fn into_folded(mut self, fold: Fold) -> PartialSeries {
        for step in self.steps {
            let value = (fold != Fold::Count).then_some(step.value);
            push(&mut self.series, step.interval, value, step.count);
        }
        self.series
    }

    fn into_sketches(mut self, bins: &mut Bins) -> PartialSeries {
        for step in self.steps {
            step.sketch.add_to(bins);
            let sketch = bins.take_packed().into_bytes();
            if !sketch.is_empty() {
                self.series.intervals.push(step.interval);
                self.series.sketches.push(sketch);
            }
        }

        self.series
    }

    /// A series for each bucket between powers of two.
    fn into_buckets(self, bins: &mut Bins) -> Vec<PartialSeries> {
        let empty_bucket = |bucket: &u32| {
            let mut series = self.series.clone();
            series.labels.push(label(BUCKET, &LabelKey::float(buckets::upper_edge(*bucket))));
            series.exemplars.retain(|exemplar| buckets::code(exemplar.value) == Some(*bucket));
            series
        };

        let mut by_bucket = BTreeMap::new();
        for step in &self.steps {
            step.sketch.add_to(bins);
            for (bin, count) in bins.take() {
                let series = by_bucket.entry(bins::bucket(bin)).or_insert_with_key(empty_bucket);
                push(series, step.interval, None, count);
            }
        }
        by_bucket.into_values().collect()
    }
}

fn weight_of(tuples: &Tuples, tuple: u32) -> Option<Weight> {
    let LabelKey::Int(millionths) = tuples.columns().last()?.value(tuple)?.plain()? else { return None };
    Some(Weight::from_millionths(millionths.cast_unsigned()))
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
