//! Rows of a batch with both their filter columns and their output columns.
//! Owns: finding a column or property in either of the two batches.

use std::borrow::Cow;

use arrow::array::{Array, ArrayRef, AsArray, DictionaryArray, PrimitiveArray};
use arrow::datatypes::{ArrowPrimitiveType, Int32Type};

use crate::ast::Attribute;
use crate::{EvalError, Lists, Selected, Spans, Value, Values};

/// Rows of a batch, addressed by their position among these rows.
#[derive(Clone, Copy, Debug)]
pub(super) struct OutputRows<'a> {
    pub(super) filter_batch: Spans<'a>,
    pub(super) rows: &'a [u32],
    pub(super) output_batch: Spans<'a>,
}

impl<'a> OutputRows<'a> {
    pub(super) fn new(
        filter_batch: &Spans<'a>,
        rows: &'a [u32],
        output_batch: &Spans<'a>,
    ) -> Result<Self, EvalError> {
        if rows.len() != output_batch.rows() {
            let (expected, read) = (rows.len(), output_batch.rows());
            return Err(EvalError::Batch(format!("{expected} rows were expected, {read} came")));
        }
        Ok(Self { filter_batch: *filter_batch, rows, output_batch: *output_batch })
    }

    pub(super) const fn len(&self) -> usize {
        self.rows.len()
    }

    /// A fixed column, from either batch.
    pub(super) fn column(&self, name: &str) -> Result<Column<'a>, EvalError> {
        if let Some(array) = self.output_batch.batch().column_by_name(name) {
            return Ok(Column { array, rows: None });
        }
        let array = self.filter_batch.batch().column_by_name(name).ok_or_else(|| missing(name))?;
        Ok(Column { array, rows: Some(self.rows) })
    }

    /// A property of the spans as results show it.
    pub(super) fn property(&self, attribute: &Attribute) -> Result<OutputProperty<'a>, EvalError> {
        self.property_with(attribute, Lists::Whole)
    }

    /// A property of the spans. Properties that need the trace are read from the filter batch, all others from the
    /// output batch: the other batch may lack some of their columns.
    pub(super) fn property_with(
        &self,
        attribute: &Attribute,
        lists: Lists,
    ) -> Result<OutputProperty<'a>, EvalError> {
        Ok(if attribute.needs_trace() {
            OutputProperty {
                values: self.filter_batch.with_lists(lists).values(attribute)?,
                rows: Some(self.rows),
            }
        } else {
            OutputProperty { values: self.output_batch.with_lists(lists).values(attribute)?, rows: None }
        })
    }
}

/// Rows of all selections, ascending.
pub(super) fn selected_rows(selected: &[Selected]) -> Vec<u32> {
    let mut rows: Vec<u32> = selected.iter().flat_map(|selected| selected.rows.iter().copied()).collect();
    if !rows.is_sorted_by(|a, b| a < b) {
        rows.sort_unstable();
        rows.dedup();
    }
    rows
}

/// A column that is in one of the batches.
#[derive(Clone, Copy, Debug)]
pub(super) struct Column<'a> {
    array: &'a ArrayRef,
    /// The positions of the rows in it; none if it has only these rows.
    rows: Option<&'a [u32]>,
}

impl<'a> Column<'a> {
    fn row(&self, position: usize) -> usize {
        self.rows.map_or(position, |rows| rows[position] as usize)
    }

    /// As a column of numbers.
    pub(super) fn numbers<T: ArrowPrimitiveType>(
        self,
        name: &str,
    ) -> Result<PrimitiveColumn<'a, T>, EvalError> {
        let array = self.array.as_primitive_opt().ok_or_else(|| mistyped(name))?;
        Ok(PrimitiveColumn { array, column: self })
    }

    /// As a column of texts.
    pub(super) fn texts(self, name: &str) -> Result<TextColumn<'a>, EvalError> {
        let array = self.array.as_dictionary_opt::<Int32Type>().ok_or_else(|| mistyped(name))?;
        array.values().as_string_opt::<i32>().ok_or_else(|| mistyped(name))?;
        Ok(TextColumn { array, column: self })
    }

    /// As a column of ids.
    pub(super) fn ids(self, name: &str) -> Result<IdColumn<'a>, EvalError> {
        let array = self.array.as_fixed_size_binary_opt().ok_or_else(|| mistyped(name))?;
        Ok(IdColumn { array, column: self })
    }
}

#[derive(Debug)]
pub(super) struct PrimitiveColumn<'a, T: ArrowPrimitiveType> {
    array: &'a PrimitiveArray<T>,
    column: Column<'a>,
}

impl<T: ArrowPrimitiveType> PrimitiveColumn<'_, T> {
    pub(super) fn at(&self, position: usize) -> T::Native {
        self.array.value(self.column.row(position))
    }
}

#[derive(Debug)]
pub(super) struct TextColumn<'a> {
    array: &'a DictionaryArray<Int32Type>,
    column: Column<'a>,
}

impl<'a> TextColumn<'a> {
    /// The text; empty if there is none.
    pub(super) fn at(&self, position: usize) -> &'a str {
        let row = self.column.row(position);
        self.array.key(row).map_or("", |key| self.array.values().as_string::<i32>().value(key))
    }
}

#[derive(Debug)]
pub(super) struct IdColumn<'a> {
    array: &'a arrow::array::FixedSizeBinaryArray,
    column: Column<'a>,
}

impl<'a> IdColumn<'a> {
    /// The id; none if it is null or all zeros.
    pub(super) fn at(&self, position: usize) -> Option<&'a [u8]> {
        let row = self.column.row(position);
        let id = self.array.is_valid(row).then(|| self.array.value(row))?;
        id.iter().any(|byte| *byte != 0).then_some(id)
    }

    /// The bytes of the id.
    pub(super) fn bytes(&self, position: usize) -> &'a [u8] {
        self.array.value(self.column.row(position))
    }
}

/// A property of the rows.
#[derive(Debug)]
pub(super) struct OutputProperty<'a> {
    pub(super) values: Values<'a>,
    /// The positions of the rows in `values`; none if it has only these rows.
    pub(super) rows: Option<&'a [u32]>,
}

impl<'a> OutputProperty<'a> {
    /// The first value.
    pub(super) fn at(&self, position: usize) -> Option<Value<'a>> {
        self.values.first(self.row(position))
    }

    fn row(&self, position: usize) -> usize {
        self.rows.map_or(position, |rows| rows[position] as usize)
    }
}

/// A value as text, for names.
pub(super) fn text(value: Value<'_>) -> Cow<'_, str> {
    match value {
        Value::Text(text) => Cow::Borrowed(text),
        Value::Id(id) => Cow::Owned(hex::encode(id)),
        Value::Nested(nested) => Cow::Owned(nested.text()),
        Value::Bool(value) => Cow::Owned(value.to_string()),
        Value::Int(value) | Value::Duration(value) => Cow::Owned(value.to_string()),
        Value::Float(value) => Cow::Owned(value.to_string()),
        Value::Status(status) => Cow::Owned((status as u32).to_string()),
        Value::Kind(kind) => Cow::Owned((kind as u32).to_string()),
    }
}

pub(super) fn missing(name: &str) -> EvalError {
    EvalError::Batch(format!("there is no column {name}"))
}

pub(super) fn mistyped(name: &str) -> EvalError {
    EvalError::Batch(format!("column {name} has another type"))
}
