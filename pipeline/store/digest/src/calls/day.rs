//! The section of calls: the pages of each hour of a day, and a header that says what they depend on.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use prost::Message;
use vivace_ledger::BlockMeta;
use vivace_model::scan::widened;
use vivace_model::{BlockId, UnixNanos};
use vivace_proto::internal::InvalidationRange;

use super::hour::{FAR_SLACK, Hour, LogPosition, PAGES_PER_HOUR, Page, time_of_hours};
use crate::{DigestError, DigestFolder, DigestId, DigestMeta, SectionKind, SectionReader};

pub(super) const HOURS_PER_DAY: u64 = 24;

/// The hours of one day of span time, in a tenant and partition.
#[derive(Clone, Debug, Default)]
pub struct Day {
    /// Days since 1970.
    pub(super) number: u64,
    /// The hours that are counted or pending, ascending.
    pub hours: Vec<Hour>,
    /// Blocks whose bounds overlap an invalidation range, but whose spans were found to make no hour stale. Nobody has
    /// to read them for that again.
    pub(super) checked_blocks: BTreeSet<BlockId>,
}

/// An hour with the bytes of its pages. A page that it lacks is empty.
#[derive(Clone, Debug)]
pub(super) struct HourWithPages {
    pub(super) hour: Hour,
    pub(super) pages: [Bytes; PAGES_PER_HOUR],
}

/// The header of the section: a [`Day`] as it is stored.
#[derive(Message)]
struct DayHeader {
    /// Days since 1970.
    #[prost(uint32, tag = "1")]
    day: u32,
    #[prost(message, repeated, tag = "2")]
    hours: Vec<HourHeader>,
    #[prost(string, repeated, tag = "3")]
    checked_blocks: Vec<String>,
}

/// An [`Hour`] as it is stored. Times are Unix nanoseconds.
#[derive(Message)]
struct HourHeader {
    /// From 0 to 23.
    #[prost(uint32, tag = "1")]
    hour_of_day: u32,
    /// Positions in the digest's blocks.
    #[prost(uint32, repeated, tag = "2")]
    sources: Vec<u32>,
    /// This and `offset` are [`Hour::counted_until`].
    #[prost(uint32, tag = "3")]
    incarnation: u32,
    #[prost(uint64, tag = "4")]
    offset: u64,
    #[prost(uint32, tag = "5")]
    minutes: u32,
    /// The start and the end of each page.
    #[prost(uint64, repeated, tag = "6")]
    pages: Vec<u64>,
    #[prost(uint32, tag = "7")]
    invalidations: u32,
    #[prost(uint64, optional, tag = "8")]
    count_at: Option<u64>,
    #[prost(uint64, optional, tag = "9")]
    recount_at: Option<u64>,
    #[prost(bool, tag = "10")]
    has_oversized_trace: bool,
    #[prost(bool, tag = "11")]
    is_stale_as_whole: bool,
}

impl Day {
    /// The day that a digest has counted; none if the digest has no valid section of calls.
    #[must_use]
    pub fn of(digest: &DigestMeta) -> Option<Self> {
        let encoded = digest.header(SectionKind::Calls)?;
        let header = DayHeader::decode(encoded.clone()).ok()?;

        let number = u64::from(header.day);
        let hours = header.hours.iter().map(|hour| hour.to_hour(number, &digest.blocks));
        let checked_blocks = header.checked_blocks.iter().map(|id| id.parse().ok());
        Some(Self {
            number,
            hours: hours.collect::<Option<_>>()?,
            checked_blocks: checked_blocks.collect::<Option<_>>()?,
        })
    }

    /// The invalidation ranges that the spans of a live block must be checked against: a span that started during one
    /// of them makes its hour stale. There are none if the block's metadata or an earlier check rule that out.
    pub fn invalidation_ranges_in(&self, block: &BlockMeta) -> impl Iterator<Item = InvalidationRange> {
        let is_near = block.overlaps(&widened(&time_of_hours(&self.all_hours()), FAR_SLACK));
        let needs_check = is_near && !self.checked_blocks.contains(&block.id);

        let hours = if needs_check { self.hours.as_slice() } else { &[] };
        hours.iter().flat_map(|hour| hour.invalidation_ranges_in(block))
    }

    /// Whether the spans of a live block must be read to know that they make no hour stale.
    pub(super) fn must_check(&self, block: &BlockMeta) -> bool {
        self.invalidation_ranges_in(block).next().is_some()
    }

    /// The numbers of its 24 hours, since 1970.
    pub(super) const fn all_hours(&self) -> Range<u64> {
        self.number * HOURS_PER_DAY..(self.number + 1) * HOURS_PER_DAY
    }

    /// Reads the pages of its hours.
    pub(super) async fn read(&self, section: &SectionReader) -> Result<Vec<HourWithPages>, DigestError> {
        let mut hours: Vec<_> = self.hours.iter().cloned().map(HourWithPages::without_pages).collect();

        for page in 0..PAGES_PER_HOUR {
            let with_page: Vec<_> =
                hours.iter_mut().filter(|entry| !entry.hour.pages[page].is_empty()).collect();
            let ranges: Vec<_> = with_page.iter().map(|entry| entry.hour.pages[page].clone()).collect();
            let parts = section.parts(&ranges).await?;
            for (entry, bytes) in with_page.into_iter().zip(parts) {
                entry.pages[page] = bytes;
            }
        }
        Ok(hours)
    }

    /// Stores the digest of this day with these hours. Its blocks are the sources of all hours.
    pub(super) async fn write(
        &self,
        hours: &[HourWithPages],
        folder: &DigestFolder,
        id: DigestId,
    ) -> Result<DigestMeta, DigestError> {
        let sources: BTreeSet<BlockId> =
            hours.iter().flat_map(|entry| &entry.hour.sources).copied().collect();
        let blocks = Vec::from_iter(sources);
        let mut hour_headers: Vec<_> =
            hours.iter().map(|entry| HourHeader::new(&entry.hour, &blocks)).collect();

        // The pages of a kind are neighbours, so that one request reads them.
        let mut writer = folder.writer(id, blocks);
        for page in 0..PAGES_PER_HOUR {
            for (hour_header, entry) in hour_headers.iter_mut().zip(hours) {
                let bytes = &entry.pages[page];
                let range = if bytes.is_empty() { 0..0 } else { writer.append(bytes) };
                hour_header.pages.extend([range.start, range.end]);
            }
        }

        let header = DayHeader {
            day: self.number as u32,
            hours: hour_headers,
            checked_blocks: self.checked_blocks.iter().map(BlockId::to_string).collect(),
        };
        writer.end_section(SectionKind::Calls, header.encode_to_vec());
        writer.finish().await
    }
}

impl HourWithPages {
    pub(super) fn without_pages(hour: Hour) -> Self {
        Self { hour, pages: Default::default() }
    }

    pub(super) const fn page(&self, page: Page) -> &Bytes {
        &self.pages[page as usize]
    }

    /// See [`Hour::pending`].
    pub(super) fn pending(number: u64, count_at: UnixNanos) -> Self {
        Self::without_pages(Hour::pending(number, count_at))
    }
}

impl HourHeader {
    /// The header of an hour, still without its pages. `blocks` are those of the digest, ascending.
    fn new(hour: &Hour, blocks: &[BlockId]) -> Self {
        let position_of = |source: &BlockId| blocks.partition_point(|block| block < source) as u32;
        Self {
            hour_of_day: (hour.number % HOURS_PER_DAY) as u32,
            sources: hour.sources.iter().map(position_of).collect(),
            incarnation: hour.counted_until.incarnation,
            offset: hour.counted_until.offset,
            minutes: hour.minutes,
            pages: Vec::new(),
            invalidations: hour.invalidations,
            count_at: hour.count_at.map(|time| time.0),
            recount_at: hour.recount_at.map(|time| time.0),
            has_oversized_trace: hour.has_oversized_trace,
            is_stale_as_whole: hour.is_stale_as_whole,
        }
    }

    /// None if a source is not among `blocks`, which are those of the digest.
    fn to_hour(&self, day: u64, blocks: &[BlockId]) -> Option<Hour> {
        let sources = self.sources.iter().map(|position| blocks.get(*position as usize).copied());

        let mut pages: [Range<u64>; PAGES_PER_HOUR] = Default::default();
        let (stored_pages, _) = self.pages.as_chunks();
        for (page, &[start, end]) in pages.iter_mut().zip(stored_pages) {
            *page = start..end;
        }

        Some(Hour {
            number: day * HOURS_PER_DAY + u64::from(self.hour_of_day),
            sources: sources.collect::<Option<_>>()?,
            pages,
            counted_until: LogPosition { incarnation: self.incarnation, offset: self.offset },
            minutes: self.minutes,
            count_at: self.count_at.map(UnixNanos),
            recount_at: self.recount_at.map(UnixNanos),
            has_oversized_trace: self.has_oversized_trace,
            is_stale_as_whole: self.is_stale_as_whole,
            invalidations: self.invalidations,
        })
    }
}
