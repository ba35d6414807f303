//! What all partitions of an ingester share.

use std::error::Error;
use std::sync::Arc;

use object_store::ObjectStore;
use tracing::{debug, warn};
use vivace_block_builder::{BlockBuilder, RecentBuffers, RetryObserver};
use vivace_log::{Commits, SharedLog, TopicsConfig};
use vivace_memory::Governor;
use vivace_model::{Clock, Partition, Random, causes};

use crate::config::Config;
use crate::memory_budget::MemoryBudget;
use crate::metrics::Metrics;
use crate::status::Status;
use crate::undrained::Undrained;

/// Dependencies of an ingester. Tests can replace all of them.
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
    /// The room in the data folder.
    pub room: vivace_disk::Room,
    /// Metrics of the ingester.
    pub metrics: Metrics,
    /// Metrics of the ledger.
    pub ledger_metrics: vivace_ledger::Metrics,
    /// The states of the ledger in this process.
    pub ledger_memory: vivace_ledger::LedgerMemory,
}

impl Dependencies {
    /// What building blocks depends on.
    pub(crate) fn of_builder(&self) -> vivace_block_builder::Dependencies {
        vivace_block_builder::Dependencies {
            log: Arc::clone(&self.log),
            store: Arc::clone(&self.store),
            clock: Arc::clone(&self.clock),
            random: Arc::clone(&self.random),
            memory: Arc::clone(&self.memory),
            metrics: self.metrics.build.clone(),
            ledger_metrics: self.ledger_metrics.clone(),
            ledger_memory: self.ledger_memory.clone(),
        }
    }
}

/// What all partitions of an ingester share.
#[derive(Debug)]
pub(crate) struct Shared {
    pub(crate) config: Config,
    pub(crate) topics: TopicsConfig,
    pub(crate) dependencies: Dependencies,
    /// Builds and lists the blocks.
    pub(crate) builder: Arc<BlockBuilder>,
    /// Address by which other processes reach this ingester.
    pub(crate) address: String,
    /// Name of this ingester.
    pub(crate) instance: String,
    pub(crate) budget: Arc<MemoryBudget>,
    pub(crate) buffers: RecentBuffers,
    pub(crate) commits: Commits,
    /// When an operator's command last asked for the open blocks to be stored.
    pub(crate) flush_requests: vivace_disk::SealRequests,
    pub(crate) undrained: Undrained,
    pub(crate) status: Arc<Status>,
}

impl Shared {
    pub(crate) fn metrics(&self) -> &Metrics {
        &self.dependencies.metrics
    }

    pub(crate) fn log(&self) -> &dyn vivace_log::Log {
        self.dependencies.log.as_ref()
    }

    pub(crate) fn random(&self) -> &Random {
        &self.dependencies.random
    }

    /// Records a failure that will be retried.
    pub(crate) fn record_retry(&self, partition: Partition, what: &str, error: &dyn Error) {
        self.builder.record_retry(partition, what, error);
    }
}

/// Counts failures that will be retried. Only the first of each kind in a row is a warning; the status keeps the last.
#[derive(Debug)]
pub(crate) struct Retries {
    pub(crate) status: Arc<Status>,
    pub(crate) metrics: Metrics,
}

impl RetryObserver for Retries {
    fn record_retry(&self, partition: Partition, what: &str, error: &dyn Error) {
        let error = causes(error);
        self.metrics.retries.inc();
        if self.status.record_retry(partition, what, &error) {
            warn!(%partition, error, "{what}, retrying");
        } else {
            debug!(%partition, error, "{what}, retrying");
        }
    }
}
