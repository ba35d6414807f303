//! Joins producers and consumers through the queues that they name.
//! Owns: which messages are drawn through a queue. All others remain calls to a broker or to a service (`links`).
//!
//! A queue is known by its name and its system, so a consumer needs no parent and no link. Where the two sides name it
//! differently, as an exchange and its queue, the parents of the consumers tell who sends to them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use vivace_model::IndirectSort;
use vivace_query::Group;
use vivace_trace::roles::Call;
use vivace_traceql_evaluation::LabelKey;
use vivace_traceql_syntax::ast::{Attribute, BinaryOp, Field, FieldExpr, Intrinsic, Kind};

use crate::addresses::Addresses;
use crate::dependencies::{call_of, has_value, text_of};
use crate::latency::LatencyTally;
use crate::namesakes::{Namesakes, Of, ServiceKey};
use crate::roles::is_request;

/// Maximum number of queues on a map: an application may have one for each user. The others count for their broker.
const QUEUES_MAX: usize = 200;

static QUEUE: LazyLock<Attribute> = LazyLock::new(|| Intrinsic::Queue.into());
static SYSTEM: LazyLock<Attribute> = LazyLock::new(|| Intrinsic::PeerSystem.into());
static CALL: LazyLock<Attribute> = LazyLock::new(|| Intrinsic::Call.into());
static REDELIVERY: LazyLock<Attribute> = LazyLock::new(|| Intrinsic::Redelivery.into());

/// The queues of a map.
#[derive(Default)]
pub(super) struct Queues {
    /// Those with most messages come first.
    pub(super) drawn: Vec<(Destination, Queue)>,
    /// What the producers of these queues name.
    sent_to: BTreeSet<Destination>,
    /// What each of their consumers names.
    taken_from: BTreeMap<ServiceKey, BTreeSet<Destination>>,
}

/// What a span says of its queue.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Destination {
    pub(super) name: Option<String>,
    pub(super) system: Option<String>,
}

/// The messages of one queue.
#[derive(Default)]
pub(super) struct Queue {
    pub(super) producers: BTreeMap<ServiceKey, Messages>,
    pub(super) consumers: BTreeMap<ServiceKey, Consumption>,
    /// The numbers of failed calls and of all calls, by the host of the broker.
    hosts: BTreeMap<String, (u64, u64)>,
    /// Whether a span of another service has answered a producer.
    is_answered: bool,
}

/// Some spans, with the destinations that they name.
#[derive(Default)]
pub(super) struct Messages {
    pub(super) tally: LatencyTally,
    destinations: BTreeSet<Destination>,
}

/// What one service takes from one queue.
#[derive(Default)]
pub(super) struct Consumption {
    /// Its requests.
    deliveries: Messages,
    redeliveries: u64,
    /// The calls in which it asks for messages.
    polls: Messages,
    /// The other services in which its consumers have their parents.
    parents: BTreeSet<ServiceKey>,
}

/// Collects the spans of all queues.
pub(super) struct QueueBuilder<'a> {
    namesakes: &'a Namesakes,
    addresses: &'a Addresses<ServiceKey>,
    /// The systems that have a queue of each name.
    systems: BTreeMap<String, BTreeSet<String>>,
    /// It also has the messages that name no queue.
    queues: BTreeMap<Destination, Queue>,
}

/// What spans must be grouped by for [`Destination::of`].
pub(super) fn destination_attributes() -> [Attribute; 2] {
    [QUEUE.clone(), SYSTEM.clone()]
}

impl Queues {
    /// Whether these calls are drawn through a queue.
    pub(super) fn has_calls(&self, caller: &ServiceKey, group: Group<'_>) -> bool {
        match text_of(group, &CALL).and_then(Call::from_name) {
            Some(Call::Queue) => self.sent_to.contains(&Destination::of(group)),
            Some(Call::Receive) => self.has_consumers(caller, group),
            _ => false,
        }
    }

    /// Whether these consumers are drawn through a queue.
    pub(super) fn has_consumers(&self, service: &ServiceKey, group: Group<'_>) -> bool {
        self.taken_from.get(service).is_some_and(|taken| taken.contains(&Destination::of(group)))
    }

    /// The condition that a message to a system is not drawn through a queue; none if no message is.
    pub(super) fn is_other_message(&self, system: Option<&str>) -> Option<FieldExpr> {
        is_none_of(self.sent_to.iter(), system)
    }

    /// The same for the polls of a service.
    pub(super) fn is_other_poll(&self, service: &ServiceKey, system: Option<&str>) -> Option<FieldExpr> {
        is_none_of(self.taken_from.get(service)?.iter(), system)
    }

    /// The same for all its spans.
    pub(super) fn is_other_span(&self, service: &ServiceKey) -> Option<FieldExpr> {
        let is_other = |Destination { name, system }: &Destination| {
            FieldExpr::any([
                has_none_of(Intrinsic::Queue, &[name.as_deref()]),
                has_none_of(Intrinsic::PeerSystem, &[system.as_deref()]),
            ])
        };
        let names_other = FieldExpr::all(self.taken_from.get(service)?.iter().map(is_other));
        Some(FieldExpr::any([is_no_consumer(), names_other]))
    }
}

impl<'a> QueueBuilder<'a> {
    /// `groups` are the calls and the deliveries that will be added.
    pub(super) fn new<'g>(
        namesakes: &'a Namesakes,
        addresses: &'a Addresses<ServiceKey>,
        groups: impl Iterator<Item = Group<'g>>,
    ) -> Self {
        let mut systems = BTreeMap::<String, BTreeSet<String>>::new();
        for group in groups {
            if let Some((name, system)) = text_of(group, &QUEUE).zip(text_of(group, &SYSTEM)) {
                systems.entry(name.to_owned()).or_default().insert(system.to_owned());
            }
        }
        Self { namesakes, addresses, systems, queues: BTreeMap::new() }
    }

    /// Adds calls if they send messages or ask for some.
    pub(super) fn add_calls(&mut self, group: Group<'_>) {
        let Some(call @ (Call::Queue | Call::Receive)) = text_of(group, &CALL).and_then(Call::from_name)
        else {
            return;
        };
        let service = self.namesakes.service(Of::Span, group);
        let callee = self.other_service(Of::Callee, group);
        let host = call_of(group).and_then(|(_, address)| self.addresses.fullest(&address).host.clone());

        let queue = self.queue_of(group);
        if let Some(host) = host {
            let (errors, calls) = queue.hosts.entry(host).or_default();
            *errors += group.total().errors;
            *calls += group.total().count;
        }

        if call == Call::Queue {
            queue.is_answered |= callee.is_some();
            queue.producers.entry(service).or_default().add(group);
        } else {
            queue.consumers.entry(service).or_default().polls.add(group);
        }
    }

    /// Adds consumers that are grouped by the service of their parent.
    pub(super) fn add_parents(&mut self, group: Group<'_>) {
        let service = self.namesakes.service(Of::Span, group);
        let parent = self.other_service(Of::Parent, group);
        self.queue_of(group).consumers.entry(service).or_default().parents.extend(parent);
    }

    /// Adds consumers that are requests.
    pub(super) fn add_deliveries(&mut self, group: Group<'_>) {
        let service = self.namesakes.service(Of::Span, group);
        let consumption = self.queue_of(group).consumers.entry(service).or_default();

        consumption.deliveries.add(group);
        if *group.label(&REDELIVERY) == LabelKey::Bool(true) {
            consumption.redeliveries += group.total().count;
        }
    }

    pub(super) fn finish(mut self) -> Queues {
        for queue in self.queues.values_mut() {
            queue.consumers.retain(|_, consumption| consumption.spans().tally.count() > 0);
        }
        self.join_by_parents();

        // Messages that reach an unknown consumer remain on the direct edge to it.
        let is_drawn = |(destination, queue): &(Destination, Queue)| {
            let is_sent_only = !queue.producers.is_empty() && !queue.is_answered;
            destination.name.is_some() && (is_sent_only || !queue.consumers.is_empty())
        };
        let mut drawn: Vec<_> = self.queues.into_iter().filter(is_drawn).collect();
        drawn.indirect_sort_by_key(|(_, queue)| Reverse(queue.span_count()));
        drawn.truncate(QUEUES_MAX);

        let mut queues = Queues::default();
        for (_, queue) in &drawn {
            queues.sent_to.extend(queue.sent().destinations);
            for (service, Consumption { deliveries, polls, .. }) in &queue.consumers {
                let named = deliveries.destinations.union(&polls.destinations).cloned();
                queues.taken_from.entry(service.clone()).or_default().extend(named);
            }
        }
        Queues { drawn, ..queues }
    }

    /// Moves the consumers of a name to which nobody sends to the queue of their parents, if these have only one that
    /// nobody consumes. Otherwise it removes them: a direct edge says more than a queue without a producer.
    fn join_by_parents(&mut self) {
        let mut unconsumed = BTreeMap::<ServiceKey, BTreeSet<Destination>>::new();
        let mut unmatched = Vec::new();
        for (destination, queue) in &mut self.queues {
            if destination.name.is_none() || queue.producers.is_empty() {
                let with_parents = queue.consumers.extract_if(.., |_, taken| !taken.parents.is_empty());
                unmatched.extend(with_parents.map(|consumer| (destination.system.clone(), consumer)));
            }
            if destination.name.is_none() || queue.consumers.is_empty() {
                for producer in queue.producers.keys() {
                    unconsumed.entry(producer.clone()).or_default().insert(destination.clone());
                }
            }
        }

        for (system, (service, consumption)) in unmatched {
            let candidates: BTreeSet<_> =
                consumption.parents.iter().map(|parent| only(unconsumed.get(parent)?)).collect();
            if let Some(Some(destination)) = only(&candidates)
                && system.as_ref().zip(destination.system.as_ref()).is_none_or(|(own, sent)| own == sent)
            {
                let queue = self.queues.entry((*destination).clone()).or_default();
                queue.consumers.entry(service).or_default().merge(&consumption);
            }
        }
    }

    /// A span that names no system means the queue of that name, unless several systems have one.
    fn queue_of(&mut self, group: Group<'_>) -> &mut Queue {
        let Destination { name, system } = Destination::of(group);
        let system = system.or_else(|| only(self.systems.get(name.as_ref()?)?).cloned());
        self.queues.entry(Destination { name, system }).or_default()
    }

    /// The service of the parent or the callee of some spans, unless that is their own.
    fn other_service(&self, of: Of, group: Group<'_>) -> Option<ServiceKey> {
        let own = self.namesakes.service(Of::Span, group);
        self.namesakes.neighbour(of, group).filter(|other| *other != own)
    }
}

impl Destination {
    fn of(group: Group<'_>) -> Self {
        let [name, system] = [&QUEUE, &SYSTEM].map(|attribute| text_of(group, attribute).map(str::to_owned));
        Self { name, system }
    }

    fn condition(&self) -> FieldExpr {
        FieldExpr::all([
            has_value(Intrinsic::Queue, self.name.as_deref()),
            has_value(Intrinsic::PeerSystem, self.system.as_deref()),
        ])
    }

    /// The conditions for the messages that are sent to its queue.
    pub(super) fn sending(&self, messages: &Messages) -> Vec<FieldExpr> {
        let mut destinations = messages.destinations.clone();
        if destinations.is_empty() {
            destinations.insert(self.clone());
        }
        vec![Intrinsic::Call.equals(Call::Queue.name()), is_any_of(&destinations)]
    }
}

impl Queue {
    /// The messages of all its producers.
    pub(super) fn sent(&self) -> Messages {
        let mut sent = Messages::default();
        self.producers.values().for_each(|messages| sent.merge(messages));
        sent
    }

    /// The host of its broker. Of several, it is the one with most failures, which an incident may name.
    pub(super) fn host(&self) -> Option<String> {
        self.hosts.iter().max_by_key(|(_, calls)| **calls).map(|(host, _)| host.clone())
    }

    fn span_count(&self) -> u64 {
        let taken = self.consumers.values().map(Consumption::spans);
        self.producers.values().chain(taken).map(|messages| messages.tally.count()).sum()
    }
}

impl Messages {
    fn add(&mut self, group: Group<'_>) {
        self.tally.add(group);
        self.destinations.insert(Destination::of(group));
    }

    fn merge(&mut self, other: &Self) {
        self.tally.merge(&other.tally);
        self.destinations.extend(other.destinations.iter().cloned());
    }
}

impl Consumption {
    /// Its deliveries, or else its polls: some libraries have no span for the work on a message.
    pub(super) const fn spans(&self) -> &Messages {
        if self.has_deliveries() { &self.deliveries } else { &self.polls }
    }

    /// The conditions for these spans, beside their service.
    pub(super) fn conditions(&self) -> Vec<FieldExpr> {
        let destinations = is_any_of(&self.spans().destinations);
        if self.has_deliveries() {
            vec![is_consumer(), is_request(), destinations]
        } else {
            vec![Intrinsic::Call.equals(Call::Receive.name()), destinations]
        }
    }

    /// None if only its polls are known.
    pub(super) fn redeliveries(&self) -> Option<u64> {
        self.has_deliveries().then_some(self.redeliveries)
    }

    const fn has_deliveries(&self) -> bool {
        self.deliveries.tally.count() > 0
    }

    fn merge(&mut self, other: &Self) {
        self.deliveries.merge(&other.deliveries);
        self.redeliveries += other.redeliveries;
        self.polls.merge(&other.polls);
    }
}

pub(super) fn is_consumer() -> FieldExpr {
    Intrinsic::Kind.equals(Kind::Consumer)
}

pub(super) fn is_no_consumer() -> FieldExpr {
    Intrinsic::Kind.op(BinaryOp::NotEqual, Kind::Consumer)
}

fn is_any_of(destinations: &BTreeSet<Destination>) -> FieldExpr {
    FieldExpr::any(destinations.iter().map(Destination::condition))
}

/// The condition that a span of this system names none of these destinations.
fn is_none_of<'a>(
    destinations: impl Iterator<Item = &'a Destination>,
    system: Option<&str>,
) -> Option<FieldExpr> {
    let of_system = destinations.filter(|destination| destination.system.as_deref() == system);
    let names: Vec<_> = of_system.map(|destination| destination.name.as_deref()).collect();
    (!names.is_empty()).then(|| has_none_of(Intrinsic::Queue, &names))
}

/// A comparison with a missing value is neither true nor false, so a negation alone would leave out such spans.
fn has_none_of(field: Intrinsic, values: &[Option<&str>]) -> FieldExpr {
    let has_one = FieldExpr::any(values.iter().map(|value| has_value(field, *value)));
    let has_other = FieldExpr::Not(Box::new(has_one));
    if values.contains(&None) { has_other } else { FieldExpr::any([field.is_absent(), has_other]) }
}

fn only<T: Ord>(items: &BTreeSet<T>) -> Option<&T> {
    items.first().filter(|_| items.len() == 1)
}
