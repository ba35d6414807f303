//! Times as people and programs write them.
//! jiff reads dates, times of day and offsets. It has no words such as `yesterday` or `now-1h`, and does not tell the
//! unit of a Unix time.
//! Guarantee: a text has one meaning or none. A local time that a change of clocks skips or repeats is refused.

use jiff::Timestamp;
use jiff::civil::{Date, DateTime, Time};
use jiff::fmt::strtime::BrokenDownTime;
use jiff::fmt::temporal::DateTimeParser;
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};
use vivace_model::UnixNanos;
use vivace_model::duration_text::read_duration;
use vivace_model::time_units::SECOND;

/// A number below this counts seconds, and each three digits more make the unit a thousand times smaller. That holds
/// for all times since 1973.
const SECONDS_MAX: u64 = 100_000_000_000;
/// Bytes of `2026-12-23`.
const DATE_BYTES: usize = 10;
/// The `strptime` formats of a time of day. The first that fits counts, so each stands before its prefixes.
const CLOCK_FORMATS: [&str; 5] = ["%I:%M:%S%.f %p", "%I:%M %p", "%I %p", "%H:%M:%S%.f", "%H:%M"];

/// Why a text is no time. The message follows the name of an option or a parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TimeError {
    /// None of the spellings.
    #[error(
        "must be a time, such as now-1h, 14:05, yesterday 14:05, 2026-01-31, 2026-01-31T14:05:00+01:00, or a Unix time"
    )]
    Unknown,
    /// Before the epoch.
    #[error("must be a time since 1970")]
    Early,
    /// Clocks were put forward.
    #[error("must be a time that exists, but a change of clocks skipped it: add an offset, such as {0}")]
    Skipped(Offset),
    /// Clocks were put back.
    #[error("must be a time that was only once, but a change of clocks repeated it: add {0} or {1}")]
    Repeated(Offset, Offset),
    /// It is a local time, and the zone is [`TimeZone::unknown`].
    #[error("must be a time with an offset or Z, as the time zone is unknown: check TZ")]
    NoZone,
}

/// Reads a Unix time in any unit; `now`, `now-1h`, `1h ago`; or a day, a time of day, or both, with an offset or in
/// `zone`. A day alone is its start; a time of day alone is today's.
///
/// # Errors
/// [`TimeError`] says what to write instead.
pub fn read_time(text: &str, now: UnixNanos, zone: &TimeZone) -> Result<UnixNanos, TimeError> {
    let text = text.trim().trim_matches(['"', '\'', ',']).trim();
    if let Some(time) = unix_time(text).or_else(|| relative(text, now)) {
        return Ok(time);
    }
    let written = Written::read(&text.to_lowercase()).ok_or(TimeError::Unknown)?;
    since_epoch(written.resolve(now, zone)?)
}

/// The same for the end of a range: a day alone is its end.
pub fn read_end(text: &str, now: UnixNanos, zone: &TimeZone) -> Result<UnixNanos, TimeError> {
    let Some(written) = Written::read(&text.to_lowercase()).filter(|written| written.clock.is_none()) else {
        return read_time(text, now, zone);
    };

    let next_day = match written.day {
        Day::AfterToday(days) => Day::AfterToday(days + 1),
        Day::Date(date) => Day::Date(date.tomorrow().map_err(|_| TimeError::Unknown)?),
    };
    since_epoch(Written { day: next_day, ..written }.resolve(now, zone)?)
}

fn since_epoch(time: Timestamp) -> Result<UnixNanos, TimeError> {
    let nanoseconds = u128::try_from(time.as_nanosecond()).map_err(|_| TimeError::Early)?;
    Ok(UnixNanos(u64::try_from(nanoseconds).unwrap_or(u64::MAX)))
}

/// Seconds, milliseconds, microseconds or nanoseconds since the epoch, told apart by their size.
#[must_use]
pub fn time_of_number(number: u64) -> UnixNanos {
    UnixNanos(number.saturating_mul(unit_of(number)))
}

/// Nanoseconds of the unit that a number counts.
fn unit_of(number: u64) -> u64 {
    [SECOND, 1_000_000, 1_000].into_iter().find(|unit| number / (SECOND / unit) < SECONDS_MAX).unwrap_or(1)
}

fn unix_time(text: &str) -> Option<UnixNanos> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let exact = whole.parse::<u64>().ok().zip(billionths(fraction));
    let with_exponent = || {
        let number = text.parse::<f64>().ok().filter(|number| (0.0..1e19).contains(number))?;
        Some((number as u64, (number.fract() * 1e9) as u32))
    };
    let (whole, billionths) = exact.or_else(with_exponent)?;
    Some(UnixNanos(time_of_number(whole).0.saturating_add(u64::from(billionths) * unit_of(whole) / SECOND)))
}

/// Of the digits after a decimal point.
fn billionths(digits: &str) -> Option<u32> {
    digits.bytes().all(|byte| byte.is_ascii_digit()).then(|| format!("{digits:0<9.9}").parse().ok())?
}

fn relative(text: &str, now: UnixNanos) -> Option<UnixNanos> {
    let Some(rest) = text.get(..3).filter(|word| word.eq_ignore_ascii_case("now")).map(|_| &text[3..]) else {
        let ago = text.strip_prefix('-').or_else(|| text.strip_suffix("ago")).unwrap_or(text);
        return Some(now.before(read_duration(ago).ok()?));
    };
    match rest.trim_start().split_at_checked(1) {
        None if rest.is_empty() => Some(now),
        Some(("-", duration)) => Some(now.before(read_duration(duration).ok()?)),
        Some(("+", duration)) => Some(now.after(read_duration(duration).ok()?)),
        // A plus that was not encoded arrives as a blank.
        _ => Some(now.after(read_duration(rest.strip_prefix(' ')?).ok()?)),
    }
}

fn in_zone(local: DateTime, zone: &TimeZone) -> Result<Timestamp, TimeError> {
    match zone.to_ambiguous_timestamp(local).offset() {
        _ if zone.is_unknown() => Err(TimeError::NoZone),
        AmbiguousOffset::Unambiguous { offset } => offset.to_timestamp(local).map_err(|_| TimeError::Unknown),
        AmbiguousOffset::Gap { after, .. } => Err(TimeError::Skipped(after)),
        AmbiguousOffset::Fold { before, after } => Err(TimeError::Repeated(before, after)),
    }
}

/// A day, a time of day and an offset, as far as they are given.
struct Written {
    day: Day,
    clock: Option<Time>,
    offset: Option<Offset>,
}

enum Day {
    AfterToday(i8),
    Date(Date),
}

impl Written {
    /// Of a text in lower case.
    fn read(text: &str) -> Option<Self> {
        let (day, rest) = day(text).map_or((None, text), |(day, rest)| (Some(day), rest));
        let rest = rest.trim_start_matches([' ', ',']);
        let rest = rest.strip_prefix("at ").or_else(|| rest.strip_prefix('t')).unwrap_or(rest);
        // Python's logs have a decimal comma.
        let rest = rest.replace(',', ".");
        let (clock, rest) = clock(&rest).map_or((None, rest.as_str()), |(clock, rest)| (Some(clock), rest));
        let offset = match rest.trim() {
            "" => None,
            "z" | "utc" | "gmt" => Some(Offset::UTC),
            // After a day alone, digits are no offset: `today-1`, `2026-12-23 14`.
            _ => Some(clock.and(offset(rest))?),
        };
        let day = day.or_else(|| clock.map(|_| Day::AfterToday(0)))?;
        Some(Self { day, clock, offset })
    }

    fn resolve(self, now: UnixNanos, zone: &TimeZone) -> Result<Timestamp, TimeError> {
        let zone = self.offset.map_or_else(|| zone.clone(), TimeZone::fixed);
        let date = match self.day {
            Day::Date(date) => Ok(date),
            Day::AfterToday(days) => Timestamp::from_nanosecond(now.0.into())
                .and_then(|now| zone.to_datetime(now).date().checked_add(jiff::Span::new().days(days))),
        };
        let date = date.map_err(|_| TimeError::Unknown)?;
        match self.clock {
            // Where clocks change at midnight, a day still has one start.
            None if !zone.is_unknown() => zone.to_timestamp(date.into()).map_err(|_| TimeError::Unknown),
            clock => in_zone(date.to_datetime(clock.unwrap_or_default()), &zone),
        }
    }
}

/// The day that a text begins with, and the rest.
fn day(text: &str) -> Option<(Day, &str)> {
    let named = [("today", 0), ("yesterday", -1), ("tomorrow", 1)]
        .into_iter()
        .find_map(|(name, days)| Some((Day::AfterToday(days), text.strip_prefix(name)?)));
    named.or_else(|| {
        let (date, rest) = text.split_at_checked(DATE_BYTES)?;
        let date = date.replace('/', "-");
        (date.matches('-').count() == 2).then_some((Day::Date(date.parse().ok()?), rest))
    })
}

/// The time of day that a text begins with, and the rest: `14:05`, `14:05:09.123`, `2pm`.
fn clock(text: &str) -> Option<(Time, &str)> {
    let (clock, length) =
        CLOCK_FORMATS.into_iter().find_map(|format| BrokenDownTime::parse_prefix(format, text).ok())?;
    Some((clock.to_time().ok()?, &text[length..]))
}

/// `+01:00`, `-0500`, `+01`, `gmt+0100`; `+0100 cet` as Go prints it; ` 01:00` of a plus that was not encoded.
fn offset(text: &str) -> Option<Offset> {
    let signed = match text.strip_prefix(' ') {
        Some(digits) if digits.starts_with(|first: char| first.is_ascii_digit()) => format!("+{digits}"),
        _ => text.trim().trim_start_matches("utc").trim_start_matches("gmt").to_owned(),
    };
    let (offset, name) = signed.split_once(' ').unwrap_or((&signed, ""));
    if !offset.starts_with(['+', '-']) || !name.bytes().all(|byte| byte.is_ascii_lowercase()) {
        return None;
    }
    DateTimeParser::new().parse_time_zone(offset).ok()?.to_fixed_offset().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const BERLIN: &str = "CET-1CEST,M3.5.0,M10.5.0/3";

    fn at(text: &str) -> UnixNanos {
        UnixNanos(text.parse::<Timestamp>().unwrap().as_nanosecond().try_into().unwrap())
    }

    fn read(text: &str, zone: &str) -> Result<UnixNanos, TimeError> {
        read_time(text, at("2026-05-28T20:26:40Z"), &TimeZone::posix(zone).unwrap())
    }

    #[test]
    fn the_cases_of_the_page_have_the_same_meaning() {
        let cases = crate::cases("times");
        let (now, zone) = (at(cases["now"].as_str().unwrap()), TimeZone::posix(BERLIN).unwrap());
        for (meaning, texts) in cases["meanings"].as_object().unwrap() {
            for text in texts.as_array().unwrap().iter().map(|text| text.as_str().unwrap()) {
                let expected = match meaning.as_str() {
                    "unknown" => Err(TimeError::Unknown),
                    "early" => Err(TimeError::Early),
                    "skipped" => Err(TimeError::Skipped(Offset::constant(2))),
                    "repeated" => Err(TimeError::Repeated(Offset::constant(2), Offset::constant(1))),
                    time => Ok(at(time)),
                };
                assert_eq!(read_time(text, now, &zone), expected, "{text}");
            }
        }
    }

    #[test]
    fn no_nanosecond_is_lost() {
        for text in ["1780000000000000001", "1780000000.000000001", "2026-05-28 20:26:40.000000001"] {
            assert_eq!(read(text, "UTC0"), Ok(UnixNanos(1_780_000_000_000_000_001)), "{text}");
        }
    }

    #[test]
    fn a_leap_second_is_the_second_before_it() {
        assert_eq!(read("2016-12-31T23:59:60Z", BERLIN), Ok(at("2016-12-31T23:59:59Z")));
    }

    #[test]
    fn a_far_end_is_the_last_time() {
        for text in ["99999999999", "18446744073709551615", "9000-01-01T00:00:00Z"] {
            assert_eq!(read(text, BERLIN), Ok(UnixNanos(u64::MAX)), "{text}");
        }
    }

    #[test]
    fn a_day_without_a_midnight_has_a_start() {
        assert_eq!(read("2026-03-08", "CST5CDT,M3.2.0/0,M11.1.0/1"), Ok(at("2026-03-08T05:00:00Z")));
    }

    #[test]
    fn an_unknown_zone_is_not_taken_for_utc() {
        let read = |text| read_time(text, UnixNanos::from_secs(60), &TimeZone::unknown());
        assert_eq!(["14:05", "today", "2026-01-31"].map(read), [Err(TimeError::NoZone); 3]);
        assert_eq!(["now", "00:01Z", "60"].map(read), [Ok(UnixNanos::from_secs(60)); 3]);
    }
}
