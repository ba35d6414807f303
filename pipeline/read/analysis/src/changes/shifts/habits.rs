//! Whether an episode is one of many that belong to its series.

use std::ops::Range;

use vivace_model::time_units::DAY;

use super::episodes::Episode;
use super::evidence::Evidence;
use super::levels::Signal;
use super::patterns::is_alike;

/// Episodes are a habit if a day has so many like ones at equal intervals, or so many at any.
const PERIODIC_MIN: usize = 4;
const FREQUENT_MIN: usize = 6;
/// A habit is new after so many of its intervals, of which at most one in so many had half of its harm.
const CALM_INTERVALS_MIN: usize = 3;
const HARMFUL_ONE_IN: usize = 10;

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

/// Whether the time before some steps lacks their habit. Long steps blur its episodes, but keep its mean.
pub(super) fn is_new_habit(evidence: &Evidence<'_>, habit: &Range<usize>, interval: u64) -> bool {
    let Evidence { levels, frame, series } = evidence;
    let mean = |steps: Range<usize>| match levels.signal {
        Signal::Mean => evidence.mean_nanos(steps),
        _ => levels.mean(steps).value,
    };

    let earlier = frame.steps.times(&(series.active().start..habit.start));
    let starts = (earlier.start..earlier.end.saturating_sub(interval)).step_by(interval.max(1) as usize);
    let means: Vec<_> = starts.map(|start| mean(frame.steps.during(&(start..start + interval)))).collect();

    let harmful_min = mean(habit.clone()) / 2.0;
    let harmful = means.iter().filter(|mean| **mean >= harmful_min).count();
    !levels.signal.is_traffic()
        && means.len() >= CALM_INTERVALS_MIN
        && harmful <= means.len() / HARMFUL_ONE_IN
}

/// Whether a series lacked its traffic for most of the time before an episode, as a nightly job does.
pub(super) fn is_usually_absent(evidence: &Evidence<'_>, episode: &Episode, all: &[Episode]) -> bool {
    let Evidence { levels, frame, series } = evidence;
    let earlier = all.iter().filter(|other| other.steps.start < episode.steps.start);
    let absent_nanos: u64 = earlier.map(|other| frame.steps.nanos(&other.steps)).sum();

    let nanos_before = frame.steps.nanos(&(series.active().start..episode.steps.start));
    levels.signal == Signal::LessTraffic && 2 * absent_nanos > nanos_before
}
