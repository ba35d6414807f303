//! Erases the details of stored incidents, which may have values of redacted spans.
//! Guarantee: it creates the next version of each document, so a watcher cannot store what it still has in memory.

use std::sync::Arc;

use bytes::Bytes;
use futures::TryStreamExt;
use object_store::path::Path;
use object_store::{Error, ObjectMeta, ObjectStore, ObjectStoreExt, Result};
use serde_json::{Map, Value};
use vivace_model::{TenantId, checked_json};
use vivace_storage::{NumberedFiles, watch};

/// Maximum number of attempts to create the next version before a watcher does.
const ATTEMPTS_MAX: usize = 10;

/// Erases the details of the tenants that `is_affected` selects.
pub(crate) async fn erase_details(
    store: &Arc<dyn ObjectStore>,
    is_affected: impl Fn(&TenantId) -> bool,
) -> Result<()> {
    for tenant in watch::tenants(&**store).await?.into_iter().filter(is_affected) {
        // The records come first, because a watcher makes its state from them.
        for document in [watch::RECORDS, watch::STATE] {
            let folder = Path::from(watch::folder(tenant.as_str(), document));
            let erased = create_erased_version(store, &folder).await?;

            let files: Vec<ObjectMeta> = store.list(Some(&folder)).try_collect().await?;
            for file in files.iter().filter(|file| file.location < erased) {
                match delete_unless_erased(&**store, &file.location).await {
                    Ok(()) | Err(Error::NotFound { .. }) => {}
                    Err(error) => return Err(error),
                }
            }
        }
    }
    Ok(())
}

/// A document without its details. Nothing remains of a damaged one.
pub(crate) fn without_details(content: &[u8]) -> Bytes {
    let mut fields: Map<String, Value> = checked_json::from_slice(content).unwrap_or_default();
    fields.remove(watch::DETAILS);
    checked_json::with_checksum(Value::Object(fields).to_string().into()).into()
}

async fn create_erased_version(store: &Arc<dyn ObjectStore>, folder: &Path) -> Result<Path> {
    let files = NumberedFiles::new(Arc::clone(store), folder.clone());
    for _ in 0..ATTEMPTS_MAX {
        let newest = files.newest_after(0).await?.unwrap_or_default();
        let content = files.read(newest, usize::MAX).await?.unwrap_or_default();

        if files.create(newest + 1, without_details(&content).into()).await? {
            return Ok(files.path(newest + 1));
        }
    }
    Err(Error::Generic { store: "bucket", source: format!("{folder} keeps changing").into() })
}

/// The version of an earlier redaction stays, because a watcher that has not seen it yet could create it again.
async fn delete_unless_erased(store: &dyn ObjectStore, path: &Path) -> Result<()> {
    let content = store.get(path).await?.bytes().await?;
    if without_details(&content) != content {
        store.delete(path).await?;
    }
    Ok(())
}
