//! Merges hash indexes into one.
//! Guarantee: its memory is a few pages of each input, the locations of one key, and 16 bytes for each page of the
//! result.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use bytes::Bytes;

use super::header::Header;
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
    let mut cursors = Vec::new();
    let mut keys = 0_u64;
    let mut greatest = Location::default();
    for input in inputs {
        let header_bytes = input.section.header().get(header_start..).unwrap_or_default();
        let header = read_header(&input.section, header_bytes)?;

        // Keys that several inputs share count several times. That is good enough to choose a coding.
        keys = keys.saturating_add(header.keys);
        let bound = input.relocation.upper_bound(header.coding());
        greatest.block = greatest.block.max(bound.block);
        greatest.row_group = greatest.row_group.max(bound.row_group);

        cursors.push(Cursor::new(input, &header));
    }

    let mut output = PageWriter::new(Coding::new(keys, greatest));
    while cursors.iter().any(Cursor::has_pages) {
        for cursor in &mut cursors {
            cursor.refill().await?;
        }

        // The state moves to a compute thread and back.
        let merge_fetched_pages = move || merge(&mut cursors, &mut output).map(|()| (cursors, output));
        (cursors, output) = vivace_compute::run(merge_fetched_pages).await?;

        output.append_full_pages(writer);
        writer.flush().await?;
    }
    Ok(output.finish(writer))
}

impl Relocation {
    /// No entry of an input with this coding gets a greater block or row group.
    fn upper_bound(&self, coding: Coding) -> Location {
        match self {
            Self::Blocks(positions) => Location {
                block: positions.end.saturating_sub(1),
                row_group: (1 << coding.row_group_bits) - 1,
            },
            Self::RowGroups(numbers) => {
                Location { block: 0, row_group: numbers.values().copied().max().unwrap_or(0) }
            }
        }
    }
}

/// Writes entries until all are written, or an input has to read more pages.
fn merge(cursors: &mut [Cursor], output: &mut PageWriter) -> Result<(), DigestError> {
    let mut ready = Vec::new();
    loop {
        let slowest = slowest_cursor(cursors);

        // No input can still bring a key below the last one of the slowest. That key may continue in its next page.
        let key_limit = slowest.map(|index| cursors[index].last_key);
        let is_ready = |entry: &Entry| key_limit.is_none_or(|limit| entry.key < limit);
        for cursor in &mut *cursors {
            let ready_count = cursor.entries.partition_point(is_ready);
            ready.extend(cursor.entries.drain(..ready_count));
        }

        ready.sort();
        for entry in ready.drain(..) {
            output.push(entry);
        }

        let Some(index) = slowest else { return Ok(()) };
        let Some(page) = cursors[index].fetched_pages.pop_front() else { return Ok(()) };
        cursors[index].decode(&page)?;
    }
}

/// The index of the cursor with the smallest last key, among those that have more pages.
fn slowest_cursor(cursors: &[Cursor]) -> Option<usize> {
    let unfinished = (0..cursors.len()).filter(|index| cursors[*index].has_pages());
    unfinished.min_by_key(|index| cursors[*index].last_key)
}

/// The progress in one input: pages are fetched, then decoded, then written.
struct Cursor {
    section: SectionReader,
    relocation: Relocation,
    coding: Coding,
    /// The numbers of the pages that are not yet fetched.
    unread_pages: Range<u32>,
    /// The pages that are not yet decoded.
    fetched_pages: VecDeque<Bytes>,
    /// The entries that are not yet written, with their new locations.
    entries: VecDeque<Entry>,
    /// The last key that was decoded.
    last_key: u64,
}

impl Cursor {
    fn new(input: &JoinInput, header: &Header) -> Self {
        Self {
            section: input.section.clone(),
            relocation: input.relocation.clone(),
            coding: header.coding(),
            unread_pages: 0..header.pages,
            fetched_pages: VecDeque::new(),
            entries: VecDeque::new(),
            last_key: 0,
        }
    }

    fn has_pages(&self) -> bool {
        !self.fetched_pages.is_empty() || !self.unread_pages.is_empty()
    }

    /// Fetches the next pages if all others are decoded.
    async fn refill(&mut self) -> Result<(), DigestError> {
        if self.fetched_pages.is_empty() && !self.unread_pages.is_empty() {
            let numbers: Vec<u32> = self.unread_pages.by_ref().take(PAGES_AT_ONCE).collect();
            self.fetched_pages = read_pages(&self.section, &numbers).await?.into();
        }
        Ok(())
    }

    /// Relocates the entries of a page, and queues them. It fails if keys descend, or if an entry names a block that
    /// the input does not have.
    fn decode(&mut self, page: &[u8]) -> Result<(), DigestError> {
        let mut is_valid = true;
        let decoded = self.coding.decode(page, |Entry { key, location }| {
            is_valid &= self.last_key <= key;
            self.last_key = key;

            let new_location = match &self.relocation {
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
            self.entries.push_back(Entry { key, location: new_location });
        });

        if decoded.is_none() || !is_valid {
            return Err(self.section.damaged(MALFORMED));
        }
        Ok(())
    }
}
