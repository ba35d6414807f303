//! Metrics of the metrics-generator itself.

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use vivace_model::metrics;

use crate::remote_write::RemoteWriteMetrics;
use crate::ticks::Found;

/// A slot, as it runs for one receiver: the target. Both are few.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct SlotLabels {
    slot: u32,
    target: String,
}

metrics! {
    /// Metrics of the metrics-generator. Cheap to clone.
    pub struct Metrics: "vivace_metrics_generator_" {
        /// Partitions assigned to this process.
        pub(crate) partitions: Gauge,
        /// Caught panics, of slots and of records.
        pub(crate) panics: Counter,
        /// Retries after a failure of the log or the object store.
        pub(crate) retries: Counter,
        /// Records that were deleted or damaged in the log before they were counted.
        pub(crate) lost_records: Counter,
        /// Spans that were counted, again after a restart.
        spans: Counter,
        /// Spans that were left out because they had been sent before.
        duplicate_spans: Counter,
        /// Spans that were left out because they cannot be read.
        unreadable_spans: Counter,
        /// Time of the last tick whose samples were acknowledged, since 1970-01-01 UTC.
        tick_timestamp as "tick_timestamp_seconds": Family<SlotLabels, Gauge>,
        /// Records that waited when the last tick was counted.
        waiting_records: Family<SlotLabels, Gauge>,
        /// Spans remembered to detect duplicates.
        known_spans: Family<SlotLabels, Gauge>,
        /// Series in the memory of a slot.
        series: Family<SlotLabels, Gauge>,
        /// Series that there would be without limits, estimated.
        series_demand: Family<SlotLabels, Gauge>,
        /// Spans since the start that a limit sent to a series with metric_overflow=true.
        overflowed_spans: Family<SlotLabels, Gauge>,
        /// Tenants whose samples the receiver does not take, although it takes those of others.
        tenants_behind: Family<SlotLabels, Gauge>,
        #[metric(nested)]
        pub(crate) remote_write: RemoteWriteMetrics,
    }
}

/// Metrics of one slot.
#[derive(Clone, Debug)]
pub(crate) struct SlotMetrics {
    pub(crate) tick_timestamp: Gauge,
    pub(crate) waiting_records: Gauge,
    pub(crate) known_spans: Gauge,
    pub(crate) series: Gauge,
    pub(crate) series_demand: Gauge,
    pub(crate) overflowed_spans: Gauge,
    pub(crate) tenants_behind: Gauge,
}

impl Metrics {
    pub(crate) fn found(&self, found: Found) {
        self.spans.inc_by(found.spans);
        self.duplicate_spans.inc_by(found.duplicates);
        self.unreadable_spans.inc_by(found.unreadable);
        self.panics.inc_by(found.panics);
    }

    pub(crate) fn of_slot(&self, slot: u32, target: &str) -> SlotMetrics {
        let labels = SlotLabels { slot, target: target.to_owned() };
        SlotMetrics {
            tick_timestamp: self.tick_timestamp.get_or_create_owned(&labels),
            waiting_records: self.waiting_records.get_or_create_owned(&labels),
            known_spans: self.known_spans.get_or_create_owned(&labels),
            series: self.series.get_or_create_owned(&labels),
            series_demand: self.series_demand.get_or_create_owned(&labels),
            overflowed_spans: self.overflowed_spans.get_or_create_owned(&labels),
            tenants_behind: self.tenants_behind.get_or_create_owned(&labels),
        }
    }

    /// Removes the metrics of a slot that another process runs now.
    pub(crate) fn forget(&self, slot: u32, target: &str) {
        let labels = SlotLabels { slot, target: target.to_owned() };
        for family in [
            &self.tick_timestamp,
            &self.waiting_records,
            &self.known_spans,
            &self.series,
            &self.series_demand,
            &self.overflowed_spans,
            &self.tenants_behind,
        ] {
            family.remove(&labels);
        }
    }
}
