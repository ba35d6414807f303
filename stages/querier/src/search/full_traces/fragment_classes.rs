//! Classifies the fragments of a unit by why they may make their traces candidates.
//! Does not own: which units are read, and which traces become candidates (`candidates`).

use vivace_model::scan::{TimeRange, TraceShare};

use super::far_traces::FarRule;
use super::indexed_unit::{Ids, IndexedUnit};

/// What a search knows when it classifies fragments. It is owned, so that it can move to a compute thread.
pub(super) struct Classifier {
    pub(super) range: TimeRange,
    pub(super) share: TraceShare,
    /// None if there is nothing beyond the near units.
    pub(super) far_rule: Option<FarRule>,
    /// Only these traces are candidates.
    pub(super) only: Option<Ids>,
}

/// Why a fragment in the time range may make its trace a candidate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FragmentClass {
    /// A row of the fragment may meet the filter condition.
    Matching,
    /// The fragment is long or lacks its root: a matching row may be in an out-of-range block.
    Incomplete,
    /// The fragment ran during the range: a matching row may be in another unit nearby.
    InRange,
}

/// A unit of the time range, and the class of each of its fragments; none for one that is ruled out.
pub(super) struct ClassifiedUnit {
    pub(super) indexed: IndexedUnit,
    classes: Vec<Option<FragmentClass>>,
}

/// Ids of traces that may become candidates, by the class of their fragments. Unsorted.
#[derive(Default)]
pub(super) struct PotentialCandidates {
    pub(super) matching: Vec<u128>,
    pub(super) incomplete: Vec<u128>,
    /// Traces that are candidates if they have another fragment outside the time range.
    pub(super) others: Vec<u128>,
}

impl Classifier {
    /// `matching` says for each trace of the unit whether a row may meet the filter condition. CPU-bound.
    pub(super) fn classify(&self, indexed: IndexedUnit, matching: &[bool]) -> ClassifiedUnit {
        let mut classes = vec![None; matching.len()];

        match &self.only {
            Some(only) => {
                for member in indexed.members(only) {
                    classes[member.trace] = self.class(&indexed, member.trace, matching[member.trace]);
                }
            }
            None => {
                for (trace, &matches) in matching.iter().enumerate() {
                    classes[trace] = self.class(&indexed, trace, matches);
                }
            }
        }
        ClassifiedUnit { indexed, classes }
    }

    fn class(&self, indexed: &IndexedUnit, trace: usize, matches: bool) -> Option<FragmentClass> {
        if !self.share.has(&indexed.runs.ids()[trace]) {
            return None;
        }
        if matches {
            return Some(FragmentClass::Matching);
        }

        if let Some(rule) = &self.far_rule
            && indexed.extent(trace).is_some_and(|extent| rule.is_incomplete(extent))
        {
            return Some(FragmentClass::Incomplete);
        }
        indexed.ran(trace, &self.range).then_some(FragmentClass::InRange)
    }
}

impl ClassifiedUnit {
    /// The fragments that are not ruled out, by their numbers.
    pub(super) fn fragments(&self) -> impl Iterator<Item = (usize, FragmentClass)> {
        self.classes.iter().enumerate().filter_map(|(trace, class)| class.map(|class| (trace, class)))
    }
}

impl PotentialCandidates {
    pub(super) fn add(&mut self, id: u128, class: FragmentClass) {
        match class {
            FragmentClass::Matching => self.matching.push(id),
            FragmentClass::Incomplete => {
                self.incomplete.push(id);
                self.others.push(id);
            }
            FragmentClass::InRange => self.others.push(id),
        }
    }
}
