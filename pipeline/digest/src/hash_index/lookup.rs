//! Reads the pages of a hash index, and finds hashes in them.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::header::Header;
use super::page::{Coding, Location, PAGE_BYTES, key_of};
use crate::{CHECKSUM_BYTES, DigestError, SectionReader};

/// Pages of one index that are in memory at once.
pub(super) const PAGES_AT_ONCE: usize = 512;
pub(super) const MALFORMED: &str = "its hash index is malformed";
const STORED_PAGE_BYTES: u64 = (PAGE_BYTES + CHECKSUM_BYTES) as u64;

/// About the memory that [`find`] takes for this many hashes.
#[must_use]
pub fn find_bytes(section: &SectionReader, hashes: usize) -> usize {
    /// The pages that may have a hash, in the largest index.
    const WINDOW_BYTES: u64 = 24 * STORED_PAGE_BYTES;
    /// A response also has the bytes between pages that are this near.
    const GAP_BYTES: u64 = 128 << 10;
    let hashes = hashes.min(PAGES_AT_ONCE) as u64;
    let pages = (hashes * WINDOW_BYTES).min(PAGES_AT_ONCE as u64 * STORED_PAGE_BYTES).min(section.bytes());
    (pages + section.bytes().min(pages + hashes.saturating_sub(1) * GAP_BYTES)) as usize
}

/// The locations of each hash, ascending.
///
/// # Errors
/// If the digest is missing or damaged, or the store fails.
pub async fn find(
    section: &SectionReader,
    header: &[u8],
    hashes: &[u64],
) -> Result<Vec<Vec<Location>>, DigestError> {
    let header = read_header(section, header)?;
    let keys: BTreeSet<u64> = hashes.iter().copied().map(key_of).collect();
    let numbers: BTreeSet<u32> = keys.iter().flat_map(|key| header.window(*key)).collect();
    let mut found: Vec<(u64, Vec<Location>)> = keys.into_iter().map(|key| (key, Vec::new())).collect();
    for numbers in Vec::from_iter(numbers).chunks(PAGES_AT_ONCE) {
        let (pages, coding) = (read_pages(section, numbers).await?, header.coding());
        let work = move || collect(coding, &pages, &mut found).map(|()| found);
        let collected = vivace_compute::run_over(numbers.len() * PAGE_BYTES, work).await;
        found = collected.ok_or_else(|| section.damaged(MALFORMED))?;
    }
    let locations = |hash: &u64| found[found.partition_point(|(key, _)| *key < key_of(*hash))].1.clone();
    Ok(hashes.iter().map(locations).collect())
}

/// Adds the locations in these pages to their keys. Pages and keys ascend.
fn collect(coding: Coding, pages: &[Bytes], found: &mut [(u64, Vec<Location>)]) -> Option<()> {
    let mut keys = found.iter_mut().peekable();
    pages.iter().try_for_each(|page| {
        coding.decode(page, |entry| {
            while keys.next_if(|(key, _)| *key < entry.key).is_some() {}
            if let Some((_, locations)) = keys.peek_mut().filter(|(key, _)| *key == entry.key) {
                locations.push(entry.location);
            }
        })
    })
}

pub(super) fn read_header(section: &SectionReader, bytes: &[u8]) -> Result<Header, DigestError> {
    let fits = |header: &Header| u64::from(header.pages) == section.bytes().div_ceil(STORED_PAGE_BYTES);
    Header::parse(bytes).filter(fits).ok_or_else(|| section.damaged(MALFORMED))
}

pub(super) async fn read_pages(section: &SectionReader, numbers: &[u32]) -> Result<Vec<Bytes>, DigestError> {
    let start = |number: u32| section.bytes().min(u64::from(number) * STORED_PAGE_BYTES);
    let ranges: Vec<_> = numbers.iter().map(|number| start(*number)..start(number + 1)).collect();
    section.parts(&ranges).await
}
