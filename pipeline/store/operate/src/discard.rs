//! Discards blocks that a replay replaced.

use std::sync::Arc;

use vivace_ledger::{Appended, BlockMeta, EntryBody, PartitionState, delete_files, retry_after};
use vivace_model::Partition;

use crate::{Bucket, OperateError};

/// Result of [`discard`].
#[derive(Debug)]
pub struct Discarded {
    /// The blocks that the ledger no longer names.
    pub blocks: Vec<Arc<BlockMeta>>,
    /// How many of their files could not be deleted. These become orphans.
    pub undeleted: usize,
}

/// Discards the superseded blocks of earlier generations: appends the ledger entry, then deletes their files.
///
/// # Errors
/// [`OperateError::Ledger`]; nothing was deleted then.
pub async fn discard(bucket: &Bucket, partition: Partition) -> Result<Discarded, OperateError> {
    let chain = bucket.chain(partition);
    let known = chain.load().await?;
    let mut superseded = Vec::new();
    let body = |state: &PartitionState| {
        superseded = state.superseded().to_vec();
        let blocks: Vec<_> = superseded.iter().map(|block| block.id).collect();
        (!blocks.is_empty()).then_some(EntryBody::Discarded { blocks })
    };
    match chain.append_to_newest(&known, &bucket.random, body, |_| retry_after(None)).await? {
        Appended::Listed(_) => {
            let deleted =
                delete_files(&bucket.store, superseded.iter().map(|block| block.path()).collect()).await;
            Ok(Discarded { undeleted: superseded.len() - deleted.len(), blocks: superseded })
        }
        Appended::Outdated(_) => Ok(Discarded { blocks: superseded, undeleted: 0 }),
        Appended::Unknown(error) => Err(error.into()),
    }
}
