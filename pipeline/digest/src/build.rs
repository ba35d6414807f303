//! Makes a digest: from the rows of blocks, or by joining other digests.

use std::sync::Arc;

use futures::future::try_join;
use vivace_block::{BlockReader, BlockScan};
use vivace_ledger::BlockMeta;
use vivace_model::scan::Projection;

use crate::{
    DigestError, DigestFolder, DigestId, DigestMeta, DigestWriter, JoinInput, Relocation, RowGroup,
    SectionBuilder, SectionKind, SectionReader, attributes,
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
    for (position, block) in (0..).zip(blocks) {
        let scan = match block.bytes {
            ..=IN_MEMORY_BYTES_MAX => reader.open_in_memory(&block.path(), block.bytes).await?,
            _ => reader.open(&block.path(), block.bytes).await?,
        };
        for number in 0..scan.row_groups() {
            builders = builders.add(&scan, position, number).await?;
        }
    }
    builders.finish(folder.writer(id, blocks.iter().map(|block| block.id).collect())).await
}

/// Computes sections in one pass over row groups.
pub(crate) struct Builders(Vec<Box<dyn SectionBuilder>>);

impl Builders {
    pub(crate) fn new(kinds: &[SectionKind]) -> Self {
        Self(kinds.iter().filter_map(|kind| kind.builder(kinds)).collect())
    }

    /// Adds a row group of the block that has this position in the digest.
    pub(crate) async fn add(
        mut self,
        scan: &BlockScan,
        block: u32,
        number: usize,
    ) -> Result<Self, DigestError> {
        let mut projection = Projection::default();
        self.0.iter().for_each(|builder| projection.merge(&builder.projection()));
        let pinned = scan.pin(number).await?;
        pinned.prefetch(&[&projection], true, None).await?;
        let columns = Box::pin(scan.encoded_columns(number, &projection));
        let (runs, (batch, encoded)) = try_join(scan.runs(number), columns).await?;
        drop(pinned);
        let group = RowGroup { block, number: number as u32, batch, encoded, runs };
        vivace_compute::run(move || self.0.iter_mut().try_for_each(|it| it.add(&group)).map(|()| self)).await
    }

    pub(crate) async fn finish(self, mut writer: DigestWriter) -> Result<DigestMeta, DigestError> {
        let write = move || self.0.into_iter().try_for_each(|it| it.finish(&mut writer)).map(|()| writer);
        vivace_compute::run(write).await?.finish().await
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
    let (mut join, mut blocks) = (Join::default(), Vec::new());
    for digest in digests {
        let start = blocks.len() as u32;
        blocks.extend(&digest.blocks);
        let relocation = Relocation::Blocks(start..blocks.len() as u32);
        join.add(folder, reader, digest, &SectionKind::OF_BLOCKS, &relocation)?;
    }
    join.write(folder.writer(id, blocks)).await
}

/// The sections that are joined into a digest.
#[derive(Default)]
pub(crate) struct Join(Vec<(SectionKind, JoinInput)>);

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
            let lacking = || DigestError::damaged(&folder.path(digest.id), "it lacks a section");
            let section =
                SectionReader::open(reader, &folder.section(digest, kind).ok_or_else(lacking)?, kind)?;
            self.0.push((kind, JoinInput { section, relocation: relocation.clone() }));
        }
        Ok(())
    }

    pub(crate) async fn write(mut self, mut writer: DigestWriter) -> Result<DigestMeta, DigestError> {
        let sections = async {
            for kind in SectionKind::OF_BLOCKS {
                let inputs: Vec<_> = self.0.extract_if(.., |it| it.0 == kind).map(|it| it.1).collect();
                kind.join(&inputs, &mut writer).await?;
            }
            Ok(())
        };
        let written = sections.await;
        writer.finish_if(written).await
    }
}

impl SectionKind {
    /// The builder of the section; none if that of another section writes it, too.
    fn builder(self, all: &[Self]) -> Option<Box<dyn SectionBuilder>> {
        match self {
            Self::TraceIds => Some(Box::<crate::trace_ids::TraceIdsBuilder>::default()),
            Self::Values => Some(Box::new(attributes::AttributesBuilder::new(all.contains(&Self::Names)))),
            Self::Rollups => Some(Box::new(crate::rollups::RollupsBuilder::new())),
            Self::Names | Self::Calls => None,
        }
    }

    /// Writes and ends the section, from those of other digests.
    async fn join(self, inputs: &[JoinInput], writer: &mut DigestWriter) -> Result<(), DigestError> {
        match self {
            Self::TraceIds => crate::trace_ids::join(inputs, writer).await,
            Self::Values => attributes::join_values(inputs, writer).await,
            Self::Names => attributes::join_names(inputs, writer).await,
            Self::Rollups => crate::rollups::join(inputs, writer).await,
            Self::Calls => Err(DigestError::build("calls cannot be joined")),
        }
    }
}
