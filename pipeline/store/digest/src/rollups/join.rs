//! Joins the rollups of several digests, layer by layer and a few hours at a time.

use std::collections::BTreeMap;

use bytes::Bytes;
use vivace_traceql::rollup::{Rollup, Shape};

use super::directory::{Directory, PageRef, divide_into_runs};
use super::layers::LAYERS;
use super::page;
use crate::{DigestError, DigestWriter, JoinInput, SectionKind, SectionReader};

/// A rollup that takes more memory gets no page.
const ROLLUP_BYTES_MAX: usize = 8 << 20;

/// The pages from which one page of the result is made.
struct PageSources {
    /// Hours since 1970.
    hour: u64,
    /// The page of each input; none if that input has no spans in the hour.
    pages: Vec<Option<PageRef>>,
}

/// A page of an input, read but not decoded.
struct FetchedPage {
    section: SectionReader,
    page: PageRef,
    bytes: Bytes,
}

/// Writes and ends the section, from those of other digests.
pub(crate) async fn join(inputs: &[JoinInput], writer: &mut DigestWriter) -> Result<(), DigestError> {
    let directories =
        inputs.iter().map(|input| Directory::of(&input.section)).collect::<Result<Vec<_>, _>>()?;
    let mut joined = join_hours(&directories);

    for (layer, shape) in LAYERS.into_iter().enumerate() {
        let sources = joined.hours.keys().filter_map(|hour| PageSources::find(&directories, *hour, shape));
        let runs = divide_into_runs(sources, PageSources::size);

        for run in runs {
            for (hour, pages) in fetch(inputs, &run).await? {
                let page = match pages.as_slice() {
                    // A single page of the right shape is copied without being decoded.
                    [only] if only.page.shape == shape => Some(only.bytes.clone()),
                    _ => vivace_compute::run(move || merge(&pages, shape)).await?,
                };
                if let Some(page) = page
                    && let Some(entry) = joined.hours.get_mut(&hour)
                {
                    entry.pages[layer] = writer.append(&page);
                }
            }
            writer.flush().await?;
        }
    }

    writer.end_section(SectionKind::Rollups, joined.encode());
    Ok(())
}

/// The hours of all inputs, still without pages. There are none if they are too many, or if an input has no rollups.
fn join_hours(directories: &[Directory]) -> Directory {
    let mut joined = Directory::default();
    for entry in directories.iter().flat_map(|directory| directory.hours.values()) {
        joined.include(&entry.time);
    }

    let an_input_lacks_rollups = directories.iter().any(|directory| directory.hours.is_empty());
    if joined.has_too_many_hours() || an_input_lacks_rollups {
        joined.hours.clear();
    }
    joined
}

impl PageSources {
    /// None if the result gets no page of this hour and shape.
    fn find(directories: &[Directory], hour: u64, shape: Shape) -> Option<Self> {
        let mut pages = Vec::new();
        for directory in directories {
            let Some(entry) = directory.hours.get(&hour) else {
                pages.push(None);
                continue;
            };
            // A page has all spans of its hour, so every input with such spans must contribute.
            let page = entry.pages_covering(shape).next()?;
            pages.push(Some(page));
        }

        // A layer that no input found worth its bytes is not made now, either.
        let an_input_has_layer = pages.iter().flatten().any(|page| page.shape == shape);
        an_input_has_layer.then_some(Self { hour, pages })
    }

    fn size(&self) -> u64 {
        self.pages.iter().flatten().map(PageRef::size).sum()
    }
}

/// Reads the pages of a run, input by input. Returns them by hour.
async fn fetch(
    inputs: &[JoinInput],
    run: &[PageSources],
) -> Result<BTreeMap<u64, Vec<FetchedPage>>, DigestError> {
    let mut by_hour: BTreeMap<u64, Vec<FetchedPage>> = BTreeMap::new();
    for (input, JoinInput { section, .. }) in inputs.iter().enumerate() {
        let mut pages = Vec::new();
        for sources in run {
            if let Some(page) = &sources.pages[input] {
                pages.push((sources.hour, page.clone()));
            }
        }

        let ranges: Vec<_> = pages.iter().map(|(_, page)| page.range.clone()).collect();
        let parts = section.parts(&ranges).await?;
        for ((hour, page), bytes) in pages.into_iter().zip(parts) {
            by_hour.entry(hour).or_default().push(FetchedPage { section: section.clone(), page, bytes });
        }
    }
    Ok(by_hour)
}

/// Adds up the pages of one hour, and encodes the sum. None if that takes too much memory.
fn merge(pages: &[FetchedPage], shape: Shape) -> Result<Option<Bytes>, DigestError> {
    let mut merged = Rollup::default();
    for FetchedPage { section, page, bytes } in pages {
        let rollup = page.decode(section, bytes)?;
        merged = Rollup::merge(&[&merged, &rollup], shape);
        if merged.bytes() > ROLLUP_BYTES_MAX {
            return Ok(None);
        }
    }

    let encoded = page::encode(&merged.without_ids(shape)).map_err(DigestError::build)?;
    Ok(Some(encoded.into()))
}
