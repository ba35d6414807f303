//! Faults over their whole course, beside the habits of a service, and from any time of the day on.
//! The steps of a history grow with their age, so each look sees the same fault otherwise.

use std::ops::Range;

use vivace_api::changes::ChangeKind;
use vivace_model::time_units::{MINUTE, SECOND};
use vivace_sample::noisy::FaultKind::{Absence, Errors, Fewer, Refusals, Slower};
use vivace_sample::noisy::{Fault, FaultKind, Operation, Schedule, Service, system};

use super::busy_services;
use super::recording::{BEGIN, MINUTES_PER_DAY, Recording};
use crate::changes::shifts::{Shift, State};

const HOUR: u64 = 60;
const DAY: u64 = MINUTES_PER_DAY;
/// A fault that is never mended lasts so long.
const FOR_GOOD: u64 = 10 * DAY;

/// Each phase has its own service, time of the day and age of the data. `PHASES` sets another number.
const PHASES: usize = 4;
/// So many of the looks at a course must be right.
const RIGHT_SHARE_MIN: f64 = 0.9;

/// What happens to an operation, and what looks should find. Times are minutes after the start of its phase.
#[derive(Default)]
struct Course {
    name: &'static str,
    /// What happens each day, in these minutes after the time of the start.
    daily: Option<(FaultKind, Range<u64>)>,
    faults: Vec<(FaultKind, Range<u64>)>,
    /// The looks that must find an urgent, open incident of the first fault's kind.
    open: &'static [u64],
    /// Those that must find no urgent incident open. If there was a fault, they find one that has ended.
    calm: &'static [u64],
}

/// A service, and the minute at which its course starts.
struct Phase {
    service: Service,
    start: u64,
}

impl Course {
    fn lasting(name: &'static str, fault: FaultKind, open: &'static [u64]) -> Self {
        Self { name, faults: vec![(fault, 0..FOR_GOOD)], open, ..Self::default() }
    }

    fn faults_from(&self, start: u64) -> Vec<Fault> {
        let fault = |origin: u64, (kind, minutes): &(FaultKind, Range<u64>)| {
            Fault::new(*kind, origin + minutes.start..origin + minutes.end)
        };
        let days = (start - FOR_GOOD..start + FOR_GOOD).step_by(DAY as usize);
        let daily = days.filter_map(|origin| Some(fault(origin, self.daily.as_ref()?)));
        daily.chain(self.faults.iter().map(|once| fault(start, once))).collect()
    }

    fn is_about(&self, shift: &Shift) -> bool {
        match self.faults.first() {
            Some((Errors(_), _)) => shift.kind == ChangeKind::Errors,
            Some((Refusals(_), _)) => shift.kind == ChangeKind::Refusals,
            Some((Absence | Fewer(_), _)) => shift.kind.is_absence(),
            _ => shift.kind == ChangeKind::Slower,
        }
    }

    /// The number of looks that are wrong.
    fn wrong_looks(&self, recording: &mut Recording<'_>, start: u64) -> usize {
        let is_wrong = |minutes: &&u64| {
            let shifts = recording.look((start + **minutes) * MINUTE + 20 * SECOND);
            let urgent = || shifts.iter().filter(|shift| shift.is_urgent);

            let is_right = if self.open.contains(minutes) {
                urgent().any(|shift| shift.is_open() && self.is_about(shift))
            } else {
                let has_ended =
                    shifts.iter().any(|shift| shift.state == State::Ended && self.is_about(shift));
                !urgent().any(Shift::is_open) && (has_ended || self.faults.is_empty())
            };
            if !is_right {
                let found: Vec<_> = shifts.iter().map(|shift| brief(shift, start)).collect();
                println!("  {} from minute {}, after {minutes}: {found:?}", self.name, start - BEGIN);
            }
            !is_right
        };
        self.open.iter().chain(self.calm).filter(is_wrong).count()
    }
}

fn brief(shift: &Shift, start: u64) -> String {
    let [since, until] =
        [shift.time.start, shift.time.end].map(|time| (time / MINUTE).cast_signed() - start.cast_signed());
    let urgency = if shift.is_urgent { " urgent" } else { "" };
    let factor = shift.after / shift.before;
    format!("{:?} {:?} {since}..{until} {:?}{urgency} x{factor:.1}", shift.kind, shift.shape, shift.state)
}

fn phases(services: impl Iterator<Item = Service>) -> Vec<Phase> {
    let count = std::env::var("PHASES").map_or(PHASES, |count| count.parse().unwrap());

    // The golden ratio of a day spreads any number of them evenly.
    let starts = (0..).map(|number: u64| BEGIN + (4 + number % 5) * DAY + number * 889 % DAY);
    services.zip(starts).take(count).map(|(service, start)| Phase { service, start }).collect()
}

/// Services with one busy operation.
fn busy_phases() -> Vec<Phase> {
    let mut phases = phases(busy_services().map(|(service, _)| service));
    phases.iter_mut().for_each(|phase| phase.service.operations.truncate(1));
    phases
}

/// The faults hold for the last operation of each service.
#[track_caller]
fn check(phases: &[Phase], courses: &[Course]) {
    let mut wrong = vec![0; courses.len()];
    for Phase { service, start } in phases {
        let mut recording = Recording::new(service);
        for (course, wrong) in courses.iter().zip(&mut wrong) {
            recording.set_faults(course.faults_from(*start), service.operations.len() - 1..usize::MAX);
            *wrong += course.wrong_looks(&mut recording, *start);
        }
    }

    let mut failed = Vec::new();
    for (course, wrong) in courses.iter().zip(wrong) {
        let looks = phases.len() * (course.open.len() + course.calm.len());
        println!("{}: {wrong} of {looks} looks are wrong", course.name);
        if ((looks - wrong) as f64) < RIGHT_SHARE_MIN * looks as f64 {
            failed.push(course.name);
        }
    }
    assert!(failed.is_empty(), "{failed:?}");
}

#[test]
fn a_fault_is_open_while_it_lasts() {
    let looks = &[25, 70, 3 * HOUR, 9 * HOUR, 23 * HOUR, 27 * HOUR, 50 * HOUR];
    let courses = [
        Course::lasting("errors", Errors(0.15), looks),
        Course::lasting("refusals", Refusals(0.4), looks),
        Course::lasting("slowdown", Slower(4.0), looks),
        Course::lasting("few requests", Fewer(0.04), &looks[..3]),
        Course::lasting("silence", Absence, &looks[..5]),
        Course {
            name: "partly mended",
            faults: vec![(Slower(4.0), 0..FOR_GOOD), (Slower(10.0), 0..40)],
            open: looks,
            ..Course::default()
        },
    ];
    check(&busy_phases(), &courses);
}

#[test]
fn a_fault_ends_when_it_is_mended() {
    let mended = |name, fault, minutes, calm| Course {
        name,
        faults: vec![(fault, 0..minutes)],
        calm,
        ..Course::default()
    };
    let courses = [
        mended("short errors", Errors(0.5), 20, &[32, 2 * HOUR, 20 * HOUR]),
        mended("long errors", Errors(0.15), 30 * HOUR, &[31 * HOUR, 40 * HOUR]),
        mended("short slowdown", Slower(4.0), 20, &[32, 2 * HOUR, 20 * HOUR]),
        mended("slowdown of hours", Slower(30.0), 5 * HOUR, &[5 * HOUR + 35, 7 * HOUR, 20 * HOUR]),
        mended("slowdown of a day", Slower(4.0), 30 * HOUR, &[30 * HOUR + 35, 33 * HOUR, 40 * HOUR]),
        mended("silence", Absence, 3 * HOUR, &[3 * HOUR + 35, 20 * HOUR]),
    ];
    check(&busy_phases(), &courses);
}

#[test]
fn a_fault_that_comes_and_goes_is_open_until_its_turns_are_missing() {
    let turns = |fault, minutes: u64, every: u64, until: u64| {
        (0..until).step_by(every as usize).map(|start| (fault, start..start + minutes)).collect()
    };
    let courses = [
        Course {
            name: "relapse",
            faults: turns(Slower(5.0), 30, 90, 100),
            open: &[25, 115],
            calm: &[80, 140],
            daily: None,
        },
        Course {
            name: "turns of minutes",
            faults: turns(Slower(60.0), 8, 20, 6 * HOUR),
            open: &[107, 135, 5 * HOUR + 15],
            calm: &[7 * HOUR, 10 * HOUR],
            daily: None,
        },
        Course {
            name: "turns of each hour",
            faults: turns(Slower(30.0), 15, HOUR, 36 * HOUR),
            open: &[5 * HOUR + 40, 20 * HOUR + 10, 27 * HOUR + 40, 35 * HOUR + 10],
            calm: &[38 * HOUR, 45 * HOUR],
            daily: None,
        },
        Course {
            name: "turns of errors",
            faults: turns(Errors(0.6), 8, 20, 6 * HOUR),
            open: &[107, 5 * HOUR + 7],
            calm: &[7 * HOUR, 10 * HOUR],
            daily: None,
        },
    ];
    check(&busy_phases(), &courses);
}

#[test]
fn a_nightly_backup_is_no_incident_and_hides_none() {
    let beside_backup =
        |name, faults, open, calm| Course { name, daily: Some((Slower(5.0), 0..HOUR)), faults, open, calm };
    let courses = [
        beside_backup("backup", vec![], &[], &[15, 35, 58, 70, 3 * HOUR]),
        beside_backup("backup that hangs", vec![(Slower(5.0), HOUR..DAY)], &[190, 6 * HOUR, 12 * HOUR], &[]),
        beside_backup("after the backup", vec![(Slower(5.0), 70..DAY)], &[190, 6 * HOUR, 12 * HOUR], &[]),
        beside_backup("in the backup", vec![(Slower(6.0), 20..DAY)], &[45, 100, 6 * HOUR], &[]),
        beside_backup("hours later", vec![(Slower(5.0), 300..420)], &[325, 415], &[460]),
    ];
    check(&busy_phases(), &courses);
}

#[test]
fn a_high_daily_peak_is_no_incident_and_hides_none() {
    let mut phases = busy_phases();
    phases.iter_mut().for_each(|phase| phase.service.operations[0].peak_factor = 3.5);

    let courses = [
        Course {
            name: "peak",
            calm: &[0, 3 * HOUR, 6 * HOUR, 9 * HOUR, 12 * HOUR, 18 * HOUR],
            ..Course::default()
        },
        Course::lasting("beside a peak", Slower(4.0), &[25, 3 * HOUR, 9 * HOUR, 15 * HOUR, 27 * HOUR]),
        Course {
            name: "mended beside a peak",
            faults: vec![(Slower(4.0), 0..6 * HOUR)],
            calm: &[6 * HOUR + 40, 9 * HOUR, 15 * HOUR],
            ..Course::default()
        },
    ];
    check(&phases, &courses);
}

#[test]
fn a_job_that_pauses_at_night_has_stopped_when_it_misses_the_runs_of_the_day() {
    let has_job = |service: &Service| {
        matches!(service.operations.get(1), Some(Operation { schedule: Schedule::Every(1 | 5), .. }))
    };
    let with_pause =
        |name, faults, open, calm| Course { name, daily: Some((Absence, 0..8 * HOUR)), faults, open, calm };
    let courses = [
        with_pause("pause", vec![], &[], &[30, 4 * HOUR, 8 * HOUR - 1, 8 * HOUR + 7, 20 * HOUR]),
        with_pause(
            "not resumed",
            vec![(Absence, 0..FOR_GOOD)],
            &[9 * HOUR + 30, 10 * HOUR, 11 * HOUR, 26 * HOUR],
            &[],
        ),
        with_pause("stopped early", vec![(Absence, 8 * HOUR + 20..FOR_GOOD)], &[9 * HOUR, 12 * HOUR], &[]),
        with_pause(
            "stopped at noon",
            vec![(Absence, 15 * HOUR..FOR_GOOD)],
            &[15 * HOUR + 30, 26 * HOUR, 50 * HOUR],
            &[],
        ),
    ];
    check(&phases(system(3, 300).into_iter().filter(has_job)), &courses);
}

#[test]
fn a_tail_sampler_makes_no_slowdown_and_hides_none() {
    let phases = busy_phases();
    let mut looks = 0;
    let mut false_alarms = 0;
    let mut missed = 0;

    for Phase { service, start } in &phases {
        let mut recording = Recording::behind_tail_sampler(service);
        for minute in (start - DAY..*start).step_by(97) {
            let shifts = recording.look(minute * MINUTE);
            looks += 1;
            false_alarms += usize::from(shifts.iter().any(Shift::is_open));
            shifts
                .iter()
                .filter(|shift| shift.is_open())
                .for_each(|shift| println!("  {}", brief(shift, minute)));
        }

        let course = Course::lasting("sampled slowdown", Slower(5.0), &[2 * HOUR, 9 * HOUR]);
        recording.set_faults(course.faults_from(*start), 0..1);
        missed += course.wrong_looks(&mut recording, *start);
    }

    println!("tail sampler: {false_alarms} of {looks} looks have an open incident, {missed} miss a slowdown");
    assert!(false_alarms <= looks / 30 && missed <= phases.len() / 5, "{false_alarms}, {missed}");
}
