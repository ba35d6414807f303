//! Where CPU-heavy steps of queries run.

use vivace_compute::ANY_SIZE;

use crate::QueryError;

/// Runs CPU-heavy work off the async threads. A panic continues in the caller and ends the query.
pub async fn compute<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, QueryError> + Send + 'static,
) -> Result<T, QueryError> {
    compute_over(ANY_SIZE, work).await
}

/// As [`compute`], for work that goes through about `bytes`: small steps run in place.
pub async fn compute_over<T: Send + 'static>(
    bytes: usize,
    work: impl FnOnce() -> Result<T, QueryError> + Send + 'static,
) -> Result<T, QueryError> {
    vivace_compute::run_for_query(bytes, work).await.unwrap_or(Err(QueryError::Stopped))
}
