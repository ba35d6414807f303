//! Writes values as plain JSON. Every list and map that becomes text is written here: in answers, labels and blocks.
//! Guarantee: the text depends on the value alone. Entries of maps keep their order, and there are no blanks.

use super::{AnyValue, entries, items};
use crate::wire::WireError;

impl AnyValue<'_> {
    /// The value as JSON. Like OTLP's JSON, it has NaN and infinity as strings. Bytes are hexadecimal strings.
    /// It does not limit the depth: the value must have been checked.
    ///
    /// # Errors
    /// [`WireError`] if a list or a map is no protobuf.
    pub fn json(self) -> Result<String, WireError> {
        let mut out = String::new();
        put(&mut out, self)?;
        Ok(out)
    }
}

fn put(out: &mut String, value: AnyValue<'_>) -> Result<(), WireError> {
    match value {
        AnyValue::Empty => out.push_str("null"),
        AnyValue::Bool(value) => out.push_str(if value { "true" } else { "false" }),
        AnyValue::Int(value) => out.push_str(&value.to_string()),
        AnyValue::Double(value) if value.is_finite() => out.push_str(&format!("{value:?}")),
        AnyValue::Double(value) if value.is_nan() => out.push_str("\"NaN\""),
        AnyValue::Double(value) => out.push_str(if value > 0.0 { "\"Infinity\"" } else { "\"-Infinity\"" }),
        AnyValue::String(text) => put_text(out, text),
        AnyValue::Bytes(bytes) => out.extend(["\"", &hex::encode(bytes), "\""]),
        AnyValue::Array(message) => {
            out.push('[');
            put_all(out, items(message), put)?;
            out.push(']');
        }
        AnyValue::KvList(message) => {
            out.push('{');
            put_all(out, entries(message), |out, (key, value)| {
                put_text(out, key);
                out.push(':');
                put(out, value)
            })?;
            out.push('}');
        }
    }
    Ok(())
}

/// The items of a list or the entries of a map, with commas between them.
fn put_all<T>(
    out: &mut String,
    items: impl Iterator<Item = Result<T, WireError>>,
    put: fn(&mut String, T) -> Result<(), WireError>,
) -> Result<(), WireError> {
    for (number, item) in items.enumerate() {
        if number > 0 {
            out.push(',');
        }
        put(out, item?)?;
    }
    Ok(())
}

fn put_text(out: &mut String, text: &[u8]) {
    out.reserve(text.len() + 2);
    out.push('"');
    for character in String::from_utf8_lossy(text).chars() {
        match character {
            '"' | '\\' => out.extend(['\\', character]),
            '\0'..' ' => out.push_str(&format!("\\u{:04x}", u32::from(character))),
            _ => out.push(character),
        }
    }
    out.push('"');
}

#[cfg(test)]
mod tests {
    use opentelemetry_proto::tonic::common::v1::any_value::Value;
    use opentelemetry_proto::tonic::common::v1::{AnyValue as Any, ArrayValue, KeyValue, KeyValueList};
    use proptest::prelude::*;
    use prost::Message;
    use serde_json::json;

    use super::*;

    proptest! {
        #[test]
        fn a_parser_reads_what_was_sent(key in "(?s).{0,8}", text in "[\\x00-\\x7f\\u{2028}é]{0,20}", number: i64) {
            let any = |value| Any { value: Some(value) };
            let values = vec![any(Value::StringValue(text.clone())), any(Value::IntValue(number)), Any::default()];
            let value = Some(any(Value::ArrayValue(ArrayValue { values })));
            let map = KeyValueList { values: vec![KeyValue { key: key.clone(), value, ..KeyValue::default() }] };
            let written = AnyValue::KvList(&map.encode_to_vec()).json().unwrap();
            let read: serde_json::Value = serde_json::from_str(&written).unwrap();
            prop_assert_eq!(read, json!({ key: [text, number, null] }));
        }
    }
}
