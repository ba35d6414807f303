//! The route `/api/explain`.

use std::ops::Range;
use std::time::Duration;

use vivace_api::changes::ChangeKind;
use vivace_api::explain::{Baseline, Explanation};
use vivace_endpoint::error::ApiError;
use vivace_endpoint::openapi::{Operation, Parameter};
use vivace_endpoint::parameters;
use vivace_endpoint::request::ApiRequest;
use vivace_endpoint::request::params::{Parsed, RawParameter, time};
use vivace_endpoint::response::headers::describe;
use vivace_endpoint::response::reply::Reply;
use vivace_endpoint::serving::endpoint::Endpoint;
use vivace_incidents::Detection;
use vivace_model::nanos;
use vivace_query::QueryError;
use vivace_summaries::routes::window::RollupWindow;

use crate::parameters::{baselines, culprits};
use crate::{Question, RequestQuery, explain_about, with_any_outcome};

/// The routes of this crate.
pub fn endpoints() -> [Endpoint; 1] {
    [Endpoint::json(EXPLAIN, explain)]
}

const EXPLAIN: Operation = Operation {
    path: "/api/explain",
    summary: "How the requests of a window differ from a baseline, and why",
    description: "Without a baseline, the answer says where the mean request spends its time.",
    ..Operation::GET
};

parameters! {
    struct ExplainRequest {
        query: Option<String> = Parameter::text(
            "q",
            "TraceQL. The topmost spans that it returns or counts are the requests. Default: all roots.",
        ),
        any_outcome: Parsed<bool> = Parameter::flag(
            "anyOutcome",
            "Leaves `status = error` and `duration > …` out of the filters of `q` that only select its spans.",
        ),
        about: Option<String> = Parameter::text(
            "about",
            "The `kind` of the change that is asked about, such as `slower`. Findings that answer it come first.",
        ),
        unrelated_release: Option<String> = Parameter::text(
            "unrelatedRelease",
            "A service whose release did not come with that change. Its new version and pods are not blamed.",
        ),
        culprits: Option<String> = Parameter::text(
            "culprits",
            "The `culprits` of that change, as JSON. Their findings come first. Default: the samples decide.",
        ),
        window: RollupWindow,
        baseline: Option<String> = Parameter::text(
            "baseline",
            "A time: `before`, `yesterday`, `lastWeek` or `none` (the default). A group: `succeeded`, `usual` or \
             `version:NAME`. Both, as in `yesterday,succeeded`. Or `auto`, which chooses one that suits `q`.",
        ),
        slowest: Parsed<bool> =
            Parameter::flag("slowest", "The user has asked for the slowest requests, so `auto` is `usual`."),
        baseline_start: RawParameter = Parameter::text(
            "baselineStart",
            "The start of any other time. Requests of the window are left out of it.",
        ),
        baseline_end: RawParameter = Parameter::text("baselineEnd", "The end of that time."),
        baseline_query: Option<String> = Parameter::text(
            "baselineQuery",
            "Other requests to compare with; of the window, unless another time is given.",
        ),
        min_duration: Parsed<Option<Duration>> = Parameter::text(
            "minDuration",
            "The shortest request of a box in a heatmap. The baseline lies outside it.",
        ),
        max_duration: Parsed<Option<Duration>> =
            Parameter::text("maxDuration", "The longest request of that box."),
        min_trace_duration: Parsed<Option<Duration>> = Parameter::text(
            "minTraceDuration",
            "The shortest trace of a box in a scatter plot. The baseline is the requests of other traces.",
        ),
        max_trace_duration: Parsed<Option<Duration>> =
            Parameter::text("maxTraceDuration", "The traces of that box are shorter than this."),
    }
}

async fn explain(request: ApiRequest, params: ExplainRequest) -> Result<Reply<Explanation>, ApiError> {
    let ApiRequest { api, caller, .. } = &request;
    let now = api.now();
    let mut range = params.window.range.at(now)?;
    let caller = &api.engine.with_as_of(&caller.with_max_age(params.window.max_age?), &range).await?;

    // The future has no requests, which would look like a silence.
    let present = caller.as_of().unwrap_or(now);
    if range.contains(&present) && range.start < present {
        range.end = present;
    }

    let mut baselines = params.baseline.as_deref().map(baselines).transpose()?.unwrap_or_default();
    let asks_for_slowest = params.slowest?;
    if baselines == [Baseline::Auto] {
        baselines = vec![Baseline::by_default(asks_for_slowest)];
    }

    let baseline_range = match (&params.baseline_start.text, &params.baseline_end.text) {
        (None, None) => None,
        (Some(start), Some(end)) => {
            Some(time(params.baseline_start.name, start, now)?..time(params.baseline_end.name, end, now)?)
        }
        _ => {
            let advice = "give either baseline, or both baselineStart and baselineEnd";
            return Err(QueryError::Invalid(advice.into()).into());
        }
    };

    let mut question = Question {
        requests: requests(&request, params.query.as_deref()).await?.unwrap_or_default(),
        range,
        baseline_requests: requests(&request, params.baseline_query.as_deref()).await?,
        baseline_range,
        durations: durations(params.min_duration?, params.max_duration?),
        unrelated_release: params.unrelated_release,
        culprits: culprits(params.culprits.as_deref())?,
        detection: api.extension::<Detection>().clone(),
        ..Question::default()
    };

    if params.any_outcome? {
        question.requests = with_any_outcome(&question.requests);
    }
    if let Some(durations) = durations(params.min_trace_duration?, params.max_trace_duration?) {
        question.divide_by_trace_duration(&durations)?;
    }
    let scope = params.window.resources.parse()?;
    if !scope.is_everything() {
        let within = |query: RequestQuery| {
            // The traces of a team mostly begin outside it.
            let query = if scope.has_attributes() { query } else { query.or_roots() };
            scope.conditions().into_iter().fold(query, RequestQuery::and)
        };
        question.baseline_requests = question.baseline_requests.map(within);
        question.requests = within(question.requests);
    }

    // A link may come from a later release, so an unknown kind is no error.
    let about =
        params.about.as_deref().and_then(|name| serde_json::from_value::<ChangeKind>(name.into()).ok());
    let answer = explain_about(&api.engine, caller, question, &baselines, about).await?;

    let headers = describe(&answer);
    Ok(Reply::new(answer.value, api).await?.with_headers(headers))
}

/// None without the parameter.
async fn requests(
    ApiRequest { api, caller, .. }: &ApiRequest,
    query: Option<&str>,
) -> Result<Option<RequestQuery>, ApiError> {
    Ok(match query {
        Some(text) if text.trim().is_empty() => Some(RequestQuery::default()),
        Some(text) => Some(RequestQuery::of(api.parse(caller, text, None).await?.ast())),
        None => None,
    })
}

/// The durations of a box, in nanoseconds; none without either of its bounds.
fn durations(min: Option<Duration>, max: Option<Duration>) -> Option<Range<u64>> {
    min.or(max).map(|_| min.map_or(0, nanos)..max.map_or(u64::MAX, nanos))
}
