//! `vivace backup`, once or on a schedule.

use std::os::unix::fs::{MetadataExt, chown};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use backon::{BackoffBuilder, ExponentialBuilder};
use tokio::time::sleep;
use vivace_cli::{PartlyDone, print, print_error};
use vivace_model::quantity::bytes;
use vivace_model::{Clock, Random, SystemClock, UnixNanos, backoff, counted};
use vivace_operate::backup::{Backup, Copier, Created, Destination, Keep, LastBackup};
use vivace_operate::commands::{self, HostResult};
use vivace_operate::installation::InstallationId;
use vivace_runtime::shutdown_signal;

use crate::backup_folder::BackupFolder;
use crate::host::LocalHost;
use crate::location::Location;
use crate::settings::CommandSettings;
use crate::transfer::{describe, describe_loss, open_site, warn_of, with_progress};
use crate::wording::explain;

/// Pauses of a schedule after failed backups.
const RETRY_PAUSES: ExponentialBuilder =
    backoff::exponential(Duration::from_secs(5), Duration::from_hours(1));

#[derive(Clone, Debug, clap::Args)]
pub struct Arguments {
    /// A folder, or a URL such as s3://bucket/prefix. It must be empty, or have a backup of this installation.
    destination: String,
    /// How long an earlier restore point stays. Of frequent backups, one a day is kept.
    #[arg(long, value_name = "DURATION", default_value = "7d", value_parser = vivace_cli::times::duration)]
    keep: Duration,
    /// Delete all earlier restore points, also those with traces that the installation has lost.
    #[arg(long, conflicts_with_all = ["keep", "every"])]
    forget_earlier: bool,
    /// Keep running, and make a backup whenever the newest restore point is this old.
    #[arg(long, value_name = "DURATION", value_parser = vivace_cli::times::duration)]
    every: Option<Duration>,
}

pub(crate) async fn run(arguments: &Arguments, settings: &CommandSettings) -> Result<()> {
    let location = Location::parse(&arguments.destination)?;
    let keep = match arguments.forget_earlier {
        true => Keep { period: Duration::ZERO, rescues: false },
        false => Keep { period: arguments.keep, rescues: true },
    };
    let Some(every) = arguments.every else { return back_up(&location, keep, settings).await };

    ensure!(!every.is_zero(), "--every must be longer than 0s");
    tokio::select! {
        // An interrupted backup leaves the earlier points as they are.
        () = shutdown_signal() => Ok(()),
        never = Box::pin(repeat(&location, keep, every, settings)) => never,
    }
}

async fn repeat(location: &Location, keep: Keep, every: Duration, settings: &CommandSettings) -> Result<()> {
    // A restart does not make a backup of its own.
    if let Some(begun) = last_success(location, settings).await {
        sleep(every.saturating_sub(SystemClock.now().since(begun))).await;
    }

    let random = Random::from_system();
    let mut pauses = RETRY_PAUSES.build();
    loop {
        let next = sleep(every);
        let outcome = Box::pin(back_up(location, keep, settings)).await;
        if let Err(error) = &outcome {
            print_error(&format!("vivace: {}", explain(error)));
        }

        // Damage is still there a moment later.
        if outcome.is_err_and(|error| !error.is::<PartlyDone>()) {
            sleep(backoff::next_jittered(&mut pauses, &random).min(every)).await;
        } else {
            pauses = RETRY_PAUSES.build();
            next.await;
        }
    }
}

/// When the newest point was begun, if it is complete and this store has made it. If anything fails, the first backup
/// says why.
async fn last_success(location: &Location, settings: &CommandSettings) -> Option<UnixNanos> {
    let site = open_site(settings).await.ok()?;
    let noted = LastBackup::read(&*site.bucket.store).await.ok()??;
    let newest = Backup::open(location.open().await.ok()?).await.ok()??;

    (newest.point().begun == noted.begun).then_some(noted.begun)
}

async fn back_up(location: &Location, keep: Keep, settings: &CommandSettings) -> Result<()> {
    let host = LocalHost { settings };
    let copier = Copier::default();
    let mut folder = None;
    let destination = open_destination(location, &mut folder, settings);
    let created =
        with_progress(&copier, Box::pin(commands::back_up(&host, destination, keep, &copier))).await;

    // A backup that has failed may have written into the store, too.
    let handed_over = hand_over(settings);
    let Created { backup, deleted_bytes, mut warnings } = created?;
    handed_over?;

    if let Some(folder) = &folder {
        folder.clean_up()?;
        warnings.extend(folder.crowding(settings)?);
    }
    warnings.extend(describe_loss(&backup));
    print(&format!(
        "{}\nCopied {} to {location}, and deleted {} of earlier backups. It keeps {}.\n",
        describe(&backup.point()),
        bytes(copier.written_bytes()),
        bytes(deleted_bytes),
        counted(backup.points().len(), "restore point")
    ))?;
    warn_of(&warnings);
    require_complete(&backup)
}

/// Leaves the lock of a folder in `folder`.
async fn open_destination(
    location: &Location,
    folder: &mut Option<BackupFolder>,
    settings: &CommandSettings,
) -> HostResult<Destination> {
    *folder = location.folder().map(|path| BackupFolder::open(path, settings)).transpose()?;
    let free_bytes = folder.as_ref().map(BackupFolder::free_bytes).transpose()?;

    let to = Destination { store: location.open().await?, free_bytes };
    to.label().await?;
    folder.iter().try_for_each(BackupFolder::protect)?;
    Ok(to)
}

/// Gives the files that root has written into a store's folder to its owner, who must be able to read them.
fn hand_over(settings: &CommandSettings) -> Result<()> {
    let locations = &settings.locations;
    if !rustix::process::geteuid().is_root() || !vivace_storage::is_local(&locations.storage_url) {
        return Ok(());
    }
    let store = locations.store_name()?;
    let owner = Path::new(&store).metadata()?;

    for file in [InstallationId::path(), LastBackup::path()] {
        let file = Path::new(&store).join(file.as_ref());
        if file.metadata().is_ok_and(|found| found.uid() != owner.uid()) {
            let changed = chown(&file, Some(owner.uid()), Some(owner.gid()));
            changed
                .with_context(|| format!("failed to give {} to the owner of its folder", file.display()))?;
        }
    }
    Ok(())
}

fn require_complete(backup: &Backup) -> Result<()> {
    if backup.omissions().is_empty() {
        return Ok(());
    }
    for omission in backup.omissions() {
        print_error(&format!("left out: {omission}"));
    }
    let text = "the backup has all that is sound, but no sound copy of the data above. For blocks, `vivace audit --deep` says more";
    Err(PartlyDone(text.into()).into())
}
