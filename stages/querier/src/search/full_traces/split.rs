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
//! that may be in several units, and `unit_summary` where they are. `fragments` holds what they have found.

mod fragments;
mod repeated_ids;
mod unit_summary;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use vivace_model::scan::{TimeRange, TraceShare};
use vivace_model::{IndirectSort, UnixNanos};
use vivace_proto::internal::{SUBJOB_ROW_GROUPS, Subjob};

use self::fragments::{Fragments, TracesInUnits};
use self::unit_summary::UnitSummary;
use super::candidates::{self, CandidateSources, Candidates};
use super::indexed_unit::{Ids, sorted};
use super::subjob::Subset;
use crate::JobError;
use crate::compute::compute;
use crate::search::evaluation::Evaluation;
use crate::search::scan_units::ScanUnit;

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
    /// These row groups, then those with further fragments.
    units: Vec<ScanUnit>,
    restriction: Restriction,
    /// None of its traces starts later.
    pub(super) latest_start: UnixNanos,
}

/// The traces that the job searches at all.
#[derive(Clone)]
struct Restriction {
    share: TraceShare,
    only: Option<Ids>,
}

/// Names the part of a row group. It depends only on the row group, and those that the time range cuts are apart. So
/// the others stay cached while the range moves.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct PartKey<'a> {
    path: &'a str,
    /// The number of the part in its block, if all parts there had `row_groups`.
    number: usize,
    /// A power of two, so that row groups with about as many traces agree on it.
    row_groups: usize,
    lies_in_range: bool,
}

/// A part that is being planned. Units go by their numbers.
#[derive(Default)]
struct Draft {
    /// The row groups whose traces it searches.
    primary: Vec<usize>,
    /// The units that have fragments of those of its traces that are in several units.
    with_fragments: BTreeSet<usize>,
    /// The traces of its primary row groups that are kept or in other parts.
    except: Vec<u128>,
}

/// None if no row group is near the time range.
pub(super) async fn split(
    evaluation: &Arc<Evaluation>,
    sources: &CandidateSources<'_>,
) -> Result<Option<Split>, JobError> {
    let budget = evaluation.plan().budget();
    let range = evaluation.plan().range().clone();

    let (near, outside) = sources.near_and_outside(&range);
    if near.iter().all(ScanUnit::is_recent) {
        return Ok(None);
    }
    let rule = sources.far_rule(&range, &outside);
    let fragments = Fragments::read(evaluation, near, rule.as_ref()).await?;

    // The traces that the job may have to keep are searched for as in a job that is not split.
    let find_traces = move || {
        let traces = fragments.recent_or_far(rule.as_ref());
        Ok((fragments, traces))
    };
    let (fragments, TracesInUnits { ids, mut units }) = compute(budget, find_traces).await?;
    units.extend(outside);
    let sources_to_keep = CandidateSources { units, only: Some(Arc::new(ids)), window: None, ..*sources };
    let recent_or_far = candidates::find(evaluation, sources_to_keep).await?;

    let restriction = Restriction { share: sources.share, only: sources.only.clone() };
    let window = sources.window.clone();
    compute(budget, move || {
        let kept = recent_or_far.only(fragments.kept(&recent_or_far));
        let drafts = drafts(&fragments, &kept.ids, &range);
        let mut parts: Vec<_> = drafts
            .into_values()
            .filter_map(|draft| draft.into_part(&fragments.units, &restriction))
            .collect();

        // Any fragment in the window may be the one that matches. The query-frontend drops traces that it gets twice.
        if let Some(window) = window {
            parts.retain(|part| part.units.iter().any(|unit| window.contains(&unit.latest_start())));
        }

        parts.indirect_sort_by_key(|part| Reverse(part.latest_start));
        Ok(Some(Split { kept: restriction.apply(kept), parts }))
    })
    .await
}

/// Plans the parts for all traces that are not kept. CPU-bound.
fn drafts<'a>(fragments: &'a Fragments, kept: &[u128], range: &TimeRange) -> BTreeMap<PartKey<'a>, Draft> {
    let Fragments { units, shared } = fragments;

    // A trace with recent spans is in no part, even if it is no candidate.
    let kept = sorted(kept.iter().copied().chain(fragments.shared_with_recent()).collect());

    let mut drafts = BTreeMap::<_, Draft>::new();
    // By shared trace. Units come earliest first, so the first one that has a trace decides.
    let mut part_of_trace = vec![None; shared.len()];

    for (number, summary) in units.iter().enumerate() {
        let Some(key) = PartKey::of(summary, range) else { continue };
        let draft = drafts.entry(key).or_default();
        draft.primary.push(number);
        draft.except.extend(summary.members(&kept).map(|member| kept[member.position]));

        for member in summary.members(shared) {
            let id = shared[member.position];
            if kept.binary_search(&id).is_ok() {
                continue;
            }

            let part = *part_of_trace[member.position].get_or_insert(key);
            if part != key {
                draft.except.push(id);
            }
        }
    }

    for (number, summary) in units.iter().enumerate() {
        for member in summary.members(shared) {
            if let Some(part) = part_of_trace[member.position] {
                drafts.entry(part).or_default().with_fragments.insert(number);
            }
        }
    }
    drafts
}

impl Split {
    /// Takes the parts as subjobs, unless these would name too many traces.
    pub(super) fn take_subjobs(&mut self) -> Vec<Subjob> {
        let is_one_too_large = self.parts.iter().any(|part| part.subset.ids.len() > NAMED_MAX);
        let all_named: usize = self.parts.iter().map(|part| part.subset.ids.len()).sum();
        if is_one_too_large || all_named > ALL_NAMED_MAX {
            return Vec::new();
        }

        self.parts.drain(..).map(|part| part.subset.into_subjob(part.units.iter())).collect()
    }
}

impl SplitPart {
    /// Those of its traces that may match.
    pub(super) async fn candidates(self, evaluation: &Evaluation) -> Result<Candidates, JobError> {
        let Self { subset, units, restriction, .. } = self;
        let all = subset.candidates(evaluation, units).await?;
        compute(evaluation.plan().budget(), move || Ok(restriction.apply(all))).await
    }
}

impl Restriction {
    fn apply(&self, mut candidates: Candidates) -> Candidates {
        let mut ids = std::mem::take(&mut candidates.ids);
        ids.retain(|id| self.share.has(&id.to_be_bytes()));
        if let Some(only) = &self.only {
            ids.retain(|id| only.binary_search(id).is_ok());
        }
        candidates.only(ids)
    }
}

impl<'a> PartKey<'a> {
    /// None for recent data, and for a row group of the slack.
    fn of(summary: &'a UnitSummary, range: &TimeRange) -> Option<Self> {
        let unit = &summary.unit;
        let (file, group) = unit.row_group()?;
        if !unit.may_run_during(range) {
            return None;
        }

        let row_groups_max = (PART_TRACES_MAX / summary.traces.max(1)).clamp(1, SUBJOB_ROW_GROUPS);
        let row_groups = 1 << row_groups_max.ilog2();
        Some(Self {
            path: &file.path,
            number: group / row_groups,
            row_groups,
            lies_in_range: unit.lies_in(range),
        })
    }
}

impl Draft {
    /// None if all its traces are kept or in other parts.
    fn into_part(self, summaries: &[UnitSummary], restriction: &Restriction) -> Option<SplitPart> {
        let Self { primary, with_fragments, except } = self;

        let traces: usize = primary.iter().map(|number| summaries[*number].traces).sum();
        if traces == except.len() {
            return None;
        }

        let mut units: Vec<_> = primary.iter().map(|number| summaries[*number].unit.clone()).collect();
        let row_groups =
            units.iter().filter_map(ScanUnit::row_group).map(|(_, group)| group as u32).collect();
        let latest_start = units.iter().map(ScanUnit::latest_start).max()?;

        let further = with_fragments.iter().filter(|number| !primary.contains(number));
        units.extend(further.map(|number| summaries[*number].unit.clone()));

        let subset = Subset { row_groups, ids: sorted(except) };
        Some(SplitPart { subset, units, restriction: restriction.clone(), latest_start })
    }
}
