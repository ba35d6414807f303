//! How often faults are found in noisy systems, how soon, and how often a healthy one would send a message.
//! Run it with `--nocapture` for the figures.

mod courses;
mod recording;

use std::collections::BTreeSet;

use vivace_api::changes::ChangeKind;
use vivace_model::time_units::{MINUTE, SECOND};
use vivace_sample::noisy::{Fault, FaultKind, Operation, Schedule, Service, system};

use self::recording::{BEGIN, MINUTES_PER_DAY, Recording, SERVICES};
use super::shifts::{Shape, Shift, State};

/// The messages that a service sends in its first week, and the share of the looks at which it has an open incident.
fn healthy_week(service: &Service, look_minutes: usize) -> (usize, f64) {
    let looks: Vec<_> = (BEGIN + 53..BEGIN + 7 * MINUTES_PER_DAY).step_by(look_minutes).collect();
    let mut recording = Recording::new(service);
    let mut urgent_hours = BTreeSet::new();
    let mut open_looks = 0;

    for minute in &looks {
        let now = minute * MINUTE + 20 * SECOND;
        let shifts = recording.look(now);
        open_looks += usize::from(shifts.iter().any(Shift::is_open));

        for shift in shifts
            .iter()
            .filter(|shift| shift.is_urgent && shift.time.end + look_minutes as u64 * MINUTE >= now)
        {
            if urgent_hours.insert(shift.time.start / (120 * MINUTE)) {
                println!("{} at minute {}: {shift:?}", service.name, minute - BEGIN);
            }
        }
    }
    (urgent_hours.len(), open_looks as f64 / looks.len() as f64)
}

/// The messages of a healthy week, and the number of incidents that are open on average.
fn healthy_system(seed: u64, services: usize, look_minutes: usize) -> (usize, f64) {
    let week = |service| healthy_week(service, look_minutes);
    let services = system(seed, services);
    let weeks: Vec<_> = services.iter().map(week).collect();

    let messages: usize = weeks.iter().map(|(messages, _)| messages).sum();
    let open_incidents: f64 = weeks.iter().map(|(_, share)| share).sum();
    println!("seed {seed}: {messages} messages; {open_incidents:.2} incidents are open on average");
    (messages, open_incidents)
}

#[test]
fn a_healthy_week_of_each_kind_of_service_sends_no_message() {
    let (messages, open_incidents) = healthy_system(1, 10, 239);
    assert!(messages == 0 && open_incidents < 0.2, "{messages} messages, {open_incidents} open");
}

/// A fault, and what a look should find so many minutes after it began.
struct Case {
    fault: FaultKind,
    minutes: f64,
    kind: ChangeKind,
    /// The share of the seeds in which it must be found, and be urgent.
    hits_min: f64,
}

/// Services with at least about a request in two seconds, each with an age of its data.
fn busy_services() -> impl Iterator<Item = (Service, u64)> {
    let is_busy = |service: &Service| matches!(service.operations[0].schedule, Schedule::Users(0.5..));
    let services = system(7, 150).into_iter().filter(is_busy).take(30);
    // They are past the night, in which traffic is a fifth.
    services.zip((0..).map(|number| number % 2 * MINUTES_PER_DAY + 660 + number * 17))
}

/// The share of the services in which a look finds a shift that passes a test.
fn hit_rate(fault: FaultKind, minutes: f64, is_hit: impl Fn(&Shift, u64) -> bool) -> f64 {
    let hits = busy_services().filter(|(service, age)| {
        let start = (BEGIN + age) as f64 + (age % 60) as f64 / 60.0;
        let positions = if fault == FaultKind::Absence { 0..usize::MAX } else { 0..1 };
        let mut recording = Recording::new(service);
        recording.set_faults(vec![Fault { kind: fault, minutes: start..start + minutes }], positions);

        let nanos = |minutes: f64| (minutes * MINUTE as f64) as u64;
        let shifts = recording.look(nanos(start + minutes));
        let is_found = shifts.iter().any(|shift| shift.is_open() && is_hit(shift, nanos(start)));
        if !is_found {
            println!("  missed in {} from {}: {shifts:?}", service.name, nanos(start));
        }
        is_found
    });
    hits.count() as f64 / busy_services().count() as f64
}

#[test]
fn faults_are_found_with_their_start_and_are_urgent_in_time() {
    let case = |fault, minutes, kind, hits_min| Case { fault, minutes, kind, hits_min };
    let cases = [
        // The watcher looks twice a minute, so this keeps a sudden outage within three.
        case(FaultKind::Errors(0.9), 2.4, ChangeKind::Errors, 0.95),
        case(FaultKind::Errors(0.1), 12.0, ChangeKind::Errors, 0.9),
        case(FaultKind::Refusals(0.4), 8.0, ChangeKind::Refusals, 0.95),
        case(FaultKind::Slower(4.0), 13.0, ChangeKind::Slower, 0.9),
        case(FaultKind::Absence, 7.0, ChangeKind::Silent, 0.95),
        case(FaultKind::Errors(0.6), 75.0, ChangeKind::Errors, 0.95),
        case(FaultKind::Errors(0.6), 5.0 * 1440.0, ChangeKind::Errors, 0.95),
        case(FaultKind::Slower(4.0), 2.0 * 1440.0, ChangeKind::Slower, 0.9),
    ];

    let mut misses = Vec::new();
    for Case { fault, minutes, kind, hits_min } in cases {
        // A start is as exact as the steps of its age.
        let slack = MINUTE * if minutes < 60.0 { 2 } else { (minutes as u64 / 20).max(5) };
        let is_hit = |shift: &Shift, start: u64| {
            shift.kind == kind && shift.is_urgent && shift.time.start.abs_diff(start) <= slack
        };

        let hits = hit_rate(fault, minutes, is_hit);
        println!("{fault:?} for {minutes} minutes: {hits:.2}");
        misses.extend((hits < hits_min).then_some((fault, minutes, hits)));
    }
    assert!(misses.is_empty(), "{misses:?}");
}

fn hit_rate_of_ramp(minutes: f64) -> f64 {
    let is_hit = |shift: &Shift, _| shift.shape == Shape::Ramp && shift.after > 2.0 * shift.before;
    hit_rate(FaultKind::Ramp(4.0), minutes, is_hit)
}

#[test]
fn ramps_of_up_to_a_day_are_found() {
    let of_ramps = [720.0, 1440.0].map(hit_rate_of_ramp);
    assert!(of_ramps.iter().all(|hits| *hits >= 0.8), "{of_ramps:?}");
}

#[test]
fn ramps_and_pauses_are_found_as_what_they_are() {
    let of_ramps = [90.0, 360.0].map(hit_rate_of_ramp);
    let of_pauses = hit_rate(FaultKind::Pauses(15), 30.0, |shift, _| shift.kind == ChangeKind::Slower);

    println!("ramps: {of_ramps:.2?}, pauses: {of_pauses:.2}");
    // A second's pause hardly shows in operations whose slow requests take that long anyway.
    assert!(of_ramps.iter().all(|hits| *hits >= 0.8) && of_pauses >= 0.6, "{of_ramps:?} {of_pauses}");
}

#[test]
fn a_mild_ramp_is_taken_for_the_drift_of_the_day() {
    let told = hit_rate(FaultKind::Ramp(1.4), 360.0, |shift, _| shift.shape == Shape::Ramp);
    assert!(told <= 0.1, "{told}");
}

#[test]
fn an_incident_of_yesterday_does_not_excuse_that_of_today() {
    let start = BEGIN + 8 * MINUTES_PER_DAY + 700;
    for (service, _) in busy_services().take(2) {
        let fault = |start: u64, minutes: u64| Fault::new(FaultKind::Slower(60.0), start..start + minutes);
        let mut recording = Recording::new(&service);
        recording.set_faults(vec![fault(start - MINUTES_PER_DAY, 35), fault(start, 20)], 0..1);

        let shifts = recording.look((start + 20) * MINUTE);
        let is_slower =
            |shift: &&Shift| shift.kind == ChangeKind::Slower && shift.after > 20.0 * shift.before;
        let states: Vec<_> = shifts.iter().filter(is_slower).map(|shift| shift.state).collect();
        assert_eq!(states, [State::Ended, State::Open], "{shifts:?}");
    }
}

#[test]
fn a_job_has_stopped_after_three_missed_runs() {
    for service in system(3, 100) {
        let Some(&Operation { schedule: Schedule::Every(period), .. }) = service.operations.get(1) else {
            continue;
        };
        let start = BEGIN + 2 * MINUTES_PER_DAY + 600;
        let mut recording = Recording::new(&service);
        recording.set_faults(vec![Fault::new(FaultKind::Absence, start..u64::MAX)], 1..2);

        let mut has_stopped = |minutes: u64| {
            recording.look((start + minutes) * MINUTE).iter().any(|shift| shift.kind == ChangeKind::Stopped)
        };
        assert!(!has_stopped(period + 1) && has_stopped(3 * period + 6), "every {period} minutes");
    }
}

#[test]
fn an_incident_ends_at_its_recovery_and_a_lasting_level_becomes_the_norm_without_one() {
    let start = BEGIN + MINUTES_PER_DAY + 700;
    let states_after = |service: &Service, lasting: u64, minutes: u64| {
        let mut recording = Recording::new(service);
        recording.set_faults(vec![Fault::new(FaultKind::Slower(4.0), start..start + lasting)], 0..1);
        let shifts = recording.look((start + minutes) * MINUTE);

        let is_fault = |shift: &&Shift| {
            let is_at_its_time =
                shift.time.end > start * MINUTE && shift.time.start < (start + lasting) * MINUTE;
            shift.kind == ChangeKind::Slower && is_at_its_time && shift.after > 2.5 * shift.before
        };
        shifts.iter().filter(is_fault).map(|shift| shift.state).collect::<Vec<_>>()
    };

    for (service, _) in busy_services().take(8) {
        assert_eq!(states_after(&service, 200, 205), [State::Ended], "{}", service.name);
        assert_eq!(states_after(&service, 20, 600), [State::Ended], "{}", service.name);
        assert_eq!(
            states_after(&service, 99_999, 3 * MINUTES_PER_DAY + 300),
            [State::Norm],
            "{}",
            service.name
        );
    }
}

mod nightly {
    use super::*;

    #[test]
    #[ignore = "takes minutes"]
    fn a_healthy_week_of_fifty_services_sends_at_most_one_message() {
        let seed = std::env::var("SEED").map_or(1, |seed| seed.parse().unwrap());

        // A look sees the last hour by the minute, also what has ended. This interval meets each minute of an hour.
        let (messages, open_incidents) = healthy_system(seed, SERVICES, 59);
        assert!(messages <= 1 && open_incidents < 0.5, "{messages} messages, {open_incidents} open");
    }
}
