//! The identity of a dependency: a database, a cache or a host that is called and sends no spans.

use vivace_traceql::ast::{Attribute, BinaryOp, Field, FieldExpr};

use super::outlined_trace::Source;
use crate::dependencies::{URL_KEYS, database_in, name_in, url_pattern};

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
        let (_, name) = name_in(client.span)?;
        Some(Self { name, system: database_in(client.span) })
    }
}

/// The condition that finds the calls of these clients to their dependencies. Each service may name them otherwise.
pub(super) fn condition<'a>(clients: impl Iterator<Item = Source<'a>>) -> FieldExpr {
    let mut namings: Vec<_> = clients.filter_map(|client| name_in(client.span)).collect();
    namings.sort_unstable();
    namings.dedup();

    FieldExpr::any(namings.into_iter().map(|(key, name)| {
        if URL_KEYS.contains(&key) {
            Attribute::span(key).op(BinaryOp::Matches, url_pattern([name]))
        } else {
            Attribute::span(key).equals(name)
        }
    }))
}
