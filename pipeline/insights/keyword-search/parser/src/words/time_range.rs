//! Words that name a time range: `last 2 hours`, `yesterday`, `since 14:05`, `from 9am to 11am`.
//! Does not own: the spellings of a single time, which are those of [`read_time`].

use std::fmt;
use std::ops::Range;
use std::sync::LazyLock;
use std::time::Duration;

use jiff::tz::TimeZone;
use regex::{Captures, Regex};
use vivace_input::{TimeError, read_end, read_time};
use vivace_model::UnixNanos;
use vivace_model::duration_text::{format_duration, read_duration};

use super::WordsError;
use super::syntax::regex;

/// A single time stands for the range from this long before it to this long after it.
const AROUND: Duration = Duration::from_mins(30);

const DAY: &str = "(?:today|yesterday|[0-9]{4}[-/][0-9]{2}[-/][0-9]{2})";
/// A negative offset needs seconds before it, because `14:00-15:00` is a range.
const CLOCK: &str = concat!(
    r"(?:[0-9]{1,2}(?::[0-9]{2}:[0-9]{2}(?:[.,][0-9]+)?(?:\s*[ap]m|-[0-9]{2}:?[0-9]{2})?",
    r"|:[0-9]{2}(?:\s*[ap]m)?|\s*[ap]m)(?:\s*\+[0-9]{2}:?[0-9]{2})?)"
);
const LENGTH: &str = r"(?:[0-9][0-9.]*\s*[a-z]+(?:[0-9]+[a-z]+)*)";
const UNIX_TIME: &str = "(?:1[0-9]{9}(?:[0-9]{3}){0,3})";

static MONTH_UNIT: LazyLock<Regex> = LazyLock::new(|| regex(r"[0-9]\s*M(?:$|[^a-zA-Z])"));
static LEADING_DAY: LazyLock<Regex> = LazyLock::new(|| regex(&format!("^{DAY}")));
static ONLY_DAY: LazyLock<Regex> = LazyLock::new(|| regex(&format!(r"^{DAY}\s*(?:z|utc|gmt)?$")));
static ENDS_WITH_OFFSET: LazyLock<Regex> =
    LazyLock::new(|| regex(r":[0-9]{2}:[0-9]{2}(?:[.,][0-9]+)?-[0-9]{2}:[0-9]{2}$"));
static ONLY_CLOCK: LazyLock<Regex> = LazyLock::new(|| regex(&format!(r"^{CLOCK}\s*(?:z|utc|gmt)?$")));

/// A time range as words name it. It needs a clock and a time zone to become a [`TimeRange`].
#[derive(Clone, Debug)]
pub struct NamedRange {
    written: String,
    pub(super) extent: Extent,
}

/// Its times are in lower case, unless they count months.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Extent {
    Last(Duration),
    Since(String),
    /// If the end is a day, the range includes it.
    Between(String, String),
    Around(String),
}

/// The time range of a search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TimeRange {
    /// It has this length, and ends now.
    Last(Duration),
    /// It begins at this time, and ends now.
    Since(UnixNanos),
    /// It has ended.
    Between(Range<UnixNanos>),
}

impl TimeRange {
    /// Its start and its end.
    #[must_use]
    pub fn bounds(&self, now: UnixNanos) -> Range<UnixNanos> {
        match self {
            Self::Last(length) => now.before(*length)..now,
            Self::Since(start) => *start..now,
            Self::Between(range) => range.clone(),
        }
    }
}

/// The patterns for [`NamedRange::read`]: with a length, with two times, and with one. Their first group has all words.
pub(super) fn patterns() -> [String; 3] {
    let local = format!(r"(?:{DAY}(?:(?:t|,?\s+(?:at\s+)?){CLOCK})?|{CLOCK})(?:\s*(?:z|utc|gmt))?");
    let time = format!(r"(?:{local}|now(?:-{LENGTH})?|{LENGTH}\s+ago|{UNIX_TIME})");
    let day = format!(r"(?:(?<day>{DAY}),?\s+)?");
    let later_day = format!(r"(?:\s+(?<later_day>{DAY}))?");

    let two_times = format!(r"(?<start>{time})(?:(?<hyphen>-)|\s*(?:to|until|and|-)\s*)(?<end>{time})");
    [
        format!(r"((?:last|past)\s+(?:(?<last>{LENGTH})|(?<unit>min|minute|hour|day)s?))"),
        format!(r"({day}(?:(?<preposition>from|between|since)\s+)?{two_times}{later_day})"),
        format!(
            r"({day}(?:(?:(?<preposition>since|from|after|around|at)\s+)?(?<start>{time})|since\s+(?<length>{LENGTH})){later_day})"
        ),
    ]
}

impl NamedRange {
    /// None if the words are no time range after all.
    pub(super) fn read(words: &Captures<'_>) -> Option<Self> {
        let part = |name: &str| words.name(name).map(|found| in_lower_case(found.as_str()));

        if let Some(length) = part("last").or_else(|| part("unit").map(|unit| format!("1{unit}"))) {
            // The API returns the length in whole seconds.
            let length = read_duration(&length).ok().filter(|length| length.as_secs() > 0)?;
            return Some(Self {
                written: format!("last {}", format_duration(length)),
                extent: Extent::Last(length),
            });
        }

        let start = part("start").or_else(|| part("length"))?;
        let preposition = part("preposition").or_else(|| part("length").map(|_| "since".into()));
        let day = part("day").or_else(|| part("later_day"));

        // Without a day or a preposition, `14:05`, `now` and a long number are more likely something else.
        let may_be_other = ONLY_CLOCK.is_match(&start) || start == "now" || start.parse::<u64>().is_ok();
        if may_be_other && preposition.is_none() && day.is_none() {
            return None;
        }
        // The day would be lost, as in `today yesterday`.
        if (day.is_some() && !ONLY_CLOCK.is_match(&start)) || part("day").and(part("later_day")).is_some() {
            return None;
        }

        // `12:00:00-05:00` is one time with its offset.
        if words.name("hyphen").is_some() && ENDS_WITH_OFFSET.is_match(&format!("{start}-{}", part("end")?)) {
            return None;
        }

        let start = on_day(start, day.as_deref());
        let extent = match (part("end"), preposition.as_deref(), day) {
            (Some(end), ..) => {
                let end = on_day(end, LEADING_DAY.find(&start).map(|day| day.as_str()));
                Extent::Between(start, end)
            }
            (None, Some("after"), _) if ONLY_DAY.is_match(&start) => return None,
            (None, None | Some("from" | "around" | "at"), _) if ONLY_DAY.is_match(&start) => {
                Extent::Between(start.clone(), start)
            }
            (None, Some("since" | "from" | "after"), Some(day)) => Extent::Between(start, day),
            (None, Some("since" | "from" | "after"), None) => Extent::Since(start),
            (None, None, _) if start.to_lowercase().starts_with("now") => Extent::Since(start),
            (None, ..) => Extent::Around(start),
        };

        // Whether a string is a time at all depends on neither the clock nor the zone.
        let range = Self { written: words[1].to_owned(), extent };
        let is_unknown =
            matches!(range.at(UnixNanos(0), &TimeZone::UTC), Err(WordsError::Time(_, TimeError::Unknown)));
        (!is_unknown).then_some(range)
    }

    /// Whether it names a day or a time, which a message or a value may have, too.
    #[must_use]
    pub const fn has_times(&self) -> bool {
        !matches!(self.extent, Extent::Last(_))
    }

    /// How it was read, if that is not obvious.
    pub(super) fn note(&self) -> Option<String> {
        let is_date = self.written.starts_with(|first: char| first.is_ascii_digit());
        match &self.extent {
            Extent::Around(_) => Some(format!("\"{self}\" was read as the hour around that time")),
            Extent::Between(start, end) if is_date && start == end => {
                Some(format!("\"{self}\" was read as that day: quote it to search for a value or text"))
            }
            Extent::Last(_) | Extent::Since(_) | Extent::Between(..) => None,
        }
    }

    /// What it means at this time and in this zone. No range goes beyond now.
    ///
    /// # Errors
    /// If a time does not exist in the zone, or the range is empty.
    pub fn at(&self, now: UnixNanos, zone: &TimeZone) -> Result<TimeRange, WordsError> {
        let time =
            |text: &str| read_time(text, now, zone).map_err(|error| WordsError::Time(text.into(), error));

        let range = match &self.extent {
            Extent::Last(length) => return Ok(TimeRange::Last(*length)),
            Extent::Since(start) => time(start)?..now,
            Extent::Between(start, end) => {
                time(start)?
                    ..read_end(end, now, zone).map_err(|error| WordsError::Time(end.clone(), error))?
            }
            Extent::Around(middle) => {
                let middle = time(middle)?;
                middle.before(AROUND)..middle.after(AROUND)
            }
        };

        if range.start >= range.end.min(now) {
            return Err(WordsError::EmptyRange(self.written.clone()));
        }
        Ok(if range.end < now { TimeRange::Between(range) } else { TimeRange::Since(range.start) })
    }
}

impl fmt::Display for NamedRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.written)
    }
}

/// Words with the unit `M` keep their case, because `3M` is months and `3m` is minutes.
fn in_lower_case(words: &str) -> String {
    if MONTH_UNIT.is_match(words) { words.to_owned() } else { words.to_lowercase() }
}

/// A time of day belongs to the day that the words name elsewhere.
fn on_day(time: String, day: Option<&str>) -> String {
    match day {
        Some(day) if ONLY_CLOCK.is_match(&time) => format!("{day} {time}"),
        _ => time,
    }
}
