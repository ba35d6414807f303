//! Metrics of the ingester.

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use vivace_model::{NamedTenants, Partition, PartitionLabel, TenantId, TenantLabel, metrics, named_enum};

named_enum! {
    /// Why a set of blocks was sealed.
    pub(crate) enum SealCause {
        /// The segment has enough spans.
        Rows = "rows",
        /// The segment uses enough memory.
        Memory = "memory",
        /// The segment is old enough.
        Age = "age",
        /// The segment has as many tenants as one ledger entry should name.
        Tenants = "tenants",
        /// The embedded log has used its part of the disk limit.
        Disk = "disk",
        /// An operator's command waits for the spans to be in blocks.
        Command = "command",
        /// The segment has as many records as allowed during a search for a poison record.
        Search = "search",
        /// Records are deleted or damaged. Earlier ones are stored, so that the ledger can note the loss.
        Gap = "gap",
        /// The ingester shuts down.
        Shutdown = "shutdown",
    }
}

impl SealCause {
    /// The reason in log lines.
    pub(crate) const fn reason(self) -> &'static str {
        match self {
            Self::Rows => "enough spans",
            Self::Memory => "enough memory",
            Self::Age => "old enough",
            Self::Tenants => "enough tenants",
            Self::Disk => "the log needs room on the disk",
            Self::Command => "a command waits for them",
            Self::Search => "searching for a record that cannot be stored",
            Self::Gap => "records are missing from the topic",
            Self::Shutdown => "shutdown",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct CauseLabel {
    cause: &'static str,
}

metrics! {
    /// Metrics of the ingester. Cheap to clone.
    pub struct Metrics: "vivace_ingester_" {
        /// Metrics of the block builder.
        #[metric(nested)]
        pub(crate) build: vivace_block_builder::Metrics,
        /// Sets of blocks sealed, by cause.
        sealed: Family<CauseLabel, Counter>,
        /// Blocks stored.
        pub(crate) blocks: Counter,
        /// Bytes of stored blocks.
        pub(crate) block_bytes: Counter,
        /// Spans in a tenant's stored blocks.
        stored_spans: Family<TenantLabel, Counter>,
        /// Bytes of a tenant's stored blocks.
        stored_bytes: Family<TenantLabel, Counter>,
        #[metric(skip)]
        tenants: NamedTenants,
        /// Records in the log that are not ingested yet.
        lag as "lag_records": Family<PartitionLabel, Gauge>,
        /// Memory of spans that are not stored yet.
        open_bytes: Family<PartitionLabel, Gauge>,
        /// Memory of spans that are already stored.
        pub(crate) recent_bytes: Family<PartitionLabel, Gauge>,
        /// Spans whose fingerprints did not fit into memory for ten minutes. If resent, they count twice until a merge.
        pub(crate) forgotten_spans: Counter,
        /// Partitions assigned to this ingester.
        pub(crate) partitions: Gauge,
        /// 1 while nothing of the partition is stored until an operator repairs it.
        refused as "partition_refused": Family<PartitionLabel, Gauge>,
        /// Times that work was dropped because another ingester was faster.
        pub(crate) conflicts: Counter,
        /// Retries because log or store did not answer.
        pub(crate) retries: Counter,
        /// Caught panics, of records, sets of blocks, partitions and requests.
        pub(crate) panics: Counter,
        /// Requests for recent data.
        pub(crate) recent_requests: Counter,
        /// The same as vivace_ingester_recent_requests_total.
        recent_questions: Counter = recent_requests.clone(),
        /// Requests for recent data that were refused.
        pub(crate) recent_refused: Counter,
    }
}

impl Metrics {
    /// Counts a block that the ledger names.
    pub(crate) fn stored(&self, tenant: &TenantId, spans: u64, bytes: u64) {
        let label = TenantLabel { tenant: self.tenants.label(tenant.as_str()) };
        self.stored_spans.get_or_create(&label).inc_by(spans);
        self.stored_bytes.get_or_create(&label).inc_by(bytes);
    }

    pub(crate) fn sealed(&self, cause: SealCause) {
        self.sealed.get_or_create(&CauseLabel { cause: cause.name() }).inc();
    }

    pub(crate) fn set_lag(&self, partition: Partition, records: u64) {
        set(&self.lag, partition, records);
    }

    pub(crate) fn set_refused(&self, partition: Partition, refused: bool) {
        set(&self.refused, partition, u64::from(refused));
    }

    pub(crate) fn set_memory(&self, partition: Partition, open: usize, recent: usize) {
        set(&self.open_bytes, partition, open as u64);
        set(&self.recent_bytes, partition, recent as u64);
    }

    /// Removes the metrics of a revoked partition.
    pub(crate) fn forget(&self, partition: Partition) {
        let label = PartitionLabel { partition: partition.0 };
        for family in [&self.lag, &self.open_bytes, &self.recent_bytes, &self.refused] {
            family.remove(&label);
        }
    }
}

fn set(family: &Family<PartitionLabel, Gauge>, partition: Partition, value: u64) {
    let label = PartitionLabel { partition: partition.0 };
    family.get_or_create(&label).set(i64::try_from(value).unwrap_or(i64::MAX));
}
