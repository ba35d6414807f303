//! Finds all traces that a TraceQL search selects, without a time range or a limit on results.
//! Owns: which blocks are searched, and queries that judge each span alone.
//! Does not own: queries that need full traces (`full_traces`), the meaning of a query (`vivace_traceql_evaluation`).
//! Guarantee: no row group is skipped by its statistics or Bloom filters, which lack checksums in older blocks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures::{StreamExt, stream};
use vivace_ledger::BlockMeta;
use vivace_model::{BlockId, TenantId};
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{Search, TracesKind};
use vivace_traceql_evaluation::ScanPlan;

use super::full_traces::{self, Candidates, selected};
use super::journal::RedactedTraces;
use super::locate::{BLOCKS_AT_ONCE, open};
use super::{ROUNDS_MAX, Redactor, live_blocks, too_many_merges};
use crate::OperateError;

/// The progress of a search. It outlasts a round, which ends when a compactor deletes a block.
#[derive(Debug)]
struct Matches {
    traces: RedactedTraces,
    traces_max: usize,
    /// The blocks whose traces are all judged.
    searched: BTreeSet<BlockId>,
}

impl Matches {
    fn add(&mut self, tenant: &TenantId, ids: Vec<[u8; 16]>) -> Result<(), OperateError> {
        ids.into_iter().for_each(|id| self.traces.insert(Some(tenant), id));
        if self.traces.len() > self.traces_max {
            return Err(too_many_traces(self.traces_max));
        }
        Ok(())
    }

    fn unsearched<'a>(&self, blocks: &'a [Arc<BlockMeta>]) -> Vec<&'a Arc<BlockMeta>> {
        blocks.iter().filter(|block| !self.searched.contains(&block.id)).collect()
    }
}

impl Redactor {
    /// The stored and kept traces that the query selects, of all tenants unless one is given.
    pub(super) async fn search(
        &self,
        query: &str,
        tenant: Option<&TenantId>,
    ) -> Result<RedactedTraces, OperateError> {
        let plan = plan(query)?;
        let traces_max = self.limits.traces_max;
        let mut matches =
            Matches { traces: RedactedTraces::default(), traces_max, searched: BTreeSet::new() };

        for _ in 0..ROUNDS_MAX {
            let round = Box::pin(self.search_round(&plan, tenant, &mut matches)).await;
            if self.unless_replaced(round).await?.is_some() {
                return Ok(matches.traces);
            }
        }
        Err(too_many_merges())
    }

    async fn search_round(
        &self,
        plan: &ScanPlan,
        only: Option<&TenantId>,
        matches: &mut Matches,
    ) -> Result<(), OperateError> {
        let mut by_tenant: BTreeMap<TenantId, Vec<Arc<BlockMeta>>> = BTreeMap::new();
        for block in live_blocks(&self.bucket.states(None).await?) {
            if only.is_none_or(|tenant| block.tenant == *tenant) {
                by_tenant.entry(block.tenant.clone()).or_default().push(block);
            }
        }

        for (tenant, blocks) in &by_tenant {
            if plan.needs_full_trace() {
                self.search_full_traces(plan, tenant, blocks, matches).await?;
            } else {
                self.search_fragments(plan, tenant, blocks, matches).await?;
            }
        }

        for (tenant, id) in Box::pin(self.search_kept(plan, only)).await? {
            matches.add(&tenant, vec![*id.as_bytes()])?;
        }
        Ok(())
    }

    async fn search_fragments(
        &self,
        plan: &ScanPlan,
        tenant: &TenantId,
        blocks: &[Arc<BlockMeta>],
        matches: &mut Matches,
    ) -> Result<(), OperateError> {
        let unsearched = matches.unsearched(blocks).into_iter();
        let searches =
            unsearched.map(|block| async move { (block.id, self.search_block(plan, block).await) });
        let mut searches = stream::iter(searches).buffered(BLOCKS_AT_ONCE);

        while let Some((block, ids)) = searches.next().await {
            matches.add(tenant, ids?)?;
            matches.searched.insert(block);
        }
        Ok(())
    }

    async fn search_block(&self, plan: &ScanPlan, block: &BlockMeta) -> Result<Vec<[u8; 16]>, OperateError> {
        let scan = open(&self.reader, block).await?;
        let mut ids = BTreeSet::new();

        for group in 0..scan.row_groups() {
            let runs = scan.runs(group).await?;
            let batch = scan.columns(group, plan.filter_columns(), None).await?;
            ids.extend(selected(plan, &batch, &runs)?);
            if ids.len() > self.limits.traces_max {
                return Err(too_many_traces(self.limits.traces_max));
            }
        }
        Ok(ids.into_iter().collect())
    }

    /// Collects candidates block by block, and judges them whenever there are enough for a pass over all `blocks`.
    async fn search_full_traces(
        &self,
        plan: &ScanPlan,
        tenant: &TenantId,
        blocks: &[Arc<BlockMeta>],
        matches: &mut Matches,
    ) -> Result<(), OperateError> {
        let mut candidates = Candidates::default();
        let mut collected = Vec::new();

        for block in matches.unsearched(blocks) {
            let scan = open(&self.reader, block).await?;
            for group in 0..scan.row_groups() {
                candidates.extend(full_traces::candidates(plan, &scan, group).await?);
                if candidates.len() >= self.limits.candidates_max {
                    let ids = self.judge(plan, blocks, std::mem::take(&mut candidates)).await?;
                    matches.add(tenant, ids)?;
                    matches.searched.extend(collected.drain(..));
                }
            }
            collected.push(block.id);
        }

        matches.add(tenant, self.judge(plan, blocks, candidates).await?)?;
        matches.searched.extend(collected);
        Ok(())
    }
}

/// Plans the query as the search API does.
pub(super) fn plan(query: &str) -> Result<ScanPlan, OperateError> {
    // A search takes an empty query for `{ }`. In a script, it is more likely a variable that is not set.
    if query.trim().is_empty() {
        return Err(OperateError::Refused("the query is empty; `{ }` selects all traces".into()));
    }
    let kind = Some(Kind::Traces(TracesKind { limit: u32::MAX, spans_max: 1 }));
    Ok(ScanPlan::new(&Search { query: query.to_owned(), kind, ..Search::default() })?)
}

fn too_many_traces(traces_max: usize) -> OperateError {
    OperateError::Refused(format!("the query selects more than {traces_max} traces"))
}
