//! When a service fell silent, and when a version or another value arrived. Pure functions of counts.

use vivace_api::changes::ChangeKind;
use vivace_model::time_units::{MINUTE, SECOND};

use super::series::{Frame, Series};
use super::shifts::{BASELINE_STEPS_MIN, Shift};

/// An absence means something if so many spans were to be expected.
const EXPECTED_SPANS_MIN: f64 = 25.0;
const SILENCE_MIN: u64 = 45 * SECOND;
/// If no service sends, the spans may only be late.
const TOTAL_SILENCE_MIN: u64 = 3 * MINUTE;
/// A silence is longer than so many usual pauses.
const PAUSES_MIN: u64 = 3;
/// A value arrives after so many steps that had only other values.
const ABSENT_STEPS_MIN: usize = 3;
/// A value that comes back must have more than this share of the spans.
const TAKEOVER_SHARE: f64 = 0.5;

/// The silence of a service that sent steadily before. `longest_request` is in nanoseconds.
pub(super) fn silence(spans: &Series, longest_request: u64, frame: &Frame) -> Option<Shift> {
    let axis = frame.axis;
    let active = spans.active();
    let quiet_nanos = frame.settled.checked_sub(axis.time(active.end))?;
    let usual_pause = longest_usual_pause(spans, frame)?;

    // A job that ran once was absent for longer than it ran.
    let steps_before_first_span = active.start.saturating_sub(frame.active.start);
    let was_steady = spans.steps.len() >= BASELINE_STEPS_MIN && active.len() >= steps_before_first_span;

    let steps_of_others_only = active.end..frame.active.end.saturating_sub(1);
    let others_send = axis.nanos(&steps_of_others_only) >= SILENCE_MIN / 2;
    let quiet_min = if others_send { SILENCE_MIN } else { TOTAL_SILENCE_MIN };
    // A request that still runs has sent no span yet.
    let is_long =
        quiet_nanos >= quiet_min && quiet_nanos / PAUSES_MIN > usual_pause && quiet_nanos > longest_request;

    let spans_per_nano = spans.count(active.clone()) as f64 / axis.nanos(&active) as f64;
    let expected_spans = spans.stored((spans_per_nano * quiet_nanos as f64) as u64);
    if !was_steady || !is_long || expected_spans < EXPECTED_SPANS_MIN {
        return None;
    }

    let spans_per_second = spans_per_nano * SECOND as f64;
    let silent_steps = active.end..axis.len();
    Some(Shift {
        before: spans_per_second,
        excess: spans_per_second,
        ..Shift::new(ChangeKind::Silent, &silent_steps, &active, frame)
    })
}

/// The nanoseconds of the longest run of empty steps between two that have spans. None if there are too few steps.
fn longest_usual_pause(spans: &Series, frame: &Frame) -> Option<u64> {
    let steps = spans.steps.keys();
    let neighbours = steps.clone().zip(steps.skip(1));
    let mut pauses: Vec<_> = neighbours.map(|(step, next)| frame.axis.nanos(&(step + 1..*next))).collect();
    pauses.sort_unstable();

    // One earlier outage of a service that mostly sends is no usual pause.
    let mostly_sends = 2 * spans.steps.len() > spans.active().len();
    if mostly_sends {
        pauses.pop();
    }
    pauses.pop()
}

/// The last step in which a part of all spans appeared, or came back as in a rollback.
pub(crate) fn arrival(part: &Series, all: &Series) -> Option<usize> {
    part.steps.keys().rev().copied().find(|step| arrives_at(*step, part, all))
}

fn arrives_at(step: usize, part: &Series, all: &Series) -> bool {
    let previous_step = part.steps.range(..step).next_back().map(|(previous, _)| *previous);
    let absent_steps = previous_step.map_or(0, |previous| previous + 1)..step;
    if all.steps.range(absent_steps.clone()).count() < ABSENT_STEPS_MIN {
        return false;
    }

    let since_then = step..part.active().end;
    let spans = part.count(since_then.clone());

    // The share of a few sampled spans is that of the steps in which they happen to lie.
    if part.is_too_few(spans) {
        return false;
    }

    let share = spans as f64 / all.count(since_then) as f64;
    let expected_spans = part.stored(all.count(absent_steps)) * share;

    // A rare value comes and goes. One that comes back must take over.
    expected_spans >= EXPECTED_SPANS_MIN && (previous_step.is_none() || share > TAKEOVER_SHARE)
}
