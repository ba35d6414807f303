//! What Tempo's answers in JSON have in common: numbers, ids and values.
//! Its JSON is that of protobuf: zeros are left out, and numbers of 64 bits and `NaN` are texts.

use std::fmt::Display;
use std::str::FromStr;

use serde::de::Error;
use serde::{Deserialize, Deserializer};
use serde_json::Value as Json;
use vivace_human::read_duration;
use vivace_proto::internal::label_value::Value;
use vivace_proto::internal::{Label, LabelValue};
use vivace_traceql::ast::{Attribute, IntrinsicType, Kind, Status, Target};

use super::gap::Gap;

/// An attribute or a label.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct KeyValue {
    pub(super) key: String,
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

/// A number, which may be written as a text.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Number<T>(pub(super) T);

impl<'de, T: Deserialize<'de> + FromStr<Err: Display>> Deserialize<'de> for Number<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match Json::deserialize(deserializer)? {
            Json::String(text) => text.parse().map(Self).map_err(D::Error::custom),
            other => T::deserialize(other).map(Self).map_err(D::Error::custom),
        }
    }
}

impl KeyValue {
    /// A list is its text, as in Vivace.
    pub(super) fn value(&self) -> Option<Value> {
        let value = self.value.as_ref()?;
        let text = value
            .string_value
            .clone()
            .or_else(|| value.array_value.as_ref().map(|_| value.json().to_string()));
        let number =
            value.int_value.map(|it| Value::Int(it.0)).or(value.double_value.map(|it| Value::Float(it.0)));
        text.map(Value::Text).or(number).or(value.bool_value.map(Value::Bool))
    }

    pub(super) fn into_label(self) -> Label {
        let value = self.value();
        label(self.key, value)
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

pub(super) fn label(name: String, value: Option<Value>) -> Label {
    Label { name, value: Some(LabelValue { value }) }
}

/// The value of an attribute as queriers return it, so that equal ones are merged. Tempo has texts for the intrinsics.
pub(super) fn typed(attribute: &Attribute, value: Value) -> Value {
    let (Target::Intrinsic(intrinsic), Value::Text(text)) = (&attribute.target, &value) else { return value };
    let typed = match intrinsic.value_type() {
        IntrinsicType::Status => Status::from_name(text).map(|status| Value::Status(status as u32)),
        IntrinsicType::Kind => Kind::from_name(text).map(|kind| Value::Kind(kind as u32)),
        IntrinsicType::Duration => duration(text),
        IntrinsicType::TraceId => Some(Value::Text(format!("{text:0>32}"))),
        _ => None,
    };
    typed.unwrap_or(value)
}

/// Reads a duration as Go writes it.
pub(super) fn duration(text: &str) -> Option<Value> {
    i64::try_from(read_duration(text)?.as_nanos()).ok().map(Value::Duration)
}

/// The bytes of an id, whose leading zeros Tempo may leave out.
pub(super) fn id(text: &str, bytes: usize) -> Result<Vec<u8>, Gap> {
    let id = hex::decode(format!("{text:0>digits$}", digits = 2 * bytes)).ok().filter(|id| id.len() == bytes);
    id.ok_or_else(|| Gap::unreadable(format_args!("{text:?} is no id")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_of_go_are_exact_and_an_impossible_one_is_none() {
        let read = ["0s", "1.5µs", "1.234567891s", "2h3m4.000000005s"].map(duration);
        assert_eq!(read, [0, 1500, 1_234_567_891, 7_384_000_000_005].map(|it| Some(Value::Duration(it))));
        assert_eq!(duration("18446744073709551615s1000000000ns"), None);
    }
}
