//! Whether an episode is one of many that belong to its series.

use std::ops::Range;

use vivace_model::time_units::{DAY, HOUR};

use super::BASELINE_STEPS_MIN;
use super::episodes::Episode;
use super::evidence::Evidence;
use super::levels::Signal;
use super::patterns::{ALIKE_SHARE_MIN, are_most_days, is_alike, on_other_days};
use super::shift::State;

/// Episodes are a habit if a day has so many like ones at equal intervals, or so many at any.
const PERIODIC_MIN: usize = 4;
const FREQUENT_MIN: usize = 6;
/// A habit is new after so many of its intervals, of which at most one in so many had half of its harm.
const CALM_INTERVALS_MIN: usize = 3;
const HARMFUL_ONE_IN: usize = 10;
/// What lasts longer fills a whole step of an earlier day.
const BLURRED_MAX: u64 = 4 * HOUR;
/// Daily work may have ended so much earlier yesterday.
const DAILY_SLACK: u64 = HOUR / 4;

/// The episodes within a day of one that are about as long and as large, with itself.
pub(super) fn like_episodes<'a>(
    evidence: &Evidence<'_>,
    episode: &Episode,
    all: &'a [Episode],
) -> Vec<&'a Episode> {
    let Evidence { levels, frame, .. } = evidence;
    let level = levels.mean(episode.steps.clone());
    let start = frame.steps.time(episode.steps.start);

    let is_like = |other: &&Episode| {
        let is_near = frame.steps.time(other.steps.start).abs_diff(start) <= DAY;
        let is_as_long = 2 * frame.steps.nanos(&other.steps) >= frame.steps.nanos(&episode.steps);
        is_near
            && is_as_long
            && is_alike(evidence, levels.mean(other.steps.clone()), level, &episode.baseline)
    };
    all.iter().filter(is_like).collect()
}

/// Whether like episodes come so often or so regularly that they belong to the series. Errors never do.
pub(super) fn are_habit(evidence: &Evidence<'_>, episodes: &[&Episode]) -> bool {
    let steps = &evidence.frame.steps;
    let starts: Vec<_> = episodes.iter().map(|episode| episode.steps.start).collect();
    let intervals = || starts.windows(2).map(|pair| steps.nanos(&(pair[0]..pair[1])));

    let spread = intervals().max().zip(intervals().min()).map(|(longest, shortest)| longest - shortest);
    let is_periodic = starts.len() >= PERIODIC_MIN && spread <= Some(2 * steps.length(starts[0]));
    evidence.levels.signal != Signal::Errors && (is_periodic || starts.len() >= FREQUENT_MIN)
}

/// When the habit of some steps began; none if it has always been. Long steps blur its episodes, but keep its mean.
pub(super) fn start_of_habit(evidence: &Evidence<'_>, habit: &Range<usize>, interval: u64) -> Option<u64> {
    let Evidence { levels, frame, series } = evidence;
    let earlier = frame.steps.times(&(series.active().start..habit.start));
    let starts = (earlier.start..earlier.end.saturating_sub(interval)).step_by(interval.max(1) as usize);
    let means: Vec<_> =
        starts.map(|start| evidence.plain_mean(frame.steps.during(&(start..start + interval)))).collect();

    let harmful_min = evidence.plain_mean(habit.clone()) / 2.0;
    let calm = &means[..=means.iter().rposition(|mean| *mean < harmful_min)?];
    let harmful = calm.iter().filter(|mean| **mean >= harmful_min).count();
    let is_new = !levels.signal.is_traffic()
        && calm.len() >= CALM_INTERVALS_MIN
        && harmful <= calm.len() / HARMFUL_ONE_IN;

    let blurred_start = earlier.start + calm.len() as u64 * interval;
    is_new.then_some(if calm.len() == means.len() { earlier.end } else { blurred_start })
}

/// Whether most other days lost as much time at its hours, as to a nightly backup. Long steps keep the sum of that.
pub(super) fn is_daily(evidence: &Evidence<'_>, episode: &Episode) -> bool {
    let Evidence { levels, frame, .. } = evidence;
    let steps = &frame.steps;
    let nanos = steps.nanos(&episode.steps);
    let is_young = episode.state == State::Open && nanos < HOUR;
    if !matches!(levels.signal, Signal::Mean | Signal::Tail) || nanos > BLURRED_MAX || is_young {
        return false;
    }

    // Long steps hold other work, too, so yesterday's short ones have the last word.
    let latest =
        episode.steps.end.saturating_sub(BASELINE_STEPS_MIN).max(episode.steps.start)..episode.steps.end;
    let Range { start, end } = steps.times(&latest);
    let yesterday = steps.during(&(start.saturating_sub(DAY + DAILY_SLACK)..end.saturating_sub(DAY)));
    let was_alike = |step: usize| !levels.exceeds(levels.mean(episode.steps.clone()), levels.at(step));
    if steps.length(yesterday.start) < HOUR && !levels.with_data(yesterday).any(was_alike) {
        return false;
    }

    let excess =
        |run: Range<usize>, usual: f64| steps.nanos(&run) as f64 * (evidence.plain_mean(run) - usual);
    let own = excess(episode.steps.clone(), evidence.plain_mean(episode.baseline.steps.iter().copied()));

    // The hour next to it may have a part of the same work.
    let lower_hour = |starts: [u64; 2]| {
        let hours = starts.map(|start| steps.during(&(start..start + HOUR)));
        let with_data = hours.into_iter().filter(|hour| levels.mean(hour.clone()).weight > 0.0);
        with_data.map(|hour| evidence.plain_mean(hour)).reduce(f64::min)
    };
    let excess_from = |start: u64| {
        let run = steps.during(&(start..start + nanos));
        let Range { start, end } = steps.times(&run);
        let before = lower_hour([start.saturating_sub(HOUR), start.saturating_sub(3 * HOUR)])?;
        let after = lower_hour([end, end + 2 * HOUR])?;
        (!run.is_empty()).then(|| excess(run, before.max(after)))
    };

    let others: Vec<_> = on_other_days(steps.time(episode.steps.start)).filter_map(excess_from).collect();
    are_most_days(others.iter().filter(|other| **other >= ALIKE_SHARE_MIN * own).count(), others.len())
}

/// Whether a series lacked its traffic for most of the time before an episode, as a nightly job does.
pub(super) fn is_usually_absent(evidence: &Evidence<'_>, episode: &Episode, all: &[Episode]) -> bool {
    let Evidence { levels, frame, series } = evidence;
    let earlier = all.iter().filter(|other| other.steps.start < episode.steps.start);
    let absent_nanos: u64 = earlier.map(|other| frame.steps.nanos(&other.steps)).sum();

    let nanos_before = frame.steps.nanos(&(series.active().start..episode.steps.start));
    levels.signal == Signal::LessTraffic && 2 * absent_nanos > nanos_before
}
