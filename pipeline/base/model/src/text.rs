//! Durations and counts as text.

use std::fmt::Display;
use std::time::Duration;

/// A duration as Go writes it: `1h30m0s`, `1.5s`, `100ms`.
#[must_use]
pub fn go_duration(duration: Duration) -> String {
    let (seconds, nanos) = (duration.as_secs(), u64::from(duration.subsec_nanos()));
    let rest = decimal(seconds % 60 * 1_000_000_000 + nanos, 1_000_000_000);
    match (seconds, nanos) {
        (0, 1..1_000) => format!("{nanos}ns"),
        (0, 1_000..1_000_000) => format!("{}µs", decimal(nanos, 1_000)),
        (0, 1_000_000..) => format!("{}ms", decimal(nanos, 1_000_000)),
        (..60, _) => format!("{rest}s"),
        (60..3600, _) => format!("{}m{rest}s", seconds / 60),
        _ => format!("{}h{}m{rest}s", seconds / 3600, seconds / 60 % 60),
    }
}

/// A number divided by a power of ten, exactly and without trailing zeros.
#[must_use]
pub fn decimal(number: u64, unit: u64) -> String {
    let text = format!("{}.{:0digits$}", number / unit, number % unit, digits = unit.ilog10() as usize);
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// `1 span`, `2 spans`.
pub fn counted(count: impl Display, noun: &str) -> String {
    let count = count.to_string();
    format!("{count} {noun}{}", if count == "1" { "" } else { "s" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_written_as_go_does() {
        for (nanoseconds, text) in [
            (0, "0s"),
            (1, "1ns"),
            (1_500, "1.5µs"),
            (100_000_000, "100ms"),
            (1_500_000_000, "1.5s"),
            (60_000_000_000, "1m0s"),
            (8_640_000_000, "8.64s"),
            (90_500_000_000, "1m30.5s"),
            (168 * 3_600_000_000_000, "168h0m0s"),
        ] {
            assert_eq!(go_duration(Duration::from_nanos(nanoseconds)), text);
        }
    }
}
