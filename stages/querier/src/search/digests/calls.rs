//! Answers a search from the hourly count of full traces: with series of calls or errors, or with the ids of the
//! slowest traces.
//! Guarantee: each time of the range is counted or a gap. A period is a gap if a span that it lacks started in or near
//! it, or belongs to one of its open traces.

mod sum;

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::join_all;
use futures::{StreamExt, TryStreamExt, stream};
use tracing::debug;
use vivace_block::BlockScan;
use vivace_digest::calls::{OpenTraces, Period, StartTimes, TraceKey};
use vivace_digest::{SectionKind, SectionReader};
use vivace_job::Outcome;
use vivace_proto::internal::{
    self, Calls, CallsDay, CallsPage, InvalidationRange, JobCosts, SearchJobMetrics, UncountedBlock,
};

use self::sum::Sum;
use super::reported;
use crate::compute::compute;
use crate::recent::RecentCaveats;
use crate::search::Search;
use crate::search::scan_units::path_of;
use crate::{JobError, costs};

/// The pages of as many days as fit into this size are read at once.
const READ_BYTES_MAX: usize = 16 << 20;
/// About the memory for the times of a row group.
const TIMES_BYTES: usize = 1 << 20;
/// About the memory for the open traces of a day, and the trace ids that are compared with them.
const OPEN_BYTES: usize = 4 << 20;

/// When the spans of recent data started, and their traces.
#[derive(Debug, Default)]
pub(crate) struct RecentSpans {
    pub(crate) caveats: RecentCaveats,
    pub(crate) starts: StartTimes,
    pub(crate) traces: Vec<TraceKey>,
}

/// A block, and the ranges during whose time it has spans.
struct TouchingBlock {
    path: String,
    scan: BlockScan,
    starts: StartTimes,
    ranges: Vec<InvalidationRange>,
}

/// The periods whose counts may be wrong, because of spans that came after they were counted.
#[derive(Default)]
struct StalePeriods(BTreeSet<Period>);

/// The pages that were read of one day's section.
struct DayPages {
    section: SectionReader,
    pages: Vec<(CallsPage, Bytes)>,
}

impl Search<'_> {
    /// The sum of the periods that are still valid. The job is declined if their pages do not answer the search.
    pub(crate) async fn calls(
        &self,
        request: internal::Search,
        mut calls: Calls,
        recent: &RecentSpans,
    ) -> Result<(Outcome, SearchJobMetrics), JobError> {
        let mut metrics = SearchJobMetrics::default();

        let stale = self.stale_periods(&mut calls, recent, &mut metrics).await?;
        for day in &mut calls.days {
            day.pages = day.pages.iter().filter_map(|page| stale.page_to_read(page)).collect();
        }

        let outcome = match self.add_up(request, calls, Arc::new(stale), &mut metrics).await {
            // The days have more spans than a job of blocks, so only a scan shows whether the query is too large.
            Err(JobError::Search(error)) => {
                debug!(%error, "calls do not answer a query; its blocks are read instead");
                Outcome::declined()
            }
            result => result?,
        };
        Ok((outcome, metrics))
    }

    /// It takes the blocks and times to check out of `calls`.
    async fn stale_periods(
        &self,
        calls: &mut Calls,
        recent: &RecentSpans,
        metrics: &mut SearchJobMetrics,
    ) -> Result<StalePeriods, JobError> {
        let checks = stream::iter(std::mem::take(&mut calls.uncounted)).map(|block| self.check_block(block));
        let blocks: Vec<_> = checks.buffered(self.config.blocks_concurrent_max).boxed().try_collect().await?;
        let in_recent = recent.starts.touched(std::mem::take(&mut calls.recent_ranges));

        // A span near a period makes it stale. One that is further away does so only if it is of an open trace.
        let mut stale = StalePeriods::default();
        let mut maybe_continued = BTreeSet::new();
        let in_blocks = blocks.iter().map(|block| (&block.starts, &block.ranges));
        for (starts, ranges) in in_blocks.chain([(&recent.starts, &in_recent)]) {
            for range in ranges {
                if range.open_only {
                    maybe_continued.insert(range.hour);
                } else {
                    stale.0.extend(starts.stale_periods(range));
                }
            }
        }

        for day in &mut calls.days {
            // A sample of open traces cannot show that none has gone on.
            for page in day.pages.iter_mut().filter(|page| maybe_continued.contains(&page.hour)) {
                page.may_lack_parents |= OpenTraces::is_sample(page.open_end.saturating_sub(page.open_start));
            }

            let open = open_trace_pages(day, &maybe_continued);
            if !open.pages.is_empty() {
                stale.0.extend(self.continued_periods(&open, &blocks, recent, metrics).await?);
            }
        }

        for block in blocks {
            JobCosts::add(&mut metrics.costs, costs::of_block(block.scan.stats()));
        }
        Ok(stale)
    }

    /// Opens a block that the calls lack, and finds out during which of its ranges it has spans.
    async fn check_block(&self, uncounted: UncountedBlock) -> Result<TouchingBlock, JobError> {
        let block = uncounted.block.unwrap_or_default();
        let path = path_of(&block)?;
        let _permit = self.memory.scan_permit(self.reads, TIMES_BYTES).await?;

        let failed = |error| JobError::of_block(&block.path, error);
        let scan = self.blocks.open(&path, block.bytes).await.map_err(failed)?;
        let starts = StartTimes::of_block_during(&scan, &uncounted.times).await.map_err(failed)?;
        let ranges = starts.touched(uncounted.times);
        Ok(TouchingBlock { path: block.path, scan, starts, ranges })
    }

    /// The periods whose open traces go on in the blocks or in recent data; all if the pages of these cannot be read.
    async fn continued_periods(
        &self,
        open: &CallsDay,
        blocks: &[TouchingBlock],
        recent: &RecentSpans,
        metrics: &mut SearchJobMetrics,
    ) -> Result<BTreeSet<Period>, JobError> {
        let _permit = self.memory.scan_permit(self.reads, OPEN_BYTES).await?;
        let hours: BTreeSet<_> = open.pages.iter().map(|page| page.hour).collect();
        let Some(DayPages { section, pages }) = self.read_day(open).await else {
            return Ok(hours.into_iter().flat_map(Period::all_of).collect());
        };
        JobCosts::add(&mut metrics.costs, costs::of_block(section.stats()));

        let pages = pages.into_iter().map(|(page, bytes)| (page.hour, bytes));
        let open = compute(self.plan.budget(), move || Ok(OpenTraces::new(pages))).await?;
        let mut continued: BTreeSet<_> =
            recent.traces.iter().flat_map(|trace| open.periods_of(*trace)).collect();

        for TouchingBlock { path, scan, ranges, .. } in blocks {
            let touched_hours: BTreeSet<_> = ranges.iter().map(|range| range.hour).collect();
            if !touched_hours.is_disjoint(&hours) {
                let found = open.periods_in(scan).await.map_err(|error| JobError::of_block(path, error))?;
                continued.extend(found.into_iter().filter(|period| touched_hours.contains(&period.hour())));
            }
        }
        Ok(continued)
    }

    async fn add_up(
        &self,
        request: internal::Search,
        calls: Calls,
        stale: Arc<StalePeriods>,
        metrics: &mut SearchJobMetrics,
    ) -> Result<Outcome, JobError> {
        let Calls { days, origins, .. } = calls;
        let plan = Arc::clone(&self.plan);
        let limit = self.group_limit();
        let new_sum = move || Ok(Sum::new(&plan, &request, origins, limit)?);
        let Some(mut sum) = compute(self.plan.budget(), new_sum).await? else {
            return Ok(Outcome::declined());
        };

        let day_bytes = days.iter().map(stored_bytes).fold(1, usize::max);
        let days_at_once = READ_BYTES_MAX.div_ceil(day_bytes).min(self.config.blocks_concurrent_max);
        for days in days.chunks(days_at_once) {
            // A decoded page takes about as much as a compressed day.
            let _permit = self.memory.scan_permit(self.reads, (days.len() + 1) * day_bytes).await?;
            let read = join_all(days.iter().map(|day| self.read_day(day))).await;

            for day in read.into_iter().flatten() {
                metrics.bytes_read += day.section.stats().bytes;
                JobCosts::add(&mut metrics.costs, costs::of_block(day.section.stats()));

                let memory = Arc::clone(&self.memory);
                let stale = Arc::clone(&stale);
                let add = move || {
                    for (page, bytes) in &day.pages {
                        if !sum.add(page, &stale.times_in(page), bytes)? {
                            day.section.report_fallback(&day.section.damaged("a page of calls is invalid"));
                        }
                    }
                    memory.reserve_groups(sum.bytes())?;
                    Ok(sum)
                };
                sum = compute(self.plan.budget(), add).await?;
            }
        }

        for page in days.iter().flat_map(|day| &day.pages) {
            metrics.far_traces_skipped |= page.may_lack_parents;
            metrics.has_unjoined_trace |= page.has_oversized_trace;
        }
        compute(self.plan.budget(), move || Ok(sum.finish())).await
    }

    /// None after a failure, which is counted and logged.
    async fn read_day(&self, day: &CallsDay) -> Option<DayPages> {
        let section = SectionReader::open(self.blocks, day.section.as_ref()?, SectionKind::Calls).ok()?;
        let ranges: Vec<_> = day.pages.iter().map(|page| page.start..page.end).collect();
        let contents = reported(&section, section.parts(&ranges).await)?;

        let pages = day.pages.iter().copied().zip(contents).collect();
        Some(DayPages { section, pages })
    }
}

impl StalePeriods {
    /// Those in the time that a page has counted, ascending.
    fn times_in(&self, page: &CallsPage) -> Vec<Range<u64>> {
        counted_periods(page).filter(|period| self.0.contains(period)).map(Period::time).collect()
    }

    /// The page that has the valid periods of this one's hour; none if the whole hour has to be scanned.
    fn page_to_read(&self, page: &CallsPage) -> Option<CallsPage> {
        let stale_periods = self.times_in(page).len();
        if stale_periods == 0 {
            return Some(*page);
        }

        let by_period = CallsPage { start: page.by_period_start, end: page.by_period_end, ..*page };
        let is_useful = by_period.start < by_period.end && stale_periods < counted_periods(page).count();
        is_useful.then_some(by_period)
    }
}

fn counted_periods(page: &CallsPage) -> impl Iterator<Item = Period> {
    Period::all_of(page.hour).filter(|period| period.time().start < page.counted_end)
}

/// The pages that list the open traces of some hours of a day.
fn open_trace_pages(day: &CallsDay, hours: &BTreeSet<u64>) -> CallsDay {
    let needed = day.pages.iter().filter(|page| hours.contains(&page.hour));
    let pages =
        needed.map(|page| CallsPage { start: page.open_start, end: page.open_end, ..*page }).collect();
    CallsDay { section: day.section.clone(), pages }
}

fn stored_bytes(day: &CallsDay) -> usize {
    day.pages.iter().map(|page| page.end.saturating_sub(page.start) as usize).sum()
}
