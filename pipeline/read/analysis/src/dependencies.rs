//! Dependencies: the databases, caches, queues and hosts that services call. They are known only from these calls.
//! Owns: counting the calls of each, and finding one by its name.
//! Does not own: what tells them apart (`identity`), and which of them the map shows.

mod identity;
pub mod statements;
mod url_hosts;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Serialize;
use vivace_model::IndirectSort;
use vivace_query::{Aggregate, Group, GroupingId, Groups, Measures, QueryError, Stats};
use vivace_traceql::ast::{Attribute, FieldExpr, Pipeline};

pub use self::identity::DependencyType;
use self::identity::Spellings;
pub(crate) use self::identity::{
    ATTRIBUTES, Direction, Identity, PARENT_ATTRIBUTES, Spelling, URL_KEYS, database_in, is_call,
    is_driver_step, name_in,
};
pub(crate) use self::url_hosts::{UrlHost, find_hosts, url_pattern};
use crate::{Latency, Scope};

/// A name may be that of a system with countless servers.
const FOUND_MAX: usize = 50;

/// The dependencies that have a name.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Dependencies {
    /// Those whose host has the name come first, then those without a host, then those with most calls.
    dependencies: Vec<Dependency>,
}

/// A database, a queue, or a host that services call.
#[derive(Debug, Serialize, JsonSchema)]
struct Dependency {
    /// What it is.
    #[serde(rename = "type")]
    kind: DependencyType,
    /// The product of a database or queue, such as `postgresql`.
    #[serde(skip_serializing_if = "Option::is_none")]
    system: Option<String>,
    /// What its callers name as their peer or server.
    #[serde(skip_serializing_if = "Option::is_none")]
    host: Option<String>,
    /// Its calls, without those in which consumers ask for messages.
    #[serde(flatten)]
    latency: Latency,
    /// TraceQL that finds these calls.
    query: String,
}

/// The groupings that count the calls to dependencies.
pub(crate) struct CallGroupings {
    /// The calls that name a system or a host.
    named: GroupingId,
    by_url: Vec<(UrlHost, GroupingId)>,
}

/// The calls to all dependencies, by the service that makes them.
pub(crate) struct Calls<Service> {
    pub(crate) by_dependency: BTreeMap<Identity, DependencyCalls<Service>>,
    spellings: Spellings,
    url_hosts: Vec<UrlHost>,
}

/// The calls to one dependency.
pub(crate) type DependencyCalls<Service> = BTreeMap<(Direction, Service), Stats>;

/// The dependencies with this host or this system. A host may be listed although it sends spans itself.
pub async fn named(scope: Scope, name: &str) -> Result<Dependencies, QueryError> {
    let mut aggregate = scope.aggregate();
    let hosts = UrlHost::in_any_attribute(name);
    let groupings = CallGroupings::new(&mut aggregate, Some(identity::mentions(name)), hosts, &[]);

    let name = name.to_owned();
    let list_scope = scope.clone();
    let read = move |groups: &Groups| {
        let calls = groupings.read(groups, |_| ());
        let is_named =
            |identity: &Identity| [&identity.host, &identity.system].contains(&&Some(name.clone()));

        let mut found = Vec::new();
        for (identity, own) in calls.by_dependency.iter().filter(|(identity, _)| is_named(identity)) {
            found.push((identity, sent(own)));
        }
        found.indirect_sort_by_key(|(identity, sent)| {
            (identity.host.as_ref() != Some(&name), identity.host.is_some(), Reverse(sent.count))
        });
        if found.len() > FOUND_MAX {
            list_scope.note_truncated();
        }

        let describe = |(identity, sent): (&Identity, Stats)| Dependency {
            kind: identity.kind,
            system: identity.system.clone(),
            host: identity.host.clone(),
            latency: Latency::of(&sent),
            query: list_scope
                .narrow(Pipeline::filter(calls.conditions(identity, Direction::Sent)))
                .to_string(),
        };
        Dependencies { dependencies: found.into_iter().take(FOUND_MAX).map(describe).collect() }
    };
    scope.read(aggregate, read).await
}

/// The calls that ask something of a dependency. Those that wait for a message say nothing about its latency.
pub(crate) fn sent<Service>(calls: &DependencyCalls<Service>) -> Stats {
    calls.iter().filter(|((direction, _), _)| *direction == Direction::Sent).map(|(_, stats)| stats).sum()
}

impl CallGroupings {
    /// Adds the groupings to an aggregate. Of the calls that name a system or a host, it counts those `among`.
    pub(crate) fn new(
        aggregate: &mut Aggregate,
        among: Option<FieldExpr>,
        url_hosts: Vec<UrlHost>,
        by_service: &[Attribute],
    ) -> Self {
        aggregate.accepts_calls = true;

        let calls = Pipeline::filter(among.into_iter().chain([is_call()]));
        let named = aggregate.group(calls, &[&ATTRIBUTES[..], by_service].concat(), Measures::latency());

        let mut by_url = Vec::new();
        for host in url_hosts {
            let calls = Pipeline::filter(host.conditions());
            by_url.push((host, aggregate.group(calls, by_service, Measures::latency())));
        }
        Self { named, by_url }
    }

    /// `service_of` reads the attributes `by_service`.
    pub(crate) fn read<Service: Ord>(
        self,
        groups: &Groups,
        service_of: impl Fn(Group<'_>) -> Service,
    ) -> Calls<Service> {
        let mut by_dependency = BTreeMap::<Identity, DependencyCalls<Service>>::new();
        let mut add = |identity: Identity, direction: Direction, group: Group<'_>| {
            let calls = by_dependency.entry(identity).or_default();
            calls.entry((direction, service_of(group))).or_default().add(&group.total());
        };

        let mut spellings = Spellings::default();
        for group in groups.of(self.named) {
            let spelling = Spelling::of(group);
            if let Some(identity) = spelling.identity() {
                add(identity, spelling.direction(), group);
            }
            spellings.add(spelling);
        }

        let mut url_hosts = Vec::new();
        for (host, grouping) in self.by_url {
            for group in groups.of(grouping) {
                add(host.identity(), Direction::Sent, group);
            }
            if groups.of(grouping).next().is_some() {
                url_hosts.push(host);
            }
        }
        Calls { by_dependency, spellings, url_hosts }
    }
}

impl<Service> Calls<Service> {
    /// The conditions that these calls of a dependency meet, and no other counted span.
    pub(crate) fn conditions(&self, identity: &Identity, direction: Direction) -> Vec<FieldExpr> {
        let mut alternatives = Vec::from_iter(self.spellings.conditions(identity, direction));
        let own_hosts = self.url_hosts.iter().filter(|host| host.identity() == *identity);
        alternatives.extend(own_hosts.map(UrlHost::conditions));

        identity::any_of(alternatives)
    }
}
