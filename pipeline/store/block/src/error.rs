//! Errors of writing and reading blocks.

use std::error::Error;
use std::sync::Arc;

use object_store::path::Path;
use vivace_model::{ErrorKind, TooNew};
use vivace_spans::ColumnError;

/// Why a block could not be written or read. Cheap to clone: all callers that wait for one read get its error.
#[derive(Clone, Debug, thiserror::Error)]
pub enum BlockError {
    /// The file does not exist. Most likely the block was replaced or expired, and a fresh View does not name it.
    #[error("block {path} does not exist")]
    Missing {
        /// Its path in the store.
        path: Path,
    },
    /// The store failed.
    #[error("failed to read block {path}")]
    Read {
        /// Its path in the store.
        path: Path,
        /// The store's error.
        source: Arc<object_store::Error>,
    },
    /// The file is not a valid block.
    #[error("block {path} is damaged")]
    Corrupt {
        /// Its path in the store.
        path: Path,
        /// What is wrong with it.
        source: Arc<dyn Error + Send + Sync>,
    },
    /// The file has a format that only newer versions know.
    #[error("block {path} cannot be read")]
    TooNew {
        /// Its path in the store.
        path: Path,
        /// The format.
        source: TooNew,
    },
    /// A column is invalid.
    #[error(transparent)]
    Column(#[from] ColumnError),
    /// A file could not be written, or the store did not confirm it.
    #[error("failed to write block {path}")]
    Write {
        /// Its path in the store.
        path: Path,
        /// The store's error.
        source: Arc<object_store::Error>,
    },
    /// The retention filter failed.
    #[error("failed to decide which traces to keep")]
    Keep {
        /// Its error.
        source: Arc<dyn Error + Send + Sync>,
    },
    /// Rows could not be encoded.
    #[error("failed to encode a block")]
    Encode {
        /// The encoder's error.
        source: Arc<dyn Error + Send + Sync>,
    },
}

impl BlockError {
    /// What the caller should do.
    #[must_use]
    pub const fn kind(&self) -> ErrorKind {
        match self {
            // Retry with a fresh View.
            Self::Missing { .. } | Self::Read { .. } | Self::Write { .. } => ErrorKind::Unavailable,
            Self::Corrupt { .. }
            | Self::TooNew { .. }
            | Self::Column(_)
            | Self::Keep { .. }
            | Self::Encode { .. } => ErrorKind::Corrupt,
        }
    }

    /// The file at `path` is damaged.
    pub(crate) fn corrupt(path: &Path, source: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self::Corrupt { path: path.clone(), source: Arc::from(source.into()) }
    }

    /// The encoder failed.
    pub fn encode(source: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self::Encode { source: Arc::from(source.into()) }
    }

    /// A value in `column` is wrong.
    pub fn value(column: &str, reason: impl Into<String>) -> Self {
        Self::Column(ColumnError::Value { column: column.to_owned(), reason: reason.into() })
    }
}
