//! Finds the row groups of traces in all blocks of a partition, by indexes and filters.

use std::sync::Arc;

use tracing::warn;
use vivace_block::BlockReader;
use vivace_digest::{
    Cover, Covered, DigestCatalog, DigestError, DigestFolder, SectionKind, SectionReader, trace_ids,
};
use vivace_ledger::BlockMeta;
use vivace_model::causes;
use vivace_model::scan::TimeRange;
use vivace_proto::internal::DigestSection;

/// A trace in more row groups of one index is not followed. Its id has probably leaked, so it is in about all of them.
const FOLLOWED_ROW_GROUPS_MAX: usize = 128;
/// Bloom filters are probed for at most this many traces. With more, reading all ids is faster.
const PROBED_TRACES_MAX: usize = 4096;

/// Trace ids, ascending.
pub(super) type SortedIds = Arc<[[u8; 16]]>;

/// The blocks of a tenant in a partition, in which the distant spans of traces are looked for.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Distant<'a> {
    /// All live blocks.
    pub(crate) blocks: &'a [Arc<BlockMeta>],
    /// Where their digests are.
    pub(crate) folder: &'a DigestFolder,
    /// The list of these digests.
    pub(crate) catalog: &'a DigestCatalog,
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

impl Distant<'_> {
    /// Looks for traces in the blocks that overlap a time. Indexes are used where they exist.
    pub(super) async fn find_traces(
        &self,
        reader: &BlockReader,
        ids: &SortedIds,
        time: &TimeRange,
    ) -> Result<FoundTraces, DigestError> {
        let blocks = self.blocks.iter().filter(|block| block.overlaps(time)).cloned().collect();
        let kind = SectionKind::TraceIds;
        // An index is usable even if some of its blocks are gone, so it does not matter which are live.
        let Cover { covered, rest: mut without_index } =
            self.catalog.cover(kind, blocks, |_| true, |digest| self.folder.section(digest, kind));

        let mut found = FoundTraces::default();
        for Covered { section, blocks, .. } in covered {
            match find_in_index(reader, &section, ids).await {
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
            let row_groups = find_in_block(reader, &block, ids).await?;
            found.candidates.push(Candidates { block, row_groups });
        }
        Ok(found)
    }
}

async fn find_in_index(
    reader: &BlockReader,
    section: &DigestSection,
    ids: &SortedIds,
) -> Result<trace_ids::Found, DigestError> {
    let index = SectionReader::open(reader, section, SectionKind::TraceIds)?;
    trace_ids::find_within(&index, ids, FOLLOWED_ROW_GROUPS_MAX).await
}

/// The row groups that the Bloom filters name, or all if there are too many traces to probe for.
async fn find_in_block(
    reader: &BlockReader,
    block: &BlockMeta,
    ids: &SortedIds,
) -> Result<Vec<usize>, DigestError> {
    if ids.len() <= PROBED_TRACES_MAX {
        let mut row_groups = reader.probe(&block.path(), block.bytes, ids).await?.row_groups;
        row_groups.sort_unstable();
        row_groups.dedup();
        return Ok(row_groups);
    }

    let scan = reader.open(&block.path(), block.bytes).await?;
    Ok((0..scan.row_groups()).collect())
}
