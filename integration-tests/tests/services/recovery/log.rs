//! Three brokers: a leader that dies, an unclean election, and transactions.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use prost::Message;
use rdkafka::ClientConfig;
use rdkafka::producer::{FutureProducer, FutureRecord, Producer};
use vivace_integration_tests::{
    KafkaCluster, S3Server, SPANS_TOPIC, Vivace, VivaceOptions, bounded, eventually,
};
use vivace_log::{KafkaConfig, KafkaLog, Log, LogError, Reader, Record};
use vivace_model::{Offset, Partition};

use super::{STEP_LIMIT, TEST_LIMIT, counts, counts_with, operate, request, send, shows};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary, Kafka and S3"]
async fn each_span_is_counted_once_through_elections_and_transactions() -> Result<()> {
    let test = async {
        let (mut kafka, s3) = futures::try_join!(KafkaCluster::start(), S3Server::start())?;
        let weak = [
            ("unclean.leader.election.enable", "true"),
            ("min.insync.replicas", "1"),
            ("message.timestamp.type", "LogAppendTime"),
        ];
        kafka.admin()?.create_topic(SPANS_TOPIC, 1, 3, &weak).await?;
        let options = VivaceOptions::embedded()
            .set("VIVACE_KAFKA_BROKERS", kafka.brokers())
            .set("VIVACE_STORAGE_URL", s3.url("vivace"))
            .set_all(&s3.environment())
            .partitions(1)
            .blocks_every(Duration::from_secs(3));
        let mut vivace = Vivace::start(options).await?;
        // A panic shows the logs of the processes.
        transactions(&kafka, &vivace).await.expect("transactions");
        clean_election(&mut kafka, &vivace).await.expect("a clean election");
        unclean_election(&mut kafka, &mut vivace).await.expect("an unclean election");
        Ok(())
    };
    bounded(TEST_LIMIT, Box::pin(test)).await
}

/// Offsets 0 to 12: five spans and a marker, five that are aborted and a marker. Then the producer is quiet.
async fn transactions(kafka: &KafkaCluster, vivace: &Vivace) -> Result<()> {
    let producer: FutureProducer = client(kafka).set("transactional.id", "other").create()?;
    producer.init_transactions(STEP_LIMIT)?;
    producer.begin_transaction()?;
    produce(&producer, 5).await?;
    producer.commit_transaction(STEP_LIMIT)?;
    // Without waiting for the brokers to report the end, which takes as long as a query may.
    let patient = KafkaConfig { fetch_wait_max: Duration::from_secs(30), ..config(kafka) };
    let mut reader = KafkaLog::connect(patient)?.read(SPANS_TOPIC, Partition(0), Offset(5)).await?;
    let records = tokio::time::timeout(Duration::from_secs(25), reader.next(1)).await??;
    ensure!(records.is_empty() && reader.position() == Offset(6), "{reader:?}");
    counts(vivace, 5).await?;
    producer.begin_transaction()?;
    produce(&producer, 5).await?;
    counts(vivace, 5).await?;
    producer.abort_transaction(STEP_LIMIT)?;
    let log = KafkaLog::connect(config(kafka))?;
    eventually(STEP_LIMIT, async || {
        let committed =
            log.committed(SPANS_TOPIC, &vivace_ingester::Config::default().group, Partition(0)).await?;
        ensure!(committed == Some(Offset(12)), "a lag stays: {committed:?}");
        Ok(())
    })
    .await?;
    operate(vivace, "replay --partition all --since 1h").await?;
    counts(vivace, 5).await
}

/// The leader dies while a follower is behind.
async fn clean_election(kafka: &mut KafkaCluster, vivace: &Vivace) -> Result<()> {
    let leader = leader_with(kafka, 3).await?;
    let behind = (leader + 1) % 3;
    kafka.broker(behind).process()?.sigstop()?;
    leader_with(kafka, 2).await?;
    send(vivace, 10).await?;
    kafka.broker(leader).kill()?;
    kafka.broker(behind).process()?.sigcont()?;
    kafka.broker(leader).restart().await?;
    leader_with(kafka, 3).await?;
    send(vivace, 10).await?;
    counts(vivace, 25).await?;
    shows(vivace, "/metrics", "vivace_ingester_truncations_total 0").await
}

/// The leader dies with ten records that no follower has, and the log grows past its old end before Vivace looks again.
async fn unclean_election(kafka: &mut KafkaCluster, vivace: &mut Vivace) -> Result<()> {
    let leader = leader_with(kafka, 3).await?;
    let followers = [(leader + 1) % 3, (leader + 2) % 3];
    followers.iter().try_for_each(|follower| kafka.broker(*follower).kill())?;
    leader_with(kafka, 1).await?;
    send(vivace, 10).await?;
    // What is only in memory would be dropped with the partition, when the session of the stopped process ends.
    stores(vivace, 35).await?;

    let log = KafkaLog::connect(config(kafka))?;
    let end = log.watermarks(SPANS_TOPIC, Partition(0)).await?.end;
    let mut reader = log.read(SPANS_TOPIC, Partition(0), Offset(0)).await?;
    while reader.position() < end {
        read_patiently(&mut *reader).await?;
    }

    vivace.process()?.sigstop()?;
    kafka.broker(leader).kill()?;
    for follower in followers {
        kafka.broker(follower).restart().await?;
    }
    produce(&client(kafka).create()?, 30).await?;
    vivace.process()?.sigcont()?;

    let read = read_patiently(&mut *reader).await;
    ensure!(matches!(read, Err(LogError::Truncated { .. })), "it read on: {read:?}");
    let mut api = vivace.client();
    api.accepts_losses = true;
    counts_with(&api, 65).await?;
    shows(vivace, "/metrics", "vivace_ingester_truncations_total 1").await?;
    shows(vivace, "/api/metrics/services", vivace_api::messages::LOST_SPANS).await?;

    // Queries may have counted the new spans in the log, and an ingester that stops stores only what it has read.
    stores(vivace, 65).await?;
    vivace.sigterm().await?;
    let report = operate(vivace, "audit --deep").await?;
    ensure!(report.contains("the topic lost its end") && report.contains("65 spans"), "{report}");
    Ok(())
}

/// Waits until blocks have this many spans.
pub(super) async fn stores(vivace: &Vivace, spans: u64) -> Result<()> {
    eventually(STEP_LIMIT, || async {
        let report = operate(vivace, "audit --log false").await?;
        ensure!(report.contains(&format!("{spans} spans")), "{report}");
        Ok(())
    })
    .await
}

/// The next records, or the first error that is not about brokers that are down.
async fn read_patiently(reader: &mut dyn Reader) -> Result<Vec<Record>, LogError> {
    loop {
        match reader.next(1 << 20).await {
            Err(LogError::Unavailable { .. } | LogError::CutOff { .. }) => {}
            read => return read,
        }
    }
}

/// The leader, once this many replicas are in sync.
async fn leader_with(kafka: &KafkaCluster, in_sync: usize) -> Result<usize> {
    eventually(STEP_LIMIT, async || {
        let replicas = kafka.admin()?.replicas(SPANS_TOPIC, 0).await?;
        replicas.leader.filter(|_| replicas.in_sync.len() == in_sync).with_context(|| format!("{replicas:?}"))
    })
    .await
}

fn config(kafka: &KafkaCluster) -> KafkaConfig {
    KafkaConfig { brokers: kafka.brokers(), ..KafkaConfig::default() }
}

fn client(kafka: &KafkaCluster) -> ClientConfig {
    ClientConfig::new().set("bootstrap.servers", kafka.brokers()).set("enable.idempotence", "true").clone()
}

async fn produce(producer: &FutureProducer, spans: u64) -> Result<()> {
    for _ in 0..spans {
        let value = request().encode_to_vec();
        let record = FutureRecord::<(), _>::to(SPANS_TOPIC).payload(&value);
        producer.send(record, STEP_LIMIT).await.map_err(|(error, _)| error)?;
    }
    Ok(())
}
