//! The parameters `start`, `end` and `since`.

use std::ops::Range;
use std::time::Duration;

use vivace_input::read_seconds_or_duration;
use vivace_model::UnixNanos;
use vivace_query::QueryError;

use super::params::{DEFAULT_LOOKBACK, Parsed, RawParameter};
use crate::openapi::Parameter;
use crate::parameters;

const START: Parameter = Parameter::text(
    "start",
    "The start of the time range: a Unix time in seconds, milliseconds, microseconds or nanoseconds, RFC 3339, or a \
     time such as `now-15m`. Without an offset, it is in UTC.",
);
const END: Parameter = Parameter::text("end", "The end of the time range, written as `start` is.");
const SINCE: Parameter = Parameter::text(
    "since",
    "The length of a time range that ends now, such as `15m`, in place of `start` and `end`.",
);
const SINCE_OR_HOUR: Parameter = Parameter::text_or(
    "since",
    "1h",
    "The length of the time range, such as `15m`, in place of `start`. `end` is now by default.",
);

parameters! {
    /// A time range that is the last hour by default.
    pub struct RecentRange {
        start: RawParameter = START,
        end: RawParameter = END,
        since: RawParameter = SINCE_OR_HOUR,
    }
}

impl RecentRange {
    /// `start` and `end`. Defaults: `end` is now, `start` is `since` before `end`, `since` is an hour.
    pub fn at(&self, now: UnixNanos) -> Result<Range<UnixNanos>, QueryError> {
        recent(&self.start, &self.end, &self.since, now)
    }
}

parameters! {
    /// A time range that a request may leave out.
    pub struct OptionalRange {
        start: RawParameter = START,
        end: RawParameter = END,
        since: RawParameter = SINCE,
    }
}

impl OptionalRange {
    /// `start` and `end`, or `since` before now; none if none of them is given.
    pub fn at(&self, now: UnixNanos) -> Result<Option<Range<UnixNanos>>, QueryError> {
        // `start=now-1h` needs no end. A number does, as in Tempo.
        if self.end.text.is_none()
            && self.start.text.as_ref().is_some_and(|start| start.parse::<f64>().is_err())
        {
            return self.or_last_hour(now).map(Some);
        }

        let range = between(&self.start, &self.end, now)?;
        Ok(range.or(length(&self.since)?.map(|since| now.before(since)..now)))
    }

    /// With the defaults of [`RecentRange::at`].
    pub fn or_last_hour(&self, now: UnixNanos) -> Result<Range<UnixNanos>, QueryError> {
        recent(&self.start, &self.end, &self.since, now)
    }

    /// Whether `start` or `end` is given.
    pub const fn has_bound(&self) -> bool {
        self.start.text.is_some() || self.end.text.is_some()
    }
}

/// `start` and `end`: both or none. Some clients send zeros for none.
pub(super) fn between(
    start: &RawParameter,
    end: &RawParameter,
    now: UnixNanos,
) -> Result<Option<Range<UnixNanos>>, QueryError> {
    let invalid = |text: &str| Err(QueryError::Invalid(text.into()));
    match (start.time(now)?, end.time(now)?) {
        (None, None) | (Some(UnixNanos(0)), Some(UnixNanos(0))) => Ok(None),
        (Some(_), None) | (None, Some(_)) => invalid("start and end must be given together"),
        (Some(start), Some(end)) if start >= end => invalid("start must be before end"),
        (Some(start), Some(end)) => Ok(Some(start..end)),
    }
}

fn recent(
    start: &RawParameter,
    end: &RawParameter,
    since: &RawParameter,
    now: UnixNanos,
) -> Result<Range<UnixNanos>, QueryError> {
    let given = |time: &UnixNanos| time.0 > 0;
    let end = end.time(now)?.filter(given).unwrap_or(now);
    let since = length(since)?.unwrap_or(DEFAULT_LOOKBACK);
    let start = start.time(now)?.filter(given).unwrap_or_else(|| end.before(since));

    if start >= end {
        return Err(QueryError::Invalid("start must be before end".into()));
    }
    Ok(start..end)
}

/// Seconds, or a duration with its unit.
fn length(since: &RawParameter) -> Parsed<Option<Duration>> {
    since.parse("a duration such as 1h30m or 250ms", |text| read_seconds_or_duration(text).ok())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::ErrorStatus;
    use crate::request::params::Params;
    use crate::request::typed::ParameterSet;

    fn params(query: &str) -> OptionalRange {
        OptionalRange::read(&Params::of(&format!("/api/traces/1{query}").parse().unwrap()).unwrap())
    }

    fn range(query: &str) -> Result<Option<(u64, u64)>, String> {
        let OptionalRange { start, end, .. } = params(query);
        let range = between(&start, &end, UnixNanos::from_secs(100)).map_err(|error| {
            assert_eq!(error.status(), 400);
            error.to_string()
        })?;
        Ok(range.map(|range| (range.start.0, range.end.0)))
    }

    #[test]
    fn times_come_in_pairs_and_in_order() {
        const S: u64 = 1_000_000_000;
        assert_eq!(range(""), Ok(None));
        assert_eq!(range("?start=&end="), Ok(None));
        assert_eq!(range("?start=0&end=0"), Ok(None));
        assert_eq!(range("?start=10&end=20"), Ok(Some((10 * S, 20 * S))));
        assert_eq!(range("?end=20&start=0"), Ok(Some((0, 20 * S))));
        assert_eq!(range("?start=1.5&end=1700000000"), Ok(Some((S + S / 2, 1_700_000_000 * S))));
        assert_eq!(range("?start=1&end=1700000000000000001"), Ok(Some((S, 1_700_000_000_000_000_001))));
        let day = 1_780_000_000 / 86_400 * 86_400 * S;
        assert_eq!(range("?start=1970-01-01T00:00:00Z&end=2026-05-28T02:00:00%2B02:00"), Ok(Some((0, day))));
        for wrong in ["?start=10", "?end=10", "?start=10&end=10", "?start=20&end=10"] {
            assert!(range(wrong).is_err(), "{wrong}");
        }
        for wrong in ["x", "-1", "NaN", "inf", "1e300", "10x"] {
            let error = range(&format!("?start={wrong}&end=20")).unwrap_err();
            assert!(error.starts_with("start must be a time"), "{wrong}: {error}");
        }
    }

    #[test]
    fn what_is_missing_of_a_time_ends_now() {
        const S: u64 = 1_000_000_000;
        let now = UnixNanos::from_secs(10_000);
        let range = |query: &str| {
            let range = params(query).or_last_hour(now).map_err(|error| error.status().as_u16())?;
            Ok((range.start.0 / S, range.end.0 / S))
        };
        assert_eq!(range(""), Ok((6400, 10_000)));
        assert_eq!(range("?since=10m"), Ok((9400, 10_000)));
        assert_eq!(range("?start=9000"), Ok((9000, 10_000)));
        assert_eq!(range("?end=5000"), Ok((1400, 5000)));
        assert_eq!(range("?start=2&end=1"), Err(400));
        assert_eq!(range("?since=600"), Ok((9400, 10_000)));
        assert_eq!(range("?start=01:00&end=now-1m"), Ok((3600, 9940)));
        assert_eq!(range("?start=1780000000000&end=1780000060000000"), Ok((1_780_000_000, 1_780_000_060)));
        assert_eq!(params("?start=now-1000s").at(now).unwrap(), Some(UnixNanos(9000 * S)..now));
        let since = params("?since=1000s").at(now).unwrap();
        assert_eq!(since, Some(UnixNanos::from_secs(9000)..now));
        assert_eq!(params("").at(now).unwrap(), None);
    }
}
