//! Finds the times in which a series is at another level than before. A pure function.
//!
//! ```text
//! levels of a signal ─► episodes: a walk through time ─► no habits ─► shifts, with their figures and their urgency
//!                         ├─ evidence: large, lasting, no chance
//!                         └─ patterns: not what the series does anyway
//! ```

mod beginning;
mod episodes;
mod evidence;
mod habits;
mod jumps;
mod levels;
mod patterns;
mod relapses;
mod shift;
mod tail;
mod urgency;

use std::ops::Range;

use vivace_api::changes::ChangeKind;
use vivace_model::time_units::{MINUTE, SECOND};

use self::beginning::{first_failures, is_after_first_data};
pub(super) use self::episodes::BREAK_SLACK;
pub use self::episodes::pause_max;
use self::episodes::{Episode, RAMP_FACTOR, episodes};
use self::evidence::Evidence;
use self::habits::{are_habit, is_daily, is_usually_absent, like_episodes, start_of_habit};
use self::levels::{Levels, Signal};
use self::relapses::end_of_turns;
use self::shift::without_onset;
pub(crate) use self::shift::{
    BASELINE_NANOS_MIN, NORM_AFTER_MAX, Shape, Shift, State, WINDOW_MAX, is_traffic, norm_after,
};
pub(super) use self::urgency::{URGENT_BACKLOG, URGENT_SILENCE};
use super::series::{Frame, Series};

/// Fewer steps or spans make no baseline.
pub(super) const BASELINE_STEPS_MIN: usize = 4;
pub(super) const BASELINE_SPANS_MIN: u64 = 20;
/// Of the runs of usual steps that are at least so long, the last is the baseline of an explanation.
const AMPLE_BASELINE_STEPS: usize = 2 * BASELINE_STEPS_MIN;

/// A new level, and the recovery from it, must last so long.
pub(super) const DURATION_MIN: u64 = 45 * SECOND;

/// The present level of an open shift is that of this last time, or of more if that has fewer stored spans.
const PRESENT: u64 = 15 * MINUTE;
const PRESENT_SPANS_MIN: f64 = 200.0;
/// The peak of a ramp is its slowest time of this length.
const PEAK: u64 = 30 * MINUTE;

/// The shifts of a series, the worst kind first, and in time order.
pub(crate) fn shifts(series: &Series, frame: &Frame) -> Vec<Shift> {
    let mut all: Vec<Shift> = Vec::new();
    for signal in Signal::ALL {
        let series = if signal.kind() == ChangeKind::Slower { series.timed() } else { series };
        if series.steps.len() < BASELINE_STEPS_MIN || series.count(series.active()) < BASELINE_SPANS_MIN {
            continue;
        }

        let evidence = Evidence { series, frame, levels: Levels::new(signal, series, frame) };
        let mut found = shifts_of(&evidence);

        // If the mean has risen, the tail is no news, unless it alone is urgent.
        let is_same = |one: &Shift, other: &Shift| one.kind == other.kind && one.coincides_with(other);
        all.retain(|known| {
            let is_worse =
                |shift: &Shift| shift.is_urgent && shift.state == known.state && is_same(known, shift);
            known.is_urgent || !found.iter().any(is_worse)
        });
        found.retain(|shift| !all.iter().any(|known| is_same(known, shift)));

        all.retain(|known| !found.iter().any(|shift| is_end_of_peak(known, shift)));
        all.append(&mut found);
    }
    all
}

/// Whether a loss of traffic is only the return to the level before a peak, as after a load test.
fn is_end_of_peak(loss: &Shift, peak: &Shift) -> bool {
    loss.kind == ChangeKind::LessTraffic
        && peak.kind == ChangeKind::MoreTraffic
        && peak.state == State::Ended
        && peak.time.end.abs_diff(loss.time.start) <= 2 * loss.first_step_nanos
        && 2.0 * loss.after >= peak.before
}

/// The times in which more spans of a service have failed than its requests show.
pub(crate) fn survived_errors(spans: &Series, requests: &Series, frame: &Frame) -> Vec<Shift> {
    let series = &spans.without_errors_of(requests);
    let mut found =
        shifts_of(&Evidence { series, frame, levels: Levels::new(Signal::Errors, series, frame) });

    found.retain(|shift| shift.shape != Shape::FromTheStart);
    found.into_iter().map(|shift| Shift { shape: Shape::Survived, is_urgent: false, ..shift }).collect()
}

fn shifts_of(evidence: &Evidence<'_>) -> Vec<Shift> {
    let all = episodes(evidence);

    let mut shifts = Vec::new();
    let mut habit = Vec::new();
    for episode in &all {
        let like = like_episodes(evidence, episode, &all);
        let is_clear = episode.state != State::Ended
            || evidence.is_clear_in_hindsight(&episode.steps, &episode.baseline);
        if are_habit(evidence, &like) {
            habit.push(episode);
        } else if is_clear && !is_usually_absent(evidence, episode, &all) {
            let recurrences = like.iter().filter(|other| other.steps.start < episode.steps.start).count();
            let shift = Shift { recurrences, ..shift_of(evidence, episode) };
            if !is_daily_drift(evidence, episode, &shift) && !is_daily(evidence, episode) {
                shifts.push(shift);
            }
        }
    }

    if let Some(intermittent) = intermittent_shift(evidence, &habit, &all) {
        shifts.retain(|shift| !shift.is_during(&intermittent));
        shifts.push(intermittent);
    }

    if evidence.levels.signal == Signal::Errors
        && let Some(episode) = first_failures(evidence)
    {
        let first = shift_of(evidence, &episode);
        if !shifts.iter().any(|known| known.is_open() && first.is_open()) {
            let is_urgent = first.is_urgent && is_after_first_data(evidence, &episode);
            shifts.insert(0, Shift { shape: Shape::FromTheStart, is_urgent, ..first });
        }
    }
    shifts
}

/// One shift for a harmful habit that the series has not always had. It lasts until two of its turns are missing.
fn intermittent_shift(evidence: &Evidence<'_>, habit: &[&Episode], all: &[Episode]) -> Option<Shift> {
    let steps = &evidence.frame.steps;
    let like = like_episodes(evidence, habit.last()?, all);
    let interval =
        like.windows(2).map(|pair| steps.nanos(&(pair[0].steps.start..pair[1].steps.start))).max()?;

    // The next may be longer or worse.
    let is_part = |episode: &&Episode| {
        let nanos_after = steps.nanos(&(like[like.len() - 1].steps.start..episode.steps.start));
        episode.steps.start >= like[0].steps.start && nanos_after <= 2 * interval
    };
    let episodes: Vec<_> = all.iter().filter(is_part).collect();
    let known = episodes[0].steps.start..episodes.last()?.steps.end;
    let start = start_of_habit(evidence, &known, interval)?;
    let end = steps.time(end_of_turns(evidence, &known, &episodes[0].baseline));

    let parts: Vec<_> = episodes.iter().map(|episode| shift_of(evidence, episode)).collect();
    let last = parts.last()?;
    let turns = parts.len() + (parts[0].time.start.saturating_sub(start) / interval.max(1)) as usize;
    let is_open = end + 2 * interval > steps.end();
    let shift = Shift {
        time: start..if is_open { steps.end() } else { end },
        state: if is_open { State::Open } else { State::Ended },
        first_step_nanos: steps.length(steps.step_of(start)),
        affected: parts.iter().map(|part| part.affected).sum::<f64>() * turns as f64 / parts.len() as f64,
        is_urgent: parts.iter().any(|part| part.is_urgent),
        recurrences: turns - 1,
        is_intermittent: true,
        ..last.clone()
    };
    shift.is_urgent.then(|| shift.settled())
}

/// Durations rise with the traffic of the day. Noise on top of that may begin an episode, which then lasts for hours.
fn is_daily_drift(evidence: &Evidence<'_>, episode: &Episode, shift: &Shift) -> bool {
    let peak = || evidence.mean_without_outliers(peak_steps(evidence, &episode.steps)).max(shift.after);
    episode.is_gradual && !shift.is_urgent && peak() < RAMP_FACTOR * shift.before
}

/// The slowest run among some steps. A short or sparse one would be slow by chance.
fn peak_steps(evidence: &Evidence<'_>, steps: &Range<usize>) -> Range<usize> {
    let Evidence { series, frame, levels } = evidence;
    let is_enough = |run: &Range<usize>| {
        frame.steps.nanos(run) >= PEAK && series.stored(series.count(run.clone())) >= PRESENT_SPANS_MIN
    };
    let run_from =
        |start: usize| (start + BASELINE_STEPS_MIN..=steps.end).map(|end| start..end).find(is_enough);

    let runs = steps.clone().map_while(run_from).map(|run| (levels.mean(run.clone()).value, run));
    runs.max_by(|(left, _), (right, _)| left.total_cmp(right)).map_or_else(|| steps.clone(), |(_, run)| run)
}

/// Compares an episode with its baseline.
fn shift_of(evidence: &Evidence<'_>, episode: &Episode) -> Shift {
    let Evidence { series, frame, levels } = evidence;
    let signal = levels.signal;
    let reported = reported_steps(evidence, episode);

    // The levels of durations are logarithms or shares, but people get plain means and percentiles.
    let figure = |steps: &[usize]| match signal {
        Signal::Mean => evidence.mean_nanos(steps.iter().copied()),
        Signal::Tail => evidence.p99_in(steps.iter().copied()),
        _ => levels.mean(steps.iter().copied()).value,
    };
    let before = figure(&episode.baseline.steps);
    let after = figure(&Vec::from_iter(reported.clone()));

    let seconds = |steps: &Range<usize>| frame.steps.nanos(steps).max(1) as f64 / SECOND as f64;
    let rate = series.count(reported.clone()) as f64 / seconds(&reported);
    let requests = series.count(episode.steps.clone()) as f64;
    let difference =
        levels.lead(levels.mean(episode.steps.clone()).value, episode.baseline.level.value).max(0.0);
    let (excess, affected) = match signal {
        Signal::Errors | Signal::Refusals => ((after - before) * rate, difference * requests),
        Signal::Mean => ((after - before) * rate, requests),
        Signal::Tail => ((after - before) * difference * rate, difference * requests),
        Signal::LessTraffic | Signal::MoreTraffic => {
            ((after - before).abs(), difference * seconds(&episode.steps))
        }
    };

    let shape = match signal {
        Signal::Tail => Shape::Tail,
        Signal::Refusals => {
            series.refusals.main_code(&reported).map_or(Shape::Step, |code| Shape::Code(code.into()))
        }
        _ if episode.is_gradual => Shape::Ramp,
        _ => Shape::Step,
    };
    let usual = last_usual_run(episode).unwrap_or(0..episode.steps.start);
    let mut shift = Shift::new(signal.kind(), &episode.steps, &usual, frame);
    let used = episode.steps.start..series.active().end;
    if episode.is_gradual {
        shift.window = frame.steps.times(&reported);
    } else if !signal.is_traffic() && frame.steps.time(used.end) + PRESENT < shift.time.end {
        // Only its last requests can explain a route that is not used at this hour.
        shift.window = Shift::new(signal.kind(), &used, &usual, frame).window;
    }

    if let Some(step) = jumps::relief(evidence, episode, frame.steps.during(&shift.window)) {
        shift.window.start = frame.steps.time(step);
    }

    let worse_step = jumps::escalation(evidence, episode);
    Shift {
        shape,
        state: episode.state,
        before,
        after,
        excess,
        affected,
        is_urgent: urgency::is_urgent(evidence, episode),
        escalation: worse_step.map(|step| frame.steps.times(&(step - 1..step + 1))),
        outage: jumps::outage(evidence, episode),
        surge: worse_step.and_then(|step| jumps::surge(evidence, episode, step, &reported)),
        ..shift
    }
}

/// The steps whose level is reported: the last ones while it lasts. Then all of a sudden change, or the peak of a ramp.
fn reported_steps(evidence: &Evidence<'_>, episode: &Episode) -> Range<usize> {
    let Evidence { series, frame, levels } = evidence;
    let all = without_onset(&episode.steps);
    if episode.state == State::Ended {
        return if episode.is_gradual { peak_steps(evidence, &all) } else { all };
    }

    // Few last steps may look calm without proving a recovery.
    let threshold = levels.threshold(episode.baseline.level.value);
    let is_high = |steps: Range<usize>| {
        let level = levels.mean(steps);
        level.weight > 0.0 && levels.lead(level.value, threshold) > 0.0
    };
    let is_enough = |start: &usize| {
        let steps = *start..all.end;
        frame.steps.nanos(&steps) >= PRESENT
            && (levels.signal.is_traffic() || series.stored(series.count(steps.clone())) >= PRESENT_SPANS_MIN)
            && is_high(steps)
    };

    // A burst may lie in the first step alone.
    let earliest = if is_high(all.clone()) { all.start } else { episode.steps.start };
    let present = all.clone().rev().find(is_enough).unwrap_or(earliest)..all.end;

    // A mean of two levels is neither of them.
    let may_jump =
        !episode.is_gradual && matches!(levels.signal, Signal::Errors | Signal::Refusals | Signal::Mean);
    let jump =
        may_jump.then(|| evidence.jumps(present.clone()).last()).flatten().map(|(_, after)| after.start);

    // After a pause, only the relapse counts.
    let jump = jump.and_then(|step| (step..all.end).find(|step| is_high(*step..step + 1)));
    jump.map(|step| without_onset(&(step..all.end))).filter(|steps| is_high(steps.clone())).unwrap_or(present)
}

/// The last run of baseline steps that no other episode interrupts, and that is long enough; else the longest.
fn last_usual_run(episode: &Episode) -> Option<Range<usize>> {
    let steps = &episode.baseline.steps;
    let covered = *steps.first()?..steps.last()? + 1;

    // Steps without requests interrupt a sparse series, too.
    let usual_gap = covered.len().div_ceil(steps.len());
    let runs = steps.chunk_by(|step, next| next - step <= 3 * usual_gap - 2);
    let last_ample = runs.max_by_key(|run| run.len().min(AMPLE_BASELINE_STEPS));
    last_ample.map(|run| run[0]..run[run.len() - 1] + 1)
}
