//! What a split keeps of a unit: only the few traces that may have spans elsewhere.

use std::sync::Arc;

use vivace_model::reach::Extent;

use crate::JobError;
use crate::compute::compute_over;
use crate::id_budget::IdLease;
use crate::search::evaluation::Evaluation;
use crate::search::full_traces::far_traces::FarRule;
use crate::search::full_traces::indexed_unit::{IndexedUnit, Member, TimesNeeded, members};
use crate::search::scan_units::ScanUnit;

/// Memory of a listed trace: its id and extent, and its entries in the lists that find its part.
const LISTED_BYTES: usize = 96;

/// A unit and its *listed* traces: those that are recent, may be in another unit, or reach far.
pub(super) struct UnitSummary {
    pub(super) unit: ScanUnit,
    /// The number of all its traces.
    pub(super) traces: usize,
    /// Ascending.
    listed: Vec<[u8; 16]>,
    /// Those of the listed traces; empty if the times were not read.
    extents: Vec<Extent>,
    _memory: IdLease,
}

impl UnitSummary {
    /// None for a unit of the slack that has none of the `repeated` ids.
    pub(super) async fn read(
        evaluation: &Evaluation,
        unit: ScanUnit,
        repeated: &Arc<Vec<u128>>,
        rule: Option<&FarRule>,
    ) -> Result<Option<Self>, JobError> {
        let mut indexed = IndexedUnit::new(evaluation, unit).await?;
        let is_slack = !indexed.unit.may_run_during(evaluation.plan().range());
        if is_slack && !indexed.has_any(repeated) {
            return Ok(None);
        }

        if let Some(rule) = rule
            && !rule.is_complete(&indexed.unit).await?
        {
            indexed = indexed.with_times(evaluation, TimesNeeded::Extents).await?;
        }

        let repeated = Arc::clone(repeated);
        let rule = rule.cloned();
        let memory = Arc::clone(&evaluation.ids);
        compute_over(evaluation.plan().budget(), indexed.runs.memory_bytes(), move || {
            let numbers = listed_traces(&indexed, &repeated, rule.as_ref());
            let memory = memory.lease(numbers.len() * LISTED_BYTES)?;
            Ok(Some(Self {
                traces: indexed.runs.len(),
                listed: numbers.iter().map(|trace| indexed.runs.ids()[*trace]).collect(),
                extents: numbers.iter().filter_map(|trace| indexed.extent(*trace)).collect(),
                unit: indexed.unit,
                _memory: memory,
            }))
        })
        .await
    }

    /// The ids of its listed traces, ascending.
    pub(super) fn ids(&self) -> impl Iterator<Item = u128> {
        self.listed.iter().copied().map(u128::from_be_bytes)
    }

    /// Those of the traces that are listed. `ids` ascend.
    pub(super) fn members<'a>(&'a self, ids: &'a [u128]) -> impl Iterator<Item = Member> + 'a {
        members(&self.listed, ids)
    }

    /// Whether any of the traces is listed. `ids` ascend.
    pub(super) fn has_any(&self, ids: &[u128]) -> bool {
        self.members(ids).next().is_some()
    }

    /// When the spans of a listed trace in this unit ran; none if that was not read.
    pub(super) fn extent(&self, trace: usize) -> Option<Extent> {
        self.extents.get(trace).copied()
    }
}

/// The numbers of the traces to list, ascending.
fn listed_traces(indexed: &IndexedUnit, repeated: &[u128], rule: Option<&FarRule>) -> Vec<usize> {
    let mut is_listed = vec![indexed.unit.is_recent(); indexed.runs.len()];
    for member in indexed.members(repeated) {
        is_listed[member.trace] = true;
    }

    let is_far =
        |trace| rule.zip(indexed.extent(trace)).is_some_and(|(rule, extent)| rule.reaches_far(extent));
    (0..is_listed.len()).filter(|trace| is_listed[*trace] || is_far(*trace)).collect()
}
