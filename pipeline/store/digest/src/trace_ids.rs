//! The section that says which row groups have a trace: a hash index of trace ids.

use vivace_model::scan::Projection;
use xxhash_rust::xxh3::xxh3_64;

use crate::hash_index::{self, IndexBuilder, Location};
use crate::{DigestError, DigestWriter, JoinInput, RowGroup, SectionBuilder, SectionKind, SectionReader};

/// The key of a trace in the index. Ids themselves are not spread evenly: many begin with a time or with zeros.
#[must_use]
pub fn hash(id: &[u8; 16]) -> u64 {
    xxh3_64(id)
}

/// The row groups that may have spans of any of the traces, ascending.
///
/// # Errors
/// If the digest is missing or damaged, or the store fails.
pub async fn find(section: &SectionReader, ids: &[[u8; 16]]) -> Result<Vec<Location>, DigestError> {
    let hashes: Vec<u64> = ids.iter().map(hash).collect();
    let locations_by_hash = hash_index::find(section, section.header(), &hashes).await?;

    let mut locations = locations_by_hash.concat();
    locations.sort_unstable();
    locations.dedup();
    Ok(locations)
}

/// Builds the section.
#[derive(Debug, Default)]
pub(crate) struct TraceIdsBuilder {
    index: IndexBuilder,
}

impl SectionBuilder for TraceIdsBuilder {
    fn projection(&self) -> Projection {
        // Every row group comes with its trace ids, so no column is needed.
        Projection::default()
    }

    fn add(&mut self, group: &RowGroup) -> Result<(), DigestError> {
        let location = Location { block: group.block, row_group: group.number };
        self.index.add(location, group.runs.ids().iter().map(hash));
        Ok(())
    }

    fn finish(self: Box<Self>, writer: &mut DigestWriter) -> Result<(), DigestError> {
        let header = self.index.finish(writer);
        writer.end_section(SectionKind::TraceIds, header);
        Ok(())
    }
}

/// Writes and ends the section, from those of other digests.
pub(crate) async fn join(inputs: &[JoinInput], writer: &mut DigestWriter) -> Result<(), DigestError> {
    let header = hash_index::join(inputs, 0, writer).await?;
    writer.end_section(SectionKind::TraceIds, header);
    Ok(())
}
