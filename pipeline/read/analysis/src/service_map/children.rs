//! The part of a map that needs full traces: which services have children in which, and which calls have any.

use std::collections::BTreeMap;

use vivace_query::{Aggregate, Group, GroupingId, Groups, Measures, Stats};
use vivace_traceql::LabelKey;
use vivace_traceql::ast::{Attribute, Intrinsic, Kind, Pipeline};

use super::targets::{TargetKey, count_answered, target_of};
use crate::name::Name;

/// Parents and children of the time range.
pub(super) struct Children {
    /// The spans whose parent belongs to another service.
    pub(super) calls: BTreeMap<ServicePair, Stats>,
    /// Those of them that are consumers.
    pub(super) consumers: BTreeMap<ServicePair, Stats>,
    /// Calls that have a child, by their target.
    pub(super) answered: BTreeMap<TargetKey, Stats>,
}

/// The services of a parent and of its child.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ServicePair {
    pub(super) caller: Name,
    pub(super) callee: Name,
}

/// The groupings that find [`Children`].
pub(super) struct ChildrenGroupings {
    /// All spans, by the following three attributes.
    spans: GroupingId,
    parent_service: Attribute,
    service: Attribute,
    kind: Attribute,
    answered: GroupingId,
}

impl ChildrenGroupings {
    /// Adds the groupings to an aggregate.
    pub(super) fn new(aggregate: &mut Aggregate) -> Self {
        aggregate.accepts_calls = true;

        let by = [Attribute::parent_service(), Attribute::service(), Intrinsic::Kind.into()];
        let spans = aggregate.group(Pipeline::filter([]), &by, Measures::latency());
        let answered = count_answered(aggregate);

        let [parent_service, service, kind] = by;
        Self { spans, parent_service, service, kind, answered }
    }

    pub(super) fn read(&self, groups: &Groups) -> Children {
        let is_consumer = |group: Group<'_>| *group.label(&self.kind) == LabelKey::Kind(Kind::Consumer);
        Children {
            calls: groups.totals_by(self.spans, |group| self.services_of(group)),
            consumers: groups
                .totals_by(self.spans, |group| self.services_of(group).filter(|_| is_consumer(group))),
            answered: groups.totals_by(self.answered, target_of),
        }
    }

    /// None if the spans have no parent, or one of their own service.
    fn services_of(&self, group: Group<'_>) -> Option<ServicePair> {
        let caller = group.label(&self.parent_service);
        let callee = group.label(&self.service);
        if caller == callee || *caller == LabelKey::Nil {
            return None;
        }
        Some(ServicePair { caller: Name::of(caller), callee: Name::of(callee) })
    }
}
