//! The parameters of `/api/explain`.

use axum::response::{IntoResponse, Response};
use vivace_analysis::environments;
use vivace_analysis::explain::{self, Question, requests_of};
use vivace_api::explain::Baseline;
use vivace_model::nanos;
use vivace_query::QueryError;
use vivace_traceql::ast::FieldExpr;

use crate::error::ApiError;
use crate::request::ApiRequest;
use crate::request::params::{baselines, time};
use crate::response::encoded_body::encode_json;
use crate::response::headers::describe;

pub(super) async fn explain(request: ApiRequest) -> Result<Response, ApiError> {
    let ApiRequest { api, caller, params, .. } = &request;
    let now = api.now();
    let mut range = params.range_or_last_hour(now)?;
    // The future has no requests, which would look like a silence.
    if range.contains(&now) && range.start < now {
        range.end = now;
    }

    let baselines = params.get("baseline").map(baselines).transpose()?.unwrap_or_default();
    let baseline_range = match ["baselineStart", "baselineEnd"].map(|name| params.get(name)) {
        [None, None] => None,
        [Some(start), Some(end)] => Some(time("baselineStart", start, now)?..time("baselineEnd", end, now)?),
        _ => {
            let advice = "give either baseline, or both baselineStart and baselineEnd";
            return Err(QueryError::Invalid(advice.into()).into());
        }
    };

    let (min, max) = (params.duration("minDuration")?, params.duration("maxDuration")?);
    let mut question = Question {
        requests: requests(&request, "q", &baselines).await?,
        range,
        baseline_requests: match params.get("baselineQuery") {
            Some(_) => Some(requests(&request, "baselineQuery", &[]).await?.unwrap_or_else(explain::roots)),
            None => None,
        },
        baseline_range,
        durations: min.or(max).map(|_| min.map_or(0, nanos)..max.map_or(u64::MAX, nanos)),
    };

    if let Some(name) = params.get("environment") {
        let within = |filter: FieldExpr| FieldExpr::all([filter, environments::condition(name)]);
        question.requests = Some(within(question.requests.unwrap_or_else(explain::roots)));
        question.baseline_requests = question.baseline_requests.map(within);
    }

    let answer = explain::explain(&api.engine, caller, question, &baselines).await?;
    Ok((describe(&answer), encode_json(answer.value, api).await?).into_response())
}

async fn requests(
    ApiRequest { api, caller, params, .. }: &ApiRequest,
    name: &str,
    baselines: &[Baseline],
) -> Result<Option<FieldExpr>, ApiError> {
    let Some(text) = params.get(name).filter(|text| !text.trim().is_empty()) else { return Ok(None) };
    Ok(requests_of(api.parse(caller, text, None).await?.ast(), baselines)?)
}
