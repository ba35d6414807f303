//! The folder or prefix that a backup is written to.
//! Owns: its label, committing a manifest, and deleting what no restore point needs.
//! Guarantee: of two runs that began with the same backup, one commits. Only that one deletes files, and only those
//! that were there before it read the ledger. Without conditional writes or a lock, two runs must not commit at the
//! same moment.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use vivace_ledger::ledger_folder;
use vivace_storage::is_unsupported;

use super::files::{FILES_AT_ONCE, create_once, read, sizes};
use super::manifest::{BLOCKS, MANIFESTS, Manifest, RUNS};
use crate::admin_error::{AdminError, Result, failed};
use crate::redact::journal;

/// Marks a folder in which backups may delete files.
const LABEL: &str = "vivace-backup.txt";
const LABEL_TEXT: &str = "This is a backup of Vivace. `vivace restore` restores it, and `vivace restore --check` verifies it.\n\
                          Keep nothing else here: `vivace backup` deletes the files that it no longer needs.\n";
/// The top-level folders of a backup.
pub const BACKUP_FOLDERS: [&str; 5] = [MANIFESTS, RUNS, BLOCKS, journal::FOLDER, vivace_saved::FOLDER];

/// Where a backup is written.
#[derive(Clone, Debug)]
pub struct Destination {
    /// The folder or prefix.
    pub store: Arc<dyn ObjectStore>,
    /// The bytes that the backup may add, if it is in a folder. The caller locks a folder, which may not be able to
    /// create a file exclusively.
    pub free_bytes: Option<u64>,
}

/// The names of the files that some restore points need.
#[derive(Debug, Default)]
pub(super) struct Needed(HashSet<String>);

impl Needed {
    pub(super) fn add(&mut self, manifest: &Manifest) {
        self.0.extend(manifest.files.keys().cloned());
        self.0.extend(Manifest::copies(&manifest.id).map(String::from));
    }

    pub(super) fn contains(&self, path: &Path) -> bool {
        self.0.contains(path.as_ref())
    }
}

impl Destination {
    /// Labels an empty destination, and refuses one that has other files.
    ///
    /// # Errors
    /// [`AdminError::Refused`]; or the store does not answer.
    pub async fn label(&self) -> Result<()> {
        let label = Path::from(LABEL);
        let listed = self.store.list_with_delimiter(None).await.map_err(failed("list", &Path::default()))?;
        let names: Vec<_> =
            listed.objects.into_iter().map(|file| file.location).chain(listed.common_prefixes).collect();
        if names.contains(&label) {
            return self.refuse_ledger().await;
        }

        if let Some(other) = names.iter().find(|name| !["", "lost+found"].contains(&name.as_ref())) {
            return Err(AdminError::Refused(format!(
                "the destination is neither empty nor a backup: it has {other}. Use a folder or prefix of its own"
            )));
        }
        self.store.put(&label, LABEL_TEXT.into()).await.map(drop).map_err(failed("write", &label))
    }

    /// A store may have been copied beside the label. A backup would delete its blocks, as no point needs them.
    async fn refuse_ledger(&self) -> Result<()> {
        let folder = ledger_folder();
        let listed = self.store.list_with_delimiter(Some(&folder)).await.map_err(failed("list", &folder))?;
        if listed.common_prefixes.is_empty() {
            return Ok(());
        }
        Err(AdminError::Refused(
            "the destination is also the store of an installation. Use a folder or prefix of its own".into(),
        ))
    }

    /// The files of the backup, with their sizes.
    pub(super) async fn list(&self) -> Result<HashMap<Path, u64>> {
        let mut present = HashMap::new();
        for folder in BACKUP_FOLDERS {
            present.extend(sizes(&*self.store, folder).await?);
        }
        Ok(present)
    }

    /// Writes the copies of a manifest, by which a later manifest can name the point.
    pub(super) async fn write_copies(&self, manifest: &Manifest) -> Result<()> {
        let content = manifest.encode();
        for path in Manifest::copies(&manifest.id) {
            self.store.put(&path, content.clone().into()).await.map_err(failed("write", &path))?;
        }
        Ok(())
    }

    /// Makes a manifest the newest one.
    pub(super) async fn commit(&self, commit: u64, manifest: &Manifest) -> Result<()> {
        let path = Manifest::path(commit);
        let content = manifest.encode();

        let too_late = || AdminError::Refused("another backup to this destination has finished first".into());

        // Some stores ignore the condition of a write.
        if sizes(&*self.store, MANIFESTS).await?.keys().any(|other| *other >= path) {
            return Err(too_late());
        }

        let is_ours = match create_once(&*self.store, &path, content.clone()).await {
            // Creating a file exclusively takes hard links, which exFAT and many shares lack. Some buckets have
            // no conditional writes.
            Err(AdminError::Store { source, .. }) if self.free_bytes.is_some() || is_unsupported(&source) => {
                self.store.put(&path, content.clone().into()).await.map_err(failed("write", &path))?;
                read(&*self.store, &path).await? == content
            }
            created => created?,
        };
        // A number is free again once its manifest was deleted.
        if !is_ours || sizes(&*self.store, MANIFESTS).await?.keys().any(|other| *other > path) {
            return Err(too_late());
        }
        Ok(())
    }
}

/// Whether a store has the label of a backup.
pub(crate) async fn is_backup(store: &dyn ObjectStore) -> Result<bool> {
    let label = Path::from(LABEL);
    match store.head(&label).await {
        // Keys that are limited to Vivace's own folders get a refusal for any other name.
        Err(object_store::Error::NotFound { .. } | object_store::Error::PermissionDenied { .. }) => Ok(false),
        found => found.map(|_| true).map_err(failed("read", &label)),
    }
}

pub(super) async fn delete(store: &dyn ObjectStore, paths: impl Iterator<Item = &Path>) -> Result<()> {
    let deletions =
        stream::iter(paths).map(async |path| store.delete(path).await.map_err(failed("delete", path)));
    deletions.buffer_unordered(FILES_AT_ONCE).try_collect().await
}
