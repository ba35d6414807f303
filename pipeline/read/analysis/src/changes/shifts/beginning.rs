//! Finds the errors that a series has had from its beginning: it is new, or its good days have expired.
//! They differ from nothing, so only a share that nobody would accept counts.

use std::ops::Range;

use vivace_model::time_units::MINUTE;

use super::BASELINE_STEPS_MIN;
use super::episodes::{Episode, ending_without_recovery};
use super::evidence::Evidence;
use super::shift::{State, norm_after};

/// So many of its requests must fail, and so many stored spans.
const SHARE_MIN: f64 = 0.4;
const FAILED_SPANS_MIN: f64 = 20.0;
/// It has recovered once at most this share of so many stored spans has failed.
const CALM_SHARE_MAX: f64 = 0.1;
const CALM_SPANS_MIN: f64 = 30.0;
/// Shorter failures that are over were a part of starting up.
const ENDED_NANOS_MIN: u64 = 5 * MINUTE;

/// The episode of errors that has no baseline.
pub(super) fn first_failures(evidence: &Evidence<'_>) -> Option<Episode> {
    let Evidence { levels, frame, .. } = evidence;
    let start = levels.with_data(0..levels.len()).find(|step| levels.at(*step).value >= SHARE_MIN)?;
    if evidence.is_ample(&levels.baseline(&Vec::from_iter(levels.with_data(0..start)))) {
        return None;
    }

    let norm_time = frame.steps.time(start).saturating_add(norm_after(levels.signal.kind()));
    let norm_step = frame.steps.step_of(norm_time).max(start + 1);
    let (end, state) = match recovery(evidence, start..norm_step) {
        Some(end) => (end, State::Ended),
        None => ending_without_recovery(evidence, start, norm_step),
    };

    let level = levels.mean(start..end);
    let is_clear = level.value >= SHARE_MIN && level.value * level.weight >= FAILED_SPANS_MIN;
    let is_worth_telling = match state {
        State::Open => true,
        State::Ended => frame.steps.nanos(&(start..end)) >= ENDED_NANOS_MIN,
        // It may have been the norm for much longer than the history.
        State::Norm => start > 0,
    };
    let episode = Episode { steps: start..end, baseline: levels.baseline(&[]), state, is_gradual: false };
    (is_clear && is_worth_telling).then_some(episode)
}

/// Whether other spans were there well before an episode, which therefore is no mere start of the data.
pub(super) const fn is_after_first_data(evidence: &Evidence<'_>, episode: &Episode) -> bool {
    episode.steps.start >= evidence.frame.active.start + BASELINE_STEPS_MIN
}

/// The first of enough calm steps.
fn recovery(evidence: &Evidence<'_>, steps: Range<usize>) -> Option<usize> {
    let levels = &evidence.levels;
    let mut calm_start = steps.start;

    for step in levels.with_data(steps) {
        let calm = levels.mean(calm_start..step + 1);
        if calm.value > CALM_SHARE_MAX {
            calm_start = step + 1;
        } else if calm.weight >= CALM_SPANS_MIN && step > calm_start {
            return Some(calm_start);
        }
    }
    None
}
