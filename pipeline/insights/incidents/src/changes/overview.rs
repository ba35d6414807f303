//! The rows of services, with the numbers and curves of the range itself.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::future::ready;

use vivace_api::changes::{Change, ChangeKind, Overview, Service, Trend, Version};
use vivace_detector::Incident;
use vivace_input::ENVIRONMENT_KEYS;
use vivace_model::time_units::{DAY, MINUTE, SECOND};
use vivace_model::{IndirectSort, UnixNanos};
use vivace_query::{Groups, QueryError, compute};
use vivace_summaries::Scope;
use vivace_summaries::environments::environment_of;
use vivace_summaries::name::{Name, UniqueNames};
use vivace_summaries::roles::{is_request, latency_flags};
use vivace_summaries::services::service_of;
use vivace_summaries::timeline::{Axis, millis};
use vivace_traceql_syntax::ast::{Attribute, Field, Pipeline};

use super::counting::nanos_of;
use super::curves::curve_of_deploy;
use super::findings::{Findings, Replaying, findings_in};
use super::question::kind_of;
use super::report::Draft;
use super::series::{self, Frame, Series};
use super::steps::Steps;
use super::versions::Versions;
use super::wording::is_of_calls;
use super::{new_errors, report};

/// The most rows in one response.
const SERVICES_MAX: usize = 2000;

/// The requests of each service in the steps of the range.
struct Shown {
    axis: Axis,
    requests: BTreeMap<Name, Series>,
    /// The environments in which each has requests.
    environments: BTreeMap<Name, BTreeSet<Option<String>>>,
}

/// What is known of the services with one name, besides their requests.
#[derive(Default)]
struct Row {
    last_seen: u64,
    trends: Vec<Trend>,
    versions: Vec<Version>,
}

/// The changes and the rows of all services, or of one.
pub(super) async fn overview(scope: Scope, service: Option<&str>) -> Result<Overview, QueryError> {
    // Versions take a week, which is too long to scan for an attribute that counts lack.
    let is_counted = Box::pin(scope.is_counted()).await?;
    let of_versions = if is_counted {
        scope.clone().with_health_checks()
    } else {
        scope.clone().in_environment(scope.resources.environment())
    };

    let (shown, mut versions, found) = tokio::try_join!(
        async { Ok(Box::pin(Shown::of(&scope, service)).await) },
        Box::pin(Versions::of(&of_versions, service)),
        Box::pin(findings_in(&scope, service, DAY, Replaying::Quickly))
    )?;

    let shown =
        found.optional_in_trouble(&scope, "the requests of the services are missing", ready(shown)).await?;
    let has_requests = shown.is_some();
    let shown = shown.unwrap_or_else(|| Shown::empty(Axis::new(&scope.range, 0)));
    let Findings { mut incidents, stalls, alerts, judged_until_ms, is_trailing } = found;

    if !is_counted {
        versions.services.retain(|service, _| shown.requests.contains_key(&service.name));
    }

    // More traffic is news only in the range in which it began.
    incidents
        .retain(|incident| !incident.is_harmless() || nanos_of(incident.opened_at) >= scope.range.start.0);
    report::sort(&mut incidents);
    let mut deploys = report::deploys(&scope, &versions, &incidents);
    shown.draw(&scope, &mut deploys);
    let mut changes = report::changes(&scope, shown.axis, &incidents, &stalls, deploys).await?;
    if has_requests {
        let environments = shown.environments.values().flatten().cloned().collect();
        Box::pin(new_errors::add(&of_versions, service, &environments, &versions, &incidents, &mut changes))
            .await;
    }
    report::add_alerts(&scope, alerts, &mut changes).await?;

    let only = service.map(str::to_owned);
    compute(move || {
        let mut rows = shown.rows(&scope, &versions);
        let in_scope: BTreeSet<_> = rows.keys().cloned().collect();
        shown.add_trends(&incidents, &mut rows);
        if scope.resources.has_attributes() && only.is_none() {
            rows.retain(|name, _| in_scope.contains(name));
        }
        rows.retain(|name, _| only.as_ref().is_none_or(|only| *only == name.text));

        // A row would say that its service has no requests.
        if !has_requests {
            rows.clear();
        }

        Ok(Overview {
            timeline: shown.axis.timeline(),
            services: shown.services(&scope, &versions, rows, &changes),
            changes,
            compared_since_ms: versions.compared_since.map(millis),
            judged_until_ms,
            trailing: is_trailing,
            message: None,
        })
    })
    .await
}

impl Shown {
    const fn empty(axis: Axis) -> Self {
        Self { axis, requests: BTreeMap::new(), environments: BTreeMap::new() }
    }

    async fn of(scope: &Scope, only: Option<&str>) -> Result<Self, QueryError> {
        // One step before the range tells that its first one is not the first with data.
        let axis = Axis::new(&scope.range, 0);
        let axis = axis.looking_back(axis.step);
        let service = Attribute::service();
        let requests =
            Pipeline::filter(only.map(|name| service.equals(name)).into_iter().chain([is_request()]));
        let environment = ENVIRONMENT_KEYS.map(Attribute::resource);
        let by: Vec<_> = [service].into_iter().chain(environment.clone()).chain(latency_flags()).collect();

        let count = async |scope: Option<Scope>| {
            let mut shown = Self::empty(axis);
            let Some(scope) = scope else { return Ok(shown) };
            let mut aggregate = scope.aggregate();
            aggregate.grid = Some(axis.grid());
            let by_service = aggregate.group(requests.clone(), &by, series::quantiles());

            let environment = environment.clone();
            let read = move |groups: &Groups| {
                for group in groups.of(by_service) {
                    let name = service_of(group);
                    shown.requests.entry(name.clone()).or_default().add_requests(group);
                    shown.environments.entry(name).or_default().insert(environment_of(group, &environment));
                }
                shown
            };
            scope.read(aggregate, read).await
        };

        // The range starts within a step, whose rate needs all of it. Counts have the step, but not its other part.
        let step = axis.times(&(axis.earlier..axis.earlier + 1));
        let cut_step = (step.start < scope.range.start.0)
            .then(|| scope.during(UnixNanos(step.start)..UnixNanos(step.end)));
        let is_cut = cut_step.is_some();
        let (mut shown, whole_step) = tokio::try_join!(count(Some(scope.clone())), count(cut_step))?;

        for series in shown.requests.values_mut().filter(|_| is_cut) {
            series.remove_step(axis.earlier);
        }
        Series::join(&mut shown.requests, whole_step.requests);
        Ok(shown)
    }

    /// Gives deploys their curves, which saves a query for every few of them. Its series do not tell namesakes apart.
    fn draw(&self, scope: &Scope, deploys: &mut [Draft]) {
        // Shorter steps would leave gaps in the curve of a quiet service.
        if self.axis.step < MINUTE {
            return;
        }

        for Draft { change, .. } in deploys.iter_mut().filter(|deploy| deploy.change.namespace.is_none()) {
            if let Some(requests) = self.requests.get(&Name::of_text(&change.service)) {
                change.curve = curve_of_deploy(scope, self.axis, requests);
            }
        }
    }

    /// The services with spans in the range, or in the day before its end.
    fn rows(&self, scope: &Scope, versions: &Versions) -> BTreeMap<Name, Row> {
        let since = scope.range.start.0.min(scope.range.end.0.saturating_sub(DAY));

        let mut rows = BTreeMap::<Name, Row>::new();
        for (service, presence) in versions.services.iter().filter(|(_, presence)| presence.last_seen > since)
        {
            let row = rows.entry(service.name.clone()).or_default();
            row.last_seen = row.last_seen.max(presence.last_seen);

            for release in presence.releases.iter().filter(|release| release.last_seen > scope.range.start.0)
            {
                row.versions.push(Version {
                    name: release.name.clone(),
                    namespace: service.namespace_text(),
                    since_ms: release.arrival.map(millis),
                    last_seen_ms: millis(release.last_seen),
                });
            }
            row.versions.indirect_sort_by_key(|version| version.since_ms);
        }

        for (name, requests) in &self.requests {
            let last_seen = self.axis.time(requests.active().end);
            rows.entry(name.clone()).or_insert_with(|| Row { last_seen, ..Row::default() });
        }
        rows
    }

    /// Gives each service its open symptoms: the most telling one of each kind, environment and namespace.
    fn add_trends(&self, incidents: &[Incident], rows: &mut BTreeMap<Name, Row>) {
        let mut seen = BTreeSet::new();
        for incident in
            incidents.iter().filter(|incident| incident.ending.is_none() && incident.service().is_some())
        {
            for symptom in
                incident.symptoms().filter(|symptom| symptom.ending.is_none() && !is_of_calls(symptom))
            {
                if !seen.insert((
                    &incident.environment,
                    &symptom.key.service,
                    kind_of(symptom.signal.family()),
                )) {
                    continue;
                }

                let name = Name::of_text(&symptom.key.service.name);
                let mut environments = self.environments.get(&name).into_iter().flatten();
                let is_shared = environments.any(|environment| *environment != incident.environment);
                let environment = incident.environment.as_deref().filter(|_| is_shared);

                let last_seen = nanos_of(symptom.since);
                let row = rows.entry(name).or_insert_with(|| Row { last_seen, ..Row::default() });
                row.trends.push(report::trend_in(incident, symptom, environment));
                row.trends.indirect_sort_by_key(|trend| trend.kind);
            }
        }
    }

    /// The culprits, then the services with other symptoms, then the rest by their requests.
    fn services(
        &self,
        scope: &Scope,
        versions: &Versions,
        rows: BTreeMap<Name, Row>,
        changes: &[Change],
    ) -> Vec<Service> {
        let mut ranked = Vec::from_iter(rows);
        ranked.indirect_sort_by_key(|(name, row)| {
            let as_culprit = changes.iter().position(|change| change.trouble && change.service == name.text);
            let worst_kind = row.trends.first().map_or(ChangeKind::Other, |trend| trend.kind);
            let requests = self.requests.get(name).map_or(0, |series| series.total.count);
            (as_culprit.unwrap_or(usize::MAX), worst_kind, Reverse(requests))
        });
        if ranked.len() > SERVICES_MAX {
            ranked.truncate(SERVICES_MAX);
            scope.note_truncated();
        }

        // The versions reach further back, so they know whether there was data before the range.
        let mut frame = Frame::new(scope, Steps::of(&[self.axis]), self.requests.values());
        if let Some(since) = versions.compared_since {
            frame.active.start = frame.active.start.min(frame.steps.step_of(since.saturating_sub(1)));
        }

        // Rates count from the first data. A long step of the range may begin well before that.
        let first_step = frame.steps.times(&(frame.active.start..frame.active.start + 1));
        let first_data =
            if first_step.contains(&versions.data.start) { versions.data.start } else { first_step.start };
        let nanos_with_data = frame.range.end.saturating_sub(first_data.max(frame.range.start)).max(1);

        let mut names = UniqueNames::default();
        let mut services = Vec::new();
        for (name, Row { last_seen, trends, versions }) in ranked {
            let requests = scope.narrow(Pipeline::filter([name.is_in(&Attribute::service()), is_request()]));
            let mut numbers =
                self.requests.get(&name).unwrap_or(&Series::default()).numbers(&frame, &requests);
            numbers.rate = numbers.requests as f64 * SECOND as f64 / nanos_with_data as f64;

            let is_silent = trends.iter().any(|trend| {
                trend.kind == ChangeKind::Silent && trend.namespace.is_none() && trend.environment.is_none()
            });
            services.push(Service {
                name: names.give(&name.text, "service"),
                last_seen_ms: (is_silent || last_seen <= frame.range.start).then_some(millis(last_seen)),
                numbers,
                trends,
                versions,
            });
        }
        services
    }
}
