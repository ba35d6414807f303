//! Sends the traces of a sample shop to this process, so that there is something to look at:
//! an hour of history with a bad deploy in its last minutes, then live traffic.
//! Guarantee: a trace is sent in one request after it has ended, so it is never incomplete.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result};
use reqwest::Url;
use tokio_util::sync::CancellationToken;
use tonic::transport::Endpoint;
use tracing::{info, warn};
use vivace_cli::ENDPOINT_DEFAULT;
use vivace_model::{Clock, TraceId, UnixNanos, nanos};
use vivace_proto::otlp::collector::trace::ExportTraceServiceRequest;
use vivace_proto::otlp::collector::trace::trace_service_client::TraceServiceClient;
use vivace_proto::otlp::trace::TracesData;
use vivace_proto::otlp::trace::status::StatusCode;
use vivace_runtime::LogWriter;
use vivace_sample::{Options, Shop};
use vivace_service::reachable;

/// How often traces are sent.
const PACE: Duration = Duration::from_millis(500);
/// Time from the start of one trace to the start of the next.
const INTERVAL: Duration = Duration::from_millis(500);
/// Traces are sent this long after their start. By then nearly all have ended.
const LENGTH: Duration = Duration::from_secs(1);
/// The first traces start this long before the process, so that the charts of the web UI are full.
const BEFORE: Duration = Duration::from_hours(1);
/// The bad deploy happens this long before the process starts.
const INCIDENT: Duration = Duration::from_mins(6);
/// Finds the traces of the shop.
const SHOP: &str = r#"{ span.server.address = "shop.example.com" }"#;
/// How long the search for an earlier run may delay the first trace.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(10);
/// Most traces in a request.
const TRACES_MAX: usize = 100;
/// Largest request of the shop.
const MESSAGE_BYTES_MAX: usize = 16 << 20;

/// The shop, and when its next trace begins.
struct Traffic {
    shop: Shop,
    next: u64,
}

/// Sends traces until shutdown.
pub(crate) async fn run(
    target: SocketAddr,
    server: String,
    clock: Arc<dyn Clock>,
    say: LogWriter,
    shutdown: CancellationToken,
) -> Result<()> {
    shutdown
        .run_until_cancelled(Box::pin(send(target, &server, clock.as_ref(), &say)))
        .await
        .unwrap_or(Ok(()))
}

/// Refused traces are dropped, and the first of a series is logged. Prints what to look at once the history is sent.
async fn send(target: SocketAddr, server: &str, clock: &dyn Clock, say: &LogWriter) -> Result<()> {
    let endpoint = endpoint_of(target)?;
    let mut client =
        TraceServiceClient::new(endpoint.connect_lazy()).max_encoding_message_size(MESSAGE_BYTES_MAX);
    let stored = newest_stored(server).await.unwrap_or_else(|error| {
        info!(
            "the demo sends its whole history, as it failed to search for that of an earlier run: {error:#}"
        );
        None
    });
    let mut traffic = Traffic::new(clock.now(), stored);
    let mut pace = tokio::time::interval(PACE);
    pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let (mut printed, mut is_refused, mut last_failed) = (false, false, None);
    loop {
        pace.tick().await;
        while let Some(traces) = traffic.due(clock.now()) {
            let failed = traces.iter().find_map(failed);
            let resource_spans = traces.into_iter().flat_map(|trace| trace.resource_spans).collect();
            if let Err(status) = client.export(ExportTraceServiceRequest { resource_spans }).await {
                if !std::mem::replace(&mut is_refused, true) {
                    warn!(%status, "the demo's spans are refused");
                }
                break;
            }
            (is_refused, last_failed) = (false, failed.or(last_failed));
        }
        if !is_refused && !std::mem::replace(&mut printed, true) {
            let program = std::env::args_os().next().unwrap_or_else(|| "vivace".into());
            say.print(&guide(&program.to_string_lossy(), server, last_failed));
        }
    }
}

/// The distributor of this process. Another server may have the same port on another address.
fn endpoint_of(listen: SocketAddr) -> Result<Endpoint> {
    Endpoint::from_shared(format!("http://{}", reachable(listen)))
        .with_context(|| format!("the demo cannot send its spans to {listen}"))
}

/// The start of the newest trace of an earlier run. A second history on top of it would look like a surge of traffic.
async fn newest_stored(server: &str) -> Result<Option<UnixNanos>> {
    let query = [("q", SHOP), ("since", "1h"), ("order", "newest"), ("limit", "1")];
    let url = Url::parse_with_params(&format!("{server}/api/search"), query)?;
    let client = reqwest::Client::builder().no_proxy().build()?;
    let search = async {
        loop {
            let response = client.get(url.clone()).send().await?;
            // The stages may still be starting.
            if response.status() != reqwest::StatusCode::SERVICE_UNAVAILABLE {
                return response.error_for_status()?.json::<serde_json::Value>().await;
            }
            tokio::time::sleep(PACE).await;
        }
    };
    let answer = tokio::time::timeout(SEARCH_TIMEOUT, search).await??;
    Ok(answer["traces"][0]["startTimeUnixNano"].as_str().map(str::parse).transpose()?.map(UnixNanos))
}

impl Traffic {
    /// Begins with the history, or with the part of it that follows a stored trace.
    fn new(now: UnixNanos, stored: Option<UnixNanos>) -> Self {
        let shop = Shop::with_incident(Options::default(), now.0.saturating_sub(nanos(INCIDENT)));
        Self { shop, next: stored.map_or(0, |start| start.0.saturating_add(nanos(INTERVAL))) }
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
fn guide(program: &str, server: &str, failed: Option<TraceId>) -> String {
    let trace = failed.map(|id| format!("  {program} trace {server}/trace/{id}   # one that failed\n"));
    let trace = trace.unwrap_or_default();
    let endpoint = if server == ENDPOINT_DEFAULT { String::new() } else { format!(" --endpoint {server}") };
    format!(
        "
A small shop sends its traces here. Some minutes ago, a deploy made its checkout slow. To see why, open

  {server}/

or paste into another terminal:

  {program} services{endpoint}
  {program} why{endpoint}
{trace}  {program} query '{{ }} | rate() by (resource.service.name)' --since 5m{endpoint}
"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn traces_are_sent_whole_and_soon() {
        let start = UnixNanos::from_secs(1_780_000_000);
        let mut traffic = Traffic::new(start, None);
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
        assert!(traces > 7000 && failures > 0, "{failures} of {traces} traces failed");
    }

    #[test]
    fn traces_go_to_the_address_on_which_this_process_listens() {
        for (listen, target) in [
            ("127.0.0.2:4317", "http://127.0.0.2:4317/"),
            ("[::1]:4317", "http://[::1]:4317/"),
            ("0.0.0.0:4317", "http://127.0.0.1:4317/"),
        ] {
            assert_eq!(endpoint_of(listen.parse().unwrap()).unwrap().uri().to_string(), target);
        }
    }

    #[test]
    fn a_restart_sends_only_what_is_missing() {
        let now = UnixNanos::from_secs(1_780_000_000);
        let mut traffic = Traffic::new(now, Some(UnixNanos(now.0 - nanos(LENGTH + 20 * INTERVAL))));
        assert_eq!(traffic.due(now).unwrap().len(), 20);
        assert!(traffic.due(now).is_none());
    }

    #[test]
    fn the_guide_names_the_ports_in_use() {
        let id = TraceId::from_bytes([7; 16]);
        let usual = guide("target/debug/vivace", ENDPOINT_DEFAULT, Some(id));
        assert_eq!(usual.lines().find(|line| line.contains("http")), Some("  http://localhost:3200/"));
        assert!(usual.contains(&format!("  target/debug/vivace trace http://localhost:3200/trace/{id}")));
        assert!(!usual.contains("--endpoint"));
        let other = guide("vivace", "http://localhost:3300", None);
        assert_eq!(other.matches("--endpoint http://localhost:3300").count(), 3);
    }
}
