//! Blocks that the ledger names but that are damaged or missing, and partitions with a damaged ledger.
//! Owns: answering without them or failing, as configured.
//! Does not own: detecting them (queriers, `keeper`), remembering them (`damaged_blocks`), a View that is too
//! old (`replan`).
//! Guarantee: neither a store that does not answer, nor data of a newer version is taken for damage.

use vivace_ledger::{BlockMeta, LedgerError, PartitionState};
use vivace_model::{OffsetRange, Partition};

use super::damaged_blocks::DamagedBlockSet;
use crate::config::DamagedBlocks;
use crate::queriers::UnreadableBlock;
use crate::{DamagedFile, Metrics, QueryError};

/// A query with more damaged blocks in one partition fails: something larger is broken.
const DAMAGED_MAX: usize = 64;

impl DamagedFile {
    pub(super) fn block(block: &BlockMeta, state: &PartitionState) -> Self {
        let OffsetRange { start, end } = block.offsets;
        let replay = format!("vivace replay --partition {}", block.partition);

        let advice = if block.incarnation == state.incarnation() {
            format!(
                "`{replay} --from-offset {start} --to-offset {end}` builds it again; if the log no longer has its \
                 spans, restore its file, or give it up by adding `--keep-missing --abandon {}`",
                block.id
            )
        } else {
            format!(
                "the topic was recreated or cut since, so it cannot be built again: restore its file, or give it up by `{replay} \
                 --to-offset 1 --keep-missing --abandon {}`",
                block.id
            )
        };

        Self { path: block.path().to_string(), advice }
    }

    /// A partition with a damaged chain, so its blocks are unknown.
    fn ledger(partition: Partition, error: &LedgerError) -> Self {
        let path = match error {
            LedgerError::Corrupt { path, .. } => path.clone(),
            other => other.to_string(),
        };

        let advice = error.advice().unwrap_or("`vivace audit` says why");
        Self { path, advice: format!("all of partition {partition} is left out; {advice}") }
    }
}

/// Excludes damaged blocks from queries, or fails these, as configured.
#[derive(Debug)]
pub(crate) struct Damage {
    policy: DamagedBlocks,
    pub(crate) blocks: DamagedBlockSet,
}

impl Damage {
    pub(crate) fn new(policy: DamagedBlocks, metrics: Metrics) -> Self {
        Self { policy, blocks: DamagedBlockSet::new(metrics) }
    }

    /// Excludes the block from the query, or fails the query.
    pub(crate) fn exclude(
        &self,
        unreadable: &UnreadableBlock,
        state: &PartitionState,
        damaged: &mut Vec<DamagedFile>,
    ) -> Result<(), QueryError> {
        let UnreadableBlock { path, message, .. } = unreadable;
        let Some(meta) = state.live().get_by_path(path) else {
            let text = format!("querier cannot read a block that is not in its job: {path}");
            return Err(QueryError::Job(tonic::Status::data_loss(text)));
        };

        let block = DamagedFile::block(&meta, state);
        self.blocks.add(&meta, &block, unreadable);

        if self.policy == DamagedBlocks::Error {
            return Err(QueryError::Damaged(format!(
                "{message}: {block}; VIVACE_QUERY_FRONTEND_DAMAGED_BLOCKS=partial answers without it"
            )));
        }

        // Another job may have met it, too.
        if damaged.iter().any(|known| known.path == block.path) {
            return Ok(());
        }

        if damaged.len() == DAMAGED_MAX {
            let partition = state.partition();
            return Err(QueryError::Damaged(format!(
                "partition {partition} has more than {DAMAGED_MAX} damaged blocks, one of them: {block}"
            )));
        }

        damaged.push(block);
        Ok(())
    }

    /// Excludes a partition with a damaged chain from the query, or fails the query.
    pub(crate) fn exclude_partition(
        &self,
        partition: Partition,
        source: LedgerError,
    ) -> Result<DamagedFile, QueryError> {
        // If the ledger is only too new or too large, the spans are all there, and an answer without them would be
        // wrong.
        let is_intact = matches!(source, LedgerError::TooNew { .. } | LedgerError::Memory(_));
        if is_intact || self.policy == DamagedBlocks::Error {
            return Err(QueryError::Ledger { partition, source });
        }

        Ok(DamagedFile::ledger(partition, &source))
    }
}
