//! The columns of a stored block. Most blocks of a tenant have the same, so they are decoded once for all.
//! Does not own: sharing them (`metadata_cache`), the rules for names and types (`file_schema`).

use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use parquet::arrow::parquet_to_arrow_schema;
use parquet::file::metadata::ParquetMetaDataReader;
use vivace_model::schema::TRACE_ID;
use vivace_parquet::{Decoded, FileColumns, flat_leaf};

use crate::file_schema::{in_memory, is_derived, named_as_in_memory};

/// All that the columns of a block depend on.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct EncodedSchema {
    /// The version of the file format.
    pub(super) version: u32,
    /// A footer that has only the schema.
    pub(super) footer: Arc<[u8]>,
}

/// The columns of a block. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct BlockSchema {
    /// The columns with the file's names, which the Parquet library needs.
    pub(super) columns: Arc<FileColumns>,
    /// The columns with their names in memory.
    pub(super) schema: SchemaRef,
    pub(super) trace_id_leaf: usize,
    /// Bytes in memory.
    pub(super) memory_bytes: usize,
}

impl EncodedSchema {
    /// Parquet's types determine ours, so the Arrow schema in the key-value metadata is not read: that would take
    /// longer than all the rest.
    pub(super) fn decode(&self) -> Decoded<BlockSchema> {
        let metadata = ParquetMetaDataReader::decode_metadata(&self.footer)?;
        let leaves = metadata.file_metadata().schema_descr();
        let trace_id_leaf = flat_leaf(&self.footer, TRACE_ID).ok_or("it has no column of trace ids")?;
        let file_schema = in_memory(&parquet_to_arrow_schema(leaves, None)?);
        // In version 1, column names did not have types.
        let schema = if self.version == 1 { file_schema.clone() } else { named_as_in_memory(&file_schema) };
        let memory_bytes = metadata.memory_size() + schema.fields().size() + file_schema.fields().size();
        let columns = FileColumns::new(metadata, file_schema.fields, is_derived);
        let columns = Arc::new(columns.ok_or("its two schemas differ")?);
        Ok(BlockSchema { columns, schema: Arc::new(schema), trace_id_leaf, memory_bytes })
    }
}
