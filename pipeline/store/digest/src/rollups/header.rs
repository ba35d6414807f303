//! Encodes the directory of a section as its header, which the catalog stores.
//! Pages are ordered by layer, shard and hour, so that one request reads a layer of a day, or a service's shard of it.
//! So the header has only their sizes.

use std::ops::Range;

use prost::Message;
use prost::encoding::decode_varint;
use vivace_model::IndirectSort;
use vivace_model::time_units::{HOUR, MINUTE};

use super::directory::{Directory, HourEntry, PageRef};
use super::layers::{LAYERS, LAYERS_V1, Layer};
use super::shards::{SHARD_COUNT, Shards};
use crate::{DigestError, DigestMeta, SectionKind, SectionReader};

/// In place of the number of a shard: the page has all of them.
const ALL_SHARDS: u64 = SHARD_COUNT as u64;

#[derive(Message)]
struct Header {
    /// Ascending.
    #[prost(message, repeated, tag = "1")]
    hours: Vec<StoredHour>,
    /// The start and the end of each range of strays, in hours since 1970.
    #[prost(uint64, repeated, tag = "2")]
    strays: Vec<u64>,
}

#[derive(Message)]
struct StoredHour {
    /// The first minute with spans, since 1970.
    #[prost(uint64, tag = "1")]
    first_minute: u64,
    /// From that one to the last one with spans.
    #[prost(uint64, tag = "2")]
    minutes: u64,
    #[prost(uint64, tag = "3")]
    spans: u64,
    #[prost(bool, tag = "4")]
    has_unknown_service: bool,
    /// For each page, in the order of the file: the number of its layer, that of its shard, and its size.
    #[prost(uint64, repeated, tag = "5")]
    pages: Vec<u64>,
}

pub(super) fn encode(directory: &Directory) -> Vec<u8> {
    let hours = directory.hours.values().map(StoredHour::of).collect();
    let strays = directory.strays.iter().flat_map(|stray| [stray.start, stray.end]).collect();
    Header { hours, strays }.encode_to_vec()
}

/// The directory of a section of rollups of this kind.
pub(super) fn directory_of(section: &SectionReader, kind: SectionKind) -> Result<Directory, DigestError> {
    decode(section.header(), kind).ok_or_else(|| section.damaged("the header of its rollups is invalid"))
}

/// The hours since 1970 in which the spans of a digest started; none unless its rollups name them all.
pub(crate) fn hours_with_spans(digest: &DigestMeta) -> Option<impl Iterator<Item = u64>> {
    let kind = SectionKind::ROLLUPS.into_iter().find(|kind| digest.has(*kind))?;
    let Directory { hours, strays } = decode(digest.header(kind)?, kind)?;
    strays.is_empty().then(|| hours.into_keys())
}

/// For how many pairs of hour and layer the rollups of a digest have no answer. A range of strays counts as one hour.
#[must_use]
pub fn dropped_layers(digest: &DigestMeta) -> u64 {
    let header = digest.header(SectionKind::Rollups);
    let Some(directory) = header.and_then(|header| decode(header, SectionKind::Rollups)) else { return 0 };

    let expected = || LAYERS.into_iter().filter(|layer| !layer.is_optional());

    let mut dropped = directory.strays.len() * expected().count();
    for entry in directory.hours.values() {
        dropped += expected().filter(|layer| entry.covering(*layer, Shards::ALL).next().is_none()).count();
    }
    dropped as u64
}

/// None if the header is invalid.
pub(super) fn decode(bytes: &[u8], kind: SectionKind) -> Option<Directory> {
    let (header, layers) = match kind {
        SectionKind::RollupsV1 => (Header::decode_v1(bytes)?, &LAYERS_V1[..]),
        _ => (Header::decode(bytes).ok()?, &LAYERS[..]),
    };

    let mut directory = Directory::default();
    for stored in &header.hours {
        let entry = stored.to_entry(layers)?;
        directory.hours.insert(entry.time.start / HOUR, entry);
    }

    let (strays, _) = header.strays.as_chunks();
    directory.strays = strays.iter().map(|&[start, end]| start..end).collect();
    if directory.strays.iter().any(Range::is_empty) {
        return None;
    }

    place_pages(&mut directory, layers)?;
    Some(directory)
}

/// So far every page begins at 0. Its offset is the sum of the sizes before it, in the order of the file.
fn place_pages(directory: &mut Directory, layers: &[Layer]) -> Option<()> {
    let mut pages: Vec<&mut PageRef> =
        directory.hours.values_mut().flat_map(|entry| &mut entry.pages).collect();
    pages.indirect_sort_by_key(|page| (number_of(page.layer, layers), page.shards.first()));

    let mut offset = 0_u64;
    for page in pages {
        page.range = offset..offset.checked_add(page.size())?;
        offset = page.range.end;
    }
    Some(())
}

fn number_of(layer: Layer, layers: &[Layer]) -> u64 {
    layers.iter().take_while(|other| **other != layer).count() as u64
}

impl Header {
    /// `rollups/1` has varints for each hour: the minutes since the end of the one before, its minutes, and the size of
    /// its page in each layer, or 0.
    fn decode_v1(mut bytes: &[u8]) -> Option<Self> {
        // Its spans started in too many hours.
        if bytes.is_empty() {
            return Some(Self { hours: Vec::new(), strays: vec![0, u64::MAX] });
        }

        let mut hours = Vec::new();
        let mut previous_end = 0_u64;
        while !bytes.is_empty() {
            let first_minute = previous_end.checked_add(decode_varint(&mut bytes).ok()?)?;
            let minutes = decode_varint(&mut bytes).ok()?;
            previous_end = first_minute.checked_add(minutes)?;

            let mut pages = Vec::new();
            for layer in 0..LAYERS_V1.len() as u64 {
                let size = decode_varint(&mut bytes).ok()?;
                if size > 0 {
                    pages.extend([layer, ALL_SHARDS, size]);
                }
            }
            hours.push(StoredHour { first_minute, minutes, pages, ..StoredHour::default() });
        }
        Some(Self { hours, strays: Vec::new() })
    }
}

impl StoredHour {
    fn of(entry: &HourEntry) -> Self {
        let mut pages = Vec::new();
        for page in &entry.pages {
            let shard = if page.shards == Shards::ALL { ALL_SHARDS } else { page.shards.first().into() };
            pages.extend([number_of(page.layer, &LAYERS), shard, page.size()]);
        }

        let first_minute = entry.time.start / MINUTE;
        Self {
            first_minute,
            minutes: entry.time.end.div_ceil(MINUTE) - first_minute,
            spans: entry.spans,
            has_unknown_service: entry.has_unknown_service,
            pages,
        }
    }

    fn to_entry(&self, layers: &[Layer]) -> Option<HourEntry> {
        let mut pages = Vec::new();
        let (stored_pages, _) = self.pages.as_chunks();
        for &[layer, shard, size] in stored_pages {
            let shards = match shard {
                ..ALL_SHARDS => Shards::only(shard as u32),
                ALL_SHARDS => Shards::ALL,
                _ => return None,
            };
            pages.push(PageRef { layer: *layers.get(layer as usize)?, shards, range: 0..size });
        }

        let start = self.first_minute.checked_mul(MINUTE)?;
        let end = start.saturating_add(self.minutes.checked_mul(MINUTE)?);
        Some(HourEntry {
            time: start..end,
            spans: self.spans,
            has_unknown_service: self.has_unknown_service,
            pages,
        })
    }
}
