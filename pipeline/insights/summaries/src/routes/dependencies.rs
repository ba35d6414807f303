//! The routes for one dependency: which calls are its own, and what these ask for.

use vivace_endpoint::openapi::{Operation, Parameter};
use vivace_endpoint::parameters;
use vivace_endpoint::request::ApiRequest;
use vivace_endpoint::request::params::Parsed;
use vivace_endpoint::request::sample::SAMPLE;
use vivace_traceql_syntax::ast::Pipeline;

use super::window::{RollupWindow, Window};
use super::{EXTRAPOLATE, ROWS_DEFAULT, SPANS, Summary, invalid, respond, search};
use crate::dependencies::statements::Statements;
use crate::dependencies::{Dependencies, statements};
use crate::{Scope, dependencies};

const STATEMENTS_MAX: u32 = 500;

pub(super) const DEPENDENCIES: Operation = Operation {
    path: "/api/metrics/dependencies",
    summary: "The databases, queues and hosts that have a name, with the queries for their calls",
    ..Operation::GET
};

parameters! {
    pub(super) struct DependenciesParameters {
        name: Option<String> =
            Parameter::text("name", "A host such as `db-1`, or a system such as `postgresql`.").required(),
        window: RollupWindow,
        extrapolate: Parsed<bool> = EXTRAPOLATE,
        sample: Parsed<bool> = SAMPLE,
    }
}

pub(super) async fn dependencies(
    request: ApiRequest,
    params: DependenciesParameters,
) -> Summary<Dependencies> {
    let name = params.name.as_deref().ok_or_else(|| invalid("name is missing".into()))?;
    let extrapolate = params.extrapolate?;
    let sample = params.sample?;

    let run = |scope: Scope| dependencies::named(scope.extrapolating(extrapolate).estimating(sample), name);
    respond(params.window.scope(&request)?, &request.api, "dependencies", run).await
}

pub(super) const STATEMENTS: Operation = Operation {
    path: "/api/metrics/statements",
    summary: "The statements or routes of some calls, by their total time",
    ..Operation::GET
};

parameters! {
    pub(super) struct StatementsParameters {
        query: Option<String> = SPANS,
        window: Window,
        extrapolate: Parsed<bool> = EXTRAPOLATE,
        sample: Parsed<bool> = SAMPLE,
        limit: Parsed<u32> =
            Parameter::count("limit", ROWS_DEFAULT, STATEMENTS_MAX, "The number of statements."),
    }
}

pub(super) async fn statements(request: ApiRequest, params: StatementsParameters) -> Summary<Statements> {
    let limit = params.limit? as usize;
    let extrapolate = params.extrapolate?;
    let sample = params.sample?;
    let calls = search(&request, params.query.as_deref()).await?.unwrap_or_else(|| Pipeline::filter([]));

    let run = |scope: Scope| {
        statements::statements(scope.extrapolating(extrapolate).estimating(sample), calls, limit)
    };
    respond(params.window.scope(&request)?, &request.api, "statements", run).await
}
