//! The columns of a trace fragment that place its spans in their trace.

use arrow::array::{Array, FixedSizeBinaryArray, Int32Array, RecordBatch};
use arrow::datatypes::{Int32Type, TimestampNanosecondType};
use vivace_model::schema::{KIND, PARENT_SPAN_ID, SPAN_ID, START_TIME, TRACE_ID};

use crate::ColumnError;
use crate::otlp::value_column::{self, numbers};

/// The columns of a batch that order spans and link them.
#[derive(Debug)]
pub(super) struct SpanKeys<'a> {
    pub(super) traces: &'a [[u8; 16]],
    pub(super) spans: &'a [[u8; 8]],
    pub(super) starts: &'a [i64],
    parents: &'a [[u8; 8]],
    parent_column: &'a FixedSizeBinaryArray,
    kinds: Option<&'a Int32Array>,
}

impl<'a> SpanKeys<'a> {
    pub(super) fn new(batch: &'a RecordBatch) -> Result<Self, ColumnError> {
        let (_, traces) = ids::<16>(batch, TRACE_ID)?;
        let (_, spans) = ids::<8>(batch, SPAN_ID)?;
        let (parent_column, parents) = ids::<8>(batch, PARENT_SPAN_ID)?;
        let starts = numbers::<TimestampNanosecondType>(batch, START_TIME)?
            .ok_or_else(|| ColumnError::missing(START_TIME))?;
        Ok(Self {
            traces,
            spans,
            starts: starts.values(),
            parents,
            parent_column,
            kinds: numbers::<Int32Type>(batch, KIND)?,
        })
    }

    pub(super) fn parent(&self, row: usize) -> Option<&[u8; 8]> {
        self.parent_column.is_valid(row).then(|| &self.parents[row])
    }

    /// 0 if the column was not read.
    pub(super) fn kind(&self, row: usize) -> i32 {
        self.kinds.map_or(0, |kinds| kinds.value(row))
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
