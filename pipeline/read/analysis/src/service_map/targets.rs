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
const QUEUE: &str = "queue";
pub(super) const EXTERNAL: &str = "external";

/// The first of these attributes that a call has names its target, and says what kind that is.
const NAMING: [(&str, &str); 6] = [
    ("db.system.name", DATABASE),
    ("db.system", DATABASE),
    ("messaging.system", QUEUE),
    ("service.peer.name", EXTERNAL),
    ("peer.service", EXTERNAL),
    ("server.address", EXTERNAL),
];
static ATTRIBUTES: LazyLock<[Attribute; 6]> = LazyLock::new(|| NAMING.map(|(key, _)| Attribute::span(key)));
/// The same attributes of the parent, but for databases: these are on the map even if their calls have children.
pub(super) static PARENT_ATTRIBUTES: LazyLock<Vec<Attribute>> =
    LazyLock::new(|| answerable_namings().map(|(key, _)| Attribute::span(key).of_parent()).collect());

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

/// What tells a target from others.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TargetKey {
    name: String,
    kind: &'static str,
}

/// A value of one of the naming attributes.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Naming {
    /// The index of the attribute in [`NAMING`].
    index: usize,
    value: Name,
}

fn answerable_namings() -> impl Iterator<Item = (&'static str, &'static str)> {
    NAMING.into_iter().filter(|(_, kind)| *kind != DATABASE)
}

fn is_call() -> FieldExpr {
    FieldExpr::any([Intrinsic::Kind.equals(Kind::Client), Intrinsic::Kind.equals(Kind::Producer)])
}

/// The conditions for client spans that have none of the naming attributes.
pub(super) fn unnamed_calls() -> Vec<FieldExpr> {
    let mut conditions = vec![Intrinsic::Kind.equals(Kind::Client)];
    conditions.extend(ATTRIBUTES.iter().map(Field::is_absent));
    conditions
}

/// Counts the calls that have children, in groups for [`target_of`].
pub(super) fn count_answered(aggregate: &mut Aggregate) -> GroupingId {
    let has_children = Intrinsic::ChildCount.op(BinaryOp::Greater, 0);
    aggregate.count(Pipeline::filter([is_call(), has_children]), &*ATTRIBUTES)
}

/// Groups the calls for [`targets`].
pub(super) fn group_calls(aggregate: &mut Aggregate) -> GroupingId {
    let mut by = ATTRIBUTES.to_vec();
    by.push(Attribute::service());
    aggregate.group(Pipeline::filter([is_call()]), &by, Measures::latency())
}

/// All databases, and what else leaves most of its calls without a child.
pub(super) fn targets(
    groups: &Groups,
    calls: GroupingId,
    answered: &BTreeMap<TargetKey, u64>,
) -> Vec<Target> {
    let mut conditions = Conditions::default();
    let by_target_and_caller = groups.totals_by(calls, |group| {
        let target = conditions.add(group)?;
        Some((target, service_of(group)))
    });

    let mut callers_by_target = BTreeMap::<TargetKey, BTreeMap<Name, Stats>>::new();
    for ((target, caller), stats) in by_target_and_caller {
        callers_by_target.entry(target).or_default().insert(caller, stats);
    }

    let mut targets = Vec::new();
    for (target, callers) in callers_by_target {
        let calls: Stats = callers.values().sum();
        let is_mostly_unanswered = answered.get(&target).is_none_or(|answered| answered * 2 < calls.count);

        if target.kind == DATABASE || is_mostly_unanswered {
            let conditions = conditions.of(&target);
            targets.push(Target { name: target.name, kind: target.kind, conditions, calls, callers });
        }
    }
    targets
}

/// The naming attributes that these calls have.
fn namings(calls: Group<'_>) -> impl Iterator<Item = Naming> {
    ATTRIBUTES.iter().enumerate().filter_map(move |(index, attribute)| match calls.label(attribute) {
        LabelKey::Nil => None,
        label => Some(Naming { index, value: Name::of(label) }),
    })
}

/// The target of these calls.
pub(super) fn target_of(calls: Group<'_>) -> Option<TargetKey> {
    let first = namings(calls).next()?;
    let (_, kind) = NAMING[first.index];
    Some(TargetKey { name: first.value.text, kind })
}

/// The target that the parents of these spans name. They must be grouped by [`PARENT_ATTRIBUTES`].
pub(super) fn target_of_parent(children: Group<'_>) -> Option<TargetKey> {
    let mut labels =
        PARENT_ATTRIBUTES.iter().map(|attribute| children.label(attribute)).zip(answerable_namings());
    let (label, (_, kind)) = labels.find(|(label, _)| **label != LabelKey::Nil)?;
    Some(TargetKey { name: Name::of(label).text, kind })
}

/// Makes the shortest conditions that tell the calls of targets apart.
#[derive(Default)]
struct Conditions {
    /// What names each target in its calls.
    namings: BTreeMap<TargetKey, BTreeSet<Naming>>,
    /// The attributes that come first in some calls with this value.
    preceding: BTreeMap<Naming, BTreeSet<usize>>,
}

impl Conditions {
    /// Takes note of calls, and returns their target.
    fn add(&mut self, calls: Group<'_>) -> Option<TargetKey> {
        let target = target_of(calls)?;

        let mut namings = namings(calls);
        let first = namings.next()?;
        for later in namings {
            self.preceding.entry(later).or_default().insert(first.index);
        }

        self.namings.entry(target.clone()).or_default().insert(first);
        Some(target)
    }

    /// The conditions that the calls of a target meet, and no other spans.
    fn of(&self, target: &TargetKey) -> Vec<FieldExpr> {
        let namings = self.namings.get(target).into_iter().flatten();
        let mut alternatives: Vec<_> = namings.map(|naming| self.named_by(naming)).collect();

        let mut conditions = if alternatives.len() == 1 {
            alternatives.remove(0)
        } else {
            vec![FieldExpr::any(alternatives.into_iter().map(FieldExpr::all))]
        };
        conditions.push(is_call());
        conditions
    }

    /// The conditions that a call has this value, and that no other attribute names its target instead.
    fn named_by(&self, naming: &Naming) -> Vec<FieldExpr> {
        let mut conditions = vec![naming.value.is_in(&ATTRIBUTES[naming.index])];
        if let Some(preceding) = self.preceding.get(naming) {
            conditions.extend(preceding.iter().map(|index| ATTRIBUTES[*index].is_absent()));
        }
        conditions
    }
}
