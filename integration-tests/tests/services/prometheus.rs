//! Span metrics in a real Prometheus: its counters tell what was sent, to the last span.

mod dashboards;

use std::sync::Arc;
use std::time::Duration;

use vivace_integration_tests::{
    Acknowledged, KafkaBroker, Load, LoadOptions, Prometheus, S3Server, Stage, Vivace, VivaceOptions, bounded,
};

const TEST_LIMIT: Duration = Duration::from_secs(300);
/// Lasts for several ticks.
const LOAD: LoadOptions = LoadOptions { senders: 3, spans: 45_000, spans_per_second: 1000, seed: 700 };
/// The same with a kill every six seconds.
const HEAVY_LOAD: LoadOptions = LoadOptions { senders: 8, spans: 150_000, spans_per_second: 5000, seed: 800 };
const WRITE_URL: &str = "VIVACE_METRICS_GENERATOR_REMOTE_WRITE_URL";
/// Until then the last spans are counted.
const COUNTED_LIMIT: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary and Prometheus"]
async fn each_span_counts_once_whoever_is_killed() {
    bounded(TEST_LIMIT, async {
        let mut prometheus = Prometheus::start().await.expect("Prometheus starts");
        let options = VivaceOptions::embedded().partitions(4).set(WRITE_URL, prometheus.write_url());
        let mut vivace = Vivace::start(options).await.expect("vivace starts");
        let noted = Arc::new(Acknowledged::default());
        let mut load = Load::start(&vivace.otlp_grpc(), &noted, LOAD).expect("the load starts");
        load.reached(0.3).await.expect("spans go in");
        vivace.sigkill().expect("it ran");
        vivace.spawn().expect("it starts");
        vivace.wait_ready().await.expect("it is ready again");
        load.reached(0.5).await.expect("spans go in");
        prometheus.sigkill().expect("it ran");
        load.reached(0.8).await.expect("spans go in");
        prometheus.restart().await.expect("it starts");
        load.finished().await.expect("everything is acknowledged");

        prometheus.counted_once(noted.span_count()).await.expect("each span counts once");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary, Kafka, S3 and Prometheus"]
async fn slots_are_taken_over_from_processes_that_are_killed() {
    bounded(TEST_LIMIT, async {
        let services = futures::try_join!(KafkaBroker::start(), S3Server::start(), Prometheus::start());
        let (kafka, s3, prometheus) = services.expect("the services start");
        let options = |name: &str, stage| {
            VivaceOptions::stage(name, stage)
                .set_all(&s3.environment())
                .set("VIVACE_STORAGE_URL", s3.url("vivace"))
                .set("VIVACE_KAFKA_BROKERS", kafka.brokers())
                .set("VIVACE_KAFKA_SESSION_TIMEOUT", "6s")
                .set("VIVACE_METRICS_GENERATOR_SLOTS", "4")
                .set(WRITE_URL, prometheus.write_url())
                .partitions(4)
        };
        let distributor = Vivace::start(options("distributor", Stage::Distributor)).await.expect("it starts");
        let mut generators = Vec::new();
        for name in ["metrics-generator-0", "metrics-generator-1"] {
            generators.push(Vivace::start(options(name, Stage::MetricsGenerator)).await.expect("it starts"));
        }
        let noted = Arc::new(Acknowledged::default());
        let mut load = Load::start(&distributor.otlp_grpc(), &noted, HEAVY_LOAD).expect("the load starts");
        for (index, part) in [(0, 0.2), (1, 0.4), (0, 0.6), (1, 0.8)] {
            load.reached(part).await.expect("spans go in");
            generators[index].sigkill().expect("it ran");
            generators[index].spawn().expect("it starts");
        }
        load.finished().await.expect("everything is acknowledged");

        prometheus.counted_once(noted.span_count()).await.expect("each span counts once");
    })
    .await;
}
