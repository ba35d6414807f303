//! Rollups: the number and the durations of spans, pre-aggregated by period, attribute and role over all partitions.
//! They are a materialised view of the blocks, which is maintained incrementally.
//!
//! ```text
//! updater ─► blocks ─► counter ─► merge ─► file ─► reading ─► metrics, errors, slowest
//!    └─► catalog ─► coverage: which files a query may read, and what it must scan
//! ```
//!
//! Owns: the tables, their files, the catalog that lists them, and keeping it up to date.
//! Does not own: roles (`vivace_trace`), which queries use rollups (`vivace_query`).
//! Guarantee: an answer from rollups, with the scans of its gaps and of the tail, has each span once.

mod blocks;
mod catalog;
mod copies;
mod counter;
mod coverage;
mod dictionary;
pub mod errors;
mod file;
mod folder;
mod merge;
mod metrics;
mod partial_roles;
mod provisional;
mod reading;
mod schedule;
pub mod slowest;
mod sources;
mod table;
#[cfg(test)]
mod tests;
mod times;
mod updater;
mod windows;

pub use catalog::RollupCatalog;
pub use copies::Original;
pub use coverage::{Coverage, DayFiles, Tail, UsableFile};
pub use file::{FileMeta, Input, RollupFile};
pub use folder::{DayCache, RollupFolder};
pub use metrics::Metrics;
pub use partial_roles::PartialRoles;
pub use reading::{Need, Page, PageCollector, PageRun, Pages, ReadError, Reading};
pub use table::Table;
pub use times::Times;
pub use updater::{Activity, Dependencies, IsExpiring, Policy, Progress, Updater, add_once, count_all};
pub use windows::{WINDOW, Window, Windows};

/// The version of catalogs, rollup files and roles. A change of their bytes or meaning after a release needs a new one,
/// and another [folder](RollupFolder::NAME). They share it, so a catalog never lists a file of another.
pub const FORMAT: &str = "counts/4";
