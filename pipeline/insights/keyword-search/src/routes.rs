//! The routes of the search box: what a typed string means, and the mistakes of a query.

mod check;

use jiff::tz::TimeZone;
use vivace_api::resolve::Resolution;
use vivace_endpoint::error::ApiError;
use vivace_endpoint::openapi::{Operation, Parameter};
use vivace_endpoint::parameters;
use vivace_endpoint::request::ApiRequest;
use vivace_endpoint::request::lookup::pasted_trace;
use vivace_endpoint::request::params::Parsed;
use vivace_endpoint::request::time_range::OptionalRange;
use vivace_endpoint::response::reply::Reply;
use vivace_endpoint::serving::endpoint::Endpoint;
use vivace_input::NamedTrace;
use vivace_query::{QueryError, compute};
use vivace_summaries::routes::window::ScopeParameters;
use vivace_traceql_syntax::ast::{Body, FieldExpr, Query};

use crate::{TypedSearch, of_traces};

/// The routes of this crate.
pub fn endpoints() -> [Endpoint; 2] {
    [Endpoint::json(RESOLVE, resolve), Endpoint::json(check::CHECK, check::check)]
}

const RESOLVE: Operation = Operation {
    path: "/api/search/resolve",
    summary: "What a string means that somebody has typed into a search",
    description: "Names are looked up in the time range, unless the words name another. Default: the newest data.",
    headers: &[],
    ..Operation::GET
};

parameters! {
    struct ResolveParameters {
        query: Option<String> = Parameter::text("q", "Words, TraceQL, or a string with ids of traces."),
        range: OptionalRange,
        keep_range: Parsed<bool> = Parameter::flag("keepRange", "Words do not replace the time range."),
        time_zone: Option<String> = Parameter::text(
            "timeZone",
            "A zone such as `Europe/Berlin`, for the days and times that words name. Default: UTC.",
        ),
        environment: Option<String> = Parameter::text(
            "environment",
            "The environment whose p95 `slow` stands for. It is not added to `query`.",
        ),
        scope: Vec<String> =
            Parameter::text("scope", "The same for resource attributes, such as `team=pay`."),
        filter: Option<String> = Parameter::text(
            "filter",
            "A span filter that the client adds to `query`. Words are read so that spans meet both.",
        ),
        only_id: Parsed<bool> = Parameter::flag(
            "onlyId",
            "`q` must name one trace, so short ids and ids without a label count, too.",
        ),
    }
}

async fn resolve(
    ApiRequest { api, caller, .. }: ApiRequest,
    params: ResolveParameters,
) -> Result<Reply<Resolution>, ApiError> {
    let text = params.query.as_deref().unwrap_or_default();

    let resolution = if params.only_id? {
        let text = text.to_owned();
        let trace_id = compute(move || pasted_trace(&text)).await?.id();
        of_traces(&[NamedTrace { trace_id, span_id: None }])
    } else {
        let search = TypedSearch {
            text,
            range: params.range.at(api.now())?,
            keeps_range: params.keep_range?,
            // Browsers send their zone with any words, so an unknown one fails only those that name a local time.
            zone: params.time_zone.as_deref().map(|name| TimeZone::get(name).unwrap_or(TimeZone::unknown())),
            resources: ScopeParameters { environment: params.environment, scope: params.scope }.parse()?,
            filter: match params.filter.as_deref() {
                Some(filter) => Some(condition_of(api.engine.parse(&caller, filter).await?.ast())?),
                None => None,
            },
        };
        crate::resolve(&api.engine, &caller, search).await?
    };

    Ok(Reply::new(resolution, &api).await?)
}

fn condition_of(filter: &Query) -> Result<FieldExpr, QueryError> {
    if let Body::Spans(spans) = &filter.body
        && let Some(condition) = spans.as_filter()
    {
        return Ok(condition.clone());
    }
    Err(QueryError::Invalid("filter must be a single span filter, such as { status = error }".into()))
}
