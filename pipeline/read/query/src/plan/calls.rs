//! The access path of the hourly count, which answers in place of full traces: with calls between services, with
//! origins of errors, or with the ids of the slowest traces.
//! Owns: which queries use it, and what a querier must check before it counts an hour.
//! Does not own: when an hour is valid (vivace-digest). The querier reports all other times as gaps, which are scanned.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use vivace_api::plan::AccessPath;
use vivace_digest::SectionKind;
use vivace_digest::calls::{
    DIMENSIONS, Day, FAR_SLACK, FOLLOWED_ROW_GROUPS_MAX, Hour, LONG_TRACE, PERIOD, Page, SLACK,
    dimensions_of, page_for, tests_only_dimensions,
};
use vivace_ledger::BlockMeta;
use vivace_model::reach::ReachRule;
use vivace_model::scan::{TimeRange, widened};
use vivace_model::time_units::{HOUR, MINUTE};
use vivace_model::{TenantId, UnixNanos};
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{
    BoundedTime, BoundedTrace, Calls, CallsDay, CallsPage, DigestSection, DurationBounds, OriginFilter,
    OutOfRangeBlocks, Search, SeriesKind, TracesKind, UncountedBlock,
};
use vivace_traceql::CompiledQuery;
use vivace_traceql::ast::Query;

use super::planner::{Counted, Planner, SearchQuery};
use super::reason::Reason;
use super::references::{block_ref, out_of_range_blocks, recent_source};
use super::rollups::require_dimensions;
use super::scope::Window;
use super::work::{CallsRead, Plan, TracePart, TraceScan, Work};

/// A shorter range is scanned: its two ends would cost about as much as all of it.
const RANGE_MIN: u64 = HOUR;
/// With more times to check, the job would be too large a message.
const CHECKED_TIMES_MAX: usize = 50_000;
/// If bounds of durations do not know a filter, many traces may be read in vain. That is risked only in place of a
/// scan with the spans of this many jobs.
const UNKNOWN_FILTER_JOBS_MIN: f64 = 4.0;
/// Times without counts are scanned together up to this share of the spans of a job.
const JOINED_GAPS_JOB_SHARE: f64 = 0.25;
/// A count may have seen only a part of a trace that lasts longer, so that is looked for in all blocks.
const SEEN_WHOLE_MAX: Duration = Duration::from_secs(FAR_SLACK.as_secs() / 2);

impl SearchQuery {
    /// Decides what the hourly count has for a user's query: one for the slowest traces, or one that names the calling
    /// service.
    pub(super) fn suit_calls(&mut self, query: &Query, compiled: &CompiledQuery) {
        let attributes = compiled.rollup_needs().map_or(&[][..], |needs| &needs.attributes);

        if self.is_for_slowest() {
            // A search for the slowest always needs full traces. One for the newest shows whether its query does.
            let newest = CompiledQuery::compile(query, &Kind::Traces(TracesKind::default()));
            let knows_filter = newest
                .is_ok_and(|newest| !newest.needs_full_trace() && tests_only_dimensions(&newest.condition()));
            self.suits.calls = Ok(Counted::Durations { knows_filter });
        } else if attributes.iter().any(|attribute| attribute.parent) {
            self.suits.calls = self.page_of_calls(compiled, false);
            self.require_steps_of_calls();
        }
    }

    /// Lets calls answer a query of the service map, which needs less detail of some attributes.
    pub(crate) fn accept_calls(&mut self, compiled: &CompiledQuery) {
        // A mask may rule out calls, but must not change the rule.
        self.limit_joins();
        self.suits.calls = self.page_of_calls(compiled, true);
        self.require_steps_of_calls();
    }

    /// Lets counted errors answer the query of error groups.
    pub(crate) fn accept_errors(&mut self, filter: OriginFilter) {
        self.limit_joins();

        // Counted errors have the weights of trace states only.
        let extrapolation = series_kind(&self.search).and_then(|kind| kind.extrapolation.as_ref());
        let has_ratios = extrapolation.is_some_and(|weights| !weights.ratio_keys.is_empty());

        // Unlike a later refusal, these leave the query to a sample.
        self.suits.calls = if self.caller.is_masked() {
            Err(Reason::Mask)
        } else if has_ratios {
            Err(Reason::OtherKind)
        } else {
            Ok(Counted::Errors(filter))
        };
        self.require_steps_of_calls();
    }

    /// Rules out the hourly count if the steps cut its shortest periods.
    pub(super) fn require_steps_of_calls(&mut self) {
        let period = match &self.suits.calls {
            Ok(Counted::Errors(_)) => MINUTE,
            Ok(Counted::Calls(Page::Services)) => PERIOD,
            Ok(Counted::Calls(_)) => HOUR,
            Ok(Counted::Durations { .. }) | Err(_) => return,
        };

        if !series_kind(&self.search).is_some_and(|kind| has_steps_of(kind, period)) {
            self.suits.calls = Err(Reason::Step);
        }
    }

    fn page_of_calls(&mut self, compiled: &CompiledQuery, is_map: bool) -> Result<Counted, Reason> {
        let needs = compiled.rollup_needs().ok_or(Reason::OtherKind)?;
        require_dimensions(&needs.attributes, &DIMENSIONS)?;
        let page = page_for(needs, is_map).ok_or(Reason::OtherKind)?;

        // The answer must not depend on whether the step and the range let calls be used.
        self.limit_joins();
        Ok(Counted::Calls(page))
    }

    /// Whether its scans join spans as the hourly count does.
    pub(crate) const fn limits_joins(&self) -> bool {
        matches!(series_kind(&self.search), Some(SeriesKind { limits_joins: true, .. }))
    }

    /// Makes scans join spans as the hourly count does.
    const fn limit_joins(&mut self) {
        if let Some(Kind::Series(kind)) = &mut self.search.kind {
            kind.limits_joins = true;
        }
    }
}

const fn series_kind(search: &Search) -> Option<&SeriesKind> {
    if let Some(Kind::Series(kind)) = &search.kind { Some(kind) } else { None }
}

/// Whether all borders between intervals are multiples of a period.
const fn has_steps_of(kind: &SeriesKind, period: u64) -> bool {
    kind.intervals == 1 || (kind.step.is_multiple_of(period) && kind.grid_start.is_multiple_of(period))
}

impl Planner<'_> {
    /// One job for all counted hours of the range.
    pub(super) fn calls_job(&self) -> Result<Work, Reason> {
        let counted = self.query.suits.calls.as_ref().map_err(Reason::clone)?;
        let tenant = self.tenant_with_calls()?;

        let spans = self.estimator().spans_of_all(&self.blocks(&self.query.blocks));
        let is_small = spans < UNKNOWN_FILTER_JOBS_MIN * self.config.job_rows_max as f64;
        if is_small && matches!(counted, Counted::Durations { knows_filter: false }) {
            return Err(Reason::ShortRange);
        }

        // A partial hour makes the answer warn. That is not worth it where one job could scan the whole range.
        let accepts_partial = spans > self.config.job_rows_max as f64;
        let is_usable = |hour: &Hour| {
            self.page_of(hour, counted).is_some()
                && (accepts_partial || !hour.is_partial())
                && hour.sources.iter().all(|id| self.partition.is_live(*id))
        };

        let mut days = BTreeMap::new();
        let mut lacks_pages = false;
        for (digest, section) in self.partition.sections(tenant, SectionKind::Calls) {
            let Some(mut day) = Day::of(digest) else { continue };
            lacks_pages |= day.hours.iter().any(|hour| self.lacks_page(hour, counted));
            day.hours.retain(is_usable);
            if let Some(first) = day.hours.first() {
                days.insert(first.number, (day, section));
            }
        }
        if days.is_empty() {
            return Err(if lacks_pages { Reason::Gaps } else { self.without_digest() });
        }
        if self.query.is_for_slowest() && !self.may_split {
            return Err(Reason::Declined);
        }

        let mut calls = self.calls_without_hours();
        calls.uncounted =
            self.uncounted_blocks(tenant, &Vec::from_iter(days.values().map(|(day, _)| day)))?;
        for (day, section) in days.into_values() {
            calls.recent_ranges.extend(day.hours.iter().flat_map(Hour::invalidation_ranges));

            // The pages say all that the querier needs of the header.
            let section = Some(DigestSection { header: Default::default(), ..section });
            let pages = day.hours.iter().filter_map(|hour| self.page_of(hour, counted)).collect();
            calls.days.push(CallsDay { section, pages });
        }

        Ok(Work::Calls(CallsRead { calls, spans, duration_max: None }))
    }

    /// The tenant whose calls may answer. Calls know neither masks nor the spans that a trace has in other tenants, so
    /// no other may have blocks within reach. The querier checks their recent data.
    fn tenant_with_calls(&self) -> Result<&TenantId, Reason> {
        let SearchQuery { caller, search, .. } = self.query;
        if caller.is_masked() {
            return Err(Reason::Mask);
        }

        let reach = widened(&self.range(), FAR_SLACK);
        let has_blocks =
            |tenant: &&TenantId| self.partition.state.blocks(tenant, Some(reach.clone())).next().is_some();
        let mut with_blocks = self.tenants.iter().filter(has_blocks);
        let tenant = with_blocks.next();
        if with_blocks.next().is_some() {
            return Err(Reason::Tenants);
        }

        if search.end.saturating_sub(search.start) < RANGE_MIN {
            return Err(Reason::ShortRange);
        }

        // Calls and errors have a rule of their own, but the duration of a trace depends on the settings.
        let has_other_slack =
            self.config.trace_slack != SLACK || self.config.trace_slack_without_root > FAR_SLACK;
        if has_other_slack && self.query.is_for_slowest() {
            return Err(Reason::TraceSlack);
        }

        tenant.ok_or_else(|| self.without_digest())
    }

    fn calls_without_hours(&self) -> Calls {
        let origins = match &self.query.suits.calls {
            Ok(Counted::Errors(filter)) => Some(filter.clone()),
            _ => None,
        };
        Calls {
            origins,
            recent: Some(recent_source(self.partition)),
            joint_tenants: self.joint_tenants(),
            ..Calls::default()
        }
    }

    /// The blocks in which the querier checks that no span has arrived since an hour was counted.
    fn uncounted_blocks(&self, tenant: &TenantId, days: &[&Day]) -> Result<Vec<UncountedBlock>, Reason> {
        let mut uncounted = Vec::new();
        for block in self.partition.state.blocks(tenant, None) {
            let times: Vec<_> = days.iter().flat_map(|day| day.invalidation_ranges_in(&block)).collect();
            if self.partition.reads(&block) && !times.is_empty() {
                uncounted.push(UncountedBlock { block: Some(block_ref(&block)), times });
            }
        }

        let checked_times: usize = uncounted.iter().map(|block| block.times.len()).sum();
        if checked_times > CHECKED_TIMES_MAX { Err(Reason::LateSpans) } else { Ok(uncounted) }
    }

    /// Whether an hour of the range is counted, but not in the detail that the search needs.
    fn lacks_page(&self, hour: &Hour, counted: &Counted) -> bool {
        let time = hour.time();
        let range = self.range();
        let is_in_range = time.start < range.end && range.start < time.end;
        is_in_range && hour.page(Page::Services).is_some() && self.page_of(hour, counted).is_none()
    }

    /// The page of an hour that the search reads; none if the hour lacks it, or lies outside the range.
    fn page_of(&self, hour: &Hour, counted: &Counted) -> Option<CallsPage> {
        let time = hour.time();
        let (page, range) = match counted {
            Counted::Calls(Page::Services) if self.cuts(&time) => (Page::Periods, self.range()),
            Counted::Calls(_) if self.cuts(&time) => return None,
            Counted::Calls(page) => (*page, self.range()),
            Counted::Errors(_) => (Page::Errors, self.range()),
            Counted::Durations { .. } => (Page::Durations, widened(&self.range(), SLACK)),
        };
        if time.end <= range.start || range.end <= time.start {
            return None;
        }

        let bytes = hour.page(page)?;
        let open_bytes = hour.page(Page::Open).unwrap_or_default();
        let by_period = page.by_period().and_then(|page| hour.page(page)).unwrap_or_default();
        Some(CallsPage {
            hour: hour.number,
            start: bytes.start,
            end: bytes.end,
            open_start: open_bytes.start,
            open_end: open_bytes.end,
            by_period_start: by_period.start,
            by_period_end: by_period.end,
            dimensions: dimensions_of(page) as u32,
            counted_end: time.end.0,
            may_lack_parents: hour.may_lack_parents(),
            has_oversized_trace: hour.has_oversized_trace,
        })
    }

    /// Whether a border of the range or of an interval lies within a time.
    fn cuts(&self, time: &TimeRange) -> bool {
        let range = self.range();
        let has_several_intervals = series_kind(&self.query.search).is_some_and(|kind| {
            let interval_of = |time: u64| time.checked_sub(kind.grid_start)?.checked_div(kind.step);
            interval_of(time.start.0) != interval_of(time.end.0.saturating_sub(1))
        });
        time.start < range.start || range.end < time.end || has_several_intervals
    }

    /// Scans the gaps of calls. Without `gaps`, the querier has declined them, and the whole range is scanned.
    pub(super) fn after_calls(&self, gaps: Option<Vec<TimeRange>>) -> Plan {
        let reason = if gaps.is_some() { Reason::Gaps } else { Reason::Declined };
        let gaps = gaps.unwrap_or_else(|| Vec::from([self.range()]));

        let mut plan = Plan::of(gaps.into_iter().flat_map(|gap| self.scans_during(gap)).collect());
        plan.reject(AccessPath::Calls, reason);
        plan
    }

    /// Reads the named traces, and scans the times of others, each only if its bound shows that it is needed.
    pub(super) fn after_duration_bounds(&self, read: &CallsRead, bounds: DurationBounds) -> Plan {
        // The traces and times that were named have not been enough.
        if read.duration_max.is_some() {
            let mut plan = Plan::of(self.trace_scans(&self.query.blocks, None));
            plan.reject(AccessPath::Calls, Reason::FewSlowMatches);
            return plan;
        }

        // Bounds go by the starts of spans, but a search also finds the spans that began long before its range.
        let start = self.range().start;
        let instant = start..start.after(Duration::from_nanos(1));
        let mut plan = Plan::of(vec![self.scan_around(&instant, TracePart::Ongoing(instant.clone()))]);

        if bounds.times.iter().any(|time| time.duration_max.is_none()) {
            plan.reject(AccessPath::Calls, Reason::Gaps);
        }
        for bounded in self.with_joined_gaps(bounds.times) {
            let time = UnixNanos(bounded.start)..UnixNanos(bounded.end);
            let duration_max = bounded.duration_max.map(Duration::from_nanos);
            plan.jobs.push(self.scan_around(&time, TracePart::Slowest { time: time.clone(), duration_max }));
        }

        // With a job for each trace, the partitions together read hardly more traces than the search returns.
        plan.jobs.extend(bounds.traces.into_iter().map(|trace| self.read_named(trace)));

        // The scan of all the rest follows a job without hours. So it counts, and may be refused, only if it is needed.
        if let Some(rest_max) = bounds.rest_max {
            let duration_max = Some(Duration::from_nanos(rest_max));
            plan.jobs.push(Work::Calls(CallsRead {
                calls: self.calls_without_hours(),
                spans: 0.0,
                duration_max,
            }));
        }

        plan
    }

    /// Joins neighbouring times without counts while they have few spans. Otherwise each hour before the oldest block
    /// would take a job.
    fn with_joined_gaps(&self, times: Vec<BoundedTime>) -> Vec<BoundedTime> {
        let spans_during = |time: TimeRange| -> f64 {
            let blocks = self.blocks(&Window::Of(time.clone()));
            blocks.iter().map(|block| self.estimator().spans_during(block, &time)).sum()
        };
        let spans_max = self.config.job_rows_max as f64 * JOINED_GAPS_JOB_SHARE;

        let mut joined: Vec<BoundedTime> = Vec::new();
        for time in times {
            match joined.last_mut() {
                Some(last)
                    if last.duration_max.or(time.duration_max).is_none()
                        && last.end == time.start
                        && spans_during(UnixNanos(last.start)..UnixNanos(time.end)) <= spans_max =>
                {
                    last.end = time.end;
                }
                _ => joined.push(time),
            }
        }
        joined
    }

    fn scan_around(&self, time: &TimeRange, part: TracePart) -> Work {
        let blocks = self.blocks(&Window::Of(widened(time, self.config.trace_slack)));
        // Most of these scans never start, so their other blocks are listed only in the job.
        Work::FullTraces(TraceScan { blocks, out_of_range: Vec::new(), part })
    }

    /// Looks for a trace only where the count has seen it. If it has gone on since, either its hour is stale, or the
    /// time of its new spans leads to all of it.
    fn read_named(&self, trace: BoundedTrace) -> Work {
        let duration_max = Duration::from_nanos(trace.duration_max);
        let time = if duration_max > SEEN_WHOLE_MAX {
            UnixNanos(0)..UnixNanos(u64::MAX)
        } else {
            widened(&(UnixNanos(trace.start)..UnixNanos(trace.end)), SLACK)
        };

        // Beyond the slack of the range, it is followed by the same rule as in a scan.
        let near = widened(&self.range(), SLACK);
        let all_blocks = self.blocks(&Window::Of(time.clone()));
        let (blocks, out_of_range) = all_blocks.into_iter().partition(|block| block.overlaps(&near));

        let part = TracePart::Named { id: trace.trace_id, time, duration_max };
        Work::FullTraces(TraceScan { blocks, out_of_range, part })
    }

    /// The time around the range in which all spans of full traces are read. The settings do not shorten it for the
    /// rule of the hourly count.
    pub(super) fn trace_slack(&self) -> Duration {
        if self.query.limits_joins() { self.config.trace_slack.max(SLACK) } else { self.config.trace_slack }
    }

    /// How a scan of full traces looks for them in other blocks. Where the hourly count may answer instead, the scan
    /// looks as far as that, and gives up the same endless traces.
    pub(super) fn far_blocks(&self, scan: &TraceScan, blocks: &[Arc<BlockMeta>]) -> OutOfRangeBlocks {
        let reach = match &scan.part {
            // It stands for a scan of the range, which would see all fragments there.
            TracePart::Slowest { time, duration_max } => {
                let range = widened(&self.range(), SLACK);
                let to_farther_end = time.end.since(range.start).max(range.end.since(time.start));
                to_farther_end.min(duration_max.unwrap_or(FAR_SLACK)).min(FAR_SLACK)
            }
            TracePart::Ongoing(_) => FAR_SLACK,
            _ if self.query.limits_joins() => FAR_SLACK,
            _ => return out_of_range_blocks(self.partition, blocks, self.rule),
        };

        let rule = ReachRule {
            long: self.rule.long.max(LONG_TRACE),
            slack_without_root: self.rule.slack_without_root.max(reach),
            ..*self.rule
        };
        OutOfRangeBlocks {
            row_groups_max: Some(FOLLOWED_ROW_GROUPS_MAX as u32),
            ..out_of_range_blocks(self.partition, blocks, &rule)
        }
    }

    /// Lets the bounds of durations replace a scan of all traces that an index has not narrowed.
    pub(super) fn with_duration_bounds(&self, mut plan: Plan) -> Plan {
        let scans_all = matches!(plan.jobs[..], [Work::FullTraces(TraceScan { part: TracePart::All, .. })]);
        if scans_all && self.query.suits.bounds_after_lookup() {
            match self.calls_job() {
                Ok(job) => return Plan::of(vec![job]),
                Err(reason) => plan.reject(AccessPath::Calls, reason),
            }
        }
        plan
    }

    const fn range(&self) -> TimeRange {
        UnixNanos(self.query.search.start)..UnixNanos(self.query.search.end)
    }
}
