//! Makes a change of each source, and of each harmless version.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Range;

use vivace_api::changes::{Change, ChangeKind, ExplainParameters, Trend, Worsening};
use vivace_model::IndirectSort;
use vivace_model::time_units::MINUTE;
use vivace_traceql::ast::{FieldExpr, Pipeline};

use super::culprits::Culprit;
use super::findings::{Findings, NOT_ALL_LISTED};
use super::incident::Incident;
use super::incident_id::{hashes, incident_id};
use super::question::question;
use super::series::{Series, rounded};
use super::shifts::{Shape, State, WINDOW_MAX};
use super::sources::sources;
use super::survey::{ROLLOUT, Release, Symptom};
use super::wording;
use crate::Scope;
use crate::name::Name;
use crate::namesakes::ServiceKey;
use crate::roles::is_request;
use crate::timeline::{Axis, millis};

const CHANGES_MAX: usize = 100;
/// A question names at most so many calling operations, and so many others of the same service.
const CALLERS_MAX: usize = 5;
const SIBLINGS_MAX: usize = 5;

/// All that changes are made of.
pub(super) struct Report<'a> {
    pub(super) scope: &'a Scope,
    pub(super) findings: &'a Findings,
    /// The steps of curves.
    pub(super) axis: Axis,
}

impl Report<'_> {
    /// A change for each source: the open ones, the urgent and worst first, and then the others, the last first.
    /// Then one for each harmless version, the newest first.
    pub(super) fn changes(&self) -> Vec<Change> {
        let Findings { survey, symptoms, calls } = self.findings;
        let sources = sources(symptoms, calls);

        let mut positions: Vec<_> =
            (0..sources.len()).filter(|position| sources[*position] == *position).collect();
        // Errors that requests survive are news only of a dependency or a callee.
        positions.retain(|source| {
            symptoms[*source].shift.shape != Shape::Survived || calls.culprit_of(*source).is_some()
        });
        positions.indirect_sort_by_key(|position| {
            let shift = &symptoms[*position].shift;
            (!shift.is_open()).then_some(Reverse(shift.time.end))
        });
        let mut changes: Vec<_> =
            positions.into_iter().map(|source| self.change(source, &effects_of(source, &sources))).collect();
        changes.indirect_sort_by_key(|change| !(change.trouble && change.urgent));

        let mut deploys = Vec::new();
        for service in survey.counts.spans.keys() {
            // Only the newest version can be a change. The service's row has them all.
            let Some(newest) = survey.releases(service).pop() else { continue };
            let is_blamed = changes.iter().any(|change| {
                change.service == service.name.text
                    && change.namespace == service.namespace_text()
                    && change.version.as_ref() == Some(&newest.name.text)
            });
            if !is_blamed {
                deploys.extend(self.deploy(service, &newest));
            }
        }
        deploys.indirect_sort_by_key(|deploy| Reverse(deploy.since_ms));
        changes.append(&mut deploys);

        if changes.len() > CHANGES_MAX {
            changes.truncate(CHANGES_MAX);
            self.scope.note_omission(NOT_ALL_LISTED, format!("there are more than {CHANGES_MAX}"));
        }
        changes
    }

    /// The open symptoms of the services with a name. Of each kind, that of the operation that changed most stays.
    pub(super) fn trends_of(&self, service: &Name) -> Vec<Trend> {
        let mut trends = Vec::new();
        for (position, Symptom { service: own, shift, .. }) in self.findings.symptoms.iter().enumerate() {
            if own.name == *service && shift.is_open() && !matches!(shift.shape, Shape::Gap | Shape::Survived)
            {
                let trend = shift.trend_with(self.question_about(position, &[]));
                trends.push(wording::in_namespace(trend, own.namespace_text()));
            }
        }

        let mut seen = BTreeSet::new();
        trends.retain(|trend| seen.insert((trend.kind, trend.namespace.clone())));
        trends
    }

    /// The change for the symptom at this position, which is the source of those at the `others`.
    fn change(&self, position: usize, others: &[usize]) -> Change {
        let effects: &Vec<_> = &others.iter().map(|other| &self.findings.symptoms[*other]).collect();
        let source = &self.findings.symptoms[position];
        let shift = &source.shift;
        let culprit = self.findings.calls.culprit_of(position);
        let (service, operation) = self.subject_of(position);
        let service = &service;

        let changed = effects.iter().copied().chain((shift.shape != Shape::Gap).then_some(source));
        let elsewhere = changed.filter(|symptom| symptom.service != *service);
        let namesakes = elsewhere.clone().filter(|symptom| symptom.service.namespace.is_some());
        let affected_namesakes: BTreeSet<_> = namesakes.map(|symptom| symptom.service.text.clone()).collect();
        let affected: BTreeSet<_> = elsewhere.map(|symptom| symptom.service.name.text.as_str()).collect();

        let survey = &self.findings.survey;
        let version = survey.release_behind(service, shift).map(Release::text);
        let mut incident =
            Incident::new(source, effects, version, culprit, self.healthy_callers_if_silent(position));
        let worsening_version = shift
            .escalation
            .as_ref()
            .and_then(|time| survey.release_near(service, time.end))
            .map(Release::text);
        incident.worsening_version = worsening_version.filter(|later| Some(*later) != version);
        incident.affected_services.remove(service.text.as_str());
        incident.affected_requests += self.requests_of_fellow_victims(position, others);
        incident.is_unmissed = self.findings.calls.unmissed.contains(&position)
            && effects.iter().all(|effect| effect.shift.kind.is_absence());
        let summary = wording::summary(&incident);
        let detail = wording::detail(&incident);

        let dependency = culprit.and_then(Culprit::dependency);
        let is_incident = shift.kind != ChangeKind::MoreTraffic;
        Change {
            id: is_incident.then(|| incident_id(shift.time.start, service, shift.kind, operation)),
            parts: others.iter().chain([&position]).flat_map(|part| self.hashes_of(*part)).collect(),
            state: is_incident.then_some(shift.state),
            kind: shift.kind,
            trouble: is_incident && shift.is_open(),
            urgent: is_incident && incident.is_urgent && !incident.is_unmissed,
            service: service.name.text.clone(),
            namespace: service.namespace_text(),
            operation: operation.map(str::to_owned),
            dependency: dependency.map(|(name, _)| name.to_owned()),
            dependency_system: dependency.and_then(|(_, system)| system).map(str::to_owned),
            summary: summary.text(),
            summary_parts: summary.into_parts(),
            figure: wording::figure(shift),
            detail: detail.text(),
            detail_parts: detail.into_parts(),
            impact: wording::impact(&incident),
            affected_requests: is_incident.then_some(incident.affected_requests.round() as u64),
            since_ms: millis(shift.time.start),
            until_ms: (shift.state == State::Ended).then_some(millis(shift.time.end)),
            norm_since_ms: (shift.state == State::Norm).then_some(millis(shift.time.end)),
            worsening: shift.surge.map(|surge| Worsening {
                id: incident_id(surge.start, service, shift.kind, operation),
                since_ms: millis(surge.start),
            }),
            version: version.or(worsening_version).map(str::to_owned),
            affected: affected.into_iter().map(str::to_owned).collect(),
            affected_namesakes: affected_namesakes.into_iter().collect(),
            curve: self.curve_of(source),
            query: self.requests_among(source.condition()).to_string(),
            explain: self.question_about(position, effects),
        }
    }

    /// The parameters that explain a symptom.
    fn question_about(&self, position: usize, effects: &[&Symptom]) -> ExplainParameters {
        let source = &self.findings.symptoms[position];
        let mut parameters = question(
            source.shift.kind,
            &self.requests_to_explain(position, effects),
            &self.window_to_explain(position),
            baseline_to_explain(source, effects),
        );

        let (service, _) = self.subject_of(position);
        if self.findings.survey.has_unrelated_release(&service, &source.shift) {
            parameters.insert("unrelatedRelease".to_owned(), service.name.text.clone());
        }
        parameters
    }

    /// The service and the operation of a symptom's incident. Calls that fail at a service count for it, although it
    /// has no error to show.
    fn subject_of(&self, position: usize) -> (ServiceKey, Option<&str>) {
        let symptom = &self.findings.symptoms[position];
        let namesakes = &self.findings.survey.counts.namesakes;
        match self.findings.calls.culprit_of(position).and_then(Culprit::service) {
            _ if symptom.shift.shape == Shape::Gap => (namesakes.with_text(""), None),
            Some(callee) => (namesakes.with_text(callee), None),
            None => (symptom.service.clone(), symptom.operation.as_ref().map(|name| name.text.as_str())),
        }
    }

    /// How the id of a symptom would end, with its culprit and without.
    fn hashes_of(&self, position: usize) -> [String; 2] {
        let Symptom { service, operation, shift, .. } = &self.findings.symptoms[position];
        let (blamed, blamed_operation) = self.subject_of(position);
        let operation = operation.as_ref().map(|name| name.text.as_str());
        [hashes(&blamed, shift.kind, blamed_operation), hashes(service, shift.kind, operation)]
    }

    /// The window of a symptom, without the times in which something else would get the blame.
    fn window_to_explain(&self, position: usize) -> Range<u64> {
        let Findings { symptoms, calls, .. } = self.findings;
        let shift = &symptoms[position].shift;
        let Range { start, end } = shift.window;

        // A callee that has recovered does not explain what goes on.
        let callees = symptoms.iter().enumerate().filter(|(callee, _)| calls.waits_for(position, *callee));
        let recoveries = callees.map(|(_, callee)| callee.shift.time.end);
        if let Some(recovery) =
            recoveries.filter(|time| shift.is_open() && *time > start && time + ROLLOUT <= end).max()
        {
            return recovery..end;
        }
        if let Some(escalation) = shift.escalation.as_ref().filter(|time| time.end + MINUTE <= end) {
            return start.max(escalation.end)..end;
        }

        // Nor does what has happened to the callers of a service since it went.
        if shift.kind.is_absence() && shift.shape == Shape::Step {
            let first = (shift.time.start + shift.first_step_nanos).min(start);
            return first..end.min(first + WINDOW_MAX);
        }
        start..end
    }

    /// The affected requests of the other services that call the culprit of a source themselves.
    fn requests_of_fellow_victims(&self, position: usize, others: &[usize]) -> f64 {
        let Findings { symptoms, calls, .. } = self.findings;
        let target = |symptom: usize| calls.culprit_of(symptom).map(|culprit| &culprit.target);

        let source = &symptoms[position];
        let is_fellow = |other: &&usize| {
            let symptom = &symptoms[**other];
            let only_waits = others.iter().chain([&position]).any(|callee| calls.is_above(**other, *callee));
            let is_alike = symptom.service != source.service && symptom.shift.kind == source.shift.kind;
            is_alike && !only_waits && target(position).is_some() && target(**other) == target(position)
        };
        others.iter().filter(is_fellow).map(|other| symptoms[*other].shift.affected).sum()
    }

    /// If the symptom is a silence: the services that called the silent one, and have no symptom themselves.
    fn healthy_callers_if_silent(&self, position: usize) -> BTreeSet<&str> {
        let Findings { symptoms, calls, .. } = self.findings;
        let silence = &symptoms[position].shift;
        if silence.kind != ChangeKind::Silent || silence.shape == Shape::Gap {
            return BTreeSet::new();
        }

        let has_symptom = |caller: &str| {
            symptoms
                .iter()
                .any(|symptom| symptom.service.text == caller && symptom.shift.coincides_with(silence))
        };
        calls
            .callers_of(position)
            .map(|caller| caller.service.as_str())
            .filter(|caller| !has_symptom(caller))
            .collect()
    }

    /// The change for a version that arrived in the range.
    fn deploy(&self, service: &ServiceKey, release: &Release<'_>) -> Option<Change> {
        let frame = &self.findings.survey.frame;
        let start = frame.steps.time(release.arrival.filter(|step| frame.shown().contains(step))?);

        // A harmless version must not get the blame for what changed later.
        let symptoms = self.findings.symptoms.iter().filter(|symptom| symptom.service == *service);
        let next_symptom =
            symptoms.map(|symptom| symptom.shift.time.start).filter(|time| *time > start).min();
        let window = start..next_symptom.unwrap_or(frame.steps.end());

        let baseline_nanos = (window.end - window.start).max(ROLLOUT);
        let first_data = frame.steps.time(frame.active.start);
        let baseline = start.saturating_sub(baseline_nanos).max(first_data)..start;

        let of_service = service.condition();
        let version = &release.name.text;
        let summary = wording::summary_of_deploy(&service.text, version, release.is_rollback());
        Some(Change {
            kind: ChangeKind::Version,
            service: service.name.text.clone(),
            namespace: service.namespace_text(),
            summary: summary.text(),
            summary_parts: summary.into_parts(),
            figure: version.clone(),
            since_ms: millis(start),
            version: Some(version.clone()),
            curve: self.curve(self.findings.survey.counts.requests.get(service), ChangeKind::Slower),
            query: self.requests_among(of_service.clone()).to_string(),
            explain: question(ChangeKind::Version, &self.filter([of_service]), &window, &baseline),
            ..Change::default()
        })
    }

    /// The requests that explain a symptom. Retries, unanswered calls and waits in a queue show only in the callers.
    /// What operations of a service have in common shows only if the `effects` among them are explained, too.
    fn requests_to_explain(&self, position: usize, effects: &[&Symptom]) -> Pipeline {
        let Findings { symptoms, calls, .. } = self.findings;
        let symptom = &symptoms[position];
        let needs_callers = symptom.shift.kind != ChangeKind::Slower || calls.consumers.contains(&position);

        let mut alternatives = Vec::new();
        if needs_callers {
            let callers = calls.callers_of(position).take(CALLERS_MAX);
            alternatives
                .extend(callers.map(|caller| caller.condition(&self.findings.survey.counts.namesakes)));
        }

        // A whole service also has polls and pings.
        let has_requests = self.findings.survey.counts.requests.contains_key(&symptom.service);
        let are_requests =
            (symptom.operation.is_none() && has_requests && !alternatives.is_empty()).then(is_request);
        alternatives.push(FieldExpr::all([symptom.condition()].into_iter().chain(are_requests)));

        let is_sibling = |effect: &&&Symptom| {
            let is_alike = effect.service == symptom.service && effect.shift.kind == symptom.shift.kind;
            is_alike && effect.operation.is_some() && symptom.operation.is_some()
        };
        alternatives
            .extend(effects.iter().filter(is_sibling).take(SIBLINGS_MAX).map(|effect| effect.condition()));
        self.filter([FieldExpr::any(alternatives)])
    }

    /// The spans of the scope's environment that meet all conditions.
    pub(super) fn filter(&self, conditions: impl IntoIterator<Item = FieldExpr>) -> Pipeline {
        self.scope.narrow(Pipeline::filter(conditions))
    }

    /// The requests among some spans.
    pub(super) fn requests_among(&self, spans: FieldExpr) -> Pipeline {
        self.filter([spans, is_request()])
    }

    fn curve_of(&self, Symptom { service, operation, shift, .. }: &Symptom) -> Vec<Option<f64>> {
        // The sample may lack a step, which then has the wait of the one before.
        if let Shape::Waits(waits) = &shift.shape {
            let latest_wait = |step: usize| waits.range(..self.axis.time(step + 1)).next_back();
            return self.axis.shown().map(|step| latest_wait(step).map(|(_, nanos)| *nanos as f64)).collect();
        }

        let counts = &self.findings.survey.counts;
        let series = match operation {
            Some(name) => counts.operations.get(service).and_then(|operations| operations.get(name)),
            None if shift.shape == Shape::Survived => counts.spans.get(service),
            None => counts.requests.get(service),
        };
        self.curve(series, shift.kind)
    }

    /// For each step, what this kind of change is about: the mean duration, a share of the requests, or their rate.
    fn curve(&self, series: Option<&Series>, kind: ChangeKind) -> Vec<Option<f64>> {
        let Some(series) = series else { return vec![None; self.axis.shown().len()] };
        let series = if kind == ChangeKind::Slower { series.timed() } else { series };
        let frame = self.findings.survey.frame.for_series(series);

        // What the history has in one step: a sum, and what that is divided by.
        let fraction = |step: usize| {
            let of_requests = |sum: f64| Some((sum, series.drawable(step, &frame)?.count as f64));
            match kind {
                ChangeKind::Slower => of_requests(series.steps.get(&step)?.sum),
                ChangeKind::Errors => of_requests(series.steps.get(&step)?.errors as f64),
                ChangeKind::Refusals => of_requests(series.refusals.in_step(step)? as f64),
                _ => Some((series.count(step..step + 1) as f64, frame.seconds(step)?)),
            }
        };
        let value = |step: usize| {
            let steps = frame.steps.during(&self.axis.times(&(step..step + 1)));
            let (sum, all) =
                steps.filter_map(fraction).reduce(|all, more| (all.0 + more.0, all.1 + more.1))?;
            Some(if kind == ChangeKind::Slower { (sum / all).round() } else { rounded(sum / all) })
        };
        self.axis.shown().map(value).collect()
    }
}

/// A service may have failed before it died, and that is no usual time.
fn baseline_to_explain<'a>(source: &'a Symptom, effects: &[&'a Symptom]) -> &'a Range<u64> {
    let is_forerunner =
        |effect: &&&Symptom| source.shift.kind == ChangeKind::Silent && effect.service == source.service;
    &effects.iter().find(is_forerunner).unwrap_or(&source).shift.baseline
}

/// The positions of the other symptoms that have this source.
fn effects_of(source: usize, sources: &[usize]) -> Vec<usize> {
    (0..sources.len()).filter(|effect| sources[*effect] == source && *effect != source).collect()
}
