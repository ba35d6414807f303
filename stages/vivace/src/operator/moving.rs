//! `vivace move`: takes what a data folder has to the bucket and the Kafka of the settings.
//!
//! ```text
//! copy blocks, or store the log ─► mark the data folder ─► write the ledger ─► remove the bucket's mark
//! ```
//!
//! Guarantee: the data has one place at a time. The folder's mark ends the old settings, and the bucket's keeps the
//! new ones away until all is there. With both marks, an interrupted move goes on; with only the folder's, it is done.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use vivace_log::{LocalLog, LogError, SharedLog};
use vivace_model::{Offset, Partition};
use vivace_operate::Bucket;
use vivace_operate::backup::{Copier, Unfinished, continue_on_topic, copy_blocks, copy_ledger, store_log};

use super::replay::replayer;
use super::transfer::{require_owner, target_log, with_progress};
use super::{bucket, bucket_of, print};
use crate::moved::Moved;
use crate::settings::Settings;

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Delete from the data folder what was moved, now or earlier.
    #[arg(long)]
    delete: bool,
}

pub(crate) async fn run(arguments: &Arguments, settings: &Settings) -> Result<()> {
    let [store, log] = [is_left_behind(Moved::Store, settings)?, is_left_behind(Moved::Log, settings)?];
    if !store && !log {
        return print("The data folder has nothing to move to VIVACE_STORAGE_URL or VIVACE_KAFKA_BROKERS.\n");
    }
    require_owner(settings)?;
    // Its lock keeps a process with the old settings from running meanwhile.
    let embedded = open_embedded(settings)?;
    let to = bucket(settings)?;
    // Kafka is checked first, so that nothing has changed if it cannot be used.
    let logs = match &embedded {
        Some(old) if log && is_due(Moved::Log, settings, &to).await? => {
            Some((Arc::clone(old), unused_kafka(settings, old).await?))
        }
        _ => None,
    };
    if store && is_due(Moved::Store, settings, &to).await? {
        Box::pin(to_bucket(settings, &to)).await?;
    }
    if let Some((old, kafka)) = logs {
        Box::pin(to_kafka(settings, &to, old, kafka)).await?;
    }
    drop(embedded);
    for moved in [store.then_some(Moved::Store), log.then_some(Moved::Log)].into_iter().flatten() {
        let (folder, (_, destination)) = (moved.folder(settings), moved.setting(settings));
        if arguments.delete {
            delete(&folder).with_context(|| format!("failed to delete {}", folder.display()))?;
        }
        let rest = if arguments.delete {
            "The folder is deleted"
        } else {
            "`vivace move --delete` deletes that old folder"
        };
        print(&format!("{destination} has taken over from {}. {rest}.\n", folder.display()))?;
    }
    Ok(())
}

/// Renames the folder first, as a log that is half deleted could not be opened by the next run.
fn delete(folder: &Path) -> std::io::Result<()> {
    let renamed = folder.with_extension("deleted");
    fs::rename(folder, &renamed)?;
    fs::remove_dir_all(renamed)
}

/// Whether the data folder has this part although the settings name another place, and it has not gone to a third.
fn is_left_behind(moved: Moved, settings: &Settings) -> Result<bool> {
    let (folder, (_, place)) = (moved.folder(settings), moved.setting(settings));
    if place.is_empty() || !folder.try_exists()? {
        return Ok(false);
    }
    let store = vivace_storage::base(&settings.process.storage_url, &settings.process.data_dir)?;
    let is_in_use = Path::new(&store).starts_with(folder.canonicalize()?);
    Ok(!is_in_use && moved.destination(settings)?.is_none_or(|destination| destination == place))
}

fn mark_of(moved: Moved) -> Unfinished {
    Unfinished(match moved {
        Moved::Store => "`vivace move` to this bucket".into(),
        Moved::Log => "`vivace move` to Kafka".into(),
    })
}

async fn is_due(moved: Moved, settings: &Settings, to: &Bucket) -> Result<bool> {
    Ok(moved.destination(settings)?.is_none() || Unfinished::find(&*to.store).await? == Some(mark_of(moved)))
}

fn open_embedded(settings: &Settings) -> Result<Option<SharedLog>> {
    let dir = Moved::Log.folder(settings);
    if !dir.exists() {
        return Ok(None);
    }
    Ok(Some(LocalLog::open(dir, settings.log().local, vivace_log::Metrics::default())?))
}

async fn to_bucket(settings: &Settings, to: &Bucket) -> Result<()> {
    let from = bucket_of(vivace_storage::open_existing("", &settings.process.data_dir)?, settings);
    let (unfinished, copier) = (mark_of(Moved::Store), Copier::default());
    Unfinished::refuse(&*from.store).await?;
    unfinished.claim(&*to.store).await?;
    with_progress(&copier, copy_blocks(&from, &*to.store, &copier)).await?;
    Moved::Store.mark(settings)?;
    copy_ledger(&from, &*to.store).await?;
    Ok(unfinished.finish(&*to.store).await?)
}

/// Opens Kafka. A topic that has had records may belong to another installation.
async fn unused_kafka(settings: &Settings, embedded: &SharedLog) -> Result<SharedLog> {
    let topic = &settings.topics.spans;
    let old = match embedded.describe(topic).await {
        Err(error @ LogError::TopicMissing(_)) => {
            return Err(error).context("VIVACE_TOPICS_SPANS must stay as it was with the embedded log");
        }
        described => described?,
    };
    let kafka = target_log(settings, old.partitions).await?;
    // Distributors do not wait for an interrupted move.
    if Moved::Log.destination(settings)?.is_some() {
        return Ok(kafka);
    }
    for partition in (0..kafka.describe(topic).await?.partitions).map(Partition) {
        ensure!(
            kafka.watermarks(topic, partition).await?.end == Offset::ZERO,
            "topic {topic} on Kafka has had records already, and a move needs a new one"
        );
    }
    Ok(kafka)
}

async fn to_kafka(settings: &Settings, to: &Bucket, embedded: SharedLog, kafka: SharedLog) -> Result<()> {
    let unfinished = mark_of(Moved::Log);
    if Moved::Log.destination(settings)?.is_none() {
        if Unfinished::find(&*to.store).await?.is_some_and(|other| other != unfinished) {
            Unfinished::refuse(&*to.store).await?;
        }
        store_log(&replayer(settings, to, embedded)).await?;
        unfinished.mark(&*to.store).await?;
        Moved::Log.mark(settings)?;
    }
    let target = replayer(settings, to, kafka);
    for partition in target.partitions().await? {
        continue_on_topic(&target, partition, "moved to Kafka").await?;
    }
    Ok(unfinished.finish(&*to.store).await?)
}
