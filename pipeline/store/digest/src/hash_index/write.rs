//! Collects and sorts the entries of a hash index, and divides them into pages.

use std::collections::BTreeMap;

use prost::Message;

use super::header::{Header, KeyBounds};
use super::page::{Coding, Entry, KEY_BITS, Location, OpenPage, PAGE_BYTES, key_of};
use crate::DigestWriter;

/// The bits of a hash that are not part of its key. While an index is built, they hold the id of a location.
const LOCATION_ID_BITS: u32 = u64::BITS - KEY_BITS;
const LOCATION_ID_MASK: u64 = (1 << LOCATION_ID_BITS) - 1;

/// Builds an index in memory, with 8 bytes for each entry.
#[derive(Debug, Default)]
pub struct IndexBuilder {
    /// Each is a key, followed by the id of its location.
    entries: Vec<u64>,
    /// Numbers the locations in the order of their first use.
    location_ids: BTreeMap<Location, u64>,
}

impl IndexBuilder {
    /// Notes that a row group has these hashes. Locations and hashes may come in any order, and repeatedly.
    pub fn add(&mut self, location: Location, hashes: impl IntoIterator<Item = u64>) {
        let next_id = self.location_ids.len() as u64;
        assert!(next_id <= LOCATION_ID_MASK, "a digest has fewer than 16 million row groups");

        let id = *self.location_ids.entry(location).or_insert(next_id);
        self.entries.extend(hashes.into_iter().map(|hash| with_location_id(hash, id)));
    }

    /// Appends the pages as the only parts of the current section, and returns the header. CPU-bound.
    #[must_use]
    pub fn finish(self, writer: &mut DigestWriter) -> Vec<u8> {
        let Self { mut entries, location_ids } = self;

        // Once the ids are in the order of their locations, sorting the numbers sorts by key and then by location.
        let mut new_ids = vec![0; location_ids.len()];
        for (new_id, old_id) in (0..).zip(location_ids.values()) {
            new_ids[*old_id as usize] = new_id;
        }
        for entry in &mut entries {
            *entry = with_location_id(*entry, new_ids[location_id_of(*entry)]);
        }
        entries.sort_unstable();

        let locations: Vec<Location> = location_ids.into_keys().collect();
        let greatest = Location {
            block: locations.last().map_or(0, |last| last.block),
            row_group: locations.iter().map(|location| location.row_group).max().unwrap_or(0),
        };
        let distinct_keys = entries.chunk_by(|left, right| key_of(*left) == key_of(*right)).count();

        let mut pages = PageWriter::new(Coding::new(distinct_keys as u64, greatest));
        for entry in entries {
            pages.push(Entry { key: key_of(entry), location: locations[location_id_of(entry)] });
        }
        pages.finish(writer)
    }
}

/// Keeps the key of a hash or an entry, and replaces its other bits.
const fn with_location_id(hash: u64, id: u64) -> u64 {
    (hash & !LOCATION_ID_MASK) | id
}

const fn location_id_of(entry: u64) -> usize {
    (entry & LOCATION_ID_MASK) as usize
}

/// Turns ascending entries into pages.
#[derive(Debug)]
pub(super) struct PageWriter {
    coding: Coding,
    open_page: OpenPage,
    /// Pages that are not yet appended to the digest.
    full_pages: Vec<Vec<u8>>,
    /// The bounds of each page, including the open one.
    page_bounds: Vec<KeyBounds>,
    last: Option<Entry>,
    distinct_keys: u64,
}

impl PageWriter {
    pub(super) fn new(coding: Coding) -> Self {
        Self {
            coding,
            open_page: OpenPage::default(),
            full_pages: Vec::new(),
            page_bounds: Vec::new(),
            last: None,
            distinct_keys: 0,
        }
    }

    /// Adds an entry, unless it equals the last one.
    pub(super) fn push(&mut self, entry: Entry) {
        let previous = self.last.replace(entry);
        if previous == Some(entry) {
            return;
        }
        assert!(previous < Some(entry), "the entries of an index ascend");
        if previous.is_none_or(|previous| previous.key != entry.key) {
            self.distinct_keys += 1;
        }

        let needs_new_page = self.open_page.is_full();
        if needs_new_page {
            self.close_page();
        }
        match self.page_bounds.last_mut() {
            Some(bounds) if !needs_new_page => bounds.last = entry.key,
            _ => self.page_bounds.push(KeyBounds { first: entry.key, last: entry.key }),
        }
        self.open_page.push(self.coding, entry);
    }

    /// Pads the open page, so that a reader can compute the offset of a page from its number.
    fn close_page(&mut self) {
        let mut page = std::mem::take(&mut self.open_page).finish();
        page.resize(PAGE_BYTES, 0);
        page.shrink_to_fit();
        self.full_pages.push(page);
    }

    pub(super) fn append_full_pages(&mut self, writer: &mut DigestWriter) {
        for page in self.full_pages.drain(..) {
            writer.append(&page);
        }
    }

    /// Appends the remaining pages, and returns the header.
    pub(super) fn finish(mut self, writer: &mut DigestWriter) -> Vec<u8> {
        self.append_full_pages(writer);
        if self.last.is_some() {
            writer.append(&self.open_page.finish());
        }

        Header::new(self.coding, self.distinct_keys, &self.page_bounds).encode_to_vec()
    }
}
