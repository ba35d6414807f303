//! Runs the jobs of a search. This file answers one job, from the cache or by a querier.
//! Does not own: planning jobs (`plan`), merging results (`search`), choosing a querier (`queriers`).

mod refusals;
pub(crate) mod runner;
mod scan_meter;
mod scheduler;

use futures::{StreamExt, TryStreamExt, stream};
use tokio::sync::Semaphore;
use vivace_job::Job;

use crate::cache::block_job::BlockJob;
use crate::plan::Work;
use crate::queriers::{JobFailure, SearchJobAnswer};
use crate::{Engine, QueryError};

/// As many jobs as a querier runs at the same time by default. Most of them wait for the store.
const JOBS_PER_QUERIER: usize = 64;

impl Engine {
    /// The jobs of one query at the same time.
    pub(crate) fn jobs_max(&self) -> usize {
        let queriers = self.dispatcher.queriers.reachable().max(1);
        self.config.query_jobs_max.min(JOBS_PER_QUERIER * queriers)
    }

    /// The answer of a job. If its results can be cached, only blocks without a cached result are searched. `permits`
    /// limits the requests of the whole search.
    async fn answer(
        &self,
        work: &Work,
        job: Job,
        permits: &Semaphore,
    ) -> Result<SearchJobAnswer, JobFailure> {
        let Some(parts) = self.cache.by_block(work, &job) else {
            return self.run_job(&job, permits).await;
        };

        let parts = stream::iter(parts).map(|part| self.answer_of_block(part, permits));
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
        permits: &Semaphore,
    ) -> Result<SearchJobAnswer, JobFailure> {
        let cached = self.cache.get(&part.key, &part.job, &self.dispatcher.budget).await;
        let cached = cached.map_err(JobFailure::Query)?;

        if let Some((mut answer, edge)) = cached.and_then(|cached| part.reuse(cached)) {
            if let Some(edge) = edge {
                answer.merge(self.run_job(&edge, permits).await?);
            }
            return Ok(part.restore(answer));
        }

        let answer = self.run_job(&part.job, permits).await?;
        self.cache.insert(&part.key, &part.job, &answer.outcome).await;
        Ok(part.restore(answer))
    }

    async fn run_job(&self, job: &Job, permits: &Semaphore) -> Result<SearchJobAnswer, JobFailure> {
        let _permit = permits.acquire().await.map_err(|_| JobFailure::Query(QueryError::Stopped))?;

        let answer = self.dispatcher.run(job).await?;
        self.dispatcher.metrics.spans_inspected.inc_by(answer.metrics.spans_inspected);
        Ok(answer)
    }
}
