//! A search job, and its kinds.

use vivace_model::scan::TimeRange;
use vivace_proto::internal::{
    CountsJob, DigestLookup, NamedTrace, OutOfRangeBlocks, RareTraces, RecentSource, RowGroupPicks,
    ScanBlock, Search, Sources, StartWindow, StoredSamples, TraceSubset,
};

/// A part of a search, which one querier runs.
#[derive(Clone, Debug, PartialEq)]
pub struct Job {
    /// What is searched for.
    pub search: Search,
    /// Where and how.
    pub task: Task,
}

/// The kinds of jobs.
#[derive(Clone, Debug, PartialEq)]
pub enum Task {
    /// Scans single spans.
    Spans(Sources),
    /// Scans the full traces of a partition. It may leave some to subjobs.
    FullTraces(FullTraceScan),
    /// Scans the full traces that another job has left to it.
    Subjob(Subjob),
    /// Returns the summaries or the spans of the traces that the search names.
    Fetch(TraceFetch),
    /// Draws traces for a sample from some row groups.
    Draw(Draw),
    /// Asks the indexes of these digests which row groups have to be scanned.
    Lookup(Vec<DigestLookup>),
    /// Estimates series from the stored samples of digests.
    Samples(SampleScan),
    /// Adds up the counts of one tenant and day.
    Rollups(CountsJob),
}

/// A scan of full traces.
#[derive(Clone, Debug, PartialEq)]
pub struct FullTraceScan {
    /// All of the partition that is near the time range of the search.
    pub sources: Sources,
    /// What has no span in this time is read only for traces that reach far; none: all is read.
    pub near: Option<TimeRange>,
    /// The other blocks of the partition, for traces that reach far.
    pub out_of_range: Option<OutOfRangeBlocks>,
    /// Where it finds its traces.
    pub seeds: TraceSeeds,
    /// Whether it fills a gap between counted times, so that it needs no recent data from after the near time.
    pub is_gap: bool,
    /// Whether it may leave traces to subjobs.
    pub may_split: bool,
}

/// The row groups in which a scan of full traces finds its traces. It follows them into all others.
#[derive(Clone, Debug, PartialEq)]
pub enum TraceSeeds {
    /// All row groups.
    All,
    /// Those whose latest start is in a window. Jobs of several windows may return the same trace.
    Window(StartWindow),
    /// The few that may meet the condition, by an index.
    Rare(RareTraces),
    /// Those that have a span of this time, and of them only the traces that ran then. The time may lie outside the
    /// range of the search. Jobs of several times may return the same trace.
    During(TimeRange),
    /// Those that have a span which ran all through this time, and of them only the traces with such a span.
    Ongoing(TimeRange),
    /// Those of one trace, by an index. The job has no blocks of its own.
    Named(Box<NamedTrace>),
}

/// Some full traces of a partition. It reads no recent data, so its result never changes.
#[derive(Clone, Debug, PartialEq)]
pub struct Subjob {
    /// They have all spans of the traces.
    pub blocks: Vec<ScanBlock>,
    /// The traces.
    pub subset: TraceSubset,
    /// Whether a search for the slowest traces may only rank them, and leave the rest to further subjobs.
    pub may_split: bool,
}

/// A search for given traces.
#[derive(Clone, Debug, PartialEq)]
pub struct TraceFetch {
    /// What is near the traces.
    pub sources: Sources,
    /// As [`FullTraceScan::near`].
    pub near: Option<TimeRange>,
    /// Blocks that are opened only if an index or a Bloom filter names one of the traces.
    pub out_of_range: Option<OutOfRangeBlocks>,
}

/// A draw of traces from blocks.
#[derive(Clone, Debug, PartialEq)]
pub struct Draw {
    /// Newest first.
    pub blocks: Vec<ScanBlock>,
    /// The row groups to draw from.
    pub picks: RowGroupPicks,
}

/// A scan of stored samples.
#[derive(Clone, Debug, PartialEq)]
pub struct SampleScan {
    /// The digests, and the tier.
    pub samples: StoredSamples,
    /// As [`FullTraceScan::near`].
    pub near: Option<TimeRange>,
    /// For full traces: which of them reach far. It names no blocks.
    pub out_of_range: Option<OutOfRangeBlocks>,
}

impl Task {
    /// The blocks that it reads for certain.
    #[must_use]
    pub fn blocks(&self) -> &[ScanBlock] {
        match self {
            Self::Spans(sources)
            | Self::FullTraces(FullTraceScan { sources, .. })
            | Self::Fetch(TraceFetch { sources, .. }) => &sources.blocks,
            Self::Subjob(Subjob { blocks, .. }) | Self::Draw(Draw { blocks, .. }) => blocks,
            Self::Lookup(_) | Self::Samples(_) | Self::Rollups(_) => &[],
        }
    }

    /// The recent data that it reads.
    #[must_use]
    pub const fn recent(&self) -> Option<RecentSource> {
        match self {
            Self::Spans(sources)
            | Self::FullTraces(FullTraceScan { sources, .. })
            | Self::Fetch(TraceFetch { sources, .. }) => sources.recent,
            Self::Subjob(_) | Self::Draw(_) | Self::Lookup(_) | Self::Samples(_) | Self::Rollups(_) => None,
        }
    }
}
