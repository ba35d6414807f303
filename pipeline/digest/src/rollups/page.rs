//! Encodes one rollup as a page: protobuf lists, column by column, compressed by zstd.
//! Guarantee: all indexes of a decoded rollup are valid.

use std::collections::BTreeMap;
use std::io;

use prost::Message;
use vivace_proto::internal::LabelValue;
use vivace_traceql::LabelKey;
use vivace_traceql::rollup::{Cell, CellExemplar, Rollup, Tuple};

const ZSTD_LEVEL: i32 = 1;
/// No page has a larger frame.
const FRAME_BYTES_MAX: u64 = 64 << 20;

/// Two zstd frames. Sketches compress better on their own.
#[derive(Message)]
struct Page {
    #[prost(bytes, tag = "1")]
    columns: Vec<u8>,
    #[prost(bytes, tag = "2")]
    sketches: Vec<u8>,
}

#[derive(Message)]
struct Columns {
    #[prost(message, repeated, tag = "1")]
    values: Vec<LabelValue>,
    /// The values of all tuples, numbered from 1; 0 is unknown.
    #[prost(uint32, repeated, tag = "2")]
    tuples: Vec<u32>,
    /// The start and the end of each period, each as the difference to the one before.
    #[prost(uint64, repeated, tag = "3")]
    times: Vec<u64>,
    /// `tuple * periods + period` of each cell, as the difference to the one before.
    #[prost(uint64, repeated, tag = "4")]
    positions: Vec<u64>,
    #[prost(uint64, repeated, tag = "5")]
    counts: Vec<u64>,
    /// The minimum of each cell, and its maximum if it has several spans.
    #[prost(int64, repeated, tag = "6")]
    bounds: Vec<i64>,
    /// Only cells of more than two spans have a sum and a sketch.
    #[prost(double, repeated, tag = "7")]
    sums: Vec<f64>,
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
    let (mut columns, mut numbers) = (Columns::default(), BTreeMap::new());
    for value in rollup.tuples.iter().flat_map(|tuple| tuple.iter()) {
        let add = |value: &&LabelKey| {
            columns.values.push(value.message().unwrap_or_default());
            columns.values.len() as u32
        };
        let number = value.as_ref().map_or(0, |value| *numbers.entry(value).or_insert_with_key(add));
        columns.tuples.push(number);
    }
    columns.times = differences(rollup.periods.iter().flat_map(|time| [time.start, time.end]));
    let position = |cell: &Cell| u64::from(cell.tuple) * rollup.periods.len() as u64 + u64::from(cell.period);
    columns.positions = differences(rollup.cells.iter().map(position));
    for (number, cell) in (0..).zip(&rollup.cells) {
        columns.counts.push(cell.count);
        columns.bounds.extend([cell.min, cell.max].iter().take(cell.count as usize));
        if cell.count > 2 {
            columns.sums.push(cell.sum);
            columns.sketch_bytes.push(cell.sketch.len() as u32);
        }
        if let Some(span) = &cell.exemplar {
            let start = span.start.wrapping_sub(rollup.periods[cell.period as usize].start);
            columns.exemplars.extend([number, start, span.duration.cast_unsigned()]);
            columns.ids.extend(span.trace_id.iter().chain(&span.span_id));
        }
    }
    let mut zstd = zstd::bulk::Compressor::new(ZSTD_LEVEL)?;
    let page = Page {
        columns: zstd.compress(&columns.encode_to_vec())?,
        sketches: zstd.compress(&rollup.sketches)?,
    };
    Ok(page.encode_to_vec())
}

/// None if the bytes are no page with this many dimensions.
pub(crate) fn decode(bytes: &[u8], dimensions: usize) -> Option<Rollup> {
    let (page, mut zstd) = (Page::decode(bytes).ok()?, zstd::bulk::Decompressor::new().ok()?);
    let mut decompress = |frame: &[u8]| {
        let bytes = zstd::zstd_safe::get_frame_content_size(frame).ok()??;
        zstd.decompress(frame, bytes.min(FRAME_BYTES_MAX) as usize).ok()
    };
    let columns = Columns::decode(&decompress(&page.columns)?[..]).ok()?;
    let known = columns.values.into_iter().map(|value| Some(LabelKey::of_message(Some(value))));
    let values: Vec<_> = [None].into_iter().chain(known).collect();
    let tuple = |numbers: &[u32]| -> Option<Tuple> {
        // Checking first lets the tuple be allocated once.
        let is_valid = numbers.len() > dimensions && numbers.iter().all(|it| (*it as usize) < values.len());
        is_valid.then(|| numbers.iter().map(|it| values[*it as usize].clone()).collect())
    };
    let tuples: Vec<_> = columns.tuples.chunks(dimensions + 1).map(tuple).collect::<Option<_>>()?;
    let times: Vec<_> = sums(&columns.times).collect();
    let periods: Vec<_> = times.as_chunks().0.iter().map(|[start, end]| *start..*end).collect();
    let (mut bounds, mut large) =
        (columns.bounds.into_iter(), columns.sums.into_iter().zip(columns.sketch_bytes));
    let (mut cells, mut end) = (Vec::with_capacity(columns.counts.len()), 0_u32);
    for (position, count) in sums(&columns.positions).zip(columns.counts) {
        let tuple = position.checked_div(periods.len() as u64).filter(|it| *it < tuples.len() as u64)? as u32;
        let (period, min) = ((position % periods.len() as u64) as u32, bounds.next()?);
        let max = if count > 1 { bounds.next()? } else { min };
        let (sum, sketch_bytes) = match count {
            1 => (min as f64, 0),
            2 => (min as f64 + max as f64, 0),
            _ => large.next()?,
        };
        let sketch = end..end.checked_add(sketch_bytes)?;
        end = sketch.end;
        cells.push(Cell { tuple, period, count, sum, min, max, sketch, exemplar: None });
    }
    for ([cell, start, duration], ids) in
        columns.exemplars.as_chunks().0.iter().zip(columns.ids.as_chunks::<24>().0)
    {
        let cell = cells.get_mut(*cell as usize)?;
        cell.exemplar = Some(Box::new(CellExemplar {
            trace_id: *ids.first_chunk()?,
            span_id: *ids.last_chunk()?,
            start: periods[cell.period as usize].start.wrapping_add(*start),
            duration: duration.cast_signed(),
        }));
    }
    let sketches = decompress(&page.sketches).filter(|sketches| sketches.len() == end as usize)?;
    Some(Rollup { tuples, periods, cells, sketches })
}

fn differences(ascending: impl Iterator<Item = u64>) -> Vec<u64> {
    ascending.scan(0, |last, next| Some(next - std::mem::replace(last, next))).collect()
}

/// The inverse of [`differences`].
fn sums(differences: &[u64]) -> impl Iterator<Item = u64> {
    differences.iter().scan(0_u64, |sum, next| {
        *sum = sum.saturating_add(*next);
        Some(*sum)
    })
}
