//! The rows of services, with the numbers and curves of the range itself.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use vivace_api::changes::{Change, ChangeKind, Overview, Service, Version};
use vivace_model::time_units::{DAY, MINUTE};
use vivace_model::{IndirectSort, UnixNanos};
use vivace_query::{Groups, QueryError};
use vivace_traceql::ast::{Attribute, Field, Pipeline};

use super::report::Report;
use super::series::{self, Frame, Series};
use super::shifts::BASELINE_STEPS_MIN;
use super::steps::Steps;
use crate::Scope;
use crate::name::{Name, UniqueNames};
use crate::roles::{is_request, latency_flags};
use crate::services::service_of;
use crate::timeline::{Axis, millis};

const SERVICES_MAX: usize = 2000;

/// The requests of each service in the steps of the range.
pub(super) struct Shown {
    pub(super) axis: Axis,
    requests: BTreeMap<Name, Series>,
}

impl Shown {
    pub(super) async fn of(scope: &Scope, only: Option<&str>) -> Result<Self, QueryError> {
        // One step before the range tells that its first one is not the first with data.
        let axis = Axis::new(&scope.range, 0);
        let axis = axis.looking_back(axis.step);
        let service = Attribute::service();
        let requests =
            Pipeline::filter(only.map(|name| service.equals(name)).into_iter().chain([is_request()]));
        let by: Vec<_> = [service].into_iter().chain(latency_flags()).collect();

        let count = async |scope: Option<Scope>, measures| {
            let Some(scope) = scope else { return Ok(BTreeMap::new()) };
            let mut aggregate = scope.aggregate();
            aggregate.grid = Some(axis.grid());
            let by_service = aggregate.group(requests.clone(), &by, measures);

            let read = move |groups: &Groups| {
                let mut all = BTreeMap::<Name, Series>::new();
                for group in groups.of(by_service) {
                    all.entry(service_of(group)).or_default().add_requests(group);
                }
                all
            };
            scope.read(aggregate, read).await
        };

        // The range starts within a step, whose rate needs the rest of it.
        let before_range = axis.time(axis.earlier)..scope.range.start.0;
        let before_range = (!before_range.is_empty())
            .then(|| scope.during(UnixNanos(before_range.start)..scope.range.start));
        let (mut requests, earlier) = tokio::try_join!(
            count(Some(scope.clone()), series::quantiles()),
            count(before_range, series::means())
        )?;

        Series::join(&mut requests, earlier);
        Ok(Self { axis, requests })
    }

    pub(super) fn overview(&self, report: &Report<'_>) -> Overview {
        let changes = report.changes();
        let history = &report.findings.survey.frame;
        let has_baseline =
            history.active.len() > BASELINE_STEPS_MIN && history.steps.nanos(&history.active) > MINUTE;

        Overview {
            timeline: self.axis.timeline(),
            services: self.services(report, &changes),
            changes,
            compared_since_ms: has_baseline.then(|| millis(history.steps.time(history.active.start + 1))),
            message: None,
        }
    }

    /// When each service last had spans, if that was in the range or in the day before its end, or if it has changed.
    fn last_seen(&self, report: &Report<'_>) -> BTreeMap<Name, u64> {
        let survey = &report.findings.survey;
        let steps = &survey.frame.steps;
        let since = survey.frame.range.start.min(steps.end().saturating_sub(DAY));

        let mut last_seen = BTreeMap::<Name, u64>::new();
        for (service, spans) in &survey.counts.spans {
            let time = steps.time(spans.active().end);
            if time > since || report.findings.symptoms.iter().any(|symptom| symptom.service == *service) {
                let of_name = last_seen.entry(service.name.clone()).or_default();
                *of_name = time.max(*of_name);
            }
        }
        for (service, requests) in &self.requests {
            last_seen.entry(service.clone()).or_insert_with(|| self.axis.time(requests.active().end));
        }
        last_seen
    }

    /// The sources of trouble, then the services with other symptoms, then the rest by their requests.
    fn services(&self, report: &Report<'_>, changes: &[Change]) -> Vec<Service> {
        let symptoms = &report.findings.symptoms;
        let mut ranked: Vec<_> = self.last_seen(report).into_iter().collect();
        ranked.indirect_sort_by_key(|(name, _)| {
            let as_source = changes.iter().position(|change| change.trouble && change.service == name.text);
            let as_affected =
                symptoms.iter().position(|symptom| symptom.shift.is_open() && symptom.service.name == *name);
            let requests = self.requests.get(name).map_or(0, |series| series.total.count);
            (as_source.unwrap_or(usize::MAX), as_affected.unwrap_or(usize::MAX), Reverse(requests))
        });
        if ranked.len() > SERVICES_MAX {
            ranked.truncate(SERVICES_MAX);
            report.scope.note_truncated();
        }

        // The history knows whether there was data before the range.
        let history = &report.findings.survey.frame;
        let mut frame = Frame::new(report.scope, Steps::of(&[self.axis]), self.requests.values());
        let first_data = history.steps.times(&(history.active.start..history.active.start + 1));
        if !history.active.is_empty() && first_data.end <= frame.steps.time(frame.active.start) {
            frame.active.start = frame.steps.step_of(first_data.end.saturating_sub(1));
        }

        let mut names = UniqueNames::default();
        ranked
            .iter()
            .map(|(name, last_seen)| self.service(report, &frame, name, *last_seen, &mut names))
            .collect()
    }

    fn service(
        &self,
        report: &Report<'_>,
        frame: &Frame,
        name: &Name,
        last_seen: u64,
        names: &mut UniqueNames,
    ) -> Service {
        let survey = &report.findings.survey;
        let trends = report.trends_of(name);
        let is_silent =
            trends.iter().any(|trend| trend.kind == ChangeKind::Silent && trend.namespace.is_none());

        let requests = report.requests_among(name.is_in(&Attribute::service()));
        let mut numbers = self.requests.get(name).unwrap_or(&Series::default()).numbers(frame, &requests);

        // The history knows better when young data began, unless it lacks the older days of the range.
        let history_start = survey.frame.steps.time(survey.frame.active.start);
        if history_start < frame.steps.time(frame.active.start + 1) {
            numbers.rate = survey.frame.mean_rate(numbers.requests);
        }

        let services = survey.counts.spans.keys().filter(|service| service.name == *name);
        let releases = services
            .flat_map(|service| survey.releases(service).into_iter().map(move |release| (service, release)));

        let mut versions = Vec::new();
        for (service, release) in releases {
            let start_ms_of = |step: usize| millis(survey.frame.steps.time(step));
            if release.spans.count(survey.frame.shown()) > 0 {
                versions.push(Version {
                    name: release.name.text.clone(),
                    namespace: service.namespace_text(),
                    since_ms: release.arrival.map(start_ms_of),
                    last_seen_ms: start_ms_of(release.spans.active().end),
                });
            }
        }
        versions.indirect_sort_by_key(|version| version.since_ms);

        Service {
            name: names.give(&name.text, "service"),
            last_seen_ms: (is_silent || last_seen <= frame.range.start).then_some(millis(last_seen)),
            numbers,
            trends,
            versions,
        }
    }
}
