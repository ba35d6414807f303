//! Chooses the traces that a search for full traces evaluates, and the units that have their spans.
//! Owns: which traces may match, which of them ran during the time range, and which are looked for in far blocks.
//! Does not own: how far a trace reaches (`vivace_model::reach`), evaluating traces (`full_traces`).

use std::sync::Arc;

use vivace_model::UnixNanos;
use vivace_model::reach::{Extent, Reach, ReachRule};
use vivace_model::scan::{TimeRange, TraceShare};
use vivace_traceql::Spans;

use super::evaluation::Evaluation;
use super::far_blocks::{FarBlocks, TraceIds};
use super::indexed_unit::{IndexedUnit, Times, TimesNeeded, index};
use super::scan_unit::ScanUnit;
use crate::JobError;
use crate::compute::compute;

/// If more than one in N traces of a unit may match, the following units are not filtered.
const SELECTIVE_ONE_IN: usize = 4;
/// Filters have false positives, so looking for many traces reads the ids of all blocks. At most this many that lack
/// their root are looked for, unless the blocks around them have at most [`WIDE_ROWS_MAX`] spans.
const WITHOUT_ROOT_MAX: usize = 256;
const WIDE_ROWS_MAX: u64 = 2_000_000;

/// Where a search finds its traces.
pub(super) struct Sources<'a> {
    /// Recent data first: it is the newest.
    pub(super) units: Vec<ScanUnit>,
    /// Units without a span in this time are read only for traces that reach far; none: all are read.
    pub(super) near: Option<&'a TimeRange>,
    pub(super) far: Option<&'a FarBlocks>,
    pub(super) share: TraceShare,
    /// Units that are read at the same time.
    pub(super) concurrent: usize,
}

/// The traces to evaluate.
pub(super) struct Candidates {
    /// Trace ids as numbers, ascending.
    pub(super) ids: Vec<u128>,
    /// The units with their spans.
    pub(super) units: Vec<IndexedUnit>,
}

/// Traces that ran during the time range, and may have spans in far blocks.
#[derive(Default)]
struct Reaching {
    long: Vec<u128>,
    /// Candidates come first.
    without_root: Vec<(u128, Extent)>,
}

/// The traces of the share that may match.
pub(super) async fn find(evaluation: &Arc<Evaluation>, sources: Sources<'_>) -> Result<Candidates, JobError> {
    let Sources { units: all, near, far, share, concurrent } = sources;
    let (budget, range) = (evaluation.plan().budget(), evaluation.plan().range().clone());
    let (mut within, mut beside, mut outside) = (Vec::new(), Vec::new(), Vec::new());
    for unit in all {
        let place = match near {
            _ if unit.may_run_during(&range).await? => &mut within,
            Some(near) if !unit.may_run_during(near).await? => &mut outside,
            _ => &mut beside,
        };
        place.push(unit);
    }
    let far = far.filter(|far| !far.is_empty() || !outside.is_empty());
    let any_time = range == (UnixNanos(0)..UnixNanos(u64::MAX));
    let needed = match far {
        _ if any_time => TimesNeeded::Nothing,
        Some(_) => TimesNeeded::Extents,
        None => TimesNeeded::InRange(range.clone()),
    };
    let units = index(within, needed, budget, concurrent).await?;
    let mut candidates = Candidates { ids: matching(evaluation, &units).await?, units };
    if !beside.is_empty() {
        let (beside, range) = (index(beside, TimesNeeded::Nothing, budget, concurrent).await?, range.clone());
        let add = move || Ok((candidates.add_crossing(beside, &range), candidates));
        let crossed;
        (crossed, candidates) = compute(budget, add).await?;
        let needed = if far.is_some() { TimesNeeded::Extents } else { TimesNeeded::Nothing };
        candidates.units.extend(index(crossed, needed, budget, concurrent).await?);
    }
    let rule = far.map(|far| far.rule);
    let narrow = move || {
        candidates.ids.retain(|id| share.has(&id.to_be_bytes()));
        sort(&mut candidates.ids);
        let reaching = if any_time { Reaching::default() } else { candidates.narrow(&range, rule, share) };
        Ok((candidates, reaching))
    };
    let (mut candidates, reaching) = compute(budget, narrow).await?;
    let Some(far) = far else { return Ok(candidates) };
    let follow = Follow { evaluation, far, outside: &outside, concurrent };
    let long = Box::pin(follow.long(reaching)).await?;
    if long.is_empty() {
        return Ok(candidates);
    }
    candidates.units.extend(Box::pin(follow.units(&long, None)).await?);
    let add = move || {
        candidates.ids.extend(long);
        sort(&mut candidates.ids);
        Ok(candidates)
    };
    compute(budget, add).await
}

/// Traces with a row that may meet the filter condition; those of each unit ascend.
async fn matching(evaluation: &Arc<Evaluation>, units: &[IndexedUnit]) -> Result<Vec<u128>, JobError> {
    let condition = evaluation.plan().condition();
    let columns = evaluation.plan().condition_columns();
    let mut selective = columns.is_some();
    let mut ids: Vec<u128> = Vec::new();
    for indexed in units {
        if !indexed.unit.may_match(condition, None).await? {
            continue;
        }
        let Some(columns) = columns.as_ref().filter(|_| selective) else {
            ids.extend(indexed.ids());
            continue;
        };
        let permit = evaluation.permit(indexed.unit.read_bytes(columns, None)).await?;
        let batch = indexed.unit.columns(columns, None).await?;
        if !indexed.unit.is_recent() {
            permit.has_read(&batch);
        }
        let (plan, runs) = (Arc::clone(evaluation.plan()), Arc::clone(&indexed.runs));
        let meeting = move || {
            let _permit = permit;
            Ok(plan.candidates(&Spans::new(&batch, &runs))?)
        };
        let found = compute(evaluation.plan().budget(), meeting).await?;
        selective = found.len() * SELECTIVE_ONE_IN <= indexed.runs.len();
        ids.extend(found.into_iter().map(u128::from_be_bytes));
    }
    Ok(ids)
}

/// The ids of each unit ascend: the stable sort merges such runs.
fn sort(ids: &mut Vec<u128>) {
    ids.sort();
    ids.dedup();
}

impl Candidates {
    /// Some of the traces, ascending, with the units that have their spans.
    pub(super) fn only(&self, ids: Vec<u128>) -> Self {
        let units = self.units.iter().filter(|indexed| indexed.members(&ids).next().is_some());
        Self { units: units.cloned().collect(), ids }
    }

    /// Adds the traces that ran during the range and go on in the units beside it, and returns these units. They are
    /// few, so nothing but ids is read to choose them.
    fn add_crossing(&mut self, beside: Vec<IndexedUnit>, range: &TimeRange) -> Vec<ScanUnit> {
        let mut others: Vec<u128> = beside.iter().flat_map(IndexedUnit::ids).collect();
        sort(&mut others);
        let mut crossing = Vec::new();
        for indexed in &self.units {
            let ran = indexed.members(&others).filter(|member| indexed.ran(member.trace, range));
            crossing.extend(ran.map(|member| others[member.place]));
        }
        sort(&mut crossing);
        let crossed = beside.into_iter().filter(|indexed| indexed.members(&crossing).next().is_some());
        let crossed = crossed.map(|indexed| indexed.unit).collect();
        self.ids.extend(crossing);
        crossed
    }

    /// Keeps the traces that ran during the range. With a rule, returns those that reach far, also if they are no
    /// candidates: the row that meets the condition may be in a far block.
    fn narrow(&mut self, range: &TimeRange, rule: Option<ReachRule>, share: TraceShare) -> Reaching {
        let mut reaching = Reaching::default();
        if self.units.iter().all(|indexed| matches!(indexed.times, Times::InRange)) {
            return reaching;
        }
        let times = self.times(&self.ids, range);
        if let Some(rule) = rule {
            let mut others = self.fragments(&rule);
            others.retain(|id| share.has(&id.to_be_bytes()) && self.ids.binary_search(id).is_err());
            let other_times = self.times(&others, range);
            for (id, time) in self.ids.iter().zip(&times).chain(others.iter().zip(&other_times)) {
                let (true, Some(extent)) = *time else { continue };
                match rule.of(extent) {
                    Reach::Near => {}
                    Reach::Wide => reaching.without_root.push((*id, extent)),
                    Reach::Everywhere => reaching.long.push(*id),
                }
            }
        }
        let mut ran = times.iter().map(|(ran, _)| *ran);
        self.ids.retain(|_| ran.next() == Some(true));
        reaching
    }

    /// Traces that are long or lack their root in some unit, ascending. Any other has all its spans in one unit,
    /// unless it has several roots.
    fn fragments(&self, rule: &ReachRule) -> Vec<u128> {
        let mut ids = Vec::new();
        for indexed in &self.units {
            let Times::Known(extents) = &indexed.times else { continue };
            let open = |extent: Extent| !extent.has_root() || rule.of(extent) == Reach::Everywhere;
            ids.extend(
                (0..extents.len()).filter(|trace| open(extents[*trace])).map(|trace| indexed.id(trace)),
            );
        }
        sort(&mut ids);
        ids
    }

    /// For each of the traces: whether it may have run during the range, and its extent as far as it is known.
    fn times(&self, ids: &[u128], range: &TimeRange) -> Vec<(bool, Option<Extent>)> {
        let mut times: Vec<(bool, Option<Extent>)> = vec![(false, None); ids.len()];
        for indexed in &self.units {
            for member in indexed.members(ids) {
                let (ran, known) = &mut times[member.place];
                *ran |= indexed.ran(member.trace, range);
                if let Times::Known(extents) = &indexed.times {
                    let extent = extents[member.trace];
                    *known = Some(known.map_or(extent, |known| known.merged(extent)));
                }
            }
        }
        times
    }
}

/// Looks for traces in far blocks, and in the units of near blocks that lie outside the slack.
struct Follow<'a> {
    evaluation: &'a Evaluation,
    far: &'a FarBlocks,
    outside: &'a [ScanUnit],
    concurrent: usize,
}

impl Follow<'_> {
    /// The long traces, ascending. One that lacks its root is long if it has a span beyond the slack.
    async fn long(&self, reaching: Reaching) -> Result<Vec<u128>, JobError> {
        let Reaching { mut long, mut without_root } = reaching;
        let all = without_root.iter().map(|(_, extent)| *extent).reduce(Extent::merged);
        if let Some(wide) = all.map(|all| self.far.rule.wide_range(all)) {
            if self.far.within(Some(wide.clone())).map(|block| block.rows).sum::<u64>() > WIDE_ROWS_MAX {
                without_root.truncate(WITHOUT_ROOT_MAX);
            }
            let mut ids: Vec<u128> = without_root.iter().map(|(id, _)| *id).collect();
            sort(&mut ids);
            for indexed in self.units(&ids, Some(wide)).await? {
                long.extend(indexed.members(&ids).map(|member| ids[member.place]));
            }
        }
        sort(&mut long);
        Ok(long)
    }

    /// The units that may have more spans of the traces, of blocks with spans in the range; none: of all.
    async fn units(&self, ids: &[u128], range: Option<TimeRange>) -> Result<Vec<IndexedUnit>, JobError> {
        let ids: TraceIds = ids.iter().map(|id| id.to_be_bytes()).collect();
        let mut units = self.far.among(self.outside, &ids).await?;
        units.extend(self.far.units(&ids, range).await?);
        index(units, TimesNeeded::Nothing, self.evaluation.plan().budget(), self.concurrent).await
    }
}
