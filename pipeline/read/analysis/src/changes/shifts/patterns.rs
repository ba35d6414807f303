//! Tells news from what a series does anyway: its daily cycle, its bursts, and the jobs that run beside it.

use std::ops::Range;

use vivace_model::time_units::{DAY, HOUR, MINUTE};

use super::BASELINE_STEPS_MIN;
use super::evidence::Evidence;
use super::levels::{Baseline, Level, Levels, SLOWER_FACTOR, Signal};
use super::shift::without_onset;

/// Another time is like a window if it has this share of its difference.
pub(super) const ALIKE_SHARE_MIN: f64 = 0.6;
/// A window is compared with the same time of up to so many other days.
const SEASONAL_DAYS_MAX: u64 = 7;
/// Steps that are longer than this, and than so many windows, would dilute what happened in them.
const COMPARABLE_STEP_MIN: u64 = 5 * MINUTE;
const COMPARABLE_WINDOWS_MAX: u64 = 3;
/// A slowdown by this factor ends only if the durations fall.
const LARGE_FACTOR: f64 = 1.8;
/// A slowdown is severe from this factor on, and refusals from this additional share.
const SEVERE_FACTOR: f64 = 3.0;
const SEVERE_REFUSALS_SHARE: f64 = 0.2;
/// A daily pattern is taken to last at least so long.
const PATTERN_MIN: u64 = 10 * MINUTE;
/// Errors are usual at a time of the day only after so many days.
const SEASONAL_ERROR_DAYS_MIN: usize = 3;
/// A daily peak has happened on so many other days. It is over at one of these hours before.
const PEAK_DAYS_MIN: usize = 2;
const OFF_PEAK_HOURS: [u64; 3] = [6, 12, 18];

/// Traffic drifts in the course of a day, and durations with it.
/// A change must jump by these factors within a few steps.
const ABRUPT_TRAFFIC_FACTOR: f64 = 1.6;
const ABRUPT_DURATION_FACTOR: f64 = 1.2;
/// Traffic that falls by this factor within a few steps is not on its way to the night.
const STEEP_FALL_FACTOR: f64 = 6.0;
/// A level is new if at most one in so many usual steps reached it.
const NEW_LEVEL_ONE_IN: usize = 30;
/// A level is frequent if so many of so many last usual steps had this share of its difference.
const FREQUENT_LEVEL_SHARE: f64 = 0.75;
const FREQUENT_STEPS_MIN: usize = 12;
const FREQUENT_STEPS_AMONG: usize = 120;
/// A window was chosen for being extreme, so this share of its difference counts as the same level.
const SAME_LEVEL_SHARE: f64 = 0.85;

/// What is known at one step of a walk.
pub(super) struct Patterns<'a> {
    pub(super) evidence: &'a Evidence<'a>,
    /// The steps before it that belong to no episode, ascending.
    pub(super) usual: &'a [usize],
    pub(super) baseline: &'a Baseline,
}

impl Patterns<'_> {
    /// Whether a window that differs from its baseline is news. A large slowdown need not be abrupt.
    pub(super) fn is_news(&self, window: &Range<usize>, is_large: bool) -> bool {
        let Evidence { levels, series, frame } = self.evidence;
        let is_unusual = match levels.signal {
            Signal::Errors | Signal::Refusals => true,
            Signal::Tail => self.is_new_level(window) && !self.rises_with_daily_mean(window),
            Signal::Mean => {
                (is_large && !self.is_frequent_level(window))
                    || (self.is_abrupt(window, ABRUPT_DURATION_FACTOR) && self.is_new_level(window))
            }
            Signal::LessTraffic | Signal::MoreTraffic => {
                self.is_abrupt(window, ABRUPT_TRAFFIC_FACTOR)
                    && (self.is_new_level(window) || self.is_new_fall(window))
                    && frame.was_steady(series.active().start..window.start)
            }
        };
        is_unusual && !self.is_seasonal(window) && !self.is_daily_peak(window)
    }

    /// Whether a window far above the lowest level of the last days is more than their daily peak.
    pub(super) fn is_new_peak(&self, window: &Range<usize>) -> bool {
        let levels = &self.evidence.levels;

        // A slow ramp has spent hours just below the window, and these are no earlier peak.
        let halfway = levels.boundary(self.baseline.level.value, levels.mean(window.clone()).value);
        let is_high = |steps: &&[usize]| levels.mean(steps.iter().copied()).value > halfway;
        let rising: usize =
            self.usual.rchunks(BASELINE_STEPS_MIN).take_while(is_high).map(<[usize]>::len).sum();

        let before_rise = Patterns { usual: &self.usual[..self.usual.len() - rising], ..*self };
        before_rise.is_new_level(window) && !self.is_seasonal(window) && !self.is_daily_peak(window)
    }

    /// The value that tells a calm step from one of an episode. What was usual at this time of yesterday is calm, too.
    /// An episode rises with the daily peak, so its `latest_level` may be far above its first.
    pub(super) fn calm_boundary(&self, step: usize, first_level: f64, latest_level: f64) -> f64 {
        let Evidence { levels, frame, .. } = self.evidence;
        let boundary_from = |usual: f64, episode_level: f64| {
            let threshold = levels.threshold(usual);
            let halfway = levels.boundary(usual, episode_level);
            if levels.lead(halfway, threshold) < 0.0 { halfway } else { threshold }
        };
        let boundary = boundary_from(self.baseline.level.value, first_level);

        let has_daily_cycle = !matches!(levels.signal, Signal::Errors | Signal::Refusals);
        let yesterday = frame.steps.time(step).checked_sub(DAY).filter(|_| has_daily_cycle);
        let Some(position) =
            yesterday.and_then(|time| self.usual.binary_search(&frame.steps.step_of(time)).ok())
        else {
            return boundary;
        };

        let steps = self.usual[position..].iter().copied().take(BASELINE_STEPS_MIN);
        let episode_level =
            if levels.signal == Signal::Mean { first_level.max(latest_level) } else { first_level };
        let mut of_yesterday = boundary_from(levels.mean(steps).value, episode_level);

        // A large slowdown has not recovered just because the daily peak has come up to it.
        if levels.signal == Signal::Mean
            && first_level > levels.beyond(self.baseline.level.value, LARGE_FACTOR)
        {
            of_yesterday = of_yesterday.min(episode_level - SLOWER_FACTOR.ln());
        }
        if levels.lead(of_yesterday, boundary) > 0.0 { of_yesterday } else { boundary }
    }

    /// Whether the level has jumped between the last usual steps and the first ones of a window.
    pub(super) fn is_abrupt(&self, window: &Range<usize>, factor: f64) -> bool {
        let levels = &self.evidence.levels;
        let before = levels.mean(self.usual.iter().copied().rev().take(BASELINE_STEPS_MIN)).value;
        let after = levels.mean(without_onset(window).take(BASELINE_STEPS_MIN)).value;
        levels.lead(after, levels.beyond(before, factor)) >= 0.0
    }

    /// Whether the series has not just gone back to a level that it often had.
    fn is_new_level(&self, window: &Range<usize>) -> bool {
        let levels = &self.evidence.levels;
        let usual = self.baseline.level.value;
        let level = usual + SAME_LEVEL_SHARE * (levels.mean(window.clone()).value - usual);

        // A single step of few spans reaches any level by chance.
        let runs = self.usual.chunks(window.len().clamp(1, BASELINE_STEPS_MIN));
        let allowed = runs.len() / NEW_LEVEL_ONE_IN;
        runs.filter(|run| levels.lead(levels.mean(run.iter().copied()).value, level) >= 0.0).count()
            <= allowed
    }

    /// Whether traffic has fallen more steeply than ever. At noon, the level of the night is an outage.
    fn is_new_fall(&self, window: &Range<usize>) -> bool {
        let levels = &self.evidence.levels;
        if levels.signal != Signal::LessTraffic || !self.is_abrupt(window, STEEP_FALL_FACTOR) {
            return false;
        }

        let rate = |steps: &[usize]| levels.mean(steps.iter().copied()).value;
        let is_steep = |steps: &[usize]| rate(&steps[..2]) >= STEEP_FALL_FACTOR * rate(&steps[2..]);
        !self.usual.windows(4).any(is_steep)
    }

    /// Whether the last hours had it again and again. Their longer steps were too blurred to make episodes of that.
    fn is_frequent_level(&self, window: &Range<usize>) -> bool {
        let levels = &self.evidence.levels;
        let usual = self.baseline.level.value;
        let level = usual + FREQUENT_LEVEL_SHARE * (levels.mean(window.clone()).value - usual);

        let latest = self.usual.iter().rev().take(FREQUENT_STEPS_AMONG);
        latest.filter(|step| levels.at(**step).value >= level).count() >= FREQUENT_STEPS_MIN
    }

    /// Whether the same happened at this time of the earlier days; on the first day, of the later ones.
    fn is_seasonal(&self, window: &Range<usize>) -> bool {
        let Evidence { levels, frame, .. } = self.evidence;
        let time = frame.steps.times(window);
        let offsets = (1..=SEASONAL_DAYS_MAX).map(|days| days * DAY);
        let level_from = |start: u64| self.comparable_level(start..start + (time.end - time.start));

        let earlier = offsets.clone().filter_map(|offset| level_from(time.start.checked_sub(offset)?));
        let mut other_days: Vec<_> = earlier.collect();
        if other_days.is_empty() && levels.signal != Signal::Errors {
            // The later days may belong to the same episode, unless it was over some hours before them.
            let was_calm = |offset: &u64| {
                let between = [DAY / 2, DAY / 4].map(|back| frame.steps.step_of(time.start + offset - back));
                let mut between =
                    between.into_iter().flat_map(|step| levels.with_data(step..levels.len().min(step + 1)));
                between.any(|step| !levels.exceeds(levels.at(step), self.baseline.level))
            };
            other_days =
                offsets.filter(was_calm).filter_map(|offset| level_from(time.start + offset)).collect();
        }

        // Traffic also has a weekly pattern, so one like day is enough.
        let half_of_days = other_days.len().div_ceil(2).max(1);
        let days_min = match levels.signal {
            Signal::LessTraffic | Signal::MoreTraffic => 1,
            Signal::Errors => half_of_days.max(SEASONAL_ERROR_DAYS_MIN),
            _ => half_of_days,
        };
        let level = levels.mean(window.clone());
        let alike =
            other_days.into_iter().filter(|other| is_alike(self.evidence, *other, level, self.baseline));
        alike.count() >= days_min && !self.lacks_older_days(window)
    }

    /// Whether all requests are slower, as on other days. The share of the slowest then differs far more than the mean.
    fn rises_with_daily_mean(&self, window: &Range<usize>) -> bool {
        let Evidence { series, frame, .. } = *self.evidence;
        let evidence = &Evidence { series, frame, levels: Levels::new(Signal::Mean, series, frame) };
        let baseline = &evidence.levels.baseline(&self.baseline.steps);

        // A tail may take long to show, and the long steps of older days would dilute such a window.
        let first = window.start..window.end.min(window.start + BASELINE_STEPS_MIN);
        evidence.levels.exceeds(evidence.levels.mean(first.clone()), baseline.level)
            && Patterns { evidence, baseline, usual: self.usual }.is_seasonal(&first)
    }

    /// Whether most other days were as slow around this time, and quicker at another. Long steps show that, too.
    fn is_daily_peak(&self, window: &Range<usize>) -> bool {
        let Evidence { levels, frame, .. } = self.evidence;
        if !matches!(levels.signal, Signal::Mean | Signal::Tail) {
            return false;
        }

        let level = levels.mean(window.clone());
        let halfway = levels.boundary(self.baseline.level.value, level.value);
        let hour_before = |time: u64| levels.mean(frame.steps.during(&(time.saturating_sub(HOUR)..time)));
        let had_peak = |time: &&u64| {
            let is_high =
                |other: Level| other.weight > 0.0 && other.value > halfway && !levels.exceeds(level, other);
            let was_high = (0..3).any(|hours| is_high(hour_before(**time + hours * HOUR)));
            was_high
                && OFF_PEAK_HOURS
                    .iter()
                    .any(|hours| levels.exceeds(level, hour_before(time.saturating_sub(hours * HOUR))))
        };

        let times = on_other_days(frame.steps.time(window.end));
        let other_days: Vec<_> = times.filter(|time| hour_before(*time).weight > 0.0).collect();
        are_most_days(other_days.iter().filter(had_peak).count(), other_days.len())
    }

    /// Yesterday alone may have had an incident, too. So a severe one is a pattern only if most days before that show
    /// it as well, although their long steps dilute it.
    fn lacks_older_days(&self, window: &Range<usize>) -> bool {
        let Evidence { levels, frame, .. } = self.evidence;
        let linear = |value: f64| if levels.signal == Signal::Mean { value.exp() } else { value };
        let usual = linear(self.baseline.level.value);
        let rise = linear(levels.mean(window.clone()).value) - usual;

        let is_severe = match levels.signal {
            Signal::Mean => rise >= (SEVERE_FACTOR - 1.0) * usual,
            Signal::Refusals => rise >= SEVERE_REFUSALS_SHARE,
            _ => false,
        };
        if !is_severe {
            return false;
        }

        // The first minutes of today's pattern are usual steps, and raise the mean of the baseline.
        let mut values: Vec<_> =
            self.baseline.steps.iter().map(|step| linear(levels.at(*step).value)).collect();
        values.sort_by(f64::total_cmp);
        let usual = values.get(values.len() / 2).map_or(usual, |median| median.min(usual));

        let shows_it = |step: usize| {
            let length = frame.steps.length(step).max(PATTERN_MIN);
            linear(levels.at(step).value)
                >= usual + ALIKE_SHARE_MIN * rise * PATTERN_MIN as f64 / length as f64
        };
        let times =
            (2..=SEASONAL_DAYS_MAX).filter_map(|days| frame.steps.time(window.start).checked_sub(days * DAY));
        let steps = times
            .filter(|time| *time >= frame.steps.time(frame.active.start))
            .map(|time| frame.steps.step_of(time));

        let days: Vec<_> =
            steps.map(|step| levels.with_data(step..levels.len().min(step + 2)).any(shows_it)).collect();
        let showing = days.iter().filter(|shows_it| **shows_it).count();
        showing == 0 || 2 * showing < days.len()
    }

    /// The most extreme level around a time, since a job starts a little earlier or later each day. None without data,
    /// or if the steps are too long to tell.
    fn comparable_level(&self, time: Range<u64>) -> Option<Level> {
        let Evidence { levels, frame, .. } = self.evidence;
        let steps = frame.steps.during(&time);
        let step_max = COMPARABLE_STEP_MIN.max(COMPARABLE_WINDOWS_MAX * (time.end - time.start));
        if time.start < frame.steps.time(frame.active.start) || frame.steps.length(steps.start) > step_max {
            return None;
        }

        let shifted = [steps.start.saturating_sub(1), steps.start, steps.start + 1];
        let around = shifted.map(|start| levels.mean(start..(start + steps.len()).min(levels.len())));
        let with_data = around.into_iter().filter(|level| level.weight > 0.0);
        with_data.reduce(|best, level| if levels.lead(level.value, best.value) > 0.0 { level } else { best })
    }
}

/// The same time on the days before and after.
pub(super) fn on_other_days(time: u64) -> impl Iterator<Item = u64> {
    (1..=SEASONAL_DAYS_MAX).flat_map(move |days| [time.saturating_sub(days * DAY), time + days * DAY])
}

pub(super) fn are_most_days(days: usize, all: usize) -> bool {
    days >= all.div_ceil(2).max(PEAK_DAYS_MIN)
}

/// Whether another level has most of the difference between a level and its baseline.
pub(super) fn is_alike(evidence: &Evidence<'_>, other: Level, level: Level, baseline: &Baseline) -> bool {
    let usual = baseline.level.value;
    (other.value - usual) / (level.value - usual) >= ALIKE_SHARE_MIN || !evidence.levels.exceeds(level, other)
}
