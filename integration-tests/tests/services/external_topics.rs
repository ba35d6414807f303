//! External topics, on a real broker, read by the embedded process.

use std::ops::Range;
use std::time::Duration;

use futures::future::join_all;
use rdkafka::ClientConfig;
use rdkafka::producer::{FutureProducer, FutureRecord};
use serde_json::json;
use vivace_integration_tests::{KafkaBroker, Vivace, VivaceOptions, bounded};

use crate::process_pages::shows;

const TEST_LIMIT: Duration = Duration::from_secs(360);
const LIMIT: Duration = Duration::from_secs(90);
const ACKNOWLEDGED: &str = r#"vivace_distributor_acknowledged_spans_total{tenant="single-tenant"}"#;

/// A record with one span, in the encoding that the topic is named after.
fn value(topic: &str, id: u64) -> String {
    let (trace, span) = (format!("{id:032x}"), format!("{id:016x}"));
    let value = match topic {
        "zipkin" => json!([{"traceId": trace, "id": span, "name": topic}]),
        _ => {
            json!({"resourceSpans": [{"scopeSpans": [{"spans": [{"traceId": trace, "spanId": span, "name": topic}]}]}]})
        }
    };
    value.to_string()
}

async fn fill(kafka: &KafkaBroker, topic: &str, partition: i32, compression: &str, ids: Range<u64>) {
    let mut config = ClientConfig::new();
    config
        .set("bootstrap.servers", kafka.brokers())
        .set("compression.type", compression)
        .set("linger.ms", "100");
    let producer: FutureProducer = config.create().expect("a producer");
    let values: Vec<_> = ids.map(|id| value(topic, id)).collect();
    let send = |value| {
        producer.send(FutureRecord::<(), String>::to(topic).partition(partition).payload(value), LIMIT)
    };
    for sent in join_all(values.iter().map(send)).await {
        sent.expect("Kafka takes it");
    }
}

async fn has_acknowledged(vivace: &Vivace, spans: u64) {
    shows(vivace, "/metrics", &format!("{ACKNOWLEDGED} {spans}\n")).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary and Kafka"]
async fn topics_are_waited_for_followed_as_they_grow_and_read_once() {
    let test = async {
        let mut kafka = KafkaBroker::start().await.expect("Kafka starts");
        let admin = kafka.admin().expect("a client");
        admin.create_topic("otlp", 1, 1, &[]).await.expect("a topic");
        for (index, compression) in (0..).zip(["none", "gzip", "snappy", "lz4", "zstd"]) {
            fill(&kafka, "otlp", 0, compression, index * 100 + 1..index * 100 + 101).await;
        }
        let options = VivaceOptions::embedded()
            .set("VIVACE_DISTRIBUTOR_TOPICS", "otlp=otlp_json,zipkin=zipkin_json")
            .set("VIVACE_DISTRIBUTOR_TOPICS_BROKERS", kafka.brokers());
        let mut vivace = Vivace::start(options).await.expect("it starts");
        has_acknowledged(&vivace, 500).await;
        shows(&vivace, "/ready?detail", "does not exist").await;

        admin.create_topic("zipkin", 1, 1, &[]).await.expect("nobody has created it");
        fill(&kafka, "zipkin", 0, "lz4", 501..20_501).await;
        has_acknowledged(&vivace, 20_500).await;
        shows(&vivace, &format!("/api/traces/{:x}", 20_500), "zipkin").await;

        // One after the other: the member for one of them is not the leader of the group.
        for (topic, id) in [("zipkin", 20_501), ("otlp", 20_502)] {
            admin.add_partitions(topic, 2).await.expect("Kafka adds one");
            fill(&kafka, topic, 1, "none", id..id + 1).await;
            has_acknowledged(&vivace, id).await;
        }

        vivace.sigterm().await.expect("it stops");
        fill(&kafka, "otlp", 0, "none", 30_000..30_001).await;
        vivace.spawn().expect("it starts");
        vivace.wait_ready().await.expect("it is ready");
        for (topic, partition) in [("otlp", 0), ("otlp", 1), ("zipkin", 0), ("zipkin", 1)] {
            let lag = format!("topic_lag_records{{topic=\"{topic}\",partition=\"{partition}\"}} 0");
            shows(&vivace, "/metrics", &lag).await;
        }
        has_acknowledged(&vivace, 1).await;

        kafka.stop().await.expect("Kafka stops");
        shows(&vivace, "/metrics", "vivace_distributor_topic_up{topic=\"otlp\"} 0").await;
        vivace.wait_ready().await.expect("it stays ready");
        kafka.restart().await.expect("Kafka is back");
        fill(&kafka, "zipkin", 1, "none", 30_001..30_002).await;
        shows(&vivace, &format!("/api/traces/{:x}", 30_001), "zipkin").await;
    };
    bounded(TEST_LIMIT, Box::pin(test)).await;
}
