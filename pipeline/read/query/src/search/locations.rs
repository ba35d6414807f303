//! Finds the shards that may have further fragments of a trace.
//! Owns: which partitions to query for a trace. Does not own: querying them.
//!
//! Vivace's distributors hash the trace id, so a trace is in one partition. These are the exceptions:
//! - Partitions were added, or the sharding of the tenant was changed, while it was sent.
//! - Other producers may use any partitions.
//! - Of tenants that are read together, each may have a part of the trace.

use std::collections::BTreeSet;

use vivace_ledger::View;
use vivace_model::{Partition, Sharding, TenantId, TraceId};

use crate::jobs::runner::JobRunner;
use crate::view::Views;

/// The possible locations of traces, for one search.
#[derive(Debug, Default)]
pub(super) struct TraceLocations {
    tenants: Vec<TenantLocations>,
}

#[derive(Debug)]
struct TenantLocations {
    id: TenantId,
    placement: Placement,
    /// Its shard in each partition.
    shards: Vec<(usize, Partition)>,
}

/// Which partitions have the fragments of a trace.
#[derive(Debug)]
enum Placement {
    /// Only the partition where it was found.
    OnePartition,
    /// The partitions that it hashes to with these shardings.
    Hashed(BTreeSet<Sharding>),
    /// Any partition.
    Anywhere,
}

impl TraceLocations {
    pub(super) fn new(
        runner: &JobRunner<'_>,
        tenants: &[TenantId],
        view: &View,
        views: &Views,
        prunes_partitions: bool,
    ) -> Self {
        let mut locations = Vec::with_capacity(tenants.len());

        for tenant in tenants {
            let shardings = views.shardings(view, tenant);
            let placement = if !prunes_partitions || shardings.contains(&Sharding::UNKNOWN) {
                Placement::Anywhere
            } else if shardings.len() > 1 || tenants.len() > 1 {
                Placement::Hashed(shardings)
            } else {
                Placement::OnePartition
            };

            let shards = (0..runner.shards())
                .filter(|shard| runner.tenants_of(*shard).contains(tenant))
                .map(|shard| (shard, runner.partition_of(shard)))
                .collect();

            locations.push(TenantLocations { id: tenant.clone(), placement, shards });
        }

        Self { tenants: locations }
    }

    /// All shards that may have fragments of the trace, given that it was found in `found_in`.
    pub(super) fn shards_of(&self, trace_id: &[u8; 16], found_in: &[usize]) -> BTreeSet<usize> {
        let trace_id = TraceId::from_bytes(*trace_id);
        let mut shards: BTreeSet<usize> = found_in.iter().copied().collect();

        for tenant in &self.tenants {
            match &tenant.placement {
                Placement::OnePartition => {}
                Placement::Hashed(shardings) => {
                    let partitions: Vec<Partition> = shardings
                        .iter()
                        .filter_map(|sharding| sharding.partition_of(&tenant.id, &trace_id))
                        .collect();
                    let hashed = tenant.shards.iter().filter(|(_, partition)| partitions.contains(partition));
                    shards.extend(hashed.map(|(shard, _)| *shard));
                }
                Placement::Anywhere => shards.extend(tenant.shards.iter().map(|(shard, _)| *shard)),
            }
        }

        shards
    }
}
