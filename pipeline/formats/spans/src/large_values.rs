//! Large values, which rows share: a binary view in memory, a plain binary column in files.
//! Owns: mapping between the two schemas, and dropping the values that a slice does not use.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, BinaryViewArray, BinaryViewBuilder, ListArray, StructArray};
use arrow::buffer::Buffer;
use arrow::datatypes::{DataType, Field, FieldRef, Fields, Schema};
use arrow::error::ArrowError;
use hashbrown::HashMap;
use vivace_model::schema::LARGE;

/// The schema in memory for a file's schema.
pub fn with_views(schema: &Schema) -> Schema {
    changed(schema, &DataType::BinaryView)
}

/// The file schema for a schema in memory. Some Parquet readers do not support views.
pub fn without_views(schema: &Schema) -> Schema {
    changed(schema, &DataType::Binary)
}

fn changed(schema: &Schema, large: &DataType) -> Schema {
    let fields = schema.fields().iter().map(|field| of_field(field, large, false));
    Schema::new_with_metadata(fields.collect::<Fields>(), schema.metadata().clone())
}

/// The field with the type of its [`LARGE`] leaves replaced. Only attributes in lists have such leaves.
fn of_field(field: &FieldRef, large: &DataType, in_list: bool) -> FieldRef {
    let data_type = match field.data_type() {
        DataType::List(item) => DataType::List(of_field(item, large, true)),
        DataType::Struct(members) => {
            DataType::Struct(members.iter().map(|member| of_field(member, large, in_list)).collect())
        }
        DataType::Binary | DataType::BinaryView if in_list && field.name() == LARGE => large.clone(),
        _ => return Arc::clone(field),
    };
    Arc::new(Field::clone(field).with_data_type(data_type))
}

/// The column without unused large values, and each used one stored once. Other columns are unchanged.
pub(crate) fn compact(column: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    match column.data_type() {
        DataType::List(item) if has_views(item.data_type()) => {
            let list = column.as_list::<i32>();
            let (start, end) = (list.value_offsets()[0], list.value_offsets()[list.len()]);
            let offsets = list.offsets().iter().map(|offset| offset - start).collect::<Vec<i32>>();
            let values = compact(&list.values().slice(start as usize, (end - start) as usize))?;
            let offsets = arrow::buffer::OffsetBuffer::new(offsets.into());
            Ok(Arc::new(ListArray::try_new(Arc::clone(item), offsets, values, list.nulls().cloned())?))
        }
        DataType::Struct(fields) => {
            let members = column.as_struct().columns().iter().map(compact).collect::<Result<_, _>>()?;
            let nulls = column.nulls().cloned();
            let array = StructArray::try_new_with_length(fields.clone(), members, nulls, column.len())?;
            Ok(Arc::new(array))
        }
        DataType::BinaryView => Ok(Arc::new(once(column.as_binary_view())?)),
        _ => Ok(Arc::clone(column)),
    }
}

fn has_views(data_type: &DataType) -> bool {
    match data_type {
        DataType::List(item) => has_views(item.data_type()),
        DataType::Struct(fields) => fields.iter().any(|field| has_views(field.data_type())),
        DataType::BinaryView => true,
        _ => false,
    }
}

/// Stores each distinct view once.
fn once(array: &BinaryViewArray) -> Result<BinaryViewArray, ArrowError> {
    let mut builder = BinaryViewBuilder::with_capacity(array.len());
    let mut blocks: HashMap<u128, u32> = HashMap::new();
    for (place, view) in array.views().iter().enumerate() {
        if array.is_null(place) {
            builder.append_null();
            continue;
        }
        let value = array.value(place);
        let block = *blocks.entry(*view).or_insert_with(|| builder.append_block(Buffer::from(value)));
        let length = u32::try_from(value.len()).map_err(|_| ArrowError::OffsetOverflowError(value.len()))?;
        builder.try_append_view(block, 0, length)?;
    }
    Ok(builder.finish())
}

/// Bytes of a column's large values, each counted once.
pub(crate) fn large_bytes(column: &dyn Array) -> usize {
    match column.data_type() {
        DataType::List(_) => {
            let list = column.as_list::<i32>();
            let (start, end) = (list.value_offsets()[0] as usize, list.value_offsets()[list.len()] as usize);
            large_bytes(&list.values().slice(start, end - start))
        }
        DataType::Struct(_) => column.as_struct().columns().iter().map(|member| large_bytes(member)).sum(),
        DataType::BinaryView => {
            let array = column.as_binary_view();
            let mut views: Vec<u128> = (0..array.len())
                .filter(|place| array.is_valid(*place))
                .map(|place| array.views()[place])
                .collect();
            views.sort_unstable();
            views.dedup();
            // The lowest bits of a view are its length.
            views.into_iter().map(|view| view as u32 as usize).sum()
        }
        _ => 0,
    }
}
