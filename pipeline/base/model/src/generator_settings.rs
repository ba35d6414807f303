//! The per-tenant settings of the metrics-generator.
//! Owns: names, defaults and meaning of these settings. Keys are those of Tempo's `metrics_generator` overrides.
//! Does not own: which of the settings and overrides decides (`tenant_limits`), what is made of them (the stage).
//!
//! Stored checkpoints have these settings. So a new setting needs the default by which nothing changes.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use serde::de::Visitor;
use serde::{Deserialize, Deserializer, Serialize};

use crate::Secret;
use crate::overridable::overridable;

overridable! {
    /// What is counted for a tenant. Samples depend on these settings and the log alone: nothing else belongs here.
    GeneratorSettings, GeneratorOverrides
    {
        /// Which metrics are generated.
        processors: BTreeSet<Processor> = BTreeSet::from([Processor::ServiceGraphs, Processor::SpanMetrics]),
        /// Series per slot; the excess is counted with `metric_overflow="true"`. 0: no limit.
        #[serde(deserialize_with = "crate::count::deserialize")]
        max_active_series: u32 = 1_000_000,
        /// Label combinations per slot, with the same overflow. 0: no limit.
        #[serde(deserialize_with = "crate::count::deserialize")]
        max_active_entities: u32 = 100_000,
        /// Most values of a label; others become `__cardinality_overflow__`. 0: no limit.
        #[serde(deserialize_with = "crate::count::deserialize")]
        max_cardinality_per_label: u32 = 0,
        /// Interval of samples, a multiple of 15 s. Zero: the default.
        #[serde(with = "crate::duration_text")]
        collection_interval: Duration = Duration::from_secs(15),
        /// Count, but write nothing.
        disable_collection: bool = false,
        /// Which histograms are made.
        generate_native_histograms: HistogramKind = HistogramKind::Classic,
        /// Largest growth from one bucket to the next.
        native_histogram_bucket_factor: f64 = 1.1,
        /// Most buckets; beyond it, resolution is halved. 0: no limit.
        #[serde(deserialize_with = "crate::count::deserialize")]
        native_histogram_max_bucket_number: u32 = 100,
        /// Reset a histogram of reduced resolution after this time. Zero: never.
        #[serde(with = "crate::duration_text")]
        native_histogram_min_reset_duration: Duration = Duration::from_mins(15),
        /// The label of exemplars that has the trace id.
        trace_id_label_name: String = "traceID".to_owned(),
        /// Spans that ended this long before or after they were received are left out. Zero: all count.
        #[serde(with = "crate::duration_text")]
        ingestion_time_range_slack: Duration = Duration::ZERO,
        /// Replaces the changing parts of span names, such as ids, by `<_>`.
        span_name_sanitization: SpanNameSanitization = SpanNameSanitization::Disabled,
        /// Metrics of the spans that TraceQL selects.
        recording_rules: Vec<RecordingRule> = Vec::new(),
    }
    {
        /// Settings of single processors.
        processor: ProcessorSettings, ProcessorOverrides,
    }
    {
        /// Headers of the tenant's remote-write requests.
        remote_write_headers: BTreeMap<String, Secret>,
    }
}

overridable! {
    /// Settings of single processors.
    ProcessorSettings, ProcessorOverrides
    {}
    {
        /// The service graph.
        service_graphs: ServiceGraphSettings, ServiceGraphOverrides,
        /// Span metrics and target info.
        span_metrics: SpanMetricsSettings, SpanMetricsOverrides,
        /// Host info.
        host_info: HostInfoSettings, HostInfoOverrides,
    }
    {}
}

overridable! {
    /// How edges between services are found and counted.
    ServiceGraphSettings, ServiceGraphOverrides
    {
        /// How long a span waits for the other side of its request, in time of the log.
        #[serde(with = "crate::duration_text")]
        wait: Duration = Duration::from_secs(10),
        /// Most spans that wait, in a slot. With more, they wait for a shorter time. 0: no limit.
        #[serde(deserialize_with = "crate::count::deserialize")]
        max_items: u32 = 100_000,
        /// Upper bounds of buckets, in seconds.
        histogram_buckets: Vec<f64> = doubled(0.1, 8),
        /// Attributes that become labels.
        dimensions: Vec<String> = Vec::new(),
        /// Labels of dimensions begin with `client_` or `server_`, by the side that has the attribute.
        enable_client_server_prefix: bool = false,
        /// Measures the time that messages spend between producer and consumer.
        enable_messaging_system_latency_histogram: bool = false,
        /// Adds the label `virtual_node`, which tells the side that sends no spans.
        enable_virtual_node_label: bool = false,
        /// Attributes that name a peer which sends no spans, best first.
        peer_attributes: Vec<String> =
            texts(&["service.peer.name", "peer.service", "db.name", "db.system", "db.system.name"]),
        /// Attributes by which a client span is a call of a database, best first.
        database_name_attributes: Vec<String> = texts(&["db.namespace", "db.name", "db.system", "db.system.name"]),
        /// Attribute with the sampling ratio: both 0.25 and 4 count a span four times.
        span_multiplier_key: String = String::new(),
        /// Takes the ratio from the trace state's threshold `th`.
        enable_tracestate_span_multiplier: bool = false,
        /// Which spans count.
        filter_policies: Vec<FilterPolicy> = Vec::new(),
    }
    {}
    {}
}

overridable! {
    /// How spans are counted.
    SpanMetricsSettings, SpanMetricsOverrides
    {
        /// Upper bounds of buckets, in seconds.
        histogram_buckets: Vec<f64> = doubled(0.002, 14),
        /// Attributes that become labels.
        dimensions: Vec<String> = Vec::new(),
        /// Labels that are made of several attributes.
        dimension_mappings: Vec<DimensionMapping> = Vec::new(),
        /// Which spans count.
        filter_policies: Vec<FilterPolicy> = Vec::new(),
        /// Writes `traces_target_info`, and the labels `job` and `instance` by which it is joined.
        enable_target_info: bool = false,
        /// Resource attributes that `traces_target_info` leaves out.
        target_info_excluded_dimensions: Vec<String> = Vec::new(),
        /// Whether there is a label `instance`.
        enable_instance_label: bool = true,
        /// Attribute with the sampling ratio: both 0.25 and 4 count a span four times.
        span_multiplier_key: String = String::new(),
        /// Takes the ratio from the trace state's threshold `th`.
        enable_tracestate_span_multiplier: bool = false,
    }
    {
        /// Labels that are no attributes.
        intrinsic_dimensions: IntrinsicDimensions, IntrinsicDimensionOverrides,
    }
    {}
}

overridable! {
    /// Labels of span metrics that are no attributes.
    IntrinsicDimensions, IntrinsicDimensionOverrides
    {
        /// The service's name.
        service: bool = true,
        /// The span's name.
        span_name: bool = true,
        /// `SPAN_KIND_SERVER` and others.
        span_kind: bool = true,
        /// `STATUS_CODE_ERROR` and others.
        status_code: bool = true,
        /// The message of the status.
        status_message: bool = false,
    }
    {}
    {}
}

overridable! {
    /// Settings of the host info metric.
    HostInfoSettings, HostInfoOverrides
    {
        /// Resource attributes that name a host, best first.
        host_identifiers: Vec<String> = texts(&["k8s.node.name", "host.id"]),
        /// The name of the metric.
        metric_name: String = "traces_host_info".to_owned(),
    }
    {}
    {}
}

/// What is made of spans. Parts of a processor can be chosen alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Processor {
    /// The service graph, without the gauge, which tells nothing that the counters do not.
    ServiceGraphs,
    /// The request counters of the service graph.
    ServiceGraphsRequest,
    /// The latency histograms of the service graph.
    ServiceGraphsLatency,
    /// A gauge for each edge. It is made only if it is named here.
    ServiceGraphsConnectionInfo,
    /// All span metrics.
    SpanMetrics,
    /// The span counter of span metrics.
    SpanMetricsCount,
    /// The duration histogram of span metrics.
    SpanMetricsLatency,
    /// The byte counter of span metrics.
    SpanMetricsSize,
    /// A gauge for each host.
    HostInfo,
}

/// Which histograms are made.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum HistogramKind {
    /// A series for each bucket.
    #[default]
    #[serde(alias = "")]
    Classic,
    /// One series with exponential buckets.
    Native,
    /// Classic and native histograms.
    Both,
}

/// Whether the changing parts of span names are replaced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SpanNameSanitization {
    /// Names stay as they are.
    #[default]
    #[serde(alias = "")]
    Disabled,
    /// Names stay, and the status tells how many there would be.
    DryRun,
    /// The changing parts of span names are replaced.
    Enabled,
}

/// A metric that is made by a query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RecordingRule {
    /// The name of the metric.
    pub record: String,
    /// What it counts, in TraceQL: `{ … } | rate() by(…)`.
    pub expr: String,
}

/// A label that is made of several attributes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct DimensionMapping {
    /// The label.
    pub name: String,
    /// The attributes.
    pub source_labels: Vec<String>,
    /// The separator between the values.
    pub join: String,
}

/// Which spans count: those that match each `include` or any `include_any` of all policies, and no `exclude`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct FilterPolicy {
    /// Only spans with all of these attributes.
    pub include: Option<PolicyMatch>,
    /// Spans with all of these attributes, whatever `include` says.
    pub include_any: Option<PolicyMatch>,
    /// No spans with all of these attributes.
    pub exclude: Option<PolicyMatch>,
}

/// Attributes that a policy looks for.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PolicyMatch {
    /// How values are compared.
    pub match_type: MatchType,
    /// The attributes.
    pub attributes: Vec<PolicyAttribute>,
}

/// How the values of attributes are compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MatchType {
    /// Values must be equal.
    Strict,
    /// The value is text, and the pattern is found in it.
    Regex,
}

/// An attribute and its value.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PolicyAttribute {
    /// `resource.` or `span.` and the attribute's key, or `name`, `kind`, `status`.
    pub key: String,
    /// The value, or a pattern. Kinds are written as `SPAN_KIND_SERVER`, status codes as `STATUS_CODE_ERROR`.
    pub value: PolicyValue,
}

/// The value of an attribute.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(untagged)]
pub enum PolicyValue {
    /// `true` or `false`.
    Bool(bool),
    /// A whole number.
    Int(i64),
    /// Another number.
    Double(f64),
    /// Text, or a pattern.
    Text(String),
}

/// The derived implementation would refuse an integer beyond 64 bits, which is an id without quotes.
impl<'de> Deserialize<'de> for PolicyValue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(PolicyValueVisitor)
    }
}

struct PolicyValueVisitor;

impl Visitor<'_> for PolicyValueVisitor {
    type Value = PolicyValue;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a string, a number, true or false")
    }

    fn visit_bool<E>(self, value: bool) -> Result<PolicyValue, E> {
        Ok(PolicyValue::Bool(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<PolicyValue, E> {
        Ok(PolicyValue::Int(value))
    }

    fn visit_u64<E>(self, value: u64) -> Result<PolicyValue, E> {
        Ok(i64::try_from(value).map_or(PolicyValue::Double(value as f64), PolicyValue::Int))
    }

    fn visit_i128<E>(self, value: i128) -> Result<PolicyValue, E> {
        Ok(PolicyValue::Text(value.to_string()))
    }

    fn visit_u128<E>(self, value: u128) -> Result<PolicyValue, E> {
        Ok(PolicyValue::Text(value.to_string()))
    }

    fn visit_f64<E>(self, value: f64) -> Result<PolicyValue, E> {
        Ok(PolicyValue::Double(value))
    }

    fn visit_str<E>(self, value: &str) -> Result<PolicyValue, E> {
        Ok(PolicyValue::Text(value.to_owned()))
    }
}

impl GeneratorSettings {
    /// Whether a part of a processor is on: by itself, or with the whole.
    #[must_use]
    pub fn makes(&self, part: Processor) -> bool {
        let whole = match part {
            Processor::ServiceGraphsRequest | Processor::ServiceGraphsLatency => Processor::ServiceGraphs,
            Processor::SpanMetricsCount | Processor::SpanMetricsLatency | Processor::SpanMetricsSize => {
                Processor::SpanMetrics
            }
            Processor::ServiceGraphs
            | Processor::ServiceGraphsConnectionInfo
            | Processor::SpanMetrics
            | Processor::HostInfo => part,
        };
        self.processors.contains(&part) || self.processors.contains(&whole)
    }
}

impl GeneratorOverrides {
    /// Without the values by which Tempo says that a key is not set, and which mean nothing else here.
    #[must_use]
    pub fn without_unset(&self) -> Self {
        let mut set = self.clone();
        set.collection_interval.take_if(|interval| interval.is_zero());
        set.native_histogram_bucket_factor.take_if(|factor| *factor == 0.0);
        set.trace_id_label_name.take_if(|name| name.is_empty());
        set.processor.host_info.metric_name.take_if(|name| name.is_empty());
        set
    }
}

/// Bounds of buckets, each twice the one before.
fn doubled(first: f64, count: i32) -> Vec<f64> {
    (0..count).map(|power| first * 2_f64.powi(power)).collect()
}

fn texts(texts: &[&str]) -> Vec<String> {
    texts.iter().map(|&text| text.to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn overridden(overrides: &str) -> GeneratorSettings {
        GeneratorSettings::default().overridden(&serde_json::from_str(overrides).unwrap())
    }

    #[test]
    fn defaults_are_those_of_tempo() {
        let processor = GeneratorSettings::default().processor;
        let buckets = processor.span_metrics.histogram_buckets;
        assert_eq!((buckets.len(), buckets[0], buckets[3], buckets[13]), (14, 0.002, 0.016, 16.384));
        let buckets = processor.service_graphs.histogram_buckets;
        assert_eq!(buckets, [0.1, 0.2, 0.4, 0.8, 1.6, 3.2, 6.4, 12.8]);
        assert_eq!(overridden("{}"), GeneratorSettings::default());
    }

    #[test]
    fn overrides_change_what_they_name() {
        let settings = overridden(
            r#"{
                "processors": ["span-metrics-count", "host-info"],
                "collection_interval": "1m",
                "generate_native_histograms": "both",
                "span_name_sanitization": "dry_run",
                "processor": {
                    "service_graphs": { "wait": "5s" },
                    "span_metrics": {
                        "intrinsic_dimensions": { "status_message": true },
                        "filter_policies": [{ "exclude": { "match_type": "strict", "attributes": [
                            { "key": "span.code", "value": 200 }, { "key": "kind", "value": "SPAN_KIND_CLIENT" }
                        ] } }]
                    }
                }
            }"#,
        );
        assert!(settings.makes(Processor::SpanMetricsCount) && settings.makes(Processor::HostInfo));
        assert!(
            !settings.makes(Processor::SpanMetricsSize) && !settings.makes(Processor::ServiceGraphsRequest)
        );
        assert_eq!(settings.collection_interval, Duration::from_secs(60));
        assert_eq!(settings.generate_native_histograms, HistogramKind::Both);
        assert_eq!(settings.span_name_sanitization, SpanNameSanitization::DryRun);
        let ProcessorSettings { service_graphs, span_metrics, .. } = &settings.processor;
        assert_eq!((service_graphs.wait, service_graphs.max_items), (Duration::from_secs(5), 100_000));
        let intrinsic = &span_metrics.intrinsic_dimensions;
        assert!(intrinsic.status_message && intrinsic.service);
        let excluded = span_metrics.filter_policies[0].exclude.as_ref().unwrap();
        assert_eq!(excluded.attributes[0].value, PolicyValue::Int(200));

        let stored = serde_json::to_string(&settings).unwrap();
        assert_eq!(serde_json::from_str::<GeneratorSettings>(&stored).unwrap(), settings);
    }

    #[test]
    fn a_part_is_made_with_the_whole() {
        let settings = GeneratorSettings::default();
        assert!(
            settings.makes(Processor::SpanMetricsLatency) && settings.makes(Processor::ServiceGraphsLatency)
        );
        assert!(!settings.makes(Processor::HostInfo));
    }
}
