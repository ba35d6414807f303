//! Retries storage requests, so that one lost response does not end a compaction of several minutes.

use std::time::Duration;

use backon::Retryable;
use vivace_block::BlockError;
use vivace_model::{ErrorKind, backoff};

/// Total number of attempts.
const ATTEMPTS_MAX: usize = 5;
/// Wait before the second attempt.
const WAIT_MIN: Duration = Duration::from_millis(100);
/// Longest wait between two attempts.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// Retries an idempotent operation while the store is unavailable. A missing file is not retried.
///
/// # Errors
/// The error of the last attempt.
pub async fn retry<T, F: Future<Output = Result<T, BlockError>>>(
    attempt: impl FnMut() -> F,
) -> Result<T, BlockError> {
    attempt
        .retry(backoff::exponential(WAIT_MIN, WAIT_MAX).with_max_times(ATTEMPTS_MAX - 1))
        .when(|error| error.kind() == ErrorKind::Unavailable && !matches!(error, BlockError::Missing { .. }))
        .await
}
