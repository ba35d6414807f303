//! Finds the times in which a series is at another level than before. A pure function, linear in the steps.
//!
//! The window that differs most from the rest is taken out, again and again. So one incident neither hides another nor
//! is part of its baseline. A window is a shift if it is large, lasts, is no chance and is not seasonal.

mod levels;
mod shift;

use std::ops::Range;

use vivace_api::changes::ChangeKind;
use vivace_model::time_units::{DAY, MINUTE, SECOND};
use vivace_query::Stats;

use self::levels::{Level, Levels, SLOWER_FACTOR};
use self::shift::without_onset;
pub(crate) use self::shift::{BASELINE_NANOS_MIN, Shift, is_traffic};
use super::series::{Frame, Series};

/// The kinds of shifts that a series can show, the worst first.
const KINDS: [ChangeKind; 4] =
    [ChangeKind::Errors, ChangeKind::Slower, ChangeKind::LessTraffic, ChangeKind::MoreTraffic];

const WINDOWS_MAX: usize = 8;
/// The search for a window starts at these factors beyond the mean, as a short incident may be far from it.
const START_FACTORS: [f64; 3] = [1.0, 1.5, 4.0];
/// So many times, the boundary is moved between a window and the rest, and the window is found again.
const REFINEMENTS: usize = 2;

/// Scores are squares of standard deviations.
const SCORE_MIN: f64 = 24.0;
/// Chance has many more tries at windows that are over.
const ENDED_SCORE_MIN: f64 = 40.0;
/// The score for the errors of a single series. Errors are few, so a higher one would delay the news by minutes.
const ERRORS_SCORE_MIN: f64 = 14.0;
/// The steps after a window must differ from it by this score, or else it goes on.
const RECOVERY_SCORE_MIN: f64 = 14.0;
/// A window is over if less than this share of its difference remains.
const REMAINDER_MAX: f64 = 0.3;

/// Fewer steps or spans make no baseline.
pub(super) const BASELINE_STEPS_MIN: usize = 4;
pub(super) const BASELINE_SPANS_MIN: u64 = 20;
/// Of the runs of usual steps that are at least so long, the last is the baseline.
const AMPLE_BASELINE_STEPS: usize = 2 * BASELINE_STEPS_MIN;
/// So many stored spans must be slow, or have failed.
const AFFECTED_SPANS_MIN: f64 = 5.0;

/// A new level, and the recovery from it, must last so long.
pub(super) const DURATION_MIN: u64 = 45 * SECOND;
const STEPS_MIN: usize = 2;
/// The same for a window that is over.
const ENDED_DURATION_MIN: u64 = 2 * DURATION_MIN;
const ENDED_STEPS_MIN: usize = 3;
/// This is long enough in any number of steps.
const AMPLE_DURATION: u64 = 5 * MINUTE;

/// Another time is like a window if it has this share of its difference.
const SEASONAL_SHARE_MIN: f64 = 0.75;
/// A window is seasonal if so many windows before the range were like it.
const RECURRENCES_MIN: usize = 2;
/// A window is compared with the same time of up to so many other days.
const SEASONAL_DAYS_MAX: usize = 7;

/// Traffic must change by this factor within a few steps. It drifts by more in the course of a day.
const ABRUPT_FACTOR: f64 = 1.6;
/// A level of traffic is new if at most one in so many earlier steps reached it.
const NEW_LEVEL_ONE_IN: usize = 30;

/// The search for one kind of shift in one series. A step is usual if it has data, and belongs to no window.
struct Search<'a> {
    kind: ChangeKind,
    series: &'a Series,
    frame: &'a Frame,
    levels: Levels,
    /// For each step, whether it belongs to a window.
    in_window: Vec<bool>,
}

/// The shifts that reach into the range, the worst kind first.
pub(crate) fn shifts(series: &Series, frame: &Frame) -> Vec<Shift> {
    if series.steps.len() < BASELINE_STEPS_MIN || series.count(series.active()) < BASELINE_SPANS_MIN {
        return Vec::new();
    }
    KINDS.into_iter().flat_map(|kind| Search::new(kind, series, frame).shifts()).collect()
}

impl<'a> Search<'a> {
    fn new(kind: ChangeKind, series: &'a Series, frame: &'a Frame) -> Self {
        let levels = Levels::new(kind, series, frame);
        Self { kind, series, frame, in_window: vec![false; levels.len()], levels }
    }

    fn shifts(mut self) -> Vec<Shift> {
        let mut windows = self.take_out_windows();
        if let Some(last) = windows.last_mut()
            && !self.has_recovered(last)
        {
            last.end = self.levels.len();
        }

        let windows = self.join_neighbours(windows).into_iter();
        let (before_range, in_range): (Vec<_>, Vec<_>) =
            windows.partition(|window| window.end <= self.frame.axis.earlier);
        let unusual = in_range.iter().filter(|window| !self.is_seasonal(window, &before_range));
        unusual.filter_map(|window| self.shift(window)).collect()
    }

    /// The windows that differ clearly from the rest, in time order.
    fn take_out_windows(&mut self) -> Vec<Range<usize>> {
        let mut windows = Vec::new();
        while windows.len() < WINDOWS_MAX
            && let Some(window) = self.best_window()
        {
            self.in_window[window.clone()].fill(true);
            windows.push(window);
        }

        windows.sort_by_key(|window| window.start);
        windows
    }

    fn join_neighbours(&self, windows: Vec<Range<usize>>) -> Vec<Range<usize>> {
        let mut joined: Vec<Range<usize>> = Vec::new();
        for window in windows {
            match joined.last_mut() {
                Some(previous) if self.are_one_shift(previous, &window) => previous.end = window.end,
                _ => joined.push(window),
            }
        }
        joined
    }

    /// Neighbours are one shift, unless a lesser one remains after a larger one.
    fn are_one_shift(&self, earlier: &Range<usize>, later: &Range<usize>) -> bool {
        let are_neighbours = self.usual_steps(earlier.end..later.start).count() <= 1;
        let share =
            self.share_of_difference(self.levels.mean(later.clone()), self.levels.mean(earlier.clone()));
        let is_remainder = self.goes_on(later) && share < REMAINDER_MAX;
        are_neighbours && !is_remainder
    }

    /// Whether a window reaches the end of the range.
    const fn goes_on(&self, window: &Range<usize>) -> bool {
        window.end == self.levels.len()
    }

    fn usual_steps(&self, among: Range<usize>) -> impl Iterator<Item = usize> + Clone {
        among.filter(|step| !self.in_window[*step] && self.levels.has_data(*step))
    }

    /// The level of all usual steps.
    fn usual_level(&self) -> Level {
        self.levels.mean(self.usual_steps(0..self.levels.len()))
    }

    /// Where a level lies between the usual one (0) and that of a window (1).
    fn share_of_difference(&self, level: Level, window: Level) -> f64 {
        let usual = self.usual_level().value;
        (level.value - usual) / (window.value - usual)
    }

    fn score_min(&self) -> f64 {
        if self.kind != ChangeKind::Errors {
            return SCORE_MIN;
        }

        // Each further series gives chance another try, which Bonferroni's correction makes up for.
        let correction = 2.0 * (self.frame.series.max(1) as f64).ln();
        ERRORS_SCORE_MIN + correction
    }

    /// The window of usual steps that differs most from the other usual steps, if it does so clearly.
    fn best_window(&self) -> Option<Range<usize>> {
        let usual = self.usual_level().value;
        let candidates = START_FACTORS
            .into_iter()
            .filter_map(|factor| self.window_beyond(self.levels.beyond(usual, factor)));
        let (window, _) = candidates.max_by(|(_, left), (_, right)| left.total_cmp(right))?;
        Some(window)
    }

    /// The window that a first boundary leads to, and its distance from the rest; none unless it differs clearly.
    fn window_beyond(&self, first_boundary: f64) -> Option<(Range<usize>, f64)> {
        let levels = &self.levels;
        let steps_outside = |window: Range<usize>| {
            self.usual_steps(0..levels.len()).filter(move |step| !window.contains(step))
        };

        let mut window = levels.best_run_beyond(first_boundary, &self.in_window)?;
        for _ in 0..REFINEMENTS {
            let inside = levels.mean(window.clone());
            let outside = levels.mean(steps_outside(window));
            window = levels.best_run_beyond(levels.boundary(inside.value, outside.value), &self.in_window)?;
        }

        let inside = levels.mean(window.clone());
        let outside = levels.mean(steps_outside(window.clone()));
        let is_clear = levels.exceeds(inside, outside)
            && levels.score(inside, steps_outside(window.clone())) >= self.score_min();
        is_clear.then(|| (window, levels.distance(inside, outside)))
    }

    /// Whether the steps after a window are back at the usual level.
    fn has_recovered(&self, window: &Range<usize>) -> bool {
        // Slow requests arrive last, so steps that are still arriving show no recovery.
        let later_steps = self
            .usual_steps(window.end..self.levels.len())
            .filter(|step| self.frame.seconds(*step).is_some());
        let later_count = later_steps.clone().count();
        let later_level = self.levels.mean(later_steps);

        let lasts = later_count as u64 * self.frame.axis.step >= DURATION_MIN;
        let is_back = self.share_of_difference(later_level, self.levels.mean(window.clone())) < REMAINDER_MAX;
        if !lasts || !is_back {
            return false;
        }

        let outlasts_window = later_count > window.len().max(BASELINE_STEPS_MIN);
        let steps_of_window = window.clone().filter(|step| self.levels.has_data(*step));
        outlasts_window || self.levels.score(later_level, steps_of_window) >= RECOVERY_SCORE_MIN
    }

    /// Whether the same happened repeatedly before the range, or at this time of other days.
    fn is_seasonal(&self, window: &Range<usize>, windows_before_range: &[Range<usize>]) -> bool {
        let level = self.levels.mean(window.clone());
        let count_alike = |others: &[Range<usize>]| {
            others.iter().filter(|other| self.is_alike(other, window, level)).count()
        };
        if count_alike(windows_before_range) >= RECURRENCES_MIN {
            return true;
        }

        // Traffic also has a weekly pattern, so one like day is enough. Other kinds need half of the days.
        let other_days = self.same_time_on_other_days(window);
        let days_min = if is_traffic(self.kind) { 1 } else { other_days.len().div_ceil(2).max(1) };
        count_alike(&other_days) >= days_min
    }

    /// Whether other steps are at least half as many as those of a window, and nearly reach its level.
    fn is_alike(&self, other: &Range<usize>, window: &Range<usize>, level: Level) -> bool {
        if 2 * other.len() < window.len() {
            return false;
        }

        let other_level = self.levels.mean(other.clone());
        self.share_of_difference(other_level, level) >= SEASONAL_SHARE_MIN
            || !self.levels.exceeds(level, other_level)
    }

    /// The steps of a window on the earlier days that have data, or else on the later ones. None overlaps the window.
    fn same_time_on_other_days(&self, window: &Range<usize>) -> Vec<Range<usize>> {
        let steps_per_day = (DAY / self.frame.axis.step).max(1) as usize;
        let days = window.len().div_ceil(steps_per_day)..=SEASONAL_DAYS_MAX;
        let offsets = days.map(|days| days * steps_per_day);

        let active = &self.frame.active;
        let steps_from = |start: usize| {
            let steps = start..start + window.len();
            let is_covered = steps.start >= active.start && steps.end <= active.end;
            (is_covered && self.levels.mean(steps.clone()).weight > 0.0).then_some(steps)
        };

        let earlier_starts = offsets.clone().filter_map(|offset| window.start.checked_sub(offset));
        let earlier_days: Vec<_> = earlier_starts.filter_map(steps_from).collect();
        if !earlier_days.is_empty() {
            return earlier_days;
        }
        offsets.filter_map(|offset| steps_from(window.start + offset)).collect()
    }

    /// Compares a window with the usual steps before it.
    fn shift(&self, window: &Range<usize>) -> Option<Shift> {
        let steps_before = self.usual_steps(0..window.start);
        let steps_during = without_onset(window);
        let spans_before = self.spans_in(steps_before.clone());
        let spans_during = self.spans_in(steps_during.clone());

        // The levels of durations are logarithms, but people get the plain means.
        let reported = |spans: &Stats, level: Level| {
            if self.kind == ChangeKind::Slower { spans.sum / spans.count as f64 } else { level.value }
        };
        let before = reported(&spans_before, self.levels.mean(steps_before));
        let after = reported(&spans_during, self.levels.mean(steps_during.clone()));

        let is_substantial = match self.kind {
            ChangeKind::Errors => self.has_enough_errors(window) && after > before,
            ChangeKind::Slower => self.is_slow_without_outlier(&spans_during, before) && self.lasts(window),
            _ => self.lasts(window) && self.is_abrupt(window) && self.is_new_level(window),
        };
        if !is_substantial || !self.has_baseline(window, &spans_before) || !self.differs_from_before(window) {
            return None;
        }

        let mut excess = (after - before).abs();
        if !is_traffic(self.kind) {
            let nanos = self.frame.axis.nanos(&steps_during);
            excess *= spans_during.count as f64 * SECOND as f64 / nanos as f64;
        }
        Some(Shift {
            before,
            after,
            excess,
            ..Shift::new(self.kind, window, &self.baseline(window)?, self.frame)
        })
    }

    fn spans_in(&self, steps: impl Iterator<Item = usize>) -> Stats {
        steps.filter_map(|step| self.series.steps.get(&step)).sum()
    }

    fn has_enough_errors(&self, window: &Range<usize>) -> bool {
        self.series.stored(self.spans_in(window.clone()).errors) >= AFFECTED_SPANS_MIN
    }

    /// Whether there are enough spans, and their mean is higher even without the slowest one.
    fn is_slow_without_outlier(&self, spans: &Stats, mean_before: f64) -> bool {
        if self.series.stored(spans.count) < AFFECTED_SPANS_MIN {
            return false;
        }

        let mean_of_others = (spans.sum - spans.max()) / (spans.count - 1) as f64;
        mean_of_others > mean_before * SLOWER_FACTOR
    }

    /// Whether enough is known about the time before a window. `spans_before` are those of its usual steps.
    fn has_baseline(&self, window: &Range<usize>, spans_before: &Stats) -> bool {
        // A single night is no baseline for whole days.
        let window_nanos = self.frame.axis.nanos(window);
        let known_nanos = self.frame.axis.nanos(&(self.series.active().start..window.start));
        let covers_daily_pattern =
            window_nanos < DAY || known_nanos >= DAY || self.kind == ChangeKind::Errors;

        covers_daily_pattern
            && self.usual_steps(0..window.start).count() >= BASELINE_STEPS_MIN
            && spans_before.count >= BASELINE_SPANS_MIN
    }

    /// Whether a window differs from the usual steps before it by much, and by more than chance.
    fn differs_from_before(&self, window: &Range<usize>) -> bool {
        let steps_before = self.usual_steps(0..window.start);
        let level = self.levels.mean(window.clone());
        let score_min = if self.goes_on(window) { self.score_min() } else { ENDED_SCORE_MIN };

        self.levels.exceeds(level, self.levels.mean(steps_before.clone()))
            && self.levels.score(level, steps_before) >= score_min
    }

    /// The last run of steps before a window that belong to no other and are enough; else the longest.
    fn baseline(&self, window: &Range<usize>) -> Option<Range<usize>> {
        let earlier_steps = self.series.active().start..window.start;
        let steps: Vec<_> = earlier_steps.filter(|step| !self.in_window[*step]).collect();
        let runs = steps.chunk_by(|step, next| step + 1 == *next).map(|run| run[0]..run[0] + run.len());
        runs.max_by_key(|run| run.len().min(AMPLE_BASELINE_STEPS))
    }

    /// Whether it is more than a pause of a process, which may touch two steps.
    fn lasts(&self, window: &Range<usize>) -> bool {
        let usual = self.levels.mean(self.usual_steps(0..window.start));
        let exceeding_steps = window.clone().filter(|step| self.levels.exceeds(self.levels.at(*step), usual));
        let steps = exceeding_steps.clone().count();
        let nanos: u64 = exceeding_steps.map(|step| self.frame.axis.nanos(&(step..step + 1))).sum();

        if nanos >= AMPLE_DURATION {
            true
        } else if self.goes_on(window) {
            steps >= STEPS_MIN && nanos >= DURATION_MIN
        } else {
            steps >= ENDED_STEPS_MIN && nanos >= ENDED_DURATION_MIN
        }
    }

    /// Whether traffic has jumped between the last steps before a window and its first ones.
    fn is_abrupt(&self, window: &Range<usize>) -> bool {
        let earlier_steps = (0..window.start).filter(|step| self.levels.has_data(*step));
        let before = self.levels.mean(earlier_steps.rev().take(BASELINE_STEPS_MIN)).value;
        let after = self.levels.mean(without_onset(window).take(BASELINE_STEPS_MIN)).value;
        (after / before).powf(self.levels.direction()) >= ABRUPT_FACTOR
    }

    /// Whether traffic has not just gone back to a level that it had before.
    fn is_new_level(&self, window: &Range<usize>) -> bool {
        let level = self.levels.mean(window.clone()).value;
        let reaches_level =
            |step: &usize| self.levels.direction() * (self.levels.at(*step).value - level) >= 0.0;

        let earlier_steps = (0..window.start).filter(|step| self.levels.has_data(*step));
        earlier_steps.clone().filter(reaches_level).count() <= earlier_steps.count() / NEW_LEVEL_ONE_IN
    }
}
