//! Runs jobs: finds the spans of a trace, or the results of a search, in blocks and in recent data.
//!
//! The modules that a search passes through:
//!
//! ```text
//! SearchJob ─► querier: decodes and admits the Job ─► jobs::search_job: matches on its Task
//!                                                          │
//!                   search::digests, search::samples ◄─────┤ Lookup, Rollups; Draw
//!                                                          │ Spans, FullTraces, Subjob, Fetch
//!                        ┌────────── recent data ──────────┴───── blocks ─────┐
//!                        ▼                                                    ▼
//! recent ─ batches ─► recent_rows: searches each at once, or keeps them    search: opens them
//! asks the owner,        │ batches                                            │ row groups
//! else the log           └─────────────────────────────┬──────────────────────┘
//!                                                      ▼ scan units
//!                   search: chooses the units for single spans, `given_traces` or `full_traces`
//!                                                      ▼
//!                   search::evaluation: reads a unit, filters it, collects what matches
//!                                                      ▼
//!                JobOutcome ─► jobs::search_answer ─► SearchJobParts
//! ```
//!
//! `recent` is answered by `recent` of vivace-block-builder, in the owner or here. `search::scan_units` reads by
//! `reader::scan` of vivace-block.
//!
//! A new kind of task gets an arm in `jobs::search_job`, and a file in the folder of `search` for its kind.
//!
//! The lookup of one trace is shorter: `jobs::trace_job` fills a `trace_answer`, from blocks or from `recent`.
//!
//! Owns: the table of partition owners, the fallback to the log if no owner answers, the limits of a job.
//! Does not own: planning jobs, the View, merging their results (vivace-query); the messages of search jobs
//! (vivace-job); reading a block (vivace-block); the meaning of a query (vivace-traceql-evaluation); recent data itself
//! (vivace-block-builder).
//! Guarantee: the answer of a job about recent data has every record from the requested offset up to the offset that it
//! names, each once. That offset is not below the end of the log when the job began, if that end could be read.

mod compute;
mod config;
mod costs;
mod error;
mod fail_points;
mod id_budget;
mod job_memory;
mod jobs;
mod metrics;
mod panics;
mod querier;
mod read_budget;
mod recent;
mod recent_rows;
mod search;
#[cfg(test)]
mod tests;
mod throttle;
mod trace_answer;

pub use config::Config;
pub use error::JobError;
pub use fail_points::FAIL_POINTS;
pub use metrics::Metrics;
pub use querier::{Dependencies, Querier};
pub use read_budget::PIECE_BYTES;
pub use recent::RecentServices;
