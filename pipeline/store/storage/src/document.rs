//! A small value that several processes change by compare-and-swap, as numbered JSON files that have a checksum.
//! Owns: finding the newest version, conflicts, the fallback after damage, and when old versions go.
//! Does not own: what the value means, and whom to tell of damage.
//! Guarantee: of two processes that store different next versions at once, only one succeeds. The value is that of the
//! newest version, or [`Document::damage`] says that it may not be.

mod files;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use object_store::ObjectStore;
use object_store::path::Path;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::Instant;
use tracing::warn;
use vivace_model::{ByteSize, causes, checked_json};
use xxhash_rust::xxh3::xxh3_64;

pub use self::files::NumberedFiles;

/// Default maximum size of a file. A larger one is not written, and counts as damaged.
const FILE_BYTES_MAX: ByteSize = ByteSize::mib(64);
/// Maximum number of compare-and-swaps for one change.
const ATTEMPTS_MAX: usize = 20;
/// Maximum number of versions that a reader tries, from the newest down, to find a sound one.
const FALLBACK_VERSIONS_MAX: usize = 8;
/// Interval of listing all versions. In between, a process asks only for the next one, which costs much less. Replaced
/// versions stay for longer, so the next one is still there.
const LIST_EVERY: Duration = Duration::from_mins(30);
/// Minimum interval of deleting old versions, which costs a listing.
const CLEAN_UP_EVERY: Duration = Duration::from_mins(10);

/// One process's copy of a value in the store.
#[derive(Debug)]
pub struct Document<T> {
    files: NumberedFiles,
    file_bytes_max: ByteSize,
    /// The newest version that this process knows of, even if it is damaged; 0 if there is none.
    number: u64,
    value: Arc<T>,
    source: Source,
    damage: Option<Damage>,
    versions_read: u64,
    /// Whether the last refresh has succeeded. Otherwise the next number may be that of a deleted version.
    is_current: bool,
    /// Whether the value has changes that the store lacks.
    is_ahead: bool,
    listed: Option<Instant>,
    cleaned_up: Option<Instant>,
}

/// The file that a value was read from, or written to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Source {
    number: u64,
    bytes: usize,
    /// An operator may replace a file, so its number does not identify it.
    hash: u64,
}

/// The newest version of a document cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{path} is damaged ({problem})")]
pub struct Damage {
    path: Path,
    problem: String,
}

/// Why a document was not read or stored.
#[derive(Debug, thiserror::Error)]
pub enum DocumentError {
    /// The store did not answer, or refused. A write may have succeeded all the same.
    #[error("failed to read or write a document")]
    Store(#[from] object_store::Error),
    /// The value has no JSON.
    #[error("failed to encode a document")]
    Encode(#[from] serde_json::Error),
    /// The value exceeds this limit.
    #[error("the file would be larger than {0}")]
    TooLarge(ByteSize),
    /// The last refresh has failed.
    #[error("a document is not written while it cannot be read")]
    Unread,
    /// Another process was first.
    #[error("another process has changed the document meanwhile")]
    Conflict,
}

impl<T> Document<T>
where
    T: Clone + Default + PartialEq + Serialize + DeserializeOwned + Send + Sync + 'static,
{
    /// It has the default value, and sends no request.
    pub fn new(store: &Arc<dyn ObjectStore>, folder: &str) -> Self {
        Self {
            files: NumberedFiles::new(Arc::clone(store), folder),
            file_bytes_max: FILE_BYTES_MAX,
            number: 0,
            value: Arc::default(),
            source: Source::default(),
            damage: None,
            versions_read: 0,
            is_current: false,
            is_ahead: false,
            listed: None,
            cleaned_up: None,
        }
    }

    /// Sets the maximum size of a file.
    #[must_use]
    pub fn limited_to(self, file_bytes_max: ByteSize) -> Self {
        Self { file_bytes_max, ..self }
    }

    /// The last known value.
    pub const fn value(&self) -> &Arc<T> {
        &self.value
    }

    /// Whether the store has a version.
    pub const fn exists(&self) -> bool {
        self.number > 0
    }

    /// The number that the next version gets.
    pub const fn next_number(&self) -> u64 {
        self.number + 1
    }

    /// The size of the value's file.
    pub const fn file_bytes(&self) -> usize {
        self.source.bytes
    }

    /// It grows whenever the value is replaced by that of another process.
    pub const fn versions_read(&self) -> u64 {
        self.versions_read
    }

    /// Set while the newest version is damaged. The value is then the last sound one, or else the default.
    pub const fn damage(&self) -> Option<&Damage> {
        self.damage.as_ref()
    }

    /// Finds newer versions. That usually costs one read, but stops at a version that a redaction has deleted.
    ///
    /// # Errors
    /// If the store does not answer. The value then stays. This applies to all methods that make requests.
    pub async fn refresh(&mut self) -> Result<(), DocumentError> {
        if self.listed.is_none_or(|listed| listed.elapsed() >= LIST_EVERY) {
            return self.reload().await;
        }
        if !self.is_current || self.damage.is_some() {
            return self.refresh_by_listing().await;
        }

        self.is_current = false;
        let mut damage = None;
        while let Some(json) = self.read(self.number + 1).await? {
            damage = self.decode(self.number + 1, json).await.err();
            self.number += 1;
        }
        self.note_current(damage);
        Ok(())
    }

    /// Finds the newest version by a listing, and reads it unless it is known.
    ///
    /// # Errors
    /// As [`Self::refresh`].
    pub async fn refresh_by_listing(&mut self) -> Result<(), DocumentError> {
        let numbers = self.list().await?;
        if self.damage.is_none() && numbers.last() == Some(&self.source.number) {
            self.note_current(None);
            return Ok(());
        }
        self.read_newest_sound(&numbers).await
    }

    /// Reads the newest version even if it is known, and so notices that it was damaged or replaced since.
    ///
    /// # Errors
    /// As [`Self::refresh`].
    pub async fn reload(&mut self) -> Result<(), DocumentError> {
        let numbers = self.list().await?;
        self.read_newest_sound(&numbers).await
    }

    /// Stores the next version, for a process that must go on while the store fails.
    ///
    /// # Errors
    /// After a conflict, the value is the other process's. After any other error, it is replaced in this process alone.
    pub async fn replace(&mut self, next: T) -> Result<(), DocumentError> {
        if next == *self.value && !self.is_ahead && self.damage.is_none() {
            return Ok(());
        }
        self.value = Arc::new(next);
        self.is_ahead = true;
        if !self.is_current {
            return Err(DocumentError::Unread);
        }

        if self.create_next(Arc::clone(&self.value)).await? {
            return Ok(());
        }
        self.refresh_by_listing().await?;
        Err(DocumentError::Conflict)
    }

    /// Applies `change` by [`Self::replace`], again after a conflict, and returns what it has returned the last time.
    pub async fn change<R: Send>(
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

    /// A transaction, for a change that must take effect only once it is stored. `change` gets the newest version,
    /// again after a conflict. It returns the next value, if there is one, and its result.
    ///
    /// # Errors
    /// What `change` returns, or as [`Self::refresh`].
    pub async fn update<R: Send, E: From<DocumentError>>(
        &mut self,
        change: impl Fn(&Self) -> Result<(Option<T>, R), E> + Send,
    ) -> Result<R, E> {
        for _ in 0..ATTEMPTS_MAX {
            // The files may have been deleted, and this copy must not bring them back.
            self.reload().await?;

            let (next, result) = change(self)?;
            let Some(next) = next else { return Ok(result) };
            if self.create_next(Arc::new(next)).await? {
                return Ok(result);
            }
        }
        Err(DocumentError::Conflict.into())
    }

    /// Frees the space of the version that has just become too old for a fallback. Call it after each write of a
    /// document that a script may change in a burst. The file itself stays, so that nobody creates its number again.
    ///
    /// # Errors
    /// As [`Self::refresh`].
    pub async fn empty_superseded(&self) -> Result<(), DocumentError> {
        let superseded = self.number.saturating_sub(FALLBACK_VERSIONS_MAX as u64);
        Ok(self.files.empty(superseded).await?)
    }

    /// Deletes all versions.
    ///
    /// # Errors
    /// As [`Self::refresh`].
    pub async fn delete(self) -> Result<(), DocumentError> {
        Ok(self.files.delete_all().await?)
    }

    async fn list(&mut self) -> Result<Vec<u64>, DocumentError> {
        self.is_current = false;
        let numbers = self.files.numbers().await?;
        self.listed = Some(Instant::now());

        // Retention or an operator has deleted the value's version, so its number will be used again.
        self.number = numbers.last().copied().unwrap_or_default();
        if self.number < self.source.number {
            self.adopt(T::default(), Source::default());
        }
        Ok(numbers)
    }

    async fn read_newest_sound(&mut self, numbers: &[u64]) -> Result<(), DocumentError> {
        let known = self.source.number;
        let candidates = numbers.iter().rev().take(FALLBACK_VERSIONS_MAX);

        let mut damage = None;
        for &number in candidates.filter(|number| **number >= known) {
            let Some(json) = self.read(number).await? else {
                if number == self.number {
                    // A redaction has replaced and deleted it since the listing.
                    return Err(DocumentError::Conflict);
                }
                continue;
            };
            match self.decode(number, json).await {
                Ok(()) => break,
                Err(found) => damage = damage.or(Some(found)),
            }
        }
        self.note_current(damage);
        Ok(())
    }

    async fn read(&self, number: u64) -> Result<Option<Vec<u8>>, DocumentError> {
        Ok(self.files.read(number, self.file_bytes_max.as_usize()).await?)
    }

    /// Adopts the value of a file, unless it is known or damaged.
    async fn decode(&mut self, number: u64, json: Vec<u8>) -> Result<(), Damage> {
        let source = Source::of(number, &json);
        if source == self.source {
            return Ok(());
        }

        let path = self.files.path(number);
        if source.bytes > self.file_bytes_max.as_usize() {
            return Err(Damage { path, problem: format!("it is larger than {}", self.file_bytes_max) });
        }

        let decoded = vivace_compute::run_over(source.bytes, move || checked_json::from_slice(&json)).await;
        let value = decoded.map_err(|error| Damage { path, problem: problem_of(&error) })?;
        self.adopt(value, source);
        Ok(())
    }

    fn adopt(&mut self, value: T, source: Source) {
        self.value = Arc::new(value);
        self.source = source;
        self.versions_read += 1;
        self.is_ahead = false;
    }

    fn note_current(&mut self, damage: Option<Damage>) {
        if let Some(new) = damage.as_ref().filter(|_| damage != self.damage) {
            warn!("{new}, so the last sound version is used");
        }
        self.damage = damage;
        self.is_current = true;
    }

    /// False if another process has created that version.
    async fn create_next(&mut self, value: Arc<T>) -> Result<bool, DocumentError> {
        let encoded = Arc::clone(&value);
        let json = vivace_compute::run(move || checked_json::to_vec(&*encoded)).await?;
        if json.len() > self.file_bytes_max.as_usize() {
            return Err(DocumentError::TooLarge(self.file_bytes_max));
        }

        let number = self.next_number();
        let source = Source::of(number, &json);
        let is_created = self.files.create(number, json).await?;

        // An attempt without a response may have created the file.
        if !is_created && self.read(number).await?.is_none_or(|found| Source::of(number, &found) != source) {
            return Ok(false);
        }

        self.number = number;
        self.value = value;
        self.source = source;
        self.damage = None;
        self.is_ahead = false;
        self.clean_up().await;
        Ok(true)
    }

    async fn clean_up(&mut self) {
        if self.cleaned_up.is_some_and(|time| time.elapsed() < CLEAN_UP_EVERY) {
            return;
        }

        self.cleaned_up = Some(Instant::now());
        if let Err(error) = self.files.clean_up(self.number).await {
            warn!(error = causes(&error), "cannot delete old versions of a document, trying again later");
        }
    }
}

impl Source {
    fn of(number: u64, content: &[u8]) -> Self {
        Self { number, bytes: content.len(), hash: xxh3_64(content) }
    }
}

/// The parser's own message may quote the file, which not every reader of a warning may see.
fn problem_of(error: &serde_json::Error) -> String {
    match error.line() {
        0 => error.to_string(),
        line => format!("it is invalid at line {line}, column {}", error.column()),
    }
}
