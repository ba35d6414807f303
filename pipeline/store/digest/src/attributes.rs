//! The two sections about attributes: the index of values, and the names. One pass over the rows builds both.
//! Owns: building, joining and reading them. Does not own: which digests a query may use.
//!
//! ```text
//! row group ─► distinct ─┬─► entries ─► hash index ─► lookup: the row groups of a condition
//!                        └─► names ───► pages ──────► tags: names and values
//! ```

mod distinct;
mod entries;
mod keys;
mod lookup;
mod names;
mod pages;
mod tags;
mod time_bounds;

use std::collections::{BTreeMap, BTreeSet};

use vivace_model::scan::{Projection, TimeRange};
use vivace_model::schema::{AttributeScope, DURATION_NANOS, EVENTS, LINKS, START_TIME};
use vivace_proto::internal::FoundTags;

use self::keys::{INTRINSICS, OMISSIONS_BYTES, Omissions};
pub use self::lookup::ValueLookup;
use self::names::{Names, Page};
pub(crate) use self::pages::join_names;
pub use self::tags::TagLookup;
use crate::hash_index::{self, IndexBuilder, Location};
use crate::{DigestError, DigestWriter, JoinInput, RowGroup, SectionBuilder, SectionKind, SectionReader};

/// Searching this many row groups costs about as much as another round trip to the index.
const FEW_ROW_GROUPS: usize = 2;

/// Builds the index, and the names if asked.
#[derive(Default)]
pub(crate) struct AttributesBuilder {
    index: IndexBuilder,
    omissions: Omissions,
    /// None if the digest gets no section of names.
    names: Option<Names>,
}

impl AttributesBuilder {
    pub(crate) fn new(with_names: bool) -> Self {
        Self { names: with_names.then(Names::default), ..Self::default() }
    }
}

impl SectionBuilder for AttributesBuilder {
    fn projection(&self) -> Projection {
        let mut fixed = BTreeSet::from([START_TIME, DURATION_NANOS, EVENTS, LINKS]);
        fixed.extend(INTRINSICS.map(|(_, column)| column));
        Projection { fixed, scopes: AttributeScope::ALL.into(), ..Projection::default() }
    }

    fn add(&mut self, group: &RowGroup) -> Result<(), DigestError> {
        let attributes = distinct::attributes(group).map_err(DigestError::build)?;

        let hashes = entries::hashes(attributes.as_ref(), group.batch.num_rows(), &mut self.omissions);
        self.index.add(Location { block: group.block, row_group: group.number }, hashes);

        if let Some(names) = &mut self.names {
            match &attributes {
                Some(attributes) => names.add_row_group(attributes),
                None => names.set_incomplete(),
            }
        }
        Ok(())
    }

    fn finish(self: Box<Self>, writer: &mut DigestWriter) -> Result<(), DigestError> {
        let index_header = self.index.finish(writer);
        writer.end_section(SectionKind::Values, values_header(self.omissions, &index_header));

        if let Some(names) = self.names {
            let pages = pages::encode(names)?;
            pages::write(&pages, writer);
        }
        Ok(())
    }
}

/// Writes and ends the index of values, from those of other digests.
pub(crate) async fn join_values(inputs: &[JoinInput], writer: &mut DigestWriter) -> Result<(), DigestError> {
    let mut omissions = Omissions::default();
    for input in inputs {
        let (omissions_of_input, _) = split_values_header(&input.section)?;
        omissions.merge(omissions_of_input);
    }

    let index_header = hash_index::join(inputs, OMISSIONS_BYTES, writer).await?;
    writer.end_section(SectionKind::Values, values_header(omissions, &index_header));
    Ok(())
}

/// The header of the section of values: the omissions, followed by the header of the hash index.
fn values_header(omissions: Omissions, index_header: &[u8]) -> Vec<u8> {
    [omissions.0.as_slice(), index_header].concat()
}

/// The inverse of [`values_header`].
fn split_values_header(values: &SectionReader) -> Result<(Omissions, &[u8]), DigestError> {
    let Some((omissions, index_header)) = values.header().split_first_chunk() else {
        return Err(values.damaged("its header is cut off"));
    };
    Ok((Omissions(*omissions), index_header))
}

/// The row groups in which a row may meet the condition. Patterns and ranges are tested on the `names` of the same
/// digest, which may have those of blocks that are gone.
///
/// # Errors
/// If a section cannot be read.
pub async fn row_groups(
    lookup: &ValueLookup,
    values: &SectionReader,
    names: Option<&SectionReader>,
) -> Result<BTreeSet<Location>, DigestError> {
    let (rarest, others) = lookup.split_by_rarity();
    let found = look_up(rarest, values, names).await?;

    let Some(others) = others else { return Ok(found) };
    if found.len() <= FEW_ROW_GROUPS {
        return Ok(found);
    }

    let found_by_others = look_up(others, values, names).await?;
    Ok(found.intersection(&found_by_others).copied().collect())
}

/// Looks up all leaves of a lookup together, and combines their row groups.
async fn look_up(
    lookup: ValueLookup,
    values: &SectionReader,
    names: Option<&SectionReader>,
) -> Result<BTreeSet<Location>, DigestError> {
    let (omissions, index_header) = split_values_header(values)?;
    let pages = read_pages_for(&lookup, names).await?;
    let (hashes_by_leaf, lookup) =
        vivace_compute::run(move || (lookup.hashes(&pages, &omissions), lookup)).await;

    let mut hashes = hashes_by_leaf.concat();
    hashes.sort_unstable();
    hashes.dedup();
    let locations = hash_index::find(values, index_header, &hashes).await?;

    let combine = move || {
        let by_hash: BTreeMap<u64, Vec<Location>> = hashes.into_iter().zip(locations).collect();
        let row_groups_of_leaf = |hashes: &Vec<u64>| -> BTreeSet<Location> {
            hashes.iter().flat_map(|hash| &by_hash[hash]).copied().collect()
        };
        lookup.combine(hashes_by_leaf.iter().map(row_groups_of_leaf))
    };
    Ok(vivace_compute::run(combine).await)
}

/// The pages of names that the patterns and ranges of a lookup need, by their numbers. There are none if the names are
/// unknown.
async fn read_pages_for(
    lookup: &ValueLookup,
    names: Option<&SectionReader>,
) -> Result<BTreeMap<usize, Page>, DigestError> {
    let Some(names) = names else { return Ok(BTreeMap::new()) };
    let numbers = Vec::from_iter(lookup.pages());
    if numbers.is_empty() {
        return Ok(BTreeMap::new());
    }

    let pages = pages::read(names, &numbers).await?.unwrap_or_default();
    Ok(numbers.into_iter().zip(pages).collect())
}

/// The tags of the digest's spans that ran during the range, unsorted. None if the blocks have to be read.
///
/// # Errors
/// If the section cannot be read.
pub async fn tags(
    lookup: &TagLookup,
    names: &SectionReader,
    range: &TimeRange,
) -> Result<Option<FoundTags>, DigestError> {
    let pages = pages::read(names, &[lookup.page()]).await?;
    let Some(page) = pages.and_then(|mut pages| pages.pop()) else { return Ok(None) };

    let lookup = lookup.clone();
    let range = range.clone();
    let answer = vivace_compute::run(move || lookup.answer(page, &range)).await;
    answer.map_err(|error| names.damaged(error))
}
