//! Sizes the shards of tenants that have no `shard_size`: one partition, and more while a tenant sends much.
//! Owns: the sharding of a request. Does not own: when a shard grows (`schedule`), the reports (`agreement`).
//! Guarantee: no request waits for another process. A request that is retried within [`RETRY_WINDOW`] goes to the same
//! partitions, where its duplicates are dropped.

mod agreement;
mod schedule;
mod unreported;

use std::collections::HashMap;

use parking_lot::{Mutex, RwLock};
use vivace_model::{Sharding, TenantId, UnixNanos};
use vivace_otlp::view::{Group, Span, resource_spans, skip};
use vivace_otlp::wire::{Parts, WireError};

pub(crate) use self::agreement::Agreement;
use self::schedule::{RETRY_WINDOW, Schedule};

/// The automatic shards of all tenants.
#[derive(Debug, Default)]
pub(crate) struct Shards {
    schedule: RwLock<Schedule>,
    /// Bytes that tenants have sent since the last report.
    sent: Mutex<HashMap<TenantId, u64>>,
}

impl Shards {
    /// The sharding of a request in OTLP's protobuf. It goes by the time of the spans, which a retry does not change.
    pub(crate) fn sharding(
        &self,
        tenant: &TenantId,
        partitions: u32,
        request: &[u8],
        now: UnixNanos,
    ) -> Sharding {
        let recent = now.before(RETRY_WINDOW)..now.after(RETRY_WINDOW);
        let time = end_of_first_span(request).filter(|time| recent.contains(time)).unwrap_or(now);
        Sharding::new(partitions, self.schedule.read().size(tenant, time))
    }

    /// Counts bytes that a tenant has appended to the log.
    pub(crate) fn count(&self, tenant: &TenantId, bytes: u64) {
        *self.sent.lock().entry(tenant.clone()).or_default() += bytes;
    }
}

/// None if the request has no readable span. The split reports what is wrong with it.
fn end_of_first_span(request: &[u8]) -> Option<UnixNanos> {
    let members = |group| Group::read(group, Parts::Refuse).into_iter().flat_map(Group::members);
    let span = resource_spans(request).map_while(Result::ok).flat_map(members).flat_map(members).next()?;
    Span::read(span, skip::<WireError>, skip, skip).ok().map(|span| UnixNanos(span.end))
}

#[cfg(test)]
mod tests;
