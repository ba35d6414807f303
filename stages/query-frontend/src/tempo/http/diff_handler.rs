//! `POST /api/v2/traces/diff`.
//! Owns: the request, and the three formats. Does not own: what differs (vivace-summaries).

use std::io::{self, Write};

use axum::body::Bytes;
use axum::extract::DefaultBodyLimit;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::to_writer;
use vivace_endpoint::error::ApiError;
use vivace_endpoint::openapi::{Content, Header, Operation, omit_none};
use vivace_endpoint::request::ApiRequest;
use vivace_endpoint::request::lookup::{pasted_trace, trace_not_found};
use vivace_endpoint::response::encoded_body::Encoded;
use vivace_endpoint::response::headers::describe_gaps;
use vivace_endpoint::serving::endpoint::Endpoint;
use vivace_model::UnixNanos;
use vivace_query::{MemoryPermit, QueryError, TraceRequest, Warnings, compute};
use vivace_summaries::diff::{Patch, Summary, diff};

const USAGE: &str = r#"send POST with {"base": {"traceId": "…"}, "compare": {"traceId": "…"}}"#;
const BODY_BYTES_MAX: usize = 16 << 10;
/// Largest patch that comes with a summary.
const ATTACHED_BYTES_MAX: usize = 64 << 10;
/// A diff reserves at least this much at a time.
const RESERVED_AT_ONCE: usize = 64 << 10;

const DIFF: Operation = Operation {
    method: "post",
    path: "/api/v2/traces/diff",
    summary: "The difference of two traces",
    body: Some(Content::json::<Request>()),
    response: Some(Content::json::<Diff<'static>>()),
    errors: &[(404, "A trace is missing."), (422, "A trace is too large, and so partial.")],
    headers: Header::OF_DIFF,
    ..Operation::GET
};

/// Two traces to compare.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "DiffRequest", transform = omit_none)]
struct Request {
    /// The trace to compare with.
    base: Side,
    /// The trace whose changes are listed.
    compare: Side,
    /// The form of the answer. Default: `trace-patch-v0`.
    format: Option<Format>,
}

/// One of the two traces.
#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(rename = "DiffSide", transform = omit_none)]
struct Side {
    /// Its id, in hex.
    trace_id: String,
    /// With `end`, the time range in which to look first, in Unix seconds.
    start: Option<u64>,
    /// The end of that time range.
    end: Option<u64>,
}

/// The form of a diff.
#[derive(Clone, Copy, Default, Deserialize, JsonSchema)]
#[schemars(rename = "DiffFormat")]
enum Format {
    /// The spans that differ.
    #[default]
    #[serde(rename = "trace-patch-v0")]
    Patch,
    /// The totals of both traces.
    #[serde(rename = "trace-summary-v0-native")]
    Summary,
    /// Both, unless the patch is large.
    #[serde(rename = "trace-summary-v0-composed")]
    Composed,
}

/// The difference of two traces, in the requested format.
#[derive(Serialize, JsonSchema)]
#[serde(untagged, rename_all_fields = "camelCase")]
enum Diff<'a> {
    Patch(&'a Patch<'a>),
    Summary(&'a Summary<'a>),
    Composed {
        /// The totals of both traces.
        summary: &'a Summary<'a>,
        /// The spans that differ.
        patch: &'a Patch<'a>,
    },
    WithoutPatch {
        /// The totals of both traces.
        summary: &'a Summary<'a>,
        /// Replaces a patch of over 64 KiB.
        patch_omitted: OmittedPatch,
    },
}

/// Why a composed diff has no patch.
#[derive(Serialize, JsonSchema)]
struct OmittedPatch {
    /// The size of the patch.
    bytes: usize,
    /// Always `over_budget`.
    reason: &'static str,
}

pub(super) fn endpoint() -> Endpoint {
    let handler = post(answer).fallback((StatusCode::METHOD_NOT_ALLOWED, USAGE));
    Endpoint::new(DIFF, handler.layer(DefaultBodyLimit::max(BODY_BYTES_MAX)))
}

async fn answer(ApiRequest { api, caller, .. }: ApiRequest, body: Bytes) -> Result<Response, ApiError> {
    let Request { base, compare, format } = serde_json::from_slice(&body)
        .map_err(|error| QueryError::Invalid(format!("the request cannot be read: {error}; {USAGE}")))?;
    let lookups = [base.lookup("base")?, compare.lookup("compare")?];
    let pair = api.engine.trace_pair(&caller, &lookups).await?;

    let mut traces = Vec::new();
    let mut memory = MemoryPermit::default();
    let mut losses = Warnings::default();
    for (name, mut found) in ["base", "compare"].into_iter().zip(pair) {
        // A loss is permanent, and may not have hit this trace, so it only gives a warning.
        losses.merge(Warnings { lost: found.warnings.lost.take(), ..Warnings::default() });

        // Spans that are missing would count as added or removed.
        if let Some(reason) = found.warnings.truncated {
            let message = format!("{name}: a partial trace cannot be compared: {reason}");
            return Err(QueryError::TooLarge(message).into());
        }
        found.warnings.require_complete()?;
        if found.value.spans == 0 {
            return Ok(vivace_endpoint::error::not_found(format!("{name}: {}", trace_not_found())));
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

        let mut encoded = Encoded::new(&api.memory, api.config.answer_bytes_max);
        let written = format.unwrap_or_default().write(&mut encoded, &summary, &patch);
        written.map_err(|_| encoded.failure()).map(|()| encoded.into_body())
    });
    Ok((describe_gaps(&losses), [(header::CONTENT_TYPE, "application/json")], body.await?).into_response())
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
        Ok(TraceRequest {
            trace_id: pasted_trace(&self.trace_id)?.id(),
            range,
            crop: false,
            as_stored: false,
        })
    }
}

impl Format {
    fn write(self, out: &mut Encoded, summary: &Summary<'_>, patch: &Patch<'_>) -> io::Result<()> {
        let diff = match self {
            Self::Patch => Diff::Patch(patch),
            Self::Summary => Diff::Summary(summary),
            Self::Composed => {
                let mut size = ByteCount(0);
                to_writer(&mut size, patch)?;

                if size.0 <= ATTACHED_BYTES_MAX {
                    Diff::Composed { summary, patch }
                } else {
                    let patch_omitted = OmittedPatch { bytes: size.0, reason: "over_budget" };
                    Diff::WithoutPatch { summary, patch_omitted }
                }
            }
        };
        Ok(to_writer(out, &diff)?)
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
