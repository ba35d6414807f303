//! Keeps the newest state of every partition of a topic in memory.
//! Owns: sharing one read of a chain among concurrent refreshes, and that a state goes back only with its chain.
//! Does not own: when to refresh (notifications, and readers whose View is too old).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use futures::{StreamExt, stream};
use object_store::ObjectStore;
use parking_lot::RwLock;
use tokio::sync::Mutex;
use vivace_model::{Clock, Partition};

use crate::paths::ChainPaths;
use crate::{Chain, LedgerError, LedgerMemory, Metrics, PartitionState, View, Violation};

/// Partitions read concurrently.
const PARTITIONS_AT_ONCE: usize = 16;

/// The newest [`View`] of a topic. Cheap to clone; clones share it.
#[derive(Clone, Debug)]
pub struct ViewKeeper {
    topic: Arc<str>,
    store: Arc<dyn ObjectStore>,
    clock: Arc<dyn Clock>,
    metrics: Metrics,
    memory: LedgerMemory,
    slots: Arc<RwLock<Vec<Arc<Slot>>>>,
}

#[derive(Debug)]
struct Slot {
    chain: Chain,
    newest: RwLock<PartitionState>,
    /// Number of reads that have begun.
    begun: AtomicU64,
    /// Locked while reading.
    last: Mutex<LastRead>,
}

/// Result of the last read. It is valid for every caller that came before it began.
#[derive(Debug)]
struct LastRead {
    number: u64,
    result: Result<(), LedgerError>,
    loaded: bool,
}

impl ViewKeeper {
    /// A keeper of partitions `0..partitions`. All of them look empty until a refresh has read them.
    #[must_use]
    pub fn new(store: Arc<dyn ObjectStore>, topic: &str, partitions: u32, clock: Arc<dyn Clock>) -> Self {
        Self::with_metrics(store, topic, partitions, clock, Metrics::default())
    }

    /// The same, counting into `metrics`.
    #[must_use]
    pub fn with_metrics(
        store: Arc<dyn ObjectStore>,
        topic: &str,
        partitions: u32,
        clock: Arc<dyn Clock>,
        metrics: Metrics,
    ) -> Self {
        let keeper = Self {
            topic: topic.into(),
            store,
            clock,
            metrics,
            memory: LedgerMemory::default(),
            slots: Arc::default(),
        };
        keeper.grow(partitions);
        keeper
    }

    /// A new keeper of the same partitions, whose states are in this memory: see [`Chain::with_memory`].
    #[must_use]
    pub fn with_memory(self, memory: LedgerMemory) -> Self {
        let partitions = self.slots.read().len() as u32;
        let keeper = Self { memory, slots: Arc::default(), ..self };
        keeper.grow(partitions);
        keeper
    }

    /// Keeps this many partitions, if that is more than before. New ones look empty until they are refreshed.
    pub fn grow(&self, partitions: u32) {
        let mut slots = self.slots.write();
        for partition in (0..partitions).skip(slots.len()).map(Partition) {
            let chain = Chain::new(Arc::clone(&self.store), &self.topic, partition, Arc::clone(&self.clock));
            slots.push(Arc::new(Slot {
                chain: chain.with_metrics(self.metrics.clone()).with_memory(self.memory.clone()),
                newest: RwLock::new(PartitionState::counted(&self.topic, partition, &self.memory.account)),
                begun: 0.into(),
                last: Mutex::new(LastRead { number: 0, result: Ok(()), loaded: false }),
            }));
        }
    }

    /// The topic.
    #[must_use]
    pub fn topic(&self) -> &str {
        &self.topic
    }

    /// The store that has the ledger.
    #[must_use]
    pub fn store(&self) -> &Arc<dyn ObjectStore> {
        &self.store
    }

    /// The newest known view, without a request to the store.
    #[must_use]
    pub fn current(&self) -> View {
        View::new(self.slots.read().iter().map(|slot| slot.newest.read().clone()).collect())
    }

    /// Refreshes all partitions and returns the view, which includes every entry that existed at the time of the call.
    /// Calls during a read share the next one. Cancel-safe.
    ///
    /// # Errors
    /// The first error of any partition; the others are tried nevertheless.
    pub async fn refresh_all(&self) -> Result<View, LedgerError> {
        match self.refresh_each().await.into_iter().next() {
            Some((_, error)) => Err(error),
            None => Ok(self.current()),
        }
    }

    /// Refreshes all partitions and returns those where that failed: they keep their state.
    pub async fn refresh_each(&self) -> Vec<(Partition, LedgerError)> {
        let slots = self.slots.read().clone();
        let mut reads = Vec::new();
        for slot in slots {
            reads
                .push(async move { slot.refresh().await.err().map(|error| (slot.chain.partition(), error)) });
        }
        stream::iter(reads).buffered(PARTITIONS_AT_ONCE).filter_map(std::future::ready).collect().await
    }

    /// Reads what is new in a partition and returns its state, which includes every entry that existed when this was
    /// called. Calls that come while one is reading share the next read. Cancel-safe.
    ///
    /// # Errors
    /// As [`Chain::load`]; an error is shared too. [`LedgerError::Invalid`] if the topic does not have the partition.
    pub async fn refresh(&self, partition: Partition) -> Result<PartitionState, LedgerError> {
        self.slot(partition)?.refresh().await
    }

    /// Reads a partition up to entry `sequence`, which a notification has named, with one request for each new entry.
    /// Does not look for later ones: they have notifications, too.
    ///
    /// # Errors
    /// As [`Self::refresh`].
    pub async fn follow(&self, partition: Partition, sequence: u64) -> Result<(), LedgerError> {
        let slot = self.slot(partition)?;
        while slot.sequence() < sequence {
            let known = slot.newest.read().clone();
            match slot.chain.next(&known).await? {
                Some(state) => slot.publish(state, None),
                None => return slot.refresh().await.map(drop),
            }
        }
        Ok(())
    }

    /// Checked because the partition may come from a notification of a process with other settings.
    fn slot(&self, partition: Partition) -> Result<Arc<Slot>, LedgerError> {
        let slot = self.slots.read().get(partition.0 as usize).map(Arc::clone);
        slot.ok_or_else(|| LedgerError::Invalid {
            path: ChainPaths::new(&self.topic, partition).folder().to_string(),
            source: Violation::OtherPartition { topic: self.topic.to_string(), partition },
        })
    }
}

impl Slot {
    fn sequence(&self) -> u64 {
        self.newest.read().sequence()
    }

    async fn refresh(&self) -> Result<PartitionState, LedgerError> {
        let came = self.begun.load(Ordering::SeqCst);
        let mut last = self.last.lock().await;
        if last.number > came {
            last.result.clone()?;
            return Ok(self.newest.read().clone());
        }
        let number = self.begun.fetch_add(1, Ordering::SeqCst) + 1;
        let known = self.newest.read().clone();
        // An unknown chain may be long: begin with its snapshot.
        let read = if last.loaded || known.sequence() > 0 {
            self.chain.refresh(&known).await
        } else {
            self.chain.load().await
        };
        last.number = number;
        match read {
            Ok(state) => {
                last.loaded = true;
                last.result = Ok(());
                self.publish(state, Some(&known));
                Ok(self.newest.read().clone())
            }
            Err(error) => {
                last.result = Err(error.clone());
                Err(error)
            }
        }
    }

    /// Keeps a state that is newer, or that the store has `instead_of` the kept one.
    fn publish(&self, state: PartitionState, instead_of: Option<&PartitionState>) {
        let mut newest = self.newest.write();
        let replaces = instead_of.is_some_and(|known| known.is_same(&newest) && !known.is_same(&state));
        if state.sequence() > newest.sequence() || replaces {
            *newest = state;
        }
    }
}

#[cfg(test)]
mod tests;
