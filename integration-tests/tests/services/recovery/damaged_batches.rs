//! Bits flip on the disk of a real broker. Only the records of the damaged batch are lost, and each loss is known.

use std::fs;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, stream};
use rdkafka::ClientConfig;
use rdkafka::producer::{FutureProducer, FutureRecord, Producer};
use vivace_integration_tests::{KafkaBroker, SPANS_TOPIC, Stage, Vivace, VivaceOptions, bounded, eventually};
use vivace_log::{Compression, KafkaConfig, KafkaLog, Log, NewRecord, Record, Retention, TopicSpec};
use vivace_model::{Offset, Partition};

use super::{STEP_LIMIT, TEST_LIMIT, send, shows};

/// Positions in the header of a batch. The checksum covers all from the attributes on.
const BASE_OFFSET: usize = 0;
const LENGTH: usize = 8;
const LEADER_EPOCH: usize = 12;
const VERSION: usize = 16;
const CHECKSUM: usize = 17;
const ATTRIBUTES: usize = 21;
const LAST_OFFSET_DELTA: usize = 23;
const RECORDS: usize = 61;

const BATCHES: u64 = 6;

type Damage = fn(&mut [u8]);

/// Damage that loses exactly its batch, however many records that has.
const OF_ANY_BATCH: [(&str, Damage); 7] = [
    ("body", |batch| batch[batch.len() - 2] ^= 1),
    ("checksum", |batch| batch[CHECKSUM] ^= 1),
    ("codec", |batch| batch[ATTRIBUTES + 1] ^= 1),
    ("shorter-delta", |batch| batch[LAST_OFFSET_DELTA] ^= 0x80),
    ("version", |batch| batch[VERSION] ^= 1),
    ("lower-offset", |batch| batch[BASE_OFFSET] ^= 0x80),
    ("zstd-frame", |batch| {
        batch[RECORDS] ^= 1;
        let checksum = crc32c::crc32c(&batch[ATTRIBUTES..]);
        batch[CHECKSUM..ATTRIBUTES].copy_from_slice(&checksum.to_be_bytes());
    }),
];

/// Damage after which the broker finds only the last record of the next batch. So batches have one record here.
const OF_SINGLE_RECORDS: [(&str, Damage); 6] = [
    ("higher-offset", |batch| batch[BASE_OFFSET + 2] ^= 1),
    ("next-offset", |batch| batch[BASE_OFFSET + 7] += 1),
    ("longer", |batch| batch[LENGTH + 1] ^= 1),
    ("shorter", |batch| batch[LENGTH + 3] -= 1),
    ("old-version", |batch| batch[VERSION] ^= 2),
    ("zeroed-header", |batch| batch[..RECORDS].fill(0)),
];

fn number_at(bytes: &[u8], position: usize) -> u32 {
    u32::from_be_bytes(*bytes[position..].first_chunk().expect("it is in a header"))
}

/// Damages the batch that has an offset, while the broker runs. Returns the offsets of that batch.
fn damage_batch(kafka: &KafkaBroker, topic: &str, offset: u64, damage: Damage) -> Result<Range<u64>> {
    let path = kafka.segments(topic)?.pop().context("the topic has no segment")?;
    let mut segment = fs::read(&path)?;

    let mut position = 0;
    loop {
        let length = LEADER_EPOCH + number_at(&segment, position + LENGTH) as usize;
        let batch = &mut segment[position..position + length];
        let first = u64::from(number_at(batch, BASE_OFFSET + 4));
        let offsets = first..first + u64::from(number_at(batch, LAST_OFFSET_DELTA)) + 1;

        if offsets.contains(&offset) {
            damage(batch);
            fs::File::options().write(true).open(path)?.write_all_at(batch, position as u64)?;
            return Ok(offsets);
        }
        position += length;
    }
}

fn value_at(offset: u64) -> String {
    format!("record {offset} ").repeat(50)
}

async fn create(log: &KafkaLog, topic: &str) -> Result<()> {
    let retention = Retention::Time(Duration::from_hours(1));
    Ok(log
        .ensure_topic(&TopicSpec { name: topic.into(), partitions: 1, replication: None, retention })
        .await?)
}

async fn append(log: &KafkaLog, topic: &str, offsets: Range<u64>) -> Result<()> {
    let records = offsets.map(|offset| NewRecord {
        partition: Partition(0),
        key: None,
        headers: Vec::new(),
        value: value_at(offset).into(),
    });
    log.append(topic, records.collect()).await?;
    Ok(())
}

async fn read(log: &KafkaLog, topic: &str, offsets: Range<u64>) -> Result<Vec<Record>> {
    let mut reader = log.read(topic, Partition(0), Offset(offsets.start)).await?;
    let mut records = Vec::new();
    while reader.position() < Offset(offsets.end) {
        records.extend(reader.next(1 << 20).await?);
    }
    Ok(records)
}

/// The offsets of the placeholders. Every other offset must have its own record.
async fn lost(log: &KafkaLog, topic: &str, offsets: Range<u64>) -> Result<Vec<u64>> {
    let records = read(log, topic, offsets.clone()).await?;
    let found = Vec::from_iter(records.iter().map(|record| record.offset.0));
    ensure!(found == Vec::from_iter(offsets), "offsets {found:?}");

    let (lost, intact): (Vec<_>, Vec<_>) = records.into_iter().partition(Record::is_damaged);
    for Record { offset, value, .. } in intact {
        ensure!(value == value_at(offset.0), "offset {offset} has another record");
    }
    Ok(lost.iter().map(|record| record.offset.0).collect())
}

/// Damages the first batch, one in the middle and the last one, in a topic each.
async fn loses_one_batch(
    kafka: &KafkaBroker,
    log: &KafkaLog,
    name: &str,
    size: u64,
    damage: Damage,
) -> Result<()> {
    let check = async |batch: u64| {
        let topic = format!("{name}.{batch}");
        let end = BATCHES * size;
        create(log, &topic).await?;
        for batch in 0..BATCHES {
            append(log, &topic, batch * size..(batch + 1) * size).await?;
        }

        let damaged = damage_batch(kafka, &topic, batch * size, damage)?;
        // A reader may begin before the batch, at its last record, or after it.
        for start in [0, damaged.end - 1, damaged.end] {
            let found =
                lost(log, &topic, start..end).await.with_context(|| format!("{topic} from {start}"))?;
            ensure!(
                found == Vec::from_iter(start.max(damaged.start)..damaged.end),
                "{topic}, {start}: {found:?}"
            );
        }
        Ok(())
    };
    futures::try_join!(check(0), check(2), check(BATCHES - 1)).map(drop)
}

fn connect(kafka: &KafkaBroker) -> Result<std::sync::Arc<KafkaLog>> {
    let compression = Some(Compression::Zstd);
    Ok(KafkaLog::connect(KafkaConfig { brokers: kafka.brokers(), compression, ..KafkaConfig::default() })?)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Kafka"]
async fn damage_loses_its_batch_and_no_other() -> Result<()> {
    bounded(TEST_LIMIT, async {
        let kafka = KafkaBroker::start().await?;
        let log = connect(&kafka)?;

        let cases =
            OF_ANY_BATCH.map(|case| (case, 7)).into_iter().chain(OF_SINGLE_RECORDS.map(|case| (case, 1)));
        let checks = cases.map(|((name, damage), size)| loses_one_batch(&kafka, &log, name, size, damage));
        let results: Vec<_> = stream::iter(checks).buffer_unordered(8).collect().await;
        let failures: Vec<_> =
            results.into_iter().filter_map(Result::err).map(|error| format!("{error:#}")).collect();
        ensure!(failures.is_empty(), "{failures:#?}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Kafka"]
async fn transactions_and_a_wrong_leader_epoch_are_no_loss() -> Result<()> {
    bounded(TEST_LIMIT, async {
        let kafka = KafkaBroker::start().await?;
        let log = connect(&kafka)?;
        create(&log, "t").await?;

        let mut config = ClientConfig::new();
        let producer: FutureProducer =
            config.set("bootstrap.servers", kafka.brokers()).set("transactional.id", "t").create()?;
        producer.init_transactions(STEP_LIMIT)?;
        // Each record is followed by a marker.
        for commits in [false, true, false, false, true] {
            producer.begin_transaction()?;
            producer
                .send(FutureRecord::<(), _>::to("t").payload("value"), STEP_LIMIT)
                .await
                .map_err(|sent| sent.0)?;
            if commits {
                producer.commit_transaction(STEP_LIMIT)?
            } else {
                producer.abort_transaction(STEP_LIMIT)?
            }
        }
        damage_batch(&kafka, "t", 2, |batch| batch[LEADER_EPOCH + 2] ^= 1)?;

        for start in 0..9 {
            let records = read(&log, "t", start..9).await?;
            let expected = [2, 8].into_iter().filter(|offset| *offset >= start);
            ensure!(records.iter().map(|record| record.offset.0).eq(expected), "from {start}: {records:?}");
            ensure!(!records.iter().any(Record::is_damaged), "from {start}: {records:?}");
        }
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary and Kafka"]
async fn damaged_spans_are_a_loss_in_answers_status_and_audit() -> Result<()> {
    bounded(TEST_LIMIT, async {
        let kafka = KafkaBroker::start().await?;
        let bucket = tempfile::tempdir()?;
        let on_kafka = |options: VivaceOptions| {
            options
                .partitions(1)
                .set("VIVACE_KAFKA_BROKERS", kafka.brokers())
                .set("VIVACE_STORAGE_URL", format!("file://{}", bucket.path().display()))
        };

        let mut vivace = Vivace::start(on_kafka(VivaceOptions::embedded())).await?;
        vivace.sigterm().await?;

        let distributor = Vivace::start(on_kafka(VivaceOptions::stage("first", Stage::Distributor))).await?;
        send(&distributor, 5).await?;
        drop(distributor);
        for offset in [1, 4] {
            damage_batch(&kafka, SPANS_TOPIC, offset, OF_ANY_BATCH[0].1)?;
        }
        damage_batch(&kafka, "vivace.owners", 0, OF_ANY_BATCH[0].1)?;

        for spans in [3.0, 4.0] {
            vivace.spawn()?;
            vivace.wait_ready().await?;
            shows(&vivace, "/api/status/overview", "are lost").await?;
            eventually(STEP_LIMIT, async || {
                let query = "since=1h&q=%7B%7D%7Ccount_over_time()";
                let answer = reqwest::get(format!("{}/api/metrics/query?{query}", vivace.api())).await?;
                ensure!(answer.headers().contains_key("x-vivace-warning"), "{answer:?}");
                let result: serde_json::Value = answer.json().await?;
                ensure!(result["series"][0]["value"].as_f64() == Some(spans), "{result}");
                Ok(())
            })
            .await?;

            send(&vivace, 1).await?;
            vivace.sigterm().await?;
            let report = String::from_utf8(vivace.operate(&["audit", "--deep"]).await?.stdout)?;
            ensure!(
                report.contains("offset 1 was damaged") && report.contains("2 offsets were lost"),
                "{report}"
            );
        }
        Ok(())
    })
    .await
}
