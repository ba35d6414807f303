//! What a search reads: row groups of blocks, and batches of recent data.
//! Owns: opening blocks, one interface for both kinds of `unit`, and finding the row groups of given traces, by Bloom
//! filters (`trace_filters`) or by an index (`trace_index`).
//! Does not own: which units, columns and traces are read.

mod out_of_range_blocks;
mod tag_names;
mod trace_filters;
mod trace_index;
mod unit;

pub(crate) use self::out_of_range_blocks::OutOfRangeBlocks;
pub(crate) use self::trace_filters::{TraceIds, path_of};
pub(crate) use self::trace_index::{IndexedRowGroups, TraceIndexes};
pub(crate) use self::unit::{Block, PinnedUnit, ScanUnit, may_contain, sort_newest_first};
