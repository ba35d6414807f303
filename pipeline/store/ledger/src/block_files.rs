//! Deletes the files of blocks.
//! Does not own: which files may go. That is for the caller to know.

use std::sync::Arc;

use futures::{StreamExt, stream};
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use tracing::warn;
use vivace_model::causes;

/// Files deleted concurrently.
const DELETES_AT_ONCE: usize = 8;

/// Deletes files that no entry names any more, or ever will. Returns those that are gone. The others are found as
/// orphans later.
pub async fn delete_files(store: &Arc<dyn ObjectStore>, files: Vec<Path>) -> Vec<Path> {
    let deletes = files.into_iter().map(|path| {
        let store = Arc::clone(store);
        async move {
            match store.delete(&path).await {
                Ok(()) => Ok(path),
                Err(error) => Err((path, error)),
            }
        }
    });
    let results: Vec<_> = stream::iter(deletes).buffer_unordered(DELETES_AT_ONCE).collect().await;
    let mut failures = results.iter().filter_map(|result| result.as_ref().err());
    if let Some((path, error)) = failures.next() {
        warn!(%path, others = failures.count(), error = causes(error), "failed to delete a file");
    }
    results.into_iter().flatten().collect()
}
