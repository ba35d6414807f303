//! Encodes the files of a compaction, row group by row group.
//! Owns: where files end, and their statistics. Does not own: which rows a row group has, uploading.

use std::sync::Arc;

use arrow::array::{Array, AsArray, RecordBatch};
use arrow::datatypes::{DataType, FieldRef, Int32Type, Int64Type, Schema, TimestampNanosecondType};
use vivace_block::{BlockError, BlockWriter, FileShape, file_name};
use vivace_model::UnixNanos;
use vivace_model::block::BlockStats;
use vivace_model::schema::{AttributeScope, DURATION_NANOS, START_TIME, TRACE_ID};
use vivace_parquet::{Column, StoredRowGroup};
use vivace_spans::{EncodedBatch, HighCardinalityColumn, numbers, trace_runs};

use super::output_schema::OutputSchema;
use super::pending_rows::PendingRows;
use super::{Compaction, CopiedRowGroup};

/// Columns that the file's statistics are computed from.
const COUNTED: [&str; 3] = [TRACE_ID, START_TIME, DURATION_NANOS];
/// A file ends with this many column chunks, as their metadata stay in memory. A usual one has 26,000 at 256 MiB.
const CHUNKS_MAX: usize = 65_536;
const NO_ROWS: BlockStats =
    BlockStats { rows: 0, traces: 0, start_min: UnixNanos(u64::MAX), end_max: UnixNanos(0) };

/// The files of a compaction. All methods are CPU-bound.
#[derive(Debug)]
pub(super) struct BlockFiles {
    pub(super) target: Arc<OutputSchema>,
    pub(super) merge: Compaction,
    pub(super) copies: Vec<CopiedRowGroup>,
    /// Rows of all inputs.
    rows_in: u64,
    file: Option<BlockFile>,
}

/// A file that is being written.
#[derive(Debug)]
struct BlockFile {
    writer: BlockWriter,
    stats: BlockStats,
    /// A trace that is larger than a row group goes on in the next one.
    last_trace: [u8; 16],
}

/// The next bytes of the current file.
#[derive(Debug)]
pub(super) struct Written {
    pub(super) bytes: Vec<u8>,
    /// Its statistics, if these bytes are its last.
    pub(super) stats: Option<BlockStats>,
}

impl BlockFiles {
    pub(super) const fn new(target: Arc<OutputSchema>, merge: Compaction, rows_in: u64) -> Self {
        Self { target, merge, copies: Vec::new(), rows_in, file: None }
    }

    /// Writes rows as a row group, column by column if it can.
    pub(super) fn write(&mut self, pending: &PendingRows) -> Result<Written, BlockError> {
        if pending.size().rows > self.merge.config.row_group_rows_max {
            return self.write_batch(&pending.batch(&self.target)?);
        }
        let Some(mut file) = self.file.take() else { return self.write_first(pending) };
        let order = file.writer.order();
        let mut group = file.writer.group().map_err(BlockError::encode)?;
        let mut counted = Vec::with_capacity(COUNTED.len());
        for (column, number) in pending.columns(&self.target, order.to_vec())?.zip(order.iter()) {
            let (column, field) = (column?, &self.target.schema.fields()[*number]);
            group.column(field, &column).map_err(BlockError::encode)?;
            if COUNTED.contains(&field.name().as_str()) {
                counted.push((Arc::clone(field), column));
            }
        }
        group.close().map_err(BlockError::encode)?;
        file.count_columns(counted)?;
        self.written(file)
    }

    /// Starts a file. Its first row group determines the encodings, so all its columns are gathered beforehand.
    fn write_first(&mut self, pending: &PendingRows) -> Result<Written, BlockError> {
        let (schema, rows) = (Arc::clone(&self.target.schema), pending.size().rows);
        let columns = pending.columns(&self.target, (0..schema.fields().len()).collect())?;
        let batch = EncodedBatch { schema, rows, columns: columns.collect::<Result<_, _>>()? };
        let mut file = self.open(high_cardinality(&batch))?;
        file.writer.write(&batch).map_err(BlockError::encode)?;
        let columns = batch.schema.fields().iter().cloned().zip(batch.columns);
        file.count_columns(columns.filter(|(field, _)| COUNTED.contains(&field.name().as_str())).collect())?;
        self.written(file)
    }

    /// Writes a batch as a row group, or as several if it is too large.
    pub(super) fn write_batch(&mut self, batch: &RecordBatch) -> Result<Written, BlockError> {
        let rows_max = self.merge.config.row_group_rows_max;
        let mut file =
            self.file.take().map_or_else(|| self.open(high_cardinality(&batch.clone().into())), Ok)?;
        for start in (0..batch.num_rows()).step_by(rows_max) {
            let rows = rows_max.min(batch.num_rows() - start);
            file.writer.write(&batch.slice(start, rows).into()).map_err(BlockError::encode)?;
        }
        file.count(batch)?;
        self.written(file)
    }

    /// Copies the row group with this `number` in an `input`. It shares none of its traces with another.
    pub(super) fn copy(
        &mut self,
        input: usize,
        number: usize,
        group: StoredRowGroup,
        stats: BlockStats,
    ) -> Result<Written, BlockError> {
        let mut file = match self.file.take() {
            Some(file) => file,
            None => self.open(filtered(&group, &self.target, stats.rows))?,
        };
        file.writer.copy(group).map_err(BlockError::encode)?;
        self.copies.push(CopiedRowGroup { input, number, first_row: file.stats.rows });
        file.add(stats);
        self.written(file)
    }

    /// Completes the current file, if there is one.
    pub(super) fn finish(&mut self) -> Result<Option<Written>, BlockError> {
        self.file.take().map(|file| self.complete(file)).transpose()
    }

    fn open(&self, high_cardinality: Vec<HighCardinalityColumn>) -> Result<BlockFile, BlockError> {
        let config = &self.merge.config;
        let group_rows = config.row_group_rows_max;
        let traces = self.rows_in.min(group_rows as u64);
        let shape = FileShape { group_rows, traces, high_cardinality };
        let writer = BlockWriter::new(&self.target.schema, &shape, config, 0).map_err(BlockError::encode)?;
        Ok(BlockFile { writer, stats: NO_ROWS, last_trace: [0; 16] })
    }

    fn written(&mut self, file: BlockFile) -> Result<Written, BlockError> {
        if file.writer.written() as u64 >= self.merge.limits.file_bytes_max
            || file.writer.chunks() >= CHUNKS_MAX
        {
            return self.complete(file);
        }
        Ok(Written { bytes: self.file.insert(file).writer.take(), stats: None })
    }

    fn complete(&self, file: BlockFile) -> Result<Written, BlockError> {
        let bytes = file.writer.finish(&self.merge.description, &file.stats).map_err(BlockError::encode)?;
        Ok(Written { bytes, stats: Some(file.stats) })
    }
}

impl BlockFile {
    /// Updates the statistics after a row group. `batch` needs only the columns [`COUNTED`].
    fn count(&mut self, batch: &RecordBatch) -> Result<(), BlockError> {
        let runs = trace_runs(batch)?;
        // No trace id is all zeros, so the first trace of a file is always new.
        let again = runs.ids().first() == Some(&self.last_trace);
        self.last_trace = runs.ids().last().copied().unwrap_or(self.last_trace);
        self.add(stats_of(batch, runs.len() - usize::from(again))?);
        Ok(())
    }

    fn count_columns(&mut self, counted: Vec<(FieldRef, Column)>) -> Result<(), BlockError> {
        let (fields, columns): (Vec<_>, Vec<_>) = counted.into_iter().unzip();
        let arrays: Result<_, _> = columns.into_iter().map(Column::into_array).collect();
        let batch = arrays.and_then(|arrays| RecordBatch::try_new(Arc::new(Schema::new(fields)), arrays));
        self.count(&batch.map_err(BlockError::encode)?)
    }

    fn add(&mut self, more: BlockStats) {
        let BlockStats { rows, traces, start_min, end_max } = &mut self.stats;
        (*rows, *traces) = (*rows + more.rows, *traces + more.traces);
        (*start_min, *end_max) = (more.start_min.min(*start_min), more.end_max.max(*end_max));
    }
}

/// The statistics of rows of this many traces, by their starts and durations.
pub(super) fn stats_of(batch: &RecordBatch, traces: usize) -> Result<BlockStats, BlockError> {
    let starts = numbers::<TimestampNanosecondType>(batch, START_TIME)?;
    let mut stats = BlockStats { rows: batch.num_rows() as u64, traces: traces as u64, ..NO_ROWS };
    for (start, duration) in starts.iter().zip(numbers::<Int64Type>(batch, DURATION_NANOS)?) {
        let (start, duration) = (start.cast_unsigned(), duration.cast_unsigned());
        let end = start.wrapping_add(duration).max(start);
        stats.start_min = stats.start_min.min(UnixNanos(start));
        stats.end_max = stats.end_max.max(UnixNanos(end));
    }
    Ok(stats)
}

/// Whether a column may get a bloom filter for its texts.
fn is_span_text(field: &FieldRef) -> bool {
    matches!(AttributeScope::parse_column(field.name()), Some((AttributeScope::Span, _)))
        && matches!(field.data_type(), DataType::Dictionary(..))
}

/// High-cardinality columns, determined from the first row group of the file.
fn high_cardinality(batch: &EncodedBatch) -> Vec<HighCardinalityColumn> {
    let columns = batch.schema.fields().iter().zip(&batch.columns);
    let columns = columns.filter(|(field, _)| is_span_text(field)).filter_map(|(field, column)| {
        let distinct = match column {
            Column::Array(array) => array.as_dictionary::<Int32Type>().values().len(),
            Column::Encoded(encoded) => encoded.values().len(),
        };
        let rows = column.filled();
        HighCardinalityColumn::qualifies(distinct, rows).then(|| {
            HighCardinalityColumn {
                name: field.name().clone(),
                // Later row groups may have more values. A bloom filter that is too large is folded.
                distinct: batch.rows as u64,
                plain: distinct * 2 > rows,
            }
        })
    });
    columns.collect()
}

/// As [`high_cardinality`], if the first row group is copied: the columns that have a bloom filter there.
fn filtered(group: &StoredRowGroup, target: &OutputSchema, rows: u64) -> Vec<HighCardinalityColumn> {
    let texts = target.schema.fields().iter().filter(|field| is_span_text(field));
    let columns = texts.filter_map(|field| {
        let path = [file_name(field.name(), field.data_type())];
        let chunk = group.columns().find(|chunk| chunk.column_path().parts() == path)?;
        chunk.bloom_filter_offset().map(|_| HighCardinalityColumn {
            name: field.name().clone(),
            distinct: rows,
            plain: chunk.dictionary_page_offset().is_none(),
        })
    });
    columns.collect()
}
