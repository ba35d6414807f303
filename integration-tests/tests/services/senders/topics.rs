//! Topics that the collector's Kafka exporter fills, in each encoding and with each way to partition. The reference is
//! what the collector's Kafka receiver makes of the same records.

use std::time::Duration;

use anyhow::ensure;
use serde_json::json;
use vivace_integration_tests::{
    KafkaBroker, Vivace, VivaceOptions, bounded, eventually, read_ledger, stored_spans,
};
use vivace_sample::Options;

use super::collector::{Collector, Pipelines, sample, version};
use super::differences::Family;
use super::outcome::Outcome;
use super::page;

const TEST_LIMIT: Duration = Duration::from_secs(400);
const COUNTED_LIMIT: Duration = Duration::from_secs(60);

/// Not the number of Vivace's own topic.
const PARTITIONS: i32 = 3;

const ENCODINGS: [(&str, Family); 6] = [
    ("otlp_proto", Family::Otlp),
    ("otlp_json", Family::Otlp),
    ("jaeger_proto", Family::Jaeger),
    ("jaeger_json", Family::Jaeger),
    ("zipkin_proto", Family::ZipkinV2),
    ("zipkin_json", Family::ZipkinV2),
];

struct Topic {
    name: String,
    encoding: &'static str,
    family: Family,
    by_id: bool,
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary, the collector and Kafka"]
async fn spans_of_the_kafka_exporter_are_found_and_counted_once() {
    bounded(TEST_LIMIT, async {
        let topics = ENCODINGS.into_iter().flat_map(|(encoding, family)| {
            [false, true].map(|by_id| Topic { name: format!("{encoding}-{by_id}"), encoding, family, by_id })
        });
        let topics: Vec<_> = topics.collect();
        let kafka = KafkaBroker::start().await.expect("the broker starts");
        let collector = collector(&kafka, &topics).await.expect("the collector starts");
        let named: Vec<_> = topics.iter().map(|topic| format!("{}={}", topic.name, topic.encoding)).collect();
        let options = VivaceOptions::embedded()
            .set("VIVACE_KAFKA_BROKERS", kafka.brokers())
            .set("VIVACE_DISTRIBUTOR_TOPICS", named.join(","))
            .partitions(2)
            .blocks_every(Duration::from_secs(3));
        let mut vivace = Vivace::prepare(options).expect("free ports");
        let address = vivace.internal();
        vivace.reconfigure(|options| options.set("VIVACE_ADVERTISE_ADDRESS", address));
        vivace.spawn().expect("vivace starts");
        vivace.wait_ready().await.expect("it is ready");

        let sender = format!("collector, Kafka exporter {}", version("exporter/kafkaexporter").unwrap());
        let (api, mut rows, mut sent) = (vivace.client(), Vec::new(), 0);
        for (seed, topic) in (1..).zip(&topics) {
            let spans =
                collector.export(&format!("kafka/{}", topic.name), sample(seed)).await.expect("an export");
            let reference = collector.take(spans).await.expect("the collector reads its records");
            let title = format!("`{}`{}", topic.encoding, if topic.by_id { ", by trace id" } else { "" });
            let outcome = Outcome::of(&api, topic.family, reference).await;
            eprintln!("{}: {outcome:?}", topic.name);
            rows.push((sender.clone(), title, outcome));
            sent += spans;
        }
        eventually(COUNTED_LIMIT, || stored_and_counted_once(&vivace, sent)).await.unwrap();
        page::has_table(rows).unwrap();
    })
    .await;
}

async fn collector(kafka: &KafkaBroker, topics: &[Topic]) -> anyhow::Result<Collector> {
    let (admin, brokers, mut pipelines) = (kafka.admin()?, [kafka.brokers()], Pipelines::default());
    for Topic { name, encoding, by_id, .. } in topics {
        admin.create_topic(name, PARTITIONS, 1, &[]).await?;
        let exporter = json!({
            "brokers": brokers,
            "traces": {"topic": name, "encoding": encoding},
            "partition_traces_by_id": by_id,
            "producer": {"required_acks": -1},
        });
        pipelines.export(&format!("kafka/{name}"), exporter)?;
        let receiver = json!({
            "brokers": brokers,
            "traces": {"topics": [name], "encoding": encoding},
            "group_id": format!("collector-{name}"),
            "initial_offset": "earliest",
        });
        pipelines.receive(&format!("kafka/{name}"), receiver);
    }
    Collector::start(pipelines).await
}

async fn stored_and_counted_once(vivace: &Vivace, sent: usize) -> anyhow::Result<()> {
    // Blocks that a merge has replaced stay for a while.
    let store = vivace.store()?;
    let live: Vec<_> = read_ledger(&store).await?.into_values().flat_map(|chain| chain.live).collect();
    let stored = stored_spans(&store, Some(&live)).await?;
    ensure!(stored.len() == sent, "{} of {sent} spans are in blocks", stored.len());
    ensure!(stored.values().all(|copies| *copies == 1), "a span is stored twice");
    let start = Options::default().start / 1_000_000_000;
    let api = vivace.client();
    let counted = api.count("{ } | count_over_time()", start - 600..start + 600).await?;
    ensure!(counted == sent as u64, "{counted} of {sent} spans are counted");
    Ok(())
}
