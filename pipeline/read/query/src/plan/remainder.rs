//! Scans what rollups lack of one partition: the gaps, and the tail unless the caller does without it.
//!
//! ```text
//!                                  │ counted │ gap │ counted │ from the watermark on
//! counted blocks                   │         │ ### │         │ #####################
//! uncounted blocks and recent data │  late   │ ### │  late   │ #####################
//! ```
//!
//! Single spans are scanned by the rows of this table, so that each job serves many ranges. Full traces are scanned by
//! its columns, because a trace may be in both rows.
//! Guarantee: each span that the rollups lack is in one job, and no other span is.

use std::cmp::Reverse;
use std::collections::HashSet;

use vivace_model::UnixNanos;
use vivace_model::scan::{TimeRange, widened};
use vivace_proto::internal::search::Kind;
use vivace_rollups::{Tail, Times};
use vivace_traceql_evaluation::joins::{CLOSE_SLACK, PARENT_REACH};
use vivace_traceql_syntax::ast::Reach;

use super::planner::{Planner, Remainder};
use super::scope::{Window, ranges_of};
use super::work::{Blocks, Plan, SpanPart, TracePart, TraceScan, Work};
use crate::plan_report::Reason;

impl Planner<'_> {
    /// The jobs of the partition, after all jobs of rollups have answered.
    pub(super) fn remainder_plan(&self, remainder: &Remainder) -> Plan {
        let path = self.query.suits.counts_path;
        let mut plan =
            if self.query.is_for_slowest() { self.slowest_plan(remainder) } else { self.scans_of(remainder) };

        for reason in &remainder.reasons {
            plan.reject(path, reason.clone());
        }
        if plan.rejections.is_empty() {
            plan.reject(path, Reason::NoDigest);
        }

        let estimator = self.estimator();
        let scanned: f64 = plan.jobs.iter().map(|work| work.scan_spans(estimator)).sum();
        plan.counted_spans = (estimator.spans_of_all(&self.blocks(&self.query.blocks)) - scanned).max(0.0);

        let lagging = &remainder.counts.coverage.lagging;
        plan.roles_may_lag |=
            self.has_roles() && self.counted_times(remainder).iter().any(|time| lagging.overlaps(time));
        plan
    }

    /// Whether its plan gains by digests. Beside counts, only traces that reach far need an index.
    pub(crate) fn needs_digests(&self) -> bool {
        let Ok(remainder) = self.counts else { return true };
        if self.query.is_for_slowest() {
            return true;
        }

        let jobs = self.scans_of(remainder).jobs;
        jobs.iter().any(|work| !work.out_of_range().is_empty() && work.scan_spans(self.estimator()) > 0.0)
    }

    /// The tail of the partition; none if the caller does without it.
    pub(super) fn tail<'r>(&self, remainder: &'r Remainder) -> Option<&'r Tail> {
        let counts = &remainder.counts;
        let tail = counts.coverage.tails.get(&self.partition.state.partition())?;
        counts.as_of.is_none_or(|as_of| tail.complete_until < as_of).then_some(tail)
    }

    /// Whether a time is a gap of the rollups, and those of the partition have passed it.
    pub(super) fn is_gap(&self, time: &TimeRange) -> bool {
        let Ok(remainder) = self.counts else { return false };
        let tail = remainder.counts.coverage.tails.get(&self.partition.state.partition());

        matches!(self.query.search.kind, Some(Kind::Series(_)))
            && remainder.gaps.iter().any(|gap| gap.start <= time.start && time.end <= gap.end)
            && tail.is_some_and(|tail| time.end <= tail.watermark)
    }

    /// Scans the late spans of full traces, if `found` is a time of such. They are not joined with counted spans.
    pub(crate) fn late_scans(&self, found: &TimeRange) -> Plan {
        let Ok(remainder) = self.counts else { return Plan::default() };

        let mut plan = Plan { roles_may_lag: true, ..Plan::default() };
        if self.query.is_for_slowest() {
            plan.jobs.extend(self.late_slowest_scan(remainder));
            return plan;
        }
        if self.tail(remainder).is_some_and(|tail| tail.watermark <= found.start) {
            return plan;
        }

        for time in self.counted_times(remainder) {
            let near = widened(&time, self.trace_slack());
            let uncounted = self.uncounted_blocks(remainder, &widened(&time, PARENT_REACH));
            let (blocks, out_of_range) = uncounted.into_iter().partition(|block| block.overlaps(&near));
            plan.jobs.push(Work::FullTraces(TraceScan {
                blocks,
                out_of_range,
                part: TracePart::During(time),
            }));
        }
        plan
    }

    fn scans_of(&self, remainder: &Remainder) -> Plan {
        let times = ranges_of(&self.scanned_times(remainder));

        let mut plan = match self.tail(remainder) {
            None => Plan::default(),
            Some(tail) if self.query.full_traces => self.late_plan(remainder, tail),
            Some(_) => return Plan::of(self.single_span_scans(remainder, times)),
        };
        plan.jobs.extend(times.into_iter().flat_map(|time| self.scans_during(time)));
        plan
    }

    fn single_span_scans(&self, remainder: &Remainder, times: Vec<TimeRange>) -> Vec<Work> {
        let uncounted = self.uncounted_blocks(remainder, &self.query.range());
        let uncounted_ids: HashSet<_> = uncounted.iter().map(|block| block.id).collect();

        let mut jobs = vec![Work::Recent { during: None }];
        jobs.extend(self.span_scans(uncounted, &SpanPart::All));

        for time in times {
            let mut counted = self.blocks(&Window::Of(time.clone()));
            counted.retain(|block| !uncounted_ids.contains(&block.id));
            jobs.extend(self.span_scans(counted, &SpanPart::During(time)));
        }
        jobs
    }

    /// The ledger shows whether blocks have late spans. Recent data is asked first, which costs far less than its scan.
    fn late_plan(&self, remainder: &Remainder, tail: &Tail) -> Plan {
        let times = self.counted_times(remainder);
        let Some((first, last)) = times.first().zip(times.last()) else { return Plan::default() };

        // A late span outside the range may change the role of one inside.
        let reach = if self.query.limits_joins() { PARENT_REACH } else { CLOSE_SLACK };
        let late = first.start.before(reach)..last.end.after(reach).min(tail.watermark);
        let children = self.unscanned_children(first.start..last.end, tail);

        let mut plan = Plan::default();
        for time in [late].into_iter().chain(children) {
            if self.uncounted_blocks(remainder, &time).is_empty() {
                plan.jobs.push(Work::LateCheck(time));
            } else {
                plan.jobs.extend(self.late_scans(&time).jobs);
                return Plan { roles_may_lag: true, ..plan };
            }
        }
        plan
    }

    /// When children of the spans of a time may start that are neither late nor in the range, so that no job sees them.
    fn unscanned_children(&self, counted: TimeRange, tail: &Tail) -> Option<TimeRange> {
        let horizon = counted.end.after(PARENT_REACH);
        let last_end = self.blocks(&Window::Of(counted)).iter().map(|block| block.end_max).max()?;

        let time = tail.watermark.max(self.query.range().end)..last_end.after(CLOSE_SLACK).min(horizon);
        (self.has_roles() && !time.is_empty()).then_some(time)
    }

    /// Whether a job scans the tail, and a trace of it that began at `start` may have counted spans in the range.
    pub(crate) fn continues_counted(&self, work: &Work, start: UnixNanos) -> bool {
        let Ok(remainder) = self.counts else { return false };
        let Some((tail, time)) = self.tail(remainder).zip(work.during()) else { return false };

        self.has_roles() && tail.watermark < time.end && start.max(self.query.range().start) < time.start
    }

    /// Whether what it counts of a span depends on other spans.
    fn has_roles(&self) -> bool {
        self.query.suits.counts.as_ref().is_ok_and(|counted| counted.reach() > Reach::Span)
    }

    /// The parts of the range in which all spans of the partition are scanned.
    fn scanned_times(&self, remainder: &Remainder) -> Times {
        let range = self.query.range();
        let mut times = remainder.gaps.clone();
        times.extend(self.tail(remainder).map(|tail| tail.watermark.min(range.end)..range.end));

        // Counts go by the starts of spans, but a lookup also finds those that still ran when its range began.
        if matches!(self.query.search.kind, Some(Kind::TagValues(_))) {
            let instant = range.start..UnixNanos(range.start.0.saturating_add(1));
            if self.blocks(&Window::Of(instant.clone())).iter().any(|block| block.start_min < range.start) {
                times.push(instant);
            }
        }

        Times::from_iter(times).intersection(&Times::from_iter([range]))
    }

    /// The other parts of the range.
    fn counted_times(&self, remainder: &Remainder) -> Vec<TimeRange> {
        ranges_of(&Times::from_iter([self.query.range()]).difference(&self.scanned_times(remainder)))
    }

    pub(super) fn uncounted_blocks(&self, remainder: &Remainder, time: &TimeRange) -> Blocks {
        let all = self.tail(remainder).into_iter().flat_map(|tail| &tail.uncounted);
        let needed = all.filter(|block| block.overlaps(time) && block.end_max >= self.query.ends_since);
        let mut blocks: Blocks = needed.filter(|block| self.partition.reads(block)).cloned().collect();
        blocks.sort_by_key(|block| Reverse(block.end_max));
        blocks
    }
}
