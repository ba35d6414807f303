//! The hourly count of full traces: calls between services, origins of errors, and bounds of the durations of traces.
//!
//! ```text
//!                                                                    ┌─► table ─────┐
//! update: which time ─► fragments: its row groups ─► count ─► tally ─┼─► errors ────┼─► day: pages and header
//!                                                                    └─► durations ─┘
//! ```
//!
//! A parent may be in any block, so these digests go by the starts of spans, not by blocks. Spans are joined by the
//! rule of [`vivace_traceql::joins`], as in the scans that the counts replace. Spans that arrive after an hour was
//! counted can make some of its periods *stale*. Queries scan these until the compactor has counted the hour again.
//!
//! Guarantee: the counts of a period are used only while
//! - the blocks that its hour was counted from are live, or were merged without loss (`staleness`),
//! - no other span started in the period or within minutes of it (`hour`, `start_times`), and
//! - none of its open traces has got another span (`open`).
//!
//! An hour says if it [is partial](Hour::is_partial): it may lack far parents, or has a trace too large to assemble.

mod count;
mod day;
mod durations;
mod error;
mod errors;
mod far_traces;
mod fragments;
mod hour;
mod message_page;
mod open;
mod period;
mod staleness;
mod start_times;
mod table;
mod tally;
mod tenant_blocks;
#[cfg(test)]
mod tests;
mod update;

pub use self::day::Day;
pub use self::durations::{DurationCollector, tests_only_dimensions};
pub use self::errors::ErrorCollector;
pub use self::far_traces::LONG_TRACE;
pub use self::hour::{FAR_SLACK, Hour, Page, SLACK};
pub use self::open::{OpenTraces, TraceKey};
pub use self::period::{PERIOD, Period};
pub use self::staleness::LosslessMerge;
pub use self::start_times::StartTimes;
pub use self::table::{DIMENSIONS, decode, decode_for, dimensions_of, page_for};
pub use self::tenant_blocks::FOLLOWED_ROW_GROUPS_MAX;
pub use self::update::Update;
