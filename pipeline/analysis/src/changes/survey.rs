//! Counts the services, operations and versions of a range and of the time before it, and lists their shifts.
//! Guarantee: it groups only by dimensions of rollups.

use std::collections::{BTreeMap, BTreeSet};

use vivace_api::changes::{ChangeKind, Version};
use vivace_query::{Groups, Measures, QueryError};
use vivace_traceql::LabelKey;
use vivace_traceql::ast::{Attribute, Field, FieldExpr, Intrinsic, Kind, Pipeline};

use super::presence::{arrival, silence};
use super::series::{self, Frame, Series};
use super::shifts::{SPANS_MIN, Shift, is_traffic, shifts};
use crate::Scope;
use crate::name::Name;
use crate::services::{is_request, service_of};
use crate::timeline::{Axis, DAY, millis};

/// The series of all services.
pub(super) struct Survey {
    pub(super) frame: Frame,
    pub(super) counts: Counts,
}

/// Series by service.
#[derive(Default)]
pub(super) struct Counts {
    pub(super) spans: BTreeMap<Name, Series>,
    pub(super) requests: BTreeMap<Name, Series>,
    pub(super) operations: BTreeMap<Name, BTreeMap<Name, Series>>,
    /// The services with consumer spans in the range.
    pub(super) consumers: BTreeSet<Name>,
    versions: BTreeMap<Name, BTreeMap<Name, Series>>,
}

/// A shift of a service, or of one of its operations.
#[derive(Clone, Debug)]
pub(super) struct Symptom {
    pub(super) service: Name,
    pub(super) operation: Option<Name>,
    pub(super) shift: Shift,
}

impl Symptom {
    pub(super) fn condition(&self) -> FieldExpr {
        let operation = self.operation.iter().map(|it| it.is_in(&Intrinsic::Name.into()));
        FieldExpr::all([self.service.is_in(&Attribute::service())].into_iter().chain(operation))
    }
}

impl Counts {
    async fn of(
        scope: &Scope,
        axis: Axis,
        only: Option<&str>,
        measures: Measures,
    ) -> Result<Self, QueryError> {
        let (service, name) = (Attribute::service(), Attribute::from(Intrinsic::Name));
        let (version, mut aggregate) = (Attribute::resource("service.version"), scope.aggregate());
        aggregate.grid = Some(axis.grid());
        let filter = Pipeline::filter(only.map(|it| service.equals(it)).into_iter().chain([is_request()]));
        // The other services tell whether one is silent, or all spans are late.
        let spans = aggregate.count(Pipeline::filter([]), &[service.clone(), version.clone()]);
        let requests = aggregate.group(filter.clone(), &[service.clone(), Intrinsic::Kind.into()], measures);
        let operations = aggregate.group(filter, &[service, name.clone()], series::means());
        let read = move |groups: &Groups| {
            let mut counts = Self::default();
            groups.of(spans).for_each(|it| counts.spans.entry(service_of(it)).or_default().add(it));
            groups.of(requests).for_each(|it| counts.requests.entry(service_of(it)).or_default().add(it));
            let consumers = groups
                .of(requests)
                .filter(|it| *it.label(&Intrinsic::Kind.into()) == LabelKey::Kind(Kind::Consumer));
            counts.consumers.extend(consumers.map(service_of));
            for (all, grouping, by) in
                [(&mut counts.versions, spans, version), (&mut counts.operations, operations, name)]
            {
                for group in groups.of(grouping).filter(|it| *it.label(&by) != LabelKey::Nil) {
                    all.entry(service_of(group))
                        .or_default()
                        .entry(Name::of(group.label(&by)))
                        .or_default()
                        .add(group);
                }
            }
            counts
        };
        scope.read(aggregate, read).await
    }

    fn weigh(&mut self, stored: &Self) {
        Series::weigh(&mut self.spans, &stored.spans);
        Series::weigh(&mut self.requests, &stored.requests);
        for (all, stored) in
            [(&mut self.operations, &stored.operations), (&mut self.versions, &stored.versions)]
        {
            stored
                .iter()
                .for_each(|(service, it)| Series::weigh(all.entry(service.clone()).or_default(), it));
        }
    }

    fn prepend(&mut self, earlier: Self) {
        Series::prepend(&mut self.spans, earlier.spans);
        Series::prepend(&mut self.requests, earlier.requests);
        for (all, earlier) in
            [(&mut self.operations, earlier.operations), (&mut self.versions, earlier.versions)]
        {
            earlier
                .into_iter()
                .for_each(|(service, it)| Series::prepend(all.entry(service).or_default(), it));
        }
    }
}

impl Survey {
    /// Counts all services, or only one.
    pub(super) async fn of(scope: &Scope, axis: Axis, only: Option<&str>) -> Result<Self, QueryError> {
        let before = async {
            let earlier = series::earlier(scope, axis)?;
            scope.optional(series::NOT_COMPARED, Counts::of(&earlier, axis, only, series::means())).await
        };
        let (counts, before) = tokio::join!(Counts::of(scope, axis, only, series::quantiles()), before);
        let (mut counts, mut stored) = (counts?, Counts::default());
        if scope.is_extrapolated() {
            stored = Counts::of(&scope.clone().extrapolating(false), axis, only, Measures::COUNT).await?;
        }
        let (scope, only) = (scope.clone(), only.map(str::to_owned));
        vivace_query::compute(move || {
            counts.prepend(before.unwrap_or_default());
            counts.weigh(&stored);
            let frame = Frame::new(&scope, axis, counts.spans.values());
            counts.spans.retain(|name, _| only.as_ref().is_none_or(|only| *only == name.text));
            Ok(Self { frame, counts })
        })
        .await
    }

    pub(super) fn symptoms(&self) -> Vec<Symptom> {
        self.counts.spans.iter().flat_map(|(service, spans)| self.symptoms_of(service, spans)).collect()
    }

    fn symptoms_of(&self, service: &Name, spans: &Series) -> Vec<Symptom> {
        let symptom = |operation: Option<&Name>, shift| Symptom {
            service: service.clone(),
            operation: operation.cloned(),
            shift,
        };
        let (mut found, mut named, none) = (Vec::new(), 0, Series::default());
        for (operation, series) in self.counts.operations.get(service).into_iter().flatten() {
            found.extend(shifts(series, &self.frame).into_iter().map(|it| symptom(Some(operation), it)));
            named += Some(series.count(series.active())).filter(|count| *count >= SPANS_MIN).unwrap_or(0);
        }
        let requests = self.counts.requests.get(service).unwrap_or(&none);
        // The mean of a service moves with its mix of operations. It counts only if their names contain ids.
        let has_ids = named < requests.count(requests.active()) / 2;
        for shift in shifts(requests, &self.frame) {
            let is_part = |it: &Symptom| {
                it.shift.kind == shift.kind && (it.shift.is_during(&shift) || shift.is_during(&it.shift))
            };
            let parts = found.iter().filter(|it| is_part(it)).count();
            if (parts == 0 && (has_ids || shift.kind != ChangeKind::Slower))
                || (parts > 1 && is_traffic(shift.kind))
            {
                found.retain(|it| !is_part(it));
                found.push(symptom(None, shift));
            }
        }
        let longest = requests.steps.values().map(|it| it.max() as u64).max().unwrap_or_default();
        if let Some(silence) = silence(spans, longest, &self.frame) {
            found.retain(|it| it.shift.is_over || it.shift.kind != ChangeKind::LessTraffic);
            for Symptom { shift, .. } in found.iter_mut().filter(|it| !it.shift.is_over) {
                (shift.is_over, shift.time.end) = (true, silence.time.start.max(shift.time.start));
            }
            found.push(symptom(None, silence));
        }
        found.retain(|it| it.shift.time.start >= self.frame.range.start.saturating_sub(DAY));
        found
    }

    /// The versions of a service in the range, the newest last.
    pub(super) fn versions(&self, service: &Name) -> Vec<Version> {
        let time = |step| millis(self.frame.axis.time(step));
        let all = self.counts.versions.get(service).into_iter().flatten();
        let version = |(name, series): (&Name, &Series)| Version {
            name: name.text.clone(),
            since_ms: self.counts.spans.get(service).and_then(|all| arrival(series, all)).map(time),
            last_seen_ms: time(series.active().end),
        };
        let mut versions: Vec<_> = all.filter(|(_, it)| it.total.count > 0).map(version).collect();
        versions.sort_by_key(|it| (it.since_ms, it.last_seen_ms));
        versions
    }
}
