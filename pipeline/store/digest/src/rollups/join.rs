//! Joins the rollups of several digests, in the order of the file: by layer and shard, and a few hours at a time.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use vivace_model::IndirectSort;
use vivace_traceql::rollup::Rollup;

use super::directory::{Directory, PageRef, PageSet, divide_into_runs};
use super::layers::{LAYERS, Layer, ROLLUP_BYTES_MAX};
use super::page::Reading;
use super::shards::Shards;
use super::{header, page};
use crate::{DigestError, DigestWriter, JoinInput, SectionKind, SectionReader};

/// A smaller section is read with one request, and not with one for each layer.
const PRELOADED_BYTES_MAX: u64 = 1 << 20;
/// If the pages of an hour and layer are larger in all, their sum is divided into shards.
const UNDIVIDED_BYTES_MAX: u64 = 2 << 20;

/// A section that is joined.
struct Input {
    section: SectionReader,
    directory: Directory,
    /// All pages of a small section, by their offsets.
    preloaded: BTreeMap<u64, Bytes>,
}

/// A page of the result.
#[derive(Clone, Copy)]
struct Target {
    /// Hours since 1970.
    hour: u64,
    spans_of_hour: u64,
    layer: Layer,
    shards: Shards,
}

/// A page of the result, and the pages from which it is made.
struct PlannedPage {
    target: Target,
    /// For each input: its pages; none if it has no spans in the hour.
    sources: Vec<Vec<PageRef>>,
}

/// A page of an input, read but not decoded.
struct FetchedPage {
    section: SectionReader,
    page: PageRef,
    bytes: Bytes,
}

/// Writes and ends the section, from those of other digests.
pub(crate) async fn join(sections: &[JoinInput], writer: &mut DigestWriter) -> Result<(), DigestError> {
    let mut inputs = Vec::new();
    for JoinInput { section, .. } in sections {
        inputs.push(Input::open(section).await?);
    }
    let mut joined = join_hours(&inputs);

    for layer in LAYERS {
        if joined.leaves_out(layer) {
            continue;
        }

        let planned = targets(&inputs, &joined, layer).into_iter().filter_map(|target| target.plan(&inputs));

        for run in divide_into_runs(planned.collect(), PlannedPage::size) {
            for (PlannedPage { target, .. }, sources) in run.iter().zip(fetch(&inputs, &run).await?) {
                let Target { hour, shards, .. } = *target;
                if let Some(page) = target.make(sources).await?
                    && let Some(entry) = joined.hours.get_mut(&hour)
                {
                    entry.pages.push(PageRef { layer, shards, range: writer.append(&page) });
                }
            }
            writer.flush().await?;
        }
    }

    writer.end_section(SectionKind::Rollups, header::encode(&joined));
    Ok(())
}

/// The hours of all inputs, still without pages.
fn join_hours(inputs: &[Input]) -> Directory {
    let mut joined = Directory::default();
    for Input { directory, .. } in inputs {
        joined.strays.extend(directory.strays.iter().cloned());
        for entry in directory.hours.values() {
            joined.include(&entry.time, entry.spans).has_unknown_service |= entry.has_unknown_service;
        }
    }

    joined.limit_hours();
    joined
}

/// The pages that a layer of the result should have, in the order of the file.
fn targets(inputs: &[Input], joined: &Directory, layer: Layer) -> Vec<Target> {
    let mut targets = Vec::new();
    for (&hour, entry) in &joined.hours {
        if entry.can_do_without(layer) {
            continue;
        }

        let entries = inputs.iter().filter_map(|input| input.directory.hours.get(&hour));
        let pages = entries.flat_map(|entry| &entry.pages);

        // The inputs may all lack the layer, but the other layers of its table have as many tuples.
        let was_divided =
            pages.clone().any(|page| page.layer.table == layer.table && page.shards != Shards::ALL);
        let bytes: u64 = pages.filter(|page| page.layer == layer).map(PageRef::size).sum();
        let is_large = bytes > UNDIVIDED_BYTES_MAX;

        let of_pages = Shards::of_pages(was_divided || is_large);
        targets.extend(of_pages.into_iter().map(|shards| Target {
            hour,
            spans_of_hour: entry.spans,
            layer,
            shards,
        }));
    }

    targets.indirect_sort_by_key(|target| (target.shards.first(), target.hour));
    targets
}

/// Reads the sources of each page of a run, input by input.
async fn fetch(inputs: &[Input], run: &[PlannedPage]) -> Result<Vec<Vec<FetchedPage>>, DigestError> {
    let mut fetched: Vec<Vec<FetchedPage>> = run.iter().map(|_| Vec::new()).collect();

    for (position, input) in inputs.iter().enumerate() {
        let pages = run.iter().flat_map(|planned| &planned.sources[position]);
        let ranges: Vec<_> = pages.map(|page| page.range.clone()).collect();
        let mut parts = input.parts(&ranges).await?.into_iter();

        for (planned, sources) in run.iter().zip(&mut fetched) {
            for (page, bytes) in planned.sources[position].iter().zip(&mut parts) {
                sources.push(FetchedPage { section: input.section.clone(), page: page.clone(), bytes });
            }
        }
    }
    Ok(fetched)
}

impl Input {
    async fn open(section: &SectionReader) -> Result<Self, DigestError> {
        let directory = header::directory_of(section, SectionKind::Rollups)?;

        let mut preloaded = BTreeMap::new();
        if section.bytes() <= PRELOADED_BYTES_MAX {
            let pages = directory.hours.values().flat_map(|entry| &entry.pages);
            let ranges: Vec<_> = pages.map(|page| page.range.clone()).collect();
            preloaded.extend(ranges.iter().map(|range| range.start).zip(section.parts(&ranges).await?));
        }
        Ok(Self { section: section.clone(), directory, preloaded })
    }

    async fn parts(&self, ranges: &[Range<u64>]) -> Result<Vec<Bytes>, DigestError> {
        match ranges.iter().map(|range| self.preloaded.get(&range.start).cloned()).collect() {
            Some(parts) => Ok(parts),
            None => self.section.parts(ranges).await,
        }
    }
}

impl Target {
    /// None if an input has spans in the hour, but no pages from which this one can be made.
    fn plan(self, inputs: &[Input]) -> Option<PlannedPage> {
        let mut sources = Vec::new();
        for input in inputs {
            let pages = match input.directory.hours.get(&self.hour) {
                Some(entry) => {
                    let is_other_layer = |pages: &PageSet| pages.layer != self.layer;
                    let candidates = entry.covering(self.layer, self.shards);
                    candidates.min_by_key(|pages| (is_other_layer(pages), pages.size()))?.pages
                }
                None => Vec::new(),
            };
            sources.push(pages);
        }
        Some(PlannedPage { target: self, sources })
    }

    /// The bytes of the page; none if it is not worth storing.
    async fn make(self, sources: Vec<FetchedPage>) -> Result<Option<Bytes>, DigestError> {
        match sources.as_slice() {
            [only] if only.page.layer == self.layer && only.page.shards == self.shards => {
                Ok(Some(only.bytes.clone()))
            }
            _ => vivace_compute::run(move || self.add_up(&sources)).await,
        }
    }

    fn add_up(self, sources: &[FetchedPage]) -> Result<Option<Bytes>, DigestError> {
        let shape = self.layer.shape();
        let reading = Reading { dimensions: (0..shape.dimensions).collect(), durations: shape.durations };
        let merge = |parts: &[Rollup]| Rollup::merge(&parts.iter().collect::<Vec<_>>(), shape);

        let mut parts = Vec::new();
        for FetchedPage { section, page, bytes } in sources {
            let rollup = page.decode(section, bytes, &reading)?;
            let has_other_shards = !self.shards.contain(page.shards);
            parts.push(if has_other_shards { self.shards.select(&rollup).into_owned() } else { rollup });

            // One merge of all parts is fastest, but they must fit into memory.
            if parts.iter().map(Rollup::bytes).sum::<usize>() > ROLLUP_BYTES_MAX {
                let sum = merge(&parts);
                if sum.bytes() > ROLLUP_BYTES_MAX {
                    return Ok(None);
                }
                parts = vec![sum];
            }
        }

        let sum = merge(&parts);
        if !self.layer.is_worth_storing(&sum, self.shards, self.spans_of_hour) {
            return Ok(None);
        }
        Ok(Some(page::encode(&sum).map_err(DigestError::build)?.into()))
    }
}

impl PlannedPage {
    fn size(&self) -> u64 {
        self.sources.iter().flatten().map(PageRef::size).sum()
    }
}
