//! Runs queries: plans jobs, runs them, and merges their results.
//! Owns: the limits of queries, and the cache of job results.
//! Does not own: parameters and formats of APIs (`api`), the meaning of a query (vivace-traceql), choosing a querier
//! (`queriers`).

use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use tokio::sync::Semaphore;
use vivace_memory::Governor;
use vivace_model::{ByteSize, Clock, Limits};
use vivace_proto::internal::{JobCosts, SearchJob};
use vivace_runtime::Watched;
use vivace_traceql::GroupLimit;

use crate::history::History;
use crate::queriers::{Dispatcher, JobFailure, SearchJobAnswer};
use crate::view::Views;
use crate::view::damage::Damage;
use crate::{Config, QueryError};

mod job_planner;
mod job_runner;
mod limit_share;
mod map_values;
mod progress_reports;
mod query_limits;
mod query_runner;
mod result_cache;
mod search_series;
mod search_tags;
mod search_traces;
mod span_ids;
mod trace_by_id;
mod trace_events;
mod trace_excerpts;
mod trace_filter;
mod trace_job_planner;
mod trace_locations;
mod trace_mask;
mod trace_outline;
mod with_history;

pub(crate) use job_planner::{SearchQuery, Window};
pub(crate) use progress_reports::Reports;
pub(crate) use query_runner::{QueryRunner, flow_of};
pub(crate) use result_cache::ResultCache;
pub(crate) use search_series::{ESTIMATED, ROUGH, SeriesQuery, SeriesResult, UNWEIGHTED};
pub(crate) use search_tags::TagsResult;
pub(crate) use search_traces::TracesResult;
pub(crate) use trace_by_id::{TraceByIdResult, TraceFinder};
pub(crate) use trace_events::TraceEvents;
pub(crate) use trace_filter::{Hierarchy, TraceFilter};
pub(crate) use trace_job_planner::TraceQuery;

use job_planner::PlannedJob;
use result_cache::BlockJob;

/// Blocks of one job that are searched at the same time, each with a job of its own, so that its result can be cached.
const BLOCKS_AT_ONCE: usize = 4;

/// Metrics of a search.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Totals {
    pub(crate) blocks: u64,
    pub(crate) block_bytes: u64,
    pub(crate) jobs: u64,
    pub(crate) jobs_completed: u64,
    pub(crate) bytes_inspected: u64,
    pub(crate) spans_inspected: u64,
    pub(crate) traces_inspected: u64,
    pub(crate) costs: Option<JobCosts>,
}

impl Totals {
    fn add(&mut self, other: &Self) {
        self.blocks += other.blocks;
        self.block_bytes += other.block_bytes;
        self.jobs += other.jobs;
        self.jobs_completed += other.jobs_completed;
        self.bytes_inspected += other.bytes_inspected;
        self.spans_inspected += other.spans_inspected;
        self.traces_inspected += other.traces_inspected;
        JobCosts::add(&mut self.costs, other.costs);
    }

    /// What a caller may know who does not see all spans: nothing that depends on what hidden ones contain. All answers
    /// to such callers have these.
    pub(crate) fn without_contents(self) -> Self {
        let Self { blocks, jobs, jobs_completed, .. } = self;
        Self { blocks, jobs, jobs_completed, ..Self::default() }
    }
}

/// Runs searches. Each kind begins in a file of its own: [`Self::traces`] in `search_traces`, [`Self::series`] in
/// `search_series`, [`Self::tags`] in `search_tags`. `query_limits` has the limits of their tenants, and this file how
/// one job is answered.
#[derive(Debug)]
pub(crate) struct Searcher {
    pub(crate) config: Config,
    pub(crate) limits: Watched<Limits>,
    pub(crate) views: Arc<Views>,
    pub(crate) dispatcher: Arc<Dispatcher>,
    pub(crate) damage: Arc<Damage>,
    pub(crate) cache: ResultCache,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) memory: Arc<Governor>,
    pub(crate) history: Option<Arc<History>>,
}

impl Searcher {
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

    /// Memory limit for the groups of a query.
    fn groups(&self) -> GroupLimit {
        let setting = "VIVACE_QUERY_FRONTEND_GROUP_BYTES_MAX";
        GroupLimit { bytes_max: self.config.group_bytes_max.as_usize(), setting }
    }

    /// The answer of a job. If its results can be cached, only blocks without a cached result are searched. `turns`
    /// limits the jobs of the whole search.
    async fn answer(
        &self,
        job: &PlannedJob,
        message: SearchJob,
        turns: &Semaphore,
    ) -> Result<SearchJobAnswer, JobFailure> {
        let Some(parts) = self.cache.by_block(job, &message) else {
            return self.run_job(&message, turns).await;
        };
        let parts = stream::iter(parts).map(|part| self.answer_of_block(part, turns));
        let mut answers = parts.buffered(BLOCKS_AT_ONCE);
        let mut all = SearchJobAnswer::default();
        while let Some(answer) = answers.try_next().await? {
            all.merge(answer);
        }
        Ok(all)
    }

    async fn answer_of_block(&self, job: BlockJob, turns: &Semaphore) -> Result<SearchJobAnswer, JobFailure> {
        if let Some(known) = self.cache.get(&job, &self.dispatcher.budget).await.map_err(JobFailure::Query)? {
            return Ok(job.restore(known));
        }
        let answer = self.run_job(&job.message, turns).await?;
        self.cache.insert(&job, &answer).await;
        Ok(job.restore(answer))
    }

    async fn run_job(&self, message: &SearchJob, turns: &Semaphore) -> Result<SearchJobAnswer, JobFailure> {
        let _turn = turns.acquire().await.map_err(|_| JobFailure::Query(QueryError::Stopped))?;
        let answer = self.dispatcher.run(message).await?;
        self.dispatcher.metrics.spans_inspected.inc_by(answer.metrics.spans_inspected);
        Ok(answer)
    }
}
