//! What a plan learns from the header of rollups, without reading the digest.

use std::ops::Range;

use vivace_model::time_units::HOUR;
use vivace_proto::internal::DigestSection;
use vivace_traceql::rollup::Cuts;

use super::directory::Directory;
use super::header;
use super::read::{NeededPages, PlannedHour};
use crate::SectionKind;

/// The hours of a digest's rollups: how many spans started in each, and how large its pages are.
#[derive(Debug)]
pub struct RollupHours(Directory);

impl RollupHours {
    /// None unless the header of the rollups counts all spans, which those of 0.4 do not.
    #[must_use]
    pub fn of(section: &DigestSection) -> Option<Self> {
        if section.format != SectionKind::Rollups.format() {
            return None;
        }
        header::decode(&section.header, SectionKind::Rollups)
            .filter(|directory| directory.strays.is_empty())
            .map(Self)
    }

    /// About the spans that started in a time, in Unix nanoseconds. It is exact for whole hours.
    #[must_use]
    pub fn spans_during(&self, time: &Range<u64>) -> f64 {
        let hours = self.0.hours.range(time.start / HOUR..).map(|(_, entry)| entry);

        let mut spans = 0.0;
        for hour in hours.take_while(|hour| hour.time.start < time.end) {
            let overlap = time.end.min(hour.time.end).saturating_sub(time.start.max(hour.time.start));
            spans += hour.spans as f64 * overlap as f64 / (hour.time.end - hour.time.start).max(1) as f64;
        }
        spans
    }

    /// The size of the pages that a query reads.
    #[must_use]
    pub fn page_bytes(&self, needed: NeededPages, cuts: &Cuts) -> u64 {
        let hours = self.0.hours.values().filter(|entry| cuts.clip(&entry.time).is_some());
        hours.filter_map(|entry| PlannedHour::choose(entry, needed, cuts)).map(|hour| hour.size()).sum()
    }
}
