//! Keeps the calls of a tenant and partition up to date, one day and a few hours at a time.
//! Owns: which hours are counted, and when they are counted again.
//!
//! ```text
//! complete ─► pending ─► counted ─► stale: a source is gone, or a new span lies in an invalidation range
//!                ▲                    │
//!                └────────────────────┘
//! ```

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;
use std::time::Duration;

use tracing::warn;
use vivace_block::{BlockError, BlockReader};
use vivace_ledger::BlockMeta;
use vivace_model::time_units::HOUR;
use vivace_model::{BlockId, UnixNanos, causes};
use vivace_proto::internal::InvalidationRange;

use super::active_times::touched_ranges;
use super::count::count;
use super::day::{Day, HOURS_PER_DAY, HourWithPages};
use super::error::CountError;
use super::fragments::TenantBlocks;
use super::hour::{Hour, OPEN_PAGE, SLACK, time_of_hours};
use super::open::OpenTraces;
use crate::rollups::hours_with_spans;
use crate::{Catalog, DigestError, DigestFolder, DigestId, DigestMeta, SectionKind, SectionReader};

/// The days of a block are counted at most this far back from its end: a wrong clock may put a span into 1970.
const BLOCK_DAYS_MAX: u64 = 32;
/// A small tenant waits for this many new hours, or for the end of the day.
const SMALL_TENANT_HOURS_MIN: usize = 12;
/// An update counts further hours while the blocks near them have at most this many traces.
const TRACES_MAX: u64 = 500_000;

/// The memory of an update for rows and counts.
const BASE_BYTES: usize = 32 << 20;
/// The memory of an update for each trace of the blocks near its hours.
const TRACE_BYTES: usize = 128;

/// An hour that has become stale this often keeps getting late spans, so it is not counted again at once.
const INVALIDATIONS_MAX: u32 = 8;
/// How long an hour stays pending if it became stale too often, or if counting it failed.
const RETRY_AFTER: Duration = Duration::from_hours(24);

/// The next version of a day's digest.
#[derive(Debug)]
pub struct Update<'a> {
    /// All live blocks of the tenant in the partition.
    blocks: &'a [Arc<BlockMeta>],
    /// The day as the old digest has it. Without an old digest, it has no hours.
    day: Day,
    old_digest: Option<Arc<DigestMeta>>,
    /// The hours of the day whose spans are in blocks, so that they should be counted by now.
    complete_hours: Range<u64>,
    /// False if rollups show that no span started on the day.
    may_have_spans: bool,
    now: UnixNanos,
}

impl<'a> Update<'a> {
    /// The update of the newest day that needs one. It sends no request.
    ///
    /// Hours are counted as far as blocks have digests. If the blocks of a day have `large_bytes`, each of its hours is
    /// counted as soon as it is complete.
    #[must_use]
    pub fn next(
        blocks: &'a [Arc<BlockMeta>],
        catalog: &Catalog,
        large_bytes: u64,
        now: UnixNanos,
    ) -> Option<Self> {
        let digested = digested_blocks(blocks, catalog);
        let complete = complete_hours(&digested, now);
        let live: HashSet<BlockId> = blocks.iter().map(|block| block.id).collect();
        let days_with_spans = days_with_spans(catalog);
        let may_have_spans = |day: u64| days_with_spans.as_ref().is_none_or(|days| days.contains(&day));

        // The candidates are the days of the blocks, and the days that already have a digest.
        let mut days = BTreeMap::new();
        for number in digested.iter().flat_map(|block| days_of_block(block, now)) {
            if may_have_spans(number) {
                days.insert(number, (Day { number, ..Day::default() }, None));
            }
        }
        for digest in &catalog.digests {
            if let Some(day) = Day::of(digest) {
                days.insert(day.number, (day, Some(Arc::clone(digest))));
            }
        }

        for (day, old_digest) in days.into_values().rev() {
            let all_hours = day.all_hours();
            let update = Self {
                blocks,
                old_digest,
                complete_hours: all_hours.start.max(complete.start)..all_hours.end.min(complete.end),
                may_have_spans: may_have_spans(day.number),
                day,
                now,
            };
            if update.is_needed(&live, &digested, large_bytes) {
                return Some(update);
            }
        }
        None
    }

    fn is_needed(&self, live: &HashSet<BlockId>, digested: &[&BlockMeta], large_bytes: u64) -> bool {
        let has_lost_source = |hour: &Hour| hour.sources.iter().any(|source| !live.contains(source));
        let has_obsolete_digest = || self.old_digest.is_some() && self.needs_no_digest();

        self.has_enough_new_hours(large_bytes)
            || self.day.hours.iter().any(|hour| self.should_count(hour) || has_lost_source(hour))
            || has_obsolete_digest()
            || digested.iter().any(|block| self.day.must_check(block))
    }

    /// Each update rewrites the digest of the day, so a small tenant collects several new hours for it.
    fn has_enough_new_hours(&self, large_bytes: u64) -> bool {
        let new_hours = self.new_hours().count();
        if new_hours == 0 {
            return false;
        }

        let all_hours = self.day.all_hours();
        let is_day_complete = self.complete_hours.end == all_hours.end;
        if new_hours >= SMALL_TENANT_HOURS_MIN || is_day_complete {
            return true;
        }

        let day_bytes: u64 = self.blocks_near(&all_hours).map(|block| block.bytes).sum();
        day_bytes >= large_bytes
    }

    fn needs_no_digest(&self) -> bool {
        let has_blocks = self.blocks_near(&self.day.all_hours()).next().is_some();
        if !has_blocks {
            return true;
        }

        // A block with a wrong clock is also near days whose spans have expired.
        !self.may_have_spans && self.day.hours.iter().all(|hour| hour.sources.is_empty())
    }

    /// About the memory that it needs.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        // An update counts at least one hour, however many traces that has.
        let all_hours = self.day.all_hours();
        let traces_by_hour = all_hours.clone().map(|hour| self.traces_near(&(hour..hour + 1)));
        let traces_of_busiest_hour = traces_by_hour.max().unwrap_or(0);
        let traces = self.traces_near(&all_hours).min(TRACES_MAX).max(traces_of_busiest_hour);

        // The old pages are read, and then copied into the new file.
        let page_bytes = self.old_digest.as_ref().map_or(0, |digest| 2 * digest.bytes as usize);
        BASE_BYTES + traces as usize * TRACE_BYTES + page_bytes
    }

    /// Writes the digest `id`, and puts it into the catalog in place of the old one.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn run(
        self,
        folder: &DigestFolder,
        reader: &BlockReader,
        catalog: &mut Catalog,
        id: DigestId,
        bytes_max: usize,
    ) -> Result<(), DigestError> {
        let old_id = self.old_digest.as_ref().map(|digest| digest.id);
        if self.needs_no_digest() {
            catalog.replace(old_id.as_slice(), None, self.now);
            return Ok(());
        }

        let mut hours = self.read_old_hours(folder, reader).await?;
        let open_traces =
            OpenTraces::new(hours.iter().map(|entry| (entry.hour.number, entry.pages[OPEN_PAGE].clone())));
        let stale = self.find_stale_hours(reader, &open_traces).await?;
        for entry in &mut hours {
            if stale.contains(&entry.hour.number) {
                *entry = self.invalidated(&entry.hour);
            }
        }

        hours.extend(self.new_hours().map(|number| HourWithPages::pending(number, self.now)));
        hours.sort_by_key(|entry| entry.hour.number);

        let blocks = TenantBlocks { live: self.blocks, reader, folder, catalog };
        self.count_next_hours(&mut hours, &blocks, bytes_max).await?;

        let digest = self.updated_day(&hours).write(&hours, folder, id).await?;
        catalog.replace(old_id.as_slice(), Some(digest), self.now);
        Ok(())
    }

    /// The hours of the old digest. If that is missing or damaged, all of them are pending.
    async fn read_old_hours(
        &self,
        folder: &DigestFolder,
        reader: &BlockReader,
    ) -> Result<Vec<HourWithPages>, DigestError> {
        let section = self.old_digest.as_ref().and_then(|digest| folder.section(digest, SectionKind::Calls));
        let Some(section) = section else { return Ok(Vec::new()) };
        let section = SectionReader::open(reader, &section, SectionKind::Calls)?;

        match self.day.read(&section).await {
            Ok(hours) => Ok(hours),
            Err(error @ (DigestError::Missing { .. } | DigestError::Damaged { .. })) => {
                warn!(error = causes(&error), "failed to read a digest; its calls are counted again");
                Ok(self.day.hours.iter().map(|hour| HourWithPages::pending(hour.number, self.now)).collect())
            }
            Err(error) => Err(error),
        }
    }

    /// The hours that have lost a source, or that a span of another block has made stale.
    async fn find_stale_hours(
        &self,
        reader: &BlockReader,
        open_traces: &OpenTraces,
    ) -> Result<BTreeSet<u64>, BlockError> {
        let live: BTreeSet<BlockId> = self.blocks.iter().map(|block| block.id).collect();
        let with_lost_source = self.day.hours.iter().filter(|hour| !hour.sources.is_subset(&live));
        let mut stale: BTreeSet<u64> = with_lost_source.map(|hour| hour.number).collect();

        for block in self.blocks {
            let ranges: Vec<InvalidationRange> =
                self.day.invalidation_ranges_in(block).filter(|range| !stale.contains(&range.hour)).collect();
            if ranges.is_empty() {
                continue;
            }

            let violated = match violated_ranges(reader, block, ranges.clone(), open_traces).await {
                Ok(violated) => violated,
                // A failure of the store says nothing about the block, so the update is tried again.
                Err(error @ BlockError::Read { .. }) => return Err(error),
                Err(error) => {
                    warn!(error = causes(&error), "failed to read a block; the calls near it are stale");
                    ranges
                }
            };
            stale.extend(violated.iter().map(|range| range.hour));
        }
        Ok(stale)
    }

    /// The pending hour that replaces a stale one.
    fn invalidated(&self, stale: &Hour) -> HourWithPages {
        let count_at =
            if stale.invalidations < INVALIDATIONS_MAX { self.now } else { self.now.after(RETRY_AFTER) };

        let mut pending = HourWithPages::pending(stale.number, count_at);
        pending.hour.invalidations = stale.invalidations.saturating_add(1);
        pending
    }

    /// Counts the first consecutive hours that should be counted. The others are left to later updates.
    async fn count_next_hours(
        &self,
        hours: &mut [HourWithPages],
        blocks: &TenantBlocks<'_>,
        bytes_max: usize,
    ) -> Result<(), BlockError> {
        let Some(first) = hours.iter().position(|entry| self.should_count(&entry.hour)) else {
            return Ok(());
        };
        let hours = &mut hours[first..];

        let numbers = self.hours_to_count_together(hours);
        let counted = self.count_as_many_as_fit(numbers, blocks, bytes_max).await?;

        for (old, mut new) in hours.iter_mut().zip(counted) {
            new.hour.invalidations = old.hour.invalidations;
            // An hour with too many open traces is recounted only once. If it was still valid, this was that recount.
            if old.hour.is_counted() {
                new.hour.recount_at = None;
            }
            *old = new;
        }
        Ok(())
    }

    /// The first of these hours, and the following ones until there is a gap, one need not be counted, or they have too
    /// many traces.
    fn hours_to_count_together(&self, hours: &[HourWithPages]) -> Range<u64> {
        let first = hours[0].hour.number;
        let traces_max = self.traces_near(&(first..first + 1)).max(TRACES_MAX);

        let mut end = first;
        for HourWithPages { hour, .. } in hours {
            let is_next = hour.number == end && self.should_count(hour);
            if !is_next || self.traces_near(&(first..end + 1)) > traces_max {
                break;
            }
            end += 1;
        }
        first..end
    }

    /// Counts the hours, or fewer if memory is short. Hours that cannot be counted come back pending.
    async fn count_as_many_as_fit(
        &self,
        mut numbers: Range<u64>,
        blocks: &TenantBlocks<'_>,
        bytes_max: usize,
    ) -> Result<Vec<HourWithPages>, BlockError> {
        loop {
            let length = numbers.end - numbers.start;
            match Box::pin(count(blocks, numbers.clone(), bytes_max, self.now)).await {
                Ok(counted) => return Ok(counted),
                Err(CountError::TooLarge(_)) if length > 1 => numbers.end = numbers.start + length / 2,
                Err(CountError::Block(error @ BlockError::Read { .. })) => return Err(error),
                Err(error) => {
                    warn!(
                        error = causes(&error),
                        hours = length,
                        "failed to count calls; queries scan these hours"
                    );
                    let retry_at = self.now.after(RETRY_AFTER);
                    return Ok(numbers.map(|number| HourWithPages::pending(number, retry_at)).collect());
                }
            }
        }
    }

    /// The day with these hours. Each of them was checked against all live blocks, or counted from them, so none of
    /// these blocks has to be checked again.
    fn updated_day(&self, hours: &[HourWithPages]) -> Day {
        let mut day = Day {
            number: self.day.number,
            hours: hours.iter().map(|entry| entry.hour.clone()).collect(),
            checked_blocks: BTreeSet::new(),
        };

        let checked = self.blocks.iter().filter(|block| day.must_check(block));
        day.checked_blocks = checked.map(|block| block.id).collect();
        day
    }

    /// The complete hours that the old digest lacks.
    fn new_hours(&self) -> impl Iterator<Item = u64> {
        self.complete_hours.clone().filter(|number| self.day.hours.iter().all(|hour| hour.number != *number))
    }

    /// Whether the time has come to count a pending hour, or to recount one that keeps a sample of its open traces.
    fn should_count(&self, hour: &Hour) -> bool {
        let has_come = |time: UnixNanos| time <= self.now;
        if hour.count_at.is_some_and(has_come) {
            return true;
        }

        // Without new blocks, a recount would give the same result.
        hour.recount_at.is_some_and(has_come) && self.blocks.iter().any(|block| hour.may_continue_in(block))
    }

    /// The blocks that overlap these hours or their slack.
    fn blocks_near(&self, hours: &Range<u64>) -> impl Iterator<Item = &Arc<BlockMeta>> {
        let time = time_of_hours(hours, SLACK);
        self.blocks.iter().filter(move |block| block.overlaps(&time))
    }

    fn traces_near(&self, hours: &Range<u64>) -> u64 {
        self.blocks_near(hours).map(|block| block.traces).sum()
    }
}

/// Keeps those invalidation ranges by which the spans of a block make an hour stale.
async fn violated_ranges(
    reader: &BlockReader,
    block: &BlockMeta,
    ranges: Vec<InvalidationRange>,
    open_traces: &OpenTraces,
) -> Result<Vec<InvalidationRange>, BlockError> {
    let scan = reader.open(&block.path(), block.bytes).await?;
    let mut violated = touched_ranges(&scan, ranges).await?;

    // A range that is `open_only` is violated only if the block also has one of the hour's open traces.
    if violated.iter().any(|range| range.open_only) {
        let continued_hours = open_traces.hours_in(&scan).await?;
        violated.retain(|range| !range.open_only || continued_hours.contains(&range.hour));
    }
    Ok(violated)
}

/// The digests with indexes and rollups, as opposed to those of calls.
fn digests_of_blocks(catalog: &Catalog) -> impl Iterator<Item = &Arc<DigestMeta>> {
    catalog.digests.iter().filter(|digest| !digest.has(SectionKind::Calls))
}

/// Those of the blocks that have a digest.
fn digested_blocks<'a>(blocks: &'a [Arc<BlockMeta>], catalog: &Catalog) -> Vec<&'a BlockMeta> {
    let digested: HashSet<&BlockId> = digests_of_blocks(catalog).flat_map(|digest| &digest.blocks).collect();
    blocks.iter().map(Arc::as_ref).filter(|block| digested.contains(&block.id)).collect()
}

/// The days since 1970 on which spans started; none if a digest has no rollups to show that.
fn days_with_spans(catalog: &Catalog) -> Option<BTreeSet<u64>> {
    let mut days = BTreeSet::new();
    for digest in digests_of_blocks(catalog) {
        days.extend(hours_with_spans(digest)?.map(|hour| hour / HOURS_PER_DAY));
    }
    Some(days)
}

/// The hours since 1970 whose spans are in these blocks. They begin with the first span, and end at least [`SLACK`]
/// before the last span and before now.
fn complete_hours(blocks: &[&BlockMeta], now: UnixNanos) -> Range<u64> {
    let mut first_hour = u64::MAX;
    let mut end_hour = 0;
    for block in blocks {
        let complete_until = block.end_max.min(now).before(SLACK);
        first_hour = first_hour.min(block.start_min.0 / HOUR);
        end_hour = end_hour.max(complete_until.0 / HOUR);
    }
    first_hour..end_hour
}

/// The days since 1970 that are counted because of a block.
fn days_of_block(block: &BlockMeta, now: UnixNanos) -> RangeInclusive<u64> {
    let day_of = |time: UnixNanos| time.0 / HOUR / HOURS_PER_DAY;

    let last = day_of(block.end_max.min(now));
    let first = day_of(block.start_min).max(last.saturating_sub(BLOCK_DAYS_MAX));
    first..=last
}
