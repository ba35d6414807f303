//! Numbers and attributes in the JSON of protobuf, which omits zeros and writes 64-bit integers and `NaN` as strings.

use std::fmt::{self, Display};
use std::str::FromStr;

use serde::de::Error;
use serde::{Deserialize, Deserializer};
use serde_json::Value as Json;
use vivace_proto::internal::label_value::Value;
use vivace_proto::internal::{Label, LabelValue};

/// An attribute or a label.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct KeyValue {
    /// The name.
    pub key: String,
    value: Option<AnyValue>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct AnyValue {
    string_value: Option<String>,
    bool_value: Option<bool>,
    int_value: Option<Number<i64>>,
    double_value: Option<Number<f64>>,
    array_value: Option<ArrayValue>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
struct ArrayValue {
    values: Vec<AnyValue>,
}

/// A number, which may be written as a string.
#[derive(Clone, Copy, Debug, Default)]
pub struct Number<T>(pub T);

impl<'de, T: Deserialize<'de> + FromStr<Err: Display>> Deserialize<'de> for Number<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match Json::deserialize(deserializer)? {
            Json::String(text) => text.parse().map(Self).map_err(D::Error::custom),
            other => T::deserialize(other).map(Self).map_err(D::Error::custom),
        }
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
