//! The service map: who calls whom.
//! Owns: its nodes and edges.
//! Does not own: finding calls between services (`children`), and what is called but sends no spans (`targets`).

mod children;
mod targets;
mod url_hosts;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::Serialize;
use vivace_query::{Groups, QueryError, Stats};
use vivace_traceql::ast::{Attribute, Pipeline, Relation};

use self::children::{Children, ChildrenGroupings, ServicePair};
use self::targets::Target;
use self::url_hosts::HostGroupings;
use crate::name::{Name, UniqueNames};
use crate::services::{Service, ServiceGroupings};
use crate::{Latency, Scope};

/// A map has at most so many nodes that are no services: a crawler calls countless hosts.
const TARGETS_MAX: usize = 200;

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
    /// No other node has this name.
    pub name: String,
    /// `service`, `database`, `queue` or `external`.
    #[serde(rename = "type")]
    pub kind: &'static str,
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
    /// The name of the caller.
    pub from: String,
    /// The name of the callee.
    pub to: String,
    /// Whether it goes through a queue: most of its spans are consumers.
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
    groupings: &'a ServiceGroupings,
    nodes: Vec<Node>,
    edges: Vec<Edge>,
    names: UniqueNames,
    /// The name of each service's node.
    service_nodes: BTreeMap<Name, String>,
}

/// The map of services, and of what they call.
pub async fn service_map(scope: Scope, unjoined: Unjoined) -> Result<ServiceMap, QueryError> {
    let scope = scope.knowing_requests(None).await;
    let hosts = url_hosts::find_hosts(&scope).await?;

    // All groupings share one pass over the full traces.
    let mut aggregate = scope.aggregate();
    let children_groupings = ChildrenGroupings::new(&mut aggregate);
    let service_groupings = ServiceGroupings::new(&scope, &mut aggregate);
    let calls = targets::group_calls(&mut aggregate);
    let hosts: Vec<_> = hosts.into_iter().map(|host| HostGroupings::new(&mut aggregate, host)).collect();
    let answer = scope.engine.aggregate(&scope.caller, aggregate).await?;

    let map_scope = scope.clone();
    let read = move |groups: &Groups| {
        let children = children_groupings.read(groups);
        let mut targets = targets::targets(groups, calls, &children.answered);
        targets.extend(hosts.into_iter().filter_map(|host| host.into_target(groups)));

        if unjoined == Unjoined::WarnedOf
            && let Some(cause) = children.why_callers_are_unknown()
        {
            map_scope.note_unsent(format!("the map may lack some calls: {cause}"));
        }

        let mut map = MapBuilder::new(&map_scope, &service_groupings);
        map.add_services(groups);
        map.add_calls_between_services(&children);
        map.add_unjoined(&children);
        map.add_targets(targets);
        map.finish(&children)
    };
    scope.read_answer(answer, read).await
}

/// Only the edges between services, those with most requests first.
pub async fn dependencies(scope: Scope) -> Result<Vec<Edge>, QueryError> {
    let mut aggregate = scope.aggregate();
    let groupings = ChildrenGroupings::new(&mut aggregate);
    let answer = scope.engine.aggregate(&scope.caller, aggregate).await?;
    let children = scope.read_answer(answer, move |groups| groupings.read(groups)).await?;

    let mut edges = Vec::new();
    for (services, calls) in &children.calls {
        edges.push(Edge::between(&scope, services, calls, &children));
    }
    edges.sort_by_key(|edge| Reverse(edge.latency.requests));
    Ok(edges)
}

impl<'a> MapBuilder<'a> {
    fn new(scope: &'a Scope, groupings: &'a ServiceGroupings) -> Self {
        Self {
            scope,
            groupings,
            nodes: Vec::new(),
            edges: Vec::new(),
            names: UniqueNames::default(),
            service_nodes: BTreeMap::new(),
        }
    }

    fn add_services(&mut self, groups: &Groups) {
        for service in self.groupings.services(groups, &mut self.names) {
            self.add_service(service);
        }
    }

    fn add_service(&mut self, service: Service) {
        let Service { name, latency, query, value, .. } = service;
        self.service_nodes.insert(value, name.clone());
        self.nodes.push(Node { name, kind: "service", latency, query, unjoined: None });
    }

    fn add_calls_between_services(&mut self, children: &Children) {
        for (services, calls) in &children.calls {
            let from = self.node_of(&services.caller);
            let to = self.node_of(&services.callee);
            self.edges.push(Edge { from, to, ..Edge::between(self.scope, services, calls, children) });
        }
    }

    /// The name of a service's node. It may have to be added: the spans of a caller may have started before the range.
    fn node_of(&mut self, service: &Name) -> String {
        if !self.service_nodes.contains_key(service) {
            let without_requests = self.groupings.service(service.clone(), &[], &mut self.names);
            self.add_service(without_requests);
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

    /// Adds the targets with most calls.
    fn add_targets(&mut self, mut targets: Vec<Target>) {
        targets.sort_by_key(|target| Reverse(target.calls.count));
        if targets.len() > TARGETS_MAX {
            self.scope.note_truncated();
        }

        for target in targets.into_iter().take(TARGETS_MAX) {
            self.add_target(target);
        }
    }

    fn add_target(&mut self, mut target: Target) {
        let name = self.names.give(&target.name, target.kind);
        target.conditions.extend(self.scope.environment.clone());

        for (caller, calls) in &target.callers {
            // A caller is missing only if groups were dropped, which the answer says.
            let Some(from) = self.service_nodes.get(caller) else { continue };

            let mut conditions = vec![caller.is_in(&Attribute::service())];
            conditions.extend_from_slice(&target.conditions);
            self.edges.push(Edge {
                from: from.clone(),
                to: name.clone(),
                queued: false,
                latency: Latency::of(calls),
                query: Pipeline::filter(conditions).to_string(),
            });
        }

        let query = Pipeline::filter(target.conditions).to_string();
        let latency = Latency::of(&target.calls);
        self.nodes.push(Node { name, kind: target.kind, latency, query, unjoined: None });
    }

    fn finish(mut self, children: &Children) -> ServiceMap {
        self.edges.sort_by_key(|edge| Reverse(edge.latency.requests));
        let unjoined = children.arrivals.values().map(|arrivals| arrivals.unjoined).sum();
        ServiceMap { seconds: self.scope.seconds(), nodes: self.nodes, edges: self.edges, unjoined }
    }
}

impl Edge {
    /// The edge for the calls from one service to another. Its ends have the plain names of the services.
    fn between(scope: &Scope, services: &ServicePair, calls: &Stats, children: &Children) -> Self {
        let ServicePair { caller, callee } = services;
        let is_callee = callee.is_in(&Attribute::service());

        // The queries of a caller with a mask may not use `parent.`.
        let spans = if scope.caller.is_masked() {
            let callers = Pipeline::filter([caller.is_in(&Attribute::service())]);
            Pipeline::filter([is_callee]).that_are(Relation::Child, &callers)
        } else {
            Pipeline::filter([is_callee, caller.is_in(&Attribute::parent_service())])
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
