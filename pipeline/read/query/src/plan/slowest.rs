//! Plans a search for the slowest traces by the bounds that rollups have for their durations.
//! Owns: which traces and times a partition reads. Does not own: the bounds (vivace-rollups), when to stop (`search`).
//!
//! Each named trace and each time with a bound is a job that runs only if its bound reaches the last result. Gaps and
//! the tail have no bound, so they are always scanned.

use std::sync::Arc;
use std::time::Duration;

use vivace_api::plan::AccessPath;
use vivace_ledger::{BlockMeta, PartitionState};
use vivace_model::reach::ReachRule;
use vivace_model::scan::{TimeRange, widened};
use vivace_model::time_units::HOUR;
use vivace_model::{TenantId, UnixNanos, nanos};
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::{BoundedTime, BoundedTrace, DurationBounds, OutOfRangeBlocks};
use vivace_rollups::slowest::{keep_greatest, knows_filter};
use vivace_rollups::{Times, WINDOW};
use vivace_traceql_evaluation::CompiledQuery;
use vivace_traceql_evaluation::joins::PARENT_REACH;

use super::planner::{Counted, Planner, Remainder, SearchQuery};
use super::references::out_of_range_blocks;
use super::scan::FOLLOWED_ROW_GROUPS_MAX;
use super::scope::{Window, ranges_of};
use super::work::{Plan, TracePart, TraceScan, Work};
use crate::Config;
use crate::plan_report::Reason;

/// The default slack of scans: a span this near to the range may make a trace of the range longer.
pub(super) const SLACK: Duration = Duration::from_mins(30);
/// Minimum size of a scan, in jobs, that bounds replace although they do not know its filter. Many of the traces that
/// they name may then be read in vain.
const UNKNOWN_FILTER_JOBS_MIN: f64 = 4.0;
/// A count may have seen only a part of a trace that lasts longer, so that is looked for in all blocks.
const SEEN_WHOLE_MAX: Duration = Duration::from_secs(PARENT_REACH.as_secs() / 2);

pub(super) fn suit(query: &CompiledQuery) -> Counted {
    Counted::Durations { knows_filter: knows_filter(query) }
}

/// Whether bounds may replace a scan of this many spans.
pub(super) fn check(query: &SearchQuery, config: &Config, spans: f64) -> Result<(), Reason> {
    // The duration that a scan finds for a trace depends on these settings.
    if config.trace_slack != SLACK || config.trace_slack_without_root > PARENT_REACH {
        return Err(Reason::TraceSlack);
    }

    let is_small = spans < UNKNOWN_FILTER_JOBS_MIN * config.job_rows_max as f64;
    match query.suits.counts {
        Ok(Counted::Durations { knows_filter: false }) if is_small => Err(Reason::ShortRange),
        _ => Ok(()),
    }
}

/// The whole windows whose bounds are read. Counts go by the starts of spans, but a search also finds the spans that
/// began long before its range. The ledger tells how early that may be.
pub(super) fn counted_time<'a>(
    range: &TimeRange,
    tenant: &TenantId,
    states: impl IntoIterator<Item = &'a PartitionState>,
) -> TimeRange {
    let near = widened(range, SLACK);
    let ongoing = states.into_iter().flat_map(|state| state.blocks(tenant, Some(instant(range.start))));
    let starts =
        ongoing.map(|block| block.start_min).filter(|start| range.start.since(*start) <= PARENT_REACH);
    let start = starts.fold(near.start, UnixNanos::min);

    let window = nanos(WINDOW);
    UnixNanos(start.0 / window * window)..UnixNanos(near.end.0.div_ceil(window).saturating_mul(window))
}

impl Planner<'_> {
    /// The jobs of the partition.
    pub(super) fn slowest_plan(&self, remainder: &Remainder) -> Plan {
        let bounds = self.greatest_bounds(remainder);
        let unbounded = self.unbounded_times(remainder);

        let near = widened(&self.query.range(), SLACK);
        let scanned = ranges_of(&unbounded.intersection(&Times::from_iter([near.clone()])));

        // Unlike the scans of times, that of the range leaves its work to subjobs, whose results are cached.
        let scanned_spans: f64 = scanned.iter().map(|time| self.spans_during(time)).sum();
        if scanned_spans > self.spans_during(&near) / 2.0 {
            return Plan::of(self.trace_scans(&self.query.blocks, None));
        }

        let mut plan = Plan::of(Vec::from_iter(self.ongoing_scan(&unbounded)));
        if remainder.bounds.iter().flat_map(|day| &day.times).any(|time| time.duration_max.is_none()) {
            plan.reject(AccessPath::Calls, Reason::Gaps);
        }

        for time in scanned.iter().flat_map(|time| self.parts_of(time)) {
            plan.jobs.push(self.time_scan(time, None));
        }
        if let Some(time) = self.late_time(remainder) {
            if self.uncounted_blocks(remainder, &time).is_empty() {
                plan.jobs.push(Work::LateCheck(time));
            } else {
                plan.roles_may_lag = true;
                plan.jobs.extend(self.late_slowest_scan(remainder));
            }
        }

        for bounded in &bounds.times {
            plan.jobs.push(self.time_scan(time_of(bounded), bounded.duration_max.map(Duration::from_nanos)));
        }
        let partition = self.partition.state.partition().0;
        let named =
            bounds.traces.into_iter().filter(|trace| trace.partition.is_none_or(|own| own == partition));
        plan.jobs.extend(named.map(|trace| self.named_read(trace)));

        // The scan of all the rest counts, and may be refused, only if it is needed.
        plan.jobs.extend(bounds.rest_max.map(|rest_max| Work::Deferred(Duration::from_nanos(rest_max))));
        plan
    }

    /// The greatest bounds of all days. Their times are short enough for one job each.
    fn greatest_bounds(&self, remainder: &Remainder) -> DurationBounds {
        let limit = match &self.query.search.kind {
            Some(Kind::SlowestTraces(kind)) => kind.limit as usize,
            _ => 0,
        };

        let mut bounds = DurationBounds::default();
        for day in &remainder.bounds {
            bounds.traces.extend_from_slice(&day.traces);
            bounds.rest_max = bounds.rest_max.max(day.rest_max);

            for time in day.times.iter().filter(|time| time.duration_max.is_some()) {
                let hours = hours_of(&time_of(time));
                bounds.times.extend(hours.map(|hour| BoundedTime {
                    start: hour.start.0,
                    end: hour.end.0,
                    ..*time
                }));
            }
        }
        keep_greatest(&mut bounds, limit);
        bounds
    }

    /// The times whose spans may belong to traces of any duration.
    fn unbounded_times(&self, remainder: &Remainder) -> Times {
        let reported = remainder.bounds.iter().flat_map(|day| &day.times);

        let mut times = remainder.gaps.clone();
        times.extend(reported.filter(|time| time.duration_max.is_none()).map(time_of));
        times.extend(self.tail(remainder).map(|tail| tail.watermark..UnixNanos(u64::MAX)));
        times.push(UnixNanos(0)..remainder.time.start);
        Times::from_iter(times)
    }

    /// Finds the spans that still ran when the range began, if they may have started in a time without a bound.
    fn ongoing_scan(&self, unbounded: &Times) -> Option<Work> {
        let start = self.query.range().start;
        let earliest = self.blocks(&Window::Of(instant(start))).iter().map(|block| block.start_min).min()?;

        let before_slack = earliest.0..start.before(SLACK).0;
        let is_needed = !before_slack.is_empty() && unbounded.overlaps(&before_slack);
        is_needed.then(|| self.scan_around(&instant(start), TracePart::Ongoing(instant(start))))
    }

    /// The time in which the spans of the tail are late, and may matter; none if the tail is counted.
    fn late_time(&self, remainder: &Remainder) -> Option<TimeRange> {
        let end = self.tail(remainder)?.watermark.min(self.query.range().end.after(SLACK));
        Some(self.query.range().start.before(PARENT_REACH)..end).filter(|time| !time.is_empty())
    }

    /// Finds the traces of late spans. It opens counted blocks only to follow these.
    pub(super) fn late_slowest_scan(&self, remainder: &Remainder) -> Option<Work> {
        let time = self.query.range().start.before(SLACK)..self.late_time(remainder)?.end;
        if time.is_empty() {
            return None;
        }

        Some(Work::FullTraces(TraceScan {
            blocks: self.uncounted_blocks(remainder, &widened(&time, SLACK)),
            out_of_range: Vec::new(),
            part: TracePart::Slowest { time, duration_max: None },
        }))
    }

    /// Halves a time until each part has at most an hour, or the spans of one job.
    fn parts_of(&self, time: &TimeRange) -> Vec<TimeRange> {
        let length = time.end.since(time.start);
        if nanos(length) <= HOUR || self.spans_during(time) <= self.config.job_rows_max as f64 {
            return vec![time.clone()];
        }

        let middle = time.start.after(length / 2);
        [self.parts_of(&(time.start..middle)), self.parts_of(&(middle..time.end))].concat()
    }

    fn spans_during(&self, time: &TimeRange) -> f64 {
        let blocks = self.blocks(&Window::Of(time.clone()));
        blocks.iter().map(|block| self.estimator().spans_during(block, time)).sum()
    }

    fn time_scan(&self, time: TimeRange, duration_max: Option<Duration>) -> Work {
        self.scan_around(&time.clone(), TracePart::Slowest { time, duration_max })
    }

    fn scan_around(&self, time: &TimeRange, part: TracePart) -> Work {
        let blocks = self.blocks(&Window::Of(widened(time, SLACK)));
        // Most of these scans never start, so their other blocks are listed only in the job.
        Work::FullTraces(TraceScan { blocks, out_of_range: Vec::new(), part })
    }

    /// Looks for a trace only where counts have seen it. If it has gone on since, its new spans lead to all of it.
    fn named_read(&self, trace: BoundedTrace) -> Work {
        let duration_max = Duration::from_nanos(trace.duration_max);
        let time = if duration_max > SEEN_WHOLE_MAX {
            UnixNanos(0)..UnixNanos(u64::MAX)
        } else {
            widened(&(UnixNanos(trace.start)..UnixNanos(trace.end)), SLACK)
        };

        // Beyond the slack of the range, it is followed by the same rule as in a scan.
        let near = widened(&self.query.range(), SLACK);
        let all_blocks = self.blocks(&Window::Of(time.clone()));
        let (blocks, out_of_range) = all_blocks.into_iter().partition(|block| block.overlaps(&near));

        let part = TracePart::Named { id: trace.trace_id, time, duration_max };
        Work::FullTraces(TraceScan { blocks, out_of_range, part })
    }

    /// How the scan of a time looks for its traces in the other blocks. It stands for a scan of the range, which would
    /// see all fragments there.
    pub(super) fn slowest_far_blocks(&self, scan: &TraceScan, blocks: &[Arc<BlockMeta>]) -> OutOfRangeBlocks {
        let mut rule = ReachRule { slack_without_root: PARENT_REACH, ..*self.rule };

        if let TracePart::Slowest { time, duration_max } = &scan.part {
            let near = widened(&self.query.range(), SLACK);
            let to_farther_end = time.end.since(near.start).max(near.end.since(time.start));

            if blocks.iter().any(|block| block.overlaps(time)) {
                // It has only the blocks of late spans, so even the nearest fragments have to be looked for.
                rule = ReachRule {
                    long: Duration::ZERO,
                    slack_without_root: to_farther_end.max(PARENT_REACH),
                    arriving_since: UnixNanos(0),
                };
            } else {
                let reach = to_farther_end.min(duration_max.unwrap_or(PARENT_REACH)).min(PARENT_REACH);
                rule.slack_without_root = self.rule.slack_without_root.max(reach);
            }
        }

        OutOfRangeBlocks {
            row_groups_max: Some(FOLLOWED_ROW_GROUPS_MAX),
            ..out_of_range_blocks(self.partition, blocks, &rule)
        }
    }
}

const fn instant(time: UnixNanos) -> TimeRange {
    time..UnixNanos(time.0.saturating_add(1))
}

const fn time_of(time: &BoundedTime) -> TimeRange {
    UnixNanos(time.start)..UnixNanos(time.end)
}

fn hours_of(time: &TimeRange) -> impl Iterator<Item = TimeRange> + use<> {
    let end = time.end.0;
    (time.start.0..end)
        .step_by(HOUR as usize)
        .map(move |start| UnixNanos(start)..UnixNanos(end.min(start.saturating_add(HOUR))))
}
