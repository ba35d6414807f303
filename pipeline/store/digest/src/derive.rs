//! Makes the digest of a merged block from those of the merge's inputs, so that most rows are not read again.
//!
//! Indexes and samples keep what they have of row groups that were copied, and the other row groups are read. Names
//! and rollups are added up, because the output has the spans of the inputs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use arrow::datatypes::Int32Type;
use vivace_block::{BlockError, BlockReader, BlockScan};
use vivace_ledger::BlockMeta;
use vivace_model::scan::Projection;
use vivace_model::schema::NESTED_SET_PARENT;
use vivace_spans::numbers;

use crate::build::{Builders, Join, build, open_section};
use crate::hash_index::Location;
use crate::samples::Draft;
use crate::{DigestError, DigestFolder, DigestId, DigestMeta, Relocation, SectionKind};

/// The relocation of sections that were computed from the output itself: it is the only block of the new digest.
const IN_PLACE: Relocation = Relocation::Blocks(0..1);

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
    let OutputLayout { relocations, rewritten } = OutputLayout::of(&scan, inputs)?;
    let mut join = Join::default();
    let mut kinds_from_inputs = SectionKind::JOINED.to_vec();

    // A merge can change one dimension of rollups: a server span stops being a root when it meets a client span with
    // the same id, as Zipkin sends them. Then the rollups of the inputs do not add up to those of the output.
    let roots_after = count_roots(&scan, &rewritten).await?;
    let roots_before = count_rewritten_roots(reader, inputs).await?;
    if roots_after != roots_before {
        kinds_from_inputs.retain(|kind| *kind != SectionKind::Rollups);
        add_block(&mut join, reader, output, &[SectionKind::Rollups], &IN_PLACE).await?;
    }

    for (input, relocation) in inputs.iter().zip(&relocations) {
        match &input.digest {
            Some(digest) => join.add(folder, reader, digest, &kinds_from_inputs, relocation)?,
            None => add_block(&mut join, reader, &input.block, &kinds_from_inputs, relocation).await?,
        }
    }

    // The inputs contribute index entries only for copied row groups, so the others are indexed from their rows.
    let mut builders = Builders::new(&SectionKind::INDEXES);
    for &number in &rewritten {
        builders = builders.add(&scan, 0, number).await?;
    }
    let (scratch, scratch_reader) = DigestFolder::in_memory();
    let indexes = builders.write(scratch.writer(id, Vec::new())).await?.finish().await?;
    join.add(&scratch, &scratch_reader, &indexes, &SectionKind::INDEXES, &IN_PLACE)?;

    // A rewritten trace may have gained spans, and with them another class. So it is drawn again.
    let mut samples = Draft::new(output.rows);
    let mut unsampled = rewritten;
    for (input, relocation) in inputs.iter().zip(&relocations) {
        if let Some(digest) = &input.digest {
            let section = open_section(folder, reader, digest, SectionKind::Samples)?;
            Box::pin(samples.add_tier_of(&section)).await?;
        } else if let Relocation::RowGroups(copies) = relocation {
            unsampled.extend(copies.values().map(|number| *number as usize));
        }
    }
    Box::pin(samples.add_row_groups(output, &scan, unsampled.into_iter().collect())).await?;

    join.write(samples, folder.writer(id, vec![output.id])).await
}

/// Where the row groups of a merge's output come from.
struct OutputLayout {
    /// For each input: the numbers that its copied row groups have in the output.
    relocations: Vec<Relocation>,
    /// The row groups of the output that are not copies.
    rewritten: BTreeSet<usize>,
}

impl OutputLayout {
    fn of(output: &BlockScan, inputs: &[MergedInput]) -> Result<Self, DigestError> {
        let mut by_first_row = BTreeMap::new();
        let mut first_row = 0;
        for number in 0..output.row_groups() {
            by_first_row.insert(first_row, number);
            first_row += output.rows(number) as u64;
        }

        // Each copy is taken out of the map, so the rewritten row groups remain.
        let mut relocations = Vec::new();
        for input in inputs {
            let mut new_numbers = BTreeMap::new();
            for (&old_number, first_row) in &input.copies {
                let Some(new_number) = by_first_row.remove(first_row) else {
                    return Err(DigestError::build("a copy is no row group of the output"));
                };
                new_numbers.insert(Location { block: 0, row_group: old_number as u32 }, new_number as u32);
            }
            relocations.push(Relocation::RowGroups(new_numbers));
        }

        Ok(Self { relocations, rewritten: by_first_row.into_values().collect() })
    }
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

/// Counts the root spans in those row groups of the inputs that were not copied.
async fn count_rewritten_roots(reader: &BlockReader, inputs: &[MergedInput]) -> Result<usize, BlockError> {
    let mut roots = 0;
    for MergedInput { block, copies, .. } in inputs {
        let scan = reader.open(&block.path(), block.bytes).await?;
        let rewritten = (0..scan.row_groups()).filter(|number| !copies.contains_key(number)).collect();
        roots += count_roots(&scan, &rewritten).await?;
    }
    Ok(roots)
}

async fn count_roots(scan: &BlockScan, row_groups: &BTreeSet<usize>) -> Result<usize, BlockError> {
    let projection = Projection { fixed: [NESTED_SET_PARENT].into(), ..Projection::default() };

    let mut roots = 0;
    for &number in row_groups {
        let batch = scan.columns(number, &projection, None).await?;
        let parents = numbers::<Int32Type>(&batch, NESTED_SET_PARENT)?;
        // In the nested set, the parent of a root is negative.
        roots += parents.iter().filter(|parent| parent.is_negative()).count();
    }
    Ok(roots)
}
