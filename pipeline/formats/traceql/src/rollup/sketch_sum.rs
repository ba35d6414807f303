//! The durations of several cells, for one step of a series.
//!
//! Adding two encoded sketches decodes both and encodes the result, and a step may get a cell from each of many pages.
//! So cells are only appended, and added up once they have doubled.

use prost::encoding::{decode_varint, encode_varint};

use super::Rollup;
use super::bins::{Bins, CellDurations};

/// Parts are not added up for fewer bytes.
const PENDING_BYTES: usize = 512;

/// A list of parts. Each has a varint with its weight, and then `2n` before an encoded sketch of `n` bytes, or `2n + 1`
/// for one duration in the bin `n`.
#[derive(Debug, Default)]
pub(super) struct SketchSum {
    parts: Vec<u8>,
    /// The length when they were last added up.
    summed_bytes: usize,
}

impl SketchSum {
    /// Adds each duration of the cell with this index `weight` times. The bins must be empty, and stay so.
    pub(super) fn add_cell(&mut self, rollup: &Rollup, index: usize, weight: u64, bins: &mut Bins) {
        match CellDurations::of(rollup, index) {
            CellDurations::Sketch(sketch) => self.push_sketch(sketch, weight),
            CellDurations::Single(own) => {
                for bin in own.into_iter().flatten() {
                    encode_varint(weight, &mut self.parts);
                    encode_varint(2 * bin as u64 + 1, &mut self.parts);
                }
            }
        }

        if self.parts.len() > 2 * self.summed_bytes + PENDING_BYTES {
            self.add_up(bins);
        }
    }

    /// Adds its durations to the bins.
    pub(super) fn add_to(&self, bins: &mut Bins) {
        let mut parts = self.parts.as_slice();
        while !parts.is_empty()
            && let (Ok(weight), Ok(kind)) = (decode_varint(&mut parts), decode_varint(&mut parts))
        {
            let number = (kind / 2) as usize;
            if kind % 2 == 1 {
                bins.add(number, weight);
            } else {
                let sketch;
                (sketch, parts) = parts.split_at(number);
                bins.add_sketch(sketch, weight);
            }
        }
    }

    /// The bytes of memory beside its own size.
    pub(super) const fn bytes(&self) -> usize {
        self.parts.capacity()
    }

    fn push_sketch(&mut self, sketch: &[u8], weight: u64) {
        encode_varint(weight, &mut self.parts);
        encode_varint(2 * sketch.len() as u64, &mut self.parts);
        self.parts.extend_from_slice(sketch);
    }

    fn add_up(&mut self, bins: &mut Bins) {
        self.add_to(bins);
        let mut sum = Vec::with_capacity(self.parts.len());
        bins.drain_into(&mut sum);

        self.parts.clear();
        self.push_sketch(&sum, 1);
        self.summed_bytes = self.parts.len();
    }
}
