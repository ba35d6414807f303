//! Finds the trace ids that may be in several units, without keeping the ids of the units.
//! Owns: the filter that finds them, and which units of the slack are read.
//! Guarantee: every id that is in two of the returned units is found. So are about two in 1,000 of the others.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use vivace_model::scan::TraceShare;

use crate::JobError;
use crate::compute::{compute, compute_over};
use crate::id_budget::{IdLease, IdMemory};
use crate::search::evaluation::{Evaluation, at_once, concurrently};
use crate::search::full_traces::indexed_unit::{IndexedUnit, TRACE_BYTES, sorted};
use crate::search::full_traces::near_units::PROBED_MAX;
use crate::search::scan_units::{ScanUnit, may_contain};

const FILTER_BYTES_PER_TRACE: usize = 2;
/// The filter may take one N-th of a job's allowance, and so may the units that are read at the same time.
const ALLOWANCE_ONE_IN: usize = 3;
/// With more rows, the number of traces is estimated from some units.
const UNESTIMATED_ROWS_MAX: usize = 1 << 20;
const SAMPLED_UNITS: usize = 8;
/// Memory of an id while it is collected and sorted.
const SORTED_BYTES: usize = 3 * size_of::<u128>();
/// The multiplier of Fibonacci hashing: 2^64 divided by the golden ratio.
const HASH_MULTIPLIER: u64 = 0x9e37_79b9_7f4a_7c15;
/// An id has four bits of its word. Each is chosen by the six bits of a hash that begin at one of these.
const BIT_SHIFTS: [u32; 4] = [40, 46, 52, 58];

/// The ids that may be in several units, and the units that were read to find them.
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
    all_ids: Option<Vec<u128>>,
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
    let unit_bytes = row_groups.map(ScanUnit::rows).max().unwrap_or(0) * TRACE_BYTES;
    let bytes_max = evaluation.ids.allowance() / ALLOWANCE_ONE_IN;
    (bytes_max / unit_bytes.max(1)).clamp(1, evaluation.concurrent)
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
    let sampled_traces: usize = at_once(width(evaluation, &sample), sample, count).await?.into_iter().sum();
    Ok((rows as f64 * sampled_traces as f64 / sampled_rows.max(1) as f64) as usize)
}

/// The units of the slack that may have a trace of the units `within` the time range.
async fn related(
    evaluation: &Evaluation,
    slack: Vec<ScanUnit>,
    within: &[Filtered],
) -> Result<Vec<ScanUnit>, JobError> {
    let mut blocks = BTreeMap::<_, Vec<_>>::new();
    for unit in slack {
        let path = unit.row_group().map(|(file, _)| file.path.clone());
        blocks.entry(path).or_default().push(unit);
    }

    let of_block = |units: Vec<ScanUnit>| async move {
        let Some(sought) = sought_in(units[0].block_key(), within) else { return Ok(units) };
        let sought = sought.into_iter().map(u128::to_be_bytes).collect();
        let may_have = may_contain(&units, &sought, 1).await?;
        Ok(units.into_iter().zip(may_have).filter_map(|(unit, may_have)| may_have.then_some(unit)).collect())
    };
    Ok(concurrently(evaluation, blocks.into_values().collect(), of_block).await?.concat())
}

/// The traces that other row groups of a block may have, ascending; none if they are too many to probe for.
fn sought_in(block: Option<usize>, within: &[Filtered]) -> Option<Vec<u128>> {
    let mut sought = Vec::new();
    for unit in within {
        let ids = if unit.block == block { &unit.ends } else { unit.all_ids.as_ref()? };
        sought.extend(ids);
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

            let filter = Arc::clone(self);
            let memory = Arc::clone(&evaluation.ids);
            let bytes = indexed.runs.memory_bytes();
            compute_over(evaluation.plan().budget(), bytes, move || filter.add_unit(&indexed, &memory)).await
        };
        at_once(width(evaluation, &units), units, add).await
    }

    /// CPU-bound.
    fn add_unit(&self, indexed: &IndexedUnit, memory: &Arc<IdMemory>) -> Result<Filtered, JobError> {
        let repeated: Vec<_> = indexed.ids().filter(|id| self.test_and_set(*id)).collect();
        let ends = indexed.ids().take(1).chain(indexed.ids().next_back()).collect();
        let all_ids = (indexed.runs.len() <= PROBED_MAX).then(|| indexed.ids().collect::<Vec<_>>());

        let kept_ids = repeated.capacity() + all_ids.as_ref().map_or(0, Vec::len);
        let memory = memory.lease(kept_ids * size_of::<u128>())?;
        Ok(Filtered { block: indexed.unit.block_key(), ends, all_ids, repeated, _memory: memory })
    }

    /// Adds an id of its share, and returns whether it may have had it. All bits of an id are in one word, so one of
    /// two threads that add the same id notices the other.
    fn test_and_set(&self, id: u128) -> bool {
        if !self.share.has(&id.to_be_bytes()) {
            return false;
        }

        let high = (id >> u64::BITS) as u64;
        let low = id as u64;
        let hash = (high.wrapping_mul(HASH_MULTIPLIER) ^ low).wrapping_mul(HASH_MULTIPLIER);

        // This scales the hash to the number of words, without a division.
        let word = (u128::from(hash) * self.words.len() as u128) >> u64::BITS;

        // The high bits of the hash have chosen the word, so its bits need another one.
        let rehash = (hash ^ (hash >> u32::BITS)).wrapping_mul(HASH_MULTIPLIER);
        let mut bits = 0_u64;
        for shift in BIT_SHIFTS {
            bits |= 1 << ((rehash >> shift) % u64::from(u64::BITS));
        }

        let before = self.words[word as usize].fetch_or(bits, Ordering::Relaxed);
        before & bits == bits
    }
}
