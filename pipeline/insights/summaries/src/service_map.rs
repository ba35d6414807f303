//! The service map: the graph of who calls whom, aggregated from parent and child spans.
//! Owns: its nodes and edges, their names, and which dependencies it shows.
//! Does not own: which edge a call belongs to (`links`, `queues`), and services of one name (`namesakes`).

mod links;
mod queues;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Serialize;
use vivace_model::IndirectSort;
use vivace_query::{Group, Groups, QueryError};
use vivace_trace::roles::Call;
use vivace_traceql_evaluation::LabelKey;
use vivace_traceql_syntax::ast::{Attribute, Field, FieldExpr, Intrinsic, Pipeline, Relation, SpansetOp};

use self::links::{DependencyCalls, LinkGroupings, Links, ServiceCalls, ServicePair};
use self::queues::{Destination, Queue};
use crate::addresses::{Address, DependencyType, Target};
use crate::dependencies::sending_to;
use crate::latency::LatencyTally;
use crate::name::UniqueNames;
use crate::namesakes::{Of, ServiceKey};
use crate::roles::is_request;
use crate::{Latency, Scope};

/// A map has at most so many nodes that are no services: a crawler calls countless hosts.
const DEPENDENCIES_MAX: usize = 1000;
const SERVICE: &str = "service";
const KUBERNETES_NAMESPACE: &str = "k8s.namespace.name";

/// The calls of a time range.
#[derive(Debug, Serialize, JsonSchema)]
pub struct ServiceMap {
    /// The length of the time range.
    seconds: f64,
    /// Services come first.
    pub nodes: Vec<Node>,
    /// Those with most requests come first.
    pub edges: Vec<Edge>,
    /// The server and consumer spans whose parent was not found. They are in no edge.
    unjoined: u64,
}

/// Something that calls or is called.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "MapNode")]
pub struct Node {
    /// No other node has this name. Where names would be equal, they are like `shop/api` and `redis at cache-2`.
    pub name: String,
    /// `service`, `database`, `queue` or `external`.
    #[serde(rename = "type")]
    pub kind: &'static str,
    /// Its `service.name`, if services of several namespaces have that.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
    /// The `service.namespace` of such a service.
    #[serde(skip_serializing_if = "Option::is_none")]
    namespace: Option<String>,
    /// The `service.namespace`, or else the `k8s.namespace.name`, that most requests of a service have.
    #[serde(skip_serializing_if = "Option::is_none")]
    group: Option<String>,
    /// The name of a queue or topic. Its `system` and `host` are those of its broker, and its requests are the messages
    /// that were sent to it. A node of the type `queue` without this field is a broker.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub queue: Option<String>,
    /// The product of a database or queue, such as `postgresql`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub system: Option<String>,
    /// What the callers of a dependency name as their peer or server.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
    #[serde(flatten)]
    latency: Latency,
    /// TraceQL that finds its requests.
    query: String,
    /// Its part of the map's `unjoined`, if it has any.
    #[serde(skip_serializing_if = "Option::is_none")]
    unjoined: Option<u64>,
}

/// The calls from one node to another.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "MapEdge")]
pub struct Edge {
    /// The name of the caller, or of a queue from which a service takes messages.
    pub from: String,
    /// The name of the callee.
    pub to: String,
    /// Whether it goes through a queue: most of its spans are consumers, fetch messages, or send them to a named queue.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub queued: bool,
    /// Its calls.
    #[serde(flatten)]
    pub latency: Latency,
    /// The number of them that have no parent and are no request, such as heartbeats, if there are any.
    #[serde(rename = "outsideRequests", skip_serializing_if = "Option::is_none")]
    outside_requests: Option<u64>,
    /// The number of them whose message has been delivered before. Only the deliveries of a named queue have it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub redeliveries: Option<u64>,
    /// TraceQL that finds its calls.
    query: String,
}

/// What a map does about requests whose parent was not found.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unjoined {
    /// It only has their numbers.
    Counted,
    /// It also warns, if they are so many that an edge may be missing.
    WarnedOf,
}

/// The requests of one service.
#[derive(Default)]
struct ServiceRequests {
    tally: LatencyTally,
    by_namespace: BTreeMap<String, u64>,
}

/// Adds nodes and edges to a map, and gives each node a name of its own.
struct MapBuilder<'a> {
    scope: &'a Scope,
    links: &'a Links,
    /// The only service whose calls the map has.
    around: Option<&'a str>,
    nodes: Vec<Node>,
    edges: Vec<Edge>,
    names: UniqueNames,
    /// The name of each service's node.
    service_nodes: BTreeMap<ServiceKey, String>,
}

/// The map of services, and of what they call. With `around`, it has only the calls from and to that service,
/// and the far sides of its queues.
pub async fn service_map(
    scope: Scope,
    around: Option<&str>,
    unjoined: Unjoined,
) -> Result<ServiceMap, QueryError> {
    let mut aggregate = scope.aggregate();
    let mut groupings = LinkGroupings::new(&mut aggregate, around, scope.caller.is_masked());
    if scope.resources.has_attributes() {
        groupings.add_outgoing(&mut aggregate);
    }
    let mut by = Vec::from(Of::Span.attributes());
    by.push(Attribute::resource(KUBERNETES_NAMESPACE));
    let requests = LatencyTally::grouping(&mut aggregate, Pipeline::filter([is_request()]), &by);

    let around = around.map(str::to_owned);
    let map_scope = scope.clone();
    let read = move |groups: &Groups| {
        let links = groupings.read(groups);
        if unjoined == Unjoined::WarnedOf
            && let Some(cause) = links.why_callers_are_unknown()
        {
            map_scope.note_unsent(format!("the map may lack some calls: {cause}"));
        }

        let mut services: BTreeMap<_, _> =
            links.services.iter().map(|service| (service.clone(), ServiceRequests::default())).collect();
        for group in groups.of(requests) {
            services.entry(links.namesakes.service(Of::Span, group)).or_default().add(group);
        }

        let mut map = MapBuilder::new(&map_scope, &links, around.as_deref());
        for (service, requests) in services {
            map.add_service(service, &requests);
        }
        map.add_calls_between_services();
        map.add_dependencies();
        for (destination, queue) in &links.queues.drawn {
            map.add_queue(destination, queue);
        }
        map.finish()
    };
    scope.read(aggregate, read).await
}

/// Only the edges between services, those with most requests first. Services are known by their names alone.
pub async fn dependencies(scope: Scope) -> Result<Vec<Edge>, QueryError> {
    let mut aggregate = scope.aggregate();
    let groupings = LinkGroupings::new(&mut aggregate, None, scope.caller.is_masked());

    let edge_scope = scope.clone();
    let read = move |groups: &Groups| {
        let mut edges = Vec::new();
        for (services, calls) in &groupings.read_direct(groups).between_services {
            edges.push(Edge::between(&edge_scope, services, calls, None));
        }

        edges.indirect_sort_by_key(|edge| Reverse(edge.latency.requests));
        edges
    };
    scope.read(aggregate, read).await
}

impl<'a> MapBuilder<'a> {
    fn new(scope: &'a Scope, links: &'a Links, around: Option<&'a str>) -> Self {
        Self {
            scope,
            links,
            around,
            nodes: Vec::new(),
            edges: Vec::new(),
            names: UniqueNames::default(),
            service_nodes: BTreeMap::new(),
        }
    }

    fn add_service(&mut self, service: ServiceKey, requests: &ServiceRequests) {
        let name = self.names.give(&service.text, SERVICE);
        let query = self.query(vec![service.condition(), is_request()]);
        let unjoined = self.links.arrivals.get(&service).map(|arrivals| arrivals.unjoined);

        self.nodes.push(Node {
            service: service.namespace.is_some().then(|| service.name.text.clone()),
            namespace: service.namespace_text(),
            group: requests.main_namespace(),
            unjoined: unjoined.filter(|unjoined| *unjoined > 0),
            ..Node::new(name.clone(), SERVICE, requests.tally.latency(), query)
        });
        self.service_nodes.insert(service, name);
    }

    fn add_calls_between_services(&mut self) {
        for (services, calls) in &self.links.between_services {
            let from = self.node_of(&services.caller);
            let to = self.node_of(&services.callee);
            let callee = Target::Service(services.callee.clone());
            let outside_requests = self.links.outside_requests(&services.caller, callee);
            let is_direct = self.links.queues.is_other_span(&services.callee).filter(|_| calls.has_queue);
            self.edges.push(Edge {
                from,
                to,
                outside_requests,
                ..Edge::between(self.scope, services, calls, is_direct)
            });
        }
    }

    /// The name of a service's node. It may have to be added: the spans of a caller may have started before the range.
    fn node_of(&mut self, service: &ServiceKey) -> String {
        if !self.service_nodes.contains_key(service) {
            self.add_service(service.clone(), &ServiceRequests::default());
        }
        self.service_nodes[service].clone()
    }

    /// Adds the dependencies with most calls.
    fn add_dependencies(&mut self) {
        let mut shown = Vec::from_iter(&self.links.dependencies);
        shown.indirect_sort_by_key(|(_, calls)| Reverse(calls.total.tally.count()));
        if shown.len() > DEPENDENCIES_MAX {
            self.scope.note_truncated();
            shown.truncate(DEPENDENCIES_MAX);
        }

        let mut uses_of_name = BTreeMap::<&str, usize>::new();
        for (address, _) in &shown {
            *uses_of_name.entry(address.short_name()).or_default() += 1;
        }

        for (address, calls) in &shown {
            let is_ambiguous = uses_of_name[address.short_name()] > 1;
            let name = if is_ambiguous { address.full_name() } else { address.short_name().to_owned() };
            self.add_dependency(&name, address, calls);
        }
    }

    fn add_dependency(&mut self, name: &str, address: &Address, dependency: &DependencyCalls) {
        let kind = address.kind.name();
        let name = self.names.give(name, kind);
        let system = address.system.as_deref();
        // A search by the callee needs full traces, so queries test it only where that makes a difference.
        let is_unanswered = (!dependency.answered.is_empty()).then(|| Intrinsic::Callee.is_absent());
        let is_broker = address.kind == DependencyType::Queue;
        let is_other_message = self.links.queues.is_other_message(system).filter(|_| is_broker);

        for (service, calls) in &dependency.sent {
            let mut conditions = service.conditions(Of::Span);
            conditions.extend(calls.conditions(sending_to(address), system));
            conditions.extend(is_unanswered.clone());
            conditions.extend(is_other_message.clone());

            let from = self.node_of(service);
            self.edges.push(Edge {
                outside_requests: self.links.outside_requests(service, Target::Dependency(address.clone())),
                ..Edge::new(from, name.clone(), &calls.tally, self.query(conditions))
            });
        }

        for (service, calls) in &dependency.received {
            let mut conditions = service.conditions(Of::Span);
            conditions.extend(calls.conditions(Call::Receive, system));
            conditions.extend(self.links.queues.is_other_poll(service, system));

            let to = self.node_of(service);
            let edge = Edge::new(name.clone(), to, &calls.tally, self.query(conditions));
            self.edges.push(Edge { queued: true, ..edge });
        }

        let mut conditions = dependency.total.conditions(sending_to(address), system);
        // For other callers, the same host may stand for a service.
        if self.around.is_some() || !dependency.total.hosts.is_disjoint(&self.links.service_hosts) {
            conditions.push(FieldExpr::any(dependency.callers.iter().map(ServiceKey::condition)));
        }
        conditions.extend(is_unanswered);
        conditions.extend(is_other_message);

        self.nodes.push(Node {
            system: address.system.clone(),
            host: address.host.clone(),
            ..Node::new(name, kind, dependency.total.tally.latency(), self.query(conditions))
        });
    }

    fn add_queue(&mut self, destination: &Destination, queue: &Queue) {
        let around = self.around;
        let is_near = |service: &ServiceKey| around.is_none_or(|name| service.name.text == name);
        let has_near_producer = queue.producers.keys().any(is_near);
        let has_near_consumer = queue.consumers.keys().any(is_near);
        if !has_near_producer && !has_near_consumer {
            return;
        }

        let kind = DependencyType::Queue.name();
        let name = self.names.give(destination.name.as_deref().unwrap_or_default(), kind);
        for (service, sent) in
            queue.producers.iter().filter(|(service, _)| has_near_consumer || is_near(service))
        {
            let from = self.node_of(service);
            let query = self.query([service.conditions(Of::Span), destination.sending(sent)].concat());
            self.edges.push(Edge { queued: true, ..Edge::new(from, name.clone(), &sent.tally, query) });
        }

        for (service, taken) in
            queue.consumers.iter().filter(|(service, _)| has_near_producer || is_near(service))
        {
            let to = self.node_of(service);
            let query = self.query([service.conditions(Of::Span), taken.conditions()].concat());
            self.edges.push(Edge {
                queued: true,
                redeliveries: taken.redeliveries(),
                ..Edge::new(name.clone(), to, &taken.spans().tally, query)
            });
        }

        let sent = queue.sent();
        self.nodes.push(Node {
            queue: destination.name.clone(),
            system: destination.system.clone(),
            host: queue.host(),
            ..Node::new(name, kind, sent.tally.latency(), self.query(destination.sending(&sent)))
        });
    }

    /// TraceQL for the spans of the scope that meet these conditions.
    fn query(&self, conditions: Vec<FieldExpr>) -> String {
        self.scope.narrow(Pipeline::filter(conditions)).to_string()
    }

    fn finish(mut self) -> ServiceMap {
        self.nodes.indirect_sort_by_key(|node| (node.kind != SERVICE, Reverse(node.latency.requests)));
        self.edges.indirect_sort_by_key(|edge| Reverse(edge.latency.requests));

        let unjoined = self.links.arrivals.values().map(|arrivals| arrivals.unjoined).sum();
        ServiceMap { seconds: self.scope.seconds(), nodes: self.nodes, edges: self.edges, unjoined }
    }
}

impl ServiceRequests {
    fn add(&mut self, group: Group<'_>) {
        self.tally.add(group);

        for attribute in [Of::Span.namespace(), &Attribute::resource(KUBERNETES_NAMESPACE)] {
            if let LabelKey::Text(namespace) = group.label(attribute)
                && !namespace.is_empty()
            {
                *self.by_namespace.entry(namespace.to_string()).or_default() += group.total().count;
                return;
            }
        }
    }

    fn main_namespace(&self) -> Option<String> {
        self.by_namespace
            .iter()
            .max_by_key(|(_, requests)| **requests)
            .map(|(namespace, _)| namespace.clone())
    }
}

impl Node {
    /// Whether it is a service, and not a dependency.
    pub fn is_service(&self) -> bool {
        self.kind == SERVICE
    }

    const fn new(name: String, kind: &'static str, latency: Latency, query: String) -> Self {
        Self {
            name,
            kind,
            service: None,
            namespace: None,
            group: None,
            queue: None,
            system: None,
            host: None,
            latency,
            query,
            unjoined: None,
        }
    }
}

impl Edge {
    fn new(from: String, to: String, calls: &LatencyTally, query: String) -> Self {
        let latency = calls.latency();
        Self { from, to, queued: false, latency, outside_requests: None, redeliveries: None, query }
    }

    /// The edge for the calls from one service to another. Its ends have the plain names of the services.
    /// `is_direct` leaves out the children that are drawn through a queue.
    fn between(
        scope: &Scope,
        services: &ServicePair,
        edge: &ServiceCalls,
        is_direct: Option<FieldExpr>,
    ) -> Self {
        let ServicePair { caller, callee } = services;
        let ServiceCalls { calls, queued, .. } = edge;

        let unanswered = (!calls.hosts.is_empty()).then(|| {
            let mut conditions = caller.conditions(Of::Span);
            conditions.extend(calls.conditions(Call::Remote, None));
            conditions.push(Intrinsic::Callee.is_absent());
            FieldExpr::all(conditions)
        });

        // The queries of a caller with a mask may not use `parent.`.
        let spans = if edge.counts_callers {
            let answered =
                FieldExpr::all([caller.conditions(Of::Span), callee.conditions(Of::Callee)].concat());
            Pipeline::filter([FieldExpr::any([answered].into_iter().chain(unanswered))])
        } else if scope.caller.is_masked() {
            let callers = Pipeline::filter([caller.condition()]);
            let answers = Pipeline::filter([callee.condition()].into_iter().chain(is_direct))
                .that_are(Relation::Child, &callers);
            match unanswered {
                Some(unanswered) => answers.join(SpansetOp::Or, &Pipeline::filter([unanswered])),
                None => answers,
            }
        } else {
            let services = [callee.conditions(Of::Span), caller.conditions(Of::Parent)].concat();
            let answers = FieldExpr::all(services.into_iter().chain(is_direct));
            Pipeline::filter([FieldExpr::any([answers].into_iter().chain(unanswered))])
        };

        let query = scope.narrow(spans).to_string();
        Self {
            queued: queued * 2 > calls.tally.count(),
            ..Self::new(caller.text.clone(), callee.text.clone(), &calls.tally, query)
        }
    }
}
