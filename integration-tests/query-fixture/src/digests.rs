//! Makes digests without a compactor.

use std::sync::Arc;

use object_store::ObjectStore;
use vivace_block::{BlockReader, Metrics, ReaderConfig};
use vivace_digest::{DigestCatalog, DigestError, DigestFolder, DigestId, SectionKind, build, join};
use vivace_ledger::PartitionState;
use vivace_model::UnixNanos;

/// Makes a digest of each live block, joins up to `blocks_max` of a tenant into one, and saves the catalogs.
pub async fn digest_blocks(
    store: &Arc<dyn ObjectStore>,
    state: &PartitionState,
    blocks_max: usize,
) -> Result<(), DigestError> {
    let reader = BlockReader::new(Arc::clone(store), ReaderConfig::default(), Metrics::default());

    // The ids must differ from those of earlier calls, so they depend on the state and on `blocks_max`.
    let mut millis = state.sequence() << 20;
    let mut next_id = || {
        millis += 1;
        DigestId::new(UnixNanos(millis * 1_000_000), [blocks_max as u8; 10])
    };

    for tenant_blocks in state.live().by_tenant() {
        let folder = DigestFolder::new(store, state.topic(), state.partition(), &tenant_blocks[0].tenant);
        let mut catalog = DigestCatalog::default();

        for blocks in tenant_blocks.chunks(blocks_max) {
            let mut digests = Vec::new();
            for block in blocks {
                let block = std::slice::from_ref(block);
                let digest = build(&folder, &reader, next_id(), block, &SectionKind::OF_BLOCKS).await?;
                digests.push(Arc::new(digest));
            }
            let joined = join(&folder, &reader, next_id(), &digests).await?;
            catalog.digests.push(Arc::new(joined));
        }

        folder.save(&catalog).await?;
        // The catalog lists only the joined digests, so this deletes their inputs.
        folder.purge(|_| true).await?;
    }
    Ok(())
}
