//! When an operation that runs by a schedule has stopped, or has failed several times in a row.
//! Pure functions of counts.

mod schedule;

use std::cmp::Reverse;
use std::ops::Range;

use vivace_api::changes::ChangeKind;
use vivace_model::IndirectSort;
use vivace_model::time_units::{DAY, HOUR, MINUTE, SECOND, WEEK};
use vivace_query::Stats;

use self::schedule::{PERIOD_MIN, RUNS_MIN, Schedule};
use super::presence::{PAUSES_MIN, paused_last_week};
use super::series::{Frame, Series};
use super::shifts::{BREAK_SLACK, Shape, Shift, State, URGENT_SILENCE};

/// So many of the last day's pauses may have been stops. With more, they count as usual ones.
const ENDED_STOPS_MAX: usize = 2;
/// The pauses of other days have this share of a daily one.
const DAILY_PAUSE_SHARE_MIN: f64 = 0.6;
/// Last week alone may have had an outage, so its pause excuses hardly more than its own length.
const WEEKLY_PAUSE_SHARE_MIN: f64 = 0.92;
/// The time before such a pause that tells the rate of its day.
const RATE_NANOS: u64 = 2 * HOUR;
/// Jobs with this period have too few runs for statistics. So many failures count, after as many successes.
const FAILING_JOB_PERIOD_MIN: u64 = 9 * MINUTE;
const FAILED_RUNS_MIN: usize = 3;

/// Whether an operation ran by a schedule until a time.
pub(super) fn is_job(runs: &Series, until: u64, frame: &Frame) -> bool {
    Schedule::of(&runs.counts_before(frame.steps.step_of(until)), frame).is_some()
}

/// The present absence of a job, and those that have ended in the last day.
pub(super) fn stops(runs: &Series, frame: &Frame) -> Vec<Shift> {
    let steps = &frame.steps;
    let is_candidate = |pause: &Range<usize>| {
        steps.nanos(pause) >= PAUSES_MIN * PERIOD_MIN && steps.time(pause.end) + DAY > steps.end()
    };
    let mut longest: Vec<_> = runs.pauses().filter(is_candidate).collect();
    longest.indirect_sort_by_key(|pause| Reverse(steps.nanos(pause)));

    let ended = longest.into_iter().take(ENDED_STOPS_MAX).filter_map(|pause| {
        Some(Shift {
            state: State::Ended,
            ..stop(&runs.counts_before(pause.start), steps.time(pause.end), frame)?
        })
    });
    let open = stop(runs, frame.for_series(runs).settled, frame);
    ended.chain(open.map(|stop| Shift { time: stop.time.start..steps.end(), ..stop }.settled())).collect()
}

/// The absence of a job from its last run until a time.
fn stop(runs: &Series, until: u64, frame: &Frame) -> Option<Shift> {
    let steps = &frame.steps;
    let active = runs.active();
    let last_run = steps.time(active.end);
    let quiet_nanos = until.checked_sub(last_run).filter(|nanos| *nanos >= PAUSES_MIN * PERIOD_MIN)?;

    let quiet = last_run..until;
    let schedule = Schedule::of(runs, frame)?;
    let period = schedule.period;
    let due = schedule.due_during(&quiet);
    let missed_runs = due.iter().map(|time| time.end - time.start).sum::<u64>() / period;
    if missed_runs < PAUSES_MIN
        || quiet_nanos < 2 * schedule.usual_pause
        || due.iter().all(|time| paused_on_other_days(runs, time, &schedule, frame))
        || paused_last_week(runs, &quiet, frame)
    {
        return None;
    }

    // An explanation needs some runs in its baseline.
    let first_missed = (steps.time(active.end - 1) + period).max(due[0].start);
    let baseline = last_run.saturating_sub(period * RUNS_MIN as u64).max(steps.time(active.start))..last_run;
    Some(Shift {
        shape: Shape::Period(period),
        before: SECOND as f64 / period as f64,
        excess: SECOND as f64 / period as f64,
        affected: missed_runs as f64,
        is_urgent: quiet_nanos >= URGENT_SILENCE,
        ..Shift::during(ChangeKind::Stopped, first_missed..until, quiet, baseline)
    })
}

/// Whether about as many runs were missing around this time of the two days before, or a week ago. Long steps show only
/// their number.
fn paused_on_other_days(runs: &Series, time: &Range<u64>, schedule: &Schedule, frame: &Frame) -> bool {
    let steps = &frame.steps;
    let active = runs.active();

    let paused = |offset: u64, share_min: f64| {
        let then =
            time.start.saturating_sub(offset + BREAK_SLACK)..time.end.saturating_sub(offset - BREAK_SLACK);
        let then = steps.during(&then);

        // The job may have had another period then, or other requests in a run.
        let start = steps.time(then.start);
        let before = steps.during(&(start.saturating_sub(RATE_NANOS.max(2 * schedule.period))..start));
        let Some(nanos_per_request) = steps.nanos(&before).checked_div(runs.count(before)) else {
            return false;
        };

        let busy_nanos = runs.count(then.clone()) as f64 * nanos_per_request as f64;
        let paused_nanos = schedule.working_nanos(&steps.times(&then)) as f64 - busy_nanos;
        then.start > active.start
            && then.end < active.end
            && paused_nanos >= share_min * (time.end - time.start) as f64
    };
    [DAY, 2 * DAY].into_iter().all(|offset| paused(offset, DAILY_PAUSE_SHARE_MIN))
        || paused(WEEK, WEEKLY_PAUSE_SHARE_MIN)
}

/// The last time in which all runs of a rare job have failed.
pub(super) fn failures(runs: &Series, frame: &Frame) -> Option<Shift> {
    let has_failed = |stats: &Stats| stats.errors == stats.count;
    let newest_first: Vec<_> = runs.steps.iter().rev().collect();
    let streak =
        newest_first.split(|(_, stats)| !has_failed(stats)).find(|streak| streak.len() >= FAILED_RUNS_MIN)?;
    let failed: Vec<_> = streak.iter().map(|(step, _)| **step).collect();

    let period =
        Some(Schedule::of(runs, frame)?.period).filter(|period| *period >= FAILING_JOB_PERIOD_MIN)?;
    let first = *failed.last()?;
    let successes = runs.steps.range(..first).rev().take_while(|(_, stats)| stats.errors == 0);
    let (first_success, _) = successes.take(RUNS_MIN).skip(FAILED_RUNS_MIN - 1).last()?;

    let steps = &frame.steps;
    let recovery = runs.steps.range(failed[0] + 1..).next().map(|(step, _)| *step);
    let time = steps.times(&(first..recovery.unwrap_or(steps.len())));
    let shift = Shift {
        state: if recovery.is_some() { State::Ended } else { State::Open },
        first_step_nanos: steps.length(first),
        after: 1.0,
        excess: SECOND as f64 / period as f64,
        affected: runs.count(first..failed[0] + 1) as f64,
        is_urgent: true,
        ..Shift::during(ChangeKind::Errors, time.clone(), time, steps.times(&(*first_success..first)))
    };
    Some(shift.settled())
}
