//! Sends the traces of a sample shop to this process, so that there is something to look at.
//! Guarantee: a trace is sent in one request after it has ended, so it is never incomplete.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use tokio_util::sync::CancellationToken;
use tonic::transport::Endpoint;
use tracing::warn;
use vivace_cli::ENDPOINT_DEFAULT;
use vivace_model::{Clock, TraceId, UnixNanos, nanos};
use vivace_proto::otlp::collector::trace::ExportTraceServiceRequest;
use vivace_proto::otlp::collector::trace::trace_service_client::TraceServiceClient;
use vivace_proto::otlp::trace::TracesData;
use vivace_proto::otlp::trace::status::StatusCode;
use vivace_runtime::LogWriter;
use vivace_sample::{Options, Shop};

/// How often traces are sent.
const PACE: Duration = Duration::from_millis(500);
/// Time from the start of one trace to the start of the next.
const INTERVAL: Duration = Duration::from_millis(400);
/// Traces are sent this long after their start. By then nearly all have ended.
const LENGTH: Duration = Duration::from_secs(1);
/// The first traces start this long before the process, so that the charts of the web page are full.
const BEFORE: Duration = Duration::from_secs(15 * 60);
/// Most traces in a request.
const TRACES_MAX: usize = 100;
/// Largest request of the shop.
const MESSAGE_BYTES_MAX: usize = 16 << 20;

/// The shop, and when its next trace begins.
struct Traffic {
    shop: Shop,
    next: u64,
}

/// Sends traces until shutdown. Refused ones are dropped, and the first of a series is logged. Prints what to look at
/// after the first failed trace was sent.
pub(crate) async fn run(
    target: SocketAddr,
    server: String,
    clock: Arc<dyn Clock>,
    say: LogWriter,
    shutdown: CancellationToken,
) -> Result<()> {
    let endpoint = Endpoint::from_shared(format!("http://127.0.0.1:{}", target.port()))
        .context("the distributor's port makes a valid address")?;
    let mut client =
        TraceServiceClient::new(endpoint.connect_lazy()).max_encoding_message_size(MESSAGE_BYTES_MAX);
    let mut traffic = Traffic::new(clock.now());
    let mut pace = tokio::time::interval(PACE);
    pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let (mut printed, mut is_refused) = (false, false);
    loop {
        tokio::select! {
            biased;
            () = shutdown.cancelled() => return Ok(()),
            _ = pace.tick() => {}
        }
        while let Some(traces) = traffic.due(clock.now()) {
            let failed = traces.iter().find_map(failed);
            let resource_spans = traces.into_iter().flat_map(|trace| trace.resource_spans).collect();
            if let Err(status) = client.export(ExportTraceServiceRequest { resource_spans }).await {
                if !std::mem::replace(&mut is_refused, true) {
                    warn!(%status, "the demo's spans are refused");
                }
                break;
            }
            is_refused = false;
            if let Some(id) = failed.filter(|_| !printed) {
                let program = std::env::args_os().next().unwrap_or_else(|| "vivace".into());
                say.print(&guide(&program.to_string_lossy(), &server, id));
                printed = true;
            }
        }
    }
}

impl Traffic {
    fn new(now: UnixNanos) -> Self {
        let start = now.0.saturating_sub(nanos(BEFORE));
        Self { shop: Shop::new(Options { seed: now.0, start, ..Options::default() }), next: start }
    }

    /// The traces that have ended and were not sent yet, each complete. After a long suspension, older ones are
    /// skipped.
    fn due(&mut self, now: UnixNanos) -> Option<Vec<TracesData>> {
        self.next = self.next.max(now.0.saturating_sub(nanos(BEFORE)));
        let mut traces = Vec::new();
        while traces.len() < TRACES_MAX && self.next.saturating_add(nanos(LENGTH)) <= now.0 {
            self.shop.set_time(self.next);
            traces.push(self.shop.next_trace());
            self.next += nanos(INTERVAL);
        }
        (!traces.is_empty()).then_some(traces)
    }
}

/// The id of the trace if its root span has an error.
fn failed(trace: &TracesData) -> Option<TraceId> {
    let mut spans = trace.resource_spans.iter().flat_map(|r| &r.scope_spans).flat_map(|s| &s.spans);
    let root = spans.find(|span| span.parent_span_id.is_empty())?;
    root.status.as_ref().filter(|status| status.code == i32::from(StatusCode::Error))?;
    TraceId::new(&root.trace_id).ok()
}

/// What to open, and commands to try, for the server at this address.
fn guide(program: &str, server: &str, failed: TraceId) -> String {
    let endpoint = if server == ENDPOINT_DEFAULT { String::new() } else { format!(" --endpoint {server}") };
    format!(
        "
A small shop sends its traces here. To look at them, open

  {server}/

or paste into another terminal:

  {program} trace {server}/trace/{failed}   # one that failed
  {program} query '{{ status = error }} | select(resource.service.name)'{endpoint}
  {program} query '{{ }} | rate() by (resource.service.name)' --since 5m{endpoint}
"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn traces_are_sent_whole_and_soon() {
        let start = UnixNanos::from_secs(1_780_000_000);
        let mut traffic = Traffic::new(start);
        let (mut traces, mut failures) = (0, 0);
        for now in [start, UnixNanos(start.0 + nanos(PACE))] {
            while let Some(due) = traffic.due(now) {
                assert!(due.len() <= TRACES_MAX);
                for trace in &due {
                    let spans =
                        trace.resource_spans.iter().flat_map(|r| &r.scope_spans).flat_map(|s| &s.spans);
                    assert_eq!(spans.filter(|span| span.parent_span_id.is_empty()).count(), 1);
                    failures += usize::from(failed(trace).is_some());
                }
                traces += due.len();
            }
            assert!(now.0 - traffic.next < nanos(LENGTH), "the newest trace is young");
        }
        assert!(traces > 1000 && failures > 0, "{failures} of {traces} traces failed");
    }

    #[test]
    fn the_guide_names_the_ports_in_use() {
        let id = TraceId::from_bytes([7; 16]);
        let usual = guide("target/release/vivace", ENDPOINT_DEFAULT, id);
        assert_eq!(usual.lines().find(|line| line.contains("http")), Some("  http://localhost:3200/"));
        assert!(usual.contains(&format!("  target/release/vivace trace http://localhost:3200/trace/{id}")));
        assert!(!usual.contains("--endpoint"));
        let other = guide("vivace", "http://localhost:3300", id);
        assert_eq!(other.matches("--endpoint http://localhost:3300").count(), 2);
    }
}
