//! Checks the file of a block by the checksums that it was written with. The ledger has no checksum of a file, so this
//! is the only proof that a block is sound before it is copied.

use std::sync::Arc;

use bytes::Bytes;
use object_store::memory::InMemory;
use object_store::path::Path;
use object_store::{ObjectStore, ObjectStoreExt};
use vivace_block::{BlockError, BlockReader, Metrics, ReaderConfig};
use vivace_model::block::BlockLayout;

use super::error::{BackupError, Result, failed};

/// Reads the block one row group at a time.
pub(crate) async fn verify_block(store: Arc<dyn ObjectStore>, path: &Path, bytes: u64) -> Result<()> {
    // A reader of its own, so that its caches end with the block.
    let reader = BlockReader::new(store, ReaderConfig::default(), Metrics::default());
    match Box::pin(missed_trace(&reader, path, bytes)).await {
        Ok(false) => Ok(()),
        Ok(true) => Err(BackupError::Damaged(path.clone(), "its Bloom filter lacks a trace".into())),
        Err(error) => Err(BackupError::of_block(path, error)),
    }
}

/// As [`verify_block`], for a file that is in memory.
pub(super) async fn verify_content(path: &Path, content: &Bytes) -> Result<()> {
    let store = InMemory::new();
    store.put(path, content.clone().into()).await.map_err(failed("write", path))?;
    verify_block(Arc::new(store), path, content.len() as u64).await
}

/// Reads all pages, and says whether a lookup would miss a trace.
async fn missed_trace(
    reader: &BlockReader,
    path: &Path,
    bytes: u64,
) -> std::result::Result<bool, BlockError> {
    let scan = reader.open(path, bytes).await?;
    for group in 0..scan.row_groups() {
        match scan.layout() {
            // This compares the checksums without decompressing, as a merge does.
            BlockLayout::ByTime => drop(scan.stored(group).await?),
            BlockLayout::ById => drop(scan.all_columns(group, 0..scan.rows(group)).await?),
        }
        scan.check_unread(group).await?;

        if scan.missed_trace(group, &scan.runs(group).await?).await?.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}
