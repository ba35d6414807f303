//! Keeps the calls of a tenant and partition up to date, one day and a few hours at a time.
//! Owns: which hours are counted, and when they are counted again.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use tracing::warn;
use vivace_block::{BlockError, BlockReader};
use vivace_ledger::BlockMeta;
use vivace_model::{BlockId, UnixNanos, causes};
use vivace_traceql::rollup::HOUR;

use super::count::count;
use super::day::{CountedHour, DAY_HOURS, Day};
use super::error::CountError;
use super::fragments::Stored;
use super::hour::{Hour, OPEN_PAGE, SLACK, around, touched_watches};
use super::open::OpenTraces;
use crate::rollups::hours_with_spans;
use crate::{Catalog, DigestError, DigestFolder, DigestId, DigestMeta, SectionKind, SectionReader};

/// A block gives rise to at most this many days: a wrong clock may put a span into 1970.
const BLOCK_DAYS_MAX: u64 = 32;
/// A small tenant waits for this many new hours, or for the end of the day.
const SMALL_HOURS_MIN: usize = 12;
/// An update counts further hours while the blocks near them have at most this many traces.
const TRACES_MAX: u64 = 500_000;
/// The memory of an update: for rows and counts, and for each trace of the blocks near its hours.
const BASE_BYTES: usize = 32 << 20;
const TRACE_BYTES: usize = 128;
/// An hour that has become stale this often still gets late spans. It waits, like one that cannot be counted.
const RECOUNTS_MAX: u32 = 8;
const RETRY_AFTER: Duration = Duration::from_secs(24 * 3600);

/// The next version of a day's digest.
#[derive(Debug)]
pub struct Update<'a> {
    /// All live blocks of the tenant in the partition.
    blocks: &'a [Arc<BlockMeta>],
    day: Day,
    old: Option<Arc<DigestMeta>>,
    /// The hours of the day that should be counted by now.
    ripe: Range<u64>,
    /// False if rollups show that no span started on the day.
    has_spans: bool,
    now: UnixNanos,
}

impl<'a> Update<'a> {
    /// The update of the newest day that needs one. It sends no request. Hours are counted as far as blocks have
    /// digests; each hour at once if the blocks of its day have `large_bytes`.
    #[must_use]
    pub fn next(
        blocks: &'a [Arc<BlockMeta>],
        catalog: &Catalog,
        large_bytes: u64,
        now: UnixNanos,
    ) -> Option<Self> {
        let of_blocks = catalog.digests.iter().filter(|digest| !digest.has(SectionKind::Calls));
        let with_spans = days_with_spans(of_blocks.clone());
        let has_spans = |day: &u64| with_spans.as_ref().is_none_or(|days| days.contains(day));
        let digested: HashSet<_> = of_blocks.flat_map(|digest| &digest.blocks).collect();
        let digested: Vec<_> = blocks.iter().filter(|block| digested.contains(&block.id)).collect();
        let (mut days, mut first_hour, mut end_hour) = (BTreeMap::new(), u64::MAX, 0);
        for block in &digested {
            let end = block.end_max.min(now);
            first_hour = first_hour.min(block.start_min.0 / HOUR);
            end_hour = end_hour.max(end.before(SLACK).0 / HOUR);
            let [first, last] = [block.start_min, end].map(|time| time.0 / HOUR / DAY_HOURS);
            let numbers = (first.max(last.saturating_sub(BLOCK_DAYS_MAX))..=last).filter(has_spans);
            days.extend(numbers.map(|number| (number, (Day { number, ..Day::default() }, None))));
        }
        for digest in &catalog.digests {
            days.extend(Day::of(digest).map(|day| (day.number, (day, Some(Arc::clone(digest))))));
        }
        let live = blocks.iter().map(|block| block.id).collect();
        let mut updates = days.into_values().rev().map(|(day, old)| {
            let ripe = day.all_hours().start.max(first_hour)..day.all_hours().end.min(end_hour);
            Self { has_spans: has_spans(&day.number), blocks, day, old, ripe, now }
        });
        updates.find(|update| {
            update.is_due(&live, large_bytes)
                || digested.iter().any(|block| update.day.watched_in(block).next().is_some())
        })
    }

    fn is_due(&self, live: &HashSet<BlockId>, large_bytes: u64) -> bool {
        let (new, all) = (self.new_hours().count(), self.day.all_hours());
        let is_large = || self.near(&all).map(|block| block.bytes).sum::<u64>() >= large_bytes;
        let is_stale =
            |hour: &Hour| self.is_waiting(hour) || !hour.sources.iter().all(|id| live.contains(id));
        new > 0 && (new >= SMALL_HOURS_MIN || self.ripe.end == all.end || is_large())
            || self.day.hours.iter().any(is_stale)
            || self.old.is_some() && self.is_empty()
    }

    /// Whether the day needs no digest. A block with a wrong clock is near days whose spans have expired.
    fn is_empty(&self) -> bool {
        self.near(&self.day.all_hours()).next().is_none()
            || !self.has_spans && self.day.hours.iter().all(|hour| hour.sources.is_empty())
    }

    /// About the memory that it needs.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        let of_hour = self.day.all_hours().map(|hour| self.traces(&(hour..hour + 1))).max().unwrap_or(0);
        let traces = of_hour.max(self.traces(&self.day.all_hours()).min(TRACES_MAX));
        BASE_BYTES + traces as usize * TRACE_BYTES + self.old.as_ref().map_or(0, |old| 2 * old.bytes as usize)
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
        let old = Vec::from_iter(self.old.as_ref().map(|old| old.id));
        if self.is_empty() {
            catalog.replace(&old, None, self.now);
            return Ok(());
        }
        let mut hours = self.read_old(folder, reader).await?;
        let open = OpenTraces::new(hours.iter().map(|it| (it.hour.number, it.pages[OPEN_PAGE].clone())));
        let stale = self.stale_hours(reader, &open).await?;
        for counted in hours.iter_mut().filter(|it| stale.contains(&it.hour.number)) {
            let Hour { number, recounts, .. } = counted.hour;
            let due = if recounts < RECOUNTS_MAX { self.now } else { self.now.after(RETRY_AFTER) };
            *counted = Hour { recounts: recounts.saturating_add(1), ..waiting(number, due) }.into();
        }
        hours.extend(self.new_hours().map(|number| waiting(number, self.now).into()));
        hours.sort_by_key(|it| it.hour.number);
        self.count_some(&mut hours, &Stored { reader, blocks: self.blocks, folder, catalog }, bytes_max)
            .await?;
        // Each hour was checked against all blocks, or counted from them.
        let mut day = Day {
            number: self.day.number,
            hours: hours.iter().map(|it| it.hour.clone()).collect(),
            ..Day::default()
        };
        day.cleared = self
            .blocks
            .iter()
            .filter(|block| day.watched_in(block).next().is_some())
            .map(|it| it.id)
            .collect();
        catalog.replace(&old, Some(day.write(&hours, folder, id).await?), self.now);
        Ok(())
    }

    async fn stale_hours(
        &self,
        reader: &BlockReader,
        open: &OpenTraces,
    ) -> Result<BTreeSet<u64>, BlockError> {
        let live = self.blocks.iter().map(|block| block.id).collect();
        let without_source = self.day.hours.iter().filter(|hour| !hour.sources.is_subset(&live));
        let mut stale: BTreeSet<_> = without_source.map(|hour| hour.number).collect();
        for block in self.blocks {
            let watches: Vec<_> = self.day.watched_in(block).filter(|it| !stale.contains(&it.hour)).collect();
            if watches.is_empty() {
                continue;
            }
            let violated = async {
                let scan = reader.open(&block.path(), block.bytes).await?;
                let mut touched = touched_watches(&scan, watches.clone()).await?;
                if touched.iter().any(|watch| watch.open_only) {
                    let continued = open.hours_in(&scan).await?;
                    touched.retain(|watch| !watch.open_only || continued.contains(&watch.hour));
                }
                Ok(touched)
            };
            let violated = match violated.await {
                Ok(violated) => violated,
                Err(error @ BlockError::Read { .. }) => return Err(error),
                Err(error) => {
                    warn!(error = causes(&error), "failed to read a block; the calls near it are stale");
                    watches
                }
            };
            stale.extend(violated.iter().map(|watch| watch.hour));
        }
        Ok(stale)
    }

    /// The hours of the old digest. If that is damaged, all of them wait to be counted.
    async fn read_old(
        &self,
        folder: &DigestFolder,
        reader: &BlockReader,
    ) -> Result<Vec<CountedHour>, DigestError> {
        let Some(section) = self.old.as_ref().and_then(|old| folder.section(old, SectionKind::Calls)) else {
            return Ok(Vec::new());
        };
        match self.day.read(&SectionReader::open(reader, &section, SectionKind::Calls)?).await {
            Err(error @ (DigestError::Missing { .. } | DigestError::Damaged { .. })) => {
                warn!(error = causes(&error), "failed to read a digest; its calls are counted again");
                Ok(self.day.hours.iter().map(|hour| waiting(hour.number, self.now).into()).collect())
            }
            read => read,
        }
    }

    /// Counts the first consecutive hours that wait.
    async fn count_some(
        &self,
        hours: &mut [CountedHour],
        stored: &Stored<'_>,
        bytes_max: usize,
    ) -> Result<(), BlockError> {
        let Some(at) = hours.iter().position(|it| self.is_waiting(&it.hour)) else { return Ok(()) };
        let first = hours[at].hour.number;
        let traces_max = self.traces(&(first..first + 1)).max(TRACES_MAX);
        let fits = |(it, number): &(&CountedHour, u64)| {
            it.hour.number == *number
                && self.is_waiting(&it.hour)
                && self.traces(&(first..number + 1)) <= traces_max
        };
        let mut length = hours[at..].iter().zip(first..).take_while(fits).count();
        let counted = loop {
            let numbers = first..first + length as u64;
            match Box::pin(count(stored, numbers.clone(), bytes_max, self.now)).await {
                Ok(counted) => break counted,
                Err(CountError::TooLarge(_)) if length > 1 => length /= 2,
                Err(CountError::Block(error @ BlockError::Read { .. })) => return Err(error),
                Err(error) => {
                    warn!(
                        error = causes(&error),
                        hours = length,
                        "failed to count calls; queries scan these hours"
                    );
                    break numbers
                        .map(|number| waiting(number, self.now.after(RETRY_AFTER)).into())
                        .collect();
                }
            }
        };
        for (old, mut new) in hours[at..].iter_mut().zip(counted) {
            new.hour.recounts = old.hour.recounts;
            // If the old hour was valid, this was its one review.
            new.hour.review = old.hour.due.and(new.hour.review);
            *old = new;
        }
        Ok(())
    }

    fn new_hours(&self) -> impl Iterator<Item = u64> {
        self.ripe.clone().filter(|number| self.day.hours.iter().all(|hour| hour.number != *number))
    }

    fn is_waiting(&self, hour: &Hour) -> bool {
        hour.due.is_some_and(|due| due <= self.now)
            || hour.review.is_some_and(|review| review <= self.now)
                && self.blocks.iter().any(|block| hour.may_go_on_in(block))
    }

    fn near(&self, hours: &Range<u64>) -> impl Iterator<Item = &Arc<BlockMeta>> {
        let time = around(hours, SLACK);
        self.blocks.iter().filter(move |block| block.overlaps(&time))
    }

    fn traces(&self, hours: &Range<u64>) -> u64 {
        self.near(hours).map(|block| block.traces).sum()
    }
}

/// The days since 1970 on which spans started; none if a digest does not tell.
fn days_with_spans<'a>(digests: impl Iterator<Item = &'a Arc<DigestMeta>>) -> Option<BTreeSet<u64>> {
    let mut days = BTreeSet::new();
    for digest in digests {
        days.extend(hours_with_spans(digest)?.map(|hour| hour / DAY_HOURS));
    }
    Some(days)
}

fn waiting(number: u64, due: UnixNanos) -> Hour {
    Hour { number, due: Some(due), ..Hour::default() }
}
