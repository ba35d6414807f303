//! Collects and sorts the entries of a hash index, and divides them into pages.

use std::collections::BTreeMap;

use prost::Message;

use super::header::Header;
use super::page::{Coding, Entry, KEY_BITS, Location, OpenPage, PAGE_BYTES, key_of};
use crate::DigestWriter;

const SLOT_BITS: u32 = u64::BITS - KEY_BITS;
const SLOT_MASK: u64 = (1 << SLOT_BITS) - 1;

/// Builds an index in memory, with 8 bytes for each entry.
#[derive(Debug, Default)]
pub struct IndexBuilder {
    /// A key, followed by the slot of its location.
    entries: Vec<u64>,
    /// Numbers the locations in the order of their first use.
    slots: BTreeMap<Location, u64>,
}

impl IndexBuilder {
    /// Notes that a row group has these hashes. Locations and hashes may come in any order, and repeatedly.
    pub fn add(&mut self, location: Location, hashes: impl IntoIterator<Item = u64>) {
        let next = self.slots.len() as u64;
        assert!(next <= SLOT_MASK, "a digest has fewer than 16 million row groups");
        let slot = *self.slots.entry(location).or_insert(next);
        self.entries.extend(hashes.into_iter().map(|hash| hash & !SLOT_MASK | slot));
    }

    /// Appends the pages as the only parts of the current section, and returns the header. CPU-bound.
    #[must_use]
    pub fn finish(self, writer: &mut DigestWriter) -> Vec<u8> {
        let Self { mut entries, slots } = self;
        let mut ranks = vec![0; slots.len()];
        slots.values().zip(0..).for_each(|(slot, rank)| ranks[*slot as usize] = rank);
        entries.iter_mut().for_each(|it| *it = *it & !SLOT_MASK | ranks[(*it & SLOT_MASK) as usize]);
        entries.sort_unstable();
        let locations: Vec<Location> = slots.into_keys().collect();
        let greatest = Location {
            block: locations.last().map_or(0, |last| last.block),
            row_group: locations.iter().map(|location| location.row_group).max().unwrap_or(0),
        };
        let keys = entries.chunk_by(|a, b| key_of(*a) == key_of(*b)).count();
        let mut pages = PageWriter::new(Coding::new(keys as u64, greatest));
        for entry in entries {
            pages.push(Entry { key: key_of(entry), location: locations[(entry & SLOT_MASK) as usize] });
        }
        pages.finish(writer)
    }
}

/// Turns ascending entries into pages.
#[derive(Debug)]
pub(super) struct PageWriter {
    coding: Coding,
    open: OpenPage,
    /// Pages that are not yet appended to the digest.
    full: Vec<Vec<u8>>,
    /// The first and the last key of each page, including the open one.
    bounds: Vec<(u64, u64)>,
    last: Option<Entry>,
    keys: u64,
}

impl PageWriter {
    pub(super) fn new(coding: Coding) -> Self {
        Self { coding, open: OpenPage::default(), full: Vec::new(), bounds: Vec::new(), last: None, keys: 0 }
    }

    /// Adds an entry, unless it equals the last one.
    pub(super) fn push(&mut self, entry: Entry) {
        let last = self.last.replace(entry);
        if last == Some(entry) {
            return;
        }
        assert!(last < Some(entry), "the entries of an index ascend");
        self.keys += u64::from(last.is_none_or(|last| last.key != entry.key));
        match self.bounds.last_mut() {
            Some(bounds) if !self.open.is_full() => bounds.1 = entry.key,
            _ => self.bounds.push((entry.key, entry.key)),
        }
        if self.open.is_full() {
            let mut page = std::mem::take(&mut self.open).finish();
            page.resize(PAGE_BYTES, 0);
            page.shrink_to_fit();
            self.full.push(page);
        }
        self.open.push(self.coding, entry);
    }

    /// Appends the pages that are full.
    pub(super) fn drain(&mut self, writer: &mut DigestWriter) {
        for page in self.full.drain(..) {
            writer.append(&page);
        }
    }

    /// Appends the remaining pages, and returns the header.
    pub(super) fn finish(mut self, writer: &mut DigestWriter) -> Vec<u8> {
        self.drain(writer);
        if self.last.is_some() {
            writer.append(&self.open.finish());
        }
        Header::new(self.coding, self.keys, &self.bounds).encode_to_vec()
    }
}
