//! Counts of metrics-generators, compared with what was sent.
//! Owns: two services that call each other all the time, the Prometheus that gets their metrics, and its answers.
//! Does not own: the faults (`run.rs`).

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::trace::v1::Span;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use vivace_integration_tests::{
    Acknowledged, Prometheus, ProxiedCluster, Sender, Stage, Timing, Vivace, VivaceOptions, eventually,
};
use vivace_model::{Clock, SystemClock};
use vivace_testkit::of_service;

use crate::matrix::cell::{Cell, Step};

/// Samples are written at multiples of this time.
const TICK_SECONDS: u64 = 15;
/// A snapshot is stored after so many ticks.
const SNAPSHOT_TICKS: u64 = 20;
/// Pause between two calls.
const CALL_EVERY: Duration = Duration::from_millis(20);

/// Two metrics-generators that write to a Prometheus of their own, and spans for them.
#[derive(Debug)]
pub(crate) struct Counting {
    /// It has not started yet. It will make up for the last ticks at once, and the newest of them has calls.
    pub(crate) failing: Vivace,
    /// It has not started yet, either.
    pub(crate) other: Vivace,
    prometheus: Prometheus,
    /// The name of the service that calls the other one.
    client: String,
    /// Returns the number of calls.
    calls: JoinSet<anyhow::Result<u32>>,
    stop: CancellationToken,
}

impl Counting {
    /// Starts the Prometheus and the calls, and waits until a tick is over.
    pub(crate) async fn start(
        cluster: &ProxiedCluster,
        timing: Timing,
        cell: Cell,
        noted: &Arc<Acknowledged>,
    ) -> anyhow::Result<Self> {
        let client = cell.to_string();
        let past_ticks =
            if cell.step == Step::Uploading { SNAPSHOT_TICKS } else { cell.step.pass(cell.target).into() };
        let (mut calls, stop) = (JoinSet::new(), CancellationToken::new());
        calls.spawn(call(Sender::new(&cluster.otlp(), noted)?, client.clone(), stop.clone()));
        // At a new address, metrics-generators know nothing of what they counted before.
        let prometheus = Prometheus::start().await?;
        let generator = |name| {
            let options = VivaceOptions::stage(name, Stage::MetricsGenerator)
                .set_all(&cluster.s3.environment())
                .set("VIVACE_STORAGE_URL", cluster.s3.url("vivace"))
                .set("VIVACE_KAFKA_BROKERS", cluster.kafka.brokers())
                .set("VIVACE_KAFKA_SESSION_TIMEOUT", format!("{}s", timing.session_timeout.as_secs()))
                .set("VIVACE_METRICS_GENERATOR_REMOTE_WRITE_URL", prometheus.write_url())
                .set("VIVACE_METRICS_GENERATOR_START_AGE", format!("{}s", past_ticks * TICK_SECONDS))
                .partitions(timing.partitions);
            Vivace::prepare(options)
        };
        let (failing, other) = (generator("metrics-generator-0")?, generator("metrics-generator-1")?);
        sleep(Duration::from_secs(TICK_SECONDS - SystemClock.now().as_secs() % TICK_SECONDS)).await;
        Ok(Self { failing, other, prometheus, client, calls, stop })
    }

    /// Ends the calls and waits until each series has exactly their number. Returns how long that took.
    pub(crate) async fn finish(&mut self, limit: Duration) -> anyhow::Result<Duration> {
        let ended = Instant::now();
        self.stop.cancel();
        let calls = self.calls.join_next().await.context("nobody calls")???;
        eventually(limit, || self.counted(calls)).await?;
        let took = ended.elapsed();
        self.failing.sigterm().await?;
        self.other.sigterm().await?;
        Ok(took)
    }

    async fn counted(&self, calls: u32) -> anyhow::Result<()> {
        let (client, server) = (&self.client, server_of(&self.client));
        for series in [
            format!("traces_spanmetrics_calls_total{{service=\"{client}\"}}"),
            format!("traces_spanmetrics_calls_total{{service=\"{server}\"}}"),
            format!("traces_spanmetrics_latency_count{{service=\"{client}\"}}"),
            format!("traces_spanmetrics_latency_count{{service=\"{server}\"}}"),
            format!("traces_service_graph_request_total{{client=\"{client}\",server=\"{server}\"}}"),
        ] {
            let counted = self.prometheus.increase(&series).await?;
            ensure!(counted.round() == f64::from(calls), "{series}: {counted} of {calls} calls");
        }
        Ok(())
    }
}

async fn call(mut sender: Sender, client: String, stop: CancellationToken) -> anyhow::Result<u32> {
    let mut calls = 0;
    while !stop.is_cancelled() {
        sender.send(one_call(&client)).await?;
        calls += 1;
        sleep(CALL_EVERY).await;
    }
    Ok(calls)
}

/// A trace of two spans: of the client, and of the server below it.
fn one_call(client: &str) -> ExportTraceServiceRequest {
    let (trace_id, start): ([u8; 16], _) = (rand::random(), SystemClock.now().0);
    let span = |id: u8, parent_span_id: Vec<u8>, kind: SpanKind| Span {
        trace_id: trace_id.to_vec(),
        span_id: vec![id; 8],
        parent_span_id,
        name: "call".into(),
        kind: kind.into(),
        start_time_unix_nano: start,
        end_time_unix_nano: start + 1_000_000,
        ..Span::default()
    };
    let resource_spans = vec![
        of_service(client, vec![span(1, Vec::new(), SpanKind::Client)]),
        of_service(&server_of(client), vec![span(2, vec![1; 8], SpanKind::Server)]),
    ];
    ExportTraceServiceRequest { resource_spans }
}

fn server_of(client: &str) -> String {
    format!("{client}/server")
}
