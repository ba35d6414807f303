//! With default settings, topics have as many replicas as the cluster allows, up to three.

use std::time::Duration;

use anyhow::{Result, ensure};
use vivace_integration_tests::{KafkaBroker, KafkaCluster, Vivace, VivaceOptions, bounded};
use vivace_log::{KafkaConfig, KafkaLog, Log, TopicsConfig};
use vivace_model::causes;

use super::{TEST_LIMIT, counts, send, shows};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary and Kafka"]
async fn new_topics_get_three_replicas_and_an_older_one_with_fewer_is_a_problem() -> Result<()> {
    bounded(TEST_LIMIT, async {
        let kafka = KafkaCluster::start().await?;
        let admin = kafka.admin()?;
        let bucket = tempfile::tempdir()?;
        let [new @ .., old] = TopicsConfig::default().specs().map(|spec| spec.name);
        admin.create_topic(&old, 1, 1, &[]).await?;

        let options = VivaceOptions::embedded()
            .set("VIVACE_KAFKA_BROKERS", kafka.brokers())
            .set("VIVACE_STORAGE_URL", format!("file://{}", bucket.path().display()));
        let vivace = Vivace::start(options).await?;
        send(&vivace, 3).await?;
        counts(&vivace, 3).await?;

        for topic in new {
            assert_eq!(admin.setting(&topic, "min.insync.replicas").await?, "2", "{topic}");
            assert_eq!(admin.setting(&topic, "unclean.leader.election.enable").await?, "false", "{topic}");
        }
        shows(&vivace, "/api/status/overview", &format!("\"{old} has replicas=1 instead of 3")).await?;
        shows(&vivace, "/api/status/overview", "kafka-reassign-partitions.sh").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Kafka"]
async fn one_broker_gets_one_replica_unless_others_are_expected() -> Result<()> {
    bounded(TEST_LIMIT, async {
        let kafka = KafkaBroker::start().await?;
        let [first, second, ..] = TopicsConfig::default().specs();
        let connect = |brokers, start_timeout| {
            KafkaLog::connect(KafkaConfig { brokers, start_timeout, ..KafkaConfig::default() })
        };

        let alone = connect(kafka.brokers(), Duration::from_hours(1))?;
        alone.ensure_topic(&first).await?;
        assert_eq!(alone.weaknesses(&first).await?, []);

        let two_addresses =
            format!("{},{}", kafka.brokers(), kafka.brokers().replace("127.0.0.1", "localhost"));
        let waiting = connect(two_addresses.clone(), Duration::from_hours(1))?.ensure_topic(&second).await;
        ensure!(waiting.is_err_and(|error| causes(&error).contains("fewer than 2 brokers have started")));

        Ok(connect(two_addresses, Duration::ZERO)?.ensure_topic(&second).await?)
    })
    .await
}
