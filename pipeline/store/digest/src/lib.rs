//! Digests: immutable files with secondary indexes and samples that are derived from blocks.
//! Owns: their sections, building, joining and reading them, and the catalog that lists them.
//! Does not own: when they are made and deleted (the compactor), which queries use them (`vivace_query`).
//! Guarantee: a reader gets the bytes that were written, or an error. After an error it reads the blocks instead.

pub mod attributes;
mod build;
mod catalog;
mod derive;
mod error;
mod folder;
pub mod hash_index;
mod meta;
mod reader;
pub mod samples;
mod section_builder;
mod sections;
#[cfg(test)]
mod testing;
pub mod trace_ids;
mod writer;

pub use build::{build, join};
pub use catalog::{Cover, Covered, DigestCatalog, RetiredDigest};
pub use derive::{CompactedInput, derive};
pub use error::DigestError;
pub use folder::DigestFolder;
use hash_index::{JoinInput, Relocation};
pub use meta::{DigestId, DigestMeta};
pub use reader::{SectionReader, report_fallback};
use section_builder::{RowGroup, SectionBuilder};
pub use sections::SectionKind;
pub use writer::{CHECKSUM_BYTES, DigestWriter};
