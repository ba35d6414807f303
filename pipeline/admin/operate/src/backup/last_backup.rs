//! The note in a bucket of when its last complete backup was begun, from which processes make a metric.

use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use serde::{Deserialize, Serialize};
use vivace_ledger::ledger_folder;
use vivace_model::{UnixNanos, checked_json};

use super::files::read_if_present;
use crate::admin_error::{AdminError, Result, failed};

/// The content of `ledger/backup.json`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LastBackup {
    /// The backup has every span that was acknowledged before this time.
    pub begun: UnixNanos,
}

impl LastBackup {
    /// The file is beside the folders of the chains.
    #[must_use]
    pub fn path() -> Path {
        ledger_folder().join("backup.json")
    }

    /// `None` if there never was a backup.
    ///
    /// # Errors
    /// If the store does not answer, or the file is damaged.
    pub async fn read(store: &dyn ObjectStore) -> Result<Option<Self>> {
        let path = Self::path();
        let content = read_if_present(store, &path).await?;
        let parsed = content.map(|content| checked_json::from_slice(&content)).transpose();
        parsed.map_err(|error| AdminError::Damaged(path, error.to_string()))
    }

    /// Replaces the note.
    ///
    /// # Errors
    /// If the store does not take it.
    pub async fn write(self, store: &dyn ObjectStore) -> Result<()> {
        let path = Self::path();
        let content = checked_json::to_vec(&self).expect("a number is always JSON");
        store.put(&path, content.into()).await.map(drop).map_err(failed("write", &path))
    }
}
