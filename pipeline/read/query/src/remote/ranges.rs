//! Divides a time range into the requests that Tempo can answer. Pure; all times are Unix nanoseconds.
//! A cell is the time for which Tempo returns one value. An interval of Vivace's grid consists of one or more cells.
//! Guarantee: the subranges cover the time once, and no cell of a subrange lies in two intervals of a grid.

use std::ops::Range;
use std::time::Duration;

use vivace_model::time_units::{MILLISECOND, SECOND};
use vivace_model::{UnixNanos, nanos};
use vivace_traceql_evaluation::Grid;

use super::call::PARTS_MAX;
use super::version::Version;
use crate::remote_error::{Cause, RemoteError};

/// Cells that are asked for at most, unless the grid itself has more intervals.
const CELLS_MAX: u64 = 4096;
/// Cells of one request; Tempo refuses more than 10,000.
const REQUEST_CELLS_MAX: u64 = 9000;

/// The time of one request for metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Subrange {
    pub(super) time: Range<u64>,
    /// The length of its cells, which end at multiples of it. Without a step, it is one cell of an instant query.
    pub(super) step: Option<u64>,
}

/// The parameters `start` and `end` of a search, in seconds.
pub(super) type SearchWindow = [(&'static str, String); 2];

/// The part of a time range that range queries can cover.
struct Steps {
    /// It begins and ends at multiples of `step`.
    time: Range<u64>,
    step: u64,
    /// The longest time of one request.
    request_length: u64,
}

impl Steps {
    /// None if only instant queries can answer for the grid.
    fn within(time: Range<u64>, grid: Grid, length_max: u64, version: Version) -> Option<Self> {
        // Tempo's steps end at multiples of their length. Those of other grids are put together of shorter ones.
        let step = gcd(grid.start, grid.step).max(1);
        if grid.intervals <= 1 || !step.is_multiple_of(MILLISECOND) {
            return None;
        }

        let start = time.start.next_multiple_of(step);
        let end = time.end / step * step;
        let cells = end.saturating_sub(start) / step;
        if cells == 0 || cells > CELLS_MAX.max(grid.intervals.into()) {
            return None;
        }

        let request_cells = (length_max / step).saturating_sub(version.added_steps()).min(REQUEST_CELLS_MAX);
        if request_cells == 0 {
            return None;
        }

        Some(Self { time: start..end, step, request_length: request_cells * step })
    }
}

/// The requests for the spans of `time` in a grid, each of `length_max` at most.
///
/// `exact_end` says that another system counts from the end of `time` on. Tempo's steps include their end, so the last
/// subrange must be an instant query then.
pub(super) fn subranges(
    grid: Grid,
    time: Range<u64>,
    exact_end: bool,
    length_max: Duration,
    version: Version,
) -> Result<Vec<Subrange>, RemoteError> {
    let length_max = nanos(length_max);
    let steps_end = if exact_end { time.end - 1 } else { time.end };
    let steps = Steps::within(time.start..steps_end, grid, length_max, version);

    let mut subranges = Vec::new();
    let mut start = time.start;

    while start < time.end {
        if subranges.len() == PARTS_MAX {
            return Err(too_many_requests("steps, or its time range,"));
        }

        let mut subrange = match &steps {
            // An instant query covers the time before the first step.
            Some(steps) if start < steps.time.start => Subrange { time: start..steps.time.start, step: None },
            Some(steps) if start < steps.time.end => {
                let end = steps.time.end.min(start.saturating_add(steps.request_length));
                Subrange { time: start..end, step: Some(steps.step) }
            }
            // After the last step, or without steps, each interval takes at least one instant query.
            _ => {
                let Some(interval) = grid.interval(start) else { break };
                let end = grid.timestamp(interval).min(start.saturating_add(length_max));
                Subrange { time: start..end, step: None }
            }
        };

        subrange.time.end = subrange.time.end.min(time.end);
        start = subrange.time.end;
        subranges.push(subrange);
    }

    Ok(subranges)
}

/// Divides the time into windows of whole seconds, each of `length_max` at most. The newest comes first.
pub(super) fn search_windows(
    time: Range<UnixNanos>,
    length_max: Duration,
) -> Result<Vec<SearchWindow>, RemoteError> {
    // Tempo takes 0 for a missing time.
    let first_second = time.start.as_secs().max(1);
    let mut end = time.end.0.div_ceil(SECOND);
    let mut windows = Vec::new();

    while first_second < end {
        if windows.len() == PARTS_MAX {
            return Err(too_many_requests("time range"));
        }

        // A last, incomplete second is a window of its own: its traces after the end could fill the limit.
        let is_incomplete_second = end > time.end.as_secs();
        let length = if is_incomplete_second { 1 } else { length_max.as_secs() };
        let start = first_second.max(end.saturating_sub(length));

        windows.push([("start", start.to_string()), ("end", end.to_string())]);
        end = start;
    }

    Ok(windows)
}

fn too_many_requests(what: &str) -> RemoteError {
    let reason = format!("its {what} would take more than {PARTS_MAX} requests to Tempo");
    RemoteError::new(Cause::Unsupported, reason)
}

const fn gcd(a: u64, b: u64) -> u64 {
    if b == 0 { a } else { gcd(b, a % b) }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use vivace_model::time_units::HOUR;

    use super::*;

    #[test]
    fn a_step_that_straddles_the_switch_is_an_instant_query() {
        let grid = Grid::range(6000 * SECOND, 9000 * SECOND, 60 * SECOND);
        let time = grid.start..7230 * SECOND;

        let found = subranges(grid, time, true, Duration::from_secs(900), Version::Tempo(2, 9)).unwrap();

        let step = Some(60 * SECOND);
        let expected = [
            Subrange { time: 5940 * SECOND..6720 * SECOND, step },
            Subrange { time: 6720 * SECOND..7200 * SECOND, step },
            Subrange { time: 7200 * SECOND..7230 * SECOND, step: None },
        ];
        assert_eq!(found, expected);
    }

    #[test]
    fn a_week_by_hours_takes_a_request_for_each_day() {
        let grid = Grid { start: HOUR, step: HOUR, intervals: 168 };
        let length_max = crate::Config::default().history_metrics_range_max;

        let found = subranges(grid, HOUR..169 * HOUR, false, length_max, Version::Tempo(3, 0)).unwrap();

        assert_eq!(found.len(), 7);
    }

    #[test]
    fn steps_that_tempo_cannot_count_are_refused() {
        let grid = Grid { start: 6000 * SECOND + 1, step: 10 * SECOND, intervals: 256 };
        let time = grid.start..8000 * SECOND;

        let error = subranges(grid, time, true, Duration::from_secs(3600), Version::Tempo(3, 0)).unwrap_err();

        assert_eq!(error.cause, Cause::Unsupported);
    }

    proptest! {
        #[test]
        fn subranges_cover_the_time_once(
            (start, step, intervals) in (1000..2000_u64, 1..400_u64, 1..40_u32),
            (from, to) in (0.0..1.0_f64, 0.0..1.0_f64),
            (exact_end, length_max, major) in (any::<bool>(), 600..5000_u64, 2..4_u32),
        ) {
            let grid = Grid { start: start * SECOND, step: step * SECOND, intervals };
            let grid_seconds = (step * u64::from(intervals)) as f64;
            let time_at = |share: f64| (start + (share * grid_seconds) as u64) * SECOND;
            let time = time_at(from.min(to))..time_at(from.max(to)) + SECOND;

            let limit = Duration::from_secs(length_max);
            let version = Version::Tempo(major, 0);
            let Ok(subranges) = subranges(grid, time.clone(), exact_end, limit, version) else {
                return Ok(());
            };

            let mut covered_until = time.start;
            for Subrange { time, step } in &subranges {
                prop_assert_eq!(time.start, covered_until);
                prop_assert!(!time.is_empty());
                prop_assert!(time.end - time.start <= length_max * SECOND);
                prop_assert!(step.is_none_or(|step| time.start % step == 0 && time.end % step == 0));

                let cell = step.unwrap_or(time.end - time.start);
                for start in time.clone().step_by(cell as usize) {
                    prop_assert_eq!(grid.interval(start), grid.interval(start + cell - 1));
                }
                covered_until = time.end;
            }

            prop_assert_eq!(covered_until, time.end);
            prop_assert!(!exact_end || subranges.last().unwrap().step.is_none());
        }
    }
}
