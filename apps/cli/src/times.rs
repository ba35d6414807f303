//! Times and durations in the arguments and the output of commands.
//! Owns: the time zone of the terminal, which is that of `TZ` or of the system. Does not own: spellings (vivace-input).

use std::env;
use std::ops::Range;
use std::sync::LazyLock;
use std::time::Duration;

use anyhow::{Result, anyhow};
use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};
use vivace_input::{read_seconds_or_duration, read_time};
use vivace_keyword_parser::{NamedRange, TimeRange};
use vivace_model::duration_text::read_duration;
use vivace_model::{Clock, SystemClock, UnixNanos};

/// Read once, so that `--start now-1h --end now` is an hour.
static NOW: LazyLock<UnixNanos> = LazyLock::new(|| SystemClock.now());
static ZONE: LazyLock<TimeZone> = LazyLock::new(|| match TimeZone::try_system() {
    // What unit tests expect must not depend on the machine.
    _ if cfg!(test) => TimeZone::UTC,
    Ok(zone) => zone,
    // Local times are refused then, and times are shown in UTC.
    Err(_) if env::var("TZ").is_ok_and(|name| !["", "UTC", "Etc/UTC"].contains(&name.as_str())) => {
        TimeZone::unknown()
    }
    Err(_) => TimeZone::UTC,
});

/// A time; without an offset it is local.
pub fn time(text: &str) -> Result<UnixNanos> {
    read_time(text, *NOW, &ZONE).map_err(|error| anyhow!("it {error}"))
}

/// What words such as `yesterday` mean here and now.
pub(crate) fn range(named: &NamedRange) -> Result<TimeRange> {
    Ok(named.at(*NOW, &ZONE)?)
}

/// A duration with its unit.
pub fn duration(text: &str) -> Result<Duration> {
    Ok(read_duration(text)?)
}

/// A period or a step: a duration, or seconds.
pub fn period(text: &str) -> Result<Duration> {
    Ok(read_seconds_or_duration(text)?)
}

/// A time in the zone of the terminal.
pub fn local(at: UnixNanos) -> ZonedDateTime {
    Timestamp::from_nanosecond(at.0.into())
        .expect("64 bits of nanoseconds end in 2554")
        .to_zoned_datetime(ZONE.clone())
}

/// The zone of the terminal and its name, if a server can know it by that.
pub(crate) fn named_zone() -> Option<(&'static TimeZone, &'static str)> {
    ZONE.iana_name().map(|name| (&*ZONE, name))
}

/// Local time to the second, as in RFC 3339.
pub fn shown(at: UnixNanos) -> String {
    let at = local(at);
    let format = if at.offset().is_zero() { "%Y-%m-%dT%H:%M:%SZ" } else { "%Y-%m-%dT%H:%M:%S%:z" };
    at.strftime(format).to_string()
}

/// Local time to the minute, with its date unless that is today.
pub(crate) fn clock(at: UnixNanos) -> String {
    minute(at, !is_today(at))
}

/// The same to the second.
pub(crate) fn clock_with_seconds(at: UnixNanos) -> String {
    local(at).strftime(if is_today(at) { "%H:%M:%S" } else { "%Y-%m-%d %H:%M:%S" }).to_string()
}

/// `from 14:05 to 14:20`. If either end needs its date, both have one.
pub(crate) fn during(range: &Range<UnixNanos>) -> String {
    let with_date = !is_today(range.start) || !is_today(range.end);
    format!("from {} to {}", minute(range.start, with_date), minute(range.end, with_date))
}

fn is_today(at: UnixNanos) -> bool {
    local(at).date() == local(*NOW).date()
}

fn minute(at: UnixNanos, with_date: bool) -> String {
    let at = local(at);
    let text = at.strftime(if with_date { "%Y-%m-%d %H:%M" } else { "%H:%M" });

    // When clocks go back, an hour comes twice.
    let is_ambiguous = ZONE.to_ambiguous_timestamp(at.datetime()).is_ambiguous();
    if is_ambiguous { format!("{text}{}", at.strftime("%:z")) } else { text.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_shown_can_be_typed() {
        let at = UnixNanos::from_secs(1_780_000_000);
        assert_eq!((shown(at).as_str(), time(&shown(at)).unwrap()), ("2026-05-28T20:26:40Z", at));
        assert_eq!(time("now").unwrap().since(time("now-1h").unwrap()), Duration::from_secs(3600));
        assert!(time("soon").unwrap_err().to_string().contains("such as now-1h"));
    }

    #[test]
    fn a_range_of_a_day_has_both_dates() {
        let range = NOW.before(Duration::from_hours(25))..*NOW;
        assert_eq!(during(&range).matches('-').count(), 4, "{}", during(&range));
        assert!(!during(&(*NOW..*NOW)).contains('-'));
    }

    #[test]
    fn only_periods_need_no_unit() {
        assert_eq!(period("3600").unwrap(), duration("1 hour").unwrap());
        assert!(duration("500").unwrap_err().to_string().contains("with its unit"));
    }
}
