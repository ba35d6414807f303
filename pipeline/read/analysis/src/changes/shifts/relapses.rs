//! Follows a severe fault that comes and goes by its steps alone. Once it is a day old, its turns look like a daily
//! pattern, and make no episodes.

use std::ops::Range;

use vivace_model::time_units::HOUR;

use super::evidence::Evidence;
use super::levels::{Baseline, Signal};

/// A fault is severe if its mean lies by this factor beyond the threshold.
const SEVERE_FACTOR: f64 = 2.0;
/// Its pauses are at most so long, and it has had so many.
const PAUSE_MAX: u64 = 2 * HOUR;
const PAUSES_MIN: usize = 3;

/// The end of the last turn of a fault that had these steps; the end of all steps if another turn is due.
pub(super) fn end_of_turns(evidence: &Evidence<'_>, known: &Range<usize>, baseline: &Baseline) -> usize {
    let Evidence { levels, frame, .. } = evidence;
    let steps = &frame.steps;
    let level = match levels.signal {
        _ if steps.nanos(known) < PAUSE_MAX => return known.end,
        Signal::Mean => evidence.mean_without_outliers(known.clone()).ln(),
        Signal::Refusals => levels.mean(known.clone()).value,
        _ => return known.end,
    };
    if level < levels.beyond(levels.threshold(baseline.level.value), SEVERE_FACTOR) {
        return known.end;
    }

    // Outliers reach its level by chance, but do not keep up its mean.
    let harm_min = evidence.plain_mean(known.clone()) / 2.0;
    let keeps_up = |step: usize| {
        let time = steps.time(step);
        evidence.plain_mean(steps.during(&(time.saturating_sub(PAUSE_MAX / 2)..time + PAUSE_MAX / 2)))
            >= harm_min
    };

    let mut end = known.start;
    let mut pauses = Vec::new();
    for step in levels.with_data(known.start..levels.len()).filter(|step| levels.at(*step).value >= level) {
        let pause = steps.nanos(&(end..step));
        if step >= known.end && (steps.nanos(&(end.max(known.end)..step)) > PAUSE_MAX || !keeps_up(step)) {
            break;
        }

        let calm =
            levels.with_data(end..step).filter(|step| !levels.exceeds(levels.at(*step), baseline.level));
        if 2 * calm.count() > step - end {
            pauses.push(pause.min(PAUSE_MAX));
        }
        end = step + 1;
    }

    let present = steps.nanos(&(end..steps.len()));
    match pauses.iter().filter(|pause| 2 * **pause >= present).count() {
        PAUSES_MIN.. => steps.len(),
        _ if pauses.len() >= PAUSES_MIN => end.max(known.end),
        _ => known.end,
    }
}
