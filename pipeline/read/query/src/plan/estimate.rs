//! Estimates how much work reads, as if the spans of a block were spread evenly over its time.

use std::time::Duration;

use vivace_api::plan::AccessPath;
use vivace_ledger::BlockMeta;
use vivace_model::scan::TimeRange;
use vivace_proto::internal::SampleRate;

use super::planner::SearchQuery;
use super::scope::{ROW_GROUP_ROWS, Window};
use super::usage::{Amount, Usage};
use super::work::{Plan, SpanPart, SpanScan, TracePart, TraceScan, Work};

impl Work {
    /// The blocks that it scans, or that a lookup decides on. Those of tentative work and subjobs count elsewhere.
    pub(crate) fn block_count(&self) -> u64 {
        match self {
            Self::Lookup(lookup) => lookup.scans.iter().map(Self::block_count).sum(),
            _ => self.own_blocks().count() as u64,
        }
    }

    /// About the size of what it scans of its blocks.
    pub(crate) fn scan_bytes(&self) -> u64 {
        self.own_blocks().map(|block| (block.bytes as f64 * self.share(block, &Window::Any)) as u64).sum()
    }

    /// About the spans that it scans in the window of its search.
    pub(crate) fn scan_spans(&self, window: &Window) -> f64 {
        self.own_blocks().map(|block| block.rows as f64 * self.share(block, window)).sum()
    }

    /// About the spans that it answers for, unless it leaves some to a follow-up.
    fn covered_spans(&self, window: &Window) -> f64 {
        match self {
            Self::Rollups(read) => read.blocks.iter().map(|block| spans_in(block, window)).sum(),
            Self::Calls(read) => read.spans,
            Self::Lookup(lookup) => lookup.scans.iter().map(|scan| scan.scan_spans(window)).sum(),
            _ => self.scan_spans(window),
        }
    }

    fn own_blocks(&self) -> impl Iterator<Item = &BlockMeta> {
        let is_counted_elsewhere = self.is_tentative() || matches!(self, Self::Subjob(_));
        let blocks = if is_counted_elsewhere { &[] } else { self.blocks() };
        blocks.iter().map(AsRef::as_ref)
    }

    /// The share of a block that it scans.
    fn share(&self, block: &BlockMeta, window: &Window) -> f64 {
        let in_range = match self.during() {
            Some(time) => share_during(block, time),
            None => share_in(block, window),
        };

        match self {
            Self::Spans(SpanScan { part: SpanPart::RowGroups(remaining), .. })
            | Self::FullTraces(TraceScan { part: TracePart::Rare(remaining), .. }) => {
                in_range.min(remaining.share_of(block))
            }
            Self::Draw { picks, .. } => {
                let picked_rows = picks.step.recip().ceil() * ROW_GROUP_ROWS as f64;
                in_range.min(picked_rows / block.rows as f64)
            }
            // As a lookup by id, it scans nothing.
            Self::Fetch { .. } => 0.0,
            _ => in_range,
        }
    }
}

impl Usage {
    /// Adds a plan. If it follows a job, the path of that job does not answer for what the plan scans.
    pub(crate) fn add_plan(&mut self, query: &SearchQuery, plan: &Plan, parent: Option<&Work>) {
        let spans_one_in = query.search.sample_rate().map_or(1, SampleRate::one_in) as f64;

        for work in &plan.jobs {
            let blocks = if work.reads_digests() { 0 } else { work.block_count() };
            let spans = work.covered_spans(&query.blocks) / spans_one_in;
            self.add(path_of(work, query), Amount { jobs: 1, blocks, bytes: work.scan_bytes(), spans });
        }

        let scanned: f64 = plan.jobs.iter().map(|work| work.scan_spans(&query.blocks)).sum();
        if scanned <= 0.0 {
            return;
        }

        for rejection in &plan.rejections {
            *self.rejected_spans.entry(rejection.clone()).or_default() += scanned;
        }
        if let Some(parent) = parent {
            let answered = &mut self.reads.entry(path_of(parent, query)).or_default().spans;
            *answered = (*answered - scanned / spans_one_in).max(0.0);
        }
    }
}

fn path_of(work: &Work, query: &SearchQuery) -> AccessPath {
    match work {
        Work::Recent { .. } => AccessPath::Recent,
        Work::Rollups(_) => AccessPath::Rollups,
        Work::Calls(_) => AccessPath::Calls,
        Work::Lookup(lookup) => lookup.path,
        Work::Draw { .. } | Work::Fetch { .. } => AccessPath::Sample,
        _ if query.search.sample_rate().is_some() => AccessPath::Sample,
        Work::Spans(_) | Work::FullTraces(_) | Work::Subjob(_) | Work::Summaries(_) => AccessPath::Scan,
    }
}

/// About the spans of a block that started in a time.
pub(crate) fn spans_during(block: &BlockMeta, time: &TimeRange) -> f64 {
    block.rows as f64 * share_during(block, time)
}

pub(super) fn spans_in(block: &BlockMeta, window: &Window) -> f64 {
    block.rows as f64 * share_in(block, window)
}

fn share_in(block: &BlockMeta, window: &Window) -> f64 {
    match window {
        Window::Of(time) => share_during(block, time),
        Window::Any | Window::Since(_) => 1.0,
    }
}

fn share_during(block: &BlockMeta, time: &TimeRange) -> f64 {
    let block_end = block.end_max.after(Duration::from_nanos(1));
    let overlap = time.end.min(block_end).since(time.start.max(block.start_min));
    overlap.div_duration_f64(block_end.since(block.start_min))
}
