//! Divides a time range into steps, for curves and for finding changes.
//! Steps begin at multiples of their length, so that rollups and cached results answer while the range moves.

use std::ops::Range;

use vivace_api::changes::Timeline;
use vivace_model::UnixNanos;
use vivace_model::time_units::{DAY, HOUR, MILLISECOND, MINUTE, SECOND};
use vivace_traceql_evaluation::Grid;

/// The lengths of steps. Each divides a day; longer ones are whole days.
const STEPS: [u64; 10] =
    [SECOND, 5 * SECOND, 15 * SECOND, MINUTE, 5 * MINUTE, 15 * MINUTE, HOUR, 2 * HOUR, 4 * HOUR, 8 * HOUR];
/// A range has about so many steps at most.
const POINTS_MAX: u64 = 120;

/// The steps of a range, and of some time before it. They are numbered from the earliest on.
#[derive(Clone, Copy, Debug)]
pub struct Axis {
    /// The length of a step, in nanoseconds.
    pub step: u64,
    /// The number of steps before that in which the range starts.
    pub earlier: usize,
    /// The start of the earliest step.
    origin: u64,
    /// The end of the range, which may cut the last step.
    end: u64,
}

/// Nanoseconds as whole milliseconds.
pub const fn millis(nanos: u64) -> u64 {
    nanos / MILLISECOND
}

impl Axis {
    /// The shortest steps that are at least `step_min` long, and not too many.
    pub fn new(range: &Range<UnixNanos>, step_min: u64) -> Self {
        let start = range.start.0;
        let end = range.end.0.max(start);

        let shortest = (end - start).div_ceil(POINTS_MAX).max(step_min);
        let whole_days = shortest.next_multiple_of(DAY);
        let step = STEPS.into_iter().find(|step| *step >= shortest).unwrap_or(whole_days);

        Self::with_step(start..end, step)
    }

    /// Steps of this length.
    pub const fn with_step(time: Range<u64>, step: u64) -> Self {
        Self { step, earlier: 0, origin: time.start / step * step, end: time.end }
    }

    /// One step for all of a range.
    pub fn undivided(range: &Range<UnixNanos>) -> Self {
        let origin = range.start.0;
        let end = range.end.0.max(origin);
        Self { step: (end - origin).max(1), earlier: 0, origin, end }
    }

    /// Adds the whole steps of so much time before the range.
    pub fn looking_back(self, nanos: u64) -> Self {
        let steps = nanos.min(self.origin) / self.step;
        Self { earlier: self.earlier + steps as usize, origin: self.origin - steps * self.step, ..self }
    }

    /// The number of all steps, also of those before the range.
    #[allow(clippy::len_without_is_empty, reason = "nobody asks for that")]
    pub const fn len(self) -> usize {
        (self.end - self.origin).div_ceil(self.step) as usize
    }

    /// The steps of the range itself.
    pub const fn shown(self) -> Range<usize> {
        self.earlier..self.len()
    }

    /// The start of a step; after the last one, the end of the range.
    pub fn time(self, step: usize) -> u64 {
        self.origin.saturating_add(self.step.saturating_mul(step as u64)).min(self.end)
    }

    /// The time that these steps cover.
    pub fn times(self, steps: &Range<usize>) -> Range<u64> {
        self.time(steps.start)..self.time(steps.end)
    }

    /// How long these steps last.
    pub fn nanos(self, steps: &Range<usize>) -> u64 {
        self.time(steps.end).saturating_sub(self.time(steps.start))
    }

    /// All steps, as the intervals of an aggregate.
    pub const fn grid(self) -> Grid {
        Grid { start: self.origin, step: self.step, intervals: self.len() as u32 }
    }

    /// The steps of the range itself, as answers describe them.
    pub fn timeline(self) -> Timeline {
        Timeline {
            start_ms: millis(self.time(self.earlier)),
            end_ms: millis(self.end),
            step_ms: millis(self.step),
            points: self.shown().len(),
        }
    }
}
