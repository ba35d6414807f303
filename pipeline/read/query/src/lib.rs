//! The distributed query engine, by scatter-gather: plans a request as jobs for queriers, and merges their results.
//!
//! Each entry point of [`Engine`] takes a [`Caller`] and a request, and returns a [`QueryResult`] with its
//! [`Warnings`].
//!
//! ```text
//! admission: a permit and a deadline ─► request: limits, and the caller's mask
//!                                        ▼
//! search::traces, series or tags: merges results, and knows when there are enough ◄─ federation ◄─ remote: Tempo
//!                                        ▼
//! jobs::runner ─► plan: the work of each access path ─► jobs::scheduler ─► cache ─► queriers ─► vivace-querier
//!                   ▲                                                                              │
//!                   └───────────────────── follow-up: gaps, row groups or subjobs ─────────────────┘
//! ```
//!
//! Lookups by trace id begin in `trace`, samples of traces in `sample`, and the groupings of analyses in `aggregate`.
//! `preview` shows the plan of any of them.
//!
//! Owns: the View, masks, cache keys, and the planning, dispatching and retrying of jobs.
//! Does not own: finding spans (querier), routes, parameters and encodings (query-frontend).
//! Guarantee: within one answer, blocks and recent data of a partition come from one state of its ledger, so no span is
//! missed or counted twice; an incomplete answer says so.

mod admission;
mod aggregate;
mod as_of;
mod cache;
mod caller;
mod complete_time;
mod compute;
mod config;
mod empty_partitions;
mod engine;
mod error;
mod federation;
mod jobs;
mod limits;
mod memory_budget;
mod memos;
mod metrics;
mod missing_spans;
mod parsed_query;
mod partial_answers;
mod plain_search;
mod plan;
mod plan_report;
mod preview;
mod queriers;
mod query_result;
mod remote;
mod remote_error;
mod reports;
mod request;
mod retain_spans;
mod sample;
mod search;
mod trace;
mod trace_request;
mod view;

pub use aggregate::{
    Aggregate, Group, GroupingId, Groups, Measures, Stats, TOO_MANY_GROUPS, counts_within, ends_within,
};
pub use caller::Caller;
pub use complete_time::CompleteTime;
pub use compute::{compute, compute_over};
pub use config::{Config, DamagedBlocks};
pub use engine::{Dependencies, Engine};
pub use error::{InvalidQuery, QueryError};
pub use memory_budget::MemoryPermit;
pub use metrics::{GapLabels, Metrics, PathLabels, RemoteLabels, TenantLabels};
pub use parsed_query::ParsedQuery;
pub use query_result::{
    DamagedFile, DoubtfulPoints, ESTIMATED, FAR_TRACES, OTHER_TOPIC, Omission, PLAIN_ROLES, QueryResult,
    QueryTotals, SHARD_CHANGED, UNJOINED_TRACE, WITHOUT_BUCKET, WITHOUT_LOG, Warnings, rfc_3339,
};
pub use remote::{HistoryFileError, check_history_files, is_own_history_request};
pub use remote_error::RemoteGap;
pub use reports::Reports;
pub use request::tags::{Tags, TagsRequest};
pub use request::{SearchRequest, SeriesRequest};
pub use sample::{Coverage, Sample, SampleRequest, SampledTrace};
pub use search::rows::RowsRequest;
pub use search::series::TimeSeries;
pub use trace::Trace;
pub use trace::events::TraceEvents;
pub use trace::filter::Hierarchy;
pub use trace_request::TraceRequest;
pub use vivace_api::Freshness;
pub use vivace_traceql_syntax::ast::SAMPLE_HINTS;
