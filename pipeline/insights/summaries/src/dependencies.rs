//! Dependencies: the databases, caches, queues and hosts that services call. They are known only from these calls.
//! Owns: counting the calls of each, and finding one by its name.
//! Does not own: what tells them apart (`addresses`), and which of them the map shows.

pub mod statements;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use schemars::JsonSchema;
use serde::Serialize;
use vivace_keyword_parser::escaped;
use vivace_model::IndirectSort;
use vivace_query::{Group, GroupingId, Groups, QueryError};
use vivace_trace::roles::{Call, peer_name, system_name};
use vivace_traceql_evaluation::LabelKey;
use vivace_traceql_syntax::ast::{Attribute, BinaryOp, Field, FieldExpr, Intrinsic, Pipeline};

use crate::addresses::{Address, Addresses, DependencyType};
use crate::latency::LatencyTally;
use crate::services::service_of;
use crate::{Latency, Scope};

/// A name may be that of a system with countless servers.
const FOUND_MAX: usize = 50;
/// The longest label that DNS allows.
const LABEL_BYTES_MAX: usize = 63;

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

/// Some calls of one type and system, with the hosts that they name.
#[derive(Default)]
pub(crate) struct Calls {
    pub(crate) tally: LatencyTally,
    pub(crate) hosts: BTreeSet<Option<String>>,
}

/// The dependencies with this host or this system. A host may be listed although it sends spans itself.
pub async fn named(scope: Scope, name: &str) -> Result<Dependencies, QueryError> {
    let mut aggregate = scope.aggregate();
    let candidates = Pipeline::filter([Intrinsic::Call.is_present(), may_be_named(&peer_name(name))]);
    let by = [&call_attributes()[..], &[Attribute::service()]].concat();
    let by_address = LatencyTally::grouping(&mut aggregate, candidates, &by);

    let host = Some(peer_name(name).into_owned());
    let system = Some(system_name(name).into_owned());
    let list_scope = scope.clone();
    let read = move |groups: &Groups| {
        let mut found = Vec::from_iter(calls_by_dependency(groups, by_address));
        found.retain(|(address, calls)| address.system == system || calls.hosts.contains(&host));
        found.indirect_sort_by_key(|(address, calls)| {
            (!calls.hosts.contains(&host), address.host.is_some(), Reverse(calls.tally.count()))
        });
        if found.len() > FOUND_MAX {
            list_scope.note_truncated();
        }

        let mut dependencies = Vec::new();
        for (address, calls) in found.into_iter().take(FOUND_MAX) {
            let conditions = calls.conditions(sending_to(&address), address.system.as_deref());
            let query = list_scope.narrow(Pipeline::filter(conditions)).to_string();
            let Address { system, host, kind } = address;
            dependencies.push(Dependency { kind, system, host, latency: calls.tally.latency(), query });
        }
        Dependencies { dependencies }
    };
    scope.read(aggregate, read).await
}

/// Leaves out the external hosts that cannot be another form of this name. A crawler calls countless ones.
fn may_be_named(name: &str) -> FieldExpr {
    let label = name.split('.').next().unwrap_or_default();
    let pattern = format!("(?i){}.*", escaped(&label[..label.floor_char_boundary(LABEL_BYTES_MAX)]));
    FieldExpr::any([
        Intrinsic::PeerSystem.is_present(),
        Intrinsic::Peer.op(BinaryOp::Matches, pattern.as_str()),
    ])
}

fn calls_by_dependency(groups: &Groups, by_address: GroupingId) -> BTreeMap<Address, Calls> {
    let mut addresses = Addresses::default();
    for group in groups.of(by_address) {
        let Some((_, address)) = call_of(group) else { continue };
        addresses.add_call(&service_of(group), &address, None);
    }

    let mut by_dependency = BTreeMap::<Address, Calls>::new();
    for group in groups.of(by_address) {
        let Some((call, address)) = call_of(group) else { continue };
        by_dependency.entry(addresses.fullest(&address).clone()).or_default().add_sent(call, &address, group);
    }
    by_dependency
}

/// What calls must be grouped by for [`call_of`].
pub fn call_attributes() -> [Attribute; 3] {
    [Intrinsic::Call, Intrinsic::PeerSystem, Intrinsic::Peer].map(Attribute::from)
}

/// The type and the address of some calls; none if they have no address.
pub fn call_of(group: Group<'_>) -> Option<(Call, Address)> {
    static ATTRIBUTES: LazyLock<[Attribute; 3]> = LazyLock::new(call_attributes);

    let [call, system, host] = ATTRIBUTES.each_ref().map(|attribute| text_of(group, attribute));
    let call = Call::from_name(call?)?;
    Some((call, Address::new(call, system, host)?))
}

/// The value of a label, if it is a string.
pub fn text_of<'a>(group: Group<'a>, attribute: &Attribute) -> Option<&'a str> {
    match group.label(attribute) {
        LabelKey::Text(text) => Some(text),
        _ => None,
    }
}

/// The type of the calls that ask something of a dependency.
pub(crate) const fn sending_to(dependency: &Address) -> Call {
    match dependency.kind {
        DependencyType::Database => Call::Database,
        DependencyType::Queue => Call::Queue,
        DependencyType::External => Call::Remote,
    }
}

impl Calls {
    pub(crate) fn add(&mut self, address: &Address, group: Group<'_>) {
        self.hosts.insert(address.host.clone());
        self.tally.add(group);
    }

    /// The same, but waits for a message are not counted: they say nothing about the latency of a queue.
    pub(crate) fn add_sent(&mut self, call: Call, address: &Address, group: Group<'_>) {
        self.hosts.insert(address.host.clone());
        if call != Call::Receive {
            self.tally.add(group);
        }
    }

    /// The conditions for the calls of this type and system to its hosts.
    pub(crate) fn conditions(&self, call: Call, system: Option<&str>) -> Vec<FieldExpr> {
        let mut conditions = vec![Intrinsic::Call.equals(call.name())];
        if call != Call::Remote {
            conditions.push(has_value(Intrinsic::PeerSystem, system));
        }
        conditions
            .push(FieldExpr::any(self.hosts.iter().map(|host| has_value(Intrinsic::Peer, host.as_deref()))));
        conditions
    }
}

/// The condition that a field has this value, or none.
pub(crate) fn has_value(field: Intrinsic, value: Option<&str>) -> FieldExpr {
    value.map_or_else(|| field.is_absent(), |value| field.equals(value))
}
