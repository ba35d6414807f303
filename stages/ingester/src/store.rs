//! Stores and lists the frozen segments of one partition.
//! Owns: one set after the other, what follows from a listed one, and checks of the chain.
//! Does not own: when a segment is frozen (`fetch`), the steps of a set (`vivace_block_builder`).
//! Guarantee: sets are listed in the order of their offsets.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, mpsc, watch};
use tokio::time::{Instant, sleep};
use tracing::{debug, info};
use vivace_block_builder::{BuildError, FrozenSet, ListedSet, RecentBuffer, notify};
use vivace_ledger::{Chain, LedgerError, PartitionState};
use vivace_model::{Partition, causes};

use crate::shared::Shared;

/// Shortest interval between checks of the chain that readers trigger.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// Shortest interval between checks of the originals of dropped copies. Answers wait for them.
const ORIGINALS_CHECK_EVERY: Duration = Duration::from_millis(200);
/// Interval of checks while nothing is stored: an emptied bucket is filled again only while the topic has the records.
const IDLE_CHECK_EVERY: Duration = Duration::from_mins(5);

/// A frozen segment that waits to be stored.
#[derive(Debug)]
pub(crate) struct WaitingSet {
    pub(crate) frozen: FrozenSet,
    /// Released when the set is listed.
    pub(crate) slot: OwnedSemaphorePermit,
}

/// Stores and lists the frozen segments of one partition.
#[derive(Debug)]
pub(crate) struct Storer {
    shared: Arc<Shared>,
    partition: Partition,
    buffer: Arc<RecentBuffer>,
    chain: Chain,
    /// The newest known state; its end is the start of the next set.
    state: PartitionState,
    sets: mpsc::Receiver<WaitingSet>,
    checked: Option<Instant>,
}

impl Storer {
    pub(crate) fn new(
        shared: Arc<Shared>,
        partition: Partition,
        buffer: Arc<RecentBuffer>,
        chain: Chain,
        state: PartitionState,
        sets: mpsc::Receiver<WaitingSet>,
    ) -> Self {
        Self { shared, partition, buffer, chain, state, sets, checked: None }
    }

    /// Stores and lists sets until the channel is closed.
    pub(crate) async fn run(self) -> Result<(), BuildError> {
        let (newest, known) = watch::channel(self.state.clone());
        let checks = check_originals(Arc::clone(&self.buffer), self.chain.clone(), known);
        tokio::select! {
            biased;
            ended = self.store_all(newest) => ended,
            error = checks => Err(error),
        }
    }

    async fn store_all(mut self, newest: watch::Sender<PartitionState>) -> Result<(), BuildError> {
        loop {
            newest.send_replace(self.state.clone());
            tokio::select! {
                biased; // all are safe to drop
                set = self.sets.recv() => {
                    let Some(WaitingSet { frozen, slot }) = set else { return Ok(()) };
                    let listed = self.store(frozen).await?;
                    drop(slot);
                    self.finish(&listed).await;
                }
                () = self.buffer.suspected_stale() => self.check_chain().await?,
                () = sleep(IDLE_CHECK_EVERY) => self.check_chain().await?,
            }
        }
    }

    async fn store(&mut self, frozen: FrozenSet) -> Result<ListedSet, BuildError> {
        let builder = &self.shared.builder;
        let stored = frozen.store(builder, &self.state, || self.buffer.sealed()).await?;
        let listed = stored.list(builder, &self.chain, &mut self.state).await?;
        self.buffer.listed(&listed.segment);
        Ok(listed)
    }

    /// Updates status, commits, metrics and readers. Nothing depends on it.
    async fn finish(&self, listed: &ListedSet) {
        let shared = &self.shared;
        shared.status.progress(self.partition);
        shared.commits.note(self.partition, listed.commit_offset());
        let (mut rows, mut bytes) = (0, 0);
        for block in &listed.blocks {
            rows += block.rows;
            bytes += block.bytes;
            shared.metrics().stored(&block.tenant, block.rows, block.bytes);
        }
        shared.metrics().blocks.inc_by(listed.blocks.len() as u64);
        shared.metrics().block_bytes.inc_by(bytes);
        info!(
            partition = %self.partition, sequence = listed.sequence, offsets = %listed.offsets(),
            blocks = listed.blocks.len(), rows, bytes, memory = listed.segment.memory_bytes(), "blocks listed"
        );
        notify(&shared.builder, self.partition, listed.sequence).await;
    }

    /// Checks whether another ingester has listed our offsets, or the bucket has another chain.
    async fn check_chain(&mut self) -> Result<(), BuildError> {
        if self.checked.is_some_and(|checked| checked.elapsed() < CHECK_EVERY) {
            return Ok(());
        }
        self.checked = Some(Instant::now());
        match self.chain.refresh(&self.state).await {
            Ok(state)
                if state.end() == self.state.end() && state.incarnation() == self.state.incarnation() =>
            {
                self.state = state;
                Ok(())
            }
            Ok(state) => Err(BuildError::Fenced { start: self.state.end(), end: state.end() }),
            Err(error @ LedgerError::Unavailable { .. }) => {
                // No work waits for it, and the health of the store is reported elsewhere.
                debug!(partition = %self.partition, error = causes(&error), "cannot read the ledger");
                Ok(())
            }
            Err(error) => Err(error.into()),
        }
    }
}

/// Checks that the originals of dropped copies are still stored, until one is not. Listing does that, too, but answers
/// would lack them until then. It runs beside the uploads, as answers wait for it.
async fn check_originals(
    buffer: Arc<RecentBuffer>,
    chain: Chain,
    known: watch::Receiver<PartitionState>,
) -> BuildError {
    let mut state = known.borrow().clone();
    loop {
        buffer.new_originals().await;

        // Only a state that is newer than the copies proves anything.
        let last_copy = loop {
            let last_copy = buffer.last_copy();
            let of_storer = known.borrow().clone();
            let newest = if of_storer.sequence() > state.sequence() { &of_storer } else { &state };

            match chain.refresh(newest).await {
                Ok(refreshed) => {
                    state = refreshed;
                    break last_copy;
                }
                // The health of the store is reported elsewhere, and listing finds out what else is wrong.
                Err(error) => {
                    debug!(partition = %state.partition(), error = causes(&error), "cannot read the ledger")
                }
            }
            sleep(ORIGINALS_CHECK_EVERY).await;
        };

        if !buffer.check_originals(&state, last_copy) {
            return BuildError::OriginalsGone;
        }
        sleep(ORIGINALS_CHECK_EVERY).await;
    }
}
