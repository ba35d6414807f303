//! Plans the jobs of a round, by one View and its rollups. It is pure.
//! Guarantee: each span that started before the split is in the stored rollups or in the tail of one job.

use std::collections::BTreeSet;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use vivace_job::{Job, Task};
use vivace_ledger::BlockMeta;
use vivace_model::UnixNanos;
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{
    PartitionTail, Round, RunningBlock, RunningPartition, Search, SeriesKind, TailJob,
};
use vivace_rollups::{Coverage, Tail, Window};
use xxhash_rust::xxh3::Xxh3Default;

use crate::plan::references::{block_ref, recent_source};
use crate::view::snapshot::Repairs;
use crate::view::{PlannedPartition, TenantRollups};

/// How far from the spans of a tail the rest of their traces is looked for.
const CONTEXT: Duration = Duration::from_secs(30);
/// The split is at least this long ago, because the ledger does not know the spans of recent data.
const SPLIT_AGE_MIN: Duration = Duration::from_mins(3);
/// It is in the window of this long ago at the earliest, which bounds a first round.
const SPLIT_AGE_MAX: Duration = Duration::from_mins(15);
/// The search of a job. Its plan is one of full traces, as the roles of a tail need.
const QUERY: &str = "{ } | count_over_time() by (span:request)";

/// What all jobs of a round have in common.
pub(super) struct RoundPlan<'a> {
    pub(super) counts: &'a TenantRollups,
    /// A whole second.
    pub(super) now: UnixNanos,
    /// None if queriers keep no counts.
    pub(super) running: Option<Running>,
    /// Whether the jobs return counts, or only advance them.
    pub(super) wants_counts: bool,
}

/// The times of a round of running rollups.
#[derive(Clone, Copy)]
pub(super) struct Running {
    pub(super) split: Window,
    pub(super) as_of_min: UnixNanos,
    pub(super) tick: UnixNanos,
}

/// The first window that running rollups answer for: the one in which the tails of the blocks begin.
pub(super) fn split(coverage: &Coverage, now: UnixNanos) -> Window {
    let first_start = |tail: &Tail| {
        let start_min = tail.counted.iter().chain(&tail.uncounted).map(|block| block.start_min).min()?;
        Some(start_min.max(tail.watermark))
    };
    let first = coverage.tails.values().filter_map(first_start).min().unwrap_or(now);
    Window::of(first.clamp(now.before(SPLIT_AGE_MAX), now.before(SPLIT_AGE_MIN)))
}

impl RoundPlan<'_> {
    /// The job of a group of partitions.
    pub(super) fn job(&self, group: &[PlannedPartition]) -> Job {
        let kind = Some(Kind::Series(SeriesKind { step: self.now.0, intervals: 1, ..SeriesKind::default() }));
        let tenant = self.counts.tenant.as_str().to_owned();
        let search = Search { tenant, query: QUERY.into(), start: 0, end: self.now.0, kind };

        let tails = group.iter().filter(|_| self.wants_counts).map(|partition| self.tail(partition));
        let job = TailJob {
            partitions: tails.collect(),
            attributes: self.counts.catalog.attributes().to_vec(),
            round: self.running.map(|running| self.round(group, running)),
        };
        Job { search, task: Task::Tail(job) }
    }

    fn split_time(&self) -> UnixNanos {
        self.running.map_or(self.now, |running| running.split.range().start)
    }

    fn round(&self, group: &[PlannedPartition], running: Running) -> Round {
        let mut version = Xxh3Default::new();
        self.counts.catalog.attributes().hash(&mut version);

        let mut partitions = Vec::new();
        for partition in group {
            (partition.state.incarnation(), Repairs::of(&partition.state, &self.counts.tenant))
                .hash(&mut version);

            let near = self.blocks_since(partition, self.split_time().before(CONTEXT));
            let blocks =
                near.map(|block| RunningBlock { block: Some(block_ref(&block)), end_max: block.end_max.0 });
            partitions
                .push(RunningPartition { recent: Some(recent_source(partition)), blocks: blocks.collect() });
        }

        Round {
            partitions,
            version: version.finish(),
            split: self.split_time().0,
            as_of_min: running.as_of_min.0,
            tick: running.tick.0,
        }
    }

    fn tail(&self, partition: &PlannedPartition) -> PartitionTail {
        let split = self.split_time();
        let tail = &self.counts.coverage.tails[&partition.state.partition()];
        let counted = Vec::from_iter(tail.counted.iter().filter(|_| tail.watermark < split));
        let uncounted = Vec::from_iter(tail.uncounted.iter().filter(|block| block.start_min < split));

        let context_start = tail.watermark.min(split).before(CONTEXT);
        let in_tail: BTreeSet<_> = counted.iter().chain(&uncounted).map(|block| block.id).collect();
        let near = self.blocks_since(partition, context_start);

        PartitionTail {
            watermark: tail.watermark.0,
            context_start: context_start.0,
            context: near
                .filter(|block| !in_tail.contains(&block.id) && block.start_min < split.after(CONTEXT))
                .map(|block| block_ref(&block))
                .collect(),
            counted: counted.into_iter().map(|block| block_ref(block)).collect(),
            uncounted: uncounted.into_iter().map(|block| block_ref(block)).collect(),
            recent: Some(recent_source(partition)),
        }
    }

    fn blocks_since(
        &self,
        partition: &PlannedPartition,
        start: UnixNanos,
    ) -> std::vec::IntoIter<Arc<BlockMeta>> {
        Vec::from_iter(partition.state.blocks(&self.counts.tenant, Some(start..UnixNanos(u64::MAX))))
            .into_iter()
    }
}
