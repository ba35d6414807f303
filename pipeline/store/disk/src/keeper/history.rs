//! Deletes the oldest entries of a ledger, which would otherwise fill any limit in the end.
//! Guarantee: only entries before a readable snapshot go, and in order. So a crash leaves no gap, and a writer with an
//! old state misses its last entry before the next number is free again.

use object_store::{ObjectStore, ObjectStoreExt};
use tracing::info;
use vivace_ledger::{Chain, LedgerError, ledger_folder};

/// Readers fall back on this many snapshots, and need the entries after each.
const SNAPSHOTS_KEPT: usize = 8;
/// Bounds of the entries that go at once.
const TRIMMED_MIN: usize = 64;
const TRIMMED_MAX: usize = 20_000;

#[derive(Debug, thiserror::Error)]
pub(super) enum TrimError {
    #[error(transparent)]
    Read(#[from] LedgerError),
    #[error(transparent)]
    Delete(#[from] object_store::Error),
}

/// Deletes a quarter of the entries that no reader needs, and returns whether there were enough. The others stay,
/// because orphans are collected only as far back as entries reach.
pub(super) async fn trim(store: &dyn ObjectStore, chain: &Chain, topic: &str) -> Result<bool, TrimError> {
    let (entries, snapshots) = chain.listed().await?;
    let Some(&kept) = snapshots.iter().nth_back(SNAPSHOTS_KEPT - 1) else { return Ok(false) };
    let unneeded = entries.partition_point(|sequence| *sequence < kept);
    if unneeded < TRIMMED_MIN || chain.snapshot(kept).await?.is_none() {
        return Ok(false);
    }
    chain.refuse_unsafe_store().await?;

    let (count, partition) = ((unneeded / 4).clamp(TRIMMED_MIN, TRIMMED_MAX), chain.partition());
    let file = |name: String| ledger_folder().join(topic).join(partition.to_string()).join(name);
    for sequence in &entries[..count] {
        if snapshots.contains(sequence) {
            store.delete(&file(format!("snapshot-{sequence:020}.json"))).await?;
        }
        store.delete(&file(format!("{sequence:020}.json"))).await?;
    }
    info!(%partition, entries = count, "deleted old ledger entries, to stay within VIVACE_DISK_LIMIT");
    Ok(true)
}
