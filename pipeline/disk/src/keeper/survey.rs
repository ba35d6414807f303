//! Combines the files of the data folder with the ledger, and decides which blocks and files go. It does no I/O.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use object_store::path::Path;
use vivace_ledger::{BlockMeta, PartitionState};
use vivace_model::{BlockId, Limits, UnixNanos};

use crate::budget::{Budget, end_of};
use crate::forecast::{DAY_SECONDS, Forecast};
use crate::usage::Usage;

/// Retired files stay for this time even when room is short. A query that misses one plans again.
const GRACE_MIN: Duration = Duration::from_secs(5);
/// Digests are deleted later than their blocks. If their ratio could jump meanwhile, more and more blocks would go.
const DIGEST_RATIO_STEP_MAX: f64 = 0.001;

/// What one round has found.
#[derive(Debug)]
pub(super) struct Survey {
    pub(super) usage: Usage,
    pub(super) files: HashMap<BlockId, u64>,
    pub(super) states: Vec<PartitionState>,
    pub(super) limit: Option<u64>,
    pub(super) previous_digest_ratio: f64,
    pub(super) now: UnixNanos,
}

/// What follows from it.
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) usage: Usage,
    pub(super) budget: Budget,
    pub(super) digest_ratio: f64,
    pub(super) forecast: Option<Forecast>,
    /// The age at which blocks go, roughly.
    pub(super) lifetime: Option<Duration>,
    pub(super) expire: Vec<Arc<BlockMeta>>,
    /// Files of retired blocks, with their sizes.
    pub(super) delete: HashMap<Path, u64>,
}

impl Survey {
    pub(super) fn plan(self, tenants: &Limits) -> Plan {
        let Self { mut usage, files, states, limit, previous_digest_ratio, now } = self;
        let size = |block: &BlockMeta| files.get(&block.id).copied();
        let (mut live, mut retired) = (Vec::new(), Vec::new());
        for state in &states {
            // A live block without a file is new, or was deleted on a full volume just before a crash.
            for block in state.live().iter() {
                usage.live += size(&block).unwrap_or(0);
                live.push((Arc::clone(&block), size(&block).unwrap_or(block.bytes)));
            }
            retired.extend(state.retired().iter().filter_map(|it| Some((it.at, size(&it.block)?, it.block))));
        }
        usage.retired = retired.iter().map(|(_, bytes, _)| bytes).sum();
        let measured = if usage.live == 0 { 0.0 } else { usage.digests as f64 / usage.live as f64 };
        let digest_ratio = measured.min(previous_digest_ratio + DIGEST_RATIO_STEP_MAX);
        let budget = Budget::new(limit, &usage, digest_ratio);

        let blocks = || live.iter().map(|(block, _)| &**block);
        let forecast =
            Forecast::new(blocks(), budget.blocks, now, |tenant| tenants.of(tenant).retention.keep);
        let lifetime = match usage.live + budget.headroom / 4 >= budget.blocks {
            true => blocks().map(|block| now.since(end_of(block))).max(),
            false => {
                forecast.and_then(|it| Duration::try_from_secs_f64(it.fits_days * DAY_SECONDS as f64).ok())
            }
        };

        retired.sort_unstable_by_key(|(at, ..)| *at);
        let (mut delete, mut used) = (HashMap::new(), usage.total);
        for (at, bytes, block) in retired {
            if budget.is_tight(used) && now.since(at) >= GRACE_MIN {
                delete.insert(block.path(), bytes);
                used -= bytes;
            }
        }
        Plan { usage, budget, digest_ratio, forecast, lifetime, expire: budget.excess(live), delete }
    }
}
