//! What the status has found out. The overview and its problems are pure functions of it.

use vivace_api::status::DiskReport;
use vivace_distributor::RefusalTally;
use vivace_ledger::PartitionState;
use vivace_model::UnixNanos;

use super::log_state::LogState;
use super::process_report::ProcessReport;
use super::samples::Samples;
use super::sources::Unreachable;

#[derive(Debug, Default)]
pub(super) struct Inputs {
    pub(super) now: UnixNanos,
    pub(super) disk: Option<DiskReport>,
    /// A message for each tenant whose deletion is held.
    pub(super) holds: Vec<String>,
    pub(super) stages: Vec<&'static str>,
    /// This process, and the others that have answered.
    pub(super) processes: Vec<ProcessReport>,
    /// The named processes that have not.
    pub(super) unreachable: Vec<Unreachable>,
    /// The number of queriers in other processes.
    pub(super) queriers: usize,
    pub(super) unreachable_queriers: Vec<Unreachable>,
    /// Of the partitions whose ledger is known.
    pub(super) states: Vec<PartitionState>,
    pub(super) log: LogState,
    pub(super) samples: Samples,
    /// Of senders, in all processes.
    pub(super) refusals: Vec<RefusalTally>,
    /// Sentences about processes that are not in the samples.
    pub(super) missing: Vec<String>,
}
