//! The tool `search`.

use vivace_api::resolve::TypedKind;
use vivace_endpoint::error::ErrorStatus;
use vivace_endpoint::request::params::{default_order, trace_order};
use vivace_model::{TraceId, UnixNanos, counted};
use vivace_proto::internal::label_value::Value;
use vivace_proto::internal::{FoundSpan, FoundSpanset, FoundTrace, Label, TraceSummary};
use vivace_query::{QueryError, Reports, SearchRequest, TraceRequest};
use vivace_suggestions::QueryOutcome;
use vivace_trace::outline::outlasts_root;
use vivace_traceql_results::stand_in_for_root;
use vivace_traceql_syntax::ast::{Kind, Literal, Status};

use super::table::{TABLE, grouping};
use crate::mcp::answer::ToolOutput;
use crate::mcp::arguments::Parameter;
use crate::mcp::call::{Call, END, ENVIRONMENT, SCOPE, START};
use crate::mcp::data::{data, value};
use crate::mcp::measure::{duration, during, time};
use crate::mcp::tool::Tool;

const QUERY: Parameter = Parameter::query(
    "query",
    "Words such as cart errors or payment slow, a trace id, or TraceQL such as { status = error } | select(name)",
);
const ORDER: Parameter =
    Parameter::one_of("order", &["newest", "slowest"], "By the whole trace. Default: newest");
const LIMIT: Parameter = Parameter::count("limit", 10, 100, "Traces");
const SPANS: Parameter = Parameter::count("spans", 2, 20, "Matching spans shown of each trace");
/// Attributes that are shown of a span.
const ATTRIBUTES_MAX: usize = 10;
/// A trace gets no further lines beyond this size, so that several fit into an answer.
const TRACE_BYTES: usize = 4 << 10;
/// The first traces of a list are looked up for the reasons of their errors, unless they are large.
const LOOKUPS_MAX: usize = 10;
const LOOKUP_SPANS_MAX: u64 = 10_000;

pub(super) const SEARCH: Tool = Tool {
    name: "search",
    description: "The newest or slowest traces that have matching spans, with their ids. To count, use metrics.",
    parameters: &[QUERY, ORDER, LIMIT, SPANS, ENVIRONMENT, SCOPE, START, END],
    run: |call| Box::pin(search(call)),
};

async fn search(call: Call) -> Result<ToolOutput, QueryError> {
    if grouping(&call).is_some() {
        return (TABLE.run)(call).await;
    }

    let limit = call.arguments.number(LIMIT);
    let resolution = call.resolutions.first().map(|(_, resolution)| resolution);
    let query = call.search(QUERY).await?;
    let asks_for_slowest =
        query.asks_for_slowest() || resolution.is_some_and(|resolution| resolution.slowest);
    let order = call.arguments.text(ORDER).unwrap_or(if asks_for_slowest { "slowest" } else { "newest" });

    // An id finds its trace at any age.
    let names_traces = resolution.is_some_and(|resolution| resolution.kind == TypedKind::Traces);
    let has_range = call.arguments.text(START).or(call.arguments.text(END)).is_some();
    let range = if names_traces && !has_range { None } else { Some(call.range()?) };

    let request = SearchRequest {
        order: trace_order(order)?.unwrap_or_else(|| default_order(&query)),
        query: call.narrow(query.clone())?.into(),
        // One more tells whether there are more.
        limit: limit as u32 + 1,
        spans_max: call.arguments.number(SPANS) as u32,
        range: range.clone(),
    };
    let found = call.api.engine.search_so_far(&call.caller, request, Reports::none()).await?;
    let traces = &found.value[..found.value.len().min(limit)];

    let period = range.as_ref().map_or_else(|| "at any time".to_owned(), during);
    let title = format!("{} {period}, the {order} first.", counted(traces.len(), "trace"));
    let mut answer = call.output(&title, found.warnings.message());
    if names_traces && traces.is_empty() {
        answer.add("A search does not find a trace that is only kept beyond retention; trace_outline does.");
    }
    // Suggestions would explain a result that is not known yet.
    if found.warnings.searched_since.is_none() {
        answer.suggestions(&call.suggestions(&query.to_string(), QueryOutcome::Count(traces.len())).await?);
    }

    let mut listed: Vec<String> = traces.iter().map(lines).collect();
    for (trace, lines) in traces.iter().zip(&mut listed).take(LOOKUPS_MAX) {
        lines.extend(failure(&call, trace).await.map(|failure| format!("\n  error in {failure}")));
    }
    answer.list(listed, traces.len(), "traces, for lack of room; ask for fewer spans or attributes");
    if found.value.len() > limit {
        answer.leave_out("more traces that match; raise limit, or narrow query or the time range");
    }
    Ok(answer)
}

/// Where the error of a trace began, and why.
async fn failure(call: &Call, trace: &FoundTrace) -> Option<String> {
    let services = &trace.summary.as_ref()?.services;
    let spans: u64 = services.iter().map(|service| u64::from(service.spans)).sum();
    if spans > LOOKUP_SPANS_MAX || services.iter().all(|service| service.errors == 0) {
        return None;
    }
    let trace_id = TraceId::new(&trace.trace_id).ok()?;
    match call.outline(&TraceRequest::new(trace_id), 1).await {
        Ok(found) => found.value.data.failure(data),
        Err(error) => Some(format!("a span that could not be fetched: {}", data(&error.refusal().1))),
    }
}

fn lines(trace: &FoundTrace) -> String {
    let none = TraceSummary::default();
    let summary @ TraceSummary { root, services, .. } = trace.summary.as_ref().unwrap_or(&none);
    let root = stand_in_for_root(summary).or(root.as_ref());
    let (start, nanos) = summary.start_and_duration();
    let of_root = root.and_then(|root| root.duration).filter(|root| outlasts_root(nanos, *root));
    let of_root = of_root.map(|nanos| format!(" (its root {})", duration(nanos))).unwrap_or_default();
    let succeeded = root.is_some_and(|root| root.failed == Some(false));
    let root =
        root.map_or("no root".to_owned(), |root| format!("{} {}", data(&root.service), data(&root.name)));
    let spans = counted(services.iter().map(|service| u64::from(service.spans)).sum::<u64>(), "span");
    let failed = match services.iter().map(|service| u64::from(service.errors)).sum::<u64>() {
        0 => String::new(),
        errors if succeeded => format!(", {errors} failed but not the root"),
        errors => format!(", {errors} failed"),
    };
    let matched: u64 = trace.spansets.iter().map(|spanset| u64::from(spanset.matched)).sum();
    let (id, at, took) = (hex::encode(&trace.trace_id), time(UnixNanos(start)), duration(nanos));
    let mut text =
        format!("trace {id} at {at} took {took}{of_root}: {root}, {spans}{failed}, {matched} matching");
    for line in trace.spansets.iter().flat_map(|spanset| spanset_lines(spanset, start)) {
        if text.len() > TRACE_BYTES {
            return text + "\n  (no room for its other spans)";
        }
        text.extend(["\n  ", &line]);
    }
    text
}

fn spanset_lines(spanset: &FoundSpanset, trace_start: u64) -> impl Iterator<Item = String> {
    let group = (!spanset.attributes.is_empty()).then(|| format!("group{}", attributes(&spanset.attributes)));
    let line = move |span: &FoundSpan| {
        let (id, after) = (hex::encode(&span.span_id), duration(span.start.saturating_sub(trace_start)));
        let name = if span.name.is_empty() { String::new() } else { format!(" {}", data(&span.name)) };
        let time = match span.start {
            0 => "has no start".to_owned(),
            _ => format!("+{after} took {}", duration(span.duration)),
        };
        format!("span {id} {time}{name}{}", attributes(&span.attributes))
    };
    group.into_iter().chain(spanset.spans.iter().map(line))
}

fn attributes(labels: &[Label]) -> String {
    let shown = labels.iter().take(ATTRIBUTES_MAX).map(|label| {
        let shown = match label.value.as_ref().and_then(|value| value.value.as_ref()) {
            None => Literal::Nil,
            Some(Value::Text(text)) => return format!(" {}={}", data(&label.name), data(text)),
            Some(Value::Bool(value)) => Literal::Bool(*value),
            Some(Value::Int(value)) => Literal::Int(*value),
            Some(Value::Float(value)) => Literal::Float(*value),
            Some(Value::Duration(nanos)) => Literal::Duration(*nanos),
            Some(Value::Status(number)) => Literal::Status(Status::from_number(number.cast_signed())),
            Some(Value::Kind(number)) => Literal::Kind(Kind::from_number(number.cast_signed())),
        };
        format!(" {}={}", data(&label.name), value(&shown))
    });
    let more = labels.len().checked_sub(ATTRIBUTES_MAX).filter(|more| *more > 0);
    shown.chain(more.map(|more| format!(" (+{more} in span_details)"))).collect()
}
