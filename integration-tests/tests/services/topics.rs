//! Topics on real brokers: their settings, more partitions, and what processes say when the log fails.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use prost::Message;
use tempfile::TempDir;
use vivace_integration_tests::{
    Acknowledged, Checker, Cluster, Counter, KafkaBroker, Load, LoadOptions, SHOP_SECONDS, SPANS_TOPIC,
    Stage, Vivace, VivaceOptions, all_stored_once, bounded, eventually,
};
use vivace_proto::otlp::trace::Span;
use vivace_testkit::traces_data;

use crate::process_pages::{page, shows};

const TEST_LIMIT: Duration = Duration::from_secs(360);
const LIMIT: Duration = Duration::from_secs(90);
/// It runs until it is stopped.
const LOAD: LoadOptions = LoadOptions { senders: 1, spans: 1_000_000, spans_per_second: 1000, seed: 1 };

fn on(brokers: String, bucket: &TempDir, stage: Stage) -> VivaceOptions {
    let options = VivaceOptions::stage(&format!("{stage:?}"), stage).partitions(2);
    options
        .set("VIVACE_KAFKA_BROKERS", brokers)
        .set("VIVACE_STORAGE_URL", format!("file://{}", bucket.path().display()))
}

/// The status with which a span is answered.
async fn send(vivace: &Vivace) -> u16 {
    let span = Span { trace_id: vec![1; 16], span_id: vec![1; 8], ..Span::default() };
    let spans = traces_data(vec![span]);
    let request = reqwest::Client::new().post(format!("{}/v1/traces", vivace.otlp_http()));
    let request = request.header("content-type", "application/x-protobuf").body(spans.encode_to_vec());
    request.send().await.expect("an answer").status().as_u16()
}

async fn takes_spans(vivace: &Vivace) {
    let sent = || async {
        ensure!(send(vivace).await == 200);
        Ok(())
    };
    eventually(LIMIT, sent).await.expect("spans go in");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary, Kafka and S3"]
async fn counts_stay_exact_while_partitions_are_added() {
    bounded(TEST_LIMIT, async {
        let mut cluster = Cluster::start(2, 1, Duration::from_secs(2)).await.expect("the cluster starts");
        let noted = Arc::new(Acknowledged::default());
        let counter = Counter::start(&cluster.frontend.api(), SHOP_SECONDS, &noted).expect("an address");
        let mut load = Load::start(&cluster.distributor.otlp_grpc(), &noted, LOAD).expect("the load starts");
        load.reached(0.001).await.expect("spans go in");

        // A rollout that begins with a distributor.
        let options =
            cluster.options("new", Stage::Distributor).partitions(3).set("VIVACE_TOPICS_GROW", "true");
        let new = Vivace::start(options).await.expect("it starts");
        let burst = LoadOptions { spans: 1000, seed: 100, ..LOAD };
        Load::start(&new.otlp_grpc(), &noted, burst)
            .expect("an address")
            .finished()
            .await
            .expect("spans go in");
        drop(new);

        cluster
            .kafka
            .admin()
            .expect("a client")
            .add_partitions(SPANS_TOPIC, 5)
            .await
            .expect("Kafka adds them");
        let store = cluster.store().expect("a store");
        let all_written = || async {
            let chains = vivace_integration_tests::read_ledger(&store).await?;
            ensure!(chains.values().filter(|chain| chain.rows > 0).count() == 5, "{chains:?}");
            Ok(())
        };
        eventually(LIMIT, all_written).await.expect("the running processes use them");
        load.stop().await.expect("everything is acknowledged");
        let mut checker = Checker::new(cluster.frontend.client(), Arc::clone(&noted));
        checker.check("grown", 200).await.expect("whole");

        // A rollback: its setting is still 2.
        cluster.frontend.sigkill().expect("it ran");
        cluster.frontend.spawn().expect("it starts");
        cluster.frontend.wait_ready().await.expect("it is ready");
        all_stored_once(&store, &noted, 5).await.expect("stored once");
        counter.finish().await.expect("every count was exact");
        cluster.running().expect("nothing ended by itself");
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary and Kafka"]
async fn a_weak_topic_an_outage_and_a_deleted_topic_are_shown() {
    bounded(TEST_LIMIT, async {
        let bucket = TempDir::new().expect("a folder");
        let mut kafka = KafkaBroker::start().await.expect("the broker starts");
        let admin = kafka.admin().expect("a client");
        admin.create_topic(SPANS_TOPIC, 1, 1, &[("retention.bytes", "1000000")]).await.expect("a topic");
        let mut distributor =
            Vivace::start(on(kafka.brokers(), &bucket, Stage::Distributor)).await.expect("it starts");
        let idle = Vivace::start(on(kafka.brokers(), &bucket, Stage::Querier)).await.expect("it starts");
        shows(&idle, "/metrics", r#"vivace_topic_weak{topic="vivace.spans",setting="segment.ms"} 1"#).await;
        shows(&idle, "/ready?detail", "retention.bytes=1000000 instead of -1").await;
        assert!(
            !page(&idle, "/ready?detail").await.expect("a page").contains("vivace.rejected"),
            "we created it"
        );
        shows(&distributor, "/metrics", "vivace_topic_lag_records{").await;
        takes_spans(&distributor).await;

        kafka.kill().expect("it ran");
        assert_eq!(send(&distributor).await, 503);
        shows(&idle, "/metrics", "vivace_log_up 0").await;
        shows(&distributor, "/ready", "intake: ").await;
        kafka.restart().await.expect("the broker is back");
        shows(&idle, "/metrics", "vivace_log_up 1").await;
        distributor.wait_ready().await.expect("it recovers");
        takes_spans(&distributor).await;

        kafka.admin().expect("a client").delete_topic(SPANS_TOPIC).await.expect("it was there");
        shows(&distributor, "/ready?detail", "does not exist any more").await;
        shows(&idle, "/metrics", "vivace_log_up 0").await;
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary"]
async fn a_process_without_its_data_folder_refuses_spans() {
    bounded(TEST_LIMIT, async {
        let vivace = Vivace::start(VivaceOptions::embedded()).await.expect("it starts");
        assert_eq!(send(&vivace).await, 200);
        let log = vivace.storage_folder().with_file_name("log");
        std::fs::rename(&log, log.with_file_name("moved")).expect("it was there");
        assert_eq!(send(&vivace).await, 503);
        shows(&vivace, "/ready", "was deleted or replaced").await;
    })
    .await;
}

mod nightly {
    use vivace_integration_tests::{KafkaCluster, Prometheus};

    use super::*;

    /// Adds up the samples itself: `increase()` extrapolates a series that ends while it rises.
    async fn counted(prometheus: &Prometheus, spans: usize) -> Result<()> {
        let url =
            format!("http://{}/api/v1/query?query=traces_spanmetrics_calls_total[1h]", prometheus.host());
        let answer: serde_json::Value = reqwest::get(url).await?.json().await?;
        let mut sum = 0;
        for series in answer["data"]["result"].as_array().into_iter().flatten() {
            let mut last = 0;
            for sample in series["values"].as_array().into_iter().flatten() {
                let value: usize = sample[1].as_str().unwrap_or_default().parse()?;
                sum += value.checked_sub(last).unwrap_or(value);
                last = value;
            }
        }
        ensure!(sum == spans, "{sum} of {spans} spans");
        Ok(())
    }

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "needs the binary and Kafka"]
    async fn no_span_is_acknowledged_with_one_copy_of_three() {
        bounded(TEST_LIMIT, async {
            let bucket = TempDir::new().expect("a folder");
            let mut kafka = KafkaCluster::start().await.expect("the brokers start");
            let options = on(kafka.brokers(), &bucket, Stage::Distributor);
            let mut vivace = Vivace::start(options).await.expect("it starts");
            let admin = kafka.admin().expect("a client");
            for (name, value) in [
                ("min.insync.replicas", "2"),
                ("unclean.leader.election.enable", "false"),
                ("segment.ms", "10800000"),
            ] {
                assert_eq!(admin.setting(SPANS_TOPIC, name).await.expect("a setting"), value);
            }
            kafka.broker(0).kill().expect("it ran");
            takes_spans(&vivace).await;
            kafka.broker(1).kill().expect("it ran");
            shows(&vivace, "/metrics", "vivace_log_up 0").await;
            shows(&vivace, "/ready", "too few replicas in sync").await;
            assert_eq!(send(&vivace).await, 503);
            kafka.broker(1).restart().await.expect("it is back");
            vivace.wait_ready().await.expect("it recovers");
            takes_spans(&vivace).await;
            shows(&vivace, "/metrics", "vivace_log_up 1").await;
        })
        .await;
    }

    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "needs the binary, Kafka and Prometheus"]
    async fn metrics_follow_more_partitions_and_a_recreated_topic() {
        bounded(TEST_LIMIT, async {
            let bucket = TempDir::new().expect("a folder");
            let (kafka, prometheus) =
                futures::try_join!(KafkaBroker::start(), Prometheus::start()).expect("services");
            let distributor =
                Vivace::start(on(kafka.brokers(), &bucket, Stage::Distributor)).await.expect("it starts");
            let options = on(kafka.brokers(), &bucket, Stage::MetricsGenerator);
            let options = options.set("VIVACE_METRICS_GENERATOR_REMOTE_WRITE_URL", prometheus.write_url());
            let _generator = Vivace::start(options).await.expect("it starts");
            let (admin, noted) = (kafka.admin().expect("a client"), Arc::new(Acknowledged::default()));
            let count = async |load| {
                let load = Load::start(&distributor.otlp_grpc(), &noted, load).expect("an address");
                load.finished().await.expect("spans go in");
                eventually(LIMIT, || counted(&prometheus, noted.span_count()))
                    .await
                    .expect("each span counts once");
            };
            count(LoadOptions { spans: 1000, ..LOAD }).await;
            admin.add_partitions(SPANS_TOPIC, 3).await.expect("Kafka adds them");
            count(LoadOptions { spans: 12_000, seed: 2, ..LOAD }).await;
            // The new topic is longer than the old one, and then shorter.
            for (spans, seed) in [(30_000, 3), (1000, 4)] {
                admin.delete_topic(SPANS_TOPIC).await.expect("it was there");
                shows(&distributor, "/metrics", "vivace_log_up 0").await;
                assert!(distributor.operate(&["topics", "ensure"]).await.expect("it runs").status.success());
                count(LoadOptions { spans, seed, spans_per_second: 30_000, ..LOAD }).await;
            }
        })
        .await;
    }
}
