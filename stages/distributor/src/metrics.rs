//! Metrics of the distributor.

use std::fmt::{self, Write as _};
use std::sync::{Arc, OnceLock};

use prometheus_client::encoding::{
    EncodeLabelSet, EncodeLabelValue, EncodeMetric, LabelValueEncoder, MetricEncoder,
};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use vivace_model::{NamedTenants, TenantId, histogram, metrics};
use vivace_otlp::{RejectReason, Rejected, Usage};

metrics! {
    /// Metrics of the distributor.
    pub struct Metrics: "vivace_distributor_" {
        /// Spans of well-formed requests.
        pub(crate) spans_received: Counter,
        /// Bytes of well-formed requests as protobuf, after decompression.
        pub(crate) bytes_received: Counter,
        /// Records acknowledged by the log.
        pub(crate) records_appended: Counter,
        /// Requests by protocol and outcome.
        pub(crate) requests: Family<RequestLabels, Counter>,
        /// Spans that are durable in the log and were acknowledged, by tenant.
        acknowledged_spans: Family<TenantLabels, Counter>,
        /// Bytes of acknowledged requests as protobuf, without discarded spans, by tenant.
        acknowledged_bytes: Family<TenantLabels, Counter>,
        /// Spans that were refused, by tenant and reason; those of requests that were refused unread are unknown.
        discarded_spans: Family<DiscardedLabels, Counter>,
        /// Bytes that were refused, by tenant and reason.
        discarded_bytes: Family<DiscardedLabels, Counter>,
        /// Spans that were accepted although they are older than the retention, by tenant.
        expired_spans: Family<TenantLabels, Counter>,
        /// Spans that were too large; vivace_distributor_discarded_spans_total has all reasons.
        spans_rejected: Family<[(&'static str, &'static str); 1], Counter>,
        /// Open connections of senders.
        pub(crate) connections: SumOfPorts,
        /// 1 while this distributor and the others cannot tell each other how they use global rates.
        pub(crate) rates_stale: Gauge,
        /// Strings and values of spans that were repaired or cut, by tenant and kind.
        repairs: Family<RepairLabels, Counter>,
        #[metric(skip)]
        tenants: NamedTenants,
        /// Requests that are not OTLP traces, by what they are.
        pub(crate) misdirected as "misdirected_requests": Family<MisdirectedLabels, Counter>,
        /// Memory of requests in progress.
        pub(crate) inflight_bytes: Gauge,
        /// Time the log took to make a request durable.
        pub(crate) append_seconds: Histogram = histogram(0.001, 15),
    }
}

impl Metrics {
    /// Counts repairs of a tenant's spans.
    pub(crate) fn repaired(&self, tenant: &TenantId, kind: RepairKind, count: usize) {
        if count == 0 {
            return;
        }
        let tenant = self.label_of(tenant);
        self.repairs.get_or_create(&RepairLabels { tenant, kind }).inc_by(count as u64);
    }

    /// Counts what is durable in the log.
    pub(crate) fn acknowledged(&self, tenant: &TenantId, usage: Usage) {
        if usage.spans == 0 {
            return;
        }
        let labels = TenantLabels { tenant: self.label_of(tenant) };
        self.acknowledged_spans.get_or_create(&labels).inc_by(usage.spans);
        self.acknowledged_bytes.get_or_create(&labels).inc_by(usage.bytes);
    }

    /// Counts spans that are left out although their request may be accepted.
    pub(crate) fn rejected(&self, tenant: &TenantId, rejected: &Rejected) {
        for (reason, usage) in &rejected.counts {
            self.discarded(tenant, reason.as_str(), *usage);
            if *reason == RejectReason::SpanTooLarge {
                self.spans_rejected.get_or_create(&[("reason", "too_large")]).inc_by(usage.spans);
            }
        }
    }

    pub(crate) fn expired(&self, tenant: &TenantId, spans: u64) {
        self.expired_spans.get_or_create(&TenantLabels { tenant: self.label_of(tenant) }).inc_by(spans);
    }

    /// Counts what was refused because of a rate.
    pub(crate) fn rate_limited(&self, tenant: &TenantId, usage: Usage) {
        self.discarded(tenant, "rate_limited", usage);
    }

    fn discarded(&self, tenant: &TenantId, reason: &'static str, usage: Usage) {
        let labels = DiscardedLabels { tenant: self.label_of(tenant), reason };
        self.discarded_spans.get_or_create(&labels).inc_by(usage.spans);
        self.discarded_bytes.get_or_create(&labels).inc_by(usage.bytes);
    }

    /// The tenant as a label.
    pub(crate) fn label_of(&self, tenant: &TenantId) -> String {
        self.tenants.label(tenant.as_str())
    }

    /// Counts a request once its outcome is known, or as cancelled if it is dropped before.
    pub(crate) const fn request(&self, protocol: Protocol) -> RequestCount<'_> {
        RequestCount { metrics: self, labels: RequestLabels { protocol, outcome: Outcome::Cancelled } }
    }
}

/// The sum of a gauge of each port, once the ports are served.
#[derive(Clone, Debug, Default)]
pub(crate) struct SumOfPorts(pub(crate) Arc<OnceLock<[Gauge; 2]>>);

impl EncodeMetric for SumOfPorts {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        encoder.encode_gauge(&self.0.get().into_iter().flatten().map(Gauge::get).sum::<i64>())
    }

    fn metric_type(&self) -> MetricType {
        MetricType::Gauge
    }
}

#[derive(Debug)]
pub(crate) struct RequestCount<'a> {
    metrics: &'a Metrics,
    labels: RequestLabels,
}

impl RequestCount<'_> {
    pub(crate) fn finish(mut self, outcome: Outcome) {
        self.labels.outcome = outcome;
    }
}

impl Drop for RequestCount<'_> {
    fn drop(&mut self) {
        self.metrics.requests.get_or_create(&self.labels).inc();
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(crate) struct RequestLabels {
    pub(crate) protocol: Protocol,
    pub(crate) outcome: Outcome,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct TenantLabels {
    tenant: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct DiscardedLabels {
    tenant: String,
    reason: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RepairLabels {
    tenant: String,
    kind: RepairKind,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(crate) struct MisdirectedLabels {
    pub(crate) what: Misdirected,
}

/// A closed set of values of a label.
macro_rules! label {
    ($name:ident { $($variant:ident = $text:literal,)+ }) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub(crate) enum $name { $($variant,)+ }

        impl EncodeLabelValue for $name {
            fn encode(&self, encoder: &mut LabelValueEncoder<'_>) -> fmt::Result {
                encoder.write_str(match self { $(Self::$variant => $text,)+ })
            }
        }
    };
}

label!(Protocol {
    Grpc = "grpc",
    HttpProtobuf = "http_protobuf",
    HttpJson = "http_json",
});

label!(Outcome {
    Accepted = "accepted",
    Partial = "partial",
    Invalid = "invalid",
    TooLarge = "too_large",
    Tenant = "tenant",
    RateLimited = "rate_limited",
    Slow = "slow",
    Busy = "busy",
    LogFull = "log_full",
    LogUnavailable = "log_unavailable",
    Internal = "internal",
    Cancelled = "cancelled",
});

label!(RepairKind {
    InvalidUtf8 = "invalid_utf8",
    HalfCharacter = "half_character",
    NullElement = "null_element",
    LongAttribute = "long_attribute",
});

label!(Misdirected {
    Metrics = "metrics",
    Logs = "logs",
    Profiles = "profiles",
    Zipkin = "zipkin",
    Jaeger = "jaeger",
    Http = "http",
    Grpc = "grpc",
    Other = "other",
});
