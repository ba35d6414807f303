//! The measures of a group of spans. Those of several groups or intervals add up.

use std::iter::Sum;

use vivace_model::{SpanId, TraceId, UnixNanos};
use vivace_proto::internal::{Exemplar, PartialSeries};
use vivace_traceql_syntax::ast::MetricsFunction;

use crate::{PackedSketch, quantile};

/// Jobs return times as floats, which are exact only to this many nanoseconds.
const TIME_STEP: u64 = 1000;

/// What was measured of some spans; other measures are zero or none. Durations are nanoseconds.
#[derive(Clone, Debug, Default)]
pub struct Stats {
    /// The number of spans.
    pub count: u64,
    /// Its variance, if it is an estimate from a sample.
    pub variance: f64,
    /// The part of such an estimate that senders have dropped.
    pub(crate) extrapolated: f64,
    /// The number of failed spans.
    pub errors: u64,
    /// The sum of the measured attribute.
    pub sum: f64,
    /// The minimum of the measured attribute.
    pub min: Option<f64>,
    /// The maximum of the measured attribute.
    pub max: Option<f64>,
    pub(crate) sketch: PackedSketch,
    pub(crate) exemplar: Option<Box<Exemplar>>,
}

impl Stats {
    /// The count, sum, maximum and sketch of some durations.
    pub fn of_durations(nanos: &[f64]) -> Self {
        Self {
            count: nanos.len() as u64,
            sum: nanos.iter().sum(),
            max: nanos.iter().copied().reduce(f64::max),
            sketch: PackedSketch::of(nanos.iter().map(|nanos| (*nanos, 1))),
            ..Self::default()
        }
    }

    /// Adds other spans.
    pub fn add(&mut self, other: &Self) {
        self.add_numbers(other);
        self.sketch.add(&other.sketch);
    }

    /// The sum of some stats. It is not generic, so that it is compiled at the optimisation of this crate.
    fn sum_of(parts: &[&Self]) -> Self {
        let sketches: Vec<_> =
            parts.iter().map(|part| &part.sketch).filter(|sketch| !sketch.is_empty()).collect();
        let mut sum = Self { sketch: PackedSketch::sum_of(&sketches), ..Self::default() };
        for part in parts {
            sum.add_numbers(part);
        }
        sum
    }

    /// Adds all but the sketch.
    fn add_numbers(&mut self, other: &Self) {
        self.count = self.count.saturating_add(other.count);
        self.variance += other.variance;
        self.extrapolated += other.extrapolated;
        self.errors = self.errors.saturating_add(other.errors);
        self.sum += other.sum;
        self.min = combine(self.min, other.min, f64::min);
        self.max = combine(self.max, other.max, f64::max);

        // The newer exemplar stays.
        if other.exemplar_time() > self.exemplar_time() {
            self.exemplar.clone_from(&other.exemplar);
        }
    }

    /// The minimum of the measured attribute; 0 if there is none.
    pub fn min(&self) -> f64 {
        self.min.unwrap_or_default()
    }

    /// The maximum of the measured attribute; 0 if there is none.
    pub fn max(&self) -> f64 {
        self.max.unwrap_or_default()
    }

    /// Rounded durations, ascending, each with its number of spans.
    pub fn sketch(&self) -> impl Iterator<Item = (u64, u64)> + Clone {
        self.sketch.counts().map(|(duration, count)| (duration as u64, count))
    }

    /// The number of spans in its sketch, and their duration at each of some quantiles; NaN without any.
    pub fn quantiles(&self, shares: &[f64]) -> (u64, Vec<f64>) {
        let counts = Vec::from_iter(self.sketch.counts());
        let spans = counts.iter().map(|(_, count)| *count).fold(0, u64::saturating_add);
        (spans, shares.iter().map(|share| quantile(*share, counts.iter().copied())).collect())
    }

    /// The minimum of a time, to the microsecond.
    pub fn first(&self) -> UnixNanos {
        rounded_time(self.min)
    }

    /// The maximum of a time, to the microsecond.
    pub fn last(&self) -> UnixNanos {
        rounded_time(self.max)
    }

    /// One of the spans.
    pub fn exemplar(&self) -> Option<(TraceId, SpanId)> {
        let Exemplar { trace_id, span_id, .. } = self.exemplar.as_deref()?;
        TraceId::new(trace_id).ok().zip(SpanId::new(span_id).ok())
    }

    fn exemplar_time(&self) -> Option<u64> {
        self.exemplar.as_ref().map(|exemplar| exemplar.time)
    }
}

/// What the unpacked series of a function says of each of its intervals. Every function also counts, so only the first
/// of a grouping `gives_count`.
pub(crate) fn rows_of(
    function: &MetricsFunction,
    series: &PartialSeries,
    gives_count: bool,
) -> Vec<(u32, Stats)> {
    let mut rows = Vec::new();
    let mut end = 0;

    // Only a sketch has several items in an interval.
    for equal in series.intervals.chunk_by(|one, next| one == next) {
        let items = end..end + equal.len();
        end = items.end;
        let values = series.values.get(items.clone()).unwrap_or_default().iter().copied();
        let counts = series.counts.get(items.clone()).unwrap_or_default().iter().copied();

        let mut stats = Stats::default();
        if gives_count {
            stats.count = counts.clone().fold(0, u64::saturating_add);
            for moments in series.moments.get(items).unwrap_or_default() {
                stats.variance += moments.count_variance;
                stats.extrapolated += moments.extrapolated;
            }
        }
        match function {
            MetricsFunction::SumOverTime(_) => stats.sum = values.sum(),
            MetricsFunction::MinOverTime(_) => stats.min = values.reduce(f64::min),
            MetricsFunction::MaxOverTime(_) => stats.max = values.reduce(f64::max),
            MetricsFunction::QuantileOverTime(..) => stats.sketch = PackedSketch::of(values.zip(counts)),
            _ => {}
        }
        rows.push((equal[0], stats));
    }
    rows
}

impl<'a> Sum<&'a Self> for Stats {
    fn sum<I: Iterator<Item = &'a Self>>(parts: I) -> Self {
        Self::sum_of(&Vec::from_iter(parts))
    }
}

/// Chooses between two values, either of which may be missing.
fn combine(first: Option<f64>, second: Option<f64>, choose: impl Fn(f64, f64) -> f64) -> Option<f64> {
    match (first, second) {
        (Some(first), Some(second)) => Some(choose(first, second)),
        _ => first.or(second),
    }
}

fn rounded_time(nanos: Option<f64>) -> UnixNanos {
    let nanos = nanos.unwrap_or_default() as u64;
    UnixNanos(nanos.saturating_add(TIME_STEP / 2) / TIME_STEP * TIME_STEP)
}
