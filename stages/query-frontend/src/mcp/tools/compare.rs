//! The tool `compare`.
//! Does not own: which differences count, and their order (vivace-summaries).

use std::collections::BTreeMap;
use std::ops::Range;

use vivace_api::differences::{Comparison, Difference, Sides, ValueCount};
use vivace_model::{UnixNanos, counted};
use vivace_query::{QueryError, Reports, SeriesRequest};
use vivace_suggestions::QueryOutcome;
use vivace_summaries::differences::differences;
use vivace_traceql_syntax::ast::{Attribute, Body, MetricsExpr, MetricsFunction, Pipeline, Query};

use crate::mcp::answer::ToolOutput;
use crate::mcp::arguments::Parameter;
use crate::mcp::call::{Call, END, ENVIRONMENT, SCOPE, START};
use crate::mcp::data::data;
use crate::mcp::measure::{during, percent};
use crate::mcp::tool::Tool;

const QUERY: Parameter = Parameter::query(
    "query",
    "Words or TraceQL for all spans to look at, best those of one operation or service",
);
const SELECTION: Parameter =
    Parameter::query("selection", "Words or a filter for the odd ones among them, such as errors or > 1s");
const SELECTION_START: Parameter = Parameter::text(
    "selection_start",
    "Select the spans from this time on, to compare them with earlier ones",
);
const SELECTION_END: Parameter = Parameter::text("selection_end", "Select the spans before this time");
const LIMIT: Parameter = Parameter::count("limit", 10, 50, "Attributes");

/// Attributes with the same counts that a line names.
const ALIKE_MAX: usize = 10;
/// A service is absent if it has under a tenth of the spans that were to be expected, and those are at least so many.
const EXPECTED_MIN: f64 = 20.0;
const ABSENT_MAX: usize = 10;

pub(super) const COMPARE: Tool = Tool {
    name: "compare",
    description: "What slow, failed or recent spans have in common: the values of all attributes whose share differs \
                  most between a selection and the other spans.",
    parameters: &[QUERY, SELECTION, SELECTION_START, SELECTION_END, LIMIT, ENVIRONMENT, SCOPE, START, END],
    run: |call| Box::pin(compare(call)),
};

async fn compare(call: Call) -> Result<ToolOutput, QueryError> {
    let range = call.range()?;
    let selected_time = match (call.time(SELECTION_START)?, call.time(SELECTION_END)?) {
        (None, None) if call.arguments.text(SELECTION).is_none() => {
            let advice = "give selection, such as { status = error }, or selection_start, such as now-10m";
            return Err(QueryError::Invalid(advice.into()));
        }
        (None, None) => None,
        (start, end) => {
            let window =
                start.unwrap_or(range.start).max(range.start)..end.unwrap_or(range.end).min(range.end);
            if window.is_empty() {
                return Err(QueryError::Invalid(format!(
                    "the selection must be a part of the range {}",
                    during(&range)
                )));
            }
            Some(window)
        }
    };
    let spans = call.spans(QUERY).await?.unwrap_or_else(|| Pipeline::filter([]));
    let spans = call.resources()?.narrow(spans);
    let selection = call.filter(SELECTION).await?;
    let window = selected_time.as_ref().map(|it| (it.start.0.cast_signed(), it.end.0.cast_signed()));
    let function = MetricsFunction::Compare { selection: selection.clone(), top_n: 0, window };
    let series = MetricsExpr::Pipeline { spans: spans.clone(), function, by: Vec::new() };
    let query = Query { body: Body::Metrics(series), hints: Vec::new() };
    let found = differences(&call.api.engine, &call.caller, query, range.clone()).await?;
    let Comparison { spans: all, differences, message, .. } = found.value;
    let title =
        format!("{} selected, {} others, {}.", counted(all.selected, "span"), all.others, during(&range));
    let mut answer = call.output(&title, message);
    if let Some(window) = selected_time.filter(|it| *it != range) {
        let absent = absent_services(&call, &spans, window).await?;
        answer.list(absent.iter().take(ABSENT_MAX).cloned(), absent.len(), "absent services; call why");
    }
    answer.add(match differences.len() {
        _ if all.selected == 0 || all.others == 0 => {
            "Both sides need spans: change selection, query or the range."
        }
        0 => "No value is clearly more frequent on one side.",
        _ => "Share among the selected vs among the others, the largest difference first:",
    });
    let lines = differences.iter().take(call.arguments.number(LIMIT)).map(|it| line(it, all));
    answer.list(lines, differences.len(), "attributes that differ; raise limit");
    if found.warnings.truncated.is_some() || differences.iter().any(|it| it.alike.len() > ALIKE_MAX) {
        answer.leave_out("attributes beyond the limit of a query or of a line; narrow query");
    }
    let suspect = if all == Sides::default() { spans } else { Pipeline::filter([selection]) };
    answer.suggestions(
        &call.suggestions(&suspect.to_string(), QueryOutcome::Count(all.selected as usize)).await?,
    );
    Ok(answer)
}

/// A line for each service that has next to no spans in the window. Its share is often too small to be ranked.
async fn absent_services(
    call: &Call,
    spans: &Pipeline,
    window: Range<UnixNanos>,
) -> Result<Vec<String>, QueryError> {
    let range = call.range()?;
    let [inside, all] = [&window, &range].map(|it| it.end.min(call.now).0.saturating_sub(it.start.0) as f64);
    let mut counts = BTreeMap::<String, [f64; 2]>::new();
    for (side, time) in [window, range].into_iter().enumerate() {
        let (function, by) = (MetricsFunction::CountOverTime, vec![Attribute::service()]);
        let body = Body::Metrics(MetricsExpr::Pipeline { spans: spans.clone(), function, by });
        let request = SeriesRequest {
            instant: true,
            ..SeriesRequest::new(Query { body, hints: Vec::new() }.into(), time)
        };
        let found = call.api.engine.series(&call.caller, request, Reports::none()).await?;
        for (labels, count) in vivace_traceql_results::instant(&found.value.finished) {
            if let Some((_, service)) = labels.first() {
                counts.entry(service.plain().into_owned()).or_default()[side] = count;
            }
        }
    }
    let absent = counts.into_iter().filter_map(|(service, [selected, total])| {
        let (others, spans) = (total - selected, counted(selected, "span"));
        let expected = others * inside / (all - inside);
        (expected >= EXPECTED_MIN && selected < expected / 10.0).then(|| {
            format!("Absent: {} has {spans} in the selected time, and {others} outside it.", data(&service))
        })
    });
    Ok(absent.collect())
}

fn line(Difference { attribute, values, truncated, alike, .. }: &Difference, all: Sides) -> String {
    let shares = values.iter().map(|it| {
        let Sides { selected, others } = it.spans;
        format!("{} {} vs {}", value(it), percent(selected, all.selected), percent(others, all.others))
    });
    let mut line = format!("{}: {}", data(attribute), shares.collect::<Vec<_>>().join("; "));
    if *truncated {
        line += " (too many values: shares may be too low)";
    }
    if !alike.is_empty() {
        let named = alike
            .iter()
            .take(ALIKE_MAX)
            .map(|it| format!("{} {}", data(&it.attribute), value(&it.values[0])));
        let more = if alike.len() > ALIKE_MAX { " and more" } else { "" };
        line += &format!("\n  same counts: {}{more}", named.collect::<Vec<_>>().join(", "));
    }
    line
}

/// A string is marked as data. Other values are their own literal.
fn value(ValueCount { text, literal, .. }: &ValueCount) -> String {
    if literal.as_ref().is_some_and(|it| it != text) { data(text) } else { text.clone() }
}
