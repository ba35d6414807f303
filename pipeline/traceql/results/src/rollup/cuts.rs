//! Where the time range and the intervals of a metrics query cut periods.

use std::ops::Range;

use vivace_proto::internal::Search;
use vivace_proto::internal::search::Kind;
use vivace_traceql_evaluation::Grid;

/// The borders of a metrics query. All times are Unix nanoseconds.
#[derive(Clone, Debug)]
pub struct Cuts {
    grid: Grid,
    /// The starts that count: they are in the range of the search, and in an interval.
    range: Range<u64>,
}

impl Cuts {
    /// None if the search is no metrics query.
    #[must_use]
    pub fn of(search: &Search) -> Option<Self> {
        let Some(Kind::Series(kind)) = &search.kind else { return None };
        let grid = Grid { start: kind.grid_start, step: kind.step, intervals: kind.intervals };

        let is_for_any_time = search.start == 0 && search.end == 0;
        let end = if is_for_any_time { u64::MAX } else { search.end };
        Some(Self::new(grid, search.start..end))
    }

    pub(super) fn new(grid: Grid, range: Range<u64>) -> Self {
        let grid_end = grid.start.saturating_add(grid.step.saturating_mul(grid.intervals.into()));
        Self { grid, range: range.start.max(grid.start)..range.end.min(grid_end) }
    }

    /// The part of a time that the query counts.
    #[must_use]
    pub fn clip(&self, time: &Range<u64>) -> Option<Range<u64>> {
        let clipped = time.start.max(self.range.start)..time.end.min(self.range.end);
        (!clipped.is_empty()).then_some(clipped)
    }

    /// The borders within a time that are not multiples of `period`.
    pub fn within(&self, time: &Range<u64>, period: u64) -> impl Iterator<Item = u64> + use<> {
        let Range { start, end } = self.clip(time).unwrap_or_default();
        let first_step_end = self.grid.interval(start).map_or(end, |interval| self.grid.timestamp(interval));
        let step_ends = (first_step_end..end).step_by(self.grid.step.max(1) as usize);

        let time = time.clone();
        let cuts =
            move |border: &u64| time.start < *border && *border < time.end && !border.is_multiple_of(period);
        step_ends.chain([start, end]).filter(cuts)
    }

    /// The interval that counts all of a time.
    #[must_use]
    pub fn interval(&self, time: &Range<u64>) -> Option<u32> {
        let interval = self.grid.interval(time.start)?;
        let end = self.range.end.min(self.grid.timestamp(interval));
        (self.range.start <= time.start && time.end <= end).then_some(interval)
    }
}
