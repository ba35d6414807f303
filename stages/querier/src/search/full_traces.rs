//! Searches that need full traces, over all scan units of a partition.
//! Owns: which way a search takes through the modules below, and when it leaves traces to subjobs.
//!
//! | step | modules |
//! | --- | --- |
//! | do without them, if they only tell health checks and there are none | `without_probes` |
//! | narrow the traces, if the job names some | `named_trace`, `rare_traces`, `subjob` |
//! | divide most traces into parts, for other jobs or for this one | `split` |
//! | find the traces that may match | `candidates`, with `matching_fragments` and `fragment_classes` |
//! | find their fragments | `near_units`, `far_traces`, with `indexed_unit` |
//! | order them, so that most need not be evaluated | `newest_traces`, `slowest_traces` |
//! | join the fragments, and evaluate the query | `assembly` |

mod assembly;
mod candidates;
mod far_traces;
mod fragment_classes;
mod indexed_unit;
mod matching_fragments;
mod named_trace;
mod near_units;
mod newest_traces;
mod rare_traces;
mod slowest_traces;
mod split;
mod subjob;
mod without_probes;

use std::ops::RangeInclusive;
use std::sync::Arc;

use futures::future::BoxFuture;
use vivace_digest::samples::is_drawn;
use vivace_model::UnixNanos;
use vivace_model::scan::{TimeRange, TraceShare};
use vivace_proto::internal::SampleRate;
use vivace_traceql_evaluation::{PlanKind, TraceOrder};
use vivace_traceql_results::{Collector, TraceWeights};

use self::candidates::{CandidateSources, Candidates};
pub(crate) use self::named_trace::NamedTrace;
pub(crate) use self::rare_traces::RareTraces;
use self::split::Split;
pub(crate) use self::subjob::Subset;
use super::evaluation::{Evaluation, UnitTask};
use super::samples::rate;
use super::scan_units::{Block, ScanUnit};
use super::{Search, SearchState};
use crate::JobError;
use crate::id_budget::Attempt;

/// Which full traces a job searches.
pub(crate) enum TraceChoice {
    All,
    /// For the newest traces: candidates come only from units whose latest start is in this window.
    Window(RangeInclusive<UnixNanos>),
    /// For the slowest traces: those that ran during this time.
    During(TimeRange),
    /// For the slowest traces: those with a span that ran all through this time.
    Ongoing(TimeRange),
    /// For the slowest traces: one that counts have named.
    Named(Box<NamedTrace>),
    /// The traces of the few rows that meet the condition.
    Rare(Box<RareTraces>),
    /// The traces of a subjob.
    Subset(Subset),
    /// The traces of stored samples that these weights draw. A denser tier has others, too.
    Drawn(Arc<TraceWeights>),
}

impl Search<'_> {
    /// Searches the full traces of a share, in kept recent data and the blocks.
    pub(crate) fn full_traces<'a>(
        &'a self,
        state: SearchState,
        blocks: &'a [Arc<Block>],
        share: TraceShare,
    ) -> BoxFuture<'a, Result<SearchState, JobError>> {
        Box::pin(async move {
            if let Some(sample) = self.sample
                && self.plan.skips_row_groups()
                && matches!(self.traces, TraceChoice::All)
            {
                return Box::pin(self.sample_fragments(state, sample, blocks, share)).await;
            }

            let SearchState { evaluation, collector, recent } = state;
            let units = self.units(blocks, recent);

            // Series count only the spans that start in the range, so without any, no trace has to be put together.
            let range = self.plan.range();
            if self.plan.kind().goes_by_start() && !units.iter().any(|unit| unit.may_start_in(range)) {
                return Ok(SearchState { evaluation, collector, recent: Vec::new() });
            }

            if let Some(plan) = Box::pin(self.plan_without_probes(&evaluation, &units, share)).await? {
                return Box::pin(self.search_without_probes(plan, units)).await;
            }

            let sources = self.candidate_sources(&evaluation, units, share).await?;

            let collector = match *self.plan.kind() {
                PlanKind::Traces { order: TraceOrder::Newest, limit, .. } if !self.is_in_parts() => {
                    Box::pin(newest_traces::search(&evaluation, collector, sources, limit)).await?
                }
                _ => Box::pin(self.search_all_candidates(&evaluation, collector, sources, blocks)).await?,
            };
            Ok(SearchState { evaluation, collector, recent: Vec::new() })
        })
    }

    /// Searches each sampled unit by itself, so that the others are not opened.
    async fn sample_fragments(
        &self,
        state: SearchState,
        sample: SampleRate,
        blocks: &[Arc<Block>],
        share: TraceShare,
    ) -> Result<SearchState, JobError> {
        let SearchState { evaluation, collector, recent } = state;
        let mut tasks = Vec::new();
        for unit in recent {
            tasks.extend(rate::sampled_task(Some(sample), UnitTask::all_of(unit)));
        }

        // Shares divide only recent data. The row groups go with the first.
        if share.parts().0 == 0 {
            let units =
                blocks.iter().flat_map(Block::units).filter(|unit| unit.may_start_in(self.plan.range()));
            tasks.extend(units.filter_map(|unit| rate::sampled_fragments(sample, unit)));
        }

        let collector = evaluation.run(collector, tasks).await?;
        Ok(SearchState { evaluation, collector, recent: Vec::new() })
    }

    async fn candidate_sources(
        &self,
        evaluation: &Evaluation,
        units: Vec<ScanUnit>,
        share: TraceShare,
    ) -> Result<CandidateSources<'_>, JobError> {
        let mut sources = CandidateSources {
            units,
            near: self.near.as_ref(),
            out_of_range: self.out_of_range.as_ref(),
            share,
            window: None,
            only: None,
        };

        match &self.traces {
            TraceChoice::All
            | TraceChoice::Subset(_)
            | TraceChoice::Drawn(_)
            | TraceChoice::During(_)
            | TraceChoice::Ongoing(_)
            | TraceChoice::Named(_) => {}
            TraceChoice::Window(window) => sources.window = Some(window.clone()),
            TraceChoice::Rare(rare) => {
                let (units, only) = Box::pin(rare.units(evaluation, sources.units)).await?;
                // These are other units than before, so they have to be put in order again.
                sources.units = self.units(&[], units);
                sources.only = only;
            }
        }
        Ok(sources)
    }

    fn is_in_parts(&self) -> bool {
        self.ids.attempt() == Attempt::InParts
    }

    /// Evaluates all full traces that may match, except those that are left to subjobs.
    async fn search_all_candidates(
        &self,
        evaluation: &Arc<Evaluation>,
        mut collector: Collector,
        sources: CandidateSources<'_>,
        blocks: &[Arc<Block>],
    ) -> Result<Collector, JobError> {
        let row_groups = sources.row_groups();
        let Split { kept, parts } = Box::pin(self.find_candidates(evaluation, sources)).await?;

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
    async fn find_candidates(
        &self,
        evaluation: &Arc<Evaluation>,
        sources: CandidateSources<'_>,
    ) -> Result<Split, JobError> {
        let kept = match &self.traces {
            TraceChoice::Subset(subset) => subset.candidates(evaluation, sources.units).await?,
            TraceChoice::Named(named) => Box::pin(named.candidates(evaluation, sources)).await?,
            TraceChoice::Ongoing(time) => {
                Box::pin(candidates::find_ongoing(evaluation, sources, time)).await?
            }
            TraceChoice::During(time) if !self.is_in_parts() => {
                Box::pin(candidates::find_during(evaluation, sources, time)).await?
            }
            _ => return Box::pin(self.find_or_split(evaluation, sources)).await,
        };
        Ok(Split { kept, parts: Vec::new() })
    }

    /// The same among all traces of the sources.
    async fn find_or_split(
        &self,
        evaluation: &Arc<Evaluation>,
        sources: CandidateSources<'_>,
    ) -> Result<Split, JobError> {
        // Subjobs know neither shares nor windows.
        let may_leave_subjobs = self.may_split && sources.share == TraceShare::ALL && !self.is_for_newest();
        if (may_leave_subjobs || self.is_in_parts())
            && let Some(mut split) = split::split(evaluation, &sources).await?
        {
            if may_leave_subjobs {
                *self.subjobs.lock() = split.take_subjobs();
            }
            return Ok(split);
        }

        let kept = candidates::find(evaluation, sources).await?;
        Ok(Split { kept, parts: Vec::new() })
    }

    /// Evaluates the candidates. A subjob for the slowest traces only ranks them, if it may be split.
    async fn evaluate(
        &self,
        evaluation: &Arc<Evaluation>,
        collector: Collector,
        candidates: Candidates,
        blocks: &[Arc<Block>],
    ) -> Result<Collector, JobError> {
        // Traces that a job names were ranked before, so all of them are evaluated.
        let is_ranked = match &self.traces {
            TraceChoice::Subset(subset) => subset.is_list(),
            TraceChoice::Named(_) => true,
            _ => false,
        };

        match (self.plan.kind(), &self.traces) {
            (PlanKind::Traces { limit, .. }, TraceChoice::Subset(subset)) if self.may_split => {
                let units = self.units(blocks, Vec::new());
                let subjobs =
                    slowest_traces::rank(evaluation, candidates, subset.clone(), units, *limit).await?;
                *self.subjobs.lock() = subjobs;
                Ok(collector)
            }
            (PlanKind::Traces { order: TraceOrder::Slowest, limit, .. }, _) if !is_ranked => {
                slowest_traces::search(evaluation, collector, candidates, *limit).await
            }
            _ => {
                let sampled = self.sampled(candidates);
                Ok(assembly::evaluate(evaluation, collector, sampled).await?.collector)
            }
        }
    }

    fn sampled(&self, all: Candidates) -> Candidates {
        if let TraceChoice::Drawn(weights) = &self.traces {
            let ids = all.ids.iter().map(|id| id.to_be_bytes());
            let drawn = ids.filter(|id| is_drawn(id, weights.of(id)));
            return all.only(drawn.map(u128::from_be_bytes).collect());
        }

        match self.sample {
            Some(sample) if !all.ids.is_empty() => all.only(rate::sampled_traces(sample, &all.ids)),
            _ => all,
        }
    }
}
