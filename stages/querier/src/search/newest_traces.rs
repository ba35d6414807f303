//! Searches for the newest full traces, over all scan units of a partition.
//! Owns: the order in which units are read and traces are evaluated, and when the rest is too old.
//! Does not own: which traces may match (`candidates`), evaluating them (`full_traces`).
//! Guarantee: a trace is skipped only if it has a span that starts before the last trace of a full collector.
//!
//! The row that meets the filter condition may be in any fragment of a trace:
//! 1. In a unit of the range, and the fragment starts before the range ends. The trace is found with that unit.
//! 2. In a fragment that starts later. Each trace that ran during the range is looked for in units that may have one.
//! 3. In a unit before the range. The trace starts before the range, so these units are read last, if at all.
//! 4. In an out-of-range unit. These units are read after all others.
//!
//! Once the condition has ruled out a unit unread, the rows of 2. and 3. are found by filtering the slack at the end.

use std::collections::VecDeque;
use std::sync::Arc;

use vivace_model::UnixNanos;
use vivace_model::scan::TimeRange;
use vivace_traceql::Collector;

use super::candidates::{CandidateFinder, ClassifiedUnit, FragmentClass, PotentialCandidates, Sources};
use super::evaluation::Evaluation;
use super::full_traces;
use super::indexed_unit::{TimesNeeded, latest_start};
use super::scan_unit::ScanUnit;
use crate::JobError;
use crate::compute::compute;

/// Candidates of the first round for each trace of the limit: some do not match.
const CANDIDATES_PER_TRACE: usize = 4;
/// Growth of the rounds. Each may read the same row groups again, so there are few.
const ROUND_GROWTH: usize = 8;
/// One more row group is read at once for this many that were read before.
const READ_GROWTH_ONE_IN: usize = 2;
/// While the filter condition has ruled out every row group, this many are read at once for each.
const RULED_OUT_GROWTH: usize = 16;

/// A fragment whose trace was not chosen or ruled out yet.
#[derive(Clone, Copy)]
struct PendingFragment {
    id: u128,
    /// An upper bound of the fragment's start, and so of the trace's start.
    start: UnixNanos,
    class: FragmentClass,
}

/// Searches the traces of a share for the `limit` newest. The units come newest first.
pub(super) async fn search(
    evaluation: &Arc<Evaluation>,
    mut collector: Collector,
    sources: Sources<'_>,
    limit: usize,
) -> Result<Collector, JobError> {
    let (budget, range) = (evaluation.plan().budget(), evaluation.plan().range());
    let row_groups = sources.units.iter().filter(|unit| !unit.is_recent()).count() as u64;
    // Row groups that had candidates, counted once for each round.
    let mut used = 0;
    let mut finder = CandidateFinder::new(evaluation, sources, TimesNeeded::Extents);
    let mut unread = VecDeque::from(finder.within());
    // Oldest first.
    let mut waiting: Vec<PendingFragment> = Vec::new();
    let mut passed = PotentialCandidates::default();
    let (mut read, mut candidates_max) = (0, limit.max(1).saturating_mul(CANDIDATES_PER_TRACE));
    loop {
        let units = finder.units();
        unread.retain(|number| !evaluation.too_old(units[*number].latest_start()));
        waiting.drain(..waiting.partition_point(|fragment| evaluation.too_old(fragment.start)));
        // Old fragments of a wide unit wait for the units of their time. The next unit does not count: neighbours
        // overlap a little, and that must not cost a second round for each.
        let since = unread.get(1).map_or(UnixNanos(0), |number| units[*number].latest_start());
        if waiting.last().is_some_and(|newest| newest.start >= since) {
            let potential;
            (potential, waiting) =
                compute(budget, move || Ok((take(&mut waiting, since, candidates_max), waiting))).await?;
            if potential.matching.len() == candidates_max {
                candidates_max = candidates_max.saturating_mul(ROUND_GROWTH);
            }
            passed.others.extend(&potential.others);
            let ids = Box::pin(finder.choose(potential, |unit| unit.latest_start() >= range.end)).await?;
            collector =
                full_traces::evaluate(evaluation, collector, finder.candidates(ids).await?, &mut used)
                    .await?;
        } else if unread.is_empty() {
            break;
        } else {
            let recent = unread.iter().take_while(|number| units[**number].is_recent()).count();
            let widened =
                if finder.has_no_match() { evaluation.concurrent.min(read * RULED_OUT_GROWTH) } else { 0 };
            let count = (read / READ_GROWTH_ONE_IN).max(widened).clamp(1, unread.len());
            let count = if recent > 0 { recent } else { count };
            read += count - recent;
            let (units, range) =
                (Box::pin(finder.classify(unread.drain(..count).collect())).await?, range.clone());
            waiting = compute(budget, move || Ok(with_fragments(waiting, &units, &range))).await?;
        }
    }
    let is_before = |unit: &ScanUnit| {
        !unit.may_run_during(range)
            && unit.latest_start() < range.end
            && !evaluation.too_old(unit.latest_start())
    };
    if !finder.units().iter().any(is_before) {
        passed.others.clear();
    }
    Box::pin(finder.add_slack(&mut passed)).await?;
    let ids = Box::pin(finder.choose(passed, is_before)).await?;
    let last = Box::pin(finder.with_far(ids)).await?;
    collector = full_traces::evaluate(evaluation, collector, last, &mut used).await?;
    evaluation.count(|metrics| metrics.row_groups_skipped += row_groups.saturating_sub(used));
    Ok(collector)
}

/// Adds the fragments of the units that may start before the range ends.
fn with_fragments(
    mut waiting: Vec<PendingFragment>,
    units: &[ClassifiedUnit],
    range: &TimeRange,
) -> Vec<PendingFragment> {
    for unit in units {
        let indexed = &unit.indexed;
        for (trace, class) in unit.fragments().filter(|(trace, _)| !indexed.starts_after(*trace, range)) {
            let start = indexed.extent(trace).map_or(UnixNanos(u64::MAX), latest_start);
            waiting.push(PendingFragment { id: indexed.id(trace), start, class });
        }
    }
    waiting.sort_by_key(|fragment| fragment.start);
    waiting
}

/// Removes the newest fragments since a time, until `candidates_max` of them may match.
fn take(waiting: &mut Vec<PendingFragment>, since: UnixNanos, candidates_max: usize) -> PotentialCandidates {
    let mut potential = PotentialCandidates::default();
    while potential.matching.len() < candidates_max
        && let Some(fragment) = waiting.pop_if(|fragment| fragment.start >= since)
    {
        potential.add(fragment.id, fragment.class);
    }
    potential
}
