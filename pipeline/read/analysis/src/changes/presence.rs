//! When a service fell silent, when a job stopped, and when a version or another value arrived.
//! Pure functions of counts.

use std::ops::Range;

use vivace_api::changes::ChangeKind;
use vivace_model::time_units::{MINUTE, SECOND};

use super::series::{Frame, Series};
use super::shifts::{BASELINE_STEPS_MIN, Shape, Shift, URGENT_SILENCE};

/// An absence means something if so many spans were to be expected.
const EXPECTED_SPANS_MIN: f64 = 25.0;
const SILENCE_MIN: u64 = 45 * SECOND;
/// If no service sends, the spans may only be late.
const TOTAL_SILENCE_MIN: u64 = 3 * MINUTE;
/// A silence is longer than so many usual pauses, and a job has missed so many runs.
const PAUSES_MIN: u64 = 3;
/// The rate before a silence is that of so many steps.
const RATE_STEPS: usize = 45;

/// What runs more often is a health check or a poll, and no job.
const JOB_PERIOD_MIN: u64 = 50 * SECOND;
/// Of so many last steps with runs, the regularity is judged.
const JOB_STEPS_MAX: usize = 40;
/// Longer steps blur the runs, so they count only if the shorter ones show no schedule.
const JOB_STEP_MAX: u64 = 5 * MINUTE;
/// Random requests are regular by chance in fewer runs. But if a period has many steps, a few exact ones prove it.
const JOB_RUNS_MIN: usize = 20;
const RARE_JOB_RUNS_MIN: usize = 5;
const RARE_JOB_PERIOD_STEPS_MIN: u64 = 8;
/// The runs so far may differ from their schedule by so many, from the earliest to the latest.
const JOB_DRIFT_MAX: f64 = 1.5;
const RARE_JOB_DRIFT_MAX: f64 = 0.35;

/// A value arrives after so many steps that had only other values.
const ABSENT_STEPS_MIN: usize = 3;
/// A value that comes back must have more than this share of the spans.
const TAKEOVER_SHARE: f64 = 0.5;

/// The silence of a service that sent steadily before. `settled` is the time before which its spans have arrived.
pub(super) fn silence(spans: &Series, settled: u64, frame: &Frame) -> Option<Shift> {
    let steps = &frame.steps;
    let active = spans.active();
    let quiet_nanos = settled.checked_sub(steps.time(active.end))?;
    let usual_pause = longest_usual_pause(spans, frame)?;
    let was_steady = spans.steps.len() >= BASELINE_STEPS_MIN && frame.was_steady(active.clone());

    let steps_of_others_only = active.end..frame.active.end.saturating_sub(1);
    let others_send = steps.nanos(&steps_of_others_only) >= SILENCE_MIN / 2;
    let quiet_min = if others_send { SILENCE_MIN } else { TOTAL_SILENCE_MIN };
    let is_long = quiet_nanos >= quiet_min && quiet_nanos / PAUSES_MIN > usual_pause;

    let latest = active.start.max(active.end.saturating_sub(RATE_STEPS))..active.end;
    let spans_per_nano = spans.count(latest.clone()) as f64 / steps.nanos(&latest) as f64;
    let missing_spans = spans_per_nano * quiet_nanos as f64;
    if !was_steady || !is_long || spans.stored(missing_spans as u64) < EXPECTED_SPANS_MIN {
        return None;
    }

    let spans_per_second = spans_per_nano * SECOND as f64;
    let silence = Shift {
        before: spans_per_second,
        excess: spans_per_second,
        is_urgent: quiet_nanos >= URGENT_SILENCE,
        ..Shift::new(ChangeKind::Silent, &(active.end..steps.len()), &active, frame)
    };
    Some(silence.settled())
}

/// The nanoseconds of the longest run of empty steps between two that have spans. None if there are too few steps.
fn longest_usual_pause(spans: &Series, frame: &Frame) -> Option<u64> {
    let steps = spans.steps.keys();
    let neighbours = steps.clone().zip(steps.skip(1));
    let mut pauses: Vec<_> = neighbours.map(|(step, next)| frame.steps.nanos(&(step + 1..*next))).collect();
    pauses.sort_unstable();

    // One earlier outage of a service that mostly sends is no usual pause.
    let mostly_sends = 2 * pauses.iter().sum::<u64>() < frame.steps.nanos(&spans.active());
    if mostly_sends {
        pauses.pop();
    }
    pauses.pop()
}

/// The absence of an operation that ran by a schedule.
pub(super) fn stopped_job(runs: &Series, frame: &Frame) -> Option<Shift> {
    let steps = &frame.steps;
    let active = runs.active();
    let quiet_nanos = frame.for_series(runs).settled.checked_sub(steps.time(active.end))?;
    if quiet_nanos < PAUSES_MIN * JOB_PERIOD_MIN {
        return None;
    }

    let period = period_of(runs, JOB_STEP_MAX, frame).or_else(|| period_of(runs, u64::MAX, frame))?;
    let missed_runs = quiet_nanos / period;
    let usual_pause = longest_usual_pause(runs, frame)?;
    if period < JOB_PERIOD_MIN || missed_runs < PAUSES_MIN || quiet_nanos < 2 * usual_pause {
        return None;
    }

    // An explanation needs some runs in its baseline.
    let last_run = steps.time(active.end);
    let first_missed = (steps.time(active.end - 1) + period).max(last_run);
    let time = first_missed..steps.end();
    let baseline =
        last_run.saturating_sub(period * JOB_RUNS_MIN as u64).max(steps.time(active.start))..last_run;
    let stopped = Shift {
        shape: Shape::Period(period),
        before: SECOND as f64 / period as f64,
        excess: SECOND as f64 / period as f64,
        affected: missed_runs as f64,
        is_urgent: quiet_nanos >= URGENT_SILENCE,
        ..Shift::during(ChangeKind::Stopped, time, last_run..steps.end(), baseline)
    };
    Some(stopped.settled())
}

/// The nanoseconds between the last runs, if they kept to a schedule. A run has the same number of requests each time.
fn period_of(series: &Series, step_max: u64, frame: &Frame) -> Option<u64> {
    let short_steps =
        series.steps.iter().rev().take_while(|(step, _)| frame.steps.length(**step) <= step_max);
    let mut latest: Vec<_> = short_steps.take(JOB_STEPS_MAX).collect();
    latest.reverse();
    let (first, last) = latest.first().zip(latest.last())?;
    let covered = *first.0..*last.0 + 1;

    // Where steps are too long to keep runs apart, each request is a run.
    let is_sparse = 2 * latest.len() <= covered.len() + 1;
    let runs_in = |count: u64| if is_sparse { 1.0 } else { count as f64 };
    let runs: Vec<_> = latest.iter().map(|(step, stats)| (**step, runs_in(stats.count))).collect();
    let run_count: f64 = runs.iter().map(|(_, count)| count).sum();

    let nanos = frame.steps.nanos(&(covered.start..covered.end - 1)) as f64;
    let period = nanos / (run_count - runs[runs.len() - 1].1);
    let drift = drift_of(&runs, period, frame);

    let is_rare = period >= (RARE_JOB_PERIOD_STEPS_MIN * frame.steps.length(covered.start)) as f64;
    let is_regular = (run_count >= JOB_RUNS_MIN as f64 && drift <= JOB_DRIFT_MAX)
        || (is_rare && runs.len() >= RARE_JOB_RUNS_MIN && drift <= RARE_JOB_DRIFT_MAX);
    (period.is_normal() && is_regular).then_some(period as u64)
}

/// By how many runs the count at the start of each step is ahead of a schedule at most, and behind it at most.
fn drift_of(runs: &[(usize, f64)], period: f64, frame: &Frame) -> f64 {
    let mut so_far = 0.0;
    let mut lead: Range<f64> = 0.0..0.0;
    for (step, count) in runs {
        let scheduled = frame.steps.nanos(&(runs[0].0..*step)) as f64 / period;
        lead = lead.start.min(so_far - scheduled)..lead.end.max(so_far - scheduled);
        so_far += count;
    }
    lead.end - lead.start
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
