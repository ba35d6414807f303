//! Runs a build, a join or a count of calls.
//! Owns: its memory, and reusing the digests of a merge's inputs. Does not own: saving the catalog.

use std::sync::Arc;

use tracing::{debug, warn};
use vivace_digest::{
    Catalog, DigestError, DigestFolder, DigestId, DigestMeta, SectionKind, build, calls, derive, join,
};
use vivace_ledger::BlockMeta;
use vivace_memory::Part;
use vivace_merge::list_sizes;
use vivace_model::{ByteSize, causes};

use super::plan::{DigestJob, JOIN_INPUTS_MAX};
use crate::memory::DECODED_TIMES;
use crate::shared::Shared;

/// Memory of a join, which streams: the buffers of its inputs and of its upload, and a file of samples with one decoded
/// row group.
const JOIN_BYTES: u64 = 112 << 20;
/// Memory of the builders: tables that have a cap, and the entries of indexes and rosters. Samples are copied when the
/// builders are gone, and take less than those and a decoded row group.
const BUILD_BYTES: u64 = 56 << 20;
const BUILD_ROW_BYTES: u64 = 34;
/// A small job takes at most this multiple of the size of its inputs.
const SMALL_TIMES: u64 = 64;
/// The calls of a day are counted every few minutes once its blocks have one part in this many of the target size.
const LARGE_DAY_PARTS: u64 = 16;

/// Writes the file of a digest. `stale` has digests of blocks that were just replaced.
pub(super) async fn run(
    shared: &Shared,
    folder: &DigestFolder,
    job: &DigestJob,
    stale: &[Arc<DigestMeta>],
) -> Result<DigestMeta, DigestError> {
    let inputs = match job {
        DigestJob::Build(blocks) if blocks.len() == 1 => shared.merge_inputs.take(blocks[0].id, stale),
        _ => None,
    };
    let inputs = inputs.filter(|inputs| inputs.len() <= JOIN_INPUTS_MAX);
    let bytes = memory_bytes(shared, job).await?;
    let joined = join_bytes(inputs.iter().flatten().filter_map(|input| input.digest.as_ref()));
    let bytes = ByteSize(bytes.max(joined)).as_usize();
    let _memory = shared.dependencies.memory.reserve_patiently(Part::Decode, bytes, "a digest").await;
    let id = || DigestId::new(shared.dependencies.clock.now(), shared.random().bytes());
    let (blocks, kinds) = match job {
        DigestJob::Join(digests) => return join(folder, &shared.reader, id(), digests).await,
        DigestJob::Build(blocks) => (blocks, &SectionKind::OF_BLOCKS[..]),
        DigestJob::Index(blocks) => (blocks, &SectionKind::INDEXES[..]),
    };
    if let Some(inputs) = inputs {
        match derive(folder, &shared.reader, id(), &blocks[0], &inputs).await {
            Ok(digest) => {
                shared.metrics().digests_derived.inc();
                return Ok(digest);
            }
            Err(error) => debug!(error = causes(&error), "failed to reuse digests, reading all rows"),
        }
    }
    build(folder, &shared.reader, id(), blocks, kinds).await
}

/// Counts the calls of the next few hours, and changes the catalog. Returns false if none are due.
pub(super) async fn count_calls(
    shared: &Shared,
    folder: &DigestFolder,
    blocks: &[Arc<BlockMeta>],
    catalog: &mut Catalog,
) -> Result<bool, DigestError> {
    let (now, memory) = (shared.dependencies.clock.now(), &shared.dependencies.memory);
    let large_bytes = shared.config.block_bytes_max.0 / LARGE_DAY_PARTS;
    let Some(update) = calls::Update::next(blocks, catalog, large_bytes, now) else { return Ok(false) };
    let bytes = update.memory_bytes().min(memory.most_patiently(Part::Decode));
    let _memory = memory.reserve_patiently(Part::Decode, bytes, "a digest").await;

    let merges = shared.merge_inputs.lossless();
    let id = DigestId::new(now, shared.random().bytes());
    if let Some(failure) = update.run(folder, &shared.reader, catalog, &merges, id, bytes).await? {
        shared.metrics().digest_failed(&failure);
        warn!(error = causes(&failure), "failed to count some hours of calls; queries scan them");
    }
    Ok(true)
}

fn join_bytes<'a>(digests: impl Iterator<Item = &'a Arc<DigestMeta>>) -> u64 {
    JOIN_BYTES.min(digests.map(|it| it.bytes * SMALL_TIMES).sum())
}

async fn memory_bytes(shared: &Shared, job: &DigestJob) -> Result<u64, DigestError> {
    let blocks = match job {
        DigestJob::Join(digests) => return Ok(join_bytes(digests.iter())),
        DigestJob::Build(blocks) | DigestJob::Index(blocks) => blocks,
    };

    let mut largest_group = 0;
    for block in blocks {
        largest_group = decoded_group_bytes(shared, block).await?.max(largest_group);
    }

    let tables = BUILD_BYTES.min(blocks.iter().map(|block| block.bytes * SMALL_TIMES).sum());
    let entries: u64 = blocks.iter().map(|block| block.rows * BUILD_ROW_BYTES).sum();
    Ok(largest_group + tables + entries)
}

/// The memory of a block's largest row group. Repetitive lists are tiny in a file, so they are counted by the footer.
async fn decoded_group_bytes(shared: &Shared, block: &BlockMeta) -> Result<u64, DigestError> {
    let rows = block.rows.min(shared.block.row_group_rows_max as u64);
    let estimate = block.bytes.div_ceil(block.rows.max(1)) * rows * DECODED_TIMES as u64;

    let scan = shared.reader.open(&block.path(), block.bytes).await?;
    let lists = list_sizes(&[scan]).await?;
    Ok(lists.iter().map(|group| group.bytes as u64).fold(estimate, u64::max))
}
