//! Computes the rollups of blocks.
//! Owns: which layers are worth their bytes, and the memory of building them.

use std::collections::BTreeMap;

use vivace_model::scan::Projection;
use vivace_model::schema::{
    AttributeScope, DURATION_NANOS, KIND, NAME, NESTED_SET_PARENT, SPAN_ID, START_TIME, STATUS_CODE,
    TRACE_STATE,
};
use vivace_model::time_units::HOUR;
use vivace_traceql::Spans;
use vivace_traceql::rollup::{Rollup, Shape};

use super::directory::Directory;
use super::layers::{
    DIMENSIONS, LAYERS, OPERATION_HOURS, OPERATION_MINUTES, RESOURCE_KEYS, SERVICE_HOURS, SERVICE_MINUTES,
    SUMMARIES,
};
use super::page;
use crate::{DigestError, DigestWriter, RowGroup, SectionBuilder, SectionKind};

/// The rollups of row groups are merged into the layers when they take this much memory.
const PENDING_BYTES_MAX: usize = 4 << 20;
/// The last layers are dropped until the others fit into this memory.
const LAYER_BYTES_MAX: usize = 16 << 20;
/// The layer of operations by minute may have this many cells, and one more for every [`SPANS_PER_CELL_MIN`] spans.
/// With more cells it saves too little, and is dropped.
const BASE_CELLS_MAX: usize = 1024;
const SPANS_PER_CELL_MIN: usize = 16;
/// An hour with fewer spans gets no pages in the [`SUMMARIES`], because its other pages are small.
const SUMMARY_SPANS_MIN: u64 = 50_000;

/// Builds the section.
pub(crate) struct RollupsBuilder {
    directory: Directory,
    /// The rollups of row groups that are not yet merged into the layers, by hour.
    pending: BTreeMap<u64, Vec<Rollup>>,
    pending_bytes: usize,
    /// The layers that were not dropped. If memory is short, the last one is dropped first.
    layers: Vec<Layer>,
    /// The number of spans so far.
    spans: usize,
}

/// The rollups of one shape.
struct Layer {
    shape: Shape,
    /// By the number of the hour since 1970.
    hours: BTreeMap<u64, Rollup>,
}

impl RollupsBuilder {
    pub(crate) fn new() -> Self {
        let shapes = [SERVICE_HOURS, SERVICE_MINUTES, OPERATION_HOURS, OPERATION_MINUTES];
        Self {
            directory: Directory::default(),
            pending: BTreeMap::new(),
            pending_bytes: 0,
            layers: shapes.into_iter().map(|shape| Layer { shape, hours: BTreeMap::new() }).collect(),
            spans: 0,
        }
    }

    fn merge_pending(&mut self) {
        for (hour, pending) in std::mem::take(&mut self.pending) {
            // Every layer can be made from the most detailed shape.
            let inputs: Vec<&Rollup> = pending.iter().collect();
            let added = Rollup::merge(&inputs, OPERATION_MINUTES);

            for layer in &mut self.layers {
                let rollup = layer.hours.entry(hour).or_default();
                *rollup = Rollup::merge(&[rollup, &added], layer.shape);
            }
        }
        self.pending_bytes = 0;

        let mut bytes_so_far = 0;
        self.layers.retain(|layer| {
            bytes_so_far += layer.bytes();
            bytes_so_far <= LAYER_BYTES_MAX
        });
    }

    /// Drops values that are ids and a layer that saves little, and adds the summaries.
    fn complete_layers(&mut self) {
        let cells_max = BASE_CELLS_MAX + self.spans / SPANS_PER_CELL_MIN;

        for layer in std::mem::take(&mut self.layers) {
            let layer = layer.without_ids();
            if layer.shape == SERVICE_MINUTES {
                for shape in SUMMARIES {
                    self.layers.push(layer.summary(shape));
                }
            }

            let saves_little = layer.shape == OPERATION_MINUTES && layer.cells() > cells_max;
            if !saves_little {
                self.layers.push(layer);
            }
        }
    }
}

impl Layer {
    fn bytes(&self) -> usize {
        self.hours.values().map(Rollup::bytes).sum()
    }

    fn cells(&self) -> usize {
        self.hours.values().map(|rollup| rollup.cells.len()).sum()
    }

    /// Makes the values that look like ids unknown.
    fn without_ids(self) -> Self {
        let Self { shape, hours } = self;
        let hours = hours.into_iter().map(|(hour, rollup)| (hour, rollup.without_ids(shape)));
        Self { shape, hours: hours.collect() }
    }

    /// A layer of a smaller shape, for the hours with many spans.
    fn summary(&self, shape: Shape) -> Self {
        let mut hours = BTreeMap::new();
        for (hour, rollup) in &self.hours {
            let spans: u64 = rollup.cells.iter().map(|cell| cell.count).sum();
            if spans >= SUMMARY_SPANS_MIN {
                hours.insert(*hour, Rollup::merge(&[rollup], shape));
            }
        }
        Self { shape, hours }
    }
}

impl SectionBuilder for RollupsBuilder {
    fn projection(&self) -> Projection {
        let fixed =
            [SPAN_ID, START_TIME, DURATION_NANOS, NAME, KIND, STATUS_CODE, NESTED_SET_PARENT, TRACE_STATE];
        let attributes = RESOURCE_KEYS.map(|key| (AttributeScope::Resource, key.to_owned()));
        Projection { fixed: fixed.into(), attributes: attributes.into(), ..Projection::default() }
    }

    fn add(&mut self, group: &RowGroup) -> Result<(), DigestError> {
        if self.directory.has_too_many_hours() {
            return Ok(());
        }

        let spans = Spans::new(&group.batch, &group.runs);
        let rows: Vec<u32> = (0..group.batch.num_rows() as u32).collect();
        self.spans += rows.len();

        for rollup in Rollup::of_spans(&spans, &rows, &DIMENSIONS).map_err(DigestError::build)? {
            let time = rollup.time();
            self.directory.include(&time);
            self.pending_bytes += rollup.bytes();
            self.pending.entry(time.start / HOUR).or_default().push(rollup);

            if self.pending_bytes > PENDING_BYTES_MAX {
                self.merge_pending();
            }
        }
        Ok(())
    }

    fn finish(mut self: Box<Self>, writer: &mut DigestWriter) -> Result<(), DigestError> {
        self.merge_pending();
        self.complete_layers();
        if self.directory.has_too_many_hours() {
            self.directory.hours.clear();
        }

        for (position, shape) in LAYERS.into_iter().enumerate() {
            let Some(layer) = self.layers.iter().find(|layer| layer.shape == shape) else { continue };
            for (hour, entry) in &mut self.directory.hours {
                let Some(rollup) = layer.hours.get(hour) else { continue };
                let page = page::encode(rollup).map_err(DigestError::build)?;
                entry.pages[position] = writer.append(&page);
            }
        }

        writer.end_section(SectionKind::Rollups, self.directory.encode());
        Ok(())
    }
}
