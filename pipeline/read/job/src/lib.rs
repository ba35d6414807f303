//! The protocol between the query engine and the queriers: jobs, and their outcomes.
//!
//! ```text
//! engine ─── Job ────► wire ── SearchJob ──► wire ─── Job ────► querier
//!        ◄ JobOutcome ─ wire ◄─── parts ─── wire ◄─ JobOutcome ─┘
//! ```
//!
//! Owns: the kinds of jobs, and their messages (`wire`).
//! Does not own: planning jobs (vivace-query), running them (vivace-querier).

mod job;
mod outcome;
mod wire;

pub use job::{Draw, FullTraceScan, Job, SampleScan, Subjob, Task, TraceFetch, TraceSeeds};
pub use outcome::{FollowUp, JobOutcome};
pub use vivace_proto::internal::Sources;
pub use wire::InvalidJob;
