//! The five minutes by which hours are counted, and by which late spans make them stale.

use std::ops::Range;

use vivace_model::time_units::{HOUR, MINUTE};

/// An hour is counted in multiples of this many nanoseconds, and [`Page::Periods`](super::Page::Periods) has periods
/// of this length.
pub const PERIOD: u64 = 5 * MINUTE;
pub(super) const PERIODS_PER_HOUR: u64 = HOUR / PERIOD;

/// A period, by its number since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Period(u64);

impl Period {
    /// The period that has this time, in Unix nanoseconds.
    pub(super) const fn at(time: u64) -> Self {
        Self(time / PERIOD)
    }

    /// The periods of an hour since 1970, ascending.
    pub fn all_of(hour: u64) -> impl Iterator<Item = Self> {
        let first = hour.saturating_mul(PERIODS_PER_HOUR);
        (first..first.saturating_add(PERIODS_PER_HOUR)).map(Self)
    }

    /// The number of its hour since 1970.
    #[must_use]
    pub const fn hour(self) -> u64 {
        self.0 / PERIODS_PER_HOUR
    }

    pub(super) const fn position_in_hour(self) -> u64 {
        self.0 % PERIODS_PER_HOUR
    }

    /// In Unix nanoseconds.
    #[must_use]
    pub const fn time(self) -> Range<u64> {
        let start = self.0.saturating_mul(PERIOD);
        start..start.saturating_add(PERIOD)
    }
}
