//! The records of all query-frontends, in numbered files below `incidents/` of the bucket.
//! Guarantee: of two processes that change them at once, the second starts from the result of the first. While the
//! bucket fails, a process goes on by itself: a message twice is better than none.

use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use object_store::ObjectStore;
use serde::{Deserialize, Serialize};
use tracing::warn;
use vivace_model::checked_json;
use vivace_storage::NumberedFiles;

use super::records::Records;

const FOLDER: &str = "incidents";
const FILE_BYTES_MAX: usize = 16 << 20;
/// Attempts to be the first with the next version.
const ATTEMPTS_MAX: usize = 10;

pub(super) struct Journal {
    files: NumberedFiles,
    /// The newest version that this process knows.
    number: u64,
    records: Arc<Records>,
    /// Tells its own files from equal ones of others.
    writer: u64,
    is_read: bool,
    /// Whether the records have changes that the bucket lacks.
    is_ahead: bool,
}

#[derive(Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
struct File {
    writer: u64,
    #[serde(flatten)]
    records: Records,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum JournalError {
    #[error("failed to store the records of incidents")]
    Store(#[from] object_store::Error),
    #[error("other query-frontends were first {ATTEMPTS_MAX} times")]
    Busy,
}

impl Journal {
    pub(super) fn new(store: Arc<dyn ObjectStore>) -> Self {
        let writer = RandomState::new().hash_one(0);
        Self {
            files: NumberedFiles::new(store, FOLDER),
            number: 0,
            records: Arc::default(),
            writer,
            is_read: false,
            is_ahead: false,
        }
    }

    pub(super) const fn records(&self) -> &Arc<Records> {
        &self.records
    }

    /// False once it has read the records, and none is open or may have to be told.
    pub(super) fn may_have_incidents(&self) -> bool {
        !self.is_read
            || self.records.incidents.iter().any(|record| record.ending.is_none() || record.is_urgent)
    }

    /// Reads the newest version.
    pub(super) async fn refresh(&mut self) -> Result<(), JournalError> {
        if self.files.needs_listing()
            && let Some(newest) = self.files.newest_after(self.number).await?
        {
            self.read(newest).await?;
        }
        while self.read(self.number + 1).await?.is_some() {}

        self.is_read = true;
        Ok(())
    }

    /// Applies `change`, again if another process was first, and returns what it has returned the last time. After an
    /// error it is applied in this process alone.
    pub(super) async fn change<T>(
        &mut self,
        change: impl Fn(&mut Records) -> T,
    ) -> (T, Result<(), JournalError>) {
        let mut attempts = 0;
        loop {
            let mut next = Records::clone(&self.records);
            let result = change(&mut next);
            attempts += 1;

            let stored = match self.store(&next).await {
                Ok(false) if attempts < ATTEMPTS_MAX => continue,
                Ok(false) => Err(JournalError::Busy),
                stored => stored.map(drop),
            };
            self.records = Arc::new(next);
            self.is_ahead = stored.is_err();
            return (result, stored);
        }
    }

    /// False if another process has stored a version meanwhile, which this one then knows.
    async fn store(&mut self, next: &Records) -> Result<bool, JournalError> {
        if *next == *self.records && !self.is_ahead {
            return Ok(true);
        }

        let number = self.number + 1;
        let file = File { writer: self.writer, records: next.clone() };
        let json = checked_json::to_vec(&file).expect("records have only strings and numbers");
        // An attempt without a response may have created the file.
        if !self.files.create(number, json).await? && self.read(number).await? != Some(file) {
            self.refresh().await?;
            return Ok(false);
        }

        self.number = number;
        if let Err(error) = self.files.clean_up(number).await {
            warn!(%error, "cannot delete old records of incidents, trying again after the next change");
        }
        Ok(true)
    }

    /// Goes on from a version, if it exists. After a damaged one, the records stay as they are.
    async fn read(&mut self, number: u64) -> Result<Option<File>, JournalError> {
        let Some(json) = self.files.read(number, FILE_BYTES_MAX).await? else { return Ok(None) };
        self.number = number;

        match checked_json::from_slice::<File>(&json) {
            Ok(file) => {
                self.records = Arc::new(file.records.clone());
                self.is_ahead = false;
                Ok(Some(file))
            }
            Err(error) => {
                let path = self.files.path(number);
                warn!(%path, %error, "the records of incidents are damaged, so open ones may be sent again");
                Ok(Some(File::default()))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use object_store::ObjectStoreExt;
    use object_store::memory::InMemory;

    use super::*;

    #[tokio::test]
    async fn a_file_with_a_flipped_bit_is_skipped() {
        let store = Arc::new(InMemory::new());
        let mut journal =
            Journal { writer: 7, is_ahead: true, ..Journal::new(Arc::<InMemory>::clone(&store)) };
        assert!(journal.store(&Records::default()).await.unwrap());
        assert_eq!(journal.read(1).await.unwrap().unwrap().writer, 7);

        let records = Arc::clone(journal.records());
        let path = journal.files.path(1);
        let sound = store.get(&path).await.unwrap().bytes().await.unwrap();
        for bit in 0..sound.len() * 8 {
            let mut damaged = sound.to_vec();
            damaged[bit / 8] ^= 1 << (bit % 8);
            store.put(&path, damaged.into()).await.unwrap();

            journal.read(1).await.unwrap();
            assert!(Arc::ptr_eq(journal.records(), &records), "bit {bit}");
        }
    }
}
