//! Errors of evaluating a query.

use vivace_model::{ErrorKind, WorkEnd};
use vivace_otlp::value::ValueError;
use vivace_traceql_syntax::ParseError;

/// Why a search cannot be answered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EvalError {
    /// The query is invalid, or fails on this data (integer division by zero).
    #[error("{0}")]
    Query(String),
    /// The query needs more memory than it may use. Names the limit and what to do.
    #[error("{0}")]
    TooLarge(String),
    /// Other queries have the memory that it needs.
    #[error(
        "no memory is free for the values of events, links or lists, try again later or raise VIVACE_MEMORY_LIMIT"
    )]
    Busy,
    /// A batch has other columns than its schema says.
    #[error("spans are of another form than expected: {0}")]
    Batch(String),
    /// The query ran out of time, or was cancelled.
    #[error(transparent)]
    Ended(#[from] WorkEnd),
}

impl EvalError {
    /// What to do about it.
    #[must_use]
    pub const fn kind(&self) -> ErrorKind {
        match self {
            Self::Query(_) | Self::TooLarge(_) | Self::Ended(WorkEnd::OutOfTime { .. }) => ErrorKind::Invalid,
            Self::Busy | Self::Ended(WorkEnd::Cancelled) => ErrorKind::Unavailable,
            Self::Batch(_) => ErrorKind::Corrupt,
        }
    }
}

impl From<ParseError> for EvalError {
    fn from(error: ParseError) -> Self {
        Self::Query(error.to_string())
    }
}

impl From<ValueError> for EvalError {
    fn from(error: ValueError) -> Self {
        Self::Batch(error.to_string())
    }
}
