//! Finds what services call but what sends no spans: databases, queues, the servers of others.
//! Owns: the attributes that name a target, and the conditions that find its calls.

use std::collections::{BTreeMap, BTreeSet};

use vivace_traceql::SeriesMerger;
use vivace_traceql::ast::Literal;

use crate::QueryError;
use crate::api::common::summaries::scanner::{Scan, Scanner};
use crate::api::common::summaries::services::{Name, SERVICE};
use crate::api::common::summaries::timings::{Timer, Timings};

const CALL: &str = "kind = client || kind = producer";
const DATABASE: &str = "database";
pub(super) const EXTERNAL: &str = "external";
/// The first of these attributes that a call has names its target, and says what kind that is.
const NAMING: [(&str, &str); 6] = [
    ("span.db.system.name", DATABASE),
    ("span.db.system", DATABASE),
    ("span.messaging.system", "queue"),
    ("span.service.peer.name", EXTERNAL),
    ("span.peer.service", EXTERNAL),
    ("span.server.address", EXTERNAL),
];

/// Something that is called and sends no spans.
pub(super) struct Target {
    pub(super) name: String,
    pub(super) kind: String,
    /// What its calls meet, and no other span of the range.
    pub(super) condition: String,
    pub(super) calls: Timings,
    /// The same calls by their service.
    pub(super) callers: Vec<(Name, Timings)>,
}

/// Times calls by the naming attributes, then their service.
pub(super) struct TargetTimer(Timer);

/// Name and kind of a target.
pub(super) type Key = (String, String);
/// An index in [`NAMING`], and a value of that attribute as in queries.
type Naming = (usize, String);

/// The condition for client spans that have none of the naming attributes.
pub(super) fn unnamed_calls() -> String {
    format!("kind = client{}", NAMING.map(|(attribute, _)| format!(" && {attribute} = nil")).concat())
}

/// Counts the calls that have children, with labels for [`key_of`].
pub(super) async fn count_answered(scanner: &Scanner, scan: &mut Scan) -> Result<usize, QueryError> {
    let answered = scanner.spans(&format!("{{ ({CALL}) && span:childCount > 0 }}")).await?;
    let naming = NAMING.map(|(attribute, _)| attribute).join(", ");
    Ok(scan.add(&answered, &format!("count_over_time() by({naming})")))
}

impl TargetTimer {
    pub(super) async fn new(scanner: &Scanner, scan: &mut Scan) -> Result<Self, QueryError> {
        let calls = scanner.spans(&format!("{{ {CALL} }}")).await?;
        let by: Vec<_> = NAMING.iter().map(|(attribute, _)| *attribute).chain([SERVICE]).collect();
        Ok(Self(Timer::new(scan, &calls, &by)))
    }

    /// All databases, and what else leaves most of its calls without a child.
    pub(super) fn targets(&self, merger: &SeriesMerger, answered: &BTreeMap<Key, u64>) -> Vec<Target> {
        let mut callers: BTreeMap<Key, Vec<_>> = BTreeMap::new();
        let by_caller = self.0.groups(merger, |labels| key_of(labels).zip(labels.last().map(Name::of)));
        for ((key, caller), timings) in by_caller {
            callers.entry(key).or_default().push((caller, timings));
        }
        let mut conditions = Conditions::default();
        let mut all = self.0.groups(merger, |labels| conditions.add(labels));
        all.retain(|key, calls| {
            key.1 == DATABASE || answered.get(key).is_none_or(|some| some * 2 < calls.spans())
        });
        let target = |(key, calls): (Key, Timings)| {
            let (condition, callers) = (conditions.of(&key), callers.remove(&key).unwrap_or_default());
            Target { name: key.0, kind: key.1, condition, calls, callers }
        };
        all.into_iter().map(target).collect()
    }
}

/// The naming attributes that a call has, with their indexes.
fn present(labels: &[Literal]) -> impl Iterator<Item = (usize, &Literal)> {
    labels.iter().take(NAMING.len()).enumerate().filter(|(_, value)| **value != Literal::Nil)
}

/// The target of a call with these values of the naming attributes.
pub(super) fn key_of(labels: &[Literal]) -> Option<Key> {
    present(labels).next().map(|(index, value)| (value.plain().into_owned(), NAMING[index].1.to_owned()))
}

/// Makes the shortest conditions that tell the calls of targets apart.
#[derive(Default)]
struct Conditions {
    namings: BTreeMap<Key, BTreeSet<Naming>>,
    /// The attributes that come first in some calls with this value.
    preceding: BTreeMap<Naming, BTreeSet<usize>>,
}

impl Conditions {
    /// Takes note of calls, and returns their target.
    fn add(&mut self, labels: &[Literal]) -> Option<Key> {
        let key = key_of(labels)?;
        let mut namings = present(labels).map(|(index, value)| (index, value.to_string()));
        let first = namings.next()?;
        for later in namings {
            self.preceding.entry(later).or_default().insert(first.0);
        }
        self.namings.entry(key.clone()).or_default().insert(first);
        Some(key)
    }

    fn of(&self, key: &Key) -> String {
        let alternative = |naming: &Naming| {
            let preceding = self.preceding.get(naming).into_iter().flatten();
            let absent: String = preceding.map(|index| format!(" && {} = nil", NAMING[*index].0)).collect();
            format!("{} = {}{absent}", NAMING[naming.0].0, naming.1)
        };
        let alternatives: Vec<_> = self.namings.get(key).into_iter().flatten().map(alternative).collect();
        match alternatives.as_slice() {
            [only] => format!("{only} && ({CALL})"),
            several => format!("(({})) && ({CALL})", several.join(") || (")),
        }
    }
}
