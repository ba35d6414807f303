//! The section that says which row groups have a trace: a hash index of trace ids.

use std::collections::BTreeSet;

use vivace_model::scan::Projection;
use xxhash_rust::xxh3::xxh3_64;

use crate::hash_index::{self, IndexBuilder, Location};
use crate::{DigestError, DigestWriter, JoinInput, RowGroup, SectionBuilder, SectionKind, SectionReader};

/// A lookup takes about 200 bytes for each id, so more ids are looked up in chunks.
const IDS_AT_ONCE: usize = 16_384;

/// What an index has of some traces.
#[derive(Debug)]
pub struct Found {
    /// The row groups that may have their spans, ascending.
    pub locations: Vec<Location>,
    /// The traces that are in too many row groups. They add no locations.
    pub left_out: Vec<[u8; 16]>,
}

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
    Ok(find_within(section, ids, usize::MAX).await?.locations)
}

/// As [`find`], but it leaves out the traces that are in more than `row_groups_max` row groups.
///
/// # Errors
/// If the digest is missing or damaged, or the store fails.
pub async fn find_within(
    section: &SectionReader,
    ids: &[[u8; 16]],
    row_groups_max: usize,
) -> Result<Found, DigestError> {
    // In this order, each chunk needs other pages of the index.
    let mut hashed_ids: Vec<_> = ids.iter().map(|id| (hash(id), id)).collect();
    hashed_ids.sort_unstable();

    let mut locations = BTreeSet::new();
    let mut left_out = Vec::new();
    for chunk in hashed_ids.chunks(IDS_AT_ONCE) {
        let hashes: Vec<u64> = chunk.iter().map(|(hash, _)| *hash).collect();
        let locations_by_hash = hash_index::find(section, section.header(), &hashes).await?;

        for ((_, id), of_trace) in chunk.iter().zip(locations_by_hash) {
            if of_trace.len() > row_groups_max {
                left_out.push(**id);
            } else {
                locations.extend(of_trace);
            }
        }
    }
    Ok(Found { locations: Vec::from_iter(locations), left_out })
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
