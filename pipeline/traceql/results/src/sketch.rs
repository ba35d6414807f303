//! Mergeable quantile sketches, as log-linear histograms: how often each value occurs, after rounding to six binary
//! digits.
//! Guarantee: rounding changes a value by at most 1/64, and no integer up to 64. Sketches add up exactly, in any order.

/// The bits of a float that are rounded away. The sign, the exponent and five bits of the fraction remain.
pub(crate) const DROPPED_BITS: u32 = 47;

/// A rounded value in an interval. Cells are ordered by interval, then by value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Cell(u64);

impl Cell {
    /// The value must be finite and not negative.
    #[inline]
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

#[cfg(test)]
mod tests {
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
}
