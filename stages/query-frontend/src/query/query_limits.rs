//! The limits of a query: those of its tenants take the place of the settings. Of several, the strictest counts.
//! Does not own: applying them.

use std::time::Duration;

use vivace_model::{ByteSize, QueryLimits, TenantId};
use vivace_proto::internal::Extrapolation;

use super::Searcher;
use crate::Config;

impl Searcher {
    /// The settings by which a request of these tenants is checked.
    pub(crate) fn settings_for(&self, tenants: &[TenantId]) -> Config {
        let config = &self.config;
        Config {
            search_range_max: self
                .strictest(tenants, |own| own.search_range_max)
                .unwrap_or(config.search_range_max),
            metrics_range_max: self
                .strictest(tenants, |own| own.metrics_range_max)
                .unwrap_or(config.metrics_range_max),
            ..config.clone()
        }
    }

    /// How their spans are weighted if a query extrapolates: by the attribute that their span metrics use.
    pub(crate) fn extrapolation(&self, tenants: &[TenantId]) -> Extrapolation {
        let (limits, mut ratio_keys) = (self.limits.current(), Vec::new());
        for tenant in tenants {
            let key = &limits.of(tenant).metrics_generator.processor.span_metrics.span_multiplier_key;
            if !key.is_empty() && !ratio_keys.contains(key) {
                ratio_keys.push(key.clone());
            }
        }
        Extrapolation { ratio_keys }
    }

    /// How long a query may take.
    pub(crate) fn query_timeout(&self, tenants: &[TenantId]) -> Duration {
        self.strictest(tenants, |own| own.duration_max).unwrap_or(self.config.query_timeout)
    }

    /// Total size of the blocks that a search may cover; 0: any.
    pub(super) fn search_bytes_max(&self, tenants: &[TenantId]) -> ByteSize {
        self.strictest(tenants, |own| own.bytes_max).unwrap_or(self.config.search_bytes_max)
    }

    /// Queries that run at the same time for the first of the tenants: they count for it alone.
    pub(super) fn concurrent_max(&self, tenants: &[TenantId]) -> usize {
        let first = tenants.get(..1).unwrap_or_default();
        self.strictest(first, |own| own.concurrent_max).unwrap_or(usize::MAX)
    }

    /// None if no tenant has the limit, that is, if it is 0 for all.
    fn strictest<T: Default + Ord>(&self, tenants: &[TenantId], limit: fn(&QueryLimits) -> T) -> Option<T> {
        let limits = self.limits.current();
        let own = tenants.iter().map(|tenant| limit(&limits.of(tenant).queries));
        own.filter(|limit| *limit != T::default()).min()
    }
}
