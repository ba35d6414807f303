//! What is a shift and what is not, in series with the noise of random arrivals and durations; and the words for it.

use std::collections::{BTreeMap, BTreeSet};
use std::f64::consts::TAU;

use vivace_api::changes::ChangeKind::{self, Errors, LessTraffic, MoreTraffic, Silent, Slower};
use vivace_api::explain::PartKind;
use vivace_model::UnixNanos;
use vivace_model::time_units::{DAY, MINUTE, SECOND};
use vivace_query::Stats;
use vivace_traceql::LabelKey;

use super::incident::Incident;
use super::presence::{arrival, silence};
use super::series::{Frame, Series};
use super::shifts::{Shift, shifts};
use super::steps::Steps;
use super::survey::Symptom;
use super::wording;
use crate::name::Name;
use crate::namesakes::ServiceKey;
use crate::timeline::Axis;

const SEEDS: u64 = 20;
const MINUTES_PER_DAY: u64 = 1440;
/// A slow request takes so many times as long as the others.
const SLOW_FACTOR: f64 = 20.0;

/// The requests at some time.
#[derive(Clone, Copy)]
struct Load {
    /// Requests per second.
    rate: f64,
    /// Their median duration.
    millis: f64,
    /// The shares of the requests that fail, and that are slow.
    errors: f64,
    slow: f64,
}

const USUAL: Load = Load { rate: 3.0, millis: 30.0, errors: 0.01, slow: 0.002 };

/// A shift as a test expects it.
#[derive(Debug)]
struct BriefShift {
    kind: ChangeKind,
    minutes_ago: f64,
    is_over: bool,
}

const fn ongoing(kind: ChangeKind, minutes_ago: f64) -> BriefShift {
    BriefShift { kind, minutes_ago, is_over: false }
}

const fn ended(kind: ChangeKind, minutes_ago: f64) -> BriefShift {
    BriefShift { kind, minutes_ago, is_over: true }
}

/// Knuth's linear congruential generator, so that a seed gives the same series on any machine.
struct Random(u64);

impl Random {
    const fn new(seed: u64) -> Self {
        Self(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15))
    }

    /// A number above 0, up to 1.
    fn uniform(&mut self) -> f64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        ((self.0 >> 32) + 1) as f64 / 2_f64.powi(32)
    }
}

/// A range of `minutes`, and data of `age` minutes. `load` gets the minutes before now.
fn simulate(seed: u64, minutes: u64, age: u64, load: impl Fn(f64) -> Load) -> (Series, Frame) {
    let mut random = Random::new(seed);
    // Each seed ends at another point of a step.
    let now = 100 * DAY + seed * 4001 * SECOND;
    let range = now - minutes * MINUTE..now;
    let axis = Axis::new(&(UnixNanos(range.start)..UnixNanos(now)), 0).looking_back(3 * minutes * MINUTE);

    let steps = Steps::of(&[axis]);

    let mut series = Series::default();
    let mut time = now - age * MINUTE;
    let arrived_until = now - 5 * SECOND;
    while time < arrived_until {
        let Load { rate, millis, errors, slow } = load((now - time) as f64 / MINUTE as f64);
        let mut nanos = millis * 1e6 * (random.uniform() - random.uniform()).exp();
        if random.uniform() < slow {
            nanos *= SLOW_FACTOR;
        }

        let stats = series.steps.entry(steps.step_of(time)).or_default();
        stats.count += 1;
        stats.sum += nanos;
        stats.max = Some(stats.max().max(nanos));
        if random.uniform() < errors {
            stats.errors += 1;
        }

        let seconds_to_next = -random.uniform().ln() / rate;
        time = time.saturating_add((seconds_to_next * 1e9) as u64);
    }

    let active = series.active().start..axis.len();
    let frame = Frame { active, series: 5, ..Frame::at(now, range, steps, [].into_iter()) };
    (series, frame)
}

/// The frame of a range of 15 minutes and the 45 before it. It has 240 steps.
fn frame_of_an_hour() -> Frame {
    let (_, frame) = simulate(0, 15, 60, |_| USUAL);
    frame
}

/// A series with so many spans in each step.
fn counts(counts: &[u64]) -> Series {
    let mut series = Series::default();
    for (step, &count) in counts.iter().enumerate() {
        if count > 0 {
            series.steps.entry(step).or_default().count = count;
            series.total.count += count;
        }
    }
    series
}

/// Expects these shifts with every seed. Their starts may be off by a tenth of the range.
#[track_caller]
fn check(minutes: u64, age: u64, load: impl Fn(f64) -> Load, expected: &[BriefShift]) {
    let slack = minutes as f64 / 10.0;
    let matches = |found: &BriefShift, expected: &BriefShift| {
        found.kind == expected.kind
            && found.is_over == expected.is_over
            && (found.minutes_ago - expected.minutes_ago).abs() < slack
    };

    for seed in 0..SEEDS {
        let (series, frame) = simulate(seed, minutes, age, &load);
        let all = match silence(&series, frame.settled, &frame) {
            Some(silence) => vec![silence],
            None => shifts(&series, &frame),
        };

        let brief = |shift: &Shift| BriefShift {
            kind: shift.kind,
            minutes_ago: (frame.range.end - shift.time.start) as f64 / MINUTE as f64,
            is_over: !shift.is_open(),
        };
        let found: Vec<_> = all.iter().map(brief).collect();
        let is_right = found.iter().zip(expected).all(|(found, expected)| matches(found, expected));
        assert!(is_right && found.len() == expected.len(), "seed {seed}: {found:?}, not {expected:?}");
    }
}

#[test]
fn healthy_series_have_no_shift_however_young_sparse_or_uneven() {
    for age in [1, 3, 20, 60] {
        for load in [USUAL, Load { rate: 0.05, ..USUAL }, Load { slow: 0.05, errors: 0.2, ..USUAL }] {
            check(15, age, |_| load, &[]);
        }
    }
}

#[test]
fn a_warm_up_a_pause_and_a_periodic_job_are_no_shifts() {
    let slow_if = |is_slow| if is_slow { Load { millis: 400.0, ..USUAL } } else { USUAL };
    check(15, 10, |ago| slow_if(ago > 8.0), &[]);
    check(15, 20, |ago| slow_if((0.3..0.5).contains(&ago)), &[]);
    check(15, 60, |ago| slow_if(ago % 10.0 < 2.0), &[]);
    check(15, 60, |ago| slow_if(ago % 4.0 < 1.0), &[]);
}

#[test]
fn each_kind_is_found_early_and_from_before_the_range() {
    for (kind, fault) in [
        (Slower, Load { millis: 70.0, ..USUAL }),
        (Slower, Load { slow: 0.1, ..USUAL }),
        (Errors, Load { errors: 0.09, ..USUAL }),
        (MoreTraffic, Load { rate: 9.0, ..USUAL }),
        (LessTraffic, Load { rate: 0.7, ..USUAL }),
        (Silent, Load { rate: 0.0, ..USUAL }),
    ] {
        for since in [2.0, 30.0] {
            check(15, 50, |ago| if ago < since { fault } else { USUAL }, &[ongoing(kind, since)]);
        }
    }
}

#[test]
fn a_large_incident_hides_no_later_one_and_its_end_is_no_shift() {
    let load = |ago| match ago {
        8.0..13.0 => Load { errors: 0.8, rate: 14.0, ..USUAL },
        ..3.0 => Load { errors: 0.1, ..USUAL },
        _ => USUAL,
    };
    check(15, 18, load, &[ended(Errors, 13.0), ongoing(Errors, 3.0), ended(MoreTraffic, 13.0)]);
}

#[test]
fn daily_patterns_are_no_shifts_and_hide_none() {
    const PERIOD: f64 = MINUTES_PER_DAY as f64;
    let wave: fn(f64) -> f64 = |ago| 1.0 + 0.8 * (ago / PERIOD * TAU).sin();
    let office_hours: fn(f64) -> f64 = |ago| if (ago + 300.0) % PERIOD < 540.0 { 2.0 } else { 0.2 };

    let week = 7 * MINUTES_PER_DAY;
    for (pattern, days) in [(wave, 7), (office_hours, 7), (wave, 15), (office_hours, 15)] {
        let age = days * MINUTES_PER_DAY;
        let load = |ago| Load { rate: 0.02 * pattern(ago), millis: 30.0 + 20.0 * pattern(ago), ..USUAL };
        check(week, age, load, &[]);

        let slower = |ago| {
            let factor = if ago < 3000.0 { 4.0 } else { 1.0 };
            Load { millis: load(ago).millis * factor, ..load(ago) }
        };
        check(week, age, slower, &[ongoing(Slower, 3000.0)]);
    }
}

#[test]
fn an_earlier_outage_hides_no_silence_but_a_job_may_pause() {
    let frame = frame_of_an_hour();
    let is_silent = |sends: fn(usize) -> bool| {
        let spans: Vec<_> = (0..230).map(|step| if sends(step) { 50 } else { 0 }).collect();
        silence(&counts(&spans), frame.settled, &frame).is_some()
    };

    assert!(is_silent(|step| !(100..120).contains(&step)));
    assert!(!is_silent(|step| step % 120 < 8));
    assert!(!is_silent(|step| (200..210).contains(&step)));
}

#[test]
fn a_version_arrives_by_a_deploy_or_a_rollback_but_not_by_being_rare() {
    let arrival_of = |version: [u64; 5]| arrival(&counts(&version), &counts(&[99; 5]));
    assert_eq!(arrival_of([0, 0, 0, 50, 99]), Some(3));
    assert_eq!(arrival_of([99, 0, 0, 0, 99]), Some(4));
    assert_eq!(arrival_of([0, 0, 0, 1, 1]), None);
    assert_eq!(arrival_of([99; 5]), None);
}

#[test]
fn a_value_does_not_arrive_with_its_only_sampled_span() {
    let sampled = |spans: &[u64]| {
        let mut series = counts(spans);
        series.sampled_one_in = Some(64);
        series
    };
    let all = sampled(&[640; 40]);
    let arrival_of = |last_step: u64| arrival(&sampled(&[vec![0; 39], vec![last_step]].concat()), &all);

    assert_eq!(arrival_of(64), None);
    assert_eq!(arrival_of(640), Some(39));
}

#[test]
fn a_step_with_only_a_rare_trace_has_no_share_of_errors() {
    let frame = frame_of_an_hour();
    let mut series = counts(&[64, 64, 1]);
    assert!(series.drawable(2, &frame).is_some());

    series.sampled_one_in = Some(64);
    assert!(series.drawable(1, &frame).is_some());
    assert!(series.drawable(2, &frame).is_none());
}

#[test]
fn a_burst_of_errors_in_one_step_is_never_reported_as_none() {
    let frame = frame_of_an_hour();
    let mut series = counts(&[20; 240]);
    series.steps.entry(236).or_default().errors = 6;

    let levels: Vec<_> = shifts(&series, &frame).iter().map(|shift| shift.after).collect();
    assert!(matches!(levels[..], [share] if share > 0.05), "{levels:?}");
}

#[test]
fn one_sampled_error_counts_once_whatever_it_stands_for() {
    let frame = frame_of_an_hour();
    let mut series = counts(&[1000; 240]);
    series.steps.entry(239).or_default().errors = 100;
    assert_eq!(shifts(&series, &frame).len(), 1);

    let mut extrapolated = BTreeMap::from([("orders", series)]);
    let stored = BTreeMap::from([("orders", counts(&[10; 240]))]);
    Series::weigh(&mut extrapolated, &stored, 0);
    assert!(shifts(&extrapolated["orders"], &frame).is_empty());
}

/// The shifts of steps with 2,000 spans of 3 ms. In five minutes of them, `slow` says how long which spans take.
fn shifts_with_slow_spans(weight: u64, slow: impl Fn(usize, usize) -> Option<f64>) -> Vec<ChangeKind> {
    let mut series = Series::default();
    for step in 0..240 {
        let nanos = |span| slow(step, span).filter(|_| (150..170).contains(&step)).unwrap_or(3e6);
        series.steps.insert(step, Stats::of_durations(&Vec::from_iter((0..2000).map(nanos))));
    }

    let mut all = BTreeMap::from([("orders", series)]);
    Series::weigh(&mut all, &BTreeMap::from([("orders", counts(&[2000 / weight; 240]))]), 0);
    shifts(&all["orders"], &frame_of_an_hour()).iter().map(|shift| shift.kind).collect()
}

#[test]
fn the_calls_of_one_stuck_trace_do_not_make_a_busy_operation_slower() {
    assert_eq!(shifts_with_slow_spans(1, |_, span| (span < 2).then_some(15e9)), []);
    assert_eq!(shifts_with_slow_spans(1, |_, span| (span < 10).then_some(15e9)), [Slower]);
}

#[test]
fn a_few_sampled_spans_make_nothing_slower_whatever_they_stand_for() {
    let slow = |step: usize, span| (span < 100 && step.is_multiple_of(7)).then_some(600e9);
    assert_eq!(shifts_with_slow_spans(100, slow), []);
    assert_eq!(shifts_with_slow_spans(100, |_, span| (span < 100).then_some(600e9)), [Slower]);
}

#[test]
fn the_slow_spans_of_a_tail_sampler_count_with_their_own_weight() {
    assert_eq!(shifts_with_slow_spans(100, |_, span| (span < 10).then_some(15e9)), [Slower]);

    let beside_sampled_outliers = |step: usize, span| match span {
        0 => Some(9e6),
        1..=100 if step.is_multiple_of(7) => Some(600e9),
        _ => None,
    };
    assert_eq!(shifts_with_slow_spans(100, beside_sampled_outliers), []);
}

#[test]
fn an_incident_is_worded_with_each_of_its_consequences_and_in_parts() {
    let frame = frame_of_an_hour();
    let name = |text: &str| Name::of(&LabelKey::Text(text.into()));
    let symptom = |service, operation, kind, before, after| {
        let shift = Shift { before, after, ..Shift::new(kind, &(200..240), &(0..200), &frame) };
        Symptom::new(ServiceKey::new(name(service), None), Some(name(operation)), shift)
    };
    let source = symptom("orders", "list", Slower, 20e6, 100e6);
    let effects = [
        &symptom("web", "show", Errors, 0.0, 0.08),
        &symptom("mailer", "send", Silent, 3.0, 0.0),
        &symptom("orders", "get", Slower, 20e6, 40e6),
        &symptom("orders", "list", LessTraffic, 10.0, 4.0),
    ];

    let incident = Incident::new(&source, &effects, Some("1.5.0"), None, BTreeSet::new());
    let parts = wording::summary(&incident).into_parts();
    let parts: Vec<_> = parts.iter().map(|part| (part.kind, part.text.as_str())).collect();
    assert_eq!(
        parts,
        [(PartKind::Subject, "orders list"), (PartKind::Text, " is "), (PartKind::Figure, "5 times slower")]
    );

    assert_eq!(
        wording::detail(&incident).text(),
        "It began with version 1.5.0. The mean rose from 20.0 ms to 100 ms. \
         It gets 60 % fewer requests, too. 1 other operation changed with it. \
         web show has 8 % errors with it. This affects web. mailer fell silent with it."
    );
}

#[test]
fn a_sliver_of_the_last_step_is_not_drawn() {
    let last_step_is_drawn = |nanos_of_last_step: u64| {
        let range = UnixNanos(DAY)..UnixNanos(DAY + 100 * MINUTE + nanos_of_last_step);
        let axis = Axis::new(&range, 0);
        let frame = Frame::at(2 * DAY, DAY..range.end.0, Steps::of(&[axis]), [].into_iter());

        let mut series = Series::default();
        for step in 0..axis.len() {
            series.steps.entry(step).or_default().count = 10 * axis.nanos(&(step..step + 1)) / SECOND;
        }
        series.drawable(axis.len() - 1, &frame).is_some()
    };

    assert!(!last_step_is_drawn(3 * SECOND));
    assert!(last_step_is_drawn(30 * SECOND));
}
