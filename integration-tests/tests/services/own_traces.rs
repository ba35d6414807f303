//! Vivace traces itself and is its own receiver: a query is one trace, and sending traces makes no new ones, not even
//! through a collector.

use std::time::Duration;

use anyhow::{Context, ensure};
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_client::TraceServiceClient;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_server::{
    TraceService, TraceServiceServer,
};
use opentelemetry_proto::tonic::collector::trace::v1::{
    ExportTraceServiceRequest, ExportTraceServiceResponse,
};
use serde_json::Value;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tonic::codec::CompressionEncoding;
use tonic::service::Routes;
use tonic::{Request, Response, Status};
use vivace_integration_tests::{Vivace, VivaceOptions, bounded, eventually};

const TEST_LIMIT: Duration = Duration::from_secs(120);
/// Spans are sent every five seconds.
const FOUND_LIMIT: Duration = Duration::from_secs(30);
const SEVERAL_BATCHES: Duration = Duration::from_secs(16);
const TRACE: &str = "aaf7651916cd43dd8448eb211c80319c";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary"]
async fn a_query_is_a_trace_that_causes_no_others() {
    bounded(TEST_LIMIT, async {
        let vivace = Vivace::prepare(VivaceOptions::embedded().partitions(1)).expect("free ports");
        let endpoint = vivace.otlp_grpc();
        check(vivace, endpoint).await.expect("one trace");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary"]
async fn a_query_is_a_trace_that_causes_no_others_through_a_collector() {
    bounded(TEST_LIMIT, async {
        let vivace = Vivace::prepare(VivaceOptions::embedded().partitions(1)).expect("free ports");
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let endpoint = format!("http://{}", listener.local_addr().expect("it listens"));
        let service = TraceServiceServer::new(Collector(vivace.otlp_grpc()));
        let collector = Routes::new(service.accept_compressed(CompressionEncoding::Gzip));
        let mut running = JoinSet::new();
        running.spawn(async { axum::serve(listener, collector.into_axum_router()).await });
        check(vivace, endpoint).await.expect("one trace");
    })
    .await;
}

async fn check(mut vivace: Vivace, endpoint: String) -> anyhow::Result<()> {
    vivace.reconfigure(|options| options.set("VIVACE_TRACING_ENDPOINT", endpoint));
    vivace.spawn()?;
    vivace.wait_ready().await?;
    search(&vivace, "{}", "01").await?;
    // A span of the query-frontend, and one of the querier below it.
    let query = r#"{ name = "GET /api/search" } >> { name = "search" }"#;
    eventually(FOUND_LIMIT, async || {
        let found = search(&vivace, query, "00").await?;
        ensure!(found["traces"][0]["traceID"] == TRACE, "found {found}");
        Ok(())
    })
    .await?;
    let known = spans_received(&vivace).await?;
    sleep(SEVERAL_BATCHES).await;
    let received = spans_received(&vivace).await?;
    ensure!(received == known, "{known} spans have become {received}, though nobody asked anything");
    vivace.sigterm().await
}

/// Searches as a caller that wants the request to be traced (`01`) or not (`00`).
async fn search(vivace: &Vivace, query: &str, flags: &str) -> anyhow::Result<Value> {
    let request = vivace.client().get("/api/search").query(&[("q", query)]);
    let caller = format!("00-{TRACE}-b7ad6b7169203331-{flags}");
    Ok(request.header("traceparent", &caller).send().await?.json()?)
}

async fn spans_received(vivace: &Vivace) -> anyhow::Result<u64> {
    let page = vivace.client().get("/metrics").send().await?.text();
    let mut values =
        page.lines().filter_map(|line| line.strip_prefix("vivace_distributor_spans_received_total "));
    Ok(values.next().context("no such metric")?.parse()?)
}

/// Passes on what it gets, in requests of its own.
struct Collector(String);

#[tonic::async_trait]
impl TraceService for Collector {
    async fn export(
        &self,
        request: Request<ExportTraceServiceRequest>,
    ) -> Result<Response<ExportTraceServiceResponse>, Status> {
        let next = TraceServiceClient::connect(self.0.clone()).await;
        let mut next = next.map_err(|error| Status::unavailable(error.to_string()))?;
        next.export(request.into_inner()).await
    }
}
