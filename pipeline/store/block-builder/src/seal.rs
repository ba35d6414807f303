//! Sorts the blocks of a segment: `FrozenSet -> SealedSet`.
//! Owns: that readers of the segment wait for one block at most; the memory that sealing and encoding take.
//! Does not own: the order of rows (the block), the memory of the segments themselves, which the caller reports.

use std::sync::Arc;

use tokio::time::Instant;
use vivace_memory::{Governor, Part, Permit};
use vivace_model::{OffsetRange, TenantId};
use vivace_spans::SealedBlock;

use crate::builder::{BlockBuilder, UPLOADS_MAX};
use crate::fail_points;
use crate::metrics::observe;
use crate::segment::{Rows, Segment};

/// Sealing takes a sorted copy of the columns, and this for each row: its position and its trace id.
const SORT_ROW_BYTES: usize = 64;
/// Initial estimate for a row in a file, with its fingerprint; the file's buffer grows if needed.
const FILE_ROW_BYTES: usize = 72;
/// Memory for each further file that is uploaded concurrently: twice its footer and indexes, which do not go by rows.
const FILE_BYTES: usize = 96 << 10;

/// A set with sorted blocks.
#[derive(Debug)]
pub(crate) struct SealedSet {
    pub(crate) segment: Arc<Segment>,
    pub(crate) offsets: OffsetRange,
    pub(crate) blocks: Vec<(TenantId, Arc<SealedBlock>)>,
    /// Memory for encoding, and for files until they are uploaded.
    pub(crate) memory: Permit,
}

impl SealedSet {
    /// Sorts the blocks of a frozen segment.
    pub(crate) async fn seal(segment: Arc<Segment>, builder: &BlockBuilder) -> Self {
        let (bytes, rows) = (segment.memory_bytes(), segment.content.read().rows());
        let files = segment.content.read().tenant_count().saturating_sub(1).min(UPLOADS_MAX) * FILE_BYTES;
        let mut memory = reserve_sealing(&builder.dependencies.memory, bytes + files, rows).await;
        let started = Instant::now();
        let sealing = Arc::clone(&segment);
        let blocks = vivace_compute::run(move || seal_segment(&sealing)).await;
        observe(&builder.metrics().seal_seconds, started.elapsed());
        // The open columns are freed; the sorted ones count as the segment's.
        memory.shrink_to(encoding_bytes(segment.memory_bytes(), rows) + files);
        Self { offsets: segment.offsets(), segment, blocks, memory }
    }
}

/// Sorts the blocks of a segment in place. Readers wait for one block at most. CPU-bound.
fn seal_segment(segment: &Segment) -> Vec<(TenantId, Arc<SealedBlock>)> {
    let tenants: Vec<TenantId> = segment.content.read().tenants.keys().cloned().collect();
    let mut sealed = Vec::with_capacity(tenants.len());
    for tenant in tenants {
        let mut content = segment.content.write();
        content.changing = true;
        fail_points::SEALING.panic_if(content.injected_failures.sealing);
        let rows =
            content.tenants.remove(&tenant).expect("tenants of a frozen segment come and go only here");
        let block = rows.seal();
        content.tenants.insert(tenant.clone(), Rows::Sealed(Arc::clone(&block)));
        content.changing = false;
        segment.measure(&content);
        sealed.push((tenant, block));
    }
    sealed
}

/// Memory to encode a sealed set and to hold its files until they are uploaded. The size of a column is not known
/// before it is encoded.
const fn encoding_bytes(sealed: usize, rows: usize) -> usize {
    sealed / 4 + rows * FILE_ROW_BYTES
}

/// Reserves memory to seal and encode a set of `rows` rows whose columns take `bytes`. Waits as long as needed; a set
/// above the ceiling waits until it is alone. Cancel-safe.
async fn reserve_sealing(governor: &Arc<Governor>, bytes: usize, rows: usize) -> Permit {
    let bytes = bytes.saturating_add(rows.saturating_mul(SORT_ROW_BYTES + FILE_ROW_BYTES));
    governor.reserve_patiently(Part::Encode, bytes, "sealing").await
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use vivace_memory::Shares;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn sets_are_sealed_one_after_the_other_where_memory_is_short_and_the_largest_alone() {
        let shares = Shares::exact(10_000, &[(Part::Recent, 1000, 1000), (Part::Encode, 9000, 9000)]);
        let governor = Governor::new(shares);
        let largest = reserve_sealing(&governor, 1 << 30, 1 << 20).await;
        assert_eq!(largest.bytes(), 9000);
        let mut next = Box::pin(reserve_sealing(&governor, 1000, 10));
        assert!(futures::poll!(&mut next).is_pending());
        tokio::time::sleep(Duration::from_secs(100)).await;
        assert!(futures::poll!(&mut next).is_pending());
        drop(largest);
        assert_eq!(next.await.bytes(), 1000 + 10 * 136);
    }
}
