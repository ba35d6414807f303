//! The job that reads counted calls in place of full traces.
//! Owns: which queries use calls, and what a querier must check before it counts an hour.
//! Does not own: when an hour is valid (vivace-digest). The querier reports all other times as gaps, which are scanned.

use std::collections::BTreeMap;
use std::ops::Range;

use vivace_digest::SectionKind;
use vivace_digest::calls::{Day, FAR_SLACK, Hour, OPEN_PAGE, SLACK, layer_for};
use vivace_model::UnixNanos;
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{
    Calls, CallsDay, CallsPage, DigestSection, Gaps, Search, SearchJob, WatchedBlock,
};
use vivace_traceql::CompiledQuery;
use vivace_traceql::rollup::HOUR;

use super::trace_planner::{block_ref, recent_source};
use crate::view::PlannedPartition;
use crate::{Caller, Config};

/// A shorter range is scanned: its two ends would cost about as much as all of it.
const RANGE_MIN: u64 = 3 * HOUR;
/// With more times to check, the job would be too large a message.
const WATCHES_MAX: usize = 50_000;

/// The layer of calls that answers a search.
pub(crate) fn layer_of(compiled: &CompiledQuery, search: &Search, is_map: bool) -> Option<usize> {
    let Some(Kind::Series(kind)) = &search.kind else { return None };
    let at_hours = kind.step.is_multiple_of(HOUR) && kind.grid_start.is_multiple_of(HOUR);
    layer_for(compiled.rollup_needs()?, is_map).filter(|_| at_hours || kind.intervals == 1)
}

/// Whether calls may answer for this caller and time. They know neither masks nor the traces of other tenants, and
/// were counted with the default slacks.
fn may_serve(caller: &Caller, time: &Range<u64>, config: &Config) -> bool {
    !caller.is_masked()
        && caller.tenants.len() == 1
        && time.end.saturating_sub(time.start) >= RANGE_MIN
        && config.trace_slack <= SLACK
        && config.trace_slack_without_root <= FAR_SLACK
}

/// The hours within a time whose sources are live; none if there are none.
pub(crate) fn plan(
    planned: &PlannedPartition,
    caller: &Caller,
    time: &Range<u64>,
    layer: usize,
    config: &Config,
) -> Option<Calls> {
    let tenant = caller.tenants.first().filter(|_| may_serve(caller, time, config))?;
    let is_usable = |hour: &Hour| {
        (time.start.div_ceil(HOUR)..time.end / HOUR).contains(&hour.number)
            && !hour.pages[layer].is_empty()
            && hour.sources.iter().all(|id| planned.is_live(*id))
    };
    let days = planned.sections(tenant, SectionKind::Calls).filter_map(|(digest, section)| {
        let mut day = Day::of(digest)?;
        day.hours.retain(is_usable);
        Some((day.hours.first()?.number, (day, section)))
    });
    let days: BTreeMap<_, _> = days.collect();
    let mut calls = Calls { layer: layer as u32, recent: Some(recent_source(planned)), ..Calls::default() };
    for block in planned.state.blocks(tenant, None) {
        let times: Vec<_> = days.values().flat_map(|(day, _)| day.watched_in(&block)).collect();
        if planned.reads(&block) && !times.is_empty() {
            calls.watched.push(WatchedBlock { block: Some(block_ref(&block)), times });
        }
    }
    for (day, section) in days.into_values() {
        calls.watched_in_recent.extend(day.hours.iter().flat_map(Hour::watches));
        let page = |hour: &Hour| CallsPage {
            hour: hour.number,
            start: hour.pages[layer].start,
            end: hour.pages[layer].end,
            open_start: hour.pages[OPEN_PAGE].start,
            open_end: hour.pages[OPEN_PAGE].end,
        };
        let section = Some(DigestSection { header: Default::default(), ..section });
        calls.days.push(CallsDay { section, pages: day.hours.iter().map(page).collect() });
    }
    let watches: usize = calls.watched.iter().map(|block| block.times.len()).sum();
    (!calls.watched_in_recent.is_empty() && watches <= WATCHES_MAX).then_some(calls)
}

pub(super) fn message(calls: &Calls, search: Search) -> SearchJob {
    SearchJob { search: Some(search), calls: Some(calls.clone()), ..SearchJob::default() }
}

/// Takes the gaps out of the results. Without any, the querier could not use calls, and the whole range is a gap.
pub(super) fn gaps(found: &mut Vec<Found>, search: &Search) -> Vec<Range<UnixNanos>> {
    let Some(Found::Gaps(Gaps { times })) = found.pop() else {
        found.clear();
        return std::iter::once(UnixNanos(search.start)..UnixNanos(search.end)).collect();
    };
    times.iter().map(|gap| UnixNanos(gap.start)..UnixNanos(gap.end)).collect()
}
