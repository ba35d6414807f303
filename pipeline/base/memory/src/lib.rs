//! Memory accounting with reservations and backpressure, for all stages of a process: `limit -> budget -> shares of the
//! parts -> permits`.
//! Owns: finding the limit, sharing it among the parts, permits and their queue, shrinking caches, metrics.
//! Does not own: what the memory is used for. Callers reserve memory before they use it.
//! Guarantee: reservations never exceed the budget, and the guaranteed memory of a part is always available to it. Only
//! [`Permit::force_resize`], which corrects an estimate, may exceed the budget; then nothing is granted until use is
//! below it again.

mod config;
mod counted_cache;
mod exhausted;
mod governor;
mod limit;
mod metrics;
mod part;
mod shares;
#[cfg(test)]
mod tests;

pub use config::MemoryConfig;
pub use counted_cache::CountedCache;
pub use exhausted::MemoryExhausted;
pub use governor::{CacheAccount, Governor, Permit, Registration};
pub use limit::{Limit, LimitSource};
pub use metrics::{AllocatorProbe, AllocatorStats, MemoryCollector};
pub use part::Part;
pub use shares::{Claim, Demand, LIMIT_SETTING, Share, Shares};
