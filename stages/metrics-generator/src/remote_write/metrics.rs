//! Metrics of what is sent to receivers.

use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use vivace_model::{histogram, metrics};

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct TargetLabel {
    target: String,
}

metrics! {
    /// Metrics of all receivers. Cheap to clone.
    pub(crate) struct RemoteWriteMetrics: "vivace_metrics_generator_remote_write_" {
        /// Samples that a receiver has written.
        samples: Family<TargetLabel, Counter>,
        /// Samples that a receiver refused permanently.
        refused_samples: Family<TargetLabel, Counter>,
        /// Requests of remote write that failed and are repeated.
        retries: Family<TargetLabel, Counter>,
        /// Whether a receiver takes samples (1) or they wait in the log (0).
        up: Family<TargetLabel, Gauge>,
        /// Time until a receiver answers a request, or fails to.
        #[metric(unit = Seconds)]
        seconds: Family<TargetLabel, Histogram> = Family::new_with_constructor(|| histogram(0.005, 14)),
    }
}

/// Metrics of one receiver.
#[derive(Clone, Debug)]
pub(crate) struct TargetMetrics {
    /// Samples that it has written.
    pub(crate) samples: Counter,
    /// Samples that it did not write, and never will.
    pub(crate) refused_samples: Counter,
    /// Requests that are repeated.
    pub(crate) retries: Counter,
    /// Whether the receiver answers.
    pub(crate) up: Gauge,
    /// Latency of requests, including failed ones.
    pub(crate) seconds: Histogram,
}

impl RemoteWriteMetrics {
    /// The metrics of one receiver.
    pub(crate) fn of(&self, target: &str) -> TargetMetrics {
        let label = TargetLabel { target: target.to_owned() };
        let up = self.up.get_or_create_owned(&label);
        up.set(1);
        TargetMetrics {
            samples: self.samples.get_or_create_owned(&label),
            refused_samples: self.refused_samples.get_or_create_owned(&label),
            retries: self.retries.get_or_create_owned(&label),
            up,
            seconds: self.seconds.get_or_create_owned(&label),
        }
    }
}
