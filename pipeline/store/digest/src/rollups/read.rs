//! Reads the rollups that a query needs. The header says where they are, so that takes one round trip.
//! Owns: which layer is read for an hour.

use std::ops::Range;

use vivace_model::scan::Condition;
use vivace_model::time_units::{HOUR, MINUTE};
use vivace_traceql::rollup::{Cuts, Rollup, RollupCollector};
use vivace_traceql::{EvalError, ScanPlan};

use super::directory::{HourEntry, PageRef, PageSet, divide_into_runs};
use super::header;
use super::layers::Layer;
use super::page::Reading;
use super::shards::Shards;
use super::tables::Table;
use crate::{DigestError, SectionKind, SectionReader};

/// While it is decoded and counted, a page takes up to about this many times its size. Counts compress far better.
const DECODED_FACTOR: u64 = 16;
const DECODED_COUNTS_FACTOR: u64 = 64;
/// If borders cut more periods of five minutes, one scan of the hour is about as cheap as a scan of each.
const LONG_CUTS_MAX: u64 = 3;

/// What the pages of an hour must have to answer a query.
#[derive(Clone, Copy, Debug)]
pub struct NeededPages {
    layer: Layer,
    shards: Shards,
}

/// An hour that has spans in the range of a query, and pages that answer it.
#[derive(Debug)]
pub struct PlannedHour {
    chosen: PageSet,
    /// Pages with shorter periods, in case unknown values matter.
    finer: Option<PageSet>,
}

/// Hours whose pages are read together.
#[derive(Debug)]
pub struct PageRun {
    hours: Vec<PlannedHour>,
    reading: Reading,
}

/// The decoded pages of an hour.
#[derive(Debug)]
pub struct ReadHour {
    /// They have different services, and the same periods.
    shards: Vec<Rollup>,
    /// The same hour with shorter periods, if it has such pages.
    finer: Option<PlannedHour>,
}

/// The hours whose pages answer a search, ascending. All other times that may have spans become gaps of the collector.
///
/// # Errors
/// If the header is damaged.
pub fn plan_hours(
    section: &SectionReader,
    kind: SectionKind,
    table: Table,
    plan: &ScanPlan,
    collector: &mut RollupCollector,
) -> Result<Vec<PlannedHour>, DigestError> {
    let directory = header::directory_of(section, kind)?;
    let stray_times: Vec<Range<u64>> = directory.strays.iter().map(time_of_hours).collect();
    for time in &stray_times {
        collector.add_gap(time);
    }

    // A lookup of values also finds the spans that started earlier, and still ran as its range began.
    let start = plan.range().start.0;
    let mut all_times = directory.hours.values().map(|entry| &entry.time).chain(&stray_times);
    if !plan.kind().goes_by_start() && all_times.any(|time| time.start < start) {
        collector.add_gap(&(start..start.saturating_add(1)));
    }

    let needed = NeededPages::new(table, collector.needs_durations(), plan.condition());

    let mut hours = Vec::new();
    for entry in directory.hours.values() {
        if collector.cuts().clip(&entry.time).is_none() {
            continue;
        }

        match PlannedHour::choose(entry, needed, collector.cuts()) {
            Some(hour) => hours.push(hour),
            None => collector.add_gap(&entry.time),
        }
    }
    Ok(hours)
}

fn time_of_hours(hours: &Range<u64>) -> Range<u64> {
    hours.start.saturating_mul(HOUR)..hours.end.saturating_mul(HOUR)
}

impl NeededPages {
    /// The pages of a table that have the spans which may meet a condition.
    #[must_use]
    pub fn new(table: Table, has_durations: bool, condition: &Condition) -> Self {
        // Even a query that no span can meet needs a page, to learn that the hour is no gap.
        let shards = Shards::meeting(condition);
        Self {
            layer: Layer { table, period: HOUR, has_durations },
            shards: if shards == Shards::NONE { Shards::ALL } else { shards },
        }
    }
}

impl PlannedHour {
    /// Of the pages that leave the least time to a scan, the smallest. None if scanning the hour is as good.
    pub(super) fn choose(entry: &HourEntry, needed: NeededPages, cuts: &Cuts) -> Option<Self> {
        let shards = if entry.has_unknown_service { Shards::ALL } else { needed.shards };
        let cut_periods = |pages: &PageSet| cuts.within(&entry.time, pages.layer.period).count() as u64;
        let is_useful = |pages: &PageSet| match pages.layer.period {
            ..=MINUTE => true,
            HOUR => cut_periods(pages) == 0,
            _ => cut_periods(pages) <= LONG_CUTS_MAX,
        };
        let candidates: Vec<PageSet> = entry.covering(needed.layer, shards).filter(is_useful).collect();

        let chosen =
            candidates.iter().min_by_key(|pages| (cut_periods(pages) * pages.layer.period, pages.size()))?;
        let finest = candidates.iter().min_by_key(|pages| (pages.layer.period, pages.size()))?;
        let finer = (finest.layer.period < chosen.layer.period).then(|| finest.clone());
        Some(Self { chosen: chosen.clone(), finer })
    }

    pub(super) fn size(&self) -> u64 {
        self.chosen.size()
    }

    fn decoded_bytes(&self) -> u64 {
        let factor = if self.chosen.layer.has_durations { DECODED_FACTOR } else { DECODED_COUNTS_FACTOR };
        self.size() * factor
    }
}

impl PageRun {
    /// Divides hours into runs. They decode only what the collector looks at.
    #[must_use]
    pub fn divide(hours: Vec<PlannedHour>, collector: &RollupCollector) -> Vec<Self> {
        let reading = Reading::of(collector);

        let runs = divide_into_runs(hours, PlannedHour::size);
        runs.into_iter().map(|hours| Self { hours, reading: reading.clone() }).collect()
    }

    fn pages(&self) -> impl Iterator<Item = &PageRef> {
        self.hours.iter().flat_map(|hour| &hour.chosen.pages)
    }

    /// About the memory that reading it takes: all pages are fetched, and one hour at a time is decoded.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        let fetched_bytes: u64 = self.pages().map(PageRef::size).sum();
        let decoded_bytes = self.hours.iter().map(PlannedHour::decoded_bytes).max().unwrap_or(0);
        (fetched_bytes + decoded_bytes) as usize
    }

    /// Reads the pages. The iterator decodes them, hour by hour.
    ///
    /// # Errors
    /// If the file is missing or damaged, or the store fails.
    pub async fn read(
        self,
        section: SectionReader,
    ) -> Result<impl Iterator<Item = Result<ReadHour, DigestError>>, DigestError> {
        let ranges: Vec<_> = self.pages().map(|page| page.range.clone()).collect();
        let mut parts = section.parts(&ranges).await?.into_iter();

        let Self { hours, reading } = self;
        Ok(hours.into_iter().map(move |PlannedHour { chosen, finer }| {
            let mut shards = Vec::new();
            for (page, bytes) in chosen.pages.iter().zip(&mut parts) {
                shards.push(page.decode(&section, &bytes, &reading)?);
            }
            Ok(ReadHour { shards, finer: finer.map(|chosen| PlannedHour { chosen, finer: None }) })
        }))
    }
}

impl ReadHour {
    /// Counts the hour. If unknown values matter, it returns its finer pages instead, so that one odd span makes a gap
    /// of its minute and not of its hour.
    ///
    /// # Errors
    /// If the collector fails.
    pub fn add_to(self, collector: &mut RollupCollector) -> Result<Option<PlannedHour>, EvalError> {
        let selection = collector.select(&self.shards)?;
        if self.finer.is_some() && selection.depends_on_unknown() {
            return Ok(self.finer);
        }

        collector.count(&selection)?;
        Ok(None)
    }
}
