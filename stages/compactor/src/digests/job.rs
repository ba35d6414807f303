//! Runs a build or a join.
//! Owns: its memory, and reusing the digests of a compaction's inputs. Does not own: saving the catalog.

use std::sync::Arc;

use tracing::debug;
use vivace_block::READ_BYTES_MAX;
use vivace_compaction::DECODED_COPIES;
use vivace_digest::{DigestError, DigestFolder, DigestId, DigestMeta, SectionKind, build, derive, join};
use vivace_ledger::BlockMeta;
use vivace_memory::Part;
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

/// The memory of the largest read of a block. Rows that compress well are tiny in a file, so the footer has a say.
async fn decoded_group_bytes(shared: &Shared, block: &BlockMeta) -> Result<u64, DigestError> {
    let rows = block.rows.min(shared.block.row_group_rows_max as u64);
    let mut largest = block.bytes.div_ceil(block.rows.max(1)) * rows * DECODED_TIMES as u64;

    let scan = shared.reader.open(&block.path(), block.bytes).await?;
    for group in 0..scan.row_groups() {
        let size = scan.decoded_size(group).await?;
        let read_bytes = size.bytes(|_| false).min(READ_BYTES_MAX).max(size.row_bytes(|_| false));
        largest = largest.max(read_bytes.saturating_mul(DECODED_COPIES) as u64);
    }
    Ok(largest)
}
