//! Errors of making and reading digests.

use std::error::Error;
use std::sync::Arc;

use object_store::path::Path;
use vivace_block::BlockError;

/// Why a digest or a catalog could not be made or read.
#[derive(Clone, Debug, thiserror::Error)]
pub enum DigestError {
    /// The file does not exist.
    #[error("{path} does not exist")]
    Missing {
        /// Its path in the store.
        path: Path,
    },
    /// The file is not what was written.
    #[error("{path} is damaged: {reason}")]
    Damaged {
        /// Its path in the store.
        path: Path,
        /// What is wrong with it.
        reason: String,
    },
    /// This version does not know the format of the section.
    #[error("{path} has a section of the unknown format {format}")]
    UnknownFormat {
        /// Its path in the store.
        path: Path,
        /// The name and version of the section.
        format: String,
    },
    /// The store failed.
    #[error("failed to access {path}")]
    Store {
        /// The path of the request.
        path: Path,
        /// The store's error.
        source: Arc<object_store::Error>,
    },
    /// A block could not be read.
    #[error(transparent)]
    Block(#[from] BlockError),
    /// A section could not be computed.
    #[error("failed to compute a digest")]
    Build(#[source] Arc<dyn Error + Send + Sync>),
}

impl DigestError {
    /// Wraps the reason why a section could not be computed.
    pub fn build(source: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self::Build(Arc::from(source.into()))
    }

    /// The error for a file that is not what was written.
    pub fn damaged(path: &Path, reason: impl ToString) -> Self {
        Self::Damaged { path: path.clone(), reason: reason.to_string() }
    }

    /// Wraps an error of the store. A missing file has its own variant, because a retry does not bring it back.
    #[must_use]
    pub fn store(path: &Path, source: object_store::Error) -> Self {
        match source {
            object_store::Error::NotFound { .. } => Self::Missing { path: path.clone() },
            source => Self::Store { path: path.clone(), source: Arc::new(source) },
        }
    }

    /// The label for metrics.
    #[must_use]
    pub const fn reason(&self) -> &'static str {
        match self {
            Self::Missing { .. } => "missing",
            Self::Damaged { .. } => "damaged",
            Self::UnknownFormat { .. } => "format",
            Self::Store { .. } => "store",
            Self::Block(_) => "block",
            Self::Build(_) => "build",
        }
    }
}
