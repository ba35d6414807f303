//! Makes the digest of a merged block from those of the merge's inputs, so that most rows are not read again.
//!
//! Indexes keep the entries of row groups that were copied, and the other row groups are read. Names and rollups are
//! added up, because the output has the spans of the inputs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use arrow::datatypes::Int32Type;
use vivace_block::{BlockError, BlockReader, BlockScan};
use vivace_ledger::BlockMeta;
use vivace_model::scan::Projection;
use vivace_model::schema::NESTED_SET_PARENT;
use vivace_spans::numbers;

use crate::build::{Builders, Join, build};
use crate::hash_index::Location;
use crate::{DigestError, DigestFolder, DigestId, DigestMeta, Relocation, SectionKind};

/// An input of a merge that dropped no row and had one output.
#[derive(Clone, Debug)]
pub struct MergedInput {
    /// The block. Its file must still exist.
    pub block: Arc<BlockMeta>,
    /// A digest of this block alone, with all sections. The last input is usually merged before it gets one.
    pub digest: Option<Arc<DigestMeta>>,
    /// The row groups that were copied, each with its first row in the output.
    pub copies: BTreeMap<usize, u64>,
}

/// Writes the digest of a merge's output.
///
/// # Errors
/// If an input or its digest cannot be read, or the store fails.
pub async fn derive(
    folder: &DigestFolder,
    reader: &BlockReader,
    id: DigestId,
    output: &Arc<BlockMeta>,
    inputs: &[MergedInput],
) -> Result<DigestMeta, DigestError> {
    let scan = reader.open(&output.path(), output.bytes).await?;
    let (relocations, rewritten) = relocations(&scan, inputs)?;
    let (mut join, mut kinds) = (Join::default(), SectionKind::OF_BLOCKS.to_vec());
    let in_place = Relocation::Blocks(0..1);
    // A merge changes one dimension: a server span stops being a root when it meets a client span with the same id, as
    // Zipkin sends them.
    if roots(&scan, &rewritten).await? != rewritten_roots(reader, inputs).await? {
        kinds.retain(|kind| *kind != SectionKind::Rollups);
        add_block(&mut join, reader, output, &[SectionKind::Rollups], &in_place).await?;
    }
    for (input, relocation) in inputs.iter().zip(&relocations) {
        match &input.digest {
            Some(digest) => join.add(folder, reader, digest, &kinds, relocation)?,
            None => add_block(&mut join, reader, &input.block, &kinds, relocation).await?,
        }
    }
    let mut builders = Builders::new(&SectionKind::INDEXES);
    for number in rewritten {
        builders = builders.add(&scan, 0, number).await?;
    }
    let (scratch, scratch_reader) = DigestFolder::in_memory();
    let indexes = builders.finish(scratch.writer(id, Vec::new())).await?;
    join.add(&scratch, &scratch_reader, &indexes, &SectionKind::INDEXES, &in_place)?;
    join.write(folder.writer(id, vec![output.id])).await
}

/// Where the copies of each input are in the output, and its other row groups.
fn relocations(
    output: &BlockScan,
    inputs: &[MergedInput],
) -> Result<(Vec<Relocation>, BTreeSet<usize>), DigestError> {
    let (mut by_first_row, mut rows) = (BTreeMap::new(), 0);
    for number in 0..output.row_groups() {
        by_first_row.insert(rows, number);
        rows += output.rows(number) as u64;
    }
    let mut moved = |(number, first_row): (&usize, &u64)| {
        Some((Location { block: 0, row_group: *number as u32 }, by_first_row.remove(first_row)? as u32))
    };
    let of_input = |input: &MergedInput| {
        Some(Relocation::RowGroups(input.copies.iter().map(&mut moved).collect::<Option<_>>()?))
    };
    let relocations = inputs.iter().map(of_input).collect::<Option<_>>();
    let relocations =
        relocations.ok_or_else(|| DigestError::build("a copy is no row group of the output"))?;
    Ok((relocations, by_first_row.into_values().collect()))
}

/// Computes sections of a block in memory, and adds them to the join.
async fn add_block(
    join: &mut Join,
    reader: &BlockReader,
    block: &Arc<BlockMeta>,
    kinds: &[SectionKind],
    relocation: &Relocation,
) -> Result<(), DigestError> {
    let (scratch, scratch_reader) = DigestFolder::in_memory();
    let digest = build(&scratch, reader, block.id, std::slice::from_ref(block), kinds).await?;
    join.add(&scratch, &scratch_reader, &digest, kinds, relocation)
}

/// The root spans of the row groups that were not copied.
async fn rewritten_roots(reader: &BlockReader, inputs: &[MergedInput]) -> Result<usize, BlockError> {
    let mut count = 0;
    for MergedInput { block, copies, .. } in inputs {
        let scan = reader.open(&block.path(), block.bytes).await?;
        let rewritten = (0..scan.row_groups()).filter(|number| !copies.contains_key(number)).collect();
        count += roots(&scan, &rewritten).await?;
    }
    Ok(count)
}

async fn roots(scan: &BlockScan, row_groups: &BTreeSet<usize>) -> Result<usize, BlockError> {
    let projection = Projection { fixed: [NESTED_SET_PARENT].into(), ..Projection::default() };
    let mut count = 0;
    for &number in row_groups {
        let batch = scan.columns(number, &projection, None).await?;
        count += numbers::<Int32Type>(&batch, NESTED_SET_PARENT)?.iter().filter(|it| **it < 0).count();
    }
    Ok(count)
}
