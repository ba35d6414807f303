//! Measures what a quiet tenant notices while another one sends and asks without pause.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use rustix::process::{getpriority_process, setpriority_process};
use tokio::runtime::{self, Handle, Runtime};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use vivace_api::{Client, Request};
use vivace_model::{Clock, SystemClock, TenantId};
use vivace_sample::Options;

use crate::{LoadOptions, Payload, Server, quantile, send};

/// The tenant that is measured.
pub const QUIET: &str = "quiet";
/// The other one.
pub const NOISY: &str = "noisy";

/// Spans that the quiet tenant sends per second, in 25 requests.
const QUIET_SPANS_PER_SECOND: f64 = 500.0;
/// Spans in each of them.
const QUIET_SPANS_PER_REQUEST: usize = 20;
/// Time between the starts of its traces, which have 15 spans on average: as fast as time goes by.
const QUIET_TRACE_INTERVAL: Duration = Duration::from_millis(30);
/// Traces that are under way at the same time.
const QUIET_TRACES_IN_FLIGHT: usize = 20;
/// Its pause between two queries.
const QUIET_PAUSE: Duration = Duration::from_millis(50);
/// What it asks.
const LIGHT: [(&str, &str); 2] = [("q", r#"{ resource.service.name = "checkout" }"#), ("limit", "5")];
/// What the other asks: all spans, many columns, many groups.
const HEAVY: [(&str, &str); 2] = [
    (
        "q",
        "{ } | quantile_over_time(duration, 0.5, 0.9, 0.99) by (resource.service.name, name, span.http.route)",
    ),
    ("step", "5s"),
];
/// Seconds of spans that the noisy tenant sends again and again.
const NOISE_SECONDS: f64 = 5.0;
/// Seed of its traces.
const NOISY_SEED: u64 = 2;
/// Seconds before now that queries cover.
const LOOKBACK: u64 = 3600;

/// Threads of the noisy tenant's clients.
const NOISY_THREADS: usize = 2;
/// How much nicer they are than the server: elsewhere they would take none of its processors.
const NOISY_NICE: i32 = 10;

/// What the noisy tenant does without pause.
#[derive(Clone, Copy, Debug)]
pub struct Noise {
    /// Its name in the table.
    pub name: &'static str,
    /// Spans per second that it tries to send.
    pub spans_per_second: f64,
    /// Heavy queries at the same time.
    pub queries: usize,
    /// Seed of the quiet tenant's traces. Each measurement needs its own: a trace that began in an earlier one makes
    /// searches for the newest traces read everything since then.
    pub seed: u64,
}

/// What the quiet tenant measures, in milliseconds.
#[derive(Clone, Copy, Debug, serde::Serialize)]
pub struct QuietReport {
    /// Acknowledgement, median.
    pub ack_p50_ms: f64,
    /// Acknowledgement, 99th percentile.
    pub ack_p99_ms: f64,
    /// Search, median.
    pub query_p50_ms: f64,
    /// Search, 99th percentile.
    pub query_p99_ms: f64,
}

impl Noise {
    /// Measures the quiet tenant for some seconds beside this noise.
    ///
    /// # Errors
    /// If the quiet tenant is refused anything. What happens to the noisy one does not matter.
    pub async fn beside_quiet(&self, server: &Server, seconds: f64) -> Result<QuietReport> {
        let clients = NoisyClients::start()?;
        let mut noise = JoinSet::new();
        for _ in 0..self.queries {
            let heavy = request(server, NOISY, "/api/metrics/query_range")?.query(&HEAVY);
            let ask_on = async move {
                loop {
                    if heavy.send().await.is_err() {
                        sleep(Duration::from_millis(10)).await;
                    }
                }
            };
            noise.spawn_on(ask_on, clients.handle());
        }
        if self.spans_per_second > 0.0 {
            let rate = self.spans_per_second;
            let options =
                LoadOptions { rate: Some(rate), tenant: Some(NOISY.into()), ..one_connection(server) };
            let options = LoadOptions { connections: 4, in_flight: 4, ..options };
            let spans = (rate * NOISE_SECONDS) as usize;
            let payload = Arc::new(Payload::build(NOISY_SEED, SystemClock.now().0, spans));
            let flood = async move {
                loop {
                    drop(send(&payload, &options).await);
                }
            };
            noise.spawn_on(flood, clients.handle());
        }
        // Wait until the noisy tenant's load has built up.
        sleep(Duration::from_secs(2)).await;
        let options = LoadOptions {
            rate: Some(QUIET_SPANS_PER_SECOND),
            tenant: Some(QUIET.into()),
            ..one_connection(server)
        };
        let shop = Options {
            seed: self.seed,
            start: SystemClock.now().0,
            trace_interval: QUIET_TRACE_INTERVAL,
            traces_in_flight: QUIET_TRACES_IN_FLIGHT,
            spans_per_request: QUIET_SPANS_PER_REQUEST,
        };
        let payload = Arc::new(Payload::with(shop, (QUIET_SPANS_PER_SECOND * seconds) as usize));
        let (sent, queries) = tokio::join!(send(&payload, &options), searches(server, seconds));
        let (sent, queries) = (sent?, queries?);
        Ok(QuietReport {
            ack_p50_ms: sent.ack_p50_ms,
            ack_p99_ms: sent.ack_p99_ms,
            query_p50_ms: quantile(&queries, 0.5),
            query_p99_ms: quantile(&queries, 0.99),
        })
    }
}

/// The threads of the noisy tenant's clients. They end when it is dropped.
struct NoisyClients(Option<Runtime>);

impl NoisyClients {
    fn start() -> Result<Self> {
        let mut threads = runtime::Builder::new_multi_thread();
        let nice = getpriority_process(None)? + NOISY_NICE;
        threads.worker_threads(NOISY_THREADS).enable_all().on_thread_start(move || {
            setpriority_process(None, nice).expect("everybody may lower a priority");
        });
        Ok(Self(Some(threads.build()?)))
    }

    fn handle(&self) -> &Handle {
        self.0.as_ref().expect("it is there until this is dropped").handle()
    }
}

impl Drop for NoisyClients {
    fn drop(&mut self) {
        // An async context must not block on the runtime's threads.
        self.0.take().into_iter().for_each(Runtime::shutdown_background);
    }
}

fn one_connection(server: &Server) -> LoadOptions {
    LoadOptions { endpoint: server.otlp(), connections: 1, in_flight: 1, rate: None, tenant: None }
}

fn request(server: &Server, tenant: &str, path: &str) -> Result<Request> {
    let now = SystemClock.now().as_secs();
    // A new client, so that the tenants share no connection.
    let request = Client::new(server.client().get("/").url().as_str())?.get(path);
    Ok(request.header(TenantId::HEADER, tenant).during(&(now - LOOKBACK..now + LOOKBACK)))
}

/// Light queries, one after the other; their sorted latencies.
async fn searches(server: &Server, seconds: f64) -> Result<Vec<f64>> {
    let light = request(server, QUIET, "/api/search")?.query(&LIGHT);
    let (begun, mut latencies) = (Instant::now(), Vec::new());
    while begun.elapsed().as_secs_f64() < seconds {
        latencies.push(light.send().await?.millis);
        sleep(QUIET_PAUSE).await;
    }
    latencies.sort_by(f64::total_cmp);
    Ok(latencies)
}
