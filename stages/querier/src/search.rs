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
//!
//! Before full traces are searched, `split` may divide most of them into parts, which `subjob` describes. Other jobs
//! search these, or this job one after the other.

mod calls;
mod candidates;
mod evaluation;
mod far_traces;
mod filter_batch;
mod full_traces;
mod indexed_unit;
mod matching_fragments;
mod near_units;
mod newest_traces;
mod out_of_range_blocks;
mod rare_traces;
mod read_ahead;
mod rollups;
mod sample_rate;
mod scan_unit;
mod slowest_traces;
mod split;
mod subjob;
mod tag_names;
mod trace_filters;
mod trace_index;
mod trace_sample;
mod trace_summaries;

use std::ops::RangeInclusive;
use std::sync::Arc;

use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use vivace_block::BlockReader;
use vivace_model::UnixNanos;
use vivace_model::scan::{TimeRange, TraceShare};
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{SampleRate, ScanBlock, SearchJobMetrics, Subjob};
use vivace_traceql::{Collector, GroupLimit, PlanKind, ScanPlan, TraceOrder};

pub(crate) use self::calls::RecentSpans;
use self::candidates::{Candidates, Sources};
use self::evaluation::{Evaluation, SearchedUnit, Task};
pub(crate) use self::out_of_range_blocks::OutOfRangeBlocks;
pub(crate) use self::rare_traces::RareTraces;
pub(crate) use self::rollups::Counted;
use self::scan_unit::sort_newest_first;
pub(crate) use self::scan_unit::{Block, ScanUnit};
use self::split::Split;
pub(crate) use self::subjob::Subset;
pub(crate) use self::trace_filters::path_of;
pub(crate) use self::trace_index::TraceIndexes;
use crate::id_budget::{Attempt, IdMemory};
use crate::job_memory::JobMemory;
use crate::read_budget::ReadBudget;
use crate::{Config, JobError};

/// The search of one job.
pub(crate) struct Search<'a> {
    pub(crate) blocks: &'a Arc<BlockReader>,
    pub(crate) config: &'a Config,
    /// Limits the scan units that all jobs together read at the same time.
    pub(crate) reads: &'a ReadBudget,
    pub(crate) plan: Arc<ScanPlan>,
    /// For series: the share of the spans that is read; none: all.
    pub(crate) sample: Option<SampleRate>,
    /// For full traces: units without a span in this time are read only for traces that reach far; none: all are read.
    pub(crate) near: Option<TimeRange>,
    pub(crate) out_of_range: Option<OutOfRangeBlocks>,
    /// For the newest full traces: candidates come only from units whose latest start is in this window.
    pub(crate) window: Option<RangeInclusive<UnixNanos>>,
    /// For full traces, if few rows meet the condition.
    pub(crate) rare: Option<RareTraces>,
    /// The traces of a subjob.
    pub(crate) subset: Option<Subset>,
    /// Whether the job may leave full traces to subjobs.
    pub(crate) may_split: bool,
    pub(crate) subjobs: Mutex<Vec<Subjob>>,
    pub(crate) memory: Arc<JobMemory>,
    pub(crate) ids: Arc<IdMemory>,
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
        let task = sample_rate::task(self.sample, Task::all_of(unit));
        let collector = evaluation.run(collector, Vec::from_iter(task)).await?;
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
            units.retain(|unit| !self.plan.returns_spans() || unit.may_run_during(self.plan.range()));
            let tasks = if let PlanKind::Summaries { ids } = self.plan.kind() {
                let chosen = match &self.out_of_range {
                    Some(out_of_range) => out_of_range.units(ids, None).await?,
                    None => Vec::new(),
                };
                let searched = units.into_iter().map(|unit| SearchedUnit { unit, returned: Vec::new() });
                let concurrent = self.config.blocks_concurrent_max;
                trace_summaries::tasks(searched.collect(), chosen, ids, concurrent).await?
            } else {
                let tasks = units.into_iter().map(|unit| Task { prune: true, ..Task::all_of(unit) });
                tasks.filter_map(|task| sample_rate::task(self.sample, task)).collect()
            };
            if self.plan.returns_spans() {
                let spans = Box::pin(self.spans(&evaluation, tasks)).await?;
                return Ok((spans, self.results(self.begin(), &opened).await?.1));
            }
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
            let (units, only) = match (&self.rare, self.units(blocks, recent)) {
                (Some(rare), units) => {
                    let (units, only) = Box::pin(rare.units(&evaluation, units)).await?;
                    (self.units(&[], units), only)
                }
                (None, units) => (units, None),
            };
            let sources = Sources {
                units,
                near: self.near.as_ref(),
                out_of_range: self.out_of_range.as_ref(),
                share,
                window: self.window.clone(),
                only,
            };
            let collector = match *self.plan.kind() {
                PlanKind::Traces { order: TraceOrder::Newest, limit, .. } if !self.is_in_parts() => {
                    Box::pin(newest_traces::search(&evaluation, collector, sources, limit)).await?
                }
                _ => Box::pin(self.all_candidates(&evaluation, collector, sources, blocks)).await?,
            };
            Ok(SearchState { evaluation, collector, recent: Vec::new() })
        })
    }

    fn is_in_parts(&self) -> bool {
        self.ids.attempt() == Attempt::InParts
    }

    /// Evaluates all full traces that may match, except those that are left to subjobs.
    async fn all_candidates(
        &self,
        evaluation: &Arc<Evaluation>,
        mut collector: Collector,
        sources: Sources<'_>,
        blocks: &[Arc<Block>],
    ) -> Result<Collector, JobError> {
        let row_groups = sources.units.iter().filter(|unit| !unit.is_recent()).count() as u64;
        let Split { kept, parts } = Box::pin(self.candidates(evaluation, sources)).await?;

        // Row groups of out-of-range blocks may be among the used ones.
        let mut used = kept.row_groups();
        collector = Box::pin(self.evaluate(evaluation, collector, kept, blocks)).await?;

        for part in parts {
            if evaluation.too_old(part.latest_start) {
                continue;
            }
            let candidates = Box::pin(part.candidates(evaluation)).await?;
            used += candidates.row_groups();
            collector = Box::pin(self.evaluate(evaluation, collector, candidates, blocks)).await?;
        }

        evaluation.count(|metrics| metrics.row_groups_skipped += row_groups.saturating_sub(used));
        Ok(collector)
    }

    /// The full traces that may match, and the parts with further ones that are not left to subjobs.
    async fn candidates(
        &self,
        evaluation: &Arc<Evaluation>,
        sources: Sources<'_>,
    ) -> Result<Split, JobError> {
        if let Some(subset) = &self.subset {
            return Ok(Split {
                kept: subset.candidates(evaluation, sources.units).await?,
                parts: Vec::new(),
            });
        }

        // Subjobs know neither shares nor windows.
        let is_for_newest = matches!(self.plan.kind(), PlanKind::Traces { order: TraceOrder::Newest, .. });
        let may_leave = self.may_split && sources.share == TraceShare::ALL && !is_for_newest;
        if (may_leave || self.is_in_parts())
            && let Some(mut split) = split::split(evaluation, &sources).await?
        {
            if may_leave {
                *self.subjobs.lock() = split.take_subjobs();
            }
            return Ok(split);
        }

        Ok(Split { kept: candidates::find(evaluation, sources).await?, parts: Vec::new() })
    }

    /// Evaluates the candidates. A subjob for the slowest traces only ranks them, if it may be split.
    async fn evaluate(
        &self,
        evaluation: &Arc<Evaluation>,
        collector: Collector,
        candidates: Candidates,
        blocks: &[Arc<Block>],
    ) -> Result<Collector, JobError> {
        match (self.plan.kind(), &self.subset) {
            (PlanKind::Traces { limit, .. }, Some(subset)) if self.may_split => {
                let subjobs = slowest_traces::rank(
                    evaluation,
                    candidates,
                    subset.clone(),
                    self.units(blocks, Vec::new()),
                    *limit,
                )
                .await?;
                *self.subjobs.lock() = subjobs;
                Ok(collector)
            }
            (PlanKind::Traces { order: TraceOrder::Slowest, limit, .. }, subset)
                if !subset.as_ref().is_some_and(Subset::is_list) =>
            {
                slowest_traces::search(evaluation, collector, candidates, *limit).await
            }
            _ => {
                full_traces::evaluate(
                    evaluation,
                    collector,
                    sample_rate::candidates(self.sample, candidates),
                    &mut 0,
                )
                .await
            }
        }
    }

    /// Ends the search, and returns its results and metrics.
    pub(crate) fn results<'a>(
        &'a self,
        state: SearchState,
        blocks: &'a [Arc<Block>],
    ) -> BoxFuture<'a, Result<(Found, SearchJobMetrics), JobError>> {
        Box::pin(async move {
            let (mut found, mut metrics, searched) = state.evaluation.finish(state.collector).await?;
            sample_rate::scale(self.sample, self.plan.kind(), &mut found);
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
            if let Some(rare) = &self.rare {
                rare.count(&mut metrics);
            }
            Ok((found, metrics))
        })
    }

    /// The evaluation of a plan, and the collector of its results.
    fn evaluation(&self, plan: &Arc<ScanPlan>) -> (Arc<Evaluation>, Collector) {
        let collector = Collector::new(plan).with_limit(self.group_limit());
        (Evaluation::new(plan, self.reads, self.config, &self.memory, &self.ids), collector)
    }

    fn group_limit(&self) -> GroupLimit {
        let bytes_max = self.config.search_group_bytes_max.as_usize();
        GroupLimit { bytes_max, setting: "VIVACE_QUERIER_SEARCH_GROUP_BYTES_MAX" }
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
