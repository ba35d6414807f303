//! Writes columns in pages, with bounds, bloom filters and checksums.
//! Owns: choosing between our encoder and the Parquet library's. Does not own: schemas, which columns have a dictionary
//! or a filter (the writer's properties say so).

mod checksum;
mod chunk;
mod encoder;
mod file_writer;
mod flat_levels;
mod library_encoder;
mod list_levels;
mod numbering;
mod page_size;
mod plain_value;
mod stored;
#[cfg(test)]
pub(crate) mod tests;

pub use self::encoder::DICTIONARY_BYTES_MAX;
pub use self::file_writer::{FileWriter, RowGroupWriter};
pub use self::plain_value::BOUND_LENGTH_MAX;
pub use self::stored::StoredRowGroup;
