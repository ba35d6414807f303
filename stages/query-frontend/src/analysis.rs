//! The routes of summaries: their parameters, and the JSON around their results.
//! Does not own: what is counted (vivace-analysis).

mod explain;
mod resolve;

use std::sync::Arc;

use axum::Json;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use serde::Serialize;
use vivace_analysis::breakdown::{self, By};
use vivace_analysis::llm::{self, SessionsRequest, UsageRequest};
use vivace_analysis::services::{POINTS_MAX, Parts};
use vivace_analysis::suggestions::Outcome;
use vivace_analysis::{
    Scope, changes, differences, environments, errors, facets, heatmap, peers, service_map, services,
};
use vivace_query::QueryError;
use vivace_traceql::ast::{Attribute, Body, Kind, MetricsExpr, Pipeline};

use crate::error::ApiError;
use crate::request::ApiRequest;
use crate::response::encoded_body::encode_json;
use crate::response::headers::describe;
use crate::serving::Route;

const FACETS_DEFAULT: u32 = 12;
const FACETS_MAX: u32 = 50;
const VALUES_DEFAULT: u32 = 8;
const VALUES_MAX: u32 = 1000;
const POINTS_DEFAULT: u32 = 30;
const ERRORS_MAX: u32 = 500;
const BREAKDOWN_ROWS_MAX: u32 = 500;
const BREAKDOWN_COLUMNS_MAX: usize = 3;
const ROWS_DEFAULT: u32 = 50;
const ROWS_MAX: u32 = 10_000;

pub(crate) fn routes() -> Vec<Route> {
    vec![
        ("/api/explain", get(explain::explain)),
        ("/api/search/facets", get(facets)),
        ("/api/search/check", get(check)),
        ("/api/search/resolve", get(resolve::resolve)),
        ("/api/metrics/differences", get(differences)),
        ("/api/metrics/peers", get(peers)),
        ("/api/metrics/services", get(services)),
        ("/api/metrics/service-map", get(service_map)),
        ("/api/metrics/errors", get(errors)),
        ("/api/changes", get(changes)),
        ("/api/metrics/breakdown", get(breakdown)),
        ("/api/metrics/heatmap", get(heatmap)),
        ("/api/metrics/environments", get(environments)),
        ("/api/status/page", get(page_settings)),
        ("/api/llm/sessions", get(llm_sessions)),
        ("/api/llm/usage", get(llm_usage)),
    ]
}

#[derive(Serialize)]
struct Envelope<T> {
    #[serde(flatten)]
    summary: T,
    #[serde(skip_serializing_if = "Option::is_none")]
    message: Option<String>,
    /// Whether `message` says only that the numbers are from a sample, so that nothing is missing.
    #[serde(rename = "onlySampled", skip_serializing_if = "std::ops::Not::not")]
    only_sampled: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    extrapolated: bool,
}

async fn facets(request: ApiRequest) -> Result<Response, ApiError> {
    let params = &request.params;
    let limit = params.count("limit", FACETS_DEFAULT, FACETS_MAX)? as usize;
    let values = params.count("values", VALUES_DEFAULT, VALUES_MAX)? as usize;
    let sample = params.flag("sample")?;
    let names: Vec<_> = params.all("attribute").filter(|name| !name.is_empty()).collect();
    if names.len() > FACETS_MAX as usize {
        return Err(invalid(format!("attribute may be given at most {FACETS_MAX} times")));
    }
    let attributes = names.into_iter().map(Attribute::parse).collect::<Result<_, _>>();
    let attributes = attributes.map_err(|error| invalid(format!("attribute: {error}")))?;
    let spans = search(&request).await?.unwrap_or_else(|| Pipeline::filter([]));
    let name = params.get("q").unwrap_or("{ }");
    respond(&request, name, |scope| facets::facets(scope, spans, attributes, limit, values, sample)).await
}

async fn check(ApiRequest { api, caller, params, .. }: ApiRequest) -> Result<Response, ApiError> {
    let text = params.get("q").ok_or_else(|| invalid("q is missing".into()))?;
    let checked = api.sent(&caller, text, params.range_or_since(api.now())?).check().await?;
    Ok(encode_json(checked, &api).await?)
}

async fn differences(ApiRequest { api, caller, params, .. }: ApiRequest) -> Result<Response, ApiError> {
    let (text, range) = (params.get("q").unwrap_or("{ }"), params.range_or_last_hour(api.now())?);
    let sent = params.flag("hints")?.then(|| api.sent(&caller, text, Some(range.clone())));
    let mut query = api.parse(&caller, text, Some(range.clone())).await?.ast().clone();
    if let (Body::Metrics(MetricsExpr::Pipeline { spans, .. }), Some(name)) =
        (&mut query.body, params.get("environment"))
    {
        *spans = spans.clone().and(environments::condition(name));
    }
    let mut answer = if params.flag("alike")? {
        differences::among_alike(&api.engine, &caller, query, range).await?
    } else {
        differences::differences(&api.engine, &caller, query, range).await?
    };
    if let Some(sent) = sent {
        let spans = answer.value.spans.selected + answer.value.spans.others;
        for suggestion in sent.suggestions(Outcome::Count(spans as usize)).await {
            answer.value.suggest(suggestion);
        }
    }
    Ok((describe(&answer), encode_json(answer.value, &api).await?).into_response())
}

async fn peers(request: ApiRequest) -> Result<Response, ApiError> {
    let (params, missing) = (&request.params, |name| invalid(format!("{name} is missing")));
    // Spans may have an empty name, and no service.
    let text = |name| params.all(name).next().ok_or_else(|| missing(name));
    let (service, name, kinds) = (text("service")?, text("name")?, Kind::ALL.map(Kind::name).join(", "));
    let unknown = |kind| invalid(format!("kind must be one of {kinds}, not {kind:?}"));
    let kind = params.get("kind").map(|it| Kind::from_name(it).ok_or_else(|| unknown(it))).transpose()?;
    let nanos = match params.get("duration").map(str::parse::<u128>) {
        Some(Ok(nanos)) => nanos,
        _ => params.duration("duration")?.ok_or_else(|| missing("duration"))?.as_nanos(),
    };
    let nanos = i64::try_from(nanos).unwrap_or(i64::MAX);
    respond(&request, "peers", |scope| peers::peers(scope, service, name, kind, nanos)).await
}

pub(crate) async fn services(request: ApiRequest) -> Result<Response, ApiError> {
    let extrapolate = request.params.flag("extrapolate")?;
    let parts = match request.params.step()? {
        0 => Parts::Equal(request.params.count("points", POINTS_DEFAULT, POINTS_MAX)?),
        _ if request.params.get("points").is_some() => {
            return Err(invalid("give either points or step".into()));
        }
        step => Parts::Step(step),
    };
    respond(&request, "services", |scope| services::services(scope.extrapolating(extrapolate), parts)).await
}

pub(crate) async fn service_map(request: ApiRequest) -> Result<Response, ApiError> {
    let extrapolate = request.params.flag("extrapolate")?;
    respond(&request, "service map", |scope| service_map::service_map(scope.extrapolating(extrapolate))).await
}

pub(crate) async fn errors(request: ApiRequest) -> Result<Response, ApiError> {
    let limit = request.params.count("limit", ROWS_DEFAULT, ERRORS_MAX)? as usize;
    respond(&request, "errors", |scope| errors::errors(scope, request.params.get("service"), limit)).await
}

async fn changes(request: ApiRequest) -> Result<Response, ApiError> {
    let (extrapolate, service) = (request.params.flag("extrapolate")?, request.params.get("service"));
    respond(&request, "changes", |scope| changes::changes(scope.extrapolating(extrapolate), service)).await
}

async fn breakdown(request: ApiRequest) -> Result<Response, ApiError> {
    let (params, spans) = (&request.params, requests(&request).await?);
    let limit = params.count("limit", ROWS_DEFAULT, BREAKDOWN_ROWS_MAX)? as usize;
    let names =
        params.all("by").filter(|it| !it.is_empty()).chain(params.get("by").is_none().then_some("operation"));
    let (by, extrapolate) =
        (names.map(By::parse).collect::<Result<Vec<_>, _>>()?, params.flag("extrapolate")?);
    if by.len() > BREAKDOWN_COLUMNS_MAX {
        return Err(invalid(format!("by may be given at most {BREAKDOWN_COLUMNS_MAX} times")));
    }
    let run = |scope: Scope| breakdown::breakdown(scope.extrapolating(extrapolate), spans, by, limit);
    respond(&request, "breakdown", run).await
}

async fn heatmap(request: ApiRequest) -> Result<Response, ApiError> {
    let (extrapolate, spans) = (request.params.flag("extrapolate")?, requests(&request).await?);
    respond(&request, "heatmap", |scope| heatmap::heatmap(scope.extrapolating(extrapolate), spans)).await
}

async fn environments(request: ApiRequest) -> Result<Response, ApiError> {
    respond(&request, "environments", |scope| environments::environments(scope.in_environment(None))).await
}

async fn page_settings(ApiRequest { api, .. }: ApiRequest) -> Json<serde_json::Value> {
    let url = &api.engine.config().logs_url;
    Json(serde_json::json!({ "logsUrl": (!url.is_empty()).then_some(url) }))
}

async fn llm_sessions(request: ApiRequest) -> Result<Response, ApiError> {
    let (text, mapping) = (request.params.get("text"), Arc::clone(&request.api.llm_mapping));
    let sessions = SessionsRequest { limit: rows(&request)?, text, query: search(&request).await? };
    respond(&request, "llm sessions", |scope| llm::sessions(scope, mapping, sessions)).await
}

async fn llm_usage(request: ApiRequest) -> Result<Response, ApiError> {
    let (by, mapping) = (request.params.get("by").unwrap_or("model"), Arc::clone(&request.api.llm_mapping));
    let usage = UsageRequest { by: by.parse()?, limit: rows(&request)?, query: search(&request).await? };
    respond(&request, "llm usage", |scope| llm::usage(scope, mapping, usage)).await
}

/// Runs an analysis of the request's time range, and answers in JSON.
async fn respond<T: Serialize + Send + 'static, F: Future<Output = Result<T, QueryError>> + Send>(
    ApiRequest { api, caller, params, .. }: &ApiRequest,
    name: &str,
    analysis: impl FnOnce(Scope) -> F + Send,
) -> Result<Response, ApiError> {
    let scope = Scope::new(&api.engine, caller, params.range_or_last_hour(api.now())?);
    let scope = scope.in_environment(params.get("environment"));
    let answer = scope.run(name, analysis).await?;

    let headers = describe(&answer);
    let envelope = Envelope {
        summary: answer.value,
        message: answer.warnings.message(),
        only_sampled: answer.warnings.is_only_sampled(),
        extrapolated: scope.is_extrapolated(),
    };
    let mut response = encode_json(envelope, api).await?;
    response.headers_mut().extend(headers);
    Ok(response)
}

/// The spans of the parameter `q`; none if it is absent or blank.
async fn search(ApiRequest { api, caller, params, .. }: &ApiRequest) -> Result<Option<Pipeline>, ApiError> {
    let Some(text) = params.get("q").filter(|text| !text.trim().is_empty()) else { return Ok(None) };
    match &api.parse(caller, text, None).await?.ast().body {
        Body::Spans(spans) => Ok(Some(spans.clone())),
        Body::Metrics(_) => Err(invalid("q must be a search, not a metrics query".into())),
    }
}

/// The requests of `service`, or the spans of `q`; without either, all spans.
async fn requests(request: &ApiRequest) -> Result<Pipeline, ApiError> {
    match (request.params.get("service"), search(request).await?) {
        (Some(_), Some(_)) => Err(invalid("give either service or q".into())),
        (Some(name), None) => Ok(services::requests_of(name)),
        (None, spans) => Ok(spans.unwrap_or_else(|| Pipeline::filter([]))),
    }
}

fn rows(request: &ApiRequest) -> Result<usize, QueryError> {
    Ok(request.params.count("limit", ROWS_DEFAULT, ROWS_MAX)? as usize)
}

fn invalid(message: String) -> ApiError {
    QueryError::Invalid(message).into()
}
