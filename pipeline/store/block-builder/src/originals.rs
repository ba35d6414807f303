//! The listed blocks that may have the originals of resent spans.
//! Owns: for how long a block counts, reading its fingerprints, and whether its spans are still stored.
//! Does not own: the filter (`vivace_spans`), how much memory it may take (its users).
//! Guarantee: no set is listed without a span whose original was redacted or has expired.

use std::sync::Arc;
use std::time::Duration;

use futures::{StreamExt, TryStreamExt, stream};
use object_store::{ObjectStore, ObjectStoreExt};
use tracing::warn;
use vivace_block::PREAMBLE_START;
use vivace_ledger::{BlockMeta, PartitionState};
use vivace_model::{Backoff, Offset, OffsetRange, RESEND_WINDOW, TenantId, UnixNanos};
use vivace_spans::{BlockFingerprints, ClosedBlock, Originals};

/// How long a block counts after it was closed. The extra minute is for clocks that differ.
pub const REMEMBERED_FOR: Duration = RESEND_WINDOW.saturating_add(Duration::from_mins(1));
/// Files that are read concurrently.
const READS_AT_ONCE: usize = 16;
/// How often a read is retried, and after which pauses.
const RETRIES: usize = 4;
const RETRY_PAUSES: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));

/// The blocks that ingesters have made shortly before a record. Merged ones count, too: their files stay for a while.
#[derive(Debug)]
pub struct RecentBlocks {
    /// Newest first, each with the time from which its spans are still stored.
    blocks: Vec<(Arc<BlockMeta>, UnixNanos)>,
}

impl RecentBlocks {
    /// Those before the record at `offset`, which is at or near the end of the ledger.
    #[must_use]
    pub fn before(offset: Offset, state: &PartitionState, now: UnixNanos) -> Self {
        let since = state.last().map_or(now, |last| last.timestamp.min(now)).before(REMEMBERED_FOR);
        let is_recent = |block: &Arc<BlockMeta>| {
            let is_earlier = block.incarnation == state.incarnation() && block.offsets.end <= offset;
            is_earlier && block.level == 0 && block.created >= since
        };

        let listed = state.live().iter().chain(state.retired().iter().map(|retired| retired.block));
        let still_stored = |block: Arc<BlockMeta>| {
            stored_from(state, &block.tenant, block.offsets).map(|time| (block, time))
        };
        let mut blocks: Vec<_> = listed.filter(is_recent).filter_map(still_stored).collect();
        blocks.sort_by_key(|(block, _)| std::cmp::Reverse(block.offsets.start));
        Self { blocks }
    }

    /// Keeps the newest blocks while `reserve` grants the memory for the fingerprints of all so far. Returns the spans
    /// of the others.
    pub fn keep_while(&mut self, mut reserve: impl FnMut(usize) -> bool) -> u64 {
        let mut bytes = 0_usize;
        let fits = |(block, _): &&(Arc<BlockMeta>, UnixNanos)| {
            bytes = bytes.saturating_add(BlockFingerprints::bytes_for(block.rows as usize));
            reserve(bytes)
        };

        let kept = self.blocks.iter().take_while(fits).count();
        self.blocks.drain(kept..).map(|(block, _)| block.rows).sum()
    }

    /// Reads their fingerprints, oldest first. Blocks whose file is gone or has none are left out.
    ///
    /// # Errors
    /// If the store does not answer.
    pub async fn read(self, store: &dyn ObjectStore) -> Result<Vec<ClosedBlock>, object_store::Error> {
        let read = async |(block, stored_from): (Arc<BlockMeta>, UnixNanos)| {
            let closed = |fingerprints| ClosedBlock {
                tenant: block.tenant.clone(),
                offsets: block.offsets,
                closed: block.created,
                stored_from,
                fingerprints: Arc::new(fingerprints),
            };
            read_fingerprints(store, &block).await.map(|fingerprints| fingerprints.map(closed))
        };

        let reads: Vec<_> = self.blocks.into_iter().rev().map(read).collect();
        let blocks: Vec<_> = stream::iter(reads).buffered(READS_AT_ONCE).try_collect().await?;
        Ok(blocks.into_iter().flatten().collect())
    }
}

async fn read_fingerprints(
    store: &dyn ObjectStore,
    block: &BlockMeta,
) -> Result<Option<BlockFingerprints>, object_store::Error> {
    let spans = block.rows as usize;
    let range = PREAMBLE_START..PREAMBLE_START.saturating_add(BlockFingerprints::bytes_for(spans) as u64);
    if range.end > block.bytes {
        return Ok(None);
    }

    let path = block.path();
    let mut pauses = RETRY_PAUSES.take(RETRIES);
    let bytes = loop {
        match store.get_range(&path, range.clone()).await {
            Ok(bytes) => break bytes,
            Err(object_store::Error::NotFound { .. }) => return Ok(None),
            Err(error) => tokio::time::sleep(pauses.next().ok_or(error)?).await,
        }
    };

    // Earlier releases and replays store none.
    if !BlockFingerprints::are_in(&bytes) {
        return Ok(None);
    }
    let fingerprints = BlockFingerprints::decode(&bytes, spans);
    if fingerprints.is_none() {
        warn!(%path, "the fingerprints of a block are damaged, so resent spans count twice until they are merged");
    }
    Ok(fingerprints)
}

/// Whether the ledger still has all those of the originals that it has listed.
pub(crate) fn are_stored(originals: &Originals, state: &PartitionState) -> bool {
    originals.iter().all(|(tenant, original)| {
        let is_listed = original.offsets.end <= state.end();
        !is_listed || stored_from(state, tenant, original.offsets).is_some_and(|time| time <= original.end)
    })
}

/// The time from which a tenant's spans of these records are still stored: retention takes the oldest first. None if
/// they are all gone, or if any may have been redacted.
fn stored_from(state: &PartitionState, tenant: &TenantId, offsets: OffsetRange) -> Option<UnixNanos> {
    let overlaps = |other: OffsetRange| other.start < offsets.end && offsets.start < other.end;
    if state.redacted().is_some_and(overlaps) && state.may_have_redacted(tenant) {
        return None;
    }

    let has_some =
        |block: &Arc<BlockMeta>| block.incarnation == state.incarnation() && overlaps(block.offsets);
    state.blocks(tenant, None).filter(has_some).map(|block| block.start_min).min()
}
