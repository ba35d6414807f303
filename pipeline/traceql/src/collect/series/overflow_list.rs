//! Reads all attributes of an overflow list.

use arrow::array::{Array, AsArray, ListArray, StructArray};
use arrow::datatypes::{Float64Type, Int8Type, Int64Type};
use vivace_model::schema::value_type;
use vivace_otlp::value::AnyValue;

use crate::spans::whole;
use crate::{EvalError, Value};

fn mistyped() -> EvalError {
    EvalError::Batch("attributes are of another form than the schema says".into())
}

/// Calls `take` for each attribute of the rows, with the position of the row in `rows`, the key and the whole value.
/// `rows` is ascending.
pub(crate) fn each<'a>(
    list: &'a ListArray,
    rows: &[u32],
    mut take: impl FnMut(usize, &'a str, Value<'a>),
) -> Result<(), EvalError> {
    let fields = list.values().as_struct_opt().ok_or_else(mistyped)?;
    let keys = field(fields, "key").and_then(|column| column.as_string_opt::<i32>()).ok_or_else(mistyped)?;
    let kinds = field(fields, "type").and_then(|column| column.as_primitive_opt::<Int8Type>());
    let kinds = kinds.ok_or_else(mistyped)?;
    let offsets = list.value_offsets();
    for (at, row) in rows.iter().enumerate() {
        let row = *row as usize;
        if list.is_null(row) {
            continue;
        }
        for item in offsets[row] as usize..offsets[row + 1] as usize {
            if let Some(value) = value(fields, kinds.value(item), item)? {
                take(at, keys.value(item), value);
            }
        }
    }
    Ok(())
}

fn field<'a>(fields: &'a StructArray, name: &str) -> Option<&'a dyn Array> {
    fields.column_by_name(name).map(|column| &**column)
}

/// The value of an item; none for large and for empty values.
fn value<'a>(fields: &'a StructArray, kind: i8, item: usize) -> Result<Option<Value<'a>>, EvalError> {
    let name = match kind {
        value_type::STRING => "string",
        value_type::BOOL => "bool",
        value_type::INT => "int",
        value_type::DOUBLE => "double",
        value_type::ARRAY | value_type::KVLIST | value_type::BYTES => "bytes",
        _ => return Ok(None),
    };
    let Some(column) = field(fields, name).filter(|column| column.is_valid(item)) else {
        return Ok(None);
    };
    let value = match kind {
        value_type::STRING => column.as_string_opt::<i32>().map(|texts| Some(Value::Text(texts.value(item)))),
        value_type::BOOL => column.as_boolean_opt().map(|flags| Some(Value::Bool(flags.value(item)))),
        value_type::INT => {
            column.as_primitive_opt::<Int64Type>().map(|numbers| Some(Value::Int(numbers.value(item))))
        }
        value_type::DOUBLE => {
            column.as_primitive_opt::<Float64Type>().map(|numbers| Some(Value::Float(numbers.value(item))))
        }
        _ => {
            let bytes = column.as_binary_opt::<i32>().ok_or_else(mistyped)?.value(item);
            Some(whole(match kind {
                value_type::ARRAY => AnyValue::Array(bytes),
                value_type::KVLIST => AnyValue::KvList(bytes),
                _ => AnyValue::Bytes(bytes),
            })?)
        }
    };
    value.ok_or_else(mistyped)
}
