//! When an operation that runs by a schedule has stopped, or has failed several times in a row.
//! Pure functions of counts.

use std::cmp::Reverse;
use std::ops::Range;

use vivace_api::changes::ChangeKind;
use vivace_model::time_units::{DAY, HOUR, MINUTE, SECOND};
use vivace_query::Stats;

use super::presence::{PAUSES_MIN, longest_usual_pause, paused_last_week, pauses};
use super::series::{Frame, Series};
use super::shifts::{Shape, Shift, State, URGENT_SILENCE};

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

/// So many of the last day's pauses may have been stops. With more, they count as usual ones.
const ENDED_STOPS_MAX: usize = 2;
/// The pauses of other days have this share of a daily one.
const DAILY_PAUSE_SHARE_MIN: f64 = 0.6;
/// Jobs with this period have too few runs for statistics. So many failures count, after as many successes.
const FAILING_JOB_PERIOD_MIN: u64 = HOUR / 2;
const FAILED_RUNS_MIN: usize = 3;

/// The present absence of a job, and those that have ended in the last day.
pub(super) fn stops(runs: &Series, frame: &Frame) -> Vec<Shift> {
    let steps = &frame.steps;
    let is_candidate = |pause: &Range<usize>| {
        steps.nanos(pause) >= PAUSES_MIN * JOB_PERIOD_MIN && steps.time(pause.end) + DAY > steps.end()
    };
    let mut longest: Vec<_> = pauses(runs).filter(is_candidate).collect();
    longest.sort_by_key(|pause| Reverse(steps.nanos(pause)));

    let ended = longest.into_iter().take(ENDED_STOPS_MAX).filter_map(|pause| {
        let mut earlier_runs = Series::sum_of([runs].into_iter());
        earlier_runs.steps.retain(|step, _| *step < pause.start);
        Some(Shift { state: State::Ended, ..stop(&earlier_runs, steps.time(pause.end), frame)? })
    });
    let open = stop(runs, frame.for_series(runs).settled, frame);
    ended.chain(open.map(|stop| Shift { time: stop.time.start..steps.end(), ..stop }.settled())).collect()
}

/// The absence of a job from its last run until a time.
fn stop(runs: &Series, until: u64, frame: &Frame) -> Option<Shift> {
    let steps = &frame.steps;
    let active = runs.active();
    let last_run = steps.time(active.end);
    let quiet_nanos = until.checked_sub(last_run).filter(|nanos| *nanos >= PAUSES_MIN * JOB_PERIOD_MIN)?;

    let period = schedule_of(runs, frame)?;
    let missed_runs = quiet_nanos / period;
    let usual_pause = longest_usual_pause(runs, frame)?;
    if missed_runs < PAUSES_MIN
        || quiet_nanos < 2 * usual_pause
        || pauses_daily(runs, &(last_run..until), period, frame)
        || paused_last_week(runs, &(last_run..until), frame)
    {
        return None;
    }

    // An explanation needs some runs in its baseline.
    let first_missed = (steps.time(active.end - 1) + period).max(last_run);
    let baseline =
        last_run.saturating_sub(period * JOB_RUNS_MIN as u64).max(steps.time(active.start))..last_run;
    Some(Shift {
        shape: Shape::Period(period),
        before: SECOND as f64 / period as f64,
        excess: SECOND as f64 / period as f64,
        affected: missed_runs as f64,
        is_urgent: quiet_nanos >= URGENT_SILENCE,
        ..Shift::during(ChangeKind::Stopped, first_missed..until, last_run..until, baseline)
    })
}

/// Whether about as many runs were missing at this time of the two days before. Long steps show only their number.
fn pauses_daily(runs: &Series, time: &Range<u64>, period: u64, frame: &Frame) -> bool {
    let steps = &frame.steps;
    let active = runs.active();
    let requests_per_run =
        (runs.count(active.clone()) as f64 * period as f64 / steps.nanos(&active) as f64).round().max(1.0);

    [DAY, 2 * DAY].into_iter().all(|offset| {
        let then = steps.during(&(time.start.saturating_sub(offset)..time.end.saturating_sub(offset)));
        let paused_nanos =
            steps.nanos(&then) as f64 - runs.count(then.clone()) as f64 / requests_per_run * period as f64;
        then.start > active.start
            && then.end < active.end
            && paused_nanos >= DAILY_PAUSE_SHARE_MIN * (time.end - time.start) as f64
    })
}

/// The last time in which all runs of a rare job have failed.
pub(super) fn failures(runs: &Series, frame: &Frame) -> Option<Shift> {
    let has_failed = |stats: &Stats| stats.errors == stats.count;
    let newest_first: Vec<_> = runs.steps.iter().rev().collect();
    let streak =
        newest_first.split(|(_, stats)| !has_failed(stats)).find(|streak| streak.len() >= FAILED_RUNS_MIN)?;
    let failed: Vec<_> = streak.iter().map(|(step, _)| **step).collect();

    let period = schedule_of(runs, frame).filter(|period| *period >= FAILING_JOB_PERIOD_MIN)?;
    let first = *failed.last()?;
    let successes = runs.steps.range(..first).rev().take_while(|(_, stats)| stats.errors == 0);
    let (first_success, _) = successes.take(JOB_RUNS_MIN).skip(FAILED_RUNS_MIN - 1).last()?;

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

/// The period of a job, in nanoseconds.
fn schedule_of(runs: &Series, frame: &Frame) -> Option<u64> {
    let period = period_of(runs, JOB_STEP_MAX, frame).or_else(|| period_of(runs, u64::MAX, frame));
    period.filter(|period| *period >= JOB_PERIOD_MIN)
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
