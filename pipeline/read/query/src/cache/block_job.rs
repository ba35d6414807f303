//! The part of a job that covers one block.
//! Owns: its cache key, which stays the same while the time range of a query moves, and what remains valid of a cached
//! result once the start of the range has moved into the block.

use std::cmp::Ordering;
use std::ops::Range;

use prost::Message;
use vivace_job::{Job, SampleScan, Sources, Subjob, Task};
use vivace_ledger::BlockMeta;
use vivace_model::scan::TimeRange;
use vivace_model::{Sharding, TraceId};
use vivace_proto::internal::search::Kind;
use vivace_proto::internal::search_job_part::Found;
use vivace_proto::internal::{CountsJob, FoundSeries, FoundTrace, ScanBlock, Search, SeriesKind};
use vivace_traceql_evaluation::EXEMPLAR_PER_SERIES;
use vivace_traceql_results::table::drop_rows_before;

use super::{CacheKey, CachedAnswer};
use crate::queriers::SearchJobAnswer;

/// The ids of this many spans fill few pages, so more exemplars of such a block cost no more reads.
const SMALL_BLOCK_ROWS: u64 = 4096;
/// The partition to which this id hashes gives the exemplars of common matches. Any fixed id would do.
const EXEMPLAR_TRACE_ID: [u8; 16] = [1; 16];
/// The start and the end of a search without a time range.
const ANY_TIME: Range<u64> = 0..0;

/// The search of one block.
#[derive(Debug)]
pub(crate) struct BlockJob {
    /// Independent of the time range of the query, as far as the block allows, so that more queries share the result.
    pub(crate) job: Job,
    pub(crate) key: CacheKey,
    /// How many intervals of the query come before its first.
    interval_offset: u32,
}

/// The exemplars that the job of a block returns.
struct ExemplarShare {
    count: u32,
    /// Whether it returns them only for rare matches.
    rare_only: bool,
}

impl BlockJob {
    /// None if the block lies outside all intervals of the query.
    pub(super) fn of_block(
        query: &Search,
        block: &BlockMeta,
        requested: &ScanBlock,
        is_comparison: bool,
    ) -> Option<Self> {
        // `end_max` also bounds the starts of spans.
        let (mut search, interval_offset) = within(query, block.start_min.0, block.end_max.0)?;

        let share = exemplar_share(query, block);
        if let Some(share) = &share
            && let Some(Kind::Series(kind)) = &mut search.kind
        {
            kind.exemplars_max = kind.exemplars_max.min(share.count);
            kind.rare_exemplars_only = share.rare_only;
        }

        // The key has the share, because the exemplars of a much longer range would be too sparse.
        let share_count = share.map_or(0, |share| share.count);
        let search_key = key_of(&search, block, is_comparison);
        let key = [search_key, format!("{share_count} {}", block.path()).into_bytes()].concat();

        let task = Task::Spans(Sources { blocks: vec![requested.clone()], ..Sources::default() });
        Some(Self { job: Job { search, task }, key: CacheKey(key), interval_offset })
    }

    /// A job of the counts of a time. Its key has the files, which never change.
    pub(super) fn of_counts(query: &Search, counts: &CountsJob, time: &TimeRange) -> Option<Self> {
        let (mut search, interval_offset) = match query.kind {
            // The bounds of durations depend on the whole range.
            Some(Kind::SlowestTraces(_)) => (query.clone(), 0),
            _ => within(query, time.start.0, time.end.0 - 1)?,
        };
        if is_for_any_time(&search) {
            set_time(&mut search, &(time.start.0..time.end.0));
        }

        let job = Job { search, task: Task::Rollups(counts.clone()) };
        let key = CacheKey(job.clone().into_message().encode_to_vec());
        Some(Self { job, key, interval_offset })
    }

    /// A job of stored samples, for blocks whose spans start in `time`. Its key has the digests and the tier.
    pub(super) fn of_samples(query: &Search, scan: &SampleScan, time: &Range<u64>) -> Option<Self> {
        let (mut search, interval_offset) = within(query, time.start, time.end - 1)?;
        if is_for_any_time(&search) {
            set_time(&mut search, time);
        }

        let job = Job { search, task: Task::Samples(scan.clone()) };
        let key = CacheKey(job.clone().into_message().encode_to_vec());
        Some(Self { job, key, interval_offset })
    }

    /// A subjob whose first block is this one. Its row groups and traces are a part of the key.
    pub(super) fn of_subjob(
        query: &Search,
        block: &BlockMeta,
        subjob: &Subjob,
        is_comparison: bool,
    ) -> Option<Self> {
        let mut part = Self::of_block(query, block, subjob.blocks.first()?, is_comparison)?;
        part.job.task = Task::Subjob(subjob.clone());

        let without_search = Job { search: Search::default(), task: part.job.task.clone() };
        part.key.0.extend(without_search.into_message().encode_to_vec());
        Some(part)
    }

    /// What a cached result contributes, and the job for the rest if the range starts within an interval. None if the
    /// block has to be searched again.
    pub(crate) fn reuse(&self, cached: CachedAnswer) -> Option<(SearchJobAnswer, Option<Job>)> {
        let start = start_of(&self.job.search);

        match start.cmp(&cached.start) {
            Ordering::Less => None,
            Ordering::Equal => Some((cached.answer, None)),
            Ordering::Greater if cached.answer.outcome.follow_up.is_some() => None,
            Ordering::Greater => match &self.job.search.kind {
                Some(Kind::Series(kind)) => self.reuse_series(cached, kind, start),
                _ => all_start_since(&cached.answer.outcome.results, start).then_some((cached.answer, None)),
            },
        }
    }

    /// Keeps the intervals of cached series that lie entirely after `start`.
    fn reuse_series(
        &self,
        cached: CachedAnswer,
        kind: &SeriesKind,
        start: u64,
    ) -> Option<(SearchJobAnswer, Option<Job>)> {
        let mut answer = cached.answer;

        // The cached result has this many intervals before the first of the job.
        let earlier_intervals = kind.grid_start.saturating_sub(cached.start).div_ceil(kind.step);
        let earlier_intervals = u32::try_from(earlier_intervals).ok()?;

        // If the range starts within the first interval, that one has to be counted again.
        let first_kept: u32 = if start > kind.grid_start { 1 } else { 0 };
        let kept_since = kind.grid_start + u64::from(first_kept) * kind.step;

        for result in &mut answer.outcome.results {
            let Found::Series(found) = result else { return None };
            if found.truncated || found.error_table.is_some() {
                return None;
            }

            drop_before(found, earlier_intervals + first_kept, kept_since);
            for interval in found.intervals_mut() {
                *interval -= earlier_intervals;
            }
        }

        let job_for_first_interval = (start < kept_since).then(|| Job {
            search: Search { end: kept_since, ..self.job.search.clone() },
            task: self.job.task.clone(),
        });
        Some((answer, job_for_first_interval))
    }

    /// Converts the answer back to the intervals of the query.
    pub(crate) fn restore(&self, mut answer: SearchJobAnswer) -> SearchJobAnswer {
        for result in &mut answer.outcome.results {
            let Found::Series(found) = result else { continue };

            for interval in found.intervals_mut() {
                *interval = interval.saturating_add(self.interval_offset);
            }
        }
        answer
    }
}

/// The time from which a search counts spans.
pub(super) fn start_of(search: &Search) -> u64 {
    match &search.kind {
        Some(Kind::Series(kind)) => search.start.max(kind.grid_start),
        _ => search.start,
    }
}

/// The encoded search, without its start if [`BlockJob::reuse`] can adapt the result to a later one.
fn key_of(search: &Search, block: &BlockMeta, is_comparison: bool) -> Vec<u8> {
    let end = if search.end == 0 { block.end_max.0.saturating_add(1) } else { search.end };
    let mut without_start = Search { start: 0, end, ..search.clone() };

    match &mut without_start.kind {
        Some(Kind::Traces(_)) => {}
        Some(Kind::Series(kind)) if can_drop_intervals(kind, is_comparison) => {
            // The key has only the end of the grid, which stays while its start moves.
            kind.grid_start = time_of_intervals(kind).end;
            kind.intervals = 0;
        }
        _ => return search.encode_to_vec(),
    }

    without_start.encode_to_vec()
}

/// The exemplar of a series, and the values that `compare()` keeps, depend on all intervals.
const fn can_drop_intervals(kind: &SeriesKind, is_comparison: bool) -> bool {
    kind.intervals > 1 && kind.exemplars_max != EXEMPLAR_PER_SERIES && !is_comparison
}

/// Whether all results are traces that start at `start` or later, so that a range from then on has the same.
fn all_start_since(results: &[Found], start: u64) -> bool {
    let starts_since =
        |trace: &FoundTrace| trace.summary.as_ref().is_some_and(|summary| summary.start >= start);

    results.iter().all(|result| match result {
        Found::Traces(found) => found.traces.iter().all(starts_since),
        _ => false,
    })
}

/// Removes the intervals before `first_kept`, which begins at `kept_since`.
fn drop_before(found: &mut FoundSeries, first_kept: u32, kept_since: u64) {
    found.series.retain_mut(|series| {
        let dropped = series.intervals.partition_point(|interval| *interval < first_kept);
        series.intervals.drain(..dropped);
        series.counts.drain(..dropped.min(series.counts.len()));
        series.values.drain(..dropped.min(series.values.len()));
        series.moments.drain(..dropped.min(series.moments.len()));
        series.sketches.drain(..dropped.min(series.sketches.len()));
        series.exemplars.retain(|exemplar| exemplar.time >= kept_since);

        !series.intervals.is_empty()
    });
    for table in &mut found.tables {
        drop_rows_before(table, first_kept);
    }
}

/// The block's share of the query's exemplars, whose ids each cost a read. None if the query's own limit applies.
fn exemplar_share(query: &Search, block: &BlockMeta) -> Option<ExemplarShare> {
    let Some(Kind::Series(kind)) = &query.kind else { return None };
    if block.rows <= SMALL_BLOCK_ROWS || matches!(kind.exemplars_max, 0 | EXEMPLAR_PER_SERIES) {
        return None;
    }

    // Each partition is a fair sample of the traces, so one of them gives the exemplars of common matches.
    let chosen = block.sharding.partition_of(&block.tenant, &TraceId::from_bytes(EXEMPLAR_TRACE_ID));
    let rare_only = chosen.is_some_and(|chosen| chosen != block.partition);
    let sharing_partitions = if rare_only { partitions_of_tenant(block.sharding) } else { 1 };

    let block_nanos = block.end_max.0.saturating_sub(block.start_min.0) as f64;
    let query_nanos = kind.step as f64 * f64::from(kind.intervals);
    let fraction = block_nanos / (query_nanos * f64::from(sharing_partitions));
    let exemplars = (fraction * f64::from(kind.exemplars_max)).ceil() as u16;

    // A power of two mostly stays the same if the range gains an interval.
    Some(ExemplarShare { count: u32::from(exemplars).next_power_of_two(), rare_only })
}

const fn partitions_of_tenant(sharding: Sharding) -> u32 {
    if sharding.shard_size == 0 { sharding.partition_count } else { sharding.shard_size }
}

/// The search limited to spans from `first` to `last`, and the offset of its intervals. None if it has none there.
fn within(search: &Search, first: u64, last: u64) -> Option<(Search, u32)> {
    let mut search = search.clone();
    let whole_time = first..last.saturating_add(1);

    let mut time = whole_time.clone();
    if !is_for_any_time(&search) {
        time = search.start.max(whole_time.start)..search.end.min(whole_time.end);
        // All ranges that contain the whole time give the same search, and so share a result.
        set_time(&mut search, if time == whole_time { &ANY_TIME } else { &time });
    }

    let interval_offset = match &mut search.kind {
        Some(Kind::Series(kind)) => narrow_intervals(kind, &time)?,
        _ => 0,
    };
    Some((search, interval_offset))
}

/// Limits the intervals to those of a time; returns how many came before. None if there are none.
fn narrow_intervals(kind: &mut SeriesKind, time: &Range<u64>) -> Option<u32> {
    let start = time.start.max(kind.grid_start);
    let end = time.end.min(time_of_intervals(kind).end);
    if start >= end {
        return None;
    }

    let first_interval = (start - kind.grid_start) / kind.step;
    let last_interval = (end - 1 - kind.grid_start) / kind.step;
    kind.grid_start += first_interval * kind.step;
    kind.intervals = u32::try_from(last_interval - first_interval + 1).ok()?;

    // The result is the same for every interval that contains this time, such as that of an instant query.
    if first_interval == last_interval {
        kind.grid_start = start;
        kind.step = end - start;
    }

    u32::try_from(first_interval).ok()
}

fn time_of_intervals(kind: &SeriesKind) -> Range<u64> {
    let length = kind.step.saturating_mul(kind.intervals.into());
    kind.grid_start..kind.grid_start.saturating_add(length)
}

fn is_for_any_time(search: &Search) -> bool {
    (search.start..search.end) == ANY_TIME
}

const fn set_time(search: &mut Search, time: &Range<u64>) {
    search.start = time.start;
    search.end = time.end;
}
