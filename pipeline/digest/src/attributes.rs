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
mod seen;
mod tags;

use std::collections::{BTreeMap, BTreeSet};

use vivace_model::scan::{Projection, TimeRange};
use vivace_model::schema::{AttributeScope, DURATION_NANOS, EVENTS, LINKS, START_TIME};
use vivace_proto::internal::FoundTags;

use self::keys::{INTRINSICS, Omissions};
pub use self::lookup::ValueLookup;
use self::names::Names;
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
    names: Option<Names>,
}

impl AttributesBuilder {
    pub(crate) fn new(with_names: bool) -> Self {
        Self { names: with_names.then(Names::default), ..Self::default() }
    }
}

impl SectionBuilder for AttributesBuilder {
    fn projection(&self) -> Projection {
        let intrinsics = INTRINSICS.into_iter().map(|(_, column)| column);
        let fixed = intrinsics.chain([START_TIME, DURATION_NANOS, EVENTS, LINKS]).collect();
        Projection { fixed, scopes: AttributeScope::ALL.into(), ..Projection::default() }
    }

    fn add(&mut self, group: &RowGroup) -> Result<(), DigestError> {
        let attributes = distinct::attributes(group).map_err(DigestError::build)?;
        let hashes = entries::hashes(attributes.as_ref(), group.batch.num_rows(), &mut self.omissions);
        self.index.add(Location { block: group.block, row_group: group.number }, hashes);
        match (&mut self.names, &attributes) {
            (Some(names), Some(attributes)) => names.add_row_group(attributes),
            (Some(names), None) => names.set_incomplete(),
            (None, _) => {}
        }
        Ok(())
    }

    fn finish(self: Box<Self>, writer: &mut DigestWriter) -> Result<(), DigestError> {
        let header = self.index.finish(writer);
        writer.end_section(SectionKind::Values, [&self.omissions.0, header.as_slice()].concat());
        if let Some(names) = self.names {
            pages::write(&pages::encode(names)?, writer);
        }
        Ok(())
    }
}

/// Joins indexes of values.
pub(crate) async fn join_values(inputs: &[JoinInput], writer: &mut DigestWriter) -> Result<(), DigestError> {
    let mut omissions = Omissions::default();
    for input in inputs {
        omissions.merge(split_header(&input.section)?.0);
    }
    let header = hash_index::join(inputs, omissions.0.len(), writer).await?;
    writer.end_section(SectionKind::Values, [&omissions.0, header.as_slice()].concat());
    Ok(())
}

fn split_header(values: &SectionReader) -> Result<(Omissions, &[u8]), DigestError> {
    let (omissions, index) =
        values.header().split_first_chunk().ok_or_else(|| values.damaged("its header is cut off"))?;
    Ok((Omissions(*omissions), index))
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
    let (first, second) = lookup.rounds();
    let found = one_round(first, values, names).await?;
    match second.filter(|_| found.len() > FEW_ROW_GROUPS) {
        Some(second) => Ok(&found & &one_round(second, values, names).await?),
        None => Ok(found),
    }
}

async fn one_round(
    lookup: ValueLookup,
    values: &SectionReader,
    names: Option<&SectionReader>,
) -> Result<BTreeSet<Location>, DigestError> {
    let (omissions, header) = split_header(values)?;
    let (numbers, mut pages) = (Vec::from_iter(lookup.pages()), BTreeMap::new());
    if let Some(names) = names.filter(|_| !numbers.is_empty()) {
        let read = pages::read(names, &numbers).await?;
        pages.extend(numbers.into_iter().zip(read.unwrap_or_default()));
    }
    let (leaves, lookup) = vivace_compute::run(move || (lookup.hashes(&pages, &omissions), lookup)).await;
    let hashes = Vec::from_iter(BTreeSet::from_iter(leaves.concat()));
    let found = hash_index::find(values, header, &hashes).await?;
    let combine = move || {
        let found: BTreeMap<_, _> = hashes.into_iter().zip(found).collect();
        lookup.combine(leaves.iter().map(|leaf| leaf.iter().flat_map(|hash| &found[hash]).copied().collect()))
    };
    Ok(vivace_compute::run(combine).await)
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
    let Some(page) = pages::read(names, &[lookup.page()]).await?.and_then(|mut pages| pages.pop()) else {
        return Ok(None);
    };
    let (lookup, range) = (lookup.clone(), range.clone());
    vivace_compute::run(move || lookup.answer(page, &range)).await.map_err(|error| names.damaged(error))
}
