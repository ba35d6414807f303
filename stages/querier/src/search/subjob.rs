//! A subjob: some full traces, and the row groups that have all their spans.
//! Owns: its message, and finding its traces. Does not own: how a job is split (`split`, `slowest_traces`).

use vivace_proto::internal::{ScanBlock, Subjob, TraceSubset};
use vivace_traceql::PlanKind;

use super::candidates::{Candidates, times};
use super::evaluation::Evaluation;
use super::indexed_unit::{IndexedUnit, TimesNeeded, concurrently, index, may_match, sorted};
use super::matching_fragments::matching;
use super::scan_unit::ScanUnit;
use crate::JobError;
use crate::compute::compute;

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
        let traces = units.iter().map(|indexed| match self.owns(&indexed.unit, &units[0].unit) {
            true => indexed.runs.len(),
            false => indexed.runs.len() / OTHER_TRACES_PER_CANDIDATE,
        });
        evaluation.ids.reserve_candidates(traces.sum())?;

        let pruned = units.iter().cloned().zip(may_match).collect();
        let matching = matching(evaluation, pruned, &mut None).await?;
        let (plan, subset) = (evaluation.plan(), self.clone());
        let range = plan.range().clone();
        // Evaluating leaves out the traces outside the range, but the slowest are ranked before that.
        let needs_times =
            matches!(plan.kind(), PlanKind::Traces { .. }) && !units.iter().all(|it| it.unit.lies_in(&range));
        if needs_times {
            let timed = |it: IndexedUnit| it.with_times(evaluation, TimesNeeded::InRange(range.clone()));
            units = concurrently(evaluation, units, timed).await?;
        }
        compute(plan.budget(), move || {
            let mut ids = subset.own_traces(&units, matching);
            if needs_times {
                let mut times = times(&units, &ids, &range).into_iter();
                ids.retain(|_| times.next().is_some_and(|(ran, _)| ran));
            }
            Ok(Candidates { ids: Vec::new(), units }.only(ids))
        })
        .await
    }

    /// Whether the unit is one of `row_groups`, which are in the block of the `first` unit.
    fn owns(&self, unit: &ScanUnit, first: &ScanUnit) -> bool {
        unit.block_key() == first.block_key()
            && unit.place().is_some_and(|(_, group)| self.row_groups.contains(&(group as u32)))
    }

    /// Its traces that have a matching fragment in any of the units, ascending.
    fn own_traces(&self, units: &[IndexedUnit], matching: Vec<Vec<bool>>) -> Vec<u128> {
        let is_own = |unit: &ScanUnit| self.owns(unit, &units[0].unit);
        let (mut ids, mut others) = (Vec::new(), Vec::new());
        for (indexed, mut matching) in units.iter().zip(matching) {
            indexed.members(&self.ids).for_each(|member| matching[member.trace] = false);
            let found = indexed.ids().zip(matching).filter_map(|(id, matches)| matches.then_some(id));
            if is_own(&indexed.unit) { ids.extend(found) } else { others.extend(found) }
        }
        let others = sorted(others);
        let own = units.iter().filter(|indexed| is_own(&indexed.unit));
        ids.extend(own.flat_map(|indexed| indexed.members(&others)).map(|member| others[member.place]));
        sorted(ids)
    }
}
