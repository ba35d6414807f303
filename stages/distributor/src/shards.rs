//! Sizes the shards of tenants that have no `shard_size`: one partition, and more while a tenant sends much.
//! Does not own: the sharding of a request (`placement`), when a shard grows (`schedule`), the reports (`agreement`).
//! Guarantee: no request waits for another process.

mod agreement;
mod layouts;
mod placement;
mod schedule;
mod timeline;
mod unreported;

use std::collections::HashMap;

use parking_lot::{Mutex, RwLock};
use vivace_model::{TenantId, UnixNanos};

pub(crate) use self::agreement::Agreement;
pub(crate) use self::layouts::{LayoutHistory, Layouts};
pub(crate) use self::placement::Placement;
use self::schedule::Schedule;
pub(crate) use self::timeline::SPAN_AGE_MAX;

/// The automatic shards of all tenants.
#[derive(Debug, Default)]
pub(crate) struct Shards {
    schedule: RwLock<Schedule>,
    /// Bytes that tenants have sent since the last report.
    sent: Mutex<HashMap<TenantId, u64>>,
}

impl Shards {
    /// The partitions that a tenant has at a time. The topic may have fewer.
    fn size(&self, tenant: &TenantId, time: UnixNanos) -> u32 {
        self.schedule.read().size(tenant, time)
    }

    /// Counts bytes that a tenant has appended to the log.
    pub(crate) fn count(&self, tenant: &TenantId, bytes: u64) {
        *self.sent.lock().entry(tenant.clone()).or_default() += bytes;
    }
}

#[cfg(test)]
mod tests;
