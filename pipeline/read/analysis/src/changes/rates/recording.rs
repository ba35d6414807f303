//! Counts the requests of a generated service as a survey would, and looks at them at any time.

use std::collections::BTreeMap;
use std::iter::repeat_n;
use std::ops::Range;

use vivace_api::changes::ChangeKind;
use vivace_model::time_units::{DAY, MINUTE, SECOND};
use vivace_query::Stats;
use vivace_sample::noisy::{Fault, Outcome, Request, Service};

use crate::changes::counts::Counts;
use crate::changes::history::tiers;
use crate::changes::series::{Frame, Series};
use crate::changes::shifts::Shift;
use crate::changes::steps::Steps;
use crate::changes::survey::Survey;
use crate::name::Name;
use crate::namesakes::ServiceKey;

pub(super) const MINUTES_PER_DAY: u64 = 1440;
/// The first minute of all data.
pub(super) const BEGIN: u64 = 100 * MINUTES_PER_DAY;
pub(super) const SERVICES: usize = 50;
/// Spans arrive so long after their end.
const EXPORT_DELAY: u64 = 5 * SECOND;
/// A tail sampler keeps the requests that fail or take so long, and one in so many of the others.
const KEPT_MILLIS_MIN: f64 = 1000.0;
const KEPT_ONE_IN: usize = 10;

/// The requests of a service, by operation. Steps are made when they are first asked for.
pub(super) struct Recording<'a> {
    service: &'a Service,
    faults: Vec<Fault>,
    /// The positions of the operations that have the faults.
    faulty: Range<usize>,
    has_tail_sampler: bool,
    /// By the position of their operation, and their minutes.
    cells: BTreeMap<(usize, u64, u64), Cell>,
}

/// The requests of an operation in one step.
#[derive(Clone, Default)]
struct Cell {
    stats: Stats,
    refused: u64,
    stored: u64,
}

impl<'a> Recording<'a> {
    pub(super) const fn new(service: &'a Service) -> Self {
        Self { service, faults: Vec::new(), faulty: 0..0, has_tail_sampler: false, cells: BTreeMap::new() }
    }

    /// The sampler records its probabilities, so counts are extrapolated.
    pub(super) fn behind_tail_sampler(service: &'a Service) -> Self {
        Self { has_tail_sampler: true, ..Self::new(service) }
    }

    /// Replaces its faults. They hold for the operations at these positions.
    pub(super) fn set_faults(&mut self, faults: Vec<Fault>, positions: Range<usize>) {
        let changed = || self.faults.iter().chain(&faults);
        self.cells.retain(|(_, start, end), _| !changed().any(|fault| fault.overlaps(&(*start..*end))));
        self.faults = faults;
        self.faulty = positions;
    }

    /// The shifts that a look at this time finds, as one of [`SERVICES`] services of which the others go on sending.
    pub(super) fn look(&mut self, now: u64) -> Vec<Shift> {
        let service = ServiceKey::new(Name::of_text(&self.service.name), None);
        let steps = Steps::of(&tiers(&(now - 10 * DAY..now)));

        let mut counts = Counts::default();
        let mut requests = Series::default();
        for position in 0..self.service.operations.len() {
            let series = self.series(position, &steps);
            requests.weight = requests.weight.or(series.weight);
            for (step, stats) in &series.steps {
                let sum = requests.steps.entry(*step).or_default();
                sum.count += stats.count;
                sum.errors += stats.errors;
                sum.sum += stats.sum;
                sum.max = Some(sum.max().max(stats.max()));
            }

            let operation = Name::of_text(&self.service.operations[position].name);
            counts.operations.entry(service.clone()).or_default().insert(operation, series);
        }
        counts.spans.insert(service.clone(), Series::sum_of([&requests].into_iter()));
        counts.requests.insert(service, requests);

        let active = steps.step_of(BEGIN * MINUTE)..steps.len();
        let frame =
            Frame { active, series: SERVICES, ..Frame::at(now, now - MINUTE..now, steps, [].into_iter()) };
        let symptoms = Survey::new(frame, counts).symptoms().into_iter().map(|symptom| symptom.shift);
        symptoms.filter(|shift| shift.kind != ChangeKind::MoreTraffic).collect()
    }

    fn series(&mut self, position: usize, steps: &Steps) -> Series {
        let now = steps.end();
        let mut series = Series::default();
        let mut refused = BTreeMap::new();
        let mut stored = 0;

        for step in 0..steps.len() {
            let time = steps.times(&(step..step + 1));
            let minutes = (time.start / MINUTE).max(BEGIN)..time.end.div_ceil(MINUTE);
            let key = (position, minutes.start, minutes.end);

            let cell = if time.end + 2 * MINUTE < now {
                let cell = self.cells.remove(&key).unwrap_or_else(|| self.count(position, minutes, now));
                self.cells.entry(key).or_insert(cell).clone()
            } else {
                self.count(position, minutes, now)
            };

            if cell.stats.count > 0 {
                series.steps.insert(step, cell.stats);
                refused.insert(step, cell.refused);
                stored += cell.stored;
            }
        }

        series.weight =
            self.has_tail_sampler.then(|| series.count(0..steps.len()) as f64 / stored.max(1) as f64);
        series.refusals.counted.push(0..steps.len());
        series.refusals.add("429", &refused);
        series
    }

    /// The requests of some minutes that have arrived by now.
    fn count(&self, position: usize, minutes: Range<u64>, now: u64) -> Cell {
        let operation = &self.service.operations[position];
        let faults = if self.faulty.contains(&position) { self.faults.as_slice() } else { &[] };

        let mut cell = Cell::default();
        let mut nanos = Vec::new();
        let mut errors = 0;
        for minute in minutes {
            for request in operation.requests(minute, faults) {
                let end = minute * MINUTE + (request.second * 1e9 + request.millis * 1e6) as u64;
                let weight = if end + EXPORT_DELAY <= now { self.weight_of(&request) } else { 0 };

                nanos.extend(repeat_n(request.millis * 1e6, weight));
                cell.stored += u64::from(weight > 0);
                match request.outcome {
                    Outcome::Failure => errors += weight as u64,
                    Outcome::Refusal => cell.refused += weight as u64,
                    Outcome::Success => {}
                }
            }
        }

        cell.stats = Stats::of_durations(&nanos);
        cell.stats.errors = errors;
        cell
    }

    /// The requests that one stands for; 0 if the sampler drops it.
    fn weight_of(&self, request: &Request) -> usize {
        if !self.has_tail_sampler || request.outcome == Outcome::Failure || request.millis >= KEPT_MILLIS_MIN
        {
            return 1;
        }

        // The microseconds of its start are as random as a trace id.
        let is_drawn = ((request.second * 1e6) as usize).is_multiple_of(KEPT_ONE_IN);
        if is_drawn { KEPT_ONE_IN } else { 0 }
    }
}
