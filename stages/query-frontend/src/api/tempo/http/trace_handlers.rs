//! `/api/traces/{id}` and `/api/v2/traces/{id}`.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use prost::Message;
use vivace_block::Excerpt;
use vivace_model::{TraceId, WorkBudget};
use vivace_proto::tempopb::{PartialStatus, Trace, TraceByIdMetrics, TraceByIdResponse};

use super::accept::{Format, accepts_simplified, as_simplified};
use crate::QueryError;
use crate::api::common::Api;
use crate::api::common::lookup::{Lookup, TRACE_NOT_FOUND, description_headers};
use crate::api::common::params::Params;
use crate::api::common::streamed_body::{SPANS_INLINE_MAX, written};
use crate::api::common::visible::Visible;
use crate::api::tempo::{json, simplified};
use crate::compute::compute;
use crate::memory_budget::MemoryPermit;
use crate::query::{Hierarchy, TraceByIdResult, TraceFilter};
use crate::view::damage;

/// The trace alone; 404 if there is none, 422 if it is too large.
pub(super) async fn v1(
    State(api): State<Arc<Api>>,
    Path(id): Path<String>,
    visible: Visible,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, QueryError> {
    let found = Lookup::of(&api, &id, &uri, &headers)?.find(&api, &visible, Excerpt::Full).await?;
    if let Some(message) = found.truncated {
        return Err(QueryError::TooLarge(message));
    }
    if found.spans == 0
        && let Some(error) = damage::error(&found.damaged)
    {
        // The trace may be in a damaged block or in Tempo, so 404 would be wrong.
        return Err(error);
    }
    let description_headers = description_headers(&api, &found);
    let mut response = if found.spans == 0 {
        (StatusCode::NOT_FOUND, TRACE_NOT_FOUND).into_response()
    } else {
        let (format, spans, permit) = (Format::of(&headers), found.spans, found.permit);
        let trace = Trace { resource_spans: found.trace.resource_spans };
        match format {
            Format::Protobuf => protobuf(trace, spans, permit).await?,
            Format::Json => written(spans, permit, move |out| json::trace_v1(out, &trace.resource_spans))?,
        }
    };
    response.headers_mut().extend(description_headers);
    Ok(response)
}

/// The trace with metrics and status: empty if there is no such trace, truncated if it is too large, with a filter only
/// the spans that match.
pub(super) async fn v2(
    State(api): State<Arc<Api>>,
    Path(id): Path<String>,
    visible: Visible,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, QueryError> {
    // Processor time for filtering in this process: as much as the query may take.
    let budget = WorkBudget::new(api.config.query_timeout);
    let _waits = budget.cancel_on_drop();
    let filter = filter(&Params::of(&uri)?, &budget).await?;
    let lookup = Lookup::of(&api, &id, &uri, &headers)?;
    let mut found = lookup.find(&api, &visible, Excerpt::Full).await?;
    if let Some(filter) = filter {
        found = filtered(found, filter, lookup.trace_id, budget).await?;
    }
    v2_response(&api, found, &headers).await
}

/// The spans in the form of the second version.
pub(super) async fn v2_response(
    api: &Api,
    found: TraceByIdResult,
    headers: &HeaderMap,
) -> Result<Response, QueryError> {
    let description_headers = description_headers(api, &found);
    let message = found.message();
    let status = if message.is_none() { PartialStatus::Complete } else { PartialStatus::Partial };
    let answer = TraceByIdResponse {
        trace: Some(Trace { resource_spans: found.trace.resource_spans }),
        metrics: Some(TraceByIdMetrics { inspected_bytes: found.totals.bytes_inspected }),
        status: status.into(),
        message: message.unwrap_or_else(|| if found.spans == 0 { TRACE_NOT_FOUND } else { "" }.to_owned()),
    };
    let mut response = match Format::of(headers) {
        Format::Protobuf => protobuf(answer, found.spans, found.permit).await?,
        Format::Json if accepts_simplified(headers) => {
            as_simplified(written(found.spans, found.permit, move |out| simplified::trace(out, &answer))?)
        }
        Format::Json => {
            written(found.spans, found.permit, move |out| json::trace_by_id_response(out, &answer))?
        }
    };
    response.headers_mut().extend(description_headers);
    Ok(response)
}

/// The filter `q`, with the generations of ancestors and descendants that are returned, too.
async fn filter(params: &Params, budget: &WorkBudget) -> Result<Option<TraceFilter>, QueryError> {
    let Some(query) = params.get("q") else {
        return Ok(None);
    };
    // -1: all.
    let generations = |name: &str, default| match params.get(name) {
        Some("-1") => Ok(usize::MAX),
        _ => params.number(name).map(|number| number.map_or(default, |number| number as usize)),
    };
    let ancestors =
        if params.flag("keep_hierarchy")? { generations("ancestor_depth", usize::MAX)? } else { 0 };
    let descendants = generations("match_depth", 0)?;
    let hierarchy = Hierarchy { ancestors, descendants };
    let (query, budget) = (query.to_owned(), budget.clone());
    compute(move || TraceFilter::new(&query, hierarchy, &budget).map(Some)).await
}

async fn filtered(
    mut found: TraceByIdResult,
    filter: TraceFilter,
    id: TraceId,
    budget: WorkBudget,
) -> Result<TraceByIdResult, QueryError> {
    let spans = found.spans;
    let work = move || {
        let _meter = budget.meter();
        (found.trace, found.spans) = filter.apply(&found.trace, &id)?;
        Ok(found)
    };
    let mut found = compute(work).await?;
    if found.spans < spans && found.truncated.is_none() {
        let left_out = spans - found.spans;
        found.truncated = Some(format!("{left_out} spans that the filter does not match are left out"));
    }
    Ok(found)
}

fn response(format: Format, body: Body) -> Response {
    (StatusCode::OK, [(header::CONTENT_TYPE, format.content_type())], body).into_response()
}

/// `permit` is released when the answer has been encoded: from then on hyper owns the bytes.
async fn protobuf(
    message: impl Message + 'static,
    spans: usize,
    permit: MemoryPermit,
) -> Result<Response, QueryError> {
    let encode = move || {
        let _permit = permit;
        Ok(message.encode_to_vec())
    };
    let bytes = if spans <= SPANS_INLINE_MAX { encode()? } else { compute(encode).await? };
    Ok(response(Format::Protobuf, bytes.into()))
}
