//! The durations of several cells, for one step of a series.
//!
//! Adding two encoded sketches decodes both and encodes the result, and a step may get a cell from each of many pages.
//! So cells are only appended, and added up once they have doubled.

use super::Rollup;
use super::bins::{Bins, CellDurations};
use crate::varint::{push_varint, take_varint};

/// Parts are not added up for fewer bytes.
const PENDING_BYTES: usize = 512;

/// A list of parts. Each has four varints before its sketch: its weight, one more than the bin of each bound or 0, and
/// the size of the sketch.
#[derive(Debug, Default)]
pub(super) struct SketchSum {
    parts: Vec<u8>,
    /// The length when they were last added up.
    summed_bytes: usize,
}

impl SketchSum {
    /// Adds each duration of the cell with this index `weight` times. The bins must be empty, and stay so.
    pub(super) fn add_cell(&mut self, rollup: &Rollup, index: usize, weight: u64, bins: &mut Bins) {
        self.push(&CellDurations::of(rollup, index), weight);
        if self.parts.len() > 2 * self.summed_bytes + PENDING_BYTES {
            self.add_up(bins);
        }
    }

    /// Adds its durations to the bins.
    pub(super) fn add_to(&self, bins: &mut Bins) {
        let mut parts = self.parts.as_slice();
        while !parts.is_empty() {
            let [weight, shortest, longest, bytes]: [u64; 4] =
                std::array::from_fn(|_| take_varint(&mut parts).expect("it has written each part"));
            let bounds = [shortest, longest].map(|bin| (bin as usize).checked_sub(1));

            let sketch;
            (sketch, parts) = parts.split_at(bytes as usize);
            bins.add_cell(&CellDurations { bounds, sketch }, weight);
        }
    }

    /// The bytes of memory beside its own size.
    pub(super) const fn bytes(&self) -> usize {
        self.parts.capacity()
    }

    fn push(&mut self, cell: &CellDurations<'_>, weight: u64) {
        let [shortest, longest] = cell.bounds.map(|bin| bin.map_or(0, |bin| bin as u64 + 1));
        for number in [weight, shortest, longest, cell.sketch.len() as u64] {
            push_varint(number, &mut self.parts);
        }
        self.parts.extend_from_slice(cell.sketch);
    }

    fn add_up(&mut self, bins: &mut Bins) {
        self.add_to(bins);
        let mut sum = Vec::with_capacity(self.parts.len());
        bins.drain_into(0, &mut sum);

        self.parts.clear();
        self.push(&CellDurations { bounds: [None; 2], sketch: &sum }, 1);
        self.summed_bytes = self.parts.len();
    }
}
