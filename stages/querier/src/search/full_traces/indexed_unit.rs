//! Scan units with the ids and times of their traces.
//! Owns: finding given traces in a unit. Does not own: which traces are looked for.

use std::cmp::Ordering;
use std::sync::Arc;

use vivace_model::UnixNanos;
use vivace_model::reach::Extent;
use vivace_model::scan::{Condition, TimeRange, TraceRuns};

use crate::JobError;
use crate::id_budget::IdLease;
use crate::job_memory::ScanPermit;
use crate::search::evaluation::{Evaluation, concurrently};
use crate::search::scan_units::ScanUnit;

/// About the memory for each row while the ids of a unit or its dictionaries are read, and while its times are.
const ID_BYTES: usize = 16;
const TIME_BYTES: usize = 32;
/// Memory of each trace of an indexed unit: its id, its first row, its extent, and whether it matches.
pub(super) const TRACE_BYTES: usize = 36;

/// Trace ids as numbers, ascending.
pub(super) type Ids = Arc<Vec<u128>>;

/// A unit and its traces.
#[derive(Clone)]
pub(super) struct IndexedUnit {
    pub(super) unit: ScanUnit,
    pub(super) runs: Arc<TraceRuns>,
    times: Times,
    _memory: Arc<IdLease>,
}

/// What is known of when the traces of a unit ran.
#[derive(Clone)]
enum Times {
    /// All traces ran during the time range of the search.
    InRange,
    /// Nothing was read.
    Unknown,
    /// The extent of each trace.
    Known(Arc<[Extent]>),
}

/// What has to be known of when traces ran.
#[derive(Clone, Debug)]
pub(super) enum TimesNeeded {
    /// Whether they ran during this range.
    InRange(TimeRange),
    Extents,
}

/// One of the given traces that a unit has.
pub(super) struct Member {
    /// Its position among the given traces.
    pub(super) position: usize,
    /// Its number in the unit.
    pub(super) trace: usize,
}

/// When a trace ran, by its fragments in some units.
#[derive(Clone, Copy, Default)]
pub(super) struct TraceTimes {
    /// Whether it may have run during the time range of the search.
    pub(super) ran_in_range: bool,
    /// As far as it is known.
    pub(super) extent: Option<Extent>,
}

/// Reads the ids of units.
pub(super) async fn index(
    evaluation: &Evaluation,
    units: Vec<ScanUnit>,
) -> Result<Vec<IndexedUnit>, JobError> {
    concurrently(evaluation, units, |unit| IndexedUnit::new(evaluation, unit)).await
}

/// Whether a row of the unit may meet the filter condition. False only if that is certain.
pub(super) async fn may_match(evaluation: &Evaluation, unit: &ScanUnit) -> Result<bool, JobError> {
    let condition = evaluation.plan().condition();
    if matches!(condition, Condition::Always) {
        return Ok(true);
    }

    let _permit = permit(evaluation, unit, ID_BYTES).await?;
    unit.may_match(condition).await
}

/// Waits for the permit to read some bytes of each row. Recent data needs none.
async fn permit(
    evaluation: &Evaluation,
    unit: &ScanUnit,
    row_bytes: usize,
) -> Result<Option<Arc<ScanPermit>>, JobError> {
    if unit.is_recent() {
        return Ok(None);
    }
    evaluation.permit(unit.rows() * row_bytes).await.map(Some)
}

/// The times of each of the traces. `ids` ascend.
pub(super) fn trace_times(units: &[IndexedUnit], ids: &[u128], range: &TimeRange) -> Vec<TraceTimes> {
    let mut all = vec![TraceTimes::default(); ids.len()];

    for indexed in units {
        for member in indexed.members(ids) {
            let times = &mut all[member.position];
            times.ran_in_range |= indexed.ran(member.trace, range);
            if let Some(fragment) = indexed.extent(member.trace) {
                times.extent = Some(times.extent.map_or(fragment, |known| known.merged(fragment)));
            }
        }
    }
    all
}

/// Sorts ids and removes duplicates. The ids of each unit ascend: the stable sort merges such runs.
pub(super) fn sorted(mut ids: Vec<u128>) -> Vec<u128> {
    ids.sort();
    ids.dedup();
    ids
}

/// An upper bound of the start of an extent's first span. Extents are rounded.
pub(super) fn latest_start(extent: Extent) -> UnixNanos {
    let start = extent.range().start;
    Extent::new(start, start, false).range().end
}

impl IndexedUnit {
    pub(super) async fn new(evaluation: &Evaluation, unit: ScanUnit) -> Result<Self, JobError> {
        let _permit = permit(evaluation, &unit, ID_BYTES).await?;
        let runs = unit.runs().await?;

        // The cache counts the ids, too, but may evict them while the job has them.
        let memory = evaluation.ids.lease(runs.memory_bytes().max(runs.len() * TRACE_BYTES))?;
        Ok(Self { runs, unit, times: Times::Unknown, _memory: Arc::new(memory) })
    }

    /// Reads its times, unless enough is known of them.
    pub(super) async fn with_times(
        mut self,
        evaluation: &Evaluation,
        needed: TimesNeeded,
    ) -> Result<Self, JobError> {
        if matches!((&self.times, &needed), (Times::Known(_), _) | (Times::InRange, TimesNeeded::InRange(_)))
        {
            return Ok(self);
        }

        self.times = match needed {
            TimesNeeded::InRange(range) if self.unit.lies_in(&range) => Times::InRange,
            TimesNeeded::InRange(_) | TimesNeeded::Extents => {
                let _permit = permit(evaluation, &self.unit, TIME_BYTES).await?;
                Times::Known(self.unit.extents(&self.runs, evaluation.plan().budget()).await?)
            }
        };
        Ok(self)
    }

    /// The id of a trace, as a number.
    pub(super) fn id(&self, trace: usize) -> u128 {
        u128::from_be_bytes(self.runs.ids()[trace])
    }

    /// The ids of all its traces, ascending.
    pub(super) fn ids(&self) -> impl DoubleEndedIterator<Item = u128> {
        self.runs.ids().iter().copied().map(u128::from_be_bytes)
    }

    /// When the spans of a trace in this unit ran; none if that was not read.
    pub(super) fn extent(&self, trace: usize) -> Option<Extent> {
        let Times::Known(extents) = &self.times else { return None };
        Some(extents[trace])
    }

    /// Whether the spans of a trace in this unit are known to start after the range.
    pub(super) fn starts_after(&self, trace: usize, range: &TimeRange) -> bool {
        self.extent(trace).is_some_and(|extent| extent.range().start >= range.end)
    }

    /// Whether no other row group of the block has spans of a trace. In any block, a trace that does not fit into a
    /// row group is the first or the last trace of each of its row groups.
    pub(super) fn has_all_of_block(&self, trace: usize) -> bool {
        !self.unit.is_recent() && 0 < trace && trace + 1 < self.runs.len()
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
        members(self.runs.ids(), ids)
    }

    /// Whether the unit has any of the traces. `ids` ascend.
    pub(super) fn has_any(&self, ids: &[u128]) -> bool {
        self.members(ids).next().is_some()
    }

    /// The ids of the traces for which `matching` is true, ascending.
    pub(super) fn ids_of(&self, matching: Vec<bool>) -> impl Iterator<Item = u128> {
        self.ids().zip(matching).filter_map(|(id, matches)| matches.then_some(id))
    }
}

/// Those of the `given` traces that are among the traces of a unit. Both ascend.
pub(super) fn members<'a>(in_unit: &'a [[u8; 16]], given: &'a [u128]) -> impl Iterator<Item = Member> + 'a {
    let mut position = 0;
    let mut trace = 0;

    // One list may be far shorter than the other, so the one that is behind gallops.
    std::iter::from_fn(move || {
        loop {
            let given_id = *given.get(position)?;
            let unit_id = u128::from_be_bytes(*in_unit.get(trace)?);

            match given_id.cmp(&unit_id) {
                Ordering::Less => position += gallop(&given[position..], |id| *id < unit_id),
                Ordering::Greater => {
                    trace += gallop(&in_unit[trace..], |id| u128::from_be_bytes(*id) < given_id)
                }
                Ordering::Equal => {
                    let member = Member { position, trace };
                    position += 1;
                    trace += 1;
                    return Some(member);
                }
            }
        }
    })
}

/// As `partition_point`, in a time that grows with the result and not with the slice.
fn gallop<T>(items: &[T], is_before: impl Fn(&T) -> bool) -> usize {
    let mut end = 1;
    while items.get(end).is_some_and(&is_before) {
        end *= 2;
    }

    let start = end / 2;
    start + items[start..end.min(items.len())].partition_point(is_before)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn galloping_finds_every_partition_point() {
        for count in 0..20 {
            let items: Vec<usize> = (0..count).collect();
            for point in 0..=count {
                assert_eq!(gallop(&items, |item| *item < point), point);
            }
        }
    }

    #[test]
    fn no_first_span_starts_after_its_latest_start() {
        for start in [0, 1_999_999_999, 2_000_000_000, u64::MAX - 1].map(UnixNanos) {
            assert!(latest_start(Extent::new(start, UnixNanos(u64::MAX), true)) > start);
        }

        let extent = Extent::new(UnixNanos(1), UnixNanos::from_secs(9), true);
        assert_eq!(latest_start(extent), UnixNanos::from_secs(1));
    }
}
