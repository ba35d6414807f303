//! Counts durations in bins from which both the sketch of quantiles and the buckets of histograms follow exactly.
//! A bin is a value of the sketch, except that a power of two has two bins, because a bucket ends there.

use std::ops::Range;

use super::{Durations, Rollup};
use crate::PackedSketch;
use crate::collect::series::buckets;
use crate::sketch::DROPPED_BITS;
use crate::varint::{push_varint, take_varint};

/// The values of a sketch from one power of two to the next.
const VALUES: usize = 32;
const BINS: usize = 64 * (VALUES + 1);
const WORD_BITS: usize = u64::BITS as usize;
/// The lowest bits of a sketch's entry have the number of empty bins before it, up to [`SKIP_MAX`].
const SKIP_BITS: u32 = 3;
const SKIP_MAX: u64 = (1 << SKIP_BITS) - 1;

/// Adds up durations and encoded sketches. These have a varint `8 * (count - 1) + skip` for each bin with a count. If
/// the skip is 7, the next varint adds to it.
#[derive(Debug)]
pub(super) struct Bins {
    counts: Vec<u64>,
    /// A bit for each bin that has a count. The few durations of a cell are spread over hundreds of bins.
    used: [u64; BINS / WORD_BITS],
}

/// The durations of a cell, as it stores them.
pub(super) struct CellDurations<'a> {
    /// The bins of the shortest and of the longest. A single span is only the shortest.
    pub(super) bounds: [Option<usize>; 2],
    /// The other durations, from the bin of the shortest on. Most cells have few, so that saves much of their size.
    pub(super) sketch: &'a [u8],
}

impl<'a> CellDurations<'a> {
    #[inline]
    pub(super) fn of(rollup: &'a Rollup, index: usize) -> Self {
        let durations = &rollup.durations[index];
        let longest = bin_of_duration(durations.max).filter(|_| rollup.cells[index].count > 1);
        Self { bounds: [bin_of_duration(durations.min), longest], sketch: rollup.sketch(durations) }
    }
}

impl Bins {
    pub(super) fn new() -> Self {
        Self { counts: vec![0; BINS], used: [0; BINS / WORD_BITS] }
    }

    /// Adds each duration of a cell `weight` times.
    pub(super) fn add_cell(&mut self, cell: &CellDurations<'_>, weight: u64) {
        for bin in cell.bounds.into_iter().flatten() {
            self.add(bin, weight);
        }

        let mut sketch = cell.sketch;
        let mut bin = cell.bounds[0].unwrap_or(0);
        while let Some(entry) = take_varint(&mut sketch) {
            let mut skip = entry & SKIP_MAX;
            if skip == SKIP_MAX {
                let Some(further) = take_varint(&mut sketch) else { return };
                skip = skip.wrapping_add(further);
            }

            bin = bin.wrapping_add(skip as usize);
            self.add(bin, ((entry >> SKIP_BITS) + 1).saturating_mul(weight));
            bin = bin.wrapping_add(1);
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

    /// The same with one value for each power of two.
    pub(super) fn take_coarse(&mut self) -> PackedSketch {
        PackedSketch::of(
            self.take().map(|(bin, count)| (buckets::middle(buckets::upper_edge(bucket(bin))), count)),
        )
    }

    /// As [`Self::drain_into`], for the sketch of a cell with these bounds. The bins have all its durations, or none.
    pub(super) fn drain_cell_into(&mut self, durations: &Durations, sketches: &mut Vec<u8>) -> Range<u32> {
        let bounds = [durations.min, durations.max].map(bin_of_duration);
        for bin in bounds.into_iter().flatten() {
            self.counts[bin] = self.counts[bin].saturating_sub(1);
            self.used[bin / WORD_BITS] &= !(u64::from(self.counts[bin] == 0) << (bin % WORD_BITS));
        }
        self.drain_into(bounds[0].unwrap_or(0), sketches)
    }

    /// Appends a sketch that begins at `first_bin`, and empties the bins. Returns where the sketch is in `sketches`.
    pub(super) fn drain_into(&mut self, first_bin: usize, sketches: &mut Vec<u8>) -> Range<u32> {
        let start = sketches.len() as u32;

        let mut next_bin = first_bin;
        for (bin, count) in self.take() {
            let skip = bin.saturating_sub(next_bin) as u64;
            let further_spans = (count - 1).min(u64::MAX >> SKIP_BITS);
            push_varint((further_spans << SKIP_BITS) | skip.min(SKIP_MAX), sketches);
            if skip >= SKIP_MAX {
                push_varint(skip - SKIP_MAX, sketches);
            }
            next_bin = bin + 1;
        }
        start..sketches.len() as u32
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
    use crate::sketch;

    #[test]
    fn a_sketch_and_the_bounds_of_its_cell_have_each_duration_once() {
        let cases: [(&[i64], usize); 5] = [
            (&[900, 950, 1 << 40], 1),
            (&[5; 100], 2),
            (&[-2, -1, 7], 0),
            (&[-1, 0, 7], 1),
            (&[1, 1 << 20, i64::MAX], 3),
        ];

        for (all, bytes) in cases {
            let mut bins = Bins::new();
            let mut expected = Bins::new();
            for bin in all.iter().copied().filter_map(bin_of_duration) {
                bins.add(bin, 1);
                expected.add(bin, 3);
            }

            let durations = Durations { min: all[0], max: all[all.len() - 1], ..Durations::NONE };
            let mut sketch = Vec::new();
            bins.drain_cell_into(&durations, &mut sketch);
            assert_eq!(sketch.len(), bytes, "{all:?}");

            let bounds = [durations.min, durations.max].map(bin_of_duration);
            bins.add_cell(&CellDurations { bounds, sketch: &sketch }, 3);
            assert_eq!(Vec::from_iter(bins.take()), Vec::from_iter(expected.take()), "{all:?}");
        }
    }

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
