//! Encodes a rollup as pages: protobuf lists, column by column, in zstd frames. A query decodes only the dimensions
//! that it names, and durations and sketches only if it needs them.
//! Guarantee: all indexes of a decoded rollup are valid.

mod cells;
mod tuples;

use std::cell::RefCell;
use std::io;

use bytes::Bytes;
use prost::Message;
use vivace_traceql_results::rollup::{Detail, Rollup};
use vivace_traceql_syntax::ast::Attribute;
use zstd::bulk::{Compressor, Decompressor};

use self::cells::{StoredCells, StoredDurations};
pub(super) use self::cells::{differences, running_sums};
use self::tuples::StoredTuples;
use super::shards::Shards;

const ZSTD_LEVEL: i32 = 1;
/// No page has a larger frame.
const FRAME_BYTES_MAX: u64 = 1 << 30;
/// A rollup that takes more memory is divided into shards.
const UNDIVIDED_BYTES_MAX: usize = 2 << 20;
/// About the memory of a decoded cell without its sketch, or of a tuple.
const ENTRY_BYTES: u64 = 96;

/// A page without its checksum.
#[derive(Debug)]
pub(crate) struct EncodedPage {
    pub(crate) bytes: Bytes,
    pub(crate) shards: Shards,
    pub(crate) size: Size,
}

/// How much a page has. One that is no rollup states no tuples, and as many cells as take its memory.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Size {
    pub(super) tuples: u64,
    pub(super) cells: u64,
    pub(super) has_unknown: bool,
}

#[derive(Message)]
struct Frames {
    #[prost(bytes = "bytes", tag = "1")]
    tuples: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    cells: Bytes,
    #[prost(bytes = "bytes", tag = "3")]
    durations: Bytes,
    #[prost(bytes = "bytes", tag = "4")]
    sketches: Bytes,
}

impl EncodedPage {
    /// The pages of a rollup that has all shards.
    pub(crate) fn all_of(rollup: &Rollup, dimensions: &[Attribute]) -> io::Result<Vec<Self>> {
        if rollup.bytes() <= UNDIVIDED_BYTES_MAX {
            return Ok(Self::of(rollup, Shards::ALL)?.into_iter().collect());
        }

        let mut pages = Vec::new();
        for (shard, part) in Shards::divide(rollup, dimensions) {
            pages.extend(Self::of(&part, shard)?);
        }
        Ok(pages)
    }

    /// None if the rollup has no spans.
    pub(crate) fn of(rollup: &Rollup, shards: Shards) -> io::Result<Option<Self>> {
        let Some(cells) = StoredCells::of(rollup) else { return Ok(None) };
        let frames = Frames {
            tuples: compress(&StoredTuples::of(&rollup.tuples).encode_to_vec())?,
            cells: compress(&cells.encode_to_vec())?,
            durations: compress(&StoredDurations::of(rollup).encode_to_vec())?,
            sketches: compress(&rollup.sketches)?,
        };

        let has_unknown = rollup.tuples.columns().iter().any(|column| column.values().contains(&None));
        let size = Size { tuples: rollup.tuples.len() as u64, cells: rollup.cells.len() as u64, has_unknown };
        Ok(Some(Self { bytes: frames.encode_to_vec().into(), shards, size }))
    }

    /// A page that is no rollup, and takes this much memory when it is decoded.
    pub(crate) fn of_content(content: &[u8], memory_bytes: usize) -> io::Result<Self> {
        let size = Size { tuples: 0, cells: (memory_bytes as u64).div_ceil(ENTRY_BYTES), has_unknown: false };
        Ok(Self { bytes: compress(content)?, shards: Shards::ALL, size })
    }
}

impl Size {
    /// About the memory of the decoded page, without its sketches.
    pub(crate) const fn memory_bytes(self) -> u64 {
        (self.tuples + self.cells) * ENTRY_BYTES
    }
}

/// The brief copy of a rollup's page; none if the bytes are no such page.
pub(super) fn without_sketches(page: &Bytes) -> Option<Vec<u8>> {
    Some(Frames { sketches: Bytes::new(), ..Frames::decode(page.clone()).ok()? }.encode_to_vec())
}

/// The rollup with the dimensions at these positions; none if the page is invalid.
pub(crate) fn decode(
    page: &Bytes,
    period: u64,
    positions: &[Option<usize>],
    detail: Detail,
) -> Option<Rollup> {
    let frames = Frames::decode(page.clone()).ok()?;
    let tuples = StoredTuples::decode(decompress(&frames.tuples)?).ok()?.to_tuples(positions)?;
    let mut rollup = StoredCells::decode(&*decompress(&frames.cells)?).ok()?.to_rollup(tuples, period)?;

    if detail >= Detail::Durations {
        let stored = StoredDurations::decode(&*decompress(&frames.durations)?).ok()?;
        rollup.durations = stored.to_durations(&rollup.cells)?;
    }
    if detail == Detail::Sketches {
        rollup.sketches = decompress(&frames.sketches)?.into();
        if rollup.sketches.len() != rollup.durations.last()?.sketch.end as usize {
            return None;
        }
    }
    Some(rollup)
}

thread_local! {
    /// Making one takes about as long as working on a small frame.
    static COMPRESSOR: RefCell<Compressor<'static>> = RefCell::default();
    static DECOMPRESSOR: RefCell<Decompressor<'static>> = RefCell::default();
}

pub(super) fn compress(content: &[u8]) -> io::Result<Bytes> {
    COMPRESSOR.with_borrow_mut(|zstd| {
        zstd.set_compression_level(ZSTD_LEVEL)?;
        zstd.compress(content).map(Bytes::from)
    })
}

/// None if the bytes are no frame, or too large a one.
pub(crate) fn decompress(frame: &[u8]) -> Option<Bytes> {
    let size = zstd::zstd_safe::get_frame_content_size(frame).ok().flatten()?.min(FRAME_BYTES_MAX);
    DECOMPRESSOR.with_borrow_mut(|zstd| zstd.decompress(frame, size as usize)).ok().map(Bytes::from)
}
