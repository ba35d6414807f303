//! `vivace restore`.

use std::fmt::Write as _;
use std::sync::Arc;

use anyhow::{Context, Result, bail};
use vivace_cli::times::shown;
use vivace_cli::{PartlyDone, print, print_error};
use vivace_disk::Volume;
use vivace_model::counted;
use vivace_model::quantity::bytes;
use vivace_operate::Bucket;
use vivace_operate::backup::{Backup, Copier, Unfinished, has_data};
use vivace_operate::commands::{HostResult, RestoreHost, RestoreOptions, RestoreOutcome, restore};

use crate::disk_limit;
use crate::host::LocalHost;
use crate::location::Location;
use crate::private_folders::require_writable;
use crate::settings::CommandSettings;
use crate::transfer::{clean_up_store, describe, describe_loss, require_owner, warn_of, with_progress};

#[derive(Clone, Debug, clap::Args)]
pub struct Arguments {
    /// The folder or URL that `vivace backup` has written.
    source: String,
    /// Only list the restore points.
    #[arg(long, conflicts_with_all = ["check", "if_empty", "skip_damaged", "point"])]
    list: bool,
    /// The restore point, by its number in the list; by default the newest.
    #[arg(long, value_name = "NUMBER")]
    point: Option<u64>,
    /// Only read the restore point, and compare the checksums of all its files.
    #[arg(long)]
    check: bool,
    /// Succeed without a change if there is data already, as an init container needs.
    #[arg(long, conflicts_with = "check")]
    if_empty: bool,
    /// Leave out files that were damaged or lost in the backup, and name them. Their spans are lost, and the exit
    /// code is 3.
    #[arg(long, conflicts_with = "check")]
    skip_damaged: bool,
}

pub(crate) async fn run(arguments: &Arguments, settings: &CommandSettings) -> Result<()> {
    let location = Location::parse(&arguments.source)?;
    if arguments.list {
        let backup = open(&location, None).await?;
        print(&list(&backup))?;
        warn_of(describe_loss(&backup).as_slice());
        return Ok(());
    }
    if arguments.check {
        return check(&open(&location, arguments.point).await?).await;
    }

    require_owner(settings)?;
    require_writable(&settings.locations)?;
    settings.locations.refuse_old_settings()?;
    let store = vivace_storage::open(&settings.locations.storage_url, &settings.locations.data_dir)?;
    if arguments.if_empty && Unfinished::find(&*store).await?.is_none() && has_data(&*store).await? {
        return print("There is data already, so nothing is restored.\n");
    }

    let newest = open(&location, None).await?;
    let host = LocalHost { settings };
    let options = RestoreOptions { point: arguments.point, skip_damaged: arguments.skip_damaged };
    let copier = Copier::default();
    let RestoreOutcome { backup, skipped, may_revive_redacted } =
        with_progress(&copier, Box::pin(restore(&host, newest, options, &copier))).await?;

    clean_up_store(settings)?;
    let bucket = settings.locations.bucket(store);
    report(&bucket, settings).await.context("the restore is complete, but its summary failed")?;
    if let Some(newest) = backup.points().last() {
        print(&format!("If you redacted traces after {}, redact them again.\n", shown(newest.begun)))?;
    }
    if may_revive_redacted {
        print_error(
            "warning: the topic may bring back traces of earlier redactions, too. Once Vivace has started, run \
             `vivace redact --again --yes`.",
        );
    }
    for damage in &skipped {
        print_error(&format!("warning: {damage}; its spans are not restored"));
    }
    match skipped.len() {
        // An init container must not keep the server from starting.
        0 if backup.damaged_blocks() > 0 && !arguments.if_empty => {
            let blocks = counted(backup.damaged_blocks(), "damaged block");
            Err(PartlyDone(format!(
                "the restore is complete, but has brought back {blocks}: see `vivace audit --deep`"
            ))
            .into())
        }
        0 if !backup.omissions().is_empty() && !arguments.if_empty => Err(PartlyDone(
            "the restore has finished, but the restored point lacks data that was damaged".into(),
        )
        .into()),
        0 => Ok(()),
        files => {
            Err(PartlyDone(format!("the restore has left out {}", counted(files, "damaged file"))).into())
        }
    }
}

impl RestoreHost for LocalHost<'_> {
    fn announce(&self, backup: &Backup) -> HostResult<()> {
        Ok(announce(backup)?)
    }

    async fn forget_disk_limit(&self) -> HostResult<()> {
        Ok(disk_limit::forget(&self.settings.locations).await?)
    }
}

async fn open(location: &Location, point: Option<u64>) -> Result<Backup> {
    let backup = Backup::open(location.open().await?).await?;
    let backup = backup.with_context(|| format!("there is no complete backup in {location}"))?;
    Ok(match point {
        Some(number) => backup.at(number).await?,
        None => backup,
    })
}

/// Says what the point has, and what it lacks.
fn announce(backup: &Backup) -> Result<()> {
    print(&format!("{}\n", describe(&backup.point())))?;
    for omission in backup.omissions() {
        print_error(&format!("warning: it was made without {omission}"));
    }
    warn_of(&backup.copied_damage());
    if backup.points().last().is_some_and(|newest| newest.number == backup.point().number) {
        warn_of(describe_loss(backup).as_slice());
    }
    Ok(())
}

fn list(backup: &Backup) -> String {
    let times: Vec<_> = backup.points().iter().map(|point| shown(point.begun)).collect();
    let width = times.iter().map(String::len).max().unwrap_or(0);
    let mut table = format!("point  {:width$}  {:>13}  {:>10}\n", "time", "spans", "size");

    for (point, time) in backup.points().iter().zip(times) {
        let note = if point.is_complete { "" } else { "  with damaged or missing data" };
        let size = bytes(point.bytes);
        // Writing to a string does not fail.
        let _written =
            writeln!(table, "{:>5}  {time:width$}  {:>13}  {size:>10}{note}", point.number, point.spans());
    }
    table
}

async fn check(backup: &Backup) -> Result<()> {
    announce(backup)?;
    let copier = Copier::default();
    let problems = with_progress(&copier, Box::pin(backup.check(&copier))).await?;
    problems.iter().for_each(|problem| print_error(&problem.to_string()));
    if !problems.is_empty() {
        bail!("the backup is damaged: delete these files and make it again, or restore with --skip-damaged");
    }

    let is_intact = backup.copied_damage().is_empty();
    if is_intact {
        print("All its files are intact.\n")?;
    }
    match backup.omissions() {
        [] if is_intact => Ok(()),
        [] => {
            Err(PartlyDone("the restore point has all spans, but some of them in damaged files".into())
                .into())
        }
        _ => Err(PartlyDone("the restore point lacks data that was damaged when it was made".into()).into()),
    }
}

/// Says what the bucket has now, and what of it a start would delete.
async fn report(bucket: &Bucket, settings: &CommandSettings) -> Result<()> {
    let limits = settings.server.limits(Arc::clone(&bucket.store)).await?;
    let (now, mut spans, mut size, mut expired) = (bucket.clock.now(), 0, 0, 0);
    for block in bucket.states(None).await?.iter().flat_map(|state| state.live().iter()) {
        let keep = limits.of(&block.tenant).retention.keep;
        spans += block.rows;
        size += block.bytes;
        if !keep.is_zero() && now.since(block.start_min) > keep {
            expired += block.rows;
        }
    }
    let place = settings.locations.store_name()?;
    print(&format!("Restored {spans} spans ({}) to {place}.\n", bytes(size)))?;
    if expired > 0 {
        print_error(&format!(
            "warning: up to {expired} of them are older than their retention, and Vivace deletes them a day after it \
             starts. To keep them, first raise VIVACE_COMPACTOR_RETENTION or the tenant's override."
        ));
    }
    let locations = &settings.locations;
    if let Some(limit) = locations.disk_limit.filter(|_| locations.storage_url.is_empty()) {
        let limit = limit.bytes(Volume::of(&locations.data_dir)?);
        // The limit also has to hold the log, indexes and merges.
        if size > limit / 2 {
            print_error(&format!(
                "warning: VIVACE_DISK_LIMIT is {}, so Vivace may delete the oldest of them a day after it starts.",
                bytes(limit)
            ));
        }
    }
    Ok(())
}
