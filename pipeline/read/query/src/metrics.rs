//! Metrics of the engine. They have the name of the stage that runs it.

use prometheus_client::encoding::{EncodeLabelSet, EncodeLabelValue};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use vivace_api::plan::AccessPath;
use vivace_model::{NamedTenants, histogram, metrics};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelValue)]
pub(crate) enum DispatchStatus {
    Done,
    Stale,
    Unreadable,
    Failed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelValue)]
pub(crate) enum JobKind {
    Trace,
    Search,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(crate) struct JobLabels {
    pub(crate) kind: JobKind,
    pub(crate) outcome: DispatchStatus,
}

/// Labels of [`Metrics::bytes_read`].
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct TenantLabels {
    /// The name of the tenant.
    pub tenant: String,
}

/// Labels of [`Metrics::history_requests`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct RemoteLabels {
    /// The kind of request.
    pub kind: &'static str,
    /// The status of the response; 0: none.
    pub status_code: u16,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(crate) struct RemoteKindLabels {
    pub(crate) kind: &'static str,
}

/// Labels of [`Metrics::history_gaps`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct GapLabels {
    /// Why spans are missing.
    pub cause: &'static str,
}

/// Labels of [`Metrics::planned_spans`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub struct PathLabels {
    /// The code of an access path.
    pub path: &'static str,
    /// `used`, or why the path did not apply.
    pub reason: &'static str,
}

metrics! {
    /// The metrics.
    pub struct Metrics: "vivace_query_frontend_" {
        /// Jobs given to queriers.
        pub(crate) jobs: Family<JobLabels, Counter>,
        /// Jobs tried again, elsewhere if possible.
        pub(crate) retries as "job_retries": Counter,
        /// Times that a partition was planned again with a newer View.
        pub stale_views: Counter,
        /// Blocks that could not be read because their file is damaged or missing, each once; the log names them.
        pub damaged_blocks: Counter,
        /// Requests for catalogs of digests.
        pub catalog_reads: Counter,
        /// Requests for catalogs of digests that failed, so that queries read more blocks.
        pub catalog_failures: Counter,
        /// Queries that are being answered.
        pub queries_running: Gauge,
        /// Queriers known.
        pub(crate) queriers: Gauge,
        /// Partitions that queries leave out because their ledger is damaged; the log says what helps.
        pub partitions_refused: Gauge,
        /// Bytes that queriers read for the queries of a tenant.
        pub bytes_read: Family<TenantLabels, Counter>,
        /// Bytes that queriers read for queries, of all tenants.
        read_bytes: Counter,
        #[metric(skip)]
        tenants: NamedTenants,
        /// Spans that searches looked at.
        pub spans_inspected as "inspected_spans": Counter,
        /// Estimated spans that an access path answers for (reason `used`), or that are scanned because it cannot.
        pub planned_spans: Family<PathLabels, Counter>,
        /// Jobs whose answer was cached.
        pub cache_hits as "result_cache_hits": Counter,
        /// Jobs whose answer was not cached yet.
        pub cache_misses as "result_cache_misses": Counter,
        /// Bytes of cached answers of jobs.
        pub(crate) cache_bytes as "result_cache_bytes": Gauge,
        /// Requests to the old Tempo; status 0: no complete answer.
        pub history_requests: Family<RemoteLabels, Counter>,
        // From 2 ms to 32 s.
        /// Time of requests to the old Tempo.
        pub(crate) history_seconds as "history_request_duration_seconds": Family<RemoteKindLabels, Histogram> =
            Family::new_with_constructor(|| histogram(0.002, 15)),
        /// Answers in which Tempo's part was missing or incomplete.
        pub history_gaps: Family<GapLabels, Counter>,
    }
}

impl Metrics {
    pub(crate) fn count_planned(&self, path: AccessPath, reason: &'static str, spans: f64) {
        let spans = spans.round() as u64;
        if spans > 0 {
            self.planned_spans.get_or_create(&PathLabels { path: path.code(), reason }).inc_by(spans);
        }
    }

    /// Counts bytes that were read for a query of the tenant.
    pub(crate) fn read_for(&self, tenant: &str, bytes: u64) {
        if bytes == 0 {
            return;
        }
        self.read_bytes.inc_by(bytes);
        self.bytes_read.get_or_create(&TenantLabels { tenant: self.tenants.label(tenant) }).inc_by(bytes);
    }
}
