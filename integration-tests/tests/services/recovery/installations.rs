//! Settings that mix two installations, and a move to a new cluster.

use std::time::Duration;

use anyhow::{Result, ensure};
use tempfile::TempDir;
use vivace_integration_tests::{KafkaBroker, Vivace, VivaceOptions, bounded};

use super::{TEST_LIMIT, counts, operate, send};

const STAGES: [&str; 4] = ["ingester", "compactor", "querier", "all"];
const COMMANDS: [&str; 5] = [
    "audit",
    "backup copy",
    "retention --confirm",
    "replay --new-topic --force --partition all",
    "redact --trace-id 0123456789abcdef0123456789abcdef --yes",
];

fn options(kafka: &KafkaBroker, bucket: &TempDir) -> VivaceOptions {
    VivaceOptions::embedded()
        .set("VIVACE_KAFKA_BROKERS", kafka.brokers())
        .set("VIVACE_STORAGE_URL", format!("file://{}", bucket.path().display()))
        .partitions(1)
        .blocks_every(Duration::from_millis(200))
}

async fn refuses(options: VivaceOptions, commands: &[&str], reason: &str) -> Result<()> {
    let vivace = Vivace::prepare(options)?;
    for command in commands {
        let output = vivace.operate(&command.split(' ').collect::<Vec<_>>()).await?;
        let said = String::from_utf8_lossy(&output.stderr);
        ensure!(!output.status.success() && said.contains(reason), "vivace {command}: {output:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the binary and Kafka"]
async fn installations_stay_apart_until_an_operator_adopts_topics() -> Result<()> {
    let test = async {
        let (kafka, other_kafka) = futures::try_join!(KafkaBroker::start(), KafkaBroker::start())?;
        let bucket = TempDir::new()?;
        let other_bucket = TempDir::new()?;
        let mut production = Vivace::start(options(&kafka, &bucket)).await?;
        send(&production, 5).await?;
        super::log::stores(&production, 5).await?;

        refuses(options(&other_kafka, &bucket), &STAGES, "another installation").await?;
        refuses(options(&other_kafka, &bucket), &COMMANDS, "another installation").await?;
        refuses(options(&other_kafka, &bucket), &["topics adopt --yes"], "is in use").await?;
        refuses(options(&kafka, &other_bucket), &STAGES, "another bucket").await?;
        refuses(
            options(&kafka, &other_bucket).set("VIVACE_TOPICS_SPANS", "other"),
            &STAGES,
            "another bucket",
        )
        .await?;
        let renamed = options(&kafka, &bucket).set("VIVACE_TOPICS_SPANS", "other");
        refuses(renamed, &["all", "audit", "backup copy", "blocks"], "cannot be renamed").await?;

        let staging =
            Vivace::start(options(&kafka, &other_bucket).set("VIVACE_TOPICS_PREFIX", "staging")).await?;
        send(&staging, 2).await?;
        counts(&staging, 2).await?;
        counts(&production, 5).await?;

        production.sigterm().await?;
        production.reconfigure(|_| options(&other_kafka, &bucket));
        operate(&production, "topics adopt --yes").await?;
        operate(&production, "replay --new-topic --partition all").await?;
        production.spawn()?;
        production.wait_ready().await?;
        send(&production, 3).await?;
        counts(&production, 8).await?;
        // Until these spans are stored, the ledger shows only that the old topic went to another bucket.
        super::log::stores(&production, 8).await?;
        refuses(options(&kafka, &bucket), &["compactor"], "another installation").await
    };
    bounded(TEST_LIMIT, Box::pin(test)).await
}
