//! Finds what services call but what sends no spans: databases, queues, the servers of others.
//! Owns: the attributes that name a target, and the conditions that find its calls.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use vivace_query::{Aggregate, Group, GroupingId, Groups, Measures, Stats};
use vivace_traceql::LabelKey;
use vivace_traceql::ast::{Attribute, BinaryOp, Field, FieldExpr, Intrinsic, Kind, Pipeline};

use crate::name::Name;
use crate::services::service_of;

const DATABASE: &str = "database";
pub(super) const EXTERNAL: &str = "external";
/// The first of these attributes that a call has names its target, and says what kind that is.
const NAMING: [(&str, &str); 6] = [
    ("db.system.name", DATABASE),
    ("db.system", DATABASE),
    ("messaging.system", "queue"),
    ("service.peer.name", EXTERNAL),
    ("peer.service", EXTERNAL),
    ("server.address", EXTERNAL),
];
static ATTRIBUTES: LazyLock<[Attribute; 6]> = LazyLock::new(|| NAMING.map(|(key, _)| Attribute::span(key)));

/// Something that is called and sends no spans.
pub(super) struct Target {
    pub(super) name: String,
    pub(super) kind: &'static str,
    /// Its calls meet all of these, and no other span of the range does.
    pub(super) conditions: Vec<FieldExpr>,
    pub(super) calls: Stats,
    /// The same calls by their service.
    pub(super) callers: BTreeMap<Name, Stats>,
}

/// Name and kind of a target.
pub(super) type Key = (String, &'static str);
/// An index in [`NAMING`], and a value of that attribute.
type Naming = (usize, Name);

fn is_call() -> FieldExpr {
    FieldExpr::any([Kind::Client, Kind::Producer].map(|kind| Intrinsic::Kind.equals(kind)))
}

/// The conditions for client spans that have none of the naming attributes.
pub(super) fn unnamed_calls() -> impl Iterator<Item = FieldExpr> {
    [Intrinsic::Kind.equals(Kind::Client)].into_iter().chain(ATTRIBUTES.iter().map(Field::is_absent))
}

/// Counts the calls that have children, in groups for [`key_of`].
pub(super) fn count_answered(aggregate: &mut Aggregate) -> GroupingId {
    aggregate
        .count(Pipeline::filter([is_call(), Intrinsic::ChildCount.op(BinaryOp::Greater, 0)]), &*ATTRIBUTES)
}

/// Groups the calls for [`targets`].
pub(super) fn group_calls(aggregate: &mut Aggregate) -> GroupingId {
    let by = [&ATTRIBUTES[..], &[Attribute::service()]].concat();
    aggregate.group(Pipeline::filter([is_call()]), &by, Measures::latency())
}

/// Whether some calls have none of the naming attributes.
pub(super) fn has_unnamed(groups: &Groups, calls: GroupingId) -> bool {
    groups.of(calls).any(|group| key_of(group).is_none())
}

/// All databases, and what else leaves most of its calls without a child.
pub(super) fn targets(groups: &Groups, calls: GroupingId, answered: &BTreeMap<Key, Stats>) -> Vec<Target> {
    let (mut all, mut conditions) = (BTreeMap::<Key, BTreeMap<_, _>>::new(), Conditions::default());
    for ((key, caller), stats) in
        groups.totals_by(calls, |group| Some((conditions.add(group)?, service_of(group))))
    {
        all.entry(key).or_default().insert(caller, stats);
    }
    let target = |(key, callers): (Key, BTreeMap<Name, Stats>)| {
        let calls: Stats = callers.values().sum();
        let is_silent =
            key.1 == DATABASE || answered.get(&key).is_none_or(|some| some.count * 2 < calls.count);
        is_silent.then(|| Target {
            conditions: conditions.of(&key),
            name: key.0,
            kind: key.1,
            calls,
            callers,
        })
    };
    all.into_iter().filter_map(target).collect()
}

/// The naming attributes that these calls have.
fn namings(calls: Group<'_>) -> impl Iterator<Item = Naming> {
    let values = ATTRIBUTES.iter().map(move |attribute| calls.label(attribute)).enumerate();
    values.filter(|(_, value)| **value != LabelKey::Nil).map(|(index, value)| (index, Name::of(value)))
}

/// The target of these calls.
pub(super) fn key_of(calls: Group<'_>) -> Option<Key> {
    namings(calls).next().map(|(index, name)| (name.text, NAMING[index].1))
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
    fn add(&mut self, calls: Group<'_>) -> Option<Key> {
        let (key, mut namings) = (key_of(calls)?, namings(calls));
        let first = namings.next()?;
        for later in namings {
            self.preceding.entry(later).or_default().insert(first.0);
        }
        self.namings.entry(key.clone()).or_default().insert(first);
        Some(key)
    }

    fn of(&self, key: &Key) -> Vec<FieldExpr> {
        let alternative = |naming @ (index, name): &Naming| {
            let absent =
                self.preceding.get(naming).into_iter().flatten().map(|it| ATTRIBUTES[*it].is_absent());
            [name.is_in(&ATTRIBUTES[*index])].into_iter().chain(absent).collect::<Vec<_>>()
        };
        let alternatives: Vec<_> = self.namings.get(key).into_iter().flatten().map(alternative).collect();
        match alternatives.as_slice() {
            [only] => [only, &[is_call()][..]].concat(),
            _ => vec![FieldExpr::any(alternatives.into_iter().map(FieldExpr::all)), is_call()],
        }
    }
}
