//! The part of a map that needs full traces: which services have children in which, and which calls have any.
//! Does not own: which spans are joined ([`vivace_traceql::joins`]).

use std::collections::BTreeMap;

use vivace_model::counted;
use vivace_model::time_units::{HOUR, SECOND};
use vivace_query::{Aggregate, Group, GroupingId, Groups, Measures, Stats};
use vivace_traceql::LabelKey;
use vivace_traceql::ast::{Attribute, BinaryOp, Field, FieldExpr, Intrinsic, Kind, Pipeline};
use vivace_traceql::joins::PARENT_REACH;

use super::targets::{PARENT_ATTRIBUTES, TargetKey, count_answered, target_of, target_of_parent};
use crate::name::Name;
use crate::services::service_of;

/// The map warns if one in this many calls to a service lack their parent. A few always do: parents end last.
const UNJOINED_ONE_IN: u64 = 10;

/// Parents and children of the time range.
pub(super) struct Children {
    /// The spans whose parent belongs to another service.
    pub(super) calls: BTreeMap<ServicePair, Stats>,
    /// Those of them that are consumers.
    pub(super) consumers: BTreeMap<ServicePair, Stats>,
    /// The number of calls that have a child, by their target.
    pub(super) answered: BTreeMap<TargetKey, u64>,
    /// By their service.
    pub(super) arrivals: BTreeMap<Name, Arrivals>,
}

/// The numbers of server and consumer spans that name a parent.
#[derive(Default)]
pub(super) struct Arrivals {
    all: u64,
    /// Those whose parent was not found.
    pub(super) unjoined: u64,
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
    /// The spans of [`Arrivals`], by both services and by the target that their parent names.
    arrivals: GroupingId,
}

impl Children {
    /// Names the service with most unknown callers, if any has so many that an edge may be missing.
    pub(super) fn why_callers_are_unknown(&self) -> Option<String> {
        let affected = self.arrivals.iter().filter(|(_, arrivals)| {
            arrivals.unjoined > 0 && arrivals.unjoined.saturating_mul(UNJOINED_ONE_IN) >= arrivals.all
        });
        let (service, arrivals) = affected.max_by_key(|(_, arrivals)| arrivals.unjoined)?;

        let requests = counted(arrivals.unjoined, "request");
        let hours = PARENT_REACH.as_secs() / (HOUR / SECOND);
        Some(format!("for {requests} of {}, no parent span was found within {hours} hours", service.text))
    }
}

impl ChildrenGroupings {
    /// Adds the groupings to an aggregate.
    pub(super) fn new(aggregate: &mut Aggregate) -> Self {
        aggregate.accepts_calls = true;

        let by = [Attribute::parent_service(), Attribute::service(), Intrinsic::Kind.into()];
        let spans = aggregate.group(Pipeline::filter([]), &by, Measures::latency());
        let answered = count_answered(aggregate);

        let is_called =
            FieldExpr::any([Kind::Server, Kind::Consumer].map(|kind| Intrinsic::Kind.equals(kind)));
        let has_parent = Intrinsic::NestedSetParent.op(BinaryOp::GreaterOrEqual, 0);
        let mut by_target = vec![Attribute::parent_service(), Attribute::service()];
        by_target.extend_from_slice(&PARENT_ATTRIBUTES);
        let arrivals = aggregate.count(Pipeline::filter([is_called, has_parent]), &by_target);

        let [parent_service, service, kind] = by;
        Self { spans, parent_service, service, kind, answered, arrivals }
    }

    pub(super) fn read(&self, groups: &Groups) -> Children {
        let is_consumer = |group: Group<'_>| *group.label(&self.kind) == LabelKey::Kind(Kind::Consumer);
        Children {
            calls: groups.totals_by(self.spans, |group| self.services_of(group)),
            consumers: groups
                .totals_by(self.spans, |group| self.services_of(group).filter(|_| is_consumer(group))),
            answered: self.answered(groups),
            arrivals: self.arrivals(groups),
        }
    }

    /// A call knows only of children that start while it runs. A later child in another service knows of the call, so
    /// no call is drawn both to that service and to a queue.
    fn answered(&self, groups: &Groups) -> BTreeMap<TargetKey, u64> {
        let by_parents = groups.totals_by(self.answered, target_of);
        let by_children = groups
            .totals_by(self.arrivals, |group| self.services_of(group).and_then(|_| target_of_parent(group)));

        let mut answered = BTreeMap::<TargetKey, u64>::new();
        for (target, stats) in by_parents.into_iter().chain(by_children) {
            let count = answered.entry(target).or_default();
            *count = stats.count.max(*count);
        }
        answered
    }

    fn arrivals(&self, groups: &Groups) -> BTreeMap<Name, Arrivals> {
        let mut by_service = BTreeMap::<Name, Arrivals>::new();
        for group in groups.of(self.arrivals) {
            let arrivals = by_service.entry(service_of(group)).or_default();
            let count = group.total().count;

            arrivals.all += count;
            if *group.label(&self.parent_service) == LabelKey::Nil {
                arrivals.unjoined += count;
            }
        }
        by_service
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
