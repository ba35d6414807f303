//! The header of the section: the hours that have spans, and where their pages are.
//! Pages are ordered by layer and then by hour, so that one request reads a layer of a whole day.

use std::collections::BTreeMap;
use std::ops::Range;

use prost::encoding::{decode_varint, encode_varint};
use vivace_model::time_units::{HOUR, MINUTE};
use vivace_traceql::rollup::{Cuts, Rollup, Shape};

use super::layers::LAYERS;
use super::page;
use crate::{DigestError, DigestMeta, SectionKind, SectionReader};

/// If spans started in more hours, they get no rollups. That bounds the header.
pub(super) const HOURS_MAX: usize = 100 * 24;
/// Pages of about this size in all are read at once.
const RUN_BYTES_MAX: usize = 4 << 20;

/// The decoded header.
#[derive(Debug, Default)]
pub(super) struct Directory {
    /// By the number of the hour since 1970. In a stored section, it is empty if there were too many hours.
    pub(super) hours: BTreeMap<u64, HourEntry>,
}

/// An hour in which spans started.
#[derive(Debug)]
pub(super) struct HourEntry {
    /// The part of the hour that contains the starts of all its spans; Unix nanoseconds.
    pub(super) time: Range<u64>,
    /// The bytes of each layer's page in the section; empty if there is none.
    pub(super) pages: [Range<u64>; LAYERS.len()],
}

/// Where a page is, and what it keeps.
#[derive(Clone, Debug)]
pub(super) struct PageRef {
    /// Its bytes in the section.
    pub(super) range: Range<u64>,
    pub(super) shape: Shape,
}

impl Directory {
    /// Decodes the header of a section.
    pub(super) fn of(section: &SectionReader) -> Result<Self, DigestError> {
        Self::decode(section.header()).ok_or_else(|| section.damaged("the header of its rollups is invalid"))
    }

    /// Notes that spans started in this part of an hour.
    pub(super) fn include(&mut self, time: &Range<u64>) {
        let entry =
            self.hours.entry(time.start / HOUR).or_insert_with(|| HourEntry::without_pages(time.clone()));
        entry.time.start = entry.time.start.min(time.start);
        entry.time.end = entry.time.end.max(time.end);
    }

    pub(super) fn has_too_many_hours(&self) -> bool {
        self.hours.len() > HOURS_MAX
    }

    /// Varints for each hour: the minutes since the end of the one before, its minutes, and the size of each page.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut header = Vec::new();
        let mut previous_end_minute = 0;
        for HourEntry { time, pages } in self.hours.values() {
            let start_minute = time.start / MINUTE;
            let end_minute = time.end.div_ceil(MINUTE);
            encode_varint(start_minute - previous_end_minute, &mut header);
            encode_varint(end_minute - start_minute, &mut header);
            previous_end_minute = end_minute;

            for page in pages {
                encode_varint(page.end - page.start, &mut header);
            }
        }
        header
    }

    /// None if the header is invalid.
    fn decode(mut header: &[u8]) -> Option<Self> {
        let mut hours = BTreeMap::new();
        let mut previous_end = 0_u64;
        while !header.is_empty() {
            let gap_minutes = decode_varint(&mut header).ok()?;
            let minutes = decode_varint(&mut header).ok()?;
            let start = previous_end.checked_add(gap_minutes.checked_mul(MINUTE)?)?;
            let end = start.saturating_add(minutes.checked_mul(MINUTE)?);
            previous_end = end;

            let mut entry = HourEntry::without_pages(start..end);
            for page in &mut entry.pages {
                let size = decode_varint(&mut header).ok()?;
                *page = 0..size;
            }
            hours.insert(start / HOUR, entry);
        }

        // So far every page begins at 0. Its offset is the sum of the sizes before it, in the order of the file.
        let mut offset = 0_u64;
        for layer in 0..LAYERS.len() {
            for entry in hours.values_mut() {
                let size = entry.pages[layer].end;
                let end = offset.checked_add(size)?;
                entry.pages[layer] = offset..end;
                offset = end;
            }
        }
        Some(Self { hours })
    }
}

impl HourEntry {
    fn without_pages(time: Range<u64>) -> Self {
        Self { time, pages: Default::default() }
    }

    /// The pages from which a rollup of this shape can be made, the smallest first.
    pub(super) fn pages_covering(&self, needed: Shape) -> impl Iterator<Item = PageRef> {
        let pages = self.pages.iter().cloned().zip(LAYERS).map(|(range, shape)| PageRef { range, shape });
        pages.filter(move |page| !page.range.is_empty() && page.shape.covers(needed))
    }

    /// The smallest page in which no border of the query's range or steps cuts a period, or else one by minutes. The
    /// minutes that are cut become gaps.
    pub(super) fn page_for(&self, needed: Shape, cuts: &Cuts) -> Option<PageRef> {
        let is_cut = |period: u64| cuts.within(&self.time, period).next().is_some();
        self.pages_covering(needed).find(|page| page.shape.period == MINUTE || !is_cut(page.shape.period))
    }
}

impl PageRef {
    pub(super) const fn size(&self) -> u64 {
        self.range.end - self.range.start
    }

    /// Decodes the bytes of this page, which were read from `section`.
    pub(super) fn decode(&self, section: &SectionReader, bytes: &[u8]) -> Result<Rollup, DigestError> {
        page::decode(bytes, self.shape.dimensions)
            .ok_or_else(|| section.damaged("a page of rollups is invalid"))
    }
}

/// The hours since 1970 in which the spans of a digest started; none if it has no rollups.
pub(crate) fn hours_with_spans(digest: &DigestMeta) -> Option<impl Iterator<Item = u64>> {
    let header = digest.header(SectionKind::Rollups)?;
    let Directory { hours } = Directory::decode(header)?;
    if hours.is_empty() {
        return None;
    }
    Some(hours.into_keys())
}

/// Divides hours into runs whose pages are read at once. `page_bytes` gives the size of an hour's pages.
pub(super) fn divide_into_runs<T>(
    hours: impl Iterator<Item = T>,
    page_bytes: impl Fn(&T) -> u64,
) -> Vec<Vec<T>> {
    vivace_proto::parts::chunks(hours, RUN_BYTES_MAX, |hour| page_bytes(hour) as usize)
}
