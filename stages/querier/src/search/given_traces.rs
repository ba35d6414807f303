//! Searches for traces whose ids are known: for their `summaries`, or for their `spans`.
//! Owns: which units are read for which traces.

mod spans;
mod summaries;

use futures::{StreamExt, TryStreamExt, stream};

use super::Search;
use super::evaluation::{SearchedUnit, UnitTask};
use super::scan_units::{ScanUnit, TraceIds, may_contain};
use crate::JobError;

/// Units whose trace ids are read at the same time. They reserve no memory.
const IDS_AT_ONCE: usize = 8;

impl Search<'_> {
    /// One task for each unit that has spans of the traces: among these units, and in out-of-range blocks.
    pub(super) async fn tasks_for_given_traces(
        &self,
        units: Vec<ScanUnit>,
        ids: &TraceIds,
    ) -> Result<Vec<UnitTask>, JobError> {
        // Out-of-range units are chosen by these ids, so their filters need not be probed again.
        let out_of_range = match &self.out_of_range {
            Some(out_of_range) => out_of_range.units(ids, None).await?,
            None => Vec::new(),
        };

        let near = units.into_iter().map(SearchedUnit::without_traces).collect();
        let mut units = self.units_that_may_have(near, ids).await?;
        units.extend(out_of_range.into_iter().map(SearchedUnit::without_traces));
        self.tasks_for_missing_traces(units, ids).await
    }

    /// The units whose filters do not rule out all of the traces.
    async fn units_that_may_have(
        &self,
        searched: Vec<SearchedUnit>,
        ids: &TraceIds,
    ) -> Result<Vec<SearchedUnit>, JobError> {
        let units: Vec<_> = searched.iter().map(|searched| searched.unit.clone()).collect();
        let may_have = may_contain(&units, ids, self.config.blocks_concurrent_max).await?;
        Ok(searched
            .into_iter()
            .zip(may_have)
            .filter_map(|(unit, may_have)| may_have.then_some(unit))
            .collect())
    }

    /// One task for each unit that has spans of these traces, without those that it has returned already.
    async fn tasks_for_missing_traces(
        &self,
        units: Vec<SearchedUnit>,
        ids: &TraceIds,
    ) -> Result<Vec<UnitTask>, JobError> {
        let concurrent = self.config.blocks_concurrent_max.min(IDS_AT_ONCE);
        let reads: Vec<_> = units.into_iter().map(|unit| task_for(unit, ids)).collect();
        let tasks: Vec<_> = stream::iter(reads).buffered(concurrent).boxed().try_collect().await?;
        Ok(tasks.into_iter().flatten().collect())
    }
}

/// None if the unit has no other of these traces than those that it has returned.
async fn task_for(searched: SearchedUnit, ids: &TraceIds) -> Result<Option<UnitTask>, JobError> {
    let SearchedUnit { unit, returned } = searched;
    let runs = unit.runs().await?;

    let present = ids.iter().filter_map(|id| runs.find(id)).map(|trace| trace as u32);
    let mut missing: Vec<u32> = present.filter(|trace| returned.binary_search(trace).is_err()).collect();
    if missing.is_empty() {
        return Ok(None);
    }

    missing.sort_unstable();
    Ok(Some(UnitTask::all_of(unit).of_few(missing)))
}
