//! Finds the shards that may have further fragments of a trace.
//! Owns: which partitions to query for a trace. Does not own: querying them.
//!
//! Vivace's distributors hash the trace id, so a trace is in one partition. Exceptions: partitions were added, or the
//! sharding of the tenant was changed, while it was sent; other producers may use any partitions. Of tenants that are
//! read together, each may have a part of the trace.

use std::collections::BTreeSet;

use vivace_ledger::View;
use vivace_model::{Partition, Sharding, TenantId, TraceId};

use crate::jobs::runner::JobRunner;
use crate::view::Views;

/// The possible locations of traces, for one search.
#[derive(Debug, Default)]
pub(super) struct TraceLocations {
    tenants: Vec<TenantPlacement>,
}

#[derive(Debug)]
struct TenantPlacement {
    id: TenantId,
    sharding: Placement,
    /// Its shard in each partition.
    shards: Vec<(usize, Partition)>,
}

/// Which partitions have the fragments of a trace.
#[derive(Debug)]
enum Placement {
    /// Only the partition where it was found.
    OnePartition,
    /// The partitions that it hashes to with these shardings.
    Partitions(BTreeSet<Sharding>),
    /// Any partition.
    Anywhere,
}

impl TraceLocations {
    pub(super) fn new(
        run: &JobRunner<'_>,
        tenants: &[TenantId],
        view: &View,
        views: &Views,
        pruning: bool,
    ) -> Self {
        let sharding = |tenant| {
            let shardings = views.shardings(view, tenant);
            if !pruning || shardings.contains(&Sharding::UNKNOWN) {
                Placement::Anywhere
            } else if shardings.len() > 1 || tenants.len() > 1 {
                Placement::Partitions(shardings)
            } else {
                Placement::OnePartition
            }
        };
        let shards = |id: &TenantId| {
            let places = (0..run.shards()).map(|shard| (shard, run.place(shard)));
            let own = places.filter(|(_, (tenants, _))| tenants.contains(id));
            own.map(|(shard, (_, partition))| (shard, partition)).collect()
        };
        let placement = |id| TenantPlacement { sharding: sharding(id), shards: shards(id), id: id.clone() };
        Self { tenants: tenants.iter().map(placement).collect() }
    }

    /// All shards that may have fragments of the trace, given that it was found in these.
    pub(super) fn shards_of(&self, trace_id: &[u8; 16], found: &[usize]) -> BTreeSet<usize> {
        let trace_id = TraceId::from_bytes(*trace_id);
        let mut all: BTreeSet<usize> = found.iter().copied().collect();
        for TenantPlacement { id, sharding, shards } in &self.tenants {
            let partitions: Option<Vec<Partition>> = match sharding {
                Placement::OnePartition => continue,
                Placement::Anywhere => None,
                Placement::Partitions(shardings) => Some(
                    shardings.iter().filter_map(|sharding| sharding.partition_of(id, &trace_id)).collect(),
                ),
            };
            let expected =
                |partition| partitions.as_ref().is_none_or(|expected| expected.contains(partition));
            all.extend(shards.iter().filter(|(_, partition)| expected(partition)).map(|(shard, _)| *shard));
        }
        all
    }
}
