//! Remembers the damaged files that readers have met, for the status, until they are repaired or deleted.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::file::{SavedFile, answered};
use crate::store::SavedStore;

/// Maximum number of remembered files. Each is read again and again, and `vivace audit --deep` names all.
const FILES_MAX: usize = 8;
/// Interval of reading a damaged file again.
const CHECK_EVERY: Duration = Duration::from_secs(30);

/// Each file with the time of its next check.
#[derive(Debug, Default)]
pub(crate) struct DamagedFiles(Mutex<BTreeMap<SavedFile, Instant>>);

impl DamagedFiles {
    pub(crate) async fn insert(&self, file: &SavedFile) {
        let mut files = self.0.lock().await;
        if files.len() < FILES_MAX || files.contains_key(file) {
            files.insert(file.clone(), Instant::now() + CHECK_EVERY);
        }
    }

    pub(crate) async fn remove(&self, file: &SavedFile) {
        self.0.lock().await.remove(file);
    }
}

impl SavedStore {
    /// Some of the files that readers have found damaged, and that still were at their last check.
    pub async fn damaged_files(&self) -> Vec<SavedFile> {
        let mut due = self.damaged.0.lock().await.clone();
        due.retain(|_, next_check| *next_check <= Instant::now());

        for file in due.into_keys() {
            match answered(file.read(&*self.bucket)).await {
                Err(error) if !error.is_gone() => self.damaged.insert(&file).await,
                _ => self.damaged.remove(&file).await,
            }
        }
        self.damaged.0.lock().await.keys().cloned().collect()
    }
}
