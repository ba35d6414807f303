//! Sketches for quantiles: how often each value occurs, after rounding to six binary digits.
//! Guarantee: rounding changes a value by at most 1/64, and no integer up to 64. Sketches add up exactly, in any order.

use ahash::RandomState;
use hashbrown::HashMap;
use vivace_proto::internal::PartialSeries;

use super::dictionary::DROPPED;

/// The bits of a float that are rounded away. The sign, the exponent and five bits of the fraction remain.
pub(crate) const DROPPED_BITS: u32 = 47;
/// Maximum number of cells of a pipeline: about 140 MiB.
const CELLS_MAX: usize = 7 << 20;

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
        f64::from_bits((self.0 & 0xffff) << DROPPED_BITS)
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
    counts: HashMap<(u32, Cell), u64, RandomState>,
    /// Something was left out.
    pub(crate) full: bool,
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
                let total = self.counts.entry((*slot, Cell::new(*interval, *value))).or_default();
                *total = total.saturating_add(count);
            }
        }
    }

    /// Bytes of memory; `usize::MAX` if there was no cell left.
    pub(crate) fn bytes(&self) -> usize {
        if self.counts.len() >= CELLS_MAX { usize::MAX } else { self.counts.allocation_size() }
    }

    /// The cells of each slot that has any, without labels.
    pub(crate) fn finish(self) -> Vec<(u32, PartialSeries)> {
        let mut cells: Vec<_> = self.counts.into_iter().collect();
        cells.sort_unstable();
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
