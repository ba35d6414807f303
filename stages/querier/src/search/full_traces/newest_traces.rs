//! Searches for the newest full traces, over all scan units of a partition.
//! Owns: the order in which units are read and traces are evaluated, and when the rest is too old.
//! Does not own: which traces may match (`candidates`), evaluating them (`assembly`).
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
use vivace_traceql_results::Collector;

use super::assembly;
use super::candidates::{CandidateFinder, CandidateSources, Order};
use super::fragment_classes::{ClassifiedUnit, FragmentClass, PotentialCandidates};
use super::indexed_unit::latest_start;
use crate::JobError;
use crate::compute::compute;
use crate::search::evaluation::Evaluation;
use crate::search::scan_units::ScanUnit;

/// Candidates of the first round for each trace of the limit: some do not match.
const CANDIDATES_PER_TRACE: usize = 4;
/// Growth of the rounds. Each may read the same row groups again, so there are few.
const ROUND_GROWTH: usize = 8;
/// One more row group is read at once for this many that were read before.
const READ_GROWTH_ONE_IN: usize = 2;
/// While the filter condition has ruled out every row group, this many are read at once for each.
const RULED_OUT_GROWTH: usize = 16;

/// The progress of a search, which takes turns at reading units and at evaluating a round of their newest traces.
struct NewestSearch<'a> {
    evaluation: &'a Arc<Evaluation>,
    finder: CandidateFinder<'a>,
    /// The numbers of the units in the time range that were not read yet, newest first.
    unread: VecDeque<usize>,
    /// Oldest first.
    pending: Vec<PendingFragment>,
    /// Traces of earlier rounds that may still match by a row before the time range.
    deferred: PotentialCandidates,
    /// The next round takes at most this many matching fragments.
    candidates_max: usize,
    row_groups_read: usize,
    /// Row groups that had candidates, counted once for each round.
    row_groups_used: u64,
}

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
    sources: CandidateSources<'_>,
    limit: usize,
) -> Result<Collector, JobError> {
    let row_groups = sources.row_groups();
    let mut search = NewestSearch::new(evaluation, sources, limit);

    loop {
        search.drop_too_old();

        let since = search.round_start();
        if search.pending.last().is_some_and(|newest| newest.start >= since) {
            collector = search.evaluate_round(collector, since).await?;
        } else if search.unread.is_empty() {
            break;
        } else {
            search.read_units().await?;
        }
    }

    search.finish(collector, row_groups).await
}

impl<'a> NewestSearch<'a> {
    fn new(evaluation: &'a Arc<Evaluation>, sources: CandidateSources<'a>, limit: usize) -> Self {
        let finder = CandidateFinder::new(evaluation, sources);
        Self {
            evaluation,
            unread: VecDeque::from(finder.units_in_range()),
            finder,
            pending: Vec::new(),
            deferred: PotentialCandidates::default(),
            candidates_max: limit.max(1).saturating_mul(CANDIDATES_PER_TRACE),
            row_groups_read: 0,
            row_groups_used: 0,
        }
    }

    fn drop_too_old(&mut self) {
        let units = self.finder.units();
        self.unread.retain(|number| !self.evaluation.too_old(units[*number].latest_start()));

        let old_fragments = self.pending.partition_point(|fragment| self.evaluation.too_old(fragment.start));
        self.pending.drain(..old_fragments);
    }

    /// The earliest start of the fragments that a round may take. Old fragments of a wide unit wait for the units of
    /// their time. The next unit does not count: neighbours overlap a little, and that must not cost a second round
    /// for each.
    fn round_start(&self) -> UnixNanos {
        match self.unread.get(1) {
            Some(number) => self.finder.units()[*number].latest_start(),
            None => UnixNanos(0),
        }
    }

    /// Evaluates the traces of the newest fragments since a time.
    async fn evaluate_round(
        &mut self,
        collector: Collector,
        since: UnixNanos,
    ) -> Result<Collector, JobError> {
        let plan = self.evaluation.plan();

        let mut pending = std::mem::take(&mut self.pending);
        let candidates_max = self.candidates_max;
        let take = move || {
            let potential = take_newest(&mut pending, since, candidates_max);
            Ok((potential, pending))
        };
        let (potential, pending) = compute(plan.budget(), take).await?;
        self.pending = pending;

        if potential.matching.len() == candidates_max {
            self.candidates_max = candidates_max.saturating_mul(ROUND_GROWTH);
        }
        self.deferred.others.extend(&potential.others);

        let range_end = plan.range().end;
        let ids = Box::pin(self.finder.choose(potential, &|unit| unit.latest_start() >= range_end)).await?;
        let candidates = self.finder.candidates(ids).await?;

        let evaluated = assembly::evaluate(self.evaluation, collector, candidates).await?;
        self.row_groups_used += evaluated.row_groups;
        Ok(evaluated.collector)
    }

    /// Reads all recent data, or else the next row groups, and adds their fragments to the pending ones.
    async fn read_units(&mut self) -> Result<(), JobError> {
        let units = self.finder.units();
        let is_first = self.row_groups_read == 0;
        let mut count = self.unread.iter().take_while(|number| units[**number].is_recent()).count();
        if count == 0 {
            count = self.row_groups_to_read();
            self.row_groups_read += count;
        }

        // If the first slice of time was not enough, a search takes most candidates of each further one.
        let numbers: Vec<_> = self.unread.drain(..count).collect();
        let are_slices = numbers.iter().all(|number| units[*number].is_slice_of_time());
        let order = if are_slices && !is_first { Order::Any } else { Order::ByStart };
        let units = Box::pin(self.finder.classify(numbers, order)).await?;

        let plan = self.evaluation.plan();
        let range = plan.range().clone();
        let pending = std::mem::take(&mut self.pending);
        self.pending = compute(plan.budget(), move || Ok(with_fragments(pending, &units, &range))).await?;
        Ok(())
    }

    /// The first row group is often enough. The more were not, the more are read at once.
    fn row_groups_to_read(&self) -> usize {
        let mut count = self.row_groups_read / READ_GROWTH_ONE_IN;
        if self.finder.has_no_match() {
            let widened = self.evaluation.concurrent.min(self.row_groups_read * RULED_OUT_GROWTH);
            count = count.max(widened);
        }
        count.clamp(1, self.unread.len())
    }

    /// Evaluates the traces that match by a row before the time range, or in an out-of-range unit. `row_groups` is the
    /// number of all row groups of the search.
    async fn finish(self, collector: Collector, row_groups: u64) -> Result<Collector, JobError> {
        let Self { evaluation, mut finder, mut deferred, row_groups_used, .. } = self;

        let range = evaluation.plan().range();
        let is_before = |unit: &ScanUnit| {
            !unit.may_run_during(range)
                && unit.latest_start() < range.end
                && !evaluation.too_old(unit.latest_start())
        };
        if !finder.units().iter().any(is_before) {
            deferred.others.clear();
        }

        Box::pin(finder.add_slack(&mut deferred)).await?;
        let ids = Box::pin(finder.choose(deferred, &is_before)).await?;
        let candidates = Box::pin(finder.with_far(ids)).await?;
        let evaluated = assembly::evaluate(evaluation, collector, candidates).await?;

        let used = row_groups_used + evaluated.row_groups;
        evaluation.count(|metrics| metrics.row_groups_skipped += row_groups.saturating_sub(used));
        Ok(evaluated.collector)
    }
}

/// Adds the fragments of the units that may start before the range ends.
fn with_fragments(
    mut pending: Vec<PendingFragment>,
    units: &[ClassifiedUnit],
    range: &TimeRange,
) -> Vec<PendingFragment> {
    for unit in units {
        let indexed = &unit.indexed;
        for (trace, class) in unit.fragments() {
            if !indexed.starts_after(trace, range) {
                let start = indexed.extent(trace).map_or(indexed.unit.latest_start(), latest_start);
                pending.push(PendingFragment { id: indexed.id(trace), start, class });
            }
        }
    }

    pending.sort_by_key(|fragment| fragment.start);
    pending
}

/// Removes the newest fragments since a time, until `candidates_max` of them may match.
fn take_newest(
    pending: &mut Vec<PendingFragment>,
    since: UnixNanos,
    candidates_max: usize,
) -> PotentialCandidates {
    let mut potential = PotentialCandidates::default();
    while potential.matching.len() < candidates_max
        && let Some(fragment) = pending.pop_if(|fragment| fragment.start >= since)
    {
        potential.add(fragment.id, fragment.class);
    }
    potential
}
