//! Compares the names of a new mute with recent spans and incidents, and suggests the nearest for one that none has.
//! Does not own: which names match (`answers`).

use std::collections::BTreeSet;
use std::time::Duration;

use vivace_api::answers::{AnswerScope, IncidentAnswer};
use vivace_input::ENVIRONMENT_KEYS;
use vivace_query::{Groups, QueryError};
use vivace_suggestions::similar;
use vivace_summaries::Scope;
use vivace_summaries::environments::environment_of;
use vivace_summaries::namesakes::ServiceKey;
use vivace_summaries::service_map::{Node, Unjoined, service_map};
use vivace_traceql_syntax::ast::{Attribute, Pipeline};

use crate::answers::{Party, matches};
use crate::changes::{change_of, findings};

/// Maximum number of names that a warning lists if none is near.
const LISTED_NAMES_MAX: usize = 6;
const MATCHES_NOTHING: &str = "this mute matches nothing so far";

/// What the spans say about a mute.
#[derive(Debug)]
pub(crate) struct CheckedMute {
    /// The scope to store.
    pub(crate) scope: AnswerScope,
    /// Set if it matches nothing, or more than its name says.
    pub(crate) warning: Option<String>,
}

/// A service in one environment. What its spans lack is empty.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Sender {
    environment: String,
    namespace: String,
    name: String,
}

/// Checks a mute against as much of the range as the caller may aggregate.
pub(crate) async fn check(scope: Scope, mute: &IncidentAnswer) -> Result<CheckedMute, QueryError> {
    let end = scope.range.end;
    let earliest_start = end.before(Duration::from_nanos(scope.nanos_max()));
    let scope = scope.during(scope.range.start.max(earliest_start)..end);

    let senders = senders(&scope).await?;
    let mute = IncidentAnswer { scope: with_namespace(&mute.scope, &senders), ..mute.clone() };
    let mut warning = Box::pin(mismatch(&scope, &mute, &senders)).await?;

    // A service that has long been silent has no spans, but an incident.
    let matches_nothing = warning.as_ref().is_some_and(|warning| warning.starts_with(MATCHES_NOTHING));
    if matches_nothing && Box::pin(is_in_incident(&scope, &mute)).await? {
        warning = None;
    }

    let warning = warning
        .into_iter()
        .chain(covered_namesake(&mute.scope, &senders))
        .reduce(|first, second| format!("{first}; {second}"));
    Ok(CheckedMute { scope: mute.scope, warning })
}

/// Incidents name a namespace only where it tells services apart, so a service without one fits any.
fn covered_namesake(mute: &AnswerScope, senders: &BTreeSet<Sender>) -> Option<String> {
    let name = mute.service.as_ref()?;
    mute.namespace.as_ref().filter(|namespace| !namespace.is_empty())?;

    let is_covered = senders.iter().any(|sender| {
        sender.name == *name
            && sender.namespace.is_empty()
            && matches(mute.environment.as_deref(), &sender.environment)
    });
    is_covered.then(|| format!("this mute also covers the service {name:?} that has no namespace"))
}

async fn senders(scope: &Scope) -> Result<BTreeSet<Sender>, QueryError> {
    let environment_attributes = ENVIRONMENT_KEYS.map(Attribute::resource);
    let by = [&environment_attributes[..], &ServiceKey::attributes()].concat();
    let mut aggregate = scope.aggregate();
    let by_sender = aggregate.count(Pipeline::filter([]), &by);

    let read = move |groups: &Groups| {
        let senders = groups.of(by_sender).map(|group| {
            let service = ServiceKey::of(group);
            Sender {
                environment: environment_of(group, &environment_attributes).unwrap_or_default(),
                namespace: service.namespace_text().unwrap_or_default(),
                name: service.name.text,
            }
        });
        senders.collect()
    };
    scope.read(aggregate, read).await
}

/// Divides `shop/api` into its namespace and its service, unless that is a service's own name.
fn with_namespace(typed: &AnswerScope, senders: &BTreeSet<Sender>) -> AnswerScope {
    let mut scope = typed.clone();
    let Some(name) = typed.service.as_ref().filter(|_| typed.namespace.is_none()) else { return scope };
    if senders.iter().any(|sender| sender.name == *name) {
        return scope;
    }

    let meant: Vec<_> = senders.iter().filter(|sender| sender.path() == *name).collect();
    let Some(first) = meant.first() else { return scope };
    scope.service = Some(first.name.clone());
    scope.namespace = Some(first.namespace.clone());

    // Incidents tell namesakes apart only within an environment, so `staging/api` would also mute `production/api`.
    let runs_elsewhere =
        senders.iter().any(|sender| sender.name == first.name && sender.environment != first.environment);
    if meant.len() == 1 && runs_elsewhere {
        scope.environment.get_or_insert_with(|| first.environment.clone());
    }
    scope
}

/// The warning if no span has the names of the mute.
async fn mismatch(
    scope: &Scope,
    mute: &IncidentAnswer,
    senders: &BTreeSet<Sender>,
) -> Result<Option<String>, QueryError> {
    let environment = mute.scope.environment.as_deref();
    let local: Vec<_> = senders.iter().filter(|sender| matches(environment, &sender.environment)).collect();
    if let Some(typed) = environment.filter(|_| local.is_empty()) {
        let known = senders.iter().map(|sender| sender.environment.as_str());
        return Ok(Some(unknown(&format!("the environment {typed:?}"), suggestion(typed, known))));
    }
    if local.iter().any(|sender| sender.party().is_named_by(mute)) {
        return Ok(None);
    }

    let of_environment = scope.clone().in_environment(environment.filter(|name| !name.is_empty()));
    let map = service_map(of_environment, None, Unjoined::Counted).await?;
    let (services, dependencies): (Vec<_>, Vec<_>) = map.nodes.iter().partition(|node| node.is_service());
    let has_dependency =
        |mute: &IncidentAnswer| dependencies.iter().any(|node| dependency_of(node).is_named_by(mute));
    if has_dependency(mute) {
        return Ok(host_named_like_system(mute, &dependencies));
    }

    let AnswerScope { service, dependency, namespace, .. } = mute.scope.clone();
    let Some(typed) = service.clone().or_else(|| dependency.clone()) else { return Ok(None) };
    let is_service = service.is_some();
    let swapped = IncidentAnswer {
        scope: AnswerScope { service: dependency, dependency: service, ..AnswerScope::default() },
        ..IncidentAnswer::default()
    };

    let advice = if has_dependency(&swapped) {
        Some("That is a database or host, so mute it as a dependency".to_owned())
    } else if local.iter().any(|sender| sender.party().is_named_by(&swapped)) {
        Some("That is a service, so mute it as one".to_owned())
    } else if is_service {
        suggestion(&typed, services.iter().map(|node| node.name.as_str()))
    } else {
        let hosts = dependencies.iter().filter_map(|node| node.host.as_deref());
        // A mute cannot name a queue, but only its broker.
        let names = dependencies.iter().filter_map(|node| match node.queue {
            Some(_) => node.system.as_deref(),
            None => Some(node.name.as_str()),
        });
        suggestion(&typed, names.chain(hosts))
    };

    let kind = if is_service { "service" } else { "dependency" };
    let path = namespace.map_or_else(|| typed.clone(), |namespace| format!("{namespace}/{typed}"));
    let place = environment.map(|name| format!(" in {name:?}")).unwrap_or_default();
    Ok(Some(unknown(&format!("the {kind} {path:?}{place}"), advice)))
}

/// The warning if a name is that of a host, and also stands for the other hosts of a system.
fn host_named_like_system(mute: &IncidentAnswer, dependencies: &[&Node]) -> Option<String> {
    let typed = mute.scope.dependency.as_deref()?;
    let covered = dependencies.iter().filter(|node| dependency_of(node).is_named_by(mute));
    let hosts: BTreeSet<_> = covered.filter_map(|node| node.host.as_deref()).collect();

    let other = hosts.iter().find(|host| **host != typed).filter(|_| hosts.contains(typed))?;
    Some(format!(
        "this mute covers all hosts of the system {typed:?}, also {other:?}. For one host, write \"{typed} at {typed}\""
    ))
}

async fn is_in_incident(scope: &Scope, mute: &IncidentAnswer) -> Result<bool, QueryError> {
    let scope = scope.apart(scope.range.clone());
    let incidents = findings::incidents_in(&scope, None).await?;

    Ok(incidents.iter().map(change_of).any(|change| {
        let parties = [Party::culprits(&change), Party::victims(&change)].concat();
        matches(mute.scope.environment.as_deref(), change.environment.as_deref().unwrap_or_default())
            && parties.iter().any(|party| party.is_named_by(mute))
    }))
}

fn dependency_of(node: &Node) -> Party<'_> {
    let system = node.system.as_deref();
    Party::Dependency { name: node.host.as_deref().or(system).unwrap_or_default(), system }
}

fn unknown(subject: &str, advice: Option<String>) -> String {
    let advice = advice.map(|advice| format!(". {advice}")).unwrap_or_default();
    format!("{MATCHES_NOTHING}: no recent span or incident has {subject}{advice}")
}

/// The name that `typed` is a typo, a part or an extension of. Otherwise all names, if there are few.
fn suggestion<'a>(typed: &str, known: impl Iterator<Item = &'a str>) -> Option<String> {
    let distinct: BTreeSet<&str> = known.filter(|name| !name.is_empty()).collect();
    let known = Vec::from_iter(distinct);

    let lower_case = typed.to_lowercase();
    let overlapping = known.iter().copied().filter(|name| {
        let name = name.to_lowercase();
        name.contains(&lower_case) || lower_case.starts_with(&name)
    });
    let nearest =
        similar(typed, &known).or_else(|| overlapping.min_by_key(|name| name.len().abs_diff(typed.len())));
    if let Some(name) = nearest {
        return Some(format!("Did you mean {name:?}?"));
    }

    let quoted: Vec<_> = known.iter().map(|name| format!("{name:?}")).collect();
    (1..=LISTED_NAMES_MAX).contains(&known.len()).then(|| format!("Known names: {}", quoted.join(", ")))
}

impl Sender {
    fn party(&self) -> Party<'_> {
        Party::Service { name: &self.name, namespace: Some(&self.namespace) }
    }

    fn path(&self) -> String {
        format!("{}/{}", self.namespace, self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The environment, namespace and service that are stored for a typed service.
    fn stored(typed: &str, senders: &[[&str; 3]]) -> [String; 3] {
        let senders = senders.iter().map(|names| {
            let [environment, namespace, name] = names.map(str::to_owned);
            Sender { environment, namespace, name }
        });
        let typed = AnswerScope { service: Some(typed.into()), ..AnswerScope::default() };
        let scope = with_namespace(&typed, &senders.collect());
        [scope.environment, scope.namespace, scope.service].map(|name| name.unwrap_or_else(|| "any".into()))
    }

    #[test]
    fn a_name_with_its_namespace_mutes_no_namesake() {
        let namesakes = [["live", "shop", "api"], ["live", "mail", "api"]];
        assert_eq!(stored("shop/api", &namesakes), ["any", "shop", "api"]);
        assert_eq!(stored("api", &namesakes), ["any", "any", "api"]);

        let apart = [["live", "shop", "api"], ["test", "preview", "api"]];
        assert_eq!(stored("preview/api", &apart), ["test", "preview", "api"]);

        let with_slash = [["live", "shop", "api"], ["live", "", "shop/api"]];
        assert_eq!(stored("shop/api", &with_slash), ["any", "any", "shop/api"]);
    }

    #[test]
    fn a_mute_says_if_it_covers_a_namesake_without_a_namespace() {
        let sender = |namespace: &str| Sender {
            environment: "live".into(),
            namespace: namespace.into(),
            name: "api".into(),
        };
        let mute = AnswerScope {
            service: Some("api".into()),
            namespace: Some("shop".into()),
            ..AnswerScope::default()
        };

        assert_eq!(covered_namesake(&mute, &["shop", "mail"].map(sender).into()), None);
        assert!(covered_namesake(&mute, &["shop", ""].map(sender).into()).is_some());
    }

    #[test]
    fn the_nearest_name_is_suggested() {
        let suggested = |typed| suggestion(typed, ["production", "staging", ""].into_iter()).unwrap();
        for typed in ["prod", "Production", "prodcution", "production-eu"] {
            assert_eq!(suggested(typed), r#"Did you mean "production"?"#, "{typed}");
        }
        assert_eq!(suggested("live"), r#"Known names: "production", "staging""#);
    }
}
