//! The part of a map that needs full traces: which services have children in which, and which calls have any.
//! Does not own: which spans are joined ([`vivace_traceql::joins`]).

use std::collections::BTreeMap;

use vivace_model::counted;
use vivace_model::time_units::{HOUR, SECOND};
use vivace_query::{Aggregate, Group, GroupingId, Groups, Measures, Stats};
use vivace_traceql::LabelKey;
use vivace_traceql::ast::{Attribute, BinaryOp, Field, FieldExpr, Intrinsic, Kind, Pipeline};
use vivace_traceql::joins::PARENT_REACH;

use crate::dependencies::{ATTRIBUTES, Direction, Identity, PARENT_ATTRIBUTES, Spelling, UrlHost, is_call};
use crate::namesakes::{Namesakes, Of, ServiceKey};

/// The map warns if one in this many calls to a service lack their parent. A few always do: parents end last.
const UNJOINED_ONE_IN: u64 = 10;

/// Parents and children of the time range.
pub(super) struct Children {
    /// The spans whose parent belongs to another service.
    pub(super) calls: BTreeMap<ServicePair, Stats>,
    /// Those of them that are consumers.
    pub(super) consumers: BTreeMap<ServicePair, Stats>,
    /// The number of calls that have a child, by their dependency.
    pub(super) answered: BTreeMap<Identity, u64>,
    /// By their service.
    pub(super) arrivals: BTreeMap<ServiceKey, Arrivals>,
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
    pub(super) caller: ServiceKey,
    pub(super) callee: ServiceKey,
}

/// The groupings that find [`Children`].
pub(super) struct ChildrenGroupings {
    namesakes: Namesakes,
    /// All spans, by their kind, their service and that of their parent.
    spans: GroupingId,
    /// The calls that have children, by the dependency that they name.
    answered: GroupingId,
    /// Those that name it in their URL only.
    answered_by_url: Vec<(Identity, GroupingId)>,
    /// The spans of [`Arrivals`], by both services and by the dependency that their parent names.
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
    pub(super) fn new(aggregate: &mut Aggregate, namesakes: Namesakes, url_hosts: &[UrlHost]) -> Self {
        aggregate.accepts_calls = true;
        let both_services = [Of::Parent, Of::Span].map(|of| namesakes.attributes(of)).concat();

        let by_kind = [&both_services[..], &[Intrinsic::Kind.into()]].concat();
        let spans = aggregate.group(Pipeline::filter([]), &by_kind, Measures::latency());

        let has_children = Intrinsic::ChildCount.op(BinaryOp::Greater, 0);
        let answered = aggregate.count(Pipeline::filter([is_call(), has_children.clone()]), &*ATTRIBUTES);
        let mut answered_by_url = Vec::new();
        for host in url_hosts {
            let calls = Pipeline::filter(host.conditions()).and(has_children.clone());
            answered_by_url.push((host.identity(), aggregate.count(calls, &[])));
        }

        let is_called =
            FieldExpr::any([Kind::Server, Kind::Consumer].map(|kind| Intrinsic::Kind.equals(kind)));
        let has_parent = Intrinsic::NestedSetParent.op(BinaryOp::GreaterOrEqual, 0);
        let by_dependency = [&both_services[..], &PARENT_ATTRIBUTES].concat();
        let arrivals = aggregate.count(Pipeline::filter([is_called, has_parent]), &by_dependency);

        Self { namesakes, spans, answered, answered_by_url, arrivals }
    }

    pub(super) fn read(&self, groups: &Groups) -> Children {
        let is_consumer =
            |group: Group<'_>| *group.label(&Intrinsic::Kind.into()) == LabelKey::Kind(Kind::Consumer);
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
    fn answered(&self, groups: &Groups) -> BTreeMap<Identity, u64> {
        let by_parents = groups.totals_by(self.answered, |group| {
            let spelling = Spelling::of(group);
            spelling.identity().filter(|_| spelling.direction() == Direction::Sent)
        });
        let by_children = groups.totals_by(self.arrivals, |group| {
            self.services_of(group).and_then(|_| Spelling::of_parent(group).identity())
        });

        let mut answered = BTreeMap::<Identity, u64>::new();
        for (dependency, stats) in by_parents.into_iter().chain(by_children) {
            let count = answered.entry(dependency).or_default();
            *count = stats.count.max(*count);
        }
        for (dependency, grouping) in &self.answered_by_url {
            *answered.entry(dependency.clone()).or_default() += groups.total(*grouping).count;
        }
        answered
    }

    fn arrivals(&self, groups: &Groups) -> BTreeMap<ServiceKey, Arrivals> {
        let mut by_service = BTreeMap::<ServiceKey, Arrivals>::new();
        for group in groups.of(self.arrivals) {
            let arrivals = by_service.entry(self.namesakes.service(Of::Span, group)).or_default();
            let count = group.total().count;

            arrivals.all += count;
            if !has_parent(group) {
                arrivals.unjoined += count;
            }
        }
        by_service
    }

    /// None if the spans have no parent, or one of their own service.
    fn services_of(&self, group: Group<'_>) -> Option<ServicePair> {
        let caller = self.namesakes.service(Of::Parent, group);
        let callee = self.namesakes.service(Of::Span, group);
        (has_parent(group) && caller != callee).then_some(ServicePair { caller, callee })
    }
}

/// Whether the parent of these spans was found.
fn has_parent(group: Group<'_>) -> bool {
    *group.label(&Attribute::parent_service()) != LabelKey::Nil
}
