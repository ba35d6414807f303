//! Sends batches between stages as Arrow IPC streams.
//! Owns: encoding, and keeping messages small. Does not own: which rows and columns are sent.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, Int32Array, RecordBatch};
use arrow::buffer::Buffer;
use arrow::compute::take;
use arrow::datatypes::Int32Type;
use arrow::error::ArrowError;
use arrow::ipc::reader::StreamDecoder;
use arrow::ipc::writer::StreamWriter;
use bytes::Bytes;
use vivace_model::scan::TraceRuns;
use vivace_model::schema::TRACE_ID;
use vivace_parquet::NULL;

use crate::ColumnError;
use crate::columns::{dictionary_column, renumber};
use crate::large_values::{self, large_bytes};

/// Encodes a batch as IPC streams of about `bytes_max` bytes each, or of one row. A batch without rows gives no stream.
///
/// # Errors
/// [`ArrowError`] if the size of the batch is unknown.
pub fn encode_batch(batch: &RecordBatch, bytes_max: usize) -> Result<BatchStreams, ArrowError> {
    let size = slice_bytes(batch)?;
    let parts = size.div_ceil(bytes_max.max(1)).max(1);
    let rows = batch.num_rows().div_ceil(parts).max(1);
    let starts = (0..batch.num_rows()).step_by(rows);
    let slices = starts.map(|start| batch.slice(start, rows.min(batch.num_rows() - start)));
    Ok(BatchStreams { slices: slices.rev().collect(), bytes_max })
}

/// A batch as IPC streams. They are encoded lazily, because a batch may be much larger than a message.
#[derive(Debug)]
pub struct BatchStreams {
    /// In reverse order: the next slice is the last one.
    slices: Vec<RecordBatch>,
    bytes_max: usize,
}

impl Iterator for BatchStreams {
    type Item = Result<Bytes, ArrowError>;

    fn next(&mut self) -> Option<Self::Item> {
        while let Some(slice) = self.slices.pop() {
            let rows = slice.num_rows();
            match encode(&slice) {
                // Rows differ in size, so a stream that is too large is split in half.
                Ok(stream) if stream.len() > self.bytes_max.saturating_mul(2) && rows > 1 => {
                    self.slices.push(slice.slice(rows / 2, rows - rows / 2));
                    self.slices.push(slice.slice(0, rows / 2));
                }
                encoded => return Some(encoded),
            }
        }
        None
    }
}

/// Decodes the batches of an IPC stream, which share its buffer.
///
/// # Errors
/// [`ArrowError`] if the stream is invalid or incomplete.
pub fn decode_batches(stream: Bytes) -> Result<Vec<RecordBatch>, ArrowError> {
    let mut buffer = Buffer::from(stream);
    let mut decoder = StreamDecoder::new();
    let mut batches = Vec::new();
    while !buffer.is_empty() {
        batches.extend(decoder.decode(&mut buffer)?);
    }
    decoder.finish()?;
    Ok(batches)
}

/// The row ranges of the traces in a batch that is sorted by trace id.
///
/// # Errors
/// [`ColumnError::Type`] if it has no trace ids.
pub fn trace_runs(batch: &RecordBatch) -> Result<TraceRuns, ColumnError> {
    let column = batch.column_by_name(TRACE_ID);
    let ids = column.and_then(|column| column.as_fixed_size_binary_opt());
    let ids = ids.filter(|ids| ids.value_length() == 16).ok_or_else(|| ColumnError::Type {
        column: TRACE_ID.to_owned(),
        expected: "16 bytes",
        actual: column.map_or_else(|| "missing".to_owned(), |column| column.data_type().to_string()),
    })?;
    let (rows, _) = ids.value_data().as_chunks();
    let start = ids.offset();
    Ok(TraceRuns::new(&rows[start..start + ids.len()]))
}

fn encode(batch: &RecordBatch) -> Result<Bytes, ArrowError> {
    let columns = batch.columns().iter().map(used).collect::<Result<_, _>>()?;
    let compacted = RecordBatch::try_new(batch.schema(), columns)?;
    let mut writer = StreamWriter::try_new(Vec::new(), &batch.schema())?;
    writer.write(&compacted)?;
    Ok(writer.into_inner()?.into())
}

fn slice_bytes(batch: &RecordBatch) -> Result<usize, ArrowError> {
    let bytes = |column: &ArrayRef| Ok(column.to_data().get_slice_memory_size()? + large_bytes(column));
    batch.columns().iter().map(bytes).sum()
}

/// The column without unused strings and large values.
fn used(column: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    if column.data_type().is_nested() { large_values::compact(column) } else { compact(column) }
}

/// If a dictionary has more values than rows, keeps only the values in use.
fn compact(column: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    let Some(dictionary) = column.as_dictionary_opt::<Int32Type>() else {
        return Ok(Arc::clone(column));
    };
    if dictionary.values().len() <= dictionary.len() {
        return Ok(Arc::clone(column));
    }
    let mut numbers: Vec<i32> = dictionary.keys().iter().map(|key| key.unwrap_or(NULL)).collect();
    let mut used = Vec::new();
    renumber(&mut numbers, dictionary.values().len(), |number| used.push(number.cast_signed()));
    Ok(dictionary_column(numbers, take(dictionary.values(), &Int32Array::from(used), None)?))
}

#[cfg(test)]
mod tests {
    use arrow::array::{DictionaryArray, Int64Array, StringArray};
    use arrow::compute::concat_batches;
    use arrow::datatypes::{DataType, Field, Schema};

    use super::*;

    fn batch(rows: i32, distinct: i32) -> RecordBatch {
        let values = StringArray::from_iter_values((0..distinct).map(|number| format!("value {number}")));
        let keys: Int32Array =
            (0..rows).map(|row| (row % 5 != 0).then_some(row.wrapping_mul(7) % distinct)).collect();
        let names: DictionaryArray<Int32Type> = DictionaryArray::new(keys, Arc::new(values));
        let numbers: Int64Array = (0..i64::from(rows)).map(Some).collect();
        let schema = Schema::new(vec![
            Field::new("name", names.data_type().clone(), true),
            Field::new("number", DataType::Int64, true),
        ]);
        RecordBatch::try_new(Arc::new(schema), vec![Arc::new(names), Arc::new(numbers)]).unwrap()
    }

    fn texts(batch: &RecordBatch) -> Vec<Option<String>> {
        let names = batch.column(0).as_dictionary::<Int32Type>();
        let names = names.downcast_dict::<StringArray>().unwrap();
        names.into_iter().map(|name| name.map(str::to_owned)).collect()
    }

    fn encoded(batch: &RecordBatch, bytes_max: usize) -> Vec<Bytes> {
        encode_batch(batch, bytes_max).unwrap().collect::<Result<_, _>>().unwrap()
    }

    #[test]
    fn batches_round_trip_in_parts() {
        for (rows, bytes_max) in [(1, 1), (1000, 1 << 20), (1000, 2000), (10, 1)] {
            let batch = batch(rows, 600);
            let streams = encoded(&batch, bytes_max);
            assert!(bytes_max < 1 << 20 || streams.len() == 1);
            assert!(bytes_max > 2000 || rows == 1 || streams.len() > 1);
            let batches: Vec<_> =
                streams.into_iter().flat_map(|stream| decode_batches(stream).unwrap()).collect();
            let joined = concat_batches(&batch.schema(), &batches).unwrap();
            assert_eq!(texts(&joined), texts(&batch));
            assert_eq!(joined.column(1), batch.column(1));
        }
        assert!(encoded(&batch(0, 1), 100).is_empty());
    }

    #[test]
    fn unused_dictionary_values_are_not_sent() {
        let few = batch(100_000, 50_000).slice(70, 10);
        let streams = encoded(&few, 1 << 20);
        assert!(streams.len() < 3 && streams[0].len() < 4096, "{} bytes", streams[0].len());
    }

    #[test]
    fn invalid_streams_are_errors() {
        let stream = encoded(&batch(10, 3), 1 << 20).remove(0);
        assert!(decode_batches(stream.slice(..stream.len() / 2)).is_err());
        assert!(decode_batches(Bytes::from_static(b"no such stream at all")).is_err());
    }
}
