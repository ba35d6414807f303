//! What the work on partitions hands to the work on rollups: states of the ledger, and compactions that wait.
//! Owns also: the backlog of digests, to which both contribute.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};
use tokio::time::timeout;
use vivace_ledger::{BlockMeta, PartitionState};
use vivace_model::{Partition, TenantId, UnixNanos, since_sealing};

use crate::Metrics;

/// Ingesters need less time to seal and store the blocks of a minute.
const SEALING_MAX: Duration = Duration::from_secs(20);
/// A merge does not wait longer for the rollups of its inputs.
const WAIT_MAX: Duration = Duration::from_mins(1);

/// It has one entry for each partition of the compactor whose ledger was read.
#[derive(Debug)]
pub(crate) struct RollupQueue {
    state: Mutex<State>,
    wake: Notify,
    metrics: Metrics,
}

#[derive(Debug, Default)]
struct State {
    partitions: BTreeMap<Partition, Slot>,
    tenant_backlog: usize,
    is_hurried: bool,
}

#[derive(Debug)]
struct Slot {
    state: PartitionState,
    digest_backlog: usize,
    /// The inputs of the merges that wait. Dropping the sender releases them.
    waiting: Option<(Vec<Arc<BlockMeta>>, oneshot::Sender<()>)>,
}

impl RollupQueue {
    pub(crate) fn new(metrics: Metrics) -> Self {
        Self { state: Mutex::default(), wake: Notify::new(), metrics }
    }

    /// A new partition begins the next round early, and so do the blocks with which a minute of busy tenants ends.
    pub(crate) fn publish(&self, state: &PartitionState, now: UnixNanos) {
        let known = self.state_of(state.partition());
        let new = Slot { state: state.clone(), digest_backlog: 0, waiting: None };
        self.state.lock().partitions.entry(state.partition()).or_insert(new).state = state.clone();

        if known.is_none_or(|known| known.end() < state.end() && since_sealing(now) < SEALING_MAX) {
            self.hurry();
        }
    }

    pub(crate) fn state_of(&self, partition: Partition) -> Option<PartitionState> {
        self.state.lock().partitions.get(&partition).map(|slot| slot.state.clone())
    }

    pub(crate) fn remove(&self, partition: Partition) {
        self.state.lock().partitions.remove(&partition);
    }

    pub(crate) fn states(&self) -> Vec<PartitionState> {
        self.state.lock().partitions.values().map(|slot| slot.state.clone()).collect()
    }

    /// Waits until the inputs of large merges are counted. A block of counted and uncounted spans would have its whole
    /// time recounted, in all partitions.
    pub(crate) async fn wait_for_inputs(&self, partition: Partition, inputs: Vec<Arc<BlockMeta>>) {
        if inputs.is_empty() {
            return;
        }

        let (sender, released) = oneshot::channel();
        self.state
            .lock()
            .partitions
            .entry(partition)
            .and_modify(|slot| slot.waiting = Some((inputs, sender)));
        self.wake.notify_one();
        if timeout(WAIT_MAX, released).await.is_err() {
            tracing::debug!(%partition, "merging blocks that are not counted yet");
        }
    }

    /// Begins the next round early.
    pub(crate) fn hurry(&self) {
        self.state.lock().is_hurried = true;
        self.wake.notify_one();
    }

    /// Ends the wait for the next round, but does not begin that.
    pub(crate) fn wake(&self) {
        self.wake.notify_one();
    }

    pub(crate) fn take_hurry(&self) -> bool {
        std::mem::take(&mut self.state.lock().is_hurried)
    }

    pub(crate) async fn woken(&self) {
        self.wake.notified().await;
    }

    pub(crate) fn has_merge_of(&self, tenant: &TenantId) -> bool {
        let state = self.state.lock();
        let waiting = state.partitions.values().filter_map(|slot| slot.waiting.as_ref());
        waiting.flat_map(|(inputs, _)| inputs).any(|block| block.tenant == *tenant)
    }

    pub(crate) fn release(&self, is_ready: impl Fn(&BlockMeta) -> bool) {
        for slot in self.state.lock().partitions.values_mut() {
            slot.waiting.take_if(|(inputs, sender)| {
                inputs.retain(|block| !is_ready(block));
                inputs.is_empty() || sender.is_closed()
            });
        }
    }

    pub(crate) fn set_digest_backlog(&self, partition: Partition, digests: usize) {
        let mut state = self.state.lock();
        state.partitions.entry(partition).and_modify(|slot| slot.digest_backlog = digests);
        self.report(&state);
    }

    pub(crate) fn set_tenant_backlog(&self, tenants: usize) {
        let mut state = self.state.lock();
        state.tenant_backlog = tenants;
        self.report(&state);
    }

    /// Counts belong to no partition, so the first one reports them.
    fn report(&self, state: &State) {
        let mut tenants = state.tenant_backlog;
        for (partition, slot) in &state.partitions {
            self.metrics.set_digest_backlog(*partition, slot.digest_backlog + std::mem::take(&mut tenants));
        }
    }
}
