//! Parts of a trace: its outline, single spans, its events.

mod outline_format;

use std::io::{self, Write};
use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use vivace_block::Excerpt;
use vivace_human::outline::WaitRows;

use self::outline_format::{Format, OutlineAnswer};
use super::joined;
use super::trace_handlers::v2_response;
use crate::QueryError;
use crate::api::common::Api;
use crate::api::common::json::{self, Object};
use crate::api::common::lookup::{Lookup, description_headers, span_id};
use crate::api::common::otlp_json::key_value;
use crate::api::common::params::Params;
use crate::api::common::serving::{OUTLINE, Route};
use crate::api::common::streamed_body::written;
use crate::api::common::visible::Visible;
use crate::query::{TraceByIdResult, TraceEvents};
use crate::view::damage;

/// Events in an answer, without a `limit` and at most.
const EVENTS_DEFAULT: u32 = 1000;
const EVENTS_MAX: u32 = 10_000;

pub(super) fn routes() -> Vec<Route> {
    vec![
        ("/api/traces/{id}/outline", get(outline)),
        ("/api/traces/{id}/spans/{spanId}", get(span)),
        ("/api/traces/{id}/events", get(events)),
    ]
}

async fn outline(
    State(api): State<Arc<Api>>,
    Path(id): Path<String>,
    visible: Visible,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, QueryError> {
    let lookup = uncropped(&api, &id, &uri, &headers)?;
    let params = Params::of(&uri)?;
    let waits = if params.flag("waits")? { WaitRows::Included } else { WaitRows::Omitted };
    let format = match params.get("format") {
        None if joined(&headers, &header::ACCEPT).contains("application/json") => Format::Json,
        Some("json") => Format::Json,
        None | Some("binary") => Format::Binary,
        Some(other) => {
            return Err(QueryError::Invalid(format!("format must be json or binary, not {other:?}")));
        }
    };
    let format = if params.flag("summary")? { Format::Summary } else { format };
    let query =
        Box::pin(api.queries.finder.outline(lookup.queries(Excerpt::Outline), visible.filter(), waits));
    let (found, outline) = lookup.limited(&api, query).await?;
    if found.spans == 0 {
        return absent(&api, found, format!("there is no trace {}", lookup.trace_id));
    }
    let description = description_headers(&api, &found);
    let answer = OutlineAnswer { outline, trace_id: lookup.trace_id, message: found.message() };
    let mut response = written(found.spans, found.permit, move |out| answer.write(format, out))?;
    if format == Format::Binary {
        let content_type = HeaderValue::from_static(OUTLINE);
        response.headers_mut().insert(header::CONTENT_TYPE, content_type);
    }
    response.headers_mut().extend(description);
    Ok(response)
}

async fn span(
    State(api): State<Arc<Api>>,
    Path((id, span)): Path<(String, String)>,
    visible: Visible,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, QueryError> {
    let (lookup, span_id) = (uncropped(&api, &id, &uri, &headers)?, span_id(&span)?);
    let found = lookup.find(&api, &visible, Excerpt::Span(span_id)).await?;
    if found.spans == 0 {
        return absent(&api, found, format!("there is no span {span_id} in trace {}", lookup.trace_id));
    }
    v2_response(&api, found, &headers).await
}

async fn events(
    State(api): State<Arc<Api>>,
    Path(id): Path<String>,
    visible: Visible,
    uri: Uri,
    headers: HeaderMap,
) -> Result<Response, QueryError> {
    let lookup = uncropped(&api, &id, &uri, &headers)?;
    let events_max = Params::of(&uri)?.number("limit")?.unwrap_or(EVENTS_DEFAULT);
    if events_max > EVENTS_MAX {
        return Err(QueryError::Invalid(format!("limit must be at most {EVENTS_MAX}, not {events_max}")));
    }
    let queries = lookup.queries(Excerpt::Events { events_max });
    let query = Box::pin(api.queries.finder.events(queries, visible.filter(), events_max as usize));
    let (found, events) = lookup.limited(&api, query).await?;
    if !found.exists {
        return absent(&api, found, format!("there is no trace {}", lookup.trace_id));
    }
    let (description, message) = (description_headers(&api, &found), found.message());
    let count = events.first.len();
    let mut response =
        written(count, found.permit, move |out| write_events(out, &events, message.as_deref()))?;
    response.headers_mut().extend(description);
    Ok(response)
}

fn write_events(out: &mut impl Write, events: &TraceEvents, message: Option<&str>) -> io::Result<()> {
    Object::write(out, |object| {
        object.full_list("events", &events.first, |out, (key, event)| {
            Object::write(out, |object| {
                object.string("spanId", &hex::encode(key.span_id))?;
                write!(object.field("timeUnixNano")?, "\"{}\"", event.time_unix_nano)?;
                json::string(object.field("name")?, &event.name)?;
                object.full_list("attributes", &event.attributes, key_value)
            })
        })?;
        write!(object.field("total")?, "{}", events.total)?;
        object.string("message", message.unwrap_or_default())
    })
}

fn uncropped(api: &Api, id: &str, uri: &Uri, headers: &HeaderMap) -> Result<Lookup, QueryError> {
    let lookup = Lookup::of(api, id, uri, headers)?;
    if lookup.crop {
        return Err(QueryError::Invalid("crop is not available for this route".into()));
    }
    Ok(lookup)
}

/// 404, unless what was asked for may be in a part of the trace that is missing.
fn absent(api: &Api, found: TraceByIdResult, text: String) -> Result<Response, QueryError> {
    let description = description_headers(api, &found);
    match (found.truncated, damage::error(&found.damaged)) {
        (Some(message), _) => Err(QueryError::TooLarge(message)),
        (None, Some(error)) => Err(error),
        (None, None) => Ok((StatusCode::NOT_FOUND, description, text).into_response()),
    }
}
