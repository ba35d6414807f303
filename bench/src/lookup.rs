//! Looks up traces by id, and measures how soon a trace is found after its acknowledgement.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use tokio::time::Instant;
use vivace_api::messages::SearchResponse;
use vivace_api::{Client, PROTOBUF, Request};

use crate::{LoadOptions, Payload, quantile, send};

/// Traces to look up, one after the other.
#[derive(Debug)]
pub struct Lookups<'a> {
    /// The query API.
    pub api: &'a Client,
    /// Ids of existing traces.
    pub trace_ids: &'a [[u8; 16]],
    /// Number of lookups, cycling through the ids.
    pub count: usize,
}

/// Latencies of lookups or of freshness, in milliseconds.
#[derive(Clone, Debug, serde::Serialize)]
pub struct LookupReport {
    /// How many were measured.
    pub count: usize,
    /// Median.
    pub p50_ms: f64,
    /// 99th percentile.
    pub p99_ms: f64,
}

impl LookupReport {
    fn new(mut latencies: Vec<f64>) -> Self {
        latencies.sort_by(f64::total_cmp);
        let (p50_ms, p99_ms) = (quantile(&latencies, 0.5), quantile(&latencies, 0.99));
        Self { count: latencies.len(), p50_ms, p99_ms }
    }
}

impl Lookups<'_> {
    /// Looks up one after the other over one connection.
    ///
    /// # Errors
    /// If a response is not 200 or is empty: all these traces exist.
    pub async fn run(&self) -> Result<LookupReport> {
        let mut latencies = Vec::with_capacity(self.count);
        for id in self.trace_ids.iter().cycle().take(self.count) {
            let path = format!("/api/traces/{}", hex::encode(id));
            let answer = self.api.get(&path).header("accept", PROTOBUF).send().await?;
            ensure!(!answer.body.is_empty(), "{path} gave an empty answer");
            latencies.push(answer.millis);
        }
        Ok(LookupReport::new(latencies))
    }
}

/// How to look up a trace.
#[derive(Clone, Copy, Debug)]
pub enum LookFor {
    /// By its id.
    Id,
    /// By an attribute that only its spans have, with TraceQL.
    Search,
}

impl LookFor {
    /// The lookup; `None` if the trace has no unique attribute.
    fn request(self, api: &Client, payload: &Payload, now_unix_nano: u64) -> Option<Request> {
        Some(match self {
            Self::Id => api.get(&format!("/api/traces/{}", hex::encode(payload.trace_ids.first()?))),
            Self::Search => {
                let query = format!(r#"{{ span.request.id = "{}" }}"#, payload.request_id.as_ref()?);
                let now = now_unix_nano / 1_000_000_000;
                api.get("/api/search")
                    .query(&[("limit", "1"), ("q", &query)])
                    .during(&(now - 3600..now + 3600))
            }
        })
    }

    /// Whether the trace is found.
    async fn found(self, request: &Request) -> Result<bool> {
        Ok(match self {
            Self::Id => request.send_unchecked().await?.status.is_success(),
            Self::Search => !request.send().await?.json::<SearchResponse>()?.traces.is_empty(),
        })
    }
}

/// Milliseconds from the acknowledgement of a request to the moment its trace is found.
///
/// # Errors
/// If a request fails, or a trace is not found within ten seconds.
pub async fn freshness(
    look_for: LookFor,
    options: &LoadOptions,
    api: &Client,
    seed: u64,
    now_unix_nano: u64,
    count: usize,
) -> Result<LookupReport> {
    let mut latencies = Vec::with_capacity(count);
    for round in 0..count as u64 {
        let payload = Payload::build(seed.wrapping_add(round), now_unix_nano, 1);
        let Some(request) = look_for.request(api, &payload, now_unix_nano) else { continue };
        let options = LoadOptions { connections: 1, in_flight: 1, rate: None, ..options.clone() };
        send(&Arc::new(payload), &options).await?;
        let acked = Instant::now();
        while !look_for.found(&request).await? {
            ensure!(acked.elapsed() < Duration::from_secs(10), "{} found nothing in 10 s", request.url());
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        latencies.push(acked.elapsed().as_secs_f64() * 1e3);
    }
    ensure!(!latencies.is_empty(), "no request held a trace that can be told from others");
    Ok(LookupReport::new(latencies))
}
