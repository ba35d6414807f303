//! Answers a metrics query from the stored samples of digests: their tiers are searched like any blocks.
//! Guarantee: if a tier cannot be read, the job is declined, so the query-frontend reads the blocks instead.

use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use tracing::debug;
use vivace_digest::samples::{Header, OpenTier, RareFragments, TierBlock, is_drawn};
use vivace_digest::{DigestError, SectionKind, SectionReader};
use vivace_job::{FollowUp, JobOutcome};
use vivace_model::scan::TraceShare;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{BlockRef, JobCosts, ScanBlock, SearchJobMetrics, StoredSamples};
use vivace_traceql_results::TraceWeights;

use crate::compute::compute;
use crate::id_budget::IdLease;
use crate::search::evaluation::{Evaluation, UnitTask, concurrently};
use crate::search::scan_units::{Block, ScanUnit};
use crate::search::{Search, SearchState, TraceChoice};
use crate::{JobError, costs};

/// The tier of one digest.
struct Tier {
    section: SectionReader,
    open: Arc<OpenTier>,
    /// Whether it has no other traces than the job counts.
    is_as_requested: bool,
    _memory: IdLease,
}

impl Search<'_> {
    /// The series of stored samples.
    pub(crate) async fn stored_samples(
        &mut self,
        samples: &StoredSamples,
    ) -> Result<(JobOutcome, SearchJobMetrics), JobError> {
        let declined = || Ok((JobOutcome::declined(), SearchJobMetrics::default()));
        let Some(tiers) = self.open_tiers(samples).await? else { return declined() };

        let (found, mut metrics) = match self.search_tiers(&tiers, samples).await {
            Err(JobError::Block { path, source }) => {
                let failed = tiers.iter().find(|tier| tier.has_block(&path));
                let error = DigestError::of_tier(source);
                match failed {
                    Some(tier) => tier.section.report_fallback(&error),
                    None => debug!(path, %error, "failed to read samples"),
                }
                return declined();
            }
            searched => searched?,
        };

        for Tier { section, .. } in &tiers {
            metrics.bytes_read += section.stats().bytes;
            JobCosts::add(&mut metrics.costs, costs::of_block(section.stats()));
        }
        Ok((JobOutcome { results: vec![found], follow_up: Some(FollowUp::Gaps(Vec::new())) }, metrics))
    }

    /// None if one of them cannot be read.
    async fn open_tiers(&self, samples: &StoredSamples) -> Result<Option<Vec<Tier>>, JobError> {
        let mut sections = Vec::new();
        for section in &samples.sections {
            // `open` reports its failure.
            let Ok(section) = SectionReader::open(self.blocks, section, SectionKind::Samples) else {
                return Ok(None);
            };
            sections.push(self.open_tier(section, samples));
        }

        let opened = stream::iter(sections).buffered(self.config.blocks_concurrent_max);
        let tiers: Vec<_> = opened.try_collect().await?;
        Ok(tiers.into_iter().collect())
    }

    async fn open_tier(
        &self,
        section: SectionReader,
        samples: &StoredSamples,
    ) -> Result<Option<Tier>, JobError> {
        let header = Header::of(&section).inspect_err(|error| section.report_fallback(error));
        let Some(tier) = header.as_ref().ok().and_then(|header| header.tier(samples.one_in)) else {
            return Ok(None);
        };

        let memory = self.ids.lease(tier.memory_bytes())?;
        let open = tier.open(&section).await.inspect_err(|error| section.report_fallback(error));
        let is_as_requested = tier.one_in == samples.one_in && !samples.uniform;
        Ok(open.ok().map(|open| Tier { section, open: Arc::new(open), is_as_requested, _memory: memory }))
    }

    async fn search_tiers(
        &mut self,
        tiers: &[Tier],
        samples: &StoredSamples,
    ) -> Result<(Found, SearchJobMetrics), JobError> {
        let with_rare_traces = if samples.uniform { &[] } else { tiers };
        let opened: Vec<_> = with_rare_traces.iter().map(|tier| Arc::clone(&tier.open)).collect();

        let one_in = samples.one_in;
        let context = self.plan.trace_context();
        let choose =
            move || Ok(RareFragments::of(&Vec::from_iter(opened.iter().map(Arc::as_ref)), one_in, context));
        let RareFragments { usable, lacks_errors } = compute(self.plan.budget(), choose).await?;
        let weights = Arc::new(TraceWeights::new(one_in, usable));

        let blocks = self.open_blocks(tiers).await?;
        let mut state = self.begin();
        state.collector = state.collector.with_trace_weights(Arc::clone(&weights));

        if self.plan.needs_full_trace() {
            self.traces = TraceChoice::Drawn(weights);
            let state = self.full_traces(state, &blocks, TraceShare::ALL).await?;

            let (mut found, metrics) = self.results(state, &blocks).await?;
            if let Found::Series(series) = &mut found {
                series.lacks_rare_errors = lacks_errors;
            }
            return Ok((found, metrics));
        }

        let SearchState { evaluation, collector, recent } = state;
        let mut units = self.units(&blocks, Vec::new());
        units.retain(|unit| unit.may_start_in(self.plan.range()));

        let tasks = if tiers.iter().all(|tier| tier.is_as_requested) {
            self.tasks_for_single_spans(units)
        } else {
            let tasks =
                concurrently(&evaluation, units, |unit| task_for_drawn(&evaluation, unit, &weights)).await?;
            tasks.into_iter().flatten().collect()
        };
        let collector = evaluation.run(collector, tasks).await?;
        self.results(SearchState { evaluation, collector, recent }, &blocks).await
    }

    async fn open_blocks(&self, tiers: &[Tier]) -> Result<Vec<Arc<Block>>, JobError> {
        // A full trace may reach into any of them.
        let is_needed =
            |block: &&TierBlock| self.plan.needs_full_trace() || block.overlaps(self.plan.range());

        let mut blocks = Vec::new();
        for TierBlock { reader, path, file } in
            tiers.iter().flat_map(|tier| &tier.open.blocks).filter(is_needed)
        {
            let block = BlockRef { path: path.to_string(), bytes: file.bytes, rows: file.rows };
            let whole = ScanBlock { block: Some(block), row_groups: Vec::new() };
            blocks.push(Block::open(Arc::new(reader.clone()), self.memory.governor(), whole));
        }
        stream::iter(blocks).buffered(self.config.blocks_concurrent_max).try_collect().await
    }
}

impl Tier {
    fn has_block(&self, path: &str) -> bool {
        self.open.blocks.iter().any(|block| block.path.as_ref() == path)
    }
}

/// The task for those traces of a unit that their weights draw; none if there are none.
async fn task_for_drawn(
    evaluation: &Evaluation,
    unit: ScanUnit,
    weights: &TraceWeights,
) -> Result<Option<UnitTask>, JobError> {
    let _permit = evaluation.permit(unit.rows() * size_of::<[u8; 16]>()).await?;
    let runs = unit.runs().await?;

    let drawn = (0..).zip(runs.ids()).filter(|(_, id)| is_drawn(id, weights.of(id)));
    let traces: Vec<_> = drawn.map(|(trace, _)| trace).collect();
    if traces.is_empty() {
        return Ok(None);
    }

    // Single spans are selected without their traces, so the others cannot be filtered out afterwards.
    Ok(Some(UnitTask { prune: true, ..UnitTask::all_of(unit) }.of_few(traces)))
}
