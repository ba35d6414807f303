//! `/api/traces/{id}` and `/api/v2/traces/{id}`, and what all routes for one trace share.

use std::io;
use std::ops::Range;
use std::str::FromStr;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use prost::Message;
use vivace_block::Excerpt;
use vivace_model::{IdError, TenantId, TraceId, UnixNanos, WorkBudget};
use vivace_proto::tempopb::{PartialStatus, Trace, TraceByIdMetrics, TraceByIdResponse};

use super::accept::Format;
use super::params::Params;
use super::streamed_body::{self, ChunkWriter};
use super::{costs, not_found};
use crate::QueryError;
use crate::api::tempo::visible::Visible;
use crate::api::tempo::{Tempo, json};
use crate::compute::compute;
use crate::memory_budget::MemoryPermit;
use crate::query::{Hierarchy, TraceByIdResult, TraceFilter, TraceQuery};
use crate::view::damage::{self, DAMAGED_BLOCKS};

/// Names the offset of each partition below which the answer is complete.
const COMPLETE_THROUGH: HeaderName = HeaderName::from_static("x-vivace-complete-through");
const BLOCKS_INSPECTED: HeaderName = HeaderName::from_static("x-vivace-blocks-inspected");
const BLOCKS_SKIPPED: HeaderName = HeaderName::from_static("x-vivace-blocks-skipped");
const BYTES_READ: HeaderName = HeaderName::from_static("x-vivace-bytes-read");
/// A longer header is left out: proxies and clients refuse it.
const HEADER_BYTES_MAX: usize = 4 << 10;
/// Spans that are encoded within a millisecond, so on the async thread.
const SPANS_INLINE_MAX: usize = 256;

/// The trace alone; 404 if there is none, 422 if it is too large.
pub(super) async fn v1(
    State(api): State<Arc<Tempo>>,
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
        && let Some(message) = damage::message(&found.damaged)
    {
        // The trace may be in a damaged block, so 404 would be wrong.
        return Err(QueryError::Damaged(message));
    }
    let description_headers = description_headers(&api, &found);
    let mut response = if found.spans == 0 {
        not_found()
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
    State(api): State<Arc<Tempo>>,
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
    api: &Tempo,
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
        message: message.unwrap_or_default(),
    };
    let mut response = match Format::of(headers) {
        Format::Protobuf => protobuf(answer, found.spans, found.permit).await?,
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

/// The trace that a request names.
pub(super) struct Lookup {
    tenants: Vec<TenantId>,
    pub(super) trace_id: TraceId,
    range: Option<Range<UnixNanos>>,
    pub(super) crop: bool,
}

impl Lookup {
    pub(super) fn of(api: &Tempo, id: &str, uri: &Uri, headers: &HeaderMap) -> Result<Self, QueryError> {
        let (tenants, trace_id) = (api.tenancy.tenants(headers)?, parse_id(id)?);
        let params = Params::of(uri)?;
        let (range, crop) = (params.range()?, params.flag("crop")?);
        if crop && range.is_none() {
            return Err(QueryError::Invalid("crop needs start and end".into()));
        }
        Ok(Self { tenants, trace_id, range, crop })
    }

    /// One for each tenant.
    pub(super) fn queries(&self, excerpt: Excerpt) -> Vec<TraceQuery> {
        let Self { trace_id, crop, .. } = *self;
        let query = |tenant| TraceQuery { tenant, trace_id, range: self.range.clone(), crop, excerpt };
        self.tenants.iter().cloned().map(query).collect()
    }

    /// Runs a query for the trace within the limits of its tenants.
    pub(super) async fn limited<T>(
        &self,
        api: &Tempo,
        query: impl Future<Output = Result<T, QueryError>>,
    ) -> Result<T, QueryError> {
        api.queries.limited(&self.tenants, &self.trace_id.to_string(), query).await
    }

    /// The spans, as the caller may see them.
    pub(super) async fn find(
        &self,
        api: &Tempo,
        visible: &Visible,
        excerpt: Excerpt,
    ) -> Result<TraceByIdResult, QueryError> {
        let found = self.limited(api, Box::pin(api.queries.finder.find(self.queries(excerpt)))).await?;
        match visible.filter() {
            Some(visible) => found.masked(self.trace_id, visible.clone(), api.config.query_timeout).await,
            None => Ok(found),
        }
    }
}

pub(super) fn parse_id<I: FromStr<Err = IdError>>(text: &str) -> Result<I, QueryError> {
    text.parse().map_err(|error: IdError| QueryError::Invalid(error.to_string()))
}

/// Response headers with the metrics and the completeness of an answer.
pub(super) fn description_headers(api: &Tempo, found: &TraceByIdResult) -> HeaderMap {
    let mut headers = HeaderMap::new();
    let topic = api.queries.finder.views.topic();
    let through = found.through.iter().map(|(partition, offset)| format!("{topic}/{partition}@{offset}"));
    let through = through.collect::<Vec<_>>().join(",");
    if through.len() <= HEADER_BYTES_MAX
        && let Ok(value) = HeaderValue::from_str(&through)
    {
        headers.insert(COMPLETE_THROUGH, value);
    }
    headers.insert(BLOCKS_INSPECTED, found.totals.blocks.into());
    headers.insert(BLOCKS_SKIPPED, found.blocks_skipped.into());
    headers.insert(BYTES_READ, found.totals.bytes_inspected.into());
    headers.extend(costs::header(found.totals.costs).map(|costs| (costs::SERVER_TIMING, costs)));
    headers.extend(damage::header(&found.damaged).map(|damaged| (DAMAGED_BLOCKS, damaged)));
    headers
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

/// Encodes a small answer at once, a large one while it is sent. Its type is JSON, unless the caller sets another.
pub(super) fn written(
    spans: usize,
    permit: MemoryPermit,
    write: impl FnOnce(&mut Out<'_>) -> io::Result<()> + Send + 'static,
) -> Result<Response, QueryError> {
    if spans <= SPANS_INLINE_MAX {
        let mut bytes = Vec::new();
        if let Err(error) = write(&mut Out::Memory(&mut bytes)) {
            // Writing to memory does not fail.
            return Ok((StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response());
        }
        return Ok(response(Format::Json, bytes.into()));
    }
    let body = streamed_body::streamed(move |chunks| {
        let _permit = permit;
        write(&mut Out::Chunks(chunks))
    })?;
    Ok(response(Format::Json, body))
}

/// Where an answer is written.
pub(super) enum Out<'a> {
    Memory(&'a mut Vec<u8>),
    Chunks(&'a mut ChunkWriter),
}

impl io::Write for Out<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Memory(out) => out.write(bytes),
            Self::Chunks(out) => out.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
