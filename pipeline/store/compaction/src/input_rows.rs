//! Rows of an input. Ids, times and nested sets are in memory; other columns are decoded when they are written.
//! Owns: access to both. Does not own: which rows, their order, and the columns of the output (`reconcile`).

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, RecordBatch, UInt32Array, new_null_array};
use arrow::compute::take;
use arrow::datatypes::{DataType, Field, Fields, Int32Type, Int64Type, TimestampNanosecondType};
use vivace_block::{BlockError, DecodedSize, LoadedGroup, LoadedRows};
use vivace_model::schema::{
    AttributeScope, DURATION_NANOS, INSTRUMENTATION_ATTRIBUTES, KIND, NESTED_SET_LEFT, NESTED_SET_PARENT,
    NESTED_SET_RIGHT, PARENT_SPAN_ID, RESOURCE_ATTRIBUTES, SPAN_ID, START_TIME, TRACE_ID,
};
use vivace_parquet::Column;

use super::output_schema::OutputSchema;

/// The columns that are kept in memory, and their indexes.
const KEYS: [&str; 9] = [
    TRACE_ID,
    SPAN_ID,
    PARENT_SPAN_ID,
    START_TIME,
    NESTED_SET_LEFT,
    NESTED_SET_RIGHT,
    NESTED_SET_PARENT,
    KIND,
    DURATION_NANOS,
];
const TRACE: usize = 0;
const SPAN: usize = 1;
const PARENT: usize = 2;
const START: usize = 3;
const NESTED: [usize; 3] = [4, 5, 6];
const KINDS: usize = 7;
const DURATION: usize = 8;

/// A row: the number of its input, and the row number there.
pub(super) type InputRow = (u32, u32);

/// Rows of an input, as ascending ranges of whole traces.
pub(super) type InputRange = (Arc<InputRows>, Vec<Range<usize>>);

/// Some rows of an input, sorted like a block.
#[derive(Debug)]
pub(super) struct InputRows {
    keys: Vec<ArrayRef>,
    rows: usize,
    row_bytes: RowBytes,
    rest: OtherColumns,
}

/// The average size of a row.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct RowBytes {
    /// In the columns of the output.
    pub(super) decoded: usize,
    /// As a message of OTLP, which shares only its resource and its scope with others.
    pub(super) message: usize,
}

impl RowBytes {
    fn of(size: &DecodedSize, target: &OutputSchema) -> Self {
        let is_of_span = |field: &Field| {
            let scope = AttributeScope::parse_column(field.name()).map(|(scope, _)| scope);
            scope.is_none_or(|scope| scope == AttributeScope::Span)
                && ![RESOURCE_ATTRIBUTES, INSTRUMENTATION_ATTRIBUTES].contains(&field.name().as_str())
        };
        Self {
            decoded: size.row_bytes(|field| target.demotes(field)),
            message: size.row_bytes(|field| target.demotes(field) || is_of_span(field)),
        }
    }
}

/// Storage of the other columns.
#[derive(Debug)]
enum OtherColumns {
    /// In an encoded row group.
    Stored(LoadedGroup),
    /// In a decoded batch.
    Memory(RecordBatch),
}

impl InputRows {
    /// Reads a row group of this many rows. CPU-bound.
    pub(super) fn stored(group: LoadedGroup, rows: usize, target: &OutputSchema) -> Result<Self, BlockError> {
        let all_rows = 0..rows;
        let mut stored = group.rows(vec![all_rows]);
        let fields = stored.fields().iter().enumerate();
        let keys = KEYS.map(|key| fields.clone().find(|(_, field)| field.name() == key));
        let keys = keys.map(|found| found.map(|(column, _)| column));
        let mut key = |column| {
            let found = stored.column(column)?.map(Column::into_array).transpose();
            found.map_err(BlockError::encode)
        };
        let keys = keys.map(|column| column.map_or(Ok(None), &mut key));
        Self::new(keys, rows, RowBytes::of(group.size(), target), OtherColumns::Stored(group))
    }

    /// Rows of a batch that the compaction has built. They keep the size that they had in their input, so that it
    /// is known beforehand which traces are written in parts.
    pub(super) fn memory(batch: RecordBatch, row_bytes: RowBytes) -> Result<Self, BlockError> {
        let keys = KEYS.map(|name| batch.column_by_name(name).map(Arc::clone));
        Self::new(keys.map(Ok), batch.num_rows(), row_bytes, OtherColumns::Memory(batch))
    }

    fn new(
        keys: [Result<Option<ArrayRef>, BlockError>; KEYS.len()],
        rows: usize,
        row_bytes: RowBytes,
        rest: OtherColumns,
    ) -> Result<Self, BlockError> {
        let key = |(array, name): (Result<Option<ArrayRef>, BlockError>, &str)| match array? {
            Some(array) => Ok(array),
            None if name == PARENT_SPAN_ID => Ok(new_null_array(&DataType::FixedSizeBinary(8), rows)),
            None => Err(BlockError::value(name, "the column is missing")),
        };
        let keys = keys.into_iter().zip(KEYS).map(key).collect::<Result<Vec<_>, _>>()?;
        let required = keys.iter().zip(KEYS).filter(|(_, name)| *name != PARENT_SPAN_ID);
        if let Some((_, name)) = required.into_iter().find(|(array, _)| array.null_count() > 0) {
            return Err(BlockError::value(name, "a row has no value"));
        }
        let source = Self { keys, rows, row_bytes, rest };
        if !source.traces().is_sorted() {
            return Err(BlockError::value(TRACE_ID, "rows are not sorted by it"));
        }
        Ok(source)
    }

    /// All its rows, for a window.
    pub(super) fn all(self) -> InputRange {
        let rows = 0..self.rows;
        (Arc::new(self), vec![rows])
    }

    pub(super) const fn row_bytes(&self) -> RowBytes {
        self.row_bytes
    }

    /// The memory that its columns take now.
    pub(super) fn memory_bytes(&self) -> usize {
        match &self.rest {
            OtherColumns::Stored(group) => group.stored_bytes(),
            OtherColumns::Memory(batch) => batch.get_array_memory_size(),
        }
    }

    pub(super) fn traces(&self) -> &[[u8; 16]] {
        self.ids(TRACE)
    }

    pub(super) fn spans(&self) -> &[[u8; 8]] {
        self.ids(SPAN)
    }

    /// The parent span id; none if it is absent or all zeros.
    pub(super) fn parent(&self, row: usize) -> Option<[u8; 8]> {
        let id = self.keys[PARENT].is_valid(row).then(|| self.ids::<8>(PARENT)[row]);
        id.filter(|id| *id != [0; 8])
    }

    /// Start times: the bits of unsigned numbers in signed ones.
    pub(super) fn starts(&self) -> &[i64] {
        self.keys[START].as_primitive::<TimestampNanosecondType>().values()
    }

    /// Durations. Old blocks have negative ones for spans that end before they start.
    pub(super) fn durations(&self) -> &[i64] {
        self.keys[DURATION].as_primitive::<Int64Type>().values()
    }

    /// Left, right and parent numbers of the nested sets.
    pub(super) fn nested(&self) -> [&[i32]; 3] {
        NESTED.map(|key| &self.keys[key].as_primitive::<Int32Type>().values()[..])
    }

    /// Span kinds, as OTLP numbers.
    pub(super) fn kinds(&self) -> &[i32] {
        self.keys[KINDS].as_primitive::<Int32Type>().values()
    }

    fn ids<const N: usize>(&self, key: usize) -> &[[u8; N]] {
        let ids = self.keys[key].as_fixed_size_binary();
        &ids.value_data().as_chunks::<N>().0[..ids.len()]
    }

    /// The in-memory column `name` for all rows; none for other columns.
    pub(super) fn key(&self, name: &str) -> Option<&ArrayRef> {
        KEYS.iter().position(|key| *key == name).map(|key| &self.keys[key])
    }

    /// Selects rows by ascending ranges.
    pub(super) fn select(&self, rows: &[Range<usize>]) -> SelectedRows<'_> {
        match &self.rest {
            OtherColumns::Stored(group) => SelectedRows::Stored(group.rows(rows.to_vec())),
            OtherColumns::Memory(batch) => {
                let rows = rows.iter().cloned().flatten().map(|row| row as u32);
                SelectedRows::Memory(batch, rows.collect())
            }
        }
    }
}

/// Selected rows of an input, decoded column by column.
pub(super) enum SelectedRows<'a> {
    Stored(LoadedRows<'a>),
    Memory(&'a RecordBatch, UInt32Array),
}

impl<'a> SelectedRows<'a> {
    /// The columns of the input.
    pub(super) fn fields(&self) -> &'a Fields {
        match self {
            Self::Stored(rows) => rows.fields(),
            Self::Memory(batch, _) => batch.schema_ref().fields(),
        }
    }

    /// The column with this number; none if it has no value in the rows. CPU-bound.
    pub(super) fn column(&mut self, column: usize) -> Result<Option<Column>, BlockError> {
        let found = match self {
            Self::Stored(rows) => rows.column(column)?,
            Self::Memory(batch, rows) => {
                let array = take(batch.column(column), rows, None).map_err(BlockError::encode)?;
                Some(Column::Array(array))
            }
        };
        Ok(found.filter(|found| found.filled() > 0))
    }
}

/// The ids in a column of a batch.
pub(super) fn ids_of<'a, const N: usize>(
    batch: &'a RecordBatch,
    name: &str,
) -> Result<&'a [[u8; N]], BlockError> {
    let ids = batch.column_by_name(name).and_then(|ids| ids.as_fixed_size_binary_opt());
    let ids = ids.and_then(|ids| ids.value_data().as_chunks().0.get(..batch.num_rows()));
    ids.ok_or_else(|| BlockError::value(name, "the column is missing"))
}
