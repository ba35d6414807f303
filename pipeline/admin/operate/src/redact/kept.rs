//! Finds the kept traces that a query selects, whose blocks may have expired.
//! Guarantee: a copy lacks the spans that came later, so it alone never condemns a trace by what it lacks.

use std::collections::BTreeSet;

use prost::Message;
use vivace_block::BlockError;
use vivace_model::{TenantId, TraceId};
use vivace_proto::otlp::trace::TracesData;
use vivace_saved::{SavedError, SavedFile, trace_file};
use vivace_spans::{
    ASSEMBLE_COLUMNS, BlockConfig, DuplicateFilter, OpenBlock, TraceCombiner, to_traces_data, trace_runs,
    unfolded,
};
use vivace_traceql_evaluation::ScanPlan;

use super::full_traces::selected;
use super::journal::RedactedTraces;
use super::locate::Locator;
use super::{Affected, Redactor, live_blocks};
use crate::OperateError;

impl Redactor {
    /// The kept traces that match, of all tenants unless one is given.
    pub(super) async fn search_kept(
        &self,
        plan: &ScanPlan,
        only: Option<&TenantId>,
    ) -> Result<BTreeSet<(TenantId, TraceId)>, OperateError> {
        let files = SavedFile::list(&*self.bucket.store, only).await?;
        let kept = files.iter().filter_map(|file| Some((&file.tenant, file.trace_id()?)));
        let blocks = self.blocks_of(plan, kept).await?;

        let mut matches = BTreeSet::new();
        for copies in
            files.chunk_by(|first, second| first.tenant == second.tenant && first.kind == second.kind)
        {
            let Some(id) = copies[0].trace_id() else { continue };
            let tenant = &copies[0].tenant;

            let mut trace = TraceCombiner::new(usize::MAX);
            for copy in copies {
                trace.push(self.read_copy(copy, id).await?);
            }
            self.add_stored_spans(&mut trace, &blocks, tenant, id).await?;
            if is_selected(plan, &trace.finish().traces_data)? {
                matches.insert((tenant.clone(), id));
            }
        }
        Ok(matches)
    }

    /// The kept copies of these traces.
    pub(super) async fn kept_copies(&self, traces: &RedactedTraces) -> Result<Vec<SavedFile>, OperateError> {
        let mut files = SavedFile::list(&*self.bucket.store, None).await?;
        files.retain(|file| file.is_among(traces));
        Ok(files)
    }

    /// Completes the copy of a trace by its spans in these blocks.
    pub(super) async fn add_stored_spans(
        &self,
        trace: &mut TraceCombiner,
        blocks: &[Affected],
        tenant: &TenantId,
        id: TraceId,
    ) -> Result<(), OperateError> {
        for Affected { block, traces, .. } in blocks {
            if block.tenant == *tenant && traces.contains(id.as_bytes()) {
                let rows = self.reader.trace(&block.path(), block.bytes, &id).await?;
                trace.push(to_traces_data(&rows.batches).map_err(BlockError::from)?);
            }
        }
        Ok(())
    }

    /// The live blocks that have spans of these traces, if the query needs them.
    pub(super) async fn blocks_of<'a>(
        &self,
        plan: &ScanPlan,
        copies: impl Iterator<Item = (&'a TenantId, TraceId)>,
    ) -> Result<Vec<Affected>, OperateError> {
        let mut traces = RedactedTraces::default();
        copies.for_each(|(tenant, id)| traces.insert(Some(tenant), *id.as_bytes()));
        if traces.is_empty() || !plan.needs_full_trace() {
            return Ok(Vec::new());
        }
        Locator::new(traces).affected(&self.reader, &live_blocks(&self.bucket.states(None).await?)).await
    }

    pub(super) async fn read_copy(&self, copy: &SavedFile, id: TraceId) -> Result<TracesData, OperateError> {
        let spans = match trace_file::read_spans(&*self.bucket.store, copy).await {
            Err(SavedError::Damaged { .. }) => None,
            otlp => TracesData::decode(otlp?).ok(),
        };
        spans.ok_or_else(|| {
            OperateError::Refused(format!(
                "{} is damaged, and may match: copy it from a backup, or run `vivace keep --remove {id}`",
                copy.path()
            ))
        })
    }
}

pub(super) fn is_selected(plan: &ScanPlan, trace: &TracesData) -> Result<bool, OperateError> {
    let mut block = OpenBlock::new(TenantId::default(), &BlockConfig::default());
    block.append(&trace.encode_to_vec(), &mut DuplicateFilter::new(0));

    let mut columns = plan.filter_columns().clone();
    columns.fixed.extend(ASSEMBLE_COLUMNS);
    let Some(batch) = block.scan(&columns, None) else { return Ok(false) };

    let batch = unfolded(&batch, &columns).map_err(BlockError::from)?;
    let runs = trace_runs(&batch).map_err(BlockError::from)?;
    Ok(!selected(plan, &batch, &runs)?.is_empty())
}
