//! Runs single jobs: for the spans of a trace, and for the results of a search.
//! Owns: validating a job, its sources, its answer and how that is streamed.
//! Does not own: how many jobs run at a time (`querier`), evaluating a search (`search`), recent data (`recent`,
//! `recent_rows`).

mod search_answer;
mod search_job;
mod trace_job;

pub(crate) use self::search_answer::SearchAnswer;
pub(crate) use self::search_job::SearchJobRunner;
pub(crate) use self::trace_job::TraceJobRunner;
