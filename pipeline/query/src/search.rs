//! Merges the results of search jobs: traces, series, or names and values of attributes.

mod limit_share;
mod locations;
pub(crate) mod sample_rate;
pub(crate) mod series;
mod tags;
mod traces;
