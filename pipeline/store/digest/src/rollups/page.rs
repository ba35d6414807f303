//! Encodes one rollup as a page: protobuf lists, column by column, in zstd frames. A query decodes only the dimensions
//! that it names, and the durations only if it measures them.
//! Guarantee: all indexes of a decoded rollup are valid.

mod cells;
mod tuples;

use std::cell::RefCell;
use std::io;

use bytes::Bytes;
use prost::Message;
use vivace_traceql::rollup::{Rollup, RollupCollector};
use zstd::bulk::{Compressor, Decompressor};

use self::cells::{StoredCells, StoredDurations};
use self::tuples::{StoredTuples, StoredTuplesV1};

const ZSTD_LEVEL: i32 = 1;
/// No page has a larger frame.
const FRAME_BYTES_MAX: u64 = 64 << 20;

/// A page. Those of `rollups/1` have only the first two frames: their tuples and durations are further fields of the
/// first.
#[derive(Message)]
struct Frames {
    #[prost(bytes = "vec", tag = "1")]
    cells: Vec<u8>,
    /// Empty if the rollup only counts.
    #[prost(bytes = "vec", tag = "2")]
    sketches: Vec<u8>,
    #[prost(bytes = "vec", tag = "3")]
    tuples: Vec<u8>,
    /// Empty if the rollup only counts.
    #[prost(bytes = "vec", tag = "4")]
    durations: Vec<u8>,
}

/// What is decoded of a page.
#[derive(Clone, Debug)]
pub(crate) struct Reading {
    /// The positions of these dimensions. The others may be left unknown.
    pub(super) dimensions: Vec<usize>,
    pub(super) durations: bool,
}

impl Reading {
    /// What a collector looks at.
    pub(crate) fn of(collector: &RollupCollector) -> Self {
        Self { dimensions: collector.dimensions(), durations: collector.needs_durations() }
    }
}

pub(crate) fn encode(rollup: &Rollup) -> io::Result<Vec<u8>> {
    let mut compressor = Compressor::new(ZSTD_LEVEL)?;
    let mut frames = Frames {
        cells: compressor.compress(&StoredCells::of(rollup).encode_to_vec())?,
        tuples: compressor.compress(&StoredTuples::of(&rollup.tuples).encode_to_vec())?,
        ..Frames::default()
    };

    if !rollup.durations.is_empty() {
        frames.durations = compressor.compress(&StoredDurations::of(rollup).encode_to_vec())?;
        frames.sketches = compressor.compress(&rollup.sketches)?;
    }
    Ok(frames.encode_to_vec())
}

/// None if the bytes are no page with this many dimensions.
pub(crate) fn decode(bytes: &[u8], dimensions: usize) -> Option<Rollup> {
    decode_part(bytes, dimensions, &Reading { dimensions: (0..dimensions).collect(), durations: true })
}

/// As [`decode`], for a part of the page.
pub(crate) fn decode_part(bytes: &[u8], dimensions: usize, reading: &Reading) -> Option<Rollup> {
    let frames = Frames::decode(bytes).ok()?;
    let is_v1 = frames.tuples.is_empty();

    let first_frame = decompress(&frames.cells)?;
    let tuples = if is_v1 {
        StoredTuplesV1::decode(first_frame.clone()).ok()?.into_tuples(dimensions)?
    } else {
        StoredTuples::decode(decompress(&frames.tuples)?).ok()?.to_tuples(dimensions, &reading.dimensions)?
    };
    let mut rollup = StoredCells::decode(first_frame.clone()).ok()?.to_rollup(tuples)?;

    if reading.durations && !frames.sketches.is_empty() {
        let frame = if is_v1 { first_frame } else { decompress(&frames.durations)? };
        rollup.durations = StoredDurations::decode(frame).ok()?.to_durations(&rollup.cells)?;
        rollup.sketches = decompress(&frames.sketches)?.into();

        let end_of_sketches = rollup.durations.last().map_or(0, |durations| durations.sketch.end);
        if rollup.sketches.len() != end_of_sketches as usize {
            return None;
        }
    }
    Some(rollup)
}

/// None if the bytes are no frame, or too large a one.
fn decompress(frame: &[u8]) -> Option<Bytes> {
    thread_local! {
        /// Making one takes about as long as decompressing a small page.
        static DECOMPRESSOR: RefCell<Decompressor<'static>> = RefCell::default();
    }

    let size = zstd::zstd_safe::get_frame_content_size(frame).ok().flatten()?.min(FRAME_BYTES_MAX);
    DECOMPRESSOR.with_borrow_mut(|zstd| zstd.decompress(frame, size as usize)).ok().map(Bytes::from)
}
