//! The bucket that a restore or move writes to.
//! Guarantee: no trace in it is overwritten, and it is marked as unfinished until it is complete.

use std::collections::BTreeMap;

use bytes::Bytes;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use vivace_ledger::ledger_folder;
use vivace_storage::watch;

use super::destination::{delete, is_backup};
use super::files::{create_once, read, read_if_present, sizes};
use crate::admin_error::{AdminError, Result, failed};
use crate::installation::InstallationId;

/// The overrides that were set by the API. Only the newest file counts.
const OVERRIDES: &str = "overrides";

/// The mark of a bucket that a restore or move has not completed. It says which one.
#[derive(Debug, PartialEq, Eq)]
pub struct Unfinished(pub String);

impl Unfinished {
    /// Each process lists this folder at its start, so the mark costs no request.
    #[must_use]
    pub fn path() -> Path {
        ledger_folder().join("unfinished.txt")
    }

    /// The mark of a bucket, if it has one.
    ///
    /// # Errors
    /// If the store does not answer.
    pub async fn find(store: &dyn ObjectStore) -> Result<Option<Self>> {
        let content = read_if_present(store, &Self::path()).await?;
        Ok(content.map(|content| Self(String::from_utf8_lossy(&content).into_owned())))
    }

    /// Refuses a bucket that has a mark.
    ///
    /// # Errors
    /// Says what to do.
    pub async fn refuse(store: &dyn ObjectStore) -> Result<()> {
        let Some(Self(work)) = Self::find(store).await? else { return Ok(()) };
        Err(AdminError::Refused(format!(
            "the data is incomplete: {work} has not finished. If it no longer runs, run it again"
        )))
    }

    /// Marks a bucket that is empty, or that other work has left before it wrote a ledger.
    ///
    /// # Errors
    /// [`AdminError::Refused`] if it has other data.
    pub async fn claim(&self, store: &dyn ObjectStore) -> Result<()> {
        // A backup without blocks would look empty.
        if is_backup(store).await? {
            return Err(AdminError::Refused(
                "the target is the destination of a backup: use an empty data folder (VIVACE_DATA_DIR), or an empty \
                 bucket or prefix (VIVACE_STORAGE_URL)"
                    .into(),
            ));
        }

        match Self::find(store).await? {
            // Without a ledger, the blocks of other work are only orphans.
            Some(Self(work)) if has_ledger(store).await? => Err(AdminError::Refused(format!(
                "the target has part of other data: {work} has not finished. Finish that, or use an empty data folder \
                 (VIVACE_DATA_DIR), or an empty bucket or prefix (VIVACE_STORAGE_URL)"
            ))),
            None if has_data(store).await? => Err(AdminError::Refused(
                "the target has traces or overrides already, and nothing is overwritten: use an empty data folder \
                 (VIVACE_DATA_DIR), or an empty bucket or prefix (VIVACE_STORAGE_URL)"
                    .into(),
            )),
            Some(_) | None => self.mark(store).await,
        }
    }

    /// Marks a bucket, whatever it has.
    ///
    /// # Errors
    /// If the store does not answer.
    pub async fn mark(&self, store: &dyn ObjectStore) -> Result<()> {
        let path = Self::path();
        store.put(&path, self.0.clone().into()).await.map(drop).map_err(failed("write", &path))
    }

    /// Removes the mark.
    ///
    /// # Errors
    /// If the store does not answer.
    pub async fn finish(self, store: &dyn ObjectStore) -> Result<()> {
        let path = Self::path();
        store.delete(&path).await.map_err(failed("delete", &path))
    }
}

/// Whether a bucket has more than a process leaves that never got a span.
///
/// # Errors
/// If the store does not answer.
pub async fn has_data(store: &dyn ObjectStore) -> Result<bool> {
    Ok(has_ledger(store).await?
        || has_folders(store, &Path::from("blocks")).await?
        || !sizes(store, OVERRIDES).await?.is_empty()
        || !sizes(store, vivace_saved::FOLDER).await?.is_empty()
        || !sizes(store, watch::FOLDER).await?.is_empty())
}

/// Whether a bucket has ever stored a span.
///
/// # Errors
/// If the store does not answer.
pub async fn has_ledger(store: &dyn ObjectStore) -> Result<bool> {
    has_folders(store, &ledger_folder()).await
}

/// Deletes the chains, overrides, incidents and saved files of unfinished work. No process has run on them.
pub(super) async fn clear_ledger(store: &dyn ObjectStore) -> Result<()> {
    let mut files = sizes(store, ledger_folder().as_ref()).await?;
    files.retain(|path, _| path.parts().count() > 2);
    files.extend(sizes(store, OVERRIDES).await?);
    files.extend(sizes(store, vivace_saved::FOLDER).await?);
    files.extend(sizes(store, watch::FOLDER).await?);
    delete(store, files.keys()).await
}

async fn has_folders(store: &dyn ObjectStore, folder: &Path) -> Result<bool> {
    let listed = store.list_with_delimiter(Some(folder)).await.map_err(failed("list", folder))?;
    Ok(!listed.common_prefixes.is_empty())
}

/// The identity of a bucket, overrides, and the documents about incidents.
pub(super) async fn settings_files(store: &dyn ObjectStore) -> Result<Vec<(Path, Bytes)>> {
    let id = InstallationId::read(store).await?;
    let mut files = Vec::from_iter(id.map(|id| (InstallationId::path(), id.encode())));
    for folder in [OVERRIDES, watch::FOLDER] {
        for path in newest_versions(store, folder).await? {
            let content = read(store, &path).await?;
            files.push((path, content));
        }
    }
    Ok(files)
}

/// The last numbered file of a folder, and of each folder below it.
async fn newest_versions(store: &dyn ObjectStore, folder: &str) -> Result<Vec<Path>> {
    let mut versions: Vec<Path> = sizes(store, folder).await?.into_keys().collect();
    versions.retain(|path| path.extension() == Some("json"));
    versions.sort();

    let mut newest = BTreeMap::new();
    for path in versions {
        let parent = path.as_ref().rsplit_once('/').map(|(parent, _)| parent.to_owned());
        newest.insert(parent, path);
    }
    Ok(newest.into_values().collect())
}

/// The newest sound version before a damaged one of the [`settings_files`], to which a server falls back, too.
pub(super) async fn sound_predecessor(
    store: &dyn ObjectStore,
    damaged: &Path,
) -> Result<Option<(Path, Bytes)>> {
    let Some((folder, _)) = damaged.as_ref().rsplit_once('/') else { return Ok(None) };
    if folder != OVERRIDES && !damaged.prefix_matches(&watch::FOLDER.into()) {
        return Ok(None);
    }

    let mut versions: Vec<Path> = sizes(store, folder).await?.into_keys().collect();
    versions.retain(|path| path < damaged && path.extension() == Some("json"));
    versions.sort();

    for path in versions.into_iter().rev() {
        let content = read(store, &path).await?;
        // Old lists of answers are emptied, and are no object then.
        if content.starts_with(b"{") && check_setting(&path, &content).is_ok() {
            return Ok(Some((path, content)));
        }
    }
    Ok(None)
}

/// Verifies one of the [`settings_files`].
pub(super) fn check_setting(path: &Path, content: &[u8]) -> Result<()> {
    match vivace_model::checked_json::from_slice::<serde_json::Value>(content) {
        Ok(_) => Ok(()),
        Err(error) => Err(AdminError::Damaged(path.clone(), error.to_string())),
    }
}

/// Writes a file of the ledger or of the settings.
pub(super) async fn install(store: &dyn ObjectStore, path: &Path, content: Bytes) -> Result<()> {
    // A process that ran on the empty bucket has given it an identity.
    if *path == InstallationId::path() {
        store.put(path, content.into()).await.map_err(failed("write", path))?;
    } else if !create_once(store, path, content).await? {
        return Err(AdminError::Refused(format!(
            "another process has written {path} in the target: stop it, and begin again with an empty target"
        )));
    }
    Ok(())
}
