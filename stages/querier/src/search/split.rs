//! Splits the search for the full traces of a partition into subjobs, by the trace ids of its row groups.
//! Owns: which job searches which trace. Does not own: running subjobs and caching their results (vivace-query).
//! Guarantee: each trace is searched by one job, which reads all its fragments.
//!
//! - The job keeps the traces that have spans in recent data or in out-of-range units.
//! - Any other trace belongs to the subjob of its earliest row group in the time range.
//!
//! A subjob names only what its own traces need. So its cached result stays valid while other spans arrive.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;

use vivace_model::reach::Extent;
use vivace_model::scan::TimeRange;
use vivace_proto::internal::{SUBJOB_ROW_GROUPS, Subjob};

use super::candidates::{self, Candidates, Sources};
use super::evaluation::Evaluation;
use super::far_traces::FarRule;
use super::indexed_unit::{IndexedUnit, TimesNeeded, concurrently, sorted};
use super::near_units::NearUnits;
use super::scan_unit::ScanUnit;
use super::subjob::Subset;
use crate::JobError;
use crate::compute::compute;

/// A job is not split if one subjob, or all together, would name more traces. A request has at most 4 MiB.
const NAMED_MAX: usize = 100_000;
const ALL_NAMED_MAX: usize = 500_000;
/// Size of the filter that finds repeated ids.
const FILTER_BITS_PER_TRACE: usize = 16;

/// The units that may have spans of the traces of the time range.
struct Fragments {
    /// Earliest first.
    units: Vec<IndexedUnit>,
    /// The traces that are in several units, ascending.
    shared: Vec<u128>,
}

/// A subjob that is being planned. Units go by their numbers.
#[derive(Default)]
struct Draft {
    own: Vec<usize>,
    /// The units that have further fragments of its traces.
    others: BTreeSet<usize>,
    /// The traces of its own units that other jobs search.
    except: Vec<u128>,
}

/// The candidates that the job keeps, and the subjobs for all other traces. None if the job cannot be split.
pub(super) async fn split(
    evaluation: &Arc<Evaluation>,
    sources: &Sources<'_>,
) -> Result<Option<(Candidates, Vec<Subjob>)>, JobError> {
    let (budget, range) = (evaluation.plan().budget(), evaluation.plan().range().clone());
    let (near, outside) = sources.near_and_outside(&range);
    if near.iter().all(ScanUnit::is_recent) {
        return Ok(None);
    }
    let rule = sources.far_rule(&range, &outside);
    let mut units = NearUnits::new(evaluation, near, TimesNeeded::Extents).index_range().await?;
    let fragments = move || {
        units.sort_by(|a, b| order(&a.unit).cmp(&order(&b.unit)));
        Ok(Fragments::new(units, &range))
    };
    let mut fragments = compute(budget, fragments).await?;
    if let Some(rule) = &rule {
        let timed = |indexed: IndexedUnit| async move {
            if rule.is_complete(&indexed.unit).await? {
                return Ok(indexed);
            }
            indexed.with_times(evaluation, TimesNeeded::Extents).await
        };
        fragments.units = concurrently(evaluation, fragments.units, timed).await?;
    }
    let unsettled = move || {
        let ids = fragments.unsettled(rule.as_ref());
        let having = fragments.units.iter().filter(|indexed| indexed.members(&ids).next().is_some());
        let units: Vec<_> = having.map(|indexed| indexed.unit.clone()).chain(outside).collect();
        Ok((fragments, Some(Arc::new(ids)), units))
    };
    let (fragments, only, units) = compute(budget, unsettled).await?;
    let unsettled = candidates::find(evaluation, Sources { units, only, window: None, ..*sources }).await?;
    let range = evaluation.plan().range().clone();
    compute(budget, move || {
        let kept = unsettled.only(fragments.kept(&unsettled));
        Ok(fragments.subjobs(&kept.ids, &range).map(|subjobs| (kept, subjobs)))
    })
    .await
}

/// An order of row groups that is the same in every query.
fn order(unit: &ScanUnit) -> impl Ord {
    (unit.time_bounds(), unit.place().map(|(file, group)| (&file.path, group)))
}

impl Fragments {
    fn new(mut units: Vec<IndexedUnit>, range: &TimeRange) -> Self {
        let repeated = possibly_repeated(&units);
        let mut found = vec![(0_u32, false); repeated.len()];
        for indexed in &units {
            let is_within = indexed.unit.may_run_during(range);
            for member in indexed.members(&repeated) {
                let (count, within) = &mut found[member.place];
                (*count, *within) = (*count + 1, *within || is_within);
            }
        }
        let shared = repeated.into_iter().zip(found).filter(|(_, (count, within))| *count > 1 && *within);
        let shared: Vec<_> = shared.map(|(id, _)| id).collect();
        units.retain(|indexed| {
            indexed.unit.may_run_during(range) || indexed.members(&shared).next().is_some()
        });
        Self { units, shared }
    }

    /// The traces that have recent spans or may reach far, ascending.
    fn unsettled(&self, rule: Option<&FarRule>) -> Vec<u128> {
        let recent = self.units.iter().filter(|indexed| indexed.unit.is_recent());
        let mut ids: Vec<_> = recent.flat_map(IndexedUnit::ids).collect();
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
            let is_far = |trace: &usize| indexed.extent(*trace).is_some_and(|it| rule.reaches_far(it));
            let far = (0..indexed.runs.len()).filter(is_far).map(|trace| indexed.id(trace));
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
        let key = |indexed: &IndexedUnit| Some((indexed.unit.block_key()?, indexed.unit.place()?.1));
        let near: HashSet<_> = self.units.iter().filter_map(key).collect();
        let others =
            candidates.units.iter().filter(|indexed| key(indexed).is_none_or(|key| !near.contains(&key)));
        let members = others.flat_map(|indexed| indexed.members(&candidates.ids));
        sorted(members.map(|member| candidates.ids[member.place]).collect())
    }

    /// None if they would name too many traces.
    fn subjobs(&self, kept: &[u128], range: &TimeRange) -> Option<Vec<Subjob>> {
        let recent = self.units.iter().filter(|indexed| indexed.unit.is_recent());
        let recent = recent.flat_map(|indexed| indexed.members(&self.shared)).map(|it| self.shared[it.place]);
        let kept = sorted(kept.iter().copied().chain(recent).collect());
        let (mut drafts, mut owners) = (BTreeMap::<_, Draft>::new(), vec![None; self.shared.len()]);
        for (number, indexed) in self.units.iter().enumerate() {
            let unit = &indexed.unit;
            let Some((file, group)) = unit.place().filter(|_| unit.may_run_during(range)) else { continue };
            // The row groups that the range cuts are apart, so that the others stay cached while it moves.
            let key = (&file.path, group / SUBJOB_ROW_GROUPS, unit.lies_in(range));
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
        let named = || drafts.values().map(|draft| draft.except.len());
        let fits = named().all(|named| named <= NAMED_MAX) && named().sum::<usize>() <= ALL_NAMED_MAX;
        fits.then(|| drafts.into_values().filter_map(|draft| self.subjob(draft)).collect())
    }

    /// None if other jobs search all its traces.
    fn subjob(&self, Draft { own, others, except }: Draft) -> Option<Subjob> {
        if own.iter().map(|number| self.units[*number].runs.len()).sum::<usize>() == except.len() {
            return None;
        }
        let unit = |number: &usize| &self.units[*number].unit;
        let row_groups = own.iter().filter_map(|number| Some(unit(number).place()?.1 as u32)).collect();
        let units = own.iter().chain(others.iter().filter(|number| !own.contains(number)));
        Some(Subset { row_groups, ids: sorted(except) }.into_subjob(units.map(unit)))
    }
}

/// The ids that are in several units, and a few percent of the others, ascending. That saves sorting all of them.
fn possibly_repeated(units: &[IndexedUnit]) -> Vec<u128> {
    const MIX: u64 = 0x9e37_79b9_7f4a_7c15;
    let traces: usize = units.iter().map(|indexed| indexed.runs.len()).sum();
    let bits = (traces * FILTER_BITS_PER_TRACE).next_power_of_two().max(64);
    let mut seen = vec![0_u64; bits / 64];
    let was_seen = |id: &u128| {
        let hash = (((id >> 64) as u64).wrapping_mul(MIX) ^ *id as u64).wrapping_mul(MIX);
        let place = (hash >> (64 - bits.ilog2())) as usize;
        let before = seen[place / 64];
        seen[place / 64] |= 1 << (place % 64);
        seen[place / 64] == before
    };
    sorted(units.iter().flat_map(IndexedUnit::ids).filter(was_seen).collect())
}
