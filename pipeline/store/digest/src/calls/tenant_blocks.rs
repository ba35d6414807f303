//! The blocks that calls are counted from. Owns: finding the row groups of traces in them, by indexes and filters.

use std::sync::Arc;

use tracing::warn;
use vivace_block::BlockReader;
use vivace_ledger::BlockMeta;
use vivace_model::causes;
use vivace_model::scan::TimeRange;
use vivace_proto::internal::DigestSection;

use super::error::CountError;
use crate::{Catalog, Cover, Covered, DigestError, DigestFolder, SectionKind, SectionReader, trace_ids};

/// A trace in more row groups of one index is not followed. Its id has probably leaked, so it is in about all of them.
pub const FOLLOWED_ROW_GROUPS_MAX: usize = 128;
/// Bloom filters are probed for at most this many traces. With more, reading all ids is faster.
const PROBED_TRACES_MAX: usize = 4096;

/// Trace ids, ascending.
pub(super) type SortedIds = Arc<[[u8; 16]]>;

/// The blocks of a tenant in a partition, and what is needed to read them and their indexes.
#[derive(Debug)]
pub(super) struct TenantBlocks<'a> {
    /// All live blocks.
    pub(super) live: &'a [Arc<BlockMeta>],
    pub(super) reader: &'a BlockReader,
    pub(super) folder: &'a DigestFolder,
    pub(super) catalog: &'a Catalog,
}

/// Where some traces may be.
#[derive(Default)]
pub(super) struct FoundTraces {
    pub(super) candidates: Vec<Candidates>,
    /// The traces in more than [`FOLLOWED_ROW_GROUPS_MAX`] row groups.
    pub(super) endless: Vec<[u8; 16]>,
}

/// The row groups of a block that may have some traces.
pub(super) struct Candidates {
    pub(super) block: Arc<BlockMeta>,
    /// Each is listed once.
    pub(super) row_groups: Vec<usize>,
}

impl TenantBlocks<'_> {
    /// Looks for traces in the blocks that overlap a time. Indexes are used where they exist.
    pub(super) async fn find_traces(
        &self,
        ids: &SortedIds,
        time: &TimeRange,
    ) -> Result<FoundTraces, CountError> {
        let blocks = self.live.iter().filter(|block| block.overlaps(time)).cloned().collect();
        let kind = SectionKind::TraceIds;
        // An index is usable even if some of its blocks are gone, so it does not matter which are live.
        let Cover { covered, rest: mut without_index } =
            self.catalog.cover(kind, blocks, |_| true, |digest| self.folder.section(digest, kind));

        let mut found = FoundTraces::default();
        for Covered { section, blocks, .. } in covered {
            match self.find_in_index(&section, ids).await {
                Ok(trace_ids::Found { locations, left_out }) => {
                    found.endless.extend(left_out);
                    for (position, block) in blocks {
                        let in_block = locations.iter().filter(|location| location.block == position);
                        let row_groups = in_block.map(|location| location.row_group as usize).collect();
                        found.candidates.push(Candidates { block, row_groups });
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
            found.candidates.push(Candidates { block, row_groups });
        }
        Ok(found)
    }

    async fn find_in_index(
        &self,
        section: &DigestSection,
        ids: &SortedIds,
    ) -> Result<trace_ids::Found, DigestError> {
        let index = SectionReader::open(self.reader, section, SectionKind::TraceIds)?;
        trace_ids::find_within(&index, ids, FOLLOWED_ROW_GROUPS_MAX).await
    }

    /// The row groups that the Bloom filters name, or all if there are too many traces to probe for.
    async fn find_in_block(&self, block: &BlockMeta, ids: &SortedIds) -> Result<Vec<usize>, CountError> {
        if ids.len() <= PROBED_TRACES_MAX {
            let mut row_groups = self.reader.probe(&block.path(), block.bytes, ids).await?.row_groups;
            row_groups.sort_unstable();
            row_groups.dedup();
            return Ok(row_groups);
        }

        let scan = self.reader.open(&block.path(), block.bytes).await?;
        Ok((0..scan.row_groups()).collect())
    }
}
