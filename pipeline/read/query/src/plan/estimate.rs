//! The cost model: estimates how much data work reads. Unless rollups know its windows, the spans of a block are spread
//! evenly over its time.
//! Guarantee: a span with a wrong clock does not shrink the estimate of its block to nothing.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use vivace_api::plan::AccessPath;
use vivace_ledger::BlockMeta;
use vivace_model::TenantId;
use vivace_model::scan::TimeRange;
use vivace_proto::internal::SampleRate;

use super::planner::{Planner, SearchQuery};
use super::scope::{BLOCK_LENGTH_MAX, ROW_GROUP_ROWS, Window};
use super::work::{Plan, SpanPart, SpanScan, TracePart, TraceScan, Work};
use crate::plan_report::{Amount, Usage};
use crate::view::PlannedPartition;

/// The spans of a stretched block are taken to lie within this time. Blocks have a limited size, so the guess may move
/// some spans across the edge of a range, but a long range counts them all.
const CORE_LENGTH: Duration = Duration::from_hours(1);
/// An ingester's block has what arrived within minutes.
const FRESH_CORE_LENGTH: Duration = Duration::from_mins(5);
/// A span that is older than its block by more than this has a wrong clock.
const AGE_MAX: Duration = Duration::from_hours(366 * 24);
/// For the slowest traces of a shorter time, most of the work is finding their fragments, however few spans it has.
const SCANNED_TIME_MIN: Duration = Duration::from_mins(15);
/// The spans of a block whose time is no longer are even enough, so its estimate needs no catalog of rollups.
const EVEN_LENGTH_MAX: Duration = Duration::from_hours(1);

/// Estimates the spans that a search reads of the blocks of one partition.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Estimator<'a> {
    pub(crate) query: &'a SearchQuery,
    pub(crate) partition: &'a PlannedPartition,
}

impl Estimator<'_> {
    /// About the spans of a block in the window of the search.
    pub(crate) fn spans_of(self, block: &BlockMeta) -> f64 {
        block.rows as f64 * self.share_in(block, &self.query.blocks)
    }

    pub(super) fn spans_of_all(self, blocks: &[Arc<BlockMeta>]) -> f64 {
        blocks.iter().map(|block| self.spans_of(block)).sum()
    }

    /// About the spans of a block that started in a time.
    pub(super) fn spans_during(self, block: &BlockMeta, time: &TimeRange) -> f64 {
        block.rows as f64 * self.share_during(block, time)
    }

    fn share_in(self, block: &BlockMeta, window: &Window) -> f64 {
        match window {
            Window::Of(time) => self.share_during(block, time),
            Window::Any | Window::Since(_) => 1.0,
        }
    }

    fn share_during(self, block: &BlockMeta, time: &TimeRange) -> f64 {
        if is_hard_to_guess(block, time)
            && let Some(spans) = self.partition.counted_spans(block, time)
        {
            return spans / block.rows.max(1) as f64;
        }
        guessed_share(block, time)
    }

    /// Whether a catalog of rollups would improve the estimate of a tenant's spans.
    pub(crate) fn needs_counts(self, tenant: &TenantId) -> bool {
        let Window::Of(time) = &self.query.blocks else { return false };
        self.partition.state.blocks(tenant, Some(time.clone())).any(|block| is_hard_to_guess(&block, time))
    }
}

/// Whether the time cuts a long block.
fn is_hard_to_guess(block: &BlockMeta, time: &TimeRange) -> bool {
    let is_within = time.start <= block.start_min && block.end_max < time.end;
    !is_within && block.end_max.since(block.start_min) > EVEN_LENGTH_MAX
}

impl<'a> Planner<'a> {
    pub(crate) const fn estimator(&self) -> Estimator<'a> {
        Estimator { query: self.query, partition: self.partition }
    }

    /// What a search for the slowest traces scans at most, if the tentative jobs of a plan are all needed.
    pub(crate) fn tentative_amount(&self, plan: &Plan) -> Amount {
        let estimator = self.estimator();
        let mut amount = Amount::default();

        for work in plan.jobs.iter().filter(|work| work.is_tentative()) {
            amount.spans += work.tentative_spans(estimator);

            // This job leads to a scan of the whole range.
            if matches!(work, Work::Deferred(_)) {
                for scan in self.trace_scans(&self.query.blocks, None) {
                    amount.spans += scan.scan_spans(estimator);
                    amount.bytes += scan.scan_bytes(estimator);
                }
            }
        }
        amount
    }
}

impl Work {
    /// The blocks that it scans, or that a lookup decides on. Those of tentative work and subjobs count elsewhere.
    pub(crate) fn block_count(&self) -> u64 {
        match self {
            Self::Lookup(lookup) => lookup.scans.iter().map(Self::block_count).sum(),
            _ => self.own_blocks().count() as u64,
        }
    }

    /// About the size of what it scans of its blocks.
    pub(crate) fn scan_bytes(&self, estimator: Estimator<'_>) -> u64 {
        let bytes_of = |block: &BlockMeta| block.bytes as f64 * self.share(block, &Window::Any, estimator);
        self.own_blocks().map(|block| bytes_of(block) as u64).sum()
    }

    /// About the spans that it scans in the window of its search.
    pub(crate) fn scan_spans(&self, estimator: Estimator<'_>) -> f64 {
        let window = &estimator.query.blocks;
        self.own_blocks().map(|block| block.rows as f64 * self.share(block, window, estimator)).sum()
    }

    /// The same, with the other spans of their row groups, as a scan reads and reports those, too.
    fn inspected_spans(&self, estimator: Estimator<'_>) -> f64 {
        let spans_of = |block: &BlockMeta| {
            let in_range = self.share_in_range(block, &estimator.query.blocks, estimator);
            let at_edges = if in_range > 0.0 { ROW_GROUP_ROWS as f64 / block.rows as f64 } else { 0.0 };
            block.rows as f64 * (in_range + at_edges).min(self.share_max(block))
        };
        self.own_blocks().map(spans_of).sum()
    }

    /// About the spans to which its processor time is proportional; 0 if there are none such. Unlike
    /// [`Self::scan_spans`], this counts for the jobs that do the work, not for the one that stands for them.
    pub(crate) fn evaluated_spans(&self, estimator: Estimator<'_>) -> f64 {
        match self {
            Self::Spans(_) => self.scan_spans(estimator),
            Self::FullTraces(TraceScan { blocks, part: TracePart::Window(starts), .. }) => {
                let own_blocks = blocks.iter().filter(|block| starts.contains(block.end_max));
                own_blocks.map(|block| estimator.spans_of(block)).sum()
            }
            Self::FullTraces(TraceScan { blocks, part: TracePart::Slowest { time, .. }, .. })
                if time.end.since(time.start) >= SCANNED_TIME_MIN =>
            {
                blocks.iter().map(|block| estimator.spans_during(block, time)).sum()
            }
            Self::Subjob(planned) => {
                let row_groups = planned.subjob.subset.as_ref().map_or(0, |subset| subset.row_groups.len());
                planned.block.rows.min(row_groups as u64 * ROW_GROUP_ROWS) as f64
            }
            _ => 0.0,
        }
    }

    /// About the spans that it scans only if faster traces are needed. No [`Self::scan_spans`] has them.
    pub(crate) fn tentative_spans(&self, estimator: Estimator<'_>) -> f64 {
        let is_for_a_time =
            matches!(self, Self::FullTraces(TraceScan { part: TracePart::Slowest { .. }, .. }));
        if is_for_a_time && self.is_tentative() { self.evaluated_spans(estimator) } else { 0.0 }
    }

    /// About the spans that it answers for or inspects, unless it leaves some to a follow-up.
    fn covered_spans(&self, estimator: Estimator<'_>) -> f64 {
        match self {
            Self::Samples(read) => read.spans,
            Self::Lookup(lookup) => lookup.scans.iter().map(|scan| scan.scan_spans(estimator)).sum(),
            _ => self.inspected_spans(estimator),
        }
    }

    fn own_blocks(&self) -> impl Iterator<Item = &BlockMeta> {
        let is_counted_elsewhere = self.is_tentative() || matches!(self, Self::Subjob(_));
        let blocks = if is_counted_elsewhere { &[] } else { self.blocks() };
        blocks.iter().map(AsRef::as_ref)
    }

    /// The share of a block that it scans.
    fn share(&self, block: &BlockMeta, window: &Window, estimator: Estimator<'_>) -> f64 {
        self.share_in_range(block, window, estimator).min(self.share_max(block))
    }

    fn share_in_range(&self, block: &BlockMeta, window: &Window, estimator: Estimator<'_>) -> f64 {
        match self.scanned_time() {
            Some(time) => estimator.share_during(block, time),
            None => estimator.share_in(block, window),
        }
    }

    /// The share of a block that it scans if its time has all of the block.
    fn share_max(&self, block: &BlockMeta) -> f64 {
        match self {
            Self::Spans(SpanScan { part: SpanPart::RowGroups(remaining), .. })
            | Self::FullTraces(TraceScan { part: TracePart::Rare(remaining), .. }) => {
                remaining.share_of(block)
            }
            Self::Draw { picks, .. } => {
                let picked_rows = picks.step.recip().ceil() * ROW_GROUP_ROWS as f64;
                (picked_rows / block.rows as f64).min(1.0)
            }
            // As a lookup by id, it scans nothing.
            Self::Fetch { .. } => 0.0,
            _ => 1.0,
        }
    }
}

impl Usage {
    /// Adds a plan. If it follows a job, the path of that job does not answer for what the plan scans.
    pub(crate) fn add_plan(&mut self, estimator: Estimator<'_>, plan: &Plan, parent: Option<&Work>) {
        let query = estimator.query;
        let spans_one_in = query.search.sample_rate().map_or(1, SampleRate::one_in) as f64;

        // The scans of several gaps may open the same block.
        let mut opened = HashSet::new();
        for work in &plan.jobs {
            let blocks = work.own_blocks().filter(|block| opened.insert(block.id)).count() as u64;
            let is_scan = !matches!(work, Work::Samples(_));
            let spans = work.covered_spans(estimator) / if is_scan { spans_one_in } else { 1.0 };
            self.add(
                path_of(work, query),
                Amount { jobs: 1, blocks, bytes: work.scan_bytes(estimator), spans },
            );
        }

        let scanned: f64 = plan.jobs.iter().map(|work| work.scan_spans(estimator)).sum();
        let inspected: f64 = plan.jobs.iter().map(|work| work.inspected_spans(estimator)).sum();
        for rejection in plan.rejections.iter().filter(|_| scanned > 0.0) {
            *self.rejected_spans.entry(rejection.clone()).or_default() += inspected;
        }

        if plan.counted_spans > 0.0 {
            self.add(query.suits.counts_path, Amount { spans: plan.counted_spans, ..Amount::default() });
        }

        // An index may also leave its spans to the bounds of durations.
        let passed_on = scanned + plan.counted_spans;
        if let Some(parent) = parent.filter(|_| passed_on > 0.0) {
            let answered = &mut self.reads.entry(path_of(parent, query)).or_default().spans;
            *answered = (*answered - passed_on / spans_one_in).max(0.0);
        }
    }
}

fn path_of(work: &Work, query: &SearchQuery) -> AccessPath {
    match work {
        Work::Recent { .. } | Work::LateCheck(_) => AccessPath::Recent,
        Work::Rollups(_) | Work::Deferred(_) => query.suits.counts_path,
        Work::Samples(_) => AccessPath::StoredSamples,
        Work::Lookup(lookup) => lookup.path,
        Work::Draw { .. } | Work::Fetch { .. } => AccessPath::Sample,
        _ if query.search.sample_rate().is_some() => AccessPath::Sample,
        Work::Spans(_) | Work::FullTraces(_) | Work::Subjob(_) | Work::Summaries(_) => AccessPath::Scan,
    }
}

/// The share of a block that started in a time, as far as the ledger tells.
fn guessed_share(block: &BlockMeta, time: &TimeRange) -> f64 {
    let block_time = block.start_min..block.end_max.after(Duration::from_nanos(1));
    let even_share = share_of(&block_time, time);
    let length_max = if block.level == 0 { CORE_LENGTH } else { BLOCK_LENGTH_MAX };
    if block_time.end.since(block_time.start) <= length_max {
        return even_share;
    }

    // An import may really fill such a block evenly. The ledger cannot tell, so the larger share counts.
    even_share.max(share_of(&core_of(block), time))
}

/// Where most spans of a stretched block are: at an edge that is plausible, or else before its creation.
fn core_of(block: &BlockMeta) -> TimeRange {
    let is_end_plausible = block.end_max <= block.created.after(CORE_LENGTH);
    let is_start_plausible = block.created.since(block.start_min) <= AGE_MAX;

    let end = if is_end_plausible {
        block.end_max
    } else if is_start_plausible {
        block.created.min(block.start_min.after(CORE_LENGTH))
    } else {
        block.created
    };
    let length = if block.level == 0 { FRESH_CORE_LENGTH } else { CORE_LENGTH };
    block.start_min.max(end.before(length))..end
}

/// The share of `whole` that lies in `time`; 0 if it is empty.
fn share_of(whole: &TimeRange, time: &TimeRange) -> f64 {
    let overlap = time.end.min(whole.end).since(time.start.max(whole.start));
    if overlap.is_zero() { 0.0 } else { overlap.div_duration_f64(whole.end.since(whole.start)) }
}

#[cfg(test)]
mod tests {
    use vivace_model::UnixNanos;
    use vivace_model::time_units::{DAY, HOUR, MINUTE};

    use super::*;
    use crate::plan::examples::block;

    const NOW: u64 = 20_000 * DAY;
    const YEAR_2100: u64 = 47_482 * DAY;

    /// The estimated spans of the last day, of a block with 1,000 spans that was made just now.
    fn spans_of_last_day(start_min: u64, end_max: u64) -> f64 {
        let block = BlockMeta {
            level: 1,
            rows: 1000,
            start_min: UnixNanos(start_min),
            created: UnixNanos(NOW),
            ..block(end_max)
        };
        (block.rows as f64 * guessed_share(&block, &(UnixNanos(NOW - DAY)..UnixNanos(NOW)))).round()
    }

    #[test]
    fn a_span_with_a_wrong_clock_does_not_shrink_the_estimate_of_its_block() {
        for start_min in [NOW - 2 * HOUR, NOW - 2 * MINUTE, NOW - 5 * DAY, 0] {
            assert_eq!(spans_of_last_day(start_min, NOW - MINUTE), 1000.0, "{start_min}");
        }
        for start_min in [NOW - 2 * HOUR, NOW - 2 * MINUTE, 0] {
            assert_eq!(spans_of_last_day(start_min, YEAR_2100), 1000.0, "{start_min}");
        }
    }

    #[test]
    fn a_late_span_does_not_spread_an_ingesters_block_over_hours() {
        let block = BlockMeta { start_min: UnixNanos(NOW - 6 * HOUR), ..block(NOW - 1) };
        assert!(guessed_share(&block, &(UnixNanos(NOW - 10 * MINUTE)..UnixNanos(NOW))) > 0.99);
    }

    #[test]
    fn a_stretched_block_of_another_day_counts_for_nothing() {
        assert_eq!(spans_of_last_day(0, NOW - 3 * DAY), 0.0);
        assert_eq!(spans_of_last_day(NOW - 3 * DAY, YEAR_2100), 0.0);
    }

    #[test]
    fn a_usual_block_counts_by_its_overlap() {
        assert_eq!(spans_of_last_day(NOW - DAY - 3 * HOUR, NOW - DAY + HOUR), 250.0);
    }
}
