//! The steps that move the data of a stopped process: from its folder to a bucket, and from its log into blocks.
//! Does not own: their order, and the marks that keep processes away meanwhile (`vivace move`).
//! Guarantee: each step may be repeated.

use std::sync::Arc;

use object_store::ObjectStore;
use vivace_block_builder::find_start;

use super::error::Result;
use super::files::{Copier, SourceFile};
use super::ingest::Ingest;
use super::records::LogSource;
use super::target::{install, settings_files};
use crate::{Bucket, Replayer};

/// Copies the live blocks of all topics.
///
/// # Errors
/// If a file cannot be copied.
pub async fn copy_blocks(from: &Bucket, to: &dyn ObjectStore, copier: &Copier) -> Result<()> {
    for topic in from.all_topics().await? {
        let states = topic.states(None).await?;
        let blocks = states.iter().flat_map(|state| state.live().iter());
        let files = blocks.map(|block| SourceFile { path: block.path(), bytes: block.bytes, crc32c: None });
        if let Some(damage) = copier.copy_blocks(files, &*from.store, to).await?.pop() {
            return Err(damage);
        }
    }
    Ok(())
}

/// Copies the ledger without its history, the layout and the overrides.
///
/// # Errors
/// If a file cannot be copied, or the target has another ledger.
pub async fn copy_ledger(from: &Bucket, to: &dyn ObjectStore) -> Result<()> {
    for topic in from.all_topics().await? {
        for state in topic.states(None).await? {
            for (path, content) in topic.chain(state.partition()).files_of_copy(&state).await? {
                install(to, &path, content).await?;
            }
        }
    }
    for (path, content) in settings_files(&*from.store).await? {
        install(to, &path, content).await?;
    }
    Ok(())
}

/// Stores the records that are only in the log in blocks.
///
/// # Errors
/// If the log is not the one that the bucket's ledger has ingested, or blocks cannot be stored.
pub async fn store_log(replayer: &Replayer) -> Result<()> {
    let builder = &replayer.builder;
    let log = LogSource::Open(Arc::clone(&builder.dependencies.log));
    for partition in replayer.partitions().await? {
        let (chain, state) = Box::pin(find_start(builder, partition)).await?;
        let mut tail = log.after(&chain, &state).await?;
        let mut ingest = Ingest::new(builder, state);
        while let Some(batch) = tail.next_batch().await? {
            ingest.store(batch).await?;
        }
    }
    Ok(())
}
