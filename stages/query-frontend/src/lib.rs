//! Answers queries over HTTP and gRPC in Tempo's and Jaeger's API: plans them as jobs for queriers, and merges the
//! results.
//!
//! The way of a search, by the modules that it passes:
//!
//! ```text
//! request ─► api::tempo::http or grpc: parameters ─► query::query_runner: its turn, its time
//!                                                          ▼
//!            query::search_traces, search_series or search_tags: merges results, and knows when there are enough
//!                                                          ▼
//!            query::job_runner: the jobs of job_planner, newest first ─► result_cache
//!                                                                            ▼
//!            queriers::dispatch: sends a job, and tries again elsewhere ─► SearchJob, on in vivace-querier
//! ```
//!
//! For times before the switch from a Tempo, `query::with_history` adds what `history` gets from that.
//!
//! Owns: the View, the planning, dispatching and retrying of jobs, the parameters, formats and errors of the API.
//! Does not own: finding spans (querier), the ledger (vivace-ledger), what counts as a duplicate (vivace-block),
//! listening on ports (vivace).
//! Guarantee: within one answer, blocks and recent data of a partition come from one state of its ledger, so no span is
//! missed or counted twice; an incomplete answer says so.

mod api;
mod compute;
mod config;
mod error;
mod frontend;
mod history;
mod llm_mapping;
mod memory_budget;
mod metrics;
mod queriers;
mod query;
#[cfg(test)]
mod tests;
mod view;

pub use api::{JaegerApi, StreamingApi, web_pages};
pub use config::{Config, DamagedBlocks};
pub use error::QueryError;
pub use frontend::{Dependencies, QueryFrontend};
pub use history::{HISTORY_HEADER, check_history_files};
pub use llm_mapping::LlmMapping;
pub use metrics::Metrics;
