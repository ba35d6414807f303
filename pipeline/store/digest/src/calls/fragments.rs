//! Finds the row groups that have the traces of some hours.
//! Owns: how far a trace is looked for. Memory: the trace ids of these row groups.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use arrow::datatypes::Int64Type;
use tracing::warn;
use vivace_block::{BlockReader, BlockScan};
use vivace_ledger::BlockMeta;
use vivace_model::scan::{Projection, TimeRange, TraceRuns};
use vivace_model::schema::DURATION_NANOS;
use vivace_model::{BlockId, causes, nanos};
use vivace_proto::internal::DigestSection;
use vivace_spans::numbers;

use super::active_times::{ActiveTimes, overlap, time_of_row_group};
use super::error::CountError;
use super::hour::{FAR_SLACK, SLACK, time_of_hours};
use super::tree::TreeColumns;
use crate::hash_index::Location;
use crate::{Catalog, Cover, Covered, DigestError, DigestFolder, SectionKind, SectionReader, trace_ids};

/// Bloom filters are probed for at most this many traces. With more, reading all ids is faster.
const PROBED_TRACES_MAX: usize = 4096;
/// The trace of a longer span may reach beyond [`SLACK`].
const LONG_SPAN: Duration = Duration::from_secs(SLACK.as_secs() / 2);
/// How often a trace id may be in memory: it is copied to be sorted, and once more if it is looked for far away.
const COPIES_OF_AN_ID: usize = 3;

/// Trace ids, ascending.
pub(super) type SortedIds = Arc<[[u8; 16]]>;

/// The row groups with spans of the hours, and those with other spans of their traces.
#[derive(Debug)]
pub(super) struct Fragments {
    pub(super) groups: Vec<FoundRowGroup>,
    /// The traces that are in several of the row groups.
    pub(super) split_traces: SortedIds,
    /// The blocks that overlap the hours or their slack, and when their spans ran.
    near_blocks: Vec<(BlockId, ActiveTimes)>,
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
    pub(super) runs: Arc<TraceRuns>,
    /// Whether it may have spans that started in the hours. If not, it only completes their traces.
    pub(super) overlaps_hours: bool,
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
    /// Finds all row groups within [`SLACK`] of the hours, and those within [`FAR_SLACK`] that have a trace which may
    /// reach that far. It fails if their trace ids take more than `bytes_max`.
    pub(super) async fn find(
        blocks: &TenantBlocks<'_>,
        hours: &Range<u64>,
        bytes_max: usize,
    ) -> Result<Self, CountError> {
        let mut found = Self {
            groups: Vec::new(),
            split_traces: SortedIds::default(),
            near_blocks: Vec::new(),
            bytes_left: bytes_max,
            bytes_max,
        };

        let far_reaching = found.add_near_row_groups(blocks, hours).await?;
        let far_reaching: SortedIds = vivace_compute::run(move || sorted(far_reaching).into()).await;

        if !far_reaching.is_empty() {
            let far_time = time_of_hours(hours, FAR_SLACK);
            for candidates in blocks.find_traces(&far_reaching, &far_time).await? {
                found.add_far_row_groups(blocks.reader, candidates, &far_reaching).await?;
            }
        }

        let find_split_traces = move || {
            found.split_traces = traces_in_several(&found.groups);
            found
        };
        Ok(vivace_compute::run(find_split_traces).await)
    }

    /// Adds the row groups within [`SLACK`] of the hours. Returns the traces of the hours that may reach further.
    async fn add_near_row_groups(
        &mut self,
        blocks: &TenantBlocks<'_>,
        hours: &Range<u64>,
    ) -> Result<Vec<[u8; 16]>, CountError> {
        let time = time_of_hours(hours, Duration::ZERO);
        let near_time = time_of_hours(hours, SLACK);

        let mut far_reaching = Vec::new();
        for block in blocks.live {
            if !block.overlaps(&near_time) {
                continue;
            }
            let scan = blocks.reader.open(&block.path(), block.bytes).await?;
            let active = ActiveTimes::of_block(&scan, &near_time).await?;
            self.near_blocks.push((block.id, active));

            for number in 0..scan.row_groups() {
                if !overlap(&time_of_row_group(&scan, number), &near_time) {
                    continue;
                }
                let mut group = FoundRowGroup::read(block, &scan, number).await?;
                group.overlaps_hours = group.may_have_starts_during(&time);
                if group.overlaps_hours {
                    far_reaching.extend(group.far_reaching_traces().await?);
                }
                self.push(group)?;
            }
        }
        Ok(far_reaching)
    }

    /// Adds those of the candidates that are new, and have any of the traces.
    async fn add_far_row_groups(
        &mut self,
        reader: &BlockReader,
        candidates: Candidates,
        ids: &SortedIds,
    ) -> Result<(), CountError> {
        let Candidates { block, mut row_groups } = candidates;
        row_groups.retain(|number| !self.contains(block.id, *number));
        if row_groups.is_empty() {
            return Ok(());
        }

        let scan = reader.open(&block.path(), block.bytes).await?;
        row_groups.retain(|number| *number < scan.row_groups());
        for number in row_groups {
            // Indexes and Bloom filters have false positives.
            let group = FoundRowGroup::read(&block, &scan, number).await?;
            if group.fragments_of(ids).next().is_some() {
                self.push(group)?;
            }
        }
        Ok(())
    }

    fn contains(&self, block: BlockId, number: usize) -> bool {
        self.groups.iter().any(|group| group.block == block && group.number == number)
    }

    fn push(&mut self, group: FoundRowGroup) -> Result<(), CountError> {
        let bytes = COPIES_OF_AN_ID * group.runs.memory_bytes();
        if bytes > self.bytes_left {
            return Err(CountError::TooLarge(self.bytes_max));
        }

        self.bytes_left -= bytes;
        self.groups.push(group);
        Ok(())
    }

    /// Whether a trace is in several of the row groups.
    pub(super) fn is_split(&self, id: &[u8; 16]) -> bool {
        self.split_traces.binary_search(id).is_ok()
    }

    /// The blocks of which a span may have run during a time. It must lie within [`SLACK`] of the hours.
    pub(super) fn blocks_active_during(&self, time: TimeRange) -> impl Iterator<Item = BlockId> {
        let active_blocks = self.near_blocks.iter().filter(move |(_, active)| active.overlaps(&time));
        active_blocks.map(|(block, _)| *block)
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

impl FoundRowGroup {
    /// Reads the trace ids of a row group.
    async fn read(block: &BlockMeta, scan: &BlockScan, number: usize) -> Result<Self, CountError> {
        let runs = scan.runs(number).await?;
        Ok(Self { block: block.id, scan: scan.clone(), number, runs, overlaps_hours: false })
    }

    fn may_have_starts_during(&self, time: &TimeRange) -> bool {
        let Some((first_start, last_start)) = self.scan.start_bounds(self.number) else { return true };
        first_start < time.end && time.start <= last_start
    }

    /// What it has of these traces, in the order of its rows. The ids must ascend.
    pub(super) fn fragments_of(&self, ids: &[[u8; 16]]) -> impl Iterator<Item = Fragment> {
        self.runs.ids().iter().enumerate().filter_map(move |(trace, id)| {
            let id_index = ids.binary_search_by_key(&sort_key(id), sort_key).ok()?;
            Some(Fragment { id_index, rows: self.runs.rows_of(trace) })
        })
    }

    /// The traces that may reach beyond the slack: a parent is missing, a message has no consumer, or a span is long.
    async fn far_reaching_traces(&self) -> Result<Vec<[u8; 16]>, CountError> {
        // Durations are read only if the statistics allow a long span.
        let may_have_long_span = self.scan.longest(self.number).is_none_or(|longest| longest > LONG_SPAN);
        let mut projection = Projection { fixed: TreeColumns::NAMES.into(), ..Projection::default() };
        if may_have_long_span {
            projection.fixed.insert(DURATION_NANOS);
        }

        let batch = self.scan.columns(self.number, &projection, None).await?;
        let tree = TreeColumns::of(&batch)?;
        let durations = if may_have_long_span { numbers::<Int64Type>(&batch, DURATION_NANOS)? } else { &[] };
        let is_long = |row: usize| {
            durations.get(row).is_some_and(|duration| duration.cast_unsigned() > nanos(LONG_SPAN))
        };

        let mut far_reaching = Vec::new();
        for (trace, id) in self.runs.ids().iter().enumerate() {
            if self.runs.rows_of(trace).any(|row| tree.leaves_trace_open(row) || is_long(row)) {
                far_reaching.push(*id);
            }
        }
        Ok(far_reaching)
    }
}

/// The traces that are in more than one of the row groups.
fn traces_in_several(groups: &[FoundRowGroup]) -> SortedIds {
    let all_ids = sorted(groups.iter().flat_map(|group| group.runs.ids()).copied().collect());
    let repeated = all_ids.chunk_by(|left, right| left == right).filter(|copies| copies.len() > 1);
    repeated.map(|copies| copies[0]).collect()
}

fn sorted(mut ids: Vec<[u8; 16]>) -> Vec<[u8; 16]> {
    ids.sort_unstable_by_key(sort_key);
    ids
}

/// Numbers compare faster than arrays of bytes, and have the same order.
const fn sort_key(id: &[u8; 16]) -> u128 {
    u128::from_be_bytes(*id)
}
