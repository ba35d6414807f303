//! The files of a document, and the requests for them:
//!
//! ```text
//! <folder>/<version, 20 digits>.json    the newest one counts
//! ```
//!
//! Does not own: what is in them. Guarantee: of the processes that create one version, exactly one succeeds.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{Error, ObjectMeta, ObjectStore, ObjectStoreExt, PutMode, Result};
use tokio::time::timeout;
use vivace_model::checked_json;

/// Time for one request.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// Replaced files are deleted after this time: no attempt takes as long, so nobody creates a deleted version again.
const KEPT_HOURS: i64 = 1;
/// Maximum number of files that one clean-up deletes. S3 takes them in one request.
const DELETED_MAX: usize = 1000;
/// The JSON of an emptied version. No document decodes it, so readers go on to the next version.
const TOMBSTONE: &[u8] = b"null";

/// The versions in one folder.
#[derive(Debug)]
pub struct NumberedFiles {
    store: Arc<dyn ObjectStore>,
    folder: Path,
}

impl NumberedFiles {
    /// It sends no request.
    pub fn new(store: Arc<dyn ObjectStore>, folder: impl Into<Path>) -> Self {
        Self { store, folder: folder.into() }
    }

    /// The file of a version.
    #[must_use]
    pub fn path(&self, number: u64) -> Path {
        self.folder.clone().join(format!("{number:020}.json"))
    }

    /// The numbers of all versions, the oldest first.
    ///
    /// # Errors
    /// If the store does not answer. This applies to all methods that make requests.
    pub async fn numbers(&self) -> Result<Vec<u64>> {
        Ok(self.list().await?.into_keys().collect())
    }

    /// The content of a version, if it exists. Of a larger one than `bytes_max`, it returns one more byte.
    ///
    /// # Errors
    /// As [`Self::numbers`].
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
    /// As [`Self::numbers`].
    pub async fn create(&self, number: u64, content: Vec<u8>) -> Result<bool> {
        match answered(self.store.put_opts(&self.path(number), content.into(), PutMode::Create.into())).await
        {
            Ok(_) => Ok(true),
            Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Replaces the content of a version by a tombstone, if the version exists.
    pub(super) async fn empty(&self, number: u64) -> Result<()> {
        let path = self.path(number);
        match answered(self.store.head(&path)).await {
            Err(Error::NotFound { .. }) => return Ok(()),
            found => found?,
        };

        let tombstone = checked_json::with_checksum(TOMBSTONE.to_vec());
        answered(self.store.put(&path, tombstone.into())).await.map(drop)
    }

    /// Deletes the versions that were created long before the newest. Its predecessor stays, as the fallback.
    pub(super) async fn clean_up(&self, newest: u64) -> Result<()> {
        let files = self.list().await?;
        let Some(last) = files.get(&newest) else { return Ok(()) };

        let replaced = files.range(..newest.saturating_sub(1)).map(|(_, file)| file);
        let old = replaced.filter(|file| (last.last_modified - file.last_modified).num_hours() >= KEPT_HOURS);
        let paths: Vec<Result<Path>> = old.take(DELETED_MAX).map(|file| Ok(file.location.clone())).collect();
        if paths.is_empty() {
            return Ok(());
        }

        let deleted = self.store.delete_stream(stream::iter(paths).boxed());
        answered(deleted.try_collect::<Vec<Path>>()).await.map(drop)
    }

    /// Deletes the oldest first: after an interruption, no older version may count as the newest.
    pub(super) async fn delete_all(&self) -> Result<()> {
        for file in self.list().await?.into_values() {
            answered(self.store.delete(&file.location)).await?;
        }
        Ok(())
    }

    async fn list(&self) -> Result<BTreeMap<u64, ObjectMeta>> {
        let files: Vec<ObjectMeta> = answered(self.store.list(Some(&self.folder)).try_collect()).await?;
        Ok(files.into_iter().filter_map(|file| Some((number(&file)?, file))).collect())
    }
}

fn number(file: &ObjectMeta) -> Option<u64> {
    file.location.filename()?.strip_suffix(".json")?.parse().ok()
}

/// The answer of the store, if it comes in time.
async fn answered<T>(answer: impl Future<Output = Result<T>>) -> Result<T> {
    let late =
        |elapsed: tokio::time::error::Elapsed| Error::Generic { store: "store", source: elapsed.into() };
    timeout(ANSWER_TIMEOUT, answer).await.map_err(late)?
}
