//! Metrics of the steps.

use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use vivace_model::{ReasonLabel, histogram, metrics, named_enum};

named_enum! {
    /// Why records or spans are rejected.
    pub enum RejectReason {
        /// The record has an invalid tenant.
        Tenant = "tenant",
        /// The record is not OTLP.
        Record = "record",
        /// The record has invalid spans.
        Spans = "spans",
        /// Work on the record failed repeatedly.
        Quarantined = "quarantined",
        /// The embedded log cannot read the record. It counts as a lost offset.
        Damaged = "damaged",
    }
}

metrics! {
    /// Metrics of the steps, which only ingesters register. Cheap to clone.
    pub struct Metrics: "vivace_ingester_" {
        /// Records ingested.
        pub records: Counter,
        /// Spans ingested.
        pub spans: Counter,
        /// Bytes of the values of ingested records.
        pub bytes as "received_bytes": Counter,
        /// Spans dropped because a client had sent them before.
        pub duplicates as "duplicate_spans": Counter,
        /// Offsets deleted from the topic, or damaged in the log, before they were ingested.
        pub lost_offsets: Counter,
        /// Times that a partition of the topic lost its newest records.
        pub truncations: Counter,
        /// Records rejected, completely or partly.
        rejected as "rejected_records": Family<ReasonLabel, Counter>,
        /// Time to sort a set of blocks.
        #[metric(unit = Seconds)]
        pub(crate) seal_seconds: Histogram = histogram(0.001, 16),
        /// Time to encode and upload a set of blocks, and to put rejected records aside.
        #[metric(unit = Seconds)]
        pub(crate) store_seconds: Histogram = histogram(0.001, 16),
        /// Time to append a ledger entry.
        #[metric(unit = Seconds)]
        pub(crate) list_seconds: Histogram = histogram(0.001, 16),
    }
}

impl Metrics {
    /// The counter of records that were rejected for this reason, completely or partly.
    #[must_use]
    pub fn rejected(&self, reason: RejectReason) -> Counter {
        self.rejected.get_or_create(&ReasonLabel { reason: reason.name() }).clone()
    }
}

pub(crate) fn observe(histogram: &Histogram, duration: Duration) {
    histogram.observe(duration.as_secs_f64());
}
