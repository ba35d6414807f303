//! Finds the row groups that have the traces of a time.
//! Owns: how far a trace is looked for.
//! Memory: the trace ids of the time. Of other row groups, it keeps only the fragments of these traces.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use ahash::RandomState;
use arrow::datatypes::Int32Type;
use hashbrown::HashSet;
use tracing::warn;
use vivace_block::{BlockReader, BlockScan};
use vivace_ledger::BlockMeta;
use vivace_model::scan::{Projection, TimeRange, TraceRuns, widened};
use vivace_model::schema::NESTED_SET_PARENT;
use vivace_model::{BlockId, causes};
use vivace_proto::internal::DigestSection;
use vivace_spans::numbers;

use super::error::CountError;
use super::hour::{FAR_SLACK, MARGIN, SLACK};
use super::start_times::{StartTimes, may_start_during};
use crate::hash_index::Location;
use crate::{Catalog, Cover, Covered, DigestError, DigestFolder, SectionKind, SectionReader, trace_ids};

/// The nested set parent of a span whose parent is missing.
pub(super) const MISSING_PARENT: i32 = 0;
/// Bloom filters are probed for at most this many traces. With more, reading all ids is faster.
const PROBED_TRACES_MAX: usize = 4096;
/// A longer trace may reach beyond [`SLACK`].
pub(super) const LONG_TRACE: Duration = Duration::from_secs(SLACK.as_secs() / 2);
/// The memory of a trace in a row group: its id and rows, and its entries in the sets and lists of ids.
const FRAGMENT_BYTES: usize = 80;

/// Trace ids, ascending.
pub(super) type SortedIds = Arc<[[u8; 16]]>;
type IdSet = HashSet<[u8; 16], RandomState>;

/// The row groups with spans of the time, and those with other spans of their traces.
#[derive(Debug)]
pub(super) struct Fragments {
    pub(super) groups: Vec<FoundRowGroup>,
    /// The traces of the row groups that may have spans of the time.
    traces: IdSet,
    /// Those of them that are in several row groups.
    split_traces: IdSet,
    /// The blocks that overlap the time or its slack, and when their spans started.
    near_blocks: Vec<(BlockId, StartTimes)>,
    /// How much more memory trace ids may take.
    bytes_left: usize,
    bytes_max: usize,
}

/// The blocks of a tenant in a partition, and what is needed to read them and their indexes.
#[derive(Debug)]
pub(super) struct TenantBlocks<'a> {
    /// All live blocks.
    pub(super) live: &'a [Arc<BlockMeta>],
    pub(super) reader: &'a BlockReader,
    pub(super) folder: &'a DigestFolder,
    pub(super) catalog: &'a Catalog,
}

/// A row group whose trace ids have been read.
#[derive(Debug)]
pub(super) struct FoundRowGroup {
    pub(super) block: BlockId,
    pub(super) scan: BlockScan,
    /// Its number in the block.
    pub(super) number: usize,
    pub(super) traces: GroupTraces,
}

/// What is kept of the traces of a row group.
#[derive(Debug)]
pub(super) enum GroupTraces {
    /// It may have spans that started in the time.
    All(Arc<TraceRuns>),
    /// It only completes traces of the time. These are their ids and rows.
    Completed(Vec<([u8; 16], Range<usize>)>),
}

/// The spans that one row group has of a trace that was asked for.
#[derive(Debug)]
pub(super) struct Fragment {
    /// The index of its trace among the ids that were asked for.
    pub(super) id_index: usize,
    /// Its rows in the row group.
    pub(super) rows: Range<usize>,
}

/// The row groups of a block that may have some traces.
struct Candidates {
    block: Arc<BlockMeta>,
    row_groups: Vec<usize>,
}

impl Fragments {
    /// Finds the fragments within [`SLACK`] of the time, and within [`FAR_SLACK`] those of traces that may reach that
    /// far. It fails if their trace ids take more than `bytes_max`.
    pub(super) async fn find(
        blocks: &TenantBlocks<'_>,
        time: &TimeRange,
        bytes_max: usize,
    ) -> Result<Self, CountError> {
        let mut found = Self {
            groups: Vec::new(),
            traces: IdSet::default(),
            split_traces: IdSet::default(),
            near_blocks: Vec::new(),
            bytes_left: bytes_max,
            bytes_max,
        };
        let near_time = widened(time, SLACK);

        let mut far_reaching = Vec::new();
        let mut slack_groups = Vec::new();
        for block in blocks.live.iter().filter(|block| block.overlaps(&near_time)) {
            let scan = blocks.reader.open(&block.path(), block.bytes).await?;
            found.near_blocks.push((block.id, StartTimes::of_block(&scan, &widened(time, MARGIN)).await?));

            for number in 0..scan.row_groups() {
                if may_start_during(&scan, number, time) {
                    let runs = scan.runs(number).await?;
                    far_reaching.extend(far_reaching_traces(&scan, number, &runs).await?);
                    let traces = GroupTraces::All(runs);
                    found.push(FoundRowGroup { block: block.id, scan: scan.clone(), number, traces })?;
                } else if may_start_during(&scan, number, &near_time) {
                    slack_groups.push((block.id, scan.clone(), number));
                }
            }
        }

        for (block, scan, number) in slack_groups {
            found.add_completing(block, &scan, number).await?;
        }

        // The fragments of a split trace may be long together.
        far_reaching.extend(&found.split_traces);
        let far_reaching: SortedIds = vivace_compute::run(move || sorted(far_reaching).into()).await;
        if !far_reaching.is_empty() {
            for candidates in blocks.find_traces(&far_reaching, &widened(time, FAR_SLACK)).await? {
                found.add_far_row_groups(blocks.reader, candidates, &near_time).await?;
            }
        }
        Ok(found)
    }

    /// Adds those of the candidates that lie outside the near time.
    async fn add_far_row_groups(
        &mut self,
        reader: &BlockReader,
        candidates: Candidates,
        near_time: &TimeRange,
    ) -> Result<(), CountError> {
        let Candidates { block, mut row_groups } = candidates;
        if row_groups.is_empty() {
            return Ok(());
        }
        row_groups.sort_unstable();
        row_groups.dedup();

        let scan = reader.open(&block.path(), block.bytes).await?;
        for number in row_groups.into_iter().filter(|number| *number < scan.row_groups()) {
            let was_read = block.overlaps(near_time) && may_start_during(&scan, number, near_time);
            if !was_read {
                self.add_completing(block.id, &scan, number).await?;
            }
        }
        Ok(())
    }

    /// Adds a row group without spans of the time, if it has any of its traces.
    async fn add_completing(
        &mut self,
        block: BlockId,
        scan: &BlockScan,
        number: usize,
    ) -> Result<(), CountError> {
        let runs = scan.runs(number).await?;

        let mut fragments = Vec::new();
        for (trace, id) in runs.ids().iter().enumerate() {
            if self.traces.contains(id) {
                fragments.push((*id, runs.rows_of(trace)));
            }
        }
        if fragments.is_empty() {
            return Ok(());
        }

        self.push(FoundRowGroup {
            block,
            scan: scan.clone(),
            number,
            traces: GroupTraces::Completed(fragments),
        })
    }

    fn push(&mut self, group: FoundRowGroup) -> Result<(), CountError> {
        let bytes = FRAGMENT_BYTES * group.traces.len();
        self.bytes_left = self.bytes_left.checked_sub(bytes).ok_or(CountError::TooLarge(self.bytes_max))?;

        for trace in 0..group.traces.len() {
            let (id, _) = group.traces.get(trace);
            let is_new = self.traces.insert(*id);
            if !is_new {
                self.split_traces.insert(*id);
            }
        }
        self.groups.push(group);
        Ok(())
    }

    /// Whether a trace is in several of the row groups.
    pub(super) fn is_split(&self, id: &[u8; 16]) -> bool {
        self.split_traces.contains(id)
    }

    /// The traces that are in several of the row groups, ascending.
    pub(super) fn split_traces(&self) -> Vec<[u8; 16]> {
        sorted(self.split_traces.iter().copied().collect())
    }

    /// The blocks of which a span started during a time. It must lie within [`MARGIN`] of the counted time.
    pub(super) fn blocks_with_starts_during(&self, time: TimeRange) -> impl Iterator<Item = BlockId> {
        let blocks = self.near_blocks.iter().filter(move |(_, starts)| starts.overlaps(&time));
        blocks.map(|(block, _)| *block)
    }
}

impl TenantBlocks<'_> {
    /// The row groups that may have any of the traces, in the blocks that overlap a time. Indexes are used where they
    /// exist.
    async fn find_traces(&self, ids: &SortedIds, time: &TimeRange) -> Result<Vec<Candidates>, CountError> {
        let blocks = self.live.iter().filter(|block| block.overlaps(time)).cloned().collect();
        let kind = SectionKind::TraceIds;
        // An index is usable even if some of its blocks are gone, so it does not matter which are live.
        let Cover { covered, rest: mut without_index } =
            self.catalog.cover(kind, blocks, |_| true, |digest| self.folder.section(digest, kind));

        let mut found = Vec::new();
        for Covered { section, blocks, .. } in covered {
            match self.find_in_index(&section, ids).await {
                Ok(locations) => {
                    for (position, block) in blocks {
                        let in_block = locations.iter().filter(|location| location.block == position);
                        let row_groups = in_block.map(|location| location.row_group as usize).collect();
                        found.push(Candidates { block, row_groups });
                    }
                }
                Err(error) => {
                    warn!(
                        error = causes(&error),
                        "failed to read an index of trace ids; its blocks are read instead"
                    );
                    without_index.extend(blocks.into_iter().map(|(_, block)| block));
                }
            }
        }

        for block in without_index {
            let row_groups = self.find_in_block(&block, ids).await?;
            found.push(Candidates { block, row_groups });
        }
        Ok(found)
    }

    async fn find_in_index(
        &self,
        section: &DigestSection,
        ids: &SortedIds,
    ) -> Result<Vec<Location>, DigestError> {
        let index = SectionReader::open(self.reader, section, SectionKind::TraceIds)?;
        trace_ids::find(&index, ids).await
    }

    /// The row groups that the Bloom filters name, or all if there are too many traces to probe for.
    async fn find_in_block(&self, block: &BlockMeta, ids: &SortedIds) -> Result<Vec<usize>, CountError> {
        if ids.len() <= PROBED_TRACES_MAX {
            let probed = self.reader.probe(&block.path(), block.bytes, ids).await?;
            return Ok(probed.row_groups);
        }

        let scan = self.reader.open(&block.path(), block.bytes).await?;
        Ok((0..scan.row_groups()).collect())
    }
}

impl GroupTraces {
    fn len(&self) -> usize {
        match self {
            Self::All(runs) => runs.len(),
            Self::Completed(fragments) => fragments.len(),
        }
    }

    /// The id and the rows of a trace.
    fn get(&self, trace: usize) -> (&[u8; 16], Range<usize>) {
        match self {
            Self::All(runs) => (&runs.ids()[trace], runs.rows_of(trace)),
            Self::Completed(fragments) => (&fragments[trace].0, fragments[trace].1.clone()),
        }
    }

    /// What it has of these traces, in the order of its rows. The ids must ascend.
    pub(super) fn fragments_of(&self, ids: &[[u8; 16]]) -> impl Iterator<Item = Fragment> {
        (0..self.len()).filter_map(move |trace| {
            let (id, rows) = self.get(trace);
            let id_index = ids.binary_search_by_key(&sort_key(id), sort_key).ok()?;
            Some(Fragment { id_index, rows })
        })
    }
}

/// The traces of a row group that may reach beyond the slack: a parent is missing, or they are long.
async fn far_reaching_traces(
    scan: &BlockScan,
    number: usize,
    runs: &Arc<TraceRuns>,
) -> Result<Vec<[u8; 16]>, CountError> {
    let projection = Projection { fixed: [NESTED_SET_PARENT].into(), ..Projection::default() };
    let batch = scan.columns(number, &projection, None).await?;
    let parents = numbers::<Int32Type>(&batch, NESTED_SET_PARENT)?;

    // Times are read only if the statistics allow a long trace.
    let statistics = scan.start_bounds(number).zip(scan.longest(number));
    let is_short =
        statistics.is_some_and(|((first, last), longest)| last.since(first) + longest <= LONG_TRACE);
    let extents = if is_short { Arc::default() } else { scan.extents(number, runs).await? };

    let mut far_reaching = Vec::new();
    for (trace, id) in runs.ids().iter().enumerate() {
        let time = extents.get(trace).map(|extent| extent.range());
        let is_long = time.is_some_and(|time| time.end.since(time.start) > LONG_TRACE);
        if is_long || parents[runs.rows_of(trace)].contains(&MISSING_PARENT) {
            far_reaching.push(*id);
        }
    }
    Ok(far_reaching)
}

/// Sorts ids, and removes duplicates.
fn sorted(mut ids: Vec<[u8; 16]>) -> Vec<[u8; 16]> {
    ids.sort_unstable_by_key(sort_key);
    ids.dedup();
    ids
}

/// Numbers compare faster than arrays of bytes, and have the same order.
const fn sort_key(id: &[u8; 16]) -> u128 {
    u128::from_be_bytes(*id)
}
