//! A subjob: some full traces, and the row groups that have all their spans.
//! Owns: its message, and finding its traces. Does not own: how a job is split (`split`, `slowest_traces`).

use vivace_model::scan::TimeRange;
use vivace_proto::internal::{ScanBlock, Subjob, TraceSubset};

use super::candidates::Candidates;
use super::indexed_unit::{IndexedUnit, TimesNeeded, index, may_match, sorted, trace_times};
use super::matching_fragments::matching;
use crate::JobError;
use crate::compute::compute;
use crate::search::evaluation::{Evaluation, concurrently};
use crate::search::scan_units::ScanUnit;

/// This many traces of the row groups that only have further fragments take the memory of one candidate.
const OTHER_TRACES_PER_CANDIDATE: usize = 4;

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

        let ids = sorted(ids.iter().copied().map(u128::from_be_bytes).collect());
        Ok(Self { row_groups: subset.row_groups, ids })
    }
}

impl Subset {
    /// Whether it names each of its traces.
    pub(super) const fn is_list(&self) -> bool {
        self.row_groups.is_empty()
    }

    /// Whether it has all traces of these units.
    pub(super) fn has_all_of(&self, units: &[ScanUnit]) -> bool {
        self.ids.is_empty() && units.iter().all(|unit| self.names(unit, &units[0]))
    }

    /// The subjob that searches these traces in the units. The first unit is in the block of `row_groups`.
    pub(super) fn into_subjob<'a>(self, units: impl Iterator<Item = &'a ScanUnit>) -> Subjob {
        let mut job = Subjob { start_min: u64::MAX, ..Subjob::default() };

        for unit in units {
            let (file, group) = unit.row_group().expect("a job keeps the traces of recent data");
            match job.blocks.iter_mut().find(|known| known.block.as_ref() == Some(file)) {
                Some(known) => known.row_groups.push(group as u32),
                None => {
                    job.blocks.push(ScanBlock { block: Some(file.clone()), row_groups: vec![group as u32] })
                }
            }

            let (start, end) = unit.time_bounds().unwrap_or((0, u64::MAX));
            job.start_min = job.start_min.min(start);
            job.end_max = job.end_max.max(end);
        }

        let trace_ids = self.ids.into_iter().flat_map(u128::to_be_bytes).collect();
        Subjob { subset: Some(TraceSubset { row_groups: self.row_groups, trace_ids }), ..job }
    }

    /// Those of its traces that may match.
    pub(super) async fn candidates(
        &self,
        evaluation: &Evaluation,
        units: Vec<ScanUnit>,
    ) -> Result<Candidates, JobError> {
        if self.is_list() {
            return Ok(Candidates { ids: self.ids.clone(), units: index(evaluation, units).await? });
        }

        let prune = |unit| async move { may_match(evaluation, &unit).await };
        let may_match = concurrently(evaluation, units.clone(), prune).await?;
        if !may_match.contains(&true) {
            return Ok(Candidates::default());
        }

        let mut units = index(evaluation, units).await?;
        evaluation.ids.reserve_candidates(self.candidates_to_reserve(&units))?;

        let pruned = units.iter().cloned().zip(may_match).collect();
        let matching = matching(evaluation, pruned, &mut None).await?;

        // Evaluating leaves out the traces outside the range, but only after it has ranked them, or given them roles.
        let plan = evaluation.plan();
        let range = plan.range().clone();
        let mut named = units.iter().filter(|indexed| self.names(&indexed.unit, &units[0].unit));
        let needs_times = !named.all(|indexed| indexed.unit.lies_in(&range));
        if needs_times {
            let read_times =
                |indexed: IndexedUnit| indexed.with_times(evaluation, TimesNeeded::InRange(range.clone()));
            units = concurrently(evaluation, units, read_times).await?;
        }

        let subset = self.clone();
        compute(plan.budget(), move || {
            let mut ids = subset.matching_traces(&units, matching);
            if needs_times {
                retain_in_range(&mut ids, &units, &range);
            }
            Ok(Candidates { ids: Vec::new(), units }.only(ids))
        })
        .await
    }

    /// The number of candidates whose memory the traces of these units may take.
    fn candidates_to_reserve(&self, units: &[IndexedUnit]) -> usize {
        let mut candidates = 0;
        for indexed in units {
            if self.names(&indexed.unit, &units[0].unit) {
                candidates += indexed.runs.len();
            } else {
                candidates += indexed.runs.len() / OTHER_TRACES_PER_CANDIDATE;
            }
        }
        candidates
    }

    /// Whether the unit is one of `row_groups`, which are in the block of the `first` unit.
    fn names(&self, unit: &ScanUnit, first: &ScanUnit) -> bool {
        unit.block_key() == first.block_key()
            && unit.row_group().is_some_and(|(_, group)| self.row_groups.contains(&(group as u32)))
    }

    /// Its traces that have a matching fragment in any of the units, ascending.
    fn matching_traces(&self, units: &[IndexedUnit], matching: Vec<Vec<bool>>) -> Vec<u128> {
        let is_named = |indexed: &IndexedUnit| self.names(&indexed.unit, &units[0].unit);

        let mut ids = Vec::new();
        let mut matching_elsewhere = Vec::new();
        for (indexed, mut matching) in units.iter().zip(matching) {
            for excepted in indexed.members(&self.ids) {
                matching[excepted.trace] = false;
            }

            if is_named(indexed) {
                ids.extend(indexed.ids_of(matching));
            } else {
                matching_elsewhere.extend(indexed.ids_of(matching));
            }
        }

        // A trace that matches in another unit is in the subset only if it is in one of `row_groups`, too.
        let matching_elsewhere = sorted(matching_elsewhere);
        for indexed in units.iter().filter(|indexed| is_named(indexed)) {
            let members = indexed.members(&matching_elsewhere);
            ids.extend(members.map(|member| matching_elsewhere[member.position]));
        }
        sorted(ids)
    }
}

/// Keeps the traces that may have run during the range. `ids` ascend.
fn retain_in_range(ids: &mut Vec<u128>, units: &[IndexedUnit], range: &TimeRange) {
    // `retain` visits the ids in order, so each gets its times.
    let mut times = trace_times(units, ids, range).into_iter();
    ids.retain(|_| times.next().is_some_and(|times| times.ran_in_range));
}
