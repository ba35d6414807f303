//! Makes the answer: a change for each source and each harmless version, and a row for each service.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use vivace_api::changes::{Change, ChangeKind, Overview, Service, Version};
use vivace_traceql::ast::{Attribute, Field, FieldExpr, Intrinsic, Pipeline};
use vivace_traceql::rollup::MINUTE;

use super::calls::Calls;
use super::series::{Series, rounded};
use super::shifts::BASELINE_STEPS_MIN;
use super::sources::sources;
use super::survey::{Survey, Symptom};
use super::wording::{consequences, list, question};
use crate::Scope;
use crate::name::{Name, UniqueNames};
use crate::services::is_request;
use crate::timeline::millis;

const SERVICES_MAX: usize = 2000;
const CHANGES_MAX: usize = 100;
/// A question names at most so many calling operations.
const CALLERS_MAX: usize = 5;
/// A version may take so long to reach enough requests.
const ROLLOUT: u64 = 5 * MINUTE;

/// All that the answer is made of.
pub(super) struct Report<'a> {
    pub(super) scope: &'a Scope,
    /// The survey for curves, and the one in which the symptoms were found.
    pub(super) shown: &'a Survey,
    pub(super) searched: &'a Survey,
    pub(super) symptoms: &'a [Symptom],
    pub(super) calls: &'a Calls,
}

impl Report<'_> {
    /// `last_seen` has the services of the day before.
    pub(super) fn overview(&self, mut last_seen: BTreeMap<Name, u64>) -> Overview {
        let (mut changes, frame) = (self.changes(), &self.searched.frame);
        for Survey { frame, counts } in [self.shown, self.searched] {
            last_seen.extend(
                counts.spans.iter().map(|(name, it)| (name.clone(), frame.axis.time(it.active().end))),
            );
        }
        let mut all = Vec::from_iter(last_seen);
        if all.len() > SERVICES_MAX || changes.len() > CHANGES_MAX {
            self.scope.note_truncated();
        }
        changes.truncate(CHANGES_MAX);
        all.sort_by_cached_key(|(name, _)| {
            let source = changes.iter().position(|it| it.trouble && it.service == name.text);
            let affected = self.symptoms.iter().position(|it| !it.shift.is_over && it.service == *name);
            let requests = self.shown.counts.requests.get(name).map_or(0, |it| it.total.count);
            (source.unwrap_or(usize::MAX), affected.unwrap_or(usize::MAX), Reverse(requests))
        });
        let mut names = UniqueNames::default();
        let services =
            all.iter().take(SERVICES_MAX).map(|(name, seen)| self.service(name, *seen, &mut names));
        let has_baseline =
            frame.active.len() > BASELINE_STEPS_MIN && frame.axis.nanos(&frame.active) > MINUTE;
        Overview {
            timeline: self.shown.frame.axis.timeline(),
            services: services.collect(),
            changes,
            compared_since_ms: has_baseline.then(|| millis(frame.axis.time(frame.active.start))),
            message: None,
        }
    }

    fn changes(&self) -> Vec<Change> {
        let (sources, all) = (sources(self.symptoms, self.calls), 0..self.symptoms.len());
        let mut changes = Vec::new();
        for source in all.clone().filter(|it| sources[*it] == *it) {
            let effects = all.clone().filter(|it| sources[*it] == source && *it != source);
            changes.push(self.change(source, &effects.map(|it| &self.symptoms[it]).collect::<Vec<_>>()));
        }
        let mut deploys = Vec::new();
        for service in self.searched.counts.spans.keys() {
            // The service's row has all its versions.
            let newest = self.searched.versions(service).pop().filter(|version| {
                !changes
                    .iter()
                    .any(|it| it.service == service.text && it.version.as_ref() == Some(&version.name))
            });
            deploys.extend(newest.and_then(|version| self.deploy(service, version)));
        }
        deploys.sort_by_key(|it| Reverse(it.since_ms));
        [changes, deploys].concat()
    }

    fn change(&self, index: usize, effects: &[&Symptom]) -> Change {
        let source @ Symptom { service, operation, shift } = &self.symptoms[index];
        let (start, step) = (shift.time.start, self.searched.frame.axis.step);
        let near =
            millis(start.saturating_sub(ROLLOUT.max(step)))..=millis(start.saturating_add(step.max(MINUTE)));
        let versions = self.searched.versions(service).into_iter();
        let version =
            versions.rev().find(|it| it.since_ms.is_some_and(|it| near.contains(&it))).map(|it| it.name);
        let mut sentences = Vec::from_iter(version.iter().map(|it| format!("It began with version {it}.")));
        sentences.push(shift.comparison());
        sentences.extend(consequences(source, effects));
        if shift.kind == ChangeKind::Silent {
            let callers = self.calls.callers.get(&index).into_iter().flatten().map(|(it, _)| it.as_str());
            let steady = callers.filter(|name| self.symptoms.iter().all(|it| it.service.text != *name));
            sentences.extend(list(steady).map(|it| format!("It was called by {it}.")));
        }
        let affected: BTreeSet<_> =
            effects.iter().map(|it| &it.service).filter(|it| *it != service).collect();
        Change {
            kind: shift.kind,
            trouble: !shift.is_over && shift.kind != ChangeKind::MoreTraffic,
            service: service.text.clone(),
            operation: operation.as_ref().map(|it| it.text.clone()),
            summary: format!("{} {}", source.subject(), shift.predicate()),
            figure: shift.figure(),
            detail: sentences.join(" "),
            since_ms: millis(start),
            until_ms: shift.is_over.then_some(millis(shift.time.end)),
            version,
            affected: affected.into_iter().map(|it| it.text.clone()).collect(),
            curve: match shift.kind {
                ChangeKind::Queue => self.waits(&shift.waits),
                kind => self.curve(service, operation.as_ref(), kind),
            },
            query: self.filter([source.condition(), is_request()]).to_string(),
            explain: question(&self.explained(index), &shift.window, &shift.baseline),
        }
    }

    /// The change for a version that arrived in the range.
    fn deploy(&self, service: &Name, version: Version) -> Option<Change> {
        let frame = &self.searched.frame;
        let since_ms = version.since_ms.filter(|it| *it >= frame.axis.timeline().start_ms)?;
        // A harmless version must not get the blame for what changed later.
        let start = since_ms * 1_000_000;
        let later = self.symptoms.iter().filter(|it| it.service == *service).map(|it| it.shift.time.start);
        let window = start..later.filter(|time| *time > start).min().unwrap_or(frame.range.end);
        let earlier = window.start.saturating_sub((window.end - window.start).max(ROLLOUT));
        let baseline = earlier.max(frame.axis.time(frame.active.start))..window.start;
        let own = service.is_in(&Attribute::service());
        Some(Change {
            kind: ChangeKind::Version,
            service: service.text.clone(),
            summary: format!("{} runs version {}", service.text, version.name),
            figure: version.name.clone(),
            since_ms,
            version: Some(version.name),
            curve: self.curve(service, None, ChangeKind::Slower),
            query: self.filter([own.clone(), is_request()]).to_string(),
            explain: question(&self.filter([own]), &window, &baseline),
            ..Change::default()
        })
    }

    /// The requests that explain a symptom. Retries, unanswered calls and waits in a queue show only in the callers.
    fn explained(&self, index: usize) -> Pipeline {
        let symptom = &self.symptoms[index];
        let needs_callers = symptom.shift.kind != ChangeKind::Slower || self.calls.consumers.contains(&index);
        let callers = self.calls.callers.get(&index).filter(|_| needs_callers).into_iter().flatten();
        let callers = callers.take(CALLERS_MAX).map(|(service, name)| {
            FieldExpr::all([Attribute::service().equals(&**service), Intrinsic::Name.equals(&**name)])
        });
        self.filter([FieldExpr::any(callers.chain([symptom.condition()]))])
    }

    fn filter(&self, conditions: impl IntoIterator<Item = FieldExpr>) -> Pipeline {
        self.scope.narrow(Pipeline::filter(conditions))
    }

    fn curve(&self, service: &Name, operation: Option<&Name>, kind: ChangeKind) -> Vec<Option<f64>> {
        let Survey { frame, counts } = self.shown;
        let series = match operation {
            Some(name) => counts.operations.get(service).and_then(|all| all.get(name)),
            None => counts.requests.get(service),
        };
        let value = |step| {
            let stats = series?.steps.get(&step).filter(|it| it.count > 0);
            match kind {
                ChangeKind::Slower => stats.map(|it| (it.sum / it.count as f64).round()),
                ChangeKind::Errors => stats.map(|it| rounded(it.errors as f64 / it.count as f64)),
                _ => series?.rate(step, frame).map(rounded),
            }
        };
        frame.axis.shown().map(value).collect()
    }

    /// The sample may lack a step, which then has the wait of the one before.
    fn waits(&self, waits: &BTreeMap<u64, u64>) -> Vec<Option<f64>> {
        let axis = self.shown.frame.axis;
        axis.shown().map(|step| Some(*waits.range(..axis.time(step + 1)).next_back()?.1 as f64)).collect()
    }

    fn service(&self, name: &Name, last_seen: u64, names: &mut UniqueNames) -> Service {
        let Survey { frame, counts } = self.shown;
        let own = self.symptoms.iter().enumerate().filter(|(_, it)| it.service == *name && !it.shift.is_over);
        let mut trends: Vec<_> = own.map(|(index, it)| it.shift.trend(&self.explained(index))).collect();
        trends.dedup_by_key(|it| it.kind);
        let is_gone = trends.iter().any(|it| it.kind == ChangeKind::Silent)
            || counts.spans.get(name).is_none_or(|it| it.total.count == 0);
        let requests = self.filter([name.is_in(&Attribute::service()), is_request()]);
        let mut numbers = counts.requests.get(name).unwrap_or(&Series::default()).numbers(frame, &requests);
        numbers.rate = self.searched.frame.mean_rate(numbers.requests);
        Service {
            name: names.give(&name.text, "service"),
            numbers,
            trends,
            last_seen_ms: is_gone.then_some(millis(last_seen)),
            versions: self.searched.versions(name),
        }
    }
}
