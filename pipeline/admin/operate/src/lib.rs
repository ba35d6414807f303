//! Administration of stored data, as a library without settings or a terminal.
//! Owns: the audit ([`Auditor`]), listing live blocks ([`live_blocks`]), redaction ([`Redactor`]), discarding
//! superseded blocks ([`discard`]), replaying the topic ([`Replayer`]), backups, restores and moves ([`backup`]), and
//! the identity that they share ([`installation`]).
//! Does not own: the rules of a chain (`vivace_ledger::invariants`), building blocks from records
//! (`vivace_block_builder`), the command line (`vivace_commands`).
//! Guarantee: except in a restore or move, other processes can go on meanwhile, and each change is one ledger entry.

mod admin_error;
mod audit;
pub mod backup;
mod bucket;
pub mod commands;
mod digests;
mod discard;
mod error;
mod folder_requests;
mod incidents;
pub mod installation;
mod listing;
mod log_purge;
mod quotes;
mod readmit;
mod redact;
pub mod repair;
mod replay;
mod salvage;
mod tally;
#[cfg(test)]
mod tests;

pub use admin_error::{AdminError, explain};
pub use audit::{
    AuditOptions, Auditor, FilesReport, Findings, Orphans, PartitionReport, Quarantined, Verdict,
};
pub use bucket::Bucket;
pub use discard::{DiscardOptions, Discarded, discard};
pub use error::{LogUnavailable, OperateError};
pub use folder_requests::{FolderRequestError, FolderRequests};
pub use listing::{BlockFilter, duckdb, files, live_blocks};
pub use log_purge::LogPurge;
pub use readmit::Readmitted;
pub use redact::{Affected, RedactLimits, Redaction, Redactor, Target};
pub use replay::{ReplayError, ReplayLimits, ReplayPlan, ReplayRequest, Replayed, Replayer, Shortfall};
pub use salvage::Salvaged;
