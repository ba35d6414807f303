//! Counts the services, operations, versions and refusals of a history.
//! Guarantee: it groups only by dimensions of counts.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use futures::future::try_join_all;
use vivace_model::time_units::{DAY, HOUR};
use vivace_query::{Group, Groups, Measures, QueryError, compute};
use vivace_trace::roles::Outcome;
use vivace_traceql::LabelKey;
use vivace_traceql::ast::{Attribute, Field, FieldExpr, Intrinsic, Kind, Pipeline};

use super::history::{EARLIER_NOT_READ, History};
use super::moves;
use super::series::{self, Series};
use super::steps::Steps;
use crate::Scope;
use crate::name::Name;
use crate::namesakes::{Namesakes, ServiceKey};
use crate::outcome::{self, has_outcome};
use crate::roles::{is_request, latency_flags};
use crate::timeline::Axis;

/// What an answer says if it knows of no refusals.
const NO_REFUSALS: &str = "refused requests are not compared";
/// And if the older days of its range would take until the timeout.
const ONLY_LAST_DAY: &str = "changes are only looked for in the last day of the range";
const TOO_MANY_TO_SCAN: &str = "rollups leave too many spans to scan";

/// Series by service.
#[derive(Default)]
pub(super) struct Counts {
    pub(super) spans: BTreeMap<ServiceKey, Series>,
    pub(super) requests: BTreeMap<ServiceKey, Series>,
    /// The requests of each operation.
    pub(super) operations: SeriesByServiceAndValue,
    /// The services with consumer spans.
    pub(super) consumers: BTreeSet<Name>,
    /// The spans of each version.
    pub(super) versions: SeriesByServiceAndValue,
    pub(super) namesakes: Arc<Namesakes>,
}

type SeriesByServiceAndValue = BTreeMap<ServiceKey, BTreeMap<Name, Series>>;

/// The series that are counted.
#[derive(Clone, Copy)]
pub(super) enum Wanted<'a> {
    /// Those of all services and their operations, or of one service's.
    All(Option<&'a str>),
    /// The same without the operations.
    Services(Option<&'a str>),
    /// Only those of the operations of these services, whose namesakes are known.
    OperationsOf(&'a [Name], &'a Arc<Namesakes>),
}

/// One tier of a history.
struct Tier<'a> {
    scope: &'a Scope,
    axis: Axis,
    /// The number of its first step in the history.
    first_step: usize,
    wanted: Wanted<'a>,
    /// Whether it only counts the spans that are stored, which are the evidence for extrapolated counts.
    is_evidence: bool,
}

/// The requests of an operation that were refused with one code.
struct Refused {
    service: ServiceKey,
    operation: Name,
    code: String,
    by_step: BTreeMap<usize, u64>,
}

impl Wanted<'_> {
    /// Services are compared without their operations only if these were too many, or took too long.
    const fn is_last_resort(self) -> bool {
        matches!(self, Self::Services(_))
    }
}

impl Counts {
    /// Counts all tiers. It is given up if the operations of the range would take a long scan.
    pub(super) async fn of(history: &History, wanted: Wanted<'_>) -> Result<Self, QueryError> {
        let (mut counts, oldest) = Self::of_tiers(history, wanted).await?;
        let Some(oldest) = oldest.filter(|_| history.scope.is_extrapolated()) else { return Ok(counts) };

        // A series has one weight, so one pass with long steps does for all tiers. In the last resort, a day has to do.
        let end = history.time().end.0;
        let earliest = if wanted.is_last_resort() { end.saturating_sub(DAY) / HOUR * HOUR } else { 0 };
        let start = oldest.time(0).max(earliest);
        let step = if start == earliest { HOUR } else { oldest.step };
        let axis = Axis::with_step(start..end, step);
        let weighed_from = Steps::of(&history.tiers).step_of(start);

        let scope = &history.scope.clone().extrapolating(false);
        let stored = Box::pin(Tier { scope, axis, first_step: 0, wanted, is_evidence: true }.count()).await?;
        compute(move || {
            counts.weigh(&Self::joined(vec![stored], Arc::clone(&counts.namesakes)), weighed_from);
            Ok(counts)
        })
        .await
    }

    /// Also returns the oldest tier that the counts have.
    async fn of_tiers(history: &History, wanted: Wanted<'_>) -> Result<(Self, Option<Axis>), QueryError> {
        let History { scope, tiers, .. } = history;
        let count = async |position: usize| {
            let first_step = tiers[..position].iter().map(|axis| axis.len()).sum();
            let tier = Tier { scope, axis: tiers[position], first_step, wanted, is_evidence: false };
            Box::pin(tier.count_if_possible()).await
        };
        let counting: Vec<_> = (0..tiers.len()).rev().map(count).collect();
        let newest_first = try_join_all(counting).await?;

        // A tier behind a missing one is of no use: the time between would look like a silence.
        let counted: Vec<Self> = newest_first.into_iter().map_while(|tier| tier).collect();
        let oldest = tiers.get(tiers.len() - counted.len()).copied();
        let known = match wanted {
            Wanted::OperationsOf(_, namesakes) => Some(Arc::clone(namesakes)),
            Wanted::All(_) | Wanted::Services(_) => None,
        };
        let steps = Steps::of(tiers);
        compute(move || {
            let namesakes = known.unwrap_or_else(|| {
                Arc::new(moves::namesakes(counted.iter().flat_map(|tier| &tier.spans), &steps))
            });
            Ok((Self::joined(counted, namesakes), oldest))
        })
        .await
    }

    /// Adds up tiers. These have each service with its namespace, which only namesakes keep.
    fn joined(tiers: Vec<Self>, namesakes: Arc<Namesakes>) -> Self {
        let shorten = |(service, series)| (namesakes.shortest(service), series);

        let mut all = Self::default();
        for tier in tiers {
            Series::join(&mut all.spans, tier.spans.into_iter().map(shorten));
            Series::join(&mut all.requests, tier.requests.into_iter().map(shorten));
            all.consumers.extend(tier.consumers);

            for (service, operations) in tier.operations {
                Series::join(all.operations.entry(namesakes.shortest(service)).or_default(), operations);
            }
            for (service, versions) in tier.versions {
                Series::join(all.versions.entry(namesakes.shortest(service)).or_default(), versions);
            }
        }
        Self { namesakes, ..all }
    }

    /// Adds the refusals of some steps to the series of their operations and services.
    fn add_refusals(&mut self, steps: Range<usize>, refusals: Vec<Refused>) {
        let operations = self.operations.values_mut().flat_map(BTreeMap::values_mut);
        for series in operations.chain(self.requests.values_mut()) {
            series.refusals.counted.push(steps.clone());
        }

        for Refused { service, operation, code, by_step } in refusals {
            let of_operation = self.operations.get_mut(&service).and_then(|all| all.get_mut(&operation));
            for series in of_operation.into_iter().chain(self.requests.get_mut(&service)) {
                series.refusals.add(&code, &by_step);
            }
        }
    }

    /// Sets the weights of extrapolated counts from those of the `stored` spans, which begin at a step.
    fn weigh(&mut self, stored: &Self, first_step: usize) {
        Series::weigh(&mut self.spans, &stored.spans, first_step);
        Series::weigh(&mut self.requests, &stored.requests, first_step);
        for (service, operations) in &stored.operations {
            Series::weigh(self.operations.entry(service.clone()).or_default(), operations, first_step);
        }
        for (service, versions) in &stored.versions {
            Series::weigh(self.versions.entry(service.clone()).or_default(), versions, first_step);
        }
    }
}

impl Tier<'_> {
    /// What the answer says if it does without this tier; none if it cannot.
    fn loss(&self) -> Option<&'static str> {
        let range = &self.scope.range;
        let end = self.axis.time(self.axis.len());
        let is_old = end + DAY < range.end.min(self.scope.now()).0;

        if end <= range.start.0 {
            Some(EARLIER_NOT_READ)
        } else {
            (is_old && self.wanted.is_last_resort()).then_some(ONLY_LAST_DAY)
        }
    }

    async fn count_if_possible(&self) -> Result<Option<Counts>, QueryError> {
        let Some(loss) = self.loss() else { return self.count().await.map(Some) };

        let counted = self.scope.optional(loss, unless_given_up(Box::pin(self.count()))).await;
        if matches!(counted, Some(None)) {
            self.scope.note_omission(loss, TOO_MANY_TO_SCAN.to_owned());
        }
        Ok(counted.flatten())
    }

    async fn count(&self) -> Result<Counts, QueryError> {
        // Apart, each is read from the smallest table that has it.
        let refusals = async { Ok(self.refusals_if_possible().await) };
        let (spans, mut counts, refusals) = tokio::try_join!(self.spans(), self.requests(), refusals)?;

        if let Some(refusals) = refusals {
            counts.add_refusals(self.first_step..self.first_step + self.axis.len(), refusals);
        }
        Ok(Counts { spans: spans.spans, versions: spans.versions, ..counts })
    }

    /// The spans of each service and version. Those of all services tell whether one is silent, or all spans are late.
    async fn spans(&self) -> Result<Counts, QueryError> {
        if matches!(self.wanted, Wanted::OperationsOf(..)) {
            return Ok(Counts::default());
        }

        let version = Attribute::resource("service.version");
        let mut aggregate = self.scope.aggregate_of(self.axis);
        aggregate.needs_rollups = self.axis.time(self.axis.len()) <= self.scope.range.start.0;
        let measures = Measures { errors: !self.is_evidence, ..Measures::COUNT };
        let by_version = aggregate.group(Pipeline::filter([]), &by_service_and(&version), measures);

        let first_step = self.first_step;
        let read = move |groups: &Groups| {
            let mut counts = Counts::default();
            for group in groups.of(by_version) {
                counts.spans.entry(ServiceKey::of(group)).or_default().add_from(first_step, group);
                if let Some(series) = series_of(&mut counts.versions, group, &version) {
                    series.add_from(first_step, group);
                }
            }
            counts
        };
        self.scope.read(aggregate, read).await
    }

    /// The requests, operations and consumers.
    async fn requests(&self) -> Result<Counts, QueryError> {
        let kind = Attribute::from(Intrinsic::Kind);
        let operation = Attribute::from(Intrinsic::Operation);
        let requests = Pipeline::filter(self.request_conditions());

        let of_services = if self.is_evidence { Measures::COUNT } else { series::means() };
        let of_operations = Measures { sketch: !self.is_evidence, ..of_services.clone() };

        let mut aggregate = self.scope.aggregate_of(self.axis);
        let by_kind = (!matches!(self.wanted, Wanted::OperationsOf(..)))
            .then(|| aggregate.group(requests.clone(), &with_latency_flags(&kind), of_services));
        let by_operation = (!matches!(self.wanted, Wanted::Services(_)))
            .then(|| aggregate.group(requests, &with_latency_flags(&operation), of_operations));
        aggregate.needs_rollups = by_operation.is_some();

        let first_step = self.first_step;
        let read = move |groups: &Groups| {
            let mut counts = Counts::default();
            for group in by_kind.into_iter().flat_map(|grouping| groups.of(grouping)) {
                counts
                    .requests
                    .entry(ServiceKey::of(group))
                    .or_default()
                    .add_requests_from(first_step, group);
                if *group.label(&kind) == LabelKey::Kind(Kind::Consumer) {
                    counts.consumers.insert(ServiceKey::of(group).name);
                }
            }
            for group in by_operation.into_iter().flat_map(|grouping| groups.of(grouping)) {
                if let Some(series) = series_of(&mut counts.operations, group, &operation) {
                    series.add_requests_from(first_step, group);
                }
            }
            counts
        };
        self.scope.read(aggregate, read).await
    }

    /// Status codes are only in the counts of operations, so services that are compared as a whole get none.
    async fn refusals_if_possible(&self) -> Option<Vec<Refused>> {
        if self.is_evidence || matches!(self.wanted, Wanted::Services(_)) {
            return None;
        }

        let counted = self.scope.optional(NO_REFUSALS, unless_given_up(self.refusals())).await;
        if matches!(counted, Some(None)) {
            self.scope.note_omission(NO_REFUSALS, TOO_MANY_TO_SCAN.to_owned());
        }
        counted.flatten()
    }

    async fn refusals(&self) -> Result<Vec<Refused>, QueryError> {
        let operation = Attribute::from(Intrinsic::Operation);
        let mut by = by_service_and(&operation);
        by.extend(outcome::code_attributes());

        let mut aggregate = self.scope.aggregate_of(self.axis);
        aggregate.needs_rollups = true;
        let conditions = self.request_conditions().into_iter().chain([has_outcome(Outcome::Refused)]);
        let by_code = aggregate.count(Pipeline::filter(conditions), &by);

        let first_step = self.first_step;
        let refused = move |group: Group<'_>| Refused {
            service: ServiceKey::of(group),
            operation: Name::of(group.label(&operation)),
            code: outcome::code_of(group),
            by_step: group
                .intervals
                .iter()
                .map(|(step, stats)| (first_step + *step as usize, stats.count))
                .collect(),
        };
        self.scope.read(aggregate, move |groups| groups.of(by_code).map(refused).collect()).await
    }

    fn request_conditions(&self) -> Vec<FieldExpr> {
        let service = Attribute::service();
        let of_services = match self.wanted {
            Wanted::All(only) | Wanted::Services(only) => only.map(|name| service.equals(name)),
            Wanted::OperationsOf(names, _) => {
                Some(FieldExpr::any(names.iter().map(|name| name.is_in(&service))))
            }
        };
        of_services.into_iter().chain([is_request()]).collect()
    }
}

/// None if the counts have left too much to scan.
pub(super) async fn unless_given_up<T>(
    part: impl Future<Output = Result<T, QueryError>>,
) -> Result<Option<T>, QueryError> {
    match part.await {
        Err(QueryError::GivenUp) => Ok(None),
        result => result.map(Some),
    }
}

fn by_service_and(attribute: &Attribute) -> Vec<Attribute> {
    ServiceKey::attributes().into_iter().chain([attribute.clone()]).collect()
}

fn with_latency_flags(attribute: &Attribute) -> Vec<Attribute> {
    by_service_and(attribute).into_iter().chain(latency_flags()).collect()
}

/// The series of a group's service and its value of an attribute, if it has one.
fn series_of<'a>(
    all: &'a mut SeriesByServiceAndValue,
    group: Group<'_>,
    attribute: &Attribute,
) -> Option<&'a mut Series> {
    let value = Some(group.label(attribute)).filter(|value| **value != LabelKey::Nil)?;
    Some(all.entry(ServiceKey::of(group)).or_default().entry(Name::of(value)).or_default())
}
