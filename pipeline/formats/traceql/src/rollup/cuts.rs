//! Where the time range and the intervals of a metrics query cut periods.

use std::ops::Range;

use vivace_proto::internal::Search;
use vivace_proto::internal::search::Kind;

use crate::Grid;

/// The borders of a metrics query. All times are Unix nanoseconds.
#[derive(Clone, Debug)]
pub struct Cuts {
    pub(super) grid: Grid,
    /// The starts that count: they are in the range of the search, and in an interval.
    range: Range<u64>,
}

impl Cuts {
    /// None if the search is no metrics query.
    #[must_use]
    pub fn of(search: &Search) -> Option<Self> {
        let Some(Kind::Series(kind)) = &search.kind else { return None };
        let end = if (search.start, search.end) == (0, 0) { u64::MAX } else { search.end };
        Some(Self::new(
            Grid { start: kind.grid_start, step: kind.step, intervals: kind.intervals },
            search.start..end,
        ))
    }

    pub(super) fn new(grid: Grid, range: Range<u64>) -> Self {
        let end = grid.start.saturating_add(grid.step.saturating_mul(grid.intervals.into()));
        Self { grid, range: range.start.max(grid.start)..range.end.min(end) }
    }

    /// The part of a time that the query counts.
    #[must_use]
    pub fn clip(&self, time: &Range<u64>) -> Option<Range<u64>> {
        Some(time.start.max(self.range.start)..time.end.min(self.range.end)).filter(|time| !time.is_empty())
    }

    /// The borders within a time that are not multiples of `period`.
    pub fn within(&self, time: &Range<u64>, period: u64) -> impl Iterator<Item = u64> + use<> {
        let (Range { start, end }, time) = (self.clip(time).unwrap_or_default(), time.clone());
        let second = self.grid.interval(start).map_or(end, |interval| self.grid.timestamp(interval));
        let borders = (second..end).step_by(self.grid.step.max(1) as usize).chain([start, end]);
        borders.filter(move |border| time.start < *border && *border < time.end && border % period != 0)
    }

    /// The interval that counts all of a time.
    pub(super) fn interval(&self, time: &Range<u64>) -> Option<u32> {
        let interval = self.grid.interval(time.start)?;
        (self.range.start <= time.start && time.end <= self.range.end.min(self.grid.timestamp(interval)))
            .then_some(interval)
    }
}
