//! The meaning of TraceQL as a simple interpreter, to compare the engine with.
//! The interpreter (`filter`, `spansets`, `metrics`) runs random queries (`queries`) on random traces (`traces`). The
//! engine must find the same in blocks with these traces (`blocks`, `engine`).
//!
//! `PROPTEST_CASES=100000 cargo test -p vivace-traceql-results --test oracle` tests more cases.

#![allow(missing_docs, clippy::unwrap_used, reason = "tests")]

mod answer;
mod blocks;
mod condition;
mod engine;
mod filter;
mod lookup;
mod matching_values;
mod metrics;
mod queries;
mod records;
mod search_traces;
mod spansets;
mod storage;
mod tags;
mod trace;
mod traces;
mod visible_spans;
