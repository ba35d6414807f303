//! What `docs/guides/recovery.md` describes, done to real brokers and a real bucket.

mod bucket;
mod damaged_batches;
mod installations;
mod log;
mod replicas;

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::trace::v1::Span;
use vivace_api::Client;
use vivace_integration_tests::{Sender, Vivace, eventually};
use vivace_model::{Clock, SystemClock};
use vivace_testkit::export_request;

const TEST_LIMIT: Duration = Duration::from_secs(600);
const STEP_LIMIT: Duration = Duration::from_secs(120);

/// A request with one new trace of one span.
fn request() -> ExportTraceServiceRequest {
    let now = SystemClock.now().0;
    let span = Span {
        trace_id: rand::random::<[u8; 16]>().into(),
        span_id: rand::random::<[u8; 8]>().into(),
        name: "work".into(),
        start_time_unix_nano: now,
        end_time_unix_nano: now,
        ..Span::default()
    };
    export_request(vec![span])
}

/// Sends spans, a record each.
async fn send(distributor: &Vivace, spans: u64) -> Result<()> {
    let mut sender = Sender::new(&distributor.otlp_grpc(), &Arc::default())?;
    for _ in 0..spans {
        sender.send(request()).await?;
    }
    Ok(())
}

/// Waits until a query counts exactly these spans. No query may count more.
async fn counts(frontend: &Vivace, spans: u64) -> Result<()> {
    counts_with(&frontend.client(), spans).await
}

async fn counts_with(api: &Client, spans: u64) -> Result<()> {
    let now = SystemClock.now().as_secs();
    eventually(STEP_LIMIT, async || {
        let count = api.count("{ } | count_over_time()", now - 3600..now + 60).await?;
        assert!(count <= spans, "{count} spans counted, {spans} sent");
        ensure!(count == spans, "{count} of {spans} spans counted");
        Ok(())
    })
    .await
}

/// Waits until a page of a process contains a string.
async fn shows(vivace: &Vivace, path: &str, text: &str) -> Result<()> {
    eventually(STEP_LIMIT, async || {
        let page = vivace.client().get(path).send_unchecked().await?.text();
        ensure!(page.contains(text), "{path} lacks {text:?}: {page:.2000}");
        Ok(())
    })
    .await
}

/// Runs a command of the operator, which must succeed, and returns what it printed.
async fn operate(vivace: &Vivace, command: &str) -> Result<String> {
    let output = vivace.operate(&command.split(' ').collect::<Vec<_>>()).await?;
    ensure!(output.status.success(), "vivace {command}: {output:?}");
    Ok(String::from_utf8(output.stdout)?)
}
