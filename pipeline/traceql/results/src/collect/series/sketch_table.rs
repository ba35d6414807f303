//! Counts the values of all series of a job in the cells of their [sketches](crate::sketch).

use vivace_proto::internal::PartialSeries;

use super::cell_counts::CellCounts;
use super::dictionary::DROPPED;
use crate::sketch::{Cell, DROPPED_BITS};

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
        let column = u64::from(Cell::new(0, value).code()).wrapping_sub(DENSE_FIRST_VALUE) as usize;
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
    use crate::sketch::quantile;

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
