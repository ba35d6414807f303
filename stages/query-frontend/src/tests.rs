//! Tests of the query-frontend with real queriers, blocks and ledger, a log in memory, and scripted ingesters. Tests of
//! searches use a scripted querier.

mod access;
mod answers;
mod api;
mod as_of;
mod counting;
mod damage;
mod diffs;
mod ends;
mod estimates;
mod fairness;
mod faults;
mod flipped_bits;
mod history;
mod jaeger;
mod large;
mod limits;
mod local_days;
mod long_traces;
mod mcp;
mod memory;
mod metrics_queries;
mod missing_spans;
mod openapi;
mod other_versions;
mod outline_times;
mod outlines;
mod partial_answers;
mod range_step;
mod rare_values;
mod requests;
mod samples;
mod search_traces;
mod shuffle_sharding;
mod slowest;
mod streaming;
mod subjobs;
mod tag_lookups;
mod tag_searches;
mod tempo_labels;
mod trace_index;
mod typed;
mod unfinished;
mod views;

use vivace_query_fixture::{self as fixture, scripted};
