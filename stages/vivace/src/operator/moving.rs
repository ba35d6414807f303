//! `vivace move`: takes what a data folder has to the bucket and the Kafka of the settings.
//! Owns: the order of the two moves, the move to Kafka, and deleting the old folders.
//! Does not own: the move of blocks, and the proof that the bucket has them (`vivace_operate`).
//! Guarantee: it succeeds only if a start with these settings has all traces of the folder.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, anyhow, ensure};
use vivace_cli::PartlyDone;
use vivace_log::{LocalLog, LogError, SharedLog};
use vivace_model::{Partition, counted};
use vivace_operate::backup::{
    BackupError, Copier, StoreMove, Unfinished, continue_on_topic, has_ledger, move_store, prove_moved,
    store_log,
};
use vivace_operate::installation::{InstallationId, Moved, Site, join_embedded_log};

use super::print;
use super::replay::replayer;
use super::transfer::{clean_up_store, open_site, require_owner, target_log, with_progress};
use crate::installation::{has_had_records, refuse_conflict};
use crate::moved::{folder_of, setting_of};
use crate::print_error;
use crate::settings::Settings;

const TO_KAFKA: &str = "`vivace move` to Kafka";
/// The ending of a folder that is being deleted.
const DELETED: &str = "deleted";

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Arguments {
    /// Delete from the data folder what was moved, now or earlier, once it is proven that the bucket has it.
    #[arg(long)]
    delete: bool,
    /// Leave out damaged or missing blocks, and name them. Their spans are lost, and the exit code is 3.
    #[arg(long)]
    skip_damaged: bool,
}

pub(crate) async fn run(arguments: &Arguments, settings: &Settings) -> Result<()> {
    let mut parts = Vec::new();
    for moved in [Moved::Store, Moved::Log] {
        if is_left_behind(moved, settings)? {
            parts.push(moved);
        }
    }
    if parts.is_empty() {
        return nothing_to_move(arguments, settings).await;
    }

    require_owner(settings)?;
    // Its lock keeps a process with the old settings from running meanwhile.
    let embedded = open_embedded(settings)?;
    let site = open_site(settings).await?;
    // Kafka is checked first, so that nothing has changed if it cannot be used.
    let logs = match &embedded {
        Some(old) if parts.contains(&Moved::Log) && is_log_due(&site).await? => {
            Some((Arc::clone(old), unused_kafka(settings, &site, old).await?))
        }
        _ => None,
    };

    let copier = Copier::default();
    let mut store_move = StoreMove::AlreadyDone;
    if parts.contains(&Moved::Store) {
        store_move = to_bucket(arguments, settings, &site, embedded.as_ref(), &copier).await?;
    }
    if let Some((old, kafka)) = logs {
        Box::pin(to_kafka(settings, &site, old, kafka)).await?;
    }
    refuse_conflict(&site).await?;

    let (is_fresh, skipped) = match store_move {
        StoreMove::AlreadyDone => (false, Vec::new()),
        StoreMove::Done { skipped, .. } => (true, skipped),
    };
    // The folder has the only copy of the blocks that were left out.
    let deletes = arguments.delete && skipped.is_empty();
    if deletes {
        with_progress(&copier, Box::pin(prove_moved(&site, !is_fresh, &copier))).await?;
    }
    drop(embedded);
    let (links, folders): (Vec<_>, Vec<_>) =
        parts.into_iter().partition(|moved| deletes && folder_of(*moved, settings).is_symlink());
    folders.into_iter().try_for_each(|moved| conclude(moved, deletes, settings))?;

    require_nothing_skipped(&skipped)?;
    require_no_links(&links, settings)
}

/// A start with these settings may still hide traces: those of another bucket.
async fn nothing_to_move(arguments: &Arguments, settings: &Settings) -> Result<()> {
    if settings.process.data_dir.join(Moved::Log.folder()).exists()
        && !settings.process.storage_url.is_empty()
    {
        open_site(settings).await?.refuse_conflict().await?;
    }
    if arguments.delete {
        for moved in [Moved::Store, Moved::Log] {
            finish_deletion(&folder_of(moved, settings))?;
        }
    }
    print("The data folder has nothing to move to VIVACE_STORAGE_URL or VIVACE_KAFKA_BROKERS.\n")
}

fn conclude(moved: Moved, deletes: bool, settings: &Settings) -> Result<()> {
    let folder = folder_of(moved, settings);
    let (_, destination) = setting_of(moved, settings);
    if deletes {
        // A log that is half deleted could not be opened by the next run.
        finish_deletion(&folder)?;
        let renamed = fs::rename(&folder, folder.with_extension(DELETED));
        renamed.with_context(|| format!("failed to delete {}", folder.display()))?;
        finish_deletion(&folder)?;
    }

    let rest =
        if deletes { "The folder is deleted" } else { "`vivace move --delete` deletes that old folder" };
    print(&format!("{destination} has taken over from {}. {rest}.\n", folder.display()))
}

fn finish_deletion(folder: &Path) -> Result<()> {
    let renamed = folder.with_extension(DELETED);
    if !renamed.exists() {
        return Ok(());
    }
    fs::remove_dir_all(&renamed).with_context(|| format!("failed to delete {}", renamed.display()))
}

/// The target of a link is not deleted, because it may have other files, such as backups.
fn require_no_links(links: &[Moved], settings: &Settings) -> Result<()> {
    if links.is_empty() {
        return Ok(());
    }

    for moved in links {
        let link = folder_of(*moved, settings);
        let (_, destination) = setting_of(*moved, settings);
        print(&format!(
            "{destination} has taken over from {}, which is a link to {}.\n",
            link.display(),
            link.canonicalize()?.display()
        ))?;
    }
    Err(PartlyDone("the old data behind a link is not deleted: delete it yourself, and then the link".into())
        .into())
}

fn require_nothing_skipped(skipped: &[BackupError]) -> Result<()> {
    for damage in skipped {
        print_error(&format!("warning: {damage}; its spans are not moved"));
    }
    match skipped.len() {
        0 => Ok(()),
        blocks => {
            Err(PartlyDone(format!("the move has left out {}", counted(blocks, "damaged block"))).into())
        }
    }
}

/// Whether the data folder has this part although the settings name another place.
fn is_left_behind(moved: Moved, settings: &Settings) -> Result<bool> {
    let folder = folder_of(moved, settings);
    let (_, place) = setting_of(moved, settings);
    if place.is_empty() || !folder.try_exists()? {
        return Ok(false);
    }
    let store = vivace_storage::base(&settings.process.storage_url, &settings.process.data_dir)?;
    Ok(!Path::new(&store).starts_with(folder.canonicalize()?))
}

fn open_embedded(settings: &Settings) -> Result<Option<SharedLog>> {
    let dir = folder_of(Moved::Log, settings);
    if !dir.exists() {
        return Ok(None);
    }
    Ok(Some(LocalLog::open(dir, settings.log().local, vivace_log::Metrics::default())?))
}

async fn to_bucket(
    arguments: &Arguments,
    settings: &Settings,
    site: &Site,
    embedded: Option<&SharedLog>,
    copier: &Copier,
) -> Result<StoreMove> {
    let is_log_ahead = is_log_ahead(settings, site, embedded).await?;
    let work = Box::pin(move_store(site, is_log_ahead, arguments.skip_damaged, copier));
    let moved = with_progress(copier, work).await.map_err(|error| match error.unusable_file() {
        Some(_) => anyhow!("{error}. Nothing has moved; --skip-damaged moves all other blocks"),
        None => error.into(),
    })?;

    if let StoreMove::Done { spans, unlisted, .. } = &moved {
        clean_up_store(settings)?;
        print(&format!("Moved {} in blocks.\n", counted(spans, "span")))?;
        if *unlisted > 0 {
            print_error(&format!(
                "warning: a part of the ledger seems lost, so the move has also copied {} that no query finds. \
                 `vivace audit` lists them, and a backup may have their ledger",
                counted(unlisted, "block file")
            ));
        }
    }
    Ok(moved)
}

/// Whether records of the embedded log were stored somewhere else than in the folder.
async fn is_log_ahead(settings: &Settings, site: &Site, embedded: Option<&SharedLog>) -> Result<bool> {
    if site.folder.destination(Moved::Log).await?.is_some() {
        // Kafka does not tell where its records were stored. A folder of version 0.4 has only its marks to go by.
        let is_marked = site.folder.destination(Moved::Store).await?.is_some();
        return Ok(is_marked && site.folder.record().await?.is_none());
    }
    let Some(log) = embedded.filter(|_| site.log_has_records) else { return Ok(false) };

    let own = site.own_bucket();
    for partition in (0..log.describe(&own.topic).await?.partitions).map(Partition) {
        let committed = log.committed(&own.topic, &settings.ingester.group, partition).await?;
        if committed > Some(own.chain(partition).load().await?.end()) {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn is_log_due(site: &Site) -> Result<bool> {
    let is_unfinished = Unfinished::find(&*site.bucket.store).await?.is_some_and(|mark| mark.0 == TO_KAFKA);
    Ok(is_unfinished || site.folder.destination(Moved::Log).await?.is_none())
}

/// Opens Kafka. A topic that has had records may belong to another installation.
async fn unused_kafka(settings: &Settings, site: &Site, embedded: &SharedLog) -> Result<SharedLog> {
    let topic = &settings.topics.spans;
    let old = match embedded.describe(topic).await {
        Err(error @ LogError::TopicMissing(_)) => {
            return Err(error).context("VIVACE_TOPICS_SPANS must stay as it was with the embedded log");
        }
        described => described?,
    };
    let kafka = target_log(settings, old.partitions).await?;

    // Distributors do not wait for an interrupted move.
    let (_, brokers) = setting_of(Moved::Log, settings);
    let is_continued = site.folder.destination(Moved::Log).await?.as_deref() == Some(brokers);
    ensure!(
        is_continued || !has_had_records(&*kafka, topic).await?,
        "topic {topic} on Kafka has had records already, and a move needs a new one"
    );
    Ok(kafka)
}

async fn to_kafka(settings: &Settings, site: &Site, embedded: SharedLog, kafka: SharedLog) -> Result<()> {
    let to = &site.bucket;
    let unfinished = Unfinished(TO_KAFKA.into());
    if site.folder.destination(Moved::Log).await?.is_none() {
        if Unfinished::find(&*to.store).await?.is_some_and(|other| other != unfinished) {
            Unfinished::refuse(&*to.store).await?;
        }
        // The rest of the log must go into the bucket that has its beginning.
        let old_site = Site { is_on_kafka: false, ..site.clone() };
        old_site.refuse_conflict().await?;
        join_embedded_log(&old_site, &*embedded, &settings.ingester.group).await?;

        store_log(&replayer(settings, to, embedded)).await?;
        unfinished.mark(&*to.store).await?;
    }
    site.folder.mark(Moved::Log, setting_of(Moved::Log, settings).1).await?;

    let target = replayer(settings, to, kafka);
    for partition in target.partitions().await? {
        continue_on_topic(&target, partition, "moved to Kafka").await?;
    }
    let id = InstallationId::ensure(to, None).await?;
    let record = site.record(id, has_ledger(&*to.store).await?).await?;
    site.folder.remember(&record).await?;
    Ok(unfinished.finish(&*to.store).await?)
}
