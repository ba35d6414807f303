//! The section of calls: a page for each hour of a day and each layer, and a header that says what they depend on.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use prost::Message;
use vivace_ledger::BlockMeta;
use vivace_model::{BlockId, UnixNanos};
use vivace_proto::internal::Watch;
use vivace_traceql::rollup::Rollup;

use super::hour::{FAR_SLACK, Hour, OPEN_PAGE, around};
use super::table::LAYERS;
use crate::rollups::page;
use crate::{DigestError, DigestFolder, DigestId, DigestMeta, SectionKind, SectionReader};

pub(super) const DAY_HOURS: u64 = 24;

/// The hours of one day of span time, in a tenant and partition.
#[derive(Clone, Debug, Default)]
pub struct Day {
    /// Days since 1970.
    pub(super) number: u64,
    /// Ascending.
    pub hours: Vec<Hour>,
    /// Blocks whose bounds overlap a watched time, but whose spans do not.
    pub(super) cleared: BTreeSet<BlockId>,
}

/// An hour with the bytes of its pages.
#[derive(Debug)]
pub(super) struct CountedHour {
    pub(super) hour: Hour,
    pub(super) pages: [Bytes; 3],
}

#[derive(Message)]
struct Header {
    #[prost(uint32, tag = "1")]
    day: u32,
    #[prost(message, repeated, tag = "2")]
    hours: Vec<HourHeader>,
    #[prost(string, repeated, tag = "3")]
    cleared: Vec<String>,
}

#[derive(Message)]
struct HourHeader {
    #[prost(uint32, tag = "1")]
    hour: u32,
    /// Positions in the digest's blocks.
    #[prost(uint32, repeated, tag = "2")]
    sources: Vec<u32>,
    #[prost(uint32, tag = "3")]
    incarnation: u32,
    #[prost(uint64, tag = "4")]
    offset: u64,
    #[prost(bool, tag = "5")]
    has_orphans: bool,
    /// The start and the end of each page.
    #[prost(uint64, repeated, tag = "6")]
    pages: Vec<u64>,
    #[prost(uint32, tag = "7")]
    recounts: u32,
    #[prost(uint64, optional, tag = "8")]
    due: Option<u64>,
    #[prost(uint64, tag = "9")]
    unanswered_until: u64,
    #[prost(uint64, optional, tag = "10")]
    review: Option<u64>,
}

impl Day {
    /// None if the digest has no valid section of calls.
    #[must_use]
    pub fn of(digest: &DigestMeta) -> Option<Self> {
        let Header { day, hours, cleared } =
            Header::decode(digest.header(SectionKind::Calls)?.clone()).ok()?;
        let hour = |it: HourHeader| {
            let pages = it.pages.as_chunks().0;
            Some(Hour {
                number: u64::from(day) * DAY_HOURS + u64::from(it.hour),
                sources: it
                    .sources
                    .iter()
                    .map(|at| digest.blocks.get(*at as usize).copied())
                    .collect::<Option<_>>()?,
                seen: (it.incarnation, it.offset),
                has_orphans: it.has_orphans,
                pages: std::array::from_fn(|at| pages.get(at).map_or(0..0, |&[start, end]| start..end)),
                recounts: it.recounts,
                due: it.due.map(UnixNanos),
                unanswered_until: UnixNanos(it.unanswered_until),
                review: it.review.map(UnixNanos),
            })
        };
        Some(Self {
            number: day.into(),
            hours: hours.into_iter().map(hour).collect::<Option<_>>()?,
            cleared: cleared.iter().map(|id| id.parse().ok()).collect::<Option<_>>()?,
        })
    }

    /// The spans by which a live block would make hours stale.
    pub fn watched_in(&self, block: &BlockMeta) -> impl Iterator<Item = Watch> {
        let may_matter =
            block.overlaps(&around(&self.all_hours(), FAR_SLACK)) && !self.cleared.contains(&block.id);
        let hours = if may_matter { &self.hours[..] } else { &[] };
        hours.iter().flat_map(|hour| hour.watched_in(block))
    }

    pub(super) const fn all_hours(&self) -> Range<u64> {
        self.number * DAY_HOURS..(self.number + 1) * DAY_HOURS
    }

    /// Its hours with their pages.
    pub(super) async fn read(&self, section: &SectionReader) -> Result<Vec<CountedHour>, DigestError> {
        let mut hours: Vec<_> = self.hours.iter().cloned().map(CountedHour::from).collect();
        for layer in 0..=OPEN_PAGE {
            let stored: Vec<_> = hours.iter_mut().filter(|it| !it.hour.pages[layer].is_empty()).collect();
            let ranges: Vec<_> = stored.iter().map(|it| it.hour.pages[layer].clone()).collect();
            for (hour, page) in stored.into_iter().zip(section.parts(&ranges).await?) {
                hour.pages[layer] = page;
            }
        }
        Ok(hours)
    }

    /// Stores the digest of this day with these hours. The pages of a layer are neighbours, so one request reads them.
    pub(super) async fn write(
        &self,
        hours: &[CountedHour],
        folder: &DigestFolder,
        id: DigestId,
    ) -> Result<DigestMeta, DigestError> {
        let blocks =
            Vec::from_iter(hours.iter().flat_map(|it| &it.hour.sources).copied().collect::<BTreeSet<_>>());
        let header = |CountedHour { hour, .. }: &CountedHour| HourHeader {
            hour: (hour.number % DAY_HOURS) as u32,
            sources: hour
                .sources
                .iter()
                .map(|id| blocks.partition_point(|other| other < id) as u32)
                .collect(),
            incarnation: hour.seen.0,
            offset: hour.seen.1,
            has_orphans: hour.has_orphans,
            pages: Vec::new(),
            recounts: hour.recounts,
            due: hour.due.map(|time| time.0),
            unanswered_until: hour.unanswered_until.0,
            review: hour.review.map(|time| time.0),
        };
        let mut headers: Vec<_> = hours.iter().map(header).collect();
        let mut writer = folder.writer(id, blocks);
        for layer in 0..=OPEN_PAGE {
            for (header, CountedHour { pages, .. }) in headers.iter_mut().zip(hours) {
                let range = if pages[layer].is_empty() { 0..0 } else { writer.append(&pages[layer]) };
                header.pages.extend([range.start, range.end]);
            }
        }
        let cleared = self.cleared.iter().map(BlockId::to_string).collect();
        writer.end_section(
            SectionKind::Calls,
            Header { day: self.number as u32, hours: headers, cleared }.encode_to_vec(),
        );
        writer.finish().await
    }
}

impl From<Hour> for CountedHour {
    fn from(hour: Hour) -> Self {
        Self { hour, pages: Default::default() }
    }
}

/// Decodes a page of a layer; none if it is invalid.
#[must_use]
pub fn decode(page: &[u8], layer: usize) -> Option<Rollup> {
    page::decode(page, LAYERS.get(layer)?.dimensions)
}
