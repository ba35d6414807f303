//! Counts all spans by a metrics query continuously while a test injects faults.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, ensure};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use vivace_api::Client;

use crate::acknowledged::Acknowledged;

/// How long errors are tolerated, as in the checker. Wrong counts are never tolerated.
const ERRORS_LIMIT: Duration = Duration::from_secs(60);

const QUERY: &str = "{ } | count_over_time()";

/// Pause between two queries.
const PAUSE: Duration = Duration::from_millis(100);

/// Counts all spans continuously by `{ } | count_over_time()`, in the background.
#[derive(Debug)]
pub struct Counter {
    task: JoinSet<anyhow::Result<u64>>,
    stop: CancellationToken,
}

#[derive(Debug)]
struct CountLoop {
    api: Client,
    seconds: Range<u64>,
    noted: Arc<Acknowledged>,
}

impl Counter {
    /// Starts to count the spans of `seconds` (since the epoch) with the query API at `http://host:port`.
    ///
    /// # Errors
    /// If that is not a URL.
    pub fn start(base: &str, seconds: Range<u64>, noted: &Arc<Acknowledged>) -> anyhow::Result<Self> {
        let mut api = Client::new(base)?;
        api.timeout = ERRORS_LIMIT;
        let count_loop = CountLoop { api, seconds, noted: Arc::clone(noted) };
        let stop = CancellationToken::new();
        let mut task = JoinSet::new();
        task.spawn(count_loop.run(stop.clone()));
        Ok(Self { task, stop })
    }

    /// Counts once more and stops. Returns the number of counts, which were all correct.
    ///
    /// # Errors
    /// If a count was too low or too high, or if there was no answer for too long.
    pub async fn finish(mut self) -> anyhow::Result<u64> {
        self.stop.cancel();
        self.task.join_next().await.context("the counter had not started")?.context("the counter panicked")?
    }
}

impl CountLoop {
    async fn run(self, stop: CancellationToken) -> anyhow::Result<u64> {
        let (mut answers, mut errors) = (0, 0_u64);
        let mut last_answer = Instant::now();
        loop {
            let last = stop.is_cancelled();
            // The count must include all spans acknowledged before the query, and none that were not sent.
            let least = self.noted.span_count() as u64;
            match self.api.count(QUERY, self.seconds.clone()).await {
                Ok(count) => {
                    let most = self.noted.attempted() as u64;
                    ensure!(
                        (least..=most).contains(&count),
                        "{count} spans counted where {least} were acknowledged and {most} sent"
                    );
                    answers += 1;
                    last_answer = Instant::now();
                    if last {
                        eprintln!("counter: {answers} counts, all exact, {errors} errors; {count} at last");
                        return Ok(answers);
                    }
                }
                Err(error) if last_answer.elapsed() > ERRORS_LIMIT => {
                    return Err(error).context(format!("no count in {ERRORS_LIMIT:?}"));
                }
                Err(_) => errors += 1,
            }
            sleep(PAUSE).await;
        }
    }
}
