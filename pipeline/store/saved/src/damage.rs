//! Remembers the damaged files that readers have met, for the status, until they are repaired or deleted.

use std::collections::BTreeMap;
use std::time::Duration;

use object_store::ObjectStore;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::file::{SavedFile, answered};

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

    /// Reads the files that are due again, and returns those that are not known to be repaired or gone.
    pub(crate) async fn check(&self, bucket: &dyn ObjectStore) -> Vec<SavedFile> {
        let mut due = self.0.lock().await.clone();
        due.retain(|_, next_check| *next_check <= Instant::now());

        for file in due.into_keys() {
            match answered(file.read(bucket)).await {
                Err(error) if !error.is_gone() => self.insert(&file).await,
                _ => self.remove(&file).await,
            }
        }
        self.0.lock().await.keys().cloned().collect()
    }
}
