//! Counts the services, operations and versions of a range and of the time before it, and lists their shifts.
//! Guarantee: it groups only by dimensions of rollups.

use std::collections::{BTreeMap, BTreeSet};

use vivace_api::changes::{ChangeKind, Version};
use vivace_model::time_units::DAY;
use vivace_query::{Group, Groups, Measures, QueryError, compute};
use vivace_traceql::LabelKey;
use vivace_traceql::ast::{Attribute, Field, FieldExpr, Intrinsic, Kind, Pipeline};

use super::operations::Costs;
use super::presence::{arrival, silence};
use super::series::{self, Frame, Series};
use super::shifts::{BASELINE_SPANS_MIN, Shift, is_traffic, shifts};
use crate::Scope;
use crate::name::Name;
use crate::services::{is_request, service_of};
use crate::timeline::{Axis, millis};

/// The series of all services.
pub(super) struct Survey {
    pub(super) frame: Frame,
    pub(super) counts: Counts,
    /// The services whose operations are counted; none: those of all are.
    by_operation: Option<Vec<Name>>,
}

/// Series by service.
#[derive(Default)]
pub(super) struct Counts {
    pub(super) spans: BTreeMap<Name, Series>,
    pub(super) requests: BTreeMap<Name, Series>,
    /// The requests of each operation.
    pub(super) operations: SeriesByServiceAndValue,
    /// The services with consumer spans in the range.
    pub(super) consumers: BTreeSet<Name>,
    /// The spans of each version.
    versions: SeriesByServiceAndValue,
}

type SeriesByServiceAndValue = BTreeMap<Name, BTreeMap<Name, Series>>;

/// What an answer says if only some services are compared by operation.
const NOT_BY_OPERATION: &str = "some services are only compared as a whole";
/// And if none is.
const NONE_BY_OPERATION: &str = "no operations are compared";
const TOO_MANY_TO_SCAN: &str = "they are too many to count in so long a range, so no slowdown is found";

/// The series that a survey counts.
#[derive(Clone, Copy)]
enum Wanted<'a> {
    /// Those of all services and their operations, or of one service's.
    All(Option<&'a str>),
    /// The same without the operations.
    Services(Option<&'a str>),
    /// Only those of the operations of these services.
    OperationsOf(&'a [Name]),
}

/// A shift of a service, or of one of its operations.
#[derive(Clone, Debug)]
pub(super) struct Symptom {
    pub(super) service: Name,
    pub(super) operation: Option<Name>,
    pub(super) shift: Shift,
}

impl Symptom {
    /// The condition for the spans of its service and operation.
    pub(super) fn condition(&self) -> FieldExpr {
        let mut conditions = vec![self.service.is_in(&Attribute::service())];
        if let Some(operation) = &self.operation {
            conditions.push(operation.is_in(&Intrinsic::Name.into()));
        }
        FieldExpr::all(conditions)
    }
}

impl Counts {
    /// Counts the range and the time before it. It is given up if the operations of either would take a long scan.
    async fn of_all_steps(scope: &Scope, axis: Axis, wanted: Wanted<'_>) -> Result<Self, QueryError> {
        let before = async {
            let Some(earlier) = series::earlier(scope, axis) else { return Ok(Self::default()) };
            let counts = unless_given_up(Box::pin(Self::of(&earlier, axis, wanted, series::means())));
            match scope.optional(series::NOT_COMPARED, counts).await {
                Some(counts) => counts.ok_or(QueryError::GivenUp),
                None => Ok(Self::default()),
            }
        };
        let (mut counts, before) =
            tokio::try_join!(Self::of(scope, axis, wanted, series::quantiles()), before)?;

        let stored = if scope.is_extrapolated() {
            Self::of(&scope.clone().extrapolating(false), axis, wanted, Measures::COUNT).await?
        } else {
            Self::default()
        };

        compute(move || {
            counts.prepend(before);
            counts.weigh(&stored);
            Ok(counts)
        })
        .await
    }

    /// Counts the range, and its requests with these measures.
    async fn of(
        scope: &Scope,
        axis: Axis,
        wanted: Wanted<'_>,
        measures: Measures,
    ) -> Result<Self, QueryError> {
        // Apart, the requests are read from a small part of the rollups of operations.
        let requests = Self::of_requests(scope, axis, wanted, measures);
        if matches!(wanted, Wanted::OperationsOf(_)) {
            return requests.await;
        }

        let ((spans, versions), requests) = tokio::try_join!(Self::of_spans(scope, axis), requests)?;
        Ok(Self { spans, versions, ..requests })
    }

    /// The spans of each service and version. Those of all services tell whether one is silent, or all spans are late.
    async fn of_spans(
        scope: &Scope,
        axis: Axis,
    ) -> Result<(BTreeMap<Name, Series>, SeriesByServiceAndValue), QueryError> {
        let version = Attribute::resource("service.version");

        let mut aggregate = scope.aggregate();
        aggregate.grid = Some(axis.grid());
        let spans_by_version =
            aggregate.count(Pipeline::filter([]), &[Attribute::service(), version.clone()]);

        let read = move |groups: &Groups| {
            let mut spans = BTreeMap::<Name, Series>::new();
            let mut versions = SeriesByServiceAndValue::new();
            for group in groups.of(spans_by_version) {
                spans.entry(service_of(group)).or_default().add(group);
                add_by_value(&mut versions, group, &version);
            }
            (spans, versions)
        };
        scope.read(aggregate, read).await
    }

    /// Only the requests, operations and consumers.
    async fn of_requests(
        scope: &Scope,
        axis: Axis,
        wanted: Wanted<'_>,
        measures: Measures,
    ) -> Result<Self, QueryError> {
        let service = Attribute::service();
        let kind = Attribute::from(Intrinsic::Kind);
        let operation = Attribute::from(Intrinsic::Name);
        let of_services = match wanted {
            Wanted::All(only) | Wanted::Services(only) => only.map(|name| service.equals(name)),
            Wanted::OperationsOf(names) => {
                Some(FieldExpr::any(names.iter().map(|name| name.is_in(&service))))
            }
        };
        let requests = Pipeline::filter(of_services.into_iter().chain([is_request()]));

        // Durations that are not wanted would need larger rollups.
        let of_operations = if measures == Measures::COUNT { Measures::COUNT } else { series::means() };

        let mut aggregate = scope.aggregate();
        aggregate.grid = Some(axis.grid());
        let requests_by_kind = (!matches!(wanted, Wanted::OperationsOf(_)))
            .then(|| aggregate.group(requests.clone(), &[service.clone(), kind.clone()], measures));
        let requests_by_operation = (!matches!(wanted, Wanted::Services(_)))
            .then(|| aggregate.group(requests, &[service, operation.clone()], of_operations));
        aggregate.needs_rollups = requests_by_operation.is_some();

        let read = move |groups: &Groups| {
            let mut counts = Self::default();
            for group in requests_by_kind.into_iter().flat_map(|grouping| groups.of(grouping)) {
                counts.requests.entry(service_of(group)).or_default().add(group);
                if *group.label(&kind) == LabelKey::Kind(Kind::Consumer) {
                    counts.consumers.insert(service_of(group));
                }
            }
            for group in requests_by_operation.into_iter().flat_map(|grouping| groups.of(grouping)) {
                add_by_value(&mut counts.operations, group, &operation);
            }
            counts
        };
        scope.read(aggregate, read).await
    }

    /// Sets the weights of extrapolated counts from those of the `stored` spans.
    fn weigh(&mut self, stored: &Self) {
        Series::weigh(&mut self.spans, &stored.spans);
        Series::weigh(&mut self.requests, &stored.requests);
        for (service, operations) in &stored.operations {
            Series::weigh(self.operations.entry(service.clone()).or_default(), operations);
        }
        for (service, versions) in &stored.versions {
            Series::weigh(self.versions.entry(service.clone()).or_default(), versions);
        }
    }

    /// Adds the counts of the time before the range.
    fn prepend(&mut self, earlier: Self) {
        Series::prepend(&mut self.spans, earlier.spans);
        Series::prepend(&mut self.requests, earlier.requests);
        for (service, operations) in earlier.operations {
            Series::prepend(self.operations.entry(service).or_default(), operations);
        }
        for (service, versions) in earlier.versions {
            Series::prepend(self.versions.entry(service).or_default(), versions);
        }
    }
}

/// None if the rollups have left too much to scan.
async fn unless_given_up<T>(
    part: impl Future<Output = Result<T, QueryError>>,
) -> Result<Option<T>, QueryError> {
    match part.await {
        Err(QueryError::GivenUp) => Ok(None),
        result => result.map(Some),
    }
}

/// Adds a group to the series of its service and its value of an attribute, if it has one.
fn add_by_value(all: &mut SeriesByServiceAndValue, group: Group<'_>, attribute: &Attribute) {
    let value = group.label(attribute);
    if *value != LabelKey::Nil {
        let of_service = all.entry(service_of(group)).or_default();
        of_service.entry(Name::of(value)).or_default().add(group);
    }
}

impl Survey {
    /// Counts all services, or only one.
    pub(super) async fn of(scope: &Scope, axis: Axis, only: Option<&str>) -> Result<Self, QueryError> {
        let by_operation = async {
            let costs = if only.is_some() { Costs::default() } else { Costs::of(scope, axis).await? };
            if costs.all_fit() {
                Self::of_wanted(scope, axis, Wanted::All(only)).await
            } else {
                Self::with_some_operations(scope, axis, costs).await
            }
        };
        if let Some(survey) = unless_given_up(by_operation).await? {
            return Ok(survey);
        }

        scope.note_omission(NONE_BY_OPERATION, TOO_MANY_TO_SCAN.to_owned());
        let survey = Self::of_wanted(scope, axis, Wanted::Services(only)).await?;
        Ok(Self { by_operation: Some(Vec::new()), ..survey })
    }

    /// Counts all services, and the operations of as many as fit.
    async fn with_some_operations(scope: &Scope, axis: Axis, costs: Costs) -> Result<Self, QueryError> {
        let survey = Self::of_wanted(scope, axis, Wanted::Services(None)).await?;
        let (chosen, mut survey) = compute(move || {
            let symptoms = survey.symptoms();
            let slower = symptoms.iter().filter(|symptom| symptom.shift.kind == ChangeKind::Slower);
            let slower = slower.map(|symptom| &symptom.service).collect();
            let changed = symptoms.iter().map(|symptom| &symptom.service).collect();
            Ok((costs.choose(&slower, &changed), Self { by_operation: Some(Vec::new()), ..survey }))
        })
        .await?;

        if !chosen.is_empty() {
            let counts = Box::pin(Counts::of_all_steps(scope, axis, Wanted::OperationsOf(&chosen)));
            match scope.optional(NONE_BY_OPERATION, unless_given_up(counts)).await {
                Some(Some(counts)) => survey.counts.operations = counts.operations,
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
            services.saturating_sub(chosen.len())
        );
        scope.note_omission(NOT_BY_OPERATION, cause);
        Ok(Self { by_operation: Some(chosen), ..survey })
    }

    async fn of_wanted(scope: &Scope, axis: Axis, wanted: Wanted<'_>) -> Result<Self, QueryError> {
        let mut counts = Box::pin(Counts::of_all_steps(scope, axis, wanted)).await?;

        let scope = scope.clone();
        let only = match wanted {
            Wanted::All(only) | Wanted::Services(only) => only.map(str::to_owned),
            Wanted::OperationsOf(_) => None,
        };
        compute(move || {
            // The frame needs the spans of all services.
            let frame = Frame::new(&scope, axis, counts.spans.values());
            if let Some(only) = only {
                counts.spans.retain(|service, _| service.text == only);
            }
            Ok(Self { frame, counts, by_operation: None })
        })
        .await
    }

    pub(super) fn symptoms(&self) -> Vec<Symptom> {
        self.counts.spans.iter().flat_map(|(service, spans)| self.symptoms_of(service, spans)).collect()
    }

    fn symptoms_of(&self, service: &Name, spans: &Series) -> Vec<Symptom> {
        let no_requests = Series::default();
        let requests = self.counts.requests.get(service).unwrap_or(&no_requests);

        let mut symptoms = Vec::new();
        for (operation, series) in self.operations_of(service) {
            for shift in shifts(series, &self.frame) {
                symptoms.push(Symptom {
                    service: service.clone(),
                    operation: Some(operation.clone()),
                    shift,
                });
            }
        }
        self.add_shifts_of_whole_service(service, requests, &mut symptoms);

        let longest_request =
            requests.steps.values().map(|stats| stats.max() as u64).max().unwrap_or_default();
        if let Some(silence) = silence(spans, longest_request, &self.frame) {
            end_at_silence(&mut symptoms, &silence);
            symptoms.push(Symptom { service: service.clone(), operation: None, shift: silence });
        }

        // What began over a day before the range is no news.
        symptoms.retain(|symptom| symptom.shift.time.start >= self.frame.range.start.saturating_sub(DAY));
        symptoms
    }

    fn operations_of(&self, service: &Name) -> impl Iterator<Item = (&Name, &Series)> {
        self.counts.operations.get(service).into_iter().flatten()
    }

    /// Adds the shifts that no operation shows, and puts a shift of traffic in the place of those of its operations.
    fn add_shifts_of_whole_service(&self, service: &Name, requests: &Series, symptoms: &mut Vec<Symptom>) {
        let has_ids_in_names = self.has_mostly_rare_operations(service, requests);
        for shift in shifts(requests, &self.frame) {
            let is_part = |symptom: &Symptom| {
                let part = &symptom.shift;
                part.kind == shift.kind && (part.is_during(&shift) || shift.is_during(part))
            };
            let stands_for_service = match symptoms.iter().filter(|symptom| is_part(symptom)).count() {
                // The mean of a service moves with its mix of operations. It counts only if their names contain ids.
                0 => shift.kind != ChangeKind::Slower || has_ids_in_names,
                1 => false,
                _ => is_traffic(shift.kind),
            };

            if stands_for_service {
                symptoms.retain(|symptom| !is_part(symptom));
                symptoms.push(Symptom { service: service.clone(), operation: None, shift });
            }
        }
    }

    /// Whether most requests of a service belong to operations that are too rare to have a baseline.
    fn has_mostly_rare_operations(&self, service: &Name, requests: &Series) -> bool {
        if self.by_operation.as_ref().is_some_and(|counted| !counted.contains(service)) {
            return false;
        }

        let counts = self.operations_of(service).map(|(_, series)| series.count(series.active()));
        let of_frequent_operations: u64 = counts.filter(|count| *count >= BASELINE_SPANS_MIN).sum();
        of_frequent_operations < requests.count(requests.active()) / 2
    }

    /// The versions of a service in the range, the newest last.
    pub(super) fn versions(&self, service: &Name) -> Vec<Version> {
        let start_ms_of = |step| millis(self.frame.axis.time(step));
        let all_spans = self.counts.spans.get(service);

        let mut versions = Vec::new();
        for (name, spans) in self.counts.versions.get(service).into_iter().flatten() {
            if spans.total.count > 0 {
                versions.push(Version {
                    name: name.text.clone(),
                    since_ms: all_spans.and_then(|all| arrival(spans, all)).map(start_ms_of),
                    last_seen_ms: start_ms_of(spans.active().end),
                });
            }
        }

        versions.sort_by_key(|version| (version.since_ms, version.last_seen_ms));
        versions
    }
}

/// A silence takes the place of a lasting loss of traffic, and ends the other symptoms of its service.
fn end_at_silence(symptoms: &mut Vec<Symptom>, silence: &Shift) {
    symptoms.retain(|symptom| symptom.shift.is_over || symptom.shift.kind != ChangeKind::LessTraffic);
    for Symptom { shift, .. } in symptoms {
        if !shift.is_over {
            shift.is_over = true;
            shift.time.end = silence.time.start.max(shift.time.start);
        }
    }
}
