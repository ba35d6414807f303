//! The section of rollups: pages by layer, shard and hour. A layer is a table of dimensions and a length of periods.
//! Owns: which layers are stored, and which one a query reads.
//! Does not own: what a rollup is, and how it answers a query (`vivace_traceql::rollup`).
//! Guarantee: a page has all spans of its hour and services. If that would exceed a limit, there is no page.

mod builder;
mod directory;
mod header;
mod hours;
mod join;
mod layers;
pub(crate) mod page;
mod read;
mod shards;
mod tables;
#[cfg(test)]
mod tests;

pub(crate) use self::builder::RollupsBuilder;
pub use self::header::dropped_layers;
pub(crate) use self::header::hours_with_spans;
pub use self::hours::RollupHours;
pub(crate) use self::join::join;
pub use self::layers::shortest_period;
pub use self::read::{NeededPages, PageRun, PlannedHour, ReadHour, plan_hours};
pub use self::tables::Table;
