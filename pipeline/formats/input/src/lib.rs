//! Parses what people type, the same in the terminal, in all APIs and for agents.
//! Owns: the spellings of times, durations and ids; searches without TraceQL.
//! Does not own: the clock and the time zone, which are arguments.
//!
//! The web page has twins of the readers of times and ids. `cases.json` tests both.

mod duration;
mod id;
mod simple_search;
mod time;
mod words;

pub use self::duration::{read_duration, read_seconds_or_duration};
pub use self::id::{PastedError, PastedTrace, PrefixError, read_span_id};
pub use self::simple_search::{SimpleSearch, SimpleSearchError, narrow};
pub use self::time::{TimeError, read_time, time_of_number};
pub use self::words::Words;

/// A section of `cases.json`.
#[cfg(test)]
fn cases(section: &str) -> serde_json::Value {
    let mut all: serde_json::Value = serde_json::from_str(include_str!("../cases.json")).unwrap();
    all[section].take()
}
