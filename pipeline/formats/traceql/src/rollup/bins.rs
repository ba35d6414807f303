//! Counts durations in bins from which both the sketch of quantiles and the buckets of histograms follow exactly.
//! A bin is a value of the sketch, except that a power of two has two bins, because a bucket ends there.

use prost::encoding::{decode_varint, encode_varint};

use super::{Cell, Rollup};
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

impl Bins {
    pub(super) fn new() -> Self {
        Self { counts: vec![0; BINS], first: BINS, end: 0 }
    }

    /// As in a scan, a negative duration does not count, and zero counts as one nanosecond.
    pub(super) fn add_duration(&mut self, duration: i64, count: u64) {
        if duration >= 0 {
            self.add(bin_of(duration.max(1) as f64), count);
        }
    }

    /// Adds each duration of a cell `weight` times.
    pub(super) fn add_cell(&mut self, rollup: &Rollup, cell: &Cell, weight: u64) {
        match [cell.min, cell.max].get(..cell.count as usize) {
            Some(all) => all.iter().for_each(|duration| self.add_duration(*duration, weight)),
            None => self
                .add_sketch(&rollup.sketches[cell.sketch.start as usize..cell.sketch.end as usize], weight),
        }
    }

    pub(super) fn add_sketch(&mut self, sketch: &[u8], weight: u64) {
        for_each(sketch, |bin, count| self.add(bin, count.saturating_mul(weight)));
    }

    #[inline]
    fn add(&mut self, bin: usize, count: u64) {
        if let Some(total) = self.counts.get_mut(bin) {
            *total = total.saturating_add(count);
            (self.first, self.end) = (self.first.min(bin), self.end.max(bin + 1));
        }
    }

    /// Appends the encoded sketch, and empties the bins.
    pub(super) fn drain_into(&mut self, out: &mut Vec<u8>) {
        let mut next = 0;
        for bin in self.first..self.end {
            let count = std::mem::take(&mut self.counts[bin]);
            if count > 0 {
                if bin > next {
                    encode_varint(2 * (bin - next) as u64 + 1, out);
                }
                encode_varint(2 * count.min(u64::MAX / 2), out);
                next = bin + 1;
            }
        }
        (self.first, self.end) = (BINS, 0);
    }

    /// Adds a cell to a rollup. `fill` adds its durations, if it needs a sketch.
    pub(super) fn push_cell(&mut self, rollup: &mut Rollup, cell: Cell, fill: impl FnOnce(&mut Self)) {
        let start = rollup.sketches.len() as u32;
        if cell.count > 2 {
            fill(self);
            self.drain_into(&mut rollup.sketches);
        }
        rollup.cells.push(Cell { sketch: start..rollup.sketches.len() as u32, ..cell });
    }
}

/// Calls `take` with each bin of an encoded sketch and its count, ascending.
#[inline]
pub(super) fn for_each(mut sketch: &[u8], mut take: impl FnMut(usize, u64)) {
    let mut bin = 0_usize;
    while !sketch.is_empty()
        && let Ok(number) = decode_varint(&mut sketch)
    {
        if number % 2 == 0 {
            take(bin, number / 2);
        }
        bin = bin.wrapping_add(if number % 2 == 0 { 1 } else { (number / 2) as usize });
    }
}

fn bin_of(duration: f64) -> usize {
    let bits = duration.to_bits() - 1_f64.to_bits();
    let rounded = (bits + (1 << (DROPPED_BITS - 1))) >> DROPPED_BITS;
    let power = rounded as usize / VALUES;
    let is_above_power = bits > ((power * VALUES) as u64) << DROPPED_BITS;
    rounded as usize + power + usize::from(is_above_power)
}

/// The value that a sketch has for the durations of a bin.
pub(super) const fn rounded(bin: usize) -> f64 {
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
