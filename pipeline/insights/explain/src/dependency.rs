//! The identity of a dependency: a database, a cache or a host that is called and sends no spans.

use std::collections::BTreeSet;

use vivace_summaries::addresses::Target;
use vivace_summaries::samples::name_and_database;
use vivace_traceql_syntax::ast::{Field, FieldExpr, Intrinsic};

use super::outlined_trace::Source;

/// One host may run a database and a cache, and two hosts may run the same system.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Dependency<'a> {
    /// The host, or without one the system.
    pub(super) name: &'a str,
    /// The kind of database, if it is one.
    pub(super) system: Option<&'a str>,
}

impl<'a> Dependency<'a> {
    /// What a client span calls, if it says so.
    pub(super) fn of(client: Source<'a>) -> Option<Self> {
        let (name, system) = match client.target.as_ref()? {
            Target::Service(name) => (*name, None),
            Target::Dependency(address) => name_and_database(address),
        };
        Some(Self { name, system })
    }

    /// Whether the map has this name for it. Callers may know a host by its short name in the cluster.
    pub(super) fn has_name(self, name: &str) -> bool {
        self.name.split('.').zip(name.split('.')).all(|(own, other)| own == other)
    }
}

/// The condition that finds the calls of these clients to their dependencies. Each service may name them otherwise.
pub(super) fn condition<'a>(clients: impl Iterator<Item = Source<'a>>) -> FieldExpr {
    let addresses: BTreeSet<_> = clients.filter_map(|client| client.address.as_ref()).collect();

    FieldExpr::any(addresses.into_iter().map(|address| {
        let host = address.host.as_deref().map(|host| Intrinsic::Peer.equals(host));
        let system = address.system.as_deref().map(|system| Intrinsic::PeerSystem.equals(system));
        FieldExpr::all(host.into_iter().chain(system))
    }))
}
