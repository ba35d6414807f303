//! Access to the objects of the ledger.
//! Owns: timeouts, and what is retried.
//! Does not own: the content of objects; whether an unanswered put succeeded (the chain finds out).

use std::sync::Arc;
use std::time::Duration;

use backon::{BackoffBuilder, Retryable};
use bytes::Bytes;
use futures::StreamExt;
use object_store::path::Path;
use object_store::{Error, GetResult, ObjectStore, ObjectStoreExt, PutMode, PutOptions, PutPayload};

use crate::retry::{PAUSES, retry_after};
use crate::{LedgerError, LedgerMemory, Metrics, Violation};

/// Timeout of one attempt; then it counts as unanswered.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);

/// How a create-only put ended.
#[derive(Debug)]
pub(crate) enum Create {
    /// The object was created.
    Done,
    /// The object exists: written by an earlier attempt whose response was lost, or by another writer.
    Exists(Error),
    /// No response, or one that leaves the outcome open.
    Unknown(Error),
}

/// Why an object could not be read.
#[derive(Debug)]
pub(crate) enum ReadError {
    Store(Error),
    Damaged(Violation),
}

/// The objects of a store.
#[derive(Clone, Debug)]
pub(crate) struct Files {
    store: Arc<dyn ObjectStore>,
    pub(crate) metrics: Metrics,
    pub(crate) memory: LedgerMemory,
}

impl Files {
    pub(crate) fn new(store: Arc<dyn ObjectStore>) -> Self {
        Self { store, metrics: Metrics::default(), memory: LedgerMemory::default() }
    }

    /// One attempt to create an object.
    pub(crate) async fn create(&self, path: &Path, content: Bytes) -> Create {
        let options = PutOptions::from(PutMode::Create);
        let put = self.store.put_opts(path, PutPayload::from_bytes(content), options);
        match answered(put).await {
            Ok(_) => Create::Done,
            // Stores return either; both mean that the object exists.
            Err(error @ (Error::AlreadyExists { .. } | Error::Precondition { .. })) => Create::Exists(error),
            Err(error) => Create::Unknown(error),
        }
    }

    /// One attempt to read an object; `None` if there is none.
    pub(crate) async fn read_once(&self, path: &Path, bytes_max: u64) -> Result<Option<Bytes>, ReadError> {
        let read = async {
            let Some(object) = self.open_once(path).await.map_err(ReadError::Store)? else { return Ok(None) };
            let bytes = object.meta.size;
            if bytes > bytes_max {
                return Err(ReadError::Damaged(Violation::TooLarge { bytes, bytes_max }));
            }
            object.bytes().await.map(Some).map_err(ReadError::Store)
        };
        match tokio::time::timeout(ATTEMPT_TIMEOUT, read).await {
            Ok(result) => result,
            Err(_) => Err(ReadError::Store(unanswered())),
        }
    }

    /// One attempt to begin reading an object; `None` if there is none.
    pub(crate) async fn open_once(&self, path: &Path) -> Result<Option<GetResult>, Error> {
        match answered(self.store.get(path)).await {
            Err(Error::NotFound { .. }) => Ok(None),
            opened => opened.map(Some),
        }
    }

    /// Reads an object, with all attempts.
    pub(crate) async fn read(&self, path: &Path, bytes_max: u64) -> Result<Option<Bytes>, LedgerError> {
        let read = (|| self.read_once(path, bytes_max))
            .retry(PAUSES)
            .when(|error| matches!(error, ReadError::Store(_)))
            .notify(|_, _| {
                self.metrics.retries.inc();
            });

        read.await.map_err(|error| match error {
            ReadError::Damaged(source) => LedgerError::Corrupt { path: path.to_string(), source },
            ReadError::Store(error) => unavailable("read", path, error),
        })
    }

    /// Passes the paths of a folder after `after` to `visit`, in no particular order, with retries. A retry starts
    /// over, so a path may be visited again.
    pub(crate) async fn list(
        &self,
        folder: &Path,
        after: &Path,
        mut visit: impl FnMut(&Path),
    ) -> Result<(), LedgerError> {
        let mut pauses = PAUSES.build();
        loop {
            let mut listing = self.store.list_with_offset(Some(folder), after);
            let error = loop {
                match tokio::time::timeout(ATTEMPT_TIMEOUT, listing.next()).await {
                    Ok(Some(Ok(object))) => visit(&object.location),
                    Ok(Some(Err(error))) => break error,
                    Ok(None) => return Ok(()),
                    Err(_) => break unanswered(),
                }
            };
            if !retry_after(pauses.next()).await {
                return Err(unavailable("list", folder, error));
            }
            self.metrics.retries.inc();
        }
    }

    /// One attempt to delete an object that is not needed any more.
    pub(crate) async fn delete_once(&self, path: &Path) -> Result<(), Error> {
        answered(self.store.delete(path)).await
    }
}

pub(crate) fn unavailable(action: &'static str, path: &Path, error: Error) -> LedgerError {
    LedgerError::Unavailable { action, path: path.to_string(), source: Arc::new(error) }
}

pub(crate) async fn answered<T>(attempt: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    tokio::time::timeout(ATTEMPT_TIMEOUT, attempt).await.unwrap_or_else(|_| Err(unanswered()))
}

fn unanswered() -> Error {
    let source = format!("no answer within {} s", ATTEMPT_TIMEOUT.as_secs()).into();
    Error::Generic { store: "ledger", source }
}

#[cfg(test)]
mod tests {
    use object_store::memory::InMemory;

    use super::*;
    use crate::testing::paused;

    #[test]
    fn what_is_too_large_is_not_read() {
        paused(async {
            let (files, path) = (Files::new(Arc::new(InMemory::new())), Path::from("object"));
            assert!(matches!(files.create(&path, "12345".into()).await, Create::Done));
            assert!(matches!(files.create(&path, "12345".into()).await, Create::Exists(_)));
            assert_eq!(files.read(&path, 5).await.unwrap().unwrap(), "12345");
            let error = files.read(&path, 4).await.unwrap_err();
            let source = Violation::TooLarge { bytes: 5, bytes_max: 4 };
            assert!(matches!(error, LedgerError::Corrupt { source: found, .. } if found == source));
            files.delete_once(&path).await.unwrap();
            assert!(files.read(&path, 5).await.unwrap().is_none());
        });
    }
}
