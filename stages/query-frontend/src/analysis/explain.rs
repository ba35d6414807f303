//! The parameters of `/api/explain`.

use vivace_analysis::environments;
use vivace_analysis::explain::{self, Question, requests_of};
use vivace_api::explain::{Baseline, Explanation};
use vivace_model::nanos;
use vivace_query::QueryError;
use vivace_traceql::ast::FieldExpr;

use super::ENVIRONMENT;
use crate::error::ApiError;
use crate::openapi::{Operation, Parameter};
use crate::request::ApiRequest;
use crate::request::params::{END, SINCE_OR_HOUR, START, baselines, time};
use crate::response::headers::describe;
use crate::response::reply::Reply;

pub(super) const EXPLAIN: Operation = Operation {
    path: "/api/explain",
    summary: "How the requests of a window differ from a baseline, and why",
    description: "Without a baseline, the answer says where the mean request spends its time.",
    parameters: &[
        Parameter::text(
            "q",
            "A span filter. The topmost spans that match it are the requests. Default: all roots.",
        ),
        START,
        END,
        SINCE_OR_HOUR,
        ENVIRONMENT,
        Parameter::text(
            "baseline",
            "A time: `before`, `yesterday`, `lastWeek` or `none` (the default). A group: `succeeded`, `usual` or \
             `version:NAME`. Both, as in `yesterday,succeeded`. Or `auto`, which chooses one that suits `q`.",
        ),
        Parameter::flag("slowest", "The user has asked for the slowest requests, so `auto` is `usual`."),
        Parameter::text(
            "baselineStart",
            "The start of any other time. Requests of the window are left out of it.",
        ),
        Parameter::text("baselineEnd", "The end of that time."),
        Parameter::text(
            "baselineQuery",
            "Other requests to compare with; of the window, unless another time is given.",
        ),
        Parameter::text(
            "minDuration",
            "The shortest request of a box in a heatmap. The baseline lies outside it.",
        ),
        Parameter::text("maxDuration", "The longest request of that box."),
    ],
    ..Operation::GET
};

pub(super) async fn explain(request: ApiRequest) -> Result<Reply<Explanation>, ApiError> {
    let ApiRequest { api, caller, params, .. } = &request;
    let now = api.now();
    let mut range = params.range_or_last_hour(now)?;
    // The future has no requests, which would look like a silence.
    if range.contains(&now) && range.start < now {
        range.end = now;
    }

    let mut baselines = params.get("baseline").map(baselines).transpose()?.unwrap_or_default();
    let asks_for_slowest = params.flag("slowest")?;
    if baselines == [Baseline::Auto] {
        baselines = vec![Baseline::by_default(asks_for_slowest)];
    }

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

    let headers = describe(&answer);
    Ok(Reply::new(answer.value, api).await?.with_headers(headers))
}

async fn requests(
    ApiRequest { api, caller, params, .. }: &ApiRequest,
    name: &str,
    baselines: &[Baseline],
) -> Result<Option<FieldExpr>, ApiError> {
    let Some(text) = params.get(name).filter(|text| !text.trim().is_empty()) else { return Ok(None) };
    Ok(requests_of(api.parse(caller, text, None).await?.ast(), baselines)?)
}
