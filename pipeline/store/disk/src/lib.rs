//! A disk quota for the data folder of a single server, with eviction of old blocks and backpressure on writers:
//! `measure -> limit in force -> budget -> expire blocks -> delete files -> grant room to writers -> report`.
//! Owns: the limit, which blocks go for it, the estimate of how many days fit.
//! Does not own: retention by age (the compactor), deleting segments (the log).
//! Guarantee: blocks go only when Vivace's own files exceed the limit, by the same ledger entry as for retention.
//! Other files, or a volume that shrinks, can only make it refuse spans. Without a limit nothing is deleted or refused.

mod budget;
mod deletions;
mod eviction;
mod forecast;
mod keeper;
mod limit;
mod limit_guard;
mod meter;
mod metrics;
mod preview;
mod record;
mod report;
mod room;
mod seal_requests;
mod survey;
#[cfg(test)]
mod testing;
mod usage;

pub use budget::Sizes;
pub use keeper::{Dependencies, DiskKeeper};
pub use limit::DiskLimit;
pub use meter::{FolderMeter, Meter};
pub use metrics::Metrics;
pub use preview::{LimitPreview, preview_limit};
pub use record::{HOLD_TIME, confirm_limit, forget_limit, held_limit, largest_volume};
pub use report::DiskState;
pub use room::{BlockRoom, Room};
pub use seal_requests::SealRequests;
pub use usage::{Measurement, STORE_FOLDERS, Volume};
