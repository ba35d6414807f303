//! The schedule of a job, as far as its runs show one: its period, and its breaks at night or on weekends.

use std::ops::Range;

use vivace_model::IndirectSort;
use vivace_model::time_units::{DAY, MINUTE, SECOND, WEEK};

use crate::changes::presence::PAUSES_MIN;
use crate::changes::series::{Frame, Series};
use crate::changes::shifts::BREAK_SLACK;
use crate::changes::steps::Steps;

/// What runs more often is a health check or a poll, and no job.
pub(super) const PERIOD_MIN: u64 = 50 * SECOND;
/// Of so many last steps with runs, the regularity is judged.
const STEPS_MAX: usize = 40;
/// Longer steps blur the runs, so they count only if the shorter ones show no schedule.
const STEP_MAX: u64 = 5 * MINUTE;
/// Random requests are regular by chance in fewer runs. But if a period has many steps, a few exact ones prove it.
pub(super) const RUNS_MIN: usize = 20;
const RARE_RUNS_MIN: usize = 5;
const RARE_PERIOD_STEPS_MIN: u64 = 8;
/// The runs so far may differ from their schedule by so many, from the earliest to the latest.
const DRIFT_MAX: f64 = 1.5;
const RARE_DRIFT_MAX: f64 = 0.35;
/// Breaks begin at the same time of the day if they differ by at most this and two periods.
const BREAK_JITTER: u64 = 5 * MINUTE;

/// When a job runs.
pub(super) struct Schedule {
    /// The nanoseconds between two runs.
    pub(super) period: u64,
    /// A run has the same number of requests each time.
    requests_per_run: f64,
    breaks: Vec<Break>,
    /// The longest of its other pauses, but for one that may have been an outage.
    pub(super) usual_pause: u64,
}

/// A pause that belongs to a schedule.
struct Break {
    time: Range<u64>,
    /// It comes back after a day, or after a week.
    cycle: u64,
}

/// A step, and its requests.
type Filled = (usize, u64);
/// Runs of steps without requests.
type Pauses = Vec<Range<usize>>;

impl Schedule {
    /// None unless the last runs were regular.
    pub(super) fn of(runs: &Series, frame: &Frame) -> Option<Self> {
        let steps = &*frame.steps;
        let latest = runs.steps.iter().rev().take(STEPS_MAX).map(|(step, stats)| (*step, stats.count));
        let mut latest: Vec<_> = latest.collect();
        latest.reverse();

        let (breaks, mut others) = breaks_and_other_pauses(runs, &latest, steps)?;
        let short = &latest[latest.partition_point(|(step, _)| steps.length(*step) > STEP_MAX)..];
        let found = rhythm(short, &breaks, steps).or_else(|| rhythm(&latest, &breaks, steps));
        let (period, requests_per_run) = found.filter(|(period, _)| *period >= PERIOD_MIN)?;
        let mut schedule = Self { period, requests_per_run, breaks: Vec::new(), usual_pause: 0 };

        let times: Vec<_> = breaks.iter().map(|pause| schedule.time_of(pause, runs, steps)).collect();
        schedule.breaks = schedule.with_cycles(&times);
        if schedule.breaks.is_empty() {
            others.extend(breaks);
        }

        let mut pauses: Vec<_> = others.iter().map(|pause| steps.nanos(pause)).collect();
        pauses.sort_unstable();
        Some(Self { usual_pause: pauses.into_iter().nth_back(1).unwrap_or(0), ..schedule })
    }

    /// The parts of a time without runs in which some were due.
    pub(super) fn due_during(&self, quiet: &Range<u64>) -> Vec<Range<u64>> {
        let mut expected = Vec::new();
        for Break { time, cycle } in &self.breaks {
            let repeats = (1..).map(|turns| time.start + turns * cycle..time.end + turns * cycle);

            // A job that has run in the second half of a break has ended that one.
            let is_ahead = |time: &Range<u64>| time.start.midpoint(time.end) > quiet.start;
            expected.extend(repeats.take_while(|time| time.start < quiet.end + BREAK_SLACK).filter(is_ahead));
        }
        expected.indirect_sort_by_key(|time| time.start);

        let mut due = Vec::new();
        let mut start = quiet.start;
        for time in expected {
            due.push(start..time.start.saturating_sub(BREAK_SLACK));
            start = start.max(time.end + BREAK_SLACK);
        }
        due.push(start..quiet.end);
        due.retain(|time| !time.is_empty());
        due
    }

    /// The nanoseconds of a past time that lie outside of its breaks.
    pub(super) fn working_nanos(&self, time: &Range<u64>) -> u64 {
        let shared = |other: &Range<u64>| other.end.min(time.end).saturating_sub(other.start.max(time.start));
        let in_breaks: u64 = self.breaks.iter().map(|pause| shared(&pause.time)).sum();
        (time.end - time.start).saturating_sub(in_breaks)
    }

    /// The time of a break. The counts of the steps at its ends tell how much of them it took.
    fn time_of(&self, pause: &Range<usize>, runs: &Series, steps: &Steps) -> Range<u64> {
        let idle_nanos = |step: usize| {
            let busy_nanos = runs.count(step..step + 1) as f64 / self.requests_per_run * self.period as f64;
            steps.length(step).saturating_sub(busy_nanos as u64)
        };
        steps.time(pause.start) - idle_nanos(pause.start - 1)..steps.time(pause.end) + idle_nanos(pause.end)
    }

    /// The breaks at these times. There are none unless most begin alike: a batch ends whenever its work is done.
    fn with_cycles(&self, times: &[Range<u64>]) -> Vec<Break> {
        let begin_alike = |one: &Range<u64>, other: &Range<u64>| {
            let apart = one.start.abs_diff(other.start) % DAY;
            apart.min(DAY - apart) <= BREAK_JITTER + 2 * self.period
        };
        let is_usual = |time: &&Range<u64>| {
            let alike = times.iter().filter(|other| begin_alike(time, other)).count();
            alike > 1 && 2 * alike >= times.len()
        };
        let Some(usual) = times.iter().rfind(is_usual) else { return Vec::new() };

        let with_cycle = |time: &Range<u64>| {
            let is_daily = begin_alike(time, usual) && time.end - time.start < DAY;
            Break { time: time.clone(), cycle: if is_daily { DAY } else { WEEK } }
        };
        times.iter().map(with_cycle).collect()
    }
}

/// Divides all pauses of a series. `latest` tell what a long one is.
fn breaks_and_other_pauses(runs: &Series, latest: &[Filled], steps: &Steps) -> Option<(Pauses, Pauses)> {
    let mut intervals: Vec<_> = latest.windows(2).map(|pair| steps.nanos(&(pair[0].0..pair[1].0))).collect();
    intervals.sort_unstable();
    let long_min = PAUSES_MIN * intervals.get(intervals.len() / 2)?;

    let is_long = |pause: &Range<usize>| steps.nanos(pause) >= long_min;
    let long: Vec<_> = runs.pauses().filter(is_long).map(|pause| steps.times(&pause)).collect();
    let comes_back = |time: Range<u64>| {
        let middle = time.start.midpoint(time.end);
        long.iter()
            .any(|other| other.contains(&(middle + DAY)) || other.contains(&middle.saturating_sub(DAY)))
    };
    let is_break = |pause: &Range<usize>| {
        is_long(pause) && (steps.nanos(pause) >= DAY || comes_back(steps.times(pause)))
    };
    Some(runs.pauses().partition(is_break))
}

/// The nanoseconds between runs and the requests of each, if they kept to a schedule between all breaks.
fn rhythm(filled: &[Filled], breaks: &[Range<usize>], steps: &Steps) -> Option<(u64, f64)> {
    let is_unbroken = |(step, _): &Filled, (next, _): &Filled| !breaks.contains(&(step + 1..*next));
    let mut stretches: Vec<_> = filled.chunk_by(is_unbroken).collect();
    let covered: usize = stretches.iter().map(|stretch| steps_of(stretch).len() + 1).sum();

    // Where steps are too long to keep runs apart, each request is a run, and a break takes a part of a step.
    let is_sparse = 2 * filled.len() <= covered + 1;
    let runs_in = |(_, requests): &Filled| if is_sparse { 1.0 } else { *requests as f64 };
    if !is_sparse && stretches.len() > 1 {
        stretches = stretches.iter().filter_map(|stretch| stretch.get(1..stretch.len() - 1)).collect();
    }
    stretches.retain(|stretch| stretch.len() > 1);

    // The last step of a stretch only ends its last interval.
    let beginning_intervals = || stretches.iter().flat_map(|stretch| &stretch[..stretch.len() - 1]);
    let intervals: f64 = beginning_intervals().map(runs_in).sum();
    let requests: u64 = beginning_intervals().map(|(_, requests)| requests).sum();
    let nanos: u64 = stretches.iter().map(|stretch| steps.nanos(&steps_of(stretch))).sum();
    let period = nanos as f64 / intervals;

    let drifts = stretches.iter().map(|stretch| drift_of(stretch, runs_in, period, steps));
    let drift = drifts.reduce(f64::max)?;
    let is_rare = period >= (RARE_PERIOD_STEPS_MIN * steps.length(stretches[0][0].0)) as f64;
    let is_regular = (intervals + 1.0 >= RUNS_MIN as f64 && drift <= DRIFT_MAX)
        || (is_rare && beginning_intervals().count() + 1 >= RARE_RUNS_MIN && drift <= RARE_DRIFT_MAX);
    is_regular.then_some((period as u64, requests as f64 / intervals))
}

/// From the first step of a stretch to the start of its last.
const fn steps_of(stretch: &[Filled]) -> Range<usize> {
    stretch[0].0..stretch[stretch.len() - 1].0
}

/// By how many runs the count at the start of each step is ahead of a schedule at most, and behind it at most.
fn drift_of(stretch: &[Filled], runs_in: impl Fn(&Filled) -> f64, period: f64, steps: &Steps) -> f64 {
    let mut so_far = 0.0;
    let mut lead: Range<f64> = 0.0..0.0;
    for filled in stretch {
        let scheduled = steps.nanos(&(stretch[0].0..filled.0)) as f64 / period;
        lead = lead.start.min(so_far - scheduled)..lead.end.max(so_far - scheduled);
        so_far += runs_in(filled);
    }
    lead.end - lead.start
}
