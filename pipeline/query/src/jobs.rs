//! The jobs of searches. This file answers one job, from the cache or by a querier.
//! Does not own: merging results (`search`), choosing a querier (`queriers`).

pub(crate) mod planner;
pub(crate) mod runner;
pub(crate) mod trace_planner;

use futures::{StreamExt, TryStreamExt, stream};
use tokio::sync::Semaphore;
use vivace_model::ByteSize;
use vivace_proto::internal::SearchJob;

use self::planner::PlannedJob;
use crate::cache::BlockJob;
use crate::queriers::{JobFailure, SearchJobAnswer};
use crate::{Config, Engine, QueryError, Totals};

/// Blocks of one job that are searched at the same time, each with a job of its own, so that its result can be cached.
const BLOCKS_AT_ONCE: usize = 4;

impl Engine {
    /// Refuses a search that is too large, before it reads anything. The View tells the most that it can read: the size
    /// of the blocks in its time range, which callers with a mask do not learn.
    fn check(&self, totals: &Totals, bytes_max: ByteSize, masked: bool) -> Result<(), QueryError> {
        let Config { search_jobs_max, .. } = self.config;
        if totals.jobs > search_jobs_max as u64 {
            return Err(QueryError::TooLarge(format!(
                "search needs {} jobs, more than the limit of {search_jobs_max} (VIVACE_QUERY_FRONTEND_SEARCH_JOBS_MAX); use a shorter time range",
                totals.jobs
            )));
        }
        if bytes_max.0 > 0 && totals.block_bytes > bytes_max.0 {
            let size = if masked { String::new() } else { format!(" of {} bytes", totals.block_bytes) };
            return Err(QueryError::TooLarge(format!(
                "search covers blocks{size}, more than the limit of {bytes_max} (VIVACE_QUERY_FRONTEND_SEARCH_BYTES_MAX, or max_bytes_per_query of the tenant); use a shorter time range"
            )));
        }
        Ok(())
    }

    /// The answer of a job. If its results can be cached, only blocks without a cached result are searched. `permits`
    /// limits the jobs of the whole search.
    async fn answer(
        &self,
        job: &PlannedJob,
        message: SearchJob,
        permits: &Semaphore,
    ) -> Result<SearchJobAnswer, JobFailure> {
        let Some(parts) = self.cache.by_block(job, &message) else {
            return self.run_job(&message, permits).await;
        };
        let parts = stream::iter(parts).map(|part| self.answer_of_block(part, permits));
        let mut answers = parts.buffered(BLOCKS_AT_ONCE);
        let mut all = SearchJobAnswer::default();
        while let Some(answer) = answers.try_next().await? {
            all.merge(answer);
        }
        Ok(all)
    }

    async fn answer_of_block(
        &self,
        job: BlockJob,
        permits: &Semaphore,
    ) -> Result<SearchJobAnswer, JobFailure> {
        if let Some(known) = self.cache.get(&job, &self.dispatcher.budget).await.map_err(JobFailure::Query)? {
            return Ok(job.restore(known));
        }
        let answer = self.run_job(&job.message, permits).await?;
        self.cache.insert(&job, &answer).await;
        Ok(job.restore(answer))
    }

    async fn run_job(&self, message: &SearchJob, permits: &Semaphore) -> Result<SearchJobAnswer, JobFailure> {
        let _permit = permits.acquire().await.map_err(|_| JobFailure::Query(QueryError::Stopped))?;
        let answer = self.dispatcher.run(message).await?;
        self.dispatcher.metrics.spans_inspected.inc_by(answer.metrics.spans_inspected);
        Ok(answer)
    }
}
