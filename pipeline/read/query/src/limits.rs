//! The limits of a query: those of its tenants take the place of the settings. Of several, the strictest counts.
//! Does not own: applying them.

use std::time::Duration;

use vivace_model::{ByteSize, QueryLimits, TenantId};
use vivace_proto::internal::Extrapolation;
use vivace_traceql_results::GroupLimit;

use crate::{Caller, Config, Engine};

impl Engine {
    /// The settings by which a request of this caller is checked.
    pub fn settings_for(&self, caller: &Caller) -> Config {
        let config = &self.config;
        let search_range_max = self.strictest(caller.tenants(), |limits| limits.search_range_max);
        let metrics_range_max = self.strictest(caller.tenants(), |limits| limits.metrics_range_max);

        Config {
            search_range_max: search_range_max.unwrap_or(config.search_range_max),
            metrics_range_max: metrics_range_max.unwrap_or(config.metrics_range_max),
            ..config.clone()
        }
    }

    /// How spans are weighted if a query extrapolates: by the attribute that the span metrics of the tenants use.
    pub(crate) fn extrapolation(&self, caller: &Caller) -> Extrapolation {
        let limits = self.limits.current();
        let mut ratio_keys = Vec::new();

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
        self.strictest(caller.tenants(), |limits| limits.duration_max).unwrap_or(self.config.query_timeout)
    }

    /// How much of that time a query that is running has left.
    pub fn time_left(&self, caller: &Caller) -> Duration {
        match caller.deadline {
            Some(deadline) => deadline.limit.saturating_sub(deadline.began.elapsed()),
            None => self.query_timeout(caller),
        }
    }

    /// Total size of the blocks that a search may cover; 0: any.
    pub(crate) fn search_bytes_max(&self, caller: &Caller) -> ByteSize {
        self.strictest(caller.tenants(), |limits| limits.bytes_max).unwrap_or(self.config.search_bytes_max)
    }

    /// How many queries the caller may run at the same time. A query of several tenants counts for the first alone.
    pub(crate) fn concurrent_max(&self, caller: &Caller) -> usize {
        let first_tenant = caller.tenants.get(..1).unwrap_or_default();
        self.strictest(first_tenant, |limits| limits.concurrent_max).unwrap_or(usize::MAX)
    }

    /// Memory limit for the groups of a query.
    pub(crate) fn groups(&self) -> GroupLimit {
        let setting = "VIVACE_QUERY_FRONTEND_GROUP_BYTES_MAX";
        GroupLimit { bytes_max: self.config.group_bytes_max.as_usize(), setting }
    }

    /// The lowest value of a limit among the tenants. A tenant whose value is 0 has no such limit.
    fn strictest<T: Default + Ord>(
        &self,
        tenants: &[TenantId],
        limit_of: fn(&QueryLimits) -> T,
    ) -> Option<T> {
        let limits = self.limits.current();
        let values = tenants.iter().map(|tenant| limit_of(&limits.of(tenant).queries));
        values.filter(|value| *value != T::default()).min()
    }
}
