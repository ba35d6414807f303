//! Chooses the sharding of a request by the time of its spans, which a retry does not change.
//! Guarantee: a request that is retried within [`RESEND_WINDOW`] goes to the same partitions, where its duplicates are
//! dropped, although the tenant's shard or the number of partitions has changed meanwhile.

use std::sync::Arc;
use std::time::Duration;

use vivace_model::{Limits, RESEND_WINDOW, Sharding, TenantId, UnixNanos};
use vivace_otlp::view::{Group, end_of, resource_spans};
use vivace_otlp::wire::Parts;
use vivace_runtime::Watched;

use super::Shards;

/// Spans of up to this age keep their sharding: they may be five minutes old when they are first sent. Older ones go
/// by the clock, or an import would stay in one partition.
pub(super) const SPAN_AGE_MAX: Duration = RESEND_WINDOW.saturating_add(Duration::from_mins(5));

/// What decides on the sharding of a request.
#[derive(Debug)]
pub(crate) struct Placement {
    pub(crate) limits: Watched<Limits>,
    /// A change of the limits applies after this time.
    pub(crate) settle: Duration,
    pub(crate) partitions: PartitionCount,
    /// None if no shard is automatic.
    pub(crate) shards: Option<Arc<Shards>>,
}

/// The number of partitions, and its last change.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct PartitionCount {
    current: u32,
    /// The number before, and until when it applied.
    previous: Option<(u32, UnixNanos)>,
}

impl Placement {
    /// The sharding of a request in OTLP's protobuf.
    pub(crate) fn sharding(&self, tenant: &TenantId, request: &[u8], now: UnixNanos) -> Sharding {
        let time = time_of(request, now);
        let partitions = self.partitions.at(time);
        let limits = self.limits.delayed(self.settle.saturating_add(now.since(time)));

        match (limits.of(tenant), &self.shards) {
            (limits, Some(shards)) if limits.automatic_shard => {
                Sharding::new(partitions, shards.size(tenant, time))
            }
            (limits, _) => limits.sharding(partitions),
        }
    }
}

impl PartitionCount {
    /// Notes the number that applies now, and returns itself.
    pub(crate) const fn update(&mut self, count: u32, now: UnixNanos) -> Self {
        if self.current != 0 && self.current != count {
            self.previous = Some((self.current, now));
        }
        self.current = count;
        *self
    }

    /// The number for spans of this time. A topic that was recreated may have lost partitions.
    fn at(self, time: UnixNanos) -> u32 {
        let previous = self.previous.filter(|(_, until)| time < *until);
        previous.map_or(self.current, |(count, _)| count.min(self.current))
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
    use opentelemetry_proto::tonic::trace::v1::{Span, TracesData};
    use prost::Message;
    use vivace_testkit::of_service;

    use super::*;

    #[test]
    fn a_retry_keeps_the_number_of_partitions_and_an_import_takes_the_new_one() {
        let minute = |number: u64| UnixNanos::from_secs(number * 60);
        let mut partitions = PartitionCount::default();
        partitions.update(4, minute(90));
        partitions.update(8, minute(100));

        let limits = Watched::fixed(Limits::default());
        let placement = Placement { limits, settle: Duration::ZERO, partitions, shards: None };
        let count_for = |end: u64| {
            let span = Span { end_time_unix_nano: minute(end).0, ..Span::default() };
            let request = TracesData { resource_spans: vec![of_service("shop", vec![span])] }.encode_to_vec();
            placement.sharding(&TenantId::default(), &request, minute(109)).partition_count
        };
        assert_eq!([99, 101, 60].map(count_for), [4, 8, 8]);
    }
}
