//! The tool `compare`.
//! Does not own: which differences count, and their order (vivace-analysis).

use vivace_analysis::differences::differences;
use vivace_analysis::suggestions::Outcome;
use vivace_api::differences::{Comparison, Difference, Sides, ValueCount};
use vivace_model::counted;
use vivace_query::QueryError;
use vivace_traceql::ast::{Body, MetricsExpr, MetricsFunction, Pipeline, Query};

use crate::mcp::answer::ToolOutput;
use crate::mcp::arguments::Parameter;
use crate::mcp::call::{Call, END, START};
use crate::mcp::data::data;
use crate::mcp::measure::{during, percent};
use crate::mcp::tool::Tool;

const QUERY: Parameter =
    Parameter::text("query", "TraceQL for all spans to look at, best those of one operation or service");
const SELECTION: Parameter =
    Parameter::text("selection", "A filter for the odd ones among them, such as { duration > 1s }");
const SELECTION_START: Parameter = Parameter::text(
    "selection_start",
    "Select the spans from this time on, to compare them with earlier ones",
);
const SELECTION_END: Parameter = Parameter::text("selection_end", "Select the spans before this time");
const LIMIT: Parameter = Parameter::count("limit", 10, 50, "Attributes");

/// Attributes with the same counts that a line names.
const ALIKE_MAX: usize = 10;

pub(super) const COMPARE: Tool = Tool {
    name: "compare",
    description: "What slow, failed or recent spans have in common: the values of all attributes whose share differs \
                  most between a selection and the other spans.",
    parameters: &[QUERY, SELECTION, SELECTION_START, SELECTION_END, LIMIT, START, END],
    run: |call| Box::pin(compare(call)),
};

async fn compare(call: Call) -> Result<ToolOutput, QueryError> {
    let range = call.range()?;
    let window = match (call.time(SELECTION_START)?, call.time(SELECTION_END)?) {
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
            Some((window.start.0.cast_signed(), window.end.0.cast_signed()))
        }
    };
    let spans = call.spans(QUERY).await?.unwrap_or_else(|| Pipeline::filter([]));
    let selection = call.filter(SELECTION).await?;
    let function = MetricsFunction::Compare { selection: selection.clone(), top_n: 0, window };
    let series = MetricsExpr::Pipeline { spans: spans.clone(), function, by: Vec::new() };
    let query = Query { body: Body::Metrics(series), hints: Vec::new() };
    let found = differences(&call.api.engine, &call.caller, query, range.clone()).await?;
    let Comparison { spans: all, differences, message, .. } = found.value;
    let title =
        format!("{} selected, {} others, {}.", counted(all.selected, "span"), all.others, during(&range));
    let mut answer = ToolOutput::new(&title, message);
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
    answer.suggestions(&call.suggestions(&suspect.to_string(), Outcome::Count(all.selected as usize)).await?);
    Ok(answer)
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
