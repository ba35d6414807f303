//! Backups, restores and moves. `docs/reference/formats/backup.md` describes the files.
//!
//! ```text
//! log     ── records from the ledger's end on ──►           ── built into blocks ──►
//! bucket  ── live blocks ───────────────────────►  backup   ── copied ─────────────►  empty bucket
//!         ── the ledger without its history ────►           ── copied ─────────────►
//! ```
//!
//! A backup locks nothing. It copies the records of a partition first, and then the blocks of the same or a later state
//! of the ledger. What was deleted meanwhile is in the blocks of a later state, or has expired. A restore skips the
//! records below the end of that state, so each span is there once.
//!
//! A restore builds blocks instead of appending the records to the new log, whose partitions, record size and retention
//! may differ. A move is a restore that reads the old data folder in place of a backup.

mod archive;
mod create;
mod error;
mod files;
mod ingest;
mod moves;
mod records;
mod restore;
mod target;

pub use archive::{Backup, Contents};
pub use create::{Created, create};
pub use error::BackupError;
pub use files::Copier;
pub use moves::{copy_blocks, copy_ledger, store_log};
pub use records::LogSource;
pub use restore::{continue_on_topic, restore};
pub use target::{Unfinished, has_data};
