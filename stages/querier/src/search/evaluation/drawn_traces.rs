//! Draws a sample of the traces of a unit.
//!
//! Rows are sorted by trace id, so a range of ids lies in few pages. Random ids make such a range a fair sample. Other
//! ids begin with a time or with zeros, so that neighbours are alike. Of those, a hash of each id decides.

use std::ops::Range;

use vivace_digest::samples::is_drawn;
use xxhash_rust::xxh3::xxh3_64;

/// Of n random ids, two share their leading 2 log n bits about every other time. These further bits make that rare.
const EXTRA_PREFIX_BITS: u32 = 6;

/// The positions of one in so many of these ids, which ascend.
pub(crate) fn drawn_traces(ids: &[[u8; 16]], one_in: u32) -> Vec<u32> {
    let Some(first) = ids.first() else { return Vec::new() };

    if look_random(ids) {
        return equal_part(ids.len(), one_in, xxh3_64(first)).map(|position| position as u32).collect();
    }
    (0..).zip(ids).filter(|(_, id)| is_drawn(id, one_in)).map(|(position, _)| position).collect()
}

/// Whether the ids lie in both halves of all ids, and no two of them begin alike.
fn look_random(ids: &[[u8; 16]]) -> bool {
    let is_in_upper_half = |id: &[u8; 16]| id[0] >= 0x80;
    if ids.first().map(is_in_upper_half) == ids.last().map(is_in_upper_half) {
        return false;
    }

    let prefix_bits = 2 * ids.len().ilog2() + EXTRA_PREFIX_BITS;
    let common_bits =
        |pair: &[[u8; 16]]| (u128::from_be_bytes(pair[0]) ^ u128::from_be_bytes(pair[1])).leading_zeros();
    ids.windows(2).all(|pair| common_bits(pair) < prefix_bits)
}

/// The one of the equal parts of `0..length` that a hash chooses.
pub(crate) fn equal_part(length: usize, parts: u32, hash: u64) -> Range<usize> {
    let parts = u128::from(parts.max(1));
    let border = |number: u128| (length as u128 * number / parts) as usize;
    let number = u128::from(hash) % parts;
    border(number)..border(number + 1)
}

#[cfg(test)]
mod tests {
    use xxhash_rust::xxh3::xxh3_128;

    use super::*;

    /// The sorted ids of 10,000 traces. `id_of` gets the number of a trace, and random bits.
    fn ids(id_of: impl Fn(u128, u128) -> u128) -> Vec<[u8; 16]> {
        let id = |number: u128| id_of(number, xxh3_128(&number.to_be_bytes())).to_be_bytes();
        let mut ids: Vec<_> = (0..10_000).map(id).collect();
        ids.sort_unstable();
        ids
    }

    #[test]
    fn random_ids_are_drawn_as_one_range() {
        let drawn = drawn_traces(&ids(|_, random| random), 10);
        assert_eq!((drawn.len(), drawn[999] - drawn[0]), (1000, 999));
    }

    #[test]
    fn ids_that_begin_with_a_time_or_with_zeros_are_drawn_from_all_over() {
        let with_second = ids(|number, random| (1_780_000_000 + number) << 96 | random >> 32);
        let partly_short = ids(|number, random| if number % 5 == 0 { random >> 64 } else { random });

        for ids in [with_second, partly_short] {
            let drawn = drawn_traces(&ids, 10);
            for fifth in 0..5 {
                let count = drawn.iter().filter(|position| **position / 2000 == fifth).count();
                assert!((150..=250).contains(&count), "{count} in the fifth {fifth}");
            }
        }
    }
}
