//! Answers a metrics query from the calls that digests have counted.
//! Guarantee: each time of the range is counted or a gap. An hour is a gap if a span that it lacks ran near it, or
//! belongs to one of its open traces.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::join_all;
use futures::{StreamExt, TryStreamExt, stream};
use tracing::debug;
use vivace_block::BlockScan;
use vivace_digest::calls::{
    ActiveTimes, DIMENSIONS, FAR_SLACK, OpenTraces, TraceKey, decode, touched_watches,
};
use vivace_digest::{SectionKind, SectionReader};
use vivace_model::nanos;
use vivace_proto::internal::{Calls, CallsDay, CallsPage, JobCosts, SearchJobMetrics, Watch, WatchedBlock};
use vivace_traceql::rollup::{HOUR, RollupCollector};

use super::rollups::Counted;
use super::{Search, path_of};
use crate::compute::compute;
use crate::{JobError, costs};

/// The pages of as many days as fit into this size are read at once.
const READ_BYTES_MAX: usize = 16 << 20;
/// About the memory for the times of a row group.
const TIMES_BYTES: usize = 1 << 20;
/// About the memory for the open traces of a day, and the trace ids that are compared with them.
const OPEN_BYTES: usize = 4 << 20;

/// When the spans of recent data ran, and their traces.
#[derive(Debug, Default)]
pub(crate) struct RecentSpans {
    pub(crate) active: ActiveTimes,
    pub(crate) traces: Vec<TraceKey>,
}

/// A block, and the watches during whose time it has spans.
struct TouchingBlock {
    path: String,
    scan: BlockScan,
    watches: Vec<Watch>,
}

/// The hours that were counted so far.
struct Sum {
    collector: RollupCollector,
    /// The end of the last one.
    end: u64,
}

impl Search<'_> {
    /// The series of the hours that are still valid; none if calls do not answer the query.
    pub(crate) async fn calls(
        &self,
        mut calls: Calls,
        recent: &RecentSpans,
    ) -> Result<(Option<Counted>, SearchJobMetrics), JobError> {
        let mut metrics = SearchJobMetrics::default();
        let checks = stream::iter(calls.watched).map(|block| self.touched(block));
        let blocks: Vec<_> = checks.buffered(self.config.blocks_concurrent_max).boxed().try_collect().await?;
        let in_recent = recent.active.touched(calls.watched_in_recent);
        let [mut stale, followed] = [false, true].map(|open_only| {
            let touched = blocks.iter().flat_map(|block| &block.watches).chain(&in_recent);
            touched.filter(|it| it.open_only == open_only).map(|it| it.hour).collect::<BTreeSet<_>>()
        });
        for day in &calls.days {
            let pages =
                day.pages.iter().filter(|it| followed.contains(&it.hour) && !stale.contains(&it.hour));
            let pages: Vec<_> =
                pages.map(|it| CallsPage { start: it.open_start, end: it.open_end, ..*it }).collect();
            if !pages.is_empty() {
                let open = CallsDay { section: day.section.clone(), pages };
                let continued = self.continued_hours(&open, &blocks, recent, &mut metrics).await?;
                // A scan finds the rest of these traces only if its range reaches that far.
                let far_hours = nanos(FAR_SLACK) / HOUR;
                stale.extend(continued.into_iter().flat_map(|hour| hour..=hour.saturating_add(far_hours)));
            }
        }
        for block in blocks {
            JobCosts::add(&mut metrics.costs, costs::of_block(block.scan.stats()));
        }
        calls.days.iter_mut().for_each(|day| day.pages.retain(|page| !stale.contains(&page.hour)));
        match self.count_calls(&calls.days, calls.layer as usize, &mut metrics).await {
            // The days have more spans than a job of blocks, so only a scan shows whether the query is too large.
            Err(JobError::Search(error)) => {
                debug!(%error, "calls do not answer a query; its blocks are read instead");
                Ok((None, metrics))
            }
            counted => Ok((counted?, metrics)),
        }
    }

    async fn touched(&self, watched: WatchedBlock) -> Result<TouchingBlock, JobError> {
        let block = watched.block.unwrap_or_default();
        let (path, _permit) = (path_of(&block)?, self.memory.scan_permit(self.reads, TIMES_BYTES).await?);
        let failed = |error| JobError::of_block(&block.path, error);
        let scan = self.blocks.open(&path, block.bytes).await.map_err(failed)?;
        let watches = touched_watches(&scan, watched.times).await.map_err(failed)?;
        Ok(TouchingBlock { path: block.path, scan, watches })
    }

    /// The hours whose open traces go on in the blocks or in recent data; all if the pages of these cannot be read.
    async fn continued_hours(
        &self,
        open: &CallsDay,
        blocks: &[TouchingBlock],
        recent: &RecentSpans,
        metrics: &mut SearchJobMetrics,
    ) -> Result<BTreeSet<u64>, JobError> {
        let _permit = self.memory.scan_permit(self.reads, OPEN_BYTES).await?;
        let hours: BTreeSet<_> = open.pages.iter().map(|page| page.hour).collect();
        let Some((section, pages)) = self.read_day(open).await else { return Ok(hours) };
        JobCosts::add(&mut metrics.costs, costs::of_block(section.stats()));
        let open = compute(self.plan.budget(), move || Ok(OpenTraces::new(pages))).await?;
        let mut continued: BTreeSet<_> =
            recent.traces.iter().flat_map(|trace| open.hours_of(*trace)).collect();
        for TouchingBlock { path, scan, watches } in blocks {
            let watched: BTreeSet<_> = watches.iter().map(|watch| watch.hour).collect();
            if !watched.is_disjoint(&hours) {
                let found = open.hours_in(scan).await.map_err(|error| JobError::of_block(path, error))?;
                continued.extend(found.intersection(&watched));
            }
        }
        Ok(continued)
    }

    async fn count_calls(
        &self,
        days: &[CallsDay],
        layer: usize,
        metrics: &mut SearchJobMetrics,
    ) -> Result<Option<Counted>, JobError> {
        let Some(collector) = RollupCollector::new(&self.plan, &DIMENSIONS, self.group_limit()) else {
            return Ok(None);
        };
        let mut sum = Sum { collector, end: 0 };
        let bytes =
            |day: &CallsDay| day.pages.iter().map(|page| page.end.saturating_sub(page.start) as usize).sum();
        let day_bytes = days.iter().map(bytes).fold(1, usize::max);
        for days in days.chunks(READ_BYTES_MAX.div_ceil(day_bytes).min(self.config.blocks_concurrent_max)) {
            // A decoded page takes about as much as a compressed day.
            let _permit = self.memory.scan_permit(self.reads, (days.len() + 1) * day_bytes).await?;
            for (section, pages) in
                join_all(days.iter().map(|day| self.read_day(day))).await.into_iter().flatten()
            {
                metrics.bytes_read += section.stats().bytes;
                JobCosts::add(&mut metrics.costs, costs::of_block(section.stats()));
                let memory = Arc::clone(&self.memory);
                let add = move || {
                    sum.add(&section, pages, layer)?;
                    memory.reserve_groups(sum.collector.bytes()).map(|()| sum)
                };
                sum = compute(self.plan.budget(), add).await?;
            }
        }
        sum.collector.add_gap(&(sum.end..u64::MAX));
        compute(self.plan.budget(), move || Ok(Some(sum.collector.finish()))).await
    }

    /// The pages with their hours; none after a failure, which is counted and logged.
    async fn read_day(&self, day: &CallsDay) -> Option<(SectionReader, Vec<(u64, Bytes)>)> {
        let section = SectionReader::open(self.blocks, day.section.as_ref()?, SectionKind::Calls).ok()?;
        let ranges: Vec<_> = day.pages.iter().map(|page| page.start..page.end).collect();
        let pages = section.parts(&ranges).await.inspect_err(|error| section.report_fallback(error)).ok()?;
        Some((section, day.pages.iter().map(|page| page.hour).zip(pages).collect()))
    }
}

impl Sum {
    fn add(
        &mut self,
        section: &SectionReader,
        pages: Vec<(u64, Bytes)>,
        layer: usize,
    ) -> Result<(), JobError> {
        for (hour, page) in pages {
            let start = hour.saturating_mul(HOUR);
            let Some(rollup) = decode(&page, layer).filter(|_| start >= self.end) else {
                section.report_fallback(&section.damaged("a page of calls is invalid"));
                continue;
            };
            self.collector.add_gap(&(self.end..start));
            self.collector.add(&rollup)?;
            self.end = start.saturating_add(HOUR);
        }
        Ok(())
    }
}
