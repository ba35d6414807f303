//! Sends the batches of an import by OTLP over HTTP.
//! Owns: finding the port, asking for the retention, and dividing batches that are too large for the server.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use bytes::Bytes;
use reqwest::{StatusCode, Url};
use serde_json::Value;
use vivace_api::{Login, Request, Response};
use vivace_model::{ErrorCode, UnixNanos, counted};
use vivace_otlp::ExpiredSpans;
use vivace_proto::otlp::collector::trace::ExportTraceServiceResponse;
use vivace_trace_file::Batch;

use super::cutoff::Limits;
use crate::Options;
use crate::api::{Api, OTLP_PORT};
use crate::progress::Progress;
use crate::retry::Retry;

const PROTOBUF: &str = "application/x-protobuf";
const PORT_DEFAULT: u16 = 4318;
/// Rejections whose reason is printed; more are only counted.
const REASONS_MAX: usize = 5;

/// A port that takes the caller's spans.
pub(super) struct Target {
    api: Api,
    request: Request,
    pub(super) limits: Limits,
}

/// `google.rpc.Status`, the body of a refusal.
#[derive(prost::Message)]
struct Refusal {
    #[prost(string, tag = "2")]
    message: String,
}

pub(super) struct Sender<'a> {
    target: &'a Target,
    progress: &'a Progress,
    retry: Retry<'a>,
    /// Size of the smallest request that was too large.
    too_large: usize,
    reasons: usize,
    pub(super) stored: usize,
    pub(super) rejected: usize,
}

impl Target {
    /// Sends an empty request, so that a wrong address, token or tenant shows before any file is read.
    pub(super) async fn connect(queries: &Api, to: Option<String>, options: Options) -> Result<Self> {
        let login = queries.client.login.clone();
        if let Some(url) = to {
            // A login must not reach another server.
            let is_same_origin = OTLP_PORT.address(&url)?.origin() == queries.client.get("/").url().origin();
            return Self::at(&url, options, login.filter(|_| is_same_origin)).await;
        }
        let url = otlp_url(queries).await?;
        Self::at(url.as_str(), options, login).await.context("cannot send spans (--to names another address)")
    }

    async fn at(url: &str, options: Options, login: Option<Arc<dyn Login>>) -> Result<Self> {
        let endpoint = Some(url.trim_end_matches('/').trim_end_matches("/v1/traces").to_owned());
        let mut api = Api::new(OTLP_PORT, &Options { endpoint, ..options })?;
        api.client.login = login;

        let request = api.client.get("/v1/traces").header("content-type", PROTOBUF);
        let response =
            request.clone().header(ExpiredSpans::RETENTION_HEADER, "?").post_unchecked(Bytes::new()).await;
        let response = response
            .map(readable)
            .and_then(Response::error_for_status)
            .map_err(|error| api.explain(error))?;

        let number = |header| response.header(header).and_then(|number| number.parse().ok());
        let limits = Limits {
            retention: number(ExpiredSpans::RETENTION_HEADER).map(Duration::from_secs),
            disk_room: number("x-vivace-disk-room"),
            disk_horizon: number("x-vivace-disk-horizon").map(UnixNanos::from_secs),
        };
        Ok(Self { api, request, limits })
    }

    /// Where spans are sent.
    pub(super) const fn url(&self) -> &Url {
        self.request.url()
    }
}

/// One process has a port of its own for OTLP. A gateway or an ingress takes spans at the address of the query API.
pub(super) async fn otlp_url(queries: &Api) -> Result<Url> {
    let request = queries.client.get("/api/status/receivers");
    let mut url = request.url().join("/")?;
    if url.port().is_some() {
        let response = request.send_unchecked().await.map_err(|error| queries.explain(error))?;
        let port = match response.error_for_status().and_then(|response| response.json::<Value>()) {
            Ok(ports) => ports["httpPort"].as_u64().and_then(|port| port.try_into().ok()),
            // A gateway may have no route for the status.
            Err(_) => (url.port() == Some(3200)).then_some(PORT_DEFAULT),
        };
        url.set_port(port.or(url.port())).expect("an HTTP URL has a host");
    }
    Ok(url)
}

/// The response, with the text of its refusal as the body.
fn readable(mut response: Response) -> Response {
    let is_refusal =
        !response.status.is_success() && response.header("content-type").as_deref() == Some(PROTOBUF);
    if is_refusal && let Ok(Refusal { message }) = response.protobuf() {
        response.body = message.into();
    }
    response
}

/// Whether a smaller request may be accepted. One above the tenant's burst size gets 400, like one without any valid
/// span, so the status does not tell.
fn is_too_large(status: StatusCode, code: Option<&str>) -> bool {
    match code {
        Some(code) => code == ErrorCode::TooLarge.name(),
        None => status == StatusCode::PAYLOAD_TOO_LARGE,
    }
}

impl<'a> Sender<'a> {
    pub(super) const fn new(target: &'a Target, progress: &'a Progress) -> Self {
        Self {
            target,
            progress,
            retry: Retry::new(progress),
            too_large: usize::MAX,
            reasons: 0,
            stored: 0,
            rejected: 0,
        }
    }

    pub(super) async fn send(&mut self, batch: Batch) -> Result<()> {
        if batch.spans() == 0 {
            return Ok(());
        }

        let Target { api, request, .. } = self.target;
        let mut waiting = vec![(batch.spans(), batch.finish())];
        while let Some((spans, body)) = waiting.pop() {
            if body.len() >= self.too_large
                && let Some(halves) = Batch::halves(&body)
            {
                waiting.extend(halves.into_iter().rev().map(|half| (half.spans(), half.finish())));
                continue;
            }
            let response = self.retry.send(async || request.post_unchecked(body.clone()).await).await;
            let response = readable(response.map_err(|error| api.explain(error))?);

            let code = response.header(ErrorCode::HEADER);
            let is_too_large = is_too_large(response.status, code.as_deref());
            if is_too_large && spans > 1 {
                self.too_large = body.len();
                waiting.push((spans, body));
            } else if is_too_large || response.status == StatusCode::BAD_REQUEST {
                self.count(spans, spans, &response.text());
            } else {
                let response = response.error_for_status().map_err(|error| api.explain(error))?;
                let partial =
                    response.protobuf::<ExportTraceServiceResponse>()?.partial_success.unwrap_or_default();
                self.count(spans, partial.rejected_spans.try_into()?, &partial.error_message);
            }
        }
        Ok(())
    }

    fn count(&mut self, spans: usize, rejected: usize, reason: &str) {
        self.stored += spans.saturating_sub(rejected);
        self.rejected += rejected;
        if rejected > 0 && self.reasons < REASONS_MAX {
            self.reasons += 1;
            self.progress.warn(&format!(
                "{} rejected {}: {}",
                self.target.api.name,
                counted(rejected, "span"),
                reason.trim()
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_code_says_whether_a_request_is_too_large_and_only_without_one_the_status() {
        assert!(is_too_large(StatusCode::BAD_REQUEST, Some("too_large")));
        assert!(!is_too_large(StatusCode::BAD_REQUEST, Some("invalid_request")));

        assert!(is_too_large(StatusCode::PAYLOAD_TOO_LARGE, None));
        assert!(!is_too_large(StatusCode::BAD_REQUEST, None));
    }
}
