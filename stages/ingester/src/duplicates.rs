//! The duplicate filter of one partition.
//! Owns: when closed blocks are forgotten: after the time in which senders retry, or earlier if memory is short.
//! Does not own: the filter (`vivace_spans`), which listed blocks count and their files (`vivace_block_builder`).

use std::collections::BTreeMap;
use std::sync::Arc;

use vivace_block_builder::{BuildError, REMEMBERED_FOR, RecentBlocks};
use vivace_ledger::PartitionState;
use vivace_model::{OffsetRange, TenantId, UnixNanos};
use vivace_spans::{BlockFingerprints, DuplicateFilter};

use crate::memory_budget::PartitionMemory;
use crate::shared::Shared;

/// Knows the spans of the open blocks, and of those that were closed in the last minutes.
#[derive(Debug)]
pub(crate) struct Duplicates {
    shared: Arc<Shared>,
    /// None while other threads use it.
    filter: Option<DuplicateFilter>,
}

impl Duplicates {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        let filter = Some(DuplicateFilter::new(u64::from_le_bytes(shared.random().bytes())));
        Self { shared, filter }
    }

    /// Learns the spans of the last blocks in the ledger, which another process may have stored.
    pub(crate) async fn recall(
        &mut self,
        state: &PartitionState,
        memory: &mut PartitionMemory,
    ) -> Result<(), BuildError> {
        let dependencies = &self.shared.dependencies;
        let mut blocks = RecentBlocks::before(state.end(), state, dependencies.clock.now());
        let left_out = blocks.keep_while(|bytes| memory.claim_fingerprints(bytes));
        self.shared.metrics().forgotten_spans.inc_by(left_out);

        let blocks = blocks.read(dependencies.store.as_ref()).await.map_err(BuildError::Fingerprints)?;
        blocks.into_iter().for_each(|block| self.filter().remember(block));
        Ok(())
    }

    /// Closes the open blocks, and returns their fingerprints.
    pub(crate) async fn close(&mut self, offsets: OffsetRange) -> BTreeMap<TenantId, Arc<BlockFingerprints>> {
        let now = self.shared.dependencies.clock.now();
        self.on_compute_thread(move |filter| filter.close(offsets, now)).await
    }

    /// Forgets the blocks that were closed long before the next record was appended. It goes by the record and not by
    /// the clock, because a resent span may have waited in the log.
    pub(crate) fn expire(&mut self, appended: UnixNanos) {
        let since = appended.min(self.shared.dependencies.clock.now()).before(REMEMBERED_FOR);
        let filter = self.filter();
        while filter.oldest().is_some_and(|block| block.closed < since) {
            filter.forget_oldest();
        }
    }

    /// Forgets the oldest blocks until the others fit into the partition's memory. Returns the bytes that it takes.
    pub(crate) fn fit(&mut self, memory: &mut PartitionMemory) -> usize {
        while !memory.claim_fingerprints(self.filter().closed_bytes())
            && let Some(block) = self.filter().forget_oldest()
        {
            self.shared.metrics().forgotten_spans.inc_by(block.fingerprints.spans() as u64);
        }
        self.filter().memory_bytes()
    }

    pub(crate) const fn filter(&mut self) -> &mut DuplicateFilter {
        self.filter.as_mut().expect("it is put back after each use")
    }

    /// Does CPU-bound work with the filter. If the future is dropped, this must be dropped, too.
    pub(crate) async fn on_compute_thread<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut DuplicateFilter) -> T + Send + 'static,
    ) -> T {
        let mut filter = self.filter.take().expect("it is put back after each use");
        let (result, filter) = vivace_compute::run(move || (work(&mut filter), filter)).await;
        self.filter = Some(filter);
        result
    }
}
