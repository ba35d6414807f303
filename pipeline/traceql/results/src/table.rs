//! The result of an aggregate as a table: dictionary-coded keys, and all measures of a group and interval in one row.
//!
//! ```text
//! spans or rollups ─► rows of Stats ─► found: messages of a job ─► finish::group_table: the sum of all jobs
//! ```

pub(crate) mod found;
pub(crate) mod keys;
pub(crate) mod stats;

pub use self::found::drop_rows_before;
pub use self::keys::Key;
pub use self::stats::Stats;
