//! Why calls could not be counted.

/// Counting calls failed. Queries keep scanning these hours.
#[derive(Debug, thiserror::Error)]
pub(super) enum CountError {
    #[error(transparent)]
    Block(#[from] vivace_block::BlockError),
    #[error(transparent)]
    Column(#[from] vivace_spans::ColumnError),
    #[error(transparent)]
    Evaluation(#[from] vivace_traceql::EvalError),
    #[error("failed to compress a page")]
    Compress(#[from] std::io::Error),
    #[error("counting calls needs more than {0} bytes of memory")]
    TooLarge(usize),
    #[error("an hour has too many different calls or errors to keep them")]
    TooManyGroups,
}
