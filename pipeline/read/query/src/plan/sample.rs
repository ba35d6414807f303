//! The access path of a sample of whole traces, which reads only some row groups.

use std::time::Duration;

use vivace_model::scan::widened;
use vivace_model::{UnixNanos, nanos};
use vivace_proto::internal::{DrawnTrace, RowGroupPicks};

use super::planner::Planner;
use super::scope::{Portion, Window};
use super::work::Work;

/// Spans in other blocks are looked for this far around the matching span, unless the slack of searches is shorter.
const SLACK_MAX: Duration = Duration::from_mins(10);
/// About the most jobs of a partition that read the spans of traces.
const FETCHES_MAX: u64 = 32;
/// Its multiples spread evenly between whole numbers, however many of them are used.
const GOLDEN_RATIO: f64 = 0.618_034;

impl Planner<'_> {
    /// None unless the search reads only some row groups or traces.
    pub(super) fn sample_jobs(&self) -> Option<Vec<Work>> {
        match &self.query.portion {
            Portion::All | Portion::Attempt { .. } => None,
            Portion::RowGroupPer(by_partition) => {
                let stride = by_partition.get(&self.partition.state.partition());
                Some(stride.map(|stride| self.draws(*stride)).unwrap_or_default())
            }
            Portion::Traces(by_partition) => {
                let traces = by_partition.get(&self.partition.state.partition());
                Some(self.fetches(traces.map_or(&[], Vec::as_slice)))
            }
        }
    }

    /// Jobs for recent data, and for the row group of every N-th span. Each shard begins at another span.
    fn draws(&self, stride: f64) -> Vec<Work> {
        let mut jobs = vec![Work::Recent { during: None }];
        let mut spans_to_next = stride * ((self.shard + 1) as f64 * GOLDEN_RATIO).fract();

        for block in self.blocks(&self.query.blocks) {
            let spans = self.estimator().spans_of(&block);
            if spans_to_next < spans {
                // Blocks come newest first, and a querier counts from the oldest row group.
                let first = (spans - spans_to_next) % stride / spans;
                let picks = RowGroupPicks { first, step: stride / spans };
                jobs.push(Work::Draw { blocks: vec![block], picks });
            }
            spans_to_next = (spans_to_next - spans).rem_euclid(stride);
        }

        jobs
    }

    /// A job for each run of traces that are close in time, so that few Bloom filters are asked for few ids.
    fn fetches(&self, traces: &[DrawnTrace]) -> Vec<Work> {
        let slack = self.config.trace_slack.min(SLACK_MAX);
        let search = &self.query.search;
        let gap_max = nanos(slack).max((search.end - search.start) / FETCHES_MAX);

        let runs = traces.chunk_by(|earlier, later| later.start - earlier.start <= gap_max);
        runs.map(|run| self.fetch(run, slack)).collect()
    }

    fn fetch(&self, traces: &[DrawnTrace], slack: Duration) -> Work {
        let start = traces[0].start;
        let end =
            traces.iter().map(|trace| trace.start.saturating_add(trace.duration)).max().unwrap_or(start);
        let time = widened(&(UnixNanos(start)..UnixNanos(end.saturating_add(1))), slack);

        let ids = traces.iter().map(DrawnTrace::id).collect();
        Work::Fetch { ids, blocks: self.blocks(&Window::Of(time.clone())), time }
    }
}
