//! Keeps other users of the machine out of the data folder, a store that is a folder, and the disk cache.
//! The umask makes all that is new private, and `chmod` what exists.
//! Guarantee: the files of other programs stay as accessible as they were, and no mode is a reason to fail.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf, absolute};

use anyhow::{Result, bail};
use rustix::fs::{Access, access};
use rustix::process::{getegid, geteuid, umask};
use tracing::{debug, warn};
use vivace_disk::STORE_FOLDERS;
use vivace_operate::installation::{Locations, Moved};

/// The permissions of users who are neither the owner nor in the group.
pub(crate) const OTHERS: u32 = 0o007;
const GROUP: u32 = 0o070;
/// Marks a folder that is shared with its group on purpose, as Kubernetes does for `fsGroup`.
const SET_GROUP_ID: u32 = 0o2000;
/// Marks a folder that all users share, such as `/tmp`.
const STICKY: u32 = 0o1000;

/// What Vivace creates in a data folder.
const DATA_ENTRIES: [&str; 7] =
    ["log", "store", "log.moved", "store.moved", "installation.json", "disk.json", "redaction.json"];
/// The length of the names of the disk cache's files, in hexadecimal digits.
const CACHE_NAME_LENGTH: usize = 32;

/// Whether a file or folder with this name is one of Vivace's.
type IsOwn = fn(&str) -> bool;

/// The folders of the settings that exist.
fn folders_of(locations: &Locations) -> Vec<(PathBuf, IsOwn)> {
    let mut folders: Vec<(PathBuf, IsOwn)> = vec![
        (locations.data_dir.clone(), |name| DATA_ENTRIES.contains(&name)),
        (locations.cache_folder.clone(), is_cache_entry),
    ];
    // A store that is missing is reported where it is opened.
    if vivace_storage::is_local(&locations.storage_url)
        && let Ok(store) = locations.store_name()
    {
        folders.push((store.into(), |name| STORE_FOLDERS.contains(&name)));
    }
    folders.retain(|(folder, _)| folder.is_dir());
    folders
}

/// Whether root works in the folders of another user, whose server could not read the files that are private to root.
pub(crate) fn is_root_in_foreign_folder(locations: &Locations) -> bool {
    let is_foreign = |folder: &Path| folder.metadata().is_ok_and(|metadata| metadata.uid() != 0);
    geteuid().is_root() && folders_of(locations).iter().any(|(folder, _)| is_foreign(folder))
}

/// Closes the folders that exist, and all that this process creates from now on.
pub fn make_folders_private(locations: &Locations) {
    let folders = folders_of(locations);
    let previous = umask((GROUP | OTHERS).into()).as_raw_mode();
    let modes = folders.iter().filter_map(|(folder, _)| folder.metadata().ok()).map(|folder| folder.mode());
    let sharing = modes.fold(0, |sharing, mode| sharing | (mode & SET_GROUP_ID));
    umask((previous | excess(sharing | (0o777 & !previous))).into());

    for (folder, is_own) in folders {
        if let Err(error) = close_folder(&folder, is_own) {
            warn!(%error, "other users may be able to read {}: restrict its mode or its mount", folder.display());
        }
    }
}

/// Refuses a data folder that the settings need, and that this process cannot write to.
///
/// # Errors
/// Names the folder, the user and what to do.
pub fn require_writable(locations: &Locations) -> Result<()> {
    for part in [Moved::Log, Moved::Store] {
        let (_, "") = locations.setting_of(part) else { continue };
        for folder in [locations.data_dir.clone(), locations.folder_of(part)] {
            let folder = absolute(folder)?;
            let Some(existing) = folder.ancestors().find(|path| path.is_dir()) else { continue };

            if let Err(error) = access(existing, Access::WRITE_OK | Access::EXEC_OK) {
                let user = geteuid().as_raw();
                let group = getegid().as_raw();
                let data_dir = absolute(&locations.data_dir)?;
                bail!(
                    "user {user} cannot write to {}: {error}. Set VIVACE_DATA_DIR to a writable folder or volume, or \
                     run as root: mkdir -p {data_dir} && chown -R {user}:{group} {data_dir}",
                    existing.display(),
                    data_dir = data_dir.display()
                );
            }
        }
    }
    Ok(())
}

fn is_cache_entry(name: &str) -> bool {
    let stem = name.split('.').next().unwrap_or_default();
    stem.len() == CACHE_NAME_LENGTH && stem.chars().all(|digit| digit.is_ascii_hexdigit())
}

/// The permissions to take from a mode. One that keeps others out was chosen, and so was the group's part in it.
const fn excess(mode: u32) -> u32 {
    if mode & OTHERS == 0 {
        0
    } else if mode & SET_GROUP_ID != 0 {
        OTHERS
    } else {
        GROUP | OTHERS
    }
}

/// Closes the folder if it is Vivace's alone. Otherwise, or if it is another user's volume, closes what is Vivace's in
/// it.
fn close_folder(folder: &Path, is_own: IsOwn) -> io::Result<()> {
    let mode = folder.metadata()?.mode();
    let mut is_shared = mode & STICKY != 0;
    let mut own_entries = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        match entry.file_name().to_str() {
            Some(name) if is_own(name) => own_entries.push(entry),
            Some("lost+found") => {}
            _ => is_shared = true,
        }
    }

    let is_closed = !is_shared
        && close(folder, mode)
            .inspect_err(|error| debug!(%error, "the mode of {} stays", folder.display()))
            .is_ok();

    let mut outcome = Ok(());
    for entry in own_entries {
        // The target of a link can be reached without the folder.
        if !is_closed || entry.file_type()?.is_symlink() {
            outcome = outcome.and(close(&entry.path(), mode));
        }
    }
    outcome
}

/// Changes the mode of a file or folder. It is shared with the group if the folder around it is.
fn close(path: &Path, folder_mode: u32) -> io::Result<()> {
    let mode = path.metadata()?.mode();
    match excess(mode | (folder_mode & SET_GROUP_ID)) {
        0 => Ok(()),
        excess => fs::set_permissions(path, Permissions::from_mode(mode & !excess)),
    }
}
