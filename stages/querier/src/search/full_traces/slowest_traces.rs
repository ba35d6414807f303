//! Searches for the slowest traces among the candidates of a job.
//! Owns: the order in which candidates are evaluated, and when the rest cannot be among the slowest.
//! Does not own: which traces may match (`candidates`), evaluating them (`assembly`).
//! Guarantee: a candidate is skipped only if the collector is full of traces that rank before it.
//!
//! Each step costs more than the one before, and is taken for fewer traces:
//! 1. The statistics of its row groups tell how long a trace may be at most.
//! 2. Two columns tell how long it is.
//! 3. The query is evaluated, for the longest first, in rounds that grow.
//!
//! A subjob returns the rounds of step 3 as further subjobs, so that only the longest traces of all jobs are evaluated.

use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use vivace_model::scan::Projection;
use vivace_proto::internal::Subjob;
use vivace_traceql_results::{Collector, SpanTimes};

use super::assembly;
use super::candidates::Candidates;
use super::indexed_unit::{IndexedUnit, sorted};
use super::subjob::Subset;
use crate::JobError;
use crate::compute::compute;
use crate::search::evaluation::Evaluation;
use crate::search::scan_units::ScanUnit;

/// Traces of the first round beyond the limit: some candidates do not match.
const EXTRA_TRACES: usize = 16;
/// Growth of the rounds. Each may read every row group again, so there are few.
const ROUND_GROWTH: usize = 8;
/// A trace is an outlier if it may be this many times as long as the usual row group. A trace that merely crosses the
/// end of a block is not.
const OUTLIER_FACTOR: u64 = 3;
/// A subjob names at most this many of its longest traces.
const RANKED_MAX: usize = 128;

/// The duration of a trace, or a bound of it, and its id. Greater ones come first in the answer.
type Rank = (u64, u128);
/// A first start and a last end, in Unix nanoseconds.
type TimeBounds = (u64, u64);

/// The bounds of no spans, which any span widens.
const EMPTY_BOUNDS: TimeBounds = (u64::MAX, 0);
/// The bounds of a unit without statistics.
const UNKNOWN_BOUNDS: TimeBounds = (0, u64::MAX);

/// Upper bounds of the candidates' durations, in the order of their ids.
struct DurationBounds {
    /// They may fill the answer, so that nothing is read for the others.
    outliers: Vec<Rank>,
    others: Vec<Rank>,
}

/// Searches the candidates for the `limit` slowest.
pub(super) async fn search(
    evaluation: &Arc<Evaluation>,
    mut collector: Collector,
    candidates: Candidates,
    limit: usize,
) -> Result<Collector, JobError> {
    let budget = evaluation.plan().budget();
    let candidates = Arc::new(candidates);

    let all = Arc::clone(&candidates);
    let DurationBounds { outliers, others } = compute(budget, move || Ok(bounds_by_statistics(&all))).await?;

    for bounds in [outliers, others] {
        let all = Arc::clone(&candidates);
        let last = collector.last_rank();
        let remaining = compute(budget, move || Ok(all.only(ids_before(bounds, last)))).await?;
        collector = search_in_rounds(evaluation, collector, Arc::new(remaining), limit).await?;
    }
    Ok(collector)
}

/// Measures the candidates, and evaluates the longest first, until the rest cannot be among the `limit` slowest.
async fn search_in_rounds(
    evaluation: &Arc<Evaluation>,
    mut collector: Collector,
    candidates: Arc<Candidates>,
    limit: usize,
) -> Result<Collector, JobError> {
    let mut ranks = Box::pin(durations(evaluation, &candidates)).await?;
    let mut round_size = limit.saturating_add(EXTRA_TRACES);

    while !ranks.is_empty() {
        let all = Arc::clone(&candidates);
        let last = collector.last_rank();
        let next_round = move || {
            let ids = take_round(&mut ranks, last, round_size);
            Ok((all.only(ids), ranks))
        };
        let (round, remaining) = compute(evaluation.plan().budget(), next_round).await?;
        ranks = remaining;

        collector = assembly::evaluate(evaluation, collector, round).await?.collector;
        round_size = round_size.saturating_mul(ROUND_GROWTH);
    }
    Ok(collector)
}

/// Measures the candidates of a subjob, which has this subset and these units. Returns subjobs for the `limit` longest,
/// in rounds that double, and one for the rest.
pub(super) async fn rank(
    evaluation: &Arc<Evaluation>,
    candidates: Candidates,
    subset: Subset,
    units: Vec<ScanUnit>,
    limit: usize,
) -> Result<Vec<Subjob>, JobError> {
    let candidates = Arc::new(candidates);
    let ranks = Box::pin(durations(evaluation, &candidates)).await?;

    let divide = move || Ok(rounds_as_subjobs(&candidates, ranks, subset, &units, limit.min(RANKED_MAX)));
    compute(evaluation.plan().budget(), divide).await
}

/// Subjobs that list at least the `count` longest candidates, and one for the `rest` of the subset. CPU-bound.
fn rounds_as_subjobs(
    candidates: &Candidates,
    mut ranks: Vec<Rank>,
    mut rest: Subset,
    units: &[ScanUnit],
    count: usize,
) -> Vec<Subjob> {
    let mut subjobs = Vec::new();
    let mut listed = 0;

    while let Some(longest) = ranks.iter().map(|(duration, _)| *duration).max() {
        let duration_max = Some(longest);
        if listed >= count {
            rest.ids = sorted(rest.ids);
            subjobs.push(Subjob { duration_max, ..rest.into_subjob(units.iter()) });
            break;
        }

        // Each round is as large as all before it together.
        let round = candidates.only(take_round(&mut ranks, None, listed.max(1)));
        listed += round.ids.len();
        // The ids of a subset of row groups are the traces that it leaves out.
        rest.ids.extend(&round.ids);

        let list = Subset { row_groups: Vec::new(), ids: round.ids };
        let subjob = list.into_subjob(round.units.iter().map(|indexed| &indexed.unit));
        subjobs.push(Subjob { duration_max, ..subjob });
    }
    subjobs
}

/// A trace is at most as long as the time that its row groups cover together. CPU-bound.
fn bounds_by_statistics(candidates: &Candidates) -> DurationBounds {
    let mut trace_bounds = vec![EMPTY_BOUNDS; candidates.ids.len()];
    let mut unit_lengths = Vec::new();
    for indexed in &candidates.units {
        let unit_bounds = indexed.unit.time_bounds();
        if let Some(bounds) = unit_bounds {
            unit_lengths.push(length(bounds));
        }
        for member in indexed.members(&candidates.ids) {
            widen(&mut trace_bounds[member.position], unit_bounds.unwrap_or(UNKNOWN_BOUNDS));
        }
    }

    unit_lengths.sort_unstable();
    let median_length = unit_lengths.get(unit_lengths.len() / 2).copied().unwrap_or(0);
    let usual_max = median_length.saturating_mul(OUTLIER_FACTOR);

    let ranks = trace_bounds.into_iter().map(length).zip(candidates.ids.iter().copied());
    let (outliers, others) = ranks.partition(|(duration, _)| *duration > usual_max);
    DurationBounds { outliers, others }
}

/// The traces that may come before the last one of the answer so far.
fn ids_before(bounds: Vec<Rank>, last: Option<Rank>) -> Vec<u128> {
    bounds.into_iter().filter(|bound| comes_before(*bound, last)).map(|(_, id)| id).collect()
}

/// `last` is none while the answer is not full. Then any trace may get into it.
fn comes_before(rank: Rank, last: Option<Rank>) -> bool {
    last.is_none_or(|last| rank > last)
}

/// Removes the `count` slowest traces that come before `last`, and all that do not. Returns the ids of the former,
/// ascending.
fn take_round(ranks: &mut Vec<Rank>, last: Option<Rank>, count: usize) -> Vec<u128> {
    ranks.retain(|rank| comes_before(*rank, last));

    // This moves the slowest to the end, without sorting the rest.
    let rest = ranks.len().saturating_sub(count);
    if rest > 0 {
        ranks.select_nth_unstable(rest - 1);
    }

    let mut ids: Vec<_> = ranks.drain(rest..).map(|(_, id)| id).collect();
    ids.sort_unstable();
    ids
}

/// The exact durations of the candidates.
async fn durations(
    evaluation: &Arc<Evaluation>,
    candidates: &Arc<Candidates>,
) -> Result<Vec<Rank>, JobError> {
    let shared_evaluation = Arc::clone(evaluation);
    let all = Arc::clone(candidates);
    let read = move |indexed| fragment_times(Arc::clone(&shared_evaluation), Arc::clone(&all), indexed);
    let mut units =
        stream::iter(candidates.units.clone()).map(read).buffer_unordered(evaluation.concurrent).boxed();

    let mut trace_bounds = vec![EMPTY_BOUNDS; candidates.ids.len()];
    while let Some(fragments) = units.try_next().await? {
        for (position, fragment) in fragments {
            widen(&mut trace_bounds[position], fragment);
        }
    }

    let all = Arc::clone(candidates);
    let ranks = move || Ok(trace_bounds.into_iter().map(length).zip(all.ids.iter().copied()).collect());
    compute(evaluation.plan().budget(), ranks).await
}

/// The times of the candidates in one unit, each with its position among them.
async fn fragment_times(
    evaluation: Arc<Evaluation>,
    candidates: Arc<Candidates>,
    indexed: IndexedUnit,
) -> Result<Vec<(usize, TimeBounds)>, JobError> {
    let columns = Projection { fixed: SpanTimes::COLUMNS.into(), ..Projection::default() };
    let bytes = indexed.unit.read_bytes(&columns, None).await?;
    let permit = evaluation.permit(bytes).await?;
    let batch = indexed.unit.read(&columns, None, &permit).await?;

    let work = move || {
        let _permit = permit;
        let times = SpanTimes::new(&batch)?;
        let members = indexed.members(&candidates.ids);
        Ok(members.map(|member| (member.position, times.of(indexed.runs.rows_of(member.trace)))).collect())
    };
    compute(evaluation.plan().budget(), work).await
}

fn widen(bounds: &mut TimeBounds, (start, end): TimeBounds) {
    let (earliest, latest) = bounds;
    *earliest = start.min(*earliest);
    *latest = end.max(*latest);
}

const fn length((start, end): TimeBounds) -> u64 {
    end.saturating_sub(start)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounds_take_the_slowest_first_and_end_at_the_last_of_the_answer() {
        let mut ranks = vec![(5, 1), (9, 7), (5, 3), (1, 4), (8, 2), (5, 6)];
        assert_eq!(take_round(&mut ranks, None, 3), [2, 6, 7]);
        assert_eq!(take_round(&mut ranks, Some((5, 2)), 3), [3], "ids decide between equal durations");
        assert_eq!(ranks, []);
    }
}
