//! Metrics of the ledger.

use prometheus_client::metrics::counter::Counter;
use vivace_model::metrics;

metrics! {
    /// Metrics of the ledger, over all partitions of the process. Cheap to clone.
    pub struct Metrics: "vivace_ledger_" {
        /// Entries added to a chain.
        pub(crate) appended as "entries_appended": Counter,
        /// Appends that lost a race against another writer.
        pub(crate) conflicts as "append_conflicts": Counter,
        /// Appends given up without knowing their outcome.
        pub(crate) unanswered as "append_unanswered": Counter,
        /// Times that the bucket had another chain than the known one.
        pub(crate) replaced as "chains_replaced": Counter,
        /// Entries read from object storage.
        pub(crate) read as "entries_read": Counter,
        /// Attempts repeated because the store failed.
        pub(crate) retries: Counter,
        /// Snapshots written.
        pub(crate) snapshots_written: Counter,
        /// Snapshots that could not be written; nothing is lost, but reading the ledger takes longer.
        pub(crate) snapshots_failed: Counter,
        /// Snapshots found damaged and passed over.
        pub(crate) snapshots_damaged: Counter,
    }
}
