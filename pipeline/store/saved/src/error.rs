//! Errors of saved views and kept traces.

use object_store::path::Path;
use vivace_memory::MemoryExhausted;
use vivace_model::ErrorKind;
use vivace_storage::failure_for_users;

pub(crate) type Result<T> = std::result::Result<T, SavedError>;

/// Why something cannot be saved or read.
#[derive(Debug, thiserror::Error)]
pub enum SavedError {
    /// The store did not answer, or refused.
    #[error("cannot read or store saved views and kept traces: {}", failure_for_users(.0))]
    Store(#[from] object_store::Error),
    /// A file cannot be decoded.
    #[error("{path} is damaged: {problem}")]
    Damaged {
        /// Its path in the bucket.
        path: Path,
        /// What is wrong with it.
        problem: String,
    },
    /// A limit is reached.
    #[error("{0}")]
    Limit(String),
    /// The journal of redactions names the trace.
    #[error("a trace with this id was redacted, so it cannot be kept")]
    Redacted,
    /// The journal of redactions does not fit into memory.
    #[error(transparent)]
    Memory(#[from] MemoryExhausted),
}

impl SavedError {
    pub(crate) fn damaged(path: &Path, problem: impl ToString) -> Self {
        Self::Damaged { path: path.clone(), problem: problem.to_string() }
    }

    /// Whether a file was deleted after it was listed.
    #[must_use]
    pub const fn is_gone(&self) -> bool {
        matches!(self, Self::Store(object_store::Error::NotFound { .. }))
    }

    /// The kind of the error: what the caller should do.
    #[must_use]
    pub const fn kind(&self) -> ErrorKind {
        match self {
            Self::Store(_) | Self::Memory(_) => ErrorKind::Unavailable,
            Self::Damaged { .. } => ErrorKind::Corrupt,
            Self::Limit(_) | Self::Redacted => ErrorKind::Invalid,
        }
    }
}
