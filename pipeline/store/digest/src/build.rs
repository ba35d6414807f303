//! Builds a digest from the rows of blocks, or by joining other digests.

use std::sync::Arc;

use futures::future::try_join;
use vivace_block::{BlockReader, BlockScan};
use vivace_ledger::BlockMeta;
use vivace_model::scan::Projection;

use crate::samples::Draft;
use crate::section_builder::runs_within;
use crate::{
    DigestError, DigestFolder, DigestId, DigestMeta, DigestWriter, JoinInput, Relocation, RowGroup,
    SectionBuilder, SectionKind, SectionReader, attributes, trace_ids,
};

/// A smaller block is read with one request.
const IN_MEMORY_BYTES_MAX: u64 = 8 << 20;

/// Writes a digest with these sections of these blocks. Names are only made together with values.
///
/// # Errors
/// If an input cannot be read, or the store fails.
pub async fn build(
    folder: &DigestFolder,
    reader: &BlockReader,
    id: DigestId,
    blocks: &[Arc<BlockMeta>],
    kinds: &[SectionKind],
) -> Result<DigestMeta, DigestError> {
    let mut builders = Builders::new(kinds);
    let rows = blocks.iter().map(|block| block.rows).sum();
    let mut samples = kinds.contains(&SectionKind::Samples).then(|| Draft::new(rows));

    for (position, block) in (0..).zip(blocks) {
        let scan = if block.bytes <= IN_MEMORY_BYTES_MAX {
            reader.open_in_memory(&block.path(), block.bytes).await?
        } else {
            reader.open(&block.path(), block.bytes).await?
        };
        for number in 0..scan.row_groups() {
            builders = builders.add(&scan, position, number).await?;
        }
        if let Some(samples) = &mut samples {
            // The draft keeps its blocks open until the end, so only a single one may be in memory.
            let scan = if blocks.len() == 1 { scan } else { reader.open(&block.path(), block.bytes).await? };
            Box::pin(samples.add_row_groups(block, &scan, (0..scan.row_groups()).collect())).await?;
        }
    }

    let block_ids = blocks.iter().map(|block| block.id).collect();
    let mut writer = builders.write(folder.writer(id, block_ids)).await?;
    let written = match samples {
        Some(samples) => Box::pin(samples.write(&mut writer)).await,
        None => Ok(()),
    };
    writer.finish_or_abort(written).await
}

/// Computes sections in one pass over row groups. Its methods take it by value, because it moves to a compute thread.
pub(crate) struct Builders {
    builders: Vec<Box<dyn SectionBuilder>>,
}

impl Builders {
    pub(crate) fn new(kinds: &[SectionKind]) -> Self {
        Self { builders: kinds.iter().filter_map(|kind| kind.builder(kinds)).collect() }
    }

    /// Adds a row group of the block that has this position in the digest.
    pub(crate) async fn add(
        mut self,
        scan: &BlockScan,
        block: u32,
        number: usize,
    ) -> Result<Self, DigestError> {
        let mut projection = Projection::default();
        for builder in &self.builders {
            projection.merge(&builder.projection());
        }

        // Trace ids and columns are fetched together, and their bytes are kept while the row group is pinned.
        let pinned = scan.pin(number).await?;
        let with_trace_ids = true;
        pinned.prefetch(&[&projection], with_trace_ids, None).await?;

        for rows in scan.bounded_reads(number, &projection).await? {
            let columns = Box::pin(scan.encoded_columns(number, &projection, rows.clone()));
            let (runs, (batch, encoded)) = try_join(scan.runs(number), columns).await?;

            let group =
                RowGroup { block, number: number as u32, batch, encoded, runs: runs_within(&runs, &rows) };
            let add =
                move || self.builders.iter_mut().try_for_each(|builder| builder.add(&group)).map(|()| self);
            self = vivace_compute::run(add).await?;
        }
        Ok(self)
    }

    /// Writes and ends all sections.
    pub(crate) async fn write(self, mut writer: DigestWriter) -> Result<DigestWriter, DigestError> {
        let write_sections = move || -> Result<DigestWriter, DigestError> {
            for builder in self.builders {
                builder.finish(&mut writer)?;
            }
            Ok(writer)
        };
        vivace_compute::run(write_sections).await
    }
}

/// Joins digests that share no block, and have all of [`SectionKind::OF_BLOCKS`].
///
/// # Errors
/// If an input cannot be read, or the store fails.
pub async fn join(
    folder: &DigestFolder,
    reader: &BlockReader,
    id: DigestId,
    digests: &[Arc<DigestMeta>],
) -> Result<DigestMeta, DigestError> {
    let mut join = Join::default();
    let mut samples = Draft::default();
    let mut blocks = Vec::new();
    for digest in digests {
        let first_position = blocks.len() as u32;
        blocks.extend(&digest.blocks);
        let relocation = Relocation::Blocks(first_position..blocks.len() as u32);
        join.add(folder, reader, digest, &SectionKind::JOINED, &relocation)?;

        let section = open_section(folder, reader, digest, SectionKind::Samples)?;
        Box::pin(samples.add_digest(&section)).await?;
    }

    join.write(samples, folder.writer(id, blocks)).await
}

pub(crate) fn open_section(
    folder: &DigestFolder,
    reader: &BlockReader,
    digest: &DigestMeta,
    kind: SectionKind,
) -> Result<SectionReader, DigestError> {
    let Some(section) = folder.section(digest, kind) else {
        return Err(DigestError::damaged(&folder.path(digest.id), "it lacks a section"));
    };
    SectionReader::open(reader, &section, kind)
}

/// The sections that are joined into a digest.
#[derive(Default)]
pub(crate) struct Join {
    inputs: Vec<(SectionKind, JoinInput)>,
}

impl Join {
    /// Adds these sections of a digest.
    pub(crate) fn add(
        &mut self,
        folder: &DigestFolder,
        reader: &BlockReader,
        digest: &DigestMeta,
        kinds: &[SectionKind],
        relocation: &Relocation,
    ) -> Result<(), DigestError> {
        for &kind in kinds {
            let section = open_section(folder, reader, digest, kind)?;
            self.inputs.push((kind, JoinInput { section, relocation: relocation.clone() }));
        }
        Ok(())
    }

    /// Writes the joined sections and the samples, and completes the file.
    pub(crate) async fn write(
        mut self,
        samples: Draft,
        mut writer: DigestWriter,
    ) -> Result<DigestMeta, DigestError> {
        let written = self.write_sections(samples, &mut writer).await;
        writer.finish_or_abort(written).await
    }

    async fn write_sections(&mut self, samples: Draft, writer: &mut DigestWriter) -> Result<(), DigestError> {
        for kind in SectionKind::JOINED {
            let inputs = self.take_inputs(kind);
            kind.join(&inputs, writer).await?;
        }
        Box::pin(samples.write(writer)).await
    }

    fn take_inputs(&mut self, kind: SectionKind) -> Vec<JoinInput> {
        let of_kind = self.inputs.extract_if(.., |(input_kind, _)| *input_kind == kind);
        of_kind.map(|(_, input)| input).collect()
    }
}

impl SectionKind {
    /// The sections that a [`Join`] makes from those of its inputs. Samples are drawn again.
    pub(crate) const JOINED: [Self; 3] = [Self::TraceIds, Self::Values, Self::Names];

    /// The builder of this section, in a digest with the sections `all_kinds`.
    fn builder(self, all_kinds: &[Self]) -> Option<Box<dyn SectionBuilder>> {
        match self {
            Self::TraceIds => Some(Box::<trace_ids::TraceIdsBuilder>::default()),
            Self::Values => {
                let with_names = all_kinds.contains(&Self::Names);
                Some(Box::new(attributes::AttributesBuilder::new(with_names)))
            }
            // The builder of values also writes the names. Samples take a second pass over the rows.
            Self::Names | Self::Samples => None,
        }
    }

    /// Writes and ends the section, from those of other digests.
    async fn join(self, inputs: &[JoinInput], writer: &mut DigestWriter) -> Result<(), DigestError> {
        match self {
            Self::TraceIds => trace_ids::join(inputs, writer).await,
            Self::Values => attributes::join_values(inputs, writer).await,
            Self::Names => attributes::join_names(inputs, writer).await,
            Self::Samples => Err(DigestError::build("the section cannot be joined")),
        }
    }
}
