//! Times, durations and numbers in answers: short, and written as arguments and queries take them.
//! So durations are Go's here, not those of `vivace_model::quantity`.

use std::ops::Range;
use std::time::Duration;

use jiff::Timestamp;
use vivace_model::{UnixNanos, go_duration, quantity};

const DIGITS: u32 = 4;

/// RFC 3339, to the millisecond.
pub(super) fn time(at: UnixNanos) -> String {
    Timestamp::from_millisecond(at.as_millis() as i64)
        .expect("64 bits of nanoseconds end in 2554")
        .to_string()
}

pub(super) fn during(range: &Range<UnixNanos>) -> String {
    format!("from {} to {}", time(range.start), time(range.end))
}

/// With four significant digits.
pub(super) fn duration(nanos: u64) -> String {
    let step = 10_u64.pow(nanos.checked_ilog10().unwrap_or(0).saturating_sub(DIGITS - 1));
    go_duration(Duration::from_nanos(nanos.saturating_add(step / 2) / step * step))
}

/// With four significant digits, or all before the point; `-` if there is none.
pub(super) fn number(value: f64) -> String {
    if value.is_nan() {
        return "-".to_owned();
    }
    if value != 0.0 && !(1e-9..1e15).contains(&value.abs()) {
        return format!("{value:.3e}");
    }
    quantity::significant(value, DIGITS)
}

pub(super) fn percent(part: u64, all: u64) -> String {
    quantity::percent(part as f64 / all.max(1) as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_durations_are_short() {
        let numbers =
            [0.0, 1200.0, 123_456.7, 0.001_234_56, -2.5, 1e300, f64::NAN, f64::INFINITY].map(number);
        assert_eq!(numbers, ["0", "1200", "123457", "0.001235", "-2.5", "1.000e300", "-", "inf"]);
        let durations = [0, 999, 1_234_567, 90_000_000_001].map(duration);
        assert_eq!(durations, ["0s", "999ns", "1.235ms", "1m30s"]);
        assert_eq!(time(UnixNanos(u64::MAX)), "2554-07-21T23:34:33.709Z");
    }
}
