//! Writes a file row group by row group, and a row group column by column.
//! Owns: the decision which encoder writes a column.
//! Does not own: footer and indexes, which the Parquet library writes.

use std::fmt;
use std::io::Write;
use std::sync::Arc;
use std::vec;

use arrow::array::{Array, RecordBatch, new_null_array};
use arrow::datatypes::{Field, SchemaRef};
use parquet::arrow::ArrowWriter;
use parquet::arrow::arrow_writer::compute_leaves;
use parquet::errors::ParquetError;
use parquet::file::metadata::KeyValue;
use parquet::file::properties::WriterProperties;
use parquet::file::writer::{SerializedFileWriter, SerializedRowGroupWriter};
use parquet::schema::types::ColumnDescPtr;

use super::chunk::EncodedChunk;
use super::encoder::{EncodeError, Encoder};
use super::flat_levels::FlatLeaf;
use super::stored::StoredRowGroup;
use super::{library_encoder, list_levels};
use crate::column::Column;

/// Writes a Parquet file. Bloom filters, indexes and the footer are kept in memory until the end.
pub struct FileWriter<W: Write> {
    file: SerializedFileWriter<W>,
    schema: SchemaRef,
    encoder: Encoder,
    row_groups: usize,
}

/// Writes the columns of a row group, in their order in the schema.
pub struct RowGroupWriter<'a, W: Write> {
    group: SerializedRowGroupWriter<'a, W>,
    leaves: vec::IntoIter<ColumnDescPtr>,
    schema: &'a SchemaRef,
    encoder: &'a mut Encoder,
}

impl<W: Write + Send> FileWriter<W> {
    /// Starts a file. All columns are compressed with zstd, and the properties give the rows of a page.
    ///
    /// # Errors
    /// If the schema or the properties are not supported, or writing fails.
    pub fn new(out: W, schema: SchemaRef, properties: WriterProperties) -> Result<Self, ParquetError> {
        let encoder = Encoder::new(Arc::new(properties.clone()))?;
        let (file, _) =
            ArrowWriter::try_new(out, Arc::clone(&schema), Some(properties))?.into_serialized_writer()?;
        Ok(Self { file, schema, encoder, row_groups: 0 })
    }

    /// Lets pages of few bytes have up to this many rows, except in columns that have a limit of their own.
    #[must_use]
    pub const fn with_long_pages(mut self, rows_max: usize) -> Self {
        self.encoder.long_page_rows_max = rows_max;
        self
    }

    /// Writes bytes that belong to no row group. Readers of Parquet skip them.
    ///
    /// # Errors
    /// If writing fails.
    pub fn write_foreign(&mut self, bytes: &[u8]) -> Result<(), ParquetError> {
        Ok(self.file.write_all(bytes)?)
    }

    /// Starts the next row group.
    ///
    /// # Errors
    /// If the previous one was not closed.
    pub fn row_group(&mut self) -> Result<RowGroupWriter<'_, W>, ParquetError> {
        let leaves = self.file.schema_descr().columns().to_vec().into_iter();
        self.row_groups += 1;
        Ok(RowGroupWriter {
            group: self.file.next_row_group()?,
            leaves,
            schema: &self.schema,
            encoder: &mut self.encoder,
        })
    }

    /// Appends a row group of another file. Columns that it lacks are null; those that this file lacks are left out.
    ///
    /// # Errors
    /// If a column has another type there, or writing fails.
    pub fn copy(&mut self, mut stored: StoredRowGroup) -> Result<(), ParquetError> {
        let schema = Arc::clone(&self.schema);
        let mut group = self.row_group()?;
        for field in schema.fields() {
            if !group.copy(field, &mut stored)? {
                group.column(field, &Column::Array(new_null_array(field.data_type(), stored.rows)))?;
            }
        }
        group.close()
    }

    /// Column chunks written so far. Each keeps about a kilobyte in memory until the end.
    pub fn chunks(&self) -> usize {
        self.file.flushed_row_groups().len() * self.file.schema_descr().num_columns()
    }

    /// Bytes written so far.
    pub fn bytes_written(&self) -> usize {
        self.file.bytes_written()
    }

    /// Where the file is written to.
    pub fn inner(&self) -> &W {
        self.file.inner()
    }

    /// Completes the file with this metadata.
    ///
    /// # Errors
    /// If writing fails.
    pub fn finish(mut self, metadata: Vec<KeyValue>) -> Result<W, ParquetError> {
        metadata.into_iter().for_each(|pair| self.file.append_key_value_metadata(pair));
        self.file.into_inner()
    }
}

impl<W: Write + Send> RowGroupWriter<'_, W> {
    /// Writes the next column.
    ///
    /// # Errors
    /// If the file has no such column, or writing fails.
    pub fn column(&mut self, field: &Field, column: &Column) -> Result<(), ParquetError> {
        let count = list_levels::leaf_count(field.data_type());
        let leaves: Vec<ColumnDescPtr> = self.leaves.by_ref().take(count).collect();
        let chunks = match encode(self.encoder, &leaves, column) {
            Ok(chunks) => chunks,
            Err(EncodeError::Unsupported) => self.encode_by_library(field, &leaves, column)?,
            Err(EncodeError::Failed(error)) => return Err(error),
        };
        chunks.into_iter().try_for_each(|chunk| self.group.append_column(&chunk.bytes, chunk.close))
    }

    /// Copies the next column, if the row group has it.
    fn copy(&mut self, field: &Field, stored: &mut StoredRowGroup) -> Result<bool, ParquetError> {
        for at in 0..list_levels::leaf_count(field.data_type()) {
            let Some(chunk) = self.leaves.as_slice().first().and_then(|leaf| stored.take(leaf)) else {
                return if at == 0 { Ok(false) } else { Err(missing()) };
            };
            self.leaves.next();
            self.group.append_column(&*stored.bytes, chunk)?;
        }
        Ok(true)
    }

    fn encode_by_library(
        &self,
        field: &Field,
        leaves: &[ColumnDescPtr],
        column: &Column,
    ) -> Result<Vec<EncodedChunk>, ParquetError> {
        let name = leaves.first().and_then(|leaf| leaf.path().parts().first());
        let (_, of_file) = name.and_then(|name| self.schema.fields().find(name)).ok_or_else(missing)?;
        let levels = compute_leaves(field, &column.clone().into_array()?)?;
        library_encoder::encode(of_file, &levels, self.encoder.properties())
    }

    /// Writes all columns of a batch, and closes the row group.
    ///
    /// # Errors
    /// See [`Self::column`].
    pub fn batch(mut self, batch: &RecordBatch) -> Result<(), ParquetError> {
        for (field, array) in batch.schema_ref().fields().iter().zip(batch.columns()) {
            self.column(field, &Column::Array(Arc::clone(array)))?;
        }
        self.close()
    }

    /// Closes the row group after its last column.
    ///
    /// # Errors
    /// If a column is missing.
    pub fn close(self) -> Result<(), ParquetError> {
        self.group.close().map(drop)
    }
}

/// Not a method of the generic writer, so that the encoders are compiled once, in this crate.
fn encode(
    encoder: &mut Encoder,
    leaves: &[ColumnDescPtr],
    column: &Column,
) -> Result<Vec<EncodedChunk>, EncodeError> {
    let leaf = leaves.first().ok_or_else(missing)?;
    if let Column::Array(array) = column
        && array.data_type().is_nested()
    {
        return list_levels::encode(encoder, leaves, array);
    }
    let rows = FlatLeaf::new(leaf, column, encoder.page_size(leaf));
    let chunk = match column {
        Column::Array(array) => encoder.encode(leaf, array, &rows)?,
        Column::Encoded(encoded) => encoder.encode_numbers(leaf, encoded, &rows)?,
    };
    Ok(vec![chunk])
}

fn missing() -> ParquetError {
    ParquetError::General("the file has no such column".into())
}

impl<W: Write> fmt::Debug for FileWriter<W> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FileWriter").field("row_groups", &self.row_groups).finish_non_exhaustive()
    }
}

impl<W: Write> fmt::Debug for RowGroupWriter<'_, W> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RowGroupWriter").finish_non_exhaustive()
    }
}
