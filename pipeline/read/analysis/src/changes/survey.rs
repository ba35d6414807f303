//! Counts the history of all services, as finely as that is affordable, and lists the shifts of each.

mod gaps;
mod releases;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use vivace_api::changes::ChangeKind;
use vivace_model::time_units::{DAY, MINUTE, SECOND};
use vivace_query::{QueryError, compute};
use vivace_trace::roles::is_health_check;
use vivace_traceql::ast::{FieldExpr, Intrinsic};

pub(super) use self::releases::{ROLLOUT, Release};
use super::counts::{Counts, Wanted, unless_given_up};
use super::history::History;
use super::jobs;
use super::operations::Costs;
use super::presence::{last_silence, silence};
use super::renames::{former_services, join_operations};
use super::series::{Frame, Series};
use super::shifts::{
    BASELINE_SPANS_MIN, BASELINE_STEPS_MIN, Shape, Shift, State, URGENT_SILENCE, WINDOW_MAX, is_traffic,
    shifts, survived_errors,
};
use super::steps::Steps;
use crate::name::Name;
use crate::namesakes::ServiceKey;

/// What an answer says if only some services are compared by operation.
const NOT_BY_OPERATION: &str = "some services are only compared as a whole";
/// And if none is.
const NONE_BY_OPERATION: &str = "no operations are compared";
const TOO_MANY_TO_SCAN: &str = "they are too many to count in so long a range, so no slowdown is found";
const TOO_SLOW: &str = "counting them took too long, so no slowdown is found";

/// Some operations account for the failures of their service if they have this share of them.
const PARTS_SHARE_MIN: f64 = 0.6;
/// A service whose operations have lost their requests has an outage if at most this share of all is left.
const OUTAGE_SHARE_MAX: f64 = 0.25;
/// A younger namespace that goes was probably meant to.
const PREVIEW_AGE_MAX: u64 = 3 * DAY;

/// The series of all services.
pub(super) struct Survey {
    pub(super) frame: Frame,
    pub(super) counts: Counts,
    /// The spans of all services together, also if only one is asked about.
    all_spans: Series,
    /// The services whose operations are counted; none: those of all are.
    by_operation: Option<Vec<Name>>,
    /// By service and operation: the operation whose series it continues, and when that ended.
    former_operations: BTreeMap<ServiceKey, BTreeMap<Name, (Name, u64)>>,
}

/// A shift of a service, or of one of its operations.
#[derive(Clone, Debug)]
pub(super) struct Symptom {
    pub(super) service: ServiceKey,
    pub(super) operation: Option<Name>,
    pub(super) shift: Shift,
    /// The name that the operation had in the baseline, if it was another.
    pub(super) former_operation: Option<Name>,
    /// Whether an operation has lost nearly all its requests, for long. Its service may still have others.
    pub(super) has_lost_operation: bool,
}

impl Symptom {
    pub(super) const fn new(service: ServiceKey, operation: Option<Name>, shift: Shift) -> Self {
        Self { service, operation, shift, former_operation: None, has_lost_operation: false }
    }

    pub(super) fn is_of_health_check(&self) -> bool {
        self.operation.as_ref().is_some_and(|name| is_health_check(&name.text))
    }

    /// The condition for the spans of its service and operation.
    pub(super) fn condition(&self) -> FieldExpr {
        let mut conditions = vec![self.service.condition()];
        if let Some(operation) = &self.operation {
            let names = [operation].into_iter().chain(&self.former_operation);
            conditions.push(FieldExpr::any(names.map(|name| name.is_in(&Intrinsic::Operation.into()))));
        }
        FieldExpr::all(conditions)
    }
}

impl Survey {
    /// Counts all services, or only one.
    pub(super) async fn of(history: &History, only: Option<&str>) -> Result<Self, QueryError> {
        let scope = &history.scope;
        let by_operation = async {
            let costs = if only.is_some() { Costs::default() } else { Costs::of(history).await? };
            if !costs.all_fit() {
                return Self::with_some_operations(history, costs).await.map(Some);
            }

            // Services alone take a fraction of the time, and are better than a timeout.
            let patience = scope.engine.time_left(&scope.caller) / 2;
            let counting = Box::pin(Self::of_wanted(history, Wanted::All(only)));
            tokio::time::timeout(patience, counting).await.ok().transpose()
        };
        let cause = match unless_given_up(by_operation).await? {
            Some(Some(survey)) => return Ok(survey),
            Some(None) => TOO_SLOW,
            None => TOO_MANY_TO_SCAN,
        };

        scope.note_omission(NONE_BY_OPERATION, cause.to_owned());
        let survey = Self::of_wanted(history, Wanted::Services(only)).await?;
        Ok(Self { by_operation: Some(Vec::new()), ..survey })
    }

    /// Counts all services, and the operations of as many as fit.
    async fn with_some_operations(history: &History, costs: Costs) -> Result<Self, QueryError> {
        let scope = &history.scope;
        let survey = Self::of_wanted(history, Wanted::Services(None)).await?;
        let (chosen, mut survey) = compute(move || {
            let symptoms = survey.symptoms();
            let slower = symptoms.iter().filter(|symptom| symptom.shift.kind == ChangeKind::Slower);
            let slower = slower.map(|symptom| &symptom.service.name).collect();
            let changed = symptoms.iter().map(|symptom| &symptom.service.name).collect();
            Ok((costs.choose(&slower, &changed), Self { by_operation: Some(Vec::new()), ..survey }))
        })
        .await?;

        if !chosen.is_empty() {
            let namesakes = Arc::clone(&survey.counts.namesakes);
            let counts = Box::pin(Counts::of(history, Wanted::OperationsOf(&chosen, &namesakes)));
            match scope.optional(NONE_BY_OPERATION, unless_given_up(counts)).await {
                Some(Some(counts)) => {
                    survey.counts.operations = counts.operations;
                    survey = compute(move || Ok(survey.with_renames())).await?;
                }
                Some(None) => {
                    scope.note_omission(NONE_BY_OPERATION, TOO_MANY_TO_SCAN.to_owned());
                    return Ok(survey);
                }
                None => return Ok(survey),
            }
        }

        let services = survey.counts.requests.len();
        let cause = format!(
            "the operations of {} of {services} services are too many, so only their own pages show a slowdown",
            survey.counts.requests.keys().filter(|service| !chosen.contains(&service.name)).count()
        );
        scope.note_omission(NOT_BY_OPERATION, cause);
        Ok(Self { by_operation: Some(chosen), ..survey })
    }

    pub(super) async fn of_wanted(history: &History, wanted: Wanted<'_>) -> Result<Self, QueryError> {
        let counts = Box::pin(Counts::of(history, wanted)).await?;

        let scope = history.scope.clone();
        let steps = Steps::of(&history.tiers);
        let only = match wanted {
            Wanted::All(only) | Wanted::Services(only) => only.map(str::to_owned),
            Wanted::OperationsOf(..) => None,
        };
        compute(move || {
            let mut survey = Self::new(Frame::new(&scope, steps, counts.spans.values()), counts);
            if let Some(only) = only {
                survey.counts.spans.retain(|service, _| service.name.text == only);
            }
            Ok(survey)
        })
        .await
    }

    pub(super) fn new(frame: Frame, counts: Counts) -> Self {
        let all_spans = Series::sum_of(counts.spans.values());
        Self { all_spans, frame, counts, by_operation: None, former_operations: BTreeMap::new() }
            .with_renames()
    }

    fn with_renames(mut self) -> Self {
        for (service, operations) in &mut self.counts.operations {
            self.former_operations.insert(service.clone(), join_operations(operations, &self.frame));
        }
        self
    }

    /// All symptoms of its history.
    pub(super) fn symptoms(&self) -> Vec<Symptom> {
        let of_services =
            self.counts.spans.iter().flat_map(|(service, spans)| self.symptoms_of(service, spans));
        let mut symptoms: Vec<_> = of_services.collect();

        self.join_gaps(&mut symptoms);
        end_at_silences(&mut symptoms);

        let renamed = former_services(&self.counts, &self.frame);
        symptoms.retain(|Symptom { service, shift, .. }| {
            let is_gone = shift.kind.is_absence() && shift.state != State::Ended && shift.shape != Shape::Gap;
            !(is_gone && renamed.contains(service))
        });
        symptoms
    }

    fn symptoms_of(&self, service: &ServiceKey, spans: &Series) -> Vec<Symptom> {
        let no_requests = Series::default();
        let requests = self.counts.requests.get(service).unwrap_or(&no_requests);

        let mut symptoms = Vec::new();
        for (operation, series) in self.operations_of(service) {
            for shift in self.shifts_of_operation(series) {
                let former_operation = self.former_operations.get(service).and_then(|all| all.get(operation));
                let former_operation = former_operation
                    .filter(|(_, renamed_at)| *renamed_at > shift.baseline.start)
                    .map(|(name, _)| name.clone());
                symptoms.push(Symptom {
                    former_operation,
                    has_lost_operation: shift.kind == ChangeKind::LessTraffic && shift.is_urgent,
                    ..Symptom::new(service.clone(), Some(operation.clone()), shift)
                });
            }
        }
        self.add_shifts_of_whole_service(service, requests, &mut symptoms);

        // A fallback hides the outage of a dependency from the requests.
        for shift in survived_errors(spans, requests, &self.frame) {
            let shows_it = |known: &Symptom| {
                let is_harm = matches!(
                    known.shift.kind,
                    ChangeKind::Errors | ChangeKind::Refusals | ChangeKind::Slower
                );
                is_harm && known.shift.coincides_with(&shift)
            };
            if !symptoms.iter().any(shows_it) {
                symptoms.push(Symptom::new(service.clone(), None, shift));
            }
        }

        // A request that still runs has sent no span yet.
        let present_silence = silence(spans, self.frame.for_series(requests).settled, &self.frame);
        let losses: Vec<_> =
            symptoms.iter().filter_map(|symptom| self.as_silence(&symptom.shift, spans)).collect();
        for silence in present_silence.into_iter().chain(losses).chain(last_silence(spans, &self.frame)) {
            self.add_silence(service, requests, silence, &mut symptoms);
        }

        symptoms.retain(|symptom| !self.is_pause_of_jobs(symptom));
        symptoms
    }

    /// Whether only jobs are missing, and none of them was due.
    fn is_pause_of_jobs(&self, Symptom { service, operation, shift, .. }: &Symptom) -> bool {
        if !matches!(shift.kind, ChangeKind::Silent | ChangeKind::LessTraffic) {
            return false;
        }

        let day_before = self.frame.steps.during(&(shift.time.start.saturating_sub(DAY)..shift.time.start));
        let is_missing = |(name, runs): &(&Name, &Series)| {
            operation.as_ref().is_none_or(|own| own == *name) && runs.count(day_before.clone()) > 0
        };
        let only_pauses = |(_, runs): (&Name, &Series)| {
            jobs::is_job(runs, shift.time.start, &self.frame)
                && !jobs::stops(runs, &self.frame).iter().any(|stop| stop.coincides_with(shift))
        };

        let mut missing = self.operations_of(service).filter(is_missing).peekable();
        missing.peek().is_some() && missing.all(only_pauses)
    }

    fn shifts_of_operation(&self, requests: &Series) -> Vec<Shift> {
        let mut found = shifts(requests, &self.frame);
        for stop in jobs::stops(requests, &self.frame) {
            found.retain(|shift| shift.kind != ChangeKind::LessTraffic || !shift.coincides_with(&stop));
            found.push(stop);
        }
        if let Some(failures) = jobs::failures(requests, &self.frame) {
            found.retain(|shift| shift.kind != ChangeKind::Errors || !shift.is_during(&failures));
            found.push(failures);
        }
        found
    }

    fn operations_of(&self, service: &ServiceKey) -> impl Iterator<Item = (&Name, &Series)> {
        self.counts.operations.get(service).into_iter().flatten()
    }

    /// Adds the shifts that no operation shows. One of traffic or refusals takes the place of those of its operations.
    fn add_shifts_of_whole_service(
        &self,
        service: &ServiceKey,
        requests: &Series,
        symptoms: &mut Vec<Symptom>,
    ) {
        let has_ids_in_names = self.has_mostly_rare_operations(service, requests);
        let mut of_service = shifts(requests, &self.frame);

        // Releases rename and remove operations, so their loss is urgent only if little but probes is left.
        let has_lost_checks =
            symptoms.iter().any(|symptom| symptom.is_of_health_check() && symptom.shift.kind.is_absence());
        let of_operations = symptoms.iter_mut().map(|symptom| &mut symptom.shift);
        for shift in of_operations.chain(of_service.iter_mut().filter(|_| has_lost_checks)) {
            if shift.kind == ChangeKind::LessTraffic && shift.is_urgent {
                shift.is_urgent = self.has_lost_its_users(requests, shift);
            }
        }

        for shift in of_service {
            let is_part =
                |symptom: &Symptom| symptom.shift.kind == shift.kind && symptom.shift.coincides_with(&shift);
            let parts = symptoms.iter().filter(|symptom| is_part(symptom));
            let in_parts: f64 = parts.clone().map(|part| part.shift.affected).sum();
            let is_failure = matches!(shift.kind, ChangeKind::Errors | ChangeKind::Refusals);

            let stands_for_service = match parts.count() {
                // Failures that are spread thinly show in some operations by chance.
                _ if is_failure && in_parts < PARTS_SHARE_MIN * shift.affected => true,
                // The mean of a service moves with its mix of operations. It counts only if their names contain ids.
                0 => shift.kind != ChangeKind::Slower || has_ids_in_names,
                1 => false,
                _ => is_traffic(shift.kind) || shift.kind == ChangeKind::Refusals,
            };

            if stands_for_service {
                let is_urgent =
                    shift.is_urgent || symptoms.iter().any(|part| is_part(part) && part.shift.is_urgent);
                let has_lost_operation = symptoms.iter().any(|part| is_part(part) && part.has_lost_operation);

                symptoms.retain(|symptom| !is_part(symptom));
                let whole = Symptom::new(service.clone(), None, Shift { is_urgent, ..shift });
                symptoms.push(Symptom { has_lost_operation, ..whole });
            } else if shift.is_urgent && shift.kind == ChangeKind::LessTraffic {
                symptoms.iter_mut().filter(|part| is_part(part)).for_each(|part| part.shift.is_urgent = true);
            }
        }
    }

    /// Whether few requests of a service are left during a loss, not counting its health checks and idle polls.
    fn has_lost_its_users(&self, requests: &Series, loss: &Shift) -> bool {
        // The night that follows a loss is no part of it.
        let start = (loss.time.start + loss.first_step_nanos).min(loss.window.start);
        let first_hour = start..loss.time.end.min(start + WINDOW_MAX);
        let users = requests.timed();
        self.rate_during(users, &first_hour) < OUTAGE_SHARE_MAX * self.rate_during(users, &loss.baseline)
    }

    /// Whether most requests of a service belong to operations that are too rare to have a baseline.
    fn has_mostly_rare_operations(&self, service: &ServiceKey, requests: &Series) -> bool {
        if self.by_operation.as_ref().is_some_and(|counted| !counted.contains(&service.name)) {
            return false;
        }

        let counts = self.operations_of(service).map(|(_, series)| series.count(series.active()));
        let of_frequent_operations: u64 = counts.filter(|count| *count >= BASELINE_SPANS_MIN).sum();
        of_frequent_operations < requests.count(requests.active()) / 2
    }

    /// A loss of requests as a silence, if its service sent no spans at all meanwhile. That finds the silences that
    /// have ended, and those of services that usually pause at other times.
    fn as_silence(&self, loss: &Shift, spans: &Series) -> Option<Shift> {
        let steps = self.frame.steps.during(&loss.time);
        let end = if loss.is_open() { steps.end } else { steps.end.saturating_sub(1) };
        let inner = steps.start + 1..end;
        if loss.kind != ChangeKind::LessTraffic || inner.is_empty() || spans.count(inner) > 0 {
            return None;
        }

        let before = self.rate_during(spans, &loss.baseline);
        let is_urgent = loss.time.end - loss.time.start >= URGENT_SILENCE;
        Some(Shift {
            kind: ChangeKind::Silent,
            before,
            after: 0.0,
            excess: before,
            is_urgent,
            ..loss.clone()
        })
    }

    /// A silence takes the place of the loss of traffic and of the jobs that it stops.
    fn add_silence(
        &self,
        service: &ServiceKey,
        requests: &Series,
        mut silence: Shift,
        symptoms: &mut Vec<Symptom>,
    ) {
        let is_known = |symptom: &Symptom| {
            symptom.shift.kind == ChangeKind::Silent && symptom.shift.coincides_with(&silence)
        };

        // A trickle of requests ends a silence, but not the loss that it is a part of.
        let since_then = silence.time.end..self.frame.steps.end();
        let only_trickles = since_then.start + 2 * MINUTE <= since_then.end
            && self.rate_during(requests, &since_then)
                < OUTAGE_SHARE_MAX * self.rate_during(requests, &silence.baseline);
        let goes_on = |Symptom { shift, .. }: &Symptom| {
            only_trickles
                && shift.kind == ChangeKind::LessTraffic
                && shift.is_open()
                && silence.is_during(shift)
        };
        if symptoms.iter().any(|symptom| is_known(symptom) || goes_on(symptom)) {
            return;
        }

        symptoms
            .retain(|symptom| !symptom.shift.kind.is_absence() || !symptom.shift.coincides_with(&silence));

        let seconds = (silence.time.end - silence.time.start) as f64 / SECOND as f64;
        silence.is_urgent &= !self.is_preview(service, requests);
        silence.affected = self.rate_during(requests, &silence.baseline) * seconds;
        symptoms.push(Symptom::new(service.clone(), None, silence));
    }

    /// Whether a service has run beside a busier namesake only for a short time, as for a pull request.
    fn is_preview(&self, service: &ServiceKey, requests: &Series) -> bool {
        let active = requests.active();
        let came_later = active.start >= self.frame.active.start + BASELINE_STEPS_MIN;
        let mut namesakes = self.counts.requests.iter().filter(|(other, _)| other.name == service.name);
        let is_smaller =
            namesakes.any(|(_, other)| other.count(active.clone()) > requests.count(active.clone()));
        is_smaller && came_later && self.frame.steps.nanos(&active) < PREVIEW_AGE_MAX
    }

    /// Spans per second in the steps of a time.
    fn rate_during(&self, series: &Series, time: &Range<u64>) -> f64 {
        let steps = self.frame.steps.during(time);
        series.count(steps.clone()) as f64 * SECOND as f64 / self.frame.steps.nanos(&steps).max(1) as f64
    }
}

/// A service that has fallen silent has that one symptom left. A gap in all spans ends nothing.
fn end_at_silences(symptoms: &mut [Symptom]) {
    let silences = symptoms.iter().filter(|Symptom { shift, .. }| {
        shift.kind == ChangeKind::Silent && shift.state != State::Ended && shift.shape != Shape::Gap
    });
    let starts: BTreeMap<_, _> =
        silences.map(|silence| (silence.service.clone(), silence.shift.time.start)).collect();

    for Symptom { service, shift, .. } in symptoms {
        if let Some(start) =
            starts.get(service).filter(|_| shift.is_open() && shift.kind != ChangeKind::Silent)
        {
            shift.state = State::Ended;
            shift.time.end = shift.time.start.max(*start);
            shift.surge = None;
        }
    }
}
