//! What Grafana asks Prometheus for its service graph, its RED table and the links to traces, of known traffic. The
//! queries are those of Grafana's Tempo data source.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use opentelemetry_proto::tonic::trace::v1::{Span, Status};
use tokio::time::sleep;
use vivace_integration_tests::{
    Acknowledged, Prometheus, Sender, Vivace, VivaceOptions, bounded, eventually,
};
use vivace_model::{Clock, SystemClock, TraceId};
use vivace_testkit::{attribute, of_service};

use crate::prometheus::{COUNTED_LIMIT, TEST_LIMIT, WRITE_URL};

/// Sent over more than one tick.
const TRACES: u32 = 40;
const TRACE_EVERY: Duration = Duration::from_millis(500);
/// One in so many payments fails.
const FAILS_EVERY: u32 = 4;
/// The range of the dashboard, in seconds.
const RANGE: f64 = 3600.0;
const OVERRIDES: &str = "defaults: { metrics_generator: { generate_native_histograms: both } }\n";

const USER: &str = "user web";
const PAYMENT: &str = "web shop";
const DATABASE: &str = "shop orders";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary and Prometheus"]
async fn dashboards_of_grafana_show_what_was_sent() {
    bounded(TEST_LIMIT, async {
        let servers = futures::try_join!(Prometheus::start(), Prometheus::start_without_native_histograms());
        let (prometheus, older) = servers.expect("Prometheus starts");
        let folder = tempfile::tempdir().expect("there is room");
        let overrides = folder.path().join("overrides.yaml");
        std::fs::write(&overrides, OVERRIDES).expect("there is room");
        let options = VivaceOptions::embedded()
            .set(WRITE_URL, format!("{},{}", prometheus.write_url(), older.write_url()))
            .set("VIVACE_OVERRIDES_FILE", overrides.display().to_string());
        let vivace = Vivace::start(options).await.expect("vivace starts");
        let noted = Arc::new(Acknowledged::default());
        let mut sender = Sender::new(&vivace.otlp_grpc(), &noted).expect("it is an address");
        for number in 0..TRACES {
            sender.send(payment(number)).await.expect("the trace is acknowledged");
            sleep(TRACE_EVERY).await;
        }
        for server in [&prometheus, &older] {
            eventually(COUNTED_LIMIT, || service_graph(server)).await.expect("the service graph is right");
            eventually(COUNTED_LIMIT, || red_table(server)).await.expect("the RED table is right");
        }
        let native = eventually(COUNTED_LIMIT, || native_histograms(&prometheus)).await;
        native.expect("native histograms are right");
        let has_native =
            older.get("series", &[("match[]", "traces_service_graph_request_server_seconds")]).await;
        assert_eq!(has_native.expect("it answers"), serde_json::json!([]), "Grafana asks for classic ones");
        links_to_traces(&prometheus, &vivace).await.expect("exemplars lead to traces");
    })
    .await;
}

/// The service map, and the table of its edges.
async fn service_graph(prometheus: &Prometheus) -> anyhow::Result<()> {
    let all = f64::from(TRACES);
    let failed = f64::from(TRACES / FAILS_EVERY);
    for (metric, expected) in [
        ("request_total", vec![(USER, all), (PAYMENT, all), (DATABASE, all)]),
        ("request_failed_total", vec![(PAYMENT, failed)]),
        (
            "request_server_seconds_sum",
            vec![(USER, 0.5 * all), (PAYMENT, 0.25 * all), (DATABASE, 0.0625 * all)],
        ),
        // Of nine cumulative buckets, those whose bound is not below the duration.
        (
            "request_server_seconds_bucket",
            vec![(USER, 6.0 * all), (PAYMENT, 7.0 * all), (DATABASE, 9.0 * all)],
        ),
    ] {
        let rates = format!("sum by (client, server) (rate(traces_service_graph_{metric}[3600s]))");
        expect(prometheus, &rates, RANGE, &expected).await?;
    }
    let edges = "group by (client, connection_type, server) (traces_service_graph_request_total)";
    let edges_expected = [("user virtual_node web", 1.0), ("web shop", 1.0), ("shop database orders", 1.0)];
    expect(prometheus, edges, 1.0, &edges_expected).await?;
    // The link of an edge.
    let link = r#"sum by (client, server)(rate(traces_service_graph_request_total{client="web",server="shop"}[3600s]))"#;
    expect(prometheus, link, RANGE, &[(PAYMENT, all)]).await
}

/// Rate, errors and duration of the most frequent server spans.
async fn red_table(prometheus: &Prometheus) -> anyhow::Result<()> {
    let all = f64::from(TRACES);
    let rate = r#"topk(5, sum(rate(traces_spanmetrics_calls_total{span_kind="SPAN_KIND_SERVER"}[3600s])) by (span_name))"#;
    expect(prometheus, rate, RANGE, &[("GET /", all), ("pay", all)]).await?;
    let errors = r#"topk(5, sum(rate(traces_spanmetrics_calls_total{status_code="STATUS_CODE_ERROR",span_name=~"GET /|pay"}[3600s])) by (span_name))"#;
    expect(prometheus, errors, RANGE, &[("pay", f64::from(TRACES / FAILS_EVERY))]).await?;
    let duration = r#"histogram_quantile(.9, sum(rate(traces_spanmetrics_latency_bucket{span_name=~"pay"}[3600s])) by (le))"#;
    // All are in the bucket from 0.128 s to 0.256 s, in which Prometheus interpolates.
    expect(prometheus, duration, 1.0, &[("", 0.128 + 0.9 * 0.128)]).await
}

/// The same of native histograms, for which Grafana looks first.
async fn native_histograms(prometheus: &Prometheus) -> anyhow::Result<()> {
    let native = "traces_service_graph_request_server_seconds";
    let series = prometheus.get("series", &[("match[]", native), ("limit", "1")]).await?;
    ensure!(series.as_array().is_some_and(|series| !series.is_empty()), "{series}");
    let all = f64::from(TRACES);
    let counts = format!("sum by (client, server) (histogram_count({native}))");
    expect(prometheus, &counts, 1.0, &[(USER, all), (PAYMENT, all), (DATABASE, all)]).await?;
    let means =
        format!("histogram_sum({native}{{client=\"web\"}}) / histogram_count({native}{{client=\"web\"}})");
    let mean = prometheus.query(&means, Some(newest(prometheus).await?)).await?;
    ensure!((mean - 0.25).abs() < 1e-9, "{mean} s");
    let quantile = "histogram_quantile(.9, sum(rate(traces_spanmetrics_latency{span_name=~\"pay\"}[3600s])))";
    let quantile = prometheus.query(quantile, Some(newest(prometheus).await?)).await?;
    // The bucket that ends at 0.25 s begins 8% below.
    ensure!((0.229..=0.25).contains(&quantile), "{quantile} s");
    Ok(())
}

/// Each exemplar names a trace that is there.
async fn links_to_traces(prometheus: &Prometheus, vivace: &Vivace) -> anyhow::Result<()> {
    let now = SystemClock.now().as_secs();
    let period = [("start", (now - 600).to_string()), ("end", (now + 60).to_string())];
    let [start, end] = &period;
    let query = ("query", "traces_spanmetrics_latency_bucket{span_name=\"pay\"}");
    let found = prometheus
        .get("query_exemplars", &[query, (start.0, start.1.as_str()), (end.0, end.1.as_str())])
        .await?;
    let series = found.as_array().context("no list")?;
    let mut count = 0;
    for exemplar in series.iter().filter_map(|series| series["exemplars"].as_array()).flatten() {
        let id: TraceId = exemplar["labels"]["traceID"].as_str().context("no trace id")?.parse()?;
        let trace = vivace.client().trace(id).await?;
        let scopes = trace.resource_spans.iter().flat_map(|resource| &resource.scope_spans);
        ensure!(scopes.map(|scope| scope.spans.len()).sum::<usize>() == 4, "{id}: {trace:?}");
        count += 1;
    }
    ensure!(count > 0, "no exemplars: {found}");
    Ok(())
}

/// Compares the answer to a query, times `factor`, at the time of the newest samples: later, Prometheus estimates what
/// happened since.
async fn expect(
    prometheus: &Prometheus,
    query: &str,
    factor: f64,
    expected: &[(&str, f64)],
) -> anyhow::Result<()> {
    let found = prometheus.table(query, newest(prometheus).await?).await?;
    let found: BTreeMap<_, _> = found.into_iter().map(|(labels, value)| (labels, value * factor)).collect();
    let is_equal =
        |(labels, value): &(&str, f64)| found.get(*labels).is_some_and(|found| (found - value).abs() < 1e-6);
    ensure!(
        found.len() == expected.len() && expected.iter().all(is_equal),
        "{query}: {found:?} instead of {expected:?}"
    );
    Ok(())
}

async fn newest(prometheus: &Prometheus) -> anyhow::Result<f64> {
    prometheus.query("max(timestamp(traces_service_graph_request_total))", None).await
}

/// A user asks `web`, which asks `shop` for a payment, which asks its database.
fn payment(number: u32) -> ExportTraceServiceRequest {
    let (trace_id, start): ([u8; 16], _) = (rand::random(), SystemClock.now().0);
    let span = |id: u8, name: &str, kind: SpanKind, micros: u64| Span {
        trace_id: trace_id.to_vec(),
        span_id: vec![id; 8],
        parent_span_id: if id == 1 { Vec::new() } else { vec![id - 1; 8] },
        name: name.into(),
        kind: kind.into(),
        start_time_unix_nano: start,
        end_time_unix_nano: start + micros * 1000,
        ..Span::default()
    };
    let mut pay = span(3, "pay", SpanKind::Server, 250_000);
    if number.is_multiple_of(FAILS_EVERY) {
        pay.status = Some(Status { code: 2, message: "no money".into() });
    }
    let mut database = span(4, "SELECT", SpanKind::Client, 62_500);
    database.attributes = vec![attribute("db.name", "orders")];
    let resource_spans = vec![
        of_service("web", vec![span(1, "GET /", SpanKind::Server, 500_000)]),
        of_service("web", vec![span(2, "POST", SpanKind::Client, 300_000)]),
        of_service("shop", vec![pay]),
        of_service("shop", vec![database]),
    ];
    ExportTraceServiceRequest { resource_spans }
}
