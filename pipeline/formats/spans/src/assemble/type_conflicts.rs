//! Promoted attributes that have different types in different fragments.
//! Owns: choosing the column's type, and moving values of other types to the overflow list.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, RecordBatch};
use arrow::compute::interleave;
use arrow::datatypes::{DataType, Field, Float64Type, Int32Type, Int64Type};
use vivace_model::schema::{AttributeScope, attribute_fields, dictionary, fixed_fields};
use vivace_otlp::value::AnyValue;

use super::RowRef;
use super::columns::{self, gather};
use crate::ColumnError;
use crate::columns::{ItemBuilder, list};
use crate::complete::complete;
use crate::otlp::value_column::wrong_type;

/// Columns of fragments whose values move to the overflow list.
#[derive(Debug, Default)]
pub(super) struct DemotedColumns {
    list: Vec<DemotedColumn>,
}

#[derive(Debug)]
struct DemotedColumn {
    scope: AttributeScope,
    key: String,
    fragment: usize,
    array: ArrayRef,
}

/// The columns of promoted attributes, sorted by name, and the columns that have another type.
pub(super) fn promoted(
    batches: &[&RecordBatch],
    selection: &[RowRef],
) -> Result<(Vec<(Field, ArrayRef)>, DemotedColumns), ColumnError> {
    let mut by_name: BTreeMap<&str, (AttributeScope, &str, Vec<Option<ArrayRef>>)> = BTreeMap::new();
    for (fragment, batch) in batches.iter().enumerate() {
        for (field, array) in batch.schema_ref().fields().iter().zip(batch.columns()) {
            if let Some((scope, key)) = AttributeScope::parse_column(field.name()) {
                let array = normal(field.name(), array)?;
                let none = || (scope, key, vec![None; batches.len()]);
                by_name.entry(field.name()).or_insert_with(none).2[fragment] = Some(array);
            }
        }
    }
    let (mut columns, mut demoted) = (Vec::new(), DemotedColumns::default());
    for (name, (scope, key, mut arrays)) in by_name {
        let Some(data_type) = commonest(&arrays, selection) else {
            continue;
        };
        for (fragment, array) in arrays.iter_mut().enumerate() {
            if let Some(array) = array.take_if(|array| *array.data_type() != data_type) {
                demoted.list.push(DemotedColumn { scope, key: key.to_owned(), fragment, array });
            }
        }
        let array = gather(name, &arrays, &data_type, selection)?;
        columns.push((Field::new(name, data_type, true), array));
    }
    Ok((columns, demoted))
}

fn normal(name: &str, array: &ArrayRef) -> Result<ArrayRef, ColumnError> {
    match array.data_type() {
        DataType::Int64 | DataType::Float64 | DataType::Boolean => Ok(Arc::clone(array)),
        _ => complete(array, &dictionary())
            .map_err(|_| wrong_type(name, "a string, an int64, a double or a bool", array)),
    }
}

/// The type of most selected values; none if there is no value.
fn commonest(arrays: &[Option<ArrayRef>], selection: &[RowRef]) -> Option<DataType> {
    let mut types = arrays.iter().flatten().map(|array| array.data_type());
    let first = types.next()?;
    if types.all(|other| other == first) {
        return Some(first.clone());
    }
    let mut counts: Vec<(&DataType, usize)> = Vec::new();
    for (fragment, row) in selection {
        let Some(array) = arrays[*fragment].as_ref().filter(|array| array.is_valid(*row)) else {
            continue;
        };
        match counts.iter_mut().find(|(data_type, _)| *data_type == array.data_type()) {
            Some((_, count)) => *count += 1,
            None => counts.push((array.data_type(), 1)),
        }
    }
    counts.into_iter().max_by_key(|(_, count)| *count).map(|(data_type, _)| data_type.clone())
}

impl DemotedColumns {
    /// The overflow lists of that name, including the demoted values; none if there are no demoted values.
    pub(super) fn lists(
        &self,
        batches: &[&RecordBatch],
        name: &str,
        selection: &[RowRef],
    ) -> Result<Option<Vec<Option<ArrayRef>>>, ColumnError> {
        if !self.list.iter().any(|demoted| demoted.scope.overflow() == name) {
            return Ok(None);
        }
        let fields = fixed_fields();
        let field = fields.iter().find(|field| field.name() == name);
        let field = field.ok_or_else(|| ColumnError::value(name, "no such column"))?;
        let mut lists = columns::of(batches, name, field.data_type())?;
        for (fragment, (list, batch)) in lists.iter_mut().zip(batches).enumerate() {
            let demoted = self
                .list
                .iter()
                .filter(|demoted| demoted.fragment == fragment && demoted.scope.overflow() == name);
            let demoted: Vec<(&str, &ArrayRef)> =
                demoted.map(|demoted| (demoted.key.as_str(), &demoted.array)).collect();
            if !demoted.is_empty() {
                let mut picked = vec![false; batch.num_rows()];
                selection
                    .iter()
                    .filter(|selected| selected.0 == fragment)
                    .for_each(|selected| picked[selected.1] = true);
                let with = with_demoted(list.as_ref(), &demoted, &picked, |_| true);
                *list = Some(with.map_err(|error| ColumnError::value(name, error.to_string()))?);
            }
        }
        Ok(Some(lists))
    }
}

/// The overflow list of each selected row: first the existing items for which `kept` is true, then the values of the
/// demoted columns, which are given with their keys.
pub fn with_demoted(
    own: Option<&ArrayRef>,
    demoted: &[(&str, &ArrayRef)],
    picked: &[bool],
    kept: impl Fn(usize) -> bool,
) -> Result<ArrayRef, arrow::error::ArrowError> {
    let own = own.map(|own| own.as_list::<i32>());
    let mut items = ItemBuilder::default();
    let (mut places, mut lengths, mut added) = (Vec::new(), vec![0; picked.len()], 0);
    for (row, length) in lengths.iter_mut().enumerate().filter(|(row, _)| picked[*row]) {
        if let Some(own) = own.filter(|own| own.is_valid(row)) {
            let offsets = own.value_offsets();
            let before = places.len();
            let items = offsets[row] as usize..offsets[row + 1] as usize;
            places.extend(items.filter(|item| kept(*item)).map(|item| (0, item)));
            *length += places.len() - before;
        }
        for (key, array) in demoted {
            if let Some(value) = value(array, row) {
                items.append(key, value, None);
                places.push((1, added));
                added += 1;
                *length += 1;
            }
        }
    }
    let items = items.finish();
    let own = own.map_or_else(|| items.slice(0, 0), |own| Arc::clone(own.values()));
    let values = interleave(&[own.as_ref(), items.as_ref()], &places)?;
    Ok(Arc::new(list(attribute_fields(), lengths.iter().copied(), values)))
}

fn value(array: &ArrayRef, row: usize) -> Option<AnyValue<'_>> {
    if array.is_null(row) {
        return None;
    }
    Some(match array.data_type() {
        DataType::Int64 => AnyValue::Int(array.as_primitive::<Int64Type>().value(row)),
        DataType::Float64 => AnyValue::Double(array.as_primitive::<Float64Type>().value(row)),
        DataType::Boolean => AnyValue::Bool(array.as_boolean().value(row)),
        _ => {
            let dictionary = array.as_dictionary::<Int32Type>();
            let key = dictionary.keys().value(row) as usize;
            AnyValue::String(dictionary.values().as_string::<i32>().value(key).as_bytes())
        }
    })
}
