//! The deduplication window: the listed blocks that may have the originals of resent spans.
//! Owns: for how long a block counts, and reading its fingerprints.
//! Does not own: which of its spans are still stored (`lineage`), the filter (`vivace_spans`), how much memory that may
//! take (its users).
//! Guarantee: no set is listed without a span whose original was redacted or has expired.

mod lineage;

use std::cell::LazyCell;
use std::sync::Arc;
use std::time::Duration;

use backon::{ExponentialBuilder, Retryable};
use futures::{StreamExt, TryStreamExt, stream};
use object_store::{ObjectStore, ObjectStoreExt};
use tracing::warn;
use vivace_block::PREAMBLE_START;
use vivace_ledger::{BlockMeta, PartitionState};
use vivace_model::{Offset, OffsetRange, RESEND_WINDOW, TenantId, UnixNanos, backoff};
use vivace_spans::{BlockFingerprints, ClosedBlock, Originals};

use self::lineage::Lineages;

/// How long a block counts after it was closed. The extra minute is for clocks that differ.
pub const REMEMBERED_FOR: Duration = RESEND_WINDOW.saturating_add(Duration::from_mins(1));
/// Files that are read concurrently. Hundreds of tenants have a thousand small ones, and a query may wait for them.
const READS_AT_ONCE: usize = 64;
/// A file without fingerprints begins with a page of Parquet. A missing magic number could be damage, too.
const PAGE_HEADER_START: u8 = 0x15;
/// How often a read is retried, and after which pauses.
const RETRIES: usize = 4;
const RETRY_PAUSES: ExponentialBuilder =
    backoff::exponential(Duration::from_millis(50), Duration::from_secs(1));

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
        let lineages = LazyCell::new(|| Lineages::of(state));
        let still_stored = |block: Arc<BlockMeta>| {
            lineages.stored_from(&block.tenant, block.offsets).map(|time| (block, time))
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
            read_fingerprints(store, &block).await.map(|stored| match stored {
                StoredFingerprints::Sound(fingerprints) => Some(closed(fingerprints)),
                StoredFingerprints::Absent => None,
                StoredFingerprints::Damaged => {
                    let path = block.path();
                    warn!(%path, "the fingerprints of a block are damaged, so resent spans count twice until they are merged");
                    None
                }
            })
        };

        let reads: Vec<_> = self.blocks.into_iter().rev().map(read).collect();
        let blocks: Vec<_> = stream::iter(reads).buffered(READS_AT_ONCE).try_collect().await?;
        Ok(blocks.into_iter().flatten().collect())
    }
}

/// Whether the file of a block has fingerprints whose checksum is wrong. That does not affect its spans.
///
/// # Errors
/// If the store does not answer.
pub async fn has_damaged_fingerprints(
    store: &dyn ObjectStore,
    block: &BlockMeta,
) -> Result<bool, object_store::Error> {
    Ok(matches!(read_fingerprints(store, block).await?, StoredFingerprints::Damaged))
}

enum StoredFingerprints {
    Sound(BlockFingerprints),
    /// Merges and earlier releases store none.
    Absent,
    Damaged,
}

async fn read_fingerprints(
    store: &dyn ObjectStore,
    block: &BlockMeta,
) -> Result<StoredFingerprints, object_store::Error> {
    let spans = block.rows as usize;
    let range = PREAMBLE_START..PREAMBLE_START.saturating_add(BlockFingerprints::bytes_for(spans) as u64);
    if block.level > 0 || range.end > block.bytes {
        return Ok(StoredFingerprints::Absent);
    }

    let path = block.path();
    let read = (|| store.get_range(&path, range.clone()))
        .retry(RETRY_PAUSES.with_max_times(RETRIES))
        .when(|error| !matches!(error, object_store::Error::NotFound { .. }));
    let bytes = match read.await {
        Err(object_store::Error::NotFound { .. }) => return Ok(StoredFingerprints::Absent),
        read => read?,
    };

    if bytes.first() == Some(&PAGE_HEADER_START) {
        return Ok(StoredFingerprints::Absent);
    }
    Ok(BlockFingerprints::decode(&bytes, spans)
        .map_or(StoredFingerprints::Damaged, StoredFingerprints::Sound))
}

/// Whether the ledger still has the spans of these blocks, and all those of the blocks with records at `offsets`.
pub(crate) fn are_whole(blocks: &[ClosedBlock], offsets: OffsetRange, state: &PartitionState) -> bool {
    let lineages = Lineages::of(state);
    let has_from = |tenant: &TenantId, offsets: OffsetRange, time: UnixNanos| {
        lineages.stored_from(tenant, offsets).is_some_and(|stored_from| stored_from <= time)
    };

    let is_within = |block: &Arc<BlockMeta>| {
        let overlaps = lineage::overlap(block.offsets, offsets) && !offsets.is_empty();
        block.level == 0 && block.incarnation == state.incarnation() && overlaps
    };
    let mut retired = state.retired().iter().map(|retired| retired.block).filter(is_within);

    blocks.iter().all(|block| has_from(&block.tenant, block.offsets, block.stored_from))
        && retired.all(|block| has_from(&block.tenant, block.offsets, UnixNanos(0)))
}

/// Whether the ledger still has all those of the originals that it has listed.
pub(crate) fn are_stored(originals: &Originals, state: &PartitionState) -> bool {
    let lineages = LazyCell::new(|| Lineages::of(state));
    originals.iter().all(|(tenant, original)| {
        let is_listed = original.offsets.end <= state.end();
        !is_listed || lineages.stored_from(tenant, original.offsets).is_some_and(|time| time <= original.end)
    })
}
