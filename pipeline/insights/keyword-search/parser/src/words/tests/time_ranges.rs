//! Words that name a time range.

use jiff::Timestamp;
use jiff::tz::TimeZone;
use vivace_input::TimeError;
use vivace_model::UnixNanos;

use super::{Shop, shortened};
use crate::{TimeRange, WordsError};

/// A change of clocks has made the day before 23 hours long.
const NOW: &str = "2026-03-30T15:00:00+02:00";
const BERLIN: &str = "CET-1CEST,M3.5.0,M10.5.0/3";

fn range_in(text: &str, zone: &TimeZone) -> Result<TimeRange, WordsError> {
    let now = UnixNanos(NOW.parse::<Timestamp>().unwrap().as_nanosecond().try_into().unwrap());
    let (words, _) = Shop::new().read(&format!("cart {text} errors"));

    assert_eq!(shortened(&words), r#"SERVICE = "cart" && status = error"#, "{text}");
    words.range.expect(text).at(now, zone)
}

/// In Berlin's time.
fn range(text: &str) -> Result<String, WordsError> {
    let zone = TimeZone::posix(BERLIN).unwrap();
    let local = |time: UnixNanos| {
        zone.to_datetime(Timestamp::from_nanosecond(time.0.into()).unwrap()).strftime("%d. %H:%M").to_string()
    };

    Ok(match range_in(text, &zone)? {
        TimeRange::Last(length) => format!("{length:?}"),
        TimeRange::Since(start) => format!("{} to now", local(start)),
        TimeRange::Between(range) => format!("{} to {}", local(range.start), local(range.end)),
    })
}

#[test]
fn days_and_times_are_local() {
    for (text, expected) in [
        ("today", "30. 00:00 to now"),
        ("Yesterday", "29. 00:00 to 30. 00:00"),
        ("from yesterday", "29. 00:00 to 30. 00:00"),
        ("on 2026-03-27", "27. 00:00 to 28. 00:00"),
        ("yesterday UTC", "29. 01:00 to 30. 02:00"),
        ("since yesterday", "29. 00:00 to now"),
        ("since 14:05", "30. 14:05 to now"),
        ("since yesterday 9am", "29. 09:00 to now"),
        ("yesterday after 10 pm", "29. 22:00 to 30. 00:00"),
        ("since 2h", "30. 13:00 to now"),
        ("now-2h", "30. 13:00 to now"),
        ("since 1774872000", "30. 14:00 to now"),
        ("from 9am to 11am", "30. 09:00 to 30. 11:00"),
        ("yesterday 14:00-15:00", "29. 14:00 to 29. 15:00"),
        ("between 9am and 11am yesterday", "29. 09:00 to 29. 11:00"),
        ("from yesterday 22:00 to today 2:00", "29. 22:00 to 30. 02:00"),
        ("2026-03-26 to 2026-03-27", "26. 00:00 to 28. 00:00"),
        ("from 3h ago until 1 hour ago", "30. 12:00 to 30. 14:00"),
        ("yesterday 14:05", "29. 13:35 to 29. 14:35"),
        ("at 14:50", "30. 14:20 to now"),
        ("2026-03-28T12:00:00-05:00", "28. 17:30 to 28. 18:30"),
        ("last 2 hours", "7200s"),
        ("Last 3 Minutes", "180s"),
        ("last 1M", "2630016s"),
        ("last 2 weeks", "1209600s"),
        ("past 1h30m", "5400s"),
        ("last minute", "60s"),
        ("Now-1M", "28. 03:26 to now"),
        ("since 1M", "28. 03:26 to now"),
    ] {
        assert_eq!(range(text).as_deref(), Ok(expected), "{text}");
    }
}

#[test]
fn a_range_that_cannot_be_searched_is_refused() {
    for text in ["since 23:00", "from 11am to 9am", "2027-01-01"] {
        assert_eq!(range(text), Err(WordsError::EmptyRange(text.into())));
    }

    assert!(matches!(range("since yesterday 2:30"), Err(WordsError::Time(_, TimeError::Skipped(_)))));
    assert_eq!(
        range_in("today", &TimeZone::unknown()),
        Err(WordsError::Time("today".into(), TimeError::NoZone))
    );
}

#[test]
fn other_numbers_and_the_times_of_messages_are_no_range() {
    let shop = Shop { messages: vec!["token expired at 2026-01-05T12:00:00Z"], ..Shop::new() };

    for text in [
        "14:05",
        "timeout after 30s",
        "since 3 deployments",
        "last 5 orders",
        "last 0m",
        "retry now",
        "2026-02-30",
        "day=today",
        "\"today\"",
        "token expired at 2026-01-05T12:00:00Z",
    ] {
        assert!(shop.read(text).0.range.is_none(), "{text}");
    }
}
