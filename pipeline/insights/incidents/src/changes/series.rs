//! The spans of a group in each step of a range, and of the time before it.
//! Owns: how far back the rows of a table are compared, and which steps are complete.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Range;
use std::sync::Arc;

use vivace_api::changes::{Curves, Numbers};
use vivace_model::UnixNanos;
use vivace_model::time_units::{DAY, HOUR, MINUTE, SECOND};
use vivace_query::{Group, Measures, Stats};
use vivace_summaries::roles::is_timed;
use vivace_summaries::timeline::Axis;
use vivace_summaries::{Latency, Scope};
use vivace_traceql_syntax::ast::{Intrinsic, Pipeline};

use super::steps::Steps;

/// A step is complete if spans are still arriving for at most one part in so many of it.
const UNSETTLED_ONE_IN: u64 = 20;
/// A step that the end of the range cuts has a rate if at least one part in so many of it is left.
/// It has means and quantiles if it has that part of the spans.
const CUT_STEP_ONE_IN: u64 = 4;

/// A span is sent when it ends. The longest spans of so many last steps tell how much later than its start that is.
const ARRIVAL_STEPS: usize = 60;

/// Shares and quantiles of an estimate need so many sampled spans of the usual weight.
const SAMPLED_SPANS_MIN: f64 = 10.0;

/// Longer ranges can show a daily pattern.
const SHORT_RANGE_MAX: u64 = 2 * HOUR;
/// A short range is compared with so many times its length, up to this time, but at least with its own length.
const SHORT_LOOKBACK_FACTOR: u64 = 3;
const SHORT_LOOKBACK_MAX: u64 = 45 * MINUTE;

/// The end of a range is its last part in so many, and at least its last hour.
const END_ONE_IN: u64 = 24;

/// What an answer says if the time before the range could not be read.
pub(crate) const NOT_COMPARED: &str = "the range is not compared with the time before it";

/// The spans of a group over time.
#[derive(Debug, Default)]
pub(crate) struct Series {
    /// Only the steps that have spans.
    pub(crate) steps: BTreeMap<usize, Stats>,
    /// The spans of the range itself, which may start within a step.
    pub(crate) total: Stats,
    /// The spans that a stored one stands for, on average, if the counts are extrapolated.
    pub(crate) weight: Option<f64>,
    /// The usual weight of a trace, if the counts are estimates from a sample.
    pub(crate) sampled_one_in: Option<u64>,
    /// Its steps without health checks and connections; none if it has no such spans.
    pub(crate) timed: Option<Box<Self>>,
}

/// The steps of some series, and what is known about them.
#[derive(Clone, Debug)]
pub(crate) struct Frame {
    pub(crate) steps: Arc<Steps>,
    /// From the first to the last step in which any series has spans.
    pub(crate) active: Range<usize>,
    /// The spans that started before this time have arrived, if they are short. It is no later than the steps end.
    pub(crate) settled: u64,
    /// The spans that ended before this time have arrived.
    pub(crate) arrived: u64,
    /// The range that was asked for.
    pub(crate) range: Range<u64>,
}

/// What rates, means and curves need.
pub(crate) fn quantiles() -> Measures {
    Measures { sum: Some(Intrinsic::Duration.into()), ..Measures::latency() }
}

/// The steps of the range, and of the time that it is compared with.
pub(crate) fn axis(scope: &Scope, step_min: u64) -> Axis {
    let length = scope.nanos();
    let lookback = if length <= SHORT_RANGE_MAX {
        (SHORT_LOOKBACK_FACTOR * length).min(SHORT_LOOKBACK_MAX).max(length)
    } else {
        length.min(DAY)
    };

    // The query for the earlier time also has a part of the step in which the range starts.
    let axis = Axis::new(&scope.range, step_min);
    let lookback_max = scope.nanos_max().saturating_sub(axis.step);
    axis.looking_back(lookback.min(lookback_max))
}

/// The stored spans at the end of the range, which show how many series there are; and how many times as long `nanos`
/// are.
pub(crate) fn end_of_range(scope: &Scope, nanos: u64) -> (Scope, f64) {
    // Whole hours need no spans beside the counts.
    let end = scope.range.end.min(scope.now()).max(UnixNanos(scope.range.start.0.saturating_add(1)));
    let start = end.0.saturating_sub(HOUR.max(scope.nanos() / END_ONE_IN)) / HOUR * HOUR;

    let counted = scope.during(UnixNanos(start).max(scope.range.start)..end).extrapolating(false);
    let scale = nanos as f64 / counted.nanos().max(1) as f64;
    (counted, scale)
}

/// The scope of the steps before the range; none if there are none.
pub(crate) fn earlier(scope: &Scope, axis: Axis) -> Option<Scope> {
    let range = UnixNanos(axis.time(0))..scope.range.start;
    (!range.is_empty()).then(|| scope.during(range))
}

impl Series {
    /// Adds a group whose first interval is this step. It does not count in the total.
    pub(crate) fn add_from(&mut self, first_step: usize, group: Group<'_>) {
        for (interval, stats) in group.intervals {
            self.steps.entry(first_step + *interval as usize).or_default().add(stats);
        }
    }

    /// Adds requests of the range that were grouped by the [`latency_flags`](vivace_summaries::roles::latency_flags).
    pub(crate) fn add_requests(&mut self, group: Group<'_>) {
        if !is_timed(group) {
            self.split_off_timed();
        } else if let Some(timed) = &mut self.timed {
            timed.add_from(0, group);
        }
        self.add_from(0, group);

        let total = group.total();
        self.total.add(&total);
        if let Some(timed) = self.timed.as_mut().filter(|_| is_timed(group)) {
            timed.total.add(&total);
        }
    }

    /// The spans whose duration is the time that a user waits.
    pub(crate) fn timed(&self) -> &Self {
        self.timed.as_deref().unwrap_or(self)
    }

    fn split_off_timed(&mut self) -> &mut Self {
        let copy = || {
            Box::new(Self {
                steps: self.steps.clone(),
                total: self.total.clone(),
                weight: self.weight,
                ..Self::default()
            })
        };
        self.timed.get_or_insert_with(copy)
    }

    /// The numbers of spans of several series together.
    pub(crate) fn sum_of<'a>(all: impl Iterator<Item = &'a Self>) -> Self {
        let mut sum = Self::default();
        for series in all {
            sum.weight = sum.weight.into_iter().chain(series.weight).reduce(f64::max);
            for (step, stats) in &series.steps {
                sum.steps.entry(*step).or_default().count += stats.count;
            }
        }
        sum
    }

    /// Forgets the spans of a step. Its total keeps them.
    pub(crate) fn remove_step(&mut self, step: usize) {
        self.steps.remove(&step);
        if let Some(timed) = &mut self.timed {
            timed.remove_step(step);
        }
    }

    /// Adds a series of the same history.
    pub(crate) fn absorb(&mut self, mut other: Self) {
        if self.timed.is_some() || other.timed.is_some() {
            self.split_off_timed().absorb(std::mem::take(other.split_off_timed()));
        }

        for (step, stats) in other.steps {
            match self.steps.entry(step) {
                Entry::Occupied(known) => known.into_mut().add(&stats),
                Entry::Vacant(new) => drop(new.insert(stats)),
            }
        }
    }

    /// Adds the steps of other series to those with their keys. They do not count in the totals.
    pub(crate) fn join<K: Ord>(all: &mut BTreeMap<K, Self>, others: impl IntoIterator<Item = (K, Self)>) {
        for (key, series) in others {
            all.entry(key).or_default().absorb(series);
        }
    }

    /// Sets the weights of extrapolated series from their `stored` spans. One that has none gets the largest.
    pub(crate) fn weigh<K: Ord>(all: &mut BTreeMap<K, Self>, stored: &BTreeMap<K, Self>) {
        for (key, series) in &mut *all {
            let weight_by = |stored: &Self| {
                series.count(series.active()) as f64 / stored.count(stored.active()).max(1) as f64
            };
            series.weight = stored.get(key).map(weight_by);
        }

        let largest = all.values().filter_map(|series| series.weight).reduce(f64::max);
        for series in all.values_mut() {
            series.weight = series.weight.or(largest);
            if let Some(timed) = &mut series.timed {
                timed.weight = series.weight;
            }
        }
    }

    /// Notes the usual weight of a trace, if its counts are estimates from a sample.
    pub(crate) fn set_sampled_one_in(&mut self, one_in: Option<u64>) {
        self.sampled_one_in = one_in;
        if let Some(timed) = &mut self.timed {
            timed.sampled_one_in = one_in;
        }
    }

    /// The spans that were read for a count. Only these are evidence.
    pub(crate) fn stored(&self, count: u64) -> f64 {
        count as f64 / self.weight.unwrap_or(1.0).max(1.0) / self.sampled_one_in.unwrap_or(1) as f64
    }

    /// Whether a count is an estimate from too few spans to say more about them.
    pub(crate) fn is_too_few(&self, count: u64) -> bool {
        self.sampled_one_in.is_some() && self.stored(count) < SAMPLED_SPANS_MIN
    }

    /// From its first to its last step.
    pub(crate) fn active(&self) -> Range<usize> {
        match (self.steps.keys().next(), self.steps.keys().next_back()) {
            (Some(first), Some(last)) => *first..last + 1,
            _ => 0..0,
        }
    }

    /// The number of spans in these steps.
    pub(crate) fn count(&self, steps: Range<usize>) -> u64 {
        self.steps.range(steps).map(|(_, stats)| stats.count).sum()
    }

    /// Spans per second in a step, if that is known.
    pub(crate) fn rate(&self, step: usize, frame: &Frame) -> Option<f64> {
        // That a sample has no span does not show that there is none.
        if self.sampled_one_in.is_some() && !self.steps.contains_key(&step) {
            return None;
        }

        frame.seconds(step).map(|seconds| self.count(step..step + 1) as f64 / seconds)
    }

    /// The spans of a step, unless they are a sliver of it: their means and shares would jump by chance.
    pub(crate) fn drawable(&self, step: usize, frame: &Frame) -> Option<&Stats> {
        let stats = self.steps.get(&step).filter(|stats| stats.count > 0)?;
        let step_before = self.count(step.saturating_sub(1)..step);

        let is_sliver = !frame.is_whole(step) && stats.count < step_before / CUT_STEP_ONE_IN;

        // Failed and slow traces have better chances, so a step without a usual trace would look alarming.
        let has_only_rare_traces = self.sampled_one_in.is_some() && self.stored(stats.count + 1) <= 1.0;
        (!is_sliver && !has_only_rare_traces).then_some(stats)
    }

    /// Its totals and curves. It needs the measures of [`quantiles`].
    pub(crate) fn numbers(&self, frame: &Frame, spans: &Pipeline) -> Numbers {
        // Health checks and connections give the durations only if there are no other spans.
        let timed = if self.timed().total.count > 0 { self.timed() } else { self };
        let Latency { p50, p95, .. } = Latency::of(&timed.total);

        let requests = self.total.count;
        Numbers {
            requests,
            rate: frame.mean_rate(requests),
            errors: self.total.errors,
            p50,
            p95,
            max: timed.total.max() as u64,
            untimed: (requests > timed.total.count).then(|| requests - timed.total.count),
            curves: self.curves(timed, frame),
            query: spans.to_string(),
        }
    }

    fn curves(&self, timed: &Self, frame: &Frame) -> Curves {
        let mut curves = Curves::default();
        let of_series = frame.for_series(timed);
        for step in frame.shown() {
            curves.rate.push(self.rate(step, &of_series).map(rounded));

            let stats = self.drawable(step, frame);
            curves.error_share.push(stats.map(|stats| rounded(stats.errors as f64 / stats.count as f64)));

            let latency = timed.drawable(step, frame).and_then(latency_of);
            curves.p50.push(latency.as_ref().map(|latency| latency.p50));
            curves.p95.push(latency.map(|latency| latency.p95));
        }
        curves
    }
}

/// The spans before the range are counted without quantiles, and may be nearly all of the first step.
fn latency_of(stats: &Stats) -> Option<Latency> {
    let (latency, sketched) = Latency::with_sketched_spans(stats);
    (sketched >= (stats.count / CUT_STEP_ONE_IN).max(1)).then_some(latency)
}

impl Frame {
    pub(crate) fn new<'a>(scope: &Scope, steps: Steps, all: impl Iterator<Item = &'a Series>) -> Self {
        let active = all
            .map(Series::active)
            .filter(|steps| !steps.is_empty())
            .reduce(|left, right| left.start.min(right.start)..left.end.max(right.end))
            .unwrap_or_default();

        let range = scope.range.start.0..scope.range.end.0;
        let arrived = scope.arrived_until().0;
        Self { settled: arrived.min(steps.end()), steps: Arc::new(steps), active, arrived, range }
    }

    /// The same for a series whose spans may be long, like streams and builds. The last steps lack those that
    /// still run.
    pub(crate) fn for_series(&self, series: &Series) -> Self {
        let mut longest: Vec<_> = series.steps.values().rev().take(ARRIVAL_STEPS).map(Stats::max).collect();
        longest.sort_by(f64::total_cmp);

        let usual_length = longest.get(longest.len() * 3 / 4).copied().unwrap_or_default() as u64;
        Self { settled: self.settled.min(self.arrived.saturating_sub(usual_length)), ..self.clone() }
    }

    /// The steps that overlap the range.
    pub(crate) fn shown(&self) -> Range<usize> {
        self.steps.during(&self.range)
    }

    /// The rate of the spans of the range, since the first data.
    pub(crate) fn mean_rate(&self, spans: u64) -> f64 {
        let start = self.range.start.max(self.steps.time(self.active.start));
        let nanos = self.range.end.saturating_sub(start).max(1);
        spans as f64 * SECOND as f64 / nanos as f64
    }

    /// Whether a step ends within the range, and all its spans have arrived.
    pub(crate) fn is_whole(&self, step: usize) -> bool {
        self.steps.time(step).saturating_add(self.steps.length(step)) <= self.settled
    }

    /// The length of a step, if its count is complete.
    pub(crate) fn seconds(&self, step: usize) -> Option<f64> {
        let Range { start, end } = self.steps.times(&(step..step + 1));
        let nanos = end - start;

        // The data may have begun within its first step.
        let is_after_first_data = step > self.active.start;
        let has_arrived = end.saturating_sub(self.settled) <= nanos / UNSETTLED_ONE_IN;
        let is_long_enough = nanos >= self.steps.length(step) / CUT_STEP_ONE_IN;
        (is_after_first_data && has_arrived && is_long_enough).then(|| nanos as f64 / SECOND as f64)
    }
}

/// To six decimals. More would only make curves longer to send.
pub(crate) fn rounded(value: f64) -> f64 {
    (value * 1e6).round() / 1e6
}
