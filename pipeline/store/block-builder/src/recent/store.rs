//! The two places that segments of recent data are in: the buffers of an owner, and the follower of a querier.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use vivace_compute::{CancelOnDrop, WorkBudget};
use vivace_memory::Governor;
use vivace_model::{Offset, OffsetRange, Partition};

use super::buffer::{RecentBuffer, RecentBuffers};
use super::error::{RecentError, RecentStream};
use super::follower::Follower;
use super::segment_range::SegmentRange;
use crate::segment::Segment;

/// What answers come from, and their limits.
#[derive(Clone, Debug)]
pub enum RecentStore {
    /// The partitions of an ingester. It seals its segments, so it answers only from their boundaries on, and as far as
    /// it has come.
    Owned {
        /// The segments of each partition.
        buffers: RecentBuffers,
        /// Where answers reserve memory.
        memory: Arc<Governor>,
        /// Processor time of one answer.
        cpu_max: Duration,
    },
    /// The log, for one job of a querier. Its segments stay open, so it answers from any offset on.
    Followed {
        /// Reads the log.
        follower: Arc<Follower>,
        /// Where the job's recent data begins. If another source has answered for its first records, the copies of
        /// their spans are left out nevertheless.
        start: Offset,
        /// Where answers end. The log has come at least so far.
        end: Offset,
        /// Processor time of the job.
        budget: WorkBudget,
        /// The most that the job takes of a trace.
        trace_bytes_max: usize,
        /// Set when an answer could not check its resent spans, as the bucket did not answer.
        lacks_bucket: Arc<AtomicBool>,
    },
}

/// The records that one answer covers.
pub(super) enum Segments<'a> {
    /// All segments at once. The last one is open and may still grow.
    Owned { segments: Vec<Arc<Segment>>, memory: &'a Arc<Governor> },
    /// A stream of segments, as they may not fit into memory together.
    Followed { ranges: RecentStream<SegmentRange>, through: Offset },
}

impl RecentStore {
    /// The records of a partition from an offset on, as a request names them: at least those with `traces`, or all.
    pub(super) async fn segments(
        &self,
        partition: u32,
        from_offset: u64,
        incarnation: Option<u32>,
        traces: Option<Arc<[[u8; 16]]>>,
    ) -> Result<Segments<'_>, RecentError> {
        let (partition, from) = (Partition(partition), Offset(from_offset));
        match self {
            Self::Owned { buffers, memory, .. } => {
                let buffer = buffers.get(partition).ok_or(RecentError::NotHeld(partition))?;
                Ok(Segments::Owned { segments: buffer.snapshot(from, incarnation)?, memory })
            }
            Self::Followed { follower, start, end, lacks_bucket, .. } => {
                let through = from.max(*end);
                let offsets = OffsetRange::new(from, through);
                let key = (partition, incarnation);
                let ranges = follower.read(key, from.min(*start), offsets, traces, lacks_bucket).await?;
                Ok(Segments::Followed { ranges, through })
            }
        }
    }

    /// The buffer of a partition that an ingester owns.
    pub(super) fn buffer(&self, partition: u32) -> Option<Arc<RecentBuffer>> {
        match self {
            Self::Owned { buffers, .. } => buffers.get(Partition(partition)),
            Self::Followed { .. } => None,
        }
    }

    /// Where answers reserve memory.
    pub(super) fn memory(&self) -> &Arc<Governor> {
        match self {
            Self::Owned { memory, .. } => memory,
            Self::Followed { follower, .. } => follower.governor(),
        }
    }

    /// The processor time of an answer. If that is the answer's own, also the guard that cancels its work.
    pub(super) fn budget(&self) -> (WorkBudget, Option<CancelOnDrop>) {
        match self {
            Self::Owned { cpu_max, memory, .. } => {
                let budget = memory.work_budget(*cpu_max);
                (budget.clone(), Some(budget.cancel_on_drop()))
            }
            Self::Followed { budget, .. } => (budget.clone(), None),
        }
    }

    /// The size limit that the caller applies to a trace, if it is known.
    pub(super) const fn trace_bytes_max(&self) -> usize {
        match self {
            Self::Owned { .. } => usize::MAX,
            Self::Followed { trace_bytes_max, .. } => *trace_bytes_max,
        }
    }
}
