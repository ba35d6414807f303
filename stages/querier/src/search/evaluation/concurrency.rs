//! Reads something of many units at the same time, outside the steps of an evaluation.

use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};

use super::Evaluation;
use crate::JobError;

/// Reads something for each item, for as many at the same time as a job may. The results keep their order.
pub(crate) fn concurrently<'a, I: Send + 'a, T: Send + 'a, F>(
    evaluation: &Evaluation,
    items: Vec<I>,
    read: impl FnMut(I) -> F + Send + 'a,
) -> BoxFuture<'a, Result<Vec<T>, JobError>>
where
    F: Future<Output = Result<T, JobError>> + Send + 'a,
{
    at_once(evaluation.concurrent, items, read)
}

/// As [`concurrently`], for at most `count` items at the same time.
pub(crate) fn at_once<'a, I: Send + 'a, T: Send + 'a, F>(
    count: usize,
    items: Vec<I>,
    read: impl FnMut(I) -> F + Send + 'a,
) -> BoxFuture<'a, Result<Vec<T>, JobError>>
where
    F: Future<Output = Result<T, JobError>> + Send + 'a,
{
    Box::pin(stream::iter(items).map(read).buffered(count).try_collect())
}
