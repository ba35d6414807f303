//! Opens a tier: reads its roster, and makes its files readable as blocks.

use std::sync::Arc;

use bytes::Bytes;
use object_store::path::Path;
use prost::Message;
use vivace_block::BlockReader;
use vivace_model::scan::TimeRange;

use super::embedded::EmbeddedFile;
use super::header::{Header, Tier, TierFile};
use super::roster::Roster;
use crate::{DigestError, SectionReader};

/// A smaller tier is read whole, with one request.
const WHOLE_BYTES_MAX: u64 = 1 << 20;
/// The memory of a roster while it is decoded, as a multiple of its size.
const ROSTER_TIMES: u64 = 4;

/// A tier whose roster was read.
#[derive(Debug)]
pub struct OpenTier {
    /// Its files.
    pub blocks: Vec<TierBlock>,
    pub(super) roster: Roster,
}

/// A file of a tier, as a block. [`DigestError::of_tier`] explains the errors of its reader.
#[derive(Clone, Debug)]
pub struct TierBlock {
    /// It reads only this block.
    pub reader: BlockReader,
    /// Names it in caches and errors. The store has no such file.
    pub path: Path,
    /// Its size, spans and times.
    pub file: TierFile,
}

impl Header {
    /// The header of a section.
    ///
    /// # Errors
    /// If it is damaged.
    pub fn of(section: &SectionReader) -> Result<Self, DigestError> {
        Self::parse(section.header()).ok_or_else(|| section.damaged("its header of samples is malformed"))
    }
}

impl Tier {
    /// About the memory that opening it takes.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        let files = if self.is_small() { self.bytes() } else { 0 };
        (files + self.roster_bytes() * ROSTER_TIMES) as usize
    }

    const fn roster_bytes(&self) -> u64 {
        self.roster_end.saturating_sub(self.roster_start)
    }

    fn is_small(&self) -> bool {
        self.roster_bytes() + self.bytes() <= WHOLE_BYTES_MAX
    }

    /// Opens it with one request.
    ///
    /// # Errors
    /// If the digest is missing or damaged, or the store fails.
    pub async fn open(&self, section: &SectionReader) -> Result<OpenTier, DigestError> {
        let is_small = self.is_small();
        let all_parts = |file: &TierFile| file.parts(&(0..file.bytes));

        let mut ranges = vec![self.roster()];
        if is_small {
            ranges.extend(self.files.iter().flat_map(all_parts));
        }
        let mut parts = section.parts(&ranges).await?.into_iter();

        let roster = parts.next().unwrap_or_default();
        let roster = vivace_compute::run_over(roster.len(), move || Roster::decode(roster)).await;
        let roster = roster.map_err(|error| section.damaged(error))?;

        let mut blocks = Vec::new();
        for file in &self.files {
            let content = if is_small {
                let of_file: Vec<Bytes> = parts.by_ref().take(all_parts(file).count()).collect();
                EmbeddedFile::InMemory(of_file.concat().into())
            } else {
                EmbeddedFile::Stored(Box::new(section.clone()), *file)
            };
            blocks.push(TierBlock::new(section.block_reader(), section.path(), *file, content));
        }
        Ok(OpenTier { blocks, roster })
    }
}

impl TierBlock {
    pub(super) fn new(reader: &BlockReader, digest: &Path, file: TierFile, content: EmbeddedFile) -> Self {
        let path = digest.clone().join(format!("samples-{}", file.start));
        Self { reader: reader.with_store(Arc::new(content)), path, file }
    }

    /// Whether one of its spans may touch the time.
    #[must_use]
    pub const fn overlaps(&self, time: &TimeRange) -> bool {
        self.file.overlaps(time)
    }
}
