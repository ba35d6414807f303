//! Scan units with the ids and times of their traces.
//! Owns: finding given traces in a unit. Does not own: which traces are looked for.

use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use vivace_model::WorkBudget;
use vivace_model::reach::Extent;
use vivace_model::scan::{TimeRange, TraceRuns};

use super::scan_unit::ScanUnit;
use crate::JobError;

/// A unit and its traces.
#[derive(Clone)]
pub(super) struct IndexedUnit {
    pub(super) unit: ScanUnit,
    pub(super) runs: Arc<TraceRuns>,
    pub(super) times: Times,
}

/// What is known of when the traces of a unit ran.
#[derive(Clone)]
pub(super) enum Times {
    /// All during the time range of the search.
    InRange,
    /// It does not matter.
    Unknown,
    /// The extent of each.
    Known(Arc<[Extent]>),
}

/// What has to be known of when traces ran.
#[derive(Clone, Debug)]
pub(super) enum TimesNeeded {
    Nothing,
    /// Whether they ran during this range.
    InRange(TimeRange),
    Extents,
}

/// One of the given traces that a unit has.
pub(super) struct Member {
    /// Its place among the given traces.
    pub(super) place: usize,
    /// Its number in the unit.
    pub(super) trace: usize,
}

/// Indexes `concurrent` units at the same time.
pub(super) async fn index(
    units: Vec<ScanUnit>,
    needed: TimesNeeded,
    budget: &WorkBudget,
    concurrent: usize,
) -> Result<Vec<IndexedUnit>, JobError> {
    let budget = budget.clone();
    let indexed = stream::iter(units).map(move |unit| IndexedUnit::new(unit, needed.clone(), budget.clone()));
    indexed.buffered(concurrent).boxed().try_collect().await
}

impl IndexedUnit {
    async fn new(unit: ScanUnit, needed: TimesNeeded, budget: WorkBudget) -> Result<Self, JobError> {
        let runs = unit.runs().await?;
        let times = match needed {
            TimesNeeded::Nothing => Times::Unknown,
            TimesNeeded::InRange(range) if unit.lies_in(&range) => Times::InRange,
            TimesNeeded::InRange(_) | TimesNeeded::Extents => {
                Times::Known(unit.extents(&runs, &budget).await?)
            }
        };
        Ok(Self { unit, runs, times })
    }

    /// The id of a trace, as a number.
    pub(super) fn id(&self, trace: usize) -> u128 {
        u128::from_be_bytes(self.runs.ids()[trace])
    }

    /// The ids of all its traces, ascending.
    pub(super) fn ids(&self) -> impl Iterator<Item = u128> {
        self.runs.ids().iter().map(|id| u128::from_be_bytes(*id))
    }

    /// Whether a trace may have run during the time range of the search, by its spans in this unit.
    pub(super) fn ran(&self, trace: usize, range: &TimeRange) -> bool {
        match &self.times {
            Times::InRange => true,
            Times::Unknown => false,
            Times::Known(extents) => extents[trace].overlaps(range),
        }
    }

    /// Those of the traces that the unit has. `ids` ascend.
    pub(super) fn members<'a>(&'a self, ids: &'a [u128]) -> impl Iterator<Item = Member> + 'a {
        let own = self.runs.ids();
        let mut trace =
            ids.first().map_or(0, |first| own.partition_point(|id| u128::from_be_bytes(*id) < *first));
        let mut place = own.get(trace).map_or(0, |_| ids.partition_point(|id| *id < self.id(trace)));
        std::iter::from_fn(move || {
            loop {
                let (given, id) = (*ids.get(place)?, u128::from_be_bytes(*own.get(trace)?));
                let member = Member { place, trace };
                place += usize::from(given <= id);
                trace += usize::from(id <= given);
                if given == id {
                    return Some(member);
                }
            }
        })
    }
}
