//! Reads columns with one value per row.

use arrow::array::{
    Array, ArrayRef, ArrowPrimitiveType, AsArray, BooleanArray, FixedSizeBinaryArray, Float64Array,
    Int32Array, Int64Array, PrimitiveArray, RecordBatch, StringArray, StructArray,
};
use arrow::datatypes::{DataType, Float64Type, Int32Type, Int64Type};
use vivace_model::schema::AttributeScope;
use vivace_proto::otlp::common::any_value::Value;
use vivace_proto::otlp::common::{AnyValue, KeyValue};

use crate::ColumnError;

/// A column of any type that promoted attributes have.
#[derive(Clone, Copy, Debug)]
pub(crate) enum ValueColumn<'a> {
    Dictionary { keys: &'a Int32Array, values: &'a StringArray },
    Text(&'a StringArray),
    Int(&'a Int64Array),
    Double(&'a Float64Array),
    Bool(&'a BooleanArray),
}

impl<'a> ValueColumn<'a> {
    pub(crate) fn new(name: &str, array: &'a ArrayRef) -> Result<Self, ColumnError> {
        if let Some(dictionary) = array.as_dictionary_opt::<Int32Type>()
            && let Some(values) = dictionary.values().as_string_opt::<i32>()
        {
            return Ok(Self::Dictionary { keys: dictionary.keys(), values });
        }
        match array.data_type() {
            DataType::Utf8 => Ok(Self::Text(array.as_string())),
            DataType::Int64 => Ok(Self::Int(array.as_primitive::<Int64Type>())),
            DataType::Float64 => Ok(Self::Double(array.as_primitive::<Float64Type>())),
            DataType::Boolean => Ok(Self::Bool(array.as_boolean())),
            _ => Err(wrong_type(name, "a string, an int64, a double or a bool", array)),
        }
    }

    const fn array(&self) -> &'a dyn Array {
        match *self {
            Self::Dictionary { keys, .. } => keys,
            Self::Text(array) => array,
            Self::Int(array) => array,
            Self::Double(array) => array,
            Self::Bool(array) => array,
        }
    }

    /// The rows that have a value.
    pub(super) fn rows(&self) -> impl Iterator<Item = usize> + use<'a> {
        let (length, nulls) = (self.array().len(), self.array().nulls());
        let all = 0..if nulls.is_none() { length } else { 0 };
        all.chain(nulls.into_iter().flat_map(|nulls| nulls.valid_indices()))
    }

    pub(crate) fn has_value(&self, row: usize) -> bool {
        self.array().is_valid(row)
    }

    /// Whether no row has a value.
    pub(super) fn is_empty(&self) -> bool {
        self.array().null_count() == self.array().len()
    }

    pub(crate) fn text(&self, row: usize) -> Option<&'a str> {
        match *self {
            Self::Dictionary { keys, values } => {
                keys.is_valid(row).then(|| values.value(keys.value(row) as usize))
            }
            Self::Text(array) => array.is_valid(row).then(|| array.value(row)),
            Self::Int(_) | Self::Double(_) | Self::Bool(_) => None,
        }
    }

    pub(super) fn value(&self, row: usize) -> Option<Value> {
        if self.array().is_null(row) {
            return None;
        }
        match *self {
            Self::Dictionary { .. } | Self::Text(_) => {
                self.text(row).map(|text| Value::StringValue(text.to_owned()))
            }
            Self::Int(array) => Some(Value::IntValue(array.value(row))),
            Self::Double(array) => Some(Value::DoubleValue(array.value(row))),
            Self::Bool(array) => Some(Value::BoolValue(array.value(row))),
        }
    }
}

/// The promoted columns of a scope sorted by their keys. Columns without any value are left out.
pub(crate) fn promoted(
    batch: &RecordBatch,
    scope: AttributeScope,
) -> Result<Vec<(&str, ValueColumn<'_>)>, ColumnError> {
    let mut columns = Vec::new();
    for (field, array) in batch.schema_ref().fields().iter().zip(batch.columns()) {
        if let Some((found, key)) = AttributeScope::parse_column(field.name())
            && found == scope
        {
            let column = ValueColumn::new(field.name(), array)?;
            if !column.is_empty() {
                columns.push((key, column));
            }
        }
    }
    columns.sort_unstable_by_key(|(key, _)| *key);
    Ok(columns)
}

/// A fixed column of strings; none if the batch lacks it or it has no value.
pub(crate) fn text<'a>(batch: &'a RecordBatch, name: &str) -> Result<Option<ValueColumn<'a>>, ColumnError> {
    let Some(array) = batch.column_by_name(name) else {
        return Ok(None);
    };
    match ValueColumn::new(name, array)? {
        column @ (ValueColumn::Dictionary { .. } | ValueColumn::Text(_)) => {
            Ok(Some(column).filter(|c| !c.is_empty()))
        }
        ValueColumn::Int(_) | ValueColumn::Double(_) | ValueColumn::Bool(_) => {
            Err(wrong_type(name, "a string", array))
        }
    }
}

/// A fixed column of numbers; none if the batch lacks it.
pub(crate) fn numbers<'a, T: ArrowPrimitiveType>(
    batch: &'a RecordBatch,
    name: &str,
) -> Result<Option<&'a PrimitiveArray<T>>, ColumnError> {
    let Some(array) = batch.column_by_name(name) else {
        return Ok(None);
    };
    let numbers = array.as_primitive_opt::<T>();
    Ok(Some(numbers.ok_or_else(|| wrong_type(name, "another number type", array))?))
}

/// A column of ids with `bytes` bytes each.
pub(crate) fn ids<'a>(
    batch: &'a RecordBatch,
    name: &str,
    bytes: i32,
) -> Result<Option<&'a FixedSizeBinaryArray>, ColumnError> {
    let Some(array) = batch.column_by_name(name) else {
        return Ok(None);
    };
    let ids = array.as_fixed_size_binary_opt().filter(|ids| ids.value_length() == bytes);
    Ok(Some(ids.ok_or_else(|| wrong_type(name, "an id", array))?))
}

/// A struct member in a list, downcast by `cast`; none if a projection left it out.
pub(super) fn member<'a, T>(
    column: &str,
    items: &'a StructArray,
    name: &str,
    cast: impl Fn(&'a dyn Array) -> Option<T>,
) -> Result<Option<T>, ColumnError> {
    let Some(array) = items.column_by_name(name) else {
        return Ok(None);
    };
    let member = cast(array.as_ref());
    Ok(Some(member.ok_or_else(|| wrong_type(&format!("{column}.{name}"), "what its name promises", array))?))
}

pub(crate) fn wrong_type(name: &str, expected: &'static str, array: &dyn Array) -> ColumnError {
    ColumnError::Type { column: name.to_owned(), expected, actual: array.data_type().to_string() }
}

pub(super) fn attribute(key: &str, value: Option<Value>) -> KeyValue {
    KeyValue { key: key.to_owned(), value: Some(AnyValue { value }), key_strindex: 0 }
}
