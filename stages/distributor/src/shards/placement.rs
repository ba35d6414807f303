//! Chooses the sharding of a request by the time of its spans, which a retry does not change.
//! Guarantee: a request that is retried within `RESEND_WINDOW` goes to the same partitions, where its duplicates are
//! dropped, although the tenant's shard or the number of partitions has changed meanwhile.

use std::sync::Arc;

use vivace_model::{Sharding, TenantId, UnixNanos};
use vivace_otlp::view::{Group, end_of, resource_spans};
use vivace_otlp::wire::Parts;

use super::Shards;
use super::layouts::LayoutHistory;
use super::timeline::SPAN_AGE_MAX;

/// What decides on the sharding of a request.
#[derive(Debug)]
pub(crate) struct Placement {
    pub(crate) layouts: Arc<LayoutHistory>,
    /// None if no shard is automatic.
    pub(crate) shards: Option<Arc<Shards>>,
}

impl Placement {
    /// The sharding of a request in OTLP's protobuf.
    pub(crate) fn sharding(&self, tenant: &TenantId, request: &[u8], now: UnixNanos) -> Sharding {
        let time = time_of(request, now);
        let automatic_size = || self.shards.as_ref().map_or(0, |shards| shards.size(tenant, time));
        let size = self.layouts.shard_size(tenant, time).unwrap_or_else(automatic_size);
        Sharding::new(self.layouts.partitions(time), size)
    }
}

/// The end of a request's first span, if that is about now.
pub(super) fn time_of(request: &[u8], now: UnixNanos) -> UnixNanos {
    let members = |group| Group::read(group, Parts::Refuse).into_iter().flat_map(Group::members);
    let mut spans = resource_spans(request).map_while(Result::ok).flat_map(members).flat_map(members);

    let recent = now.before(SPAN_AGE_MAX)..now.after(SPAN_AGE_MAX);
    spans.next().map(|span| UnixNanos(end_of(span))).filter(|end| recent.contains(end)).unwrap_or(now)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use opentelemetry_proto::tonic::trace::v1::{Span, TracesData};
    use prost::Message;
    use vivace_model::Limits;
    use vivace_testkit::of_service;

    use super::*;
    use crate::shards::Layouts;

    #[test]
    fn a_retry_keeps_the_number_of_partitions_and_an_import_takes_the_new_one() {
        let minute = |number: u64| UnixNanos::from_secs(number * 60);
        let layouts = Layouts::default();
        let update = |partitions, now| {
            layouts.update(now, Duration::ZERO, || (partitions, Arc::new(Limits::default())))
        };
        update(4, minute(90));
        update(6, minute(98));

        let placement = Placement { layouts: update(8, minute(100)), shards: None };
        let count_for = |end: u64| {
            let span = Span { end_time_unix_nano: minute(end).0, ..Span::default() };
            let request = TracesData { resource_spans: vec![of_service("shop", vec![span])] }.encode_to_vec();
            placement.sharding(&TenantId::default(), &request, minute(109)).partition_count
        };
        assert_eq!([97, 99, 101, 60].map(count_for), [4, 6, 8, 8]);
    }
}
