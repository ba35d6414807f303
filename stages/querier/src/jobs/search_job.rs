//! Runs search jobs: plans the query, and starts the search that the kind of its task calls for.
//! Does not own: how scan units are searched (`search`), how much recent data is read at once (`recent_rows`).

use std::sync::Arc;

use vivace_block::BlockReader;
use vivace_compute::FairSemaphore;
use vivace_job::{
    Draw, FullTraceScan, Job, JobOutcome, SampleScan, Sources, Subjob, Task, TraceFetch, TraceSeeds,
};
use vivace_memory::Governor;
use vivace_model::{Offset, TenantId, UnixNanos, WorkBudget};
use vivace_proto::internal::{self, ScanBlock};
use vivace_traceql_evaluation::ScanPlan;

use super::search_answer::SearchAnswer;
use crate::compute::compute_over;
use crate::id_budget::{Attempt, IdBudget, IdMemory};
use crate::job_memory::{GroupBudget, JobMemory};
use crate::read_budget::ReadBudget;
use crate::recent::RecentSources;
use crate::recent_rows::{self, RowsRequest};
use crate::search::{NamedTrace, OutOfRangeBlocks, RareTraces, Search, Subset, TraceChoice};
use crate::throttle::Throttle;
use crate::{Config, JobError};

/// Opening a block takes little memory, so a search of a bucket opens this many times more at once than a lookup reads.
const OPEN_WIDENING: usize = 4;
/// One in N jobs may read recent data. Each reserves megabytes for messages, and rows need memory, too.
const RECENT_JOBS_ONE_IN: usize = 2;

/// Runs the search jobs of a querier.
#[derive(Debug)]
pub(crate) struct SearchJobRunner {
    blocks: Arc<BlockReader>,
    config: Config,
    reads: ReadBudget,
    ids: IdBudget,
    groups: GroupBudget,
    /// Limits the jobs that read recent data.
    recent_jobs: FairSemaphore,
    memory: Arc<Governor>,
}

impl SearchJobRunner {
    pub(crate) fn new(
        blocks: Arc<BlockReader>,
        mut config: Config,
        memory: Arc<Governor>,
        is_remote: bool,
    ) -> Self {
        if is_remote {
            config.blocks_concurrent_max = config.blocks_concurrent_max.saturating_mul(OPEN_WIDENING);
        }

        let recent_jobs = FairSemaphore::new(config.jobs_max.div_ceil(RECENT_JOBS_ONE_IN), usize::MAX);
        let reads = ReadBudget::new(&config, &memory, is_remote);
        let ids = IdBudget::new(&memory);
        let groups = GroupBudget::new(config.search_group_bytes_max.as_usize());
        Self { blocks, config, reads, ids, groups, recent_jobs, memory }
    }

    /// The processor time of one job, and the memory of its steps.
    pub(crate) fn work_budget(&self) -> WorkBudget {
        self.memory.work_budget(self.config.job_cpu_max)
    }

    pub(crate) const fn throttle(&self) -> &Throttle {
        self.reads.throttle()
    }

    /// Runs a job, and again with the next attempt if its trace ids do not fit.
    pub(crate) async fn run(
        &self,
        recent: &RecentSources,
        job: &Job,
        budget: &WorkBudget,
    ) -> Result<SearchAnswer, JobError> {
        let _permit = match job.task.recent() {
            Some(_) => Some(self.recent_jobs.acquire(1).await.map_err(|_| JobError::Busy)?),
            None => None,
        };

        let mut attempt = Attempt::Shared;
        loop {
            let ids = self.ids.admit(attempt).await?;
            let result = Box::pin(self.attempt(recent, job.clone(), budget, ids)).await;
            match (result, attempt.next()) {
                (Err(JobError::TooManyIds), Some(next)) => attempt = next,
                (result, _) => return result,
            }
        }
    }

    async fn attempt(
        &self,
        recent: &RecentSources,
        job: Job,
        budget: &WorkBudget,
        ids: Arc<IdMemory>,
    ) -> Result<SearchAnswer, JobError> {
        let blocks_concurrent_max = self.config.blocks_concurrent_max.div_ceil(self.throttle().narrowing());
        let config = Config { blocks_concurrent_max, ..self.config.clone() };

        let Job { search: request, task } = job;
        parse_tenant(&request.tenant)?;
        let (plan, without_health_checks, request) = plan(request, budget).await?;

        let mut search = Search {
            blocks: &self.blocks,
            config: &config,
            reads: &self.reads,
            plan: Arc::new(plan),
            without_health_checks: without_health_checks.map(Arc::new),
            sample: request.sample_rate(),
            near: None,
            out_of_range: None,
            traces: TraceChoice::All,
            is_gap: false,
            may_split: false,
            subjobs: Default::default(),
            memory: JobMemory::new(&self.memory, &self.groups),
            ids,
        };

        match task {
            // The plan decides whether this needs full traces: samples and checks for late spans send such queries.
            Task::Spans(sources) => Box::pin(self.scan(search, recent, request, sources)).await,
            Task::FullTraces(FullTraceScan { mut sources, near, out_of_range, seeds, is_gap, may_split }) => {
                search.is_gap = is_gap;
                search.near = near;
                search.out_of_range = self.out_of_range_blocks(out_of_range, &config);
                search.traces = self.trace_choice(seeds, &mut sources.blocks, &config)?;
                search.may_split = may_split && !matches!(search.traces, TraceChoice::Rare(_));
                Box::pin(self.scan(search, recent, request, sources)).await
            }
            Task::Subjob(Subjob { blocks, subset, may_split }) => {
                search.traces = TraceChoice::Subset(Subset::try_from(subset)?);
                search.may_split = may_split;
                let sources = Sources { blocks, ..Sources::default() };
                Box::pin(self.scan(search, recent, request, sources)).await
            }
            Task::Fetch(TraceFetch { sources, near, out_of_range }) => {
                search.near = near;
                search.out_of_range = self.out_of_range_blocks(out_of_range, &config);
                Box::pin(self.scan(search, recent, request, sources)).await
            }
            Task::Draw(Draw { blocks, picks }) => {
                let (found, metrics) = Box::pin(search.draw(blocks, picks)).await?;
                Ok(SearchAnswer::new(JobOutcome::complete(found), metrics, search.memory))
            }
            Task::Lookup(digests) => {
                let (outcome, metrics) = Box::pin(search.look_up(&request, digests)).await?;
                Ok(SearchAnswer::new(outcome, metrics, search.memory))
            }
            Task::Samples(SampleScan { samples, near, out_of_range }) => {
                search.near = near;
                search.out_of_range = self.out_of_range_blocks(out_of_range, &config);
                let (outcome, metrics) = Box::pin(search.stored_samples(&samples)).await?;
                Ok(SearchAnswer::new(outcome, metrics, search.memory))
            }
            Task::Rollups(counts) => {
                let (outcome, metrics) = Box::pin(search.counts(&counts)).await?;
                Ok(SearchAnswer::new(outcome, metrics, search.memory))
            }
        }
    }

    /// Searches the blocks, and the recent data if the job has any.
    async fn scan(
        &self,
        search: Search<'_>,
        recent: &RecentSources,
        request: internal::Search,
        sources: Sources,
    ) -> Result<SearchAnswer, JobError> {
        let tenants = tenants(&request, &sources.joint_tenants)?;

        let ((found, metrics), through) = match sources.recent {
            Some(source) => {
                let request = RowsRequest { search: request, tenants, start: source.into() };
                recent_rows::search(&search, recent, &self.memory, request, sources.blocks).await?
            }
            None => (search.finish(search.begin(), sources.blocks).await?, Offset::ZERO),
        };

        let outcome = search.outcome(found);
        Ok(SearchAnswer { outcome, through, metrics, memory: search.memory })
    }

    fn out_of_range_blocks(
        &self,
        blocks: Option<internal::OutOfRangeBlocks>,
        config: &Config,
    ) -> Option<OutOfRangeBlocks> {
        Some(OutOfRangeBlocks::new(blocks?, &self.blocks, &self.memory, config.blocks_concurrent_max))
    }

    /// For rare traces, it replaces the `blocks` of the job by the row groups that may meet the condition.
    fn trace_choice(
        &self,
        seeds: TraceSeeds,
        blocks: &mut Vec<ScanBlock>,
        config: &Config,
    ) -> Result<TraceChoice, JobError> {
        Ok(match seeds {
            TraceSeeds::All => TraceChoice::All,
            TraceSeeds::During(time) => TraceChoice::During(time),
            TraceSeeds::Ongoing(time) => TraceChoice::Ongoing(time),
            TraceSeeds::Named(named) => {
                TraceChoice::Named(Box::new(NamedTrace::new(*named, &self.blocks, &self.memory, config)?))
            }
            TraceSeeds::Window(window) => {
                TraceChoice::Window(UnixNanos(window.first)..=UnixNanos(window.last))
            }
            TraceSeeds::Rare(rare) => {
                TraceChoice::Rare(Box::new(RareTraces::new(rare, blocks, &self.blocks, &self.memory, config)))
            }
        })
    }
}

/// Compiles the query, and its form without health checks, off the async threads if it is large. Returns the request,
/// too, which that thread has to own.
async fn plan(
    request: internal::Search,
    budget: &WorkBudget,
) -> Result<(ScanPlan, Option<ScanPlan>, internal::Search), JobError> {
    let bytes = ScanPlan::planning_bytes(&request);
    let plan_budget = budget.clone();
    let compile = move || {
        let plan = ScanPlan::with_budget(&request, &plan_budget)?;
        let without_health_checks = plan.without_health_checks(&request)?;
        Ok((plan, without_health_checks, request))
    };
    compute_over(budget, bytes, compile).await
}

/// The tenants of a scan: at least one.
fn tenants(request: &internal::Search, joint_tenants: &[String]) -> Result<Vec<TenantId>, JobError> {
    if joint_tenants.is_empty() {
        return Ok(vec![parse_tenant(&request.tenant)?]);
    }
    joint_tenants.iter().map(|name| parse_tenant(name)).collect()
}

fn parse_tenant(name: &str) -> Result<TenantId, JobError> {
    name.parse::<TenantId>().map_err(|error| JobError::Invalid(error.to_string()))
}
