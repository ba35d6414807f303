//! Keeps the calls of a tenant and partition up to date, one day and a few hours at a time.
//! Owns: which hours are counted, and when they are counted again.
//!
//! ```text
//! due ─► pending ─► counted ─► stale: a source is gone, or a new span lies in an invalidation range
//!           ▲         ▲ │        │
//!           │         └─┘ the current hour is extended
//!           └────────────────────┘
//! ```

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;
use std::time::Duration;

use tracing::warn;
use vivace_block::{BlockError, BlockReader};
use vivace_ledger::BlockMeta;
use vivace_model::scan::{TimeRange, widened};
use vivace_model::time_units::HOUR;
use vivace_model::{BlockId, IndirectSort, UnixNanos, causes};

use super::count::count;
use super::day::{Day, HOURS_PER_DAY, HourWithPages};
use super::error::CountError;
use super::hour::{Hour, MARGIN, Page, time_of_hours};
use super::open::OpenTraces;
use super::period::PERIOD;
use super::staleness::{Check, Findings, LosslessMerge};
use super::tenant_blocks::TenantBlocks;
use crate::rollups::hours_with_spans;
use crate::{Catalog, DigestError, DigestFolder, DigestId, DigestMeta, SectionKind, SectionReader};

/// A time is counted when blocks have spans that end this much later. A span arrives after its end, so without more
/// than the margin, each slow span would make the newest count stale.
const LAG: Duration = MARGIN.saturating_mul(2);
/// The current hour is extended by at least this many nanoseconds, because each count reads the ids around its time.
const EXTENSION_MIN: u64 = 2 * PERIOD;
/// The days of a block are counted at most this far back from its end: a wrong clock may put a span into 1970.
const BLOCK_DAYS_MAX: u64 = 32;
/// A small tenant waits for this many new hours, or for the end of the day.
const SMALL_TENANT_HOURS_MIN: usize = 12;
/// An update counts further hours while the blocks near them have at most this many traces.
const TRACES_MAX: u64 = 500_000;

/// The memory of an update: at least the first, and at most the second. A time that needs more is counted in parts.
const BYTES_MIN: usize = 32 << 20;
const BYTES_MAX: usize = 192 << 20;
/// In between, it takes this much for each span of the day, as each may have a tuple of its own.
const SPAN_BYTES: usize = 2048;

/// An hour that has become stale this often keeps getting late spans. From then on, it stays pending for a while.
const INVALIDATIONS_MAX: u32 = 4;
const PAUSE_AFTER_INVALIDATION: Duration = Duration::from_mins(15);
/// How long an hour stays pending if counting it failed.
const PAUSE_AFTER_FAILURE: Duration = Duration::from_hours(6);
/// A missing block was usually just deleted, so the next state of the ledger lacks it. The pause doubles each time.
const PAUSE_AFTER_MISSING_BLOCK: Duration = Duration::from_mins(1);

/// The next version of a day's digest.
#[derive(Debug)]
pub struct Update<'a> {
    /// All live blocks of the tenant in the partition.
    blocks: &'a [Arc<BlockMeta>],
    /// The day as the old digest has it. Without an old digest, it has no hours.
    day: Day,
    old_digest: Option<Arc<DigestMeta>>,
    /// The part of the day whose spans are in blocks, so that it should be counted by now. Unix nanoseconds.
    due: Range<u64>,
    /// False if rollups show that no span started on the day.
    may_have_spans: bool,
    now: UnixNanos,
}

impl<'a> Update<'a> {
    /// The update of the newest day that needs one. It sends no request.
    ///
    /// Hours are counted as far as blocks have digests. If the blocks of a day have `large_bytes`, its current hour is
    /// counted, too.
    #[must_use]
    pub fn next(
        blocks: &'a [Arc<BlockMeta>],
        catalog: &Catalog,
        large_bytes: u64,
        now: UnixNanos,
    ) -> Option<Self> {
        let digested = digested_blocks(blocks, catalog);
        let due = due_time(&digested, now);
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
            let time = time_of_hours(&day.all_hours());
            let is_large = blocks_near(blocks, &time).map(|block| block.bytes).sum::<u64>() >= large_bytes;
            let due_end = if is_large { due.end } else { due.end / HOUR * HOUR };

            let update = Self {
                blocks,
                old_digest,
                due: due.start.max(time.start.0)..due_end.min(time.end.0),
                may_have_spans: may_have_spans(day.number),
                day,
                now,
            };
            if update.is_needed(&live, &digested, is_large) {
                return Some(update);
            }
        }
        None
    }

    fn is_needed(&self, live: &HashSet<BlockId>, digested: &[&BlockMeta], is_large: bool) -> bool {
        let has_lost_source = |hour: &Hour| hour.sources.iter().any(|source| !live.contains(source));
        let has_obsolete_digest = || self.old_digest.is_some() && self.needs_no_digest();

        self.has_enough_new_hours(is_large)
            || self.day.hours.iter().any(|hour| self.time_to_count(hour).is_some() || has_lost_source(hour))
            || has_obsolete_digest()
            || digested.iter().any(|block| self.day.must_check(block))
    }

    /// Each update rewrites the digest of the day, so a small tenant collects several new hours for it.
    fn has_enough_new_hours(&self, is_large: bool) -> bool {
        let is_day_over = self.due.end == self.day.all_hours().end * HOUR;
        let new_hours_min = if is_large || is_day_over { 1 } else { SMALL_TENANT_HOURS_MIN };
        self.new_hours().count() >= new_hours_min
    }

    fn needs_no_digest(&self) -> bool {
        let has_blocks = self.blocks_of_day().next().is_some();
        if !has_blocks {
            return true;
        }

        // A block with a wrong clock is also near days whose spans have expired.
        !self.may_have_spans && self.day.hours.iter().all(|hour| hour.sources.is_empty())
    }

    /// About the memory that it needs.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        let spans: u64 = self.blocks_of_day().map(|block| block.rows).sum();
        let count_bytes = (spans as usize).saturating_mul(SPAN_BYTES).clamp(BYTES_MIN, BYTES_MAX);

        // The old pages are read, and then copied into the new file.
        let page_bytes = self.old_digest.as_ref().map_or(0, |digest| 2 * digest.bytes as usize);
        count_bytes + page_bytes
    }

    /// Writes the digest `id`, and puts it into the catalog in place of the old one. Hours stay valid if their sources
    /// were replaced by `merges`, which are in the order in which they happened.
    ///
    /// Returns why some hours could not be counted, if that happened. Queries scan these.
    ///
    /// # Errors
    /// If the store fails.
    pub async fn run(
        mut self,
        folder: &DigestFolder,
        reader: &BlockReader,
        catalog: &mut Catalog,
        merges: &[LosslessMerge],
        id: DigestId,
        bytes_max: usize,
    ) -> Result<Option<DigestError>, DigestError> {
        let old_id = self.old_digest.as_ref().map(|digest| digest.id);
        if self.needs_no_digest() {
            catalog.replace(old_id.as_slice(), None, self.now);
            return Ok(None);
        }

        let mut hours = self.read_old_hours(folder, reader).await?;
        let open_traces =
            OpenTraces::new(hours.iter().map(|entry| (entry.hour.number, entry.page(Page::Open).clone())));
        let Findings { stale, within_reach } =
            Check::new(reader, open_traces).run(&mut self.day, self.blocks, merges).await?;

        for (entry, checked) in hours.iter_mut().zip(&self.day.hours) {
            if stale.contains(&checked.number) {
                *entry = self.invalidated(checked);
            } else if entry.hour.is_counted() {
                entry.hour.sources.clone_from(&checked.sources);

                let is_sample = OpenTraces::is_sample(entry.page(Page::Open).len() as u64);
                if is_sample && within_reach.contains(&checked.number) {
                    entry.hour.plan_recount(self.now);
                }
            }
        }

        hours.extend(self.new_hours().map(|number| HourWithPages::pending(number, self.now)));
        hours.indirect_sort_by_key(|entry| entry.hour.number);

        let blocks = TenantBlocks { live: self.blocks, reader, folder, catalog };
        let failure = self.count_next_hours(&mut hours, &blocks, bytes_max).await?;

        let digest = self.updated_day(&hours).write(&hours, folder, id).await?;
        catalog.replace(old_id.as_slice(), Some(digest), self.now);
        Ok(failure.map(DigestError::build))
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

    /// The pending hour that replaces a stale one.
    fn invalidated(&self, stale: &Hour) -> HourWithPages {
        let is_restless = stale.invalidations >= INVALIDATIONS_MAX;
        let count_at = if is_restless { self.now.after(PAUSE_AFTER_INVALIDATION) } else { self.now };

        let mut pending = HourWithPages::pending(stale.number, count_at);
        pending.hour.invalidations = stale.invalidations.saturating_add(1);
        pending
    }

    /// The pending hour that replaces one whose count has failed.
    fn failed(&self, hour: &Hour, error: &CountError) -> HourWithPages {
        let pause = match error {
            CountError::Block(BlockError::Missing { .. }) => {
                PAUSE_AFTER_MISSING_BLOCK.saturating_mul(2_u32.saturating_pow(hour.invalidations))
            }
            _ => PAUSE_AFTER_FAILURE,
        };

        let mut pending = HourWithPages::pending(hour.number, self.now.after(pause.min(PAUSE_AFTER_FAILURE)));
        pending.hour.invalidations = hour.invalidations.saturating_add(1);
        pending
    }

    /// Counts the first time that should be counted, and leaves the rest to later updates. Returns why it has failed or
    /// left out pages, if it has.
    async fn count_next_hours(
        &self,
        hours: &mut [HourWithPages],
        blocks: &TenantBlocks<'_>,
        bytes_max: usize,
    ) -> Result<Option<CountError>, BlockError> {
        let Some((first, mut time)) = self.next_time(hours) else { return Ok(None) };
        let hours = &mut hours[first..];
        let is_extension = !time.start.0.is_multiple_of(HOUR);

        let counted = loop {
            let earlier = is_extension.then(|| hours[0].clone());
            let periods = (time.end.0 - time.start.0) / PERIOD;

            match Box::pin(count(blocks, time.clone(), earlier, bytes_max, self.now)).await {
                Ok(counted) => break counted,
                Err(CountError::TooLarge(_)) if periods > 1 => {
                    time.end = UnixNanos(time.start.0 + periods / 2 * PERIOD)
                }
                Err(CountError::Block(error @ BlockError::Read { .. })) => return Err(error),
                Err(error) => {
                    for entry in hours.iter_mut().take_while(|entry| entry.hour.time().start < time.end) {
                        *entry = self.failed(&entry.hour, &error);
                    }
                    return Ok(Some(error));
                }
            }
        };

        let lacks_page = |entry: &HourWithPages| {
            [Page::Services, Page::Errors, Page::Durations].iter().any(|page| entry.page(*page).is_empty())
        };
        let failure = counted.iter().any(lacks_page).then_some(CountError::TooManyGroups);

        for (old, mut new) in hours.iter_mut().zip(counted) {
            new.hour.invalidations = old.hour.invalidations;
            *old = new;
        }
        Ok(failure)
    }

    /// The first of these hours that should be counted, and the time to count. That goes on through the following hours
    /// until there is a gap, or they have too many traces.
    fn next_time(&self, hours: &[HourWithPages]) -> Option<(usize, TimeRange)> {
        let first = hours.iter().position(|entry| self.time_to_count(&entry.hour).is_some())?;
        let mut time = self.time_to_count(&hours[first].hour)?;

        for entry in &hours[first + 1..] {
            let Some(next) = self.time_to_count(&entry.hour).filter(|next| next.start == time.end) else {
                break;
            };

            let both = time.start..next.end;
            if blocks_near(self.blocks, &both).map(|block| block.traces).sum::<u64>() > TRACES_MAX {
                break;
            }
            time = both;
        }
        Some((first, time))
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

    /// The hours that are due, at least in part, and that the old digest lacks.
    fn new_hours(&self) -> impl Iterator<Item = u64> {
        let numbers = self.due.start / HOUR..self.due.end.div_ceil(HOUR);
        numbers.filter(|number| self.day.hours.iter().all(|hour| hour.number != *number))
    }

    /// The part of an hour that should be counted now: all that is due of a pending hour, all of one whose recount has
    /// come, or the rest of a counted one.
    fn time_to_count(&self, hour: &Hour) -> Option<TimeRange> {
        let whole = time_of_hours(&(hour.number..hour.number + 1));
        let due_end = UnixNanos(self.due.end).min(whole.end);
        let has_come = |time: UnixNanos| time <= self.now;

        if let Some(count_at) = hour.count_at {
            // An hour is due no longer if the newest blocks were deleted.
            let end = if due_end > whole.start { due_end } else { whole.end };
            return has_come(count_at).then_some(whole.start..end);
        }

        let counted = hour.time();
        if hour.recount_at.is_some_and(has_come) {
            return Some(counted);
        }

        let is_worth_it = due_end == whole.end || due_end.0 >= counted.end.0 + EXTENSION_MIN;
        (counted.end < due_end && is_worth_it).then_some(counted.end..due_end)
    }

    fn blocks_of_day(&self) -> impl Iterator<Item = &Arc<BlockMeta>> {
        blocks_near(self.blocks, &time_of_hours(&self.day.all_hours()))
    }
}

/// The blocks that overlap a time or its margin.
fn blocks_near<'a>(
    blocks: &'a [Arc<BlockMeta>],
    time: &TimeRange,
) -> impl Iterator<Item = &'a Arc<BlockMeta>> + use<'a> {
    let time = widened(time, MARGIN);
    blocks.iter().filter(move |block| block.overlaps(&time))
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

/// The time whose spans are in these blocks, in Unix nanoseconds. It begins with the hour of the first span, and ends
/// with a period that is [`LAG`] before the last span and before now.
fn due_time(blocks: &[&BlockMeta], now: UnixNanos) -> Range<u64> {
    let mut start = u64::MAX;
    let mut end = 0;
    for block in blocks {
        start = start.min(block.start_min.0);
        end = end.max(block.end_max.min(now).before(LAG).0);
    }
    start / HOUR * HOUR..end / PERIOD * PERIOD
}

/// The days since 1970 that are counted because of a block.
fn days_of_block(block: &BlockMeta, now: UnixNanos) -> RangeInclusive<u64> {
    let day_of = |time: UnixNanos| time.0 / HOUR / HOURS_PER_DAY;

    let last = day_of(block.end_max.min(now));
    let first = day_of(block.start_min).max(last.saturating_sub(BLOCK_DAYS_MAX));
    first..=last
}
