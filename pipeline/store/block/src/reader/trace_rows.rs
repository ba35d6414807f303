//! Finds the pages of a trace in a row group, and decodes its rows from them.

use std::ops::Range;
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::{DataType, Field, Schema};
use parquet::file::page_index::column_index::ColumnIndexMetaData;
use vivace_model::TraceId;
use vivace_model::schema::{RESOURCE_ATTRIBUTES, SPAN_ID, TRACE_ID};
use vivace_parquet::{Column, ColumnDecoder, Decoded, Fetched, RowGroup};
use vivace_spans::{Excerpt, complete};

use super::index::BlockIndex;
use super::ranges::{merge_ranges, merge_ranges_if};
use super::trace_runs::{ids, trace_runs};
use crate::Metrics;

/// Maximum rows of a batch, so that the strings of a column stay below 2 GiB.
const BATCH_ROWS_MAX: usize = 16_384;
/// A lookup needs some hundred small ranges. Caching each takes longer than reading a gap of this size with them.
const GAP_BYTES_MAX: u64 = 8 << 10;
/// Ranges are joined up to this size: large ones are not cached.
const JOINED_BYTES_MAX: u64 = 256 << 10;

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
}

/// A row group in which a trace is looked for.
#[derive(Clone, Debug)]
pub(super) struct LookupGroup {
    pub(super) index: Arc<BlockIndex>,
    pub(super) row_group: Arc<RowGroup>,
    pub(super) lookup: Lookup,
    pub(super) metrics: Metrics,
}

impl LookupGroup {
    /// Whether this leaf is returned.
    pub(super) fn reads(&self, leaf: usize) -> bool {
        let column = self.column_of(leaf);
        self.lookup.excerpt.reads(column, self.index.columns.schema().columns()[leaf].name())
            || (self.lookup.resource_overflow && column == RESOURCE_ATTRIBUTES)
    }

    /// Whether this leaf tells which rows are returned.
    pub(super) fn finds_by(&self, leaf: usize) -> bool {
        leaf == self.index.trace_id_leaf
            || (matches!(self.lookup.excerpt, Excerpt::Span(_)) && self.column_of(leaf) == SPAN_ID)
    }

    /// The name in memory of a leaf's column.
    fn column_of(&self, leaf: usize) -> &str {
        self.index.schema.field(self.index.columns.schema().get_column_root_idx(leaf)).name()
    }

    fn leaves(&self) -> Range<usize> {
        0..self.index.columns.schema().num_columns()
    }

    /// The file ranges of the included leaves for these rows.
    pub(super) fn ranges(
        &self,
        include: impl Fn(usize) -> bool,
        rows: &[Range<usize>],
    ) -> Decoded<Vec<Range<u64>>> {
        let mut ranges = self.row_group.ranges(self.leaves().filter(|leaf| include(*leaf)), rows)?;
        ranges.sort_unstable_by_key(|range| range.start);
        Ok(merge_ranges_if(ranges, |last, next| {
            next.start <= last.end + GAP_BYTES_MAX && next.end - last.start <= JOINED_BYTES_MAX
        }))
    }

    /// Rows of the pages that may contain the trace.
    pub(super) fn candidates(&self) -> Decoded<Vec<Range<usize>>> {
        let (leaf, id) =
            (self.row_group.leaf(self.index.trace_id_leaf)?, self.lookup.id.as_bytes().as_slice());
        let bounds = self.row_group.column_index(self.index.trace_id_leaf)?;
        let may_have = |page: &usize| match &bounds {
            Some(ColumnIndexMetaData::FIXED_LEN_BYTE_ARRAY(bounds)) => {
                let known = bounds.min_value(*page).zip(bounds.max_value(*page));
                known.is_none_or(|(min, max)| min <= id && id <= max)
            }
            _ => true,
        };
        Ok(merge_ranges((0..leaf.pages()).filter(may_have).map(|page| leaf.rows_of(page))))
    }

    /// Finds the rows of the lookup among the candidates by decoding ids only.
    pub(super) fn find(
        &self,
        fetched: &Arc<Fetched>,
        candidates: &[Range<usize>],
    ) -> Decoded<Vec<Range<usize>>> {
        let mut found: Vec<Range<usize>> = Vec::new();
        for candidate in candidates {
            let runs = trace_runs(&self.ids(fetched, TRACE_ID, candidate)?)?;
            let Some(trace) = runs.find(self.lookup.id.as_bytes()) else { continue };
            let own = runs.rows_of(trace);
            let rows = candidate.start + own.start..candidate.start + own.end;
            let Excerpt::Span(span) = self.lookup.excerpt else {
                found.push(rows);
                continue;
            };
            let spans = self.ids(fetched, SPAN_ID, &rows)?.into_array()?;
            let matching = rows.zip(ids(&spans)?).filter(|(_, id)| *id == span.as_bytes());
            found.extend(matching.map(|(row, _)| row..row + 1));
        }
        Ok(merge_ranges(found))
    }

    /// A column of ids, by its name.
    fn ids(&self, fetched: &Arc<Fetched>, name: &str, rows: &Range<usize>) -> Decoded<Column> {
        let mut decoder = ColumnDecoder::new(&self.row_group, fetched, vec![rows.clone()], &[]);
        let found = decoder.column(self.index.schema.index_of(name)?)?.ok_or("it has no ids")?;
        Ok(self.metrics.counted(found))
    }

    /// Decodes the columns of the lookup that have a value in these rows.
    pub(super) fn rows(&self, fetched: &Arc<Fetched>, rows: &[Range<usize>]) -> Decoded<Vec<RecordBatch>> {
        // The ids would be a quarter of the memory of an outline.
        let is_unused = |leaf| self.lookup.excerpt == Excerpt::Outline && leaf == self.index.trace_id_leaf;
        let left_out: Vec<usize> =
            self.leaves().filter(|leaf| !self.reads(*leaf) || is_unused(*leaf)).collect();
        let batch =
            |rows| self.batch(ColumnDecoder::new(&self.row_group, fetched, rows, &[]).without(&left_out));
        in_batches(rows).into_iter().map(batch).collect()
    }

    fn batch(&self, mut decoder: ColumnDecoder<'_>) -> Decoded<RecordBatch> {
        let (mut fields, mut arrays) = (Vec::new(), Vec::new());
        for (number, field) in self.index.schema.fields().iter().enumerate() {
            let Some(found) = decoder.column(number)? else { continue };
            let mut array = self.metrics.counted(found).into_array()?;
            if matches!(field.data_type(), DataType::Dictionary(..)) {
                array = complete(&array, field.data_type())?;
            }
            // Lists lack the members that have no value.
            fields.push(if array.data_type() == field.data_type() {
                Arc::clone(field)
            } else {
                Arc::new(Field::clone(field).with_data_type(array.data_type().clone()))
            });
            arrays.push(array);
        }
        Ok(RecordBatch::try_new(Arc::new(Schema::new(fields)), arrays)?)
    }
}

/// Divides ranges of rows among batches.
fn in_batches(rows: &[Range<usize>]) -> Vec<Vec<Range<usize>>> {
    let (mut batches, mut room) = (Vec::new(), 0);
    for mut rest in rows.iter().cloned() {
        while !rest.is_empty() {
            if room == 0 {
                batches.push(Vec::new());
                room = BATCH_ROWS_MAX;
            }
            let part = rest.start..rest.end.min(rest.start + room);
            (rest.start, room) = (part.end, room - part.len());
            batches.last_mut().expect("one was pushed").push(part);
        }
    }
    batches
}
