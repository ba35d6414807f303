//! Makes the answer: a change for each source and each harmless version, and a row for each service.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use vivace_api::changes::{Change, ChangeKind, Overview, Service, Version};
use vivace_model::time_units::{MILLISECOND, MINUTE};
use vivace_traceql::ast::{Attribute, Field, FieldExpr, Intrinsic, Pipeline};

use super::calls::Calls;
use super::incident::Incident;
use super::question::question;
use super::series::{Series, rounded};
use super::shifts::BASELINE_STEPS_MIN;
use super::sources::sources;
use super::survey::{Survey, Symptom};
use super::wording;
use crate::Scope;
use crate::name::{Name, UniqueNames};
use crate::services::is_request;
use crate::timeline::millis;

const SERVICES_MAX: usize = 2000;
const CHANGES_MAX: usize = 100;
/// What an answer says if it has left out the least important changes.
pub(super) const NOT_ALL_LISTED: &str = "only the most important changes are listed";
/// A question names at most so many calling operations.
const CALLERS_MAX: usize = 5;
/// A version may take so long to reach enough requests.
const ROLLOUT: u64 = 5 * MINUTE;

/// All that the answer is made of.
pub(super) struct Report<'a> {
    pub(super) scope: &'a Scope,
    /// The survey whose steps the curves have.
    pub(super) shown: &'a Survey,
    /// The survey in which the symptoms were found.
    pub(super) searched: &'a Survey,
    /// The worst first. Other things name them by their position.
    pub(super) symptoms: &'a [Symptom],
    pub(super) calls: &'a Calls,
}

impl Report<'_> {
    /// `last_seen` has the services of the day before.
    pub(super) fn overview(&self, mut last_seen: BTreeMap<Name, u64>) -> Overview {
        for survey in [self.shown, self.searched] {
            for (service, spans) in &survey.counts.spans {
                last_seen.insert(service.clone(), survey.frame.axis.time(spans.active().end));
            }
        }

        let mut changes = self.changes();
        if last_seen.len() > SERVICES_MAX {
            self.scope.note_truncated();
        }
        if changes.len() > CHANGES_MAX {
            self.scope.note_omission(NOT_ALL_LISTED, format!("there are more than {CHANGES_MAX}"));
        }
        changes.truncate(CHANGES_MAX);

        let frame = &self.searched.frame;
        let has_baseline =
            frame.active.len() > BASELINE_STEPS_MIN && frame.axis.nanos(&frame.active) > MINUTE;
        Overview {
            timeline: self.shown.frame.axis.timeline(),
            services: self.services(last_seen, &changes),
            changes,
            compared_since_ms: has_baseline.then(|| millis(frame.axis.time(frame.active.start))),
            message: None,
        }
    }

    /// A change for each source, the worst first, and then for each harmless version, the newest first.
    fn changes(&self) -> Vec<Change> {
        let sources = sources(self.symptoms, self.calls);
        let mut changes = Vec::new();
        for (position, &source) in sources.iter().enumerate() {
            if source == position {
                changes.push(self.change(source, &self.effects_of(source, &sources)));
            }
        }

        let mut deploys = Vec::new();
        for service in self.searched.counts.spans.keys() {
            // Only the newest version can be a change. The service's row has them all.
            let Some(newest) = self.searched.versions(service).pop() else { continue };
            let is_blamed = changes.iter().any(|change| {
                change.service == service.text && change.version.as_ref() == Some(&newest.name)
            });
            if !is_blamed {
                deploys.extend(self.deploy(service, newest));
            }
        }
        deploys.sort_by_key(|deploy| Reverse(deploy.since_ms));

        changes.append(&mut deploys);
        changes
    }

    /// The other symptoms that have this source.
    fn effects_of(&self, source: usize, sources: &[usize]) -> Vec<&Symptom> {
        let effects = (0..sources.len()).filter(|effect| sources[*effect] == source && *effect != source);
        effects.map(|effect| &self.symptoms[effect]).collect()
    }

    /// The change for the symptom at this position.
    fn change(&self, position: usize, effects: &[&Symptom]) -> Change {
        let source = &self.symptoms[position];
        let Symptom { service, operation, shift } = source;
        let version = self.version_behind(source);
        let affected: BTreeSet<_> =
            effects.iter().map(|effect| &effect.service).filter(|affected| *affected != service).collect();
        let curve = match shift.kind {
            ChangeKind::Queue => self.curve_of_waits(&shift.waits),
            kind => self.curve(service, operation.as_ref(), kind),
        };

        let incident =
            Incident::new(source, effects, version.as_deref(), self.healthy_callers_if_silent(position));
        let summary = wording::summary(source);
        let detail = wording::detail(&incident);
        Change {
            kind: shift.kind,
            trouble: !shift.is_over && shift.kind != ChangeKind::MoreTraffic,
            service: service.text.clone(),
            operation: operation.as_ref().map(|name| name.text.clone()),
            summary: summary.text(),
            summary_parts: summary.into_parts(),
            figure: wording::figure(shift),
            detail: detail.text(),
            detail_parts: detail.into_parts(),
            since_ms: millis(shift.time.start),
            until_ms: shift.is_over.then_some(millis(shift.time.end)),
            version,
            affected: affected.into_iter().map(|name| name.text.clone()).collect(),
            curve,
            query: self.filter([source.condition(), is_request()]).to_string(),
            explain: question(&self.requests_to_explain(position), &shift.window, &shift.baseline),
        }
    }

    /// The newest version of the service that arrived about when the symptom began.
    fn version_behind(&self, symptom: &Symptom) -> Option<String> {
        let start = symptom.shift.time.start;
        let step = self.searched.frame.axis.step;
        let earliest_ms = millis(start.saturating_sub(ROLLOUT.max(step)));
        let latest_ms = millis(start.saturating_add(step.max(MINUTE)));

        let arrived_then =
            |version: &Version| version.since_ms.is_some_and(|ms| (earliest_ms..=latest_ms).contains(&ms));
        let version = self.searched.versions(&symptom.service).into_iter().rfind(arrived_then)?;
        Some(version.name)
    }

    /// If the symptom is a silence: the services that called the silent one, and have no symptom themselves.
    fn healthy_callers_if_silent(&self, position: usize) -> BTreeSet<&str> {
        if self.symptoms[position].shift.kind != ChangeKind::Silent {
            return BTreeSet::new();
        }

        let callers = self.calls.callers_of(position).map(|caller| caller.service.as_str());
        callers.filter(|caller| self.symptoms.iter().all(|symptom| symptom.service.text != *caller)).collect()
    }

    /// The change for a version that arrived in the range.
    fn deploy(&self, service: &Name, version: Version) -> Option<Change> {
        let frame = &self.searched.frame;
        let since_ms = version.since_ms.filter(|ms| *ms >= frame.axis.timeline().start_ms)?;
        let start = since_ms * MILLISECOND;

        // A harmless version must not get the blame for what changed later.
        let symptoms = self.symptoms.iter().filter(|symptom| symptom.service == *service);
        let next_symptom =
            symptoms.map(|symptom| symptom.shift.time.start).filter(|time| *time > start).min();
        let window = start..next_symptom.unwrap_or(frame.range.end);

        let baseline_nanos = (window.end - window.start).max(ROLLOUT);
        let first_data = frame.axis.time(frame.active.start);
        let baseline = start.saturating_sub(baseline_nanos).max(first_data)..start;

        let of_service = service.is_in(&Attribute::service());
        let summary = wording::summary_of_deploy(&service.text, &version.name);
        Some(Change {
            kind: ChangeKind::Version,
            service: service.text.clone(),
            summary: summary.text(),
            summary_parts: summary.into_parts(),
            figure: version.name.clone(),
            since_ms,
            version: Some(version.name),
            curve: self.curve(service, None, ChangeKind::Slower),
            query: self.filter([of_service.clone(), is_request()]).to_string(),
            explain: question(&self.filter([of_service]), &window, &baseline),
            ..Change::default()
        })
    }

    /// The requests that explain a symptom. Retries, unanswered calls and waits in a queue show only in the callers.
    fn requests_to_explain(&self, position: usize) -> Pipeline {
        let symptom = &self.symptoms[position];
        let needs_callers =
            symptom.shift.kind != ChangeKind::Slower || self.calls.consumers.contains(&position);

        let mut alternatives = Vec::new();
        if needs_callers {
            for caller in self.calls.callers_of(position).take(CALLERS_MAX) {
                let of_service = Attribute::service().equals(caller.service.as_str());
                let of_operation = Intrinsic::Name.equals(caller.operation.as_str());
                alternatives.push(FieldExpr::all([of_service, of_operation]));
            }
        }
        alternatives.push(symptom.condition());
        self.filter([FieldExpr::any(alternatives)])
    }

    /// The spans of the scope's environment that meet all conditions.
    fn filter(&self, conditions: impl IntoIterator<Item = FieldExpr>) -> Pipeline {
        self.scope.narrow(Pipeline::filter(conditions))
    }

    /// For each step, what this kind of change is about: the mean duration, the share of errors, or the rate.
    fn curve(&self, service: &Name, operation: Option<&Name>, kind: ChangeKind) -> Vec<Option<f64>> {
        let Survey { frame, counts, .. } = self.shown;
        let series = match operation.zip(counts.operations.get(service)) {
            Some((name, operations)) => operations.get(name),
            // The operations of the service may be too many for these steps.
            None => counts.requests.get(service),
        };

        let value = |step: usize| {
            let series = series?;
            let stats = series.drawable(step, frame);
            match kind {
                ChangeKind::Slower => stats.map(|stats| (stats.sum / stats.count as f64).round()),
                ChangeKind::Errors => stats.map(|stats| rounded(stats.errors as f64 / stats.count as f64)),
                _ => series.rate(step, frame).map(rounded),
            }
        };
        frame.axis.shown().map(value).collect()
    }

    /// The sample may lack a step, which then has the wait of the one before.
    fn curve_of_waits(&self, waits: &BTreeMap<u64, u64>) -> Vec<Option<f64>> {
        let axis = self.shown.frame.axis;
        let latest_wait = |step: usize| {
            let (_, nanos) = waits.range(..axis.time(step + 1)).next_back()?;
            Some(*nanos as f64)
        };
        axis.shown().map(latest_wait).collect()
    }

    /// The sources of trouble, then the services with other symptoms, then the rest by their requests.
    fn services(&self, last_seen: BTreeMap<Name, u64>, changes: &[Change]) -> Vec<Service> {
        let mut ranked: Vec<_> = last_seen.into_iter().collect();
        ranked.sort_by_cached_key(|(name, _)| {
            let as_source = changes.iter().position(|change| change.trouble && change.service == name.text);
            let as_affected =
                self.symptoms.iter().position(|symptom| !symptom.shift.is_over && symptom.service == *name);
            let requests = self.shown.counts.requests.get(name).map_or(0, |series| series.total.count);
            (as_source.unwrap_or(usize::MAX), as_affected.unwrap_or(usize::MAX), Reverse(requests))
        });
        ranked.truncate(SERVICES_MAX);

        let mut names = UniqueNames::default();
        ranked.iter().map(|(name, last_seen)| self.service(name, *last_seen, &mut names)).collect()
    }

    fn service(&self, name: &Name, last_seen: u64, names: &mut UniqueNames) -> Service {
        let Survey { frame, counts, .. } = self.shown;

        let mut trends = Vec::new();
        for (position, symptom) in self.symptoms.iter().enumerate() {
            if symptom.service == *name && !symptom.shift.is_over {
                trends.push(symptom.shift.trend(&self.requests_to_explain(position)));
            }
        }
        // Of each kind, the operation that changed most stays.
        trends.dedup_by_key(|trend| trend.kind);

        let is_silent = trends.iter().any(|trend| trend.kind == ChangeKind::Silent);
        let has_no_spans = counts.spans.get(name).is_none_or(|spans| spans.total.count == 0);

        let requests = self.filter([name.is_in(&Attribute::service()), is_request()]);
        let mut numbers = counts.requests.get(name).unwrap_or(&Series::default()).numbers(frame, &requests);
        // The finer steps know better when young data began.
        numbers.rate = self.searched.frame.mean_rate(numbers.requests);

        Service {
            name: names.give(&name.text, "service"),
            numbers,
            trends,
            last_seen_ms: (is_silent || has_no_spans).then_some(millis(last_seen)),
            versions: self.searched.versions(name),
        }
    }
}
