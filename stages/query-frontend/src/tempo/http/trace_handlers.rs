//! `/api/traces/{id}` and `/api/v2/traces/{id}`.

use axum::extract::Path;
use axum::http::{HeaderMap, header};
use axum::response::{IntoResponse, Response};
use prost::Message;
use vivace_endpoint::api::Api;
use vivace_endpoint::error::ApiError;
use vivace_endpoint::openapi::{Content, Header, Operation, Parameter};
use vivace_endpoint::parameters;
use vivace_endpoint::request::ApiRequest;
use vivace_endpoint::request::lookup::{Lookup, TRACE_ID, trace_not_found};
use vivace_endpoint::request::params::{Parsed, RawParameter};
use vivace_endpoint::response::encoded_body::Encoded;
use vivace_endpoint::response::headers::describe_trace;
use vivace_endpoint::response::streamed_body::{is_small, written};
use vivace_endpoint::serving::endpoint::Endpoint;
use vivace_proto::tempopb::{PartialStatus, Trace, TraceByIdMetrics, TraceByIdResponse};
use vivace_query::{Hierarchy, MemoryPermit, QueryError, QueryResult, compute};

use super::accept::{AS_PROTOBUF, AS_SIMPLIFIED, Format, accepts_simplified, as_simplified};
use crate::tempo::json::trace_schemas::{TraceV1, TraceV2};
use crate::tempo::{json, simplified};

pub(super) fn endpoints() -> [Endpoint; 2] {
    [Endpoint::get_with(V1, v1), Endpoint::get_with(V2, v2)]
}

const V1: Operation = Operation {
    path: "/api/traces/{id}",
    summary: "A trace",
    parameters: &[TRACE_ID],
    response: Some(Content::json::<TraceV1>()),
    alternatives: &[AS_PROTOBUF],
    errors: &[(404, "There is no such trace."), (422, "The trace is too large.")],
    headers: Header::OF_LOOKUP,
    ..Operation::GET
};

async fn v1(Path(id): Path<String>, request: ApiRequest, lookup: Lookup) -> Result<Response, ApiError> {
    let ApiRequest { api, caller, headers, .. } = request;
    let found = api.engine.trace(&caller, &lookup.of_trace(&id, api.now())?).await?;
    // A trace that was not found may be in a damaged block or in Tempo, so 404 would be wrong.
    if found.value.spans == 0 || found.warnings.truncated.is_some() {
        found.warnings.require_complete()?;
    }
    api.engine.check_partial_answer(&caller, &found.warnings)?;

    let description = describe_trace(&api.engine, &found);
    let response = if found.value.spans == 0 {
        vivace_endpoint::error::not_found(trace_not_found())
    } else {
        let (format, spans, permit) = (Format::of(&headers), found.value.spans, found.memory);
        let trace = Trace { resource_spans: found.value.data.resource_spans };
        match format {
            Format::Protobuf => protobuf(&api, trace, spans, permit).await?,
            Format::Json => written(spans, permit, move |out| json::trace_v1(out, &trace.resource_spans))?,
        }
    };
    Ok((description, response).into_response())
}

const V2: Operation = Operation {
    path: "/api/v2/traces/{id}",
    summary: "A trace, or those of its spans that match a filter",
    description: "A missing trace is empty, and one that is too large is partial.",
    parameters: &[TRACE_ID],
    response: Some(Content::json::<TraceV2>()),
    alternatives: &[AS_PROTOBUF, AS_SIMPLIFIED],
    headers: Header::OF_LOOKUP,
    ..Operation::GET
};

parameters! {
    pub(super) struct TraceParameters {
        lookup: Lookup,
        stored: Parsed<bool> = Parameter::flag(
            "stored",
            "Gives the spans as they were stored: a client and a server of Zipkin keep their shared id.",
        ),
        filter: Option<String> = Parameter::text("q", "A span filter in TraceQL."),
        keep_hierarchy: Parsed<bool> =
            Parameter::flag("keep_hierarchy", "Adds the ancestors of the spans that match `q`."),
        ancestor_depth: RawParameter = Parameter::integer(
            "ancestor_depth",
            -1,
            Some(-1),
            "The generations of these ancestors; -1: all.",
        ),
        match_depth: RawParameter =
            Parameter::integer("match_depth", -1, Some(0), "The generations of descendants to add; -1: all."),
    }
}

pub(super) async fn v2(
    Path(id): Path<String>,
    request: ApiRequest,
    params: TraceParameters,
) -> Result<Response, ApiError> {
    let ApiRequest { api, caller, headers, .. } = request;
    let mut lookup = params.lookup.of_trace(&id, api.now())?;
    lookup.as_stored = params.stored?;
    let found = match &params.filter {
        Some(filter) => {
            let filter = api.engine.parse(&caller, filter).await?;
            let ancestors =
                if params.keep_hierarchy? { generations(&params.ancestor_depth, usize::MAX)? } else { 0 };
            let hierarchy = Hierarchy { ancestors, descendants: generations(&params.match_depth, 0)? };
            api.engine.filtered_trace(&caller, &lookup, filter, hierarchy).await?
        }
        None => api.engine.trace(&caller, &lookup).await?,
    };

    // Grafana shows the warning of a trace, but calls an empty one "not found".
    if found.value.spans == 0 {
        api.engine.check_partial_answer(&caller, &found.warnings)?;
    }
    Ok(v2_response(&api, found, &headers).await?)
}

/// The spans in the form of the second version.
pub(super) async fn v2_response(
    api: &Api,
    found: QueryResult<vivace_query::Trace>,
    headers: &HeaderMap,
) -> Result<Response, QueryError> {
    let description = describe_trace(&api.engine, &found);
    let (message, spans, memory) = (found.warnings.message(), found.value.spans, found.memory);
    let status = if message.is_none() { PartialStatus::Complete } else { PartialStatus::Partial };
    let answer = TraceByIdResponse {
        trace: Some(Trace { resource_spans: found.value.data.resource_spans }),
        metrics: Some(TraceByIdMetrics { inspected_bytes: found.totals.bytes_inspected }),
        status: status.into(),
        message: message.or_else(|| (spans == 0).then(trace_not_found)).unwrap_or_default(),
    };
    let response = match Format::of(headers) {
        Format::Protobuf => protobuf(api, answer, spans, memory).await?,
        Format::Json if accepts_simplified(headers) => {
            as_simplified(written(spans, memory, move |out| simplified::trace(out, &answer))?)
        }
        Format::Json => written(spans, memory, move |out| json::trace_by_id_response(out, &answer))?,
    };
    Ok((description, response).into_response())
}

/// The generations of ancestors or descendants that are returned with the spans that match `q`; -1 means all.
fn generations(depth: &RawParameter, default: usize) -> Parsed<usize> {
    if depth.text.as_deref() == Some("-1") {
        return Ok(usize::MAX);
    }
    Ok(depth.number()?.map_or(default, |number| number as usize))
}

/// `permit` is released when the answer has been encoded. The memory of that is reserved until it was sent.
async fn protobuf(
    api: &Api,
    message: impl Message + 'static,
    spans: usize,
    permit: MemoryPermit,
) -> Result<Response, QueryError> {
    let is_small = is_small(spans, &permit);
    let mut encoded = Encoded::new(&api.memory, api.config.trace_bytes_max);
    let encode = move || {
        let _permit = permit;
        encoded.add(message.encoded_len(), || message.encode_to_vec()).map_err(|_| encoded.failure())?;
        Ok(encoded.into_body())
    };

    let body = if is_small { encode()? } else { compute(encode).await? };
    Ok(([(header::CONTENT_TYPE, Format::Protobuf.content_type())], body).into_response())
}
