//! Merges the results of search jobs: traces, rows, series, or names and values of attributes.

mod candidate;
mod limit_share;
mod locations;
pub(crate) mod rows;
pub(crate) mod sampling;
mod searched_since;
pub(crate) mod series;
mod series_results;
mod shard_traces;
mod tags;
mod top_traces;
mod traces;

/// What a job runner gets as its limit of traces if the search has none, as one for series or tags.
pub(crate) const NO_TRACE_LIMIT: u32 = 0;
