//! Reads the rollups that a query needs. The header says where they are, so that takes one round trip.

use std::ops::Range;

use vivace_traceql::rollup::{Cuts, Rollup, Shape};

use super::directory::{Directory, PageRef, divide_into_runs};
use crate::{DigestError, SectionReader};

/// A decoded page takes up to about this many times its size.
const DECODED_FACTOR: u64 = 16;

/// Consecutive hours whose pages are read together.
#[derive(Debug)]
pub struct PageRun {
    hours: Vec<PlannedHour>,
}

/// An hour that has spans in the range of a query.
#[derive(Debug)]
struct PlannedHour {
    /// The part of the hour in which spans started; Unix nanoseconds.
    time: Range<u64>,
    /// None if no page fits the query, so that the hour has to be scanned.
    page: Option<PageRef>,
}

impl PageRun {
    /// The hours that have spans in the range of a query, ascending. None if the section has no rollups.
    ///
    /// # Errors
    /// If the header is damaged.
    pub fn plan(
        section: &SectionReader,
        needed: Shape,
        cuts: &Cuts,
    ) -> Result<Option<Vec<Self>>, DigestError> {
        let directory = Directory::of(section)?;
        if directory.hours.is_empty() {
            return Ok(None);
        }

        let in_range = directory.hours.values().filter(|entry| cuts.clip(&entry.time).is_some());
        let planned = in_range
            .map(|entry| PlannedHour { time: entry.time.clone(), page: entry.page_for(needed, cuts) });
        let runs = divide_into_runs(planned, |hour| hour.page.as_ref().map_or(0, PageRef::size));
        Ok(Some(runs.into_iter().map(|hours| Self { hours }).collect()))
    }

    fn pages(&self) -> impl Iterator<Item = &PageRef> {
        self.hours.iter().filter_map(|hour| hour.page.as_ref())
    }

    /// About the memory that reading it takes: all pages are fetched, and one at a time is decoded.
    #[must_use]
    pub fn memory_bytes(&self) -> usize {
        let fetched_bytes: u64 = self.pages().map(PageRef::size).sum();
        let largest_page_bytes = self.pages().map(PageRef::size).max().unwrap_or(0);
        (fetched_bytes + DECODED_FACTOR * largest_page_bytes) as usize
    }

    /// Reads the pages. The iterator decodes them: it gives the time of each hour, and its rollup if there is one.
    ///
    /// # Errors
    /// If the file is missing or damaged, or the store fails.
    pub async fn read(
        self,
        section: SectionReader,
    ) -> Result<impl Iterator<Item = Result<(Range<u64>, Option<Rollup>), DigestError>>, DigestError> {
        let ranges: Vec<_> = self.pages().map(|page| page.range.clone()).collect();
        let mut parts = section.parts(&ranges).await?.into_iter();

        Ok(self.hours.into_iter().map(move |PlannedHour { time, page }| {
            let Some(page) = page else { return Ok((time, None)) };
            let bytes = parts.next().unwrap_or_default();
            let rollup = page.decode(&section, &bytes)?;
            Ok((time, Some(rollup)))
        }))
    }
}
