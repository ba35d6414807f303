//! The routes of tables, in JSON or CSV.

use std::io::Write;
use std::ops::Range;
use std::time::Duration;

use axum::http::header::{CONTENT_DISPOSITION, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use vivace_api::table::Table;
use vivace_endpoint::api::Api;
use vivace_endpoint::error::ApiError;
use vivace_endpoint::openapi::{Content, Operation, Parameter};
use vivace_endpoint::parameters;
use vivace_endpoint::request::ApiRequest;
use vivace_endpoint::request::params::Parsed;
use vivace_endpoint::request::sample::SAMPLE;
use vivace_endpoint::response::encoded_body::{Encoded, encode_json};
use vivace_endpoint::response::headers::describe;
use vivace_model::UnixNanos;
use vivace_query::{ESTIMATED, QueryError, compute};
use vivace_suggestions::QueryOutcome;
use vivace_traceql_syntax::ast::Pipeline;

use super::window::{RollupWindow, Window};
use super::{EXTRAPOLATE, Envelope, ROWS_DEFAULT, ROWS_MAX, invalid, search};
use crate::llm::LlmMapping;
use crate::tables::{BY_MAX, COLUMNS_MAX, OPTIONAL_MEASURES, TableRequest, View, parse_columns};
use crate::{Scope, tables};

/// The ids of all listed traces must fit into one query.
const TRACES_MAX: u32 = 1000;

const QUERY: Parameter = Parameter::text("q", "A search in TraceQL. Default: all spans.");
const ASCENDING: Parameter = Parameter::flag("ascending", "Lists the least values first.");
const LIMIT: Parameter = Parameter::count("limit", ROWS_DEFAULT, ROWS_MAX, "The number of rows.");

const TABLE: Operation = Operation {
    response: Some(Content::json::<Envelope<Table>>()),
    alternatives: &[Content::of::<String>("text/csv")],
    ..Operation::GET
};

pub(super) const GROUPS: Operation = Operation {
    path: "/api/tables/groups",
    summary: "The count, errors, percentiles and total time of spans, by the values of attributes",
    ..TABLE
};

parameters! {
    pub(super) struct GroupsParameters {
        query: Option<String> = QUERY,
        window: RollupWindow,
        extrapolate: Parsed<bool> = EXTRAPOLATE,
        sample: Parsed<bool> = SAMPLE,
        by: Vec<String> = Parameter::repeated(
            "by",
            BY_MAX,
            None,
            "An attribute, or `service`, `operation`, `version`, `pod`, `caller`, `statement` or `model`.",
        ),
        columns: Vec<String> = Parameter::repeated(
            "column",
            COLUMNS_MAX,
            None,
            "A numeric attribute to add up. `cost` or `tokens` gives the usage of language models.",
        ),
        measures: Vec<String> = Parameter::repeated(
            "measure",
            OPTIONAL_MEASURES.len() as u32,
            None,
            "Adds the column `mean`, `p90` or `max`. Sorting by one of them adds it, too.",
        ),
        target: Parsed<Option<Duration>> = Parameter::text(
            "target",
            "A duration such as `300ms`. Adds the share of spans that succeeded within it.",
        ),
        sort: Option<String> = Parameter::text(
            "sort",
            "The key of the sorted column. Default: `count`, or `cost` for language models.",
        ),
        ascending: Parsed<bool> = ASCENDING,
        limit: Parsed<u32> = LIMIT,
        output: TableOutput,
    }
}

pub(super) async fn groups(request: ApiRequest, params: GroupsParameters) -> Result<Response, ApiError> {
    let query = params.query.as_deref();
    let choices = TableRequest {
        view: View::Groups,
        spans: search(&request, query).await?.unwrap_or_else(|| Pipeline::filter([])),
        by: parse_columns(params.by.iter().map(String::as_str))?,
        columns: parse_columns(params.columns.iter().map(String::as_str))?,
        measures: params.measures,
        target: params.target?,
        sort: params.sort,
        ascending: params.ascending?,
        limit: params.limit?,
        llm_mapping: LlmMapping::of(&request.api),
    };
    let form = params.output.form()?;

    let range = params.window.range.at(request.api.now())?;
    let scope = Scope::of(&request.api, &request.caller.with_max_age(params.window.max_age?), range.clone())
        .extrapolating(params.extrapolate?)
        .estimating(params.sample? && form != Form::Csv)
        .within(params.window.resources.parse()?);
    Box::pin(table(&request, query, range, scope, choices, form)).await
}

pub(super) const SPANS: Operation = Operation {
    path: "/api/tables/spans",
    summary: "The first of all matching spans by any column",
    ..TABLE
};

parameters! {
    pub(super) struct SpansParameters {
        list: ListParameters,
        limit: Parsed<u32> = LIMIT,
        output: TableOutput,
    }
}

pub(super) async fn spans(request: ApiRequest, params: SpansParameters) -> Result<Response, ApiError> {
    list(request, View::Spans, params.list, params.limit, params.output).await
}

pub(super) const TRACES: Operation = Operation {
    path: "/api/tables/traces",
    summary: "The first of all matching traces by a column",
    ..TABLE
};

parameters! {
    pub(super) struct TracesParameters {
        list: ListParameters,
        limit: Parsed<u32> = Parameter::count("limit", ROWS_DEFAULT, TRACES_MAX, "The number of rows."),
        output: TableOutput,
    }
}

pub(super) async fn traces(request: ApiRequest, params: TracesParameters) -> Result<Response, ApiError> {
    list(request, View::Traces, params.list, params.limit, params.output).await
}

parameters! {
    /// What the lists of spans and of traces have in common.
    struct ListParameters {
        query: Option<String> = QUERY,
        window: Window,
        columns: Vec<String> = Parameter::repeated(
            "column",
            COLUMNS_MAX,
            None,
            "An attribute to show, with or without its scope.",
        ),
        sort: Option<String> = Parameter::text_or("sort", "start", "The key of the sorted column."),
        ascending: Parsed<bool> = ASCENDING,
    }
}

async fn list(
    request: ApiRequest,
    view: View,
    params: ListParameters,
    limit: Parsed<u32>,
    output: TableOutput,
) -> Result<Response, ApiError> {
    let query = params.query.as_deref();
    let choices = TableRequest {
        view,
        spans: search(&request, query).await?.unwrap_or_else(|| Pipeline::filter([])),
        by: Vec::new(),
        columns: parse_columns(params.columns.iter().map(String::as_str))?,
        measures: Vec::new(),
        target: None,
        sort: params.sort,
        ascending: params.ascending?,
        limit: limit?,
        llm_mapping: LlmMapping::of(&request.api),
    };
    let form = output.form()?;

    let range = params.window.range.at(request.api.now())?;
    let scope = Scope::of(&request.api, &request.caller, range.clone())
        .listing()
        .within(params.window.resources.parse()?);
    Box::pin(table(&request, query, range, scope, choices, form)).await
}

parameters! {
    struct TableOutput {
        hints: Parsed<bool> = Parameter::flag("hints", "Explains an empty or suspicious result."),
        format: Option<String> = Parameter::choice(
            "format",
            &["json", "csv"],
            Some("json"),
            "CSV has durations in milliseconds, and ignores `sample`.",
        ),
    }
}

/// How a table is sent.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    Json,
    JsonWithHints,
    Csv,
}

impl TableOutput {
    fn form(self) -> Result<Form, ApiError> {
        let json = if self.hints? { Form::JsonWithHints } else { Form::Json };
        match self.format.as_deref() {
            None | Some("json") => Ok(json),
            Some("csv") => Ok(Form::Csv),
            Some(other) => Err(invalid(format!("format must be json or csv, not {other:?}"))),
        }
    }
}

async fn table(
    ApiRequest { api, caller, .. }: &ApiRequest,
    query: Option<&str>,
    range: Range<UnixNanos>,
    scope: Scope,
    choices: TableRequest,
    form: Form,
) -> Result<Response, ApiError> {
    let view = choices.view;
    let is_csv = form == Form::Csv;

    let query = query.unwrap_or("{ }");
    let mut answer = scope.run(query, |scope| tables::table(scope, choices)).await?;
    if form == Form::JsonWithHints && !answer.warnings.has_no_sampled_match() {
        let outcome = QueryOutcome::Table(&answer.value);
        answer.value.suggestions = api.sent(caller, query, Some(range)).suggestions(outcome).await;
    }

    let headers = describe(&answer);
    if is_csv && answer.value.more && answer.value.rows.len() == rows_max(view) as usize {
        answer
            .warnings
            .truncated
            .get_or_insert_with(|| format!("these are only the first {} rows", rows_max(view)));
    }

    let envelope = Envelope::new(answer.value, &answer.warnings, &scope);
    let response = if is_csv { encode_csv(envelope, api).await? } else { encode_json(envelope, api).await? };
    Ok((headers, response).into_response())
}

fn rows_max(view: View) -> u32 {
    if view == View::Traces { TRACES_MAX } else { ROWS_MAX }
}

async fn encode_csv(table: Envelope<Table>, api: &Api) -> Result<Response, QueryError> {
    let mut encoded = Encoded::new(&api.memory, api.config.answer_bytes_max);
    let encode = move || {
        let warning = table.message.as_deref().or(table.extrapolated.then_some(ESTIMATED));
        let written = encoded.write_all(table.summary.csv(warning).as_bytes());
        written.map_err(|_| encoded.failure()).map(|()| encoded.into_body())
    };

    let headers = [(CONTENT_TYPE, "text/csv; charset=utf-8"), (CONTENT_DISPOSITION, "attachment")];
    Ok((headers, compute(encode).await?).into_response())
}
