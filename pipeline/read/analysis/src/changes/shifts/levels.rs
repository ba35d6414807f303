//! The level of a series in each step, for one signal, and the statistical tests that compare levels.
//! Does not own: which steps are compared.

use std::cell::OnceCell;
use std::ops::Range;

use vivace_api::changes::ChangeKind;
use vivace_query::Stats;

use super::tail;
use crate::changes::series::{Frame, Series};

/// Requests are slower if their mean has grown by this factor and by this time.
pub(super) const SLOWER_FACTOR: f64 = 1.3;
const SLOWER_NANOS: f64 = 5e6;
/// A share must double or jump by this much, and rise by a margin beyond that.
const SHARE_JUMP: f64 = 0.2;
const SHARE_MARGIN: f64 = 0.01;
/// Crawlers and mistakes of users make refusals come and go.
const REFUSALS_MARGIN: f64 = 0.05;
/// Traffic must grow or shrink by this factor.
const TRAFFIC_FACTOR: f64 = 2.0;
/// The mean of a step with more spans is not more certain: they share their noise.
const INDEPENDENT_SPANS_MAX: f64 = 10.0;
/// A few steps may be alike by chance, so the noise of durations starts from this assumed distance.
const PRIOR_DURATION_NOISE: f64 = 2.0;
/// Counts are never less noisy than random arrivals.
const COUNT_NOISE_MIN: f64 = 1.0;

/// What is watched in a series.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Signal {
    /// The share of requests that fail.
    Errors,
    /// The share of requests that are refused.
    Refusals,
    /// The logarithm of the mean duration.
    Mean,
    /// The share of requests that take far longer than the usual 99th percentile.
    Tail,
    /// Requests a second.
    LessTraffic,
    MoreTraffic,
}

/// A value of a signal, and its weight.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Level {
    pub(super) value: f64,
    /// It is 0 if there is no data.
    pub(super) weight: f64,
}

/// The level of each step of a frame.
pub(super) struct Levels {
    pub(super) signal: Signal,
    by_step: Vec<Level>,
}

/// The level and the noise of some steps, with which others are compared.
#[derive(Clone, Debug)]
pub(super) struct Baseline {
    /// Ascending. They all have data.
    pub(super) steps: Vec<usize>,
    pub(super) level: Level,
    /// The usual distance between neighbours. Real traffic comes in bursts, so it varies more than the tests assume.
    noise: f64,
    /// The 99th percentile of their durations, once it was needed.
    pub(super) p99: OnceCell<f64>,
}

impl Signal {
    /// The worst first.
    pub(super) const ALL: [Self; 6] =
        [Self::Errors, Self::Refusals, Self::Mean, Self::Tail, Self::LessTraffic, Self::MoreTraffic];

    pub(super) const fn kind(self) -> ChangeKind {
        match self {
            Self::Errors => ChangeKind::Errors,
            Self::Refusals => ChangeKind::Refusals,
            Self::Mean | Self::Tail => ChangeKind::Slower,
            Self::LessTraffic => ChangeKind::LessTraffic,
            Self::MoreTraffic => ChangeKind::MoreTraffic,
        }
    }

    pub(super) const fn is_traffic(self) -> bool {
        matches!(self, Self::LessTraffic | Self::MoreTraffic)
    }
}

impl Levels {
    pub(super) fn new(signal: Signal, series: &Series, frame: &Frame) -> Self {
        let mut by_step = vec![Level::default(); frame.steps.len()];
        if signal.is_traffic() {
            fill_traffic(&mut by_step, series, frame);
            return Self { signal, by_step };
        }

        let slow_nanos = if signal == Signal::Tail { tail::threshold(series) } else { None };
        let share = |part: u64, all: u64| {
            (all > 0).then(|| Level { value: part as f64 / all as f64, weight: series.stored(all) })
        };
        let level = |step: usize, stats: &Stats| match signal {
            Signal::Errors => share(stats.errors, stats.count),
            Signal::Refusals => share(series.refusals.in_step(step)?.min(stats.count), stats.count),
            Signal::Tail => {
                let (slow, all) = tail::count_above(stats, slow_nanos?);
                share(slow, all)
            }
            _ => Some(Level {
                value: (stats.sum / stats.count as f64).max(1.0).ln(),
                weight: series.stored(stats.count).min(INDEPENDENT_SPANS_MAX),
            }),
        };

        for (step, stats) in series.steps.range(..by_step.len()).filter(|(_, stats)| stats.count > 0) {
            by_step[*step] = level(*step, stats).unwrap_or_default();
        }
        Self { signal, by_step }
    }

    /// The number of steps.
    pub(super) const fn len(&self) -> usize {
        self.by_step.len()
    }

    pub(super) fn at(&self, step: usize) -> Level {
        self.by_step[step]
    }

    /// Those of some steps that have data.
    pub(super) fn with_data(&self, steps: Range<usize>) -> impl DoubleEndedIterator<Item = usize> + Clone {
        steps.filter(|step| self.by_step[*step].weight > 0.0)
    }

    /// The weighted mean of some steps, with all their weight.
    pub(super) fn mean(&self, steps: impl IntoIterator<Item = usize>) -> Level {
        let mut sum = 0.0;
        let mut weight = 0.0;
        for level in steps.into_iter().map(|step| self.by_step[step]) {
            sum += level.value * level.weight;
            weight += level.weight;
        }
        Level { value: if weight > 0.0 { sum / weight } else { 0.0 }, weight }
    }

    pub(super) fn baseline(&self, steps: &[usize]) -> Baseline {
        let distances = steps.windows(2).map(|pair| self.distance(self.at(pair[0]), self.at(pair[1])));
        let total_distance: f64 = distances.sum();
        let pairs = steps.len().saturating_sub(1).max(1) as f64;

        let noise = if self.signal == Signal::Mean {
            (total_distance + PRIOR_DURATION_NOISE) / pairs
        } else {
            (total_distance / pairs).max(COUNT_NOISE_MIN)
        };
        Baseline {
            steps: steps.to_vec(),
            level: self.mean(steps.iter().copied()),
            noise,
            p99: OnceCell::new(),
        }
    }

    /// How far one value lies beyond another, in the direction of the change.
    pub(super) fn lead(&self, value: f64, other: f64) -> f64 {
        if self.signal == Signal::LessTraffic { other - value } else { value - other }
    }

    /// The value that lies by a factor beyond another, in the direction of the change.
    pub(super) fn beyond(&self, value: f64, factor: f64) -> f64 {
        match self.signal {
            Signal::Mean => value + factor.ln(),
            Signal::LessTraffic => value / factor,
            _ => value * factor,
        }
    }

    /// The value that best tells the steps at one level from those at another.
    pub(super) fn boundary(&self, one: f64, other: f64) -> f64 {
        if self.signal == Signal::Mean {
            one.midpoint(other)
        } else {
            // Counts vary less at the lower level, so the boundary lies nearer to it.
            one.sqrt().midpoint(other.sqrt()).powi(2)
        }
    }

    /// The value from which on a level lies far enough beyond the usual one to tell a person.
    pub(super) fn threshold(&self, usual: f64) -> f64 {
        // A share above one half cannot double, so a jump counts as well.
        let doubled_or_jumped = (2.0 * usual).min(usual + SHARE_JUMP);
        match self.signal {
            Signal::Errors | Signal::Tail => doubled_or_jumped + SHARE_MARGIN,
            Signal::Refusals => doubled_or_jumped + REFUSALS_MARGIN,
            Signal::Mean => (usual.exp() * SLOWER_FACTOR + SLOWER_NANOS).ln(),
            Signal::LessTraffic | Signal::MoreTraffic => self.beyond(usual, TRAFFIC_FACTOR),
        }
    }

    pub(super) fn exceeds(&self, level: Level, usual: Level) -> bool {
        level.weight > 0.0 && usual.weight > 0.0 && self.lead(level.value, self.threshold(usual.value)) > 0.0
    }

    /// How unlikely two levels are to be the same: for counts a G-test, for durations a t-test but for its variance.
    fn distance(&self, one: Level, other: Level) -> f64 {
        if self.signal == Signal::Mean {
            return (one.value - other.value).powi(2) / (1.0 / one.weight + 1.0 / other.weight);
        }

        let pooled = (one.value * one.weight + other.value * other.weight) / (one.weight + other.weight);
        let log_likelihood_ratio = |level: Level| {
            if level.value > 0.0 { level.value * level.weight * (level.value / pooled).ln() } else { 0.0 }
        };
        2.0 * (log_likelihood_ratio(one) + log_likelihood_ratio(other))
    }

    /// The distance from a baseline, in units of its noise. It is about the square of a z-score.
    pub(super) fn score(&self, level: Level, baseline: &Baseline) -> f64 {
        self.distance(level, baseline.level) / baseline.noise
    }

    /// The run among some steps with the largest sum beyond a boundary, by Kadane's algorithm.
    pub(super) fn best_run_beyond(&self, boundary: f64, among: Range<usize>) -> Option<Range<usize>> {
        let mut best_run = None;
        let mut best_sum = 0.0;
        let mut run_start = among.start;
        let mut run_sum = 0.0;

        for step in among {
            let level = self.by_step[step];
            run_sum += self.lead(level.value, boundary) * level.weight;
            if run_sum <= 0.0 {
                run_start = step + 1;
                run_sum = 0.0;
            } else if run_sum > best_sum {
                best_run = Some(run_start..step + 1);
                best_sum = run_sum;
            }
        }
        best_run
    }
}

/// If only a share of the spans is stored, a step counts for that share of its seconds.
fn fill_traffic(by_step: &mut [Level], series: &Series, frame: &Frame) {
    let frame = frame.for_series(series);

    // The last step with data is incomplete if all spans arrive late, as behind a tail sampler.
    let end = frame.active.end.saturating_sub(1).min(by_step.len());
    for (step, level) in by_step[..end].iter_mut().enumerate().skip(series.active().start + 1) {
        if let Some((seconds, value)) = frame.seconds(step).zip(series.rate(step, &frame)) {
            *level = Level { value, weight: seconds * series.stored(1) };
        }
    }
}
