//! Chooses the traces that a search for full traces evaluates, and the units that have their spans.
//! Owns: which traces may match, which of them ran during the time range, and which are looked for in out-of-range
//! blocks.
//! Does not own: finding fragments (`near_units`, `far_traces`), evaluating traces (`full_traces`).
//! Guarantee: a [`CandidateFinder`] chooses each trace at most once.

use std::ops::RangeInclusive;
use std::sync::Arc;

use futures::future::BoxFuture;
use futures::try_join;
use vivace_model::UnixNanos;
use vivace_model::reach::Extent;
use vivace_model::scan::{TimeRange, TraceShare};

use super::evaluation::Evaluation;
use super::far_traces::{FarRule, FarTrace, OutOfRangeUnits};
use super::indexed_unit::{IndexedUnit, TimesNeeded, concurrently, latest_start, may_match, sorted};
use super::matching_fragments::matching;
use super::near_units::{Ids, NearUnits};
use super::out_of_range_blocks::OutOfRangeBlocks;
use super::scan_unit::ScanUnit;
use crate::JobError;
use crate::compute::compute;

/// Where a search finds its traces.
pub(super) struct Sources<'a> {
    /// The scan units, with recent data first, because it is the newest.
    pub(super) units: Vec<ScanUnit>,
    /// Units without a span in this time are read only for traces that reach far; none: all are read.
    pub(super) near: Option<&'a TimeRange>,
    pub(super) out_of_range: Option<&'a OutOfRangeBlocks>,
    pub(super) share: TraceShare,
    /// Candidates come only from units whose latest start is in this window.
    pub(super) window: Option<RangeInclusive<UnixNanos>>,
    /// Only these traces are candidates.
    pub(super) only: Option<Ids>,
}

/// The traces to evaluate.
#[derive(Default)]
pub(super) struct Candidates {
    /// Trace ids as numbers, ascending.
    pub(super) ids: Vec<u128>,
    /// The units with their spans.
    pub(super) units: Vec<IndexedUnit>,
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

/// Ids of traces that may become candidates, by the class of their fragments. Unsorted.
#[derive(Default)]
pub(super) struct PotentialCandidates {
    pub(super) matching: Vec<u128>,
    pub(super) incomplete: Vec<u128>,
    /// Traces that are candidates if they have another fragment outside the time range.
    pub(super) others: Vec<u128>,
}

/// A unit of the time range, and the class of each of its fragments; none for one that is ruled out.
pub(super) struct ClassifiedUnit {
    pub(super) indexed: IndexedUnit,
    pub(super) classes: Vec<Option<FragmentClass>>,
}

/// Finds candidates, all at once or step by step.
pub(super) struct CandidateFinder<'a> {
    evaluation: &'a Arc<Evaluation>,
    near: NearUnits<'a>,
    out_of_range: Option<(OutOfRangeUnits<'a>, FarRule)>,
    share: TraceShare,
    window: Option<RangeInclusive<UnixNanos>>,
    only: Option<Ids>,
    /// Whether the filter condition rules out most traces; none until a unit was filtered.
    is_selective: Option<bool>,
    /// Whether a unit was ruled out without reading its ids.
    has_skipped: bool,
    /// The number of fragments that were not ruled out. Each may become a candidate.
    fragments: usize,
    /// The candidates so far, ascending.
    chosen: Vec<u128>,
    /// Traces that reach far. They are handled last, because probing all blocks is expensive.
    reaching: Vec<FarTrace>,
}

/// All traces of the share that may match.
pub(super) fn find<'a>(
    evaluation: &'a Arc<Evaluation>,
    sources: Sources<'a>,
) -> BoxFuture<'a, Result<Candidates, JobError>> {
    Box::pin(async move {
        let range = evaluation.plan().range().clone();
        let mut finder = CandidateFinder::new(evaluation, sources, TimesNeeded::InRange(range.clone()));
        let within = finder.within();
        let has_slack_units = within.len() < finder.units().len();
        let units = finder.classify(within).await?;
        let gather = move || {
            let mut potential = PotentialCandidates::default();
            for unit in &units {
                for (trace, class) in unit.fragments() {
                    if !has_slack_units || !unit.indexed.starts_after(trace, &range) {
                        potential.add(unit.indexed.id(trace), class);
                    }
                }
            }
            if !has_slack_units {
                potential.others = Vec::new();
            }
            Ok(potential)
        };
        let mut potential = compute(evaluation.plan().budget(), gather).await?;
        Box::pin(finder.add_slack(&mut potential)).await?;
        let near = Box::pin(finder.choose(potential, |_| true)).await?;
        Box::pin(finder.with_far(near)).await
    })
}

impl Sources<'_> {
    /// The units in the time range or its slack, and the others.
    pub(super) fn near_and_outside(&self, range: &TimeRange) -> (Vec<ScanUnit>, Vec<ScanUnit>) {
        let is_near = |unit: &ScanUnit| {
            unit.may_run_during(range) || self.near.is_none_or(|near| unit.may_run_during(near))
        };
        self.units.iter().cloned().partition(is_near)
    }

    /// The rule for traces that reach far; none if there is nothing beyond the near units.
    pub(super) fn far_rule(&self, range: &TimeRange, outside: &[ScanUnit]) -> Option<FarRule> {
        let any_time = *range == (UnixNanos(0)..UnixNanos(u64::MAX));
        let blocks =
            self.out_of_range.filter(|blocks| !(any_time || blocks.is_empty() && outside.is_empty()))?;
        Some(FarRule { reach: blocks.rule, near: self.near.cloned() })
    }
}

impl PotentialCandidates {
    pub(super) fn add(&mut self, id: u128, class: FragmentClass) {
        if class == FragmentClass::Incomplete {
            self.incomplete.push(id);
        }
        if class == FragmentClass::Matching { &mut self.matching } else { &mut self.others }.push(id);
    }
}

impl ClassifiedUnit {
    /// The fragments that are not ruled out, by their numbers.
    pub(super) fn fragments(&self) -> impl Iterator<Item = (usize, FragmentClass)> {
        self.classes.iter().enumerate().filter_map(|(trace, class)| Some((trace, (*class)?)))
    }
}

impl Candidates {
    /// Some of the traces, ascending, with the units that have their spans.
    pub(super) fn only(&self, ids: Vec<u128>) -> Self {
        let units = self.units.iter().filter(|indexed| indexed.members(&ids).next().is_some());
        Self { units: units.cloned().collect(), ids }
    }

    /// The number of its row groups.
    pub(super) fn row_groups(&self) -> u64 {
        self.units.iter().filter(|indexed| !indexed.unit.is_recent()).count() as u64
    }
}

impl<'a> CandidateFinder<'a> {
    /// `needed` says what the caller has to know of the times of traces.
    pub(super) fn new(evaluation: &'a Arc<Evaluation>, sources: Sources<'a>, needed: TimesNeeded) -> Self {
        let (units, outside) = sources.near_and_outside(evaluation.plan().range());
        let rule = sources.far_rule(evaluation.plan().range(), &outside);
        let Sources { out_of_range, share, window, only, .. } = sources;
        let out_of_range =
            out_of_range.map(|blocks| OutOfRangeUnits { blocks, outside, evaluation }).zip(rule);
        let needed = if out_of_range.is_some() { TimesNeeded::Extents } else { needed };
        let near = NearUnits::new(evaluation, units, needed);
        Self {
            evaluation,
            near,
            out_of_range,
            share,
            window,
            only,
            is_selective: None,
            has_skipped: false,
            fragments: 0,
            chosen: Vec::new(),
            reaching: Vec::new(),
        }
    }

    /// The near units, in the order of the sources.
    pub(super) fn units(&self) -> &[ScanUnit] {
        self.near.units()
    }

    /// The numbers of the units of the window that may have a span in the time range.
    pub(super) fn within(&self) -> Vec<usize> {
        let (units, range) = (self.units(), self.evaluation.plan().range());
        let in_window =
            |unit: &ScanUnit| self.window.as_ref().is_none_or(|it| it.contains(&unit.latest_start()));
        (0..units.len())
            .filter(|number| units[*number].may_run_during(range) && in_window(&units[*number]))
            .collect()
    }

    /// Whether the filter condition has ruled out all row groups so far.
    pub(super) const fn has_no_match(&self) -> bool {
        self.has_skipped && self.is_selective.is_none()
    }

    /// Reads these units, and classifies their fragments. It skips those whose metadata and dictionaries show that
    /// they have neither a matching nor an incomplete fragment.
    pub(super) async fn classify(&mut self, numbers: Vec<usize>) -> Result<Vec<ClassifiedUnit>, JobError> {
        let (numbers, may_match): (Vec<_>, Vec<_>) = self.prune(numbers).await?.into_iter().unzip();
        let indexed = self.near.index(numbers.clone()).await?.into_iter().zip(may_match).collect();
        let (matching, timed) =
            try_join!(matching(self.evaluation, indexed, &mut self.is_selective), self.near.read(numbers))?;
        let (units, only) = (matching.into_iter().zip(timed), self.only.clone());
        let plan = self.evaluation.plan();
        let (range, share, rule) = (plan.range().clone(), self.share, self.rule());
        let classify = move |(matching, indexed): (Vec<bool>, IndexedUnit)| {
            let is_incomplete = |trace| {
                rule.as_ref().zip(indexed.extent(trace)).is_some_and(|(rule, it)| rule.is_incomplete(it))
            };
            let class = |trace: usize| match matching[trace] {
                _ if !share.has(&indexed.runs.ids()[trace]) => None,
                true => Some(FragmentClass::Matching),
                false if is_incomplete(trace) => Some(FragmentClass::Incomplete),
                false => indexed.ran(trace, &range).then_some(FragmentClass::InRange),
            };
            let mut classes = vec![None; matching.len()];
            let mut set = |trace: usize| classes[trace] = class(trace);
            match &only {
                Some(only) => indexed.members(only).for_each(|member| set(member.trace)),
                None => (0..matching.len()).for_each(set),
            }
            ClassifiedUnit { indexed, classes }
        };
        let units: Vec<ClassifiedUnit> =
            compute(plan.budget(), move || Ok(units.map(classify).collect())).await?;

        self.fragments += units.iter().map(|unit| unit.fragments().count()).sum::<usize>();
        self.evaluation.ids.reserve_candidates(self.fragments)?;
        Ok(units)
    }

    /// The units that have to be read, each with whether a row may meet the filter condition.
    async fn prune(&mut self, numbers: Vec<usize>) -> Result<Vec<(usize, bool)>, JobError> {
        let (evaluation, units, rule) = (self.evaluation, self.units(), &self.rule());
        let prune = |number: usize| async move {
            let may_match = may_match(evaluation, &units[number]).await?;
            let is_needed = match rule {
                Some(rule) if !may_match => !rule.is_complete(&units[number]).await?,
                _ => may_match,
            };
            Ok(is_needed.then_some((number, may_match)))
        };
        let pruned = concurrently(evaluation, numbers, prune).await?;
        self.has_skipped |= pruned.contains(&None);
        Ok(pruned.into_iter().flatten().collect())
    }

    /// The traces of skipped units are unknown, so they cannot be looked for outside the time range. If there are any,
    /// this adds the matching and incomplete fragments of the slack instead.
    pub(super) async fn add_slack(&mut self, potential: &mut PotentialCandidates) -> Result<(), JobError> {
        if !self.has_skipped {
            return Ok(());
        }
        let (evaluation, range, units) =
            (self.evaluation, self.evaluation.plan().range().clone(), self.units());
        let is_slack = |unit: &ScanUnit| {
            (!unit.may_run_during(&range) || unit.latest_start() >= range.end)
                && !evaluation.too_old(unit.latest_start())
        };
        let numbers = (0..units.len()).filter(|number| is_slack(&units[*number])).collect();
        let (units, mut all) = (self.classify(numbers).await?, std::mem::take(potential));
        let gather = move || {
            for unit in &units {
                let (indexed, is_within) = (&unit.indexed, unit.indexed.unit.may_run_during(&range));
                let outside =
                    unit.fragments().filter(|(trace, _)| !is_within || indexed.starts_after(*trace, &range));
                outside.for_each(|(trace, class)| all.add(indexed.id(trace), class));
            }
            Ok(all)
        };
        *potential = compute(evaluation.plan().budget(), gather).await?;
        Ok(())
    }

    /// The new candidates among these traces, ascending, except those that reach far. The fragments that make
    /// [`PotentialCandidates::others`] candidates are looked for in the units that pass the test.
    pub(super) async fn choose(
        &mut self,
        potential: PotentialCandidates,
        is_included: impl Fn(&ScanUnit) -> bool + Send,
    ) -> Result<Vec<u128>, JobError> {
        let PotentialCandidates { mut matching, mut incomplete, others } = potential;
        let plan = self.evaluation.plan();
        if !others.is_empty() && !self.has_skipped {
            let others = compute(plan.budget(), move || Ok(Arc::new(sorted(others)))).await?;
            self.near.locate(&others, is_included).await?;
            for (id, is_outside) in self.near.fragmented(others).await? {
                if is_outside {
                    matching.push(id);
                } else if self.out_of_range.is_some() {
                    incomplete.push(id);
                }
            }
        }
        let chosen = std::mem::take(&mut self.chosen);
        let gather = move || {
            let is_new = |id: &u128| chosen.binary_search(id).is_err();
            let all: Vec<u128> = matching.iter().chain(&incomplete).copied().filter(is_new).collect();
            Ok((Arc::new(sorted(all)), sorted([chosen, matching].concat())))
        };
        let (all, chosen) = compute(plan.budget(), gather).await?;
        self.near.locate(&all, |_| true).await?;
        let units = self.near.having(Arc::clone(&all)).await?;
        let (range, rule) = (plan.range().clone(), self.rule());
        let narrow = move || {
            let (mut near, mut reaching) = (Vec::new(), Vec::new());
            for (&id, (_, extent)) in all.iter().zip(times(&units, &all, &range)).filter(|(_, (ran, _))| *ran)
            {
                let is_candidate = chosen.binary_search(&id).is_ok();
                match extent.filter(|extent| rule.as_ref().is_some_and(|rule| rule.reaches_far(*extent))) {
                    Some(extent) => reaching.push(FarTrace { id, extent, is_candidate }),
                    None => near.extend(is_candidate.then_some(id)),
                }
            }
            Ok((near, reaching, chosen))
        };
        let (near, reaching, chosen) = compute(plan.budget(), narrow).await?;
        self.reaching.extend(reaching);
        self.chosen = chosen;
        Ok(near)
    }

    /// Chosen traces with their units.
    pub(super) async fn candidates(&mut self, ids: Vec<u128>) -> Result<Candidates, JobError> {
        let ids: Ids = Arc::new(ids);
        let units = self.near.having(Arc::clone(&ids)).await?;
        Ok(Candidates { ids: Arc::unwrap_or_clone(ids), units })
    }

    /// Chosen traces and those that reach far, with their units.
    pub(super) async fn with_far(mut self, mut ids: Vec<u128>) -> Result<Candidates, JobError> {
        let (evaluation, mut reaching) = (Arc::clone(self.evaluation), std::mem::take(&mut self.reaching));
        let budget = self.evaluation.plan().budget();
        let Some((out_of_range, _)) = self.out_of_range.as_ref().filter(|_| !reaching.is_empty()) else {
            return self.candidates(ids).await;
        };
        let distinct = move || {
            reaching.retain(|trace| !evaluation.too_old(latest_start(trace.extent)));
            reaching.sort_by_key(|trace| (trace.id, !trace.is_candidate));
            reaching.dedup_by_key(|trace| trace.id);
            Ok(reaching)
        };
        let reaching = compute(budget, distinct).await?;
        let (long, more_units) = out_of_range.follow(&reaching).await?;
        let all = move || {
            ids.extend(reaching.iter().filter(|trace| trace.is_candidate).map(|trace| trace.id).chain(long));
            Ok(sorted(ids))
        };
        let mut candidates = self.candidates(compute(budget, all).await?).await?;
        candidates.units.extend(more_units);
        Ok(candidates)
    }

    fn rule(&self) -> Option<FarRule> {
        self.out_of_range.as_ref().map(|(_, rule)| rule.clone())
    }
}

/// For each of the traces: whether it may have run during the range, and its extent as far as it is known.
pub(super) fn times(units: &[IndexedUnit], ids: &[u128], range: &TimeRange) -> Vec<(bool, Option<Extent>)> {
    let mut times: Vec<(bool, Option<Extent>)> = vec![(false, None); ids.len()];
    for indexed in units {
        for member in indexed.members(ids) {
            let (ran, known) = &mut times[member.place];
            *ran |= indexed.ran(member.trace, range);
            *known = known.iter().copied().chain(indexed.extent(member.trace)).reduce(Extent::merged);
        }
    }
    times
}
