//! A subjob: some full traces, and the row groups that have all their spans.
//! Owns: its message, and finding its traces. Does not own: how a job is split (`split`, `slowest_traces`).

use std::sync::Arc;

use vivace_proto::internal::{ScanBlock, Subjob, TraceSubset};

use super::candidates::{self, Candidates, Sources};
use super::evaluation::Evaluation;
use super::indexed_unit::{concurrently, index, may_match, sorted};
use super::scan_unit::ScanUnit;
use crate::JobError;
use crate::compute::compute;

/// The traces of a subjob.
#[derive(Clone, Debug, Default)]
pub(crate) struct Subset {
    /// The traces of these row groups of the first block, except `ids`. Empty: only `ids`.
    pub(super) row_groups: Vec<u32>,
    /// Ascending.
    pub(super) ids: Vec<u128>,
}

impl TryFrom<TraceSubset> for Subset {
    type Error = JobError;

    fn try_from(subset: TraceSubset) -> Result<Self, JobError> {
        let (ids, []) = subset.trace_ids.as_chunks() else {
            return Err(JobError::Invalid("a trace id does not have 16 bytes".into()));
        };
        Ok(Self {
            row_groups: subset.row_groups,
            ids: sorted(ids.iter().copied().map(u128::from_be_bytes).collect()),
        })
    }
}

impl Subset {
    /// Whether it names each of its traces.
    pub(super) const fn is_list(&self) -> bool {
        self.row_groups.is_empty()
    }

    /// The subjob that searches these traces in the units. The first unit is in the block of `row_groups`.
    pub(super) fn into_subjob<'a>(self, units: impl Iterator<Item = &'a ScanUnit>) -> Subjob {
        let mut job = Subjob { start_min: u64::MAX, ..Subjob::default() };
        for unit in units {
            let (file, group) = unit.place().expect("a job keeps the traces of recent data");
            match job.blocks.iter_mut().find(|known| known.block.as_ref() == Some(file)) {
                Some(known) => known.row_groups.push(group as u32),
                None => {
                    job.blocks.push(ScanBlock { block: Some(file.clone()), row_groups: vec![group as u32] })
                }
            }
            let (start, end) = unit.time_bounds().unwrap_or((0, u64::MAX));
            (job.start_min, job.end_max) = (job.start_min.min(start), job.end_max.max(end));
        }
        let trace_ids = self.ids.into_iter().flat_map(u128::to_be_bytes).collect();
        Subjob { subset: Some(TraceSubset { search: None, row_groups: self.row_groups, trace_ids }), ..job }
    }

    /// Those of its traces that may match.
    pub(super) async fn candidates(
        &self,
        evaluation: &Arc<Evaluation>,
        sources: Sources<'_>,
    ) -> Result<Candidates, JobError> {
        let named = self.ids.clone();
        if self.is_list() {
            return Ok(Candidates { ids: named, units: index(evaluation, sources.units).await? });
        }
        let prune = |unit| async move { may_match(evaluation, &unit).await };
        if !concurrently(evaluation, sources.units.clone(), prune).await?.contains(&true) {
            return Ok(Candidates::default());
        }
        let (block, mut own) = (sources.units[0].block_key(), sources.units.clone());
        own.retain(|unit| {
            unit.block_key() == block
                && unit.place().is_some_and(|(_, group)| self.row_groups.contains(&(group as u32)))
        });
        let own = index(evaluation, own).await?;
        let ids = move || {
            let ids = own.iter().flat_map(|indexed| indexed.ids());
            Ok(Arc::new(sorted(ids.filter(|id| named.binary_search(id).is_err()).collect())))
        };
        let only = Some(compute(evaluation.plan().budget(), ids).await?);
        candidates::find(evaluation, Sources { only, ..sources }).await
    }
}
