//! The dependencies that all steps of building a block share.

use std::error::Error;
use std::fmt::Debug;
use std::sync::Arc;

use object_store::ObjectStore;
use tokio::sync::Semaphore;
use vivace_ledger::Chain;
use vivace_log::{Log, SharedLog, TopicsConfig};
use vivace_memory::Governor;
use vivace_model::{Clock, Partition, Random};
use vivace_spans::BlockConfig;

use crate::metrics::Metrics;

/// Concurrent uploads of all partitions. Each takes a connection.
pub(crate) const UPLOADS_MAX: usize = 64;

/// Dependencies of a [`BlockBuilder`]. Tests can replace all of them.
#[derive(Clone, Debug)]
pub struct Dependencies {
    /// The message log.
    pub log: SharedLog,
    /// Object store of blocks and ledger.
    pub store: Arc<dyn ObjectStore>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// Random numbers.
    pub random: Arc<Random>,
    /// The memory of the process.
    pub memory: Arc<Governor>,
    /// Metrics of the steps.
    pub metrics: Metrics,
    /// Metrics of the ledger.
    pub ledger_metrics: vivace_ledger::Metrics,
    /// The states of the ledger in this process.
    pub ledger_memory: vivace_ledger::LedgerMemory,
}

/// Is notified of each failed attempt. Steps whose dependencies do not answer are retried without limit.
pub trait RetryObserver: Debug + Send + Sync {
    /// `what` failed and will be retried.
    fn record_retry(&self, partition: Partition, what: &str, error: &dyn Error);
}

/// Builds blocks of partitions.
#[derive(Debug)]
pub struct BlockBuilder {
    /// The topics of spans, of rejected records and of notifications.
    pub topics: TopicsConfig,
    /// Its dependencies.
    pub dependencies: Dependencies,
    pub(crate) block: BlockConfig,
    pub(crate) uploads: Semaphore,
    retries: Arc<dyn RetryObserver>,
}

impl BlockBuilder {
    /// A builder that reports failed attempts to `retries`. Nothing is read or written yet.
    #[must_use]
    pub fn new(
        block: BlockConfig,
        topics: TopicsConfig,
        dependencies: Dependencies,
        retries: Arc<dyn RetryObserver>,
    ) -> Self {
        Self { topics, dependencies, block, uploads: Semaphore::new(UPLOADS_MAX), retries }
    }

    /// The message log.
    #[must_use]
    pub fn log(&self) -> &dyn Log {
        self.dependencies.log.as_ref()
    }

    /// Random numbers.
    #[must_use]
    pub fn random(&self) -> &Random {
        &self.dependencies.random
    }

    /// The chain of a partition.
    #[must_use]
    pub fn chain(&self, partition: Partition) -> Chain {
        let Dependencies { store, clock, ledger_metrics, ledger_memory, .. } = &self.dependencies;
        Chain::new(Arc::clone(store), &self.topics.spans, partition, Arc::clone(clock))
            .with_metrics(ledger_metrics.clone())
            .with_memory(ledger_memory.clone())
    }

    pub(crate) const fn metrics(&self) -> &Metrics {
        &self.dependencies.metrics
    }

    /// Reports a failure that will be retried.
    pub fn record_retry(&self, partition: Partition, what: &str, error: &dyn Error) {
        self.retries.record_retry(partition, what, error);
    }
}
