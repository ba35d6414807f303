//! Metrics of connections, by listener.

use std::fmt::{self, Write as _};

use prometheus_client::encoding::{EncodeLabelSet, EncodeLabelValue, LabelValueEncoder};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::activity::WaitsFor;

/// Connections of all listeners of the process.
#[derive(Clone, Debug, Default)]
pub struct ConnectionMetrics {
    open: Family<ListenerLabels, Gauge>,
    evicted: Family<ListenerLabels, Counter>,
    refused: Family<RefusedLabels, Counter>,
    timed_out: Family<TimedOutLabels, Counter>,
}

impl ConnectionMetrics {
    /// Registers the metrics. Once per process: listeners share them.
    #[must_use]
    pub fn new(registry: &mut Registry) -> Self {
        let metrics = Self::default();
        let registry = registry.sub_registry_with_prefix("vivace_connections");
        registry.register("open", "Open connections", metrics.open.clone());
        let help = "Idle connections closed to make room for other connections or requests";
        registry.register("evicted", help, metrics.evicted.clone());
        registry.register("refused", "Connections that were not accepted", metrics.refused.clone());
        let help = "Connections closed, and requests given up, because the client kept them waiting";
        registry.register("timed_out", help, metrics.timed_out.clone());
        metrics
    }

    /// The open connections of a listener.
    #[must_use]
    pub fn open(&self, listener: &'static str) -> Gauge {
        self.open.get_or_create_owned(&ListenerLabels { listener })
    }

    /// Counts an open connection until it is dropped.
    pub(super) fn opened(&self, listener: &'static str) -> OpenConnection {
        let open = self.open(listener);
        open.inc();
        OpenConnection(open)
    }

    pub(super) fn evictions(&self, listener: &'static str) -> Counter {
        self.evicted.get_or_create_owned(&ListenerLabels { listener })
    }

    pub(super) fn refused(&self, listener: &'static str, reason: Refusal) {
        self.refused.get_or_create(&RefusedLabels { listener, reason }).inc();
    }

    pub(super) fn timed_out(&self, listener: &'static str, waited_for: WaitsFor) {
        self.timed_out.get_or_create(&TimedOutLabels { listener, waited_for }).inc();
    }
}

/// Counts itself among the open connections.
#[derive(Debug)]
pub(super) struct OpenConnection(Gauge);

impl Drop for OpenConnection {
    fn drop(&mut self) {
        self.0.dec();
    }
}

/// Why a connection was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Refusal {
    /// The client's IP address has reached its limit, and none of its connections is idle.
    Address,
    /// The `accept` call failed.
    Accept,
    /// The TLS handshake failed.
    Tls,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ListenerLabels {
    listener: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RefusedLabels {
    listener: &'static str,
    reason: Refusal,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct TimedOutLabels {
    listener: &'static str,
    waited_for: WaitsFor,
}

impl EncodeLabelValue for Refusal {
    fn encode(&self, encoder: &mut LabelValueEncoder<'_>) -> fmt::Result {
        encoder.write_str(match self {
            Self::Address => "address",
            Self::Accept => "accept",
            Self::Tls => "tls",
        })
    }
}

impl EncodeLabelValue for WaitsFor {
    fn encode(&self, encoder: &mut LabelValueEncoder<'_>) -> fmt::Result {
        encoder.write_str(self.name())
    }
}
