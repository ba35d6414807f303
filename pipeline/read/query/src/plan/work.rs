//! A plan, and the kinds of work in it. They name blocks as the ledger has them; `job` makes jobs of them.

use std::sync::Arc;
use std::time::Duration;

use vivace_api::plan::AccessPath;
use vivace_digest::Covered;
use vivace_ledger::BlockMeta;
use vivace_model::reach::Reach;
use vivace_model::scan::TimeRange;
use vivace_model::time_units::MINUTE;
use vivace_model::{UnixNanos, nanos};
use vivace_proto::internal::{CountsJob, DigestLookup, RowGroupPicks, StoredSamples, Subjob};
use vivace_traceql_evaluation::TraceOrder;

use super::row_groups::RowGroups;
use crate::plan_report::{Reason, Rejection};

/// Blocks, newest first.
pub(super) type Blocks = Vec<Arc<BlockMeta>>;

/// Jobs of one partition.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    pub(crate) jobs: Vec<Work>,
    /// Why no cheaper path answers for what these jobs scan.
    pub(crate) rejections: Vec<Rejection>,
    /// About the spans of the partition that rollups answer for.
    pub(crate) counted_spans: f64,
    /// Whether late spans may have changed roles that the answer depends on.
    pub(crate) roles_may_lag: bool,
}

/// What one job does.
#[derive(Clone, Debug)]
pub(crate) enum Work {
    /// Scans the single spans of recent data, or only those that started in a part of the range.
    Recent {
        during: Option<TimeRange>,
    },
    Spans(SpanScan),
    FullTraces(TraceScan),
    Subjob(Box<PlannedSubjob>),
    Rollups(RollupRead),
    /// Finds out whether recent data has spans that started in this time, and so may change what is counted.
    LateCheck(TimeRange),
    /// Leads to a scan of the whole range for the slowest traces, which is needed for traces of up to this duration.
    /// So that scan counts, and may be refused, only if it is needed.
    Deferred(Duration),
    Samples(SampleRead),
    Lookup(Arc<IndexLookup>),
    /// Draws traces from some row groups of a block.
    Draw {
        blocks: Blocks,
        picks: RowGroupPicks,
    },
    /// Reads all spans of these traces, in recent data and in the row groups of this time.
    Fetch {
        ids: Vec<[u8; 16]>,
        time: TimeRange,
        blocks: Blocks,
    },
    Summaries(Summaries),
}

/// Scans the single spans of blocks.
#[derive(Clone, Debug)]
pub(crate) struct SpanScan {
    pub(crate) blocks: Blocks,
    pub(super) part: SpanPart,
}

/// The spans of its blocks that a job scans.
#[derive(Clone, Debug)]
pub(super) enum SpanPart {
    All,
    /// Those that started in this part of the range.
    During(TimeRange),
    /// Those of the row groups that an index has left.
    RowGroups(Arc<RowGroups>),
}

/// Scans full traces, in blocks and in recent data.
#[derive(Clone, Debug)]
pub(crate) struct TraceScan {
    pub(super) blocks: Blocks,
    /// Blocks that are read only for traces that reach far.
    pub(super) out_of_range: Blocks,
    pub(super) part: TracePart,
}

/// The traces of its blocks that a job scans.
#[derive(Clone, Debug)]
pub(super) enum TracePart {
    All,
    /// Those with a matching span that started in this part of the range.
    During(TimeRange),
    /// Those that the row groups of this window lead to.
    Window(RowGroupWindow),
    /// Those with a span in the few row groups that an index has left.
    Rare(Arc<RowGroups>),
    /// For the slowest traces: those that ran during this time, with their matching spans in all of the range.
    Slowest {
        time: TimeRange,
        /// It is needed only for traces of up to this duration; none: of any.
        duration_max: Option<Duration>,
    },
    /// For the slowest traces: those with a span that runs in this instant, and began more than the slack before it.
    Ongoing(TimeRange),
    /// For the slowest traces: one that rollups have named.
    Named {
        id: Vec<u8>,
        /// Its spans are looked for in this time.
        time: TimeRange,
        duration_max: Duration,
    },
}

/// The row groups whose latest start lies between two times, which are both included.
#[derive(Clone, Copy, Debug)]
pub(super) struct RowGroupWindow {
    pub(super) first: UnixNanos,
    /// None for the newest window, which also has the recent data.
    pub(super) last: Option<UnixNanos>,
}

/// Scans the full traces that another job has left.
#[derive(Clone, Debug)]
pub(crate) struct PlannedSubjob {
    pub(super) subjob: Subjob,
    /// Its first block, with the times of its own row groups.
    pub(crate) block: Arc<BlockMeta>,
    pub(super) priority: Priority,
    /// The part of the range that the other job had.
    pub(super) during: Option<TimeRange>,
}

/// Adds up the rollups of a day, or of the whole days of a week.
#[derive(Clone, Debug)]
pub(crate) struct RollupRead {
    pub(super) job: CountsJob,
    /// The time that it answers for, with any stale windows within.
    pub(crate) time: TimeRange,
}

/// Scans the stored samples of digests.
#[derive(Clone, Debug)]
pub(crate) struct SampleRead {
    pub(super) samples: StoredSamples,
    /// The blocks of the digests that lie in the range.
    pub(super) blocks: Blocks,
    /// About the spans of the samples in the range.
    pub(super) spans: f64,
}

/// Asks indexes which row groups some scans have to read.
#[derive(Debug)]
pub(crate) struct IndexLookup {
    pub(super) path: AccessPath,
    /// One for each of `covered`.
    pub(super) digests: Vec<DigestLookup>,
    pub(super) covered: Vec<Covered>,
    /// The scans that its answer narrows.
    pub(super) scans: Vec<Work>,
    /// Why no cheaper path answers for those.
    pub(super) rejections: Vec<Rejection>,
}

/// Returns the summaries of traces that other jobs have found.
#[derive(Clone, Debug)]
pub(crate) struct Summaries {
    /// Ascending.
    pub(crate) ids: Vec<[u8; 16]>,
    /// How far their spans are looked for.
    pub(crate) reach: Reach,
    pub(super) blocks: Blocks,
    /// Blocks that are opened only if they have one of the traces.
    pub(super) out_of_range: Blocks,
}

/// The greater runs first. It also bounds what a job can find, so that a search for the first traces can stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Priority {
    /// It finds no trace that lasts longer.
    Duration(Duration),
    /// It finds no span that starts later.
    Start(UnixNanos),
    /// It may find anything.
    First,
}

impl Plan {
    pub(super) const fn of(jobs: Vec<Work>) -> Self {
        Self { jobs, rejections: Vec::new(), counted_spans: 0.0, roles_may_lag: false }
    }

    pub(super) fn reject(&mut self, path: AccessPath, reason: Reason) {
        let rejection = Rejection::new(path, reason).filter(|rejection| !self.rejections.contains(rejection));
        self.rejections.extend(rejection);
    }
}

impl RowGroupWindow {
    pub(super) fn contains(self, time: UnixNanos) -> bool {
        self.first <= time && self.last.is_none_or(|last| time <= last)
    }
}

impl Priority {
    /// The greatest rank of any trace that the job can find.
    pub(crate) fn rank_max(self, order: TraceOrder) -> u64 {
        match (self, order) {
            (Self::Duration(duration), TraceOrder::Slowest) => nanos(duration),
            (Self::Start(start), TraceOrder::Newest) => start.0,
            _ => u64::MAX,
        }
    }
}

impl Work {
    pub(crate) fn priority(&self) -> Priority {
        match self {
            Self::FullTraces(TraceScan {
                part:
                    TracePart::Slowest { duration_max: Some(duration), .. }
                    | TracePart::Named { duration_max: duration, .. },
                ..
            })
            | Self::Deferred(duration) => Priority::Duration(*duration),
            Self::Recent { during: Some(time) }
            | Self::Spans(SpanScan { part: SpanPart::During(time), .. })
            | Self::FullTraces(TraceScan { part: TracePart::During(time), .. })
            | Self::Fetch { time, .. } => Priority::Start(time.end),
            Self::FullTraces(TraceScan { part: TracePart::Window(window), .. }) => {
                window.last.map_or(Priority::First, Priority::Start)
            }
            Self::Spans(SpanScan { blocks, .. }) | Self::Draw { blocks, .. } => {
                Priority::Start(blocks.iter().map(|block| block.end_max).max().unwrap_or_default())
            }
            Self::Subjob(subjob) => subjob.priority,
            Self::Lookup(lookup) => lookup.scans.iter().map(Self::priority).max().unwrap_or(Priority::First),
            // Recent data has the newest spans.
            Self::Recent { during: None } | Self::FullTraces(_) => Priority::First,
            // Further jobs wait for their answers.
            Self::Rollups(_) | Self::LateCheck(_) | Self::Samples(_) | Self::Summaries(_) => Priority::First,
        }
    }

    /// Whether other jobs most often make it needless: an older window, or traces whose durations are known.
    pub(crate) fn is_tentative(&self) -> bool {
        match self {
            Self::FullTraces(TraceScan { part: TracePart::Named { .. }, .. }) | Self::Deferred(_) => true,
            Self::FullTraces(TraceScan { part: TracePart::Window(window), .. }) => window.last.is_some(),
            Self::Subjob(planned) => planned.subjob.duration_max.is_some(),
            Self::FullTraces(TraceScan { part: TracePart::Slowest { duration_max, .. }, .. }) => {
                duration_max.is_some()
            }
            _ => false,
        }
    }

    /// Whether it reads one trace that rollups have named.
    pub(crate) const fn is_for_named_trace(&self) -> bool {
        matches!(self, Self::FullTraces(TraceScan { part: TracePart::Named { .. }, .. }))
    }

    /// Whether it finds results, rather than completing those of other jobs.
    pub(crate) const fn finds(&self) -> bool {
        !matches!(self, Self::Summaries(_))
    }

    /// Whether indexes or counts answer it, so that it scans nothing.
    pub(crate) const fn reads_digests(&self) -> bool {
        matches!(self, Self::Rollups(_) | Self::Deferred(_) | Self::Lookup(_))
    }

    /// The blocks that it scans.
    pub(crate) fn blocks(&self) -> &[Arc<BlockMeta>] {
        match self {
            Self::Spans(SpanScan { blocks, .. })
            | Self::FullTraces(TraceScan { blocks, .. })
            | Self::Summaries(Summaries { blocks, .. })
            | Self::Draw { blocks, .. }
            | Self::Fetch { blocks, .. } => blocks,
            Self::Subjob(subjob) => std::slice::from_ref(&subjob.block),
            Self::Recent { .. }
            | Self::Rollups(_)
            | Self::LateCheck(_)
            | Self::Deferred(_)
            | Self::Samples(_)
            | Self::Lookup(_) => &[],
        }
    }

    /// The blocks that it reads only for some traces.
    pub(super) fn out_of_range(&self) -> &[Arc<BlockMeta>] {
        match self {
            Self::FullTraces(TraceScan { out_of_range, .. })
            | Self::Summaries(Summaries { out_of_range, .. }) => out_of_range,
            _ => &[],
        }
    }

    /// The part of the range that it is limited to.
    pub(super) fn during(&self) -> Option<&TimeRange> {
        match self {
            Self::Recent { during } => during.as_ref(),
            Self::Spans(SpanScan { part: SpanPart::During(time), .. })
            | Self::FullTraces(TraceScan { part: TracePart::During(time), .. })
            | Self::Fetch { time, .. } => Some(time),
            Self::Subjob(subjob) => subjob.during.as_ref(),
            _ => None,
        }
    }

    /// The time in which it finds its spans or traces, if that is not the whole range.
    pub(super) fn scanned_time(&self) -> Option<&TimeRange> {
        match self {
            Self::FullTraces(TraceScan {
                part: TracePart::Slowest { time, .. } | TracePart::Ongoing(time),
                ..
            }) => Some(time),
            _ => self.during(),
        }
    }

    /// Whether it is void once one of its blocks is left out. The traces of a subjob then belong to others.
    pub(crate) const fn needs_all_blocks(&self) -> bool {
        matches!(self, Self::Subjob(_))
    }

    /// Leaves out blocks, unless it [needs all](Self::needs_all_blocks).
    pub(crate) fn retain_blocks(&mut self, is_kept: impl Fn(&BlockMeta) -> bool) {
        match self {
            Self::FullTraces(TraceScan { blocks, out_of_range, .. })
            | Self::Summaries(Summaries { blocks, out_of_range, .. }) => {
                blocks.retain(|block| is_kept(block));
                out_of_range.retain(|block| is_kept(block));
            }
            Self::Spans(SpanScan { blocks, .. }) | Self::Draw { blocks, .. } | Self::Fetch { blocks, .. } => {
                blocks.retain(|block| is_kept(block));
            }
            Self::Recent { .. }
            | Self::Subjob(_)
            | Self::Rollups(_)
            | Self::LateCheck(_)
            | Self::Deferred(_)
            | Self::Samples(_)
            | Self::Lookup(_) => {}
        }
    }
}

impl SampleRead {
    /// A range that contains the starts of all spans of its blocks.
    pub(crate) fn time(&self) -> std::ops::Range<u64> {
        let first = self.blocks.iter().map(|block| block.start_min.0).min().unwrap_or_default();
        let last = self.blocks.iter().map(|block| block.end_max.0).max().unwrap_or_default();
        first / MINUTE * MINUTE..(last / MINUTE + 1).saturating_mul(MINUTE)
    }
}
