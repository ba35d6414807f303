//! Opens the bucket and the log of the settings, and refuses those on which a command would mislead.

use anyhow::{Context, Result, bail, ensure};
use vivace_log::SharedLog;
use vivace_model::Partition;
use vivace_operate::Bucket;
use vivace_operate::backup::Unfinished;
use vivace_operate::installation::Conflict;

use crate::settings::CommandSettings;

/// The bucket of the settings.
pub(crate) fn bucket(settings: &CommandSettings) -> Result<Bucket> {
    let locations = &settings.locations;
    locations.refuse_old_settings()?;
    Ok(locations.bucket(vivace_storage::open_existing(&locations.storage_url, &locations.data_dir)?))
}

/// As [`bucket`], for a command whose success would mislead if the traces are somewhere else.
pub(crate) async fn bucket_in_use(settings: &CommandSettings) -> Result<Bucket> {
    let site = settings.locations.site(bucket(settings)?.store)?;
    Unfinished::refuse(&*site.bucket.store).await?;
    match site.conflict().await? {
        Some(Conflict::EmptyBucket(problem)) => bail!(problem),
        Some(Conflict::OtherData(_)) | None => Ok(site.bucket),
    }
}

/// Refuses a mistyped partition, in which a command would find nothing to do.
pub(crate) async fn require_partition(
    bucket: &Bucket,
    partition: Partition,
    settings: &CommandSettings,
) -> Result<()> {
    let stored = bucket.partitions().await?.last().map_or(0, |last| last.0.saturating_add(1));
    let count = stored.max(settings.locations.log.topics.partitions);

    ensure!(partition.0 < count, "there is no partition {partition}: the last one is {}", count - 1);
    Ok(())
}

/// The log of the settings. Only one process can open the embedded log, so Vivace must be stopped.
pub(crate) fn log(settings: &CommandSettings) -> Result<SharedLog> {
    let dir = settings.locations.data_dir.join("log");
    let config = &settings.locations.log;
    if !config.is_kafka() && !dir.exists() {
        bail!("there is no embedded log in {}, and VIVACE_KAFKA_BROKERS is not set", dir.display());
    }
    let opened = config.open(&dir, &vivace_log::Metrics::default(), settings.server.kafka_tokens()?);
    // The errors of the embedded log name its folder.
    if config.is_kafka() { opened.context("failed to reach Kafka") } else { Ok(opened?) }
}
