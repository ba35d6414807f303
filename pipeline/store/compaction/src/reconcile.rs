//! Converts the rows of a block to the output schema of a compaction: attributes move between columns and overflow
//! lists.
//! Owns: which values move, and moving them. Does not own: choosing the columns (`output_schema`).
//! Guarantee: in converted rows, an attribute that has a column is stored there if its type fits; no value is lost.
//! Copied row groups are not converted, so readers of a compacted file must look in the column and in the overflow
//! list.

use std::collections::BTreeMap;
use std::sync::Arc;

use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, Float64Array, Int64Array, ListArray, StringArray, StructArray,
};
use arrow::datatypes::{DataType, FieldRef, Float64Type, Int8Type, Int32Type, Int64Type};
use hashbrown::HashMap;
use vivace_block::BlockError;
use vivace_model::schema::{AttributeScope, value_type};
use vivace_parquet::{Column, NULL};
use vivace_spans::{dictionary_column, with_demoted};

use super::input_rows::SelectedRows;
use super::output_schema::OutputSchema;

/// Rows of an input, converted column by column to the output schema.
pub(super) struct ReconciledRows<'a> {
    rows: SelectedRows<'a>,
    /// Number of rows.
    count: usize,
    target: &'a OutputSchema,
    /// For each output column its number in the input.
    places: Vec<Option<usize>>,
    /// Columns that gain or lose values: overflow lists, and columns whose key is among overflow items.
    remapped: BTreeMap<usize, Option<ArrayRef>>,
}

/// Overflow items that move to columns: (row, item) pairs by output column.
type PromotedItems = BTreeMap<usize, Vec<(usize, usize)>>;

impl<'a> ReconciledRows<'a> {
    /// `count` is the number of rows. CPU-bound.
    pub(super) fn new(
        rows: SelectedRows<'a>,
        count: usize,
        target: &'a OutputSchema,
    ) -> Result<Self, BlockError> {
        let own: HashMap<&str, (usize, &DataType)> =
            rows.fields().iter().enumerate().map(|(n, f)| (f.name().as_str(), (n, f.data_type()))).collect();
        let place = |field: &FieldRef| {
            let (number, data_type) = own.get(field.name().as_str())?;
            let fits =
                *data_type == field.data_type() || AttributeScope::parse_column(field.name()).is_none();
            fits.then_some(*number)
        };
        let places = target.schema.fields().iter().map(place).collect();
        let mut reconciled = Self { rows, count, target, places, remapped: BTreeMap::new() };
        for scope in AttributeScope::ALL {
            reconciled.remap(scope)?;
        }
        Ok(reconciled)
    }

    /// The output column with this number; call it once per column. None if it has no value. CPU-bound.
    pub(super) fn column(&mut self, column: usize) -> Result<Option<Column>, BlockError> {
        match (self.remapped.remove(&column), self.places[column]) {
            (Some(remapped), _) => Ok(remapped.map(Column::Array)),
            (None, Some(place)) => self.rows.column(place),
            (None, None) => Ok(None),
        }
    }

    /// The output column as it is in the input.
    fn stored(&mut self, column: usize) -> Result<Option<ArrayRef>, BlockError> {
        self.places[column].map_or(Ok(None), |place| self.own(place))
    }

    /// A column of the input.
    fn own(&mut self, column: usize) -> Result<Option<ArrayRef>, BlockError> {
        self.rows.column(column)?.map(Column::into_array).transpose().map_err(BlockError::encode)
    }

    /// Moves the attributes of a scope to and from their columns.
    fn remap(&mut self, scope: AttributeScope) -> Result<(), BlockError> {
        let list = self.target.fixed(scope.overflow());
        let own = self.stored(list)?;
        let wrong = || BlockError::value(scope.overflow(), "its items are malformed");
        let demoted = self.demoted(scope)?;
        let mut is_promoted = Vec::new();
        if let Some(own) = own.as_ref() {
            let items = own.as_list_opt::<i32>().and_then(|own| own.values().as_struct_opt());
            let items = items.ok_or_else(wrong)?;
            let promoted = self.promoted(own.as_list(), items, scope)?.ok_or_else(wrong)?;
            is_promoted.resize(items.len(), false);
            promoted.values().flatten().for_each(|(_, item)| is_promoted[*item] = true);
            for (column, items_of) in promoted {
                let data_type = self.target.schema.field(column).data_type();
                let array = self.remapped.get(&column).and_then(Option::as_ref);
                let array = with_promoted(array, data_type, self.count, items, &items_of);
                self.remapped.insert(column, Some(array.ok_or_else(wrong)?));
            }
        }
        let array = if demoted.is_empty() && !is_promoted.contains(&true) {
            own
        } else {
            let remapped: Vec<(&str, &ArrayRef)> =
                demoted.iter().map(|(key, array)| (&**key, array)).collect();
            let picked = vec![true; self.count];
            let array = with_demoted(own.as_ref(), &remapped, &picked, |item| !is_promoted[item]);
            let array = array.map_err(|error| BlockError::value(scope.overflow(), error.to_string()))?;
            (array.null_count() < array.len()).then_some(array)
        };
        self.remapped.insert(list, array);
        Ok(())
    }

    /// The columns of a scope that the output does not have, with their keys.
    fn demoted(&mut self, scope: AttributeScope) -> Result<Vec<(String, ArrayRef)>, BlockError> {
        let demotes = |(number, field): (usize, &FieldRef)| {
            let (_, key) = AttributeScope::parse_column(field.name()).filter(|(of, _)| *of == scope)?;
            self.target.demotes(field).then(|| (number, key.to_owned()))
        };
        let numbers: Vec<(usize, String)> =
            self.rows.fields().iter().enumerate().filter_map(demotes).collect();
        let mut demoted = Vec::new();
        for (number, key) in numbers {
            if let Some(array) = self.own(number)? {
                demoted.push((key, array));
            }
        }
        Ok(demoted)
    }

    /// The overflow items of a scope that get a column in the output: the first item per key and row, if its type fits
    /// and it is not large. Loads these columns into `remapped`. None if the items are invalid.
    fn promoted(
        &mut self,
        list: &ListArray,
        items: &StructArray,
        scope: AttributeScope,
    ) -> Result<Option<PromotedItems>, BlockError> {
        let keys = items.column_by_name("key").and_then(|keys| keys.as_string_opt::<i32>());
        let kinds = items.column_by_name("type").and_then(|kinds| kinds.as_primitive_opt::<Int8Type>());
        let (Some(keys), Some(kinds), Some(strings)) = (keys, kinds, items.column_by_name("string")) else {
            return Ok(None);
        };
        let mut promoted = PromotedItems::new();
        let offsets = list.value_offsets();
        for row in (0..list.len()).filter(|row| list.is_valid(*row)) {
            for item in offsets[row] as usize..offsets[row + 1] as usize {
                let Some(place) = self.target.column(scope, keys.value(item)) else {
                    continue;
                };
                let fits = match self.target.schema.field(place).data_type() {
                    DataType::Int64 => kinds.value(item) == value_type::INT,
                    DataType::Float64 => kinds.value(item) == value_type::DOUBLE,
                    DataType::Boolean => kinds.value(item) == value_type::BOOL,
                    _ => kinds.value(item) == value_type::STRING && strings.is_valid(item),
                };
                if !fits {
                    continue;
                }
                if !self.remapped.contains_key(&place) {
                    let column = self.stored(place)?;
                    self.remapped.insert(place, column);
                }
                if self.remapped[&place].as_ref().is_some_and(|column| column.is_valid(row)) {
                    continue;
                }
                let rows = promoted.entry(place).or_default();
                if rows.last().is_none_or(|(last, _)| *last != row) {
                    rows.push((row, item));
                }
            }
        }
        Ok(Some(promoted))
    }
}

/// The column with the promoted items added.
fn with_promoted(
    column: Option<&ArrayRef>,
    data_type: &DataType,
    rows: usize,
    items: &StructArray,
    promoted: &[(usize, usize)],
) -> Option<ArrayRef> {
    fn with<T: Clone>(
        own: Option<impl Iterator<Item = Option<T>>>,
        rows: usize,
        promoted: &[(usize, usize)],
        value: impl Fn(usize) -> T,
    ) -> Vec<Option<T>> {
        let mut values: Vec<Option<T>> = own.map_or_else(|| vec![None; rows], Iterator::collect);
        promoted.iter().for_each(|(row, item)| values[*row] = Some(value(*item)));
        values
    }
    Some(match data_type {
        DataType::Int64 => {
            let own = column.map(|column| column.as_primitive::<Int64Type>().iter());
            let values = items.column_by_name("int")?.as_primitive_opt::<Int64Type>()?;
            Arc::new(Int64Array::from(with(own, rows, promoted, |item| values.value(item))))
        }
        DataType::Float64 => {
            let own = column.map(|column| column.as_primitive::<Float64Type>().iter());
            let values = items.column_by_name("double")?.as_primitive_opt::<Float64Type>()?;
            Arc::new(Float64Array::from(with(own, rows, promoted, |item| values.value(item))))
        }
        DataType::Boolean => {
            let own = column.map(|column| column.as_boolean().iter());
            let values = items.column_by_name("bool")?.as_boolean_opt()?;
            Arc::new(BooleanArray::from(with(own, rows, promoted, |item| values.value(item))))
        }
        _ => with_promoted_texts(column, rows, items.column_by_name("string")?.as_string_opt()?, promoted),
    })
}

/// Appends the new values to the dictionary. The gatherer removes duplicate values.
fn with_promoted_texts(
    column: Option<&ArrayRef>,
    rows: usize,
    strings: &StringArray,
    promoted: &[(usize, usize)],
) -> ArrayRef {
    let (mut texts, mut numbers): (Vec<&str>, Vec<i32>) = (Vec::new(), vec![NULL; rows]);
    if let Some(column) = column {
        let dictionary = column.as_dictionary::<Int32Type>();
        let values = dictionary.values().as_string::<i32>();
        texts.extend((0..values.len()).map(|value| values.value(value)));
        let own = dictionary.keys().iter();
        numbers.iter_mut().zip(own).for_each(|(number, key)| *number = key.unwrap_or(NULL));
    }
    for (row, item) in promoted {
        numbers[*row] = texts.len() as i32;
        texts.push(strings.value(*item));
    }
    dictionary_column(numbers, Arc::new(StringArray::from(texts)))
}
