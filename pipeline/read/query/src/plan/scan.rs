//! The access path that always applies: scanning blocks.

use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use vivace_ledger::BlockMeta;
use vivace_model::UnixNanos;
use vivace_model::reach::ReachRule;
use vivace_model::scan::TimeRange;
use vivace_proto::internal::OutOfRangeBlocks;
use vivace_traceql_evaluation::joins::{CLOSE_SLACK, PARENT_REACH};

use super::planner::Planner;
use super::references::out_of_range_blocks;
use super::scope::Window;
use super::work::{Blocks, RowGroupWindow, SpanPart, SpanScan, TracePart, TraceScan, Work};

/// A search for the newest full traces has this many windows in a partition, if their size allows it.
const WINDOWS_AIM: u64 = 8;
/// A window has at least this many times the spans of other jobs, because each opens all blocks.
const WINDOW_JOBS_MIN: u64 = 4;
/// Beyond this many times their spans it ends, so that its time and its memory do not grow with the range.
const WINDOW_JOBS_MAX: u64 = 8;

/// Beside counts, a trace that lasts longer is followed beyond the row groups near a scanned time.
const LONG_TRACE: Duration = Duration::from_mins(1);
/// All spans that are closely joined with those of a shorter trace are within this time of it.
const JOIN_SLACK: Duration = LONG_TRACE.saturating_add(CLOSE_SLACK);
/// A trace in more row groups of one index is not followed. Its id has probably leaked, so it is in about all of them.
pub(super) const FOLLOWED_ROW_GROUPS_MAX: u32 = 128;

impl Planner<'_> {
    /// The time around the range in which all spans of full traces are read.
    pub(super) fn trace_slack(&self) -> Duration {
        if self.joins_like_counts() {
            JOIN_SLACK
        } else if self.query.limits_joins() {
            self.config.trace_slack.max(self.rule.long + CLOSE_SLACK)
        } else {
            self.config.trace_slack
        }
    }

    /// How a scan of full traces looks for them in other blocks. If rollups could answer instead, the settings do not
    /// change what it joins.
    pub(super) fn far_blocks(&self, scan: &TraceScan, blocks: &[Arc<BlockMeta>]) -> OutOfRangeBlocks {
        if matches!(scan.part, TracePart::Slowest { .. } | TracePart::Ongoing(_)) {
            return self.slowest_far_blocks(scan, blocks);
        }
        if !self.joins_like_counts() && !self.query.limits_joins() {
            return out_of_range_blocks(self.partition, blocks, self.rule);
        }

        let rule = ReachRule {
            long: if self.joins_like_counts() { LONG_TRACE } else { self.rule.long },
            slack_without_root: if self.query.limits_joins() { PARENT_REACH } else { Duration::ZERO },
            ..*self.rule
        };
        OutOfRangeBlocks {
            row_groups_max: Some(FOLLOWED_ROW_GROUPS_MAX),
            ..out_of_range_blocks(self.partition, blocks, &rule)
        }
    }

    /// Whether its scans are those of gaps and the tail, or the windows of a table. These are mostly far shorter than
    /// the slack of the settings.
    const fn joins_like_counts(&self) -> bool {
        self.query.lists_by_roles || (self.counts.is_ok() && !self.query.is_for_slowest())
    }

    /// Scans a part of the range, in blocks and in recent data.
    pub(super) fn scans_during(&self, time: TimeRange) -> Vec<Work> {
        let window = Window::Of(time.clone());
        if self.query.full_traces {
            return self.trace_scans(&window, Some(time));
        }

        let mut jobs = vec![Work::Recent { during: Some(time.clone()) }];
        jobs.extend(self.span_scans(self.blocks(&window), &SpanPart::During(time)));
        jobs
    }

    /// Divides blocks among jobs for single spans.
    pub(super) fn span_scans(&self, blocks: Blocks, part: &SpanPart) -> Vec<Work> {
        let scan = |blocks| Work::Spans(SpanScan { blocks, part: part.clone() });

        // The newest traces are most often in the newest block, so that is a job of its own. With a cache, each block
        // is, so that blocks older than the newest traces are still skipped.
        let is_for_newest = self.query.is_for_newest();
        let has_cache = self.config.result_cache_bytes.0 > 0;
        let blocks_max = if is_for_newest && has_cache { 1 } else { self.config.job_blocks_max };

        let mut jobs = Vec::new();
        let mut group = Vec::new();
        let mut group_rows = 0_u64;
        for block in blocks {
            let is_full = (is_for_newest && jobs.is_empty())
                || group.len() == blocks_max
                || group_rows.saturating_add(block.rows) > self.config.job_rows_max;
            if is_full && !group.is_empty() {
                jobs.push(scan(take(&mut group)));
                group_rows = 0;
            }

            group_rows = group_rows.saturating_add(block.rows);
            group.push(block);
        }

        if !group.is_empty() {
            jobs.push(scan(group));
        }
        jobs
    }

    /// The jobs for the full traces of a window. A trace may be in any block, so each job has them all.
    pub(super) fn trace_scans(&self, window: &Window, during: Option<TimeRange>) -> Vec<Work> {
        let blocks = self.blocks(&window.widened(self.trace_slack()));
        let out_of_range = match window {
            Window::Of(_) if self.joins_like_counts() => {
                self.other_blocks(&window.widened(PARENT_REACH), &blocks)
            }
            Window::Of(_) => self.other_blocks(&Window::Any, &blocks),
            Window::Any | Window::Since(_) => Vec::new(),
        };

        let parts = if self.query.is_for_newest() {
            self.windows().into_iter().map(TracePart::Window).collect()
        } else {
            vec![during.map_or(TracePart::All, TracePart::During)]
        };

        let scan = |part| TraceScan { blocks: blocks.clone(), out_of_range: out_of_range.clone(), part };
        parts.into_iter().map(scan).map(Work::FullTraces).collect()
    }

    /// Divides all time into windows with about equally many spans of the range, newest first.
    fn windows(&self) -> Vec<RowGroupWindow> {
        let blocks = self.blocks(&self.query.blocks);
        let all_rows: u64 = blocks.iter().map(|block| block.rows).sum();
        let rows_of = |jobs: u64| self.config.job_rows_max.saturating_mul(jobs);
        let rows_min =
            all_rows.div_ceil(WINDOWS_AIM).clamp(rows_of(WINDOW_JOBS_MIN), rows_of(WINDOW_JOBS_MAX));

        let mut windows = Vec::new();
        let mut last: Option<UnixNanos> = None;
        let mut rows = 0;
        for block in blocks {
            if rows >= rows_min && last.is_none_or(|last| block.end_max < last) {
                windows.push(RowGroupWindow { first: UnixNanos(block.end_max.0.saturating_add(1)), last });
                last = Some(block.end_max);
                rows = 0;
            }
            rows += block.rows;
        }

        windows.push(RowGroupWindow { first: UnixNanos(0), last });
        windows
    }
}
