//! Counts the calls of a map, and decides which edge each belongs to.
//!
//! An answered call counts as the span that answers it. An unanswered one counts as the span of its caller, and so does
//! one whose answer is not its child, because a platform has withheld the span between them.
//! Does not own: which spans are joined ([`vivace_traceql_evaluation::joins`]), whose an address is (`addresses`),
//! and which messages go through a queue instead (`queues`).

use std::collections::{BTreeMap, BTreeSet};

use vivace_model::counted;
use vivace_model::time_units::{HOUR, SECOND};
use vivace_query::{Aggregate, Group, GroupingId, Groups};
use vivace_trace::roles::Call;
use vivace_traceql_evaluation::LabelKey;
use vivace_traceql_evaluation::joins::PARENT_REACH;
use vivace_traceql_syntax::ast::{Attribute, Field, FieldExpr, Intrinsic, Kind, Pipeline};

use super::queues::{QueueBuilder, Queues, destination_attributes, is_consumer, is_no_consumer};
use crate::JOB_GROUPS_MAX;
use crate::addresses::{Address, Addresses, Target};
use crate::dependencies::{Calls, call_attributes, call_of, text_of};
use crate::latency::LatencyTally;
use crate::namesakes::{Namesakes, Of, ServiceKey};
use crate::roles::{is_outside_requests, is_request};

/// The map warns if one in this many calls to a service lack their parent. A few always do: parents end last.
const UNJOINED_ONE_IN: u64 = 10;

/// The services and calls of a time range.
#[derive(Default)]
pub(super) struct Links {
    pub(super) namesakes: Namesakes,
    pub(super) services: BTreeSet<ServiceKey>,
    pub(super) between_services: BTreeMap<ServicePair, ServiceCalls>,
    pub(super) dependencies: BTreeMap<Address, DependencyCalls>,
    pub(super) queues: Queues,
    /// By their service.
    pub(super) arrivals: BTreeMap<ServiceKey, Arrivals>,
    /// The hosts at which some unanswered calls were meant for a service.
    pub(super) service_hosts: BTreeSet<Option<String>>,
    /// The number of calls that belong to no request, by caller and callee.
    outside_requests: BTreeMap<(ServiceKey, Target<ServiceKey>), u64>,
    addresses: Addresses<ServiceKey>,
    /// The number of consumer spans, by the service and the system of the span that sent their message.
    consumed: BTreeMap<(ServiceKey, String), u64>,
}

/// The ends of an edge.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ServicePair {
    pub(super) caller: ServiceKey,
    pub(super) callee: ServiceKey,
}

/// The calls from one service to another.
#[derive(Default)]
pub(super) struct ServiceCalls {
    /// Its hosts are those of the unanswered calls.
    pub(super) calls: Calls,
    /// The number of calls that consumer spans have answered.
    pub(super) queued: u64,
    /// Whether all calls count as the spans of their caller: their answers are outside the scope, or no children.
    pub(super) counts_callers: bool,
    /// Whether further children are drawn through a queue.
    pub(super) has_queue: bool,
    /// The remote calls that name the callee.
    answered: LatencyTally,
    /// The others, until they are [settled](Self::settle_unanswered).
    unanswered: Calls,
}

/// The calls to something that is no service.
#[derive(Default)]
pub(super) struct DependencyCalls {
    /// The unanswered calls of all services.
    pub(super) total: Calls,
    /// The services that have made them.
    pub(super) callers: BTreeSet<ServiceKey>,
    /// The same by service.
    pub(super) sent: BTreeMap<ServiceKey, Calls>,
    /// The calls in which a service asks for messages.
    pub(super) received: BTreeMap<ServiceKey, Calls>,
    /// The number of calls that it has passed on to a service, as brokers and gateways do. By their caller.
    pub(super) answered: BTreeMap<ServiceKey, u64>,
}

/// The numbers of server and consumer spans that name a parent.
#[derive(Default)]
pub(super) struct Arrivals {
    all: u64,
    /// Those whose parent was not found.
    pub(super) unjoined: u64,
}

/// The groupings that find [`Links`].
pub(super) struct LinkGroupings {
    /// The only service whose calls are wanted.
    around: Option<String>,
    /// The number of all spans, by their service.
    services: GroupingId,
    /// All spans but consumers, by their service and that of their parent.
    children: GroupingId,
    /// The consumers, by both services and by their queue.
    consumers: GroupingId,
    /// Those that are requests, by their service and their queue. Under a mask, `consumers` needs a visible parent.
    deliveries: GroupingId,
    /// The spans of [`Arrivals`], by both services, their queue, and the system that their parent calls.
    arrivals: GroupingId,
    /// All calls, by caller, address and callee.
    calls: GroupingId,
    /// The calls that no child stands for, by caller and address.
    unanswered: GroupingId,
    /// The number of calls that belong to no request, by caller, address and callee.
    outside_requests: GroupingId,
    /// The answered calls, by caller and callee, if some callees may be outside the scope.
    outgoing: Option<GroupingId>,
}

impl LinkGroupings {
    /// Adds the groupings to an aggregate.
    pub(super) fn new(aggregate: &mut Aggregate, around: Option<&str>, is_masked: bool) -> Self {
        aggregate.accepts_calls = true;
        aggregate.job_groups_max = Some(JOB_GROUPS_MAX);
        let both_services = [Of::Parent, Of::Span].map(Of::attributes).concat();
        let by_address =
            [&Of::Span.attributes()[..], &call_attributes(), &[Intrinsic::Queue.into()]].concat();

        let services = aggregate.count(Pipeline::filter([]), &Of::Span.attributes());

        // The queries of a caller with a mask may not use `parent.`.
        let is_near = around
            .filter(|_| !is_masked)
            .map(|name| FieldExpr::any([Of::Span, Of::Parent].map(|of| of.name().equals(name))));
        let spans = Pipeline::filter(is_near);
        let children = LatencyTally::grouping(aggregate, spans.clone().and(is_no_consumer()), &both_services);

        // The far side of a queue belongs to the surroundings of a service, so all consumers are needed.
        let by_queue = [&both_services[..], &destination_attributes()].concat();
        let all_consumers = Pipeline::filter([is_consumer()]);
        let consumers = LatencyTally::grouping(aggregate, all_consumers.clone(), &by_queue);
        let by_delivery =
            [&Of::Span.attributes()[..], &destination_attributes(), &[Intrinsic::Redelivery.into()]].concat();
        let deliveries = LatencyTally::grouping(aggregate, all_consumers.and(is_request()), &by_delivery);

        let is_called =
            FieldExpr::any([Kind::Server, Kind::Consumer].map(|kind| Intrinsic::Kind.equals(kind)));
        let names_parent = FieldExpr::Not(Box::new(FieldExpr::is_root()));
        let by_system = [&by_queue[..], &[parent_system()]].concat();
        let arrivals = aggregate.count(spans.and(is_called).and(names_parent), &by_system);

        let all_calls = Pipeline::filter([Intrinsic::Call.is_present()]);
        let calls = LatencyTally::grouping(
            aggregate,
            all_calls.clone(),
            &[&by_address[..], &Of::Callee.attributes()].concat(),
        );

        let by_callee = [&by_address[..], &Of::Callee.attributes()].concat();
        let outside_requests = aggregate.count(all_calls.clone().and(is_outside_requests()), &by_callee);

        let is_poll = Intrinsic::Call.equals(Call::Receive.name());
        let mut unanswered = all_calls.and(FieldExpr::any([Intrinsic::Callee.is_absent(), is_poll]));
        if let Some(name) = around {
            let may_call_it = Intrinsic::Call.equals(Call::Remote.name());
            unanswered = unanswered.and(FieldExpr::any([Attribute::service().equals(name), may_call_it]));
        }

        Self {
            around: around.map(str::to_owned),
            services,
            children,
            consumers,
            deliveries,
            arrivals,
            calls,
            unanswered: LatencyTally::grouping(aggregate, unanswered, &by_address),
            outside_requests,
            outgoing: None,
        }
    }

    /// Also finds the calls to services whose own spans the aggregate leaves out.
    pub(super) fn add_outgoing(&mut self, aggregate: &mut Aggregate) {
        let answered = Pipeline::filter([Intrinsic::Callee.is_present()]);
        let by = [&Of::Span.attributes()[..], &Of::Callee.attributes(), &[Intrinsic::Kind.into()]].concat();
        self.outgoing = Some(LatencyTally::grouping(aggregate, answered, &by));
    }

    /// The calls of a map, which tells namesakes apart and draws queues.
    pub(super) fn read(&self, groups: &Groups) -> Links {
        let namesakes = Namesakes::among(groups.of(self.services).map(ServiceKey::of));
        let mut links = self.read_addresses(groups, namesakes);

        let named = groups.of(self.calls).chain(groups.of(self.deliveries));
        let mut queues = QueueBuilder::new(&links.namesakes, &links.addresses, named);
        groups.of(self.calls).for_each(|group| queues.add_calls(group));
        groups.of(self.consumers).for_each(|group| queues.add_parents(group));
        groups.of(self.deliveries).for_each(|group| queues.add_deliveries(group));
        links.queues = queues.finish();

        self.read_edges(groups, links)
    }

    /// The calls between services that are known by their names alone. A message is a call of its consumer.
    pub(super) fn read_direct(&self, groups: &Groups) -> Links {
        self.read_edges(groups, self.read_addresses(groups, Namesakes::default()))
    }

    /// No address can be resolved before all are known.
    fn read_addresses(&self, groups: &Groups, namesakes: Namesakes) -> Links {
        let mut links = Links { namesakes, ..Links::default() };
        groups.of(self.services).for_each(|group| links.add_service(group));
        groups.of(self.calls).for_each(|group| links.add_address(group));
        links
    }

    fn read_edges(&self, groups: &Groups, mut links: Links) -> Links {
        groups.of(self.children).for_each(|group| links.add_children(group));
        groups.of(self.consumers).for_each(|group| links.add_consumers(group));
        groups.of(self.arrivals).for_each(|group| links.add_arrivals(group));
        if let Some(outgoing) = self.outgoing {
            groups.of(outgoing).for_each(|group| links.add_outgoing(group));
        }

        groups.of(self.unanswered).for_each(|group| links.add_unanswered(group, self.around.as_deref()));
        groups.of(self.calls).for_each(|group| links.add_answered(group));
        groups.of(self.outside_requests).for_each(|group| links.add_outside_requests(group));
        links.remove_intermediaries();
        links.bridge_withheld_parents();
        links.between_services.values_mut().for_each(ServiceCalls::settle_unanswered);
        links.between_services.retain(|_, edge| !edge.has_queue || edge.calls.tally.count() > 0);

        if let Some(name) = &self.around {
            links
                .between_services
                .retain(|ends, _| ends.caller.name.text == *name || ends.callee.name.text == *name);
            links.arrivals.retain(|service, _| service.name.text == *name);
        }
        links
    }
}

fn parent_system() -> Attribute {
    Attribute::from(Intrinsic::PeerSystem).of_parent()
}

fn count_of(group: Group<'_>) -> u64 {
    group.intervals.iter().map(|(_, stats)| stats.count).sum()
}

impl ServiceCalls {
    /// Adds the unanswered calls, unless most of them and their errors are already counted as children.
    /// If clocks differ by minutes, a child still finds its parent, but that has no callee.
    fn settle_unanswered(&mut self) {
        let Calls { tally, hosts } = std::mem::take(&mut self.unanswered);
        let children = &mut self.calls.tally;

        let distant_children = children.count().saturating_sub(self.queued + self.answered.count());
        // A proxy that retries makes further children, too, and these must not hide an outage.
        let is_outage = tally.errors() > children.errors() || tally.errors() * 2 > tally.count();
        if distant_children * 2 < tally.count() || is_outage {
            children.merge(&tally);
            self.calls.hosts = hosts;
        }
    }
}

impl Links {
    /// Names the service with most unknown callers, among those where at least a tenth of the calls lack a parent.
    pub(super) fn why_callers_are_unknown(&self) -> Option<String> {
        let affected = self.arrivals.iter().filter(|(_, arrivals)| {
            arrivals.unjoined > 0 && arrivals.unjoined.saturating_mul(UNJOINED_ONE_IN) >= arrivals.all
        });
        let (service, arrivals) = affected.max_by_key(|(_, arrivals)| arrivals.unjoined)?;

        let requests = counted(arrivals.unjoined, "request");
        let hours = PARENT_REACH.as_secs() / (HOUR / SECOND);
        Some(format!("for {requests} of {}, no parent span was found within {hours} hours", service.text))
    }

    /// The number of such calls that belong to no request; none if there are none.
    pub(super) fn outside_requests(&self, caller: &ServiceKey, callee: Target<ServiceKey>) -> Option<u64> {
        self.outside_requests.get(&(caller.clone(), callee)).copied()
    }

    /// The type and the address of some calls, unless they have no address or are drawn through a queue.
    fn direct_call(&self, group: Group<'_>) -> Option<(Call, Address)> {
        call_of(group).filter(|_| !self.queues.has_calls(&self.namesakes.service(Of::Span, group), group))
    }

    /// The edge from the parents of some spans, if these are in another service.
    fn edge_from_parent(&mut self, group: Group<'_>) -> Option<&mut ServiceCalls> {
        let callee = self.namesakes.service(Of::Span, group);
        let caller = self.namesakes.neighbour(Of::Parent, group).filter(|caller| *caller != callee)?;
        Some(self.between_services.entry(ServicePair { caller, callee }).or_default())
    }

    fn add_service(&mut self, group: Group<'_>) {
        let service = self.namesakes.service(Of::Span, group);
        let namespace = ServiceKey::of(group).namespace_text();

        self.addresses.add_service(service.clone(), &service.name.text, namespace.as_deref());
        self.services.insert(service);
    }

    fn add_children(&mut self, group: Group<'_>) {
        if let Some(edge) = self.edge_from_parent(group) {
            edge.calls.tally.add(group);
        }
    }

    fn add_consumers(&mut self, group: Group<'_>) {
        let has_queue = self.queues.has_consumers(&self.namesakes.service(Of::Span, group), group);
        let Some(edge) = self.edge_from_parent(group) else { return };

        if has_queue {
            edge.has_queue = true;
        } else {
            edge.calls.tally.add(group);
            edge.queued += count_of(group);
        }
    }

    fn add_outgoing(&mut self, group: Group<'_>) {
        let caller = self.namesakes.service(Of::Span, group);
        let Some(callee) =
            self.namesakes.neighbour(Of::Callee, group).filter(|callee| !self.services.contains(callee))
        else {
            return;
        };

        let edge = self.between_services.entry(ServicePair { caller, callee }).or_default();
        edge.counts_callers = true;
        edge.calls.tally.add(group);
        if *group.label(&Intrinsic::Kind.into()) == LabelKey::Kind(Kind::Producer) {
            edge.queued += count_of(group);
        }
    }

    fn add_arrivals(&mut self, group: Group<'_>) {
        let service = self.namesakes.service(Of::Span, group);
        let caller = self.namesakes.neighbour(Of::Parent, group);
        let count = count_of(group);

        let arrivals = self.arrivals.entry(service.clone()).or_default();
        arrivals.all += count;
        match (caller, text_of(group, &parent_system())) {
            (None, _) => arrivals.unjoined += count,
            (Some(caller), Some(system))
                if caller != service && !self.queues.has_consumers(&service, group) =>
            {
                *self.consumed.entry((caller, system.to_owned())).or_default() += count;
            }
            _ => {}
        }
    }

    fn add_address(&mut self, group: Group<'_>) {
        let Some((call, address)) = call_of(group) else { return };
        let caller = self.namesakes.service(Of::Span, group);
        let callee = self.namesakes.neighbour(Of::Callee, group);
        self.addresses.add_call(&caller, &address, callee.as_ref());

        if call == Call::Remote
            && let Some(callee) = callee.filter(|callee| *callee != caller)
        {
            self.between_services.entry(ServicePair { caller, callee }).or_default().answered.add(group);
        }
    }

    /// Counts the spans of the caller for each edge on which most answers are not the children of their calls.
    fn bridge_withheld_parents(&mut self) {
        for (ends, edge) in &mut self.between_services {
            let children = edge.calls.tally.count();
            if children * 2 >= edge.answered.count() {
                continue;
            }

            if let Some(arrivals) = self.arrivals.get_mut(&ends.callee) {
                arrivals.unjoined = arrivals.unjoined.saturating_sub(edge.answered.count() - children);
            }
            edge.calls.tally = edge.answered.clone();
            edge.counts_callers = true;
            edge.queued = 0;
        }
    }

    fn add_unanswered(&mut self, group: Group<'_>, around: Option<&str>) {
        let Some((call, address)) = self.direct_call(group) else { return };
        let caller = self.namesakes.service(Of::Span, group);

        match self.addresses.resolve(&caller, &address) {
            Target::Service(callee) => {
                let edge = self.between_services.entry(ServicePair { caller, callee }).or_default();
                edge.unanswered.add(&address, group);
                self.service_hosts.insert(address.host);
            }
            Target::Dependency(_) if around.is_some_and(|name| name != caller.name.text) => {}
            Target::Dependency(fullest) => {
                let dependency = self.dependencies.entry(fullest).or_default();
                dependency.total.add_sent(call, &address, group);
                dependency.callers.insert(caller.clone());

                let edges =
                    if call == Call::Receive { &mut dependency.received } else { &mut dependency.sent };
                edges.entry(caller).or_default().add(&address, group);
            }
        }
    }

    fn add_outside_requests(&mut self, group: Group<'_>) {
        let Some((_, address)) = self.direct_call(group).filter(|(call, _)| *call != Call::Receive) else {
            return;
        };
        let caller = self.namesakes.service(Of::Span, group);
        let callee = match self.namesakes.neighbour(Of::Callee, group) {
            Some(service) => Target::Service(service),
            None => self.addresses.resolve(&caller, &address),
        };
        *self.outside_requests.entry((caller, callee)).or_default() += count_of(group);
    }

    fn add_answered(&mut self, group: Group<'_>) {
        if let Some((call, address)) = self.direct_call(group)
            && call != Call::Receive
            && *group.label(Of::Callee.name()) != LabelKey::Nil
            && let Some(dependency) = self.dependencies.get_mut(self.addresses.fullest(&address))
        {
            let caller = self.namesakes.service(Of::Span, group);
            *dependency.answered.entry(caller).or_default() += count_of(group);
        }
    }

    /// Removes the edge to a broker or gateway that has passed on most calls, unless some of the others have failed.
    /// The answers to these are just not there yet, or were not sampled.
    fn remove_intermediaries(&mut self) {
        for (address, dependency) in &mut self.dependencies {
            dependency.sent.retain(|caller, unanswered| {
                let answered = dependency.answered.get(caller).copied().unwrap_or_default();
                let all = answered + unanswered.tally.count();

                // A producer does not know of a consumer that starts much later, but that knows of the producer.
                let consumed =
                    address.system.clone().and_then(|system| self.consumed.get(&(caller.clone(), system)));
                let passed_on = answered.max(consumed.copied().unwrap_or_default());
                passed_on * 2 < all || unanswered.tally.errors() > 0
            });
        }
        self.dependencies
            .retain(|_, dependency| !dependency.sent.is_empty() || !dependency.received.is_empty());
    }
}
