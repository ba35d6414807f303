//! Evaluates a search on row groups of blocks and on recent data.
//! Owns: which scan units are read, and how: single spans, full traces, or given traces.
//! Does not own: the meaning of a query (vivace-traceql), reading a block (vivace-block), the job (`jobs`).
//! Guarantee: each span of the job's blocks and recent data is evaluated once; the answer does not depend on timing.
//!
//! ```text
//! Search::finish ─┬─ single spans ────────────────────────────────────────────────────┐
//!                 ├─ given traces ── trace_summaries ─────────────────────────────────┤ a task for each scan unit
//!                 └─ full traces ─── [newest_traces, slowest_traces] ── candidates ───┤
//!                                    full_traces, which assembles                     ▼
//!                                    those in several units ────────────────────► evaluation ──► Search::results
//! ```

mod candidates;
mod evaluation;
mod far_traces;
mod filter_batch;
mod full_traces;
mod indexed_unit;
mod near_units;
mod newest_traces;
mod out_of_range_blocks;
mod read_ahead;
mod scan_unit;
mod slowest_traces;
mod tag_names;
mod trace_filters;
mod trace_summaries;

use std::sync::Arc;

use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use vivace_block::BlockReader;
use vivace_compute::FairSemaphore;
use vivace_model::scan::{TimeRange, TraceShare};
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{ScanBlock, SearchJobMetrics};
use vivace_traceql::{Collector, GroupLimit, PlanKind, ScanPlan, TraceOrder};

use self::candidates::Sources;
use self::evaluation::{Evaluation, SearchedUnit, Task};
pub(crate) use self::out_of_range_blocks::OutOfRangeBlocks;
use self::scan_unit::sort_newest_first;
pub(crate) use self::scan_unit::{Block, ScanUnit};
pub(crate) use self::trace_filters::path_of;
use crate::job_memory::JobMemory;
use crate::{Config, JobError};

/// The search of one job.
pub(crate) struct Search<'a> {
    pub(crate) blocks: &'a Arc<BlockReader>,
    pub(crate) config: &'a Config,
    /// Limits the scan units that all jobs together read at the same time.
    pub(crate) semaphore: &'a FairSemaphore,
    pub(crate) plan: Arc<ScanPlan>,
    /// For full traces: units without a span in this time are read only for traces that reach far; none: all are read.
    pub(crate) near: Option<TimeRange>,
    pub(crate) out_of_range: Option<OutOfRangeBlocks>,
    pub(crate) memory: Arc<JobMemory>,
}

/// The progress of a search.
pub(crate) struct SearchState {
    evaluation: Arc<Evaluation>,
    /// What was found so far.
    collector: Collector,
    /// Recent data that is kept, and not searched yet.
    pub(crate) recent: Vec<ScanUnit>,
}

impl Search<'_> {
    /// The state before anything is searched.
    pub(crate) fn begin(&self) -> SearchState {
        let (evaluation, collector) = self.evaluation(&self.plan);
        SearchState { evaluation, collector, recent: Vec::new() }
    }

    /// Searches one unit by itself.
    pub(crate) async fn add(&self, state: SearchState, unit: ScanUnit) -> Result<SearchState, JobError> {
        let SearchState { evaluation, collector, recent } = state;
        let collector = evaluation.run(collector, vec![Task::all_of(unit)]).await?;
        Ok(SearchState { evaluation, collector, recent })
    }

    /// Searches kept recent data, and the blocks.
    pub(crate) fn finish(
        &self,
        state: SearchState,
        blocks: Vec<ScanBlock>,
    ) -> BoxFuture<'_, Result<(Found, SearchJobMetrics), JobError>> {
        Box::pin(async move {
            let opened = self.open_all(blocks).await?;
            if self.plan.needs_full_trace() {
                let state = self.full_traces(state, &opened, TraceShare::ALL).await?;
                return self.results(state, &opened).await;
            }
            let SearchState { evaluation, collector, recent } = state;
            let mut units = self.units(&opened, recent);
            let tasks = if let PlanKind::Summaries { ids } = self.plan.kind() {
                if let Some(out_of_range) = &self.out_of_range {
                    units.extend(out_of_range.units(ids, None).await?);
                }
                let searched = units.into_iter().map(|unit| SearchedUnit { unit, returned: Vec::new() });
                trace_summaries::tasks(searched.collect(), ids, self.config.blocks_concurrent_max).await?
            } else {
                units.into_iter().map(|unit| Task { prune: true, ..Task::all_of(unit) }).collect()
            };
            let collector = evaluation.run(collector, tasks).await?;
            self.results(SearchState { evaluation, collector, recent: Vec::new() }, &opened).await
        })
    }

    /// Searches the full traces of a share, in kept recent data and the blocks.
    pub(crate) fn full_traces<'a>(
        &'a self,
        state: SearchState,
        blocks: &'a [Arc<Block>],
        share: TraceShare,
    ) -> BoxFuture<'a, Result<SearchState, JobError>> {
        Box::pin(async move {
            let SearchState { evaluation, collector, recent } = state;
            let sources = Sources {
                units: self.units(blocks, recent),
                near: self.near.as_ref(),
                out_of_range: self.out_of_range.as_ref(),
                share,
            };
            let collector = match *self.plan.kind() {
                PlanKind::Traces { order: TraceOrder::Slowest, limit, .. } => {
                    Box::pin(slowest_traces::search(&evaluation, collector, sources, limit)).await?
                }
                PlanKind::Traces { order: TraceOrder::Newest, limit, .. } => {
                    Box::pin(newest_traces::search(&evaluation, collector, sources, limit)).await?
                }
                _ => Box::pin(full_traces::search(&evaluation, collector, sources)).await?,
            };
            Ok(SearchState { evaluation, collector, recent: Vec::new() })
        })
    }

    /// Ends the search, and returns its results and metrics.
    pub(crate) fn results<'a>(
        &'a self,
        state: SearchState,
        blocks: &'a [Arc<Block>],
    ) -> BoxFuture<'a, Result<(Found, SearchJobMetrics), JobError>> {
        Box::pin(async move {
            let (mut found, mut metrics, searched) = state.evaluation.finish(state.collector).await?;
            if let Found::Traces(traces) = &mut found
                && searched.len() > 1
            {
                let evaluation = |plan: &Arc<ScanPlan>| self.evaluation(plan);
                let concurrent = self.config.blocks_concurrent_max;
                trace_summaries::complete(self.plan.budget(), traces, searched, concurrent, evaluation)
                    .await?;
            }
            for block in blocks {
                block.count(&mut metrics);
            }
            if let Some(out_of_range) = &self.out_of_range {
                out_of_range.count(&mut metrics);
            }
            Ok((found, metrics))
        })
    }

    /// The evaluation of a plan, and the collector of its results.
    fn evaluation(&self, plan: &Arc<ScanPlan>) -> (Arc<Evaluation>, Collector) {
        let Self { config, semaphore, .. } = self;
        let groups = GroupLimit {
            bytes_max: config.search_group_bytes_max.as_usize(),
            setting: "VIVACE_QUERIER_SEARCH_GROUP_BYTES_MAX",
        };
        let collector = Collector::new(plan).with_limit(groups);
        (Evaluation::new(plan, semaphore, config, &self.memory), collector)
    }

    /// Opens blocks concurrently.
    pub(crate) async fn open_all(&self, blocks: Vec<ScanBlock>) -> Result<Vec<Arc<Block>>, JobError> {
        let reader = Arc::clone(self.blocks);
        let open = move |block| Block::open(Arc::clone(&reader), block);
        stream::iter(blocks).map(open).buffered(self.config.blocks_concurrent_max).boxed().try_collect().await
    }

    /// Recent data, then row groups. A search for the newest traces gets them newest first.
    fn units(&self, blocks: &[Arc<Block>], mut units: Vec<ScanUnit>) -> Vec<ScanUnit> {
        units.extend(blocks.iter().flat_map(Block::units));
        if matches!(self.plan.kind(), PlanKind::Traces { order: TraceOrder::Newest, .. }) {
            sort_newest_first(&mut units, self.plan.range().end);
        }
        units
    }
}
