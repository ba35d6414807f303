//! The identity of a dependency: a database, a cache or a host that is called and sends no spans.

use vivace_traceql::ast::{Attribute, BinaryOp, Field, FieldExpr};

use super::outlined_trace::Source;
use crate::dependencies::{URL_KEYS, name_in};
use crate::pattern::escaped;
use crate::plain::text;

const SYSTEM_KEYS: [&str; 2] = ["db.system.name", "db.system"];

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
        let system = SYSTEM_KEYS.into_iter().find_map(|key| text(&client.span.attributes, key));
        Some(Self { name, system })
    }
}

/// The condition that finds the calls of these clients to their dependencies. Each service may name them otherwise.
pub(super) fn condition<'a>(clients: impl Iterator<Item = Source<'a>>) -> FieldExpr {
    let mut namings: Vec<_> = clients.filter_map(|client| name_in(client.span)).collect();
    namings.sort_unstable();
    namings.dedup();

    FieldExpr::any(namings.into_iter().map(|(key, name)| {
        if URL_KEYS.contains(&key) {
            Attribute::span(key).op(BinaryOp::Matches, format!(".*[/@]{}([:/?].*)?", escaped(name)).as_str())
        } else {
            Attribute::span(key).equals(name)
        }
    }))
}
