//! Divides the time range of a metrics query into intervals.
//! Owns: the intervals of a range, the interval of a span, and the default step.
//! Does not own: limits for ranges and points.

use vivace_model::time_units::{HOUR, MILLISECOND, MINUTE, SECOND};

use crate::Grid;

/// The number of intervals that a default step aims at.
const INTERVALS_AIM: u64 = 240;
/// The periods of rollups. A default step is a multiple of the longest that is at most twice the step it aims at.
const ROLLUP_PERIODS: [u64; 3] = [HOUR, 5 * MINUTE, MINUTE];
/// The shortest periods of counts. A default step is no shorter than one of which the range has `INTERVALS_MIN`.
const SHORTEST_PERIODS: [u64; 2] = [MINUTE, 15 * SECOND];
const INTERVALS_MIN: u64 = 15;
/// Unit of default steps of ranges under a minute.
const STEP_UNIT_SHORT: u64 = 50 * MILLISECOND;

impl Grid {
    /// The intervals of a range query, ending at multiples of the step: the first ends at or before `start`, the last
    /// at or after `end`. Unix nanoseconds; a step of 0 counts as 1.
    #[must_use]
    pub fn range(start: u64, end: u64, step: u64) -> Self {
        let step = step.max(1);
        let first_end = start / step * step;
        let last_end = end.max(start).div_ceil(step).saturating_mul(step);
        let start = first_end.saturating_sub(step);
        let intervals = u32::try_from((last_end - start) / step).unwrap_or(u32::MAX).max(1);
        Self { start, step, intervals }
    }

    /// The one interval `[start, end)` of an instant query.
    #[must_use]
    pub const fn instant(start: u64, end: u64) -> Self {
        Self { start, step: end.saturating_sub(start), intervals: 1 }
    }

    /// The timestamp of the sample of an interval: its right edge, Unix nanoseconds.
    #[must_use]
    pub const fn timestamp(&self, interval: u32) -> u64 {
        self.start.saturating_add(self.step.saturating_mul(interval as u64 + 1))
    }

    /// The end of the last interval.
    #[must_use]
    pub const fn end(&self) -> u64 {
        self.timestamp(self.intervals.saturating_sub(1))
    }

    /// Length of an interval in seconds.
    #[must_use]
    pub fn step_seconds(&self) -> f64 {
        self.step as f64 / SECOND as f64
    }

    /// The interval that a time is in.
    #[must_use]
    pub const fn interval(&self, time: u64) -> Option<u32> {
        let Some(offset) = time.checked_sub(self.start) else { return None };
        let Some(interval) = offset.checked_div(self.step) else { return None };
        if interval < self.intervals as u64 { Some(interval as u32) } else { None }
    }
}

/// The default step of a range query; all in nanoseconds.
#[must_use]
pub fn default_step(range: u64) -> u64 {
    let step = range / INTERVALS_AIM;
    if range < MINUTE {
        return (step / STEP_UNIT_SHORT * STEP_UNIT_SHORT).max(STEP_UNIT_SHORT);
    }

    let period = ROLLUP_PERIODS.into_iter().find(|period| 2 * step >= *period);
    let shortest = SHORTEST_PERIODS.into_iter().find(|period| range >= INTERVALS_MIN * period);
    let unit = period.or(shortest).unwrap_or(SECOND);
    (step / unit * unit).max(unit)
}

/// Checks how many points a range has with a step; all in nanoseconds.
///
/// # Errors
/// The smallest step with which it has no more than `points_max`, in whole milliseconds, if it has more.
pub fn check_points(range: u64, step: u64, points_max: u64) -> Result<(), u64> {
    let points_max = points_max.max(1);
    if step > 0 && range / step <= points_max {
        return Ok(());
    }
    Err(range.div_ceil(points_max).div_ceil(MILLISECOND).saturating_mul(MILLISECOND).max(MILLISECOND))
}

/// Finds the intervals of many times without divisions.
#[derive(Clone, Copy, Debug)]
pub struct Intervals {
    start: u64,
    /// Nanoseconds from `start` on that have an interval.
    covered: u64,
    step: u64,
    /// Intervals per nanosecond, times 2^64, rounded down.
    per_nanosecond: u64,
}

impl Intervals {
    /// The time is outside of all intervals.
    pub const NONE: u32 = u32::MAX;

    /// Prepares the lookup for a grid.
    pub fn new(grid: &Grid) -> Self {
        let step = grid.step.max(1);
        Self {
            start: grid.start,
            covered: grid.step.saturating_mul(u64::from(grid.intervals)),
            step,
            per_nanosecond: u64::MAX / step,
        }
    }

    /// The interval of a time in Unix nanoseconds.
    #[inline]
    pub fn of(&self, time: i64) -> u32 {
        let offset = time.cast_unsigned().wrapping_sub(self.start);
        // Rounding makes it too low by one at most.
        let about = ((u128::from(offset) * u128::from(self.per_nanosecond)) >> u64::BITS) as u64;
        let interval = about + u64::from(offset - about * self.step >= self.step);
        if offset < self.covered { interval as u32 } else { Self::NONE }
    }

    /// The interval that has all these times; none if there is no such interval, or no time.
    pub fn of_all(&self, times: &[i64]) -> Option<u32> {
        /// Times that are tested without an early exit, which compiles to SIMD code.
        const CHUNK_TIMES: usize = 256;

        let interval = Some(self.of(*times.first()?)).filter(|interval| *interval != Self::NONE)?;
        let offset = u64::from(interval) * self.step;
        let start = self.start.wrapping_add(offset);
        let last = self.step.min(self.covered - offset) - 1;

        // The sign bit is set if a time lies before or after the interval.
        let signs = |time: &i64| {
            let since_start = time.cast_unsigned().wrapping_sub(start);
            (since_start | last.wrapping_sub(since_start)).cast_signed()
        };
        let is_inside = |times: &[i64]| times.iter().map(signs).fold(0, |all, sign| all | sign) >= 0;
        times.chunks(CHUNK_TIMES).all(is_inside).then_some(interval)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn times_share_an_interval_up_to_its_edges() {
        let intervals = Intervals::new(&Grid { start: 100, step: 10, intervals: 3 });
        assert_eq!(intervals.of_all(&[115, 110, 119]), Some(1));

        let late_outlier = [vec![115; 1_000], vec![120]].concat();
        for times in [&[115, 109][..], &late_outlier, &[115, -1], &[115, i64::MIN], &[99], &[130], &[]] {
            assert_eq!(intervals.of_all(times), None, "{times:?}");
        }
    }

    #[test]
    fn range_has_one_leading_interval_and_ends_aligned() {
        let grid = Grid::range(60 * SECOND, 120 * SECOND, MINUTE);
        assert_eq!(grid, Grid { start: 0, step: MINUTE, intervals: 2 });
        assert_eq!((grid.timestamp(0), grid.timestamp(1)), (60 * SECOND, 120 * SECOND));
        let grid = Grid::range(100 * SECOND, 1900 * SECOND, 28 * SECOND);
        assert_eq!(grid.start, 56 * SECOND);
        assert_eq!(grid.timestamp(grid.intervals - 1), 1904 * SECOND);
    }

    #[test]
    fn intervals_hold_their_start_and_not_their_end() {
        let grid = Grid::range(100, 200, 10);
        assert_eq!(grid.start, 90);
        assert_eq!(grid.interval(89), None);
        assert_eq!(grid.interval(90), Some(0));
        assert_eq!(grid.interval(99), Some(0));
        assert_eq!(grid.interval(100), Some(1));
        assert_eq!(grid.interval(199), Some(10));
        assert_eq!(grid.interval(200), None);
        let instant = Grid::instant(100, 200);
        assert_eq!(instant.interval(99), None);
        assert_eq!(instant.interval(100), Some(0));
        assert_eq!(instant.interval(199), Some(0));
        assert_eq!(instant.interval(200), None, "the next query counts it");
        assert_eq!(instant.timestamp(0), 200);
    }

    #[test]
    fn default_steps() {
        let cases = [
            (10 * SECOND, 50 * MILLISECOND),
            (48 * SECOND, 200 * MILLISECOND),
            (2 * MINUTE, SECOND),
            (5 * MINUTE, 15 * SECOND),
            (15 * MINUTE, MINUTE),
            (HOUR, MINUTE),
            (3 * HOUR, MINUTE),
            (6 * HOUR, MINUTE),
            (12 * HOUR, 5 * MINUTE),
            (24 * HOUR, 5 * MINUTE),
            (4 * 24 * HOUR, 20 * MINUTE),
            (7 * 24 * HOUR, HOUR),
            (30 * 24 * HOUR, 3 * HOUR),
            (0, 50 * MILLISECOND),
        ];
        for (range, step) in cases {
            assert_eq!(default_step(range), step, "range {range}");
        }
    }

    #[test]
    fn too_many_points_name_a_step_that_is_allowed() {
        assert_eq!(check_points(100 * SECOND, SECOND, 100), Ok(()));
        assert_eq!(check_points(24 * HOUR, SECOND, 10_000), Err(8_640 * MILLISECOND));
        assert_eq!(check_points(24 * HOUR, 8_640 * MILLISECOND, 10_000), Ok(()));
        assert_eq!(check_points(24 * HOUR, 0, 10_000), Err(8_640 * MILLISECOND));
    }

    proptest! {
        #[test]
        fn fast_intervals_are_the_intervals(
            start in 0u64..4_000_000_000_000_000_000, step in 1u64..100_000_000_000, intervals in 1u32..20_000,
            at in 0.0..1.1f64, edge in 0u64..3,
        ) {
            let grid = Grid { start, step, intervals };
            let fast = Intervals::new(&grid);
            let anywhere = start + (at * (step * u64::from(intervals)) as f64) as u64;
            let edge = (start + (anywhere - start) / step * step + edge).saturating_sub(1);
            for time in [anywhere, edge, start.saturating_sub(1), start, start + 1] {
                let found = Some(fast.of(time.cast_signed())).filter(|interval| *interval != Intervals::NONE);
                prop_assert_eq!(found, grid.interval(time));
            }
        }
    }
}
