//! Finds out whether the traces of a search may be split between partitions. Full traces are evaluated within one, so a
//! trace that ran while its tenant's sharding changed is seen in two parts.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use vivace_ledger::{BlockMeta, PartitionState};
use vivace_model::{Sharding, TenantId, UnixNanos};
use vivace_proto::internal::RecentSharding;

use crate::plan::scope::{BLOCK_LENGTH_MAX, Window};

/// A change matters for a range that is at most so far from it. Few traces last longer.
const MARGIN: Duration = Duration::from_hours(1);

/// The shardings of a search's tenants around its range.
#[derive(Debug)]
pub(super) struct ShardChanges {
    /// Those of each tenant.
    shardings: Vec<BTreeSet<Sharding>>,
    has_recent_change: bool,
}

impl ShardChanges {
    pub(super) fn in_blocks(states: &[&PartitionState], tenants: &[TenantId], window: &Window) -> Self {
        let time = match window.widened(MARGIN) {
            Window::Of(time) => time,
            Window::Since(start) => start.before(MARGIN)..UnixNanos(u64::MAX),
            Window::Any => UnixNanos(0)..UnixNanos(u64::MAX),
        };

        let shardings = tenants.iter().map(|tenant| shardings_during(&time, states, tenant)).collect();
        Self { shardings, has_recent_change: false }
    }

    /// Adds the sharding of the recent data that a job has read. Of several tenants, it only tells a change.
    pub(super) fn add_recent(&mut self, recent: RecentSharding) {
        self.has_recent_change |= recent.has_changed;
        if let [shardings] = &mut self.shardings[..] {
            shardings
                .insert(Sharding { partition_count: recent.partition_count, shard_size: recent.shard_size });
        }
    }

    pub(super) fn has_any(&self) -> bool {
        self.has_recent_change || self.shardings.iter().any(|shardings| shardings.len() > 1)
    }
}

/// The shardings of a tenant's blocks of a time.
fn shardings_during(
    time: &Range<UnixNanos>,
    states: &[&PartitionState],
    tenant: &TenantId,
) -> BTreeSet<Sharding> {
    let is_of_time = |block: &BlockMeta| {
        // No span has arrived after its block was made, whatever the clock of its sender says.
        let end = block.end_max.min(block.created);
        end.before(BLOCK_LENGTH_MAX) < time.end && time.start <= end
    };

    let mut shardings = BTreeSet::new();
    for state in states {
        // Most tenants have only one, so most partitions can add nothing.
        if !state.shardings(tenant).iter().all(|sharding| shardings.contains(sharding)) {
            let blocks = state.blocks(tenant, Some(time.clone())).filter(|block| is_of_time(block));
            shardings.extend(blocks.map(|block| block.sharding));
        }
    }
    shardings
}
