//! Units of time, in nanoseconds: the unit of [`UnixNanos`](crate::UnixNanos), and of the durations of spans.

/// The nanoseconds of a microsecond.
pub const MICROSECOND: u64 = 1_000;
/// The nanoseconds of a millisecond.
pub const MILLISECOND: u64 = 1_000 * MICROSECOND;
/// The nanoseconds of a second.
pub const SECOND: u64 = 1_000 * MILLISECOND;
/// The nanoseconds of a minute.
pub const MINUTE: u64 = 60 * SECOND;
/// The nanoseconds of an hour.
pub const HOUR: u64 = 60 * MINUTE;
/// The nanoseconds of a day.
pub const DAY: u64 = 24 * HOUR;
/// The nanoseconds of a week.
pub const WEEK: u64 = 7 * DAY;
