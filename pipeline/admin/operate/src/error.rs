//! Errors of the operator's commands.

use tokio::time::error::Elapsed;
use vivace_block::BlockError;
use vivace_digest::DigestError;
use vivace_ledger::LedgerError;
use vivace_log::LogError;
use vivace_model::ErrorKind;
use vivace_saved::SavedError;
use vivace_traceql_evaluation::EvalError;

/// Errors of the operator's commands.
#[derive(Debug, thiserror::Error)]
pub enum OperateError {
    /// The store did not answer, or refused.
    #[error("failed to {action}")]
    Store {
        /// The failed action.
        action: &'static str,
        /// The store's error.
        source: object_store::Error,
    },
    /// The ledger could not be read, or did not take an entry.
    #[error(transparent)]
    Ledger(#[from] LedgerError),
    /// A block could not be read or written.
    #[error(transparent)]
    Block(#[from] BlockError),
    /// Digests of removed spans may remain.
    #[error(
        "the traces are removed from blocks, but their indexes under digests/ are not deleted; run the command again"
    )]
    Digests(#[from] DigestError),
    /// Saved views or kept traces could not be read or deleted.
    #[error(transparent)]
    Saved(#[from] SavedError),
    /// Files with removed spans remain.
    #[error("failed to delete {0} files that have the traces; run the command again")]
    Undeleted(usize),
    /// A file in the journal of redactions is damaged, or too new.
    #[error("failed to read {file} of the journal of redactions: {problem}")]
    Journal {
        /// The file.
        file: String,
        /// What is wrong with it.
        problem: String,
    },
    /// The query is invalid or cannot be evaluated.
    #[error("failed to evaluate the query")]
    Query(#[from] EvalError),
    /// The request is invalid or would do harm.
    #[error("{0}")]
    Refused(String),
}

impl OperateError {
    /// The kind of the error: what the caller should do.
    #[must_use]
    pub const fn kind(&self) -> ErrorKind {
        match self {
            Self::Store { .. } | Self::Digests(_) | Self::Undeleted(_) => ErrorKind::Unavailable,
            Self::Journal { .. } => ErrorKind::Corrupt,
            Self::Ledger(source) => source.kind(),
            Self::Block(source) => source.kind(),
            Self::Saved(source) => source.kind(),
            Self::Query(source) => source.kind(),
            Self::Refused(_) => ErrorKind::Invalid,
        }
    }
}

/// Why an audit cannot compare a chain with the log.
#[derive(Debug, thiserror::Error)]
#[error("the log does not answer")]
pub enum LogUnavailable {
    /// The request has failed.
    Failed(#[from] LogError),
    /// The request has timed out.
    TimedOut(#[from] Elapsed),
}
