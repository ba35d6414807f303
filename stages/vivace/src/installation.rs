//! The installation that the settings of a process or command name.
//! Owns: finding its data folder, and when a start checks it. Does not own: the checks (`vivace_operate`).
//! Guarantee: no ingester or compactor runs before the checks have passed.

use std::path::{Path, absolute};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use object_store::ObjectStore;
use object_store::memory::InMemory;
use tokio::time::sleep;
use tracing::{debug, info};
use vivace_log::local::FileReader;
use vivace_log::{Log, LogError};
use vivace_model::{Backoff, Offset, Partition, Random, SystemClock, causes};
use vivace_operate::Bucket;
use vivace_operate::backup::{BackupError, Unfinished, has_ledger};
use vivace_operate::installation::{DataFolder, InstallationId, Moved, Site, join_embedded_log};

use crate::moved::folder_of;
use crate::settings::Settings;

/// Pauses between the checks of a start whose bucket does not answer.
const PAUSES: (Duration, Duration) = (Duration::from_millis(200), Duration::from_secs(2));

/// The data folder of the settings, with this client of their store.
pub(crate) fn site(settings: &Settings, store: Arc<dyn ObjectStore>) -> Result<Site> {
    let data_dir = &settings.process.data_dir;
    // A stage on Kafka has no data folder, and gets none.
    let files = match data_dir.is_dir() {
        true => vivace_storage::open(&format!("file://{}", absolute(data_dir)?.display()), Path::new(""))?,
        false => Arc::new(InMemory::new()),
    };

    let url = &settings.process.storage_url;
    let own_store = vivace_storage::base("", data_dir).ok();
    let is_own_store = own_store.is_some() && own_store == vivace_storage::base(url, data_dir).ok();
    Ok(Site {
        folder: DataFolder { files, name: data_dir.display().to_string() },
        bucket: bucket_of(store, settings),
        store_url: if is_own_store { String::new() } else { url.clone() },
        is_on_kafka: settings.log().is_kafka(),
        log_has_records: has_records(&folder_of(Moved::Log, settings), &settings.topics.spans),
    })
}

pub(crate) fn bucket_of(store: Arc<dyn ObjectStore>, settings: &Settings) -> Bucket {
    let random = Arc::new(Random::from_system());
    Bucket { store, topic: settings.topics.spans.clone(), clock: Arc::new(SystemClock), random }
}

/// Whether an embedded log has ever had a record. One that cannot be read may have.
pub(crate) fn has_records(dir: &Path, topic: &str) -> bool {
    let has_record = |partition| {
        let mut reader = FileReader::open(dir, topic, Partition(partition), Offset::ZERO)?;
        Ok::<_, LogError>(!reader.read(1)?.is_empty() || reader.skipped_to() > Offset::ZERO)
    };
    match FileReader::partitions(dir, topic) {
        Ok(partitions) => (0..partitions).any(|partition| has_record(partition).unwrap_or(true)),
        Err(LogError::TopicMissing(_)) => false,
        Err(_) => dir.is_dir(),
    }
}

/// Refuses a bucket that is incomplete, or does not belong to the data folder.
pub(crate) async fn refuse_conflict(site: &Site) -> Result<(), BackupError> {
    Unfinished::refuse(&*site.bucket.store).await?;
    site.refuse_conflict().await
}

/// Gives a log that is yet to be created as many partitions as the ledger has, or queries would miss blocks.
pub(crate) async fn fit_partitions(settings: &mut Settings, bucket: &Bucket) -> Result<(), BackupError> {
    let needed = bucket.partitions().await?.last().map_or(0, |last| last.0 + 1);
    if needed > settings.topics.partitions {
        info!("the ledger has {needed} partitions, more than VIVACE_TOPICS_PARTITIONS; all are used");
        settings.topics.partitions = needed;
        settings.topics.grow |= !settings.log().is_kafka();
    }
    Ok(())
}

/// Refuses a new topic on Kafka while the spans of the embedded log have not moved there. This needs no bucket.
pub(crate) async fn refuse_unmoved_log(site: &Site, kafka: &dyn Log) -> Result<()> {
    let Some(conflict) = site.unmoved_log().await?.filter(|_| site.is_on_kafka) else { return Ok(()) };
    // With earlier versions, an installation could switch to Kafka by a replay, and leave its log behind.
    if has_had_records(kafka, &site.bucket.topic).await? {
        return Ok(());
    }
    Err(BackupError::from(conflict).into())
}

pub(crate) async fn has_had_records(log: &dyn Log, topic: &str) -> Result<bool, LogError> {
    for partition in (0..log.describe(topic).await?.partitions).map(Partition) {
        if log.watermarks(topic, partition).await?.end > Offset::ZERO {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Checks the site once more, now that the log is locked, and gives it its identity.
pub(crate) async fn settle(site: &Site, log: &dyn Log, group: &str) -> Result<(), BackupError> {
    refuse_conflict(site).await?;
    if !site.is_on_kafka {
        return Box::pin(join_embedded_log(site, log, group)).await;
    }

    let identify = async {
        let id = InstallationId::ensure(&site.bucket, None).await?;
        if site.store_url.is_empty() {
            let record = site.record(id, has_ledger(&*site.bucket.store).await?).await?;
            site.folder.remember(&record).await?;
        }
        Ok::<_, BackupError>(())
    };
    if let Err(error) = identify.await {
        debug!(
            error = causes(&error),
            "the installation gets its identity at another start, or from a backup"
        );
    }
    Ok(())
}

/// As [`settle`], and waits for a bucket that does not answer. The store's health is reported elsewhere.
pub(crate) async fn settle_patiently(site: &Site, log: &dyn Log, group: &str) -> Result<()> {
    let mut pauses = Backoff::new(PAUSES.0, PAUSES.1);
    loop {
        match settle(site, log, group).await {
            Err(error) if !error.is_refusal() => {
                debug!(error = causes(&error), "the bucket is not checked yet")
            }
            settled => return Ok(settled?),
        }
        sleep(pauses.next_with_jitter(&site.bucket.random)).await;
    }
}
