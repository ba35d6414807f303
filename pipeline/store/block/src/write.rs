//! Writes a sealed block as a Parquet file.
//! Owns: which encodings and bloom filters columns get, columns for other readers, and the file's metadata.
//! Does not own: encoding (`vivace_parquet`), the columns (`columns`, `schema`), where the file goes.

mod json;
mod writer;

use std::io::Write;
use std::sync::Arc;

use arrow::array::Array;
use arrow::datatypes::{DataType, Field, Schema};
use bytes::Bytes;
use parquet::basic::{Compression, Encoding, ZstdLevel};
use parquet::errors::ParquetError;
use parquet::file::metadata::{KeyValue, SortingColumn};
use parquet::file::properties::{
    BloomFilterPosition, EnabledStatistics, WriterProperties, WriterPropertiesBuilder,
};
use parquet::schema::types::ColumnPath;
use vivace_model::block::{BlockDescription, BlockStats};
use vivace_model::schema::{DURATION_NANOS, PARENT_SPAN_ID, SPAN_ID, START_TIME, TRACE_ID};
use vivace_parquet::{BOUND_LENGTH_MAX, Column, DICTIONARY_BYTES_MAX, RowGroupWriter};
use vivace_spans::slices::Slicer;
use vivace_spans::{BlockConfig, HighCardinalityColumn, SealedBlock};

pub use self::writer::BlockWriter;
use crate::BlockError;
use crate::file_schema::{derived, file_name};

/// The newest version of the file format.
pub(crate) const FORMAT_VERSION: u32 = 3;
/// Where the preamble of a file begins: after Parquet's magic number.
pub const PREAMBLE_START: u64 = 4;
/// False-positive rate for trace ids. It is low because a lookup by id asks the filter of every row group.
const TRACE_ID_FALSE_POSITIVES: f64 = 0.000_1;
/// False-positive rate for strings.
const TEXT_FALSE_POSITIVES: f64 = 0.05;
/// Rows of a page, unless it has few bytes.
const PAGE_ROWS: usize = 8192;
/// Columns that hardly compress. They are half of a file, and every trace that is found needs a page of each. A lookup
/// reads the rows of one page of trace ids.
const WIDE_COLUMNS: [&str; 5] = [TRACE_ID, SPAN_ID, PARENT_SPAN_ID, START_TIME, DURATION_NANOS];
/// Pages of [`WIDE_COLUMNS`] have this many times fewer rows, so that they are no larger than others.
const WIDE_PAGES_PER_PAGE: usize = 4;

/// The key-value metadata of a file, under `vivace.*`.
pub(crate) fn key_values(description: &BlockDescription, stats: &BlockStats) -> Vec<KeyValue> {
    let pairs = [
        ("version", FORMAT_VERSION.to_string()),
        ("tenant", description.tenant.to_string()),
        ("partition", description.partition.to_string()),
        ("partition_count", description.sharding.partition_count.to_string()),
        ("shard_size", description.sharding.shard_size.to_string()),
        ("offset_start", description.offsets.start.to_string()),
        ("offset_end", description.offsets.end.to_string()),
        ("level", description.level.to_string()),
        ("created_unix_nano", description.created.0.to_string()),
        ("rows", stats.rows.to_string()),
        ("traces", stats.traces.to_string()),
        ("start_min_unix_nano", stats.start_min.0.to_string()),
        ("end_max_unix_nano", stats.end_max.0.to_string()),
    ];
    pairs.into_iter().map(|(key, value)| KeyValue::new(format!("vivace.{key}"), value)).collect()
}

/// Properties of the rows that must be known before writing starts.
#[derive(Clone, Debug)]
pub struct FileShape {
    /// Maximum rows of a row group.
    pub group_rows: usize,
    /// Upper bound of the distinct trace ids of a row group.
    pub traces: u64,
    /// Columns that get a bloom filter.
    pub high_cardinality: Vec<HighCardinalityColumn>,
}

/// Encodes a sealed block. CPU-bound: about 0.6 s per million spans.
///
/// # Errors
/// [`BlockError::Encode`]. Retrying does not help.
pub fn write_block(
    sealed: &SealedBlock,
    description: &BlockDescription,
    config: &BlockConfig,
) -> Result<Bytes, BlockError> {
    write_block_after(&[], sealed, description, config)
}

/// The same with a preamble, which readers of the block skip and merges leave out.
///
/// # Errors
/// As [`write_block`].
pub fn write_block_after(
    preamble: &[u8],
    sealed: &SealedBlock,
    description: &BlockDescription,
    config: &BlockConfig,
) -> Result<Bytes, BlockError> {
    let write = || -> Result<Vec<u8>, ParquetError> {
        let Some(first) = sealed.groups.first() else {
            return Err(ParquetError::General("a block has at least one row".into()));
        };
        let shape = FileShape {
            group_rows: sealed.groups.iter().map(|group| group.rows).max().unwrap_or(1),
            traces: sealed.stats.traces,
            high_cardinality: sealed.high_cardinality.clone(),
        };
        let capacity = preamble.len() + 64 * usize::try_from(sealed.stats.rows).unwrap_or(0);
        let mut writer = BlockWriter::new(&first.schema, &shape, config, capacity)?;
        writer.write_preamble(preamble)?;
        for group in &sealed.groups {
            writer.write(group)?;
        }
        writer.finish(description, &sealed.stats)
    };
    write().map(Bytes::from).map_err(BlockError::encode)
}

/// Writes a row group column by column.
#[derive(Debug)]
pub struct BlockRowGroupWriter<'a, W: Write>(RowGroupWriter<'a, W>);

impl<W: Write + Send> BlockRowGroupWriter<'_, W> {
    /// Writes the next column, and the additional column that files derive from it.
    pub fn column(&mut self, field: &Field, column: &Column) -> Result<(), ParquetError> {
        let derived = derived(field.name(), column)?;
        match column {
            Column::Array(array) if array.data_type().is_nested() => {
                let with_json = json::with_json(array)?.unwrap_or_else(|| Arc::clone(array));
                self.0.column(field, &Column::Array(with_json))?;
            }
            _ => self.0.column(field, column)?,
        }
        derived.map_or(Ok(()), |(field, column)| self.0.column(&field, &column))
    }

    /// Closes the row group after its last column.
    pub fn close(self) -> Result<(), ParquetError> {
        self.0.close()
    }
}

fn properties(
    schema: &Schema,
    shape: &FileShape,
    config: &BlockConfig,
) -> Result<WriterProperties, ParquetError> {
    let path = |name: &str| ColumnPath::new(vec![name.to_owned()]);
    // No list comes before these columns, so their numbers are those of their leaves.
    let sorted_by = |name| {
        let ascending =
            |column| SortingColumn { column_idx: column as i32, descending: false, nulls_first: false };
        schema.index_of(name).map(ascending)
    };
    let page_rows = config.page_rows_max.min(PAGE_ROWS);
    let mut builder = WriterProperties::builder()
        .set_created_by(concat!("vivace ", env!("CARGO_PKG_VERSION")).to_owned())
        .set_sorting_columns(Some(vec![sorted_by(TRACE_ID)?, sorted_by(START_TIME)?]))
        .set_max_row_group_row_count(Some(shape.group_rows))
        .set_data_page_row_count_limit(page_rows)
        .set_write_batch_size(page_rows.min(1024))
        .set_compression(Compression::ZSTD(ZstdLevel::try_new(config.zstd_level)?))
        .set_statistics_enabled(EnabledStatistics::Page)
        .set_statistics_truncate_length(Some(BOUND_LENGTH_MAX))
        .set_column_index_truncate_length(Some(BOUND_LENGTH_MAX))
        .set_dictionary_page_size_limit(DICTIONARY_BYTES_MAX)
        .set_bloom_filter_position(BloomFilterPosition::End);
    for name in [SPAN_ID, PARENT_SPAN_ID] {
        builder = builder.set_column_dictionary_enabled(path(name), false);
    }
    for name in WIDE_COLUMNS {
        let rows = page_rows.div_ceil(WIDE_PAGES_PER_PAGE);
        builder = builder.set_column_data_page_row_count_limit(path(name), rows);
    }
    for name in [START_TIME, DURATION_NANOS] {
        builder = builder
            .set_column_dictionary_enabled(path(name), false)
            .set_column_encoding(path(name), Encoding::DELTA_BINARY_PACKED);
    }
    let traces = shape.traces.min(Slicer::new(config).traces_max() as u64);
    builder = filtered(builder, path(TRACE_ID), traces, TRACE_ID_FALSE_POSITIVES);
    for HighCardinalityColumn { name, distinct, plain } in &shape.high_cardinality {
        let column = path(&file_name(name, &DataType::Utf8));
        if *plain {
            // Not as DELTA_LENGTH_BYTE_ARRAY, which is slightly smaller: pyarrow cannot read it into a dictionary.
            builder = builder.set_column_dictionary_enabled(column.clone(), false);
        }
        builder = filtered(builder, column, *distinct, TEXT_FALSE_POSITIVES);
    }
    Ok(builder.build())
}

fn filtered(
    builder: WriterPropertiesBuilder,
    column: ColumnPath,
    distinct: u64,
    false_positives: f64,
) -> WriterPropertiesBuilder {
    builder
        .set_column_bloom_filter_enabled(column.clone(), true)
        .set_column_bloom_filter_max_ndv(column.clone(), distinct.max(1))
        .set_column_bloom_filter_fpp(column, false_positives)
}
