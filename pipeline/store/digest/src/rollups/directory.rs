//! The hours of a section that have spans, and where their pages are.
//! Owns: which hours get pages if there are too many, and which pages can stand for a layer.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;

use vivace_model::IndirectSort;
use vivace_model::time_units::{HOUR, MINUTE};
use vivace_traceql::rollup::Rollup;

use super::layers::Layer;
use super::page::{self, Reading};
use super::shards::Shards;
use super::tables::Table;
use crate::{DigestError, SectionReader};

/// At most this many hours get pages. That bounds the header, whatever the clocks of senders say.
pub(super) const HOURS_MAX: usize = 1024;
/// Hours this near the busiest one always do, because other blocks may have many spans in them.
const NEAR_HOURS: u64 = 48;
/// A page of this size is read about as fast as a smaller one, so the layers that it covers are not stored.
const SMALL_PAGE_BYTES: u64 = 8 << 10;
/// The durations of a few hundred operations by the minute take up to this much in an hour.
const FEW_OPERATIONS_BYTES_MAX: u64 = 1 << 20;
/// An hour with fewer spans has so few cells that a summary of them would be mostly tuples and exemplars.
const SUMMARY_SPANS_MIN: u64 = 50_000;
/// A section with more busy hours has no optional layers.
const SHORT_HOURS_MAX: usize = 8;
/// Pages of about this size in all are read at once.
const RUN_BYTES_MAX: usize = 4 << 20;

/// What the header of a section says. Hours are counted since 1970.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Directory {
    pub(super) hours: BTreeMap<u64, HourEntry>,
    /// Ranges of further hours that may have spans, ascending.
    pub(super) strays: Vec<Range<u64>>,
}

/// An hour in which spans started.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct HourEntry {
    /// The part of the hour that contains the starts of all its spans; Unix nanoseconds.
    pub(super) time: Range<u64>,
    pub(super) spans: u64,
    /// Whether the service of a span is unknown. It may then meet a condition that names a service of another shard.
    pub(super) has_unknown_service: bool,
    /// In the order of the file.
    pub(super) pages: Vec<PageRef>,
}

/// Where a page is, and what it keeps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PageRef {
    pub(super) layer: Layer,
    pub(super) shards: Shards,
    /// Its bytes in the section.
    pub(super) range: Range<u64>,
}

/// Pages of one hour and layer. There is at least one.
#[derive(Clone, Debug)]
pub(super) struct PageSet {
    pub(super) layer: Layer,
    pub(super) pages: Vec<PageRef>,
}

impl Directory {
    /// Notes that some spans started in this part of an hour.
    pub(super) fn include(&mut self, time: &Range<u64>, spans: u64) -> &mut HourEntry {
        let new_entry = || HourEntry { time: time.clone(), ..HourEntry::default() };
        let entry = self.hours.entry(time.start / HOUR).or_insert_with(new_entry);

        entry.time.start = entry.time.start.min(time.start);
        entry.time.end = entry.time.end.max(time.end);
        entry.spans += spans;
        entry
    }

    /// Whether none of its hours should have the layer.
    pub(super) fn leaves_out(&self, layer: Layer) -> bool {
        let busy_hours = self.hours.values().filter(|entry| entry.spans >= SUMMARY_SPANS_MIN);
        layer.is_optional() && busy_hours.count() > SHORT_HOURS_MAX
    }

    /// Keeps the busiest hours, and makes strays of the others. It must be called before pages are added.
    pub(super) fn limit_hours(&mut self) {
        // The pages of such an hour would lack the spans that the strays stand for.
        for stray in &self.strays {
            self.hours.extract_if(stray.clone(), |_, _| true).for_each(drop);
        }

        for hour in self.surplus_hours() {
            self.hours.remove(&hour);
            self.strays.push(hour..hour + 1);
        }
        self.join_strays();
    }

    fn surplus_hours(&self) -> Vec<u64> {
        let busiest = self.hours.iter().max_by_key(|(_, entry)| entry.spans).map_or(0, |(hour, _)| *hour);

        let mut hours: Vec<u64> = self.hours.keys().copied().collect();
        hours.indirect_sort_by_key(|hour| {
            let distance = hour.abs_diff(busiest);
            (distance > NEAR_HOURS, Reverse(self.hours[hour].spans), distance)
        });
        hours.split_off(HOURS_MAX.min(hours.len()))
    }

    /// Joins strays that no hour with pages separates, so that there are no more of them than of those.
    fn join_strays(&mut self) {
        self.strays.indirect_sort_by_key(|stray| stray.start);

        for stray in std::mem::take(&mut self.strays) {
            match self.strays.last_mut() {
                Some(last) if self.hours.range(last.start..stray.start).next().is_none() => {
                    last.end = last.end.max(stray.end);
                }
                _ => self.strays.push(stray),
            }
        }
    }
}

impl HourEntry {
    /// For each layer from which `needed` can be made: its pages with these shards, unless one is missing.
    pub(super) fn covering(&self, needed: Layer, shards: Shards) -> impl Iterator<Item = PageSet> {
        let by_layer = self.pages.chunk_by(|one, next| one.layer == next.layer);

        by_layer.filter(move |pages| pages[0].layer.covers(needed)).filter_map(move |pages| {
            let pages: Vec<PageRef> =
                pages.iter().filter(|page| page.shards.overlap(shards)).cloned().collect();
            let layer = pages.first()?.layer;

            let found = pages.iter().map(|page| page.shards).fold(Shards::NONE, Shards::union);
            found.contain(shards).then_some(PageSet { layer, pages })
        })
    }

    /// Whether a page of the layer would save little over one that the hour has already.
    pub(super) fn can_do_without(&self, layer: Layer) -> bool {
        let of_operations =
            self.covering(layer, Shards::ALL).find(|pages| pages.layer.table == Table::Operations);

        // Usually the other dimensions of operations follow from the name, so these pages would repeat theirs.
        if layer.table == Table::Names && of_operations.is_some() {
            return true;
        }

        // Few queries read many hours by the minute, and this page would be half the size of that of few operations.
        let has_few_operations = of_operations.is_some_and(|pages| pages.size() <= FEW_OPERATIONS_BYTES_MAX);
        if layer == Layer::durations(Table::Services, MINUTE) && has_few_operations {
            return true;
        }

        let Some(smallest) = self.covering(layer, Shards::ALL).map(|pages| pages.size()).min() else {
            return false;
        };

        // Long ranges read the hourly durations, so even a quiet hour keeps these.
        let is_summary = layer.period < HOUR || !layer.has_durations;
        smallest <= SMALL_PAGE_BYTES || (is_summary && self.spans < SUMMARY_SPANS_MIN)
    }
}

impl PageRef {
    pub(super) const fn size(&self) -> u64 {
        self.range.end - self.range.start
    }

    /// Decodes the bytes of this page, which were read from `section`.
    pub(super) fn decode(
        &self,
        section: &SectionReader,
        bytes: &[u8],
        reading: &Reading,
    ) -> Result<Rollup, DigestError> {
        let is_complete =
            |rollup: &Rollup| !reading.durations || rollup.durations.len() == rollup.cells.len();

        let rollup = page::decode_part(bytes, self.layer.shape().dimensions, reading).filter(is_complete);
        rollup.ok_or_else(|| section.damaged("a page of rollups is invalid"))
    }
}

impl PageSet {
    pub(super) fn size(&self) -> u64 {
        self.pages.iter().map(PageRef::size).sum()
    }
}

/// Divides hours into runs whose pages are read at once. `page_bytes` gives the size of an hour's pages.
pub(super) fn divide_into_runs<T>(hours: Vec<T>, page_bytes: impl Fn(&T) -> u64) -> Vec<Vec<T>> {
    vivace_proto::parts::chunks(hours, RUN_BYTES_MAX, |hour| page_bytes(hour) as usize)
}
