//! Reads the pages of a hash index, and finds hashes in them.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::header::Header;
use super::page::{Coding, Location, PAGE_BYTES, key_of};
use crate::{CHECKSUM_BYTES, DigestError, SectionReader};

/// Pages of one index that are in memory at once.
pub(super) const PAGES_AT_ONCE: usize = 512;
/// The reason of the error for a header or a page that cannot be decoded.
pub(super) const MALFORMED: &str = "its hash index is malformed";
const STORED_PAGE_BYTES: u64 = (PAGE_BYTES + CHECKSUM_BYTES) as u64;
/// In the largest index, this many pages may have a hash.
const PAGES_PER_HASH_MAX: u64 = 24;
/// A response also has the bytes between pages that are this near.
const GAP_BYTES: u64 = 128 << 10;

/// A key that is looked up, and its locations so far.
struct FoundKey {
    key: u64,
    locations: Vec<Location>,
}

/// About the memory that [`find`] takes for this many hashes.
#[must_use]
pub fn find_bytes(section: &SectionReader, hashes: usize) -> usize {
    let hashes = hashes.min(PAGES_AT_ONCE) as u64;
    let pages = (hashes * PAGES_PER_HASH_MAX).min(PAGES_AT_ONCE as u64);
    let page_bytes = (pages * STORED_PAGE_BYTES).min(section.bytes());

    let gap_bytes = hashes.saturating_sub(1) * GAP_BYTES;
    let response_bytes = (page_bytes + gap_bytes).min(section.bytes());
    (page_bytes + response_bytes) as usize
}

/// The locations of each hash, ascending. `header` is the part of the section's header that belongs to the index.
///
/// # Errors
/// If the digest is missing or damaged, or the store fails.
pub async fn find(
    section: &SectionReader,
    header: &[u8],
    hashes: &[u64],
) -> Result<Vec<Vec<Location>>, DigestError> {
    let header = read_header(section, header)?;
    let coding = header.coding();
    let keys: BTreeSet<u64> = hashes.iter().copied().map(key_of).collect();
    let page_numbers: BTreeSet<u32> = keys.iter().flat_map(|key| header.pages_of(*key)).collect();

    let mut found: Vec<_> = keys.into_iter().map(|key| FoundKey { key, locations: Vec::new() }).collect();
    for numbers in Vec::from_iter(page_numbers).chunks(PAGES_AT_ONCE) {
        let pages = read_pages(section, numbers).await?;
        let search = move || add_locations(coding, &pages, &mut found).map(|()| found);
        let searched = vivace_compute::run_over(numbers.len() * PAGE_BYTES, search).await;
        found = searched.ok_or_else(|| section.damaged(MALFORMED))?;
    }

    let locations_of = |hash: &u64| {
        let index = found.partition_point(|found_key| found_key.key < key_of(*hash));
        found[index].locations.clone()
    };
    Ok(hashes.iter().map(locations_of).collect())
}

/// Adds the locations in these pages to their keys; none if a page is malformed. Pages and keys ascend, so one pass
/// over both is enough.
fn add_locations(coding: Coding, pages: &[Bytes], found: &mut [FoundKey]) -> Option<()> {
    let mut next = 0;
    for page in pages {
        coding.decode(page, |entry| {
            while next < found.len() && found[next].key < entry.key {
                next += 1;
            }
            if let Some(found_key) = found.get_mut(next)
                && found_key.key == entry.key
            {
                found_key.locations.push(entry.location);
            }
        })?;
    }
    Some(())
}

/// Decodes a header, and checks it against the size of its section.
pub(super) fn read_header(section: &SectionReader, bytes: &[u8]) -> Result<Header, DigestError> {
    let stored_pages = section.bytes().div_ceil(STORED_PAGE_BYTES);
    match Header::parse(bytes) {
        Some(header) if u64::from(header.pages) == stored_pages => Ok(header),
        _ => Err(section.damaged(MALFORMED)),
    }
}

pub(super) async fn read_pages(section: &SectionReader, numbers: &[u32]) -> Result<Vec<Bytes>, DigestError> {
    // The last page may be shorter than the others.
    let start_of = |number: u32| section.bytes().min(u64::from(number) * STORED_PAGE_BYTES);
    let ranges: Vec<_> = numbers.iter().map(|&number| start_of(number)..start_of(number + 1)).collect();
    section.parts(&ranges).await
}
