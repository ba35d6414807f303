//! Finds the row groups of traces in the digests that a job names.
//! Owns: choosing between an index and the Bloom filters of its blocks, and counting what is read.
//! Guarantee: a digest that cannot be read fails no job; its blocks are left to their filters.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use vivace_block::BlockReader;
use vivace_digest::{SectionKind, SectionReader, hash_index, trace_ids};
use vivace_memory::{Governor, MemoryExhausted};
use vivace_proto::internal::{BlockRef, JobCosts, TraceIdIndex};

use super::trace_filters::{TraceIds, path_of};
use crate::costs;
use crate::job_memory::reserve_small_read;

/// Indexes that a job reads at the same time.
const INDEXES_AT_ONCE: usize = 32;
/// Costs are counted in small requests. The filters of a block take two large ones.
const FILTERS_COST: u64 = 4;
/// The false positives of filters cost about one request for each id and this many spans.
const FALSE_POSITIVE_ROWS: u64 = 64_000_000;
/// However many ids are looked for, an index takes at most one request for this many bytes.
const REQUEST_BYTES: u64 = 128 << 10;

/// The row groups that may have any of some traces, by the paths of their blocks. A block that no index has answered
/// for has no entry.
pub(crate) type IndexedRowGroups = HashMap<String, Vec<usize>>;

/// The indexes of trace ids for the blocks of a job.
#[derive(Debug)]
pub(crate) struct TraceIndexes {
    reader: Arc<BlockReader>,
    memory: Arc<Governor>,
    sections: Vec<SectionReader>,
    /// By the path of a block.
    entries: HashMap<String, IndexEntry>,
    /// A trace in more row groups of one index is left out there.
    row_groups_max: usize,
    left_out: Mutex<BTreeSet<[u8; 16]>>,
}

/// Where the indexes have a block.
#[derive(Clone, Copy, Debug)]
struct IndexEntry {
    /// The number of the section.
    section: usize,
    /// The position of the block among those of the digest.
    position: u32,
}

impl TraceIndexes {
    /// `block` returns a block of the list that the indexes refer to.
    pub(crate) fn new<'a>(
        reader: &Arc<BlockReader>,
        memory: &Arc<Governor>,
        indexes: Vec<TraceIdIndex>,
        block: impl Fn(usize) -> Option<&'a BlockRef>,
    ) -> Self {
        let mut sections = Vec::new();
        let mut entries = HashMap::new();
        for TraceIdIndex { section, blocks, positions } in indexes {
            // `open` reports a format that it does not know.
            let opened = SectionReader::open(reader, &section.unwrap_or_default(), SectionKind::TraceIds);
            let Ok(section) = opened else { continue };

            for (number, position) in blocks.into_iter().zip(positions) {
                if let Some(block) = block(number as usize) {
                    entries.insert(block.path.clone(), IndexEntry { section: sections.len(), position });
                }
            }
            sections.push(section);
        }

        Self {
            reader: Arc::clone(reader),
            memory: Arc::clone(memory),
            sections,
            entries,
            row_groups_max: usize::MAX,
            left_out: Mutex::default(),
        }
    }

    /// Leaves out the traces that are in more row groups of one index.
    pub(super) fn with_row_groups_max(self, row_groups_max: usize) -> Self {
        Self { row_groups_max, ..self }
    }

    /// Whether one of the indexes has the block.
    pub(super) fn covers(&self, block: &BlockRef) -> bool {
        self.entries.contains_key(&block.path)
    }

    /// Whether it has left out a trace.
    pub(super) fn has_left_out(&self) -> bool {
        !self.left_out.lock().is_empty()
    }

    /// Those of the traces that it has not left out so far.
    pub(super) fn retained(&self, ids: &TraceIds) -> TraceIds {
        let left_out = self.left_out.lock();
        if left_out.is_empty() {
            return Arc::clone(ids);
        }
        ids.iter().filter(|id| !left_out.contains(*id)).copied().collect()
    }

    /// Looks the traces up in the indexes of these blocks.
    pub(crate) async fn row_groups(
        &self,
        blocks: &[BlockRef],
        ids: &[[u8; 16]],
    ) -> Result<IndexedRowGroups, MemoryExhausted> {
        let mut covered = vec![Vec::new(); self.sections.len()];
        for block in blocks {
            if let Some(entry) = self.entries.get(&block.path) {
                covered[entry.section].push((entry.position, block));
            }
        }

        let sections = self.sections.iter().zip(&covered);
        let lookups: Vec<_> = sections.map(|(section, blocks)| self.look_up(section, blocks, ids)).collect();
        stream::iter(lookups).buffer_unordered(INDEXES_AT_ONCE).boxed().try_concat().await
    }

    /// Adds what was read to the metrics of a job.
    pub(crate) fn count(&self, bytes_read: &mut u64, costs: &mut Option<JobCosts>) {
        for stats in self.sections.iter().map(SectionReader::stats) {
            *bytes_read += stats.bytes;
            JobCosts::add(costs, costs::of_block(stats));
        }
    }

    /// Looks the traces up in one index, for blocks with their positions there. It answers for none of them if their
    /// filters cost less, or if it cannot be read.
    async fn look_up(
        &self,
        section: &SectionReader,
        blocks: &[(u32, &BlockRef)],
        ids: &[[u8; 16]],
    ) -> Result<IndexedRowGroups, MemoryExhausted> {
        let id_count = ids.len() as u64;
        let index_cost = id_count.min(section.bytes().div_ceil(REQUEST_BYTES));
        // Filters cannot tell which trace is in too many row groups.
        let is_limited = self.row_groups_max < usize::MAX && !blocks.is_empty();
        if !is_limited && self.filters_cost(blocks, id_count).await < index_cost {
            return Ok(IndexedRowGroups::new());
        }

        let _pages = reserve_small_read(&self.memory, hash_index::find_bytes(section, ids.len())).await?;
        let found = trace_ids::find_within(section, ids, self.row_groups_max).await;
        let trace_ids::Found { locations, left_out } = match found {
            Ok(found) => found,
            Err(error) => {
                section.report_fallback(&error);
                return Ok(IndexedRowGroups::new());
            }
        };

        self.left_out.lock().extend(left_out);

        let mut row_groups = IndexedRowGroups::new();
        for &(position, block) in blocks {
            let first = locations.partition_point(|location| location.block < position);
            let in_block = locations[first..].iter().take_while(|location| location.block == position);
            row_groups
                .insert(block.path.clone(), in_block.map(|location| location.row_group as usize).collect());
        }
        Ok(row_groups)
    }

    async fn filters_cost(&self, blocks: &[(u32, &BlockRef)], id_count: u64) -> u64 {
        let mut uncached_blocks = 0;
        let mut rows = 0_u64;
        for (_, block) in blocks {
            rows = rows.saturating_add(block.rows);
            if let Ok(path) = path_of(block)
                && !self.reader.has_filters(&path).await
            {
                uncached_blocks += 1;
            }
        }

        let false_positives = rows.saturating_mul(id_count) / FALSE_POSITIVE_ROWS;
        uncached_blocks * FILTERS_COST + false_positives
    }
}
