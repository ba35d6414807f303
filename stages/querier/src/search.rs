//! Evaluates a search on row groups of blocks, on recent data and on digests.
//! Owns: which scan units are read, and how: single spans, full traces, or given traces.
//! Does not own: the meaning of a query (vivace-traceql-evaluation), reading a block (vivace-block), the job (`jobs`).
//! Guarantee: each span of the job's blocks and recent data is evaluated once; the answer does not depend on timing.
//!
//! | folder | tasks | what it does |
//! | --- | --- | --- |
//! | `digests` | `Lookup`, `Rollups` | answers from indexes and rollups, and names what is left to scan |
//! | `samples` | `Draw`, `Samples` | picks the row groups and rows that stand for all, or reads stored samples |
//! | `given_traces` | `Fetch` | returns the summaries or the spans of traces whose ids are known |
//! | `full_traces` | `FullTraces`, `Subjob` | finds the traces that may match, and joins their fragments |
//! | `evaluation` | all that scan | reads a unit, filters it, and collects what matches |
//! | `scan_units` | all that scan | opens blocks, and finds the row groups of traces |
//!
//! Single spans (`Task::Spans`) need no choice of traces, so this file searches them itself:
//!
//! ```text
//! Search::finish ─┬─ single spans ──────────────────────────────────────┐
//!                 ├─ given_traces ──────────────────────────────────────┤ a UnitTask for each scan unit
//!                 └─ full_traces ─── traces that lie in one unit ───────┤
//!                         │                                             ▼
//!                         └───────── assembled from several ──────► evaluation ──► Search::results
//! ```

mod digests;
mod evaluation;
mod full_traces;
mod given_traces;
mod samples;
mod scan_units;

use std::sync::Arc;

use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use vivace_block::BlockReader;
use vivace_job::{FollowUp, JobOutcome};
use vivace_model::scan::{TimeRange, TraceShare};
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{SampleRate, ScanBlock, SearchJobMetrics, Subjob};
use vivace_traceql_evaluation::joins::PARENT_REACH;
use vivace_traceql_evaluation::{PlanKind, ScanPlan, TraceOrder};
use vivace_traceql_results::{Collector, GroupLimit};

use self::evaluation::{Evaluation, UnitTask};
pub(crate) use self::full_traces::{NamedTrace, RareTraces, Subset, TraceChoice};
use self::samples::rate;
use self::scan_units::sort_newest_first;
pub(crate) use self::scan_units::{
    Block, IndexedRowGroups, OutOfRangeBlocks, ScanUnit, TraceIndexes, path_of,
};
use crate::id_budget::IdMemory;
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
    /// The plan for single spans that may replace it where no span is a probe.
    pub(crate) without_health_checks: Option<Arc<ScanPlan>>,
    /// For series: the share of the spans that is read; none: all.
    pub(crate) sample: Option<SampleRate>,
    /// For full traces: units without a span in this time are read only for traces that reach far; none: all are read.
    pub(crate) near: Option<TimeRange>,
    pub(crate) out_of_range: Option<OutOfRangeBlocks>,
    pub(crate) traces: TraceChoice,
    /// Whether the job fills a gap between counted times.
    pub(crate) is_gap: bool,
    /// Whether the job may leave full traces to subjobs.
    pub(crate) may_split: bool,
    /// The subjobs that it has left traces to.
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
        SearchState {
            evaluation: self.new_evaluation(&self.plan),
            collector: self.new_collector(&self.plan),
            recent: Vec::new(),
        }
    }

    /// The time whose recent traces a search for full traces reads; none: any time.
    pub(crate) fn recent_time(&self) -> Option<TimeRange> {
        let near = self.near.clone()?;
        if let TraceChoice::Named(named) = &self.traces {
            return Some(named.time_within(&near));
        }

        // The counts around a gap have not seen recent data either.
        if self.is_gap {
            return Some(near.start.before(PARENT_REACH)..near.end);
        }

        // Recent data cannot be asked for single traces later. A scan that stands in for counts has to see the
        // parents that these would join, however far away they start.
        let reaches_far = matches!(self.traces, TraceChoice::During(_)) || self.plan.limits_joins();
        Some(if reaches_far { near.start.before(PARENT_REACH)..near.end.after(PARENT_REACH) } else { near })
    }

    /// The recent traces that are read to search a share.
    pub(crate) fn recent_share(&self, share: TraceShare) -> TraceShare {
        if let TraceChoice::Named(named) = &self.traces { named.share() } else { share }
    }

    /// Searches one unit by itself.
    pub(crate) async fn add(&self, state: SearchState, unit: ScanUnit) -> Result<SearchState, JobError> {
        let SearchState { evaluation, collector, recent } = state;
        let task = rate::sampled_task(self.sample, UnitTask::all_of(unit));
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
            let blocks = self.open_all(blocks).await?;
            if self.plan.needs_full_trace() {
                let state = self.full_traces(state, &blocks, TraceShare::ALL).await?;
                return self.results(state, &blocks).await;
            }

            let SearchState { evaluation, collector, recent } = state;
            let mut units = self.units(&blocks, recent);
            if self.plan.returns_spans() {
                units.retain(|unit| unit.may_run_during(self.plan.range()));
            }

            let tasks = match self.plan.kind() {
                PlanKind::Summaries { ids } => self.tasks_for_given_traces(units, ids).await?,
                _ => self.tasks_for_single_spans(units),
            };

            if self.plan.returns_spans() {
                let spans = Box::pin(self.read_spans(&evaluation, tasks)).await?;
                // No span was evaluated, so the metrics have only what was read of the blocks.
                let (_, metrics) = self.results(self.begin(), &blocks).await?;
                return Ok((spans, metrics));
            }

            let collector = evaluation.run(collector, tasks).await?;
            self.results(SearchState { evaluation, collector, recent: Vec::new() }, &blocks).await
        })
    }

    fn tasks_for_single_spans(&self, units: Vec<ScanUnit>) -> Vec<UnitTask> {
        let tasks = units.into_iter().map(|unit| UnitTask { prune: true, ..UnitTask::all_of(unit) });
        tasks.filter_map(|task| rate::sampled_task(self.sample, task)).collect()
    }

    /// Ends the search, and returns its results and metrics.
    pub(crate) fn results<'a>(
        &'a self,
        state: SearchState,
        blocks: &'a [Arc<Block>],
    ) -> BoxFuture<'a, Result<(Found, SearchJobMetrics), JobError>> {
        Box::pin(async move {
            let evaluated = state.evaluation.finish(state.collector).await?;
            let mut found = evaluated.found;

            // A single unit has returned all that the job can see of its traces.
            if let Found::Traces(traces) = &mut found
                && evaluated.searched.len() > 1
            {
                self.complete_summaries(traces, evaluated.searched).await?;
            }

            let mut metrics = evaluated.metrics;
            self.count_reads(blocks, &mut metrics);
            Ok((found, metrics))
        })
    }

    /// The results of a scan, with the subjobs that it has left traces to.
    pub(crate) fn outcome(&self, found: Found) -> JobOutcome {
        let mut outcome = JobOutcome::complete(found);

        let subjobs = std::mem::take(&mut *self.subjobs.lock());
        if !subjobs.is_empty() {
            outcome.follow_up = Some(FollowUp::Split(subjobs));
        }
        outcome
    }

    /// Adds what was read of the job's blocks, and of those that were opened for some traces.
    fn count_reads(&self, blocks: &[Arc<Block>], metrics: &mut SearchJobMetrics) {
        for block in blocks {
            block.count(metrics);
        }
        if let Some(out_of_range) = &self.out_of_range {
            out_of_range.count(metrics);
        }
        match &self.traces {
            TraceChoice::Rare(rare) => rare.count(metrics),
            TraceChoice::Named(named) => named.count(metrics),
            _ => {}
        }
    }

    fn new_evaluation(&self, plan: &Arc<ScanPlan>) -> Arc<Evaluation> {
        Evaluation::new(plan, self.reads, self.config, &self.memory, &self.ids)
    }

    fn new_collector(&self, plan: &Arc<ScanPlan>) -> Collector {
        let collector = Collector::new(plan).with_limit(self.group_limit());
        match self.sample {
            Some(sample) => collector.with_trace_weights(rate::weights(sample)),
            None => collector,
        }
    }

    fn group_limit(&self) -> GroupLimit {
        let bytes_max = self.config.search_group_bytes_max.as_usize();
        GroupLimit { bytes_max, setting: "VIVACE_QUERIER_SEARCH_GROUP_BYTES_MAX" }
    }

    /// Opens blocks concurrently.
    pub(crate) async fn open_all(&self, blocks: Vec<ScanBlock>) -> Result<Vec<Arc<Block>>, JobError> {
        let reader = Arc::clone(self.blocks);
        let memory = self.memory.governor();
        let open = move |block| Block::open(Arc::clone(&reader), Arc::clone(&memory), block);
        stream::iter(blocks).map(open).buffered(self.config.blocks_concurrent_max).boxed().try_collect().await
    }

    /// Recent data, then row groups. A search for the newest traces gets them newest first.
    fn units(&self, blocks: &[Arc<Block>], mut units: Vec<ScanUnit>) -> Vec<ScanUnit> {
        units.extend(blocks.iter().flat_map(Block::units));
        if self.is_for_newest() {
            sort_newest_first(&mut units, self.plan.range().end);
        }
        units
    }

    fn is_for_newest(&self) -> bool {
        matches!(self.plan.kind(), PlanKind::Traces { order: TraceOrder::Newest, .. })
    }
}
