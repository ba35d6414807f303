//! Adds up the cells that one metrics pipeline selects, into the partial series that a scan would return.

use std::collections::BTreeMap;

use ahash::RandomState;
use hashbrown::HashMap;
use vivace_model::Weight;
use vivace_proto::internal::{Exemplar, PartialSeries};

use super::bins::{self, Bins};
use super::{Cell, Rollup, Tuple};
use crate::ast::{Attribute, MetricsFunction};
use crate::collect::series::exemplars::Exemplars;
use crate::collect::series::interval_table::Fold;
use crate::collect::series::measure::Measure;
use crate::collect::series::{BUCKET, buckets, label, series_limit};
use crate::{EvalError, LabelKey, PlanKind};

/// A byte of an encoded sketch takes about this many in a partial series.
const SKETCH_GROWTH: usize = 12;

/// The series of one pipeline.
#[derive(Debug)]
pub(super) struct PipelineSums {
    /// The labels, with their positions in a tuple.
    by: Vec<(Attribute, usize)>,
    output: Output,
    numbers: HashMap<Vec<LabelKey>, u32, RandomState>,
    series: Vec<(PartialSeries, Vec<Step>)>,
    series_max: usize,
    exemplars: Exemplars,
    bins: Bins,
    bytes: usize,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Output {
    Folded(Fold),
    Sketches,
    Buckets,
}

/// An interval of a series.
#[derive(Debug)]
struct Step {
    interval: u32,
    count: u64,
    value: f64,
    sketch: Vec<u8>,
}

/// A cell, and where it counts.
pub(super) struct Counted<'a> {
    pub(super) series: u32,
    pub(super) interval: u32,
    /// None if each span counts once.
    pub(super) weight: Option<Weight>,
    pub(super) cell: &'a Cell,
}

impl PipelineSums {
    pub(super) fn new(
        kind: &PlanKind,
        function: &MetricsFunction,
        by: &[Attribute],
        dimensions: &[Attribute],
    ) -> Option<Self> {
        let PlanKind::Series { grid, exemplars_max, series_max, sketches, .. } = *kind else { return None };
        let output = match Measure::of(function) {
            _ if sketches && matches!(function, MetricsFunction::QuantileOverTime(..)) => Output::Sketches,
            Measure { bucketed: true, .. } => Output::Buckets,
            Measure { fold, .. } => Output::Folded(fold),
        };
        Some(Self {
            by: by.iter().map(|it| Some((it.clone(), it.position_in(dimensions)?))).collect::<Option<_>>()?,
            output,
            numbers: HashMap::default(),
            series: Vec::new(),
            series_max: series_limit(series_max),
            exemplars: Exemplars::new(grid.intervals, exemplars_max),
            bins: Bins::new(),
            bytes: 0,
        })
    }

    /// The number of the series in which a tuple counts.
    pub(super) fn series_of(&mut self, tuple: &Tuple) -> Result<u32, EvalError> {
        let values = self.by.iter().map(|(_, at)| tuple[*at].clone().unwrap_or(LabelKey::Nil)).collect();
        let number = *self.numbers.entry(values).or_insert_with_key(|values| {
            let labels: Vec<_> =
                self.by.iter().zip(values).map(|((by, _), value)| label(&by.written, value)).collect();
            let texts: usize = values.iter().map(LabelKey::bytes).sum();
            self.bytes += 2 * (size_of::<PartialSeries>() + size_of_val(&labels[..]) + texts);
            self.series.push((PartialSeries { labels, ..PartialSeries::default() }, Vec::new()));
            self.series.len() as u32 - 1
        });
        if self.series.len() > self.series_max {
            return Err(EvalError::TooLarge(format!("a job has more than {} series", self.series_max)));
        }
        Ok(number)
    }

    pub(super) fn add(&mut self, rollup: &Rollup, mut cells: Vec<Counted<'_>>) {
        cells.iter().for_each(|counted| self.offer_exemplar(counted));
        cells.sort_by_key(|it| (it.series, it.interval));
        let fold = if let Output::Folded(fold) = self.output { Some(fold) } else { None };
        for same in cells.chunk_by(|a, b| (a.series, a.interval) == (b.series, b.interval)) {
            let (steps, interval) = (&mut self.series[same[0].series as usize].1, same[0].interval);
            let at = steps.binary_search_by_key(&interval, |step| step.interval).unwrap_or_else(|at| {
                self.bytes += size_of::<Step>();
                steps.insert(
                    at,
                    Step { interval, count: 0, value: fold.map_or(0.0, Fold::start), sketch: Vec::new() },
                );
                at
            });
            let step = &mut steps[at];
            for Counted { weight, cell, .. } in same {
                let each = weight.map_or(1, Weight::millionths);
                step.count = step.count.saturating_add(cell.count.saturating_mul(each));
                match fold {
                    None => self.bins.add_cell(rollup, cell, each),
                    Some(Fold::Count) => {}
                    Some(Fold::Sum) => step.value += cell.sum * weight.map_or(1.0, Weight::as_f64),
                    Some(Fold::Min) => step.value = step.value.min(cell.min as f64),
                    Some(Fold::Max) => step.value = step.value.max(cell.max as f64),
                }
            }
            self.bins.add_sketch(&step.sketch, 1);
            self.bytes -= step.sketch.drain(..).len() * SKETCH_GROWTH;
            self.bins.drain_into(&mut step.sketch);
            self.bytes += step.sketch.len() * SKETCH_GROWTH;
        }
    }

    fn offer_exemplar(&mut self, &Counted { series, interval, cell, .. }: &Counted<'_>) {
        let Some(span) = cell.exemplar.as_deref() else { return };
        if self.exemplars.is_off() || !self.exemplars.may_accept(interval, span.start) {
            return;
        }
        let value = match self.output {
            Output::Folded(Fold::Count) => f64::NAN,
            Output::Folded(_) => span.duration as f64,
            Output::Sketches | Output::Buckets => buckets::TIME_MIN.max(span.duration as f64),
        };
        let (trace_id, span_id) = (span.trace_id.to_vec(), span.span_id.to_vec());
        self.exemplars.offer(series, interval, Exemplar { trace_id, span_id, time: span.start, value });
    }

    /// Estimated bytes of its partial series.
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn finish(mut self, pipeline: u32) -> Vec<PartialSeries> {
        for kept in self.exemplars.iter() {
            self.series[kept.slot as usize].0.exemplars.push(kept.exemplar.clone());
        }
        let mut all = Vec::new();
        for (mut series, steps) in self.series {
            series.pipeline = pipeline;
            if self.output == Output::Buckets {
                all.extend(by_bucket(&series, &steps));
                continue;
            }
            for Step { interval, count, value, sketch } in steps {
                match self.output {
                    Output::Folded(fold) => {
                        push(&mut series, interval, (fold != Fold::Count).then_some(value), count)
                    }
                    _ => bins::for_each(&sketch, |bin, count| {
                        push(&mut series, interval, Some(bins::rounded(bin)), count)
                    }),
                }
            }
            all.extend((!series.intervals.is_empty()).then_some(series));
        }
        all
    }
}

/// A series for each bucket between powers of two.
fn by_bucket(whole: &PartialSeries, steps: &[Step]) -> impl Iterator<Item = PartialSeries> + use<> {
    let empty = |bucket: &u32| {
        let mut series = whole.clone();
        series.labels.push(label(BUCKET, &LabelKey::float(buckets::upper_edge(*bucket))));
        series.exemplars.retain(|exemplar| buckets::code(exemplar.value) == Some(*bucket));
        series
    };
    let mut all = BTreeMap::new();
    for step in steps {
        bins::for_each(&step.sketch, |bin, count| {
            push(all.entry(bins::bucket(bin)).or_insert_with_key(empty), step.interval, None, count);
        });
    }
    all.into_values()
}

/// Appends a count, or adds it to the last one if that has the same interval and value.
fn push(series: &mut PartialSeries, interval: u32, value: Option<f64>, count: u64) {
    match series.counts.last_mut() {
        Some(last)
            if series.intervals.last() == Some(&interval) && series.values.last().copied() == value =>
        {
            *last = last.saturating_add(count);
        }
        _ => {
            series.intervals.push(interval);
            series.counts.push(count);
            series.values.extend(value);
        }
    }
}
