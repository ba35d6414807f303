//! Turns selected rows of an open block into a batch, for sealing, scans and lookups alike.
//! Owns: the schema of a batch, and the arrays of attributes: promoted columns and overflow lists.
//! Does not own: which rows (`read`, `seal`), which columns (`promote`), the other arrays (`fixed`).

use std::sync::Arc;

use arrow::array::{ArrayRef, BooleanArray, Float64Array, Int64Array, new_null_array};
use arrow::datatypes::Field;
use vivace_model::schema::{AttributeScope, attribute_fields, fixed_fields};
use vivace_otlp::value::AnyValue;
use vivace_parquet::{Column, EncodedColumn, nulls_by, packed};

use super::attributes::{AttributeColumn, AttributeValues};
use super::dictionaries::numbered;
use super::encoded_batch::EncodedBatch;
use super::events_and_links::list;
use super::items::ItemBuilder;
use super::promote::{BatchColumns, ColumnType, Promoted};
use super::selection::Selection;
use super::used_origins::{UsedOrigins, text_of};

impl Selection<'_> {
    /// The rows with the fixed columns in the order of the schema, then the promoted attributes. A projection leaves
    /// out overflow lists and attributes without any value. Without a projection they stay, so that the row groups of
    /// a block have one schema.
    pub(super) fn batch(&self, columns: &BatchColumns<'_>) -> EncodedBatch {
        let is_all = columns.projection.is_none();
        let fixed = fixed_fields().into_iter().filter_map(|field| {
            let name = field.name().as_str();
            let array = match overflow_scope(name) {
                Some(scope) => self
                    .overflow(scope, columns)
                    .or_else(|| is_all.then(|| new_null_array(field.data_type(), self.rows.len()))),
                None => columns.projection.is_none_or(|of| of.fixed.contains(name)).then(|| self.fixed(name)),
            };
            Some((field, Column::Array(array?)))
        });
        let promoted = columns.promoted.iter().filter_map(|promoted| {
            let column = self.promoted(promoted);
            (is_all || column.filled() > 0)
                .then(|| (Field::new(promoted.name(), column.data_type(), true), column))
        });
        EncodedBatch::new(fixed.chain(promoted), self.rows.len())
    }

    /// The column of an attribute.
    fn promoted(&self, promoted: &Promoted) -> Column {
        match promoted.scope {
            AttributeScope::Resource => Column::Array(origin_column(self.resources(), promoted)),
            AttributeScope::Instrumentation => Column::Array(origin_column(self.scopes(), promoted)),
            AttributeScope::Span => self.span_column(&self.block.attributes.columns[promoted.column]),
        }
    }

    /// The lists of a scope's attributes that have no column; none if all lists are empty.
    fn overflow(&self, scope: AttributeScope, columns: &BatchColumns<'_>) -> Option<ArrayRef> {
        match scope {
            _ if !columns.includes_any(scope) => None,
            AttributeScope::Resource => origin_overflow(self.resources(), scope, columns),
            AttributeScope::Instrumentation => origin_overflow(self.scopes(), scope, columns),
            AttributeScope::Span => self.span_overflow(columns),
        }
    }

    fn span_column(&self, column: &AttributeColumn) -> Column {
        let (numbers, valid, values): (_, _, ArrayRef) = match &column.values {
            AttributeValues::Strings(numbers, interner) => {
                let (mut numbers, valid) = self.sparse(&column.rows, |index| numbers[index].cast_signed());
                let values = interner.values_of(&mut numbers);
                (numbers, valid, values)
            }
            AttributeValues::Ints(ints) => {
                let (ints, valid) = self.sparse(&column.rows, |index| ints[index]);
                let (numbers, ints) = numbered(&ints);
                (numbers, valid, Arc::new(Int64Array::from(ints)))
            }
            AttributeValues::Doubles(doubles) => {
                let (bits, valid) = self.sparse(&column.rows, |index| doubles[index].to_bits());
                let (numbers, bits) = numbered(&bits);
                (
                    numbers,
                    valid,
                    Arc::new(Float64Array::from_iter_values(bits.into_iter().map(f64::from_bits))),
                )
            }
            AttributeValues::Bools(bools) => {
                let mut dense = vec![None; self.rows.len()];
                self.scatter(&column.rows, |position, index| dense[position] = Some(bools[index]));
                let bits = packed(&dense, |value| value == Some(true));
                return Column::Array(Arc::new(BooleanArray::new(bits, nulls_by(&dense, |it| it.is_some()))));
            }
        };
        let keyed = matches!(column.values, AttributeValues::Strings(..));
        let encoded = EncodedColumn::try_new(numbers, valid, values, keyed);
        Column::Encoded(encoded.expect("each row with a value has the number of one"))
    }

    /// The values of columns that were not promoted, and the items that overflowed when they were appended.
    fn span_overflow(&self, columns: &BatchColumns<'_>) -> Option<ArrayRef> {
        /// The column number that marks an overflow item.
        const ITEM: u32 = u32::MAX;
        let (attributes, scope) = (&self.block.attributes, AttributeScope::Span);
        // Position of the row, number of the column, index of the value.
        let mut entries: Vec<(u32, u32, u32)> = Vec::new();
        for (number, column) in columns.span_overflow(self.block) {
            self.scatter(&column.rows, |position, index| {
                entries.push((position as u32, number as u32, index as u32));
            });
        }
        // A projection is asked once per key, not once per item.
        let keys: Option<Vec<bool>> = columns
            .projection
            .map(|of| attributes.overflow.keys().map(|key| of.includes(scope, key)).collect());
        if keys.as_ref().is_none_or(|keys| keys.contains(&true)) {
            self.scatter(&attributes.overflow_rows, |position, index| {
                if keys.as_ref().is_none_or(|keys| keys[attributes.overflow.key_of(index)]) {
                    entries.push((position as u32, ITEM, index as u32));
                }
            });
        }
        if entries.is_empty() {
            return None;
        }
        entries.sort_unstable();
        let mut items = ItemBuilder::default();
        let mut lengths = vec![0_usize; self.rows.len()];
        for (position, column, index) in entries {
            lengths[position as usize] += 1;
            if column == ITEM {
                attributes.overflow.append_to(&mut items, index);
            } else {
                let column = &attributes.columns[column as usize];
                items.append(&column.key, column.values.get(index as usize), None);
            }
        }
        Some(Arc::new(list(attribute_fields(), lengths.iter().copied(), items.finish())))
    }
}

fn origin_column(origins: &UsedOrigins<'_>, promoted: &Promoted) -> ArrayRef {
    let values = origins.attribute(&promoted.key).into_iter();
    let values = values.map(|value| value.filter(|value| ColumnType::of(value) == Some(promoted.kind)));

    let int = |value: Option<AnyValue<'_>>| if let AnyValue::Int(int) = value? { Some(int) } else { None };
    let double =
        |value: Option<AnyValue<'_>>| if let AnyValue::Double(double) = value? { Some(double) } else { None };
    let bool =
        |value: Option<AnyValue<'_>>| if let AnyValue::Bool(bool) = value? { Some(bool) } else { None };
    match promoted.kind {
        ColumnType::String => origins.texts(values.map(|value| text_of(value?))),
        ColumnType::Int => origins.values(values.map(int), Int64Array::new),
        ColumnType::Double => origins.values(values.map(double), Float64Array::new),
        ColumnType::Bool => origins.values(values.map(bool), BooleanArray::new),
    }
}

fn origin_overflow(
    origins: &UsedOrigins<'_>,
    scope: AttributeScope,
    columns: &BatchColumns<'_>,
) -> Option<ArrayRef> {
    if origins.layouts.iter().all(|origin| columns.origin_overflow(scope, origin).len() == 0) {
        return None;
    }

    let lists: Vec<_> = origins.list.iter().map(|origin| columns.origin_overflow(scope, origin)).collect();
    let mut items = ItemBuilder::default();
    origins.positions().for_each(|position| lists[position].append_to(&mut items));
    let lengths = origins.positions().map(|position| lists[position].len());
    Some(Arc::new(list(attribute_fields(), lengths, items.finish())))
}

/// The scope whose overflow list has this name.
pub(super) fn overflow_scope(column: &str) -> Option<AttributeScope> {
    AttributeScope::ALL.into_iter().find(|scope| scope.overflow() == column)
}
