//! Gathers one column from several fragments.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, ListArray, RecordBatch, StringBuilder, new_null_array};
use arrow::buffer::{NullBuffer, OffsetBuffer};
use arrow::compute::interleave;
use arrow::datatypes::{DataType, Int32Type};
use arrow::error::ArrowError;
use hashbrown::HashMap;
use vivace_parquet::{NULL, nulls_by};

use super::RowRef;
use crate::ColumnError;
use crate::columns::dictionary_column;
use crate::columns::id_column;
use crate::complete::complete;

/// The column of each fragment, cast to one type; none where it is missing.
pub(crate) fn of(
    batches: &[&RecordBatch],
    name: &str,
    data_type: &DataType,
) -> Result<Vec<Option<ArrayRef>>, ColumnError> {
    let complete =
        |array| complete(array, data_type).map_err(|error| ColumnError::value(name, error.to_string()));
    batches.iter().map(|batch| batch.column_by_name(name).map(complete).transpose()).collect()
}

/// The values of the selected rows.
pub(crate) fn gather(
    name: &str,
    arrays: &[Option<ArrayRef>],
    data_type: &DataType,
    selection: &[RowRef],
) -> Result<ArrayRef, ColumnError> {
    if matches!(data_type, DataType::Dictionary(..)) {
        return Ok(texts(arrays, selection.iter().copied().map(Some)));
    }
    let null = new_null_array(data_type, 1);
    let values: Vec<&dyn Array> =
        arrays.iter().map(|array| array.as_ref().unwrap_or(&null).as_ref()).collect();
    if values.is_empty() {
        return Ok(new_null_array(data_type, 0));
    }
    let gathered = if arrays.iter().all(Option::is_some) {
        match data_type {
            DataType::FixedSizeBinary(8) => Ok(ids::<8>(&values, selection)),
            DataType::FixedSizeBinary(16) => Ok(ids::<16>(&values, selection)),
            DataType::List(_) => lists(&values, selection),
            _ => interleave(&values, selection),
        }
    } else {
        let place = |&(fragment, row): &RowRef| (fragment, if arrays[fragment].is_some() { row } else { 0 });
        interleave(&values, &selection.iter().map(place).collect::<Vec<_>>())
    };
    gathered.map_err(|error| ColumnError::value(name, error.to_string()))
}

/// Arrow's `interleave` has no kernel for ids, and copies each through its general path.
fn ids<const N: usize>(arrays: &[&dyn Array], selection: &[RowRef]) -> ArrayRef {
    let by_fragment = arrays.iter().map(|ids| ids.as_fixed_size_binary().value_data().as_chunks::<N>().0);
    let by_fragment = Vec::from_iter(by_fragment);

    let ids = selection.iter().map(|&(fragment, row)| by_fragment[fragment][row]);
    id_column(ids, nulls(arrays, selection))
}

/// Few spans have events or links, so only their items are gathered.
fn lists(arrays: &[&dyn Array], selection: &[RowRef]) -> Result<ArrayRef, ArrowError> {
    let by_fragment = Vec::from_iter(arrays.iter().map(|lists| lists.as_list::<i32>()));
    let DataType::List(field) = by_fragment[0].data_type() else { return interleave(arrays, selection) };

    let mut items = Vec::new();
    let mut offsets = Vec::with_capacity(selection.len() + 1);
    offsets.push(0);
    for &(fragment, row) in selection {
        let own = by_fragment[fragment].value_offsets();
        for item in own[row] as usize..own[row + 1] as usize {
            items.push((fragment, item));
        }
        offsets.push(i32::try_from(items.len()).map_err(|_| ArrowError::OffsetOverflowError(items.len()))?);
    }

    let values =
        interleave(&Vec::from_iter(by_fragment.iter().map(|lists| lists.values().as_ref())), &items)?;
    let offsets = OffsetBuffer::new(offsets.into());
    Ok(Arc::new(ListArray::try_new(Arc::clone(field), offsets, values, nulls(arrays, selection))?))
}

fn nulls(arrays: &[&dyn Array], selection: &[RowRef]) -> Option<NullBuffer> {
    let by_fragment = Vec::from_iter(arrays.iter().map(|array| array.nulls()));
    nulls_by(selection, |(fragment, row)| by_fragment[fragment].is_none_or(|nulls| nulls.is_valid(row)))
}

/// The strings of the selected rows as a dictionary of distinct values. Each value of a fragment's dictionary is looked
/// up once, not once per row.
pub(crate) fn texts(
    arrays: &[Option<ArrayRef>],
    selection: impl Iterator<Item = Option<RowRef>>,
) -> ArrayRef {
    let dictionaries: Vec<_> = arrays
        .iter()
        .map(|array| {
            let dictionary = array.as_ref()?.as_dictionary_opt::<Int32Type>()?;
            Some((dictionary.keys(), dictionary.values().as_string_opt::<i32>()?))
        })
        .collect();
    let mut tables: Vec<Vec<i32>> = vec![Vec::new(); arrays.len()];
    let mut known: HashMap<&str, i32> = HashMap::new();
    let mut values = StringBuilder::new();
    let numbers = selection.map(|selected| {
        let Some((fragment, row)) = selected else {
            return NULL;
        };
        let Some((keys, texts)) = dictionaries[fragment].filter(|(keys, _)| keys.is_valid(row)) else {
            return NULL;
        };
        let table = &mut tables[fragment];
        if table.is_empty() {
            table.resize(texts.len(), NULL);
        }
        let (key, next) = (keys.value(row) as usize, known.len() as i32);
        if table[key] == NULL {
            table[key] = *known.entry(texts.value(key)).or_insert_with(|| {
                values.append_value(texts.value(key));
                next
            });
        }
        table[key]
    });
    let numbers = numbers.collect();
    dictionary_column(numbers, Arc::new(values.finish()))
}
