//! Numbers and attributes in the JSON of protobuf, which omits zeros and writes 64-bit integers and `NaN` as strings.

use std::borrow::Cow;
use std::fmt::{self, Display};
use std::str::FromStr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value as Json;
use vivace_proto::internal::label_value::Value;
use vivace_proto::internal::{Label, LabelValue};
use vivace_proto::otlp::common as otlp;

/// An attribute or a label.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
pub struct KeyValue {
    /// Its name, unless that is empty.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub key: String,
    /// Its value.
    #[serde(skip_serializing_if = "Option::is_none")]
    value: Option<AnyValue>,
}

/// A value. It has at most one field.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, rename_all = "camelCase")]
#[schemars(!default)]
struct AnyValue {
    /// A string.
    #[serde(skip_serializing_if = "Option::is_none")]
    string_value: Option<String>,
    /// A boolean.
    #[serde(skip_serializing_if = "Option::is_none")]
    bool_value: Option<bool>,
    /// An integer, as a decimal number.
    #[serde(skip_serializing_if = "Option::is_none")]
    int_value: Option<Number<i64>>,
    /// A floating-point number.
    #[serde(skip_serializing_if = "Option::is_none")]
    double_value: Option<Double>,
    /// Bytes, in base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    bytes_value: Option<Box<str>>,
    /// An index into a table of strings, which only OTLP's profiles have.
    #[serde(skip_serializing_if = "Option::is_none")]
    string_value_strindex: Option<i32>,
    /// A list.
    #[serde(skip_serializing_if = "Option::is_none")]
    array_value: Option<Box<ArrayValue>>,
    /// A map.
    #[serde(skip_serializing_if = "Option::is_none")]
    kvlist_value: Option<Box<KeyValueList>>,
}

/// A list of values.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
struct ArrayValue {
    /// Its elements.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    values: Vec<AnyValue>,
}

/// A map of values.
#[derive(Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
#[schemars(!default)]
struct KeyValueList {
    /// Its entries.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    values: Vec<KeyValue>,
}

/// A number that is written as a string. Readers accept both forms.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Number<T>(pub T);

impl<T> JsonSchema for Number<T> {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        String::schema_name()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        String::json_schema(generator)
    }
}

impl<T: Display> Serialize for Number<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0)
    }
}

impl<'de, T: Deserialize<'de> + FromStr<Err: Display>> Deserialize<'de> for Number<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match Json::deserialize(deserializer)? {
            Json::String(text) => text.parse().map(Self).map_err(D::Error::custom),
            other => T::deserialize(other).map(Self).map_err(D::Error::custom),
        }
    }
}

/// A floating-point number. JSON has no numbers for infinity and NaN, so these are strings.
#[derive(Clone, Copy, Debug, Default)]
pub struct Double(pub f64);

impl Serialize for Double {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 {
            value if value.is_finite() => serializer.serialize_f64(value),
            value if value.is_nan() => serializer.serialize_str("NaN"),
            value => serializer.serialize_str(if value > 0.0 { "Infinity" } else { "-Infinity" }),
        }
    }
}

impl<'de> Deserialize<'de> for Double {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Number::deserialize(deserializer).map(|Number(value)| Self(value))
    }
}

impl JsonSchema for Double {
    fn schema_name() -> Cow<'static, str> {
        "Double".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "description": "A number, or one of the strings `NaN`, `Infinity` and `-Infinity`.",
            "anyOf": [{"type": "number", "format": "double"}, {"type": "string"}],
        })
    }
}

/// For `#[serde(skip_serializing_if)]`: protobuf's JSON leaves out 0 and false.
pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl From<otlp::KeyValue> for KeyValue {
    fn from(attribute: otlp::KeyValue) -> Self {
        Self { key: attribute.key, value: attribute.value.map(AnyValue::from) }
    }
}

impl From<otlp::AnyValue> for AnyValue {
    fn from(value: otlp::AnyValue) -> Self {
        use otlp::any_value::Value as Otlp;

        let mut json = Self::default();
        match value.value {
            None => {}
            Some(Otlp::StringValue(text)) => json.string_value = Some(text),
            Some(Otlp::BoolValue(value)) => json.bool_value = Some(value),
            Some(Otlp::IntValue(value)) => json.int_value = Some(Number(value)),
            Some(Otlp::DoubleValue(value)) => json.double_value = Some(Double(value)),
            Some(Otlp::BytesValue(bytes)) => json.bytes_value = Some(STANDARD.encode(bytes).into()),
            Some(Otlp::StringValueStrindex(index)) => json.string_value_strindex = Some(index),
            Some(Otlp::ArrayValue(array)) => {
                let values = array.values.into_iter().map(Self::from).collect();
                json.array_value = Some(Box::new(ArrayValue { values }));
            }
            Some(Otlp::KvlistValue(map)) => {
                let values = map.values.into_iter().map(KeyValue::from).collect();
                json.kvlist_value = Some(Box::new(KeyValueList { values }));
            }
        }
        json
    }
}

impl KeyValue {
    /// The value as queriers return it: an array becomes its JSON.
    pub fn value(&self) -> Option<Value> {
        let value = self.value.as_ref()?;
        let text = value
            .string_value
            .clone()
            .or_else(|| value.array_value.as_ref().map(|_| value.json().to_string()));
        let number =
            value.int_value.map(|it| Value::Int(it.0)).or(value.double_value.map(|it| Value::Float(it.0)));
        text.map(Value::Text).or(number).or(value.bool_value.map(Value::Bool))
    }

    /// The label as queriers return it.
    pub fn into_label(self) -> Label {
        Label { value: Some(LabelValue { value: self.value() }), name: self.key }
    }
}

impl AnyValue {
    fn json(&self) -> Json {
        match self {
            Self { string_value: Some(text), .. } => text.as_str().into(),
            Self { bool_value: Some(value), .. } => (*value).into(),
            Self { int_value: Some(value), .. } => value.0.into(),
            Self { double_value: Some(value), .. } => value.0.into(),
            Self { array_value: Some(list), .. } => list.values.iter().map(Self::json).collect(),
            Self { .. } => Json::Null,
        }
    }
}

/// `name=value`.
impl Display for KeyValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let value = match self.value() {
            Some(Value::Text(text)) if !text.is_empty() => text,
            Some(Value::Float(value)) if !value.is_finite() => value.to_string().replace("inf", "Infinity"),
            Some(_) => self.value.iter().map(|value| value.json().to_string()).collect(),
            None => "nil".to_owned(),
        };
        write!(f, "{}={value}", self.key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_of_all_types_are_shown() {
        for (value, shown) in [
            (r#""stringValue": "x y""#, "a=x y"),
            (r#""stringValue": """#, "a=\"\""),
            (r#""intValue": "7""#, "a=7"),
            (r#""doubleValue": 512"#, "a=512.0"),
            (r#""doubleValue": "-Infinity""#, "a=-Infinity"),
            (r#""boolValue": true"#, "a=true"),
            ("", "a=nil"),
        ] {
            let label = serde_json::from_str::<KeyValue>(&format!(r#"{{"key": "a", "value": {{{value}}}}}"#));
            assert_eq!(label.unwrap().to_string(), shown);
        }
    }
}
