//! The period of a query.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Result, bail};
use clap::Args;
use vivace_keyword_parser::TimeRange;
use vivace_model::{UnixNanos, nanos};

use super::api::Parameters;
use crate::times::{self, shown};

/// Default length of a period.
const LENGTH_DEFAULT: Duration = Duration::from_hours(1);

/// Each of these can be given alone, or any two together.
#[derive(Args, Clone, Debug, Default)]
pub struct Period {
    /// Length, such as `15m` or `2h`: up to now, from --start on, or up to --end.
    #[arg(long, value_parser = length)]
    since: Option<Duration>,
    /// Start, such as `now-1h`, `14:05`, `yesterday 14:05`, `2026-01-31` or a Unix time. Times are local unless they
    /// have an offset. The end is now by default.
    #[arg(long, value_parser = times::time, allow_hyphen_values = true)]
    start: Option<UnixNanos>,
    /// End. The start is an hour before by default.
    #[arg(long, value_parser = times::time, allow_hyphen_values = true)]
    end: Option<UnixNanos>,
}

impl Period {
    /// `None` if no option is given.
    pub(super) fn range(&self, now: UnixNanos) -> Result<Option<Range<UnixNanos>>> {
        let range = match (self.since, self.start, self.end) {
            (None, None, None) => return Ok(None),
            (Some(_), Some(_), Some(_)) => {
                bail!("--since, --start and --end cannot all be set: leave one out")
            }
            (None, Some(start), end) => start..end.unwrap_or(after(now)),
            (Some(since), Some(start), None) => start..UnixNanos(start.0.saturating_add(nanos(since))),
            (since, None, end) => up_to(end.unwrap_or(after(now)), since.unwrap_or(LENGTH_DEFAULT)),
        };
        if range.start >= range.end {
            bail!(
                "the time range must begin before it ends, but it is from {} to {}",
                shown(range.start),
                shown(range.end)
            );
        }
        Ok(Some(range))
    }

    /// The same, with this length if no option is given.
    pub(super) fn or_last(&self, length: Option<Duration>) -> Self {
        let length = length.filter(|_| self.start.is_none() && self.end.is_none());
        Self { since: self.since.or(length), ..*self }
    }

    /// The same, or the range that words name. They name none if an option is given.
    pub(super) fn or_named(&self, range: Option<&TimeRange>) -> Self {
        match range {
            None => self.clone(),
            Some(TimeRange::Last(length)) => self.or_last(Some(*length)),
            Some(TimeRange::Since(start)) => Self { start: Some(*start), ..Self::default() },
            Some(TimeRange::Between(range)) => {
                Self { since: None, start: Some(range.start), end: Some(range.end) }
            }
        }
    }

    /// A note if it has not begun. A time such as `14:05` is of today, also just after midnight.
    pub(super) fn future_note(&self, now: UnixNanos) -> Result<Option<String>> {
        let start = self.range_or_hour(now)?.start;
        Ok((start > now)
            .then(|| format!("note: the time range is in the future: it begins at {}", shown(start))))
    }

    /// Whether it ends now, whenever that is.
    pub(super) const fn is_open(&self) -> bool {
        self.end.is_none() && (self.start.is_none() || self.since.is_none())
    }

    /// The last hour if no option is given.
    pub(super) fn range_or_hour(&self, now: UnixNanos) -> Result<Range<UnixNanos>> {
        Ok(self.range(now)?.unwrap_or_else(|| up_to(after(now), LENGTH_DEFAULT)))
    }
}

/// A number alone is seconds, as in the API. People often mean minutes, so a note says it.
fn length(text: &str) -> Result<Duration> {
    let length = times::period(text)?;
    if times::duration(text).is_err() {
        crate::print_error(&format!("note: --since {text} means seconds; {text}m would be minutes"));
    }
    Ok(length)
}

/// Rounds up to the next second, so that the period includes spans sent just now.
const fn after(now: UnixNanos) -> UnixNanos {
    UnixNanos::from_secs(now.as_secs() + 1)
}

fn up_to(end: UnixNanos, length: Duration) -> Range<UnixNanos> {
    UnixNanos(end.0.saturating_sub(nanos(length)))..end
}

/// The period as query parameters.
pub(super) fn parameters(range: Option<&Range<UnixNanos>>) -> Parameters {
    let text = |time: UnixNanos| match time.0 % 1_000_000_000 {
        0 => time.as_secs().to_string(),
        _ => time.0.to_string(),
    };
    range.map_or_else(Vec::new, |range| vec![("start", text(range.start)), ("end", text(range.end))])
}

/// The period as parameters of the web page.
pub(super) fn page_range(range: &Range<UnixNanos>) -> Parameters {
    vec![("from", range.start.as_millis().to_string()), ("to", range.end.0.div_ceil(1_000_000).to_string())]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_two_make_a_time_and_each_alone() {
        let seconds = |time: Option<u64>| time.map(UnixNanos::from_secs);
        let range = |since: Option<u64>, start, end| {
            let period =
                Period { since: since.map(Duration::from_secs), start: seconds(start), end: seconds(end) };
            let range = period.range(UnixNanos::from_secs(9_999)).map_err(|error| error.to_string())?;
            Ok::<_, String>(range.map(|range| (range.start.as_secs(), range.end.as_secs())))
        };
        assert_eq!(range(None, None, None), Ok(None));
        assert_eq!(range(Some(60), None, None), Ok(Some((9_940, 10_000))));
        assert_eq!(range(None, Some(5_000), None), Ok(Some((5_000, 10_000))));
        assert_eq!(range(None, None, Some(5_000)), Ok(Some((1_400, 5_000))));
        assert_eq!(range(Some(60), Some(5_000), None), Ok(Some((5_000, 5_060))));
        assert_eq!(range(Some(60), None, Some(5_000)), Ok(Some((4_940, 5_000))));
        assert_eq!(range(None, Some(4_000), Some(5_000)), Ok(Some((4_000, 5_000))));
        assert!(range(Some(60), Some(4_000), Some(5_000)).unwrap_err().contains("leave one out"));
        assert!(range(None, Some(5_000), Some(4_000)).unwrap_err().contains("begin before it ends"));
    }

    #[test]
    fn a_period_has_begun_even_if_it_ends_in_the_future() {
        let period = Period { end: Some(UnixNanos::from_secs(5_000)), ..Period::default() };
        assert_eq!(period.future_note(UnixNanos::from_secs(2_000)).unwrap(), None);

        let note = period.future_note(UnixNanos::from_secs(1_000)).unwrap().unwrap();
        assert!(note.contains("in the future"), "{note}");
    }

    #[test]
    fn times_are_sent_exactly() {
        let range = UnixNanos::from_secs(1_780_000_000)..UnixNanos(1_780_000_000_500_000_000);
        let sent = parameters(Some(&range));
        assert_eq!(sent, [("start", "1780000000".to_owned()), ("end", "1780000000500000000".to_owned())]);
        assert!(parameters(None).is_empty());
    }
}
