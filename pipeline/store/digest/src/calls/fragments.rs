//! Finds the row groups that have the traces of a time, and joins their fragments.
//! Owns: which traces are oversized. Does not own: which traces are looked for beyond the slack (`far_traces`).
//! Memory: the trace ids of the time. Of other row groups, it keeps only the fragments of these traces.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use ahash::RandomState;
use arrow::array::RecordBatch;
use hashbrown::HashSet;
use vivace_block::{BlockScan, merge_ranges};
use vivace_model::BlockId;
use vivace_model::scan::{Projection, TimeRange, TraceRuns, widened};
use vivace_spans::{ASSEMBLE_COLUMNS, assemble};

use super::error::CountError;
use super::hour::{FAR_SLACK, MARGIN, SLACK};
use super::start_times::{StartTimes, may_start_during};
use super::tenant_blocks::{Candidates, FoundTraces, SortedIds, TenantBlocks};

/// The memory of a trace in a row group: its id and rows, and its entries in the sets and lists of ids.
const FRAGMENT_BYTES: usize = 80;
/// About the memory of a row that is assembled.
const ROW_BYTES: usize = 512;

type IdSet = HashSet<[u8; 16], RandomState>;

/// The row groups with spans of the time, and those with other spans of their traces.
#[derive(Debug)]
pub(super) struct Fragments {
    pub(super) groups: Vec<FoundRowGroup>,
    time: TimeRange,
    /// The traces of the row groups that may have spans of the time.
    traces: IdSet,
    /// Those of them that are in several row groups.
    split_traces: IdSet,
    /// Those with too many rows or row groups to be assembled. Each of their fragments is counted by itself.
    pub(super) oversized_traces: BTreeSet<[u8; 16]>,
    /// Those with a fragment beyond the slack.
    resumed_traces: IdSet,
    /// The row groups whose trace ids were read, by block and number.
    read_groups: BTreeSet<(BlockId, usize)>,
    /// The blocks that overlap the time or its slack, and when their spans started.
    near_blocks: Vec<(BlockId, StartTimes)>,
    /// How much more memory trace ids may take.
    bytes_left: usize,
    bytes_max: usize,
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

impl Fragments {
    /// Finds the fragments within [`SLACK`] of the time. Trace ids and assembled rows may each take `bytes_max`. It
    /// fails if the ids take more.
    pub(super) async fn find_near(
        blocks: &TenantBlocks<'_>,
        time: &TimeRange,
        bytes_max: usize,
    ) -> Result<Self, CountError> {
        let mut found = Self {
            groups: Vec::new(),
            time: time.clone(),
            traces: IdSet::default(),
            split_traces: IdSet::default(),
            oversized_traces: BTreeSet::new(),
            resumed_traces: IdSet::default(),
            read_groups: BTreeSet::new(),
            near_blocks: Vec::new(),
            bytes_left: bytes_max,
            bytes_max,
        };
        let near_time = widened(time, SLACK);

        let mut slack_groups = Vec::new();
        for block in blocks.live.iter().filter(|block| block.overlaps(&near_time)) {
            let scan = blocks.reader.open(&block.path(), block.bytes).await?;
            found.near_blocks.push((block.id, StartTimes::of_block(&scan, &widened(time, MARGIN)).await?));

            for number in 0..scan.row_groups() {
                if may_start_during(&scan, number, time) {
                    let traces = GroupTraces::All(scan.runs(number).await?);
                    found.read_groups.insert((block.id, number));
                    found.push(FoundRowGroup { block: block.id, scan: scan.clone(), number, traces })?;
                } else if may_start_during(&scan, number, &near_time) {
                    slack_groups.push((block.id, scan.clone(), number));
                }
            }
        }

        for (block, scan, number) in slack_groups {
            found.add_completing(block, &scan, number).await?;
        }
        Ok(found)
    }

    /// Adds the fragments that these traces have within [`FAR_SLACK`] of the time. Returns whether they have any.
    pub(super) async fn follow(
        &mut self,
        blocks: &TenantBlocks<'_>,
        ids: &[[u8; 16]],
    ) -> Result<bool, CountError> {
        // Smaller indexes still name the row groups of an endless trace, so the lookup is repeated without it.
        let candidates = loop {
            let followed: SortedIds =
                ids.iter().filter(|id| !self.oversized_traces.contains(*id)).copied().collect();
            if followed.is_empty() {
                return Ok(false);
            }

            let FoundTraces { candidates, endless } =
                blocks.find_traces(&followed, &widened(&self.time, FAR_SLACK)).await?;
            if endless.is_empty() {
                break candidates;
            }
            self.oversized_traces.extend(endless);
        };

        let near_groups = self.groups.len();
        for Candidates { block, mut row_groups } in candidates {
            row_groups.retain(|number| !self.read_groups.contains(&(block.id, *number)));
            if row_groups.is_empty() {
                continue;
            }

            let scan = blocks.reader.open(&block.path(), block.bytes).await?;
            for number in row_groups.into_iter().filter(|number| *number < scan.row_groups()) {
                self.add_completing(block.id, &scan, number).await?;
            }
        }

        for FoundRowGroup { traces, .. } in &self.groups[near_groups..] {
            self.resumed_traces.extend((0..traces.len()).map(|trace| *traces.get(trace).0));
        }
        Ok(ids.iter().any(|id| self.resumed_traces.contains(id)))
    }

    /// Adds a row group without spans of the time, if it has any of its traces.
    async fn add_completing(
        &mut self,
        block: BlockId,
        scan: &BlockScan,
        number: usize,
    ) -> Result<(), CountError> {
        self.read_groups.insert((block, number));
        let runs = scan.runs(number).await?;

        let mut fragments = Vec::new();
        for (trace, id) in runs.ids().iter().enumerate() {
            if self.traces.contains(id) && !self.oversized_traces.contains(id) {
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
        self.reserve(FRAGMENT_BYTES * group.traces.len())?;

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

    /// Takes from the memory for trace ids.
    pub(super) fn reserve(&mut self, bytes: usize) -> Result<(), CountError> {
        self.bytes_left = self.bytes_left.checked_sub(bytes).ok_or(CountError::TooLarge(self.bytes_max))?;
        Ok(())
    }

    /// Whether a trace has to be assembled: it is in several of the row groups, and not oversized.
    pub(super) fn is_split(&self, id: &[u8; 16]) -> bool {
        self.split_traces.contains(id) && !self.oversized_traces.contains(id)
    }

    /// The split traces, ascending, in chunks whose rows fit into memory. A trace that fits into none becomes
    /// oversized. CPU-bound.
    pub(super) fn chunks_of_split_traces(&mut self) -> Vec<Vec<[u8; 16]>> {
        let ids = sorted(self.split_traces.iter().copied().filter(|id| self.is_split(id)).collect());

        let mut sizes = vec![0; ids.len()];
        for group in &self.groups {
            for fragment in group.traces.fragments_of(&ids) {
                sizes[fragment.id_index] += fragment.rows.len() * ROW_BYTES;
            }
        }

        let mut chunks = Vec::new();
        let mut bytes_left_in_chunk = 0;
        for (id, bytes) in ids.into_iter().zip(sizes) {
            if bytes > self.bytes_max {
                self.oversized_traces.insert(id);
                continue;
            }

            if bytes > bytes_left_in_chunk {
                chunks.push(Vec::new());
                bytes_left_in_chunk = self.bytes_max;
            }
            chunks.last_mut().expect("the first trace begins a chunk").push(id);
            bytes_left_in_chunk -= bytes;
        }
        chunks
    }

    /// Reads these columns of the traces of a chunk, and joins their fragments.
    pub(super) async fn assemble(
        &self,
        ids: &[[u8; 16]],
        mut projection: Projection,
    ) -> Result<(RecordBatch, TraceRuns), CountError> {
        projection.fixed.extend(ASSEMBLE_COLUMNS);

        let mut batches = Vec::new();
        for group in &self.groups {
            let rows = merge_ranges(group.traces.fragments_of(ids).map(|fragment| fragment.rows));
            if rows.is_empty() {
                continue;
            }
            let batch = group.scan.columns(group.number, &projection, Some(&rows)).await?;
            let all_rows = 0..batch.num_rows();
            batches.push((batch, all_rows));
        }

        vivace_compute::run(move || {
            let inputs: Vec<_> =
                batches.iter().map(|(batch, rows)| (batch, std::slice::from_ref(rows))).collect();
            Ok(assemble(&inputs)?)
        })
        .await
    }

    /// The blocks of which a span started during a time. It must lie within [`MARGIN`] of the counted time.
    pub(super) fn blocks_with_starts_during(&self, time: TimeRange) -> impl Iterator<Item = BlockId> {
        let blocks = self.near_blocks.iter().filter(move |(_, starts)| starts.overlaps(&time));
        blocks.map(|(block, _)| *block)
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

/// Sorts ids, and removes duplicates.
pub(super) fn sorted(mut ids: Vec<[u8; 16]>) -> Vec<[u8; 16]> {
    ids.sort_unstable_by_key(sort_key);
    ids.dedup();
    ids
}

/// Numbers compare faster than arrays of bytes, and have the same order.
const fn sort_key(id: &[u8; 16]) -> u128 {
    u128::from_be_bytes(*id)
}
