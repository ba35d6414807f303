//! `POST /api/v2/traces/diff`.
//! Owns: the request, and the three formats. Does not own: what differs (vivace-analysis).

use std::io::{self, Write};
use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::DefaultBodyLimit;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, post};
use serde::Deserialize;
use serde_json::{json, to_writer};
use vivace_analysis::diff::{Patch, Summary, diff};
use vivace_model::UnixNanos;
use vivace_query::{MemoryPermit, QueryError, TraceRequest, compute};

use crate::api::Api;
use crate::error::ApiError;
use crate::request::ApiRequest;
use crate::request::lookup::{pasted_trace, trace_not_found};
use crate::response::encoded_body::Encoded;
use crate::response::json::Object;

const USAGE: &str = r#"send POST with {"base": {"traceId": "…"}, "compare": {"traceId": "…"}}"#;
const BODY_BYTES_MAX: usize = 16 << 10;
/// Largest patch that comes with a summary.
const ATTACHED_BYTES_MAX: usize = 64 << 10;
/// A diff reserves at least this much at a time.
const RESERVED_AT_ONCE: usize = 64 << 10;

#[derive(Deserialize)]
struct Request {
    base: Side,
    compare: Side,
    format: Option<Format>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Side {
    trace_id: String,
    /// Unix seconds.
    start: Option<u64>,
    end: Option<u64>,
}

#[derive(Clone, Copy, Default, Deserialize)]
enum Format {
    #[default]
    #[serde(rename = "trace-patch-v0")]
    Patch,
    #[serde(rename = "trace-summary-v0-native")]
    Summary,
    #[serde(rename = "trace-summary-v0-composed")]
    Composed,
}

pub(super) fn route() -> MethodRouter<Arc<Api>> {
    post(answer)
        .fallback((StatusCode::METHOD_NOT_ALLOWED, USAGE))
        .layer(DefaultBodyLimit::max(BODY_BYTES_MAX))
}

async fn answer(ApiRequest { api, caller, .. }: ApiRequest, body: Bytes) -> Result<Response, ApiError> {
    let Request { base, compare, format } = serde_json::from_slice(&body)
        .map_err(|error| QueryError::Invalid(format!("the request cannot be read: {error}; {USAGE}")))?;
    let lookups = [base.lookup("base")?, compare.lookup("compare")?];
    let pair = api.engine.trace_pair(&caller, &lookups).await?;

    let mut traces = Vec::new();
    let mut memory = MemoryPermit::default();
    for (name, found) in ["base", "compare"].into_iter().zip(pair) {
        // Spans that are missing would count as added or removed.
        if let Some(reason) = found.warnings.truncated {
            let message = format!("{name}: a partial trace cannot be compared: {reason}");
            return Err(QueryError::TooLarge(message).into());
        }
        found.warnings.require_complete()?;
        if found.value.spans == 0 {
            return Ok(crate::error::not_found(format!("{name}: {}", trace_not_found())));
        }
        memory.merge(found.memory);
        traces.push(found.value.data);
    }
    let body = compute(move || {
        let of_traces = memory.bytes();
        let reserve = |bytes: usize| match (of_traces + bytes).saturating_sub(memory.bytes()) {
            0 => Ok(()),
            lacking => memory.grow(&api.memory, lacking.max(RESERVED_AT_ONCE)),
        };
        let (summary, patch) = diff([&traces[0], &traces[1]], reserve)?;

        let mut encoded = Encoded::new(&api.memory, api.config.answer_bytes_max).beside(memory.bytes());
        let written = format.unwrap_or_default().write(&mut encoded, &summary, &patch);
        written.map_err(|_| encoded.failure()).map(|()| encoded.into_body())
    });
    Ok(([(header::CONTENT_TYPE, "application/json")], body.await?).into_response())
}

impl Side {
    fn lookup(&self, name: &str) -> Result<TraceRequest, QueryError> {
        self.parsed().map_err(|error| QueryError::Invalid(format!("{name}: {error}")))
    }

    fn parsed(&self) -> Result<TraceRequest, QueryError> {
        let range = match [self.start, self.end].map(Option::unwrap_or_default) {
            [0, 0] => None,
            [start, end] if start < end => Some(UnixNanos::from_secs(start)..UnixNanos::from_secs(end)),
            _ => return Err(QueryError::Invalid("start needs an end that is after it".into())),
        };
        Ok(TraceRequest { trace_id: pasted_trace(&self.trace_id)?.id(), range, crop: false })
    }
}

impl Format {
    fn write(self, out: &mut Encoded, summary: &Summary<'_>, patch: &Patch<'_>) -> io::Result<()> {
        match self {
            Self::Patch => Ok(to_writer(out, patch)?),
            Self::Summary => Ok(to_writer(out, summary)?),
            Self::Composed => Object::write(out, |object| {
                to_writer(object.field("summary")?, summary)?;
                let mut size = ByteCount(0);
                to_writer(&mut size, patch)?;
                if size.0 <= ATTACHED_BYTES_MAX {
                    return Ok(to_writer(object.field("patch")?, patch)?);
                }
                Ok(to_writer(
                    object.field("patchOmitted")?,
                    &json!({"bytes": size.0, "reason": "over_budget"}),
                )?)
            }),
        }
    }
}

struct ByteCount(usize);

impl Write for ByteCount {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0 += bytes.len();
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
