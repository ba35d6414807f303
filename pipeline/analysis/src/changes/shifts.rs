//! Finds the times in which a series is at another level than before. A pure function, linear in the steps.
//!
//! The window that differs most from the rest is taken out, again and again. So one incident neither hides another nor
//! is part of its baseline. A window is a shift if it is large, lasts, is no chance and is no habit.

use std::collections::BTreeMap;
use std::ops::Range;

use vivace_api::changes::ChangeKind;
use vivace_query::Stats;
use vivace_traceql::rollup::MINUTE;

use super::series::{Frame, Series};
use crate::timeline::{DAY, SECOND};

const WINDOWS_MAX: usize = 8;
/// Scores are squares of standard deviations. Chance has many more tries at windows that are over.
const SCORE_MIN: f64 = 24.0;
const ENDED_SCORE_MIN: f64 = 40.0;
/// The same for the errors of a single series. Errors are few, so a higher score would delay the news by minutes.
const ERRORS_SCORE_MIN: f64 = 14.0;
/// The steps after a window must differ from it by this score, or else it goes on.
const RECOVERY_SCORE_MIN: f64 = 14.0;
pub(super) const BASELINE_STEPS_MIN: usize = 4;
/// A new level, and the recovery from it, must last so long.
pub(super) const LASTING: u64 = 45 * SECOND;
/// Fewer spans make no baseline.
pub(super) const SPANS_MIN: u64 = 20;
/// So many spans must be slow, or have failed.
const WITNESSES_MIN: f64 = 5.0;
/// Requests are slower if their mean has grown by this factor and by this time.
const SLOWER_FACTOR: f64 = 1.3;
const SLOWER_NANOS: f64 = 5e6;
/// The mean of a step with more spans is not more certain: they share their noise.
const INDEPENDENT_SPANS_MAX: f64 = 10.0;
/// A window is over if less than this share of its difference remains.
const REMAINDER_MAX: f64 = 0.3;
/// Another time is like a window if it has this share of its difference.
const HABIT_SHARE_MIN: f64 = 0.75;
/// Traffic must change by this factor within a few steps. It drifts by more in the course of a day.
const ABRUPT_FACTOR: f64 = 1.6;

/// A time in which a series was at another level.
#[derive(Clone, Debug)]
pub(crate) struct Shift {
    pub(crate) kind: ChangeKind,
    pub(crate) time: Range<u64>,
    pub(crate) is_over: bool,
    /// The time without the step in which it began, and a usual time before it.
    pub(crate) window: Range<u64>,
    pub(crate) baseline: Range<u64>,
    /// The mean nanoseconds, the share of errors, or the spans per second.
    pub(crate) before: f64,
    pub(crate) after: f64,
    /// The additional nanoseconds, errors or spans of each second.
    pub(crate) excess: f64,
    /// Of a queue, which has no series: the median nanoseconds that messages waited at some times.
    pub(crate) waits: BTreeMap<u64, u64>,
}

/// A value and its weight: the logarithm of a mean, a share of spans, or a rate for some seconds.
#[derive(Clone, Copy, Debug, Default)]
struct Level {
    value: f64,
    weight: f64,
}

/// The search for one kind of shift in one series.
struct Search<'a> {
    kind: ChangeKind,
    series: &'a Series,
    frame: &'a Frame,
    levels: Vec<Level>,
    /// Whether a step belongs to a window.
    taken: Vec<bool>,
}

/// The shifts that reach into the range, the worst kind first.
pub(crate) fn shifts(series: &Series, frame: &Frame) -> Vec<Shift> {
    if series.steps.len() < BASELINE_STEPS_MIN || series.count(series.active()) < SPANS_MIN {
        return Vec::new();
    }
    let kinds = [ChangeKind::Errors, ChangeKind::Slower, ChangeKind::LessTraffic, ChangeKind::MoreTraffic];
    kinds.into_iter().flat_map(|kind| Search::new(kind, series, frame).shifts()).collect()
}

pub(super) const fn is_traffic(kind: ChangeKind) -> bool {
    matches!(kind, ChangeKind::LessTraffic | ChangeKind::MoreTraffic)
}

impl Shift {
    /// A shift in these steps, still without numbers. `usual` are the steps before it.
    pub(super) fn new(kind: ChangeKind, steps: &Range<usize>, usual: &Range<usize>, frame: &Frame) -> Self {
        let axis = frame.axis;
        // It may have begun late in the step before.
        let end = axis.time(usual.end - usize::from(usual.len() > 1));
        let start = end.saturating_sub(axis.nanos(steps).max(10 * MINUTE)).max(axis.time(usual.start));
        Self {
            kind,
            time: axis.times(steps),
            is_over: steps.end < axis.len(),
            window: axis.times(&inner(steps)),
            baseline: start..end,
            before: 0.0,
            after: 0.0,
            excess: 0.0,
            waits: BTreeMap::new(),
        }
    }

    /// Whether at least half of its time lies in that of the other, and it does not outlast it.
    pub(super) fn is_during(&self, other: &Self) -> bool {
        let shared = self.time.end.min(other.time.end).saturating_sub(self.time.start.max(other.time.start));
        let outlasts = !self.is_over && self.time.end.saturating_sub(other.time.end) > 2 * MINUTE;
        shared >= (self.time.end - self.time.start) / 2 && !outlasts
    }
}

fn inner(steps: &Range<usize>) -> Range<usize> {
    steps.start + usize::from(steps.len() > 2)..steps.end
}

impl<'a> Search<'a> {
    fn new(kind: ChangeKind, series: &'a Series, frame: &'a Frame) -> Self {
        // The last step with data is incomplete if all spans arrive late, as behind a tail sampler.
        let counted = series.active().start + 1..frame.active.end.saturating_sub(1);
        let level = |step: usize| {
            if is_traffic(kind) {
                let weight = frame.seconds(step).filter(|_| counted.contains(&step))? * series.stored(1);
                return Some(Level { value: series.rate(step, frame)?, weight });
            }
            let &Stats { count, errors, sum, .. } = series.steps.get(&step).filter(|it| it.count > 0)?;
            Some(if kind == ChangeKind::Errors {
                Level { value: errors as f64 / count as f64, weight: series.stored(count) }
            } else {
                let weight = series.stored(count).min(INDEPENDENT_SPANS_MAX);
                Level { value: (sum / count as f64).max(1.0).ln(), weight }
            })
        };
        let levels: Vec<_> = (0..frame.axis.len()).map(|step| level(step).unwrap_or_default()).collect();
        Self { kind, series, frame, taken: vec![false; levels.len()], levels }
    }

    fn shifts(mut self) -> Vec<Shift> {
        let mut windows = Vec::new();
        while let Some(window) = self.best_window().filter(|_| windows.len() < WINDOWS_MAX) {
            self.taken[window.clone()].fill(true);
            windows.push(window);
        }
        windows.sort_by_key(|window| window.start);
        if let Some(last) = windows.last_mut().filter(|last| !self.has_recovered(last)) {
            last.end = self.levels.len();
        }
        // Neighbours are one shift, unless a lesser one remains after a larger one.
        windows.dedup_by(|next, kept| {
            let remains = next.end == self.levels.len()
                && self.share(self.level(next.clone()), self.level(kept.clone())) < REMAINDER_MAX;
            (self.free(kept.end..next.start).count() <= 1 && !remains).then(|| kept.end = next.end).is_some()
        });
        let (old, new): (Vec<_>, Vec<_>) =
            windows.into_iter().partition(|it| it.end <= self.frame.axis.earlier);
        new.iter().filter(|it| !self.is_habit(it, &old)).filter_map(|it| self.shift(it)).collect()
    }

    /// The steps that have data, and belong to no window.
    fn free(&self, steps: Range<usize>) -> impl DoubleEndedIterator<Item = usize> + Clone {
        steps.filter(|step| !self.taken[*step] && self.levels[*step].weight > 0.0)
    }

    fn level(&self, steps: impl Iterator<Item = usize>) -> Level {
        let levels = steps.map(|step| self.levels[step]);
        let (sum, weight) =
            levels.fold((0.0, 0.0), |(sum, all), it| (sum + it.value * it.weight, all + it.weight));
        Level { value: if weight > 0.0 { sum / weight } else { 0.0 }, weight }
    }

    /// Each further series gives chance another try, which Bonferroni's correction makes up for.
    fn score_min(&self) -> f64 {
        let correction = 2.0 * (self.frame.series.max(1) as f64).ln();
        if self.kind == ChangeKind::Errors { ERRORS_SCORE_MIN + correction } else { SCORE_MIN }
    }

    fn sign(&self) -> f64 {
        if self.kind == ChangeKind::LessTraffic { -1.0 } else { 1.0 }
    }

    /// Whether the difference is large enough to tell a person.
    fn exceeds(&self, level: Level, usual: Level) -> bool {
        let (after, before) = (level.value, usual.value);
        let is_large = match self.kind {
            ChangeKind::Slower => after.exp() > before.exp() * SLOWER_FACTOR + SLOWER_NANOS,
            ChangeKind::Errors => after > (2.0 * before).min(before + 0.2) + 0.01,
            ChangeKind::LessTraffic => 2.0 * after < before,
            _ => after > 2.0 * before,
        };
        is_large && level.weight > 0.0 && usual.weight > 0.0
    }

    /// Where a level lies between the usual one (0) and that of a window (1).
    fn share(&self, level: Level, window: Level) -> f64 {
        let usual = self.level(self.free(0..self.levels.len())).value;
        (level.value - usual) / (window.value - usual)
    }

    /// How unlikely two levels are to be the same: for counts a G-test, for durations a t-test but for its variance.
    fn distance(&self, a: Level, b: Level) -> f64 {
        if self.kind == ChangeKind::Slower {
            return (a.value - b.value).powi(2) / (1.0 / a.weight + 1.0 / b.weight);
        }
        let both = (a.value * a.weight + b.value * b.weight) / (a.weight + b.weight);
        let term =
            |it: Level| if it.value > 0.0 { it.value * it.weight * (it.value / both).ln() } else { 0.0 };
        2.0 * (term(a) + term(b))
    }

    /// The distance from some steps, in units of the distance between neighbours among these. Real traffic comes in
    /// bursts, so it varies more than the tests assume.
    fn score(&self, level: Level, usual: impl Iterator<Item = usize> + Clone) -> f64 {
        let pairs = usual.clone().zip(usual.clone().skip(1));
        let sum: f64 = pairs.clone().map(|(a, b)| self.distance(self.levels[a], self.levels[b])).sum();
        let pairs = pairs.count().max(1) as f64;
        // A few steps may be alike by chance, so the noise of durations starts from an assumed one.
        let noise =
            if self.kind == ChangeKind::Slower { (sum + 2.0) / pairs } else { (sum / pairs).max(1.0) };
        self.distance(level, self.level(usual)) / noise
    }

    /// The free window that differs most from the other free steps, if it does so clearly.
    fn best_window(&self) -> Option<Range<usize>> {
        let all = self.free(0..self.levels.len());
        let rest = |window: Range<usize>| all.clone().filter(move |step| !window.contains(step));
        let mean = self.level(all.clone()).value;
        let candidate = |factor: f64| {
            let is_log = self.kind == ChangeKind::Slower;
            let mut window =
                self.run_beyond(if is_log { mean + factor.ln() } else { mean * factor.powf(self.sign()) })?;
            for _ in 0..2 {
                let (inside, outside) = (self.level(window.clone()).value, self.level(rest(window)).value);
                // Counts vary less at the lower level, so the border lies nearer to it.
                let border = ((inside.sqrt() + outside.sqrt()) / 2.0).powi(2);
                window = self.run_beyond(if is_log { inside.midpoint(outside) } else { border })?;
            }
            let (inside, outside) = (self.level(window.clone()), self.level(rest(window.clone())));
            (self.exceeds(inside, outside) && self.score(inside, rest(window.clone())) >= self.score_min())
                .then(|| (self.distance(inside, outside), window))
        };
        let best = [1.0, 1.5, 4.0].into_iter().filter_map(candidate).max_by(|a, b| a.0.total_cmp(&b.0));
        best.map(|(_, window)| window)
    }

    /// The run of free steps with the largest sum beyond a border, by Kadane's algorithm.
    fn run_beyond(&self, border: f64) -> Option<Range<usize>> {
        let (mut best, mut best_sum, mut start, mut sum) = (None, 0.0, 0, 0.0);
        for (step, level) in self.levels.iter().enumerate() {
            sum += self.sign() * (level.value - border) * level.weight;
            if self.taken[step] || sum <= 0.0 {
                (start, sum) = (step + 1, 0.0);
            } else if sum > best_sum {
                (best, best_sum) = (Some(start..step + 1), sum);
            }
        }
        best
    }

    /// Slow requests arrive last, so steps that are still arriving show no recovery.
    fn has_recovered(&self, window: &Range<usize>) -> bool {
        let later = self.free(window.end..self.levels.len()).filter(|it| self.frame.seconds(*it).is_some());
        let steps = window.clone().filter(|step| self.levels[*step].weight > 0.0);
        let (level, count) = (self.level(window.clone()), later.clone().count());
        count as u64 * self.frame.axis.step >= LASTING
            && self.share(self.level(later.clone()), level) < REMAINDER_MAX
            && (count > window.len().max(BASELINE_STEPS_MIN)
                || self.score(self.level(later), steps) >= RECOVERY_SCORE_MIN)
    }

    /// Whether the same happened repeatedly before the range, or at this time of other days.
    fn is_habit(&self, window: &Range<usize>, old: &[Range<usize>]) -> bool {
        let level = self.level(window.clone());
        let is_alike = |other: &&Range<usize>| {
            let known = self.level((*other).clone());
            2 * other.len() >= window.len()
                && (self.share(known, level) >= HABIT_SHARE_MIN || !self.exceeds(level, known))
        };
        let day = (DAY / self.frame.axis.step).max(1) as usize;
        let offsets = (window.len().div_ceil(day)..=7).map(|days| days * day);
        let at = |start: usize| {
            let (other, active) = (start..start + window.len(), &self.frame.active);
            (other.start >= active.start && other.end <= active.end && self.level(other.clone()).weight > 0.0)
                .then_some(other)
        };
        let mut days: Vec<_> = offsets.clone().filter_map(|it| at(window.start.checked_sub(it)?)).collect();
        if days.is_empty() {
            days.extend(offsets.filter_map(|it| at(window.start + it)));
        }
        // Traffic also has a weekly pattern.
        let needed = if is_traffic(self.kind) { 1 } else { days.len().div_ceil(2).max(1) };
        old.iter().filter(is_alike).count() >= 2 || days.iter().filter(is_alike).count() >= needed
    }

    /// Compares a window with the free steps before it.
    fn shift(&self, window: &Range<usize>) -> Option<Shift> {
        let (usual, level) = (self.free(0..window.start), self.level(window.clone()));
        let score_min = if window.end < self.levels.len() { ENDED_SCORE_MIN } else { self.score_min() };
        let (earlier, during) = (self.sum(usual.clone()), self.sum(inner(window)));
        let (before, after) = match self.kind {
            ChangeKind::Slower => (earlier.sum / earlier.count as f64, during.sum / during.count as f64),
            _ => (self.level(usual.clone()).value, self.level(inner(window)).value),
        };
        let is_real = match self.kind {
            ChangeKind::Errors => {
                self.series.stored(self.sum(window.clone()).errors) >= WITNESSES_MIN && after > before
            }
            ChangeKind::Slower => {
                self.series.stored(during.count) >= WITNESSES_MIN
                    && (during.sum - during.max()) / (during.count - 1) as f64 > before * SLOWER_FACTOR
                    && self.lasts(window)
            }
            _ => self.lasts(window) && self.is_abrupt_and_new(window),
        };
        // A single night is no baseline for whole days.
        let [lasted, known] =
            [window, &(self.series.active().start..window.start)].map(|it| self.frame.axis.nanos(it));
        let is_clear = (lasted < DAY || known >= DAY || self.kind == ChangeKind::Errors)
            && usual.clone().count() >= BASELINE_STEPS_MIN
            && earlier.count >= SPANS_MIN
            && self.exceeds(level, self.level(usual.clone()))
            && self.score(level, usual) >= score_min;
        if !(is_real && is_clear) {
            return None;
        }
        let rate = during.count as f64 * 1e9 / self.frame.axis.nanos(&inner(window)) as f64;
        let excess = (after - before).abs() * if is_traffic(self.kind) { 1.0 } else { rate };
        Some(Shift {
            before,
            after,
            excess,
            ..Shift::new(self.kind, window, &self.baseline(window)?, self.frame)
        })
    }

    /// The last run of free steps before a window that is long enough; else the longest.
    fn baseline(&self, window: &Range<usize>) -> Option<Range<usize>> {
        let steps: Vec<_> =
            (self.series.active().start..window.start).filter(|it| !self.taken[*it]).collect();
        let runs = steps.chunk_by(|a, b| a + 1 == *b).map(|run| run[0]..run[0] + run.len());
        runs.max_by_key(|run| run.len().min(2 * BASELINE_STEPS_MIN))
    }

    fn sum(&self, steps: impl Iterator<Item = usize>) -> Stats {
        steps.filter_map(|step| self.series.steps.get(&step)).sum()
    }

    /// Whether it is more than a pause of a process, which may touch two steps.
    fn lasts(&self, window: &Range<usize>) -> bool {
        let usual = self.level(self.free(0..window.start));
        let beyond = window.clone().filter(|step| self.exceeds(self.levels[*step], usual));
        let nanos: u64 = beyond.clone().map(|step| self.frame.axis.nanos(&(step..step + 1))).sum();
        let (steps_min, nanos_min) =
            if window.end == self.levels.len() { (2, LASTING) } else { (3, 2 * LASTING) };
        nanos >= 5 * MINUTE || (beyond.count() >= steps_min && nanos >= nanos_min)
    }

    /// Whether traffic has jumped, and not back to a level that it had before.
    fn is_abrupt_and_new(&self, window: &Range<usize>) -> bool {
        let earlier = (0..window.start).filter(|step| self.levels[*step].weight > 0.0);
        let before = self.level(earlier.clone().rev().take(BASELINE_STEPS_MIN)).value;
        let after = self.level(inner(window).take(BASELINE_STEPS_MIN)).value;
        let level = self.level(window.clone());
        let reached =
            earlier.clone().filter(|step| self.sign() * (self.levels[*step].value - level.value) >= 0.0);
        (after / before).powf(self.sign()) >= ABRUPT_FACTOR && reached.count() <= earlier.count() / 30
    }
}
