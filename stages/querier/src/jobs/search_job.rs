//! Search jobs, of blocks and recent data.
//! Does not own: how scan units are searched (`search`), how much recent data is read at once (`recent_data`).

use std::sync::Arc;
use std::time::Duration;

use vivace_block::BlockReader;
use vivace_compute::Turns;
use vivace_memory::{Governor, Part};
use vivace_model::scan::TraceShare;
use vivace_model::{Offset, TenantId, UnixNanos, WorkBudget};
use vivace_proto::internal::{self, JointSearch, SearchJob};
use vivace_traceql::ScanPlan;

use super::recent_data::RecentData;
use super::search_answer::SearchAnswer;
use crate::compute::compute_over;
use crate::job_memory::JobMemory;
use crate::recent::{ColumnsQuery, KeepRows, Recent, RecentStart};
use crate::search::{FarBlocks, Search, needs_spans_once};
use crate::{Config, JobError};

/// Memory for messages of an owner: one that is in flight and one that is searched, of 2 MiB each. Columns that are
/// kept count separately.
const MESSAGES_BYTES: usize = 4 << 20;
/// How long a query for recent data waits for that memory.
const MESSAGES_WAIT_MAX: Duration = Duration::from_secs(10);

/// A search that can divide its traces into shares takes one N-th of the memory for recent data. Each partition has a
/// job, and other searches need memory at the same time.
const SHARE_ONE_IN: usize = 8;

/// Runs the search jobs of a querier.
#[derive(Debug)]
pub(crate) struct Searcher {
    blocks: Arc<BlockReader>,
    config: Config,
    /// For the scan units that all jobs together read at the same time. Tenants share them by bytes.
    turns: Turns,
    memory: Arc<Governor>,
}

impl Searcher {
    pub(crate) fn new(blocks: Arc<BlockReader>, config: Config, memory: Arc<Governor>) -> Self {
        // Each job waits for one turn at a time.
        let turns = Turns::new(config.search_pieces_max, usize::MAX);
        Self { blocks, config, turns, memory }
    }

    pub(crate) async fn run(
        &self,
        recent: &Recent,
        job: SearchJob,
        budget: &WorkBudget,
    ) -> Result<SearchAnswer, JobError> {
        let (request, tenants) = request(job.search, job.joint)?;
        let (within, bytes) = (budget.clone(), ScanPlan::planning_bytes(&request));
        let plan = move || Ok((ScanPlan::with_budget(&request, &within)?, request));
        let planned = compute_over(budget, bytes, plan).await?;
        let (plan, request) = (Arc::new(planned.0), planned.1);
        let any_time = job.read_start == 0 && job.read_end == 0;
        let near = (!any_time).then_some(UnixNanos(job.read_start)..UnixNanos(job.read_end));
        let search = Search {
            blocks: &self.blocks,
            config: &self.config,
            turns: &self.turns,
            plan,
            near,
            far: job.far.map(|far| FarBlocks::new(far, &self.blocks, self.config.blocks_concurrent_max)),
            memory: JobMemory::new(&self.memory),
        };
        let Some(source) = job.recent else {
            let (found, metrics) = search.finish(search.begin(), job.blocks).await?;
            return Ok(SearchAnswer { found, through: Offset::ZERO, metrics, memory: search.memory });
        };
        let query = ColumnsQuery {
            search: request,
            read_start: job.read_start,
            read_end: job.read_end,
            tenant: tenants.first().cloned().unwrap_or_default(),
            plan: Arc::clone(&search.plan),
            share: TraceShare::ALL,
            sink: (),
        };
        let messages = self.memory.reserve_waiting(Part::Tail, MESSAGES_BYTES, MESSAGES_WAIT_MAX).await?;
        if needs_spans_once(&search.plan) && tenants.len() > 1 {
            return Err(JobError::Invalid("a joint search does not need full traces".into()));
        }
        let recent = RecentData { recent, start: RecentStart::from(source), tenants, messages };
        if needs_spans_once(&search.plan) {
            return recent.search_arriving(&search, query.with_sink(&search), job.blocks).await;
        }
        let mut rows = KeepRows {
            bytes_max: self.config.search_recent_bytes_max.as_usize(),
            memory: Arc::clone(&self.memory),
        };
        if search.plan.needs_full_trace() {
            rows.bytes_max = rows.bytes_max.min(self.memory.most(Part::Tail) / SHARE_ONE_IN);
            return recent.search_full_traces(&search, query.with_sink(rows), job.blocks).await;
        }
        recent.search_kept(&search, query.with_sink(rows), job.blocks).await
    }
}

/// The search of a job, and its tenants: at least one.
fn request(
    search: Option<internal::Search>,
    joint: Option<JointSearch>,
) -> Result<(internal::Search, Vec<TenantId>), JobError> {
    let (search, mut tenants) = joint.map_or((search, Vec::new()), |joint| (joint.search, joint.tenants));
    let search = search.ok_or_else(|| JobError::Invalid("job has no search".into()))?;
    if search.kind.is_none() {
        return Err(JobError::UnknownKind);
    }
    if tenants.is_empty() {
        tenants.push(search.tenant.clone());
    }
    let tenants: Result<_, _> = tenants.iter().map(|tenant| tenant.parse::<TenantId>()).collect();
    Ok((search, tenants.map_err(|error| JobError::Invalid(error.to_string()))?))
}
