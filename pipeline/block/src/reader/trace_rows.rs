//! Decodes the rows of a trace from fetched pages.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::{AsArray, FixedSizeBinaryArray, RecordBatch};
use arrow::datatypes::{Field, FieldRef, Fields, Schema};
use parquet::arrow::arrow_reader::{ParquetRecordBatchReader, RowGroups, RowSelection};
use parquet::arrow::{ProjectionMask, parquet_to_arrow_field_levels};
use vivace_model::TraceId;
use vivace_parquet::{Decoded, Fetched, Pages};

use super::index::BlockIndex;
use crate::Excerpt;
use crate::schema::{RESOURCE_ATTRIBUTES, SPAN_ID, TRACE_ID};

/// Maximum rows of a batch, so that the strings of a column stay below 2 GiB.
const BATCH_ROWS_MAX: usize = 16_384;

/// What is read of a block.
#[derive(Clone, Copy, Debug)]
pub(super) struct Lookup {
    pub(super) id: TraceId,
    pub(super) excerpt: Excerpt,
    /// Also the resource attributes without a column, among which the name of a service may be.
    pub(super) resource_overflow: bool,
}

impl Lookup {
    pub(super) const fn new(id: TraceId, excerpt: Excerpt) -> Self {
        Self { id, excerpt, resource_overflow: false }
    }

    /// Whether this leaf is returned.
    pub(super) fn reads(&self, index: &BlockIndex, leaf: usize) -> bool {
        let descriptor = index.metadata.file_metadata().schema_descr();
        let column = column_of(index, leaf);
        self.excerpt.reads(column, descriptor.columns()[leaf].name())
            || (self.resource_overflow && column == RESOURCE_ATTRIBUTES)
    }

    /// Whether this leaf tells which rows are returned.
    pub(super) fn finds_by(&self, index: &BlockIndex, leaf: usize) -> bool {
        leaf == index.trace_id_leaf
            || (matches!(self.excerpt, Excerpt::Span(_)) && column_of(index, leaf) == SPAN_ID)
    }
}

/// The name in memory of a leaf's column.
fn column_of(index: &BlockIndex, leaf: usize) -> &str {
    let descriptor = index.metadata.file_metadata().schema_descr();
    index.schema.field(descriptor.get_column_root_idx(leaf)).name()
}

/// A row group with some fetched pages.
#[derive(Debug)]
pub(super) struct FetchedRowGroup {
    pub(super) index: Arc<BlockIndex>,
    pub(super) number: usize,
    pub(super) fetched: Arc<Fetched>,
    pub(super) lookup: Lookup,
}

impl FetchedRowGroup {
    /// Finds the rows of the lookup among the candidates by decoding ids only.
    pub(super) fn find(&self, candidates: &[Range<usize>]) -> Decoded<Vec<Range<usize>>> {
        let mut pages = Pages::new(&self.index.metadata, self.number);
        let mut leaves = Vec::new();
        for (leaf, index) in self.index.leaves(self.number).iter().enumerate() {
            if self.lookup.finds_by(&self.index, leaf) {
                pages.add(&self.fetched, leaf, index, candidates, None)?;
                leaves.push(leaf);
            }
        }
        let mut found: Vec<Range<usize>> = Vec::new();
        let mut rows = candidates.iter().cloned().flatten();
        for batch in self.read(&pages, &leaves, candidates)? {
            let span = match self.lookup.excerpt {
                Excerpt::Span(id) => Some((id, ids(&batch, SPAN_ID)?)),
                Excerpt::Full | Excerpt::Outline | Excerpt::Events { .. } => None,
            };
            for (position, read) in ids(&batch, TRACE_ID)?.iter().enumerate() {
                let row = rows.next().ok_or("more rows than selected")?;
                if read != Some(self.lookup.id.as_bytes())
                    || span.is_some_and(|(id, ids)| ids.value(position) != id.as_bytes())
                {
                    continue;
                }
                match found.last_mut() {
                    Some(last) if last.end == row => last.end += 1,
                    _ => found.push(row..row + 1),
                }
            }
        }
        Ok(found)
    }

    /// Decodes the columns of the lookup that have a value in these rows.
    pub(super) fn rows(&self, rows: &[Range<usize>]) -> Decoded<Vec<RecordBatch>> {
        if rows.is_empty() {
            return Ok(Vec::new());
        }
        let mut pages = Pages::new(&self.index.metadata, self.number);
        let mut leaves = Vec::new();
        for (leaf, index) in self.index.leaves(self.number).iter().enumerate() {
            if self.lookup.reads(&self.index, leaf)
                && index.any_value(rows)
                && pages.add(&self.fetched, leaf, index, rows, None)?
            {
                leaves.push(leaf);
            }
        }
        let mut batches = self.read(&pages, &leaves, rows)?;
        for batch in &mut batches {
            if ids(batch, TRACE_ID)?.iter().any(|read| read != Some(self.lookup.id.as_bytes())) {
                return Err("rows of another trace were read".into());
            }
            // A quarter of the memory of an outline.
            if self.lookup.excerpt == Excerpt::Outline {
                batch.remove_column(batch.schema_ref().index_of(TRACE_ID)?);
            }
        }
        Ok(batches)
    }

    fn read(&self, pages: &Pages<'_>, leaves: &[usize], rows: &[Range<usize>]) -> Decoded<Vec<RecordBatch>> {
        let schema = self.index.metadata.file_metadata().schema_descr();
        let mask = ProjectionMask::leaves(schema, leaves.iter().copied());
        let levels = parquet_to_arrow_field_levels(schema, mask, Some(self.index.file_schema.fields()))?;
        let expected: usize = rows.iter().map(Range::len).sum();
        let selection = RowSelection::from_consecutive_ranges(rows.iter().cloned(), pages.num_rows());
        let size = expected.clamp(1, BATCH_ROWS_MAX);
        let reader =
            ParquetRecordBatchReader::try_new_with_row_groups(&levels, pages, size, Some(selection))?;
        let batches: Vec<RecordBatch> = reader.collect::<Result<_, _>>()?;
        if batches.iter().map(RecordBatch::num_rows).sum::<usize>() != expected {
            return Err("fewer rows than selected".into());
        }
        self.named(batches, leaves)
    }

    /// Renames the columns of batches with these leaves to their names in memory.
    fn named(&self, batches: Vec<RecordBatch>, leaves: &[usize]) -> Decoded<Vec<RecordBatch>> {
        let Some(first) = batches.first() else { return Ok(batches) };
        let descriptor = self.index.metadata.file_metadata().schema_descr();
        let mut columns: Vec<usize> =
            leaves.iter().map(|leaf| descriptor.get_column_root_idx(*leaf)).collect();
        columns.dedup();
        let named = |(field, column): (&FieldRef, &usize)| {
            let name = self.index.schema.field(*column).name();
            if field.name() == name {
                Arc::clone(field)
            } else {
                Arc::new(Field::clone(field).with_name(name))
            }
        };
        let fields: Fields = first.schema_ref().fields().iter().zip(&columns).map(named).collect();
        let schema = Arc::new(Schema::new(fields));
        let named = |batch: RecordBatch| -> Decoded<RecordBatch> {
            Ok(RecordBatch::try_new(Arc::clone(&schema), batch.columns().to_vec())?)
        };
        batches.into_iter().map(named).collect()
    }
}

fn ids<'a>(batch: &'a RecordBatch, name: &str) -> Decoded<&'a FixedSizeBinaryArray> {
    let column = batch.column_by_name(name).and_then(|column| column.as_fixed_size_binary_opt());
    Ok(column.ok_or("ids are of another type")?)
}
