//! Runs the jobs of a search. This file answers one job, from the cache or by a querier.
//! Does not own: planning jobs (`plan`), merging results (`search`), choosing a querier (`queriers`).

mod counting;
mod refusals;
mod review;
pub(crate) mod runner;
mod scan_meter;
mod scheduler;
mod shard_changes;

use futures::{StreamExt, TryStreamExt, stream};
use tokio::sync::Semaphore;
use vivace_job::{Job, JobOutcome};

pub(crate) use self::refusals::ESTIMATE_ADVICE;
use crate::cache::block_job::BlockJob;
use crate::plan::Work;
use crate::queriers::{JobFailure, SearchJobAnswer, WithoutMemory};
use crate::{Engine, QueryError};

/// As many jobs as a querier runs at the same time by default. Most of them wait for the store.
const JOBS_PER_QUERIER: usize = 64;

/// Limits the requests of a search to queriers: a job of several blocks sends several.
#[derive(Debug)]
struct Requests {
    permits: Semaphore,
    without_memory: WithoutMemory,
}

impl Requests {
    fn new(slots: usize) -> Self {
        let without_memory = if slots > 1 { WithoutMemory::Fails } else { WithoutMemory::Waits };
        Self { permits: Semaphore::new(slots), without_memory }
    }
}

impl Engine {
    /// The jobs of one query at the same time.
    pub(crate) fn jobs_max(&self) -> usize {
        let queriers = self.dispatcher.queriers.reachable().max(1);
        self.config.query_jobs_max.min(JOBS_PER_QUERIER * queriers)
    }

    /// The answer of a job. If its results can be cached, only blocks without a cached result are searched.
    async fn answer(
        &self,
        work: &Work,
        job: Job,
        is_comparison: bool,
        requests: &Requests,
    ) -> Result<SearchJobAnswer, JobFailure> {
        if matches!(work, Work::Deferred(_)) {
            return Ok(SearchJobAnswer { outcome: JobOutcome::declined(), ..SearchJobAnswer::default() });
        }

        let Some(parts) = self.cache.by_block(work, &job, is_comparison) else {
            return self.run_job(&job, requests).await;
        };

        let parts = stream::iter(parts).map(|part| self.answer_of_block(part, requests));
        let mut answers = parts.buffered(self.config.job_blocks_max);

        let mut all = SearchJobAnswer::default();
        while let Some(answer) = answers.try_next().await? {
            all.merge(answer);
        }
        Ok(all)
    }

    async fn answer_of_block(
        &self,
        part: BlockJob,
        requests: &Requests,
    ) -> Result<SearchJobAnswer, JobFailure> {
        let cached = self.cache.get(&part.key, &self.dispatcher.budget).await;
        let cached = cached.map_err(JobFailure::Query)?;

        if let Some((mut answer, edge)) = cached.and_then(|cached| part.reuse(cached)) {
            if let Some(edge) = edge {
                answer.merge(self.run_job(&edge, requests).await?);
            }
            return Ok(part.restore(answer));
        }

        let answer = self.run_job(&part.job, requests).await?;
        self.cache.insert(&part.key, &part.job, &answer).await;
        Ok(part.restore(answer))
    }

    async fn run_job(&self, job: &Job, requests: &Requests) -> Result<SearchJobAnswer, JobFailure> {
        let _permit = requests.permits.acquire().await.map_err(|_| JobFailure::Query(QueryError::Stopped))?;

        let answer = self.dispatcher.run(job, requests.without_memory).await?;
        self.dispatcher.metrics.spans_inspected.inc_by(answer.metrics.spans_inspected);
        Ok(answer)
    }
}
