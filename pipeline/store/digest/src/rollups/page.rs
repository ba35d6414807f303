//! Encodes one rollup as a page: protobuf lists, column by column, compressed by zstd.
//! Guarantee: all indexes of a decoded rollup are valid.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;

use prost::Message;
use vivace_proto::internal::LabelValue;
use vivace_traceql::LabelKey;
use vivace_traceql::rollup::{Cell, CellExemplar, Rollup, Tuple};
use zstd::bulk::{Compressor, Decompressor};

const ZSTD_LEVEL: i32 = 1;
/// No page has a larger frame.
const FRAME_BYTES_MAX: u64 = 64 << 20;
/// The number of an unknown value in [`Columns::tuples`].
const UNKNOWN_VALUE: u32 = 0;
/// The bytes of a trace id and a span id.
const EXEMPLAR_ID_BYTES: usize = 16 + 8;

/// A page: two zstd frames. Sketches compress better on their own.
#[derive(Message)]
struct Frames {
    #[prost(bytes, tag = "1")]
    columns: Vec<u8>,
    #[prost(bytes, tag = "2")]
    sketches: Vec<u8>,
}

/// Everything of a rollup but the bytes of its sketches.
#[derive(Message)]
struct Columns {
    /// The distinct values of all dimensions, in the order of their first use.
    #[prost(message, repeated, tag = "1")]
    values: Vec<LabelValue>,
    /// For each tuple: the number of each of its values in `values`, counted from 1. 0 is an unknown value.
    #[prost(uint32, repeated, tag = "2")]
    tuples: Vec<u32>,
    /// The start and the end of each period, each as the difference to the one before.
    #[prost(uint64, repeated, tag = "3")]
    times: Vec<u64>,
    /// `tuple * periods + period` of each cell, as the difference to the one before.
    #[prost(uint64, repeated, tag = "4")]
    positions: Vec<u64>,
    /// The number of spans of each cell.
    #[prost(uint64, repeated, tag = "5")]
    counts: Vec<u64>,
    /// The minimum of each cell, and its maximum if it has several spans.
    #[prost(int64, repeated, tag = "6")]
    bounds: Vec<i64>,
    /// The sum of each cell with more than two spans. The bounds of a smaller cell are all of its durations.
    #[prost(double, repeated, tag = "7")]
    sums: Vec<f64>,
    /// The size of the sketch of each cell with more than two spans.
    #[prost(uint32, repeated, tag = "8")]
    sketch_bytes: Vec<u32>,
    /// For each exemplar: its cell, its start within the cell's period, and its duration.
    #[prost(uint64, repeated, tag = "9")]
    exemplars: Vec<u64>,
    /// For each exemplar: the ids of its trace and span.
    #[prost(bytes, tag = "10")]
    ids: Vec<u8>,
}

pub(crate) fn encode(rollup: &Rollup) -> io::Result<Vec<u8>> {
    let mut columns = Columns::default();
    columns.write_tuples(&rollup.tuples);
    columns.write_periods(&rollup.periods);
    columns.write_cells(&rollup.cells, rollup.periods.len());
    columns.write_exemplars(&rollup.cells, &rollup.periods);

    let mut compressor = Compressor::new(ZSTD_LEVEL)?;
    let frames = Frames {
        columns: compressor.compress(&columns.encode_to_vec())?,
        sketches: compressor.compress(&rollup.sketches)?,
    };
    Ok(frames.encode_to_vec())
}

/// None if the bytes are no page with this many dimensions.
pub(crate) fn decode(bytes: &[u8], dimensions: usize) -> Option<Rollup> {
    let frames = Frames::decode(bytes).ok()?;
    let mut decompressor = Decompressor::new().ok()?;
    let mut columns = Columns::decode(decompress(&mut decompressor, &frames.columns)?.as_slice()).ok()?;

    let tuples = columns.take_tuples(dimensions)?;
    let periods = columns.read_periods();
    let mut cells = columns.read_cells(tuples.len(), periods.len())?;
    columns.read_exemplars(&mut cells, &periods)?;

    let sketches = decompress(&mut decompressor, &frames.sketches)?;
    let end_of_sketches = cells.last().map_or(0, |cell| cell.sketch.end);
    if sketches.len() != end_of_sketches as usize {
        return None;
    }
    Some(Rollup { tuples, periods, cells, sketches })
}

fn decompress(decompressor: &mut Decompressor<'_>, frame: &[u8]) -> Option<Vec<u8>> {
    let bytes = zstd::zstd_safe::get_frame_content_size(frame).ok().flatten()?;
    decompressor.decompress(frame, bytes.min(FRAME_BYTES_MAX) as usize).ok()
}

/// Each method that writes is followed by its inverse, which returns none if the columns are invalid.
impl Columns {
    fn write_tuples(&mut self, tuples: &[Tuple]) {
        let mut numbers: BTreeMap<&LabelKey, u32> = BTreeMap::new();
        for value in tuples.iter().flat_map(|tuple| tuple.iter()) {
            let Some(value) = value else {
                self.tuples.push(UNKNOWN_VALUE);
                continue;
            };
            let number = numbers.entry(value).or_insert_with(|| {
                self.values.push(value.message().unwrap_or_default());
                self.values.len() as u32
            });
            self.tuples.push(*number);
        }
    }

    fn take_tuples(&mut self, dimensions: usize) -> Option<Vec<Tuple>> {
        // The first value is the unknown one, so a number is an index.
        let mut values = vec![None];
        values.extend(self.values.drain(..).map(|value| Some(LabelKey::of_message(Some(value)))));

        // The sampling weight follows the dimensions.
        let tuple_length = dimensions + 1;
        let mut tuples = Vec::new();
        for numbers in self.tuples.chunks(tuple_length) {
            // Checking first lets the tuple be allocated once.
            let has_valid_numbers = numbers.iter().all(|number| (*number as usize) < values.len());
            if numbers.len() < tuple_length || !has_valid_numbers {
                return None;
            }
            tuples.push(numbers.iter().map(|number| values[*number as usize].clone()).collect());
        }
        Some(tuples)
    }

    fn write_periods(&mut self, periods: &[Range<u64>]) {
        self.times = differences(periods.iter().flat_map(|period| [period.start, period.end]));
    }

    fn read_periods(&self) -> Vec<Range<u64>> {
        let times: Vec<u64> = running_sums(&self.times).collect();
        let (pairs, _) = times.as_chunks();
        pairs.iter().map(|&[start, end]| start..end).collect()
    }

    fn write_cells(&mut self, cells: &[Cell], period_count: usize) {
        let position_of = |cell: &Cell| u64::from(cell.tuple) * period_count as u64 + u64::from(cell.period);
        self.positions = differences(cells.iter().map(position_of));

        for cell in cells {
            self.counts.push(cell.count);
            if cell.count > 0 {
                self.bounds.push(cell.min);
            }
            if cell.count > 1 {
                self.bounds.push(cell.max);
            }
            if cell.count > 2 {
                self.sums.push(cell.sum);
                self.sketch_bytes.push(cell.sketch.len() as u32);
            }
        }
    }

    /// The cells, still without their exemplars.
    fn read_cells(&self, tuple_count: usize, period_count: usize) -> Option<Vec<Cell>> {
        let mut bounds = self.bounds.iter().copied();
        let mut sums = self.sums.iter().copied();
        let mut sketch_sizes = self.sketch_bytes.iter().copied();

        let mut cells = Vec::with_capacity(self.counts.len());
        let mut sketch_start = 0_u32;
        for (position, &count) in running_sums(&self.positions).zip(&self.counts) {
            let tuple = position.checked_div(period_count as u64)?;
            let period = position % period_count as u64;
            if tuple >= tuple_count as u64 {
                return None;
            }

            let min = bounds.next()?;
            let max = if count > 1 { bounds.next()? } else { min };
            let (sum, sketch_bytes) = match count {
                1 => (min as f64, 0),
                2 => (min as f64 + max as f64, 0),
                _ => (sums.next()?, sketch_sizes.next()?),
            };
            let sketch = sketch_start..sketch_start.checked_add(sketch_bytes)?;
            sketch_start = sketch.end;

            cells.push(Cell {
                tuple: tuple as u32,
                period: period as u32,
                count,
                sum,
                min,
                max,
                sketch,
                exemplar: None,
            });
        }
        Some(cells)
    }

    fn write_exemplars(&mut self, cells: &[Cell], periods: &[Range<u64>]) {
        for (cell_index, cell) in (0..).zip(cells) {
            let Some(exemplar) = &cell.exemplar else { continue };

            let start_in_period = exemplar.start.wrapping_sub(periods[cell.period as usize].start);
            self.exemplars.extend([cell_index, start_in_period, exemplar.duration.cast_unsigned()]);
            self.ids.extend_from_slice(&exemplar.trace_id);
            self.ids.extend_from_slice(&exemplar.span_id);
        }
    }

    /// Puts the exemplars into their cells.
    fn read_exemplars(&self, cells: &mut [Cell], periods: &[Range<u64>]) -> Option<()> {
        let (exemplars, _) = self.exemplars.as_chunks();
        let (all_ids, _) = self.ids.as_chunks::<EXEMPLAR_ID_BYTES>();

        for (&[cell_index, start_in_period, duration], ids) in exemplars.iter().zip(all_ids) {
            let cell = cells.get_mut(cell_index as usize)?;
            cell.exemplar = Some(Box::new(CellExemplar {
                trace_id: *ids.first_chunk()?,
                span_id: *ids.last_chunk()?,
                start: periods[cell.period as usize].start.wrapping_add(start_in_period),
                duration: duration.cast_signed(),
            }));
        }
        Some(())
    }
}

/// Each number as the difference to the one before. Small numbers take fewer bytes.
fn differences(ascending: impl Iterator<Item = u64>) -> Vec<u64> {
    let mut differences = Vec::new();
    let mut previous = 0;
    for number in ascending {
        differences.push(number - previous);
        previous = number;
    }
    differences
}

/// The inverse of [`differences`].
fn running_sums(differences: &[u64]) -> impl Iterator<Item = u64> {
    differences.iter().scan(0_u64, |sum, difference| {
        *sum = sum.saturating_add(*difference);
        Some(*sum)
    })
}
