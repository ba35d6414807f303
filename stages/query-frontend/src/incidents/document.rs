//! A value that all query-frontends share, in numbered files of the bucket.
//! Guarantee: of two processes that replace it at once, only one succeeds. While the bucket fails, a process goes on
//! with its own copy: a message twice is better than none.

use std::sync::Arc;
use std::time::Duration;

use object_store::ObjectStore;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;
use tracing::warn;
use vivace_model::checked_json;
use vivace_storage::NumberedFiles;

/// Maximum size of a file. A larger one counts as damaged.
const FILE_BYTES_MAX: usize = 64 << 20;
/// Maximum number of attempts to create the next version before another process does.
const ATTEMPTS_MAX: usize = 10;
/// Minimum interval of deleting old versions, which costs a listing.
const CLEAN_UP_EVERY: Duration = Duration::from_mins(10);

#[derive(Debug)]
pub(super) struct Document<T> {
    files: NumberedFiles,
    /// The newest version that this process knows; 0 if there is none.
    number: u64,
    value: Arc<T>,
    file_bytes: usize,
    versions_read: u64,
    /// Whether the last refresh has succeeded. Otherwise the next number may be that of a deleted version.
    is_current: bool,
    /// Whether the value has changes that the bucket lacks.
    is_ahead: bool,
    cleaned_up: Option<Instant>,
}

#[derive(Debug, thiserror::Error)]
pub(super) enum DocumentError {
    #[error("failed to read or write the records of incidents")]
    Store(#[from] object_store::Error),
    #[error("failed to encode the records of incidents")]
    Encode(#[from] serde_json::Error),
    #[error("the records of incidents are not written while they cannot be read")]
    Unread,
    #[error("another process has changed the records of incidents meanwhile")]
    Conflict,
}

impl<T> Document<T>
where
    T: Clone + Default + PartialEq + Serialize + DeserializeOwned + Send + Sync + 'static,
{
    pub(super) fn new(store: &Arc<dyn ObjectStore>, folder: &str) -> Self {
        Self {
            files: NumberedFiles::new(Arc::clone(store), folder),
            number: 0,
            value: Arc::default(),
            file_bytes: 0,
            versions_read: 0,
            is_current: false,
            is_ahead: false,
            cleaned_up: None,
        }
    }

    pub(super) const fn value(&self) -> &Arc<T> {
        &self.value
    }

    pub(super) const fn exists(&self) -> bool {
        self.number > 0
    }

    pub(super) const fn file_bytes(&self) -> usize {
        self.file_bytes
    }

    /// It grows whenever the value is replaced by that of another process.
    pub(super) const fn versions_read(&self) -> u64 {
        self.versions_read
    }

    /// Reads the versions after the known one. That is cheap, but stops at one that a redaction has deleted.
    pub(super) async fn refresh(&mut self) -> Result<(), DocumentError> {
        if !self.is_current || self.files.needs_listing() {
            return self.refresh_by_listing().await;
        }

        self.is_current = false;
        while let Some(json) = self.files.read(self.number + 1, FILE_BYTES_MAX).await? {
            self.decode(self.number + 1, json).await;
            self.number += 1;
        }
        self.is_current = true;
        Ok(())
    }

    /// Reads the newest version, or the one before it if that is damaged.
    pub(super) async fn refresh_by_listing(&mut self) -> Result<(), DocumentError> {
        self.is_current = false;
        let newest = self.files.newest_after(0).await?.unwrap_or_default();

        // Retention has deleted the document, so its numbers begin again.
        if newest < self.number {
            self.adopt(T::default(), 0);
            self.number = 0;
        }

        for number in (self.number + 1..=newest).rev().take(2) {
            if let Some(json) = self.files.read(number, FILE_BYTES_MAX).await?
                && self.decode(number, json).await
            {
                break;
            }
        }
        self.number = newest;
        self.is_current = true;
        Ok(())
    }

    /// Stores the next version. After a conflict, the value is the other process's. After any other error, it is
    /// replaced in this process alone.
    pub(super) async fn replace(&mut self, next: T) -> Result<(), DocumentError> {
        if next == *self.value && !self.is_ahead {
            return Ok(());
        }
        self.value = Arc::new(next);
        self.is_ahead = true;
        if !self.is_current {
            return Err(DocumentError::Unread);
        }

        let value = Arc::clone(&self.value);
        let json = vivace_compute::run(move || checked_json::to_vec(&*value)).await?;
        let number = self.number + 1;

        // An attempt without a response may have created the file.
        if !self.files.create(number, json.clone()).await?
            && self.files.read(number, FILE_BYTES_MAX).await?.as_ref() != Some(&json)
        {
            self.refresh_by_listing().await?;
            return Err(DocumentError::Conflict);
        }

        self.number = number;
        self.file_bytes = json.len();
        self.is_ahead = false;
        self.clean_up().await;
        Ok(())
    }

    /// Applies `change`, again after a conflict, and returns what it has returned the last time.
    pub(super) async fn change<R: Send>(
        &mut self,
        change: impl Fn(&mut T) -> R + Send,
    ) -> (R, Result<(), DocumentError>) {
        let mut attempts = 0;
        loop {
            let mut next = T::clone(&self.value);
            let result = change(&mut next);
            attempts += 1;

            match self.replace(next).await {
                Err(DocumentError::Conflict) if attempts < ATTEMPTS_MAX => {}
                stored => return (result, stored),
            }
        }
    }

    /// Returns whether the file is sound. Otherwise the value stays as it is.
    async fn decode(&mut self, number: u64, json: Vec<u8>) -> bool {
        let bytes = json.len();
        match vivace_compute::run_over(bytes, move || checked_json::from_slice::<T>(&json)).await {
            Ok(value) => {
                self.adopt(value, bytes);
                true
            }
            Err(error) => {
                let path = self.files.path(number);
                warn!(%path, %error, "the records of incidents are damaged, so open ones may be sent again");
                self.is_ahead = true;
                false
            }
        }
    }

    fn adopt(&mut self, value: T, file_bytes: usize) {
        self.value = Arc::new(value);
        self.file_bytes = file_bytes;
        self.versions_read += 1;
        self.is_ahead = false;
    }

    async fn clean_up(&mut self) {
        if self.cleaned_up.is_some_and(|time| time.elapsed() < CLEAN_UP_EVERY) {
            return;
        }

        self.cleaned_up = Some(Instant::now());
        if let Err(error) = self.files.clean_up(self.number).await {
            warn!(%error, "cannot delete old records of incidents, trying again later");
        }
    }
}

#[cfg(test)]
mod tests {
    use object_store::ObjectStoreExt;
    use object_store::memory::InMemory;

    use super::*;

    async fn open(store: &Arc<dyn ObjectStore>) -> Document<Vec<u8>> {
        let mut document = Document::new(store, "test");
        document.refresh().await.unwrap();
        document
    }

    #[tokio::test]
    async fn a_file_with_a_flipped_bit_gives_way_to_the_version_before() {
        let store: Arc<dyn ObjectStore> = Arc::new(InMemory::new());
        let mut document = open(&store).await;
        document.replace(vec![1]).await.unwrap();
        document.replace(vec![2]).await.unwrap();

        let path = document.files.path(2);
        let sound = store.get(&path).await.unwrap().bytes().await.unwrap();
        for bit in 0..sound.len() * 8 {
            let mut damaged = sound.to_vec();
            damaged[bit / 8] ^= 1 << (bit % 8);
            store.put(&path, damaged.into()).await.unwrap();

            assert_eq!(**open(&store).await.value(), [1], "bit {bit}");
        }
    }

    #[tokio::test]
    async fn the_second_of_two_writers_goes_on_from_the_first() {
        let store: Arc<dyn ObjectStore> = Arc::new(InMemory::new());
        let mut first = open(&store).await;
        let mut second = open(&store).await;
        let mut third = open(&store).await;

        first.replace(vec![1]).await.unwrap();
        assert!(matches!(second.replace(vec![2]).await, Err(DocumentError::Conflict)));
        third.change(|value| value.push(3)).await.1.unwrap();
        assert_eq!(**open(&store).await.value(), [1, 3]);
    }
}
