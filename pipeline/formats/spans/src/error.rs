//! The error of columns that do not fit the schema of spans.

use std::sync::Arc;

use arrow::error::ArrowError;

/// Why columns could not be used. Retrying does not help.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ColumnError {
    /// A column does not have the type of the block's schema.
    #[error("column {column} is {actual} but must be {expected}")]
    Type {
        /// Name of the column.
        column: String,
        /// Expected type.
        expected: &'static str,
        /// Actual type.
        actual: String,
    },
    /// A column has an invalid value.
    #[error("column {column} is invalid: {reason}")]
    Value {
        /// Name of the column.
        column: String,
        /// What is wrong with the value.
        reason: String,
    },
    /// The columns do not form a batch.
    #[error("failed to encode a block")]
    Batch(#[source] Arc<ArrowError>),
}

impl ColumnError {
    pub(crate) fn value(column: &str, reason: impl Into<String>) -> Self {
        Self::Value { column: column.to_owned(), reason: reason.into() }
    }

    pub(crate) fn missing(column: &str) -> Self {
        Self::value(column, "the column is missing")
    }

    pub(crate) fn batch(source: ArrowError) -> Self {
        Self::Batch(Arc::new(source))
    }
}
