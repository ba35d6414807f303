//! Counts durations in bins from which both the sketch of quantiles and the buckets of histograms follow exactly.
//! A bin is a value of the sketch, except that a power of two has two bins, because a bucket ends there.

use std::ops::Range;

use prost::encoding::{decode_varint, encode_varint};

use super::Rollup;
use crate::PackedSketch;
use crate::collect::series::sketch::DROPPED_BITS;

/// The values of a sketch from one power of two to the next.
const VALUES: usize = 32;
const BINS: usize = 64 * (VALUES + 1);

/// Adds up durations and encoded sketches. In these, a varint `2n` is the count `n` of the next bin, and `2n + 1` skips
/// `n` bins.
#[derive(Debug)]
pub(super) struct Bins {
    counts: Vec<u64>,
    /// The bins outside of `first..end` are empty.
    first: usize,
    end: usize,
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
        Self { counts: vec![0; BINS], first: BINS, end: 0 }
    }

    pub(super) fn add_duration(&mut self, duration: i64, count: u64) {
        if let Some(bin) = bin_of_duration(duration) {
            self.add(bin, count);
        }
    }

    /// Adds the durations of the cell with this index.
    pub(super) fn add_cell(&mut self, rollup: &Rollup, index: usize) {
        match CellDurations::of(rollup, index) {
            CellDurations::Sketch(sketch) => self.add_sketch(sketch, 1),
            CellDurations::Single(bins) => bins.into_iter().flatten().for_each(|bin| self.add(bin, 1)),
        }
    }

    pub(super) fn add_sketch(&mut self, sketch: &[u8], weight: u64) {
        for_each(sketch, |bin, count| self.add(bin, count.saturating_mul(weight)));
    }

    #[inline]
    pub(super) fn add(&mut self, bin: usize, count: u64) {
        let Some(total) = self.counts.get_mut(bin) else { return };

        *total = total.saturating_add(count);
        self.first = self.first.min(bin);
        self.end = self.end.max(bin + 1);
    }

    /// The bins that have a count, ascending. Each is emptied as it is returned.
    pub(super) fn take(&mut self) -> impl Iterator<Item = (usize, u64)> {
        let bins = std::mem::replace(&mut self.first, BINS)..std::mem::take(&mut self.end);
        bins.map(|bin| (bin, std::mem::take(&mut self.counts[bin]))).filter(|(_, count)| *count > 0)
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
                encode_varint(2 * (bin - next_bin) as u64 + 1, sketches);
            }
            encode_varint(2 * count.min(u64::MAX / 2), sketches);
            next_bin = bin + 1;
        }
        start..sketches.len() as u32
    }
}

/// Calls `take` with each bin of an encoded sketch and its count, ascending.
#[inline]
fn for_each(mut sketch: &[u8], mut take: impl FnMut(usize, u64)) {
    let mut bin = 0_usize;
    while !sketch.is_empty()
        && let Ok(number) = decode_varint(&mut sketch)
    {
        let is_count = number % 2 == 0;
        if is_count {
            take(bin, number / 2);
            bin = bin.wrapping_add(1);
        } else {
            bin = bin.wrapping_add((number / 2) as usize);
        }
    }
}

/// As in a scan, a negative duration does not count, and zero counts as one nanosecond.
fn bin_of_duration(duration: i64) -> Option<usize> {
    (duration >= 0).then(|| bin_of(duration.max(1) as f64))
}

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
