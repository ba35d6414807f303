//! The entries of a hash index, and their bits in a page.
//! Guarantee: a page can be decoded without any other.

use super::bits::{BitReader, BitWriter};

/// The leading bits of a hash that are stored. Among 100 million, one absent hash in 11,000 is found by mistake.
pub(super) const KEY_BITS: u32 = 40;
/// The size of all pages but the last, without the checksum.
pub(super) const PAGE_BYTES: usize = 1024;
/// The greatest width of a block's position, and of a row group's number.
pub(super) const NUMBER_BITS_MAX: u32 = 24;
/// A flag, the longest code of a key, and the widest location.
const ENTRY_BYTES_MAX: usize = (2 + 2 * KEY_BITS + 2 * NUMBER_BITS_MAX).div_ceil(8) as usize;

/// The first bit of an entry with a new key. The distance from the previous key and the location follow.
const NEW_KEY: u64 = 0;
/// The first bit of an entry that has the key of the one before. The distance between their locations follows.
const SAME_KEY: u64 = 1;
/// The order of the Golomb code for the distance between two locations of a key.
const LOCATION_GAP_ORDER: u32 = 0;

/// A row group of one of a digest's blocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Location {
    /// The position of the block among those of the digest.
    pub block: u32,
    /// The number of the row group in the block.
    pub row_group: u32,
}

/// Says that a row group has a hash with this key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Entry {
    pub(super) key: u64,
    pub(super) location: Location,
}

/// The part of a hash that is stored.
pub(super) const fn key_of(hash: u64) -> u64 {
    hash >> (u64::BITS - KEY_BITS)
}

/// The widths of the numbers in the pages of one index.
#[derive(Clone, Copy, Debug)]
pub(super) struct Coding {
    /// The order of the Golomb code for the distance between keys.
    pub(super) gap_bits: u32,
    pub(super) block_bits: u32,
    pub(super) row_group_bits: u32,
}

impl Coding {
    /// For about this many distinct keys, and numbers up to those of `greatest`.
    pub(super) fn new(keys: u64, greatest: Location) -> Self {
        let width = |number: u32| u32::BITS - number.leading_zeros();
        let average_gap: u64 = (1 << KEY_BITS) / keys.max(1);

        let coding = Self {
            gap_bits: average_gap.max(1).ilog2(),
            block_bits: width(greatest.block),
            row_group_bits: width(greatest.row_group),
        };
        assert!(coding.is_valid(), "a digest has fewer than 16 million blocks and row groups");
        coding
    }

    pub(super) fn is_valid(self) -> bool {
        self.gap_bits <= KEY_BITS && self.block_bits.max(self.row_group_bits) <= NUMBER_BITS_MAX
    }

    /// Passes the entries of a page to `each`, ascending. None if the page is malformed.
    pub(super) fn decode(self, page: &[u8], mut each: impl FnMut(Entry)) -> Option<()> {
        let (entry_count, encoded_entries) = page.split_first_chunk()?;
        let mut bits = BitReader::new(encoded_entries);

        let mut key = 0;
        let mut packed_location = 0;
        for _ in 0..u16::from_le_bytes(*entry_count) {
            if bits.read_fixed(1)? == SAME_KEY {
                packed_location += bits.read_golomb(LOCATION_GAP_ORDER)? + 1;
            } else {
                key += bits.read_golomb(self.gap_bits)?;
                packed_location = bits.read_fixed(self.location_bits())?;
            }

            let is_too_wide = key >> KEY_BITS != 0 || packed_location >> self.location_bits() != 0;
            if is_too_wide {
                return None;
            }
            each(Entry { key, location: self.unpack(packed_location) });
        }
        Some(())
    }

    const fn location_bits(self) -> u32 {
        self.block_bits + self.row_group_bits
    }

    /// A location as one number, in the same order.
    const fn pack(self, location: Location) -> u64 {
        ((location.block as u64) << self.row_group_bits) | location.row_group as u64
    }

    const fn unpack(self, packed: u64) -> Location {
        let block = (packed >> self.row_group_bits) as u32;
        let row_group = packed as u32 & ((1 << self.row_group_bits) - 1);
        Location { block, row_group }
    }
}

/// A page that is being filled.
#[derive(Debug, Default)]
pub(super) struct OpenPage {
    bits: BitWriter,
    entry_count: u16,
    last: Option<Entry>,
}

impl OpenPage {
    /// Appends an entry that is greater than the last one.
    pub(super) fn push(&mut self, coding: Coding, entry: Entry) {
        let packed_location = coding.pack(entry.location);
        let previous = self.last.replace(entry);

        if let Some(previous) = previous
            && previous.key == entry.key
        {
            // The locations of a key differ, so their distance is at least 1.
            let gap = packed_location - coding.pack(previous.location) - 1;
            self.bits.write_fixed(SAME_KEY, 1);
            self.bits.write_golomb(gap, LOCATION_GAP_ORDER);
        } else {
            let gap = entry.key - previous.map_or(0, |previous| previous.key);
            self.bits.write_fixed(NEW_KEY, 1);
            self.bits.write_golomb(gap, coding.gap_bits);
            self.bits.write_fixed(packed_location, coding.location_bits());
        }
        self.entry_count += 1;
    }

    /// Whether another entry might not fit.
    pub(super) const fn is_full(&self) -> bool {
        let used_bytes = size_of_val(&self.entry_count) + self.bits.len();
        used_bytes + ENTRY_BYTES_MAX > PAGE_BYTES
    }

    /// The bytes of the page, without padding.
    pub(super) fn finish(self) -> Vec<u8> {
        let entry_count = self.entry_count.to_le_bytes();
        let entries = self.bits.finish();
        [entry_count.as_slice(), entries.as_slice()].concat()
    }
}
