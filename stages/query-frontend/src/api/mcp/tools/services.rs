//! The tools `services` and `service_map`.

use std::cmp::Reverse;

use vivace_traceql::SeriesMerger;
use vivace_traceql::ast::Literal;

use crate::QueryError;
use crate::api::common::hints::Outcome;
use crate::api::common::summaries::scanner::{Scan, Scanner, Summarized};
use crate::api::common::summaries::service_map::{Edge, ServiceMap};
use crate::api::common::summaries::services::{self, Services};
use crate::api::common::summaries::timings::{Numbers, Timer};
use crate::api::mcp::answer::Answer;
use crate::api::mcp::arguments::Parameter;
use crate::api::mcp::call::{Call, END, START};
use crate::api::mcp::data::{data, value};
use crate::api::mcp::measure::{counted, duration, during, percent};
use crate::api::mcp::tool::Tool;
use crate::query::ESTIMATED;

const SERVICE: Parameter = Parameter::text("service", "List the operations of this service");
const AROUND: Parameter = Parameter::text("service", "Only calls from and to this service");
const OFFSET: Parameter = Parameter::position("offset", "Skip this many rows");
const ESTIMATES: &str = "p50 and p95 are within 2 %";

pub(super) const SERVICES: Tool = Tool {
    name: "services",
    description: "The services with their requests, errors and latency, or the operations of one. Start here.",
    parameters: &[SERVICE, START, END, OFFSET],
    run: |call| match call.arguments.text(SERVICE).map(str::to_owned) {
        Some(service) => Box::pin(operations(call, service)),
        None => Box::pin(all_services(call)),
    },
};

pub(super) const SERVICE_MAP: Tool = Tool {
    name: "service_map",
    description: "Who calls whom: services, databases, queues and hosts, with calls, errors and latency.",
    parameters: &[AROUND, START, END, OFFSET],
    run: |call| Box::pin(service_map(call)),
};

async fn all_services(call: Call) -> Result<Answer, QueryError> {
    let scanner = extrapolating(&call)?;
    let found = scanner.summarize("services", Services::of(&scanner, 1)).await?;
    let services = &found.summary.services;
    let title = format!("{} {}; {ESTIMATES}.", counted(services.len(), "service"), during(&call.range()?));
    let line = |row: &services::Row| format!("{}: {}", data(&row.name), numbers(&row.numbers, "request"));
    let mut answer = begin(&title, &found);
    answer.hints(&call.hints("{ }", Outcome::Count(services.len())).await?);
    Ok(page(&call, answer, services, line))
}

async fn operations(call: Call, service: String) -> Result<Answer, QueryError> {
    let scanner = extrapolating(&call)?;
    let query = format!("{{ {} = {} }}", services::SERVICE, Literal::Text(service.as_str().into()));
    let summary = async {
        let mut scan = Scan::default();
        let timer = Timer::new(&mut scan, &scanner.spans(&query).await?, &["name", "kind"]);
        let finish = move |merger: &SeriesMerger| {
            let groups = timer
                .groups(merger, |labels| Some((labels.first()?.plain().into_owned(), value(labels.last()?))));
            let mut rows: Vec<_> =
                groups.into_iter().map(|(operation, timings)| (operation, timings.numbers())).collect();
            rows.sort_by_key(|(_, numbers)| Reverse(numbers.requests));
            rows
        };
        scanner.run(scan, finish).await
    };
    let found = scanner.summarize(&query, summary).await?;
    let (count, range) = (counted(found.summary.len(), "operation"), during(&call.range()?));
    let mut answer = begin(&format!("{count} of {} {range}; {ESTIMATES}.", data(&service)), &found);
    answer.hints(&call.hints(&query, Outcome::Count(found.summary.len())).await?);
    Ok(page(&call, answer, &found.summary, |((name, kind), of)| {
        format!("{} {kind}: {}", data(name), numbers(of, "span"))
    }))
}

async fn service_map(call: Call) -> Result<Answer, QueryError> {
    let scanner = extrapolating(&call)?;
    let found = scanner.summarize("service map", ServiceMap::of(&scanner)).await?;
    let ServiceMap { nodes, edges, .. } = &found.summary;
    let around = |edge: &&Edge| call.arguments.text(AROUND).is_none_or(|it| edge.from == it || edge.to == it);
    let edges: Vec<_> = edges.iter().filter(around).collect();
    let line = |edge: &&Edge| {
        let target = nodes.iter().find(|node| node.name == edge.to && node.kind != "service");
        let kind = target.map(|node| format!(" ({})", data(&node.kind))).unwrap_or_default();
        format!("{} -> {}{kind}: {}", data(&edge.from), data(&edge.to), numbers(&edge.numbers, "call"))
    };
    let title = format!("{} {}; {ESTIMATES}.", counted(edges.len(), "edge"), during(&call.range()?));
    Ok(page(&call, begin(&title, &found), &edges, line))
}

fn extrapolating(call: &Call) -> Result<Scanner, QueryError> {
    let mut scanner = call.scanner()?;
    scanner.extrapolate = true;
    Ok(scanner)
}

/// An answer that says whether the summary is partial or extrapolated.
fn begin<T>(title: &str, found: &Summarized<T>) -> Answer {
    let mut answer = Answer::new(title, found.message.clone());
    if found.extrapolated {
        answer.add(&format!(
            "{ESTIMATED} The tool metrics does the same if its query ends in with(extrapolate=true)."
        ));
    }
    answer
}

/// Adds the rows from [`OFFSET`] on.
fn page<T>(call: &Call, mut answer: Answer, rows: &[T], line: impl Fn(&T) -> String) -> Answer {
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

fn numbers(&Numbers { requests, errors, p50, p95 }: &Numbers, noun: &str) -> String {
    let failed = if errors == 0 {
        String::new()
    } else {
        format!(", {errors} failed ({})", percent(errors, requests))
    };
    format!("{}{failed}, p50 {}, p95 {}", counted(requests, noun), duration(p50), duration(p95))
}
