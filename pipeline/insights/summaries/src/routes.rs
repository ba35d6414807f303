//! The routes of summaries: their parameters, and the JSON envelope around their results.
//! The routes of the crates above use the same parameters and the same envelope.

mod checkup;
mod dependencies;
mod llm;
mod tables;
pub mod window;

use schemars::JsonSchema;
use serde::Serialize;
use vivace_api::Estimate;
use vivace_api::changes::Heatmap;
use vivace_api::differences::Comparison;
use vivace_api::environments::Environments;
use vivace_endpoint::api::Api;
use vivace_endpoint::error::ApiError;
use vivace_endpoint::openapi::{Operation, Parameter};
use vivace_endpoint::parameters;
use vivace_endpoint::request::ApiRequest;
use vivace_endpoint::request::params::{Parsed, RawParameter};
use vivace_endpoint::request::sample::{SAMPLE, with_sample_hint};
use vivace_endpoint::request::typed::Step;
use vivace_endpoint::response::headers::describe;
use vivace_endpoint::response::reply::Reply;
use vivace_endpoint::serving::endpoint::Endpoint;
use vivace_query::{QueryError, Warnings};
use vivace_suggestions::QueryOutcome;
use vivace_traceql_syntax::ast::{Attribute, Body, Kind, Pipeline};

use self::window::{RollupWindow, Window};
use crate::service_map::Unjoined;
use crate::services::{POINTS_MAX, Parts, requests_of};
use crate::{Scope, differences, environments, facets, heatmap, peers, service_map, services};

const FACETS_DEFAULT: u32 = 12;
const FACETS_MAX: u32 = 50;
const VALUES_DEFAULT: u32 = 8;
const VALUES_MAX: u32 = 1000;
const POINTS_DEFAULT: u32 = 30;
/// The number of rows of a table without a `limit`.
pub const ROWS_DEFAULT: u32 = 50;
const ROWS_MAX: u32 = 10_000;
const KINDS: &[&str] = &["unspecified", "internal", "server", "client", "producer", "consumer"];

/// For [`Scope::extrapolating`].
pub const EXTRAPOLATE: Parameter =
    Parameter::flag("extrapolate", "Counts a sampled span for all that it stands for.");
const SPANS: Parameter =
    Parameter::text("q", "A search in TraceQL for the spans that count. Default: all spans.");

/// The routes of this crate.
pub fn endpoints() -> Vec<Endpoint> {
    vec![
        Endpoint::json(checkup::CHECKUP, checkup::checkup),
        Endpoint::json(FACETS, facets),
        Endpoint::json(DIFFERENCES, differences),
        Endpoint::json(PEERS, peers),
        Endpoint::json(SERVICES, services),
        Endpoint::json(SERVICE_MAP, service_map),
        Endpoint::json(dependencies::DEPENDENCIES, dependencies::dependencies),
        Endpoint::json(dependencies::STATEMENTS, dependencies::statements),
        Endpoint::json(HEATMAP, heatmap),
        Endpoint::json(ENVIRONMENTS, environments),
        Endpoint::json(llm::SESSIONS, llm::sessions),
        Endpoint::json(llm::USAGE, llm::usage),
        Endpoint::get(tables::GROUPS, tables::groups),
        Endpoint::get(tables::SPANS, tables::spans),
        Endpoint::get(tables::TRACES, tables::traces),
    ]
}

/// What the handler of a summary returns.
pub type Summary<T> = Result<Reply<Envelope<T>>, ApiError>;

#[allow(missing_docs, reason = "without a description, its schema has that of the summary")]
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "{T}")]
pub struct Envelope<T> {
    #[serde(flatten)]
    summary: T,
    /// Why the answer is partial.
    #[serde(skip_serializing_if = "Option::is_none")]
    message: Option<String>,
    /// Whether `message` says only that the numbers are from a sample, so that nothing is missing.
    #[serde(rename = "onlySampled", skip_serializing_if = "std::ops::Not::not")]
    only_sampled: bool,
    /// Marks numbers from a sample, which `sample=true` allows.
    #[serde(skip_serializing_if = "Option::is_none")]
    estimate: Option<Estimate>,
    /// Whether sampled spans count for all that they stand for.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    extrapolated: bool,
}

impl<T> Envelope<T> {
    fn new(summary: T, warnings: &Warnings, scope: &Scope) -> Self {
        Self {
            summary,
            message: warnings.message(),
            only_sampled: warnings.is_only_sampled(),
            estimate: warnings.estimate(),
            extrapolated: scope.is_extrapolated(),
        }
    }
}

const FACETS: Operation = Operation {
    path: "/api/search/facets",
    summary: "The attributes that best divide some spans, with their most frequent values",
    ..Operation::GET
};

parameters! {
    struct FacetsParameters {
        query: Option<String> = SPANS,
        window: Window,
        limit: Parsed<u32> =
            Parameter::count("limit", FACETS_DEFAULT, FACETS_MAX, "The number of attributes."),
        values: Parsed<u32> =
            Parameter::count("values", VALUES_DEFAULT, VALUES_MAX, "The number of values of each."),
        attributes: Vec<String> = Parameter::repeated(
            "attribute",
            FACETS_MAX,
            None,
            "The attributes to count, in place of those that divide best.",
        ),
        sample: Parsed<bool> = SAMPLE,
    }
}

async fn facets(request: ApiRequest, params: FacetsParameters) -> Summary<facets::Facets> {
    let limit = params.limit? as usize;
    let values = params.values? as usize;
    let sample = params.sample?;
    let names: Vec<_> =
        params.attributes.iter().map(String::as_str).filter(|name| !name.is_empty()).collect();
    if names.len() > FACETS_MAX as usize {
        return Err(invalid(format!("attribute may be given at most {FACETS_MAX} times")));
    }
    let attributes = names.into_iter().map(Attribute::parse).collect::<Result<_, _>>();
    let attributes = attributes.map_err(|error| invalid(format!("attribute: {error}")))?;
    let spans = search(&request, params.query.as_deref()).await?.unwrap_or_else(|| Pipeline::filter([]));
    let name = params.query.as_deref().unwrap_or("{ }");
    respond(params.window.scope(&request)?, &request.api, name, |scope| {
        facets::facets(scope.estimating(sample), spans, attributes, limit, values)
    })
    .await
}

const DIFFERENCES: Operation = Operation {
    path: "/api/metrics/differences",
    summary: "The attributes that distinguish selected spans from the others",
    ..Operation::GET
};

parameters! {
    struct DifferencesParameters {
        query: Option<String> =
            Parameter::text("q", "A query in TraceQL that ends with `compare()`.").required(),
        window: Window,
        sample: Parsed<bool> = SAMPLE,
        alike: Parsed<bool> =
            Parameter::flag("alike", "Compares only within the main operations of the selection."),
        hints: Parsed<bool> = Parameter::flag("hints", "Explains an empty or suspicious result."),
    }
}

async fn differences(
    ApiRequest { api, caller, .. }: ApiRequest,
    params: DifferencesParameters,
) -> Result<Reply<Comparison>, ApiError> {
    let (text, range) = (params.query.as_deref().unwrap_or("{ }"), params.window.range.at(api.now())?);
    let sent = params.hints?.then(|| api.sent(&caller, text, Some(range.clone())));
    let parsed = api.parse(&caller, text, Some(range.clone())).await?;
    let mut query = with_sample_hint(parsed, params.sample?).ast().clone();
    params.window.resources.parse()?.narrow_query(&mut query);
    let mut answer = if params.alike? {
        differences::among_alike(&api.engine, &caller, query, range).await?
    } else {
        differences::differences(&api.engine, &caller, query, range).await?
    };
    if let Some(sent) = sent.filter(|_| !answer.warnings.has_no_sampled_match()) {
        let spans = answer.value.spans.selected + answer.value.spans.others;
        for suggestion in sent.suggestions(QueryOutcome::Count(spans as usize)).await {
            answer.value.suggest(suggestion);
        }
    }

    let headers = describe(&answer);
    Ok(Reply::new(answer.value, &api).await?.with_headers(headers))
}

const PEERS: Operation = Operation {
    path: "/api/metrics/peers",
    summary: "Whether a duration is usual for an operation",
    ..Operation::GET
};

parameters! {
    struct PeersParameters {
        service: Vec<String> =
            Parameter::text("service", "The service of the operation; it may be empty.").required(),
        name: Vec<String> = Parameter::text("name", "The name of its spans; it may be empty.").required(),
        kind: RawParameter = Parameter::choice("kind", KINDS, None, "Their kind. Default: all kinds."),
        statement: Option<String> =
            Parameter::text("statement", "Only calls of this SQL statement, with any literals."),
        duration: RawParameter =
            Parameter::text("duration", "Nanoseconds, or a duration such as `250ms`.").required(),
        sample: Parsed<bool> = SAMPLE,
        window: RollupWindow,
    }
}

async fn peers(request: ApiRequest, params: PeersParameters) -> Summary<peers::Peers> {
    let missing = |name| invalid(format!("{name} is missing"));
    // Spans may have an empty name, and no service.
    let service = params.service.first().ok_or_else(|| missing("service"))?;
    let name = params.name.first().ok_or_else(|| missing("name"))?;
    let kind = params.kind.parse(&format!("one of {}", KINDS.join(", ")), Kind::from_name)?;

    let nanos = match params.duration.text.as_deref().map(str::parse::<u128>) {
        Some(Ok(nanos)) => nanos,
        _ => params.duration.duration()?.ok_or_else(|| missing("duration"))?.as_nanos(),
    };
    let nanos = i64::try_from(nanos).unwrap_or(i64::MAX);
    let statement = params.statement.as_deref();
    let sample = params.sample?;

    let run = |scope: Scope| peers::peers(scope.estimating(sample), service, name, kind, statement, nanos);
    respond(params.window.scope(&request)?, &request.api, "peers", run).await
}

const SERVICES: Operation = Operation {
    path: "/api/metrics/services",
    summary: "The services, with their requests, errors and durations",
    ..Operation::GET
};

parameters! {
    /// The parameters of [`services()`].
    pub struct ServicesParameters {
        window: RollupWindow,
        extrapolate: Parsed<bool> = EXTRAPOLATE,
        points: Option<Parsed<u32>> = Parameter::count(
            "points",
            POINTS_DEFAULT,
            POINTS_MAX,
            "The number of equal intervals in each series. Without it, there may be fewer, to fit the counts.",
        ),
        step: Parsed<Step> =
            Parameter::text("step", "In place of `points`: the length of aligned intervals, such as `30s`."),
    }
}

/// Answers with the services of a time range.
pub async fn services(request: ApiRequest, params: ServicesParameters) -> Summary<services::Services> {
    let extrapolate = params.extrapolate?;
    let parts = match (params.step?, params.points) {
        (Step(0), None) => Parts::Counted(POINTS_DEFAULT),
        (Step(0), Some(points)) => Parts::Equal(points?),
        (Step(_), Some(_)) => return Err(invalid("give either points or step".into())),
        (Step(step), None) => Parts::Step(step),
    };
    respond(params.window.scope(&request)?, &request.api, "services", |scope| {
        services::services(scope.extrapolating(extrapolate), parts)
    })
    .await
}

const SERVICE_MAP: Operation = Operation {
    path: "/api/metrics/service-map",
    summary: "The calls between services, databases, queues and external hosts",
    ..Operation::GET
};

parameters! {
    /// The parameters of [`service_map()`].
    pub struct ServiceMapParameters {
        window: RollupWindow,
        extrapolate: Parsed<bool> = EXTRAPOLATE,
        sample: Parsed<bool> = SAMPLE,
        service: Option<String> = Parameter::text("service", "Only the calls from and to this service."),
        quiet: Parsed<bool> = Parameter::flag(
            "quiet",
            "Does not warn of `unjoined` requests, for a client that shows them itself.",
        ),
    }
}

/// Answers with the calls between services.
pub async fn service_map(
    request: ApiRequest,
    params: ServiceMapParameters,
) -> Summary<service_map::ServiceMap> {
    let extrapolate = params.extrapolate?;
    let sample = params.sample?;
    let around = params.service.as_deref();
    let unjoined = if params.quiet? { Unjoined::Counted } else { Unjoined::WarnedOf };

    let run = |scope: Scope| {
        service_map::service_map(scope.extrapolating(extrapolate).estimating(sample), around, unjoined)
    };
    respond(params.window.scope(&request)?, &request.api, "service map", run).await
}

const HEATMAP: Operation = Operation {
    path: "/api/metrics/heatmap",
    summary: "Spans by their start and duration",
    ..Operation::GET
};

parameters! {
    struct HeatmapParameters {
        subject: Subject,
        window: RollupWindow,
        extrapolate: Parsed<bool> = EXTRAPOLATE,
        sample: Parsed<bool> = SAMPLE,
    }
}

async fn heatmap(request: ApiRequest, params: HeatmapParameters) -> Summary<Heatmap> {
    let extrapolate = params.extrapolate?;
    let sample = params.sample?;
    let subject = params.subject.spans(&request).await?;

    let run = |scope: Scope| heatmap::heatmap(scope.extrapolating(extrapolate).estimating(sample), subject);
    respond(params.window.scope(&request)?, &request.api, "heatmap", run).await
}

const ENVIRONMENTS: Operation = Operation {
    path: "/api/metrics/environments",
    summary: "The environments that have spans, and what a scope hides",
    ..Operation::GET
};

async fn environments(request: ApiRequest, window: RollupWindow) -> Summary<Environments> {
    respond(window.scope(&request)?, &request.api, "environments", environments::environments).await
}

/// Runs an analysis in a scope, and answers in JSON.
pub async fn respond<T: Serialize + Send + 'static, F: Future<Output = Result<T, QueryError>> + Send>(
    scope: Scope,
    api: &Api,
    name: &str,
    analysis: impl FnOnce(Scope) -> F + Send,
) -> Summary<T> {
    let answer = scope.run(name, analysis).await?;

    let headers = describe(&answer);
    let envelope = Envelope::new(answer.value, &answer.warnings, &scope);
    Ok(Reply::new(envelope, api).await?.with_headers(headers))
}

/// The spans of a query; none if it is absent or blank.
async fn search(
    ApiRequest { api, caller, .. }: &ApiRequest,
    query: Option<&str>,
) -> Result<Option<Pipeline>, ApiError> {
    let Some(text) = query.filter(|text| !text.trim().is_empty()) else { return Ok(None) };
    match &api.parse(caller, text, None).await?.ast().body {
        Body::Spans(spans) => Ok(Some(spans.clone())),
        Body::Metrics(_) => Err(invalid("q must be a search, not a metrics query".into())),
    }
}

parameters! {
    /// The spans that a summary is about.
    pub struct Subject {
        query: Option<String> = SPANS,
        service: Option<String> =
            Parameter::text("service", "Only the requests of this service, in place of `q`."),
    }
}

impl Subject {
    /// The requests of `service`, or the spans of `q`; without either, all spans.
    pub async fn spans(&self, request: &ApiRequest) -> Result<Pipeline, ApiError> {
        match (&self.service, search(request, self.query.as_deref()).await?) {
            (Some(_), Some(_)) => Err(invalid("give either service or q".into())),
            (Some(name), None) => Ok(requests_of(name)),
            (None, spans) => Ok(spans.unwrap_or_else(|| Pipeline::filter([]))),
        }
    }
}

/// The error for a wrong parameter.
pub fn invalid(message: String) -> ApiError {
    QueryError::Invalid(message).into()
}
