//! Counts durations in bins from which both the sketch of quantiles and the buckets of histograms follow exactly.
//! A bin is a value of the sketch, except that a power of two has two bins, because a bucket ends there.

use std::hint::select_unpredictable;
use std::ops::Range;

use prost::encoding::{decode_varint, encode_varint};

use super::Rollup;
use crate::PackedSketch;
use crate::collect::series::sketch::DROPPED_BITS;

/// The values of a sketch from one power of two to the next.
const VALUES: usize = 32;
const BINS: usize = 64 * (VALUES + 1);
const WORD_BITS: usize = u64::BITS as usize;

/// Adds up durations and encoded sketches. In these, a varint `2n` is the count `n` of the next bin, and `2n + 1` skips
/// `n` bins.
#[derive(Debug)]
pub(super) struct Bins {
    counts: Vec<u64>,
    /// A bit for each bin that has a count. The few durations of a cell are spread over hundreds of bins.
    used: [u64; BINS / WORD_BITS],
}

/// The durations of a cell, as it stores them.
pub(super) enum CellDurations<'a> {
    Sketch(&'a [u8]),
    /// The bin of each span. Up to two spans need no sketch: they are the shortest and the longest.
    Single([Option<usize>; 2]),
}

impl<'a> CellDurations<'a> {
    #[inline]
    pub(super) fn of(rollup: &'a Rollup, index: usize) -> Self {
        let cell = &rollup.cells[index];
        let durations = &rollup.durations[index];
        if cell.has_sketch() {
            return Self::Sketch(rollup.sketch(durations));
        }

        let bin_if = |is_there: bool, duration: i64| is_there.then(|| bin_of_duration(duration)).flatten();
        Self::Single([bin_if(cell.count >= 1, durations.min), bin_if(cell.count >= 2, durations.max)])
    }
}

impl Bins {
    pub(super) fn new() -> Self {
        Self { counts: vec![0; BINS], used: [0; BINS / WORD_BITS] }
    }

    /// Adds the durations of the cell with this index.
    pub(super) fn add_cell(&mut self, rollup: &Rollup, index: usize) {
        match CellDurations::of(rollup, index) {
            CellDurations::Sketch(sketch) => self.add_sketch(sketch, 1),
            CellDurations::Single(bins) => bins.into_iter().flatten().for_each(|bin| self.add(bin, 1)),
        }
    }

    pub(super) fn add_sketch(&mut self, mut sketch: &[u8], weight: u64) {
        let mut bin = 0_usize;
        while !sketch.is_empty()
            && let Ok(number) = decode_varint(&mut sketch)
        {
            // Counts and skips alternate at random, so a skip adds a count of 0 instead of taking a branch.
            let is_count = number.is_multiple_of(2);
            self.add(bin, select_unpredictable(is_count, number / 2, 0).saturating_mul(weight));
            bin = bin.wrapping_add(select_unpredictable(is_count, 1, (number / 2) as usize));
        }
    }

    #[inline]
    pub(super) fn add(&mut self, bin: usize, count: u64) {
        let Some(total) = self.counts.get_mut(bin) else { return };

        *total = total.saturating_add(count);
        self.used[bin / WORD_BITS] |= u64::from(count > 0) << (bin % WORD_BITS);
    }

    /// The bins that have a count, ascending. Each is emptied as it is returned.
    pub(super) fn take(&mut self) -> impl Iterator<Item = (usize, u64)> {
        let mut word = 0;
        std::iter::from_fn(move || {
            while *self.used.get(word)? == 0 {
                word += 1;
            }

            let bits = self.used[word];
            self.used[word] = bits & (bits - 1);
            let bin = word * WORD_BITS + bits.trailing_zeros() as usize;
            Some((bin, std::mem::take(&mut self.counts[bin])))
        })
    }

    /// Empties the bins into a sketch of rounded durations.
    pub(super) fn take_packed(&mut self) -> PackedSketch {
        PackedSketch::of(self.take().map(|(bin, count)| (rounded(bin), count)))
    }

    /// Appends the encoded sketch, and empties the bins. Returns where the sketch is in `sketches`.
    pub(super) fn drain_into(&mut self, sketches: &mut Vec<u8>) -> Range<u32> {
        let start = sketches.len() as u32;

        let mut next_bin = 0;
        for (bin, count) in self.take() {
            if bin > next_bin {
                push_varint(2 * (bin - next_bin) as u64 + 1, sketches);
            }
            push_varint(2 * count.min(u64::MAX / 2), sketches);
            next_bin = bin + 1;
        }
        start..sketches.len() as u32
    }
}

/// Nearly all numbers of a sketch take one byte.
#[inline]
fn push_varint(number: u64, bytes: &mut Vec<u8>) {
    if number < 0x80 {
        bytes.push(number as u8);
    } else {
        encode_varint(number, bytes);
    }
}

/// As in a scan, a negative duration does not count, and zero counts as one nanosecond.
#[inline]
pub(super) fn bin_of_duration(duration: i64) -> Option<usize> {
    (duration >= 0).then(|| bin_of(duration.max(1) as f64))
}

#[inline]
fn bin_of(duration: f64) -> usize {
    // The bits of a positive float ascend with it: first the power of two, then the fraction.
    let bits = duration.to_bits() - 1_f64.to_bits();
    let rounded = (bits + (1 << (DROPPED_BITS - 1))) >> DROPPED_BITS;

    // Each power of two so far has taken one more bin.
    let power = rounded as usize / VALUES;
    let is_above_power = bits > ((power * VALUES) as u64) << DROPPED_BITS;
    rounded as usize + power + usize::from(is_above_power)
}

/// The value that a sketch has for the durations of a bin.
const fn rounded(bin: usize) -> f64 {
    let value = bin / (VALUES + 1) * VALUES + (bin % (VALUES + 1)).saturating_sub(1);
    f64::from_bits(1_f64.to_bits() + ((value as u64) << DROPPED_BITS))
}

/// The code of the histogram's bucket for the durations of a bin.
pub(super) const fn bucket(bin: usize) -> u32 {
    bin.div_ceil(VALUES + 1) as u32
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::collect::series::{buckets, sketch};

    #[test]
    fn a_bin_has_one_value_of_a_sketch_and_one_bucket() {
        let near_powers = (1..63).flat_map(|power| [-1, 0, 1].map(|offset| (1_i64 << power) + offset));
        for duration in (1..5000).chain(near_powers).chain([i64::MAX]).map(|duration| duration as f64) {
            let bin = bin_of(duration);
            assert!(bin < BINS);
            assert_eq!(rounded(bin), sketch::Cell::new(0, duration).value(), "{duration}");
            assert_eq!(Some(bucket(bin)), buckets::code(duration), "{duration}");
        }
    }
}
