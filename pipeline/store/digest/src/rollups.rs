//! The section of rollups: a page for each hour and layer. A layer is a choice of dimensions and of a period.
//! Owns: which layers are stored, and which one a query reads.
//! Does not own: what a rollup is, and how it answers a query (`vivace_traceql::rollup`).
//! Guarantee: a page has all spans of its hour. If that would exceed a limit, there is no page.

mod builder;
mod directory;
mod join;
mod layers;
pub(crate) mod page;
mod read;
#[cfg(test)]
mod tests;

pub(crate) use self::builder::RollupsBuilder;
pub(crate) use self::directory::hours_with_spans;
pub(crate) use self::join::join;
pub use self::layers::{DIMENSIONS, shape_for};
pub use self::read::PageRun;
