//! Decodes columns of a row group, and checks that they fit the block's schema.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{Arc, LazyLock};

use arrow::array::{RecordBatch, RecordBatchOptions, new_null_array};
use arrow::datatypes::{DataType, FieldRef, Fields, Schema};
use vivace_model::indexed_keys::is_among;
use vivace_model::scan::TraceRuns;
use vivace_model::schema::{AttributeScope, fixed_fields};
use vivace_parquet::{Column, ColumnDecoder, Decoded, Fetched, LeafCache};
use vivace_spans::complete_column;

use super::Block;
use super::elements::{key_leaves, with_blanks};
use super::group::Group;
use crate::reader::trace_runs::trace_runs;

/// Decodes the columns with these numbers into a batch, without the leaves `left_out`. With `element_keys`, events and
/// links may lack their other attributes.
pub(super) fn columns(
    group: &Group,
    columns: &[usize],
    left_out: &[usize],
    element_keys: Option<&BTreeSet<String>>,
    rows: Vec<Range<usize>>,
    fetched: &Arc<Fetched>,
) -> Decoded<RecordBatch> {
    let keys = if element_keys.is_some() { key_leaves(&group.block) } else { Vec::new() };
    let is_needed = |key: &str| element_keys.is_none_or(|needed| is_among(key, needed));
    let columns_decoder =
        ColumnDecoder::new(&group.index, fetched, rows, &[]).without(left_out).keeping(&keys, &is_needed);
    let mut decoder = Decoder { block: &group.block, columns: columns_decoder, left_out };
    let (mut fields, mut arrays) = (Vec::with_capacity(columns.len()), Vec::with_capacity(columns.len()));
    for &column in columns {
        if let Some((field, found)) = decoder.column(column)? {
            fields.push(field);
            arrays.push(found.into_array()?);
        } else if let Some(field) = fixed(group.block.fields()[column].name()) {
            fields.push(Arc::clone(field));
            arrays.push(new_null_array(field.data_type(), decoder.columns.rows()));
        }
    }
    let options = RecordBatchOptions::new().with_row_count(Some(decoder.columns.rows()));
    Ok(RecordBatch::try_new_with_options(Arc::new(Schema::new(fields)), arrays, &options)?)
}

/// The field of the fixed column `name`.
fn fixed(name: &str) -> Option<&'static FieldRef> {
    static FIXED: LazyLock<Fields> = LazyLock::new(|| fixed_fields().into());
    FIXED.iter().find(|field| field.name() == name)
}

/// Checks the type of a promoted attribute's column.
fn promoted(own: &FieldRef, found: Column) -> Decoded<(FieldRef, Column)> {
    let known = matches!(own.data_type(), DataType::Int64 | DataType::Float64 | DataType::Boolean)
        || *own.data_type() == vivace_model::schema::dictionary();
    if !known || AttributeScope::parse_column(own.name()).is_none() {
        return Err(format!("no column of a block is named {} and {}", own.name(), own.data_type()).into());
    }
    let field =
        if own.is_nullable() { Arc::clone(own) } else { Arc::new(own.as_ref().clone().with_nullable(true)) };
    Ok((field, complete_column(found, own.data_type())?))
}

/// The traces of a row group and their rows.
pub(super) fn runs(group: &Group, fetched: &Arc<Fetched>) -> Decoded<TraceRuns> {
    let mut decoder = Decoder::new(group, group.all_rows(), fetched, &[]);
    let column = group.index.file().schema().get_column_root_idx(group.block.file.index.trace_id_leaf);
    decoder.stored(column)?.map_or_else(|| Ok(TraceRuns::new([])), |ids| trace_runs(&ids))
}

/// Decodes selected rows of a row group into columns of the block's schema.
pub(super) struct Decoder<'a> {
    block: &'a Block,
    columns: ColumnDecoder<'a>,
    /// Leaves of lists that are not decoded.
    left_out: &'a [usize],
}

impl<'a> Decoder<'a> {
    pub(super) fn new(
        group: &'a Group,
        rows: Vec<Range<usize>>,
        fetched: &'a Arc<Fetched>,
        kept: &'a [Option<LeafCache>],
    ) -> Self {
        Self {
            block: &group.block,
            columns: ColumnDecoder::new(&group.index, fetched, rows, kept),
            left_out: &[],
        }
    }

    /// The column with this number, in the type that its name implies; none if it has no value.
    pub(super) fn column(&mut self, column: usize) -> Decoded<Option<(FieldRef, Column)>> {
        let own = &self.block.fields()[column];
        Ok(match (fixed(own.name()), self.stored(column)?) {
            (Some(target), Some(mut found)) => {
                if self.block.leaves(column).any(|leaf| self.left_out.contains(&leaf)) {
                    found = Column::Array(with_blanks(&found.into_array()?, target)?);
                }
                Some((Arc::clone(target), complete_column(found, target.data_type())?))
            }
            (Some(target), None) if !target.is_nullable() && self.columns.rows() > 0 => {
                return Err(format!("column {} has no value", target.name()).into());
            }
            (None, Some(found)) => Some(promoted(own, found)?),
            (_, None) => None,
        })
    }

    /// A column as it is in the file.
    fn stored(&mut self, column: usize) -> Decoded<Option<Column>> {
        Ok(self.columns.column(column)?.map(|found| self.block.reader.metrics.counted(found)))
    }
}
