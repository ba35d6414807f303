//! Splits the search for the full traces of a partition into parts, by the trace ids of its row groups.
//! Owns: which part has which trace. Does not own: running parts as subjobs and caching their results (vivace-query).
//! Guarantee: each trace is kept or in one part, with all its fragments.
//!
//! - The job keeps the traces that have spans in recent data or in out-of-range units.
//! - Any other trace belongs to the part of its earliest row group in the time range.
//!
//! A subjob names only what its own traces need. So its cached result stays valid while other spans arrive.
//!
//! The ids of a day may not fit into memory. So they are read twice, a few units at a time: `repeated_ids` finds those
//! that may be in several units, and `unit_summary` where they are.

mod repeated_ids;
mod unit_summary;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use vivace_model::UnixNanos;
use vivace_model::reach::Extent;
use vivace_model::scan::{TimeRange, TraceShare};
use vivace_proto::internal::{SUBJOB_ROW_GROUPS, Subjob};

use self::repeated_ids::RepeatedIds;
use self::unit_summary::UnitSummary;
use super::candidates::{self, Candidates, Sources};
use super::evaluation::Evaluation;
use super::far_traces::FarRule;
use super::indexed_unit::{IndexedUnit, at_once, sorted};
use super::near_units::Ids;
use super::scan_unit::ScanUnit;
use super::subjob::Subset;
use crate::JobError;
use crate::compute::compute;

/// Parts do not become subjobs if one, or all together, would name more traces. A request has at most 4 MiB.
const NAMED_MAX: usize = 100_000;
const ALL_NAMED_MAX: usize = 500_000;
/// A part has fewer row groups if they would have more traces. Searching so many takes about 13 MB.
const PART_TRACES_MAX: usize = 65_536;

/// The full traces of a job.
pub(super) struct Split {
    /// The candidates that are in no part.
    pub(super) kept: Candidates,
    /// Newest first.
    pub(super) parts: Vec<SplitPart>,
}

/// The traces of some neighbouring row groups.
pub(super) struct SplitPart {
    subset: Subset,
    /// Its own row groups, then those with further fragments.
    units: Vec<ScanUnit>,
    selection: Selection,
    /// None of its traces starts later.
    pub(super) latest_start: UnixNanos,
}

/// The traces that the job searches at all.
#[derive(Clone)]
struct Selection {
    share: TraceShare,
    only: Option<Ids>,
}

/// The units that may have spans of the traces of the time range.
struct Fragments {
    /// Earliest first.
    units: Vec<UnitSummary>,
    /// The traces that are in several units, ascending.
    shared: Vec<u128>,
}

/// A part that is being planned. Units go by their numbers.
#[derive(Default)]
struct Draft {
    own: Vec<usize>,
    /// The units that have further fragments of its traces.
    others: BTreeSet<usize>,
    /// The traces of its own units that are kept or in other parts.
    except: Vec<u128>,
}

/// None if no row group is near the time range.
pub(super) async fn split(
    evaluation: &Arc<Evaluation>,
    sources: &Sources<'_>,
) -> Result<Option<Split>, JobError> {
    let (budget, range) = (evaluation.plan().budget(), evaluation.plan().range().clone());
    let (near, outside) = sources.near_and_outside(&range);
    if near.iter().all(ScanUnit::is_recent) {
        return Ok(None);
    }
    let rule = sources.far_rule(&range, &outside);
    let fragments = Fragments::read(evaluation, near, rule.as_ref()).await?;

    let unsettled = move || {
        let ids = fragments.unsettled(rule.as_ref());
        let having = fragments.units.iter().filter(|indexed| indexed.members(&ids).next().is_some());
        let units: Vec<_> = having.map(|indexed| indexed.unit.clone()).chain(outside).collect();
        Ok((fragments, Some(Arc::new(ids)), units))
    };
    let (fragments, only, units) = compute(budget, unsettled).await?;
    let unsettled = candidates::find(evaluation, Sources { units, only, window: None, ..*sources }).await?;

    let selection = Selection { share: sources.share, only: sources.only.clone() };
    let window = sources.window.clone();
    compute(budget, move || {
        let kept = unsettled.only(fragments.kept(&unsettled));
        let mut parts = fragments.parts(&kept.ids, &range, &selection);

        // Any fragment in the window may be the one that matches. The query-frontend drops traces that it gets twice.
        if let Some(window) = window {
            parts.retain(|part| part.units.iter().any(|unit| window.contains(&unit.latest_start())));
        }
        parts.sort_by_key(|part| Reverse(part.latest_start));
        Ok(Some(Split { kept: selection.of(kept), parts }))
    })
    .await
}

impl Split {
    /// Takes the parts as subjobs, unless these would name too many traces.
    pub(super) fn take_subjobs(&mut self) -> Vec<Subjob> {
        let named = || self.parts.iter().map(|part| part.subset.ids.len());
        if named().any(|named| named > NAMED_MAX) || named().sum::<usize>() > ALL_NAMED_MAX {
            return Vec::new();
        }
        self.parts.drain(..).map(|part| part.subset.into_subjob(part.units.iter())).collect()
    }
}

impl SplitPart {
    /// Those of its traces that may match.
    pub(super) async fn candidates(self, evaluation: &Evaluation) -> Result<Candidates, JobError> {
        let Self { subset, units, selection, .. } = self;
        let all = subset.candidates(evaluation, units).await?;
        compute(evaluation.plan().budget(), move || Ok(selection.of(all))).await
    }
}

impl Selection {
    fn of(&self, mut candidates: Candidates) -> Candidates {
        let mut ids = std::mem::take(&mut candidates.ids);
        ids.retain(|id| self.share.has(&id.to_be_bytes()));
        if let Some(only) = &self.only {
            ids.retain(|id| only.binary_search(id).is_ok());
        }
        candidates.only(ids)
    }
}

/// An order of row groups that is the same in every query.
fn order(unit: &ScanUnit) -> impl Ord {
    (unit.time_bounds(), unit.place().map(|(file, group)| (&file.path, group)))
}

impl Fragments {
    async fn read(
        evaluation: &Evaluation,
        near: Vec<ScanUnit>,
        rule: Option<&FarRule>,
    ) -> Result<Self, JobError> {
        let RepeatedIds { units, ids: repeated, memory } =
            Box::pin(repeated_ids::find(evaluation, near)).await?;
        let width = repeated_ids::width(evaluation, &units);
        let summaries =
            at_once(width, units, |unit| UnitSummary::read(evaluation, unit, &repeated, rule)).await?;

        let range = evaluation.plan().range().clone();
        compute(evaluation.plan().budget(), move || {
            let _memory = memory;
            Ok(Self::new(summaries.into_iter().flatten().collect(), &repeated, &range))
        })
        .await
    }

    fn new(mut units: Vec<UnitSummary>, repeated: &[u128], range: &TimeRange) -> Self {
        units.sort_by(|a, b| order(&a.unit).cmp(&order(&b.unit)));
        let mut found = vec![(0_u32, false); repeated.len()];
        for indexed in &units {
            let is_within = indexed.unit.may_run_during(range);
            for member in indexed.members(repeated) {
                let (count, within) = &mut found[member.place];
                (*count, *within) = (*count + 1, *within || is_within);
            }
        }
        let shared = repeated.iter().copied().zip(found).filter(|(_, (count, within))| *count > 1 && *within);
        let shared: Vec<_> = shared.map(|(id, _)| id).collect();
        units.retain(|indexed| {
            indexed.unit.may_run_during(range) || indexed.members(&shared).next().is_some()
        });
        Self { units, shared }
    }

    /// The traces that have recent spans or may reach far, ascending.
    fn unsettled(&self, rule: Option<&FarRule>) -> Vec<u128> {
        let recent = self.units.iter().filter(|indexed| indexed.unit.is_recent());
        let mut ids: Vec<_> = recent.flat_map(UnitSummary::ids).collect();
        let Some(rule) = rule else { return sorted(ids) };
        let mut extents: Vec<Option<Extent>> = vec![None; self.shared.len()];
        for indexed in &self.units {
            // Only complete units lack extents.
            let bound = FarRule::bound(&indexed.unit);
            for member in indexed.members(&self.shared) {
                let (own, known) =
                    (indexed.extent(member.trace).unwrap_or(bound), &mut extents[member.place]);
                *known = Some(known.map_or(own, |known| known.merged(own)));
            }
            let is_far = |trace| indexed.extent(trace).is_some_and(|extent| rule.reaches_far(extent));
            let far = indexed.ids().enumerate().filter_map(|(trace, id)| is_far(trace).then_some(id));
            ids.extend(far.filter(|id| self.shared.binary_search(id).is_err()));
        }
        let far = self
            .shared
            .iter()
            .zip(extents)
            .filter(|(_, extent)| extent.is_some_and(|it| rule.reaches_far(it)));
        ids.extend(far.map(|(id, _)| id));
        sorted(ids)
    }

    /// The candidates that have spans in recent data or in an out-of-range unit, ascending.
    fn kept(&self, candidates: &Candidates) -> Vec<u128> {
        let key = |unit: &ScanUnit| Some((unit.block_key()?, unit.place()?.1));
        let near: HashSet<_> = self.units.iter().filter_map(|summary| key(&summary.unit)).collect();
        let is_other = |indexed: &&IndexedUnit| key(&indexed.unit).is_none_or(|key| !near.contains(&key));
        let others = candidates.units.iter().filter(is_other);
        let members = others.flat_map(|indexed| indexed.members(&candidates.ids));
        sorted(members.map(|member| candidates.ids[member.place]).collect())
    }

    /// The parts for all traces that are not kept.
    fn parts(&self, kept: &[u128], range: &TimeRange, selection: &Selection) -> Vec<SplitPart> {
        let recent = self.units.iter().filter(|indexed| indexed.unit.is_recent());
        let recent = recent.flat_map(|indexed| indexed.members(&self.shared)).map(|it| self.shared[it.place]);
        let kept = sorted(kept.iter().copied().chain(recent).collect());
        let (mut drafts, mut owners) = (BTreeMap::<_, Draft>::new(), vec![None; self.shared.len()]);
        for (number, indexed) in self.units.iter().enumerate() {
            let unit = &indexed.unit;
            let Some((file, group)) = unit.place().filter(|_| unit.may_run_during(range)) else { continue };
            // The key depends only on the row group, and those that the range cuts are apart. So the others stay cached
            // while it moves.
            let row_groups =
                1 << (PART_TRACES_MAX / indexed.traces.max(1)).clamp(1, SUBJOB_ROW_GROUPS).ilog2();
            let key = (&file.path, group / row_groups, row_groups, unit.lies_in(range));
            let draft = drafts.entry(key).or_default();
            draft.own.push(number);
            draft.except.extend(indexed.members(&kept).map(|member| kept[member.place]));
            for member in indexed.members(&self.shared) {
                let id = self.shared[member.place];
                if kept.binary_search(&id).is_err() && *owners[member.place].get_or_insert(key) != key {
                    draft.except.push(id);
                }
            }
        }
        for (number, indexed) in self.units.iter().enumerate() {
            for owner in indexed.members(&self.shared).filter_map(|member| owners[member.place]) {
                drafts.entry(owner).or_default().others.insert(number);
            }
        }
        drafts.into_values().filter_map(|draft| self.part(draft, selection)).collect()
    }

    /// None if all its traces are kept or in other parts.
    fn part(&self, Draft { own, others, except }: Draft, selection: &Selection) -> Option<SplitPart> {
        if own.iter().map(|number| self.units[*number].traces).sum::<usize>() == except.len() {
            return None;
        }

        let unit = |number: &usize| &self.units[*number].unit;
        let row_groups = own.iter().filter_map(|number| Some(unit(number).place()?.1 as u32)).collect();
        let units = own.iter().chain(others.iter().filter(|number| !own.contains(number)));
        Some(SplitPart {
            subset: Subset { row_groups, ids: sorted(except) },
            units: units.map(unit).cloned().collect(),
            selection: selection.clone(),
            latest_start: own.iter().map(|number| unit(number).latest_start()).max()?,
        })
    }
}
