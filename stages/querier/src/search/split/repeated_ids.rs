//! Finds the trace ids that may be in several units, without keeping the ids of the units.
//! Owns: the filter that finds them, and which units of the slack are read.
//! Guarantee: every id that is in two of the returned units is found. So are about two in 1,000 of the others.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use vivace_model::scan::TraceShare;

use crate::JobError;
use crate::compute::{compute, compute_over};
use crate::id_budget::IdLease;
use crate::search::evaluation::Evaluation;
use crate::search::indexed_unit::{IndexedUnit, TRACE_BYTES, at_once, concurrently, sorted};
use crate::search::near_units::PROBED_MAX;
use crate::search::scan_unit::{ScanUnit, may_contain};

const FILTER_BYTES_PER_TRACE: usize = 2;
/// The filter may take one N-th of a job's allowance, and so may the units that are read at the same time.
const ALLOWANCE_ONE_IN: usize = 3;
/// With more rows, the number of traces is estimated from some units.
const UNESTIMATED_ROWS_MAX: usize = 1 << 20;
const SAMPLED_UNITS: usize = 8;
/// Memory of an id while it is collected and sorted.
const SORTED_BYTES: usize = 3 * size_of::<u128>();

pub(super) struct RepeatedIds {
    /// The units of the time range, and those of the slack that may have any of their traces.
    pub(super) units: Vec<ScanUnit>,
    /// Ascending.
    pub(super) ids: Arc<Vec<u128>>,
    pub(super) memory: IdLease,
}

/// A Bloom filter of the ids of one share.
struct Filter {
    share: TraceShare,
    words: Vec<AtomicU64>,
    _memory: IdLease,
}

/// What is left of a unit that has passed the filter.
struct Filtered {
    block: Option<usize>,
    /// Its first and last id. Only these traces may be in other row groups of its block.
    ends: Vec<u128>,
    /// All its ids; none if they are too many to probe the filters of blocks for.
    few: Option<Vec<u128>>,
    /// The ids that the filter had already.
    repeated: Vec<u128>,
    _memory: IdLease,
}

/// Reads the ids of the units once, or once for each share if a filter of all would be too large.
pub(super) async fn find(evaluation: &Evaluation, near: Vec<ScanUnit>) -> Result<RepeatedIds, JobError> {
    let bytes = estimate_traces(evaluation, &near).await? * FILTER_BYTES_PER_TRACE;
    let bytes_max = (evaluation.ids.allowance() / ALLOWANCE_ONE_IN).max(size_of::<u64>());
    let shares = bytes.div_ceil(bytes_max).max(1);

    let range = evaluation.plan().range();
    let (mut units, mut slack): (Vec<_>, Vec<_>) =
        near.into_iter().partition(|unit| unit.may_run_during(range));

    let mut repeated = Vec::new();
    let mut leases = Vec::new();
    for number in 0..shares {
        let share = TraceShare::new(number as u32, shares as u32);
        let filter = Arc::new(Filter::new(evaluation, share, bytes / shares)?);
        let mut filtered = filter.add_all(evaluation, units.clone()).await?;

        // The first pass tells which units of the slack the further ones need.
        let related = related(evaluation, std::mem::take(&mut slack), &filtered).await?;
        filtered.extend(filter.add_all(evaluation, related.clone()).await?);
        units.extend(related);

        let count: usize = filtered.iter().map(|unit| unit.repeated.len()).sum();
        leases.push(evaluation.ids.lease(count * SORTED_BYTES)?);
        repeated.extend(filtered.into_iter().flat_map(|unit| unit.repeated));
    }

    let ids = compute(evaluation.plan().budget(), move || Ok(sorted(repeated))).await?;
    drop(leases);
    let memory = evaluation.ids.lease(ids.capacity() * size_of::<u128>())?;
    Ok(RepeatedIds { units, ids: Arc::new(ids), memory })
}

/// How many of these units may have their ids in memory at the same time.
pub(super) fn width(evaluation: &Evaluation, units: &[ScanUnit]) -> usize {
    let row_groups = units.iter().filter(|unit| !unit.is_recent());
    let bytes = row_groups.map(ScanUnit::rows).max().unwrap_or(0) * TRACE_BYTES;
    (evaluation.ids.allowance() / ALLOWANCE_ONE_IN / bytes.max(1)).clamp(1, evaluation.concurrent)
}

/// An estimate that is too low costs false positives.
async fn estimate_traces(evaluation: &Evaluation, units: &[ScanUnit]) -> Result<usize, JobError> {
    let rows: usize = units.iter().map(ScanUnit::rows).sum();
    if rows <= UNESTIMATED_ROWS_MAX {
        return Ok(rows);
    }

    let sample: Vec<_> = units.iter().step_by(units.len().div_ceil(SAMPLED_UNITS)).cloned().collect();
    let sampled_rows: usize = sample.iter().map(ScanUnit::rows).sum();
    let count = |unit| async move { Ok(IndexedUnit::new(evaluation, unit).await?.runs.len()) };
    let traces: usize = at_once(width(evaluation, &sample), sample, count).await?.into_iter().sum();
    Ok((rows as f64 * traces as f64 / sampled_rows.max(1) as f64) as usize)
}

/// The units of the slack that may have a trace of the units `within` the time range.
async fn related(
    evaluation: &Evaluation,
    slack: Vec<ScanUnit>,
    within: &[Filtered],
) -> Result<Vec<ScanUnit>, JobError> {
    let mut blocks = BTreeMap::<_, Vec<_>>::new();
    for unit in slack {
        blocks.entry(unit.place().map(|(file, _)| file.path.clone())).or_default().push(unit);
    }

    let of_block = |units: Vec<ScanUnit>| async move {
        let Some(sought) = sought_in(units[0].block_key(), within) else { return Ok(units) };
        let sought = sought.into_iter().map(u128::to_be_bytes).collect();
        let may_have = may_contain(&units, &sought, 1).await?;
        Ok(units.into_iter().zip(may_have).filter_map(|(unit, may)| may.then_some(unit)).collect())
    };
    Ok(concurrently(evaluation, blocks.into_values().collect(), of_block).await?.concat())
}

/// The traces that other row groups of a block may have, ascending; none if they are too many to probe for.
fn sought_in(block: Option<usize>, within: &[Filtered]) -> Option<Vec<u128>> {
    let mut sought = Vec::new();
    for unit in within {
        sought.extend(if unit.block == block { &unit.ends } else { unit.few.as_ref()? });
        if sought.len() > PROBED_MAX {
            return None;
        }
    }
    Some(sorted(sought))
}

impl Filter {
    fn new(evaluation: &Evaluation, share: TraceShare, bytes: usize) -> Result<Self, JobError> {
        let memory = evaluation.ids.lease(bytes)?;
        let words = (0..=bytes / size_of::<u64>()).map(|_| AtomicU64::new(0)).collect();
        Ok(Self { share, words, _memory: memory })
    }

    async fn add_all(
        self: &Arc<Self>,
        evaluation: &Evaluation,
        units: Vec<ScanUnit>,
    ) -> Result<Vec<Filtered>, JobError> {
        let add = |unit| async move {
            let indexed = IndexedUnit::new(evaluation, unit).await?;
            let (filter, memory) = (Arc::clone(self), Arc::clone(&evaluation.ids));

            compute_over(evaluation.plan().budget(), indexed.runs.memory_bytes(), move || {
                let repeated: Vec<_> = indexed.ids().filter(|id| filter.had(*id)).collect();
                let ends = indexed.ids().take(1).chain(indexed.ids().next_back()).collect();
                let few = (indexed.runs.len() <= PROBED_MAX).then(|| indexed.ids().collect::<Vec<_>>());

                let ids = repeated.capacity() + few.as_ref().map_or(0, Vec::len);
                let memory = memory.lease(ids * size_of::<u128>())?;
                Ok(Filtered { block: indexed.unit.block_key(), ends, few, repeated, _memory: memory })
            })
            .await
        };
        at_once(width(evaluation, &units), units, add).await
    }

    /// Adds an id of its share, and tells whether it may have had it. All bits of an id are in one word, so one of two
    /// threads that add the same id notices the other.
    fn had(&self, id: u128) -> bool {
        const MIX: u64 = 0x9e37_79b9_7f4a_7c15;

        if !self.share.has(&id.to_be_bytes()) {
            return false;
        }

        let hash = (((id >> 64) as u64).wrapping_mul(MIX) ^ id as u64).wrapping_mul(MIX);
        let word = (u128::from(hash) * self.words.len() as u128) >> 64;
        let rehash = (hash ^ (hash >> 32)).wrapping_mul(MIX);
        let bits =
            [40, 46, 52, 58].into_iter().fold(0_u64, |bits, shift| bits | 1 << ((rehash >> shift) % 64));
        self.words[word as usize].fetch_or(bits, Ordering::Relaxed) & bits == bits
    }
}
