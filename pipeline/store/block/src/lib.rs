//! The file of a block: spans as one plain Parquet file.
//! Owns: the file's schema and metadata, writing it, pruning and reading it, and the caches of what was read.
//! Does not own: spans in memory (`vivace_spans`), compaction (`vivace_compaction`), where blocks are listed (the
//! ledger).
//! Guarantee: a reader gets the rows that were written, or an error.

mod checksums;
mod directory;
mod error;
mod file_metadata;
mod file_schema;
mod metrics;
mod reader;
mod regions;
mod write;

pub use error::BlockError;
#[doc(hidden)]
pub use file_metadata::{as_newer_version, with_version};
pub use file_schema::file_name;
pub use metrics::Metrics;
pub use reader::{
    BlockReader, BlockScan, DecodedSize, LoadedGroup, LoadedRows, PinnedGroup, Probed, READ_BYTES_MAX,
    ReaderConfig, TraceRows, worst_case_bytes,
};
pub use reader::{ReadStats, merge_ranges};
#[doc(hidden)]
pub use regions::{Region, regions};
pub use vivace_parquet::EncodedColumn;
pub use write::{
    BlockRowGroupWriter, BlockWriter, FileShape, PREAMBLE_START, write_block, write_block_after,
};
