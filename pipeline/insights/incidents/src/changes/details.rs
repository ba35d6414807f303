//! What is counted only for the service of an incident: its versions, instances, status codes and attributes.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

use serde::{Deserialize, Serialize};
use vivace_detector::{
    HOUR, History, Incident, MINUTES_BEFORE, Minute, Part, SeriesKey, Service, Signal, odd_instance,
};
use vivace_model::IndirectSort;
use vivace_query::{Group, GroupingId, Groups, QueryError, compute};
use vivace_summaries::Scope;
use vivace_summaries::outcome::{code_attributes, code_of, has_outcome};
use vivace_summaries::roles::{POD_KEYS, is_request};
use vivace_trace::roles::Outcome;
use vivace_traceql_syntax::ast::{Attribute, Field, Intrinsic, Pipeline};

use super::counting::{Sender, aggregate, exact_groups, label};
use super::points::{Traits, durations, outcome_attributes_and};
use super::presence::arrival;
use super::series::Series;

/// Maximum number of minutes between the arrival of a version and the start of an incident that it brought.
const ROLLOUT: Minute = 5;
/// The minutes from the start of an incident that decide its details. They stay the same from then on.
const ONSET: Minute = HOUR / 2;

#[derive(Serialize, Deserialize)]
struct Details {
    version: Option<String>,
    instance: Option<String>,
    refusal_code: Option<String>,
}

/// Adds the details to incidents as long as there is time, the most important first.
pub(super) async fn add(scope: &Scope, incidents: &mut [Incident]) {
    incidents.indirect_sort_by_key(|incident| {
        (incident.ending.is_some(), incident.urgent_at.is_none(), Reverse(incident.since))
    });

    let scope = &scope.without_remote().extrapolating(false);
    let add_all = async {
        let repairs = scope.engine.repairs_fingerprint(&scope.caller)?;
        for incident in incidents {
            let Some(service) = incident.service().cloned() else { continue };
            let sender = Sender { environment: incident.environment.clone(), service };
            let onset = incident.since..incident.until.clamp(incident.since + 1, incident.since + ONSET);

            let Incident { cause, lead, .. } = &*incident;
            let question =
                format!("{repairs} {sender:?} {onset:?} {:?} {:?}", cause.culprits, (&lead.key, lead.signal));
            let own = incident.clone();
            let details = scope.remembering(&question, |part| count(part, sender, onset, own)).await?;

            // A version does not explain why other services suffer from a dependency.
            incident.version = details.version.filter(|_| !incident.is_shared);
            incident.instance = details.instance;
            incident.refusal_code = details.refusal_code;
        }
        Ok(())
    };
    scope.optional("the versions and pods of some incidents are not known", add_all).await;
}

async fn count(
    scope: Scope,
    sender: Sender,
    onset: Range<Minute>,
    incident: Incident,
) -> Result<Details, QueryError> {
    let start = onset.start.saturating_sub(MINUTES_BEFORE);
    let mut aggregate = aggregate(&scope, &(start..onset.end), 1);

    let version = Attribute::resource("service.version");
    let spans = Pipeline::filter([sender.condition()]);
    let versions = aggregate.count(spans.clone(), std::slice::from_ref(&version));
    let pod = POD_KEYS.map(Attribute::resource);
    let pods = aggregate.group(spans.and(is_request()), &outcome_attributes_and(pod.clone()), durations());
    let by_code: Vec<_> = code_attributes().collect();
    let codes = refused_requests(&incident).map(|refused| aggregate.count(refused, &by_code));
    let groups = exact_groups(&scope, aggregate).await?;

    compute(move || {
        let mut instances = History::default();
        for group in groups.of(pods) {
            let Some(name) = pod.iter().find_map(|attribute| label(group, attribute)) else { continue };
            let key = SeriesKey { service: sender.service.clone(), part: Part::Instance(name) };
            let minutes = &mut instances.series.entry(key).or_default().minutes;
            let traits = Traits::of(group);
            for (step, stats) in group.intervals {
                minutes.entry(start + step).add(&traits.point(stats));
            }
        }

        let first_step = onset.start - start;
        Ok(Details {
            version: version_before(first_step, groups.of(versions), &version),
            instance: odd_instance(&instances, &incident),
            refusal_code: codes
                .and_then(|codes| commonest(&groups, codes, first_step, |group| Some(code_of(group)))),
        })
    })
    .await
}

fn refused_requests(incident: &Incident) -> Option<Pipeline> {
    let key = &incident.symptoms().find(|symptom| symptom.signal == Signal::Refusals)?.key;
    let sender = Sender { environment: incident.environment.clone(), service: key.service.clone() };

    let mut conditions = vec![sender.condition(), is_request(), has_outcome(Outcome::Refused)];
    if let Part::Operation(name) = &key.part {
        conditions.push(Intrinsic::Operation.equals(name.as_str()));
    }
    Some(Pipeline::filter(conditions))
}

/// The last version that arrived shortly before a step. The start of an incident may be a minute early.
fn version_before<'a>(
    step: u32,
    groups: impl Iterator<Item = Group<'a>>,
    version: &Attribute,
) -> Option<String> {
    let mut versions = BTreeMap::<Option<String>, Series>::new();
    for group in groups {
        versions.entry(label(group, version)).or_default().add_from(0, group);
    }

    let all = Series::sum_of(versions.values());
    let rollout = step.saturating_sub(ROLLOUT) as usize..=step as usize + 1;
    let arrivals = versions.into_iter().filter_map(|(name, spans)| arrival(&spans, &all).zip(name));
    arrivals.filter(|(step, _)| rollout.contains(step)).max().map(|(_, name)| name)
}

/// The value that most spans have from a step on.
fn commonest(
    groups: &Groups,
    grouping: GroupingId,
    first_step: u32,
    value_of: impl Fn(Group<'_>) -> Option<String>,
) -> Option<String> {
    let mut counts = BTreeMap::<String, u64>::new();
    for group in groups.of(grouping) {
        if let Some(value) = value_of(group).filter(|value| !value.is_empty()) {
            let steps = group.intervals.iter().filter(|(step, _)| *step >= first_step);
            *counts.entry(value).or_default() += steps.map(|(_, stats)| stats.count).sum::<u64>();
        }
    }
    counts.into_iter().max_by_key(|(_, count)| *count).map(|(value, _)| value)
}

/// The commonest value of each of these attributes in the resources of a service.
pub async fn resource_attributes(
    scope: Scope,
    service: &str,
    namespace: Option<&str>,
    keys: &[String],
) -> Result<BTreeMap<String, String>, QueryError> {
    let service = Service { name: service.to_owned(), namespace: namespace.map(str::to_owned) };
    let spans = Pipeline::filter([Sender { environment: None, service }.condition()]);

    // Each has its own query, so that an attribute which is not counted makes no other take a scan.
    let mut values = BTreeMap::new();
    for key in keys {
        let attribute = Attribute::resource(key);
        let mut aggregate = scope.aggregate();
        aggregate.estimate = true;
        let all = aggregate.count(spans.clone(), std::slice::from_ref(&attribute));

        let read = move |groups: &Groups| commonest(groups, all, 0, |group| label(group, &attribute));
        if let Some(value) = scope.read(aggregate, read).await? {
            values.insert(key.clone(), value);
        }
    }
    Ok(values)
}
