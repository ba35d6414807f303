//! `/api/metrics/service-map`: who calls whom.
//! Owns: the nodes and edges of the answer.
//! Does not own: finding calls between services (`children`), and what is called but sends no spans (`targets`).

pub(crate) mod children;
mod targets;
mod url_hosts;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use axum::response::Response;
use futures::future::BoxFuture;
use serde::Serialize;
use vivace_traceql::SeriesMerger;

use self::children::{CALLER, Children};
use self::targets::{Target, TargetTimer};
use super::scanner::{Scan, Scanner};
use super::services::{Name, SERVICE, Service, ServiceTimer, UniqueNames};
use super::timings::Numbers;
use crate::QueryError;

/// Nodes that are no services; a crawler calls countless hosts.
const TARGETS_MAX: usize = 200;

#[derive(Serialize)]
pub(crate) struct ServiceMap {
    pub(crate) seconds: f64,
    pub(crate) nodes: Vec<Node>,
    pub(crate) edges: Vec<Edge>,
}

#[derive(Serialize)]
pub(crate) struct Node {
    pub(crate) name: String,
    #[serde(rename = "type")]
    pub(crate) kind: String,
    #[serde(flatten)]
    pub(crate) numbers: Numbers,
    pub(crate) query: String,
}

#[derive(Serialize)]
pub(crate) struct Edge {
    pub(crate) from: String,
    pub(crate) to: String,
    /// Most of its spans are consumers.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) queued: bool,
    #[serde(flatten)]
    pub(crate) numbers: Numbers,
    pub(crate) query: String,
}

/// What a map is made of.
struct MapParts {
    services: ServiceTimer,
    targets: TargetTimer,
    url_hosts: Vec<Target>,
    children: Children,
    masked: bool,
    seconds: f64,
}

pub(super) async fn service_map(mut scanner: Scanner) -> Result<Response, QueryError> {
    scanner.extrapolate = scanner.params.flag("extrapolate")?;
    scanner.answer("service map", ServiceMap::of(&scanner)).await
}

impl ServiceMap {
    /// Edges with most requests come first.
    pub(crate) fn of(scanner: &Scanner) -> BoxFuture<'_, Result<Self, QueryError>> {
        Box::pin(async move {
            // This scan needs no full traces, so the results of its blocks are cached.
            let mut scan = Scan::default();
            let parts = MapParts {
                services: ServiceTimer::new(scanner, &mut scan).await?,
                targets: TargetTimer::new(scanner, &mut scan).await?,
                url_hosts: url_hosts::targets(scanner).await?,
                children: Children::find(scanner).await?,
                masked: scanner.visible.filter().is_some(),
                seconds: scanner.seconds(),
            };
            let (map, truncated) = scanner.run(scan, move |merger| parts.map(merger)).await?;
            if truncated {
                scanner.note_truncated();
            }
            Ok(map)
        })
    }
}

impl Node {
    fn of(service: &Service) -> Self {
        let (numbers, query) = (service.requests.numbers(), service.query());
        Self { name: service.name.clone(), kind: "service".into(), numbers, query }
    }
}

impl MapParts {
    /// The map, and whether targets were left out.
    fn map(self, merger: &SeriesMerger) -> (ServiceMap, bool) {
        let (mut nodes, mut edges) = (Vec::new(), Vec::new());
        let (mut names, mut services) = (UniqueNames::default(), BTreeMap::new());
        for service in self.services.services(merger, &mut names) {
            nodes.push(Node::of(&service));
            services.insert(service.value, service.name);
        }
        let calls = &self.children.edges;
        // The spans of a caller may have started before the range.
        for service in calls.keys().flat_map(|(from, to)| [from, to]) {
            services.entry(service.clone()).or_insert_with(|| {
                let idle = Service::new(service.clone(), BTreeMap::new(), &mut names);
                nodes.push(Node::of(&idle));
                idle.name
            });
        }
        for (edge @ (from, to), timings) in calls {
            let queued = self.children.consumed.get(edge).is_some_and(|spans| spans * 2 > timings.spans());
            let (numbers, query) = (timings.numbers(), self.query(from, to));
            edges.push(Edge {
                from: services[from].clone(),
                to: services[to].clone(),
                queued,
                numbers,
                query,
            });
        }
        let mut targets = self.targets.targets(merger, &self.children.answered);
        targets.extend(self.url_hosts);
        targets.sort_by_key(|target| Reverse(target.calls.spans()));
        let truncated = targets.len() > TARGETS_MAX;
        for target in targets.into_iter().take(TARGETS_MAX) {
            let name = names.give(&target.name, &target.kind);
            for (caller, timings) in &target.callers {
                // A caller is missing only if series were dropped, which the answer says.
                let Some(from) = services.get(caller).cloned() else { continue };
                let query = format!("{{ {SERVICE} = {} && {} }}", caller.literal, target.condition);
                edges.push(Edge { from, to: name.clone(), queued: false, numbers: timings.numbers(), query });
            }
            let query = format!("{{ {} }}", target.condition);
            nodes.push(Node { name, kind: target.kind, numbers: target.calls.numbers(), query });
        }
        edges.sort_by_key(|edge| Reverse(edge.numbers.requests));
        (ServiceMap { seconds: self.seconds, nodes, edges }, truncated)
    }

    /// Finds the spans of an edge. A caller with a mask may not use `parent.`.
    fn query(&self, from: &Name, to: &Name) -> String {
        let (from, to) = (&from.literal, &to.literal);
        if self.masked {
            format!("{{ {SERVICE} = {from} }} > {{ {SERVICE} = {to} }}")
        } else {
            format!("{{ {SERVICE} = {to} && {CALLER} = {from} }}")
        }
    }
}
