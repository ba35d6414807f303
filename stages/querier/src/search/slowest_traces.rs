//! Searches for the slowest traces among the candidates of a job.
//! Owns: the order in which candidates are evaluated, and when the rest cannot be among the slowest.
//! Does not own: which traces may match (`candidates`), evaluating them (`full_traces`).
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
use vivace_traceql::{Collector, SpanTimes};

use super::candidates::Candidates;
use super::evaluation::Evaluation;
use super::full_traces;
use super::indexed_unit::{IndexedUnit, sorted};
use super::scan_unit::ScanUnit;
use super::subjob::Subset;
use crate::JobError;
use crate::compute::compute;

/// Traces of the first round beyond the limit: some candidates do not match.
const SPARE_TRACES: usize = 16;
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
type Times = (u64, u64);

const NO_TIMES: Times = (u64::MAX, 0);

/// Searches the candidates for the `limit` slowest.
pub(super) async fn search(
    evaluation: &Arc<Evaluation>,
    mut collector: Collector,
    candidates: Candidates,
    limit: usize,
) -> Result<Collector, JobError> {
    let budget = evaluation.plan().budget();
    let all = Arc::new(candidates);
    let bounded = Arc::clone(&all);
    for bounds in compute(budget, move || Ok(bounds_by_statistics(&bounded))).await? {
        let (all, last) = (Arc::clone(&all), collector.last_rank());
        let left = compute(budget, move || Ok(all.only(ids_before(bounds, last)))).await?;
        let left = Arc::new(left);
        let mut ranks = Box::pin(durations(evaluation, &left)).await?;
        let mut count = limit.saturating_add(SPARE_TRACES);
        while !ranks.is_empty() {
            let (left, last) = (Arc::clone(&left), collector.last_rank());
            let next = move || Ok((left.only(take_round(&mut ranks, last, count)), ranks));
            let round;
            (round, ranks) = compute(budget, next).await?;
            collector = full_traces::evaluate(evaluation, collector, round, &mut 0).await?;
            count = count.saturating_mul(ROUND_GROWTH);
        }
    }
    Ok(collector)
}

/// Measures the candidates of a subjob, which has this subset and these units. Returns subjobs for the `limit` longest,
/// in rounds that double, and one for the rest.
pub(super) async fn rank(
    evaluation: &Arc<Evaluation>,
    candidates: Candidates,
    mut rest: Subset,
    units: Vec<ScanUnit>,
    limit: usize,
) -> Result<Vec<Subjob>, JobError> {
    let all = Arc::new(candidates);
    let mut ranks = Box::pin(durations(evaluation, &all)).await?;
    compute(evaluation.plan().budget(), move || {
        let (mut subjobs, mut taken) = (Vec::new(), 0);
        while let duration_max @ Some(_) = ranks.iter().map(|(duration, _)| *duration).max() {
            if taken >= limit.min(RANKED_MAX) {
                rest.ids = sorted(rest.ids);
                subjobs.push(Subjob { duration_max, ..rest.into_subjob(units.iter()) });
                break;
            }
            let Candidates { ids, units } = all.only(take_round(&mut ranks, None, taken.max(1)));
            taken += ids.len();
            rest.ids.extend(&ids);
            let round = Subset { row_groups: Vec::new(), ids }.into_subjob(units.iter().map(|it| &it.unit));
            subjobs.push(Subjob { duration_max, ..round });
        }
        Ok(subjobs)
    })
    .await
}

/// Upper bounds of the candidates' durations, in the order of their ids: of outliers, and of the others. Outliers may
/// fill the answer, so that nothing is read for the others.
fn bounds_by_statistics(candidates: &Candidates) -> [Vec<Rank>; 2] {
    let mut times = vec![NO_TIMES; candidates.ids.len()];
    let mut lengths = Vec::new();
    for indexed in &candidates.units {
        let bounds = indexed.unit.time_bounds();
        lengths.extend(bounds.map(length));
        for member in indexed.members(&candidates.ids) {
            widen(&mut times[member.place], bounds.unwrap_or((0, u64::MAX)));
        }
    }
    lengths.sort_unstable();
    let usual = lengths.get(lengths.len() / 2).map_or(0, |usual| usual.saturating_mul(OUTLIER_FACTOR));
    let bounds = times.into_iter().map(length).zip(candidates.ids.iter().copied());
    bounds.partition::<Vec<_>, _>(|(bound, _)| *bound > usual).into()
}

/// The traces that may come before the last one of the answer so far.
fn ids_before(bounds: Vec<Rank>, last: Option<Rank>) -> Vec<u128> {
    bounds.into_iter().filter(|bound| Some(*bound) > last).map(|(_, id)| id).collect()
}

/// Removes the `count` slowest traces that come before `last`, and all that do not. Returns the ids of the former,
/// ascending.
fn take_round(ranks: &mut Vec<Rank>, last: Option<Rank>, count: usize) -> Vec<u128> {
    ranks.retain(|rank| Some(*rank) > last);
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
    let (evaluating, all) = (Arc::clone(evaluation), Arc::clone(candidates));
    let read = move |indexed| fragment_times(Arc::clone(&evaluating), Arc::clone(&all), indexed);
    let reads = stream::iter(candidates.units.clone()).map(read);
    let mut units = reads.buffer_unordered(evaluation.concurrent).boxed();
    let mut times = vec![NO_TIMES; candidates.ids.len()];
    while let Some(fragments) = units.try_next().await? {
        fragments.into_iter().for_each(|(place, fragment)| widen(&mut times[place], fragment));
    }
    let all = Arc::clone(candidates);
    let ranks = move || Ok(times.into_iter().map(length).zip(all.ids.iter().copied()).collect());
    compute(evaluation.plan().budget(), ranks).await
}

/// The times of the candidates in one unit, each with its place among them.
async fn fragment_times(
    evaluation: Arc<Evaluation>,
    candidates: Arc<Candidates>,
    indexed: IndexedUnit,
) -> Result<Vec<(usize, Times)>, JobError> {
    let columns = Projection { fixed: SpanTimes::COLUMNS.into(), ..Projection::default() };
    let permit = evaluation.permit(indexed.unit.read_bytes(&columns, None).await?).await?;
    let batch = indexed.unit.read(&columns, None, &permit).await?;
    let work = move || {
        let _permit = permit;
        let times = SpanTimes::new(&batch)?;
        let members = indexed.members(&candidates.ids);
        Ok(members.map(|member| (member.place, times.of(indexed.runs.rows_of(member.trace)))).collect())
    };
    compute(evaluation.plan().budget(), work).await
}

fn widen(times: &mut Times, (start, end): Times) {
    *times = (times.0.min(start), times.1.max(end));
}

const fn length((start, end): Times) -> u64 {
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
