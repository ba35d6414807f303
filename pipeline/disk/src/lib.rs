//! Keeps the data folder of a single server within a limit:
//! `measure -> budget -> expire the oldest blocks -> delete files -> grant room to writers -> report`.
//! Owns: the limit, which blocks go for it, the estimate of how many days fit.
//! Does not own: retention by age (the compactor), deleting segments (the log).
//! Guarantee: without a limit nothing is deleted or refused. Blocks leave by the same ledger entry as for retention.

mod budget;
mod forecast;
mod keeper;
mod limit;
mod metrics;
mod report;
mod room;
#[cfg(test)]
mod testing;
mod usage;

pub use budget::Sizes;
pub use keeper::{Dependencies, DiskKeeper};
pub use limit::DiskLimit;
pub use metrics::Metrics;
pub use report::DiskReport;
pub use room::Room;
pub use usage::Volume;
