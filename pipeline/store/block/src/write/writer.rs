//! Writes a block's file row group by row group.
//! Owns: releasing written bytes at any time, so that a large file is never completely in memory.
//! Does not own: encodings (`write`), where the bytes go.

use std::io::{self, Write};
use std::sync::Arc;

use arrow::datatypes::SchemaRef;
use parking_lot::Mutex;
use parquet::errors::ParquetError;
use vivace_model::block::{BlockDescription, BlockStats};
use vivace_parquet::{Decoded, FileWriter, StoredRowGroup};
use vivace_spans::{BlockConfig, EncodedBatch};

use super::{BlockRowGroupWriter, FileShape, key_values, properties};
use crate::checksums::{add_checksums, checksums_key_value};
use crate::directory::{add_directory, arrange_filters};
use crate::file_schema::{file_order, of_file};

/// Writes one block. Bloom filters, indexes and the footer are kept in memory until the end.
#[derive(Debug)]
pub struct BlockWriter {
    file: FileWriter<SharedBuffer>,
    order: Arc<[usize]>,
    /// False once a row group without checksums was copied: new ones would vouch for bytes that nobody has checked.
    gets_checksums: bool,
}

impl BlockWriter {
    /// Starts a file with this schema, and reserves `capacity` bytes.
    pub fn new(
        schema: &SchemaRef,
        shape: &FileShape,
        config: &BlockConfig,
        capacity: usize,
    ) -> Result<Self, ParquetError> {
        let buffer = SharedBuffer(Mutex::new(Vec::with_capacity(capacity)));
        let order = file_order(schema);
        let schema = Arc::new(of_file(&schema.project(&order)?));
        let properties = properties(&schema, shape, config)?;
        let file = FileWriter::new(buffer, schema, properties)?.with_long_pages(config.page_rows_max);
        Ok(Self { file, order: order.into(), gets_checksums: true })
    }

    /// The numbers of the schema's columns, in the order in which [`Self::group`] takes them.
    pub fn order(&self) -> Arc<[usize]> {
        Arc::clone(&self.order)
    }

    /// Writes bytes before the first row group.
    pub(super) fn write_preamble(&mut self, bytes: &[u8]) -> Result<(), ParquetError> {
        self.file.write_foreign(bytes)
    }

    /// Writes a batch as a row group.
    pub fn write(&mut self, batch: &EncodedBatch) -> Result<(), ParquetError> {
        let order = self.order();
        let mut group = self.group()?;
        for &column in order.iter() {
            group.column(batch.schema.field(column), &batch.columns[column])?;
        }
        group.close()
    }

    /// Appends a row group of another block.
    pub fn copy(&mut self, group: StoredRowGroup) -> Result<(), ParquetError> {
        self.gets_checksums &= group.has_checksums();
        self.file.copy(group)
    }

    /// Starts a row group.
    pub fn group(&mut self) -> Result<BlockRowGroupWriter<'_, impl Write + Send>, ParquetError> {
        self.file.row_group().map(BlockRowGroupWriter)
    }

    /// Bytes written so far, including released ones.
    pub fn written(&self) -> usize {
        self.file.bytes_written()
    }

    /// Column chunks written so far.
    pub fn chunks(&self) -> usize {
        self.file.chunks()
    }

    /// Releases the bytes that were written since the last call, except for the last few.
    pub fn take(&self) -> Vec<u8> {
        let mut buffer = self.file.inner().0.lock();
        // The next row group takes about as much.
        let next = Vec::with_capacity(buffer.len());
        std::mem::replace(&mut *buffer, next)
    }

    /// Completes the file and returns the remaining bytes.
    pub fn finish(self, description: &BlockDescription, stats: &BlockStats) -> Result<Vec<u8>, ParquetError> {
        // This key comes first: damage that cuts the list short before it also takes the version, which is required.
        let mut metadata = Vec::from_iter(self.gets_checksums.then(checksums_key_value));
        metadata.extend(key_values(description, stats));

        let mut tail = self.file.finish(metadata)?.0.into_inner();
        complete_tail(&mut tail, self.gets_checksums).map_err(ParquetError::External)?;
        Ok(tail)
    }
}

/// Adds to the end of a file what the Parquet library does not write.
fn complete_tail(tail: &mut Vec<u8>, gets_checksums: bool) -> Decoded<()> {
    arrange_filters(tail)?;
    if gets_checksums {
        add_checksums(tail)?;
    }
    add_directory(tail)
}

/// A buffer whose bytes can be released while the Parquet library, which owns it, continues to write.
#[derive(Debug)]
struct SharedBuffer(Mutex<Vec<u8>>);

impl Write for SharedBuffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.get_mut().extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
