//! What a compactor gets from its process: log, store, clocks, memory, limits and metrics.

use std::sync::Arc;

use object_store::ObjectStore;
use vivace_log::SharedLog;
use vivace_memory::Governor;
use vivace_model::{Clock, Limits};
use vivace_runtime::Watched;

use crate::{Metrics, Random};

/// Dependencies of a compactor. Tests can replace all of them.
#[derive(Clone, Debug)]
pub struct Dependencies {
    /// The message log.
    pub log: SharedLog,
    /// Object store of blocks and ledger.
    pub store: Arc<dyn ObjectStore>,
    /// The clock behind the store's timestamps.
    pub store_clock: StoreClock,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// Random numbers.
    pub random: Arc<Random>,
    /// The memory of the process.
    pub memory: Arc<Governor>,
    /// The room in the data folder.
    pub room: vivace_disk::Room,
    /// The limits of tenants, for how long their traces are kept.
    pub limits: Watched<Limits>,
    /// Metrics of the compactor.
    pub metrics: Metrics,
    /// Metrics of the ledger.
    pub ledger_metrics: vivace_ledger::Metrics,
    /// The states of the ledger in this process.
    pub ledger_memory: vivace_ledger::LedgerMemory,
}

/// The clock behind the store's timestamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreClock {
    /// Its own clock: a remote service.
    Own,
    /// Our clock: a local folder, or memory.
    Ours,
}
