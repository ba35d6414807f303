//! The limits of a query: those of its tenants take the place of the settings. Of several, the strictest counts.
//! Does not own: applying them.

use std::time::Duration;

use vivace_model::{ByteSize, QueryLimits, TenantId};
use vivace_proto::internal::Extrapolation;
use vivace_traceql::GroupLimit;

use crate::{Caller, Config, Engine};

impl Engine {
    /// The settings by which a request of this caller is checked.
    pub fn settings_for(&self, caller: &Caller) -> Config {
        let config = &self.config;
        let strictest = |limit| self.strictest(caller.tenants(), limit);
        Config {
            search_range_max: strictest(|own| own.search_range_max).unwrap_or(config.search_range_max),
            metrics_range_max: strictest(|own| own.metrics_range_max).unwrap_or(config.metrics_range_max),
            ..config.clone()
        }
    }

    /// How spans are weighted if a query extrapolates: by the attribute that the span metrics of the tenants use.
    pub(crate) fn extrapolation(&self, caller: &Caller) -> Extrapolation {
        let (limits, mut ratio_keys) = (self.limits.current(), Vec::new());
        for tenant in caller.tenants() {
            let key = &limits.of(tenant).metrics_generator.processor.span_metrics.span_multiplier_key;
            if !key.is_empty() && !ratio_keys.contains(key) {
                ratio_keys.push(key.clone());
            }
        }
        Extrapolation { ratio_keys }
    }

    /// How long a query may take.
    pub fn query_timeout(&self, caller: &Caller) -> Duration {
        self.strictest(caller.tenants(), |own| own.duration_max).unwrap_or(self.config.query_timeout)
    }

    /// Total size of the blocks that a search may cover; 0: any.
    pub(crate) fn search_bytes_max(&self, caller: &Caller) -> ByteSize {
        self.strictest(caller.tenants(), |own| own.bytes_max).unwrap_or(self.config.search_bytes_max)
    }

    /// Queries that run at the same time for the first of the tenants: they count for it alone.
    pub(crate) fn concurrent_max(&self, caller: &Caller) -> usize {
        let first = caller.tenants.get(..1).unwrap_or_default();
        self.strictest(first, |own| own.concurrent_max).unwrap_or(usize::MAX)
    }

    /// Memory limit for the groups of a query.
    pub(crate) fn groups(&self) -> GroupLimit {
        let setting = "VIVACE_QUERY_FRONTEND_GROUP_BYTES_MAX";
        GroupLimit { bytes_max: self.config.group_bytes_max.as_usize(), setting }
    }

    /// None if no tenant has the limit, that is, if it is 0 for all.
    fn strictest<T: Default + Ord>(&self, tenants: &[TenantId], limit: fn(&QueryLimits) -> T) -> Option<T> {
        let limits = self.limits.current();
        let own = tenants.iter().map(|tenant| limit(&limits.of(tenant).queries));
        own.filter(|limit| *limit != T::default()).min()
    }
}
