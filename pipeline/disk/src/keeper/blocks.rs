//! The blocks in the data folder, of all partitions: reads their ledgers, expires blocks and deletes their files.
//! It writes to the ledger beside the compactor, which may be busy with a merge, or stuck on a full disk.

use std::future::ready;
use std::sync::Arc;

use object_store::ObjectStore;
use tracing::info;
use vivace_ledger::{Appended, BlockMeta, Chain, EntryBody, LedgerError, PartitionState, delete_files};
use vivace_log::{Notification, SharedLog};
use vivace_model::Random;

use crate::metrics::Metrics;

/// Most blocks that go in one round, which bounds the size of an entry.
const EXPIRED_MAX: usize = 4096;

#[derive(Debug)]
pub(super) struct Blocks {
    pub(super) store: Arc<dyn ObjectStore>,
    /// Each chain, with its state once it was read.
    pub(super) chains: Vec<(Chain, Option<PartitionState>)>,
    pub(super) log: SharedLog,
    pub(super) ledger_topic: String,
    pub(super) metrics: Metrics,
    /// Blocks whose entries are not written yet. They stay chosen, because their files may be gone.
    pub(super) expiring: Vec<Arc<BlockMeta>>,
}

impl Blocks {
    pub(super) async fn refresh(&mut self) -> Result<Vec<PartitionState>, LedgerError> {
        let mut states = Vec::new();
        for (chain, known) in &mut self.chains {
            let state = match known.take() {
                Some(known) => chain.refresh(&known).await?,
                None => chain.load().await?,
            };
            states.push(known.insert(state).clone());
        }
        Ok(states)
    }

    /// Takes blocks out of the ledger. A full volume has no room for the entries, so there the files go first.
    pub(super) async fn expire(
        &mut self,
        oldest: Vec<Arc<BlockMeta>>,
        is_full: bool,
    ) -> Result<(), LedgerError> {
        if self.expiring.is_empty() {
            self.expiring.extend(oldest.into_iter().take(EXPIRED_MAX));
        }
        if is_full {
            delete_files(&self.store, self.expiring.iter().map(|block| block.path()).collect()).await;
        }
        let random = Random::from_system();
        for (chain, known) in &self.chains {
            let Some(known) = known else { continue };
            let mut spans = 0;
            let body = |state: &PartitionState| {
                let live = self.expiring.iter().filter(|block| state.live().contains(block.id));
                spans = live.clone().map(|block| block.rows).sum();
                let blocks: Vec<_> = live.map(|block| block.id).collect();
                (!blocks.is_empty()).then_some(EntryBody::Expired { blocks })
            };
            match chain.append_to_newest(known, &random, body, |_| ready(false)).await? {
                Appended::Listed(state) => {
                    let (partition, sequence) = (state.partition(), state.sequence());
                    self.metrics.deleted_spans.inc_by(spans);
                    info!(%partition, sequence, spans, "deleted the oldest traces, to stay within VIVACE_DISK_LIMIT");
                    Notification { partition, sequence }.send(&*self.log, &self.ledger_topic).await;
                }
                Appended::Outdated(_) => {}
                Appended::Unknown(error) => return Err(error),
            }
        }
        self.expiring.clear();
        Ok(())
    }
}
