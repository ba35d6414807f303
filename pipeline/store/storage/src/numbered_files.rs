//! A small document that several processes change, as files that are created once and never changed:
//!
//! ```text
//! <folder>/<version, 20 digits>.json    the newest one counts
//! ```
//!
//! Does not own: what is in them. Guarantee: of the processes that create one version, exactly one succeeds.

use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt;
use object_store::path::Path;
use object_store::{Error, ObjectMeta, ObjectStore, ObjectStoreExt, PutMode, Result};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

/// Time for one request.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// Replaced files are deleted after this time: no attempt takes as long, so nobody creates a deleted version again.
const KEPT_HOURS: i64 = 1;
/// Interval of listing all files. In between, a process asks for the next version only, which costs much less. The
/// interval is shorter than the time for which files are kept, so the next version is still there.
const LIST_EVERY: Duration = Duration::from_mins(30);
/// Files that one change deletes.
const DELETED_MAX: usize = 30;

/// The versions in one folder.
#[derive(Debug)]
pub struct NumberedFiles {
    store: Arc<dyn ObjectStore>,
    folder: Path,
    /// When all files were listed.
    listed: Mutex<Option<Instant>>,
}

impl NumberedFiles {
    /// It sends no request.
    pub fn new(store: Arc<dyn ObjectStore>, folder: impl Into<Path>) -> Self {
        Self { store, folder: folder.into(), listed: Mutex::default() }
    }

    /// The file of a version.
    #[must_use]
    pub fn path(&self, number: u64) -> Path {
        self.folder.clone().join(format!("{number:020}.json"))
    }

    /// Whether the version after the last known one may have been deleted meanwhile.
    pub fn needs_listing(&self) -> bool {
        self.listed.lock().is_none_or(|listed| listed.elapsed() >= LIST_EVERY)
    }

    /// The number of the newest version, if that is later than `known`.
    ///
    /// # Errors
    /// If the store does not answer. This applies to all methods that make requests.
    pub async fn newest_after(&self, known: u64) -> Result<Option<u64>> {
        let newer = self.store.list_with_offset(Some(&self.folder), &self.path(known));
        let newer: Vec<ObjectMeta> = answered(newer.try_collect()).await?;

        *self.listed.lock() = Some(Instant::now());
        Ok(newer.iter().filter_map(number).max())
    }

    /// The content of a version, if it exists. Of a larger one than `bytes_max`, it returns one more byte.
    ///
    /// # Errors
    /// As [`Self::newest_after`].
    pub async fn read(&self, number: u64, bytes_max: usize) -> Result<Option<Vec<u8>>> {
        let path = self.path(number);
        let found = match answered(self.store.get(&path)).await {
            Err(Error::NotFound { .. }) => return Ok(None),
            found => found?,
        };

        let content = if found.meta.size > bytes_max as u64 {
            answered(self.store.get_range(&path, 0..bytes_max as u64 + 1)).await?
        } else {
            answered(found.bytes()).await?
        };
        Ok(Some(content.into()))
    }

    /// Returns whether this call has created the version. An earlier attempt without a response may have.
    ///
    /// # Errors
    /// As [`Self::newest_after`].
    pub async fn create(&self, number: u64, content: Vec<u8>) -> Result<bool> {
        match answered(self.store.put_opts(&self.path(number), content.into(), PutMode::Create.into())).await
        {
            Ok(_) => Ok(true),
            Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Deletes some of the versions that were replaced long before the newest was created.
    ///
    /// # Errors
    /// As [`Self::newest_after`].
    pub async fn clean_up(&self, newest: u64) -> Result<()> {
        let files: Vec<ObjectMeta> = answered(self.store.list(Some(&self.folder)).try_collect()).await?;
        let Some(last) = files.iter().find(|file| number(file) == Some(newest)) else { return Ok(()) };

        let is_old = |file: &&ObjectMeta| {
            number(file).is_some_and(|number| number < newest)
                && (last.last_modified - file.last_modified).num_hours() >= KEPT_HOURS
        };
        for file in files.iter().filter(is_old).take(DELETED_MAX) {
            answered(self.store.delete(&file.location)).await?;
        }
        Ok(())
    }
}

fn number(file: &ObjectMeta) -> Option<u64> {
    file.location.filename()?.strip_suffix(".json")?.parse().ok()
}

/// The answer of the store, if it comes in time.
async fn answered<T>(answer: impl Future<Output = Result<T>>) -> Result<T> {
    let late =
        |elapsed: tokio::time::error::Elapsed| Error::Generic { store: "bucket", source: elapsed.into() };
    timeout(ANSWER_TIMEOUT, answer).await.map_err(late)?
}
