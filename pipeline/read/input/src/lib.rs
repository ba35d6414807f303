//! Lenient parsers for what people type, the same in the web UI, in the terminal, in all APIs and for agents.
//! Owns: the spellings of times and ids; scopes; searches by service, operation and duration.
//! Does not own: the grammar of durations (vivace-model); keyword searches (vivace-keyword-parser); the clock and the
//! time zone, which are arguments.
//!
//! The web UI has its own parsers of times and durations. `cases.json` tests both sides.

mod duration;
mod id;
mod scope;
mod simple_search;
mod time;

pub use self::duration::read_seconds_or_duration;
pub use self::id::{NamedTrace, PastedError, PastedTrace, PrefixError, read_span_id};
pub use self::scope::{ENVIRONMENT_KEYS, NAMESPACE_KEYS, ResourceScope, ScopeError};
pub use self::simple_search::{SimpleSearch, SimpleSearchError, narrow};
pub use self::time::{TimeError, read_end, read_time, time_of_number};

/// A section of `cases.json`.
#[cfg(test)]
fn cases(section: &str) -> serde_json::Value {
    let mut all: serde_json::Value = serde_json::from_str(include_str!("../cases.json")).unwrap();
    all[section].take()
}

/// The pasted ids of one kind in `cases.json`.
#[cfg(test)]
fn id_cases(kind: &str) -> Vec<String> {
    serde_json::from_value(cases("ids")[kind].take()).unwrap()
}
