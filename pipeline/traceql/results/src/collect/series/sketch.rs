//! Mergeable quantile sketches, as log-linear histograms: how often each value occurs, after rounding to six binary
//! digits.
//! Guarantee: rounding changes a value by at most 1/64, and no integer up to 64. Sketches add up exactly, in any order.

use vivace_proto::internal::PartialSeries;

use super::cell_counts::CellCounts;
use super::dictionary::DROPPED;

/// The bits of a float that are rounded away. The sign, the exponent and five bits of the fraction remain.
pub(crate) const DROPPED_BITS: u32 = 47;
/// Maximum number of cells of a pipeline: about 170 MiB.
const CELLS_MAX: usize = 7 << 20;
/// Bytes of a cell in a table that has just grown.
const CELL_BYTES: usize = 56;

/// Dense counts cover 40 powers of two from 1 on. As nanoseconds, that is up to 18 minutes.
const DENSE_VALUES: usize = 40 << 5;
const DENSE_FIRST_VALUE: u64 = 1.0_f64.to_bits() >> DROPPED_BITS;
/// They cover the first series, and take 1.25 MiB at most.
const DENSE_SLOTS_MAX: u32 = 512;
/// Fewer values at once are not worth their memory.
const DENSE_ROWS_MIN: usize = 256;

/// A rounded value in an interval. Cells are ordered by interval, then by value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Cell(u64);

impl Cell {
    /// The value must be finite and not negative.
    pub(crate) fn new(interval: u32, value: f64) -> Self {
        let rounded = (value.abs().to_bits() + (1 << (DROPPED_BITS - 1))) >> DROPPED_BITS;
        Self(u64::from(interval) << 16 | rounded.min(f64::MAX.to_bits() >> DROPPED_BITS))
    }

    pub(crate) const fn interval(self) -> u32 {
        (self.0 >> 16) as u32
    }

    pub(crate) const fn value(self) -> f64 {
        Self::value_of(self.code())
    }

    /// Its value, in 16 bits that ascend with it.
    pub(crate) const fn code(self) -> u16 {
        self.0 as u16
    }

    pub(crate) const fn value_of(code: u16) -> f64 {
        f64::from_bits((code as u64) << DROPPED_BITS)
    }
}

/// The quantile of counts by value, ascending: the least value that this share of all does not exceed. NaN without any.
#[must_use]
pub fn quantile(q: f64, counts: impl Iterator<Item = (f64, u64)> + Clone) -> f64 {
    let total = counts.clone().fold(0, |total: u64, (_, count)| total.saturating_add(count));
    // 0.07 of 100 is a little more than 7 in floats.
    let rank = (q.clamp(0.0, 1.0) * total as f64 * (1.0 - 4.0 * f64::EPSILON)).ceil().max(1.0) as u64;
    let mut seen = 0_u64;
    let mut counts = counts;
    let found = counts.find(|(_, count)| {
        seen = seen.saturating_add(*count);
        seen >= rank
    });
    found.map_or(f64::NAN, |(value, _)| value)
}

/// The sketches of all series of a job. Only cells that have a count take memory: a series of few spans has few of
/// the hundreds of values that are possible.
#[derive(Debug, Default)]
pub(crate) struct SketchTable {
    counts: CellCounts<(u32, Cell)>,
    /// What is not in `counts` yet.
    dense: DenseCounts,
    /// Something was left out.
    pub(crate) full: bool,
}

/// The counts of one interval, in an array by slot and value. With long steps, many batches in a row lie in one
/// interval, and hashing each of their spans would take longer than reading it.
#[derive(Debug, Default)]
struct DenseCounts {
    interval: u32,
    counts: Vec<u16>,
    /// How many counts are not 0.
    cells: usize,
}

impl DenseCounts {
    /// Counts a value once. False if the array has no place for it, or its count is at the maximum.
    #[inline]
    fn add(&mut self, slot: u32, value: f64) -> bool {
        let column = Cell::new(0, value).0.wrapping_sub(DENSE_FIRST_VALUE) as usize;
        if column >= DENSE_VALUES || slot >= DENSE_SLOTS_MAX {
            return false;
        }

        let row_start = slot as usize * DENSE_VALUES;
        if self.counts.len() <= row_start {
            self.counts.resize(row_start + DENSE_VALUES, 0);
        }

        let count = &mut self.counts[row_start + column];
        let Some(increased) = count.checked_add(1) else { return false };
        self.cells += usize::from(*count == 0);
        *count = increased;
        true
    }
}

impl SketchTable {
    /// Counts a value for each pair of slot and interval, as often as `counts` says.
    pub(crate) fn count(
        &mut self,
        slots: &[u32],
        intervals: &[u32],
        values: &[f64],
        counts: impl Iterator<Item = u64>,
    ) {
        for (((slot, interval), value), count) in slots.iter().zip(intervals).zip(values).zip(counts) {
            if *slot == DROPPED || self.counts.len() >= CELLS_MAX {
                self.full = true;
            } else {
                self.counts.add((*slot, Cell::new(*interval, *value)), count);
            }
        }
    }

    /// Counts a value once for each slot, all in the same interval.
    pub(crate) fn count_in_interval(&mut self, slots: &[u32], interval: u32, values: &[f64]) {
        let is_dense = slots.len() >= DENSE_ROWS_MIN;
        if is_dense && self.dense.interval != interval {
            self.flush_dense();
            self.dense.interval = interval;
        }

        for (slot, value) in slots.iter().zip(values) {
            if !(is_dense && self.dense.add(*slot, *value)) {
                self.count(&[*slot], &[interval], &[*value], std::iter::once(1));
            }
        }
    }

    /// Moves the dense counts to the others.
    fn flush_dense(&mut self) {
        self.dense.cells = 0;

        for (slot, counts) in (0..).zip(self.dense.counts.chunks(DENSE_VALUES)) {
            for (value, count) in (DENSE_FIRST_VALUE..).zip(counts).filter(|(_, count)| **count > 0) {
                let cell = Cell::new(self.dense.interval, f64::from_bits(value << DROPPED_BITS));
                self.counts.add((slot, cell), u64::from(*count));
            }
        }
        self.dense.counts.clear();
    }

    /// Bytes of memory, with what the dense counts will take; `usize::MAX` if there was no cell left.
    pub(crate) fn bytes(&self) -> usize {
        let dense_bytes = self.dense.counts.capacity() * size_of::<u16>() + self.dense.cells * CELL_BYTES;
        if self.counts.len() >= CELLS_MAX { usize::MAX } else { self.counts.bytes() + dense_bytes }
    }

    /// The cells of each slot that has any, without labels.
    pub(crate) fn finish(mut self) -> Vec<(u32, PartialSeries)> {
        self.flush_dense();

        let cells = self.counts.into_sorted();
        let slots = cells.chunk_by(|((a, _), _), ((b, _), _)| a == b).map(|cells| {
            let series = PartialSeries {
                intervals: cells.iter().map(|((_, cell), _)| cell.interval()).collect(),
                values: cells.iter().map(|((_, cell), _)| cell.value()).collect(),
                counts: cells.iter().map(|(_, count)| *count).collect(),
                ..PartialSeries::default()
            };
            (cells[0].0.0, series)
        });
        slots.collect()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn small_integers_and_the_ends_are_kept() {
        for value in (0..=64).map(f64::from).chain([0.25, 1024.0]) {
            assert_eq!(Cell::new(7, value).value(), value);
        }
        assert_eq!(Cell::new(0, -0.0), Cell::new(0, 0.0));
        let last = Cell::new(u32::MAX, f64::MAX);
        assert!(last.interval() == u32::MAX && last.value().is_finite());
    }

    #[test]
    fn a_quantile_is_one_of_the_values() {
        let hundred = (1..=100).map(|value| (f64::from(value), 1));
        let found = [0.0, 0.07, 0.5, 0.501, 0.99, 1.0].map(|q| quantile(q, hundred.clone()));
        assert_eq!(found, [1.0, 7.0, 50.0, 51.0, 99.0, 100.0]);
        assert_eq!(quantile(0.0, [(1.0, 0), (2.0, 3)].into_iter()), 2.0);
        assert!(quantile(0.5, std::iter::empty()).is_nan());
    }

    #[test]
    fn counting_in_one_interval_gives_the_same_cells() {
        let spread = (0..3_000_u32).map(|row| (row % 7 * 100, (f64::from(row) / 60.0 - 3.0).exp2()));
        let many_equal = std::iter::repeat_n((1, 5.0), 70_000);
        let (slots, values): (Vec<_>, Vec<_>) =
            spread.chain([(DROPPED, 1.0), (0, 0.0)]).chain(many_equal).unzip();

        let mut dense = SketchTable::default();
        let mut hashed = SketchTable::default();
        for (interval, rows) in [(0, 3_000), (2, slots.len()), (1, 10), (2, 500), (0, 1_000)] {
            dense.count_in_interval(&slots[..rows], interval, &values);
            hashed.count(&slots[..rows], &vec![interval; rows], &values, std::iter::repeat(1));
        }

        assert!(dense.full && dense.dense.cells > 0);
        assert_eq!(dense.finish(), hashed.finish());
    }

    proptest! {
        #[test]
        fn quantiles_are_within_two_percent(
            exponents in prop::collection::vec(-20.0..60.0_f64, 1..300),
            percent in 0..=100_usize,
        ) {
            let mut values: Vec<f64> = exponents.iter().map(|exponent| exponent.exp2()).collect();
            let mut table = SketchTable::default();
            table.count(&vec![3; values.len()], &vec![5; values.len()], &values, std::iter::repeat(1));
            let (_, series) = &table.finish()[0];
            let counts = series.values.iter().copied().zip(series.counts.iter().copied());
            let found = quantile(percent as f64 / 100.0, counts);
            values.sort_by(f64::total_cmp);
            let exact = values[(percent * values.len()).div_ceil(100).max(1) - 1];
            prop_assert!((found / exact - 1.0).abs() <= 1.0 / 64.0, "{found} for {exact}");
        }
    }
}
