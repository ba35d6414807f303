//! The access path of counted calls, which answer in place of full traces.
//! Owns: which queries use calls, and what a querier must check before it counts an hour.
//! Does not own: when an hour is valid (vivace-digest). The querier reports all other times as gaps, which are scanned.

use std::collections::BTreeMap;
use std::ops::Range;

use vivace_api::plan::AccessPath;
use vivace_digest::SectionKind;
use vivace_digest::calls::{DIMENSIONS, Day, FAR_SLACK, Hour, OPEN_PAGE, SLACK, layer_for};
use vivace_model::scan::TimeRange;
use vivace_model::time_units::HOUR;
use vivace_model::{TenantId, UnixNanos};
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{Calls, CallsDay, CallsPage, DigestSection, Search, UncountedBlock};
use vivace_traceql::CompiledQuery;

use super::estimate::spans_during;
use super::planner::Planner;
use super::reason::Reason;
use super::references::{block_ref, recent_source};
use super::rollups::require_dimensions;
use super::work::{CallsRead, Plan, Work};
use crate::view::PlannedPartition;
use crate::{Caller, Config};

/// A shorter range is scanned: its two ends would cost about as much as all of it.
const RANGE_MIN: u64 = 3 * HOUR;
/// With more times to check, the job would be too large a message.
const CHECKED_TIMES_MAX: usize = 50_000;

/// The layer of calls that answers a user's query: one that names the calling service.
pub(super) fn layer_for_query(compiled: &CompiledQuery, search: &Search) -> Result<usize, Reason> {
    let attributes = compiled.rollup_needs().map_or(&[][..], |needs| &needs.attributes);
    if !attributes.iter().any(|attribute| attribute.parent) {
        return Err(Reason::OtherKind);
    }

    layer(compiled, search, false)
}

/// The layer of calls that answers a query of the service map, which needs less detail of some attributes.
pub(crate) fn layer_for_map(compiled: &CompiledQuery, search: &Search) -> Result<usize, Reason> {
    layer(compiled, search, true)
}

fn layer(compiled: &CompiledQuery, search: &Search, is_map: bool) -> Result<usize, Reason> {
    let Some(Kind::Series(kind)) = &search.kind else { return Err(Reason::OtherKind) };
    let needs = compiled.rollup_needs().ok_or(Reason::OtherKind)?;

    require_dimensions(&needs.attributes, &DIMENSIONS)?;
    let layer = layer_for(needs, is_map).ok_or(Reason::OtherKind)?;

    let is_at_hours = kind.step.is_multiple_of(HOUR) && kind.grid_start.is_multiple_of(HOUR);
    if is_at_hours || kind.intervals == 1 { Ok(layer) } else { Err(Reason::Step) }
}

/// The tenant whose calls may answer. Calls know neither masks nor the traces of other tenants, and were counted with
/// the default slacks.
fn tenant_served<'a>(caller: &'a Caller, time: &Range<u64>, config: &Config) -> Result<&'a TenantId, Reason> {
    if caller.is_masked() {
        return Err(Reason::Mask);
    }
    let [tenant] = caller.tenants() else { return Err(Reason::Tenants) };

    if time.end.saturating_sub(time.start) < RANGE_MIN {
        return Err(Reason::ShortRange);
    }
    if config.trace_slack > SLACK || config.trace_slack_without_root > FAR_SLACK {
        return Err(Reason::TraceSlack);
    }

    Ok(tenant)
}

/// The counted hours within a time whose sources are live.
pub(crate) fn counted_hours(
    partition: &PlannedPartition,
    caller: &Caller,
    time: &Range<u64>,
    layer: usize,
    config: &Config,
) -> Result<Calls, Reason> {
    let tenant = tenant_served(caller, time, config)?;
    let whole_hours = time.start.div_ceil(HOUR)..time.end / HOUR;
    let is_usable = |hour: &Hour| {
        whole_hours.contains(&hour.number)
            && !hour.pages[layer].is_empty()
            && hour.sources.iter().all(|id| partition.is_live(*id))
    };

    let mut days = BTreeMap::new();
    for (digest, section) in partition.sections(tenant, SectionKind::Calls) {
        let Some(mut day) = Day::of(digest) else { continue };
        day.hours.retain(is_usable);
        if let Some(first) = day.hours.first() {
            days.insert(first.number, (day, section));
        }
    }
    if days.is_empty() {
        return Err(if config.digests_enabled { Reason::NoDigest } else { Reason::Disabled });
    }

    // The querier checks that no span has arrived since an hour was counted, neither in blocks nor in recent data.
    let mut calls = Calls { layer: layer as u32, recent: Some(recent_source(partition)), ..Calls::default() };
    for block in partition.state.blocks(tenant, None) {
        let times: Vec<_> = days.values().flat_map(|(day, _)| day.invalidation_ranges_in(&block)).collect();
        if partition.reads(&block) && !times.is_empty() {
            calls.uncounted.push(UncountedBlock { block: Some(block_ref(&block)), times });
        }
    }
    if calls.uncounted.iter().map(|block| block.times.len()).sum::<usize>() > CHECKED_TIMES_MAX {
        return Err(Reason::LateSpans);
    }

    for (day, section) in days.into_values() {
        calls.recent_ranges.extend(day.hours.iter().flat_map(Hour::invalidation_ranges));

        // The pages say all that the querier needs of the header.
        let section = Some(DigestSection { header: Default::default(), ..section });
        let pages = day.hours.iter().map(|hour| page_of(hour, layer)).collect();
        calls.days.push(CallsDay { section, pages });
    }

    Ok(calls)
}

fn page_of(hour: &Hour, layer: usize) -> CallsPage {
    CallsPage {
        hour: hour.number,
        start: hour.pages[layer].start,
        end: hour.pages[layer].end,
        open_start: hour.pages[OPEN_PAGE].start,
        open_end: hour.pages[OPEN_PAGE].end,
    }
}

impl Planner<'_> {
    /// One job for all counted hours of the range.
    pub(super) fn calls_job(&self) -> Result<Work, Reason> {
        let query = self.query;
        let layer = query.suits.calls.clone()?;
        let time = query.search.start..query.search.end;
        let calls = counted_hours(self.partition, &query.caller, &time, layer, self.config)?;

        let range = self.range();
        let spans = self.blocks(&query.blocks).iter().map(|block| spans_during(block, &range)).sum();
        Ok(Work::Calls(CallsRead { calls, spans }))
    }

    /// Scans the gaps of calls. Without `gaps`, the querier has declined them, and the whole range is scanned.
    pub(super) fn after_calls(&self, gaps: Option<Vec<TimeRange>>) -> Plan {
        let reason = if gaps.is_some() { Reason::Gaps } else { Reason::Declined };
        let gaps = gaps.unwrap_or_else(|| Vec::from([self.range()]));

        let mut plan = Plan::of(gaps.into_iter().flat_map(|gap| self.scans_during(gap)).collect());
        plan.reject(AccessPath::Calls, reason);
        plan
    }

    const fn range(&self) -> TimeRange {
        UnixNanos(self.query.search.start)..UnixNanos(self.query.search.end)
    }
}
