//! The limits of each tenant.
//! Owns: which limits there are, their defaults, and their keys in the overrides.
//! Does not own: which of settings and overrides decides (`overrides`), applying limits (the stages).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::generator_settings::GeneratorSettings;
use crate::overridable::overridable;
use crate::{ByteSize, Secret, Sharding, TenantId};

/// The limits of all tenants at one point in time. Stages get them as `Watched<Limits>`, which follows the overrides.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Limits {
    /// Limits of tenants without overrides.
    pub(crate) others: TenantLimits,
    pub(crate) tenants: BTreeMap<TenantId, TenantLimits>,
}

/// The limits of one tenant.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TenantLimits {
    /// Number of partitions that the tenant's traces are hashed over; 0: all.
    pub shard_size: u32,
    /// Whether distributors size the shard by the tenant's rate. Overrides with a `shard_size` switch that off.
    pub automatic_shard: bool,
    /// How long traces are kept.
    pub retention: RetentionLimits,
    /// What the metrics-generator makes of the tenant's spans.
    pub metrics_generator: Arc<GeneratorSettings>,
    /// Headers of the tenant's remote-write requests.
    pub remote_write_headers: Arc<BTreeMap<String, Secret>>,
    /// Ingestion limits.
    pub ingestion: IngestionLimits,
    /// Query limits.
    pub queries: QueryLimits,
    /// By which attributes the tenant's usage is counted.
    pub cost_attribution: Arc<CostAttribution>,
}

overridable! {
    /// How long the traces of a tenant are kept, counted from their end. The longest time that applies to a trace
    /// counts.
    RetentionLimits, RetentionOverrides
    {
        /// All traces; zero: for ever.
        #[serde(with = "crate::duration_text")]
        keep: Duration = Duration::ZERO,
        /// Longer retention for traces with an error.
        #[serde(with = "crate::duration_text")]
        errors: Duration = Duration::ZERO,
        /// Longer retention for slow traces.
        slow: SlowTraces = SlowTraces::default(),
        /// Longer retention (`keep`) for traces that a TraceQL `query` selects.
        matching: Option<MatchingTraces> = None,
    }
    {}
    {}
}

/// How long slow traces are kept.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SlowTraces {
    /// Minimum duration of a slow trace.
    #[serde(with = "crate::duration_text")]
    pub min: Duration,
    /// How long it is kept.
    #[serde(with = "crate::duration_text")]
    pub keep: Duration,
}

/// How long the traces that a query selects are kept.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MatchingTraces {
    /// A TraceQL query.
    pub query: String,
    /// How long its traces are kept.
    #[serde(with = "crate::duration_text")]
    pub keep: Duration,
}

overridable! {
    /// Ingestion limits of a tenant.
    #[derive(Copy, Eq)]
    IngestionLimits, IngestionOverrides
    {
        /// Rates apply per distributor (`local`) or to all together (`global`).
        rate_strategy: RateStrategy = RateStrategy::Local,
        /// Bytes per second, as OTLP without compression; 0: no limit.
        bytes_rate as "rate_limit_bytes": ByteSize = ByteSize(0),
        /// Burst; 0: one second's rate, at least 64 MiB.
        bytes_burst as "burst_size_bytes": ByteSize = ByteSize(0),
        /// Spans per second; 0: no limit.
        #[serde(deserialize_with = "crate::count::deserialize")]
        spans_rate as "rate_limit_spans": u64 = 0,
        /// Burst; 0: one second's rate, at least 250,000.
        #[serde(deserialize_with = "crate::count::deserialize")]
        spans_burst as "burst_size_spans": u64 = 0,
        /// Longest attribute key or value; 0: no limit.
        attribute_bytes_max as "max_attribute_bytes": ByteSize = ByteSize(0),
        /// Largest span, including events and links; 0: no limit.
        span_bytes_max as "max_bytes_per_span": ByteSize = ByteSize(0),
        /// Largest trace, in bytes; 0: no limit. Later spans are not stored.
        trace_bytes_max as "max_bytes_per_trace": ByteSize = ByteSize(0),
        /// Truncate longer attributes (`cut`), or reject their span (`refuse`).
        long_attributes: LongAttributes = LongAttributes::Cut,
    }
    {}
    {}
}

/// Whether a rate limit applies to each distributor or to all together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RateStrategy {
    /// Each distributor.
    #[default]
    Local,
    /// All distributors together.
    Global,
}

/// What happens to attributes that are longer than allowed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum LongAttributes {
    /// The attribute is truncated.
    #[default]
    Cut,
    /// The span is refused.
    Refuse,
}

overridable! {
    /// Query limits of a tenant.
    #[derive(Copy, Eq)]
    QueryLimits, QueryOverrides
    {
        /// Queries at the same time; 0: no limit.
        #[serde(deserialize_with = "crate::count::deserialize")]
        concurrent_max as "max_concurrent_queries": usize = 0,
        /// Total size of the blocks in a query's range; 0: as `VIVACE_QUERY_FRONTEND_SEARCH_BYTES_MAX`.
        bytes_max as "max_bytes_per_query": ByteSize = ByteSize(0),
        /// How long one query may take; 0s: as `VIVACE_QUERY_FRONTEND_QUERY_TIMEOUT`.
        #[serde(with = "crate::duration_text")]
        duration_max as "max_query_duration": Duration = Duration::ZERO,
        /// Longest time range of a search; 0s: as `VIVACE_QUERY_FRONTEND_SEARCH_RANGE_MAX`.
        #[serde(with = "crate::duration_text")]
        search_range_max as "max_search_duration": Duration = Duration::ZERO,
        /// Longest time range of a metrics query; 0s: as `VIVACE_QUERY_FRONTEND_METRICS_RANGE_MAX`.
        #[serde(with = "crate::duration_text")]
        metrics_range_max as "max_metrics_duration": Duration = Duration::ZERO,
    }
    {}
    {}
}

overridable! {
    /// Attributes by which a tenant's usage is counted.
    #[derive(Eq)]
    CostAttribution, CostAttributionOverrides
    {
        /// Attributes to count usage by, with optional label names: `{resource.service.name: service}`.
        dimensions: BTreeMap<String, Option<String>> = BTreeMap::new(),
        /// Most combinations of values; others are counted together.
        #[serde(deserialize_with = "crate::count::deserialize")]
        series_max as "max_cardinality": usize = 10_000,
    }
    {}
    {}
}

impl Limits {
    /// The limits of a tenant.
    #[must_use]
    pub fn of(&self, tenant: &TenantId) -> &TenantLimits {
        self.tenants.get(tenant).unwrap_or(&self.others)
    }

    /// The limits of tenants without overrides.
    #[must_use]
    pub const fn others(&self) -> &TenantLimits {
        &self.others
    }

    /// The limits of the tenants that have overrides.
    #[must_use]
    pub const fn tenants(&self) -> &BTreeMap<TenantId, TenantLimits> {
        &self.tenants
    }
}

impl TenantLimits {
    /// How the tenant's traces are hashed over a topic with `partition_count` partitions, unless that is automatic.
    #[must_use]
    pub const fn sharding(&self, partition_count: u32) -> Sharding {
        Sharding::new(partition_count, self.shard_size)
    }

    /// All shardings that distributors may use with these limits.
    pub fn shardings(&self, partition_count: u32) -> impl Iterator<Item = Sharding> {
        let automatic = Sharding::AUTOMATIC_SIZES.into_iter().filter(|_| self.automatic_shard);
        automatic.chain([self.shard_size]).map(move |size| Sharding::new(partition_count, size))
    }
}
