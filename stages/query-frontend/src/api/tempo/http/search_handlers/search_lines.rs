//! Answers a search with lines of JSON while it runs: each is the whole answer so far.
//! Guarantee: the last line has `done` or `error`. The search never waits for its client, and ends when that has gone.

use std::future::ready;
use std::sync::Arc;

use axum::body::Body;
use axum::http::{HeaderName, StatusCode, header};
use axum::response::{IntoResponse, Response};
use futures::{StreamExt, TryStreamExt, stream};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use vivace_model::TenantId;

use super::wanted_hints::WantedHints;
use crate::QueryError;
use crate::api::common::Api;
use crate::api::common::apart::run_apart;
use crate::api::common::hints::Outcome;
use crate::api::common::requests::TracesRequest;
use crate::api::tempo::http::accept::{Format, JSON_LINES};
use crate::api::tempo::http::encoded_response::encode_response;
use crate::api::tempo::json::Hinted;
use crate::api::tempo::responses::search_line;
use crate::query::{Reports, TracesResult, flow_of};

/// Reports that wait for a slow client.
const REPORTS_WAITING: usize = 1;
/// Tells nginx to pass each line on at once.
const PROXY_BUFFERING: HeaderName = HeaderName::from_static("x-accel-buffering");

/// The response begins with the first line, so that errors until then have their own status. `ended` gets that of
/// the search.
pub(super) async fn respond(
    api: Arc<Api>,
    tenants: Vec<TenantId>,
    (request, wanted): (TracesRequest, WantedHints),
    ended: impl FnOnce(StatusCode) + Send + 'static,
) -> Result<Response, QueryError> {
    let (to, reports) = mpsc::channel(REPORTS_WAITING);
    let (flow, searching) = (flow_of(&tenants), Arc::clone(&api));
    let search = async move {
        let found = searching.search(tenants.clone(), &request, Reports::whole(to)).await?;
        let outcome = Outcome::Count(found.traces.len());
        Ok((found, Some(wanted.find(&searching, request.asked_by(&tenants), outcome).await)))
    };
    let answer = run_apart("/api/search", flow.clone().run(search), ended);
    // The reports end with the search.
    let reports = ReceiverStream::new(reports).map(|found| Ok((found, None)));
    let results = reports.chain(stream::once(answer));
    let encode = move |(found, hints)| flow.clone().run(line(Arc::clone(&api), found, hints));
    let mut lines = results.and_then(encode).boxed();
    let first = lines.try_next().await?.ok_or(QueryError::Stopped)?;
    let rest = stream::unfold(Some(lines), |lines| async move {
        let mut lines = lines?;
        Some(match lines.next().await? {
            Ok(line) => (line, Some(lines)),
            Err(error) => (error_line(&error), None),
        })
    });
    let chunks = stream::once(ready(first)).chain(rest).flat_map(Body::into_data_stream);
    // Compression asks a body again after its end, for trailers.
    let body = Body::from_stream(chunks.fuse());
    Ok(([(header::CONTENT_TYPE, JSON_LINES), (PROXY_BUFFERING, "no")], body).into_response())
}

/// Each line has the limits of an answer, in size and in memory. The last one has `hints`, also empty ones.
async fn line(api: Arc<Api>, found: TracesResult, hints: Option<Vec<String>>) -> Result<Body, QueryError> {
    let line = move || Hinted(search_line(found, hints.is_some()), hints.unwrap_or_default());
    let response = encode_response(Format::Json, 0, line, &api).await?;
    Ok(response.into_body())
}

fn error_line(error: &QueryError) -> Body {
    let (status, message) = error.refusal();
    let line = serde_json::json!({ "error": { "status": status.as_u16(), "message": message } });
    format!("{line}\n").into()
}
