//! Search jobs, of blocks and recent data.
//! Does not own: how scan units are searched (`search`), how much recent data is read at once (`recent_rows`).

use std::sync::Arc;

use vivace_block::BlockReader;
use vivace_compute::FairSemaphore;
use vivace_memory::Governor;
use vivace_model::{Offset, TenantId, UnixNanos, WorkBudget};
use vivace_proto::internal::{self, JointSearch, SearchJob};
use vivace_traceql::ScanPlan;

use super::lookup_job;
use super::search_answer::SearchAnswer;
use crate::compute::compute_over;
use crate::id_budget::{Attempt, IdBudget, IdMemory};
use crate::job_memory::JobMemory;
use crate::read_budget::ReadBudget;
use crate::recent::RecentSources;
use crate::recent_rows::{self, RowsRequest};
use crate::search::{OutOfRangeBlocks, RareTraces, Search, Subset};
use crate::throttle::Throttle;
use crate::{Config, JobError};

/// Opening a block takes little memory, so a search of a bucket opens this many times more at once than a lookup reads.
const OPEN_WIDENING: usize = 4;

/// Runs the search jobs of a querier.
#[derive(Debug)]
pub(crate) struct SearchJobRunner {
    blocks: Arc<BlockReader>,
    config: Config,
    reads: ReadBudget,
    ids: IdBudget,
    /// Half of the jobs may read recent data. Each reserves megabytes for messages, and rows need memory, too.
    recent_jobs: FairSemaphore,
    memory: Arc<Governor>,
}

impl SearchJobRunner {
    pub(crate) fn new(
        blocks: Arc<BlockReader>,
        config: Config,
        memory: Arc<Governor>,
        is_remote: bool,
    ) -> Self {
        let widening = if is_remote { OPEN_WIDENING } else { 1 };
        let config =
            Config { blocks_concurrent_max: config.blocks_concurrent_max.saturating_mul(widening), ..config };
        let recent_jobs = FairSemaphore::new(config.jobs_max.div_ceil(2), usize::MAX);
        let reads = ReadBudget::new(&config, &memory, is_remote);
        Self { blocks, recent_jobs, reads, ids: IdBudget::new(&memory), config, memory }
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
        job: &SearchJob,
        budget: &WorkBudget,
    ) -> Result<SearchAnswer, JobError> {
        let _permit = match job.calls.as_ref().map_or(job.recent, |calls| calls.recent) {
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
        mut job: SearchJob,
        budget: &WorkBudget,
        ids: Arc<IdMemory>,
    ) -> Result<SearchAnswer, JobError> {
        let blocks_concurrent_max = self.config.blocks_concurrent_max.div_ceil(self.throttle().narrowing());
        let config = &Config { blocks_concurrent_max, ..self.config.clone() };

        let of_subset = job.subset.as_mut().and_then(|subset| subset.search.take());
        let (request, tenants) = request(of_subset.or(job.search), job.joint)?;
        let (within, bytes) = (budget.clone(), ScanPlan::planning_bytes(&request));
        let plan = move || Ok((ScanPlan::with_budget(&request, &within)?, request));
        let (plan, request) = compute_over(budget, bytes, plan).await?;
        let any_time = job.read_start == 0 && job.read_end == 0;
        let near = (!any_time).then_some(UnixNanos(job.read_start)..UnixNanos(job.read_end));
        let search = Search {
            blocks: &self.blocks,
            config,
            reads: &self.reads,
            plan: Arc::new(plan),
            near,
            sample: request.sample_rate(),
            window: job.window.map(|window| UnixNanos(window.first)..=UnixNanos(window.last)),
            subset: job.subset.map(Subset::try_from).transpose()?,
            may_split: job.may_split && job.rare.is_none(),
            rare: job
                .rare
                .map(|rare| RareTraces::new(rare, &mut job.blocks, &self.blocks, &self.memory, config)),
            subjobs: Default::default(),
            out_of_range: job.out_of_range.map(|out_of_range| {
                OutOfRangeBlocks::new(out_of_range, &self.blocks, &self.memory, blocks_concurrent_max)
            }),
            memory: JobMemory::new(&self.memory),
            ids,
        };
        if let Some(section) = &job.rollups {
            let (counted, metrics) = Box::pin(search.rollups(section)).await?;
            return Ok(SearchAnswer::of_digests(counted, metrics, &search.memory));
        }
        if let Some(calls) = job.calls {
            let active =
                Box::pin(recent_rows::active_times(recent, &self.memory, request.tenant, &calls, budget))
                    .await?;
            let (counted, metrics) = Box::pin(search.calls(calls, &active)).await?;
            return Ok(SearchAnswer::of_digests(counted, metrics, &search.memory));
        }
        let ((found, metrics), through) = match job.recent {
            None if !job.lookups.is_empty() => {
                (Box::pin(lookup_job::run(&search, &request, job.lookups)).await?, Offset::ZERO)
            }
            None => match job.picks {
                Some(picks) => (Box::pin(search.draw(job.blocks, picks)).await?, Offset::ZERO),
                None => (search.finish(search.begin(), job.blocks).await?, Offset::ZERO),
            },
            Some(source) => {
                let (start, read_start, read_end) = (source.into(), job.read_start, job.read_end);
                let request = RowsRequest { search: request, read_start, read_end, tenants, start };
                recent_rows::search(&search, recent, &self.memory, request, job.blocks).await?
            }
        };
        Ok(SearchAnswer {
            found,
            subjobs: search.subjobs.into_inner(),
            gaps: None,
            through,
            metrics,
            memory: search.memory,
        })
    }
}

/// The search of a job, and its tenants: at least one.
fn request(
    search: Option<internal::Search>,
    joint: Option<JointSearch>,
) -> Result<(internal::Search, Vec<TenantId>), JobError> {
    let (search, mut tenants) = joint.map_or((search, Vec::new()), |joint| (joint.search, joint.tenants));
    let mut search = search.ok_or_else(|| JobError::Invalid("job has no search".into()))?;
    vivace_traceql::unmark_extended(&mut search);
    if search.kind.is_none() {
        return Err(JobError::UnknownKind);
    }
    if tenants.is_empty() {
        tenants.push(search.tenant.clone());
    }
    let tenants: Result<_, _> = tenants.iter().map(|tenant| tenant.parse::<TenantId>()).collect();
    Ok((search, tenants.map_err(|error| JobError::Invalid(error.to_string()))?))
}
