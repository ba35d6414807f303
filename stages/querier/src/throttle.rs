//! Adaptive throttling when the bucket asks for fewer requests, as S3 does with 503 SlowDown until it has scaled.
//! Owns: running such jobs again, and how much narrower all searches read for a while.
//! Does not own: the deadline. The query-frontend drops a job when its query ends.

use std::sync::Arc;
use std::time::Duration;

use backon::Retryable;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::time::Instant;
use vivace_model::{backoff, causes};
use vivace_runtime::RefusalLog;

use crate::JobError;

/// The HTTP status that the log gives for these refusals.
const SLOW_DOWN: u16 = 503;
const PAUSE_FIRST: Duration = Duration::from_millis(500);
const PAUSE_MAX: Duration = Duration::from_secs(4);
/// About an hour. The timeout of the query comes long before.
const RETRIES_MAX: usize = 1000;
/// Reads are halved at most this often, and once in each period: many jobs fail at the same time.
const HALVINGS_MAX: u32 = 6;
const HALVE_EVERY: Duration = Duration::from_secs(1);
/// They double after each such time without a refusal.
const DOUBLE_EVERY: Duration = Duration::from_secs(10);

static THROTTLED: RefusalLog =
    RefusalLog::new("reads were throttled by the bucket, so queries wait and read less at once");

/// Clones share what the bucket has answered.
#[derive(Clone, Debug, Default)]
pub(crate) struct Throttle(Arc<Mutex<Option<Narrowed>>>);

#[derive(Clone, Copy, Debug)]
struct Narrowed {
    halvings: u32,
    since: Instant,
}

impl Narrowed {
    fn halvings_left(self) -> u32 {
        let doublings = self.since.elapsed().as_secs() / DOUBLE_EVERY.as_secs();
        self.halvings.saturating_sub(doublings.try_into().unwrap_or(u32::MAX))
    }
}

impl Throttle {
    /// Runs a job again after growing pauses, for as long as the bucket throttles it.
    pub(crate) async fn retry<'a, T>(
        &self,
        job: impl Fn() -> BoxFuture<'a, Result<T, JobError>>,
    ) -> Result<T, JobError> {
        job.retry(backoff::exponential(PAUSE_FIRST, PAUSE_MAX).with_max_times(RETRIES_MAX))
            .when(JobError::is_throttled)
            .notify(|error, _| {
                THROTTLED.note(SLOW_DOWN, &causes(error));
                self.narrow();
            })
            .await
    }

    /// Searches send this many times fewer requests at once than usual.
    pub(crate) fn narrowing(&self) -> usize {
        1 << self.0.lock().map_or(0, Narrowed::halvings_left)
    }

    pub(crate) fn narrow(&self) {
        let mut narrowed = self.0.lock();
        if narrowed.is_some_and(|last| last.since.elapsed() < HALVE_EVERY) {
            return;
        }

        let halvings = narrowed.map_or(0, Narrowed::halvings_left) + 1;
        *narrowed = Some(Narrowed { halvings: halvings.min(HALVINGS_MAX), since: Instant::now() });
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::time::sleep;
    use vivace_block::BlockError;

    use super::*;

    fn refusal(answer: &str) -> JobError {
        let source = object_store::Error::Generic { store: "S3", source: answer.into() };
        JobError::of_block("a", BlockError::Read { path: "a".into(), source: Arc::new(source) })
    }

    #[tokio::test(start_paused = true)]
    async fn a_throttled_job_waits_until_the_bucket_answers_and_reads_widen_again() {
        let throttle = Throttle::default();
        let attempts = AtomicUsize::new(0);
        let recovered = Instant::now() + Duration::from_secs(15);
        let job = || -> BoxFuture<'_, _> {
            attempts.fetch_add(1, Ordering::Relaxed);
            let is_busy = Instant::now() < recovered;
            Box::pin(async move {
                if is_busy { Err(refusal("503 Service Unavailable (SlowDown)")) } else { Ok(()) }
            })
        };

        throttle.retry(job).await.unwrap();
        assert_eq!(attempts.load(Ordering::Relaxed), 7);
        assert_eq!(throttle.narrowing(), 32);

        sleep(DOUBLE_EVERY).await;
        assert_eq!(throttle.narrowing(), 16);
        sleep(4 * DOUBLE_EVERY).await;
        assert_eq!(throttle.narrowing(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn other_errors_are_returned_at_once() {
        let throttle = Throttle::default();
        let job = || -> BoxFuture<'_, Result<(), _>> { Box::pin(async { Err(refusal("403 Forbidden")) }) };
        throttle.retry(job).await.unwrap_err();
        assert_eq!(throttle.narrowing(), 1);
    }
}
