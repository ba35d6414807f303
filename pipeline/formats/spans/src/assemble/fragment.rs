//! The columns of a trace fragment that identify its spans.

use arrow::array::{Array, AsArray, FixedSizeBinaryArray, Int32Array, Int64Array, RecordBatch, StringArray};
use arrow::datatypes::{Int32Type, Int64Type, TimestampNanosecondType};
use vivace_model::schema::{DURATION_NANOS, KIND, NAME, PARENT_SPAN_ID, SPAN_ID, START_TIME, TRACE_ID};

use crate::ColumnError;
use crate::otlp::value_column::{self, numbers, wrong_type};

/// The columns of a batch that identify a span.
#[derive(Debug)]
pub(super) struct SpanKeys<'a> {
    pub(super) traces: &'a [[u8; 16]],
    pub(super) spans: &'a [[u8; 8]],
    pub(super) starts: &'a [i64],
    parents: &'a [[u8; 8]],
    parent_column: &'a FixedSizeBinaryArray,
    kinds: Option<&'a Int32Array>,
    durations: Option<&'a Int64Array>,
    names: Option<(&'a Int32Array, &'a StringArray)>,
}

impl<'a> SpanKeys<'a> {
    pub(super) fn new(batch: &'a RecordBatch) -> Result<Self, ColumnError> {
        let (_, traces) = ids::<16>(batch, TRACE_ID)?;
        let (_, spans) = ids::<8>(batch, SPAN_ID)?;
        let (parent_column, parents) = ids::<8>(batch, PARENT_SPAN_ID)?;
        let starts = numbers::<TimestampNanosecondType>(batch, START_TIME)?
            .ok_or_else(|| ColumnError::missing(START_TIME))?;
        let names = match batch.column_by_name(NAME) {
            None => None,
            Some(array) => {
                let dictionary = array.as_dictionary_opt::<Int32Type>();
                let parts = dictionary.and_then(|d| Some((d.keys(), d.values().as_string_opt::<i32>()?)));
                Some(parts.ok_or_else(|| wrong_type(NAME, "a dictionary of strings", array))?)
            }
        };
        Ok(Self {
            traces,
            spans,
            starts: starts.values(),
            parents,
            parent_column,
            kinds: numbers::<Int32Type>(batch, KIND)?,
            durations: numbers::<Int64Type>(batch, DURATION_NANOS)?,
            names,
        })
    }

    pub(super) fn parent(&self, row: usize) -> Option<&[u8; 8]> {
        self.parent_column.is_valid(row).then(|| &self.parents[row])
    }

    /// 0 if the column was not read.
    pub(super) fn kind(&self, row: usize) -> i32 {
        self.kinds.map_or(0, |kinds| kinds.value(row))
    }

    /// The values, besides trace id, span id and start, in which duplicates are equal. Columns that were not read are
    /// ignored.
    pub(super) fn identity(&self, row: usize) -> impl PartialEq {
        let name = self.names.filter(|(keys, _)| keys.is_valid(row));
        (
            self.parent(row).copied(),
            self.kinds.filter(|kinds| kinds.is_valid(row)).map(|kinds| kinds.value(row)),
            self.durations.filter(|durations| durations.is_valid(row)).map(|durations| durations.value(row)),
            name.map(|(keys, values)| values.value(keys.value(row) as usize)),
        )
    }
}

fn ids<'a, const N: usize>(
    batch: &'a RecordBatch,
    name: &str,
) -> Result<(&'a FixedSizeBinaryArray, &'a [[u8; N]]), ColumnError> {
    let ids = value_column::ids(batch, name, N as i32)?.ok_or_else(|| ColumnError::missing(name))?;
    let values = ids.value_data().as_chunks::<N>().0.get(..ids.len());
    Ok((ids, values.ok_or_else(|| ColumnError::value(name, "it is cut off"))?))
}
