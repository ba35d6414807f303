//! The tools `attribute_names` and `attribute_values`.

use std::sync::Arc;

use vivace_model::counted;
use vivace_query::{QueryError, Reports, Tags, TagsRequest, compute};
use vivace_suggestions::QueryOutcome;
use vivace_summaries::facets::{Facet, FacetValue, Facets, facets};
use vivace_traceql_syntax::ast::{Attribute, Field, Pipeline};

use crate::mcp::answer::ToolOutput;
use crate::mcp::arguments::Parameter;
use crate::mcp::call::{Call, END, SCOPE, START};
use crate::mcp::data::data;
use crate::mcp::measure::during;
use crate::mcp::tool::Tool;

const FILTER: Parameter =
    Parameter::query("query", "Only of spans that match these words or this TraceQL filter");
const ATTRIBUTE_SCOPE: Parameter = Parameter::one_of("scope", &Tags::SCOPES, "Default: all");
const CONTAINS: Parameter = Parameter::text("contains", "Only names that contain this text");
const QUERY: Parameter =
    Parameter::query("query", "Only of the spans that these words or this TraceQL query find");
const ATTRIBUTE: Parameter = Parameter::text(
    "attribute",
    "Such as span.http.route, name or statusMessage. Default: the attributes that divide the spans best",
);
const LIMIT: Parameter = Parameter::count("limit", 10, 500, "Values of each attribute");
/// Attributes in an answer if none is named.
const FACETS: usize = 12;

pub(super) const NAMES: Tool = Tool {
    name: "attribute_names",
    description: "The names of attributes that spans have, as queries write them.",
    parameters: &[FILTER, ATTRIBUTE_SCOPE, CONTAINS, START, END],
    run: |call| Box::pin(names(call)),
};

pub(super) const VALUES: Tool = Tool {
    name: "attribute_values",
    description: "The most frequent values of an attribute, with the number of spans of each.",
    parameters: &[ATTRIBUTE, QUERY, LIMIT, SCOPE, START, END],
    run: |call| Box::pin(values(call)),
};

async fn names(call: Call) -> Result<ToolOutput, QueryError> {
    let range = call.range()?;
    let tags = Tags::Names(
        Tags::SCOPES.into_iter().find(|scope| call.arguments.text(ATTRIBUTE_SCOPE) == Some(scope)),
    );
    let request =
        TagsRequest { tags, filter: Some(call.filter(FILTER).await?), range: Some(range.clone()), limit: 0 };
    let found = call.api.engine.tags(&call.caller, request, Reports::none()).await?;
    let part = call.arguments.text(CONTAINS).unwrap_or_default().to_lowercase();
    compute(move || {
        let all = found.value.scopes.iter().flat_map(|scope| scope.tags.iter().map(|key| (&scope.name, key)));
        let names =
            all.map(|(scope, key)| written(scope, key)).filter(|name| name.to_lowercase().contains(&part));
        let count = names.clone().count();
        let title = format!("{} {}.", counted(count, "attribute"), during(&range));
        let mut answer = call.output(&title, found.warnings.message());
        answer.add("All spans also have name, kind, status, statusMessage and duration.");
        answer.list(names.map(|name| data(&name)), count, "names; choose some with contains or scope");
        if found.value.truncated {
            answer.leave_out("names beyond the limit of a lookup; narrow query or the time range");
        }
        Ok(answer)
    })
    .await
}

/// The name of an attribute in queries.
pub(super) fn written(scope: &str, key: &str) -> Arc<str> {
    let quoted = format!("{scope}.\"{}\"", key.replace('\\', "\\\\").replace('"', "\\\""));
    Attribute::parse(&quoted)
        .map_or_else(|_| quoted.into(), |attribute| Attribute::new(attribute.target).written)
}

async fn values(call: Call) -> Result<ToolOutput, QueryError> {
    let selection = call.spans(QUERY).await?.unwrap_or_else(|| Pipeline::filter([]));
    // A name without a scope is looked for in all.
    let attribute = call.arguments.text(ATTRIBUTE).map(Attribute::parse_name).transpose();
    let attribute = attribute.map_err(|error| QueryError::Invalid(format!("attribute: {error}")))?;
    let (query, attributes) = (selection.to_string(), Vec::from_iter(attribute.clone()));
    let count = |scope| facets(scope, selection, attributes, FACETS, call.arguments.number(LIMIT));
    let found = call.scope()?.run(&query, count).await?;
    let Facets { spans, facets, .. } = &found.value;
    let title = format!("{} {}.", counted(*spans, "span"), during(&call.range()?));
    let mut answer = call.output(&title, found.warnings.message());
    answer.suggestions(&match &facets[..] {
        [Facet { spans: 0, .. }] if *spans > 0 => {
            let having = Pipeline::filter(attribute.map(|it| it.is_present()));
            call.suggestions(&having.to_string(), QueryOutcome::Count(0)).await?
        }
        _ => call.suggestions(&query, QueryOutcome::Count(*spans as usize)).await?,
    });
    let count = facets.iter().map(|facet| 1 + facet.values.len()).sum();
    answer.list(facets.iter().flat_map(lines), count, "lines; name one attribute, or narrow query");
    if facets.iter().any(|facet| facet.more) {
        answer.leave_out("rarer values; raise limit, or narrow query");
    }
    Ok(answer)
}

fn lines(facet: &Facet) -> impl Iterator<Item = String> {
    let suggestion = match facet {
        Facet { spans: 0, .. } => ".",
        Facet { more: true, .. } => ", most often:",
        _ => ":",
    };
    let line = |FacetValue { value, literal, count }: &FacetValue| {
        format!("  {count} {}", if literal.starts_with('"') { data(value) } else { literal.clone() })
    };
    let heading = format!("{} is in {}{suggestion}", data(&facet.attribute), counted(facet.spans, "span"));
    [heading].into_iter().chain(facet.values.iter().map(line))
}
