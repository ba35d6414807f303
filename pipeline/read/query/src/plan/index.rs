//! The access paths of indexes and names. A lookup in digests comes before the scans of their blocks, and narrows them.
//!
//! - A scan of single spans reads the row groups that remain.
//! - A scan of full traces needs other rows, too. If few row groups remain, one job begins at these. Otherwise its jobs
//!   run as they were planned.
//! - The names answer a lookup of tags themselves, so that no row group remains.

use std::collections::{HashMap, HashSet};
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use vivace_api::plan::AccessPath;
use vivace_digest::attributes::{TagLookup, ValueLookup};
use vivace_digest::{Covered, SectionKind};
use vivace_ledger::BlockMeta;
use vivace_model::{BlockId, UnixNanos};
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{DigestLookup, RemainingRowGroups, Search};
use vivace_traceql_evaluation::CompiledQuery;

use super::planner::Planner;
use super::row_groups::RowGroups;
use super::work::{Blocks, IndexLookup, Plan, SpanPart, SpanScan, TracePart, TraceScan, Work};
use crate::plan_report::Reason;

/// In a range up to this length, the index seldom saves the round trip that it takes, unless an id is searched.
const SHORT_RANGE: Duration = Duration::from_hours(2);

/// Whether the names in digests answer a lookup of tags.
pub(super) fn names_suit(search: &Search) -> Result<(), Reason> {
    match &search.kind {
        _ if TagLookup::of(search).is_some() => Ok(()),
        Some(Kind::TagNames(_) | Kind::TagValues(_)) if !search.query.is_empty() => Err(Reason::Filter),
        Some(Kind::TagValues(values)) => Err(Reason::Attribute { name: values.tag.clone(), scoped: None }),
        _ => Err(Reason::OtherKind),
    }
}

/// The index that can test the condition of a search.
pub(super) fn section_for(compiled: &CompiledQuery, search: &Search) -> Result<SectionKind, Reason> {
    let condition = compiled.condition();
    if condition.trace_ids().is_some() {
        return Ok(SectionKind::TraceIds);
    }

    let Some(lookup) = ValueLookup::of(&condition) else {
        // Other queries are about all spans as a rule.
        let finds_traces = matches!(search.kind, Some(Kind::Traces(_) | Kind::SlowestTraces(_)));
        return Err(if finds_traces { Reason::NoCondition } else { Reason::OtherKind });
    };

    let is_short = search.end > 0 && UnixNanos(search.end).since(UnixNanos(search.start)) <= SHORT_RANGE;
    if is_short && !lookup.is_for_id() { Err(Reason::ShortRange) } else { Ok(SectionKind::Values) }
}

impl Planner<'_> {
    /// Replaces the scans that digests may narrow by one lookup.
    pub(super) fn put_behind_lookup(&self, plan: &mut Plan) {
        let Some(section) = self.section(plan) else { return };
        let path = match section {
            SectionKind::Names => AccessPath::Names,
            SectionKind::TraceIds => AccessPath::TraceIdIndex,
            _ => AccessPath::ValueIndex,
        };

        // The windows of a search for full traces have the same blocks, so the first stands for all.
        let certain = plan.jobs.iter().filter(|job| !job.is_tentative());
        let blocks = certain.flat_map(|job| job.blocks().iter().chain(job.out_of_range())).cloned().collect();
        let covered = self.covered(section, blocks);

        let indexed: HashSet<BlockId> =
            covered.iter().flat_map(|digest| &digest.blocks).map(|(_, block)| block.id).collect();
        let scans = take_indexed_scans(&mut plan.jobs, |block| indexed.contains(&block.id));

        if !scans.is_empty() {
            let digests = self.digest_lookups(section, &covered);
            let rejections = plan.rejections.clone();
            plan.jobs.push(Work::Lookup(Arc::new(IndexLookup { path, digests, covered, scans, rejections })));
        }

        if plan.jobs.iter().any(|job| !job.blocks().is_empty()) {
            plan.reject(path, self.without_digest());
        }
    }

    /// Narrows the scans of a lookup to the row groups that the querier has named.
    pub(super) fn after_lookup(&self, lookup: &IndexLookup, named: Vec<RemainingRowGroups>) -> Plan {
        let is_complete = named.len() == lookup.covered.len();
        let remaining = Arc::new(RowGroups::new(&lookup.covered, named));
        let jobs = if self.query.full_traces {
            narrowed_trace_scans(&lookup.scans, &remaining)
        } else {
            narrowed_span_scans(&lookup.scans, &remaining)
        };

        let mut plan = Plan { rejections: lookup.rejections.clone(), ..Plan::of(jobs) };
        if !is_complete {
            plan.reject(lookup.path, Reason::Declined);
        } else if !remaining.are_few() {
            plan.reject(lookup.path, Reason::CommonValue);
        }
        plan
    }

    /// The section of digests that the search looks into first.
    fn section(&self, plan: &mut Plan) -> Option<SectionKind> {
        let suits = &self.query.suits;
        match &suits.names {
            Ok(()) => return Some(SectionKind::Names),
            Err(reason) => plan.reject(AccessPath::Names, reason.clone()),
        }

        suits.index.clone().map_err(|reason| plan.reject(AccessPath::ValueIndex, reason)).ok()
    }

    fn covered(&self, section: SectionKind, blocks: Blocks) -> Vec<Covered> {
        let mut covered = self.partition.cover(section, blocks).covered;

        // Without a time range, nothing would leave out the names of a digest's other blocks.
        if section == SectionKind::Names && self.query.search.end == 0 {
            covered.retain(|cover| cover.blocks.len() == cover.digest.blocks.len());
        }
        covered
    }

    /// Each lookup also has the names of its digest, on which patterns and ranges are tested.
    fn digest_lookups(&self, section: SectionKind, covered: &[Covered]) -> Vec<DigestLookup> {
        let names =
            self.tenants.iter().flat_map(|tenant| self.partition.sections(tenant, SectionKind::Names));
        let mut names_by_path: HashMap<_, _> = names.map(|(_, names)| (names.path.clone(), names)).collect();

        let lookup = |cover: &Covered| DigestLookup {
            names: names_by_path.remove(&cover.section.path),
            trace_ids: (section == SectionKind::TraceIds).then(|| cover.section.clone()),
            values: (section == SectionKind::Values).then(|| cover.section.clone()),
        };
        covered.iter().map(lookup).collect()
    }
}

/// Takes the scans that gain by an index out of `jobs`.
fn take_indexed_scans(jobs: &mut Vec<Work>, is_indexed: impl Fn(&BlockMeta) -> bool) -> Vec<Work> {
    if jobs.iter().all(|job| matches!(job, Work::FullTraces(_))) {
        let all_gain = jobs.iter().all(|job| is_mostly_indexed(job, &is_indexed));
        return if all_gain { take(jobs) } else { Vec::new() };
    }

    let mut indexed_scans = Vec::new();
    jobs.retain_mut(|job| {
        let Work::Spans(scan) = job else { return true };

        let blocks: Blocks = scan.blocks.extract_if(.., |block| is_indexed(block)).collect();
        if !blocks.is_empty() {
            indexed_scans.push(Work::Spans(SpanScan { blocks, part: SpanPart::All }));
        }
        !scan.blocks.is_empty()
    });
    indexed_scans
}

fn narrowed_span_scans(scans: &[Work], remaining: &Arc<RowGroups>) -> Vec<Work> {
    let mut jobs = Vec::new();
    for scan in scans {
        let blocks: Blocks =
            scan.blocks().iter().filter(|block| !remaining.rules_out(block)).cloned().collect();
        if !blocks.is_empty() {
            jobs.push(Work::Spans(SpanScan { blocks, part: SpanPart::RowGroups(Arc::clone(remaining)) }));
        }
    }
    jobs
}

fn narrowed_trace_scans(scans: &[Work], remaining: &Arc<RowGroups>) -> Vec<Work> {
    let all_gain = scans.iter().all(|scan| is_mostly_indexed(scan, |block| remaining.names(block)));

    match scans.first() {
        Some(Work::FullTraces(first)) if all_gain && remaining.are_few() => {
            vec![Work::FullTraces(TraceScan {
                part: TracePart::Rare(Arc::clone(remaining)),
                ..first.clone()
            })]
        }
        _ => scans.to_vec(),
    }
}

/// Whether a scan of full traces gains by beginning at the rows that meet the condition. Such a row may lie far outside
/// the time range, so all blocks without an index are searched for it.
fn is_mostly_indexed(scan: &Work, is_indexed: impl Fn(&BlockMeta) -> bool) -> bool {
    let saved = scan.blocks().iter().filter(|block| is_indexed(block));
    let searched = scan.blocks().iter().chain(scan.out_of_range()).filter(|block| !is_indexed(block));

    searched.map(|block| block.rows).sum::<u64>() < saved.map(|block| block.rows).sum::<u64>()
}
