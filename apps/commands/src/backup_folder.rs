//! A backup in a folder of this machine or of a share: who may read it, its lock, and its room.

use std::fs::{self, DirBuilder, File, Permissions, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt};
use std::path::{self, Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use tracing::debug;
use vivace_cli::print_error;
use vivace_disk::Volume;
use vivace_model::quantity::bytes;
use vivace_operate::backup::BACKUP_FOLDERS;

use crate::private_folders::OTHERS;
use crate::settings::CommandSettings;
use crate::transfer::remove_leftovers;

/// A backup leaves one part in this many of the data's own volume free, so that spans are still taken.
const SHARED_FREE_ONE_IN: u64 = 8;
const SHARED_FREE_MAX: u64 = 4 << 30;
/// However full that volume is, a backup may take one part in this many of what is free.
const ALWAYS_ONE_IN: u64 = 4;
/// The room for manifests, the ledger and the newest records.
const SMALL_FILES_BYTES: u64 = 1 << 20;

/// The folder of a backup. No other backup on this machine writes to it while this exists.
#[derive(Debug)]
pub(crate) struct BackupFolder {
    path: PathBuf,
    is_on_data_volume: bool,
    _lock: File,
}

impl BackupFolder {
    /// Creates the folder if it is missing, and locks it.
    pub(crate) fn open(path: &Path, settings: &CommandSettings) -> Result<Self> {
        let data = &settings.locations.data_dir;
        ensure!(
            !is_within(path, data)?,
            "{} is in the data folder, where it would count against the disk limit and be lost with the data",
            path.display()
        );
        // Traces may have personal data.
        let created = DirBuilder::new().recursive(true).mode(0o700).create(path);
        created.with_context(|| format!("failed to create {}", path.display()))?;

        let lock = File::open(path).with_context(|| format!("failed to open {}", path.display()))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => bail!("another backup to {} is running", path.display()),
            // The manifest still lets only one of two backups finish.
            Err(TryLockError::Error(error)) => debug!(%error, "the file system cannot lock a folder"),
        }

        let device = lock.metadata()?.dev();
        let is_on_data_volume = data.metadata().is_ok_and(|data| data.dev() == device);
        Ok(Self { path: path.to_owned(), is_on_data_volume, _lock: lock })
    }

    /// The bytes that the backup may add.
    pub(crate) fn free_bytes(&self) -> Result<u64> {
        let volume = self.volume()?;
        let kept_free = match self.is_on_data_volume {
            true => (volume.size / SHARED_FREE_ONE_IN).min(SHARED_FREE_MAX),
            false => SMALL_FILES_BYTES.min(volume.size / 20),
        };
        Ok(volume.available.saturating_sub(kept_free).max(volume.available / ALWAYS_ONE_IN))
    }

    /// Keeps other users out of the backup's own folders, whatever the folder around them and the umask allow.
    pub(crate) fn protect(&self) -> Result<()> {
        for folder in BACKUP_FOLDERS.map(|name| self.path.join(name)) {
            let created = DirBuilder::new().recursive(true).mode(0o770).create(&folder);
            created.with_context(|| format!("failed to create {}", folder.display()))?;

            let mode = folder.metadata()?.mode();
            if mode & OTHERS != 0
                && let Err(error) = fs::set_permissions(&folder, Permissions::from_mode(mode & !OTHERS))
            {
                // On exFAT and many shares, the options of the mount say who may read.
                print_error(&format!(
                    "warning: all users may be able to read {}: {error}",
                    self.path.display()
                ));
                break;
            }
        }
        Ok(())
    }

    /// Removes empty folders, and the partial files of a backup that was killed.
    pub(crate) fn clean_up(&self) -> Result<()> {
        let cleaned = BACKUP_FOLDERS.iter().try_for_each(|name| remove_leftovers(&self.path.join(name)));
        cleaned.with_context(|| {
            format!("the backup is complete, but {} was not cleaned up", self.path.display())
        })
    }

    /// A warning if the traces and their backup will not both fit on their volume.
    pub(crate) fn crowding(&self, settings: &CommandSettings) -> Result<Option<String>> {
        let locations = &settings.locations;
        let Some(limit) =
            locations.disk_limit.filter(|_| self.is_on_data_volume && locations.storage_url.is_empty())
        else {
            return Ok(None);
        };
        let volume = self.volume()?;
        let limit = limit.bytes(volume);

        Ok((limit > volume.size / 3).then(|| {
            format!(
                "the backup shares a volume of {} with the traces, which may grow to {}. Once it is full, backups fail \
                 and spans are refused: back up to another disk, or keep VIVACE_DISK_LIMIT below a third of it",
                bytes(volume.size),
                bytes(limit)
            )
        }))
    }

    fn volume(&self) -> Result<Volume> {
        Volume::of(&self.path)
            .with_context(|| format!("failed to measure the volume of {}", self.path.display()))
    }
}

/// Whether a folder, which may not exist yet, is in another.
fn is_within(folder: &Path, other: &Path) -> io::Result<bool> {
    let existing = folder.ancestors().find_map(|ancestor| ancestor.canonicalize().ok());
    let other = other.canonicalize().or_else(|_| path::absolute(other))?;
    Ok(existing.is_some_and(|existing| existing.starts_with(other)))
}
