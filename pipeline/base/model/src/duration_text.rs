//! Reads and writes durations for settings, overrides, alert rules, the API, the terminal and keywords.
//! The module also serves as `#[serde(with)]`.
//! Does not own: the literals of TraceQL, which follow Tempo, and rounding for people (`quantity`).
//! Guarantee: a duration reads back exactly as it was written. The web UI reads alike, which the `cases.json` of
//! vivace-input tests.

use std::fmt;
use std::time::Duration;

use jiff::fmt::friendly::{Designator, SpanPrinter};
use jiff::{Span, SpanRelativeTo};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

const DAY: Duration = Duration::from_hours(24);
/// A month has 30.44 days. Stored retentions depend on this length.
const MONTH: Duration = Duration::from_secs(2_630_016);
/// A year has 365.25 days. Stored retentions depend on this length.
const YEAR: Duration = Duration::from_secs(31_557_600);
/// Maximum length of a duration. Sums of such durations and of instants cannot overflow.
const LENGTH_MAX: Duration = YEAR.saturating_mul(1_000_000);

const PRINTER: SpanPrinter = SpanPrinter::new().designator(Designator::HumanTime);

/// Why a string is not a duration.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DurationError {
    /// A number or a unit is missing or unknown.
    #[error("expected a duration with its unit, such as 30s, 2h or 14days")]
    Unknown,
    /// `M` stands among other capitals, as in `1H30M`.
    #[error("M among other capitals may mean minutes or months: write min or months")]
    Ambiguous,
    /// It is longer than a million years.
    #[error("expected a duration of at most a million years")]
    TooLong,
}

/// Reads numbers with units: `1h30m`, `1.5s`, `2 days`. Only 0 needs no unit. `M` is a month and `m` a minute; other
/// units may have either case.
///
/// # Errors
/// [`DurationError`] says what to write instead.
pub fn read_duration(text: &str) -> Result<Duration, DurationError> {
    let text: String = text.split_whitespace().collect();
    if text == "0" {
        return Ok(Duration::ZERO);
    }

    // Stored alert rules and overrides have durations as users typed them, and no library reads all of those: jiff
    // refuses `1.5d`, `3M` and `30s1m`; humantime refuses `.5s` and `500MS`, and can panic at 2^64 seconds.
    // So jiff names the units, and the terms are added up here.
    let numbers: Vec<&str> = text.split(|char| !is_number(char)).filter(|part| !part.is_empty()).collect();
    let units: Vec<&str> = text.split(is_number).filter(|part| !part.is_empty()).collect();
    if !text.starts_with(is_number) || numbers.len() != units.len() {
        return Err(DurationError::Unknown);
    }
    if units.contains(&"M") && units.iter().any(|unit| *unit != "M" && unit.contains(char::is_uppercase)) {
        return Err(DurationError::Ambiguous);
    }

    let mut nanos = 0_u128;
    for (number, unit) in numbers.into_iter().zip(units) {
        nanos = nanos.saturating_add(term_nanos(number, unit).ok_or(DurationError::Unknown)?);
    }
    if nanos > LENGTH_MAX.as_nanos() {
        return Err(DurationError::TooLong);
    }
    Ok(Duration::from_nanos_u128(nanos))
}

const fn is_number(char: char) -> bool {
    char.is_ascii_digit() || char == '.'
}

fn term_nanos(number: &str, unit: &str) -> Option<u128> {
    let number: f64 = number.parse().ok()?;
    let unit_nanos = unit_length(unit)?.as_nanos();

    // The whole part is multiplied as an integer, so that long durations stay exact.
    let fraction_nanos = (number.fract() * unit_nanos as f64).round() as u128;
    Some((number as u128).saturating_mul(unit_nanos).saturating_add(fraction_nanos))
}

fn unit_length(unit: &str) -> Option<Duration> {
    // Go also takes the Greek letter for the micro sign.
    let unit = if unit == "M" { "month".to_owned() } else { unit.to_lowercase().replace('μ', "u") };
    let one: Span = format!("1{unit}").parse().ok()?;

    // In jiff, months and years have a length only from a given date on.
    match (one.get_years(), one.get_months()) {
        (1, _) => Some(YEAR),
        (_, 1) => Some(MONTH),
        _ => Some(one.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?.unsigned_abs()),
    }
}

/// Writes a duration as people do: `1h 30m`, `45days 12h`, `3months`.
#[must_use]
pub fn format_duration(duration: Duration) -> String {
    // jiff writes no unit above hours for a `Duration`.
    let (unit, name) = [(YEAR, "year"), (DAY, "day"), (MONTH, "month")]
        .into_iter()
        .find(|(unit, _)| duration.as_secs().is_multiple_of(unit.as_secs()))
        .unwrap_or((DAY, "day"));
    let count = duration.as_secs() / unit.as_secs();
    let rest = duration - Duration::from_secs(count * unit.as_secs());

    let plural = if count == 1 { "" } else { "s" };
    match count {
        0 => PRINTER.unsigned_duration_to_string(&rest),
        _ if rest.is_zero() => format!("{count}{name}{plural}"),
        _ => format!("{count}{name}{plural} {}", PRINTER.unsigned_duration_to_string(&rest)),
    }
}

/// Writes a duration, or an optional one.
pub fn serialize<T: Copy + Into<Option<Duration>>, S: Serializer>(
    duration: &T,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    let duration: Option<Duration> = (*duration).into();
    duration.map(format_duration).serialize(serializer)
}

/// Reads a duration, or an optional one.
pub fn deserialize<'de, T: DurationField, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
    T::read(deserializer)
}

/// The type of a field that holds a duration.
pub trait DurationField: Sized {
    /// Reads the field from a string.
    fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error>;
}

impl DurationField for Duration {
    fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_str(DurationVisitor)
    }
}

impl DurationField for Option<Duration> {
    fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(transparent)]
        struct Present(#[serde(deserialize_with = "deserialize")] Duration);

        Ok(Option::<Present>::deserialize(deserializer)?.map(|present| present.0))
    }
}

struct DurationVisitor;

impl de::Visitor<'_> for DurationVisitor {
    type Value = Duration;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a duration")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Duration, E> {
        read_duration(text).map_err(E::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_is_printed_as_it_was_written() {
        for text in [
            "0s",
            "250ms",
            "1s 2ms 3us 4ns",
            "1h 30m",
            "1day",
            "14days",
            "90days",
            "45days 12h",
            "365days",
            "3months",
            "1year",
            "99999years",
        ] {
            assert_eq!(format_duration(read_duration(text).unwrap()), text);
        }
    }

    #[test]
    fn stored_durations_keep_their_length() {
        for (text, seconds, nanos) in [
            ("1day", 86_400, 0),
            ("1month", 2_630_016, 0),
            ("2months 29days 2h 52m 48s", 90 * 86_400, 0),
            ("1year", 31_557_600, 0),
            ("1000years 1month 1day 1h 1m 1s 1ms 1us 1ns", 31_560_320_077, 1_001_001),
        ] {
            assert_eq!(read_duration(text), Ok(Duration::new(seconds, nanos)), "{text}");
        }
    }

    #[test]
    fn a_refusal_names_its_cause() {
        assert_eq!(read_duration("30"), Err(DurationError::Unknown));
        assert_eq!(read_duration("1H30M"), Err(DurationError::Ambiguous));
        assert_eq!(read_duration("9999999y"), Err(DurationError::TooLong));
        assert_eq!(read_duration(&format!("{}y1s", "9".repeat(400))), Err(DurationError::TooLong));
    }
}
