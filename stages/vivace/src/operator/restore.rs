//! `vivace restore`.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use vivace_disk::Volume;
use vivace_operate::Bucket;
use vivace_operate::backup::{Backup, Copier, Unfinished, has_data, restore};

use super::replay::replayer;
use super::transfer::{describe, open, require_owner, target_log, with_progress};
use super::{bucket_of, bytes, print};
use crate::settings::Settings;
use crate::{moved, overrides, print_error};

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Arguments {
    /// The folder or URL that `vivace backup` has written.
    source: String,
    /// Only read the backup, and compare the checksums of all its files.
    #[arg(long)]
    check: bool,
    /// Succeed without a change if there is data already, as an init container needs.
    #[arg(long, conflicts_with = "check")]
    if_empty: bool,
    /// Leave out damaged or missing files of blocks and records, and name them. Their spans are lost.
    #[arg(long, conflicts_with = "check")]
    skip_damaged: bool,
}

pub(crate) async fn run(arguments: &Arguments, settings: &Settings) -> Result<()> {
    let copier = Copier::default();
    if arguments.check {
        let backup = find(&arguments.source).await?;
        let problems = with_progress(&copier, backup.check(&copier)).await?;
        problems.iter().for_each(|problem| print_error(&problem.to_string()));
        ensure!(
            problems.is_empty(),
            "the backup is damaged: delete these files and make it again, or restore with --skip-damaged"
        );
        return print("All its files are intact.\n");
    }
    require_owner(settings)?;
    moved::refuse_old_settings(settings)?;
    let store = vivace_storage::open(&settings.process.storage_url, &settings.process.data_dir)?;
    if arguments.if_empty && Unfinished::find(&*store).await?.is_none() && has_data(&*store).await? {
        return print("There is data already, so nothing is restored.\n");
    }
    let (backup, bucket) = (find(&arguments.source).await?, bucket_of(store, settings));
    let target = replayer(settings, &bucket, target_log(settings, backup.contents().partitions).await?);
    let work = Box::pin(restore(&backup, &target, &copier, arguments.skip_damaged));
    for damage in with_progress(&copier, work).await? {
        print_error(&format!("warning: {damage}; its spans are not restored"));
    }
    report(&bucket, settings).await.context("the restore is complete, but its summary failed")
}

async fn find(source: &str) -> Result<Backup> {
    let backup = Backup::open(open(source).await?).await?;
    let backup = backup.with_context(|| format!("there is no complete backup in {source}"))?;
    print(&format!("{}\n", describe(backup.contents())))?;
    Ok(backup)
}

/// Says what the bucket has now, and what of it a start would delete.
async fn report(bucket: &Bucket, settings: &Settings) -> Result<()> {
    let limits = overrides::in_force(settings, Arc::clone(&bucket.store)).await?.current();
    let (now, mut spans, mut size, mut expired) = (bucket.clock.now(), 0, 0, 0);
    for block in bucket.states(None).await?.iter().flat_map(|state| state.live().iter()) {
        let keep = limits.of(&block.tenant).retention.keep;
        spans += block.rows;
        size += block.bytes;
        if !keep.is_zero() && now.since(block.start_min) > keep {
            expired += block.rows;
        }
    }
    let place = vivace_storage::base(&settings.process.storage_url, &settings.process.data_dir)?;
    print(&format!("Restored {spans} spans ({}) to {place}.\n", bytes(size)))?;
    if expired > 0 {
        print_error(&format!(
            "warning: up to {expired} of them are older than their retention, and Vivace deletes them when it starts. To \
             keep them, first raise VIVACE_COMPACTOR_RETENTION or the tenant's override."
        ));
    }
    let process = &settings.process;
    if let Some(limit) = process.disk_limit.filter(|_| process.storage_url.is_empty()) {
        let limit = limit.bytes(Volume::of(&process.data_dir)?);
        // The limit also has to hold the log, indexes and merges.
        if size > limit / 2 {
            print_error(&format!(
                "warning: VIVACE_DISK_LIMIT is {}, so Vivace may delete the oldest of them when it starts.",
                bytes(limit)
            ));
        }
    }
    Ok(())
}
