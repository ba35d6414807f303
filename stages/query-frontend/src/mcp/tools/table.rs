//! The tool `table`. It also answers for other tools if their words ask for groups.

use vivace_api::resolve::Grouping;
use vivace_api::table::{Column, ColumnKind, Row};
use vivace_model::counted;
use vivace_model::duration_text::read_duration;
use vivace_query::{ESTIMATED, QueryError};
use vivace_suggestions::QueryOutcome;
use vivace_summaries::llm::LlmMapping;
use vivace_summaries::tables::{self, TableRequest, View, parse_columns};
use vivace_traceql_syntax::ast::Pipeline;

use crate::mcp::answer::ToolOutput;
use crate::mcp::arguments::Parameter;
use crate::mcp::call::{Call, END, ENVIRONMENT, SCOPE, START};
use crate::mcp::data::{data, sentence};
use crate::mcp::measure::during;
use crate::mcp::tool::Tool;

const QUERY: Parameter =
    Parameter::query("query", "Words such as billing p95 by customer.id, or a TraceQL search");
const ROWS: Parameter = Parameter::one_of("rows", &["groups", "spans"], "Default: groups");
const BY: Parameter = Parameter::text("by", "Attributes, with commas");
const COLUMNS: Parameter = Parameter::text("columns", "More attributes; groups sum them");
const TARGET: Parameter = Parameter::text("target", "An SLO such as 300ms");
const SORT: Parameter = Parameter::text("sort", "A column, such as p95, mean, max or duration asc");
const LIMIT: Parameter = Parameter::count("limit", 20, 200, "Rows");

pub(super) const TABLE: Tool = Tool {
    name: "table",
    description: "Groups with count, errors, percentiles and total time, or spans, sorted over all matches.",
    parameters: &[QUERY, ROWS, BY, COLUMNS, TARGET, SORT, LIMIT, ENVIRONMENT, SCOPE, START, END],
    run: |call| Box::pin(table(call)),
};

/// The groups that the words of a call ask for.
pub(super) fn grouping(call: &Call) -> Option<&Grouping> {
    call.resolutions.iter().find_map(|(_, resolution)| resolution.groups.as_ref())
}

async fn table(call: Call) -> Result<ToolOutput, QueryError> {
    let spans = call.spans(QUERY).await?.unwrap_or_else(|| Pipeline::filter([]));
    let query = spans.to_string();
    let request = request(&call, spans)?;
    let order = if request.ascending { "least" } else { "greatest" };

    let scope = call.scope()?.extrapolating(true);
    let found = scope.run("table", |scope| tables::table(scope, request)).await?;
    let table = &found.value;

    let rows = table.total.map_or_else(|| counted(table.rows.len(), "span"), |total| counted(total, "group"));
    let title = format!("{rows} {}, the {order} {} first.", during(&call.range()?), data(&table.sort));
    let mut answer = call.output(&title, found.warnings.message());
    answer.note_freshness(found.totals.freshness);
    answer.add_all(scope.is_extrapolated().then(|| ESTIMATED.to_owned()));
    answer.add_all(table.hint.iter().map(|hint| format!("Hint: {}", sentence(hint))));
    answer.suggestions(&call.suggestions(&query, QueryOutcome::Table(table)).await?);

    let headings: Vec<_> = table.columns.iter().map(|column| data(&column.key)).collect();
    answer.add(&headings.join(" | "));
    let lines = table.rows.iter().map(|row| line(row, &table.columns));
    answer.list(lines, table.rows.len(), "rows, for lack of room; ask for fewer columns");
    if table.more {
        answer.leave_out("further rows; raise limit, or narrow query or the time range");
    }
    Ok(answer)
}

/// The arguments add to what the words ask for.
fn request(call: &Call, spans: Pipeline) -> Result<TableRequest, QueryError> {
    let arguments = &call.arguments;
    let words = grouping(call).cloned().unwrap_or_default();
    let listed = |parameter| arguments.text(parameter).unwrap_or_default().split(',');

    let sort = arguments.text(SORT).unwrap_or(&words.sort);
    let key = sort.trim_end_matches(" asc").trim_end_matches(" desc");
    let target = arguments.text(TARGET).map(|text| {
        read_duration(text).map_err(|_| QueryError::Invalid("target must be a duration such as 300ms".into()))
    });

    Ok(TableRequest {
        view: if arguments.text(ROWS) == Some("spans") { View::Spans } else { View::Groups },
        spans,
        by: parse_columns(words.by.iter().map(String::as_str).chain(listed(BY)))?,
        columns: parse_columns(words.sums.iter().map(String::as_str).chain(listed(COLUMNS)))?,
        measures: Vec::new(),
        target: target.transpose()?,
        sort: (!key.is_empty()).then(|| key.to_owned()),
        ascending: sort.ends_with(" asc"),
        limit: arguments.number(LIMIT) as u32,
        llm_mapping: LlmMapping::of(&call.api),
    })
}

fn line(row: &Row, columns: &[Column]) -> String {
    let mut fields = Vec::new();
    for (cell, column) in row.cells.iter().zip(columns) {
        fields.push(match &cell.text {
            None => "none".to_owned(),
            Some(text) if column.kind == ColumnKind::Value => data(text),
            Some(text) => text.clone(),
        });
    }

    if let (Some(trace), Some(span)) = (&row.trace_id, &row.span_id) {
        fields.push(format!("trace {trace} span {span}"));
    }
    fields.join(" | ")
}
