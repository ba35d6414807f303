//! Spans in memory, as Arrow columns.
//! Owns: building columns from OTLP, sealing them into row groups, duplicates, assembling traces from fragments,
//! sending batches between processes, and rows back to OTLP.
//! Does not own: files (`vivace_block`), when a block is sealed (the ingester), what queries mean. No I/O, no async.
//! Guarantee: OTLP in equals OTLP out; only the grouping by resource and scope and the order of attributes may differ.

mod assemble;
mod columns;
mod combine;
mod complete;
mod config;
mod duplicates;
mod equality;
mod error;
mod excerpt;
mod extents;
mod footprint;
mod ipc;
mod large_values;
mod needed_elements;
mod nested_set;
mod otlp;
pub mod slices;
mod span_groups;

pub use arrow::array::RecordBatch;
pub use assemble::{ASSEMBLE_COLUMNS, assemble, assemble_trees, with_all_rows};
pub use columns::{Appended, OpenBlock, RejectedSpans, SealedBlock, unfolded};
pub use combine::{Combined, TraceCombiner};
pub use config::BlockConfig;
pub use duplicates::{BlockFingerprints, ClosedBlock, DuplicateFilter, Original, Originals};
pub use error::ColumnError;
pub use excerpt::{EventKey, Excerpt, ExcerptEncoder, Slice, service_of};
pub use extents::trace_extents;
pub use footprint::Footprint;
pub use ipc::{BatchStreams, decode_batches, encode_batch, trace_runs};
pub use needed_elements::{with_element_keys, with_only_exceptions};
pub use otlp::{decoded_bytes, to_traces_data};

// For writing, reading and merging files.
pub use assemble::{RowRef, type_conflicts::with_demoted};
pub use columns::{EncodedBatch, HighCardinalityColumn, Interner, any_folded, dictionary_column};
pub use complete::{complete, complete_column};
pub use excerpt::lacks_services;
pub use extents::{extents_by, numbers};
pub use large_values::{with_views, without_views};
pub use nested_set::{Node, Numbering};
pub use otlp::{content_hashes, duplicate_rows};
