//! The header of a hash index: it says which pages may have a key.
//!
//! Hashes are spread evenly, so the page of a key is near `key * pages / 2^40`. For each of a few equal segments of the
//! keys, the header has the least and the greatest error of that estimate. Uneven keys only widen their segments.

use std::ops::Range;

use prost::Message;

use super::page::{Coding, KEY_BITS};

/// Headers are in every catalog and job, so they stay small. A segment takes two bytes.
const SEGMENTS_MAX: usize = 64;
const SEGMENT_PAGES_MIN: usize = 256;

/// The header as it is stored.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Header {
    #[prost(uint32, tag = "1")]
    pub(super) pages: u32,
    /// Distinct keys.
    #[prost(uint64, tag = "2")]
    pub(super) keys: u64,
    /// This field and the next two are the [`Coding`] of the pages.
    #[prost(uint32, tag = "3")]
    gap_bits: u32,
    #[prost(uint32, tag = "4")]
    block_bits: u32,
    #[prost(uint32, tag = "5")]
    row_group_bits: u32,
    /// For each segment: the start and the end of the pages to read, relative to the estimate.
    #[prost(sint64, repeated, tag = "6")]
    errors: Vec<i64>,
}

/// The first and the last key of a page.
#[derive(Clone, Copy, Debug)]
pub(super) struct KeyBounds {
    pub(super) first: u64,
    pub(super) last: u64,
}

impl Header {
    /// The header of an index with this many distinct keys, whose pages have these bounds.
    pub(super) fn new(coding: Coding, keys: u64, page_bounds: &[KeyBounds]) -> Self {
        let Coding { gap_bits, block_bits, row_group_bits } = coding;
        let pages = u32::try_from(page_bounds.len()).expect("an index is smaller than 4 TiB");

        let mut errors = Vec::new();
        for segment_errors in errors_by_segment(page_bounds) {
            // A segment without keys has no pages to read.
            let Range { start, end } = segment_errors.unwrap_or(0..0);
            errors.extend([start, end]);
        }
        Self { pages, keys, gap_bits, block_bits, row_group_bits, errors }
    }

    /// None if the bytes are malformed.
    pub(super) fn parse(bytes: &[u8]) -> Option<Self> {
        let header = Self::decode(bytes).ok()?;
        let has_segment = header.errors.len() >= 2;
        (header.coding().is_valid() && has_segment).then_some(header)
    }

    pub(super) const fn coding(&self) -> Coding {
        Coding { gap_bits: self.gap_bits, block_bits: self.block_bits, row_group_bits: self.row_group_bits }
    }

    /// Pages that include all entries of the key.
    pub(super) fn pages_of(&self, key: u64) -> Range<u32> {
        let (segments, _) = self.errors.as_chunks::<2>();
        let [start_error, end_error] = segments[interpolate(key, segments.len()) as usize];

        let estimate = interpolate(key, self.pages as usize);
        let corrected = |error: i64| estimate.saturating_add(error).clamp(0, self.pages.into()) as u32;
        corrected(start_error)..corrected(end_error)
    }
}

/// For each segment: where the pages of its keys are, relative to their estimates. None if no page reaches into it.
fn errors_by_segment(page_bounds: &[KeyBounds]) -> Vec<Option<Range<i64>>> {
    let page_count = page_bounds.len();
    let segment_count = (page_count / SEGMENT_PAGES_MIN).next_power_of_two().min(SEGMENTS_MAX);
    let keys_per_segment = (1 << KEY_BITS) / segment_count as u64;

    let mut errors: Vec<Option<Range<i64>>> = vec![None; segment_count];
    for (page, bounds) in (0..).zip(page_bounds) {
        for segment in bounds.first / keys_per_segment..=bounds.last / keys_per_segment {
            // Estimates ascend with the keys, so the page's outermost keys in the segment have the extreme errors.
            let first_key = bounds.first.max(segment * keys_per_segment);
            let last_key = bounds.last.min((segment + 1) * keys_per_segment - 1);
            let start = page - interpolate(last_key, page_count);
            let end = page + 1 - interpolate(first_key, page_count);

            let segment_errors = errors[segment as usize].get_or_insert(start..end);
            segment_errors.start = segment_errors.start.min(start);
            segment_errors.end = segment_errors.end.max(end);
        }
    }
    errors
}

/// Which of `parts` equal ranges of all keys has this key.
const fn interpolate(key: u64, parts: usize) -> i64 {
    ((key as u128 * parts as u128) >> KEY_BITS) as i64
}
