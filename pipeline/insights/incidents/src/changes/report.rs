//! Makes the API's changes of incidents and of harmless versions.
//! Guarantee: all of an incident's change but its curve and its answers comes from its record, whoever asks.

use std::cmp::Reverse;

use vivace_api::changes::{Change, ChangeKind, Culprit, IncidentState, Incidents, Trend, Worsening};
use vivace_detector::{Ending, Incident, Minute, Symptom};
use vivace_model::IndirectSort;
use vivace_query::QueryError;
use vivace_summaries::Scope;
use vivace_summaries::namesakes::ServiceKey;
use vivace_summaries::roles::is_request;
use vivace_summaries::timeline::{Axis, millis};
use vivace_traceql_syntax::ast::{FieldExpr, Pipeline};

use super::counting::nanos_of;
use super::curves::curves;
use super::findings::Findings;
use super::question::{
    BASELINE_MIN, about_incident, about_symptom, in_environment, kind_of, operation_of, question, spans_of,
};
use super::versions::{Release, Versions};
use super::{findings, wording};
use crate::answers;
use crate::records::Stall;

/// The most changes in one response.
const CHANGES_MAX: usize = 1000;
/// The most changes that get a curve. Each costs a grouping.
const CURVES_MAX: usize = 100;

/// A change that may still lack its curve.
pub(super) struct Draft {
    pub(super) change: Change,
    /// The spans that the curve shows.
    spans: FieldExpr,
}

/// An incident as people read it, without its curve and its answers.
pub fn change_of(incident: &Incident) -> Change {
    let lead = &incident.lead;
    let service = incident.service();
    let dependency = incident.cause.culprits.first().and_then(|culprit| culprit.dependency());
    let dependency = dependency.filter(|(name, _)| !name.is_empty());
    let culprits = culprits_of(incident);
    let systems = incident.cause.culprits.iter().map(|culprit| culprit.dependency()?.1.map(str::to_owned));

    let mut affected: Vec<_> = incident.affected().iter().map(|service| service.name.clone()).collect();
    affected.dedup();
    let namesakes = incident.affected().into_iter().filter(|service| service.namespace.is_some());

    let does_harm = !incident.is_harmless();
    let state = match incident.ending {
        None => IncidentState::Open,
        Some(Ending::Recovered) => IncidentState::Ended,
        Some(Ending::Norm) => IncidentState::Norm,
    };
    let summary = wording::summary(incident);
    let detail = wording::detail(incident);

    Change {
        id: does_harm.then(|| incident.id.clone()),
        aliases: incident.aliases.clone(),
        state: does_harm.then_some(state),
        kind: kind_of(lead.signal),
        trouble: is_trouble(incident),
        urgent: incident.urgent_at.is_some(),
        environment: incident.environment.clone(),
        service: service.map(|service| service.name.clone()).unwrap_or_default(),
        namespace: service.and_then(|service| service.namespace.clone()),
        operation: operation_of(&lead.key).filter(|_| service == Some(&lead.key.service)).map(str::to_owned),
        dependency: dependency.map(|(name, _)| name.to_owned()),
        dependency_system: dependency.and_then(|(_, system)| system).map(str::to_owned),
        summary: summary.text(),
        summary_parts: summary.into_parts(),
        figure: wording::leading_figure(incident),
        detail: detail.text(),
        detail_parts: detail.into_parts(),
        impact: wording::impact(incident),
        affected_requests: does_harm.then_some(incident.impact.requests.round() as u64),
        since_ms: unix_ms(incident.since),
        until_ms: (state == IncidentState::Ended).then_some(unix_ms(incident.until)),
        last_bad_ms: unix_ms(incident.until.saturating_sub(1)),
        norm_since_ms: incident.closed_at.filter(|_| state == IncidentState::Norm).map(unix_ms),
        worsening: incident
            .worsening
            .as_ref()
            .map(|worsening| Worsening { id: worsening.id.clone(), since_ms: unix_ms(worsening.since) }),
        version: incident.version.clone(),
        affected,
        affected_namesakes: namesakes.map(wording::name_of).collect(),
        query: Pipeline::filter([requests_of(incident)]).to_string(),
        explain: about_incident(incident, lead, &culprits),
        culprits,
        culprit_systems: systems.collect(),
        culprit_hosts: incident.hosts.clone(),
        ignored_by: incident.ignored_by.clone(),
        ..Change::default()
    }
}

fn unix_ms(minute: Minute) -> u64 {
    millis(nanos_of(minute))
}

fn is_trouble(incident: &Incident) -> bool {
    incident.ending.is_none() && !incident.is_harmless()
}

fn culprits_of(incident: &Incident) -> Vec<Culprit> {
    // The instance is one of the first culprit.
    let mut instance = incident.instance.as_deref();
    incident.cause.culprits.iter().map(|culprit| wording::culprit(culprit, instance.take())).collect()
}

fn requests_of(incident: &Incident) -> FieldExpr {
    let of_lead = incident.service().map(|_| spans_of(&incident.lead.key));
    in_environment(incident, of_lead.into_iter().chain([is_request()]))
}

/// A symptom in a few words, for a row of these requests.
pub(crate) fn trend_of(symptom: &Symptom, requests: &Pipeline) -> Trend {
    Trend {
        kind: kind_of(symptom.signal),
        figure: wording::figure(symptom),
        since_ms: unix_ms(symptom.since),
        explain: about_symptom(symptom, symptom.since, requests),
        ..Trend::default()
    }
}

/// The same for the row of a service: `60 % errors in staging`, if the row has other environments or namespaces.
pub(super) fn trend_in(incident: &Incident, symptom: &Symptom, environment: Option<&str>) -> Trend {
    let is_lead = *symptom == incident.lead;
    let namespace = symptom.key.service.namespace.clone();

    let mut figure = if is_lead { wording::leading_figure(incident) } else { wording::figure(symptom) };
    for place in namespace.as_deref().into_iter().chain(environment) {
        figure = format!("{figure} in {place}");
    }

    Trend {
        kind: kind_of(symptom.signal),
        figure,
        environment: environment.map(str::to_owned),
        namespace,
        since_ms: unix_ms(if is_lead { incident.since } else { symptom.since }),
        explain: about_incident(incident, symptom, &culprits_of(incident)),
    }
}

/// The open incidents come first, the urgent and worst at the top. The others follow, the last first.
pub fn sort(incidents: &mut [Incident]) {
    incidents.indirect_sort_by(|left, right| right.lead.harm.total_cmp(&left.lead.harm));
    incidents.indirect_sort_by_key(|incident| {
        let end = incident.ending.map(|_| Reverse(incident.until));
        (
            end,
            incident.urgent_at.is_none(),
            incident.is_harmless(),
            incident.is_survived(),
            incident.lead.signal,
        )
    });
}

/// Those of the incidents that do harm, with their curves over the range.
pub(super) async fn listed(scope: &Scope, found: Findings) -> Result<Incidents, QueryError> {
    let Findings { mut incidents, stalls, alerts, judged_until_ms, is_trailing } = found;
    incidents.retain(|incident| !incident.is_harmless());
    sort(&mut incidents);

    let axis = Axis::new(&scope.range, 0);
    let mut incidents = changes(scope, axis, &incidents, &stalls, Vec::new()).await?;
    add_alerts(scope, alerts, &mut incidents).await?;
    Ok(Incidents {
        timeline: axis.timeline(),
        incidents,
        judged_until_ms,
        trailing: is_trailing,
        message: None,
    })
}

/// The changes of sorted incidents, and then the deploys, with their curves and answers. An open stall comes
/// before all, since it casts doubt on them.
pub(super) async fn changes(
    scope: &Scope,
    axis: Axis,
    incidents: &[Incident],
    stalls: &[Stall],
    deploys: Vec<Draft>,
) -> Result<Vec<Change>, QueryError> {
    if incidents.len() + deploys.len() > CHANGES_MAX {
        scope.note_omission("not all changes are listed", format!("there are more than {CHANGES_MAX}"));
    }
    let given = findings::answers(scope).await?;
    let end_ms = findings::present_ms(scope);

    let mut changes = Vec::new();
    let mut drawn = Vec::new();
    for Draft { mut change, spans } in incidents.iter().map(draft_of).chain(deploys).take(CHANGES_MAX) {
        if change.id.is_some() {
            answers::attach(&mut change, &given, end_ms, scope.caller.is_masked());
        }
        drawn.extend(change.curve.is_empty().then_some((spans, change.kind)));
        changes.push(change);
    }

    drawn.truncate(CURVES_MAX);
    // The culprit may be outside the scope.
    let whole = scope.clone().in_environment(scope.resources.environment());
    let curves = Box::pin(curves(&whole, axis, &drawn)).await;
    for (change, curve) in changes.iter_mut().filter(|change| change.curve.is_empty()).zip(curves) {
        change.curve = curve;
    }
    for (change, incident) in changes.iter_mut().zip(incidents) {
        if change.kind == ChangeKind::Queue {
            change.curve = levels_of(&incident.lead, axis);
        }
    }

    for stall in stalls {
        let mut change = stall.change();
        answers::attach(&mut change, &given, end_ms, scope.caller.is_masked());
        let position = stall.until_ms.map_or(0, |until_ms| place_of_ended(&changes, until_ms));
        changes.insert(position, change);
    }
    Ok(changes)
}

/// Adds the incidents of alerts. The open ones follow the urgent ones of the detector, which may name their cause.
pub(super) async fn add_alerts(
    scope: &Scope,
    alerts: Vec<Change>,
    changes: &mut Vec<Change>,
) -> Result<(), QueryError> {
    if alerts.is_empty() {
        return Ok(());
    }
    let given = findings::answers(scope).await?;
    let end_ms = findings::present_ms(scope);

    for mut alert in alerts {
        answers::attach(&mut alert, &given, end_ms, scope.caller.is_masked());
        let position = match alert.until_ms {
            None => changes.iter().take_while(|other| other.trouble && other.urgent).count(),
            Some(until_ms) => place_of_ended(changes, until_ms),
        };
        changes.insert(position, alert);
    }
    Ok(())
}

/// Ended changes follow the open ones, the last first.
fn place_of_ended(changes: &[Change], until_ms: u64) -> usize {
    let is_older =
        |other: &Change| !other.trouble && other.until_ms.is_none_or(|other_ms| other_ms <= until_ms);
    changes.iter().position(is_older).unwrap_or(changes.len())
}

/// Counts have only rough waits in queues, so the curve of a backlog has only its usual and its observed level.
fn levels_of(symptom: &Symptom, axis: Axis) -> Vec<Option<f64>> {
    let end = symptom.ending.map_or(u64::MAX, |_| nanos_of(symptom.until));
    let is_bad = |step: usize| nanos_of(symptom.since) < axis.time(step + 1) && axis.time(step) < end;
    axis.shown().map(|step| Some(if is_bad(step) { symptom.observed } else { symptom.expected })).collect()
}

fn draft_of(incident: &Incident) -> Draft {
    // If only calls suffer, the requests would show nothing.
    let spans = if wording::is_of_calls(&incident.lead) {
        in_environment(incident, [spans_of(&incident.lead.key)])
    } else {
        requests_of(incident)
    };
    Draft { change: change_of(incident), spans }
}

/// The newest version of each service, if it arrived in the range and no incident names it. The last comes first.
pub(super) fn deploys(scope: &Scope, versions: &Versions, incidents: &[Incident]) -> Vec<Draft> {
    let mut deploys = Vec::new();
    for (service, presence) in &versions.services {
        if let Some(newest) = presence.releases.last() {
            deploys.extend(deploy(scope, service, newest, incidents));
        }
    }

    deploys.indirect_sort_by_key(|deploy| Reverse(deploy.change.since_ms));
    deploys
}

fn deploy(scope: &Scope, service: &ServiceKey, release: &Release, incidents: &[Incident]) -> Option<Draft> {
    let range = Axis::new(&scope.range, 0).time(0)..scope.range.end.0;
    let start = release.arrival.filter(|arrival| range.contains(arrival))?;
    let version = &release.name;

    let mut blamed = incidents.iter().filter(|incident| incident.version.as_ref() == Some(version));
    if blamed.any(|incident| incident.service().is_some_and(|own| wording::name_of(own) == service.text)) {
        return None;
    }

    // A harmless version must not get the blame for what changed later.
    let symptoms = incidents.iter().flat_map(Incident::symptoms);
    let own_symptoms = symptoms.filter(|symptom| symptom.key.service.name == service.name.text);
    let next_symptom = own_symptoms.map(|symptom| nanos_of(symptom.since)).filter(|time| *time > start).min();
    let window = start..next_symptom.unwrap_or(range.end);
    let baseline = start.saturating_sub((window.end - start).max(nanos_of(BASELINE_MIN)))..start;

    let spans = FieldExpr::all([service.condition(), is_request()]);
    let of_service = scope.clone().with_health_checks().narrow(Pipeline::filter([service.condition()]));
    let summary = wording::summary_of_deploy(&service.text, version, release.is_rollback);
    let change = Change {
        kind: ChangeKind::Version,
        environment: scope.resources.environment().map(str::to_owned),
        service: service.name.text.clone(),
        namespace: service.namespace_text(),
        summary: summary.text(),
        summary_parts: summary.into_parts(),
        figure: version.clone(),
        since_ms: millis(start),
        version: Some(version.clone()),
        query: scope.narrow(Pipeline::filter([spans.clone()])).to_string(),
        explain: question(ChangeKind::Version, &of_service, &window, &baseline),
        ..Change::default()
    };
    Some(Draft { change, spans })
}
