//! Finds out whether the traces of a search may be split between partitions. Full traces are evaluated within one, so a
//! trace that ran while its tenant's sharding changed is seen in two parts.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use vivace_ledger::PartitionState;
use vivace_model::{Sharding, TenantId, UnixNanos};
use vivace_proto::internal::RecentSharding;

use crate::plan::scope::Window;

/// A change matters for a range that is at most so far from it. Few traces last longer.
const MARGIN: Duration = Duration::from_hours(1);

/// The changes of the shardings of a search's tenants around its range.
#[derive(Debug)]
pub(super) struct ShardChanges {
    latest: Option<UnixNanos>,
    /// The sharding of the newest block, or of the recent data once that is known, and until when it applied. None if
    /// there are several tenants, whose shardings may differ.
    newest: Option<(Sharding, UnixNanos)>,
    has_one_tenant: bool,
}

impl ShardChanges {
    pub(super) fn in_blocks(states: &[&PartitionState], tenants: &[TenantId], window: &Window) -> Self {
        let time = match window.widened(MARGIN) {
            Window::Of(time) => time,
            Window::Since(start) => start.before(MARGIN)..UnixNanos(u64::MAX),
            Window::Any => UnixNanos(0)..UnixNanos(u64::MAX),
        };

        let mut changes = Self { latest: None, newest: None, has_one_tenant: tenants.len() == 1 };
        for tenant in tenants {
            let ends = ends_of_blocks(states, tenant, &time);
            let pairs = ends.iter().zip(ends.iter().skip(1));
            let changed = pairs.filter(|((_, old), (_, new))| old != new).map(|((end, _), _)| *end);

            changes.latest = changed.filter(|end| time.contains(end)).chain(changes.latest).max();
            changes.newest =
                ends.last().map(|(end, sharding)| (*sharding, *end)).filter(|_| changes.has_one_tenant);
        }
        changes
    }

    /// Adds the sharding of the recent data that a job has read.
    pub(super) fn add_recent(&mut self, recent: RecentSharding, now: UnixNanos) {
        if recent.has_changed {
            self.latest = Some(now);
        } else if self.has_one_tenant {
            let sharding =
                Sharding { partition_count: recent.partition_count, shard_size: recent.shard_size };
            let (known, until) = *self.newest.get_or_insert((sharding, now));
            self.latest = self.latest.max((known != sharding).then_some(until));
        }
    }

    /// About when the last change was.
    pub(super) const fn latest(&self) -> Option<UnixNanos> {
        self.latest
    }
}

/// When the blocks of a time end, ascending, with their shardings. If the tenant has only one, the last block suffices.
fn ends_of_blocks(
    states: &[&PartitionState],
    tenant: &TenantId,
    time: &Range<UnixNanos>,
) -> Vec<(UnixNanos, Sharding)> {
    let shardings: BTreeSet<_> = states.iter().flat_map(|state| state.shardings(tenant)).collect();
    let blocks_max = if shardings.len() > 1 { usize::MAX } else { 1 };

    let blocks = states.iter().flat_map(|state| state.blocks(tenant, Some(time.clone())).take(blocks_max));
    // No span has arrived after its block was made, whatever the clock of its sender says.
    let mut ends: Vec<_> = blocks.map(|block| (block.end_max.min(block.created), block.sharding)).collect();
    ends.sort_unstable();
    ends
}
