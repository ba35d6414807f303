//! Divides a time into the requests that Tempo can answer. Pure; all times are Unix nanoseconds.
//! Guarantee: the subranges cover the time once, and no cell of a subrange lies in two intervals of a grid.

use std::ops::Range;
use std::time::Duration;

use vivace_model::{UnixNanos, nanos};
use vivace_traceql::Grid;

use super::call::{PARTS_MAX, Version};
use super::error::{Cause, RemoteError};

pub(super) const MILLISECOND: u64 = 1_000_000;
/// Cells that are asked for at most, unless the grid itself has more intervals.
const CELLS_MAX: u64 = 4096;
/// Cells of one request; Tempo refuses more than 10,000.
const REQUEST_CELLS_MAX: u64 = 9000;

/// The time of one request for metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Subrange {
    pub(super) time: Range<u64>,
    /// The length of its cells, which end at multiples of it; none: it is one cell, for an instant query.
    pub(super) step: Option<u64>,
}

/// The requests for the spans of `time` in a grid, each of `length_max` at most. `exact_end`: another system counts
/// from its end on. Tempo's steps include their end, so the last subrange must be an instant query then.
pub(super) fn subranges(
    grid: Grid,
    time: Range<u64>,
    exact_end: bool,
    length_max: Duration,
    version: Version,
) -> Result<Vec<Subrange>, RemoteError> {
    let length_max = nanos(length_max);
    // Tempo's steps end at multiples of their length. Those of other grids are put together of shorter ones.
    let step = gcd(grid.start, grid.step).max(1);
    let cells = time.start.next_multiple_of(step)..(time.end - u64::from(exact_end)) / step * step;
    // Tempo 2 may add a step at each end before it checks the length.
    let added = if version < Version::Tempo(3, 0) { 2 } else { 0 };
    let each = (length_max / step).saturating_sub(added).min(REQUEST_CELLS_MAX) * step;
    let has_steps = grid.intervals > 1
        && step.is_multiple_of(MILLISECOND)
        && each > 0
        && !cells.is_empty()
        && (cells.end - cells.start) / step <= CELLS_MAX.max(grid.intervals.into());
    let (mut subranges, mut start) = (Vec::new(), time.start);
    while start < time.end {
        if subranges.len() == PARTS_MAX {
            return Err(too_long("steps, or its time range,"));
        }
        let (end, step) = match (has_steps && cells.contains(&start), grid.interval(start)) {
            (true, _) => (cells.end.min(start.saturating_add(each)), Some(step)),
            (false, _) if has_steps && start < cells.start => (cells.start, None),
            (false, Some(interval)) => (grid.timestamp(interval).min(start.saturating_add(length_max)), None),
            (false, None) => break,
        };
        subranges.push(Subrange { time: start..end.min(time.end), step });
        start = end;
    }
    Ok(subranges)
}

/// The time in whole seconds, as `start` and `end` of searches of `length_max` at most; the newest first.
pub(super) fn windows(
    time: Range<UnixNanos>,
    length_max: Duration,
) -> Result<Vec<[(&'static str, String); 2]>, RemoteError> {
    // To Tempo, 0 is no time.
    let (first, mut end) = (time.start.as_secs().max(1), time.end.0.div_ceil(1_000_000_000));
    let mut windows = Vec::new();
    while first < end {
        if windows.len() == PARTS_MAX {
            return Err(too_long("time range"));
        }
        // A last, incomplete second is a window of its own: its traces after the end could fill the limit.
        let length = if end > time.end.as_secs() { 1 } else { length_max.as_secs() };
        let start = first.max(end.saturating_sub(length));
        windows.push([("start", start.to_string()), ("end", end.to_string())]);
        end = start;
    }
    Ok(windows)
}

fn too_long(what: &str) -> RemoteError {
    RemoteError::new(
        Cause::Unsupported,
        format!("its {what} would take more than {PARTS_MAX} requests to Tempo"),
    )
}

const fn gcd(a: u64, b: u64) -> u64 {
    if b == 0 { a } else { gcd(b, a % b) }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const S: u64 = 1_000_000_000;

    #[test]
    fn a_step_that_straddles_the_switch_is_an_instant_query() {
        let grid = Grid::range(6000 * S, 9000 * S, 60 * S);
        let found =
            subranges(grid, grid.start..7230 * S, true, Duration::from_secs(900), Version::Tempo(2, 9))
                .unwrap();
        let found: Vec<_> =
            found.iter().map(|it| (it.time.start / S, it.time.end / S, it.step.is_some())).collect();
        assert_eq!(found, [(5940, 6720, true), (6720, 7200, true), (7200, 7230, false)]);
    }

    #[test]
    fn a_week_by_hours_takes_a_request_for_each_day() {
        let grid = Grid { start: 3600 * S, step: 3600 * S, intervals: 168 };
        let (limit, version) = (crate::Config::default().history_metrics_range_max, Version::Tempo(3, 0));
        assert_eq!(subranges(grid, grid.start..169 * 3600 * S, false, limit, version).unwrap().len(), 7);
    }

    #[test]
    fn steps_that_tempo_cannot_count_are_refused() {
        let grid = Grid { start: 6000 * S + 1, step: 10 * S, intervals: 256 };
        let error =
            subranges(grid, grid.start..8000 * S, true, Duration::from_secs(3600), Version::Tempo(3, 0))
                .unwrap_err();
        assert_eq!(error.cause, Cause::Unsupported);
    }

    proptest! {
        #[test]
        fn subranges_cover_the_time_once(
            (start, step, intervals) in (1000..2000_u64, 1..400_u64, 1..40_u32),
            (from, to) in (0.0..1.0_f64, 0.0..1.0_f64),
            (exact_end, length_max, major) in (any::<bool>(), 600..5000_u64, 2..4_u32),
        ) {
            let grid = Grid { start: start * S, step: step * S, intervals };
            let at = |share: f64| (start + (share * (step * u64::from(intervals)) as f64) as u64) * S;
            let time = at(from.min(to))..at(from.max(to)) + S;
            let (limit, version) = (Duration::from_secs(length_max), Version::Tempo(major, 0));
            let Ok(subranges) = subranges(grid, time.clone(), exact_end, limit, version) else {
                return Ok(());
            };
            let mut next = time.start;
            for Subrange { time, step } in &subranges {
                prop_assert!(time.start == next && !time.is_empty() && time.end - time.start <= length_max * S);
                prop_assert!(step.is_none_or(|step| time.start % step == 0 && time.end % step == 0));
                let cell = step.unwrap_or(time.end - time.start);
                for start in time.clone().step_by(cell as usize) {
                    prop_assert_eq!(grid.interval(start), grid.interval(start + cell - 1));
                }
                next = time.end;
            }
            prop_assert_eq!(next, time.end);
            prop_assert!(!exact_end || subranges.last().unwrap().step.is_none());
        }
    }
}
