//! Computes the rollups of blocks.
//! Owns: the memory of building them. An hour keeps only its finest layers, and makes the others at the end. If memory
//! is short, the largest layer gives way to the next coarser ones.

use std::borrow::Cow;
use std::collections::BTreeMap;

use arrow::datatypes::TimestampNanosecondType;
use vivace_model::IndirectSort;
use vivace_model::scan::Projection;
use vivace_model::schema::START_TIME;
use vivace_model::time_units::HOUR;
use vivace_spans::numbers;
use vivace_traceql::Spans;
use vivace_traceql::rollup::{EncodedSpans, Rollup};

use super::directory::{Directory, PageRef};
use super::layers::{FINEST_LAYERS, LAYERS, Layer};
use super::shards::Shards;
use super::{header, page, tables};
use crate::{DigestError, DigestWriter, RowGroup, SectionBuilder, SectionKind};

/// The rollups of row groups are added to their hours when they take this much memory.
const PENDING_BYTES_MAX: usize = 6 << 20;
/// The memory of the sums of all hours.
const SUM_BYTES_MAX: usize = 24 << 20;
/// A layer by the hour is the last resort of a query, so it gives way only if it is this many times as large as others.
const HOURLY_PREFERENCE: usize = 4;
/// A rollup with more tuples gets a page for each shard.
const PAGE_TUPLES_MAX: usize = 2048;

/// Builds the section.
#[derive(Default)]
pub(crate) struct RollupsBuilder {
    directory: Directory,
    /// The hours of the directory.
    hours: BTreeMap<u64, OpenHour>,
    pending_bytes: usize,
}

/// The rollups of an hour that may get more spans.
struct OpenHour {
    /// None of them covers another.
    sums: Vec<LayerRollup>,
    /// The rollups of row groups that are not yet in the sums, in the [`FINEST_LAYERS`].
    pending: Vec<LayerRollup>,
}

struct LayerRollup {
    layer: Layer,
    rollup: Rollup,
    /// The memory of `rollup`.
    bytes: usize,
}

/// A page that waits for its place in the file.
struct EncodedPage {
    hour: u64,
    shards: Shards,
    bytes: Vec<u8>,
}

impl RollupsBuilder {
    /// Notes the hours in which spans started. Returns the rows of those spans whose hours get pages.
    fn include(&mut self, starts: &[i64]) -> Vec<u32> {
        let hour_of = |start: &i64| start.cast_unsigned() / HOUR;
        let runs = || starts.chunk_by(|one, next| hour_of(one) == hour_of(next));

        for run in runs() {
            let times = run.iter().map(|start| start.cast_unsigned());
            let first = times.clone().fold(u64::MAX, u64::min);
            let last = times.fold(0, u64::max);
            self.directory.include(&(first..last.saturating_add(1)), run.len() as u64);
        }

        self.directory.limit_hours();
        self.hours.retain(|hour, _| self.directory.hours.contains_key(hour));

        let mut rows = Vec::with_capacity(starts.len());
        let mut first_row = 0;
        for run in runs() {
            let end_row = first_row + run.len() as u32;
            if self.directory.hours.contains_key(&hour_of(&run[0])) {
                rows.extend(first_row..end_row);
            }
            first_row = end_row;
        }
        rows
    }

    fn add_rollup(&mut self, layer: Layer, rollup: Rollup) {
        let hour = rollup.time().start / HOUR;
        if let Some(entry) = self.directory.hours.get_mut(&hour) {
            let services = rollup.tuples.columns().first();
            entry.has_unknown_service |= services.is_some_and(|services| services.values().contains(&None));
        }

        let added = LayerRollup::new(layer, rollup);
        self.pending_bytes += added.bytes;
        self.hours.entry(hour).or_insert_with(OpenHour::new).pending.push(added);
    }

    fn add_up_pending(&mut self) {
        self.hours.values_mut().for_each(OpenHour::add_up_pending);
        self.pending_bytes = 0;

        while self.hours.values().map(OpenHour::bytes).sum::<usize>() > SUM_BYTES_MAX {
            let burden = |hour: &&mut OpenHour| hour.sums.iter().map(LayerRollup::burden).max();
            if let Some(hour) = self.hours.values_mut().max_by_key(burden) {
                hour.coarsen();
            }
        }
    }

    /// The pages of a layer that are worth storing, in the order of the file.
    fn encode_layer(&self, layer: Layer) -> Result<Vec<EncodedPage>, DigestError> {
        let mut pages = Vec::new();
        for (&hour, entry) in &self.directory.hours {
            if entry.can_do_without(layer) {
                continue;
            }
            let Some(rollup) = self.hours.get(&hour).and_then(|hour| hour.rollup_of(layer)) else { continue };

            for shards in Shards::of_pages(rollup.tuples.len() > PAGE_TUPLES_MAX) {
                let part = shards.select(&rollup);
                if layer.is_worth_storing(&part, shards, entry.spans) {
                    let bytes = page::encode(&part).map_err(DigestError::build)?;
                    pages.push(EncodedPage { hour, shards, bytes });
                }
            }
        }

        pages.indirect_sort_by_key(|page| (page.shards.first(), page.hour));
        Ok(pages)
    }
}

impl OpenHour {
    fn new() -> Self {
        let sums = FINEST_LAYERS.map(|layer| LayerRollup::new(layer, Rollup::default()));
        Self { sums: sums.into(), pending: Vec::new() }
    }

    fn bytes(&self) -> usize {
        self.sums.iter().map(|sum| sum.bytes).sum()
    }

    fn add_up_pending(&mut self) {
        let pending = std::mem::take(&mut self.pending);
        if pending.is_empty() {
            return;
        }

        for sum in &mut self.sums {
            // Each of the finest layers has all spans, so only one of them may be added.
            let source = FINEST_LAYERS.into_iter().find(|layer| layer.covers(sum.layer));
            let added = pending.iter().filter(|added| Some(added.layer) == source);

            let mut parts = vec![&sum.rollup];
            parts.extend(added.map(|added| &added.rollup));
            *sum = LayerRollup::new(sum.layer, Rollup::merge(&parts, sum.layer.shape()));
        }
    }

    /// Replaces the most burdensome sum by those of the layers that only it covers.
    fn coarsen(&mut self) {
        self.sums.indirect_sort_by_key(LayerRollup::burden);
        let Some(dropped) = self.sums.pop() else { return };

        for layer in LAYERS {
            let is_coarser = layer != dropped.layer && dropped.layer.covers(layer);
            if is_coarser && !self.sums.iter().any(|sum| sum.layer.covers(layer)) {
                self.sums.push(LayerRollup::new(layer, Rollup::merge(&[&dropped.rollup], layer.shape())));
            }
        }
    }

    /// None if memory was too short for the layer.
    fn rollup_of(&self, layer: Layer) -> Option<Cow<'_, Rollup>> {
        let smallest = self.sums.iter().filter(|sum| sum.layer.covers(layer)).min_by_key(|sum| sum.bytes)?;
        if smallest.layer == layer {
            return Some(Cow::Borrowed(&smallest.rollup));
        }
        Some(Cow::Owned(Rollup::merge(&[&smallest.rollup], layer.shape())))
    }
}

impl LayerRollup {
    fn new(layer: Layer, rollup: Rollup) -> Self {
        Self { layer, bytes: rollup.bytes(), rollup }
    }

    /// The sum with the greatest burden is the first to give way.
    const fn burden(&self) -> usize {
        if self.layer.period == HOUR { self.bytes / HOURLY_PREFERENCE } else { self.bytes }
    }
}

impl SectionBuilder for RollupsBuilder {
    fn projection(&self) -> Projection {
        tables::projection()
    }

    fn add(&mut self, group: &RowGroup) -> Result<(), DigestError> {
        let starts =
            numbers::<TimestampNanosecondType>(&group.batch, START_TIME).map_err(DigestError::build)?;
        let rows = self.include(starts);

        let spans = Spans::new(&group.batch, &group.runs);
        let mut encoded = EncodedSpans::new(&spans, &rows).map_err(DigestError::build)?;
        for layer in FINEST_LAYERS {
            for rollup in
                encoded.roll_up(layer.table.dimensions(), layer.shape()).map_err(DigestError::build)?
            {
                self.add_rollup(layer, rollup);
            }
        }

        if self.pending_bytes > PENDING_BYTES_MAX {
            self.add_up_pending();
        }
        Ok(())
    }

    fn finish(mut self: Box<Self>, writer: &mut DigestWriter) -> Result<(), DigestError> {
        self.add_up_pending();

        for layer in LAYERS {
            if self.directory.leaves_out(layer) {
                continue;
            }

            for EncodedPage { hour, shards, bytes } in self.encode_layer(layer)? {
                if let Some(entry) = self.directory.hours.get_mut(&hour) {
                    entry.pages.push(PageRef { layer, shards, range: writer.append(&bytes) });
                }
            }
        }

        writer.end_section(SectionKind::Rollups, header::encode(&self.directory));
        Ok(())
    }
}
