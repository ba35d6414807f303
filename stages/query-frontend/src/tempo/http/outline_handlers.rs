//! Parts of a trace: its outline, single spans, its events, the matches of a text.

mod outline_columns;
pub(super) mod outline_format;
mod outline_json;

use axum::extract::Path;
use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};
use vivace_api::messages::{MatchingSpan, TraceMatches};
use vivace_api::{KeyValue, Number};
use vivace_endpoint::api::Api;
use vivace_endpoint::error::ApiError;
use vivace_endpoint::openapi::{Content, Header, Operation, Parameter};
use vivace_endpoint::parameters;
use vivace_endpoint::request::ApiRequest;
use vivace_endpoint::request::lookup::{TRACE_ID, UncroppedLookup, span_id};
use vivace_endpoint::request::params::Parsed;
use vivace_endpoint::response::headers::describe_trace;
use vivace_endpoint::response::reply::Reply;
use vivace_endpoint::response::streamed_body::written;
use vivace_endpoint::serving;
use vivace_endpoint::serving::endpoint::Endpoint;
use vivace_query::{QueryError, QueryResult, Trace};
use vivace_trace::find::Needle;
use vivace_trace::outline::WaitRows;

use self::outline_format::{Format, OutlineAnswer};
use self::outline_json::{BinaryOutline, JsonOutline, TraceEvent, TraceEvents};
use super::accept::{AS_PROTOBUF, AS_SIMPLIFIED};
use super::joined;
use super::trace_handlers::v2_response;
use crate::tempo::json::trace_schemas::TraceV2;

/// Events in an answer, without a `limit` and at most.
const EVENTS_DEFAULT: u32 = 1000;
const EVENTS_MAX: u32 = 10_000;
/// Matches that an answer lists. Nobody steps through more.
const MATCHES_MAX: usize = 10_000;

pub(super) fn endpoints() -> [Endpoint; 4] {
    [
        Endpoint::get_with(OUTLINE, outline),
        Endpoint::get_with(SPAN, span),
        Endpoint::get_with(EVENTS, events),
        Endpoint::get_with(MATCHES, matches),
    ]
}

const OUTLINE: Operation = Operation {
    path: "/api/traces/{id}/outline",
    summary: "The tree and times of all spans of a trace, without attributes",
    parameters: &[TRACE_ID],
    response: Some(Content::json::<JsonOutline<'static>>()),
    alternatives: &[Content::of::<BinaryOutline>(serving::OUTLINE)],
    errors: &[(404, "There is no such trace.")],
    headers: Header::OF_LOOKUP,
    ..Operation::GET
};

parameters! {
    struct OutlineParameters {
        lookup: UncroppedLookup,
        format: Option<String> = Parameter::choice(
            "format",
            &["json", "binary"],
            None,
            "Generated clients must send `json`. Without it, the server answers in `binary` unless `Accept` names JSON.",
        )
        .required(),
        summary: Parsed<bool> = Parameter::flag("summary", "Answers in JSON, without the rows."),
        waits: Parsed<bool> = Parameter::flag("waits", "Adds rows for the waits of messages in queues."),
    }
}

async fn outline(
    Path(id): Path<String>,
    request: ApiRequest,
    params: OutlineParameters,
) -> Result<Response, ApiError> {
    let ApiRequest { api, caller, headers, .. } = request;
    let lookup = params.lookup.of_trace(&id, api.now())?;
    let waits = if params.waits? { WaitRows::Included } else { WaitRows::Omitted };
    let format = match params.format.as_deref() {
        None if joined(&headers, &header::ACCEPT).contains("application/json") => Format::Json,
        Some("json") => Format::Json,
        None | Some("binary") => Format::Binary,
        Some(other) => {
            return Err(QueryError::Invalid(format!("format must be json or binary, not {other:?}")).into());
        }
    };
    let format = if params.summary? { Format::Summary } else { format };
    let found = api.engine.outline(&caller, &lookup, waits).await?;
    if found.value.spans == 0 {
        return absent(&api, &found, format!("there is no trace {}", lookup.trace_id));
    }
    let description = describe_trace(&api.engine, &found);
    let answer = OutlineAnswer {
        outline: found.value.data,
        trace_id: lookup.trace_id,
        message: found.warnings.message(),
    };
    let mut response = written(found.value.spans, found.memory, move |out| answer.write(format, out))?;
    if format == Format::Binary {
        let content_type = HeaderValue::from_static(serving::OUTLINE);
        response.headers_mut().insert(header::CONTENT_TYPE, content_type);
    }
    response.headers_mut().extend(description);
    Ok(response)
}

const SPAN: Operation = Operation {
    path: "/api/traces/{id}/spans/{spanId}",
    summary: "The spans of a trace that have this id",
    parameters: &[TRACE_ID, Parameter::path("spanId", "The id of the span, in hex.")],
    response: Some(Content::json::<TraceV2>()),
    alternatives: &[AS_PROTOBUF, AS_SIMPLIFIED],
    errors: &[(404, "There is no such span.")],
    headers: Header::OF_LOOKUP,
    ..Operation::GET
};

async fn span(
    Path((id, span)): Path<(String, String)>,
    request: ApiRequest,
    lookup: UncroppedLookup,
) -> Result<Response, ApiError> {
    let ApiRequest { api, caller, headers, .. } = request;
    let lookup = lookup.of_trace(&id, api.now())?;
    let span_id = span_id(&span)?;
    let found = api.engine.span(&caller, &lookup, span_id).await?;
    if found.value.spans == 0 {
        return absent(&api, &found, format!("there is no span {span_id} in trace {}", lookup.trace_id));
    }
    Ok(v2_response(&api, found, &headers).await?)
}

const EVENTS: Operation = Operation {
    path: "/api/traces/{id}/events",
    summary: "The first events of a trace",
    parameters: &[TRACE_ID],
    response: Some(Content::json::<TraceEvents>()),
    errors: &[(404, "There is no such trace.")],
    headers: Header::OF_LOOKUP,
    ..Operation::GET
};

parameters! {
    struct EventsParameters {
        lookup: UncroppedLookup,
        limit: Parsed<u32> = Parameter::up_to("limit", EVENTS_DEFAULT, EVENTS_MAX, "The number of events."),
    }
}

async fn events(
    Path(id): Path<String>,
    request: ApiRequest,
    params: EventsParameters,
) -> Result<Response, ApiError> {
    let ApiRequest { api, caller, .. } = request;
    let lookup = params.lookup.of_trace(&id, api.now())?;
    let found = api.engine.events(&caller, &lookup, params.limit?).await?;
    if !found.value.exists {
        return absent(&api, &found, format!("there is no trace {}", lookup.trace_id));
    }
    let (description, message) = (describe_trace(&api.engine, &found), found.warnings.message());
    let (count, events) = (found.value.data.first.len(), found.value.data);
    let mut response = written(count, found.memory, move |out| {
        Ok(serde_json::to_writer(out, &events_json(events, message))?)
    })?;
    response.headers_mut().extend(description);
    Ok(response)
}

fn events_json(found: vivace_query::TraceEvents, message: Option<String>) -> TraceEvents {
    let events = found.first.into_iter().map(|(key, event)| TraceEvent {
        span_id: hex::encode(key.span_id),
        time_unix_nano: Number(event.time_unix_nano),
        name: event.name,
        attributes: event.attributes.into_iter().map(KeyValue::from).collect(),
    });
    TraceEvents { events: events.collect(), total: found.total as u64, message }
}

const MATCHES: Operation = Operation {
    path: "/api/traces/{id}/matches",
    summary: "The spans of a trace that have a text",
    parameters: &[TRACE_ID],
    response: Some(Content::json::<TraceMatches>()),
    errors: &[(404, "There is no such trace.")],
    headers: Header::OF_LOOKUP,
    ..Operation::GET
};

parameters! {
    struct MatchesParameters {
        text: Option<String> = Parameter::text(
            "text",
            "A part of a name, attribute or event, or `key=value`. At most 128 bytes.",
        ).required(),
        lookup: UncroppedLookup,
    }
}

async fn matches(
    Path(id): Path<String>,
    request: ApiRequest,
    params: MatchesParameters,
) -> Result<Response, ApiError> {
    let ApiRequest { api, caller, .. } = request;
    let lookup = params.lookup.of_trace(&id, api.now())?;
    let text = params.text.as_deref().unwrap_or_default();
    let needle = text.parse::<Needle>().map_err(|error| QueryError::Invalid(error.to_string()))?;

    let found = api.engine.matches(&caller, &lookup, needle).await?;
    if !found.value.exists {
        return absent(&api, &found, format!("there is no trace {}", lookup.trace_id));
    }

    let listed = found.value.data.iter().take(MATCHES_MAX);
    let spans =
        listed.map(|span| MatchingSpan { id: format!("{:016x}", span.id), kind: span.kind }).collect();
    let answer = TraceMatches { spans, total: found.value.data.len(), message: found.warnings.message() };

    let mut response = Reply::new(answer, &api).await?.into_response();
    response.headers_mut().extend(describe_trace(&api.engine, &found));
    Ok(response)
}

/// 404, unless what was asked for may be in a part of the trace that is missing.
fn absent<T>(api: &Api, found: &QueryResult<Trace<T>>, text: String) -> Result<Response, ApiError> {
    found.warnings.require_complete()?;
    Ok(vivace_endpoint::error::not_found((describe_trace(&api.engine, found), text)))
}
