//! Catches panics of jobs: the job fails with an error that names what it was reading; other jobs continue.

use vivace_runtime::caught;

use crate::{JobError, fail_points};

/// Runs work on a named object, such as a block. A panic becomes the error of the job.
pub(crate) async fn catch_panics<T>(
    name: impl Fn() -> String + Send,
    work: impl Future<Output = Result<T, JobError>> + Send,
) -> Result<T, JobError> {
    let work = async {
        // The name is made only if a test has turned the fail point on.
        let fail_point = &fail_points::READING;
        fail_point.panic_if(fail_point.is_on() && fail_point.poisons(name().as_bytes()));
        work.await
    };
    caught(work).await.unwrap_or_else(|source| Err(JobError::Panicked { what: name(), source }))
}
