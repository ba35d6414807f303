//! The tools `services` and `service_map`.

use std::collections::HashMap;

use vivace_incidents::changes::changes;
use vivace_model::{UnixNanos, counted};
use vivace_query::{ESTIMATED, QueryError, QueryResult};
use vivace_suggestions::QueryOutcome;
use vivace_summaries::service_map::{self, Edge, Node, ServiceMap, Unjoined};
use vivace_summaries::{Latency, Scope, services};
use vivace_traceql_syntax::ast::{Attribute, Field, Pipeline};

use crate::mcp::answer::{ToolOutput, refusal};
use crate::mcp::arguments::Parameter;
use crate::mcp::call::{Call, END, ENVIRONMENT, SCOPE, START};
use crate::mcp::data::data;
use crate::mcp::measure::{duration, during, percent, time};
use crate::mcp::tool::Tool;

const SERVICE: Parameter = Parameter::text("service", "List the operations of this service");
const AROUND: Parameter = Parameter::text("service", "Only calls from and to this service or host");
const OFFSET: Parameter = Parameter::position("offset", "Skip this many rows");
const ESTIMATES: &str = "p50 and p95 are within 2 %";
/// So many silent services are named.
const SILENT_MAX: usize = 20;

pub(super) const SERVICES: Tool = Tool {
    name: "services",
    description: "The services with their requests, errors and latency, or the operations of one.",
    parameters: &[SERVICE, ENVIRONMENT, SCOPE, START, END, OFFSET],
    run: |call| match call.arguments.text(SERVICE).map(str::to_owned) {
        Some(service) => Box::pin(operations(call, service)),
        None => Box::pin(all_services(call)),
    },
};

pub(super) const SERVICE_MAP: Tool = Tool {
    name: "service_map",
    description: "Who calls whom: services, databases, queues and hosts, with calls, errors and latency.",
    parameters: &[AROUND, ENVIRONMENT, SCOPE, START, END, OFFSET],
    run: |call| Box::pin(service_map(call)),
};

async fn all_services(call: Call) -> Result<ToolOutput, QueryError> {
    let scope = call.scope()?.extrapolating(true);
    let found = scope.run("services", |scope| services::services(scope, services::Parts::Equal(1))).await?;
    let services = &found.value.services;
    let title = format!("{} {}; {ESTIMATES}.", counted(services.len(), "service"), during(&call.range()?));
    let line = |row: &services::Service| format!("{}: {}", data(&row.name), numbers(&row.latency, "request"));
    let mut answer = begin(&title, &scope, &found);
    answer.suggestions(&call.suggestions("{ }", QueryOutcome::Count(services.len())).await?);
    if call.arguments.number(OFFSET) == 0 {
        add_silent(&scope, &mut answer).await;
    }
    Ok(page(&call, answer, services, line))
}

/// Names the services that have stopped sending. Totals hide them, or do not have them at all.
async fn add_silent(scope: &Scope, answer: &mut ToolOutput) {
    match scope.run("changes", |scope| changes(scope, None)).await {
        Ok(found) => {
            let silent = found.value.services.iter().filter_map(|it| {
                Some(format!(
                    "{} has sent no spans since {}.",
                    data(&it.name),
                    time(UnixNanos::from_millis(it.last_seen_ms?))
                ))
            });
            answer.list(silent.clone().take(SILENT_MAX), silent.count(), "silent services; call why");
        }
        Err(error) => {
            answer.leave_out(format!("silent services, whose query got {}; call why", refusal(&error).0))
        }
    }
}

async fn operations(call: Call, service: String) -> Result<ToolOutput, QueryError> {
    let scope = call.scope()?.extrapolating(true);
    let spans = Pipeline::filter([Attribute::service().equals(service.as_str())]);
    let query = spans.to_string();
    let found = scope.run(&query, |scope| services::operations(scope, spans)).await?;
    let (count, range) = (counted(found.value.len(), "operation"), during(&call.range()?));
    let mut answer = begin(&format!("{count} of {} {range}; {ESTIMATES}.", data(&service)), &scope, &found);
    answer.suggestions(&call.suggestions(&query, QueryOutcome::Count(found.value.len())).await?);
    Ok(page(&call, answer, &found.value, |((name, kind), of)| {
        format!("{} {kind}: {}", data(name), numbers(of, "span"))
    }))
}

async fn service_map(call: Call) -> Result<ToolOutput, QueryError> {
    let scope = call.scope()?.extrapolating(true);
    let found =
        scope.run("service map", |scope| service_map::service_map(scope, None, Unjoined::WarnedOf)).await?;
    let ServiceMap { nodes, edges, .. } = &found.value;
    let nodes: HashMap<&str, &Node> = nodes.iter().map(|node| (node.name.as_str(), node)).collect();
    let node_of = |name: &str| nodes.get(name).copied();

    let is_named = |end: &str| {
        call.arguments.text(AROUND).is_none_or(|name| node_of(end).is_some_and(|node| has_name(node, name)))
    };
    let is_queue = |end: &&str| node_of(end).is_some_and(|node| node.queue.is_some());

    // The far side of a queue belongs to the surroundings of a service.
    let outgoing = edges.iter().filter(|edge| is_named(&edge.from)).map(|edge| edge.to.as_str());
    let incoming = edges.iter().filter(|edge| is_named(&edge.to)).map(|edge| edge.from.as_str());
    let filled: Vec<_> = outgoing.filter(is_queue).collect();
    let drained: Vec<_> = incoming.filter(is_queue).collect();
    let is_around = |Edge { from, to, .. }: &&Edge| {
        is_named(from) || is_named(to) || filled.contains(&from.as_str()) || drained.contains(&to.as_str())
    };
    let edges: Vec<_> = edges.iter().filter(is_around).collect();

    let line = |edge: &&Edge| {
        let [from, to] =
            [&edge.from, &edge.to].map(|name| node_of(name).map_or_else(|| data(name), described));
        let has_queue = is_queue(&edge.from.as_str()) || is_queue(&edge.to.as_str());
        let queued = if edge.queued && !has_queue { " through a queue" } else { "" };
        let is_message = is_queue(&edge.to.as_str()) || edge.redeliveries.is_some();
        let numbers = numbers(&edge.latency, if is_message { "message" } else { "call" });
        match edge.redeliveries {
            Some(again @ 1..) => format!("{from} -> {to}: {numbers}, {again} delivered again"),
            _ => format!("{from} -> {to}{queued}: {numbers}"),
        }
    };
    let title = format!("{} {}; {ESTIMATES}.", counted(edges.len(), "edge"), during(&call.range()?));
    Ok(page(&call, begin(&title, &scope, &found), &edges, line))
}

fn has_name(node: &Node, name: &str) -> bool {
    let other_names = [&node.service, &node.queue, &node.system, &node.host].into_iter().flatten();
    other_names.chain([&node.name]).any(|own| own == name)
}

/// The name of a node. A dependency also has its type, and its host unless the name has that.
fn described(node: &Node) -> String {
    let name = data(&node.name);
    match &node.host {
        _ if node.kind == "service" => name,
        Some(host) if !node.name.contains(host) => format!("{name} ({} at {})", data(node.kind), data(host)),
        _ => format!("{name} ({})", data(node.kind)),
    }
}

/// An answer that says whether the summary is partial or extrapolated.
fn begin<T>(title: &str, scope: &Scope, found: &QueryResult<T>) -> ToolOutput {
    let mut answer = ToolOutput::new(title, found.warnings.message());
    answer.note_freshness(found.totals.freshness);
    if scope.is_extrapolated() {
        answer.add(&format!(
            "{ESTIMATED} The tool metrics does the same if its query ends in with(extrapolate=true)."
        ));
    }
    answer
}

/// Adds the rows from [`OFFSET`] on.
fn page<T>(call: &Call, mut answer: ToolOutput, rows: &[T], line: impl Fn(&T) -> String) -> ToolOutput {
    let offset = call.arguments.number(OFFSET);
    let next = offset + answer.add_all(rows.iter().skip(offset).map(line));
    if next < rows.len() {
        answer.leave_out(format!(
            "{} with less traffic; go on with offset={next}",
            counted(rows.len() - next, "row")
        ));
    }
    answer
}

fn numbers(&Latency { requests, errors, p50, p95 }: &Latency, noun: &str) -> String {
    let failed = if errors == 0 {
        String::new()
    } else {
        format!(", {errors} failed ({})", percent(errors, requests))
    };
    format!("{}{failed}, p50 {}, p95 {}", counted(requests, noun), duration(p50), duration(p95))
}
