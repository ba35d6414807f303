//! Metrics of the watch for incidents. They name no service, since all tenants share them.

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use vivace_model::metrics;

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(super) struct OpenLabels {
    pub(super) tenant: String,
    pub(super) urgent: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(super) struct DestinationLabels {
    pub(super) destination: &'static str,
}

metrics! {
    /// The metrics.
    pub struct IncidentMetrics: "vivace_incidents_" {
        /// Open incidents. Urgent ones get messages. All query-frontends report the same ones.
        pub(super) open: Family<OpenLabels, Gauge>,
        /// Looks for incidents that failed, or whose records could not be stored.
        pub(super) look_failures: Counter,
        /// Messages that a destination did not take. They are retried.
        pub(super) send_failures: Family<DestinationLabels, Counter>,
    }
}
