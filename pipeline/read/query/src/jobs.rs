//! Runs the jobs of a search. This file reads what they are planned with, and answers one job, from the cache or by a
//! querier.
//! Does not own: planning jobs (`plan`), merging results (`search`), choosing a querier (`queriers`).

mod refusals;
mod review;
pub(crate) mod runner;
mod scan_meter;
mod scheduler;
mod shard_changes;

use futures::future::join_all;
use futures::{StreamExt, TryStreamExt, stream};
use tokio::sync::Semaphore;
use vivace_job::Job;
use vivace_model::UnixNanos;

pub(crate) use self::refusals::ESTIMATE_ADVICE;
use crate::cache::block_job::BlockJob;
use crate::plan::{SearchQuery, Work};
use crate::queriers::{JobFailure, SearchJobAnswer, WithoutMemory};
use crate::view::PlannedPartition;
use crate::{Engine, QueryError, Warnings};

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

    /// The partitions of a search, with their digests. `warnings` gets those whose ledger cannot be used.
    pub(crate) async fn planned_partitions(
        &self,
        query: &SearchQuery,
        warnings: &mut Warnings,
    ) -> Result<Vec<PlannedPartition>, QueryError> {
        let caller = &query.caller;
        let view = self.views.current()?;

        // The plan that a caller with a mask sees must follow from its request alone.
        if caller.is_dry_run() && caller.is_masked() {
            return Ok(Vec::new());
        }

        let mut states = Vec::new();
        for state in view.partitions() {
            match self.views.refused(state.partition()) {
                None => states.push(state.clone()),
                Some(error) => {
                    warnings.damaged.insert(self.damage.exclude_partition(state.partition(), error)?);
                }
            }
        }

        let lookback = Some(self.now().since(UnixNanos(query.search.start)));
        let reads = states.into_iter().map(|state| self.catalogs.planned(state, &caller.tenants, lookback));
        Ok(join_all(reads).await)
    }

    /// The answer of a job. If its results can be cached, only blocks without a cached result are searched.
    async fn answer(
        &self,
        work: &Work,
        job: Job,
        requests: &Requests,
    ) -> Result<SearchJobAnswer, JobFailure> {
        let Some(parts) = self.cache.by_block(work, &job) else {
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
        let cached = self.cache.get(&part.key, &part.job, &self.dispatcher.budget).await;
        let cached = cached.map_err(JobFailure::Query)?;

        if let Some((mut answer, edge)) = cached.and_then(|cached| part.reuse(cached)) {
            if let Some(edge) = edge {
                answer.merge(self.run_job(&edge, requests).await?);
            }
            return Ok(part.restore(answer));
        }

        let answer = self.run_job(&part.job, requests).await?;
        self.cache.insert(&part.key, &part.job, &answer.outcome).await;
        Ok(part.restore(answer))
    }

    async fn run_job(&self, job: &Job, requests: &Requests) -> Result<SearchJobAnswer, JobFailure> {
        let _permit = requests.permits.acquire().await.map_err(|_| JobFailure::Query(QueryError::Stopped))?;

        let answer = self.dispatcher.run(job, requests.without_memory).await?;
        self.dispatcher.metrics.spans_inspected.inc_by(answer.metrics.spans_inspected);
        Ok(answer)
    }
}
