//! Steps of whole days that end at the midnights of a time zone, so that some are shorter or longer than others.
//! Owns: their edges, and their runs of equal length. Each run is a [`Grid`], which is all that jobs know.

use std::sync::Arc;

use jiff::civil::Date;
use jiff::tz::TimeZone;
use jiff::{Span, Timestamp};
use vivace_model::time_units::{DAY, SECOND};
use vivace_proto::internal::FoundSeries;
use vivace_traceql_evaluation::Grid;

/// Steps of whole weeks are counted from this Monday, and all others from the epoch, as in UTC.
const FIRST_MONDAY: Date = Date::constant(1970, 1, 5);
const EPOCH: Date = Date::constant(1970, 1, 1);
const DAYS_OF_WEEK: i64 = 7;

/// The intervals of a range query. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalDays {
    /// The usual length of an interval, in nanoseconds.
    step: u64,
    /// The start of each interval, and the end of the last. Unix nanoseconds, ascending; at least two.
    edges: Arc<[u64]>,
}

/// Neighbouring intervals of the same length.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Run {
    /// These intervals, numbered from 0.
    pub grid: Grid,
    /// The number of the first among all intervals.
    pub first: u32,
}

impl LocalDays {
    /// As [`Grid::range`]: the first interval ends at or before `start`, the last at or after `end`. None unless the
    /// step is whole days. It takes time for each interval, so their number must have been checked.
    #[must_use]
    pub fn range(start: u64, end: u64, step: u64, zone: &TimeZone) -> Option<Self> {
        if step == 0 || !step.is_multiple_of(DAY) {
            return None;
        }

        let days = i64::try_from(step / DAY).ok()?;
        let origin = if days % DAYS_OF_WEEK == 0 { FIRST_MONDAY } else { EPOCH };
        let start_date = zone.to_datetime(Timestamp::from_nanosecond(start.into()).ok()?).date();
        let start_day = start_date.duration_since(origin).as_hours() / 24;

        let mut edges: Vec<u64> = Vec::new();
        let mut day = (start_day.div_euclid(days) - 1) * days;
        while edges.len() < 2 || edges[edges.len() - 1] < end {
            let date = origin.checked_add(Span::new().try_days(day).ok()?).ok()?;
            let midnight = zone.to_timestamp(date.into()).ok()?.as_nanosecond();
            edges.push(u64::try_from(midnight.max(0)).ok()?);

            // Times before the epoch count as 0, and a zone may skip a date.
            if edges.len() > 1 && edges[edges.len() - 2] == edges[edges.len() - 1] {
                edges.pop();
            }
            day += days;
        }

        Some(Self { step, edges: edges.into() })
    }

    /// As many intervals of the usual length, from the same start.
    #[must_use]
    pub fn grid(&self) -> Grid {
        Grid { start: self.edges[0], step: self.step, intervals: (self.edges.len() - 1) as u32 }
    }

    /// The end of the last interval.
    #[must_use]
    pub fn end(&self) -> u64 {
        self.edges[self.edges.len() - 1]
    }

    /// The timestamp of the sample of an interval: its right edge.
    #[must_use]
    pub fn timestamp(&self, interval: u32) -> u64 {
        self.edges.get(interval as usize + 1).copied().unwrap_or_else(|| self.end())
    }

    /// Its intervals, as few regular grids as possible.
    #[must_use]
    pub fn runs(&self) -> Vec<Run> {
        let mut runs: Vec<Run> = Vec::new();
        for (number, edges) in (0..).zip(self.edges.windows(2)) {
            let step = edges[1] - edges[0];
            match runs.last_mut() {
                Some(run) if run.grid.step == step => run.grid.intervals += 1,
                _ => runs.push(Run { grid: Grid { start: edges[0], step, intervals: 1 }, first: number }),
            }
        }
        runs
    }

    /// The interval that a time is in.
    pub(crate) fn interval(&self, time: u64) -> Option<u32> {
        let started = self.edges.partition_point(|edge| *edge <= time);
        (1..self.edges.len()).contains(&started).then(|| started as u32 - 1)
    }

    /// The length of an interval in seconds.
    pub(crate) fn seconds(&self, interval: usize) -> f64 {
        (self.edges[interval + 1] - self.edges[interval]) as f64 / SECOND as f64
    }
}

impl Run {
    /// Gives series that were counted for this run the numbers of all intervals.
    pub fn renumber(&self, found: &mut FoundSeries) {
        for interval in found.intervals_mut() {
            *interval = interval.saturating_add(self.first);
        }
    }
}

#[cfg(test)]
mod tests {
    use vivace_model::time_units::{HOUR, WEEK};

    use super::*;

    const BERLIN: &str = "CET-1CEST,M3.5.0,M10.5.0/3";

    fn at(time: &str) -> u64 {
        time.parse::<Timestamp>().unwrap().as_nanosecond() as u64
    }

    fn days(start: &str, end: &str, step: u64, zone: &str) -> Option<LocalDays> {
        LocalDays::range(at(start), at(end), step, &TimeZone::posix(zone).unwrap())
    }

    /// The first interval, the hours of each, and the number of intervals of each run.
    fn runs(days: &LocalDays) -> Vec<(u32, u64, u32)> {
        days.runs().iter().map(|run| (run.first, run.grid.step / HOUR, run.grid.intervals)).collect()
    }

    #[test]
    fn days_on_which_clocks_change_are_runs_of_their_own() {
        let days = days("2026-03-27T12:00Z", "2026-10-27T12:00Z", DAY, BERLIN).unwrap();

        assert_eq!(runs(&days), [(0, 24, 3), (3, 23, 1), (4, 24, 209), (213, 25, 1), (214, 24, 2)]);
        assert_eq!(days.timestamp(0), at("2026-03-27T00:00+01"));
        assert_eq!(days.end(), at("2026-10-28T00:00+01"));
        assert_eq!(days.seconds(3), 23.0 * 3600.0);
    }

    #[test]
    fn an_interval_has_its_start_and_not_its_end() {
        let days = days("2026-03-29T12:00Z", "2026-03-30T12:00Z", DAY, BERLIN).unwrap();
        let midnight = at("2026-03-30T00:00+02");

        let times = [days.grid().start - 1, days.grid().start, midnight - 1, midnight, days.end()];
        assert_eq!(times.map(|time| days.interval(time)), [None, Some(0), Some(1), Some(2), None]);
    }

    #[test]
    fn weeks_begin_on_monday_also_between_whole_hours() {
        let weeks = days("2026-05-28T12:00Z", "2026-06-02T12:00Z", WEEK, "IST-5:30").unwrap();
        assert_eq!(weeks.grid(), Grid { start: at("2026-05-18T00:00+05:30"), step: WEEK, intervals: 3 });
    }

    #[test]
    fn days_in_utc_are_those_of_a_grid() {
        for (start, end, step) in
            [(100 * DAY, 107 * DAY, DAY), (100 * DAY + 1, 107 * DAY + 1, 3 * DAY), (1, 2, DAY)]
        {
            let days = LocalDays::range(start, end, step, &TimeZone::UTC).unwrap();
            assert_eq!(days.grid(), Grid::range(start, end, step));
        }
    }

    #[test]
    fn other_steps_and_times_beyond_any_calendar_have_no_days() {
        assert_eq!(days("2026-05-28T12:00Z", "2026-06-02T12:00Z", 36 * HOUR, BERLIN), None);
        assert_eq!(LocalDays::range(u64::MAX - 1, u64::MAX, DAY, &TimeZone::UTC), None);
    }
}
