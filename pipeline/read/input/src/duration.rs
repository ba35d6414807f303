//! Periods and steps, which may be a plain number of seconds. Does not own: the grammar of durations (vivace-model).

use std::time::Duration;

use vivace_model::duration_text::{DurationError, read_duration};

/// Reads a duration, or a number of seconds.
///
/// # Errors
/// [`DurationError`] says what to write instead.
pub fn read_seconds_or_duration(text: &str) -> Result<Duration, DurationError> {
    match text.trim().parse::<f64>() {
        // A float prints without an exponent.
        Ok(seconds) => read_duration(&format!("{seconds}s")),
        Err(_) => read_duration(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cases_of_the_page_have_the_same_meaning() {
        for (meaning, texts) in crate::cases("durations").as_object().unwrap() {
            let expected = (meaning != "refused").then(|| Duration::from_nanos(meaning.parse().unwrap()));
            for text in texts.as_array().unwrap().iter().map(|text| text.as_str().unwrap()) {
                assert_eq!(read_duration(text).ok(), expected, "{text}");
            }
        }
    }

    #[test]
    fn periods_may_be_seconds() {
        let millis = |text| read_seconds_or_duration(text).ok().map(|duration| duration.as_millis());
        assert_eq!(["3600", "1.5", "2m"].map(millis), [Some(3_600_000), Some(1500), Some(120_000)]);
        assert_eq!(["-1", "NaN", "inf", "1e300"].map(millis), [None; 4]);
    }
}
