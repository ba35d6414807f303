//! `/api/search`, `/api/metrics/…` and lookups of tags.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::extract::{Extension, Path, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Uri};
use axum::response::Response;
use prost::Message;
use vivace_traceql::TEXT_BYTES_MAX;
use vivace_traceql::ast::Attribute;

use self::wanted_hints::WantedHints;
use super::accept::{Format, accepts_lines, accepts_simplified, as_simplified};
use super::encoded_response::encode_response;
use super::logfmt;
use crate::QueryError;
use crate::api::common::Api;
use crate::api::common::costs;
use crate::api::common::encoded_body::encode_json;
use crate::api::common::hints::Outcome;
use crate::api::common::params::Params;
use crate::api::common::requests::{
    LIMIT_DEFAULT, SeriesRequest, TagNamesRequest, TagValuesRequest, TracesRequest, filters_of_tags,
    trace_order,
};
use crate::api::common::serving::Uncounted;
use crate::api::common::visible::Visible;
use crate::api::tempo::json::{Hinted, WriteJson};
use crate::api::tempo::responses::{
    instant_response, names_v1, names_v2, range_response, search_response, values_v1, values_v2,
};
use crate::api::tempo::simplified;
use crate::query::{ESTIMATED, Reports, SeriesResult, TagsResult, Totals};
use crate::view::damage::{self, Damaged};

mod search_lines;
mod wanted_hints;

/// Marks truncated lists of tags, because the body has no field for that.
const TRUNCATED: HeaderName = HeaderName::from_static("x-vivace-truncated");
/// Known parameters of a search. Old clients send attributes as further parameters.
const SEARCH_PARAMETERS: &[&str] = &[
    "q",
    "tags",
    "minDuration",
    "maxDuration",
    "service",
    "operation",
    "slowerThan",
    "errors",
    "order",
    "limit",
    "start",
    "end",
    "since",
    "spss",
    "mode",
    "skip_ast_transformations",
    "hints",
];
const ALSO_TAGS: [&str; 3] = ["service", "operation", "errors"];
const SERIES_PARAMETERS: &[&str] = &[
    "q",
    "query",
    "start",
    "end",
    "since",
    "step",
    "exemplars",
    "maxSeries",
    "mode",
    "hints",
    "extrapolate",
];

/// `/api/search`.
pub(super) async fn traces(
    State(api): State<Arc<Api>>,
    Extension(uncounted): Extension<Uncounted>,
    visible: Visible,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, QueryError> {
    let tenants = api.tenancy.tenants(&headers)?;
    let params = Params::of(&uri)?;
    let request = TracesRequest {
        query: query_of(&params).await?,
        order: trace_order(params.get("order").unwrap_or_default())?,
        limit: params.number("limit")?.unwrap_or(LIMIT_DEFAULT),
        spans_max: params.number("spss")?.unwrap_or(0),
        range: params.range_or_since(api.now())?,
        visible,
    };
    let wanted = WantedHints::of(&params, &headers, SEARCH_PARAMETERS, others_are_tags(&params))?;
    if accepts_lines(&headers) {
        return search_lines::respond(api, tenants, (request, wanted), uncounted.take()).await;
    }
    let found = api.search(tenants.clone(), &request, Reports::none()).await?;
    let hints = wanted.find(&api, request.asked_by(&tenants), Outcome::Count(found.traces.len())).await;
    let description = description(&found.totals, &found.damaged);
    let response =
        encode_response(Format::of(&headers), 0, move || Hinted(search_response(found), hints), &api).await?;
    Ok(with_headers(response, description))
}

/// Where other parameters are attributes to search for, so were `service`, `operation` and `errors` in earlier
/// releases. Such a request finds the spans of both meanings.
async fn query_of(params: &Params) -> Result<String, QueryError> {
    let plain = search_query(params, SEARCH_PARAMETERS)?;
    let known: Vec<&str> =
        SEARCH_PARAMETERS.iter().copied().filter(|name| !ALSO_TAGS.contains(name)).collect();
    let of_tags = search_query(params, &known)?;
    if of_tags == plain {
        return narrowed(params, plain).await;
    }
    if params.flag("errors").is_err() {
        return Ok(of_tags.join(" && "));
    }
    Ok(format!("({}) || ({})", narrowed(params, plain).await?, of_tags.join(" && ")))
}

/// Adds the conditions of `service`, `operation`, `slowerThan` and `errors` to each operand, and joins these.
async fn narrowed(params: &Params, operands: Vec<String>) -> Result<String, QueryError> {
    let (mut narrowed, mut bytes) = (Vec::new(), 0);
    for operand in operands {
        if bytes > TEXT_BYTES_MAX {
            return Err(QueryError::Invalid(format!(
                "the tags make a query of more than {TEXT_BYTES_MAX} bytes"
            )));
        }
        let operand = params.narrowed(operand).await?;
        bytes += operand.len();
        narrowed.push(operand);
    }
    Ok(narrowed.join(" && "))
}

/// The query `q`, or a filter for each tag.
fn search_query(params: &Params, known: &[&str]) -> Result<Vec<String>, QueryError> {
    let (query, tags) = (params.get("q"), params.get("tags"));
    if query.is_some() && tags.is_some() {
        return Err(QueryError::Invalid("q and tags exclude each other".into()));
    }
    let (least, most) = (params.duration("minDuration")?, params.duration("maxDuration")?);
    if let Some(query) = query {
        return Ok(vec![query.to_owned()]);
    }
    let mut attributes = BTreeMap::new();
    if let Some(tags) = tags {
        attributes = logfmt::parse(tags).map_err(|error| QueryError::Invalid(format!("tags: {error}")))?;
    } else if others_are_tags(params) {
        let others = params.others(known);
        attributes.extend(others.map(|(key, value)| (key.to_owned(), value.to_owned())));
    }
    filters_of_tags(&attributes, least, most)
}

/// Whether unknown parameters are attributes to search for.
fn others_are_tags(params: &Params) -> bool {
    ["q", "tags", "start", "end"].iter().all(|name| params.get(name).is_none())
}

/// `/api/metrics/query_range`.
pub(super) async fn range(
    State(api): State<Arc<Api>>,
    visible: Visible,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, QueryError> {
    let (found, hints) = series(&api, visible, (&uri, &headers), false).await?;
    let description = description(&found.totals, &found.damaged);
    let response = encode_response(
        Format::of(&headers),
        found.bytes(),
        move || Hinted(range_response(found), hints),
        &api,
    )
    .await?;
    Ok(with_headers(response, description))
}

/// `/api/metrics/query`.
pub(super) async fn instant(
    State(api): State<Arc<Api>>,
    visible: Visible,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, QueryError> {
    let (found, hints) = series(&api, visible, (&uri, &headers), true).await?;
    let description = description(&found.totals, &found.damaged);
    let response =
        encode_response(Format::Json, found.bytes(), move || Hinted(instant_response(found), hints), &api)
            .await?;
    Ok(with_headers(response, description))
}

/// The series of a metrics query, and its hints.
async fn series(
    api: &Api,
    visible: Visible,
    (uri, headers): (&Uri, &HeaderMap),
    instant: bool,
) -> Result<(SeriesResult, Vec<String>), QueryError> {
    let (tenants, params) = (api.tenancy.tenants(headers)?, Params::of(uri)?);
    let request = series_request(api, &params, visible, instant)?;
    let wanted = WantedHints::of(&params, headers, SERIES_PARAMETERS, false)?;
    let found = api.series(tenants.clone(), &request, Reports::none()).await?;
    let mut hints =
        wanted.find(api, request.asked_by(&tenants), Outcome::Series(&found.finished.series)).await;
    if found.finished.sampling.sampled && params.flag("hints")? {
        hints.push(format!("{ESTIMATED} `with(extrapolate=false)` counts the stored spans."));
    }
    Ok((found, hints))
}

fn series_request(
    api: &Api,
    params: &Params,
    visible: Visible,
    instant: bool,
) -> Result<SeriesRequest, QueryError> {
    let query = params.get("q").or_else(|| params.get("query"));
    Ok(SeriesRequest {
        query: query
            .ok_or_else(|| QueryError::Invalid("q is missing: a metrics query such as { } | rate()".into()))?
            .to_owned(),
        range: params.range_or_last_hour(api.now())?,
        step: if instant { 0 } else { params.step()? },
        exemplars: params.number("exemplars")?.unwrap_or(0),
        series_max: params.number("maxSeries")?.unwrap_or(0),
        instant,
        extrapolate: params.flag("extrapolate")?,
        visible,
    })
}

/// `/api/search/tags`.
pub(super) async fn tag_names_v1(
    State(api): State<Arc<Api>>,
    visible: Visible,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, QueryError> {
    tag_names(&api, visible, (&uri, &headers), names_v1).await
}

/// `/api/v2/search/tags`.
pub(super) async fn tag_names_v2(
    State(api): State<Arc<Api>>,
    visible: Visible,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, QueryError> {
    tag_names(&api, visible, (&uri, &headers), names_v2).await
}

/// Names of tags; `to_response` converts them to the version of the API.
async fn tag_names<M: Message + WriteJson + 'static>(
    api: &Api,
    visible: Visible,
    (uri, headers): (&Uri, &HeaderMap),
    to_response: impl FnOnce(&TagNamesRequest, TagsResult) -> M + Send + 'static,
) -> Result<Response, QueryError> {
    let tenants = api.tenancy.tenants(headers)?;
    let params = Params::of(uri)?;
    let request = TagNamesRequest {
        scope: params.get("scope").unwrap_or_default().to_owned(),
        filter: params.get("q").unwrap_or_default().to_owned(),
        range: params.range_or_since(api.now())?,
        limit: params.number("limit")?.unwrap_or(0),
        visible,
    };
    let found = api.tag_names(tenants, &request, Reports::none()).await?;
    let (truncated, description) = (found.tags.truncated, description(&found.totals, &found.damaged));
    let response = encode_response(Format::of(headers), 0, move || to_response(&request, found), api).await?;
    Ok(with_headers(with_truncated_header(response, truncated), description))
}

/// `/api/search/tag/{tag}/values`.
pub(super) async fn tag_values_v1(
    State(api): State<Arc<Api>>,
    Path(path): Path<String>,
    visible: Visible,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, QueryError> {
    let Some(tag) = tag_of(&path) else {
        return Ok(super::not_found());
    };
    let encode = |found| encode_response(Format::of(&headers), 0, move || values_v1(found), &api);
    tag_values(&api, (TagValuesRequest::unscoped(tag), visible), (&uri, &headers), encode).await
}

/// `/api/v2/search/tag/{tag}/values`.
pub(super) async fn tag_values_v2(
    State(api): State<Arc<Api>>,
    Path(path): Path<String>,
    visible: Visible,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, QueryError> {
    let Some(tag) = tag_of(&path) else {
        return Ok(super::not_found());
    };
    let encode = |found| async {
        if accepts_simplified(&headers) {
            return encode_json(simplified::tag_values(values_v2(found)), &api).await.map(as_simplified);
        }
        encode_response(Format::of(&headers), 0, move || values_v2(found), &api).await
    };
    tag_values(&api, (known_tag(tag), visible), (&uri, &headers), encode).await
}

/// Values of a tag; `encode` converts them to the version and the format of the API.
async fn tag_values<F: Future<Output = Result<Response, QueryError>>>(
    api: &Api,
    (tag, visible): (String, Visible),
    (uri, headers): (&Uri, &HeaderMap),
    encode: impl FnOnce(TagsResult) -> F,
) -> Result<Response, QueryError> {
    let tenants = api.tenancy.tenants(headers)?;
    let params = Params::of(uri)?;
    let request = TagValuesRequest {
        tag,
        filter: params.get("q").unwrap_or_default().to_owned(),
        range: params.range_or_since(api.now())?,
        limit: params.number("limit")?.unwrap_or(0),
        visible,
    };
    let found = api.tag_values(tenants, &request, Reports::none()).await?;
    let (truncated, description) = (found.tags.truncated, description(&found.totals, &found.damaged));
    let response = encode(found).await?;
    Ok(with_headers(with_truncated_header(response, truncated), description))
}

/// The tag in the rest of a path, which is decoded already.
fn tag_of(rest: &str) -> Option<&str> {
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

fn with_truncated_header(mut response: Response, truncated: bool) -> Response {
    if truncated {
        response.headers_mut().insert(TRUNCATED, HeaderValue::from_static("true"));
    }
    response
}

/// Response headers that say what the answer cost, and which files are missing in it.
fn description(totals: &Totals, damaged: &[Arc<Damaged>]) -> HeaderMap {
    let costs = costs::header(totals.costs).map(|costs| (costs::SERVER_TIMING, costs));
    costs.into_iter().chain(damage::headers(damaged)).collect()
}

fn with_headers(mut response: Response, headers: HeaderMap) -> Response {
    response.headers_mut().extend(headers);
    response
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
