//! Adds JSON to array and map attributes, for Parquet readers that do not decode protobuf. It is stored in the member
//! `string` of the attribute.
//! Owns: building the text once per value; large values get none. Does not own: the text (vivace-otlp), reading back,
//! which uses the protobuf.

use std::sync::Arc;

use arrow::array::{Array, ArrayRef, AsArray, ListArray, StringBuilder, StructArray};
use arrow::datatypes::{Field, Int8Type};
use arrow::error::ArrowError;
use hashbrown::HashMap;
use vivace_model::schema::value_type;
use vivace_otlp::value::AnyValue;
use vivace_parquet::NULL;
use vivace_spans::dictionary_column;

/// A list column with JSON added to its attributes; none if nothing has to be added.
pub(super) fn with_json(array: &ArrayRef) -> Result<Option<ArrayRef>, ArrowError> {
    if let Some(list) = array.as_list_opt::<i32>() {
        let Some(values) = with_json(list.values())? else { return Ok(None) };
        let item = Arc::new(Field::new("element", values.data_type().clone(), false));
        let list = ListArray::try_new(item, list.offsets().clone(), values, list.nulls().cloned())?;
        return Ok(Some(Arc::new(list)));
    }
    let Some(items) = array.as_struct_opt() else { return Ok(None) };
    let (mut members, mut fields) = (items.columns().to_vec(), items.fields().to_vec());
    let mut added = false;
    for (member, field) in members.iter_mut().zip(&mut fields) {
        let found = if field.name() == "string" { texts(items)? } else { with_json(member)? };
        if let Some(found) = found {
            *field = Arc::new(Field::clone(field).with_data_type(found.data_type().clone()));
            *member = found;
            added = true;
        }
    }
    if !added {
        return Ok(None);
    }
    Ok(Some(Arc::new(StructArray::try_new(fields.into(), members, items.nulls().cloned())?)))
}

/// The member `string` with the JSON of arrays and maps that have none yet; none if all have it. Returned as a
/// dictionary, because the encoder would build one anyway.
fn texts(items: &StructArray) -> Result<Option<ArrayRef>, ArrowError> {
    let kinds = items.column_by_name("type").and_then(|kinds| kinds.as_primitive_opt::<Int8Type>());
    let strings = items.column_by_name("string").and_then(|strings| strings.as_string_opt::<i32>());
    let bytes = items.column_by_name("bytes").and_then(|bytes| bytes.as_binary_opt::<i32>());
    let (Some(kinds), Some(strings), Some(bytes)) = (kinds, strings, bytes) else { return Ok(None) };
    let lacks = |item: usize| {
        matches!(kinds.value(item), value_type::ARRAY | value_type::KVLIST)
            && strings.is_null(item)
            && bytes.is_valid(item)
    };
    if !(0..items.len()).any(lacks) {
        return Ok(None);
    }
    let (mut texts, mut known) = (StringBuilder::new(), HashMap::new());
    let mut numbers = Vec::with_capacity(items.len());
    for item in 0..items.len() {
        let value = if lacks(item) {
            (kinds.value(item), bytes.value(item))
        } else if strings.is_valid(item) {
            (value_type::STRING, strings.value(item).as_bytes())
        } else {
            numbers.push(NULL);
            continue;
        };
        let next = known.len() as i32;
        let number = *known.entry(value).or_insert(next);
        if number == next {
            match value {
                (value_type::ARRAY, message) => texts.append_value(json(AnyValue::Array(message))?),
                (value_type::KVLIST, message) => texts.append_value(json(AnyValue::KvList(message))?),
                _ => texts.append_value(strings.value(item)),
            }
        }
        numbers.push(number);
    }
    Ok(Some(dictionary_column(numbers, Arc::new(texts.finish()))))
}

fn json(value: AnyValue<'_>) -> Result<String, ArrowError> {
    value.json().map_err(|error| ArrowError::from_external_error(Box::new(error)))
}

#[cfg(test)]
mod tests {
    use arrow::array::StringArray;
    use arrow::datatypes::{DataType, Int32Type};
    use prost::Message;
    use vivace_model::TenantId;
    use vivace_proto::otlp::common::any_value::Value;
    use vivace_proto::otlp::common::{AnyValue as Any, ArrayValue, KeyValue};
    use vivace_proto::otlp::trace::Span;
    use vivace_proto::otlp::trace::span::Event;
    use vivace_spans::{BlockConfig, DuplicateFilter, OpenBlock};
    use vivace_testkit::{any_value, attribute, map_value, traces_data};

    use super::*;

    fn array() -> ArrayValue {
        let map = vec![
            attribute("a\"b", Value::ArrayValue(ArrayValue::default())),
            KeyValue { key: "n".into(), value: Some(Any::default()), key_strindex: 0 },
        ];
        let values = [
            Value::StringValue("ü\\\n".into()),
            Value::IntValue(i64::MIN),
            Value::DoubleValue(1.0),
            Value::DoubleValue(1e300),
            Value::DoubleValue(f64::NAN),
            Value::DoubleValue(f64::NEG_INFINITY),
            Value::BoolValue(true),
            Value::BytesValue(vec![0, 0xaf]),
            map_value(map),
        ];
        ArrayValue { values: values.map(any_value).into() }
    }

    const JSON: &str =
        r#"["ü\\\u000a",-9223372036854775808,1.0,1e300,"NaN","-Infinity",true,"00af",{"a\"b":[],"n":null}]"#;

    #[test]
    fn values_of_all_types() {
        assert_eq!(json(AnyValue::Array(&array().encode_to_vec())).unwrap(), JSON);
        assert_eq!(json(AnyValue::KvList(b"")).unwrap(), "{}");
        assert!(json(AnyValue::Array(b"\x0a\x7f")).is_err());
    }

    #[test]
    fn it_is_put_beside_the_strings_once() {
        let message = array().encode_to_vec();
        let values = [
            Value::StringValue("t".into()),
            Value::IntValue(1),
            Value::ArrayValue(array()),
            Value::BytesValue(message),
        ];
        let attributes = values.map(|value| attribute("k", value));
        let event = Event { attributes: attributes.into(), ..Event::default() };
        let events = vec![event.clone(), Event::default(), event];
        let spans = vec![Span { trace_id: vec![1; 16], span_id: vec![2; 8], events, ..Span::default() }];
        let data = traces_data(spans);
        let mut block = OpenBlock::new(TenantId::default(), &BlockConfig::default());
        assert_eq!(block.append(&data.encode_to_vec(), &mut DuplicateFilter::new(1)).spans, 1);
        let batches = block.seal().batches();
        let lists = Arc::clone(&batches[0]["events"].as_list::<i32>().values().as_struct()["attributes"]);
        let with = with_json(&lists).unwrap().unwrap();
        let items = with.as_list::<i32>().values().as_struct();
        let strings = items.column_by_name("string").unwrap().as_dictionary::<Int32Type>();
        assert_eq!(strings.values().len(), 2);
        let strings: Vec<_> = strings.downcast_dict::<StringArray>().unwrap().into_iter().collect();
        assert_eq!(strings[..4], [Some("t"), None, Some(JSON), None]);
        assert_eq!(strings[4..], strings[..4]);
        assert_eq!(with.as_list::<i32>().offsets(), lists.as_list::<i32>().offsets());
        let plain: ArrayRef = Arc::new(StringArray::from(vec!["x"]));
        assert!(with_json(&plain).unwrap().is_none());
        assert_eq!(plain.data_type(), &DataType::Utf8);
    }
}
