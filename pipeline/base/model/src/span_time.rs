//! Decides which spans count towards the duration of their trace. Searches rank traces by start and duration alone, so
//! the rule reads nothing else. It also says which spans are long.

use std::ops::Range;

use crate::UnixNanos;
use crate::time_units::{DAY, MILLISECOND, MINUTE};

/// The durations of the spans that are judged by their end. Shorter ones count at most a minute early by their start,
/// and longer ones are errors of clocks.
pub const LONG_SPAN_NANOS: Range<u64> = MINUTE..7 * DAY;

/// The start that is stored for a part of a Zipkin span without any time, so that searches and retention treat it as
/// recent. It is the last nanosecond of a millisecond, which no Zipkin client can send: [`is_timed`] recognises it.
#[must_use]
pub const fn start_at_arrival(arrival: UnixNanos) -> u64 {
    (arrival.0 - arrival.0 % MILLISECOND).saturating_sub(1)
}

/// Whether a span says when it ran. Dates before 1970 wrap around, and appear after the year 2262.
#[must_use]
pub const fn is_timed(start: u64, duration: u64) -> bool {
    let is_arrival = duration == 0 && start % MILLISECOND == MILLISECOND - 1;
    start != 0 && start.saturating_add(duration) <= i64::MAX as u64 && !is_arrival
}

/// The first start and the last end of the timed spans, given starts and durations; `(u64::MAX, 0)` if there is none.
pub fn timed_range(spans: impl Iterator<Item = (u64, u64)>) -> (u64, u64) {
    spans
        .filter(|&(start, duration)| is_timed(start, duration))
        .fold((u64::MAX, 0), |(first, last), (start, duration)| {
            (first.min(start), last.max(start + duration))
        })
}
