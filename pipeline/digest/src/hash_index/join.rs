//! Merges hash indexes into one.
//! Guarantee: it holds a few pages of each input, the locations of one key, and 16 bytes for each page of the result.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use bytes::Bytes;

use super::lookup::{MALFORMED, PAGES_AT_ONCE, read_header, read_pages};
use super::page::{Coding, Entry, Location};
use super::write::PageWriter;
use crate::{DigestError, DigestWriter, SectionReader};

/// A section that is joined with others.
#[derive(Debug)]
pub(crate) struct JoinInput {
    pub(crate) section: SectionReader,
    pub(crate) relocation: Relocation,
}

/// Where the row groups of an input are in the joined digest.
#[derive(Clone, Debug)]
pub(crate) enum Relocation {
    /// Its blocks get these positions.
    Blocks(Range<u32>),
    /// These row groups get new numbers in the only block. The others are left out.
    RowGroups(BTreeMap<Location, u32>),
}

/// Appends the joined index's pages as the only parts of the current section, and returns its header. In the header
/// of each input's section, that of its index begins at `header_start`.
///
/// # Errors
/// If an input is missing or damaged, or the store fails.
pub(crate) async fn join(
    inputs: &[JoinInput],
    header_start: usize,
    writer: &mut DigestWriter,
) -> Result<Vec<u8>, DigestError> {
    let (mut cursors, mut keys, mut greatest) = (Vec::new(), 0_u64, Location::default());
    for JoinInput { section, relocation } in inputs {
        let header = read_header(section, section.header().get(header_start..).unwrap_or_default())?;
        keys = keys.saturating_add(header.keys);
        match relocation {
            Relocation::Blocks(positions) => {
                greatest.block = greatest.block.max(positions.end.saturating_sub(1));
                greatest.row_group |= (1 << header.coding().row_group_bits) - 1;
            }
            Relocation::RowGroups(numbers) => greatest.row_group |= numbers.values().max().unwrap_or(&0),
        }
        cursors.push(Cursor {
            section: section.clone(),
            relocation: relocation.clone(),
            coding: header.coding(),
            unread: 0..header.pages,
            pages: VecDeque::new(),
            entries: VecDeque::new(),
            last_key: 0,
        });
    }
    let mut pages = PageWriter::new(Coding::new(keys, greatest));
    while cursors.iter().any(Cursor::has_pages) {
        for cursor in &mut cursors {
            cursor.refill().await?;
        }
        let work = move || merge(&mut cursors, &mut pages).map(|()| (cursors, pages));
        (cursors, pages) = vivace_compute::run(work).await?;
        pages.drain(writer);
        writer.flush().await?;
    }
    Ok(pages.finish(writer))
}

/// Writes entries until all are written, or an input has to read more pages.
fn merge(cursors: &mut [Cursor], pages: &mut PageWriter) -> Result<(), DigestError> {
    let mut ready = Vec::new();
    loop {
        let unfinished = cursors.iter().enumerate().filter(|(_, cursor)| cursor.has_pages());
        let slowest = unfinished.map(|(number, cursor)| (cursor.last_key, number)).min();
        // The last key of a page may go on in the next page.
        let is_ready = |entry: &Entry| slowest.is_none_or(|(key, _)| entry.key < key);
        for Cursor { entries, .. } in &mut *cursors {
            ready.extend(entries.drain(..entries.partition_point(is_ready)));
        }
        ready.sort();
        ready.drain(..).for_each(|entry| pages.push(entry));
        let Some((_, number)) = slowest else { return Ok(()) };
        let Some(page) = cursors[number].pages.pop_front() else { return Ok(()) };
        cursors[number].decode(&page)?;
    }
}

/// The progress in one input: pages are read, then decoded, then written.
struct Cursor {
    section: SectionReader,
    relocation: Relocation,
    coding: Coding,
    unread: Range<u32>,
    pages: VecDeque<Bytes>,
    /// With their new locations.
    entries: VecDeque<Entry>,
    /// The last key that was decoded.
    last_key: u64,
}

impl Cursor {
    fn has_pages(&self) -> bool {
        !self.pages.is_empty() || !self.unread.is_empty()
    }

    async fn refill(&mut self) -> Result<(), DigestError> {
        if self.pages.is_empty() && !self.unread.is_empty() {
            let numbers: Vec<u32> = self.unread.by_ref().take(PAGES_AT_ONCE).collect();
            self.pages = read_pages(&self.section, &numbers).await?.into();
        }
        Ok(())
    }

    fn decode(&mut self, page: &[u8]) -> Result<(), DigestError> {
        let mut is_valid = true;
        let decoded = self.coding.decode(page, |Entry { key, location }| {
            is_valid &= self.last_key <= key;
            self.last_key = key;
            let location = match &self.relocation {
                Relocation::Blocks(positions) => {
                    let block = positions.start + location.block;
                    is_valid &= block < positions.end;
                    Location { block, ..location }
                }
                Relocation::RowGroups(numbers) => {
                    let Some(&row_group) = numbers.get(&location) else { return };
                    Location { block: 0, row_group }
                }
            };
            self.entries.push_back(Entry { key, location });
        });
        decoded.filter(|()| is_valid).ok_or_else(|| self.section.damaged(MALFORMED))
    }
}
