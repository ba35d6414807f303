//! Per-tenant overrides. The first of these that has a limit decides:
//! 1. what users have set through the API
//! 2. what the overrides file says of the tenant, or of all that it does not name (`*`)
//! 3. the defaults of that file
//! 4. the settings of the process
//!
//! Owns: this order, and the format of the file. Nothing else combines settings and overrides.
//! Does not own: which limits there are (`tenant_limits`), reading the file (the binary), applying limits (the stages).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use serde::Deserialize;

use crate::generator_settings::GeneratorOverrides;
use crate::overridable::{Key, or_default};
use crate::tenant_limits::{
    CostAttributionOverrides, IngestionOverrides, Limits, QueryOverrides, RetentionOverrides, TenantLimits,
};
use crate::{ByteSize, TenantId};

/// In the place of a tenant: all tenants that the file does not name.
const OTHERS: &str = "*";
/// The section `overrides` of Tempo's configuration has its defaults under this key, in the place of a tenant.
const DEFAULTS: &str = "defaults";

/// The overrides file:
///
/// ```yaml
/// defaults:
///   shard_size: 0
/// overrides:
///   small-shop:
///     shard_size: 2
///     ingestion: { rate_limit_bytes: 5MB, burst_size_bytes: 10MB }
///     retention: { keep: 72h, errors: 30d }
///     metrics_generator:
///       processors: [span-metrics]
///       processor: { span_metrics: { dimensions: [http.route] } }
///   "*":
///     ingestion: { rate_limit_bytes: 1MB }
/// ```
///
/// `overrides.defaults` means `defaults`, unless that is set, too.
///
/// Unknown keys are ignored here: who reads the file compares them with [`TenantOverrides::KEYS`].
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(try_from = "OverridesFile")]
pub struct Overrides {
    /// Defaults for all tenants.
    pub defaults: TenantOverrides,
    /// Overrides of the tenants that are not in `tenants`.
    pub others: TenantOverrides,
    /// By tenant.
    pub tenants: BTreeMap<TenantId, TenantOverrides>,
}

/// A group that may be empty.
type Tenants = BTreeMap<TenantId, Option<TenantOverrides>>;

/// The file as it is written.
#[derive(Default, Deserialize)]
#[serde(default)]
struct OverridesFile {
    #[serde(deserialize_with = "or_default")]
    defaults: TenantOverrides,
    /// Tempo's name.
    #[serde(deserialize_with = "or_default")]
    overrides: Tenants,
    /// The same, but `defaults` is the name of a tenant here.
    #[serde(deserialize_with = "or_default")]
    tenants: Tenants,
}

/// The settings of a tenant.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct TenantOverrides {
    /// Number of partitions that the tenant's traces are hashed over, so that a small tenant makes few blocks; 0: all.
    #[serde(deserialize_with = "crate::count::deserialize")]
    pub shard_size: Option<u32>,
    /// How long traces are kept.
    #[serde(deserialize_with = "or_default")]
    pub retention: RetentionOverrides,
    /// Ingestion limits.
    #[serde(deserialize_with = "or_default")]
    pub ingestion: IngestionOverrides,
    /// Query limits.
    #[serde(deserialize_with = "or_default", rename = "read")]
    pub queries: QueryOverrides,
    /// By which attributes the tenant's usage is counted.
    #[serde(deserialize_with = "or_default")]
    pub cost_attribution: CostAttributionOverrides,
    /// What the metrics-generator makes of the tenant's spans.
    #[serde(deserialize_with = "or_default")]
    pub metrics_generator: GeneratorOverrides,
    /// Where Tempo has the retention.
    #[serde(deserialize_with = "or_default")]
    pub compaction: CompactionOverrides,
    /// Where Tempo has the size of a trace.
    #[serde(deserialize_with = "or_default")]
    pub global: GlobalOverrides,
}

/// Tempo's group for retention.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct CompactionOverrides {
    /// Means `retention.keep`.
    #[serde(with = "crate::duration_text")]
    pub block_retention: Option<Duration>,
    /// In Tempo this stops retention, too. So it means a `retention.keep` of zero, whatever else the tenant has. Merges
    /// go on.
    pub compaction_disabled: Option<bool>,
}

/// Tempo's group for the size of a trace.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct GlobalOverrides {
    /// Means `ingestion.max_bytes_per_trace`.
    pub max_bytes_per_trace: Option<ByteSize>,
}

impl TenantOverrides {
    /// The keys of a tenant in a file.
    pub const KEYS: &'static [Key] = &[
        Key {
            name: "shard_size",
            value: "u32",
            meaning: "Partitions that the tenant's traces are hashed over; 0: all. With multi-tenancy, a tenant without this key has an automatic shard.",
            keys: &[],
        },
        Key::group("ingestion", IngestionOverrides::KEYS),
        Key::group("read", QueryOverrides::KEYS),
        Key::group("retention", RetentionOverrides::KEYS),
        Key::group("cost_attribution", CostAttributionOverrides::KEYS),
        Key::group("metrics_generator", GeneratorOverrides::KEYS),
    ];
    /// Keys of Tempo that are read, although no limit has their name.
    pub const OF_TEMPO: [&'static str; 1] = ["compaction.compaction_disabled"];
    /// Keys that Tempo has in other groups, each with the one that means the same. Either is read.
    pub const MOVED: [[&'static str; 2]; 2] = [
        ["compaction.block_retention", "retention.keep"],
        ["global.max_bytes_per_trace", "ingestion.max_bytes_per_trace"],
    ];
}

impl TryFrom<OverridesFile> for Overrides {
    type Error = String;
    fn try_from(file: OverridesFile) -> Result<Self, String> {
        let OverridesFile { mut defaults, overrides, tenants: mut all } = file;
        for (tenant, own) in overrides {
            if tenant.as_str() == DEFAULTS && defaults == TenantOverrides::default() {
                defaults = own.unwrap_or_default();
                continue;
            }
            if all.contains_key(&tenant) {
                return Err(format!("tenant {tenant} is in `overrides` and in `tenants`: write it once"));
            }
            all.insert(tenant, own);
        }
        let all = all.into_iter().map(|(tenant, own)| (tenant, own.unwrap_or_default()));
        let (others, tenants): (BTreeMap<_, _>, _) = all.partition(|(tenant, _)| tenant.as_str() == OTHERS);
        Ok(Self { defaults, others: others.into_values().next().unwrap_or_default(), tenants })
    }
}

impl Limits {
    /// Resolves the limits of all tenants.
    #[must_use]
    pub fn new(settings: &TenantLimits, overrides: Overrides) -> Self {
        let defaults = settings.overridden(&overrides.defaults);
        let resolve = |(tenant, own)| (tenant, defaults.overridden(&own));
        let tenants = overrides.tenants.into_iter().map(resolve).collect();
        Self { others: defaults.overridden(&overrides.others), tenants }
    }

    /// These limits with the overrides of users applied.
    #[must_use]
    pub fn overridden(mut self, by: &BTreeMap<TenantId, TenantOverrides>) -> Self {
        for (tenant, own) in by {
            let limits = self.of(tenant).overridden(own);
            self.tenants.insert(tenant.clone(), limits);
        }
        self
    }
}

impl TenantLimits {
    /// These limits with the overrides applied.
    fn overridden(&self, by: &TenantOverrides) -> Self {
        let mut retention = self.retention.overridden(&by.retention);
        if let (None, Some(keep)) = (by.retention.keep, by.compaction.block_retention) {
            retention.keep = keep;
        }
        if by.compaction.compaction_disabled == Some(true) {
            retention.keep = Duration::ZERO;
        }
        let mut ingestion = self.ingestion.overridden(&by.ingestion);
        if let (None, Some(bytes)) = (by.ingestion.trace_bytes_max, by.global.max_bytes_per_trace) {
            ingestion.trace_bytes_max = bytes;
        }
        Self {
            shard_size: by.shard_size.unwrap_or(self.shard_size),
            automatic_shard: self.automatic_shard && by.shard_size.is_none(),
            retention,
            // Tenants without settings of their own share one value.
            metrics_generator: if by.metrics_generator == GeneratorOverrides::default() {
                Arc::clone(&self.metrics_generator)
            } else {
                Arc::new(self.metrics_generator.overridden(&by.metrics_generator.without_unset()))
            },
            remote_write_headers: match &by.metrics_generator.remote_write_headers {
                Some(headers) => Arc::new(headers.clone()),
                None => Arc::clone(&self.remote_write_headers),
            },
            ingestion,
            queries: self.queries.overridden(&by.queries),
            cost_attribution: if by.cost_attribution == CostAttributionOverrides::default() {
                Arc::clone(&self.cost_attribution)
            } else {
                Arc::new(self.cost_attribution.overridden(&by.cost_attribution))
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::tenant_limits::{IngestionLimits, LongAttributes, RateStrategy};

    fn days(number: u64) -> Duration {
        Duration::from_secs(number * 24 * 60 * 60)
    }

    fn overrides(file: serde_json::Value) -> Result<Overrides, String> {
        serde_json::from_value(file).map_err(|error| error.to_string())
    }

    fn limits(file: serde_json::Value) -> Limits {
        Limits::new(&TenantLimits::default(), overrides(file).unwrap())
    }

    fn tenant(name: &str) -> TenantId {
        name.parse().unwrap()
    }

    #[test]
    fn what_a_tenant_leaves_out_is_the_default() {
        let tenants =
            json!({"a": {"shard_size": 2}, "b": {}, "c": {"shard_size": 0}, "d": {"shard_size": 99}});
        let limits = limits(json!({"defaults": {"shard_size": 4}, "tenants": tenants}));
        let size = |name: &str| limits.of(&tenant(name)).sharding(16).shard_size;
        assert_eq!(["a", "b", "c", "d", "e"].map(size), [2, 4, 0, 0, 4]);
    }

    #[test]
    fn a_shard_is_automatic_unless_its_size_is_set() {
        let file = overrides(json!({"tenants": {"a": {"shard_size": 2}, "b": {"shard_size": 0}, "c": {}}}));
        let limits =
            Limits::new(&TenantLimits { automatic_shard: true, ..TenantLimits::default() }, file.unwrap());
        let sizes =
            |name| limits.of(&tenant(name)).shardings(512).map(|it| it.shard_size).collect::<Vec<_>>();
        assert_eq!(["a", "b", "c"].map(sizes), [vec![2], vec![0], vec![1, 16, 256, 0]]);
    }

    #[test]
    fn settings_count_where_the_file_says_nothing() {
        let keep = |keep| RetentionOverrides { keep, ..RetentionOverrides::default() };
        let of = |retention| TenantOverrides { retention, ..TenantOverrides::default() };
        let mut settings = TenantLimits::default();
        (settings.retention.keep, settings.retention.errors) = (days(14), days(30));
        let kept = |defaults, name: &str| {
            let tenants = [(tenant("a"), of(keep(Some(days(1)))))].into();
            let overrides = Overrides { defaults: of(keep(defaults)), tenants, ..Overrides::default() };
            let retention = Limits::new(&settings, overrides).of(&tenant(name)).retention.clone();
            (retention.keep, retention.errors)
        };
        assert_eq!(kept(None, "b"), (days(14), days(30)), "by the settings");
        assert_eq!(kept(Some(days(3)), "b"), (days(3), days(30)), "by the defaults of the file");
        assert_eq!(kept(Some(Duration::ZERO), "b"), (Duration::ZERO, days(30)), "for ever");
        assert_eq!(kept(Some(days(3)), "a"), (days(1), days(30)), "by its own");
    }

    #[test]
    fn a_star_is_for_tenants_that_the_file_does_not_name() {
        let limits = limits(json!({
            "defaults": {"shard_size": 1, "read": {"max_concurrent_queries": 9}},
            "overrides": {"*": {"shard_size": 2}, "a": {"ingestion": null}, "b": null},
        }));
        let of = |name: &str| {
            let limits = limits.of(&tenant(name));
            (limits.shard_size, limits.queries.concurrent_max)
        };
        assert_eq!(["a", "b", "c"].map(of), [(1, 9), (1, 9), (2, 9)]);
    }

    #[test]
    fn what_users_set_comes_first() {
        let by = |size: u32| TenantOverrides { shard_size: Some(size), ..TenantOverrides::default() };
        let users = [(tenant("a"), by(7)), (tenant("c"), by(8)), (tenant("d"), TenantOverrides::default())];
        let file =
            json!({"overrides": {"*": {"shard_size": 2}, "a": {"shard_size": 3}, "b": {"shard_size": 4}}});
        let limits = limits(file).overridden(&users.into());
        let size = |name: &str| limits.of(&tenant(name)).shard_size;
        assert_eq!(["a", "b", "c", "d", "e"].map(size), [7, 4, 8, 2, 2]);
    }

    #[test]
    fn keys_of_tempo_have_their_meaning() {
        let limits = limits(json!({"overrides": {"a": {
            "ingestion": {
                "rate_strategy": "global",
                "rate_limit_bytes": 15_000_000,
                "burst_size_bytes": "20MB",
                "max_attribute_bytes": 2048,
                "long_attributes": "refuse",
            },
            "global": {"max_bytes_per_trace": 5_000_000},
            "read": {"max_search_duration": "168h0m0s", "max_metrics_duration": "24h"},
            "compaction": {"block_retention": "336h"},
            "cost_attribution": {"max_cardinality": 5, "dimensions": {"service.name": ""}},
            "metrics_generator": {"processors": []},
        }}}));
        let limits = limits.of(&tenant("a"));
        let expected = IngestionLimits {
            rate_strategy: RateStrategy::Global,
            bytes_rate: ByteSize(15_000_000),
            bytes_burst: ByteSize(20_000_000),
            attribute_bytes_max: ByteSize(2048),
            trace_bytes_max: ByteSize(5_000_000),
            long_attributes: LongAttributes::Refuse,
            ..IngestionLimits::default()
        };
        assert_eq!(limits.ingestion, expected);
        assert_eq!((limits.queries.search_range_max, limits.queries.metrics_range_max), (days(7), days(1)));
        assert_eq!(limits.retention.keep, days(14));
        let (usage, metrics) = (&limits.cost_attribution, &limits.metrics_generator);
        assert_eq!((usage.series_max, usage.dimensions.len(), metrics.processors.len()), (5, 1, 0));
    }

    #[test]
    fn the_section_of_tempos_configuration_has_defaults() {
        let own = json!({"compaction": {"block_retention": "2160h"}});
        let of_tempo = limits(json!({"overrides": {"defaults": own}}));
        assert_eq!((of_tempo.others().retention.keep, of_tempo.tenants().len()), (days(90), 0));

        let named = limits(json!({"tenants": {"defaults": own}}));
        assert_eq!((named.others().retention.keep, named.tenants().len()), (Duration::ZERO, 1));
    }

    #[test]
    fn a_tenant_is_written_once() {
        let twice = overrides(json!({"overrides": {"a": {}}, "tenants": {"a": {}}}));
        assert!(twice.unwrap_err().contains("tenant a is in"));
        assert!(overrides(json!({"overrides": {"a/b": {}}})).is_err());
    }
}
