//! A sealed block, and what queries read of it until it is listed: scans, and the spans of a trace.

use arrow::array::{Array, AsArray, BooleanArray, RecordBatch};
use arrow::compute::filter_record_batch;
use arrow::datatypes::{Field, TimestampNanosecondType};
use vivace_model::TraceId;
use vivace_model::block::BlockStats;
use vivace_model::scan::{Projection, TimeRange};
use vivace_model::schema::{AttributeScope, FOLDED_KEY, START_TIME, TRACE_ID};
use vivace_parquet::Column;

use super::batch::overflow_scope;
use super::encoded_batch::EncodedBatch;
use super::folded_attributes::unfold;
use super::promote::includes_any;

/// A sealed block: one batch per row group, each sorted by trace id, start and span id.
#[derive(Clone, Debug)]
pub struct SealedBlock {
    /// One batch per row group; all have one schema.
    pub groups: Vec<EncodedBatch>,
    /// Statistics of the spans.
    pub stats: BlockStats,
    /// Columns that get a bloom filter.
    pub high_cardinality: Vec<HighCardinalityColumn>,
    pub(super) memory_bytes: usize,
}

/// A string column with so many distinct values that it gets a bloom filter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HighCardinalityColumn {
    /// Name of the column.
    pub name: String,
    /// Upper bound of its distinct values.
    pub distinct: u64,
    /// Whether it is written without a dictionary, because values hardly repeat.
    pub plain: bool,
}

impl SealedBlock {
    /// All columns of each row group. These take several times the memory of the block.
    #[must_use]
    pub fn batches(&self) -> Vec<RecordBatch> {
        self.groups.iter().map(EncodedBatch::to_batch).collect()
    }

    /// The same block in other row groups, which nobody checks: for tests of what checks files.
    #[must_use]
    pub fn with_batches(self, batches: impl IntoIterator<Item = RecordBatch>) -> Self {
        Self { groups: batches.into_iter().map(EncodedBatch::from).collect(), ..self }
    }

    /// The projected columns of the spans that start in `range`, in block order. The batches share their strings with
    /// the block.
    #[must_use]
    pub fn scan(&self, projection: &Projection, range: Option<&TimeRange>) -> Vec<RecordBatch> {
        self.groups.iter().filter_map(|batch| scan(batch, projection, range)).collect()
    }

    /// Number of row groups.
    #[must_use]
    pub const fn row_groups(&self) -> usize {
        self.groups.len()
    }

    /// As [`Self::scan`], of one row group. An attribute's array has an entry for each row, so all of them take several
    /// times the memory of the row group.
    #[must_use]
    pub fn scan_group(
        &self,
        group: usize,
        projection: &Projection,
        range: Option<&TimeRange>,
    ) -> Option<RecordBatch> {
        scan(self.groups.get(group)?, projection, range)
    }

    /// The spans of a trace as a batch for each row group that has some, ordered by start.
    #[must_use]
    pub fn trace(&self, trace_id: &TraceId) -> Vec<RecordBatch> {
        let id = trace_id.as_bytes().as_slice();
        let slices = self.groups.iter().filter_map(|batch| {
            let ids = batch.fixed(TRACE_ID)?.as_fixed_size_binary();
            let start = partition_point(ids.len(), |row| ids.value(row) < id);
            let end = partition_point(ids.len(), |row| ids.value(row) <= id);
            (start < end).then(|| batch.slice(start..end))
        });
        slices.collect()
    }

    /// Approximate memory use in bytes.
    #[must_use]
    pub const fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }
}

fn scan(batch: &EncodedBatch, projection: &Projection, range: Option<&TimeRange>) -> Option<RecordBatch> {
    let within = range.and_then(|range| {
        let starts = batch.fixed(START_TIME)?.as_primitive_opt::<TimestampNanosecondType>()?;
        let within = |start: &i64| (range.start.0..range.end.0).contains(&(*start as u64));
        Some(BooleanArray::from_iter(starts.values().iter().map(|start| Some(within(start)))))
    });
    if batch.rows == 0 || within.as_ref().is_some_and(|within| within.true_count() == 0) {
        return None;
    }
    let batch = with_columns(batch, projection).to_batch();
    match within {
        Some(within) if within.true_count() < batch.num_rows() => {
            Some(filter_record_batch(&batch, &within).expect("the filter has a value for each row"))
        }
        _ => Some(batch),
    }
}

/// What the projection includes of a row group.
pub(super) fn with_columns(batch: &EncodedBatch, projection: &Projection) -> EncodedBatch {
    let included = batch.schema.fields().iter().zip(&batch.columns).filter_map(|(field, column)| {
        Some((Field::clone(field), projected(field.name(), column, projection)?))
    });
    EncodedBatch::new(included, batch.rows)
}

/// What the projection includes of a column, if anything.
fn projected(name: &str, column: &Column, projection: &Projection) -> Option<Column> {
    if let Some((scope, key)) = AttributeScope::parse_column(name) {
        return (projection.includes(scope, key) && column.filled() > 0).then(|| column.clone());
    }
    let is_named = projection.fixed.contains(name);
    match (overflow_scope(name), column) {
        (Some(scope), Column::Array(lists)) if is_named || includes_overflow(lists, scope, projection) => {
            Some(Column::Array(unfold(lists, scope, projection).expect("it was folded by the block itself")))
        }
        _ => is_named.then(|| column.clone()),
    }
}

/// Whether the projection includes any key of the list.
fn includes_overflow(lists: &dyn Array, scope: AttributeScope, projection: &Projection) -> bool {
    let items = lists.as_list::<i32>().values().as_struct();
    let keys = items.column_by_name("key").and_then(|keys| keys.as_string_opt::<i32>());
    let included = |key: &str| key == FOLDED_KEY || projection.includes(scope, key);
    includes_any(projection, scope) && keys.is_some_and(|keys| keys.iter().flatten().any(included))
}

fn partition_point(len: usize, mut before: impl FnMut(usize) -> bool) -> usize {
    let (mut low, mut high) = (0, len);
    while low < high {
        let middle = usize::midpoint(low, high);
        if before(middle) { low = middle + 1 } else { high = middle }
    }
    low
}
