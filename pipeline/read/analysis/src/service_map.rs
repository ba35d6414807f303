//! The service map: who calls whom.
//! Owns: its nodes and edges, their names, and which dependencies it shows.
//! Does not own: finding calls between services (`children`), services of one name (`namesakes`), and what is called
//! but sends no spans ([`crate::dependencies`]).

mod children;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use futures::future::Either;
use schemars::JsonSchema;
use serde::Serialize;
use vivace_model::IndirectSort;
use vivace_query::{Aggregate, Groups, Measures, QueryError, Stats};
use vivace_traceql::ast::{FieldExpr, Pipeline, Relation};

use self::children::{Children, ChildrenGroupings, ServicePair};
use crate::dependencies::{CallGroupings, Calls, DependencyType, Direction, Identity, find_hosts, sent};
use crate::name::UniqueNames;
use crate::namesakes::{Namesakes, Of, ServiceKey};
use crate::services::{Service, ServiceGroupings};
use crate::{Latency, Scope};

/// A map has at most so many nodes that are no services: a crawler calls countless hosts.
const DEPENDENCIES_MAX: usize = 200;
const SERVICE: &str = "service";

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
    /// The name of the caller, or of a queue from which a service fetches messages.
    pub from: String,
    /// The name of the callee.
    pub to: String,
    /// Whether it goes through a queue: most of its spans are consumers, or fetch messages.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub queued: bool,
    /// Its calls.
    #[serde(flatten)]
    pub latency: Latency,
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

/// Adds nodes and edges to a map, and gives each node a name of its own.
struct MapBuilder<'a> {
    scope: &'a Scope,
    nodes: Vec<Node>,
    edges: Vec<Edge>,
    names: UniqueNames,
    /// The name of each service's node.
    service_nodes: BTreeMap<ServiceKey, String>,
}

/// The map of services, and of what they call.
pub async fn service_map(scope: Scope, unjoined: Unjoined) -> Result<ServiceMap, QueryError> {
    let scope = scope.knowing_requests(None).await;
    let (hosts, namesakes) = tokio::try_join!(find_hosts(&scope), Namesakes::find(&scope))?;
    let by_service = namesakes.attributes(Of::Span);

    // All groupings share one pass over the full traces.
    let mut aggregate = scope.aggregate();
    let children_groupings = ChildrenGroupings::new(&mut aggregate, namesakes.clone(), &hosts);
    let call_groupings = CallGroupings::new(&mut aggregate, None, hosts, &by_service);

    // Counted calls may lack the names of operations, but rollups have them.
    let requests = if scope.requests.have_exceptions() {
        let mut apart = scope.aggregate();
        let read = group_requests(&scope, &mut apart, &namesakes);
        Either::Left(scope.read(apart, read).await?)
    } else {
        Either::Right(group_requests(&scope, &mut aggregate, &namesakes))
    };
    let answer = scope.engine.aggregate(&scope.caller, aggregate).await?;

    let map_scope = scope.clone();
    let read = move |groups: &Groups| {
        let children = children_groupings.read(groups);
        let calls = call_groupings.read(groups, |group| namesakes.service(Of::Span, group));
        let (services, requests) = match requests {
            Either::Left(counted) => counted,
            Either::Right(read) => read(groups),
        };

        if unjoined == Unjoined::WarnedOf
            && let Some(cause) = children.why_callers_are_unknown()
        {
            map_scope.note_unsent(format!("the map may lack some calls: {cause}"));
        }

        let mut map = MapBuilder::new(&map_scope);
        map.add_services(services, &namesakes, &requests);
        map.add_calls_between_services(&children);
        map.add_unjoined(&children);
        map.add_dependencies(&calls, &children);
        map.finish(&children)
    };
    scope.read_answer(answer, read).await
}

/// Adds the groupings of requests. Returns what reads the services from them, and the requests of each namesake.
fn group_requests(
    scope: &Scope,
    aggregate: &mut Aggregate,
    namesakes: &Namesakes,
) -> impl FnOnce(&Groups) -> (Vec<Service>, BTreeMap<ServiceKey, Stats>) + Send + use<> {
    let services = ServiceGroupings::new(scope, aggregate);
    let requests = Pipeline::filter([scope.requests.condition()]);
    let by_namespace = (!namesakes.is_empty())
        .then(|| aggregate.group(requests, &namesakes.attributes(Of::Span), Measures::latency()));

    let namesakes = namesakes.clone();
    move |groups| {
        let of_namesakes = by_namespace
            .map(|grouping| groups.totals_by(grouping, |group| Some(namesakes.service(Of::Span, group))));
        (services.services(groups, &mut UniqueNames::default()), of_namesakes.unwrap_or_default())
    }
}

/// Only the edges between services, those with most requests first. Services are known by their names alone.
pub async fn dependencies(scope: Scope) -> Result<Vec<Edge>, QueryError> {
    let mut aggregate = scope.aggregate();
    let groupings = ChildrenGroupings::new(&mut aggregate, Namesakes::default(), &[]);
    let answer = scope.engine.aggregate(&scope.caller, aggregate).await?;
    let children = scope.read_answer(answer, move |groups| groupings.read(groups)).await?;

    let mut edges = Vec::new();
    for (services, calls) in &children.calls {
        edges.push(Edge::between(&scope, services, calls, &children));
    }
    edges.indirect_sort_by_key(|edge| Reverse(edge.latency.requests));
    Ok(edges)
}

impl<'a> MapBuilder<'a> {
    fn new(scope: &'a Scope) -> Self {
        Self {
            scope,
            nodes: Vec::new(),
            edges: Vec::new(),
            names: UniqueNames::default(),
            service_nodes: BTreeMap::new(),
        }
    }

    /// Namesakes take the place of the service that has their name, each with its own `requests`.
    fn add_services(
        &mut self,
        services: Vec<Service>,
        namesakes: &Namesakes,
        requests: &BTreeMap<ServiceKey, Stats>,
    ) {
        for Service { latency, value, .. } in services {
            let mut own = BTreeSet::from_iter(namesakes.named(&value));
            if own.is_empty() {
                self.add_service(ServiceKey::new(value, None), latency);
                continue;
            }

            own.extend(requests.keys().filter(|service| service.name == value).cloned());
            for service in own {
                let latency = Latency::of(requests.get(&service).unwrap_or(&Stats::default()));
                self.add_service(service, latency);
            }
        }
    }

    fn add_service(&mut self, service: ServiceKey, latency: Latency) {
        let name = self.names.give(&service.text, SERVICE);
        let mut conditions = service.conditions(Of::Span);
        conditions.push(self.scope.requests.condition_within(&service.name.text));

        self.nodes.push(Node {
            service: service.namespace.is_some().then(|| service.name.text.clone()),
            namespace: service.namespace_text(),
            ..Node::new(name.clone(), SERVICE, latency, self.query(conditions))
        });
        self.service_nodes.insert(service, name);
    }

    fn add_calls_between_services(&mut self, children: &Children) {
        for (services, calls) in &children.calls {
            let from = self.node_of(&services.caller);
            let to = self.node_of(&services.callee);
            self.edges.push(Edge { from, to, ..Edge::between(self.scope, services, calls, children) });
        }
    }

    /// The name of a service's node. It may have to be added: the spans of a caller may have started before the range.
    fn node_of(&mut self, service: &ServiceKey) -> String {
        if !self.service_nodes.contains_key(service) {
            self.add_service(service.clone(), Latency::of(&Stats::default()));
        }
        self.service_nodes[service].clone()
    }

    fn add_unjoined(&mut self, children: &Children) {
        let mut by_node = BTreeMap::new();
        for (service, arrivals) in &children.arrivals {
            by_node.extend(self.service_nodes.get(service).map(|node| (node, arrivals.unjoined)));
        }

        for node in &mut self.nodes {
            node.unjoined = by_node.get(&node.name).copied().filter(|unjoined| *unjoined > 0);
        }
    }

    /// Adds the databases, and what else leaves most of its calls without a child. Those with most calls come first.
    fn add_dependencies(&mut self, calls: &Calls<ServiceKey>, children: &Children) {
        let mut shown = Vec::new();
        for (dependency, own) in &calls.by_dependency {
            let sent = sent(own);
            let answered = children.answered.get(dependency).copied().unwrap_or_default();
            if dependency.kind == DependencyType::Database || answered == 0 || answered * 2 < sent.count {
                shown.push((dependency, sent));
            }
        }

        shown.indirect_sort_by_key(|(_, sent)| Reverse(sent.count));
        if shown.len() > DEPENDENCIES_MAX {
            self.scope.note_truncated();
            shown.truncate(DEPENDENCIES_MAX);
        }

        for (dependency, sent) in &shown {
            let namesakes = shown.iter().filter(|(other, _)| other.short_name() == dependency.short_name());
            let name = if namesakes.count() > 1 {
                dependency.full_name()
            } else {
                dependency.short_name().to_owned()
            };
            self.add_dependency(&name, dependency, sent, calls);
        }
    }

    fn add_dependency(&mut self, name: &str, dependency: &Identity, sent: &Stats, calls: &Calls<ServiceKey>) {
        let kind = dependency.kind.name();
        let name = self.names.give(name, kind);
        let [of_sent, of_received] =
            [Direction::Sent, Direction::Received].map(|direction| calls.conditions(dependency, direction));

        for ((direction, service), stats) in &calls.by_dependency[dependency] {
            let service_node = self.node_of(service);
            let (from, to, of_calls) = match direction {
                Direction::Sent => (service_node, name.clone(), &of_sent),
                Direction::Received => (name.clone(), service_node, &of_received),
            };

            let query = self.query([&service.conditions(Of::Span)[..], of_calls].concat());
            let queued = *direction == Direction::Received;
            self.edges.push(Edge { from, to, queued, latency: Latency::of(stats), query });
        }

        self.nodes.push(Node {
            system: dependency.system.clone(),
            host: dependency.host.clone(),
            ..Node::new(name, kind, Latency::of(sent), self.query(of_sent))
        });
    }

    /// TraceQL for the spans of the environment that meet these conditions.
    fn query(&self, conditions: Vec<FieldExpr>) -> String {
        self.scope.narrow(Pipeline::filter(conditions)).to_string()
    }

    fn finish(mut self, children: &Children) -> ServiceMap {
        self.nodes.indirect_sort_by_key(|node| (node.kind != SERVICE, Reverse(node.latency.requests)));
        self.edges.indirect_sort_by_key(|edge| Reverse(edge.latency.requests));

        let unjoined = children.arrivals.values().map(|arrivals| arrivals.unjoined).sum();
        ServiceMap { seconds: self.scope.seconds(), nodes: self.nodes, edges: self.edges, unjoined }
    }
}

impl Node {
    const fn new(name: String, kind: &'static str, latency: Latency, query: String) -> Self {
        Self {
            name,
            kind,
            service: None,
            namespace: None,
            system: None,
            host: None,
            latency,
            query,
            unjoined: None,
        }
    }
}

impl Edge {
    /// The edge for the calls from one service to another. Its ends have the plain names of the services.
    fn between(scope: &Scope, services: &ServicePair, calls: &Stats, children: &Children) -> Self {
        let ServicePair { caller, callee } = services;
        let of_callee = callee.conditions(Of::Span);

        // The queries of a caller with a mask may not use `parent.`.
        let spans = if scope.caller.is_masked() {
            let callers = Pipeline::filter(caller.conditions(Of::Span));
            Pipeline::filter(of_callee).that_are(Relation::Child, &callers)
        } else {
            Pipeline::filter([of_callee, caller.conditions(Of::Parent)].concat())
        };

        let consumers = children.consumers.get(services).map_or(0, |consumers| consumers.count);
        Self {
            from: caller.text.clone(),
            to: callee.text.clone(),
            queued: consumers * 2 > calls.count,
            latency: Latency::of(calls),
            query: scope.narrow(spans).to_string(),
        }
    }
}
