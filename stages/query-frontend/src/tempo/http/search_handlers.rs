//! `/api/search`, `/api/metrics/…` and lookups of tags.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Extension, Path};
use axum::http::{HeaderName, HeaderValue};
use axum::response::{IntoResponse, Response};
use jiff::tz::TimeZone;
use prost::Message;
use vivace_api::DELETED_BEFORE;
use vivace_api::messages::{
    InstantResponse, RangeResponse, SearchLine, SearchResponse, TagNamesV1, TagNamesV2, TagValuesV1,
    TagValuesV2,
};
use vivace_endpoint::api::Api;
use vivace_endpoint::error::ApiError;
use vivace_endpoint::openapi::{Content, Operation, Parameter};
use vivace_endpoint::parameters;
use vivace_endpoint::request::ApiRequest;
use vivace_endpoint::request::max_age::MAX_AGE;
use vivace_endpoint::request::params::{LIMIT_DEFAULT, Parsed, default_order, trace_order};
use vivace_endpoint::request::sample::{SAMPLE, with_sample_hint};
use vivace_endpoint::request::time_range::{OptionalRange, RecentRange};
use vivace_endpoint::request::typed::{ParameterSet, Step};
use vivace_endpoint::response::encoded_body::encode_json;
use vivace_endpoint::response::headers::{WARNING, describe, printable};
use vivace_endpoint::serving::Uncounted;
use vivace_endpoint::serving::endpoint::Endpoint;
use vivace_proto::internal::FoundTags;
use vivace_query::{
    ESTIMATED, QueryError, QueryResult, Reports, SearchRequest, SeriesRequest, TimeSeries, rfc_3339,
};
use vivace_suggestions::QueryOutcome;
use vivace_traceql_evaluation::TraceOrder;
use vivace_traceql_syntax::ast::Attribute;

use self::continuation::Continuation;
use self::search_lines::Failures;
use self::search_parameters::SearchParameters;
use self::suggestions::{Suggestions, note_on_pauses};
use super::accept::{
    AS_PROTOBUF, AS_SIMPLIFIED, Format, JSON_LINES, accepts_lines, accepts_simplified, as_simplified,
};
use super::encoded_response::encode_answer;
use crate::tempo::json::{Remarks, WriteJson};
use crate::tempo::responses::{
    adapt_to_grafana, instant_response, names_v1, names_v2, range_response, search_response, take_margins,
    values_v1, values_v2,
};
use crate::tempo::simplified;
use crate::tempo::tags::{Subject, TagLookup, unscoped};

mod continuation;
mod search_lines;
mod search_parameters;
mod suggestions;

const EXEMPLARS: Parameter = Parameter::integer(
    "exemplars",
    0,
    Some(100),
    "The number of exemplars; 0: the default. More than 10,000 count as 10,000.",
);
const TAG: Parameter = Parameter::path("tag", "An attribute or an intrinsic, as in TraceQL.");

pub(super) fn endpoints() -> [Endpoint; 7] {
    [
        Endpoint::get_with(SEARCH, traces),
        Endpoint::get(RANGE, range),
        Endpoint::get(INSTANT, instant),
        Endpoint::get(TAG_NAMES_V1, tag_names_v1),
        Endpoint::get(TAG_NAMES_V2, tag_names_v2),
        // A tag may contain slashes.
        Endpoint { path: "/api/search/tag/{*tag}", ..Endpoint::get_with(TAG_VALUES_V1, tag_values_v1) },
        Endpoint { path: "/api/v2/search/tag/{*tag}", ..Endpoint::get_with(TAG_VALUES_V2, tag_values_v2) },
    ]
}

const SEARCH: Operation = Operation {
    path: "/api/search",
    summary: "The traces that match a query",
    description: "With `Accept: application/x-ndjson`, lines of JSON bring the answer so far while the search runs. \
                  They come without the headers below, and at the timeout they end with what was found. \
                  Without `q`, `tags`, `start` and `end`, unknown parameters are attributes to search for. \
                  `VIVACE_QUERY_FRONTEND_SEARCH_RANGE_MAX` limits the time range.",
    response: Some(Content::json::<SearchResponse>()),
    alternatives: &[Content::of::<SearchLine>(JSON_LINES), AS_PROTOBUF],
    ..Operation::GET
};

async fn traces(
    Extension(uncounted): Extension<Uncounted>,
    request: ApiRequest,
    params: SearchParameters,
) -> Result<Response, ApiError> {
    let stream = accepts_lines(&request.headers).then_some(uncounted);
    search(request, params, stream).await
}

/// `/api/search`, in one response.
pub(super) async fn all_traces(request: ApiRequest, params: SearchParameters) -> Result<Response, ApiError> {
    search(request, params, None).await
}

/// With `stream`, the answer comes in lines, and its request is counted at their end.
async fn search(
    request: ApiRequest,
    params: SearchParameters,
    stream: Option<Uncounted>,
) -> Result<Response, ApiError> {
    let caller = request.caller.with_max_age(params.max_age.clone()?);
    let query = params.traceql(&request.params).await?;
    let range = params.range.at(request.api.now())?;
    let has_hints = params.hints.clone()?;
    let requested = Suggestions::of(
        &request,
        has_hints,
        &SearchParameters::known(),
        &params.overridden(),
        params.others_are_tags(),
    );

    let ApiRequest { api, headers, .. } = request;
    let parsed = api.parse(&caller, &query, range.clone()).await?;
    let order = trace_order(params.order.as_deref().unwrap_or_default())?
        .unwrap_or_else(|| default_order(parsed.ast()));

    // Only lines have a field that says what is missing.
    let takes_partial = stream.is_some();
    let continuation = Continuation::of(params.continuation.as_deref())?.filter(|_| takes_partial);
    let smaller_parts = range.as_ref().and_then(|range| Continuation::after_timeout(continuation, range));
    let part = continuation.zip(range.as_ref()).map(|(continuation, range)| continuation.part_of(range));
    let rest_end = part.as_ref().filter(|part| Some(*part) != range.as_ref()).map(|part| part.start);
    let range = part.or(range);

    let request = SearchRequest {
        order,
        limit: params.limit?.unwrap_or(LIMIT_DEFAULT),
        spans_max: params.spans_max?.unwrap_or(0),
        query: parsed,
        range: range.clone(),
    };

    let search = move |api: Arc<Api>, reports| async move {
        let mut found = if takes_partial {
            api.engine.search_so_far(&caller, request, reports).await?
        } else {
            let found = api.engine.search(&caller, request, reports).await?;
            api.engine.check_partial_answer(&caller, &found.warnings)?;
            found
        };

        // Suggestions would explain a result that is not known yet.
        if found.warnings.searched_since.is_some() {
            return Ok((found, Remarks::default()));
        }

        let sent = api.sent(&caller, &query, range);
        let mut suggestions = requested.find(sent, QueryOutcome::Count(found.value.len())).await;
        if has_hints && order == TraceOrder::Slowest {
            suggestions.extend(note_on_pauses(&found.value, &api.engine));
        }
        if takes_partial && let Some(time) = found.totals.freshness.deleted_before {
            // The headers of a stream are sent before this is known.
            suggestions.push(format!("Note: {DELETED_BEFORE} {}.", rfc_3339(time)).into());
        }

        found.warnings.searched_since = rest_end;
        Ok::<_, QueryError>((found, Remarks { suggestions, ..Remarks::default() }))
    };

    if let Some(uncounted) = stream {
        let failures = Failures::new(&headers, smaller_parts);
        return Ok(search_lines::respond(api, search, failures, uncounted.take()).await?);
    }
    let (found, remarks) = search(Arc::clone(&api), Reports::none()).await?;
    Ok(encode_answer(Format::of(&headers), found, search_response, remarks, &api).await?)
}

const RANGE: Operation = Operation {
    path: "/api/metrics/query_range",
    summary: "Time series of a metrics query",
    description: "Steps are aligned as in Tempo, so they cover up to two steps before `start` and one after `end`. \
                  `VIVACE_QUERY_FRONTEND_METRICS_RANGE_MAX` limits the time range.",
    response: Some(Content::json::<RangeResponse>()),
    alternatives: &[AS_PROTOBUF],
    ..Operation::GET
};

parameters! {
    pub(super) struct RangeParameters {
        query: SeriesQuery,
        step: Parsed<Step> = Parameter::text(
            "step",
            "Seconds, or a duration such as `30s`. The default depends on the time range. \
             `VIVACE_QUERY_FRONTEND_METRICS_POINTS_MAX` limits the number of steps.",
        ),
        time_zone: Parsed<Option<TimeZone>> = Parameter::text(
            "timeZone",
            "A zone such as `Europe/Berlin`. Steps of whole days then end at its midnights, also after 23 or 25 \
             hours, and weeks begin on Monday. Other steps ignore it.",
        ),
        exemplars: Parsed<Option<u32>> = EXEMPLARS,
        options: SeriesOptions,
    }
}

pub(super) async fn range(request: ApiRequest, params: RangeParameters) -> Result<Response, ApiError> {
    let (found, remarks) = series(&request, params, false).await?;
    let format = Format::of(&request.headers);
    Ok(encode_answer(format, found, range_response, remarks, &request.api).await?)
}

const INSTANT: Operation = Operation {
    path: "/api/metrics/query",
    summary: "One value for each series of a metrics query, for exactly the time range",
    description: "`VIVACE_QUERY_FRONTEND_METRICS_RANGE_MAX` limits the time range.",
    response: Some(Content::json::<InstantResponse>()),
    ..Operation::GET
};

parameters! {
    pub(super) struct InstantParameters {
        query: SeriesQuery,
        exemplars: Parsed<Option<u32>> = EXEMPLARS.undocumented(),
        options: SeriesOptions,
    }
}

pub(super) async fn instant(request: ApiRequest, params: InstantParameters) -> Result<Response, ApiError> {
    let InstantParameters { query, exemplars, options } = params;
    let params = RangeParameters { query, step: Ok(Step(0)), time_zone: Ok(None), exemplars, options };

    let (found, remarks) = series(&request, params, true).await?;
    Ok(encode_answer(Format::Json, found, instant_response, remarks, &request.api).await?)
}

parameters! {
    /// What a metrics query asks for.
    struct SeriesQuery {
        text: Option<String> = Parameter::text("q", "A metrics query in TraceQL.").required(),
        other_name: Option<String> = Parameter::text("query", "Tempo's other name of `q`.").undocumented(),
        range: RecentRange,
        max_age: Parsed<Duration> = MAX_AGE,
    }
}

parameters! {
    /// How a metrics query is answered.
    struct SeriesOptions {
        series_max: Parsed<Option<u32>> = Parameter::integer(
            "maxSeries",
            0,
            None,
            "The number of series. Default, 0, and at most: `VIVACE_QUERY_FRONTEND_SERIES_MAX`.",
        ),
        extrapolate: Parsed<bool> =
            Parameter::flag("extrapolate", "Counts a sampled span for all that it stands for."),
        sample: Parsed<bool> = SAMPLE,
        hints: Parsed<bool> = Parameter::flag(
            "hints",
            "Explains an empty or suspicious result, and adds the unit and the margins of an estimate.",
        ),
    }
}

/// The series of a metrics query, and remarks on them.
async fn series(
    request: &ApiRequest,
    params: RangeParameters,
    instant: bool,
) -> Result<(QueryResult<TimeSeries>, Remarks), QueryError> {
    let ApiRequest { api, caller, .. } = request;
    let missing = || QueryError::Invalid("q is missing: a metrics query such as { } | rate()".into());
    let query = &params.query.text.or(params.query.other_name).ok_or_else(missing)?;
    let range = params.query.range.at(api.now())?;

    // Tempo's parameter `mode` has no effect here.
    let known: Vec<_> =
        RangeParameters::declared().iter().map(|parameter| parameter.name).chain(["mode"]).collect();
    let has_hints = params.options.hints?;
    let requested = Suggestions::of(request, has_hints, &known, &[], false);

    let request = SeriesRequest {
        step: params.step?.0,
        time_zone: params.time_zone?,
        exemplars: params.exemplars?.unwrap_or(0),
        series_max: params.options.series_max?.unwrap_or(0),
        instant,
        extrapolate: params.options.extrapolate?,
        query: with_sample_hint(api.parse(caller, query, Some(range.clone())).await?, params.options.sample?),
        range: range.clone(),
    };
    let units = request.query.ast().units();
    let mut found =
        api.engine.series(&caller.with_max_age(params.query.max_age?), request, Reports::none()).await?;
    // The answer has a field for warnings, but Grafana ignores it.
    api.engine.check_partial_answer(caller, &found.warnings)?;

    // Suggestions would explain an absence that a sample cannot show.
    let mut remarks = Remarks::default();
    if !found.warnings.has_no_sampled_match() {
        let sent = api.sent(caller, query, Some(range));
        remarks.suggestions = requested.find(sent, QueryOutcome::Series(&found.value.finished.series)).await;
    }

    if has_hints {
        if found.value.finished.sampling.sampled {
            let advice = format!("{ESTIMATED} `with(extrapolate=false)` counts the stored spans.");
            remarks.suggestions.push(advice.into());
        }
        remarks.units = units;
        remarks.only_sampled = found.warnings.is_only_sampled();
        remarks.estimate = found.warnings.estimate();
        remarks.margins = found.value.finished.series.iter_mut().map(take_margins).collect();
    } else {
        adapt_to_grafana(&mut found, api.engine.config());
    }
    Ok((found, remarks))
}

const TAG_NAMES_V1: Operation = Operation {
    path: "/api/search/tags",
    summary: "The names of attributes",
    response: Some(Content::json::<TagNamesV1>()),
    ..TAG_NAMES_V2
};

async fn tag_names_v1(request: ApiRequest, params: TagNamesParameters) -> Result<Response, ApiError> {
    let scope = params.scope.unwrap_or_default();
    tags(&request, Subject::Scope(scope.clone()), params.filter, move |found| names_v1(&scope, found)).await
}

const TAG_NAMES_V2: Operation = Operation {
    path: "/api/v2/search/tags",
    summary: "The names of attributes, by scope",
    response: Some(Content::json::<TagNamesV2>()),
    alternatives: &[AS_PROTOBUF],
    ..Operation::GET
};

parameters! {
    pub(super) struct TagNamesParameters {
        scope: Option<String> = Parameter::choice(
            "scope",
            &["all", "resource", "span", "event", "link", "instrumentation", "intrinsic"],
            Some("all"),
            "The scope of the attributes.",
        ),
        filter: TagFilter,
    }
}

pub(super) async fn tag_names_v2(
    request: ApiRequest,
    params: TagNamesParameters,
) -> Result<Response, ApiError> {
    let scope = params.scope.unwrap_or_default();
    tags(&request, Subject::Scope(scope.clone()), params.filter, move |found| names_v2(&scope, found)).await
}

const TAG_VALUES_V1: Operation = Operation {
    path: "/api/search/tag/{tag}/values",
    summary: "The values of an attribute, whose name needs no scope",
    response: Some(Content::json::<TagValuesV1>()),
    alternatives: &[AS_PROTOBUF],
    ..TAG_VALUES_V2
};

async fn tag_values_v1(
    Path(path): Path<String>,
    request: ApiRequest,
    filter: TagFilter,
) -> Result<Response, ApiError> {
    let Some(tag) = tag_of(&path) else { return Ok(super::not_found()) };
    tags(&request, Subject::Tag(unscoped(tag)), filter, values_v1).await
}

const TAG_VALUES_V2: Operation = Operation {
    path: "/api/v2/search/tag/{tag}/values",
    summary: "The values of an attribute, with their types",
    parameters: &[TAG],
    response: Some(Content::json::<TagValuesV2>()),
    alternatives: &[AS_PROTOBUF, AS_SIMPLIFIED],
    ..Operation::GET
};

pub(super) async fn tag_values_v2(
    Path(path): Path<String>,
    request: ApiRequest,
    filter: TagFilter,
) -> Result<Response, ApiError> {
    let Some(tag) = tag_of(&path).map(known_tag).map(Subject::Tag) else { return Ok(super::not_found()) };
    if !accepts_simplified(&request.headers) {
        return tags(&request, tag, filter, values_v2).await;
    }
    let found = find_tags(&request, tag, filter).await?;
    let reason = reason_of_cut(&found);
    let headers = describe(&found);

    let response = encode_json(simplified::tag_values(values_v2(found)), &request.api).await?;
    Ok((reason, headers, as_simplified(response)).into_response())
}

/// Names or values; `convert` makes the message of one version of the API.
async fn tags<M: Message + WriteJson + 'static>(
    request: &ApiRequest,
    subject: Subject,
    filter: TagFilter,
    convert: impl FnOnce(QueryResult<FoundTags>) -> M + Send + 'static,
) -> Result<Response, ApiError> {
    let found = find_tags(request, subject, filter).await?;
    let reason = reason_of_cut(&found);

    let format = Format::of(&request.headers);
    let response = encode_answer(format, found, convert, Remarks::default(), &request.api).await?;
    Ok((reason, response).into_response())
}

/// The header that says why a list of tags is cut. Tempo's clients refuse a further field in the body.
fn reason_of_cut(found: &QueryResult<FoundTags>) -> Option<[(HeaderName, HeaderValue); 1]> {
    let reason = found.warnings.truncated.as_deref().and_then(printable)?;
    Some([(WARNING, reason)])
}

parameters! {
    /// The spans whose tags are looked up, and how many tags are returned.
    pub(super) struct TagFilter {
        query: Option<String> =
            Parameter::text("q", "Only the spans that match this filter count, as far as it is valid."),
        range: OptionalRange,
        limit: Parsed<Option<u32>> = Parameter::integer(
            "limit",
            0,
            None,
            "The number of values, or of names in each scope. Default, 0, and at most: `VIVACE_QUERY_FRONTEND_TAGS_MAX`.",
        ),
    }
}

async fn find_tags(
    request: &ApiRequest,
    subject: Subject,
    params: TagFilter,
) -> Result<QueryResult<FoundTags>, QueryError> {
    let lookup = TagLookup {
        subject,
        filter: params.query.unwrap_or_default(),
        range: params.range.at(request.api.now())?,
        limit: params.limit?.unwrap_or(0),
    };

    let found = lookup.run(&request.api.engine, &request.caller, Reports::none()).await?;
    request.api.engine.check_partial_list(&request.caller, &found.warnings)?;
    Ok(found)
}

/// The tag in the rest of a path, which is decoded already.
pub(super) fn tag_of(rest: &str) -> Option<&str> {
    rest.strip_suffix("/values").filter(|tag| !tag.is_empty())
}

/// Grafana before 12.4 encodes tags twice, so an invalid tag such as `span%3Akind` is decoded again. A valid name may
/// contain `%`.
fn known_tag(tag: &str) -> String {
    if Attribute::parse(tag).is_ok() {
        return tag.to_owned();
    }
    percent_encoding::percent_decode_str(tag).decode_utf8_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tags_in_paths_are_decoded_again_only_if_they_are_none() {
        for (rest, tag) in [
            ("name/values", Some("name")),
            ("span.a/b/values", Some("span.a/b")),
            ("span.a%2Fb/values", Some("span.a%2Fb")),
            ("span%3Akind/values", Some("span:kind")),
            ("span.100%/values", Some("span.100%")),
            (".\"a b\"/values", Some(".\"a b\"")),
            ("/values", None),
            ("name", None),
        ] {
            assert_eq!(tag_of(rest).map(known_tag).as_deref(), tag, "{rest}");
        }
    }
}
