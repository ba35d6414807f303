//! Where the traces of a time range have their fragments, as far as a split has to know.
//! Owns: which traces are in several units, and which of them a job cannot leave to subjobs.

use std::collections::HashSet;

use vivace_model::IndirectSort;
use vivace_model::reach::Extent;
use vivace_model::scan::TimeRange;

use super::repeated_ids::{self, RepeatedIds};
use super::unit_summary::UnitSummary;
use crate::JobError;
use crate::compute::compute;
use crate::search::evaluation::{Evaluation, at_once};
use crate::search::full_traces::candidates::Candidates;
use crate::search::full_traces::far_traces::FarRule;
use crate::search::full_traces::indexed_unit::sorted;
use crate::search::scan_units::ScanUnit;

/// The units that may have spans of the traces of the time range.
pub(super) struct Fragments {
    /// Earliest first.
    pub(super) units: Vec<UnitSummary>,
    /// The traces that are in several units, ascending.
    pub(super) shared: Vec<u128>,
}

/// Some traces, and the near units that have their spans.
pub(super) struct TracesInUnits {
    /// Ascending.
    pub(super) ids: Vec<u128>,
    pub(super) units: Vec<ScanUnit>,
}

/// Where a trace was found that may be in several units.
#[derive(Clone, Copy, Default)]
struct Occurrences {
    units: u32,
    /// Whether one of the units may have spans in the time range.
    is_in_range: bool,
}

impl Fragments {
    pub(super) async fn read(
        evaluation: &Evaluation,
        near: Vec<ScanUnit>,
        rule: Option<&FarRule>,
    ) -> Result<Self, JobError> {
        let RepeatedIds { units, ids: repeated, memory } =
            Box::pin(repeated_ids::find(evaluation, near)).await?;

        let width = repeated_ids::width(evaluation, &units);
        let summaries =
            at_once(width, units, |unit| UnitSummary::read(evaluation, unit, &repeated, rule)).await?;

        let range = evaluation.plan().range().clone();
        compute(evaluation.plan().budget(), move || {
            let _memory = memory;
            Ok(Self::new(summaries.into_iter().flatten().collect(), &repeated, &range))
        })
        .await
    }

    /// `repeated` has the traces that are in several units, and some false positives.
    fn new(mut units: Vec<UnitSummary>, repeated: &[u128], range: &TimeRange) -> Self {
        units.indirect_sort_by(|left, right| stable_order(&left.unit).cmp(&stable_order(&right.unit)));

        let mut occurrences = vec![Occurrences::default(); repeated.len()];
        for summary in &units {
            let is_in_range = summary.unit.may_run_during(range);
            for member in summary.members(repeated) {
                let of_trace = &mut occurrences[member.position];
                of_trace.units += 1;
                of_trace.is_in_range |= is_in_range;
            }
        }

        let mut shared = Vec::new();
        for (&id, of_trace) in repeated.iter().zip(occurrences) {
            if of_trace.units > 1 && of_trace.is_in_range {
                shared.push(id);
            }
        }

        units.retain(|summary| summary.unit.may_run_during(range) || summary.has_any(&shared));
        Self { units, shared }
    }

    /// The traces that have recent spans or may reach far. CPU-bound.
    pub(super) fn recent_or_far(&self, rule: Option<&FarRule>) -> TracesInUnits {
        let mut ids: Vec<_> = self.recent_units().flat_map(UnitSummary::ids).collect();
        if let Some(rule) = rule {
            self.add_far_in_one_unit(rule, &mut ids);
            self.add_far_shared(rule, &mut ids);
        }
        let ids = sorted(ids);

        let having = self.units.iter().filter(|summary| summary.has_any(&ids));
        TracesInUnits { units: having.map(|summary| summary.unit.clone()).collect(), ids }
    }

    fn add_far_in_one_unit(&self, rule: &FarRule, ids: &mut Vec<u128>) {
        for summary in &self.units {
            for (trace, id) in summary.ids().enumerate() {
                let reaches_far = summary.extent(trace).is_some_and(|extent| rule.reaches_far(extent));
                if reaches_far && self.shared.binary_search(&id).is_err() {
                    ids.push(id);
                }
            }
        }
    }

    /// A shared trace is judged by all its fragments together.
    fn add_far_shared(&self, rule: &FarRule, ids: &mut Vec<u128>) {
        let mut extents: Vec<Option<Extent>> = vec![None; self.shared.len()];
        for summary in &self.units {
            // Only complete units lack extents.
            let unit_bound = FarRule::bound(&summary.unit);
            for member in summary.members(&self.shared) {
                let fragment = summary.extent(member.trace).unwrap_or(unit_bound);
                let extent = &mut extents[member.position];
                *extent = Some(extent.map_or(fragment, |known| known.merged(fragment)));
            }
        }

        for (&id, extent) in self.shared.iter().zip(extents) {
            if extent.is_some_and(|extent| rule.reaches_far(extent)) {
                ids.push(id);
            }
        }
    }

    /// The candidates that have spans in recent data or in an out-of-range unit, ascending.
    pub(super) fn kept(&self, candidates: &Candidates) -> Vec<u128> {
        let near: HashSet<_> = self.units.iter().filter_map(|summary| row_group_key(&summary.unit)).collect();

        let mut kept = Vec::new();
        for indexed in &candidates.units {
            let is_near_row_group = row_group_key(&indexed.unit).is_some_and(|key| near.contains(&key));
            if !is_near_row_group {
                kept.extend(indexed.members(&candidates.ids).map(|member| candidates.ids[member.position]));
            }
        }
        sorted(kept)
    }

    /// The shared traces that have spans in recent data, once for each such unit.
    pub(super) fn shared_with_recent(&self) -> impl Iterator<Item = u128> {
        let members = self.recent_units().flat_map(|summary| summary.members(&self.shared));
        members.map(|member| self.shared[member.position])
    }

    fn recent_units(&self) -> impl Iterator<Item = &UnitSummary> {
        self.units.iter().filter(|summary| summary.unit.is_recent())
    }
}

/// An order of row groups that is the same in every query.
fn stable_order(unit: &ScanUnit) -> impl Ord {
    (unit.time_bounds(), unit.row_group().map(|(file, group)| (&file.path, group)))
}

/// Identifies a row group among those of the open blocks; none for recent data.
fn row_group_key(unit: &ScanUnit) -> Option<(usize, usize)> {
    let (_, group) = unit.row_group()?;
    Some((unit.block_key()?, group))
}
