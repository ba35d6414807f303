//! The level of a series in each step, for one kind of change, and the statistical tests that compare levels.
//! Does not own: which steps are compared.

use std::ops::Range;

use vivace_api::changes::ChangeKind;
use vivace_query::Stats;

use crate::changes::series::{Frame, Series};

/// Requests are slower if their mean has grown by this factor and by this time.
pub(super) const SLOWER_FACTOR: f64 = 1.3;
const SLOWER_NANOS: f64 = 5e6;
/// An error rate must double or jump by this much, and rise by the margin beyond that.
const ERROR_RATE_JUMP: f64 = 0.2;
const ERROR_RATE_MARGIN: f64 = 0.01;
/// Traffic must grow or shrink by this factor.
const TRAFFIC_FACTOR: f64 = 2.0;
/// The mean of a step with more spans is not more certain: they share their noise.
const INDEPENDENT_SPANS_MAX: f64 = 10.0;
/// A few steps may be alike by chance, so the noise of durations starts from this assumed distance.
const PRIOR_DURATION_NOISE: f64 = 2.0;
/// Counts are never less noisy than random arrivals.
const COUNT_NOISE_MIN: f64 = 1.0;

/// A value and its weight: the logarithm of a mean, a share of spans, or a rate for some seconds.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Level {
    pub(super) value: f64,
    /// It is 0 if there is no data.
    pub(super) weight: f64,
}

/// The level of each step of a frame.
pub(super) struct Levels {
    kind: ChangeKind,
    by_step: Vec<Level>,
}

impl Levels {
    pub(super) fn new(kind: ChangeKind, series: &Series, frame: &Frame) -> Self {
        // The last step with data is incomplete if all spans arrive late, as behind a tail sampler.
        let complete_steps = series.active().start + 1..frame.active.end.saturating_sub(1);
        let level = |step: usize| match kind {
            ChangeKind::Errors => error_level(series, step),
            ChangeKind::Slower => duration_level(series, step),
            _ if complete_steps.contains(&step) => traffic_level(series, step, frame),
            _ => None,
        };

        let by_step = (0..frame.axis.len()).map(|step| level(step).unwrap_or_default()).collect();
        Self { kind, by_step }
    }

    /// The number of steps.
    pub(super) const fn len(&self) -> usize {
        self.by_step.len()
    }

    pub(super) fn at(&self, step: usize) -> Level {
        self.by_step[step]
    }

    pub(super) fn has_data(&self, step: usize) -> bool {
        self.by_step[step].weight > 0.0
    }

    /// The weighted mean of some steps, with all their weight.
    pub(super) fn mean(&self, steps: impl Iterator<Item = usize>) -> Level {
        let mut sum = 0.0;
        let mut weight = 0.0;
        for level in steps.map(|step| self.by_step[step]) {
            sum += level.value * level.weight;
            weight += level.weight;
        }
        Level { value: if weight > 0.0 { sum / weight } else { 0.0 }, weight }
    }

    /// 1 if this kind of change is a rise, and -1 if it is a fall.
    pub(super) fn direction(&self) -> f64 {
        if self.kind == ChangeKind::LessTraffic { -1.0 } else { 1.0 }
    }

    /// The value that lies by a factor beyond another, in the direction of the change.
    pub(super) fn beyond(&self, value: f64, factor: f64) -> f64 {
        if self.kind == ChangeKind::Slower {
            value + factor.ln()
        } else {
            value * factor.powf(self.direction())
        }
    }

    /// The value that best tells the steps at one level from those at another.
    pub(super) fn boundary(&self, one: f64, other: f64) -> f64 {
        if self.kind == ChangeKind::Slower {
            one.midpoint(other)
        } else {
            // Counts vary less at the lower level, so the boundary lies nearer to it.
            ((one.sqrt() + other.sqrt()) / 2.0).powi(2)
        }
    }

    /// Whether a level lies far enough beyond the usual one to tell a person.
    pub(super) fn exceeds(&self, level: Level, usual: Level) -> bool {
        let after = level.value;
        let before = usual.value;
        let is_large = match self.kind {
            ChangeKind::Slower => after.exp() > before.exp() * SLOWER_FACTOR + SLOWER_NANOS,
            ChangeKind::Errors => {
                // A rate above one half cannot double, so a jump counts as well.
                let doubled = after > 2.0 * before + ERROR_RATE_MARGIN;
                let jumped = after > before + ERROR_RATE_JUMP + ERROR_RATE_MARGIN;
                doubled || jumped
            }
            ChangeKind::LessTraffic => TRAFFIC_FACTOR * after < before,
            _ => after > TRAFFIC_FACTOR * before,
        };
        is_large && level.weight > 0.0 && usual.weight > 0.0
    }

    /// How unlikely two levels are to be the same: for counts a G-test, for durations a t-test but for its variance.
    pub(super) fn distance(&self, one: Level, other: Level) -> f64 {
        if self.kind == ChangeKind::Slower {
            return (one.value - other.value).powi(2) / (1.0 / one.weight + 1.0 / other.weight);
        }

        let pooled = (one.value * one.weight + other.value * other.weight) / (one.weight + other.weight);
        let log_likelihood_ratio = |level: Level| {
            if level.value > 0.0 { level.value * level.weight * (level.value / pooled).ln() } else { 0.0 }
        };
        2.0 * (log_likelihood_ratio(one) + log_likelihood_ratio(other))
    }

    /// The distance from some steps, in units of the distance between neighbours among these. Real traffic comes in
    /// bursts, so it varies more than the tests assume.
    pub(super) fn score(&self, level: Level, usual: impl Iterator<Item = usize> + Clone) -> f64 {
        let neighbours = usual.clone().zip(usual.clone().skip(1));
        let distances = neighbours.clone().map(|(step, next)| self.distance(self.at(step), self.at(next)));
        let total_distance: f64 = distances.sum();
        let pairs = neighbours.count().max(1) as f64;

        let noise = if self.kind == ChangeKind::Slower {
            (total_distance + PRIOR_DURATION_NOISE) / pairs
        } else {
            (total_distance / pairs).max(COUNT_NOISE_MIN)
        };
        self.distance(level, self.mean(usual)) / noise
    }

    /// The run of steps with the largest sum beyond a boundary, by Kadane's algorithm. It has no excluded step.
    pub(super) fn best_run_beyond(&self, boundary: f64, is_excluded: &[bool]) -> Option<Range<usize>> {
        let mut best_run = None;
        let mut best_sum = 0.0;
        let mut run_start = 0;
        let mut run_sum = 0.0;

        for (step, level) in self.by_step.iter().enumerate() {
            run_sum += self.direction() * (level.value - boundary) * level.weight;
            if is_excluded[step] || run_sum <= 0.0 {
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

fn spans_in(series: &Series, step: usize) -> Option<&Stats> {
    series.steps.get(&step).filter(|stats| stats.count > 0)
}

fn error_level(series: &Series, step: usize) -> Option<Level> {
    let stats = spans_in(series, step)?;
    Some(Level { value: stats.errors as f64 / stats.count as f64, weight: series.stored(stats.count) })
}

fn duration_level(series: &Series, step: usize) -> Option<Level> {
    let stats = spans_in(series, step)?;
    let mean_nanos = stats.sum / stats.count as f64;
    Some(Level {
        value: mean_nanos.max(1.0).ln(),
        weight: series.stored(stats.count).min(INDEPENDENT_SPANS_MAX),
    })
}

/// If only a share of the spans is stored, a step counts for that share of its seconds.
fn traffic_level(series: &Series, step: usize, frame: &Frame) -> Option<Level> {
    let weight = frame.seconds(step)? * series.stored(1);
    Some(Level { value: series.rate(step, frame)?, weight })
}
